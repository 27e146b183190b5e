//! Declarative validation: the rules of upstream's field tags, read from `data/declared.txt`.
//!
//! # Invariants
//! - Errors have the words of upstream's generated code, which differ from those of rules written by hand.
//!
//! Source: k8s.io/apimachinery `api/validate`.

use std::collections::HashMap;
use std::sync::LazyLock;

use keelson_schema::table::{Shape, TypeId};
use keelson_schema::{Schema, json};

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::internal;
use crate::field::{ErrorType, FieldError};
use crate::names;

/// A field with its rules.
struct Field {
    /// Its name, or `-` for the type itself.
    name: &'static str,
    rules: Vec<Rule>,
    /// For a pointer, an empty string counts as set.
    is_pointer: bool,
    /// The type of its items, which errors show in its order.
    item: Option<TypeId>,
}

enum Rule {
    Required,
    MaxItems(usize),
    /// Items are unique by these keys, or as a whole without keys.
    Unique(Vec<&'static str>),
    MaxBytes(usize),
    Enum(Vec<&'static str>),
    /// Exactly one of the fields is set.
    Union(Vec<&'static str>),
    Format(Check),
    /// The format of a map's keys.
    Keys(Check),
    Of(&'static str),
    Each(&'static str),
    Values(&'static str),
}

type Check = fn(&mut ErrorList, &FieldRef);

static TYPES: LazyLock<HashMap<&'static str, Vec<Field>>> = LazyLock::new(|| {
    let text = include_str!("../../data/declared.txt");
    let blocks = text.split("\n\n").filter(|block| !block.starts_with('#'));
    let block = |block: &'static str| {
        let mut lines = block.lines();
        let name = lines.next().expect("a block has a name");
        (name, lines.map(|line| field(name, line)).collect())
    };
    blocks.map(block).collect()
});

fn field(of: &str, line: &'static str) -> Field {
    let mut words = line.split(' ');
    let name = words.next().expect("a line has a field");
    let schema = Schema::current();
    let table = schema.table();
    let shape = table
        .type_by_name("resource.v1", of)
        .and_then(|id| schema.member(id, name))
        .map(|field| table.shape(field.shape));
    let item = match shape {
        Some(Shape::List(of)) => Some(table.shape(of)),
        _ => None,
    };
    let item = match item {
        Some(Shape::Struct(id)) => Some(id),
        _ => None,
    };
    let is_pointer = matches!(shape, Some(Shape::Pointer(_)));
    Field { name, rules: words.map(rule).collect(), is_pointer, item }
}

fn rule(word: &'static str) -> Rule {
    let (name, value) = word.split_once('=').unwrap_or((word, ""));
    match name {
        "needed" => Rule::Required,
        "most" => Rule::MaxItems(value.parse().expect("a number of items")),
        "unique" => Rule::Unique(value.split(',').filter(|name| !name.is_empty()).collect()),
        "bytes" => Rule::MaxBytes(value.parse().expect("a number of bytes")),
        "one" => Rule::Enum(value.split(',').collect()),
        "exactly" => Rule::Union(value.split(',').collect()),
        "form" => Rule::Format(form(value)),
        "keys" => Rule::Keys(form(value)),
        "of" => Rule::Of(value),
        "each" => Rule::Each(value),
        "values" => Rule::Values(value),
        _ => panic!("{word} is no rule"),
    }
}

fn form(name: &str) -> Check {
    match name {
        "short-name" => |out, at| out.format(at, names::short_name),
        "long-name" => |out, at| out.format(at, names::long_name),
        "label-key" => ErrorList::label_key,
        "driver-name" => ErrorList::driver_name,
        "qualified-name" => qualified_name,
        "pool-name" => pool_name,
        "uuid" => uuid,
        "extended-resource" => extended_resource,
        _ => panic!("{name} is no form"),
    }
}

/// Checks a value by the rules of its type.
pub(super) fn check(out: &mut ErrorList, at: &FieldRef, kind: &str) {
    for known in TYPES.get(kind).into_iter().flatten() {
        let field = if known.name == "-" { *at } else { at.get(known.name) };
        for rule in &known.rules {
            if !holds(out, &field, known, rule) {
                break;
            }
        }
    }
}

/// Applies a rule; false if the field's remaining rules are skipped.
fn holds(out: &mut ErrorList, at: &FieldRef, field: &Field, rule: &Rule) -> bool {
    let is_bare = at.is_empty() && !matches!(at.value, Some(value) if value.as_object().is_some());
    let absent = !at.is_set() || (is_bare && !field.is_pointer);
    match rule {
        Rule::Required => return out.require(at),
        _ if absent => return false,
        Rule::MaxItems(most) if at.len() > *most => {
            out.too_many(at, *most);
            return false;
        }
        Rule::MaxItems(_) => {}
        Rule::Unique(keys) => unique(out, at, keys, field.item),
        Rule::MaxBytes(most) => out.bytes_at_most(at, *most),
        Rule::Enum(known) => out.one_of(at, known),
        Rule::Union(fields) => exactly(out, at, fields),
        Rule::Format(check) => check(out, at),
        Rule::Keys(check) => {
            for (key, _) in at.entries() {
                let key = keelson_schema::Value::from(key);
                check(out, &FieldRef { path: at.path, value: Some(&key) });
            }
        }
        Rule::Of(kind) => check(out, at, kind),
        Rule::Each(kind) => at.items().for_each(|item| check(out, &item, kind)),
        Rule::Values(kind) => at.entries().for_each(|(_, value)| check(out, &value, kind)),
    }
    true
}

fn unique(out: &mut ErrorList, list: &FieldRef, keys: &[&str], item: Option<TypeId>) {
    let mut given = Vec::new();
    for found in list.items() {
        let parts = keys.iter().map(|key| found.get(key).value);
        let key: Vec<_> = if keys.is_empty() { vec![found.value] } else { parts.collect() };
        if given.contains(&key) {
            let shown = match (item, found.object()) {
                (Some(id), Some(object)) => {
                    let mut text = Vec::new();
                    json::write_object(Schema::current(), id, object, &mut text);
                    String::from_utf8_lossy(&text).into_owned()
                }
                _ => internal::json("json", found.value),
            };
            out.push(FieldError::of(ErrorType::Duplicate, found.path.to_string(), shown, ""));
        }
        given.push(key);
    }
}

fn exactly(out: &mut ErrorList, at: &FieldRef, fields: &[&str]) {
    let set: Vec<_> = fields.iter().copied().filter(|field| at.get(field).is_set()).collect();
    let all: Vec<_> = fields.iter().map(|field| format!("`{field}`")).collect();
    match set.len() {
        0 => out.invalid_str(at, "", format!("must specify one of: {}", all.join(", "))),
        1 => {}
        _ => {
            let shown = format!("{{{}}}", set.join(", "));
            out.invalid_str(at, &shown, format!("must specify exactly one of: {}", all.join(", ")));
        }
    }
}

const PART_BYTES_MAX: usize = 63;
const IDENTIFIER_BYTES_MAX: usize = 32;

/// A domain, a slash and an identifier.
fn qualified_name(out: &mut ErrorList, at: &FieldRef) {
    let parts: Vec<_> = at.str().split('/').collect();
    match parts[..] {
        [name] => identifier(out, at, name),
        [domain, name] => {
            if domain.is_empty() {
                out.invalid_str(at, "", "prefix must not be empty");
            } else {
                if domain.len() > PART_BYTES_MAX {
                    out.too_long(at, PART_BYTES_MAX);
                }
                for why in names::long_name(domain) {
                    out.invalid_str(at, domain, format!("prefix: {why}"));
                }
            }
            if name.is_empty() {
                out.invalid_str(at, "", "name must not be empty");
            } else {
                identifier(out, at, name);
            }
        }
        _ => {}
    }
    if parts.len() == 1 {
        out.invalid(at, "a fully qualified name must be a domain and a name separated by a slash");
    }
}

pub(super) fn identifier(out: &mut ErrorList, at: &FieldRef, name: &str) {
    if name.len() > IDENTIFIER_BYTES_MAX {
        out.too_long(at, IDENTIFIER_BYTES_MAX);
    }
    out.format_of(at, name, names::c_identifier);
}

const POOL_BYTES_MAX: usize = 253;

/// Domains with slashes between them.
fn pool_name(out: &mut ErrorList, at: &FieldRef) {
    if at.len() > POOL_BYTES_MAX {
        out.too_long(at, POOL_BYTES_MAX);
    }
    for (number, part) in at.str().split('/').enumerate() {
        let errors =
            if part.is_empty() { vec!["must not be empty".to_owned()] } else { names::long_name(part) };
        errors.into_iter().for_each(|why| out.invalid(at, format!("segment {number}: {why}")));
    }
}

fn uuid(out: &mut ErrorList, at: &FieldRef) {
    let parts: Vec<_> = at.str().split('-').collect();
    let is_hex = |part: &&str| part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    if parts.iter().map(|part| part.len()).ne([8, 4, 4, 4, 12]) || !parts.iter().all(is_hex) {
        out.invalid(at, "must be a lowercase UUID in 8-4-4-4-12 format");
    }
}

/// An extended resource name, which must stay valid with the quota prefix `requests.`.
fn extended_resource(out: &mut ErrorList, at: &FieldRef) {
    let text = at.str();
    if !text.contains('/') {
        out.invalid(at, "a name must be a domain-prefixed path, such as 'example.com/my-prop'");
    } else if text.contains("kubernetes.io/") {
        out.invalid(at, "must not have \"kubernetes.io/\" domain");
    }
    if text.starts_with("requests.") {
        out.invalid(at, "must not have \"requests.\" prefix");
    }
    for why in names::label_key(&format!("requests.{text}")) {
        out.invalid(at, why);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_that_are_named_are_there() {
        for rule in TYPES.values().flatten().flat_map(|field| &field.rules) {
            if let Rule::Of(kind) | Rule::Each(kind) | Rule::Values(kind) = rule {
                assert!(TYPES.contains_key(kind), "{kind}");
            }
        }
    }
}
