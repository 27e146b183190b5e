//! Structural schemas of custom resources: pruning, defaulting, validation, CEL rules and printer columns.
//!
//! [`StructuralSchema`] handles the objects of one CRD version; [`validate_crd`] checks the CRD's own defaults and rules.
//!
//! # Invariants
//! - Pure functions of plain trees, without IO and clock.
//! - Work grows with the size of the object, and CEL rules have a cost budget.
//! - Where upstream iterates a map in random order, errors are sorted by key.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema`, `pkg/apiserver/validation`, `pkg/registry/customresource`;
//! k8s.io/kube-openapi `pkg/validation`.

mod check;
mod columns;
mod complete;
mod definition;
mod embedded;
mod forms;
mod jsonpath;
mod node;
mod owners;
mod prune;
mod read;
mod rules;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use keelson_kinds::field::FieldError;
use keelson_kinds::validate::Findings;
use keelson_merge::apply::{Entries, Form, Is};
use keelson_schema::Object;

pub use check::past::Clock;
use check::past::Sameness;
pub use columns::Printed;
pub use definition::faults_of_definition;
use node::{Kind, Node};
use rules::Sight;

/// The schema of one version of a CustomResourceDefinition. Clones share it.
///
/// Objects are plain trees, as `keelson_schema::json::decode_untyped` gives them: nothing is absent for being zero, and the
/// entries of every object are sorted.
#[derive(Clone, Debug)]
pub struct Structure {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    root: Node,
    /// The CRD's `spec.preserveUnknownFields`.
    keeps_unknown: bool,
    /// The CEL types, built on first use.
    sight: OnceLock<Sight>,
    /// The schema for server-side apply, built on first use.
    form: OnceLock<Arc<Form>>,
}

/// The inputs of validation besides the schema and the object.
#[derive(Clone, Copy, Debug)]
pub struct Terms<'a> {
    /// The expected `apiVersion`, e.g. `example.com/v1`.
    pub api_version: &'a str,
    /// The kind.
    pub kind: &'a str,
    /// Whether the resource is namespaced.
    pub namespaced: bool,
    /// The paths of the `scale` subresource, if it is enabled.
    pub scale: Option<&'a Scale>,
    /// Whether the request writes the `status` subresource.
    pub status_alone: bool,
}

/// The JSON paths of the `scale` subresource, e.g. `.spec.replicas`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scale {
    /// `specReplicasPath`.
    pub spec_replicas: String,
    /// `statusReplicasPath`.
    pub status_replicas: String,
    /// `labelSelectorPath`.
    pub label_selector: Option<String>,
}

impl Structure {
    /// Reads the schema of a version.
    ///
    /// `schema`: `openAPIV3Schema` as keelson-schema decodes it, none if the version has none. `preserve_unknown_fields`: the
    /// CRD's `spec.preserveUnknownFields`.
    ///
    /// # Errors
    /// Upstream's message for an unsupported schema. A validated CRD has none.
    pub fn read(schema: Option<&Object>, keeps_unknown: bool) -> Result<Structure, String> {
        let mut root = schema.map(read::node).transpose()?.unwrap_or_default();
        if !keeps_unknown {
            read::defaults::settle(&mut root);
        }
        Ok(Structure {
            inner: Arc::new(Inner { root, keeps_unknown, sight: OnceLock::new(), form: OnceLock::new() }),
        })
    }

    /// Prunes a decoded or converted object and coerces its metadata, in embedded resources too. Returns the paths of the unknown
    /// fields, as strict decoding names them. Does not apply defaults.
    ///
    /// `lenient`: metadata of the wrong type is dropped instead of rejected, as for stored objects.
    ///
    /// # Errors
    /// Upstream's message for a field of the wrong type. The object is then partly coerced.
    ///
    /// Source: k8s.io/apiextensions-apiserver `pkg/apiserver/customresource_handler.go` (`unstructuredSchemaCoercer`).
    pub fn admit(&self, object: &mut Object, lenient: bool) -> Result<Vec<String>, String> {
        let metadata = object.get("metadata").map(|held| embedded::metadata(held, lenient)).transpose()?;
        let (metadata, unknown) =
            metadata.map_or((None, Vec::new()), |(held, unknown)| (Some(held), unknown));
        let mut dropped: Vec<String> = unknown.iter().map(|name| format!("metadata.{name}")).collect();
        dropped.extend(self.prune(object));
        dropped
            .extend(embedded::coerce(&self.inner.root, object, lenient).map_err(|error| error.to_string())?);
        metadata.into_iter().for_each(|metadata| object.set("metadata", metadata));
        Ok(dropped)
    }

    /// Drops unknown fields and non-nullable nulls; returns the sorted paths of the unknown fields, as strict decoding names
    /// them. Leaves `apiVersion`, `kind` and `metadata` alone.
    pub fn prune(&self, object: &mut Object) -> Vec<String> {
        if self.inner.keeps_unknown {
            return Vec::new();
        }
        let unknown = prune::unknown(&self.inner.root, object);
        complete::drop_nulls(&self.inner.root, object);
        unknown
    }

    /// Defaults fields that are missing, or null but not nullable.
    pub fn complete(&self, object: &mut Object) {
        object.sort();
        complete::defaults(&self.inner.root, object);
    }

    /// The schema for server-side apply and managed fields.
    pub fn form(&self) -> Arc<Form> {
        let make = || {
            let is_untyped = self.inner.root.kind == Kind::Any;
            // A version without a schema is wholly untyped, metadata included.
            let whole = Form { is: Is::Map, entries: Entries::Any, ..Form::default() };
            let form = if is_untyped {
                whole
            } else {
                owners::form(&self.inner.root, true, self.inner.keeps_unknown)
            };
            Arc::new(form)
        };
        Arc::clone(self.inner.form.get_or_init(make))
    }

    /// Validates an object, with upstream's messages and order; `old` is the stored object of an update.
    pub fn check(&self, object: &Object, old: Option<&Object>, terms: &Terms) -> Vec<FieldError> {
        self.judge(object, old, terms).errors
    }

    /// As [`Self::validate`], with warnings about ratcheted CEL rules and about finalizers.
    pub fn judge(&self, object: &Object, old: Option<&Object>, terms: &Terms) -> Findings {
        check::all(&self.inner, object, old, terms, &mut Sameness::default())
    }

    /// As [`Self::validate_with_warnings`]; also returns the time spent on ratcheting comparisons, measured with `clock`.
    pub fn judge_timed(
        &self,
        object: &Object,
        old: Option<&Object>,
        terms: &Terms,
        clock: Clock,
    ) -> (Findings, Duration) {
        let mut same = Sameness::timed(clock);
        (check::all(&self.inner, object, old, terms, &mut same), same.spent)
    }
}
