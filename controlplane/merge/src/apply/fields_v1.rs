//! The FieldsV1 encoding of field sets: `{"f:spec":{"f:replicas":{}}}`.
//!
//! # Invariants
//! - The bytes are upstream's, since stored objects of both must be equal.
//! - A path element with an unknown prefix is ignored.
//!
//! Source: sigs.k8s.io/structured-merge-diff `fieldpath/serialize.go`, `fieldpath/serialize-pe.go`.

use bytes::Bytes;
use keelson_schema::json::{decode_any, encode_any};
use keelson_schema::{Object, Text, Value};

use super::path_element::PathElement;
use super::set::{Node, Set};

/// The key that marks its parent as a member.
const SELF: &str = ".";

/// Reads a set.
///
/// # Errors
/// Malformed FieldsV1.
pub(super) fn read(text: &Bytes) -> Result<Set, String> {
    match decode_any(text)? {
        Value::Object(fields) => set(fields),
        Value::Null => Ok(Set::default()),
        _ => Err("fieldsV1 must be an object".to_owned()),
    }
}

fn set(fields: Object) -> Result<Set, String> {
    let mut nodes = Vec::with_capacity(fields.len());
    for (name, value) in fields.into_entries() {
        if name == SELF {
            continue;
        }
        let Some(element) = element(&name)? else { continue };
        let (member, below) = match value {
            Value::Object(fields) => {
                let member = fields.get(SELF).is_some();
                let below = set(fields)?;
                (member || below.is_empty(), below)
            }
            Value::Null => (true, Set::default()),
            _ => return Err(format!("value of {name} must be an object")),
        };
        nodes.push(Node { element, member, children: below });
    }
    Ok(Set::from_nodes(nodes))
}

/// Parses a path element; none if its prefix is unknown.
fn element(name: &str) -> Result<Option<PathElement>, String> {
    let (merge_schema, rest) = match name.as_bytes() {
        [merge_schema, b':', ..] => (merge_schema, &name[2..]),
        _ => return Err(format!("missing colon: {name}")),
    };
    let value = || decode_any(&Bytes::copy_from_slice(rest.as_bytes()));
    Ok(Some(match merge_schema {
        b'f' => PathElement::Field(Text::from(rest)),
        b'v' => PathElement::Value(floating(value()?)),
        b'i' => PathElement::Index(rest.parse().map_err(|_| format!("invalid list index: {rest}"))?),
        b'k' => match value()? {
            Value::Object(fields) => {
                let fields = fields.into_entries().into_iter();
                PathElement::Key(fields.map(|(name, value)| (name, floating(value))).collect())
            }
            _ => return Err(format!("list key must be an object: {rest}")),
        },
        _ => return Ok(None),
    }))
}

/// Numbers that were read are floats upstream, which shows where they are large.
fn floating(value: Value) -> Value {
    match value {
        Value::Int(number) => Value::Float(number as f64),
        other => other,
    }
}

/// Writes a set.
pub(super) fn write(set: &Set) -> Bytes {
    let mut out = Vec::with_capacity(256);
    let mut name = Vec::new();
    write_nodes(set, false, &mut out, &mut name);
    out.into()
}

fn write_nodes(set: &Set, member: bool, out: &mut Vec<u8>, name: &mut Vec<u8>) {
    out.push(b'{');
    if member && !set.is_empty() {
        out.extend_from_slice(b"\".\":{}");
    }
    for (at, node) in set.nodes().iter().enumerate() {
        if at > 0 || member {
            out.push(b',');
        }
        name.clear();
        write_element(&node.element, name);
        quote(name, out);
        out.push(b':');
        write_nodes(&node.children, node.member, out, name);
    }
    out.push(b'}');
}

fn write_element(element: &PathElement, out: &mut Vec<u8>) {
    match element {
        PathElement::Field(name) => {
            out.extend_from_slice(b"f:");
            out.extend_from_slice(name.as_bytes());
        }
        PathElement::Key(fields) => {
            out.extend_from_slice(b"k:{");
            for (at, (name, value)) in fields.iter().enumerate() {
                if at > 0 {
                    out.push(b',');
                }
                quote(name.as_bytes(), out);
                out.push(b':');
                out.extend_from_slice(&encode_any(value));
            }
            out.push(b'}');
        }
        PathElement::Value(value) => {
            out.extend_from_slice(b"v:");
            out.extend_from_slice(&encode_any(value));
        }
        PathElement::Index(at) => out.extend_from_slice(format!("i:{at}").as_bytes()),
    }
}

/// Writes a string without the escapes that only HTML needs.
fn quote(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for &byte in text {
        match byte {
            b'"' | b'\\' => out.extend_from_slice(&[b'\\', byte]),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            0..0x20 => out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
            _ => out.push(byte),
        }
    }
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_round_trip() {
        let texts = [
            "{}",
            r#"{"f:a":{},"f:b":{".":{},"f:c":{}},"f:d":{"k:{\"name\":\"x\",\"port\":80}":{".":{},"f:e":{}},"v:\"<\"":{},"i:3":{}}}"#,
        ];
        for text in texts {
            let text = text.replace("v:\\\"<", "v:\\\"\\\\u003c");
            let set = read(&Bytes::from(text.clone())).unwrap();
            assert_eq!(write(&set), text.as_bytes());
        }
    }

    #[test]
    fn odd_texts_are_read_as_upstream_does() {
        let set = |text: &'static str| read(&Bytes::from_static(text.as_bytes()));
        assert_eq!(
            set(r#"{"f:a":{".":{}},"x:new":{"f:b":{}},"f:c":null}"#),
            Ok(Set::from_paths(&[&["a"], &["c"]]))
        );
        assert!(set(r#"{"a":{}}"#).is_err());
        assert!(set(r#"[]"#).is_err());
    }
}
