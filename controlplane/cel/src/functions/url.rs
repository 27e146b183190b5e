//! The URL library.
//!
//! # Invariants
//! - Components are returned unescaped, except the path.
//!
//! Source: k8s.io/apiserver, pkg/cel/library/urls.go.

use keelson_schema::go::url::{Url, check};

use super::Run;
use crate::map::Map;
use crate::value::{Value, ValueResult, no_overload};

pub(super) fn run(id: &str) -> Option<Run> {
    let run: Run = match id {
        "string_to_url" => |values| match &values[0] {
            // The first demands that it is absolute, the second knows fragments.
            Value::String(text) => match check(text).and_then(|()| Url::parse(text)) {
                Ok(url) => Ok(Value::Url(url.into())),
                Err(why) => {
                    crate::value::error(format!("URL parse error during conversion from string: {why}"))
                }
            },
            _ => no_overload(),
        },
        "is_url_string" => |values| match &values[0] {
            Value::String(text) => Ok(Value::Bool(check(text).is_ok())),
            _ => no_overload(),
        },
        "url_get_scheme" => |values| part(values, |url| Value::string(url.scheme.clone())),
        "url_get_host" => |values| part(values, |url| Value::string(url.host.clone())),
        "url_get_hostname" => |values| part(values, |url| Value::string(url.host_and_port().0)),
        "url_get_port" => |values| part(values, |url| Value::string(url.host_and_port().1)),
        "url_get_escaped_path" => |values| part(values, |url| Value::string(url.escaped_path.clone())),
        "url_get_query" => |values| part(values, queries),
        _ => return None,
    };
    Some(run)
}

fn part<'a>(values: &[Value<'a>], of: fn(&Url) -> Value<'a>) -> ValueResult<'a> {
    match &values[0] {
        Value::Url(url) => Ok(of(url)),
        _ => no_overload(),
    }
}

fn queries<'a>(url: &Url) -> Value<'a> {
    let list = |values: Vec<String>| Value::list(values.into_iter().map(Value::string).collect());
    Value::Map(Map::from_entries(
        url.queries().into_iter().map(|(key, values)| (Value::string(key), list(values))),
    ))
}
