//! Validation of a CRD's OpenAPI schema and its `x-kubernetes-*` extensions.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apis/apiextensions/validation` (`validateCustomResourceDefinitionValidation`).

use keelson_schema::Value;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::internal;
use super::{expressions, structural};

const SHAPE: &str = "apiextensions.JSONSchemaProps";
const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];
/// The fields allowed at the root if the status subresource is enabled, by their Go names.
const AT_ROOT: [&str; 22] = [
    "Description",
    "Type",
    "Format",
    "Title",
    "Maximum",
    "ExclusiveMaximum",
    "Minimum",
    "ExclusiveMinimum",
    "MaxLength",
    "MinLength",
    "Pattern",
    "MaxItems",
    "MinItems",
    "UniqueItems",
    "MultipleOf",
    "Required",
    "Items",
    "Properties",
    "ExternalDocs",
    "Example",
    "XPreserveUnknownFields",
    "XValidations",
];
/// Parts of OpenAPI that are not supported, in the order of upstream's checks.
const UNSUPPORTED: [&str; 6] =
    ["id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref"];
/// The same, where a schema is read into its structural form.
const UNREADABLE: [&str; 7] =
    ["id", "$schema", "$ref", "patternProperties", "dependencies", "additionalItems", "definitions"];

/// The context that a schema inherits from its ancestors.
#[derive(Clone, Copy, Default)]
struct SchemaContext<'a> {
    root: bool,
    /// Inside of the metadata of an object.
    of_metadata: bool,
    /// Why there can be no default.
    no_default: Option<&'a str>,
}

pub(super) fn root(out: &mut ErrorList, validation: &FieldRef, has_status: bool) {
    let schema = validation.get("openAPIV3Schema");
    if !schema.is_set() {
        return;
    }
    let before = out.len();
    if has_status {
        at_root(out, &schema);
    }
    if schema.get("nullable").flag() {
        out.forbidden(&schema.get("nullable"), "nullable cannot be true at the root");
    }
    let unreadable = self::unreadable(&schema);
    if unreadable.is_none() {
        structural::check(out, &schema);
    }
    each(out, &schema, SchemaContext { root: true, ..SchemaContext::default() });
    if let Some(why) = unreadable.filter(|_| out.len() == before) {
        out.invalid_str(&schema, "", why);
    }
}

fn at_root(out: &mut ErrorList, schema: &FieldRef) {
    for name in internal::set_fields(SHAPE, schema.value) {
        let kind = schema.get("type");
        if name == "Type" && kind.str() != "object" {
            let why = "only \"object\" is allowed as the type at the root of the schema if the status subresource is enabled";
            return out.invalid(&kind, why);
        }
        if !AT_ROOT.contains(&name) {
            let all = AT_ROOT.join(" ");
            let why = format!(
                "only [{all}] fields are allowed at the root of the schema if the status subresource is enabled"
            );
            return out.invalid_as(schema, SHAPE, why);
        }
    }
}

/// All schemas inside of one.
pub(super) fn inner<'v>(schema: &FieldRef<'_, 'v>) -> Vec<&'v Value> {
    let mut found = Vec::new();
    for name in ["not", "items", "additionalProperties"] {
        found.extend(schema.get(name).value.filter(|value| value.as_object().is_some()));
    }
    for name in ["allOf", "anyOf", "oneOf"] {
        found.extend(schema.get(name).list());
    }
    let properties = schema.get("properties").value.and_then(Value::as_object);
    found.extend(properties.into_iter().flat_map(|properties| properties.iter().map(|(_, schema)| schema)));
    found
}

/// Why a schema has no structural form.
pub(super) fn unreadable(schema: &FieldRef) -> Option<String> {
    let refused = UNREADABLE.iter().find(|name| !is_zero(&schema.get(name)));
    if let Some(name) = refused {
        return Some(format!(
            "OpenAPIV3Schema '{}' is not supported",
            name.strip_prefix("$s").map_or(*name, |_| "schema")
        ));
    }
    if !schema.get("items").list().is_empty() {
        return Some("OpenAPIV3Schema 'items' must be a schema, but is an array".to_owned());
    }
    if schema.get("x-kubernetes-preserve-unknown-fields").flag_if_set() == Some(false) {
        return Some(
            "internal error: 'x-kubernetes-preserve-unknown-fields' must be true or undefined".to_owned(),
        );
    }
    inner(schema)
        .into_iter()
        .find_map(|value| unreadable(&FieldRef { path: schema.path, value: Some(value) }))
}

fn is_zero(field: &FieldRef) -> bool {
    match field.value {
        Some(Value::Bool(_)) => false,
        _ => field.is_empty(),
    }
}

fn each(out: &mut ErrorList, schema: &FieldRef, context: SchemaContext) {
    own(out, schema, context);
    if schema.get("uniqueItems").flag() {
        let why = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic";
        out.forbidden(&schema.get("uniqueItems"), why);
    }
    let (properties, others, items) =
        (schema.get("properties"), schema.get("additionalProperties"), schema.get("items"));
    if others.is_set() && !properties.is_empty() && others.value != Some(&Value::Bool(true)) {
        out.forbidden(&others, "additionalProperties and properties are mutual exclusive");
    }
    let below = SchemaContext { root: false, ..context };
    if others.object().is_some() {
        let why = "inside additionalProperties applying to object metadata";
        let no_default = if context.of_metadata { Some(why) } else { context.no_default };
        each(out, &others, SchemaContext { no_default, ..below });
    }
    let embedded = schema.get("x-kubernetes-embedded-resource").flag();
    for (name, property) in properties.entries() {
        let of_object = (context.root || embedded) && matches!(name, "metadata" | "kind" | "apiVersion");
        let why = format!("in top-level {name}");
        let no_default = if of_object && context.root { Some(why.as_str()) } else { context.no_default };
        let of_metadata = context.of_metadata || of_object;
        each(out, &property, SchemaContext { root: false, of_metadata, no_default });
    }
    if schema.get("not").is_set() {
        each(out, &schema.get("not"), below);
    }
    for list in ["allOf", "oneOf", "anyOf"] {
        schema.get(list).items().for_each(|schema| each(out, &schema, below));
    }
    schema.get("definitions").entries().for_each(|(_, schema)| each(out, &schema, below));
    if items.object().is_some() {
        each(out, &items, below);
    }
    items.items().for_each(|schema| each(out, &schema, below));
    lists_and_maps(out, schema);
    expressions::forms(out, &schema.get("x-kubernetes-validations"));
}

/// Rejects unsupported keywords in one node.
fn own(out: &mut ErrorList, schema: &FieldRef, context: SchemaContext) {
    let kind = schema.get("type");
    if !kind.is_empty() {
        out.one_of(&kind, &TYPES);
    }
    if let Some(why) = context.no_default.filter(|_| schema.get("default").is_set()) {
        out.forbidden(&schema.get("default"), &format!("must not be set {why}"));
    }
    for name in UNSUPPORTED
        .iter()
        .filter(|name| !is_zero(&schema.get(name)) || (**name == "$ref" && schema.get(name).is_set()))
    {
        out.forbidden(&schema.get(name), &format!("{name} is not supported"));
    }
    if kind.str() == "null" {
        out.forbidden(&kind, "type cannot be set to null, use nullable as an alternative");
    }
    if !schema.get("items").list().is_empty() {
        out.forbidden(&schema.get("items"), "items must be a schema object and not an array");
    }
    let embedded = schema.get("x-kubernetes-embedded-resource");
    if context.of_metadata && embedded.flag() {
        out.forbidden(&embedded, "must not be used inside of resource meta");
    }
}

/// Validates the list type and map type extensions.
fn lists_and_maps(out: &mut ErrorList, schema: &FieldRef) {
    let (kind, open) = (schema.get("type"), schema.get("x-kubernetes-preserve-unknown-fields"));
    let (map, list, keys) = (
        schema.get("x-kubernetes-map-type"),
        schema.get("x-kubernetes-list-type"),
        schema.get("x-kubernetes-list-map-keys"),
    );
    if open.flag_if_set() == Some(false) {
        out.invalid_value(&open, false, "must be true or undefined");
    }
    typed(out, &kind, &map, "object");
    if map.is_set() {
        out.one_of(&map, &["atomic", "granular"]);
    }
    let items = schema.get("items");
    if !typed(out, &kind, &list, "array") && list.str() == "set" {
        atomic_items(out, &items);
    }
    if list.is_set() {
        out.one_of(&list, &["atomic", "set", "map"]);
    }
    if !keys.is_empty() && list.str() != "map" {
        let why = "must be map if x-kubernetes-list-map-keys is non-empty";
        if list.is_set() { out.invalid(&list, why) } else { out.required(&list, why) }
    }
    if list.str() == "map" {
        list_map(out, &keys, &items);
    }
    if matches!(list.str(), "set" | "map") && items.get("nullable").flag() {
        let why = format!("cannot be nullable when x-kubernetes-list-type is {}", list.str());
        out.forbidden(&items.get("nullable"), &why);
    }
    if list.str() == "map" {
        key_fields(out, &keys, &items);
    }
}

/// An extension requires the type `wanted`. True if an error was reported.
fn typed(out: &mut ErrorList, kind: &FieldRef, extension: &FieldRef, wanted: &str) -> bool {
    if !extension.is_set() || kind.str() == wanted {
        return false;
    }
    let name = if wanted == "array" { "x-kubernetes-list-type" } else { "x-kubernetes-map-type" };
    let why = format!("must be {wanted} if {name} is specified");
    if kind.is_empty() {
        out.required(kind, &why)
    } else {
        out.invalid(kind, why)
    }
    true
}

fn atomic_items(out: &mut ErrorList, items: &FieldRef) {
    let why = "must be atomic as item of a list with x-kubernetes-list-type=set";
    let (list, map) = (items.get("x-kubernetes-list-type"), items.get("x-kubernetes-map-type"));
    match items.get("type").str() {
        "array" if list.is_set() && list.str() != "atomic" => out.invalid(&list, why),
        // Upstream shows the type of the list here too.
        "object" if map.str() != "atomic" => {
            out.invalid_as(&FieldRef { path: map.path, value: list.value }, "*string", why);
        }
        _ => {}
    }
}

/// A list of type `map`.
fn list_map(out: &mut ErrorList, keys: &FieldRef, items: &FieldRef) {
    if keys.is_empty() {
        out.required(keys, "must not be empty if x-kubernetes-list-type is map");
    }
    if !items.is_set() {
        return out.required(items, "must have a schema if x-kubernetes-list-type is map");
    }
    let kind = items.get("type");
    if kind.str() != "object" {
        return out.invalid(&kind, "must be object if parent array's x-kubernetes-list-type is map");
    }
    let properties = items.get("properties");
    let mut given = Vec::new();
    for key in keys.strings() {
        let property = properties.key(key);
        if !property.is_set() {
            out.invalid_as(keys, "[]string", "entries must all be names of item properties");
        } else if matches!(property.get("type").str(), "array" | "object") {
            let why = "must be a scalar type if parent array's x-kubernetes-list-type is map";
            out.invalid_str(&property.get("type"), kind.str(), why);
        }
        if given.contains(&key) {
            out.invalid_as(keys, "[]string", "must not contain duplicate entries");
        }
        given.push(key);
    }
}

/// Map keys must be required or defaulted, and not nullable.
fn key_fields(out: &mut ErrorList, keys: &FieldRef, items: &FieldRef) {
    let properties = items.get("properties");
    let reported = "this property is in x-kubernetes-list-map-keys, so it";
    for key in keys.strings() {
        let property = properties.key(key);
        if !property.is_set() {
            continue;
        }
        if !items.get("required").strings().any(|name| name == key) && !property.get("default").is_set() {
            out.required(
                &property.get("default"),
                &format!("{reported} must have a default or be a required property"),
            );
        }
        if property.get("nullable").flag() {
            out.forbidden(&property.get("nullable"), &format!("{reported} cannot be nullable"));
        }
    }
}
