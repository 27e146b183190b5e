//! An audit event and its two formats: a line of `audit.k8s.io/v1` JSON, and the legacy text line.
//!
//! # Invariants
//! - The bytes equal those of upstream's encoder.
//!
//! Source: k8s.io/apiserver `apis/audit/v1/types.go`, `audit/format.go`.

use std::collections::BTreeMap;

use bytes::Bytes;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Schema, json};

use super::policy::{Level, Stage};
use crate::access::Identity;

/// How events are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// An object per line.
    #[default]
    Json,
    /// One line of text, without objects and annotations.
    Legacy,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Event {
    pub(super) level: Level,
    pub(super) id: String,
    pub(super) uri: String,
    pub(super) verb: String,
    pub(super) user: Identity,
    pub(super) impersonated: Option<Identity>,
    /// The verb of constrained impersonation; empty for the legacy mode.
    pub(super) constraint: String,
    pub(super) source_ips: Vec<String>,
    pub(super) user_agent: String,
    pub(super) object_ref: Option<ObjectRef>,
    /// A Status.
    pub(super) status: Option<Object>,
    /// JSON.
    pub(super) request: Option<Bytes>,
    /// JSON.
    pub(super) response: Option<Bytes>,
    pub(super) received: String,
    pub(super) annotations: BTreeMap<String, String>,
}

/// The object a request is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ObjectRef {
    pub(super) resource: String,
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) group: String,
    pub(super) version: String,
    pub(super) resource_version: String,
    pub(super) subresource: String,
}

impl Event {
    /// The event as a line, including the newline.
    pub(super) fn line(&self, format: Format, schema: Schema, stage: Stage, time: &str) -> Vec<u8> {
        match format {
            Format::Json => self.json(schema, stage, time),
            Format::Legacy => self.legacy(stage).into_bytes(),
        }
    }

    /// The event truncated: without request and response objects.
    pub(super) fn without_objects(&self) -> Event {
        let mut event = Event { request: None, response: None, ..self.clone() };
        event.annotations.insert("audit.k8s.io/truncated".to_owned(), "true".to_owned());
        event
    }

    fn json(&self, schema: Schema, stage: Stage, time: &str) -> Vec<u8> {
        let mut out = Writer::new();
        out.text("kind", "Event");
        out.text("apiVersion", "audit.k8s.io/v1");
        out.text("level", self.level.name());
        out.text("auditID", &self.id);
        out.text("stage", stage.name());
        out.text("requestURI", &self.uri);
        out.text("verb", &self.verb);
        out.object("user", |out| user(out, &self.user));
        if let Some(impersonated) = &self.impersonated {
            out.object("impersonatedUser", |out| user(out, impersonated));
        }
        if !self.constraint.is_empty() {
            out.object("authenticationMetadata", |out| out.text("impersonationConstraint", &self.constraint));
        }
        out.list("sourceIPs", &self.source_ips);
        out.some("userAgent", &self.user_agent);
        if let Some(about) = &self.object_ref {
            out.object("objectRef", |out| about.write(out));
        }
        if let Some(status) = &self.status {
            let id = schema.kind("", "v1", "Status").expect("the schema has it");
            out.raw("responseStatus", |out| json::write_object(schema, id, status, out));
        }
        for (name, object) in [("requestObject", &self.request), ("responseObject", &self.response)] {
            if let Some(object) = object {
                out.raw(name, |out| json::compact(object.trim_ascii_end(), out));
            }
        }
        out.text("requestReceivedTimestamp", &self.received);
        out.text("stageTimestamp", time);
        if !self.annotations.is_empty() {
            let write =
                |out: &mut Writer| self.annotations.iter().for_each(|(name, value)| out.text(name, value));
            out.object("annotations", write);
        }
        out.end()
    }

    fn legacy(&self, stage: Stage) -> String {
        let or = |text: &str, other: &str| quoted(if text.is_empty() { other } else { text });
        let groups = |groups: &[String], other: &str| match groups {
            [] => quoted(other),
            // Quoted one by one, and then as a whole.
            groups => quoted(&groups.iter().map(|group| quoted(group)).collect::<Vec<_>>().join(",")),
        };
        let own_groups: &[String] = if self.user.user.is_empty() { &[] } else { &self.user.groups };
        let acting = self.impersonated.as_ref();
        let code = self.status.as_ref().and_then(|status| status.get("code")?.as_i64());
        format!(
            "{} AUDIT: id={} stage={} ip={} method={} user={} groups={} as={} asgroups={} user-agent={} namespace={} uri={} \
             response=\"{}\"\n",
            self.received,
            quoted(&self.id),
            quoted(stage.name()),
            or(self.source_ips.first().map_or("", String::as_str), "<unknown>"),
            quoted(&self.verb),
            or(&self.user.user, "<none>"),
            groups(own_groups, "<none>"),
            acting.map_or_else(|| quoted("<self>"), |acting| quoted(&acting.user)),
            groups(acting.map_or(&[][..], |acting| &acting.groups), "<lookup>"),
            quoted(&self.user_agent),
            or(self.object_ref.as_ref().map_or("", |about| &about.namespace), "<none>"),
            quoted(&self.uri),
            code.map_or_else(|| "<deferred>".to_owned(), |code| code.to_string()),
        )
    }
}

impl ObjectRef {
    fn write(&self, out: &mut Writer) {
        out.some("resource", &self.resource);
        out.some("namespace", &self.namespace);
        out.some("name", &self.name);
        out.some("uid", &self.uid);
        out.some("apiGroup", &self.group);
        out.some("apiVersion", &self.version);
        out.some("resourceVersion", &self.resource_version);
        out.some("subresource", &self.subresource);
    }
}

fn user(out: &mut Writer, who: &Identity) {
    out.some("username", &who.user);
    out.some("uid", &who.uid);
    out.list("groups", &who.groups);
    if !who.extra.is_empty() {
        out.object("extra", |out| {
            for (name, values) in &who.extra {
                out.raw(name, |out| write_list(values, out));
            }
        });
    }
}

/// Writes fields of JSON objects, one after the other.
struct Writer(Vec<u8>);

impl Writer {
    fn new() -> Writer {
        let mut out = Vec::with_capacity(1024);
        out.push(b'{');
        Writer(out)
    }

    fn end(mut self) -> Vec<u8> {
        self.0.extend_from_slice(b"}\n");
        self.0
    }

    fn raw(&mut self, name: &str, write: impl FnOnce(&mut Vec<u8>)) {
        if self.0.last() != Some(&b'{') {
            self.0.push(b',');
        }
        json::write_string(name, &mut self.0);
        self.0.push(b':');
        write(&mut self.0);
    }

    fn text(&mut self, name: &str, text: &str) {
        self.raw(name, |out| json::write_string(text, out));
    }

    /// A string field that is omitted if empty.
    fn some(&mut self, name: &str, text: &str) {
        if !text.is_empty() {
            self.text(name, text);
        }
    }

    fn list(&mut self, name: &str, texts: &[String]) {
        if !texts.is_empty() {
            self.raw(name, |out| write_list(texts, out));
        }
    }

    fn object(&mut self, name: &str, write: impl FnOnce(&mut Writer)) {
        self.raw(name, |out| out.push(b'{'));
        write(self);
        self.0.push(b'}');
    }
}

fn write_list(texts: &[String], out: &mut Vec<u8>) {
    out.push(b'[');
    for (at, text) in texts.iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        json::write_string(text, out);
    }
    out.push(b']');
}
