//! Compares two responses, and classifies their differences by cause.
//!
//! # Invariants
//! - Responses agree when code, headers and every byte of the body are equal.
//! - No difference is ignored; causes only group them.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use keelson_schema::Schema;
use keelson_schema::codec::{self, Format};
use serde_json::Value;

use crate::corpus::exchange::Answer;

/// The reason that explains most of a difference; earlier ones are looked for first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// Our server lost its way.
    Panic,
    /// Ours says that it cannot do this yet.
    NotServed,
    /// Ours accepts what the real one refuses: validation, admission, immutable fields.
    Accepted,
    /// Ours refuses what the real one accepts.
    Refused,
    /// Both refuse, with another code or other words.
    Refusal,
    /// Fields that only the real one has: defaults.
    Missing,
    /// Fields that only ours has.
    Extra,
    /// Another value in the same field.
    Value,
    /// Warnings, media types and other headers.
    Header,
    /// The same content in another text.
    Text,
    /// Only `managedFields` are others.
    Owners,
}

impl fmt::Display for Cause {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Cause::Panic => "PANIC",
            Cause::NotServed => "not served yet",
            Cause::Accepted => "accepted here, refused there (validation, admission)",
            Cause::Refused => "refused here, accepted there",
            Cause::Refusal => "both refuse, in other words",
            Cause::Missing => "fields missing here (defaults)",
            Cause::Extra => "fields too many here",
            Cause::Value => "other values",
            Cause::Header => "headers",
            Cause::Text => "the same in another text",
            Cause::Owners => "owners of fields alone (managedFields)",
        })
    }
}

/// A difference; the detail is the same for differences that one change will mend.
#[derive(Debug)]
pub(crate) struct Difference {
    pub(crate) cause: Cause,
    pub(crate) detail: String,
}

/// What ours does not have in common with the real answer.
pub(crate) fn compare(real: &Answer, ours: &Answer) -> Option<Difference> {
    if real == ours {
        return None;
    }
    let (cause, detail) = explain(real, ours);
    Some(Difference { cause, detail })
}

fn explain(real: &Answer, ours: &Answer) -> (Cause, String) {
    if ours.status == 0 {
        return (Cause::Panic, ours.body.clone());
    }
    if ours.status == 503 && ours.body.contains("is not served yet") {
        return (Cause::NotServed, message(ours));
    }
    match (real.status < 400, ours.status < 400) {
        (false, true) => return (Cause::Accepted, refusal(real)),
        (true, false) => return (Cause::Refused, refusal(ours)),
        (false, false) if real.status != ours.status || real.body != ours.body => {
            return (Cause::Refusal, format!("{} | ours: {}", refusal(real), refusal(ours)));
        }
        _ => {}
    }
    let mut fields = Fields::default();
    match (values(real), values(ours)) {
        (Some(real), Some(ours)) => fields.compare("", &real, &ours),
        _ if real.body != ours.body => return (Cause::Text, "no JSON".to_owned()),
        _ => {}
    }
    let all = |fields: &BTreeSet<String>| fields.iter().take(4).cloned().collect::<Vec<_>>().join(", ");
    if !fields.missing.is_empty() {
        return (Cause::Missing, all(&fields.missing));
    }
    if !fields.extra.is_empty() {
        return (Cause::Extra, all(&fields.extra));
    }
    if !fields.other.is_empty() {
        return (Cause::Value, all(&fields.other));
    }
    if real.headers != ours.headers {
        let names = real.headers.keys().chain(ours.headers.keys()).collect::<BTreeSet<_>>();
        let differ = names.into_iter().filter(|name| real.headers.get(*name) != ours.headers.get(*name));
        let shown = differ
            .map(|name| format!("{name}: {:?} | ours: {:?}", real.headers.get(name), ours.headers.get(name)));
        return (Cause::Header, shown.collect::<Vec<_>>().join(", "));
    }
    if fields.owners { (Cause::Owners, String::new()) } else { (Cause::Text, "order or spaces".to_owned()) }
}

/// The fields in which two answers differ, without positions in lists.
#[derive(Default)]
struct Fields {
    missing: BTreeSet<String>,
    extra: BTreeSet<String>,
    other: BTreeSet<String>,
    owners: bool,
}

impl Fields {
    fn compare(&mut self, at: &str, real: &Value, ours: &Value) {
        if real == ours {
            return;
        }
        match (real, ours) {
            (Value::Object(real), Value::Object(ours)) => {
                for name in real.keys().chain(ours.keys().filter(|name| !real.contains_key(*name))) {
                    if name == "managedFields" {
                        self.owners |= real.get(name) != ours.get(name);
                        continue;
                    }
                    let at = if at.is_empty() { name.clone() } else { format!("{at}.{name}") };
                    match (real.get(name), ours.get(name)) {
                        (Some(real), Some(ours)) => self.compare(&at, real, ours),
                        (Some(_), None) => drop(self.missing.insert(at)),
                        (None, _) => drop(self.extra.insert(at)),
                    }
                }
            }
            (Value::Array(real), Value::Array(ours)) if real.len() == ours.len() => {
                real.iter().zip(ours).for_each(|(real, ours)| self.compare(&format!("{at}[]"), real, ours));
            }
            (Value::Array(real), Value::Array(ours)) => {
                let fields = if real.len() > ours.len() { &mut self.missing } else { &mut self.extra };
                fields.insert(format!("{at}[]"));
            }
            _ => drop(self.other.insert(at.to_owned())),
        }
    }
}

/// A body as a value: an object, or the list of the events of a watch.
fn values(answer: &Answer) -> Option<Value> {
    let is_yaml =
        answer.headers.get("content-type").is_some_and(|types| types[0].starts_with("application/yaml"));
    if is_yaml {
        let schema = Schema::current();
        // What is masked is no time.
        let text = answer.body.replace("<time>", "2020-01-01T00:00:00Z");
        let decoded = codec::decode(schema, Format::Yaml, &Bytes::from(text), None, false).ok()?;
        return serde_json::from_slice(&codec::encode(schema, Format::Json, decoded.id, &decoded.object))
            .ok();
    }
    let events = serde_json::Deserializer::from_str(&answer.body)
        .into_iter::<Value>()
        .collect::<Result<Vec<_>, _>>()
        .ok()?;
    Some(if events.len() == 1 { events.into_iter().next()? } else { Value::Array(events) })
}

fn message(answer: &Answer) -> String {
    let status: Value = serde_json::from_str(&answer.body).unwrap_or_default();
    status["message"].as_str().unwrap_or(&answer.body).to_owned()
}

/// A refusal in a few words: the first cause with its field, or the message.
fn refusal(answer: &Answer) -> String {
    let status: Value = serde_json::from_str(&answer.body).unwrap_or_default();
    let cause = &status["details"]["causes"][0];
    let Some(field) = cause["field"].as_str() else {
        return format!("{} {}", answer.status, message(answer).chars().take(120).collect::<String>());
    };
    let plain: String = field.chars().filter(|character| !character.is_ascii_digit()).collect();
    let kind = status["details"]["kind"].as_str().unwrap_or_default();
    format!("{} {kind} {plain} {}", answer.status, cause["reason"].as_str().unwrap_or_default())
}
