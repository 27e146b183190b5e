//! Generates the API status of a pod.
//!
//! # Invariants
//! - The order of conditions and containers, and each reason and message, are the kubelet's.
//! - `lastTransitionTime` changes only with a condition's status.
//! - Conditions and fields of other writers are preserved.
//! - A terminal phase is final.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kubelet_pods.go` (`generateAPIPodStatus`, `getPhase`), `pkg/kubelet/status`.

use std::borrow::Cow;
use std::net::IpAddr;
use std::ops::Range;

use keelson_client::Timestamp;
use keelson_schema::go::quoted;
use keelson_schema::json as tree;
use keelson_schema::resource::{ResourceList, pod_resources};
use serde_json::{Map, Value, json};

use super::container::{Container, Exit, Image, STATUS_UNKNOWN, State};
use super::manifest::{ContainerSpec, Manifest, VolumeMount};
use super::pod::{Pod, Sandbox, Stage};

/// Conditions that an agent writes. It keeps all others.
const OWN_CONDITIONS: [&str; 8] = [
    "PodReadyToStartContainers",
    "Initialized",
    "Ready",
    "ContainersReady",
    "PodScheduled",
    "PodResizeInProgress",
    "PodResizePending",
    "AllContainersRestarting",
];
/// The reason by which the condition `DisruptionTarget` is the agent's.
const DISRUPTION_REASON: &str = "TerminationByKubelet";
/// Fields of a status that are not the agent's.
const OTHERS_FIELDS: [&str; 3] =
    ["resourceClaimStatuses", "extendedResourceClaimStatus", "nodeAllocatableResourceClaimStatuses"];

/// A container's state as the API reports it.
enum ApiState<'a> {
    /// It does not run; with the end of its last run, if there was one.
    Waiting(Cow<'a, str>, &'a str, Option<&'a Exit>),
    Running,
    Terminated(Cow<'a, Exit>),
}

impl ApiState<'_> {
    /// The last exit of a container that does not run, if it has run.
    fn exit(&self) -> Option<&Exit> {
        match self {
            ApiState::Waiting(_, _, last) => *last,
            ApiState::Running => None,
            ApiState::Terminated(exit) => Some(exit),
        }
    }

    fn code(&self) -> Option<i32> {
        self.exit().map(|exit| exit.code)
    }
}

struct StatusBuilder<'a> {
    machine: &'a Pod,
    pod: &'a Manifest,
    old: &'a Value,
    now: Timestamp,
    api_state: Vec<ApiState<'a>>,
}

impl Pod {
    /// The status of the pod: `object` is all of it as the API has it, `host_ips` are the addresses of its node.
    pub fn status(&self, object: &Value, pod: &Manifest, host_ips: &[IpAddr], now: Timestamp) -> Value {
        self.status_after(&object["status"], object, pod, host_ips, now)
    }

    /// The same after the status `old`, which the API need not have yet.
    pub fn status_after(
        &self,
        old: &Value,
        object: &Value,
        pod: &Manifest,
        host_ips: &[IpAddr],
        now: Timestamp,
    ) -> Value {
        if let Stage::Rejected(rejection) = &self.stage {
            let mut status = json!({
                "phase": "Failed",
                "reason": rejection.reason,
                "message": format!("Pod was rejected: {}", rejection.message),
                "startTime": self.started_at,
            });
            let conditions = others_conditions(old);
            if !conditions.is_empty() {
                status["conditions"] = conditions.into();
            }
            return complete(status, pod, old);
        }
        let mut view = StatusBuilder { machine: self, pod, old, now, api_state: Vec::new() };
        view.api_state = (0..self.containers.len()).map(|at| view.api_state(at)).collect();
        let outcome = view.phase();
        let phase = view.reported(outcome);
        if let Stage::Terminated { .. } = self.stage {
            view.end_all();
        }
        let mut status = json!({
            "phase": phase,
            "conditions": view.conditions(outcome),
            "startTime": old.get("startTime").cloned().unwrap_or_else(|| json!(self.started_at)),
        });
        let reason = match &self.stage {
            Stage::Terminated { failure: Some(failure) } => {
                Some((json!(failure.reason), json!(failure.message)))
            }
            _ if old["phase"] == phase => Some((old["reason"].clone(), old["message"].clone())),
            _ => None,
        };
        if let Some((reason, message)) = reason {
            (status["reason"], status["message"]) = (reason, message);
        }
        let host_ips: Vec<String> = host_ips.iter().map(IpAddr::to_string).collect();
        let pod_ips = match pod.spec.host_network {
            true => host_ips.clone(),
            false => self.addresses.iter().map(IpAddr::to_string).collect(),
        };
        for (one, all, ips) in [("hostIP", "hostIPs", host_ips), ("podIP", "podIPs", pod_ips)] {
            if let Some(first) = ips.first() {
                status[one] = first.as_str().into();
                status[all] = ips.iter().map(|ip| json!({ "ip": ip })).collect();
            }
        }
        let init = pod.init_len();
        let by_name = |places: Range<usize>| -> Value {
            let mut containers: Vec<Value> = places.map(|at| view.container_status(at)).collect();
            containers.sort_by(|a, b| a["name"].as_str().cmp(&b["name"].as_str()));
            containers.into()
        };
        status["containerStatuses"] = by_name(pod.main());
        if pod.main().end < self.containers.len() {
            status["ephemeralContainerStatuses"] = by_name(pod.main().end..self.containers.len());
        }
        if init > 0 {
            status["initContainerStatuses"] = (0..init).map(|at| view.container_status(at)).collect();
        }
        resources(object, phase == "Running", &mut status);
        complete(status, pod, old)
    }
}

/// Adds the fields that every status has.
fn complete(mut status: Value, pod: &Manifest, old: &Value) -> Value {
    for field in OTHERS_FIELDS.into_iter().chain(["qosClass"]) {
        status[field] = old[field].clone();
    }
    status["observedGeneration"] = pod.metadata.generation.into();
    if let Some(fields) = status.as_object_mut() {
        fields.retain(|_, value| !value.is_null() && *value != 0 && *value != "");
    }
    status
}

fn is_own(condition: &Value) -> bool {
    condition["type"].as_str().is_some_and(|kind| OWN_CONDITIONS.contains(&kind))
        || condition["reason"] == DISRUPTION_REASON
}

fn others_conditions(old: &Value) -> Vec<Value> {
    let conditions = old["conditions"].as_array().into_iter().flatten();
    conditions.filter(|condition| !is_own(condition)).cloned().collect()
}

/// The conditions of other writers, then the agent's. Both may write `DisruptionTarget`.
fn joined(mut others: Vec<Value>, own: Vec<Value>) -> Vec<Value> {
    others.retain(|other| own.iter().all(|held| held["type"] != other["type"]));
    others.extend(own);
    others
}

/// A status of the node with the parts of other writers as the API has them now. Source: `mergePodStatus`.
pub fn merged(own: &Value, api: &Value) -> Value {
    let mut status = own.clone();
    let conditions = own["conditions"].as_array().into_iter().flatten().filter(|held| is_own(held));
    let conditions = joined(others_conditions(api), conditions.cloned().collect());
    status["conditions"] = if conditions.is_empty() { Value::Null } else { conditions.into() };
    let outcome = ["phase", "reason", "message"].into_iter().filter(|_| is_final(api));
    for field in OTHERS_FIELDS.into_iter().chain(outcome) {
        status[field] = api[field].clone();
    }
    if let Some(fields) = status.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    status
}

/// Whether a status has a terminal phase.
pub fn is_final(status: &Value) -> bool {
    matches!(status["phase"].as_str(), Some("Succeeded" | "Failed"))
}

/// Sets the pod-level resources of the status.
fn resources(object: &Value, is_running: bool, status: &mut Value) {
    let spec = json!({ "spec": object["spec"] }).to_string();
    let Ok(pod) = tree::decode_any(&spec.into()) else { return };
    let Some(pod) = pod.as_object() else { return };
    let list = |amounts: &ResourceList| -> Map<String, Value> {
        amounts.iter().map(|(name, amount)| (name.to_owned(), amount.text().as_str().into())).collect()
    };
    let (requests, mut limits) = (pod_resources::requests(pod), pod_resources::limits(pod));
    let mut given = requests.clone();
    if is_running {
        // As the pod's cgroup would report: no limit if one container has none.
        let containers = object["spec"]["containers"].as_array();
        let is_limited = |name: &str| {
            let mut containers = containers.into_iter().flatten();
            containers.all(|container| !container["resources"]["limits"][name].is_null())
        };
        given.retain(|name| matches!(name, "cpu" | "memory"));
        limits.retain(|name| matches!(name, "cpu" | "memory") && is_limited(name));
    }
    let mut resources = Map::new();
    for (name, amounts) in [("requests", &given), ("limits", &limits)] {
        if !amounts.is_empty() {
            resources.insert(name.to_owned(), list(amounts).into());
        }
    }
    status["resources"] = resources.into();
    if !requests.is_empty() {
        status["allocatedResources"] = list(&requests).into();
    }
}

impl<'a> StatusBuilder<'a> {
    fn container(&self, at: usize) -> &'a Container {
        &self.machine.containers[at]
    }

    fn spec(&self, at: usize) -> &'a ContainerSpec {
        self.pod.container(at).expect("there is a state for each container of the pod")
    }

    fn is_init(&self, at: usize) -> bool {
        at < self.pod.init_len() && !self.pod.is_sidecar(at)
    }

    fn api_state(&self, at: usize) -> ApiState<'a> {
        let held = self.container(at);
        let waiting = || match &held.waiting {
            Some(waiting) => (Cow::from(waiting.reason), waiting.message.as_str()),
            None if self.pod.init_len() > 0 => ("PodInitializing".into(), ""),
            None => ("ContainerCreating".into(), ""),
        };
        match &held.state {
            State::Created => {
                let (reason, message) = waiting();
                ApiState::Waiting(reason, message, None)
            }
            State::Running(_) => ApiState::Running,
            State::Exited(exit) => {
                let restarts = self.pod.restarts(at, exit.outcome(self.pod, at)) && !self.pod.is_deleting();
                if held.waiting.is_some() && restarts || exit.is_lost && at < self.pod.main().end {
                    let (reason, message) = waiting();
                    return ApiState::Waiting(reason, message, Some(exit));
                }
                ApiState::Terminated(Cow::Borrowed(exit))
            }
        }
    }

    /// Marks containers that should have run and did not as `ContainerStatusUnknown`.
    fn end_all(&mut self) {
        let (init, main) = (self.pod.init_len(), self.pod.main());
        let has_begun = |seen: &ApiState<'_>| !matches!(seen, ApiState::Waiting(_, _, None));
        let is_initialized = init == 0
            || self.api_state[main].iter().any(has_begun)
            || matches!(&self.api_state[init - 1], ApiState::Terminated(exit) if exit.outcome(self.pod, init - 1) == 0);
        let begun = self.api_state[..init].iter().rposition(has_begun).unwrap_or(0);
        for (at, seen) in self.api_state.iter_mut().enumerate() {
            let is_lost = if at < init { at <= begun } else { is_initialized };
            if is_lost && let ApiState::Waiting(..) = seen {
                *seen = ApiState::Terminated(Cow::Owned(Exit {
                    code: 137,
                    reason: STATUS_UNKNOWN.into(),
                    message: "The container could not be located when the pod was terminated".into(),
                    ..Exit::default()
                }));
            }
        }
    }

    /// The phase by the states of the containers.
    fn phase(&self) -> &'static str {
        let ended = match self.machine.stage {
            Stage::Terminating { failure: Some(_), .. } | Stage::Terminated { failure: Some(_) } => {
                return "Failed";
            }
            Stage::Terminated { failure: None } => true,
            _ => false,
        };
        let init = self.pod.init_len();
        let fails = |at: &usize| {
            let code =
                self.api_state[*at].exit().map(|exit| exit.outcome(self.pod, *at)).filter(|code| *code != 0);
            code.is_some_and(|code| !self.pod.restarts(*at, code))
        };
        let has_failed = (0..init).any(|at| self.is_init(at) && fails(&at));
        let main = &self.api_state[self.pod.main()];
        let has_begun = main.iter().any(|seen| !matches!(seen, ApiState::Waiting(_, _, None)));
        let is_pending = |at: usize| match &self.api_state[at] {
            ApiState::Running if self.is_init(at) => true,
            ApiState::Running => {
                !has_begun && !self.container(at).running().is_some_and(|running| running.is_started)
            }
            ApiState::Waiting(_, _, None) => true,
            ApiState::Waiting(..) | ApiState::Terminated(_) => false,
        };
        let is_waiting = main.iter().any(|seen| matches!(seen, ApiState::Waiting(_, _, None)));
        let runs = self.api_state[..self.pod.main().end].iter().any(|seen| matches!(seen, ApiState::Running));
        let codes = || main.iter().filter_map(ApiState::code);
        let is_over = |(at, seen): (usize, &ApiState<'_>)| {
            seen.code().is_some_and(|code| !self.pod.restarts(init + at, code))
        };
        if has_failed {
            "Failed"
        } else if (0..init).any(is_pending) || is_waiting {
            "Pending"
        } else if runs || !ended && !main.iter().enumerate().all(is_over) {
            "Running"
        } else if codes().all(|code| code == 0) {
            "Succeeded"
        } else {
            "Failed"
        }
    }

    /// The phase to report. A terminal one waits until nothing of the pod runs and its addresses are free; the conditions do not.
    fn reported(&self, phase: &'static str) -> &'static str {
        match phase {
            "Succeeded" | "Failed" if !self.machine.is_terminated() => {
                if self.old["phase"] == "Running" {
                    "Running"
                } else {
                    "Pending"
                }
            }
            "Pending" | "Running" if self.machine.is_terminated() => "Failed",
            _ => phase,
        }
    }

    fn conditions(&self, phase: &str) -> Vec<Value> {
        let others = others_conditions(self.old);
        let final_reason = match phase {
            "Succeeded" => Some("PodCompleted"),
            "Failed" => Some("PodFailed"),
            _ => None,
        };
        let no_sandbox = match &self.machine.sandbox {
            Sandbox::Running => None,
            Sandbox::Absent | Sandbox::Waiting(_) | Sandbox::Starting
                if self.machine.addresses.is_empty() =>
            {
                Some(("PodSandboxNotReady", "no pod sandbox exists".to_owned()))
            }
            _ => Some(("PodSandboxNotReady", "pod sandbox is not ready".to_owned())),
        };
        let init = self.pod.init_len();
        let names = |is_meant: &dyn Fn(usize) -> bool| {
            let names: Vec<&str> = (0..self.pod.main().end)
                .filter(|at| is_meant(*at))
                .map(|at| self.spec(at).name.as_str())
                .collect();
            (!names.is_empty()).then(|| names.join(" "))
        };
        let incomplete = names(&|at| at < init && !self.is_complete(at));
        let has_begun =
            self.api_state[self.pod.main()].iter().any(|seen| !matches!(seen, ApiState::Waiting(_, _, None)));
        let uninitialized = incomplete.filter(|_| phase != "Succeeded" && !has_begun).map(|names| {
            ("ContainersNotInitialized", format!("containers with incomplete status: [{names}]"))
        });
        let unready = match final_reason {
            Some(reason) => Some((reason, String::new())),
            None => names(&|at| !self.is_init(at) && !self.is_ready(at))
                .map(|names| ("ContainersNotReady", format!("containers with unready status: [{names}]"))),
        };
        let gated = unready.clone().or_else(|| self.closed_gates(&others));
        let initialized = match uninitialized {
            None if phase == "Succeeded" => ("True", "PodCompleted", String::new()),
            None => ("True", "", String::new()),
            Some((reason, message)) => ("False", reason, message),
        };
        let is_so = |failure: Option<(&'static str, String)>| match failure {
            None => ("True", "", String::new()),
            Some((reason, message)) => ("False", reason, message),
        };
        let own = [
            ("PodReadyToStartContainers", is_so(no_sandbox)),
            ("Initialized", initialized),
            ("Ready", is_so(gated)),
            ("ContainersReady", is_so(unready)),
            ("PodScheduled", is_so(None)),
        ];
        let own = own.map(|(kind, (status, reason, message))| self.condition(kind, status, reason, &message));
        let resize = (self.pod.is_resize_refused && final_reason.is_none()).then(|| {
            let message =
                "This node does not resize pods in place; create the pod again with the new resources";
            self.condition("PodResizePending", "True", "Infeasible", message)
        });
        let disruption = match &self.machine.stage {
            Stage::Terminated { failure: Some(failure) } if failure.is_disruption => {
                Some(self.condition("DisruptionTarget", "True", DISRUPTION_REASON, &failure.message))
            }
            _ => None,
        };
        joined(others, disruption.into_iter().chain(resize).chain(own).collect())
    }

    fn condition(&self, kind: &str, status: &str, reason: &str, message: &str) -> Value {
        let old = self.old["conditions"].as_array().into_iter().flatten();
        let same = old.into_iter().find(|old| old["type"] == kind && old["status"] == status);
        let mut condition = json!({
            "type": kind,
            "status": status,
            "lastProbeTime": null,
            "lastTransitionTime": same.map_or_else(|| json!(self.now), |old| old["lastTransitionTime"].clone()),
        });
        if self.pod.metadata.generation != 0 {
            condition["observedGeneration"] = self.pod.metadata.generation.into();
        }
        for (name, text) in [("reason", reason), ("message", message)] {
            if !text.is_empty() {
                condition[name] = text.into();
            }
        }
        condition
    }

    /// Reason and message, if some readiness gates are not met.
    fn closed_gates(&self, others: &[Value]) -> Option<(&'static str, String)> {
        let failure = |kind: &str| match others.iter().find(|condition| condition["type"] == kind) {
            None => Some(format!(
                "corresponding condition of pod readiness gate {} does not exist.",
                quoted(kind)
            )),
            Some(held) if held["status"] == "True" => None,
            Some(held) => Some(format!(
                "the status of pod readiness gate {} is not \"True\", but {}",
                quoted(kind),
                held["status"].as_str().unwrap_or_default()
            )),
        };
        let gates = self.pod.spec.readiness_gates.iter();
        let failures: Vec<String> = gates.filter_map(|gate| failure(&gate.condition_type)).collect();
        (!failures.is_empty()).then(|| ("ReadinessGatesNotReady", failures.join(", ")))
    }

    /// Whether an init container has succeeded, or a sidecar has started.
    fn is_complete(&self, at: usize) -> bool {
        if self.is_init(at) { self.is_ready(at) } else { self.is_started(at) }
    }

    fn is_started(&self, at: usize) -> bool {
        self.container(at).running().is_some_and(|running| running.is_started)
    }

    fn is_ready(&self, at: usize) -> bool {
        match &self.api_state[at] {
            ApiState::Terminated(exit) => self.is_init(at) && exit.outcome(self.pod, at) == 0,
            ApiState::Waiting(..) => false,
            ApiState::Running => {
                !self.is_init(at) && self.container(at).running().is_some_and(|running| running.is_ready)
            }
        }
    }

    fn container_status(&self, at: usize) -> Value {
        let (held, spec) = (self.container(at), self.spec(at));
        let no_image = Image { name: spec.image.as_str().into(), id: Box::default() };
        let (id, image, user) = match &held.state {
            State::Created => (None, &no_image, None),
            State::Exited(exit) if exit.is_lost => (None, &no_image, None),
            State::Running(running) => (Some(running.id), &*running.image, running.user.as_deref()),
            State::Exited(exit) => (exit.id, &*exit.image, exit.user.as_deref()),
        };
        let last = held.last.as_deref().map(terminated);
        let (state, last) = match &self.api_state[at] {
            ApiState::Running => {
                let started_at = held.running().map(|running| running.started_at);
                (json!({ "running": { "startedAt": started_at } }), last)
            }
            ApiState::Terminated(exit) => (terminated(exit), last),
            ApiState::Waiting(reason, message, exit) => {
                let mut waiting = json!({ "reason": reason });
                if !message.is_empty() {
                    waiting["message"] = (*message).into();
                }
                (json!({ "waiting": waiting }), exit.map(terminated))
            }
        };
        let mut status = json!({
            "name": spec.name,
            "image": image.name,
            "imageID": image.id,
            "state": state,
            "lastState": last.unwrap_or_else(|| json!({})),
            "restartCount": held.restart_count,
            "ready": false,
        });
        // Ephemeral containers have no probes.
        if at < self.pod.main().end {
            (status["ready"], status["started"]) = (self.is_ready(at).into(), self.is_started(at).into());
        }
        if let Some(id) = id {
            status["containerID"] = id.to_string().into();
            let resources = Some(&spec.resources).filter(|resources| resources.is_object());
            status["resources"] = resources.cloned().unwrap_or_else(|| json!({}));
            if spec.resources["requests"].is_object() {
                status["allocatedResources"] = spec.resources["requests"].clone();
            }
        }
        if let Some(user) = user {
            status["user"] = json!({ "linux": user });
        }
        if !spec.volume_mounts.is_empty() {
            status["volumeMounts"] =
                spec.volume_mounts.iter().map(|mount| mount_status(mount, self.pod)).collect();
        }
        status
    }
}

fn terminated(exit: &Exit) -> Value {
    let mut state = json!({
        "exitCode": exit.code,
        "startedAt": exit.started_at,
        "finishedAt": exit.finished_at,
    });
    for (name, text) in [("reason", &exit.reason), ("message", &exit.message)] {
        if !text.is_empty() {
            state[name] = (**text).into();
        }
    }
    if let Some(id) = exit.id {
        state["containerID"] = id.to_string().into();
    }
    json!({ "terminated": state })
}

fn mount_status(mount: &VolumeMount, pod: &Manifest) -> Value {
    let mut status = json!({ "name": mount.name, "mountPath": mount.mount_path });
    if mount.read_only {
        let is_recursive = matches!(mount.recursive_read_only.as_deref(), Some("Enabled" | "IfPossible"))
            && !pod.lacks_recursive_read_only;
        status["readOnly"] = true.into();
        status["recursiveReadOnly"] = if is_recursive { "Enabled" } else { "Disabled" }.into();
    }
    status
}
