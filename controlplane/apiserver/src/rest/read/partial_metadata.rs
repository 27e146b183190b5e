//! `PartialObjectMetadata` and its list: objects reduced to their metadata.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/response.go` (`asPartialObjectMetadata`).

use keelson_kinds::convert;
use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, Text, Value};

use crate::response::Negotiated;

/// One object.
pub(in crate::rest) fn object(schema: Schema, negotiated: &Negotiated, object: &Object) -> (TypeId, Object) {
    let mut partial = meta_object(negotiated, "PartialObjectMetadata");
    copy(object, &mut partial, object.kind());
    (id(schema, "PartialObjectMetadata"), partial)
}

/// A list.
pub(in crate::rest) fn list(schema: Schema, negotiated: &Negotiated, list: &Object) -> (TypeId, Object) {
    let mut partial = meta_object(negotiated, "PartialObjectMetadataList");
    copy(list, &mut partial, "");
    let kind = list.kind().trim_end_matches("List");
    let item = |item: &Value| {
        let mut partial = meta_object(negotiated, "PartialObjectMetadata");
        if let Some(item) = item.as_object() {
            copy(item, &mut partial, kind);
        }
        Value::Object(partial)
    };
    partial.set(Text::fixed("items"), Value::List(list.list("items").iter().map(item).collect()));
    (id(schema, "PartialObjectMetadataList"), partial)
}

/// Copies metadata, except annotations that are fields of upstream's internal type.
fn copy(from: &Object, to: &mut Object, kind: &str) {
    let Some(metadata) = from.get("metadata") else { return };
    to.set(Text::fixed("metadata"), metadata.clone());
    for name in convert::round_trip_annotations(kind) {
        if let Some(Value::Object(annotations)) = to.child("metadata").get_mut("annotations") {
            annotations.remove(name);
        }
    }
}

/// An empty object of a `meta.k8s.io` kind, in the negotiated version.
pub(in crate::rest) fn meta_object(negotiated: &Negotiated, kind: &'static str) -> Object {
    let version = negotiated.accepted.shape.as_ref().map_or("v1", |(_, version)| version);
    let mut object = Object::new();
    object.set(Text::fixed("kind"), Value::from(kind));
    object.set(Text::fixed("apiVersion"), Value::from(format!("meta.k8s.io/{version}").as_str()));
    object
}

fn id(schema: Schema, kind: &str) -> TypeId {
    schema.kind("meta.k8s.io", "v1", kind).expect("the schema has the kinds of metadata")
}
