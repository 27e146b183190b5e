//! Bodies that are not quite what a method takes: wrong types, odd numbers, bad base64, unknown and repeated fields, cut text.
//!
//! # Invariants
//! - A function of its input and the random numbers.

use serde_json::{Map, Value};

use crate::random::Random;

/// Values in the place of others, as JSON text: each is right for some field and wrong for most.
const STRANGE: &[&str] = &[
    "null",
    "true",
    "false",
    "\"true\"",
    "0",
    "1",
    "-1",
    "1.0",
    "1.5",
    "1e2",
    "1e-2",
    "100e-2",
    "-0",
    "\"5\"",
    "\"-5\"",
    "\" 5\"",
    "\"5 \"",
    "\"05\"",
    "\"+5\"",
    "\"5.0\"",
    "\"1e1\"",
    "\"\"",
    "9223372036854775807",
    "9223372036854775808",
    "\"9223372036854775807\"",
    "\"9223372036854775808\"",
    "-9223372036854775808",
    "1e400",
    "2147483648",
    "[]",
    "{}",
    "[1]",
    "[null]",
    "{\"a\":1}",
    "\"YQ\"",
    "\"YQ=\"",
    "\"YQ==\"",
    "\"Y Q==\"",
    "\"YR==\"",
    "\"*bad\"",
    "\"_-8=\"",
    "\"+/8\"",
    "\"YQ==YQ==\"",
    "\"\\u0059Q==\"",
    "\"\\ud800\"",
    "\"\\x\"",
    "\"EQUAL\"",
    "\"equal\"",
    "\"KEY\"",
    "nul",
    "'a'",
    "01",
    "+1",
    ".5",
    "1.",
    "NaN",
    "\"NaN\"",
    "Infinity",
];

/// Another body in the place of a good one.
pub fn damage(random: &mut Random, body: &str) -> String {
    match random.weighted(&[40, 10, 8, 8, 6, 8, 6, 4]) {
        0 => replaced(random, body),
        1 => without(random, body),
        2 => body.replacen('{', "{\"unknown_field\":[1,{\"a\":null}],", 1).replace(",}", "}"),
        3 => repeated(random, body),
        4 => body.chars().take(random.below(body.chars().count() + 1)).collect(),
        5 => {
            let after =
                *random.pick(&["{}", "x", " ", "\n\n", "]", ",", "//", "{\"key\":\"YQ==\"}", "\u{feff}"]);
            format!("{body}{after}")
        }
        6 => (*random.pick(&[
            "",
            " ",
            "[]",
            "null",
            "\"\"",
            "5",
            "{",
            "}",
            "{}",
            "{,}",
            "{\"key\"}",
            "\u{feff}{}",
            "{\"a\":1,}",
            "{a:1}",
        ]))
        .to_owned(),
        _ => renamed(random, body),
    }
}

/// Every place in a value that a path of names and positions leads to.
fn places(value: &Value, here: &mut Vec<String>, found: &mut Vec<Vec<String>>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                here.push(name.clone());
                found.push(here.clone());
                places(value, here, found);
                here.pop();
            }
        }
        Value::Array(items) => {
            for (at, value) in items.iter().enumerate() {
                here.push(at.to_string());
                found.push(here.clone());
                places(value, here, found);
                here.pop();
            }
        }
        _ => {}
    }
}

fn place(random: &mut Random, value: &Value) -> Option<String> {
    let mut found = Vec::new();
    places(value, &mut Vec::new(), &mut found);
    if found.is_empty() {
        return None;
    }
    Some(format!("/{}", random.pick(&found).join("/")))
}

/// A mark that no body holds, replaced by text that may be no JSON.
const MARK: &str = "\"@mark@\"";

fn replaced(random: &mut Random, body: &str) -> String {
    let mut value: Value = serde_json::from_str(body).unwrap_or_default();
    let Some(path) = place(random, &value) else { return body.to_owned() };
    if let Some(place) = value.pointer_mut(&path) {
        *place = Value::from("@mark@");
    }
    value.to_string().replace(MARK, random.pick::<&str>(STRANGE))
}

fn parent<'a>(value: &'a mut Value, path: &str) -> Option<(&'a mut Map<String, Value>, String)> {
    let (above, name) = path.rsplit_once('/')?;
    value.pointer_mut(above)?.as_object_mut().map(|fields| (fields, name.to_owned()))
}

fn without(random: &mut Random, body: &str) -> String {
    let mut value: Value = serde_json::from_str(body).unwrap_or_default();
    if let Some(path) = place(random, &value)
        && let Some((fields, name)) = parent(&mut value, &path)
    {
        fields.remove(&name);
    }
    value.to_string()
}

/// The same field twice, the second time perhaps with another value or in its other spelling.
fn repeated(random: &mut Random, body: &str) -> String {
    let mut value: Value = serde_json::from_str(body).unwrap_or_default();
    let Some(path) = place(random, &value) else { return body.to_owned() };
    let Some((fields, name)) = parent(&mut value, &path) else { return body.to_owned() };
    let Some(was) = fields.insert(name.clone(), Value::from("@mark@")) else { return body.to_owned() };
    let again = if random.percent(50) { was.to_string() } else { (*random.pick(STRANGE)).to_owned() };
    let second = if random.percent(50) { other_spelling(&name) } else { name };
    value.to_string().replace(MARK, &format!("{was},\"{second}\":{again}"))
}

fn renamed(random: &mut Random, body: &str) -> String {
    let mut value: Value = serde_json::from_str(body).unwrap_or_default();
    if let Some(path) = place(random, &value)
        && let Some((fields, name)) = parent(&mut value, &path)
        && let Some(was) = fields.remove(&name)
    {
        let other = if random.percent(70) { other_spelling(&name) } else { name.to_uppercase() };
        fields.insert(other, was);
    }
    value.to_string()
}

/// `range_end` and `rangeEnd`.
fn other_spelling(name: &str) -> String {
    let mut other = String::new();
    let mut upper = false;
    for letter in name.chars() {
        match letter {
            '_' => upper = true,
            letter if upper => {
                other.extend(letter.to_uppercase());
                upper = false;
            }
            letter if letter.is_uppercase() && !name.contains('_') && !other.is_empty() => {
                other.push('_');
                other.extend(letter.to_lowercase());
            }
            letter => other.push(letter),
        }
    }
    other
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_change_between_their_two_spellings() {
        assert_eq!(other_spelling("range_end"), "rangeEnd");
        assert_eq!(other_spelling("rangeEnd"), "range_end");
        assert_eq!(other_spelling("key"), "key");
    }

    #[test]
    fn a_seed_damages_in_one_way_and_in_many() {
        let body = r#"{"key":"YQ==","success":[{"request_put":{"key":"YQ=="}}]}"#;
        let all = |seed| {
            let mut random = Random::new(seed);
            (0..500).map(|_| damage(&mut random, body)).collect::<Vec<_>>()
        };
        assert_eq!(all(1), all(1));
        let distinct: std::collections::BTreeSet<String> = all(1).into_iter().collect();
        assert!(distinct.len() > 150, "{}", distinct.len());
    }
}
