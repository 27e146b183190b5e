//! Converts a structural schema to the schema for server-side apply.
//!
//! # Invariants
//! - The result leaves unspecified the same things as upstream's OpenAPI document for the CRD.
//!
//! Source: k8s.io/kube-openapi `pkg/schemaconv/openapi.go`; k8s.io/apiextensions-apiserver `pkg/controller/openapi/builder`.

use keelson_merge::apply::{MapValues, MergeListType, MergeSchema, MergeType};
use keelson_schema::Text;

use crate::node::{AdditionalProperties, ListType, Node, SchemaType, is_meta};
use crate::object_meta::metadata_type;

/// `is_root`: the node describes whole objects. `preserve_unknown_fields` applies to the node and all below it.
pub(crate) fn to_merge_schema(node: &Node, is_root: bool, preserve_unknown_fields: bool) -> MergeSchema {
    let preserve_unknown_fields = preserve_unknown_fields || node.preserve_unknown_fields;
    let part = |node: &Node| to_merge_schema(node, false, preserve_unknown_fields);
    let mut fields: Vec<(Text, MergeSchema)> =
        node.properties.iter().map(|(name, node)| (name.clone(), part(node))).collect();
    if is_root || node.embedded {
        fields.retain(|(name, _)| !is_meta(name));
        let of = |name, is| (Text::fixed(name), MergeSchema { value_type: is, ..MergeSchema::default() });
        fields.extend([
            of("apiVersion", MergeType::String),
            of("kind", MergeType::String),
            of("metadata", MergeType::BuiltIn(metadata_type())),
        ]);
        fields.sort_by(|one, other| one.0.cmp(&other.0));
    }
    let entries = match &node.additional_properties {
        Some(AdditionalProperties::Schema(node)) => MapValues::Schema(Box::new(part(node))),
        Some(AdditionalProperties::Allowed(true)) => MapValues::Any,
        Some(AdditionalProperties::Allowed(false)) => MapValues::None,
        None if preserve_unknown_fields || fields.is_empty() => MapValues::Any,
        None => MapValues::None,
    };
    MergeSchema {
        value_type: merge_type(node),
        fields,
        entries,
        items: node.items.as_deref().map(|node| Box::new(part(node))),
        list_type: match &node.list_type {
            ListType::Atomic => MergeListType::Atomic,
            ListType::Set => MergeListType::Set,
            ListType::Map(names) => MergeListType::Map(names.clone()),
        },
        atomic: node.atomic_map,
        default: node.default.clone(),
    }
}

fn merge_type(node: &Node) -> MergeType {
    match node.kind {
        SchemaType::Any => MergeType::Any,
        SchemaType::Boolean => MergeType::Boolean,
        SchemaType::Integer | SchemaType::Number => MergeType::Number,
        SchemaType::String if node.is_plain_string => MergeType::String,
        SchemaType::String => MergeType::Untyped,
        SchemaType::Array => MergeType::List,
        SchemaType::Object => MergeType::Map,
    }
}
