//! Reads YAML as JSON.
//!
//! Handles anchors, merge keys, tags, non-string keys and duplicate keys. Differences from upstream: the messages of syntax
//! errors, and the characters U+0085, U+2028 and U+2029, which end a line in YAML 1.1 but not in YAML 1.2, whose parser is
//! used here.
//!
//! # Invariants
//! - Only the first document counts.
//! - The work is bounded by the size of the text, aliases included.
//!
//! Source: go.yaml.in/yaml/v2, decode.go; sigs.k8s.io/yaml, `convertToJSONableObject`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use base64::Engine;
use bytes::Bytes;

use super::aliases::{AliasCounter, are_excessive};
use super::node::{Kind, Node, Reader};
use super::resolve::{Plain, resolve};
use crate::go::{float, quoted};
use crate::json::{TREE_DEPTH_MAX, decode_untyped, encode_any};
use crate::text::replaced;
use crate::{Object, Text, Value};

/// A YAML text as JSON.
#[derive(Debug)]
pub struct Converted {
    /// The first document.
    pub json: Vec<u8>,
    /// The strict decoding error for duplicate keys.
    pub duplicates: Option<String>,
}

/// Converts the first document of a YAML text to JSON.
///
/// # Errors
/// Invalid YAML; the messages are upstream's except for syntax errors.
pub fn to_json(data: &[u8]) -> Result<Converted, String> {
    if let Some(value) = as_json(data) {
        return Ok(Converted { json: encode_any(&value), duplicates: None });
    }
    let (value, found) = convert(data)?;
    let duplicates =
        (!found.is_empty()).then(|| format!("yaml: unmarshal errors:\n  {}", found.join("\n  ")));
    Ok(Converted { json: encode_any(&value), duplicates })
}

/// Fast path for JSON input, which server-side apply clients send: the JSON decoder is more than twice as fast.
/// Characters and numbers on which the two may differ are left to the YAML parser.
fn as_json(data: &[u8]) -> Option<Value> {
    let plain = |&byte: &u8| byte == b'\n' || (b' '..=b'~').contains(&byte);
    // YAML rejects surrogate escapes.
    let surrogate = |three: &[u8]| three[..2] == *b"\\u" && matches!(three[2], b'd' | b'D');
    if data.first() != Some(&b'{') || !data.iter().all(plain) || data.windows(3).any(surrogate) {
        return None;
    }
    let decoded = decode_untyped(&Bytes::copy_from_slice(data), true).ok()?;
    let value = Value::Object(decoded.object);
    (decoded.strict.is_empty() && fits(&value)).then_some(value)
}

/// Whether all numbers are such that YAML reads them as JSON does.
fn fits(value: &Value) -> bool {
    match value {
        // Beyond 63 bits YAML has integers where JSON has floats.
        Value::Float(number) => number.abs() < 9e18,
        Value::List(items) => items.iter().all(fits),
        Value::Object(map) => map.iter().all(|(_, value)| fits(value)),
        _ => true,
    }
}

fn convert(data: &[u8]) -> Result<(Value, Vec<String>), String> {
    let text = match std::str::from_utf8(data) {
        Ok(text) => text,
        Err(_) => return Err("yaml: invalid leading UTF-8 octet".to_owned()),
    };
    let mut reader = Reader::new(text);
    let Some(root) = reader.document()? else { return Ok((Value::Null, Vec::new())) };
    if are_excessive(&root) {
        return Err(format!("yaml: {EXCESSIVE}"));
    }
    let mut converter = Converter::default();
    let value = converter.value(&root).map_err(|problem| match problem {
        ConvertError::Yaml(problem) => format!("yaml: {problem}"),
        ConvertError::Json(problem) => problem,
    })?;
    Ok((value, converter.duplicates))
}

const EXCESSIVE: &str = "document contains excessive aliasing";

/// A conversion error, by its origin upstream.
enum ConvertError {
    /// From Go's YAML library.
    Yaml(String),
    /// From the conversion to JSON.
    Json(String),
}

/// A key before it becomes a string.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    String(String),
    Int(i64),
    Uint(u64),
    Float(u64),
    Bool(bool),
    Null,
}

type Entries = BTreeMap<Key, Value>;

#[derive(Default)]
struct Converter {
    duplicates: Vec<String>,
    tally: AliasCounter,
    alias_depth: usize,
    depth: usize,
}

impl Converter {
    fn count(&mut self, node: &Node) -> Result<(), ConvertError> {
        let text_bytes = if let Kind::Scalar { text, .. } = &node.kind { text.len() } else { 0 };
        self.tally.count(self.alias_depth > 0, text_bytes);
        if self.tally.is_excessive() {
            return Err(ConvertError::Yaml(EXCESSIVE.to_owned()));
        }
        Ok(())
    }

    fn value(&mut self, node: &Node) -> Result<Value, ConvertError> {
        self.count(node)?;
        self.depth += 1;
        if self.depth > TREE_DEPTH_MAX {
            return Err(ConvertError::Yaml("exceeded max depth".to_owned()));
        }
        let value = match &node.kind {
            Kind::Alias { name, target } => {
                // An alias inside its own anchor is met before the anchor is complete.
                let target = target
                    .as_ref()
                    .ok_or_else(|| ConvertError::Yaml(format!("anchor '{name}' value contains itself")))?;
                self.alias_depth += 1;
                let value = self.value(target)?;
                self.alias_depth -= 1;
                value
            }
            Kind::Scalar { text, plain, tag } => match scalar(text, *plain, tag.as_deref())? {
                Plain::Null => Value::Null,
                Plain::Bool(value) => Value::Bool(value),
                Plain::Int(number) => Value::Int(number),
                Plain::Uint(number) => Value::Uint(number),
                Plain::Float(number) if !number.is_finite() => {
                    let shown = float(number);
                    return Err(ConvertError::Json(format!("json: unsupported value: {shown}")));
                }
                Plain::Float(number) => Value::Float(number),
                Plain::Timestamp | Plain::String => Value::String(string(text, tag.as_deref())?),
            },
            Kind::List(items) => {
                Value::List(items.iter().map(|item| self.value(item)).collect::<Result<_, _>>()?)
            }
            Kind::Map(_) => {
                let mut held = Entries::new();
                self.entries(node, &mut held)?;
                let mut map = Object::new();
                for (key, value) in held {
                    map.entries.push((Text::from(key_text(&key, &value)?), value));
                }
                map.sort_map();
                Value::Object(map)
            }
        };
        self.depth -= 1;
        Ok(value)
    }

    /// Puts the entries of a mapping into `held`, merged mappings first where they stand.
    fn entries(&mut self, node: &Node, held: &mut Entries) -> Result<(), ConvertError> {
        let Kind::Map(entries) = &node.kind else { return Ok(()) };
        for (key, value) in entries {
            if is_merge(key) {
                self.merge(value, held)?;
                continue;
            }
            let name = self.key(key)?;
            let found = self.value(value)?;
            match held.entry(name) {
                Entry::Occupied(mut known) => {
                    let name = format_key(known.key());
                    self.duplicates.push(format!("line {}: key {name} already set in map", value.line));
                    known.insert(found);
                }
                Entry::Vacant(new) => drop(new.insert(found)),
            }
        }
        Ok(())
    }

    fn merge(&mut self, node: &Node, held: &mut Entries) -> Result<(), ConvertError> {
        let wrong =
            || ConvertError::Yaml("map merge requires map or sequence of maps as the value".to_owned());
        match &node.kind {
            Kind::Map(_) => {
                self.count(node)?;
                self.entries(node, held)
            }
            Kind::Alias { target: Some(target), .. } if matches!(target.kind, Kind::Map(_)) => {
                self.count(node)?;
                self.alias_depth += 1;
                self.count(target)?;
                self.entries(target, held)?;
                self.alias_depth -= 1;
                Ok(())
            }
            Kind::List(items) => {
                // Earlier mappings win.
                for item in items.iter().rev() {
                    if matches!(item.kind, Kind::List(_)) {
                        return Err(wrong());
                    }
                    self.merge(item, held)?;
                }
                Ok(())
            }
            _ => Err(wrong()),
        }
    }

    fn key(&mut self, node: &Node) -> Result<Key, ConvertError> {
        self.count(node)?;
        match &node.kind {
            Kind::Scalar { text, plain, tag } => Ok(match scalar(text, *plain, tag.as_deref())? {
                Plain::Null => Key::Null,
                Plain::Bool(value) => Key::Bool(value),
                Plain::Int(number) => Key::Int(number),
                Plain::Uint(number) => Key::Uint(number),
                Plain::Float(number) => Key::Float(number.to_bits()),
                Plain::Timestamp | Plain::String => {
                    Key::String(string(text, tag.as_deref())?.as_str().to_owned())
                }
            }),
            Kind::Alias { target: Some(target), .. } => {
                self.alias_depth += 1;
                let key = self.key(target)?;
                self.alias_depth -= 1;
                Ok(key)
            }
            Kind::Alias { name, target: None } => {
                Err(ConvertError::Yaml(format!("anchor '{name}' value contains itself")))
            }
            Kind::List(_) => Err(ConvertError::Yaml("invalid map key: []interface {}".to_owned())),
            Kind::Map(_) => {
                Err(ConvertError::Yaml("invalid map key: map[interface {}]interface {}".to_owned()))
            }
        }
    }
}

fn is_merge(node: &Node) -> bool {
    match &node.kind {
        Kind::Scalar { text, plain, tag } => {
            text == "<<" && (tag.as_deref() == Some("!!merge") || (*plain && tag.is_none()))
        }
        _ => false,
    }
}

fn scalar(text: &str, plain: bool, tag: Option<&str>) -> Result<Plain, ConvertError> {
    let found = match tag {
        None if plain => return Ok(resolve(text, true)),
        None => return Ok(Plain::String),
        Some("!!int" | "!!float" | "!!bool" | "!!null") => resolve(text, false),
        Some("!!timestamp") => resolve(text, true),
        Some(_) => return Ok(Plain::String),
    };
    let (name, found) = match (tag, found) {
        (Some("!!float"), Plain::Int(number)) => ("!!float", Plain::Float(number as f64)),
        (_, found) => match found {
            Plain::Null => ("!!null", found),
            Plain::Bool(_) => ("!!bool", found),
            Plain::Int(_) | Plain::Uint(_) => ("!!int", found),
            Plain::Float(_) => ("!!float", found),
            Plain::Timestamp => ("!!timestamp", found),
            Plain::String => ("!!str", found),
        },
    };
    match tag {
        Some(tag) if tag != name => {
            Err(ConvertError::Yaml(format!("cannot decode {name} `{text}` as a {tag}")))
        }
        _ => Ok(found),
    }
}

fn string(text: &str, tag: Option<&str>) -> Result<Text, ConvertError> {
    if tag != Some("!!binary") {
        return Ok(Text::from(text));
    }
    let kept: Vec<u8> = text.bytes().filter(|byte| !matches!(byte, b'\r' | b'\n')).collect();
    let bytes = base64::engine::general_purpose::STANDARD.decode(kept);
    let bytes =
        bytes.map_err(|_| ConvertError::Yaml("!!binary value contains invalid base64 data".to_owned()))?;
    Ok(Text::from(replaced(&bytes)))
}

/// The string JSON has for a key.
fn key_text(key: &Key, value: &Value) -> Result<String, ConvertError> {
    Ok(match key {
        Key::String(text) => text.clone(),
        Key::Int(number) => number.to_string(),
        Key::Float(bits) => match f64::from_bits(*bits) {
            number if number.is_nan() => ".nan".to_owned(),
            f64::INFINITY => ".inf".to_owned(),
            f64::NEG_INFINITY => "-.inf".to_owned(),
            number => narrow(number),
        },
        Key::Bool(value) => value.to_string(),
        Key::Uint(_) | Key::Null => {
            let (go_type, shown) = match key {
                Key::Uint(number) => ("uint64", format!("{number:#x}")),
                _ => ("%!s(<nil>)", "<nil>".to_owned()),
            };
            let value = match value {
                Value::String(text) => quoted(text),
                Value::Null => "<nil>".to_owned(),
                other => String::from_utf8(encode_any(other)).unwrap_or_default(),
            };
            return Err(ConvertError::Json(format!(
                "unsupported map key of type: {go_type}, key: {shown}, value: {value}"
            )));
        }
    })
}

/// A float key with the digits of 32 bits.
fn narrow(number: f64) -> String {
    let digits = format!("{:e}", number as f32);
    digits.parse::<f64>().map_or(digits, float)
}

/// How Go's `%#v` shows a key.
fn format_key(key: &Key) -> String {
    match key {
        Key::String(text) => quoted(text),
        Key::Int(number) => number.to_string(),
        Key::Uint(number) => format!("{number:#x}"),
        Key::Float(bits) => float(f64::from_bits(*bits)),
        Key::Bool(value) => value.to_string(),
        Key::Null => "<nil>".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(yaml: &str, expected: &str) {
        let read = to_json(yaml.as_bytes())
            .map_or_else(|error| error, |found| String::from_utf8(found.json).expect("text"));
        assert_eq!(read, expected, "{yaml}");
    }

    #[test]
    fn reads_what_go_reads() {
        check(
            "a: yes\nb: 0x10\nc: [1, '2', ~]\n1: x\ntrue: z\n",
            r#"{"1":"x","a":true,"b":16,"c":[1,"2",null],"true":"z"}"#,
        );
        check(
            "a: &x {b: 1}\nc: *x\nd:\n  <<: *x\n  e: 2\n",
            r#"{"a":{"b":1},"c":{"b":1},"d":{"b":1,"e":2}}"#,
        );
        check("a: 1\n---\nb: 2\n", r#"{"a":1}"#);
        check("", "null");
        check("a: 2001-01-02\nb: !!str 5\nc: !!float 5", r#"{"a":"2001-01-02","b":"5","c":5}"#);
        check("a: !!int x", "yaml: cannot decode !!str `x` as a !!int");
        check("a: .inf", "json: unsupported value: +Inf");
    }

    #[test]
    fn duplicate_keys_are_reported_with_their_lines() {
        assert_eq!(
            to_json(b"a: 1\nb: 2\na: 3\n").expect("JSON").duplicates.as_deref(),
            Some("yaml: unmarshal errors:\n  line 3: key \"a\" already set in map")
        );
    }

    #[test]
    fn json_is_read_as_yaml_would_read_it() {
        for text in [
            r#"{"b":[1,-0,1.0,1e3,"x",null,true],"a":{"<<":{"c":1}},"yes":"n\u003c\u0041"}"#,
            "{\n  \"a\": \"b: c # d\",\n  \"e\": \"\\\"\\n\"\n}",
        ] {
            let short = as_json(text.as_bytes()).expect("JSON that means the same as YAML");
            let (long, _) = convert(text.as_bytes()).expect("YAML");
            assert_eq!(encode_any(&short), encode_any(&long), "{text}");
        }
        for text in [
            r#"{"a":1,"a":2}"#,
            r#"{"a":18446744073709551615}"#,
            "{\"a\":\t1}",
            r#"{"a":"\ud83d\ude00"}"#,
            "{a: 1}",
        ] {
            assert_eq!(as_json(text.as_bytes()), None, "{text}");
        }
        check(r#"{"a":18446744073709551615}"#, r#"{"a":18446744073709551615}"#);
    }

    #[test]
    fn aliases_are_bounded() {
        let mut text = "a: &a [x,x,x,x,x,x,x,x,x]\n".to_owned();
        for (one, next) in ('a'..'i').zip('b'..='i') {
            text.push_str(&format!("{next}: &{next} [{}]\n", vec![format!("*{one}"); 9].join(",")));
        }
        check(&text, "yaml: document contains excessive aliasing");
        // Forty such lines expand to more nodes than could ever be built; an earlier error is reported first.
        let bomb = |first: &str| {
            let lines =
                (1..40).map(|at| format!("a{at}: &a{at} [{}]\n", vec![format!("*a{}", at - 1); 9].join(",")));
            format!("{first}a0: &a0 [x,x,x,x,x,x,x,x,x]\n{}", lines.collect::<String>())
        };
        check(&bomb(""), "yaml: document contains excessive aliasing");
        check(&bomb("a: !!int x\n"), "yaml: cannot decode !!str `x` as a !!int");
        check(&bomb("? [a]\n: b\n"), "yaml: invalid map key: []interface {}");
    }

    /// Regression: a request of 3 MB crashed the server.
    #[test]
    fn a_chain_of_aliases_as_long_as_the_text_costs_no_stack() {
        let chain = |end: &str| {
            let lines = (1..100_000).map(|at| format!("- &{at} [*{}]\n", at - 1));
            format!("- &0 []\n{}{end}", lines.collect::<String>())
        };
        let refused = to_json(chain("").as_bytes()).expect_err("each alias repeats all before it");
        assert_eq!(refused, "yaml: document contains excessive aliasing");
        assert!(to_json(chain("- }\n").as_bytes()).is_err(), "an error after all of them");
    }

    #[test]
    fn alias_precheck_agrees_with_conversion() {
        // About a thousand nodes and a share of aliased ones about 0.99, on both sides of each.
        for items in (1..30).step_by(7) {
            for aliases in (0..260).step_by(50) {
                let list = vec!["x"; items].join(",");
                let again = vec!["*a"; aliases].join(",");
                let text = format!("a: &a [{list}]\nb: &b [{again}]\nc: [*b,*b,*b,*b,*b]\nd: e\n");
                let mut reader = Reader::new(&text);
                let root = reader.document().expect("YAML").expect("a document");
                let built = Converter::default().value(&root);
                assert_eq!(are_excessive(&root), built.is_err(), "{items} {aliases}");
            }
        }
    }
}
