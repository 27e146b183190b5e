//! The CEL type declarations of a structural schema.
//!
//! # Invariants
//! - Built once per schema, on first use.
//! - A resource always exposes `apiVersion`, `kind`, `metadata.name` and `metadata.generateName`.
//!
//! Source: k8s.io/apiserver `pkg/cel/common/schemas.go`; k8s.io/apiextensions-apiserver
//! `pkg/apiserver/schema/cel/model/schemas.go`.

use keelson_cel::{Age, Declared, Environment, Identity};
use keelson_schema::Text;

use crate::node::{Kind, ListType, Node};

/// The CEL types of a schema.
#[derive(Debug)]
pub(crate) struct Sight {
    pub(crate) declared: Declared,
    /// The types of all objects of the schema, without variables.
    pub(crate) environment: Environment,
}

impl Sight {
    /// `is_resource_root`: the value has type and object metadata.
    pub(crate) fn of(root: &Node, of_kubernetes: bool) -> Sight {
        let declared = declared(root, of_kubernetes, "object");
        let environment = Environment::new(Age::Stored).with_declared(&declared);
        Sight { declared, environment }
    }
}

/// `path` is the name of the type if this is an object.
fn declared(node: &Node, of_kubernetes: bool, path: &str) -> Declared {
    if node.int_or_string {
        return Declared::IntOrString;
    }
    match node.kind {
        Kind::Any => Declared::Unseen,
        Kind::Boolean => Declared::Bool,
        Kind::Integer => Declared::Int,
        Kind::Number => Declared::Double,
        Kind::String => text(node),
        Kind::Array => {
            let Some(item) = &node.items else { return Declared::Unseen };
            let identity = match &node.list_type {
                ListType::Atomic => Identity::Place,
                ListType::Set => Identity::Whole,
                ListType::Map(names) => Identity::Keys(names.clone()),
            };
            Declared::List(Box::new(declared(item, item.embedded, &format!("{path}.@idx"))), identity)
        }
        Kind::Object => match node.other() {
            Some(other) => Declared::Map(Box::new(declared(other, other.embedded, &format!("{path}.@elem")))),
            None => object(node, of_kubernetes, path),
        },
    }
}

fn text(node: &Node) -> Declared {
    match node
        .conditions
        .as_ref()
        .and_then(|conditions| conditions.format.as_ref())
        .map(|format| &*format.name)
    {
        Some("byte") => Declared::Bytes,
        Some("duration") => Declared::Duration,
        Some("date") => Declared::Date,
        Some("date-time") => Declared::DateTime,
        _ => Declared::String,
    }
}

fn object(node: &Node, of_kubernetes: bool, path: &str) -> Declared {
    let field = |(name, node): &(Text, Node)| {
        (name.clone(), declared(node, node.embedded, &format!("{path}.{name}")))
    };
    let mut fields: Vec<_> = node.properties.iter().map(field).collect();
    if of_kubernetes && !identifies_itself(node) {
        let names = ["generateName", "name"].map(|name| (Text::fixed(name), Declared::String));
        let metadata = Declared::Object { name: format!("{path}.metadata").into(), fields: names.into() };
        fields.retain(|(name, _)| !crate::node::is_meta(name));
        fields.push((Text::fixed("apiVersion"), Declared::String));
        fields.push((Text::fixed("kind"), Declared::String));
        fields.push((Text::fixed("metadata"), metadata));
        fields.sort_by(|one, other| one.0.cmp(&other.0));
    }
    Declared::Object { name: path.into(), fields }
}

/// Whether the schema itself declares all the metadata fields that CEL always exposes.
pub(crate) fn identifies_itself(node: &Node) -> bool {
    let is_text = |node: &Node, name| node.property(name).is_some_and(|node| node.kind == Kind::String);
    let names_itself = |metadata: &Node| {
        metadata.kind == Kind::Object && is_text(metadata, "name") && is_text(metadata, "generateName")
    };
    is_text(node, "kind")
        && is_text(node, "apiVersion")
        && node.property("metadata").is_some_and(names_itself)
}
