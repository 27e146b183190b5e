//! Converts a structural schema to the schema for server-side apply.
//!
//! # Invariants
//! - The result leaves unspecified the same things as upstream's OpenAPI document for the CRD.
//!
//! Source: k8s.io/kube-openapi `pkg/schemaconv/openapi.go`; k8s.io/apiextensions-apiserver `pkg/controller/openapi/builder`.

use keelson_merge::apply::{Elements, Entries, Form, Is};
use keelson_schema::Text;

use crate::embedded::metadata_type;
use crate::node::{Kind, ListType, Node, Others, is_meta};

/// `is_root`: the node describes whole objects. `preserve_unknown_fields` applies to the node and all below it.
pub(crate) fn form(node: &Node, is_root: bool, keeps_unknown: bool) -> Form {
    let keeps_unknown = keeps_unknown || node.keeps_unknown;
    let part = |node: &Node| form(node, false, keeps_unknown);
    let mut fields: Vec<(Text, Form)> =
        node.properties.iter().map(|(name, node)| (name.clone(), part(node))).collect();
    if is_root || node.embedded {
        fields.retain(|(name, _)| !is_meta(name));
        let of = |name, is| (Text::fixed(name), Form { is, ..Form::default() });
        fields.extend([
            of("apiVersion", Is::Text),
            of("kind", Is::Text),
            of("metadata", Is::Known(metadata_type())),
        ]);
        fields.sort_by(|one, other| one.0.cmp(&other.0));
    }
    let entries = match &node.others {
        Some(Others::Schema(node)) => Entries::Each(Box::new(part(node))),
        Some(Others::Allowed(true)) => Entries::Any,
        Some(Others::Allowed(false)) => Entries::None,
        None if keeps_unknown || fields.is_empty() => Entries::Any,
        None => Entries::None,
    };
    Form {
        is: is(node),
        fields,
        entries,
        items: node.items.as_deref().map(|node| Box::new(part(node))),
        elements: match &node.list_type {
            ListType::Atomic => Elements::Whole,
            ListType::Set => Elements::Set,
            ListType::Map(names) => Elements::Keyed(names.clone()),
        },
        atomic: node.atomic_map,
        default: node.default.clone(),
    }
}

fn is(node: &Node) -> Is {
    match node.kind {
        Kind::Any => Is::Any,
        Kind::Boolean => Is::Boolean,
        Kind::Integer | Kind::Number => Is::Number,
        Kind::String if node.is_plain_text => Is::Text,
        Kind::String => Is::Untyped,
        Kind::Array => Is::List,
        Kind::Object => Is::Map,
    }
}
