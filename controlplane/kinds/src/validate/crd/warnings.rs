//! Warnings about a CRD's schemas.
//!
//! # Invariants
//! - Warnings that apply to the old CRD are not repeated.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/registry/customresourcedefinition/strategy.go`,
//! `pkg/apiserver/validation/formats.go`.

use std::collections::BTreeSet;

use keelson_schema::go::quoted;

use super::super::field_ref::{FieldRef, Path};
use super::schema::inner;

/// Formats of strings, without hyphens.
const FORMATS: [&str; 26] = [
    "bsonobjectid",
    "uri",
    "email",
    "hostname",
    "ipv4",
    "ipv6",
    "cidr",
    "mac",
    "uuid",
    "uuid3",
    "uuid4",
    "uuid5",
    "isbn",
    "isbn10",
    "isbn13",
    "creditcard",
    "ssn",
    "hexcolor",
    "rgbcolor",
    "byte",
    "password",
    "date",
    "duration",
    "datetime",
    "k8sshortname",
    "k8slongname",
];

pub(super) fn all(object: &FieldRef, old: Option<&FieldRef>) -> Vec<String> {
    let (formats, sets) = found(object);
    let (old_formats, old_sets) = old.map(found).unwrap_or_default();
    let formats = formats.into_iter().filter(|format| !old_formats.contains(format));
    let formats = formats.map(|format| format!("unrecognized format {}", quoted(&format)));
    let sets = sets.into_iter().filter(|kind| !old_sets.contains(kind)).map(|kind| {
        format!(
            "x-kubernetes-list-type: set for items of type {} is not supported by server-side apply or CEL validation rules",
            quoted(&kind)
        )
    });
    formats.chain(sets).collect()
}

/// Unknown formats, and the types of items that no set should have.
fn found(object: &FieldRef) -> (Vec<String>, BTreeSet<String>) {
    let mut found = Default::default();
    let spec = object.get("spec");
    look(&spec.get("validation").get("openAPIV3Schema"), &mut found);
    for version in spec.get("versions").items() {
        look(&version.get("schema").get("openAPIV3Schema"), &mut found);
    }
    found
}

fn look(schema: &FieldRef, found: &mut (Vec<String>, BTreeSet<String>)) {
    let (kind, format) = (schema.get("type"), schema.get("format"));
    if !format.is_empty() && !is_known(kind.str(), format.str()) {
        found.0.push(format.str().to_owned());
    }
    let items = schema.get("items");
    let items = items.get("type");
    if schema.get("x-kubernetes-list-type").str() == "set" && matches!(items.str(), "object" | "array") {
        found.1.insert(items.str().to_owned());
    }
    for value in inner(schema) {
        look(&FieldRef { path: Path::Root, value: Some(value) }, found);
    }
}

fn is_known(kind: &str, format: &str) -> bool {
    match kind {
        "" | "string" => FORMATS.contains(&format.replace('-', "").as_str()),
        "integer" => matches!(format, "int32" | "int64"),
        "number" => matches!(format, "float" | "double"),
        _ => false,
    }
}
