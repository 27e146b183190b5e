//! Masks the run-dependent values of a response: IDs, revisions, times and random allocations.
//!
//! # Invariants
//! - Both servers' responses go through the same patterns, so nothing is hidden on one side alone.
//! - Values from the request stay where they cannot be mistaken for random ones (addresses up to 10.96.0.255 and ports up to
//!   30085 are never allocated at random).

use std::collections::BTreeMap;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keelson_schema::codec::{self, Format};
use keelson_schema::json::TypeMeta;
use keelson_schema::{Object, Schema, Value};
use regex::{Captures, Regex};

use crate::corpus::exchange::Answer;

/// Headers that tell of the run and not of the answer.
const VOLATILE: [&str; 5] = [
    "audit-id",
    "content-length",
    "date",
    "x-kubernetes-pf-flowschema-uid",
    "x-kubernetes-pf-prioritylevel-uid",
];

static CHOSEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(concat!(
        r"(?<uid>[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12})",
        // In messages, quotes are escaped, sometimes twice.
        r#"|(?<revision>(?:resourceVersion\\*"?: ?\\*"?|resource version: |, current: |ResourceVersion in (?:record|precondition): |ResourceVersion in record \())[0-9]+"#,
        r"|(?<time>20[0-9]{2}-[0-9]{2}-[0-9]{2})T[0-9:]{8}(?:\.[0-9]+)?Z",
        r#"|(?<token>\bcontinue\\*"?: ?\\*"?)[A-Za-z0-9_=-]{20,}"#,
        r"|(?<name>\bmade-)[a-z0-9]{5}\b",
        r#"|(?<port>(?:nodePort|healthCheckNodePort)\\*"?: ?)3[0-9]{4}\b"#,
        r"|\b10\.(?:9[6-9]|10[0-9]|11[01])\.[0-9]{1,3}\.[0-9]{1,3}\b",
    ))
    .expect("a pattern")
});

/// The text without what a run of `day` (`2026-01-02`) chose.
pub(crate) fn text(text: &str, day: &str) -> String {
    let replace = |found: &Captures<'_>| {
        let whole = &found[0];
        let begin = |name: &str| found.name(name).map(|part| part.as_str());
        if begin("uid").is_some() {
            "<uid>".to_owned()
        } else if let Some(begin) = begin("revision") {
            format!("{begin}<revision>")
        } else if let Some(date) = begin("time") {
            if date == day { "<time>".to_owned() } else { whole.to_owned() }
        } else if let Some(begin) = begin("token") {
            format!("{begin}<token>")
        } else if let Some(begin) = begin("name") {
            format!("{begin}<any>")
        } else if let Some(begin) = begin("port") {
            let drawn = whole[begin.len()..].parse().is_ok_and(|port: u32| port > 30085);
            if drawn { format!("{begin}\"<port>\"") } else { whole.to_owned() }
        } else if whole.starts_with("10.96.0.") {
            whole.to_owned()
        } else {
            "<address>".to_owned()
        }
    };
    CHOSEN.replace_all(text, replace).into_owned()
}

static CELLS: LazyLock<Regex> = LazyLock::new(|| Regex::new(r#""cells":\[[^\]]*\]"#).expect("a pattern"));
static AGE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r#""[0-9]{1,2}s""#).expect("a pattern"));

static CERTIFICATE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("X509SHA256=[0-9a-f]{64}").expect("a pattern"));

static HELD: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("ResourceVersion in object meta: [0-9]+").expect("a pattern"));

/// The text without the ages of objects that were just made, which tables show, the certificate of who asked, and the
/// revision of a namespace.
pub(crate) fn asker_and_ages(text: &str) -> String {
    let age = |cells: &Captures<'_>| AGE.replace_all(&cells[0], "\"<age>\"").into_owned();
    let text = CELLS.replace_all(text, age);
    let text = CERTIFICATE.replace_all(&text, "X509SHA256=<hash>");
    HELD.replace_all(&text, "ResourceVersion in object meta: <revision>").into_owned()
}

/// An answer as it came, masked; the day is that of its `Date` header or the given one.
pub(crate) fn answer(status: u16, headers: BTreeMap<String, Vec<String>>, body: &[u8], day: &str) -> Answer {
    let headers: BTreeMap<String, Vec<String>> =
        headers.into_iter().map(|(name, values)| (name.to_ascii_lowercase(), values)).collect();
    let from_header = headers.get("date").and_then(|values| day_of(&values[0]));
    let day = from_header.as_deref().unwrap_or(day);
    let media_type = headers.get("content-type").map_or("", |values| values[0].as_str());
    let body = asker_and_ages(&text(&readable(media_type, body), day));
    let kept = headers.into_iter().filter(|(name, _)| !VOLATILE.contains(&name.as_str()));
    let headers = kept.map(|(name, values)| (name, values.iter().map(|value| text(value, day)).collect()));
    Answer { status, headers: headers.collect(), body }
}

/// `Thu, 17 Dec 2026 05:57:01 GMT` as `2026-12-17`.
fn day_of(date: &str) -> Option<String> {
    let words: Vec<&str> = date.split(' ').collect();
    let months = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let month = months.iter().position(|month| Some(month) == words.get(2))? + 1;
    Some(format!("{}-{month:02}-{}", words.get(3)?, words[1]))
}

/// A body as text. Protobuf is shown as the JSON of what it holds; that the codecs lose nothing on the way is what
/// `controlplane/schema/tests` show.
fn readable(media_type: &str, body: &[u8]) -> String {
    if !media_type.starts_with(Format::Protobuf.media_type()) {
        return String::from_utf8_lossy(body).into_owned();
    }
    if media_type.contains("stream=watch") {
        return frames(body).map_or_else(|| unreadable(body), |events| events.join("\n"));
    }
    json_of(body).unwrap_or_else(|| unreadable(body))
}

fn unreadable(body: &[u8]) -> String {
    format!("protobuf that cannot be read: {}", STANDARD.encode(body))
}

fn json_of(body: &[u8]) -> Option<String> {
    let schema = Schema::current();
    let body = bytes::Bytes::copy_from_slice(body);
    let decoded = codec::decode(schema, Format::Protobuf, &body, None, false).ok()?;
    let mut object = decoded.object;
    dress(&mut object, &decoded.meta);
    String::from_utf8(codec::encode(schema, Format::Json, decoded.id, &object)).ok()
}

/// In protobuf the kind stands beside the object.
fn dress(object: &mut Object, meta: &TypeMeta) {
    let version =
        if meta.group.is_empty() { meta.version.clone() } else { format!("{}/{}", meta.group, meta.version) };
    object.set("kind", Value::from(meta.kind.as_str()));
    object.set("apiVersion", Value::from(version.as_str()));
}

/// The events of a watch: each a message behind its length, with a type (1) and a raw object (2, in it 1).
fn frames(mut body: &[u8]) -> Option<Vec<String>> {
    let mut events = Vec::new();
    while !body.is_empty() {
        let length = u32::from_be_bytes(*body.first_chunk()?) as usize;
        let message = body.get(4..4 + length)?;
        body = &body[4 + length..];
        let (verb, rest) = field(message, 0x0a)?;
        let (raw, _) = field(rest, 0x12)?;
        let (object, _) = field(raw, 0x0a)?;
        events.push(format!(
            "{{\"type\":\"{}\",\"object\":{}}}",
            std::str::from_utf8(verb).ok()?,
            json_of(object)?.trim_end()
        ));
    }
    Some(events)
}

/// A field of a message that begins with it, and what follows.
fn field(message: &[u8], tag: u8) -> Option<(&[u8], &[u8])> {
    let (first, mut rest) = message.split_first()?;
    let (mut length, mut shift) = (0usize, 0);
    loop {
        let (byte, after) = rest.split_first()?;
        rest = after;
        length |= usize::from(byte & 0x7f) << shift;
        shift += 7;
        if byte & 0x80 == 0 {
            break;
        }
    }
    (*first == tag && length <= rest.len()).then(|| rest.split_at(length))
}
