//! Validation of a CRD's versions: schemas, subresources, printer columns and selectable fields.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apis/apiextensions/validation` (`validateCustomResourceDefinitionVersion`).

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::schema;
use crate::names;

const WARNING_BYTES_MAX: usize = 256;
const TYPES: [&str; 5] = ["boolean", "date", "integer", "number", "string"];
const FORMATS: [&str; 8] = ["byte", "date", "date-time", "double", "float", "int32", "int64", "password"];

pub(super) fn all(out: &mut ErrorList, spec: &FieldRef) {
    let (versions, first) = (spec.get("versions"), spec.get("version"));
    if !spec.get("validation").get("openAPIV3Schema").is_set() {
        for version in versions.items() {
            let schema = version.get("schema");
            if !schema.get("openAPIV3Schema").is_set() {
                out.required(&schema.get("openAPIV3Schema"), "");
            }
        }
    }
    if preserves_unknown_fields(spec) && has_defaults(spec) {
        let why = "must be false in order to use defaults in the schema";
        out.invalid_value(&spec.get("preserveUnknownFields"), true, why);
    }
    let own_parts = versions.items().any(|version| version.get("subresources").is_set());
    let mut given = Vec::new();
    let mut unique = true;
    for version in versions.items() {
        let name = version.get("name");
        unique &= !given.contains(&name.str());
        given.push(name.str());
        label(out, &name);
        let subresources = if own_parts { version.get("subresources") } else { spec.get("subresources") };
        deprecation(out, &version);
        let parts = ["schema", "subresources", "additionalPrinterColumns"];
        self::parts(out, &version, parts, subresources.get("status").is_set());
    }
    let shape = "[]apiextensions.CustomResourceDefinitionVersion";
    if !unique {
        out.invalid_as(&versions, shape, "must contain unique version names");
    }
    if versions.items().filter(|version| version.get("storage").flag()).count() != 1 {
        out.invalid_as(&versions, shape, "must have exactly one version marked as storage version");
    }
    if !first.is_empty() {
        label(out, &first);
    }
}

pub(super) fn preserves_unknown_fields(spec: &FieldRef) -> bool {
    spec.get("preserveUnknownFields").flag()
}

fn has_defaults(spec: &FieldRef) -> bool {
    fn has(schema: &FieldRef) -> bool {
        let inner = |value| has(&FieldRef { path: schema.path, value: Some(value) });
        schema.get("default").is_set() || schema::inner(schema).into_iter().any(inner)
    }
    let of_version = |version: FieldRef| has(&version.get("schema").get("openAPIV3Schema"));
    has(&spec.get("validation").get("openAPIV3Schema")) || spec.get("versions").items().any(of_version)
}

fn label(out: &mut ErrorList, name: &FieldRef) {
    let why = names::dns_1035_label(name.str());
    if !why.is_empty() {
        out.invalid(name, why.join(","));
    }
}

fn deprecation(out: &mut ErrorList, version: &FieldRef) {
    let warning = version.get("deprecationWarning");
    if !warning.is_set() {
        return;
    }
    if !version.get("deprecated").flag() {
        return out.invalid(&warning, "can only be set for deprecated versions");
    }
    if warning.len() > WARNING_BYTES_MAX {
        out.invalid(&warning, format!("must be <= {WARNING_BYTES_MAX} characters long"));
    }
    if warning.is_empty() {
        out.invalid(&warning, "must not be an empty string");
    }
    if let Some((at, _)) = warning.str().char_indices().find(|(_, letter)| letter.is_control()) {
        let rule = "must only contain printable UTF-8 characters; non-printable character found at index";
        out.invalid(&warning, format!("{rule} {at}"));
    }
}

/// The fields that occur per version or at the top level, under different names.
pub(super) fn parts(
    out: &mut ErrorList,
    owner: &FieldRef,
    [schema, subresources, columns]: [&str; 3],
    has_status: bool,
) {
    let validation = owner.get(schema);
    if validation.is_set() {
        schema::root(out, &validation, has_status);
    }
    scale(out, &owner.get(subresources));
    for column in owner.get(columns).items() {
        self::column(out, &column);
    }
    selectable(out, &owner.get("selectableFields"), &validation.get("openAPIV3Schema"));
}

fn simple_path(out: &mut ErrorList, path: &FieldRef) -> bool {
    let simple = path.str().starts_with('.');
    if !simple {
        out.invalid(path, "must be a simple json path starting with .");
    }
    simple
}

fn scale(out: &mut ErrorList, subresources: &FieldRef) {
    let scale = subresources.get("scale");
    if !scale.is_set() {
        return;
    }
    for (field, begins, reported) in [
        ("specReplicasPath", &[".spec."][..], "under .spec"),
        ("statusReplicasPath", &[".status."], "under .status"),
        ("labelSelectorPath", &[".spec.", ".status."], "under either .spec or .status"),
    ] {
        let path = scale.get(field);
        let needed = field != "labelSelectorPath";
        if path.is_empty() {
            if needed {
                out.required(&path, "");
            }
        } else if simple_path(out, &path) && !begins.iter().any(|begin| path.str().starts_with(begin)) {
            out.invalid(&path, format!("should be a json path {reported}"));
        }
    }
}

fn column(out: &mut ErrorList, column: &FieldRef) {
    let (kind, format, path) = (column.get("type"), column.get("format"), column.get("JSONPath"));
    let types = format!("must be one of {}", TYPES.join(","));
    out.require(&column.get("name"));
    if kind.is_empty() {
        out.required(&kind, &types);
    } else if !TYPES.contains(&kind.str()) {
        out.invalid(&kind, types);
    }
    if !format.is_empty() && !FORMATS.contains(&format.str()) {
        out.invalid(&format, format!("must be one of {}", FORMATS.join(",")));
    }
    if out.require(&path) {
        simple_path(out, &path);
    }
}

const SELECTABLE_MAX: usize = 8;

/// Selectable fields must be scalars that the schema specifies.
fn selectable(out: &mut ErrorList, fields: &FieldRef, schema: &FieldRef) {
    let mut given = Vec::new();
    for field in fields.items() {
        let path = field.get("jsonPath");
        if !out.require(&path) {
            continue;
        }
        let Some(steps) = path.str().strip_prefix('.') else {
            let first = path.str().split(['.', '[']).next().unwrap_or_default();
            let why = format!("is an invalid path: expected [ or . but got: {first}");
            out.invalid(&path, why);
            continue;
        };
        let mut found = schema.value;
        for step in steps.split('.') {
            let properties = found.and_then(|schema| schema.as_object()?.object("properties"));
            found = properties.and_then(|properties| properties.get(step));
        }
        let Some(found) = found else {
            out.invalid(&path, "is an invalid path: does not refer to a valid field");
            continue;
        };
        if steps.split('.').next() == Some("metadata") {
            out.invalid(&path, "must not point to fields in metadata");
        }
        let kind = found.as_object().and_then(|schema| schema.str("type")).unwrap_or_default();
        if !matches!(kind, "string" | "boolean" | "integer") {
            let why = "must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed.";
            out.invalid(&path, why);
        }
        if given.contains(&steps) {
            out.duplicate(&path, path.str());
        } else {
            given.push(steps);
        }
    }
    if given.len() > SELECTABLE_MAX {
        out.too_many(fields, SELECTABLE_MAX);
    }
}
