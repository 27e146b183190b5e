//! What upstream's own packages answered to generated inputs (`record/` wrote it down), and what we answer.

use std::collections::BTreeMap;

use http::Method;
use keelson_apiserver::field::FieldError;
use keelson_apiserver::names;
use keelson_apiserver::request::negotiation;
use keelson_apiserver::request::options::{DeleteOptions, ListOptions, WriteKind, WriteOptions};
use keelson_apiserver::request::{Query, RequestInfo};
use keelson_apiserver::selector::{fields, labels};
use serde_json::{Value, json};

/// Runs every line of a record through `check` and reports all that differ at once.
fn replay(record: &str, lines_min: usize, check: impl Fn(&Value) -> Value) {
    let mut wrong = Vec::new();
    let mut lines = 0;
    for line in record.lines() {
        let expected: Value = serde_json::from_str(line).unwrap();
        lines += 1;
        let mut answer = check(&expected);
        // The question belongs to the line.
        for (name, value) in expected.as_object().unwrap() {
            if answer.get(name).is_none()
                && !matches!(name.as_str(), "error" | "requirements" | "faults" | "info")
            {
                answer[name] = value.clone();
            }
        }
        if answer != expected {
            wrong.push(format!("upstream {expected}\nours     {answer}"));
        }
    }
    assert!(lines >= lines_min, "{lines} lines are too few");
    assert!(
        wrong.is_empty(),
        "{} of {lines} differ:\n{}",
        wrong.len(),
        wrong[..wrong.len().min(8)].join("\n\n")
    );
}

fn text<'a>(line: &'a Value, name: &str) -> &'a str {
    line[name].as_str().unwrap()
}

fn pairs(line: &Value) -> Vec<(String, String)> {
    let pair = |pair: &Value| (pair[0].as_str().unwrap().to_owned(), pair[1].as_str().unwrap().to_owned());
    line.as_array().unwrap().iter().map(pair).collect()
}

fn faults(errors: &[FieldError]) -> Value {
    errors.iter().map(|error| json!([error.error_type.reason(), error.path, error.body()])).collect()
}

#[test]
fn selectors_are_read_and_match_as_upstream() {
    let sets = [
        vec![],
        vec![("app", "web")],
        vec![("app", "db"), ("tier", "a")],
        vec![("app", ""), ("n", "5")],
        vec![("tier", "b"), ("n", "-7"), ("in", "notin")],
        vec![("example.com/app", "web"), ("n", "x")],
    ]
    .map(BTreeMap::from_iter);
    replay(include_str!("recorded/selectors.jsonl"), 1000, |line| {
        if line.get("fields").is_some() {
            return match fields::Selector::parse(text(line, "fields")) {
                Err(error) => json!({ "error": error }),
                Ok(selector) => {
                    let term = |term: &fields::Term| {
                        json!([term.field, if term.equal { "=" } else { "!=" }, term.value])
                    };
                    json!({ "requirements": selector.terms().iter().map(term).collect::<Value>() })
                }
            };
        }
        match labels::Selector::parse(text(line, "labels")) {
            Err(error) => json!({ "error": error }),
            Ok(selector) => {
                let matches = |set: &BTreeMap<&str, &str>| {
                    if selector.matches(|key| set.get(key).copied()) { '1' } else { '0' }
                };
                json!({
                    "requirements": selector.requirements().iter().map(shown).collect::<Value>(),
                    "matches": sets.iter().map(matches).collect::<String>(),
                })
            }
        }
    });
}

fn shown(requirement: &labels::Requirement) -> Value {
    let operator = match requirement.operator {
        labels::Operator::Equals => "=",
        labels::Operator::DoubleEquals => "==",
        labels::Operator::NotEquals => "!=",
        labels::Operator::In => "in",
        labels::Operator::NotIn => "notin",
        labels::Operator::Exists => "exists",
        labels::Operator::DoesNotExist => "!",
        labels::Operator::GreaterThan => "gt",
        labels::Operator::LessThan => "lt",
    };
    let values = requirement.values.iter().map(String::as_str);
    [requirement.key.as_str(), operator].into_iter().chain(values).map(Value::from).collect()
}

#[test]
fn names_have_upstreams_forms() {
    replay(include_str!("recorded/names.jsonl"), 150, |line| {
        let name = text(line, "name");
        json!({
            "label": names::dns_label(name),
            "subdomain": names::dns_subdomain(name),
            "key": names::label_key(name),
            "value": names::label_value(name),
            "segment": names::path_segment(name),
        })
    });
}

#[test]
fn options_are_parsed_and_validated_as_upstream() {
    replay(include_str!("recorded/options.jsonl"), 700, |line| {
        if let Some(query) = line.get("list") {
            return match ListOptions::parse(Query(&pairs(query))) {
                Err(error) => json!({ "error": error }),
                Ok(options) => json!({
                    "watch": options.watch,
                    "bookmarks": options.bookmarks,
                    "limit": options.limit,
                    "timeout": options.timeout_seconds,
                    "initial": options.initial_events,
                    "faults": faults(&options.validate()),
                }),
            };
        }
        if let Some(query) = line.get("write") {
            let options = WriteOptions::parse(Query(&pairs(query)));
            return json!({
                "force": options.force,
                "whole": faults(&options.validate(WriteKind::CreateOrUpdate)),
                "patch": faults(&options.validate(WriteKind::Patch)),
                "apply": faults(&options.validate(WriteKind::Apply)),
            });
        }
        match DeleteOptions::parse(Query(&pairs(&line["delete"]))) {
            Err(error) => json!({ "error": error }),
            Ok(options) => json!({
                "grace": options.grace_period_seconds,
                "orphan": options.orphan_dependents,
                "policy": options.propagation_policy,
                "conditional": options.uid.is_some() || options.resource_version.is_some(),
                "faults": faults(&options.validate()),
            }),
        }
    });
}

#[test]
fn paths_mean_what_they_mean_upstream() {
    replay(include_str!("recorded/requests.jsonl"), 500, |line| {
        let method = Method::from_bytes(text(line, "method").as_bytes()).unwrap();
        match RequestInfo::new(&method, text(line, "path"), Query(&pairs(&line["query"]))) {
            Err(_) => json!({ "error": true }),
            Ok(info) => json!({ "info": [
                info.is_resource, info.verb, info.prefix, info.group, info.version, info.namespace,
                info.resource, info.subresource, info.name, info.parts.join("/"), info.field_selector,
                info.label_selector,
            ] }),
        }
    });
}

#[test]
fn forms_are_chosen_as_upstream() {
    replay(include_str!("recorded/media.jsonl"), 500, |line| {
        if let Some(header) = line.get("sent") {
            return match negotiation::request_format(header.as_str().unwrap()) {
                Err(refusal) => json!({ "error": refusal.message }),
                Ok(format) => json!({ "found": format.media_type() }),
            };
        }
        let found = negotiation::accepted(text(line, "accept"), negotiation::ResponseKind::Transformable)
            .ok()
            .map(|found| {
                let shape =
                    found.shape.map(|(shape, version)| format!("{version}.{shape:?}")).unwrap_or_default();
                json!([found.format.media_type(), shape, found.pretty])
            });
        json!({ "found": found })
    });
}
