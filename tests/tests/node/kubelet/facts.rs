//! The comparison of two recordings, as facts: keys with a list of values each.
//!
//! | key | values |
//! |---|---|
//! | `call/METHOD/OF` | `made`, if there was such a call |
//! | `call/METHOD/OF/FIELD` | the field in these calls; `error` is the code of a failure |
//! | `order/METHOD/OF/METHOD/OF` | `before` or `after`, for two calls that depend on each other |
//! | `status/FIELD`, `status/CONDITION`, `status/CONTAINER/FIELD` | the history of that part of the status |
//! | `event/REASON/CONTAINER` | types and messages |
//!
//! # Invariants
//! - Each part of a status has its own history, so the order of changes in independent parts is free.
//! - Only the first stop of a sandbox or container counts: stopping is idempotent, and the kubelet repeats it too.
//! - Removals are recorded and not compared: garbage collection has its own clock.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde_json::Value;

use super::recording::Recording;
use super::story::STATUS_LISTS;
use crate::harness::{items, text};

type Facts = BTreeMap<String, Vec<String>>;

/// Properties of a machine, and the facts that cannot be compared where it differs from the recording's.
const OF_THE_MACHINE: [(&str, &[&str]); 5] = [
    ("cgroupV2", &["resources.unified", "resources.memorySwapLimitInBytes", "/resources"]),
    ("swapController", &["resources.memorySwapLimitInBytes"]),
    ("hugePages", &["resources.hugepageLimits"]),
    ("thermalThrottle", &["maskedPaths"]),
    ("containerd", &["/user", "/volumeMounts", "/imageID", "event/Failed/", ".message"]),
];

pub(super) struct Difference {
    pub(super) key: String,
    theirs: Vec<String>,
    ours: Vec<String>,
    /// The values in the kubelet's other runs.
    alternatives: Vec<Vec<String>>,
}

impl Difference {
    /// Whether our history of a status is one of the kubelet's without some of its states.
    pub(super) fn is_omission(&self) -> bool {
        let is_part_of = |history: &Vec<String>| {
            let mut rest = history.iter();
            self.ours.iter().all(|state| rest.any(|it| it == state))
        };
        self.key.starts_with("status/") && self.alternatives.iter().chain([&self.theirs]).any(is_part_of)
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}", self.key)?;
        for values in [&self.theirs].into_iter().chain(&self.alternatives) {
            writeln!(out, "    kubelet: {}", values.join(" → "))?;
        }
        write!(out, "    ours:    {}", self.ours.join(" → "))
    }
}

/// The facts of `ours` that no run of the kubelet has.
pub(super) fn compare(theirs: &Recording, ours: &Recording) -> Vec<Difference> {
    let other_machine = |name: &str| theirs.head["machine"][name] != ours.head["machine"][name];
    let unknown: Vec<&str> = OF_THE_MACHINE
        .iter()
        .filter(|(name, _)| other_machine(name))
        .flat_map(|(_, parts)| *parts)
        .copied()
        .collect();
    let (expected, found) = (of(theirs), of(ours));
    let mut differences = Vec::new();
    for key in expected.keys().chain(found.keys()).collect::<BTreeSet<_>>() {
        let values = |facts: &Facts| facts.get(key).cloned().unwrap_or_default();
        let alternatives = theirs.alternatives.get(key).into_iter().flatten().cloned().collect();
        let difference =
            Difference { key: key.clone(), theirs: values(&expected), ours: values(&found), alternatives };
        // A call that one side lacks is one difference, not one for each of its fields and neighbours.
        let is_consequence = match key.splitn(4, '/').collect::<Vec<_>>()[..] {
            ["order", ..] => difference.theirs.is_empty() || difference.ours.is_empty(),
            ["call", method, of, _] => {
                let call = format!("call/{method}/{of}");
                expected.contains_key(&call) != found.contains_key(&call)
            }
            _ => false,
        };
        let is_accepted = difference.theirs == difference.ours
            || difference.alternatives.contains(&difference.ours)
            || unknown.iter().any(|part| key.contains(part));
        if !is_consequence && !is_accepted {
            differences.push(difference);
        }
    }
    differences
}

/// Accepts the facts of another run of the kubelet too.
pub(super) fn add_alternatives(first: &mut Recording, other: &Recording) {
    for Difference { key, ours, .. } in compare(first, other) {
        first.alternatives.entry(key).or_default().insert(ours);
    }
}

fn of(recording: &Recording) -> Facts {
    let mut facts = Facts::new();
    let mut calls = Vec::new();
    for entry in &recording.entries {
        if let Some(method) = entry["call"].as_str().filter(|method| !method.starts_with("Remove")) {
            let call = (method, text(&entry["of"]).replace('/', "_"));
            if method.starts_with("Stop") && calls.contains(&call) {
                continue;
            }
            add_call(&mut facts, &format!("call/{method}/{}", call.1), entry);
            if !calls.contains(&call) {
                calls.push(call);
            }
        } else if let Some(status) = entry.get("status") {
            add_status(&mut facts, status);
        } else if let Some(event) = entry.get("event") {
            let container = text(&event["fieldPath"]).split(['{', '}']).nth(1).unwrap_or("pod");
            let values = facts.entry(format!("event/{}/{container}", text(&event["reason"]))).or_default();
            values.push(format!(
                "{} {} {}",
                text(&event["type"]),
                text(&event["fieldPath"]),
                event["message"]
            ));
            values.sort();
        }
    }
    let inits: Vec<&str> =
        items(&recording.head["pod"]["spec"]["initContainers"]).iter().map(|it| text(&it["name"])).collect();
    for (index, earlier) in calls.iter().enumerate() {
        for later in calls[index + 1..].iter().filter(|later| depend(earlier, later, &inits)) {
            let (a, b, order) =
                if earlier < later { (earlier, later, "before") } else { (later, earlier, "after") };
            facts.insert(format!("order/{}/{}/{}/{}", a.0, a.1, b.0, b.1), vec![order.to_owned()]);
        }
    }
    facts
}

/// Whether the order of two calls matters: both concern one container, or one concerns the sandbox or an init container.
fn depend(a: &(&str, String), b: &(&str, String), inits: &[&str]) -> bool {
    let owners = [a, b].map(|(_, of)| of.rsplit_once('-').map_or("", |(owner, _)| owner));
    let is_free = [a, b].iter().any(|(method, _)| matches!(*method, "PullImage" | "ExecSync"));
    !is_free
        && (owners[0] == owners[1] || owners.iter().any(|owner| *owner == "sandbox" || inits.contains(owner)))
}

fn add_call(facts: &mut Facts, key: &str, entry: &Value) {
    let mut fields = Vec::new();
    flatten("", &entry["request"], &mut fields);
    // A second CreateContainer or StartContainer shows as its failure.
    if let Some((code, _)) = text(&entry["error"]).split_once(':').filter(|_| entry["call"] != "ExecSync") {
        fields.push(("error".to_owned(), code.into()));
    }
    facts.insert(key.to_owned(), vec!["made".to_owned()]);
    for (path, mut value) in fields {
        // The time that hooks and other containers have taken is subtracted from a long grace period.
        if let ("StopContainer", "timeout", Some(seconds @ 11..)) =
            (text(&entry["call"]), path.as_str(), value.as_u64())
        {
            value = seconds.next_multiple_of(10).into();
        }
        let values = facts.entry(format!("{key}/{path}")).or_default();
        if !values.contains(&value.to_string()) {
            values.push(value.to_string());
        }
    }
}

fn add_status(facts: &mut Facts, status: &Value) {
    let mut parts = Vec::new();
    for (field, value) in status.as_object().into_iter().flatten() {
        if field == "conditions" {
            let summary = |it: &Value| {
                format!("{} {} {}", text(&it["status"]), text(&it["reason"]), text(&it["message"]))
            };
            parts.extend(
                items(value).iter().map(|it| (text(&it["type"]).to_owned(), summary(it).trim().to_owned())),
            );
        } else if STATUS_LISTS.contains(&field.as_str()) {
            parts.push((
                field.clone(),
                items(value).iter().map(|it| text(&it["name"])).collect::<Vec<_>>().join(","),
            ));
            for container in items(value) {
                for (field, value) in container.as_object().into_iter().flatten() {
                    let mut value = value.clone();
                    let key = format!("{}/{field}", text(&container["name"]));
                    // Messages are facts of their own, because many are the runtime's words.
                    for details in value.as_object_mut().into_iter().flat_map(|states| states.values_mut()) {
                        if let Some(message) =
                            details.as_object_mut().and_then(|details| details.remove("message"))
                        {
                            parts.push((format!("{key}.message"), message.to_string()));
                        }
                    }
                    parts.push((key, value.to_string()));
                }
            }
        } else {
            parts.push((field.clone(), value.to_string()));
        }
    }
    // A part that disappears has changed too.
    for (key, history) in facts.iter_mut() {
        let is_lost =
            key.strip_prefix("status/").is_some_and(|key| parts.iter().all(|(part, _)| part != key));
        if is_lost && !key.ends_with(".message") && history.last().is_some_and(|last| last != "absent") {
            history.push("absent".to_owned());
        }
    }
    for (key, value) in parts {
        let history = facts.entry(format!("status/{key}")).or_default();
        // A container that cannot start goes through its reasons for waiting again and again.
        let mut waits = history
            .iter()
            .rev()
            .take_while(|it| key.ends_with(".message") || it.starts_with(r#"{"waiting""#));
        if history.last() != Some(&value) && !waits.any(|earlier| *earlier == value) {
            history.push(value);
        }
    }
}

/// The leaves of a message. Lists of messages are opened by index; an empty message is a leaf.
fn flatten(path: &str, value: &Value, leaves: &mut Vec<(String, Value)>) {
    let below = |key: &str| if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") };
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            fields.iter().for_each(|(key, it)| flatten(&below(key), it, leaves))
        }
        Value::Array(list) if list.iter().any(Value::is_object) => {
            list.iter().enumerate().for_each(|(index, it)| flatten(&below(&index.to_string()), it, leaves));
        }
        _ => leaves.push((path.to_owned(), value.clone())),
    }
}
