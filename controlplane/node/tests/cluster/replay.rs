//! Replays the recordings of the real kubelet in virtual time, and compares the histories of status and the Events.
//!
//! # Invariants
//! - [`Player`] takes from a recording only what containerd and the containers did. Each decision is the core's.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::{self, BoxFuture};
use futures::{FutureExt, StreamExt};
use http::{Method, Request, Response};
use keelson_client::{Api, ApiError, Body, Client, Clock, Timestamp, User};
use keelson_node::runtime::{
    Action, ContainerId, DOMAIN, End, FoundPod, Image, NodeImage, PodRef, Pull, PullError, RealRuntime,
    Report, Reports, Run, Runtime, RuntimeStatus, StartError,
};
use keelson_node::{Kubelet, NodeDescription, Options};
use keelson_simulation::{Cluster, object};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::recording::{Histories, Recording, containers, histories, items, normalise, text};
use super::{nodes_at, restricted};

/// The time between two reports of the [`Player`], and between two looks at a pod.
const PAUSE: Duration = Duration::from_millis(50);
const RETRY: Duration = Duration::from_secs(10);

/// An API that keeps each status that a node writes.
struct Observer {
    cluster: Cluster,
    statuses: Mutex<Vec<Value>>,
}

#[async_trait]
impl Api for Observer {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let path = request.uri().path().to_owned();
        let is_status = request.method() == Method::PATCH && path.contains("/pods/");
        let response = self.cluster.api().round_trip(request).await;
        if is_status {
            let mut pod = self.cluster.get(&path).await;
            self.statuses.lock().push(pod["status"].take());
        }
        response
    }
}

/// A runtime that answers as containerd did in a recording.
struct Player {
    recording: Arc<Recording>,
    out: mpsc::UnboundedSender<(Arc<dyn Reports>, Report)>,
    state: Mutex<Played>,
}

#[derive(Default)]
struct Played {
    reports: Option<Arc<dyn Reports>>,
    /// The last run of each container: its index, its id and its name in the recording.
    runs: BTreeMap<String, (usize, ContainerId, String)>,
    count: u8,
    /// The story has created the object that its pod waits for.
    is_complete: bool,
}

impl Player {
    fn send(&self, state: &Played, report: Report) {
        self.out.unbounded_send((state.reports.clone().unwrap(), report)).unwrap();
    }

    fn end(&self, name: &str, run: &str) -> End {
        let exit = self.recording.entries.iter().find(|entry| entry["exited"] == run).unwrap();
        let id = format!("containerd://{run}");
        let mut shown = self.recording.shown(name).map(|container| &container["state"]["terminated"]);
        let message =
            shown.find(|state| state["containerID"] == id).map_or("", |state| text(&state["message"]));
        let code = exit["exitCode"].as_i64().unwrap() as i32;
        End { code, reason: text(&exit["reason"]).into(), message: message.into(), finished_at: None }
    }

    /// The failure of a container that the runtime cannot create.
    fn refusal(&self, at: usize, name: &str) -> Option<Report> {
        self.recording.shown(name).find_map(|container| {
            let waiting = &container["state"]["waiting"];
            let message = text(&waiting["message"]).to_owned();
            let reason = match text(&waiting["reason"]) {
                "ErrImagePull" => PullError::ErrImagePull,
                "ErrImageNeverPull" => PullError::ErrImageNeverPull,
                "InvalidImageName" => PullError::InvalidImageName,
                "CreateContainerConfigError" => {
                    let reason = StartError::CreateContainerConfigError;
                    return Some(Report::StartFailed { at, reason, message, again: RETRY, exited: None });
                }
                _ => return None,
            };
            Some(Report::PullFailed { at, reason, message })
        })
    }

    fn start(&self, state: &mut Played, pod: PodRef<'_>, at: usize, attempt: u32) {
        let (spec, recording) = (pod.manifest.container(at).unwrap(), &self.recording);
        let (name, label) = (&spec.name, format!("{}-{attempt}", spec.name));
        let pulling =
            recording.event("Pulling", name).filter(|event| text(&event["message"]).contains(&spec.image));
        if pulling.is_some() {
            self.send(state, Report::Pulling { at });
        }
        let refusal = self.refusal(at, name).filter(|_| !state.is_complete);
        if !matches!(refusal, Some(Report::PullFailed { .. })) {
            let time = Duration::from_secs(1);
            self.send(
                state,
                Report::Pulled { at, pull: pulling.map(|_| Pull { time, time_with_waiting: time, size: 1 }) },
            );
        }
        if let Some(refusal) = refusal {
            return self.send(state, refusal);
        }
        self.send(state, Report::Created { at });
        state.count += 1;
        let id = ContainerId([state.count; 32]);
        let shown = recording
            .shown(name)
            .find(|shown| shown["containerID"] == format!("containerd://{label}"))
            .unwrap();
        let image =
            Arc::new(Image { name: text(&shown["image"]).into(), id: text(&shown["imageID"]).into() });
        let mut run = Run { id, image, attempt, ..Run::default() };
        let mut calls = recording
            .entries
            .iter()
            .filter(|entry| entry["call"] == "StartContainer" && entry["of"] == label);
        if let Some(error) = calls.find_map(|call| call["error"].as_str()) {
            run.started_at = Some(Timestamp::from_seconds(0));
            let (reason, message) =
                (StartError::RunContainerError, error.split_once(": ").unwrap().1.to_owned());
            let exited = Some(Box::new((run, self.end(name, &label))));
            return self.send(state, Report::StartFailed { at, reason, message, again: RETRY, exited });
        }
        let has_hook = recording.event("FailedPostStartHook", name).is_some();
        self.send(state, Report::Started { at, run, has_hook });
        state.runs.insert(name.clone(), (at, id, label));
    }

    /// Reports the effect of an order to a container, by the entries up to the next step.
    fn tell(&self, name: &str, following: &[Value]) {
        let state = self.state.lock();
        let (at, id, label) = state.runs[name].clone();
        let effects = || following.iter().take_while(|entry| entry.get("step").is_none());
        let last = effects()
            .flat_map(|entry| containers(&entry["status"]))
            .filter(|shown| shown["name"] == name)
            .last();
        let report = if self.recording.event("FailedPostStartHook", name).is_some() {
            Report::PostStartEnded { at, id, failure: Some(String::new()) }
        } else if effects().any(|entry| entry["call"] == "StopContainer" && entry["of"] == label) {
            Report::ProbeFailed { at, id, is_startup: false }
        } else if effects().any(|entry| entry["exited"] == label) {
            Report::Exited { at, id, end: self.end(name, &label) }
        } else if let Some(shown) = last {
            self.send(&state, Report::Probed { at, id, is_startup: true, is_ok: shown["started"] == true });
            Report::Probed { at, id, is_startup: false, is_ok: shown["ready"] == true }
        } else {
            return;
        };
        self.send(&state, report);
    }
}

impl Runtime for Player {
    fn begin(&self, pod: PodRef<'_>, action: Action, reports: &Arc<dyn Reports>) {
        let state = &mut *self.state.lock();
        state.reports = Some(Arc::clone(reports));
        let report = match action {
            Action::RunPodSandbox => {
                match self.recording.event("FailedMount", "pod").filter(|_| !state.is_complete) {
                    Some(event) => Report::SandboxFailed {
                        reason: "FailedMount",
                        message: text(&event["message"]).to_owned(),
                        again: RETRY,
                    },
                    None => Report::SandboxRunning(["10.244.0.2".parse().unwrap()].into()),
                }
            }
            Action::StartContainer { at, attempt } => return self.start(state, pod, at, attempt),
            Action::StopContainer { at, id, .. } => {
                let name = &pod.manifest.container(at).unwrap().name;
                Report::Exited { at, id, end: self.end(name, &state.runs[name].2) }
            }
            Action::CancelStarts => Report::StartsCancelled,
            Action::StopPodSandbox => Report::SandboxStopped,
            _ => return,
        };
        self.send(state, report);
    }
}

impl RealRuntime for Player {
    fn list(&self) -> BoxFuture<'_, Result<Vec<FoundPod>, String>> {
        future::ok(Vec::new()).boxed()
    }

    fn release_pod<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), String>> {
        future::ok(()).boxed()
    }

    fn remove_pod<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), String>> {
        future::ok(()).boxed()
    }

    fn status(&self) -> BoxFuture<'_, Result<RuntimeStatus, String>> {
        future::ok(RuntimeStatus::default()).boxed()
    }

    fn images(&self) -> BoxFuture<'_, Result<Vec<NodeImage>, String>> {
        future::ok(Vec::new()).boxed()
    }
}

/// The words of the step `until` that hold.
fn words(status: &Value, events: &[Value]) -> BTreeSet<String> {
    let mut words = BTreeSet::from([format!("phase={}", text(&status["phase"]))]);
    words.extend(events.iter().map(|event| format!("event={}", text(&event["reason"]))));
    words.extend(
        items(&status["conditions"])
            .iter()
            .map(|held| format!("{}={}", text(&held["type"]), text(&held["status"]))),
    );
    for container in containers(status) {
        let name = text(&container["name"]);
        words.insert(format!("{name}.restarts={}", container["restartCount"]));
        for (state, details) in container["state"].as_object().unwrap() {
            words.insert(
                format!("{name}={state}:{}", text(&details["reason"])).trim_end_matches(':').to_owned(),
            );
        }
    }
    // The runtime's own Event.
    words.insert("event=Unhealthy".to_owned());
    words
}

/// Runs a recording's story with a pod. A `player` follows the steps; without one the pod's annotations do.
async fn run_story(
    observer: &Observer,
    recording: &Recording,
    mut pod: Value,
    player: Option<&Player>,
) -> Histories {
    let (cluster, name) = (&observer.cluster, &recording.name);
    let (all, admin) =
        (format!("/api/v1/namespaces/{name}"), User::new("admin", ["system:masters".to_owned()]));
    let (path, admin) = (format!("{all}/pods/{name}"), Client::new(cluster.api(), admin, "fixture"));
    let create = async |mut object: Value| {
        object["metadata"]
            .as_object_mut()
            .unwrap()
            .retain(|field, _| field != "uid" && field != "creationTimestamp");
        cluster.create(&format!("{all}/{}s", text(&object["kind"]).to_lowercase()), object).await
    };
    let events = async || {
        let mut events = items(&cluster.get(&format!("{all}/events")).await["items"]).to_vec();
        events.iter_mut().for_each(|event| event["fieldPath"] = event["involvedObject"]["fieldPath"].clone());
        events
    };
    cluster.create("/api/v1/namespaces", object("v1", "Namespace", name)).await;
    create(object("v1", "ServiceAccount", "default")).await;
    for object in items(&recording.head["objects"])
        .iter()
        .filter(|object| matches!(text(&object["kind"]), "Secret" | "ConfigMap"))
    {
        create(object.clone()).await;
    }
    pod["spec"]["tolerations"] = json!([{ "operator": "Exists" }]);
    let uid = text(&create(pod).await["metadata"]["uid"]).to_owned();
    for (index, entry) in recording.entries.iter().enumerate() {
        let step = text(&entry["step"]);
        let (verb, rest) = step.split_once(' ').unwrap_or((step, ""));
        let (first, second) = rest.split_once(' ').unwrap_or_default();
        match verb {
            "until" | "delete" => {
                if verb == "delete" {
                    cluster.delete(&path, "Background").await;
                }
                let deadline = cluster.world.uptime() + Duration::from_secs(60);
                while let Some(pod) = admin.find::<Value>(&path).await.unwrap() {
                    let words = words(&pod["status"], &events().await);
                    if verb == "until" && rest.split(' ').all(|word| words.contains(word)) {
                        break;
                    }
                    assert!(cluster.world.uptime() < deadline, "{name} is stuck at `{step}`: {words:?}");
                    cluster.world.sleep(PAUSE * 10).await;
                }
            }
            "tell" => player.iter().for_each(|player| player.tell(first, &recording.entries[index + 1..])),
            "create" => {
                create(serde_json::from_str(rest).unwrap()).await;
                player.iter().for_each(|player| player.state.lock().is_complete = true);
            }
            "patch" => {
                let path = if first == "pod" { path.clone() } else { format!("{path}/{first}") };
                admin.patch(&path, &serde_json::from_str(second).unwrap()).await.unwrap();
            }
            _ => {}
        }
    }
    let mut events = events().await;
    let mut statuses = std::mem::take(&mut *observer.statuses.lock());
    normalise(&mut statuses, &mut events, &uid);
    histories(statuses.iter(), events.iter())
}

/// The histories that `agree` with no run of the kubelet.
fn differences(
    recording: &Recording,
    ours: &Histories,
    agree: impl Fn(&str, &[String], &[String]) -> bool,
) -> Vec<String> {
    let theirs = histories(recording.of("status"), recording.of("event"));
    let keys: BTreeSet<&String> = theirs.keys().chain(ours.keys()).collect();
    let differs = |key: &String| {
        let [theirs, ours] = [&theirs, ours].map(|all| all.get(key).cloned().unwrap_or_default());
        let mut runs = recording.alternatives.get(key).into_iter().flatten().chain([&theirs]);
        // The kubelet goes on to show what it reads from cgroup v1: no limit as a huge one, and nothing after the cgroup's removal.
        let agree = |run: &Vec<String>| {
            if key == "status/resources" {
                run.starts_with(&ours) && run.is_empty() == ours.is_empty()
            } else {
                agree(key, run, &ours)
            }
        };
        (!runs.any(agree))
            .then(|| format!("{} {key}\n  kubelet: {theirs:?}\n  ours:    {ours:?}", recording.name))
    };
    keys.into_iter().filter_map(differs).collect()
}

#[test]
fn the_core_reports_what_the_kubelet_reported() {
    Cluster::run(|cluster| async move {
        let observer = Arc::new(Observer { cluster: restricted(cluster).await, statuses: Mutex::default() });
        let (world, mut found) = (&observer.cluster.world, Vec::new());
        let amounts = [("cpu", "2"), ("memory", "8Gi"), ("ephemeral-storage", "8Gi"), ("pods", "110")];
        let description = NodeDescription {
            name: "node-1".to_owned(),
            addresses: vec!["192.0.2.10".parse().unwrap()],
            allocatable: amounts.map(|(name, amount)| (name.to_owned(), amount.to_owned())).into(),
            ..NodeDescription::default()
        };
        for recording in Recording::all().into_iter().map(Arc::new) {
            let (out, reports) = mpsc::unbounded();
            let player = Arc::new(Player { recording: Arc::clone(&recording), out, state: Mutex::default() });
            let kubelet = Kubelet::new(observer.clone(), world.clone(), description.clone(), player.clone());
            let deliver = reports.for_each(async |(to, report): (Arc<dyn Reports>, Report)| {
                world.sleep(PAUSE).await;
                to.send(Duration::ZERO, report);
            });
            tokio::select! {
                biased;
                _ = future::join(kubelet.run(), deliver) => unreachable!("the node runs for ever"),
                ours = run_story(&observer, &recording, recording.head["pod"].clone(), Some(&player)) => {
                    found.extend(differences(&recording, &ours, |_, theirs, ours| theirs == ours));
                }
            }
        }
        assert!(found.is_empty(), "{}", found.join("\n"));
    });
}

/// The stories that simulated containers cannot act: they have no files, hooks, failing probes, users or kernel, know one kind of
/// pull error, and end each run alike. A simulated node also shows the exit of a container whose image has changed.
const NOT_SIMULATED: [&str; 15] = [
    "crash-loop",
    "image-changes",
    "images-refused",
    "init-restarts",
    "liveness",
    "on-failure",
    "out-of-memory",
    "post-start-fails",
    "readiness",
    "root-refused",
    "sidecars-of-a-job",
    "start-error",
    "startup",
    "sysctl-forbidden",
    "termination-messages",
];

/// The recording's pod, with annotations that make its simulated containers end as the real ones did.
fn annotated(recording: &Recording) -> Value {
    let mut pod = recording.head["pod"].clone();
    pod["spec"]["nodeName"] = "simulated-1".into();
    let mut annotate = |name: &str, key: &str, value: String| {
        pod["metadata"]["annotations"][format!("{name}.{DOMAIN}/{key}")] = value.into();
    };
    for exit in recording.entries.iter().filter(|entry| entry["exited"].is_string()) {
        let name = text(&exit["exited"]).rsplit_once('-').unwrap().0;
        let is_stopped = recording
            .entries
            .iter()
            .any(|entry| entry["call"] == "StopContainer" && entry["of"] == exit["exited"]);
        if !is_stopped {
            annotate(name, "run-duration", "5s".to_owned());
            annotate(name, "exit-code", exit["exitCode"].to_string());
        } else if exit["exitCode"] == 137 {
            annotate(name, "stop-duration", "1h".to_owned());
        }
    }
    for container in recording.of("status").flat_map(containers) {
        let (name, waiting) = (text(&container["name"]), &container["state"]["waiting"]);
        annotate(name, "start-duration", "1s".to_owned());
        if waiting["reason"] == "ErrImagePull" {
            annotate(name, "pull-error", text(&waiting["message"]).to_owned());
        }
    }
    pod
}

#[test]
fn the_simulated_runtime_replays_the_kubelets_recordings() {
    Cluster::run(|cluster| async move {
        let observer = Arc::new(Observer { cluster: restricted(cluster).await, statuses: Mutex::default() });
        let nodes = nodes_at(&observer.cluster, observer.clone(), Options::default());
        let running = tokio::spawn(async move { nodes.run().await });
        let mut found = Vec::new();
        // Simulated steps take no time, so a node may skip a state, though not the first or the last. It pulls each image once.
        let agree = |key: &str, theirs: &[String], ours: &[String]| {
            let mut rest = theirs.iter();
            let has_ends = (theirs.first(), theirs.last()) == (ours.first(), ours.last());
            match key.strip_prefix("event/") {
                Some(reason) => reason.starts_with("Pull") || theirs == ours,
                None => has_ends && ours.iter().all(|state| rest.any(|it| it == state)),
            }
        };
        for recording in
            Recording::all().iter().filter(|recording| !NOT_SIMULATED.contains(&&*recording.name))
        {
            let ours = run_story(&observer, recording, annotated(recording), None).await;
            found.extend(differences(recording, &ours, agree));
        }
        running.abort();
        assert!(found.is_empty(), "{}", found.join("\n"));
    });
}
