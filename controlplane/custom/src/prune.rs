//! Pruning of unknown fields.
//!
//! # Invariants
//! - Under `x-kubernetes-preserve-unknown-fields` unknown fields stay, but specified properties are still pruned.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/pruning`.

use std::fmt::Write;

use keelson_schema::{Object, Value};

use crate::node::{AdditionalProperties, Node, is_meta, retain};

/// Drops unknown fields; returns their sorted paths.
pub(crate) fn unknown_fields(root: &Node, object: &mut Object) -> Vec<String> {
    let mut walk = Pruner::default();
    if root.preserve_unknown_fields {
        walk.known_fields(root, true, object);
    } else {
        walk.fields(Some(root), true, object);
    }
    walk.dropped.sort_unstable();
    walk.dropped
}

/// Whether a value has no unknown fields.
pub(crate) fn is_pruned(node: &Node, value: &Value) -> bool {
    let mut walk = Pruner::default();
    walk.value(Some(node), &mut value.clone());
    walk.dropped.is_empty()
}

#[derive(Default)]
struct Pruner {
    path: String,
    dropped: Vec<String>,
}

impl Pruner {
    /// Runs `run` with the path of a field.
    fn at_field(&mut self, name: &str, run: impl FnOnce(&mut Pruner)) {
        let length = self.path.len();
        if length > 0 {
            self.path.push('.');
        }
        self.path.push_str(name);
        run(self);
        self.path.truncate(length);
    }

    fn at_item(&mut self, at: usize, run: impl FnOnce(&mut Pruner)) {
        let length = self.path.len();
        write!(self.path, "[{at}]").expect("a string takes all");
        run(self);
        self.path.truncate(length);
    }

    fn value(&mut self, node: Option<&Node>, value: &mut Value) {
        if let Some(node) = node.filter(|node| node.preserve_unknown_fields) {
            return self.known(node, value);
        }
        match value {
            Value::Object(object) => self.fields(node, node.is_some_and(|node| node.embedded), object),
            Value::List(items) => {
                let node = node.and_then(|node| node.items.as_deref());
                for (at, item) in items.iter_mut().enumerate() {
                    self.at_item(at, |walk| walk.value(node, item));
                }
            }
            _ => {}
        }
    }

    /// `embedded`: the object is a resource, with type and object metadata.
    fn fields(&mut self, node: Option<&Node>, embedded: bool, object: &mut Object) {
        retain(object, |name, value| match schema_of(node, embedded, name) {
            FieldSchema::Meta => true,
            FieldSchema::Specified(inner) => {
                self.at_field(name, |walk| walk.value(inner, value));
                true
            }
            FieldSchema::Unknown => {
                self.at_field(name, |walk| walk.dropped.push(walk.path.clone()));
                false
            }
        });
    }

    /// Where unknown fields are preserved, only specified fields are visited.
    fn known(&mut self, node: &Node, value: &mut Value) {
        match (value, &node.items) {
            (Value::Object(object), _) => self.known_fields(node, node.embedded, object),
            (Value::List(items), Some(node)) => {
                for (at, item) in items.iter_mut().enumerate() {
                    self.at_item(at, |walk| walk.known(node, item));
                }
            }
            _ => {}
        }
    }

    fn known_fields(&mut self, node: &Node, embedded: bool, object: &mut Object) {
        retain(object, |name, value| {
            if let FieldSchema::Specified(inner) = schema_of(Some(node), embedded, name) {
                self.at_field(name, |walk| walk.value(inner, value));
            }
            true
        });
    }
}

/// The result of looking up a field in a schema.
enum FieldSchema<'n> {
    /// `apiVersion`, `kind` or `metadata` of a resource: left alone.
    Meta,
    /// Its schema; none if `additionalProperties` is a boolean.
    Specified(Option<&'n Node>),
    Unknown,
}

fn schema_of<'n>(node: Option<&'n Node>, embedded: bool, name: &str) -> FieldSchema<'n> {
    let Some(node) = node else { return FieldSchema::Unknown };
    if embedded && is_meta(name) {
        return FieldSchema::Meta;
    }
    match (node.property(name), &node.additional_properties) {
        (Some(property), _) => FieldSchema::Specified(Some(property)),
        (None, Some(AdditionalProperties::Schema(inner))) => FieldSchema::Specified(Some(inner)),
        (None, Some(AdditionalProperties::Allowed(_))) => FieldSchema::Specified(None),
        (None, None) => FieldSchema::Unknown,
    }
}
