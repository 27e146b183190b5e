//! Parses and applies the defaulting rules in `rules.txt`.
//!
//! # Invariants
//! - A rule's values are decoded as their type, so that they look like a client's.
//! - Filling in values never overwrites a field that is set.

use std::collections::HashMap;

use bytes::Bytes;
use keelson_schema::table::{Field, Minor, Shape, TypeId};
use keelson_schema::{Object, Schema, Value, json};

use super::steps::{self, Step};
use crate::tree::is_empty;

const TEXT: &str = include_str!("rules.txt");

/// One defaulting rule of a type.
#[derive(Clone, Debug)]
pub(super) struct Rule {
    when: Vec<Condition>,
    action: Action,
}

#[derive(Clone, Debug)]
enum Action {
    Fill(Object),
    Do(Step),
}

/// A condition on a field at a path.
#[derive(Clone, Debug)]
struct Condition {
    path: Vec<&'static str>,
    test: Test,
}

#[derive(Clone, Debug)]
enum Test {
    Present,
    Empty,
    Absent,
    OneOf(Vec<&'static str>),
}

impl Rule {
    pub(super) fn apply(&self, object: &mut Object, now: &str) {
        if !self.when.iter().all(|condition| condition.holds(object)) {
            return;
        }
        match &self.action {
            Action::Fill(values) => fill(object, values),
            Action::Do(step) => step(object, now),
        }
    }
}

impl Condition {
    fn holds(&self, object: &Object) -> bool {
        let found = object.at(&self.path);
        match &self.test {
            // A struct without fields is there, and so is an empty string behind a pointer.
            Test::Present => {
                found.is_some_and(|value| !matches!(value, Value::List(items) if items.is_empty()))
            }
            Test::Empty => is_empty(found),
            Test::Absent => found.is_none(),
            Test::OneOf(known) => found.and_then(Value::as_str).is_some_and(|value| known.contains(&value)),
        }
    }
}

/// Sets missing fields; an empty list counts as missing.
fn fill(object: &mut Object, values: &Object) {
    for (name, value) in values.iter() {
        match (object.get_mut(name), value) {
            (Some(Value::Object(held)), Value::Object(values)) => fill(held, values),
            (Some(Value::List(items)), Value::List(values)) if items.is_empty() => items.clone_from(values),
            (Some(_), _) => {}
            (None, value) => object.set(name.clone(), value.clone()),
        }
    }
}

/// The rules of the file by type, as a minor has them.
///
/// # Panics
/// If the file is malformed; a test reads all of it.
pub(super) fn read(schema: Schema) -> HashMap<TypeId, Vec<Rule>> {
    let mut rules: HashMap<TypeId, Vec<Rule>> = HashMap::new();
    for line in TEXT.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (types, rest) = line.split_once(' ').expect("a type and its rule");
        let at = rest.find(['{']).or_else(|| rest.find("do=")).expect("what is to be done");
        let (conditions, action) = rest.split_at(at);
        let mut conditions: Vec<_> = conditions.split_ascii_whitespace().collect();
        let since = conditions.iter().position(|word| word.starts_with("since=1."));
        if let Some(at) = since {
            let minor = conditions.remove(at)["since=1.".len()..].parse().expect("a minor version");
            if schema.minor() < Minor(minor) {
                continue;
            }
        }
        let when: Vec<_> = conditions.into_iter().map(condition).collect();
        for name in types.split(',') {
            let (package, kind) = name.rsplit_once('.').expect("a package and a type");
            let id = schema.table().type_by_name(package, kind).unwrap_or_else(|| panic!("no type {name}"));
            let action = match action.strip_prefix("do=") {
                Some(step) => Action::Do(steps::named(step).unwrap_or_else(|| panic!("no step {step}"))),
                None => Action::Fill(values(schema, id, action)),
            };
            rules.entry(id).or_default().push(Rule { when: when.clone(), action });
        }
    }
    rules
}

/// The rule for a `+default` marker in the schema.
pub(super) fn from_marker(schema: Schema, id: TypeId, field: &Field) -> Option<Rule> {
    let value = field.rule("default")?;
    let values = values(schema, id, &format!("{{\"{}\":{value}}}", field.name));
    // A zero default of a non-pointer field needs no rule.
    let says = !values.is_empty() || matches!(schema.table().shape(field.shape), Shape::Pointer(_));
    // A marker sets all of its field or nothing.
    let when = vec![Condition { path: vec![field.name], test: Test::Absent }];
    says.then_some(Rule { when, action: Action::Fill(values) })
}

/// Decodes a rule's JSON as type `id`.
fn values(schema: Schema, id: TypeId, text: &str) -> Object {
    let read = json::decode(schema, id, &Bytes::copy_from_slice(text.as_bytes()), false);
    read.unwrap_or_else(|error| panic!("{text}: {error}")).object
}

fn condition(word: &'static str) -> Condition {
    let split = |path: &'static str| path.split('.').collect();
    if let Some(path) = word.strip_prefix('!') {
        Condition { path: split(path), test: Test::Empty }
    } else if let Some(path) = word.strip_prefix('-') {
        Condition { path: split(path), test: Test::Absent }
    } else if let Some((path, values)) = word.split_once('=') {
        Condition { path: split(path), test: Test::OneOf(values.split('|').collect()) }
    } else {
        Condition { path: split(word), test: Test::Present }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rule_can_be_read() {
        for minor in Minor::OLDEST.0..=Minor::CURRENT.0 {
            assert!(read(Schema::of(Minor(minor))).len() > 80);
        }
    }

    #[test]
    fn what_is_there_stays() {
        let schema = Schema::current();
        let id = schema.kind("", "v1", "Service").unwrap();
        let mut object = values(schema, id, r#"{"spec":{"type":"NodePort","ports":[]}}"#);
        let by = values(
            schema,
            id,
            r#"{"spec":{"type":"ClusterIP","ports":[{"port":1}],"sessionAffinity":"None"}}"#,
        );
        fill(&mut object, &by);
        let wanted = values(
            schema,
            id,
            r#"{"spec":{"type":"NodePort","ports":[{"port":1}],"sessionAffinity":"None"}}"#,
        );
        assert_eq!(object, wanted);
    }
}
