//! Checks that a schema is structural: each field has one type, which no junctor changes.
//!
//! # Invariants
//! - Errors are sorted by their text, as upstream sorts them.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema`.

use keelson_schema::Value;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;

/// Where a schema stands.
#[derive(Clone, Copy, PartialEq)]
enum Level {
    Root,
    Item,
    Field,
}

const JUNCTORS: [&str; 3] = ["allOf", "anyOf", "oneOf"];
/// Keywords that are forbidden inside a junctor, since they belong to the field itself.
const OF_FIELDS: [(&str, &str); 10] = [
    ("title", "empty"),
    ("description", "empty"),
    ("nullable", "false"),
    ("x-kubernetes-preserve-unknown-fields", "false"),
    ("x-kubernetes-embedded-resource", "false"),
    ("x-kubernetes-int-or-string", "false"),
    ("x-kubernetes-list-map-keys", "empty"),
    ("x-kubernetes-list-type", "undefined"),
    ("x-kubernetes-map-type", "undefined"),
    ("x-kubernetes-validations", "empty"),
];

pub(super) fn check(out: &mut ErrorList, schema: &FieldRef) {
    let mut found = ErrorList::default();
    invariants(&mut found, schema, Level::Root);
    completeness(&mut found, schema, schema, false);
    let mut found = found.into_errors();
    found.sort_by_cached_key(ToString::to_string);
    found.into_iter().for_each(|error| out.push(error));
}

/// `additionalProperties`, if it is a schema.
fn others<'p, 'v>(schema: &'p FieldRef<'_, 'v>) -> FieldRef<'p, 'v> {
    let others = schema.get("additionalProperties");
    FieldRef { value: others.value.filter(|value| value.as_object().is_some()), ..others }
}

fn invariants(out: &mut ErrorList, schema: &FieldRef, level: Level) {
    let (kind, items, properties) = (schema.get("type"), schema.get("items"), schema.get("properties"));
    let flag = |name: &str| schema.get(name).flag();
    let (embedded, either, open) = (
        flag("x-kubernetes-embedded-resource"),
        flag("x-kubernetes-int-or-string"),
        flag("x-kubernetes-preserve-unknown-fields"),
    );
    if items.is_set() {
        invariants(out, &items, Level::Item);
    } else if kind.str() == "array" {
        out.required(&items, "must be specified");
    }
    properties.entries().for_each(|(_, schema)| invariants(out, &schema, Level::Field));
    let others = self::others(schema);
    if schema.get("additionalProperties").is_set() && level == Level::Root {
        out.forbidden(&others, "must not be used at the root");
    }
    if others.is_set() {
        invariants(out, &others, Level::Field);
    }
    let why = "must be false if x-kubernetes-int-or-string is true";
    for (set, name) in
        [(open, "x-kubernetes-preserve-unknown-fields"), (embedded, "x-kubernetes-embedded-resource")]
    {
        if either && set {
            out.invalid_value(&schema.get(name), true, why);
        }
    }
    let first = schema.get("allOf").index(0).value;
    let nested = FieldRef { path: schema.path, value: first };
    value_validation(
        out,
        schema,
        level,
        is_int_or_string(&schema.get("anyOf")),
        is_int_or_string(&nested.get("anyOf")),
    );
    if embedded {
        embedded_type(out, &kind);
        if schema.get("additionalProperties").is_set() {
            out.forbidden(&others, "must not be used if x-kubernetes-embedded-resource is set");
        }
        if !open && properties.is_empty() {
            let why = "must not be empty if x-kubernetes-embedded-resource is true without x-kubernetes-preserve-unknown-fields";
            out.required(&properties, why);
        }
    } else if kind.is_empty() && !either && !open {
        let place = match level {
            Level::Root => "at the root",
            Level::Item => "for specified array items",
            Level::Field => "for specified object fields",
        };
        out.required(&kind, &format!("must not be empty {place}"));
    }
    if level == Level::Root && !kind.is_empty() && kind.str() != "object" {
        out.invalid(&kind, "must be object at the root");
    }
    meta(out, &properties, level, level == Level::Root || embedded);
}

fn embedded_type(out: &mut ErrorList, kind: &FieldRef) {
    let why = "must be object if x-kubernetes-embedded-resource is true";
    match kind.str() {
        "object" => {}
        "" => out.required(kind, why),
        _ => out.invalid(kind, why),
    }
}

/// The schemas of `apiVersion`, `kind` and `metadata`.
fn meta(out: &mut ErrorList, properties: &FieldRef, level: Level, is_object: bool) {
    for name in ["kind", "apiVersion"] {
        let field = properties.key(name);
        if is_object && field.is_set() && field.get("type").str() != "string" {
            out.invalid(&field.get("type"), "must be string");
        }
    }
    let metadata = properties.key("metadata");
    if !metadata.is_set() {
        return;
    }
    if is_object && metadata.get("type").str() != "object" {
        out.invalid(&metadata.get("type"), "must be object");
    }
    if level != Level::Root {
        return;
    }
    let named = metadata.get("properties");
    let plain = named.entries().all(|(name, _)| matches!(name, "name" | "generateName"));
    let known = |name: &str| matches!(name, "type" | "default" | "properties");
    let said = metadata.object().into_iter().flat_map(keelson_schema::Object::iter);
    if !plain || said.into_iter().any(|(name, _)| !known(name.as_str())) {
        let why = "must not specify anything other than name and generateName, but metadata is implicitly specified";
        out.forbidden(&metadata, why);
    }
}

/// Whether an `anyOf` is exactly integer or string.
fn is_int_or_string(clauses: &FieldRef) -> bool {
    let only = |clause: &FieldRef, kind: &str| {
        clause.object().is_some_and(|clause| clause.len() == 1) && clause.get("type").str() == kind
    };
    clauses.len() == 2 && only(&clauses.index(0), "integer") && only(&clauses.index(1), "string")
}

/// The junctors and the pattern of a schema.
fn value_validation(out: &mut ErrorList, schema: &FieldRef, level: Level, skip_any: bool, skip_first: bool) {
    for list in JUNCTORS {
        let clauses = schema.get(list);
        for (at, clause) in clauses.items().enumerate().filter(|_| !(skip_any && list == "anyOf")) {
            nested(out, &clause, level, skip_first && list == "allOf" && at == 0);
        }
    }
    if schema.get("not").is_set() {
        nested(out, &schema.get("not"), level, false);
    }
    let pattern = schema.get("pattern");
    if !pattern.is_empty()
        && let Err(why) = keelson_regexp::Regexp::new(pattern.str())
    {
        out.invalid(&pattern, format!("must be a valid regular expression, but isn't: {why}"));
    }
}

fn nested(out: &mut ErrorList, schema: &FieldRef, level: Level, skip_any: bool) {
    value_validation(out, schema, level, skip_any, false);
    if schema.get("items").is_set() {
        nested(out, &schema.get("items"), level, false);
    }
    let properties = schema.get("properties");
    properties.entries().for_each(|(_, schema)| nested(out, &schema, Level::Field, false));
    if !schema.get("type").is_empty() {
        out.forbidden(&schema.get("type"), "must be empty to be structural");
    }
    let others = schema.get("additionalProperties");
    if others.is_set() && others.value != Some(&Value::Bool(false)) {
        out.forbidden(&others, "must be undefined to be structural");
    }
    if schema.get("default").is_set() {
        out.forbidden(&schema.get("default"), "must be undefined to be structural");
    }
    for (name, wanted) in OF_FIELDS {
        let field = schema.get(name);
        if field.flag() || !field.is_empty() {
            out.forbidden(&field, &format!("must be {wanted} to be structural"));
        }
    }
    if properties.key("metadata").is_set() {
        out.forbidden(&properties.key("metadata"), "must not be specified in a nested context");
    }
}

/// Every field that a junctor mentions must also be specified outside of it.
fn completeness(out: &mut ErrorList, condition: &FieldRef, schema: &FieldRef, is_nested: bool) {
    if !schema.is_set() {
        return out.required(schema, &format!("because it is defined in {}", condition.path));
    }
    let not = condition.get("not");
    if not.is_set() {
        completeness(out, &not, schema, true);
    }
    for list in JUNCTORS {
        condition.get(list).items().for_each(|clause| completeness(out, &clause, schema, true));
    }
    if !is_nested {
        return;
    }
    if condition.get("items").is_set() {
        completeness(out, &condition.get("items"), &schema.get("items"), true);
    }
    let properties = schema.get("properties");
    for (name, condition) in condition.get("properties").entries() {
        completeness(out, &condition, &properties.key(name), true);
    }
}
