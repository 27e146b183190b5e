//! One run of a story as a timeline, without the values that differ from run to run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Instant;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use regex::Regex;
use serde_json::{Map, Value, json};

use super::story::{Run, Story};
use crate::harness::{Call, items, text};

static REPLACEMENTS: LazyLock<Vec<(Regex, String)>> = LazyLock::new(|| {
    let replacements = [
        (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "00000000-0000-0000-0000-000000000000".to_owned()),
        (r"2[0-9]{3}-[0-9-]{5}T[0-9:.]+(Z|[+-][0-9:]{5})", "2000-01-01T00:00:00Z".to_owned()),
        (r"10\.244\.0\.[0-9]+", "10.244.0.2".to_owned()),
        (r"sha256:[0-9a-f]{64}", format!("sha256:{}", "1".repeat(64))),
        (r"@sha256:1{64}", format!("@sha256:{}", "2".repeat(64))),
        (r#"(/containers/[a-z-]+/)[0-9a-f]{8}""#, r#"${1}00000000""#.to_owned()),
        (r"kube-api-access-[a-z0-9]{5}", "kube-api-access-00000".to_owned()),
        (r" in [0-9.mµ]+s \([0-9.mµ]+s including waiting\)", " in 1s (1s including waiting)".to_owned()),
        (r"Image size: [0-9]+ bytes", "Image size: 1 bytes".to_owned()),
    ];
    replacements.into_iter().map(|(pattern, by)| (Regex::new(pattern).expect("a pattern"), by)).collect()
});

pub(super) struct Recording {
    /// `pod`, `objects` and `machine`.
    pub(super) head: Value,
    pub(super) entries: Vec<Value>,
    /// Further accepted values of facts.
    pub(super) alternatives: BTreeMap<String, BTreeSet<Vec<String>>>,
}

impl Recording {
    pub(super) fn read(file: &Path) -> Recording {
        let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        let mut entries: Vec<Value> =
            text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
        let alternatives = entries.pop().expect("a last line")["alternatives"].take();
        Recording {
            head: entries.remove(0),
            entries,
            alternatives: serde_json::from_value(alternatives).expect("lists"),
        }
    }

    pub(super) fn of(story: &Story, run: &Run, calls: &[Call]) -> Recording {
        let seen = run.pod.seen();
        let mut versions = seen.iter().map(|(_, event)| &event["object"]);
        let mut pod = versions.clone().next().expect("the pod").clone();
        if let Some(bound) = versions.find(|pod| pod["spec"]["nodeName"].is_string()) {
            pod = bound.clone();
        }
        let (mut timeline, names) = of_calls(&pod["metadata"]["uid"], calls);
        timeline.extend(run.steps.iter().map(|(at, step)| (*at, json!({"step": step}))));
        for (at, event) in &seen {
            timeline.push((*at, json!({"status": event["object"]["status"]})));
            if event["type"] == "DELETED" {
                timeline.push((*at, json!({"gone": true})));
            }
        }
        for (at, event) in run.events.seen() {
            let event = &event["object"];
            // By chance a probe meets a container that is being stopped.
            let is_chance = text(&event["message"]).contains("probe errored");
            if event["source"]["component"] == "kubelet" && !is_chance {
                let (kind, path) = (&event["type"], &event["involvedObject"]["fieldPath"]);
                let event = json!({"type": kind, "reason": event["reason"], "fieldPath": path, "message": event["message"]});
                timeline.push((at, json!({"event": event})));
            }
        }
        timeline.sort_by_key(|(at, _)| *at);

        let mut entries = Vec::new();
        let (mut last_status, mut known) = (Value::Null, BTreeSet::new());
        for (at, entry) in timeline {
            let mut entry = normalise(&entry, &names);
            let is_new = match entry.get("status") {
                Some(status) => std::mem::replace(&mut last_status, status.clone()) != *status,
                None => entry.get("step").is_some() || known.insert(entry.to_string()),
            };
            if is_new {
                entry["at"] = (at.saturating_duration_since(run.began).as_millis() as u64).into();
                entries.push(entry);
            }
        }
        remove(&mut pod, &["status"]);
        remove(&mut pod["metadata"], &["managedFields", "resourceVersion"]);
        let head = json!({"pod": normalise(&pod, &names), "objects": story.objects, "machine": machine()});
        Recording { head, entries, alternatives: BTreeMap::new() }
    }
}

impl fmt::Display for Recording {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in [&self.head].into_iter().chain(&self.entries) {
            writeln!(out, "{line}")?;
        }
        writeln!(out, "{}", json!({"alternatives": self.alternatives}))
    }
}

/// The entries for the calls that concern one pod, and the names of its sandboxes and containers by their IDs.
fn of_calls(uid: &Value, calls: &[Call]) -> (Vec<(Instant, Value)>, BTreeMap<String, String>) {
    let (mut timeline, mut names) = (Vec::new(), BTreeMap::new());
    let mut sandbox_config = Value::Null;
    for Call { began, ended, method, request, response, error } in calls {
        let id =
            |message: &Value| text(message.get("containerId").unwrap_or(&message["podSandboxId"])).to_owned();
        let metadata = &request["config"]["metadata"];
        let attempt = metadata["attempt"].as_u64().unwrap_or(0);
        let is_in_pod = request["sandboxConfig"]["metadata"]["uid"] == *uid;
        let of = match method.as_str() {
            "RunPodSandbox" if metadata["uid"] == *uid => format!("sandbox-{attempt}"),
            "CreateContainer" if is_in_pod => format!("{}-{attempt}", text(&metadata["name"])),
            "PullImage" if is_in_pod => text(&request["image"]["image"]).to_owned(),
            _ => match names.get(&id(request)) {
                Some(name) => String::clone(name),
                None => continue,
            },
        };
        if !id(response).is_empty() {
            names.insert(id(response), of.clone());
        }
        if method == "ContainerStatus" {
            let status = &response["status"];
            if status["state"] == "CONTAINER_EXITED" {
                let code = status["exitCode"].as_i64().unwrap_or(0);
                let entry = json!({"exited": of, "exitCode": code, "reason": status["reason"], "message": text(&status["message"])});
                timeline.push((ended.unwrap_or(*began), entry));
            }
            continue;
        }
        let mut request = request.clone();
        if method == "RunPodSandbox" {
            sandbox_config = request["config"].clone();
        } else if request.get("sandboxConfig") == Some(&sandbox_config) {
            request["sandboxConfig"] = "same".into();
        }
        if let Some(envs) = request.pointer_mut("/config/envs") {
            *envs = items(envs).iter().map(variable).collect::<Map<_, _>>().into();
        }
        let mut entry = json!({"call": method, "of": of, "request": request});
        if let Some(error) = error {
            entry["error"] = error.as_str().into();
        } else if method == "ExecSync" {
            entry["exitCode"] = response["exitCode"].as_i64().unwrap_or(0).into();
        }
        timeline.push((*began, entry));
    }
    (timeline, names)
}

fn variable(pair: &Value) -> (String, Value) {
    let bytes = BASE64_STANDARD.decode(text(&pair["value"])).expect("bytes in base64");
    (text(&pair["key"]).to_owned(), String::from_utf8_lossy(&bytes).into())
}

fn normalise(value: &Value, names: &BTreeMap<String, String>) -> Value {
    let mut text = value.to_string();
    for (id, name) in names {
        text = text.replace(id, name);
    }
    for (pattern, by) in REPLACEMENTS.iter() {
        text = pattern.replace_all(&text, by).into_owned();
    }
    serde_json::from_str(&text).expect("still JSON")
}

fn remove(object: &mut Value, keys: &[&str]) {
    object.as_object_mut().expect("an object").retain(|key, _| !keys.contains(&key.as_str()));
}

/// The properties of this machine that show in an agent's requests.
fn machine() -> Value {
    let names = |folder: &str| -> BTreeSet<String> {
        fs::read_dir(folder)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.file_name().to_string_lossy().into())
            .collect()
    };
    let exists = |path: &str| Path::new(path).exists();
    json!({
        "cgroupV2": exists("/sys/fs/cgroup/cgroup.controllers"),
        "swapController": exists("/sys/fs/cgroup/memory/memory.memsw.limit_in_bytes"),
        "hugePages": names("/sys/kernel/mm/hugepages"),
        "thermalThrottle": exists("/sys/devices/system/cpu/cpu0/thermal_throttle"),
        "containerd": crate::harness::sh("containerd --version").split(' ').nth(2),
    })
}
