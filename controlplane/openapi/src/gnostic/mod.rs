//! The protobuf form of OpenAPI documents: gnostic's messages.
//!
//! # Invariants
//! - A document is a sequence of fragments, each a whole message with one path or definition. Protobuf decoders merge
//!   them, so nothing has to be buffered until its length is known.
//!
//! Source: github.com/google/gnostic-models.

pub(crate) mod v2;
pub(crate) mod v3;

use serde_json::{Map, Value};

use crate::document::Sink;

/// How a JSON value becomes a message.
pub(crate) enum Message {
    /// An object: each member is a field.
    Members(&'static [Member]),
    /// One of several messages, the first that fits, in the field of that number.
    OneOf(&'static [(When, u32, &'static Message)]),
    /// One value, or a list of them, in field 1.
    List(Kind),
    /// A message in field 1, or a boolean in field 2.
    OrBool(&'static Message),
}

/// The condition that selects a `oneof` case.
pub(crate) enum When {
    Has(&'static str),
    Is(&'static str, &'static str),
    Otherwise,
}

/// A member of an object: its name, its number, its type. The name `x-` stands for all extensions, `*` for all others: these
/// two are written with their names.
pub(crate) struct Member(&'static str, u32, Kind);

/// The type of a field.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Text,
    Bool,
    Integer,
    /// Any number.
    Number,
    /// Anything, as YAML, which JSON is.
    Any,
    /// A number, a boolean or a string; empty for other values.
    Scalar,
    Message(&'static Message),
}

/// Writes the pieces of a document.
pub(crate) struct Encoder {
    document: &'static Message,
    opened: Vec<&'static str>,
    pub(crate) bytes: Vec<u8>,
}

impl Encoder {
    pub(crate) fn new(document: &'static Message) -> Encoder {
        Encoder { document, opened: Vec::new(), bytes: Vec::new() }
    }
}

impl Sink for Encoder {
    fn open(&mut self, name: &'static str) {
        self.opened.push(name);
    }

    fn member(&mut self, name: &str, value: &Value) {
        fragment(self.document, &self.opened, name, value, &mut self.bytes);
    }

    fn close(&mut self) {
        self.opened.pop();
    }
}

/// Writes one member of what `opened` leads to.
fn fragment(message: &Message, opened: &[&str], name: &str, value: &Value, out: &mut Vec<u8>) {
    let Message::Members(members) = message else { return };
    let Some((first, rest)) = opened.split_first() else { return member(members, name, value, out) };
    if let Some(Member(_, number, Kind::Message(inner))) = find(members, first) {
        let mut bytes = Vec::new();
        fragment(inner, rest, name, value, &mut bytes);
        field(*number, &bytes, out);
    }
}

fn find(members: &'static [Member], name: &str) -> Option<&'static Member> {
    let is_extension = name.starts_with("x-");
    let exact = members.iter().find(|member| member.0 == name);
    exact.or_else(|| members.iter().find(|member| member.0 == if is_extension { "x-" } else { "*" }))
}

fn member(members: &'static [Member], name: &str, value: &Value, out: &mut Vec<u8>) {
    let Some(Member(known, number, kind)) = find(members, name) else {
        debug_assert!(false, "no field for {name}");
        return;
    };
    if ["x-", "*"].contains(known) {
        let mut named = Vec::new();
        field(1, name.as_bytes(), &mut named);
        write(2, *kind, value, &mut named);
        field(*number, &named, out);
    } else if let (Value::Array(items), false) = (value, is_list(*kind)) {
        for item in items {
            write(*number, *kind, item, out);
        }
    } else {
        write(*number, *kind, value, out);
    }
}

/// Whether a list is one value of this type, not several.
fn is_list(kind: Kind) -> bool {
    matches!(kind, Kind::Message(Message::List(_)) | Kind::Scalar)
}

/// Writes a value as a field.
fn write(number: u32, kind: Kind, value: &Value, out: &mut Vec<u8>) {
    match (kind, value) {
        (Kind::Text, Value::String(text)) => field(number, text.as_bytes(), out),
        (Kind::Bool, Value::Bool(true)) => flag(number, true, out),
        (Kind::Integer, value) => {
            if let Some(value) = value.as_i64().filter(|value| *value != 0) {
                key(number, 0, out);
                varint(value as u64, out);
            }
        }
        (Kind::Number, value) => {
            if let Some(value) = value.as_f64().filter(|value| *value != 0.0) {
                double(number, value, out);
            }
        }
        (Kind::Any, value) => {
            let mut any = Vec::new();
            field(2, value.to_string().as_bytes(), &mut any);
            field(number, &any, out);
        }
        (Kind::Scalar, value) => {
            let mut scalar = Vec::new();
            match value {
                Value::Number(value) => double(1, value.as_f64().unwrap_or_default(), &mut scalar),
                Value::Bool(value) => flag(2, *value, &mut scalar),
                Value::String(text) => field(3, text.as_bytes(), &mut scalar),
                _ => {}
            }
            field(number, &scalar, out);
        }
        (Kind::Message(message), value) => field(number, &encoded(message, value), out),
        _ => {}
    }
}

fn encoded(message: &'static Message, value: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    let nothing = Map::new();
    let object = value.as_object().unwrap_or(&nothing);
    match message {
        Message::Members(members) => {
            for (name, value) in object {
                member(members, name, value, &mut out);
            }
        }
        Message::OneOf(choices) => {
            let fits = |when: &When| match when {
                When::Has(name) => object.contains_key(*name),
                When::Is(name, wanted) => object.get(*name).is_some_and(|value| value == wanted),
                When::Otherwise => true,
            };
            if let Some((_, number, chosen)) = choices.iter().find(|(when, ..)| fits(when)) {
                field(*number, &encoded(chosen, value), &mut out);
            }
        }
        Message::List(kind) => match value {
            Value::Array(items) => items.iter().for_each(|item| write(1, *kind, item, &mut out)),
            one => write(1, *kind, one, &mut out),
        },
        Message::OrBool(inner) => match value {
            Value::Bool(value) => flag(2, *value, &mut out),
            value => field(1, &encoded(inner, value), &mut out),
        },
    }
    out
}

/// Bytes with their length.
fn field(number: u32, bytes: &[u8], out: &mut Vec<u8>) {
    key(number, 2, out);
    varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

fn flag(number: u32, value: bool, out: &mut Vec<u8>) {
    key(number, 0, out);
    out.push(u8::from(value));
}

fn double(number: u32, value: f64, out: &mut Vec<u8>) {
    key(number, 1, out);
    out.extend(value.to_le_bytes());
}

fn key(number: u32, wire_type: u32, out: &mut Vec<u8>) {
    varint(u64::from(number << 3 | wire_type), out);
}

fn varint(mut value: u64, out: &mut Vec<u8>) {
    while value > 0x7f {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

#[cfg(test)]
#[path = "../../tests/wire/mod.rs"]
mod wire;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::wire::sorted;
    use super::*;

    /// `expected` is what gnostic itself makes of the same document.
    fn check(outline: &'static Message, pieces: &[(&'static [&'static str], &str, Value)], expected: &str) {
        let mut encoder = Encoder::new(outline);
        for (opened, name, value) in pieces {
            opened.iter().for_each(|name| encoder.open(name));
            encoder.member(name, value);
            opened.iter().for_each(|_| encoder.close());
        }
        let digits = expected.as_bytes().chunks(2).map(|pair| std::str::from_utf8(pair).expect("ASCII"));
        let expected: Vec<u8> = digits.map(|pair| u8::from_str_radix(pair, 16).expect("digits")).collect();
        assert_eq!(encoder.bytes.len(), expected.len());
        assert_eq!(sorted(&encoder.bytes), sorted(&expected));
    }

    #[test]
    fn documents_of_version_2_are_gnostics() {
        let path = json!({
            "get": { "description": "d", "responses": { "200": { "description": "OK", "schema": { "type": "string" } } } },
            "parameters": [{ "$ref": "#/parameters/p" }],
        });
        let definition =
            json!({ "properties": { "x-y": { "type": "array", "items": { "$ref": "#/definitions/D" } } } });
        let parameter = json!({ "name": "p", "in": "path", "required": true, "type": "string" });
        let pieces: [(&[&str], _, _); 5] = [
            (&[], "swagger", json!("2.0")),
            (&[], "info", json!({ "title": "t", "version": "1" })),
            (&["paths"], "/a", path),
            (&["definitions"], "D", definition),
            (&["parameters"], "p", parameter),
        ];
        let expected = "0a03322e3012060a01741201314241123f0a022f61123912231a01644a1e0a1c0a0332303012150a130a024f4b120d0a0bb201080a06737472696e674a1212100a0e232f706172616d65746572732f704a330a310a0144122cca01290a270a03782d791220b201070a056172726179ba01130a110a0f232f646566696e6974696f6e732f44521e0a1c0a017012171215221308011204706174682201702a06737472696e67";
        check(&v2::DOCUMENT, &pieces, expected);
    }

    #[test]
    fn documents_of_version_3_are_gnostics() {
        let content = json!({ "*/*": { "schema": { "type": "string" } } });
        let responses = json!({ "200": { "description": "OK", "content": content } });
        let reference = json!({ "allOf": [{ "$ref": "#/components/schemas/D" }], "default": {} });
        let pieces: [(&[&str], _, _); 4] = [
            (&[], "openapi", json!("3.0.0")),
            (&[], "info", json!({ "title": "t", "version": "1" })),
            (&["paths"], "/a", json!({ "get": { "description": "d", "responses": responses } })),
            (
                &["components", "schemas"],
                "D",
                json!({ "properties": { "y": reference, "z": { "default": 1 } } }),
            ),
        ];
        let expected = "0a05332e302e3012060a017432013122360a340a022f61122e222c1a0164422712250a03323030121e0a1c0a024f4b1a160a140a032a2f2a120d0a0b0a09ca0106737472696e672a4c0a4a0a480a014412430a41fa013e0a270a017912220a20d2011a12180a16232f636f6d706f6e656e74732f736368656d61732f448a02000a130a017a120e0a0c8a020909000000000000f03f";
        check(&v3::DOCUMENT, &pieces, expected);
    }
}
