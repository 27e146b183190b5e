//! The present and possible fields of an object, and candidate values for them.
//!
//! # Invariants
//! - Fields and their types come from the schema's data, so a new field is covered without a line here.

use keelson_schema::Schema;
use keelson_schema::special::Special;
use keelson_schema::table::{Shape, ShapeId, TypeId};
use serde_json::{Value, json};

use super::random::Random;

/// Structs within structs that are made at most.
const DEPTH_MAX: usize = 9;

/// A field of an object.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    /// Where it is, as a JSON pointer.
    pub(crate) pointer: String,
    pub(crate) shape: ShapeId,
    /// Whether the object has it.
    pub(crate) present: bool,
}

impl Place {
    /// The path for people: `spec.containers[0].name`.
    pub(crate) fn path(&self) -> String {
        let mut path = String::new();
        for part in self.pointer.split('/').skip(1) {
            let part = part.replace("~1", "/").replace("~0", "~");
            if part.bytes().all(|byte| byte.is_ascii_digit()) {
                path.push_str(&format!("[{part}]"));
            } else {
                path.push_str(if path.is_empty() { "" } else { "." });
                path.push_str(&part);
            }
        }
        path
    }

    /// The name of the field.
    fn name(&self) -> &str {
        let named = |part: &&str| !part.bytes().all(|byte| byte.is_ascii_digit());
        self.pointer.rsplit('/').find(named).unwrap_or_default()
    }
}

/// All fields of an object; of lists and maps those of the first item.
pub(crate) fn places(schema: Schema, id: TypeId, object: &Value) -> Vec<Place> {
    let mut found = Vec::new();
    of_struct(schema, id, object, "", &mut found);
    found
}

fn of_struct(schema: Schema, id: TypeId, object: &Value, at: &str, found: &mut Vec<Place>) {
    for (field, _) in schema.members(id) {
        // The kind and the owners of fields have requests of their own.
        if matches!((at, field.name), ("", "kind" | "apiVersion") | ("/metadata", "managedFields")) {
            continue;
        }
        let pointer = format!("{at}/{}", field.name);
        let value = object.get(field.name);
        found.push(Place { pointer: pointer.clone(), shape: field.shape, present: value.is_some() });
        if let Some(value) = value {
            inside(schema, field.shape, value, &pointer, found);
        }
    }
}

fn inside(schema: Schema, shape: ShapeId, value: &Value, at: &str, found: &mut Vec<Place>) {
    match schema.table().shape(shape) {
        Shape::Struct(inner) => of_struct(schema, inner, value, at, found),
        Shape::Pointer(inner) | Shape::Wrapped(inner) => inside(schema, inner, value, at, found),
        Shape::List(inner) => {
            if let Some(first) = value.get(0) {
                let pointer = format!("{at}/0");
                found.push(Place { pointer: pointer.clone(), shape: inner, present: true });
                inside(schema, inner, first, &pointer, found);
            }
        }
        Shape::Map(inner) => {
            if let Some((key, first)) = value.as_object().and_then(|all| all.iter().next()) {
                let pointer = format!("{at}/{}", key.replace('~', "~0").replace('/', "~1"));
                found.push(Place { pointer: pointer.clone(), shape: inner, present: true });
                inside(schema, inner, first, &pointer, found);
            }
        }
        _ => {}
    }
}

/// A copy with another value in a place, or without one.
pub(crate) fn changed(object: &Value, place: &Place, value: Option<Value>) -> Value {
    let mut copy = object.clone();
    let (parent, name) = place.pointer.rsplit_once('/').expect("a pointer begins with a slash");
    let name = name.replace("~1", "/").replace("~0", "~");
    match (copy.pointer_mut(parent), value) {
        (Some(Value::Object(fields)), Some(value)) => drop(fields.insert(name, value)),
        (Some(Value::Object(fields)), None) => drop(fields.remove(&name)),
        (Some(Value::Array(items)), Some(value)) => items[name.parse::<usize>().expect("a position")] = value,
        (Some(Value::Array(items)), None) => drop(items.remove(name.parse().expect("a position"))),
        _ => {}
    }
    copy
}

/// A value that a server may well accept, by the type of a place and by its name.
pub(crate) fn plausible(schema: Schema, random: &mut Random, place: &Place) -> Value {
    value(schema, random, place.shape, place.name(), 0)
}

fn value(schema: Schema, random: &mut Random, id: ShapeId, name: &str, depth: usize) -> Value {
    match schema.table().shape(id) {
        Shape::Bool => json!(random.below(3) > 0),
        Shape::Int32 | Shape::Int64 | Shape::Uint8 | Shape::Uint32 | Shape::Uint64 => {
            json!(number(random, name))
        }
        Shape::Float64 => json!(1.5),
        Shape::String => {
            let known: Vec<&str> = schema.enum_values(id).into_iter().flatten().collect();
            json!(if known.is_empty() { word(random, name) } else { random.pick(&known) })
        }
        Shape::Bytes => json!("YQ=="),
        Shape::Any => json!({ "a": [1] }),
        Shape::Struct(inner) => structure(schema, random, inner, depth),
        Shape::Pointer(inner) | Shape::Wrapped(inner) => value(schema, random, inner, name, depth),
        Shape::List(inner) => json!([value(schema, random, inner, name, depth + 1)]),
        Shape::Map(inner) => {
            let key = random.pick(&["cpu", "memory", "example.com/a", "a"]);
            json!({ key: value(schema, random, inner, name, depth + 1) })
        }
        Shape::Special(special) => self::special(random, special),
    }
}

/// What its documentation asks for, and one of the other fields: most types without required fields want one of several.
fn structure(schema: Schema, random: &mut Random, id: TypeId, depth: usize) -> Value {
    let members: Vec<_> = schema.members(id).map(|(field, _)| field).collect();
    let chosen = random.below(members.len() + 1);
    let mut object = serde_json::Map::new();
    for (at, field) in members.iter().enumerate() {
        let needed = field.is_required() || (!field.omits_empty() && !field.is_optional());
        if depth < DEPTH_MAX && (needed || at == chosen) && !matches!(field.name, "kind" | "status") {
            object.insert(field.name.to_owned(), value(schema, random, field.shape, field.name, depth + 1));
        }
    }
    Value::Object(object)
}

fn number(random: &mut Random, name: &str) -> i64 {
    let name = name.to_ascii_lowercase();
    if name.contains("port") {
        return random.pick(&[80, 443, 8080]);
    }
    if name.contains("mode") {
        return 0o644;
    }
    random.pick(&[1, 1, 2, 5, 30])
}

/// Part of a field's name, and what such fields hold.
const WORDS: [(&str, &[&str]); 23] = [
    // What follows is drawn by lot, and masked.
    ("generatename", &["made-"]),
    ("ips", &["192.0.2.9"]),
    ("ip", &["192.0.2.9"]),
    ("cidr", &["192.0.2.0/24"]),
    ("path", &["/a", "a/b"]),
    ("image", &["web:2"]),
    ("expression", &["true", "'a'"]),
    ("operator", &["In", "Exists", "Equal"]),
    ("effect", &["NoSchedule", "NoExecute"]),
    ("apiversion", &["v1", "apps/v1"]),
    ("apigroup", &["apps", ""]),
    ("hostname", &["a", "a.example.com"]),
    ("host", &["a.example.com"]),
    ("url", &["https://example.com/a"]),
    ("driver", &["disk.example.com"]),
    ("protocol", &["TCP", "UDP"]),
    ("uid", &["7b2a51f8-0001-4000-8000-000000000000"]),
    ("zone", &["a"]),
    ("verbs", &["get"]),
    ("resources", &["pods"]),
    ("finalizers", &["example.com/wait"]),
    ("policy", &["Always", "Never"]),
    ("type", &["a", "Opaque"]),
];

fn word(random: &mut Random, name: &str) -> &'static str {
    let name = name.to_ascii_lowercase();
    match WORDS.iter().find(|(part, _)| name.contains(part)) {
        Some((_, words)) => random.pick(words),
        None => random.pick(&["a", "main", "web"]),
    }
}

fn special(random: &mut Random, special: Special) -> Value {
    match special {
        Special::Time => json!("2020-01-01T00:00:00Z"),
        Special::MicroTime => json!("2020-01-01T00:00:00.000000Z"),
        Special::Duration => json!("1m0s"),
        Special::Quantity => json!(random.pick(&["1", "100m", "1Gi", "2000m"])),
        Special::IntOrString => random.pick(&[json!(1), json!("50%"), json!("http")].each_ref()).clone(),
        Special::SchemaOrBool => json!(true),
        _ => json!({ "a": 1 }),
    }
}

/// What a place may not hold, or may barely: a name for it, and the value, none for no field.
pub(crate) fn wrong(
    schema: Schema,
    place: &Place,
    now: Option<&Value>,
) -> Vec<(&'static str, Option<Value>)> {
    let mut all = vec![("null", Some(Value::Null))];
    if place.present {
        all.insert(0, ("missing", None));
    }
    let mut shape = place.shape;
    while let Shape::Pointer(inner) | Shape::Wrapped(inner) = schema.table().shape(shape) {
        shape = inner;
    }
    let mut add = |what, value| all.push((what, Some(value)));
    match schema.table().shape(shape) {
        Shape::Bool => {
            add("of a wrong type", json!("yes"));
            add("false", json!(false));
            add("true", json!(true));
        }
        Shape::Int32 | Shape::Int64 | Shape::Uint8 | Shape::Uint32 | Shape::Uint64 => {
            add("of a wrong type", json!("1"));
            add("zero", json!(0));
            add("negative", json!(-1));
            add("large", json!(70_000));
            add("out of range", json!(9_999_999_999_i64));
            add("fraction", json!(1.5));
        }
        Shape::Float64 => add("negative", json!(-1)),
        Shape::String => {
            add("of a wrong type", json!(7));
            add("empty", json!(""));
            add("too long", json!("a".repeat(300)));
            add("of wrong characters", json!("Not_Good/ at all!"));
            add("a plain word", json!("other"));
        }
        Shape::Bytes => {
            add("of a wrong type", json!("%"));
            add("empty", json!(""));
        }
        Shape::Struct(_) => {
            add("of a wrong type", json!("x"));
            add("empty", json!({}));
            add("with an unknown field", with(now, "unknown", json!(1)));
        }
        Shape::List(_) => {
            add("of a wrong type", json!({ "a": 1 }));
            add("empty", json!([]));
            if let Some(first) = now.and_then(|now| now.get(0)) {
                add("twice the same", json!([first, first]));
            }
        }
        Shape::Map(_) => {
            add("of a wrong type", json!([1]));
            add("empty", json!({}));
            let first = now.and_then(Value::as_object).and_then(|all| all.values().next());
            add("with a wrong key", with(now, "Not Good/", first.cloned().unwrap_or(json!("a"))));
        }
        Shape::Special(special) => of_special(special, &mut add),
        // Anything may stand in the first, and the others were followed above.
        Shape::Any | Shape::Pointer(_) | Shape::Wrapped(_) => {}
    }
    all
}

fn of_special(special: Special, add: &mut dyn FnMut(&'static str, Value)) {
    match special {
        Special::Quantity => {
            add("of a wrong type", json!("one"));
            add("zero", json!("0"));
            add("negative", json!("-1"));
            add("in another form", json!("0.5"));
            add("very large", json!("9E"));
        }
        Special::IntOrString => {
            add("negative", json!(-1));
            add("zero", json!(0));
            add("per cent", json!("120%"));
            add("a word", json!("Not_Good"));
        }
        Special::Time | Special::MicroTime | Special::Duration => {
            add("of a wrong type", json!("yesterday"));
            add("empty", json!(""));
        }
        _ => add("a number", json!(1)),
    }
}

/// A copy of a JSON object with one more field.
fn with(object: Option<&Value>, name: &str, value: Value) -> Value {
    let mut fields = object.and_then(Value::as_object).cloned().unwrap_or_default();
    fields.insert(name.to_owned(), value);
    Value::Object(fields)
}
