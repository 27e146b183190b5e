//! Formats a `LabelSelector` for a table cell.
//!
//! Source: k8s.io/apimachinery `apis/meta/v1/helpers.go`, `labels/selector.go`.

use keelson_schema::{Object, Value};

use super::cells::{NONE, items, str_at, string_cell, strings_at};

/// A selector as a cell: `<none>` if it selects nothing or everything.
pub(super) fn selector(selector: Option<&Object>) -> Value {
    string_cell(match format_selector(selector) {
        None => "<error>".to_owned(),
        Some(text) if text.is_empty() => NONE.to_owned(),
        Some(text) => text,
    })
}

/// The requirements by key; none if one of them is malformed.
pub(super) fn format_selector(selector: Option<&Object>) -> Option<String> {
    let Some(selector) = selector else { return Some(String::new()) };
    let labels = selector.object("matchLabels").into_iter().flat_map(Object::iter);
    let mut found: Vec<(&str, String)> = labels
        .map(|(key, value)| (&**key, format!("{key}={}", value.as_str().unwrap_or_default())))
        .collect();
    for expression in items(selector, "matchExpressions") {
        let key = str_at(expression, "key");
        let mut values = strings_at(expression, "values");
        let is_bare = values.is_empty();
        values.sort_unstable();
        let values = values.join(",");
        found.push((
            key,
            match (str_at(expression, "operator"), is_bare) {
                ("In", false) => format!("{key} in ({values})"),
                ("NotIn", false) => format!("{key} notin ({values})"),
                ("Exists", true) => key.to_owned(),
                ("DoesNotExist", true) => format!("!{key}"),
                _ => return None,
            },
        ));
    }
    found.sort_by_key(|(key, _)| *key);
    Some(found.into_iter().map(|(_, text)| text).collect::<Vec<_>>().join(","))
}
