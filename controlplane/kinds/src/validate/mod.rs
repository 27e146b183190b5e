//! Validation of the built-in kinds, which runs after defaulting and before an object is stored.
//!
//! # Invariants
//! - Objects are in their storage version.
//! - Errors have upstream's paths, codes, words and order, since clients compare them and people search for them.
//!
//! Source: k8s.io/apiserver `registry/rest` (`BeforeCreate`, `BeforeUpdate`); k8s.io/kubernetes `pkg/registry/*/strategy.go`.

mod admission;
mod api_service;
mod autoscaling;
mod certificates;
mod conditions;
mod config;
mod crd;
mod cron;
mod cron_job;
mod declarative;
mod diff;
mod disruption_budget;
mod endpoint_slices;
mod endpoints;
mod error_list;
mod events;
mod expressions;
mod field_ref;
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
mod persistent_volumes;
mod pods;
mod priority_class;
mod quotas;
mod rbac;
mod resource;
pub(crate) mod resource_names;
mod rules;
mod runtime_class;
mod selectors;
mod services;
mod signers;
mod storage;
mod volume_claims;
mod volume_sources;
mod webhook;
mod workloads;

use keelson_schema::{Object, Value};

use crate::field::FieldError;
use crate::strategy::Part;
pub use certificates::{is_signed, pod_certificate_status_changed};
pub use crd::{is_structural, non_structural_errors};
use error_list::ErrorList;
use field_ref::{FieldRef, Path};
pub use internal::json as internal_json;
pub use ip::{lenient as lenient_address, lenient_cidr};
use metadata::{NameValidator, segment_name};
pub use rules::Rules;

/// Errors, or warnings if there are none.
#[derive(Debug, Default, PartialEq)]
pub struct ValidationResult {
    /// The reasons to reject the object.
    pub errors: Vec<FieldError>,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}

/// Runs `run` on the object as the root field.
fn with<T>(object: Object, run: impl FnOnce(&FieldRef) -> T) -> T {
    run(&FieldRef { path: Path::Root, value: Some(&Value::Object(object)) })
}

/// Validates a create.
pub fn created(rules: &Rules, namespaced: bool, form: NameValidator, object: Object) -> ValidationResult {
    with(object, |object| {
        let mut out = ErrorList::new(rules);
        match rules.created {
            Some(created) => created(&mut out, object),
            None => metadata::created(&mut out, &object.get("metadata"), namespaced, form),
        }
        if out.len() == 0 {
            metadata::common(&mut out, &object.get("metadata"), namespaced, segment_name);
        }
        let errors = out.into_errors();
        let warnings = rules.warnings.filter(|_| errors.is_empty());
        ValidationResult { warnings: warnings.map(|find| find(object, None)).unwrap_or_default(), errors }
    })
}

/// Validates only a Service's cluster IP fields, before allocation.
pub fn service_addresses(service: &Object, old: Option<&Object>) -> Vec<FieldError> {
    let mut out = ErrorList::default();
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
    let mut out = ErrorList::default();
    with(object.clone(), |object| {
        with(old.clone(), |old| {
            metadata::common(&mut out, &object.get("metadata"), namespaced, segment_name);
            metadata::common_update(&mut out, &object.get("metadata"), &old.get("metadata"));
        });
    });
    out.into_errors()
}

/// Validates an update.
pub fn updated(rules: &Rules, part: Part, namespaced: bool, object: Object, old: Object) -> ValidationResult {
    with(object, |object| {
        with(old, |old| {
            let (metadata, old_metadata) = (object.get("metadata"), old.get("metadata"));
            let mut out = ErrorList::new(rules);
            metadata::common(&mut out, &metadata, namespaced, segment_name);
            metadata::common_update(&mut out, &metadata, &old_metadata);
            let updated = match part {
                Part::Main => rules.updated,
                Part::Status => rules.status_updated,
                Part::Finalize => rules.finalized,
                Part::EphemeralContainers => rules.ephemeral_updated,
                Part::Approval => rules.approved,
                Part::Resize => rules.resized,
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
            ValidationResult { warnings: warnings.unwrap_or_default(), errors }
        })
    })
}
