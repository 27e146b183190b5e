//! The recordings of the real kubelet, which `tests/fixtures/node/README.md` describes, and their histories of status and Events.
//!
//! # Invariants
//! - Each part of a status has its own history, under the key that the recording's `alternatives` use.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use keelson_client::Timestamp;
use serde_json::Value;

/// Events that the runtime words, and those of probes that meet a stopping container by chance.
const RUNTIME_EVENTS: [&str; 2] = ["Unhealthy", "FailedPreStopHook"];
const LISTS: [&str; 3] = ["initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses"];

pub(crate) type Histories = BTreeMap<String, Vec<String>>;

pub(crate) struct Recording {
    pub(crate) name: String,
    /// `pod` and `objects`.
    pub(crate) head: Value,
    pub(crate) entries: Vec<Value>,
    /// The histories of the kubelet's other runs.
    pub(crate) alternatives: BTreeMap<String, Vec<Vec<String>>>,
}

pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The entries of all containers in a status.
pub(crate) fn containers(status: &Value) -> impl Iterator<Item = &Value> {
    LISTS.iter().flat_map(|list| items(&status[list]))
}

impl Recording {
    pub(crate) fn all() -> Vec<Recording> {
        let folder = Path::new("../../tests/fixtures/node/recorded");
        let mut files: Vec<_> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
        files.sort();
        let read = |file: &Path| {
            let lines = fs::read_to_string(file).unwrap();
            let mut entries: Vec<Value> =
                lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
            let alternatives = serde_json::from_value(entries.pop().unwrap()["alternatives"].take()).unwrap();
            let name = file.file_stem().unwrap().to_str().unwrap().to_owned();
            Recording { name, head: entries.remove(0), entries, alternatives }
        };
        files.iter().map(|file| read(file)).collect()
    }

    /// The values of a key of the entries: `status` or `event`.
    pub(crate) fn of(&self, key: &'static str) -> impl Iterator<Item = &Value> {
        self.entries.iter().filter_map(move |entry| entry.get(key))
    }

    pub(crate) fn event(&self, reason: &str, container: &str) -> Option<&Value> {
        self.of("event").find(|event| event["reason"] == reason && container_of(event) == container)
    }

    /// The entries of a container in all statuses.
    pub(crate) fn shown(&self, name: &str) -> impl Iterator<Item = &Value> {
        self.of("status").flat_map(containers).filter(move |container| container["name"] == name)
    }
}

fn container_of(event: &Value) -> &str {
    text(&event["fieldPath"]).split(['{', '}']).nth(1).unwrap_or("pod")
}

/// Replaces the values that differ from run to run, as the recordings do.
pub(crate) fn normalise(statuses: &mut [Value], events: &mut [Value], uid: &str) {
    let mut names = vec![(uid.to_owned(), "00000000-0000-0000-0000-000000000000".to_owned())];
    for status in &*statuses {
        names.push((text(&status["hostIP"]).to_owned(), "192.0.2.10".to_owned()));
        names.push((text(&status["podIP"]).to_owned(), "10.244.0.2".to_owned()));
        for container in containers(status) {
            let run = format!("containerd://{}-{}", text(&container["name"]), container["restartCount"]);
            names.push((text(&container["containerID"]).to_owned(), run));
            let digest = text(&container["imageID"]).split_once("@sha256:").unwrap_or_default().1;
            names.push((digest.to_owned(), "2".repeat(64)));
        }
    }
    names.retain(|(value, _)| !value.is_empty());
    statuses.iter_mut().chain(events).for_each(|value| replace(value, &names));
}

fn replace(value: &mut Value, names: &[(String, String)]) {
    match value {
        Value::Array(list) => list.iter_mut().for_each(|item| replace(item, names)),
        Value::Object(fields) => fields.values_mut().for_each(|field| replace(field, names)),
        Value::String(time) if time.starts_with('2') && Timestamp::parse(time).is_some() => {
            *time = "2000-01-01T00:00:00Z".to_owned();
        }
        Value::String(words) => {
            if let Some((from, to)) = names.iter().find(|(from, _)| words.contains(from)) {
                *words = words.replace(from, to);
            }
        }
        _ => {}
    }
}

/// The histories of the statuses that a node has written, and its Events in any order.
pub(crate) fn histories<'a>(
    statuses: impl Iterator<Item = &'a Value>,
    events: impl Iterator<Item = &'a Value>,
) -> Histories {
    let mut all = Histories::new();
    for status in statuses.filter(|status| status["startTime"].is_string()) {
        for (key, value) in parts(status) {
            let is_message = key.ends_with(".message");
            let history = all.entry(format!("status/{key}")).or_default();
            // A container that cannot start goes through its waiting reasons again and again.
            let mut waits =
                history.iter().rev().take_while(|state| is_message || state.starts_with(r#"{"waiting""#));
            if history.last() != Some(&value) && !waits.any(|earlier| *earlier == value) {
                history.push(value);
            }
        }
    }
    for event in events.filter(|event| !RUNTIME_EVENTS.contains(&text(&event["reason"]))) {
        let told =
            all.entry(format!("event/{}/{}", text(&event["reason"]), container_of(event))).or_default();
        told.push(format!("{} {} {}", text(&event["type"]), text(&event["fieldPath"]), event["message"]));
        told.sort();
        told.dedup();
    }
    all
}

fn parts(status: &Value) -> Vec<(String, String)> {
    let fields = status.as_object().into_iter().flatten();
    let plain = fields.filter(|(field, _)| *field != "conditions" && !LISTS.contains(&field.as_str()));
    let mut parts: Vec<_> = plain.map(|(field, value)| (field.clone(), value.to_string())).collect();
    for condition in items(&status["conditions"]) {
        let summary = ["status", "reason", "message"].map(|field| text(&condition[field])).join(" ");
        parts.push((text(&condition["type"]).to_owned(), summary.trim().to_owned()));
    }
    for container in containers(status) {
        for (field, value) in container.as_object().unwrap() {
            let (key, mut value) = (format!("{}/{field}", text(&container["name"])), value.clone());
            for state in value.as_object_mut().into_iter().flat_map(|states| states.values_mut()) {
                let message = state.as_object_mut().and_then(|state| state.remove("message"));
                parts.extend(message.map(|message| (format!("{key}.message"), message.to_string())));
            }
            parts.push((key, value.to_string()));
        }
    }
    parts
}
