//! The CEL type declarations of a structural schema.
//!
//! # Invariants
//! - Built once per schema, on first use.
//! - A resource always exposes `apiVersion`, `kind`, `metadata.name` and `metadata.generateName`.
//!
//! Source: k8s.io/apiserver `pkg/cel/common/schemas.go`; k8s.io/apiextensions-apiserver
//! `pkg/apiserver/schema/cel/model/schemas.go`.

use keelson_cel::{DeclType, EnvType, Environment, ListSemantics};
use keelson_schema::Text;

use crate::node::{ListType, Node, SchemaType};

/// The CEL types of a schema.
#[derive(Debug)]
pub(crate) struct CelSchema {
    pub(crate) declared: DeclType,
    /// The types of all objects of the schema, without variables.
    pub(crate) environment: Environment,
}

impl CelSchema {
    /// `is_resource_root`: the value has type and object metadata.
    pub(crate) fn of(root: &Node, is_resource_root: bool) -> CelSchema {
        let declared = declared(root, is_resource_root, "object");
        let environment = Environment::new(EnvType::StoredExpressions).with_decl_types(&declared);
        CelSchema { declared, environment }
    }
}

/// `path` is the name of the type if this is an object.
fn declared(node: &Node, is_resource_root: bool, path: &str) -> DeclType {
    if node.int_or_string {
        return DeclType::IntOrString;
    }
    match node.kind {
        SchemaType::Any => DeclType::Hidden,
        SchemaType::Boolean => DeclType::Bool,
        SchemaType::Integer => DeclType::Int,
        SchemaType::Number => DeclType::Double,
        SchemaType::String => text(node),
        SchemaType::Array => {
            let Some(item) = &node.items else { return DeclType::Hidden };
            let identity = match &node.list_type {
                ListType::Atomic => ListSemantics::Atomic,
                ListType::Set => ListSemantics::Set,
                ListType::Map(names) => ListSemantics::Map(names.clone()),
            };
            DeclType::List(Box::new(declared(item, item.embedded, &format!("{path}.@idx"))), identity)
        }
        SchemaType::Object => match node.additional_schema() {
            Some(other) => DeclType::Map(Box::new(declared(other, other.embedded, &format!("{path}.@elem")))),
            None => object(node, is_resource_root, path),
        },
    }
}

fn text(node: &Node) -> DeclType {
    match node
        .value_validation
        .as_ref()
        .and_then(|conditions| conditions.format.as_ref())
        .map(|format| &*format.name)
    {
        Some("byte") => DeclType::Bytes,
        Some("duration") => DeclType::Duration,
        Some("date") => DeclType::Date,
        Some("date-time") => DeclType::DateTime,
        _ => DeclType::String,
    }
}

fn object(node: &Node, is_resource_root: bool, path: &str) -> DeclType {
    let field = |(name, node): &(Text, Node)| {
        (name.clone(), declared(node, node.embedded, &format!("{path}.{name}")))
    };
    let mut fields: Vec<_> = node.properties.iter().map(field).collect();
    if is_resource_root && !declares_type_and_object_meta(node) {
        let names = ["generateName", "name"].map(|name| (Text::fixed(name), DeclType::String));
        let metadata = DeclType::Object { name: format!("{path}.metadata").into(), fields: names.into() };
        fields.retain(|(name, _)| !crate::node::is_meta(name));
        fields.push((Text::fixed("apiVersion"), DeclType::String));
        fields.push((Text::fixed("kind"), DeclType::String));
        fields.push((Text::fixed("metadata"), metadata));
        fields.sort_by(|one, other| one.0.cmp(&other.0));
    }
    DeclType::Object { name: path.into(), fields }
}

/// Whether the schema itself declares all the metadata fields that CEL always exposes.
pub(crate) fn declares_type_and_object_meta(node: &Node) -> bool {
    let is_text = |node: &Node, name| node.property(name).is_some_and(|node| node.kind == SchemaType::String);
    let names_itself = |metadata: &Node| {
        metadata.kind == SchemaType::Object && is_text(metadata, "name") && is_text(metadata, "generateName")
    };
    is_text(node, "kind")
        && is_text(node, "apiVersion")
        && node.property("metadata").is_some_and(names_itself)
}
