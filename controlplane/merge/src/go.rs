//! Unstructured values as Go prints them in errors.
//!
//! Source: Go `fmt`, `reflect`.

use std::fmt::Write;

use keelson_schema::Value;
use keelson_schema::go::float;

/// The value as `%v` prints it: `map[a:1 b:[x y]]`.
pub fn format_value(value: &Value) -> String {
    let mut out = String::new();
    write(value, &mut out);
    out
}

fn write(value: &Value, out: &mut String) {
    match value {
        Value::Null => out.push_str("<nil>"),
        Value::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Value::Int(number) => write!(out, "{number}").expect("writing to a string"),
        Value::Uint(number) => write!(out, "{number}").expect("writing to a string"),
        Value::Float(number) => out.push_str(&float(*number)),
        Value::String(text) => out.push_str(text),
        // Unstructured objects have neither.
        Value::Bytes(bytes) | Value::Raw(bytes) => out.push_str(&String::from_utf8_lossy(bytes)),
        Value::List(items) => {
            out.push('[');
            for (at, item) in items.iter().enumerate() {
                if at > 0 {
                    out.push(' ');
                }
                write(item, out);
            }
            out.push(']');
        }
        Value::Object(map) => {
            out.push_str("map[");
            for (at, (name, value)) in map.iter().enumerate() {
                if at > 0 {
                    out.push(' ');
                }
                out.push_str(name);
                out.push(':');
                write(value, out);
            }
            out.push(']');
        }
    }
}

/// The name of the type that untyped JSON has in Go.
pub fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "%!s(<nil>)",
        Value::Bool(_) => "bool",
        Value::Int(_) | Value::Uint(_) => "int64",
        Value::Float(_) => "float64",
        Value::String(_) | Value::Bytes(_) | Value::Raw(_) => "string",
        Value::List(_) => "[]interface {}",
        Value::Object(_) => "map[string]interface {}",
    }
}

/// The kind of that type.
pub(crate) fn kind_of(value: &Value) -> &'static str {
    match value {
        Value::List(_) => "slice",
        Value::Object(_) => "map",
        other => type_of(other),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use keelson_schema::json::decode_any;

    use super::*;

    #[test]
    fn values_are_printed_as_go_does() {
        let value =
            decode_any(&Bytes::from_static(br#"{"b":[1,"x",null,{}],"a":{"c":true,"d":0.5}}"#)).unwrap();
        assert_eq!(format_value(&value), "map[a:map[c:true d:0.5] b:[1 x <nil> map[]]]");
    }
}
