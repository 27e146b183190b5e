//! API discovery: [`legacy`] has one document per group and version, [`aggregated`] one for all.
//!
//! # Invariants
//! - Documents follow from the catalog alone.

pub mod aggregated;
pub mod legacy;

use keelson_schema::{Object, Text, Value};

/// A document of a kind that all groups share.
fn document(kind: &'static str, api_version: &'static str) -> Object {
    let mut object = Object::new();
    object.set(Text::fixed("kind"), Value::from(kind));
    if !api_version.is_empty() {
        object.set(Text::fixed("apiVersion"), Value::from(api_version));
    }
    object
}

/// Sets a field to a list of strings, unless there are none.
fn set_string_list(object: &mut Object, name: &'static str, words: Option<&str>) {
    if let Some(words) = words {
        object.set(Text::fixed(name), Value::List(words.split(',').map(Value::from).collect()));
    }
}
