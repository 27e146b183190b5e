//! Validation of the built-in kinds, which runs after defaulting and before an object is stored.
//!
//! # Invariants
//! - Objects are in their storage version.
//! - Errors have upstream's paths, codes, words and order, since clients compare them and people search for them.
//!
//! Source: k8s.io/apiserver `registry/rest` (`BeforeCreate`, `BeforeUpdate`); k8s.io/kubernetes `pkg/registry/*/strategy.go`.

mod admission;
mod aggregation;
pub(crate) mod amount;
mod autoscaling;
mod certificates;
mod claims;
mod conditions;
mod config;
mod cron;
mod declared;
mod definitions;
mod devices;
mod difference;
mod disruption;
mod endpoints;
mod events;
mod expressions;
mod faults;
mod flowcontrol;
pub(crate) mod internal;
mod ip;
mod job_policies;
mod job_status;
mod jobs;
mod leases;
pub mod metadata;
mod migrations;
mod networking;
mod nodes;
mod persistent;
mod place;
mod pods;
mod priorities;
mod quotas;
mod rbac;
pub(crate) mod resource_names;
mod rules;
mod runtimes;
mod scheduled;
mod selectors;
mod services;
mod signers;
mod slices;
mod sources;
mod storage;
mod webhook;
mod workloads;

use keelson_schema::{Object, Value};

use crate::field::FieldError;
use crate::strategy::Part;
pub use certificates::{is_answered, is_signed};
pub use definitions::{is_structural, unstructural};
use faults::Faults;
pub use internal::json as shown_as;
pub use ip::{lenient as lenient_address, lenient_range};
use metadata::{NameForm, segment_name};
use place::{Path, Place};
pub use rules::Rules;

/// Errors, or warnings if there are none.
#[derive(Debug, Default, PartialEq)]
pub struct Findings {
    /// The reasons to reject the object.
    pub errors: Vec<FieldError>,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}

/// Runs `run` on the object as the root field.
fn with<T>(object: Object, run: impl FnOnce(&Place) -> T) -> T {
    run(&Place { path: Path::Root, value: Some(&Value::Object(object)) })
}

/// Validates a create.
pub fn created(rules: &Rules, namespaced: bool, form: NameForm, object: Object) -> Findings {
    with(object, |object| {
        let mut out = Faults::default();
        match rules.created {
            Some(created) => created(&mut out, object),
            None => metadata::created(&mut out, &object.get("metadata"), namespaced, form),
        }
        if out.len() == 0 {
            metadata::common(&mut out, &object.get("metadata"), namespaced, segment_name);
        }
        let errors = out.into_errors();
        let warnings = rules.warnings.filter(|_| errors.is_empty());
        Findings { warnings: warnings.map(|find| find(object, None)).unwrap_or_default(), errors }
    })
}

/// Validates only a Service's cluster IP fields, before allocation.
pub fn service_addresses(service: &Object, old: Option<&Object>) -> Vec<FieldError> {
    let mut out = Faults::default();
    with(service.clone(), |service| match old {
        None => services::addresses(&mut out, &service.get("spec"), None),
        Some(old) => with(old.clone(), |old| {
            services::addresses(&mut out, &service.get("spec"), Some(&old.get("spec")));
        }),
    });
    out.into_errors()
}

/// Validates only the metadata of an update, by the rules common to all kinds.
pub fn changed_metadata(namespaced: bool, object: &Object, old: &Object) -> Vec<FieldError> {
    let mut out = Faults::default();
    with(object.clone(), |object| {
        with(old.clone(), |old| {
            metadata::common(&mut out, &object.get("metadata"), namespaced, segment_name);
            metadata::common_update(&mut out, &object.get("metadata"), &old.get("metadata"));
        });
    });
    out.into_errors()
}

/// Validates an update.
pub fn updated(rules: &Rules, part: Part, namespaced: bool, object: Object, old: Object) -> Findings {
    with(object, |object| {
        with(old, |old| {
            let (metadata, old_metadata) = (object.get("metadata"), old.get("metadata"));
            let mut out = Faults::default();
            metadata::common(&mut out, &metadata, namespaced, segment_name);
            metadata::common_update(&mut out, &metadata, &old_metadata);
            let updated = match part {
                Part::Main => rules.updated,
                Part::Status => rules.status_updated,
                Part::Finalizers => rules.finalized,
                Part::EphemeralContainers => rules.ephemeral_updated,
                Part::Approval => rules.approved,
                Part::Resources => rules.resized,
                Part::Scale => None,
            };
            match updated {
                Some(updated) => updated(&mut out, object, old),
                None => metadata::updated(&mut out, &metadata, &old_metadata),
            }
            let errors = out.into_errors();
            let warnings = match part {
                _ if !errors.is_empty() => None,
                Part::Main => rules.warnings.map(|find| find(object, Some(old))),
                Part::Status => rules.status_warnings.map(|find| find(object)),
                _ => None,
            };
            Findings { warnings: warnings.unwrap_or_default(), errors }
        })
    })
}
