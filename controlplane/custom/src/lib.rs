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

mod cel;
mod columns;
mod crd;
mod defaulting;
mod formats;
mod jsonpath;
mod merge_schema;
mod node;
mod object_meta;
mod prune;
mod read;
mod validation;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use keelson_kinds::field::FieldError;
use keelson_kinds::validate::ValidationResult;
use keelson_merge::apply::{MapValues, MergeSchema, MergeType};
use keelson_schema::Object;

use cel::CelSchema;
pub use columns::PrinterColumns;
pub use crd::validate_crd;
use node::{Node, SchemaType};
pub use validation::ratcheting::Clock;
use validation::ratcheting::EqualityCache;

/// The schema of one version of a CustomResourceDefinition. Clones share it.
///
/// Objects are plain trees, as `keelson_schema::json::decode_untyped` gives them: nothing is absent for being zero, and the
/// entries of every object are sorted.
#[derive(Clone, Debug)]
pub struct StructuralSchema {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    root: Node,
    /// The CRD's `spec.preserveUnknownFields`.
    preserve_unknown_fields: bool,
    /// The CEL types, built on first use.
    cel_schema: OnceLock<CelSchema>,
    /// The schema for server-side apply, built on first use.
    merge_schema: OnceLock<Arc<MergeSchema>>,
}

/// The inputs of validation besides the schema and the object.
#[derive(Clone, Copy, Debug)]
pub struct ValidationContext<'a> {
    /// The expected `apiVersion`, e.g. `example.com/v1`.
    pub api_version: &'a str,
    /// The kind.
    pub kind: &'a str,
    /// Whether the resource is namespaced.
    pub namespaced: bool,
    /// The paths of the `scale` subresource, if it is enabled.
    pub scale: Option<&'a ScalePaths>,
    /// Whether the request writes the `status` subresource.
    pub status_only: bool,
}

/// The JSON paths of the `scale` subresource, e.g. `.spec.replicas`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScalePaths {
    /// `specReplicasPath`.
    pub spec_replicas: String,
    /// `statusReplicasPath`.
    pub status_replicas: String,
    /// `labelSelectorPath`.
    pub label_selector: Option<String>,
}

impl StructuralSchema {
    /// Reads the schema of a version.
    ///
    /// `schema`: `openAPIV3Schema` as keelson-schema decodes it, none if the version has none. `preserve_unknown_fields`: the
    /// CRD's `spec.preserveUnknownFields`.
    ///
    /// # Errors
    /// Upstream's message for an unsupported schema. A validated CRD has none.
    pub fn read(schema: Option<&Object>, preserve_unknown_fields: bool) -> Result<StructuralSchema, String> {
        let mut root = schema.map(read::node).transpose()?.unwrap_or_default();
        if !preserve_unknown_fields {
            read::defaults::prune_defaults(&mut root);
        }
        Ok(StructuralSchema {
            inner: Arc::new(Inner {
                root,
                preserve_unknown_fields,
                cel_schema: OnceLock::new(),
                merge_schema: OnceLock::new(),
            }),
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
    pub fn coerce(&self, object: &mut Object, lenient: bool) -> Result<Vec<String>, String> {
        let metadata = object.get("metadata").map(|held| object_meta::metadata(held, lenient)).transpose()?;
        let (metadata, unknown) =
            metadata.map_or((None, Vec::new()), |(held, unknown)| (Some(held), unknown));
        let mut dropped: Vec<String> = unknown.iter().map(|name| format!("metadata.{name}")).collect();
        dropped.extend(self.prune(object));
        dropped.extend(
            object_meta::coerce(&self.inner.root, object, lenient).map_err(|error| error.to_string())?,
        );
        metadata.into_iter().for_each(|metadata| object.set("metadata", metadata));
        Ok(dropped)
    }

    /// Drops unknown fields and non-nullable nulls; returns the sorted paths of the unknown fields, as strict decoding names
    /// them. Leaves `apiVersion`, `kind` and `metadata` alone.
    pub fn prune(&self, object: &mut Object) -> Vec<String> {
        if self.inner.preserve_unknown_fields {
            return Vec::new();
        }
        let unknown = prune::unknown_fields(&self.inner.root, object);
        defaulting::drop_nulls(&self.inner.root, object);
        unknown
    }

    /// Defaults fields that are missing, or null but not nullable.
    pub fn apply_defaults(&self, object: &mut Object) {
        object.sort();
        defaulting::defaults(&self.inner.root, object);
    }

    /// The schema for server-side apply and managed fields.
    pub fn merge_schema(&self) -> Arc<MergeSchema> {
        let make = || {
            let is_untyped = self.inner.root.kind == SchemaType::Any;
            // A version without a schema is wholly untyped, metadata included.
            let whole =
                MergeSchema { value_type: MergeType::Map, entries: MapValues::Any, ..MergeSchema::default() };
            let form = if is_untyped {
                whole
            } else {
                merge_schema::to_merge_schema(&self.inner.root, true, self.inner.preserve_unknown_fields)
            };
            Arc::new(form)
        };
        Arc::clone(self.inner.merge_schema.get_or_init(make))
    }

    /// Validates an object, with upstream's messages and order; `old` is the stored object of an update.
    pub fn validate(
        &self,
        object: &Object,
        old: Option<&Object>,
        context: &ValidationContext,
    ) -> Vec<FieldError> {
        self.validate_with_warnings(object, old, context).errors
    }

    /// As [`Self::validate`], with warnings about ratcheted CEL rules and about finalizers.
    pub fn validate_with_warnings(
        &self,
        object: &Object,
        old: Option<&Object>,
        context: &ValidationContext,
    ) -> ValidationResult {
        validation::validate_object(&self.inner, object, old, context, &mut EqualityCache::default())
    }

    /// As [`Self::validate_with_warnings`]; also returns the time spent on ratcheting comparisons, measured with `clock`.
    pub fn validate_timed(
        &self,
        object: &Object,
        old: Option<&Object>,
        context: &ValidationContext,
        clock: Clock,
    ) -> (ValidationResult, Duration) {
        let mut same = EqualityCache::timed(clock);
        (validation::validate_object(&self.inner, object, old, context, &mut same), same.spent)
    }
}
