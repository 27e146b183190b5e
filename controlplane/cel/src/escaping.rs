//! Escaping of property names that are not CEL identifiers: `a__dot__b` for `a.b`.
//!
//! # Invariants
//! - Escaped lookup also works in values reached by key, such as nested JWT claims.
//! - It does not in values reached by iteration.
//!
//! Source: k8s.io/apiserver, pkg/cel/escaping.go, pkg/cel/lazy, `unescapeWrapper` of plugin/pkg/authenticator/token/oidc.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

use keelson_schema::Text;
use regex::{Captures, Regex};

use crate::map::{Entries, Map};
use crate::syntax::RESERVED;
use crate::value::{List, Value};

/// The property name of an identifier; none if an escape is invalid.
pub(crate) fn unescape(identifier: &str) -> Option<Cow<'_, str>> {
    static SPELLED: LazyLock<Regex> = LazyLock::new(|| Regex::new("__[^_]+__").expect("a pattern"));
    let mut is_name = true;
    let name = SPELLED.replace_all(identifier, |found: &Captures<'_>| {
        let found = &found[0];
        match &found[2..found.len() - 2] {
            "underscores" => "__".to_owned(),
            "dot" => ".".to_owned(),
            "dash" => "-".to_owned(),
            "slash" => "/".to_owned(),
            word => {
                // An escaped reserved word must be the whole identifier.
                is_name &= RESERVED.contains(&word) && found.len() == identifier.len();
                word.to_owned()
            }
        }
    });
    is_name.then_some(name)
}

/// The identifier of a property name; none if it cannot be escaped.
pub fn escape_identifier(name: &str) -> Option<String> {
    let fits = |letter: char| letter.is_ascii_alphanumeric() || "_-./".contains(letter);
    if name.is_empty() || name.starts_with(|first: char| first.is_ascii_digit()) || !name.chars().all(fits) {
        return None;
    }
    if RESERVED.contains(&name) {
        return Some(format!("__{name}__"));
    }
    let spelled = [("__", "__underscores__"), (".", "__dot__"), ("-", "__dash__"), ("/", "__slash__")];
    let (mut rest, mut out) = (name, String::with_capacity(name.len()));
    while let Some(first) = rest.chars().next() {
        match spelled.iter().find(|(part, _)| rest.starts_with(part)) {
            Some((part, word)) => {
                out.push_str(word);
                rest = &rest[part.len()..];
            }
            None => {
                out.push(first);
                rest = &rest[1..];
            }
        }
    }
    Some(out)
}

/// A map variable with escaped lookup. It has no size, and comprehensions iterate over its values instead of its keys.
#[derive(Clone, Debug)]
pub struct Named<'a> {
    pub(crate) kind: &'static str,
    pub(crate) entries: Entries<'a>,
}

impl<'a> Named<'a> {
    pub(crate) fn get(&self, identifier: &str) -> Option<Value<'a>> {
        let name = Value::string(unescape(identifier)?.as_ref());
        self.entries.get(&name).cloned().map(with_unescaping)
    }
}

impl<'a> Value<'a> {
    /// A map variable with escaped lookup; `kind` is the name of its type.
    pub fn named(kind: &'static str, entries: impl IntoIterator<Item = (Text, Value<'a>)>) -> Value<'a> {
        let mut held = Entries::default();
        entries.into_iter().for_each(|(name, value)| held.set(Value::String(name), value));
        Value::Map(Map::Named(Arc::new(Named { kind, entries: held })))
    }
}

/// Wraps a value so that lookups in it unescape their keys.
pub(crate) fn with_unescaping(value: Value<'_>) -> Value<'_> {
    match value {
        Value::Map(Map::Owned(entries)) => Value::Map(Map::Escaped(entries)),
        Value::List(List::Owned(list)) => Value::List(List::Escaped(list)),
        other => other,
    }
}

/// An entry of a map nested in a [`Named`]; a key with an invalid escape is taken literally.
pub(crate) fn entry<'a>(entries: &Entries<'a>, key: &Value<'_>) -> Option<Value<'a>> {
    let name = key.as_str().and_then(unescape).map(|name| Value::string(name.as_ref()));
    entries.get(name.as_ref().unwrap_or(key)).cloned().map(with_unescaping)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaping_round_trips() {
        for name in ["a", "a.b/c-d", "a__b", "a___b", "namespace", "a_b"] {
            let identifier = escape_identifier(name).expect("it has one");
            assert_eq!(unescape(&identifier).as_deref(), Some(name), "{identifier}");
        }
        assert_eq!(["", "1a", "a b", "ä"].map(escape_identifier), [None, None, None, None]);
    }

    #[test]
    fn identifiers_stand_for_names() {
        for (identifier, name) in [
            ("plain_name", Some("plain_name")),
            ("a__dot__b__slash__c__dash__d", Some("a.b/c-d")),
            ("a__underscores__b", Some("a__b")),
            ("__namespace__", Some("namespace")),
            ("a__namespace__", None),
            ("a__other__b", None),
            ("a__b", Some("a__b")),
        ] {
            assert_eq!(unescape(identifier).as_deref(), name, "{identifier}");
        }
    }
}
