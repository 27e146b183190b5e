//! The match conditions of an authorization webhook.
//!
//! # Invariants
//! - A false condition decides, even if others fail to evaluate.
//! - Unset fields of `request` are empty, not absent.
//!
//! Source: k8s.io/apiserver `authorization/cel/matcher.go`, `convertObjectToUnstructured` of `compile.go`.

use keelson_cel::{Map, Value};
use keelson_schema::Value as Tree;

use super::{Attributes, webhook};
use crate::access::Identity;
use crate::access::expression::{Expression, Variable, string_list};
use crate::access::review::listed;
use crate::field::aggregate;

#[derive(Debug, Default)]
pub struct MatchConditions {
    all: Vec<Expression>,
}

impl MatchConditions {
    pub(in crate::access) fn new(all: Vec<Expression>) -> MatchConditions {
        MatchConditions { all }
    }

    /// Whether a request matches all conditions.
    ///
    /// # Errors
    /// No condition is false, and some failed to evaluate.
    pub(super) fn matches(&self, caller: &Identity, asked: &Attributes) -> Result<bool, String> {
        if self.all.is_empty() {
            return Ok(true);
        }
        let request = Variable("request", request(caller, asked));
        let mut errors = Vec::new();
        for condition in &self.all {
            match condition.value(&request) {
                Ok(Value::Bool(false)) => return Ok(false),
                Ok(_) => {}
                Err(why) => errors.push(format!("cel evaluation error: {why}")),
            }
        }
        if errors.is_empty() { Ok(true) } else { Err(aggregate(errors)) }
    }
}

fn request<'a>(caller: &Identity, asked: &Attributes) -> Value<'a> {
    let extra = caller.extra.iter().map(|(key, values)| (Value::string(key.as_str()), string_list(values)));
    let (name, attributes) = if asked.is_resource {
        ("resourceAttributes", resource(asked))
    } else {
        let texts = [("path", text(&asked.path)), ("verb", text(&asked.verb))];
        ("nonResourceAttributes", map(texts))
    };
    map([
        ("user", text(&caller.user)),
        ("groups", string_list(&caller.groups)),
        ("uid", text(&caller.uid)),
        ("extra", Value::Map(Map::from_entries(extra))),
        (name, attributes),
    ])
}

fn resource<'a>(asked: &Attributes) -> Value<'a> {
    let texts = [
        ("namespace", text(&asked.namespace)),
        ("verb", text(&asked.verb)),
        ("group", text(&asked.group)),
        ("version", text(&asked.version)),
        ("resource", text(&asked.resource)),
        ("subresource", text(&asked.subresource)),
        ("name", text(&asked.name)),
    ];
    let selectors =
        [("fieldSelector", webhook::fields(asked)), ("labelSelector", webhook::labels(asked))].into_iter();
    let selectors = selectors.filter(|(_, requirements)| !requirements.is_empty());
    map(texts.into_iter().chain(selectors.map(|(name, requirements)| (name, selector(&requirements)))))
}

/// Requirements as a review has them.
fn selector<'a>(requirements: &[Tree]) -> Value<'a> {
    let one = |found: &keelson_schema::Object| {
        map([
            ("key", text(found.str("key").unwrap_or_default())),
            ("operator", text(found.str("operator").unwrap_or_default())),
            ("values", string_list(&listed(found, "values"))),
        ])
    };
    let requirements = requirements.iter().filter_map(Tree::as_object).map(one).collect();
    map([("requirements", Value::list(requirements))])
}

fn text<'a>(text: &str) -> Value<'a> {
    Value::string(text)
}

fn map<'a>(entries: impl IntoIterator<Item = (&'static str, Value<'a>)>) -> Value<'a> {
    Value::Map(Map::from_entries(entries.into_iter().map(|(name, value)| (Value::string(name), value))))
}
