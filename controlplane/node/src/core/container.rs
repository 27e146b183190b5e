//! The state of a container.
//!
//! # Invariants
//! - A restart keeps the last termination and the restart count.
//! - The container's status in the API is enough to restore it ([`Container::restore`]).
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/container/runtime.go`.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use keelson_client::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::backoff::Backoff;
use super::manifest::{ContainerSpec, Manifest};
use crate::runtime::{End, Run};

/// An image as a runtime knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Image {
    /// With registry and tag.
    pub name: Box<str>,
    /// With the digest of its content.
    pub id: Box<str>,
}

impl Image {
    /// The name of an image with registry and tag, or digest, as containerd has it. Source: github.com/distribution/reference
    /// (`ParseDockerRef`).
    pub fn full_name(written: &str) -> String {
        let (named, digest) =
            written.split_once('@').map_or((written, None), |(name, digest)| (name, Some(digest)));
        let named = match named.split_once('/') {
            Some((host, _)) if host.contains(['.', ':']) || host == "localhost" => named.to_owned(),
            Some(_) => format!("docker.io/{named}"),
            None => format!("docker.io/library/{named}"),
        };
        let repository = repository(&named);
        match digest {
            Some(digest) => format!("{repository}@{digest}"),
            None if repository.len() < named.len() => named,
            None => format!("{named}:latest"),
        }
    }
}

/// A digest of an image as a spec names it. The runtime's name for an image may be any of its tags, so it cannot show a change.
pub(super) fn image_key(written: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    Image::full_name(written).hash(&mut hasher);
    hasher.finish()
}

/// The identity of a container's first process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerUser {
    pub uid: i64,
    pub gid: i64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub supplemental_groups: Vec<i64>,
}

/// The name of an image without its tag.
fn repository(named: &str) -> &str {
    let tag = named.rfind(':').filter(|colon| !named[*colon..].contains('/'));
    &named[..tag.unwrap_or(named.len())]
}

/// The id of one run of a container. As a text it is containerd's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ContainerId(pub [u8; 32]);

impl ContainerId {
    /// Reads `containerd://` and 64 hexadecimal digits.
    pub fn parse(text: &str) -> Option<ContainerId> {
        ContainerId::from_hex(text.strip_prefix("containerd://")?)
    }

    /// Reads an id of CRI: 64 hexadecimal digits.
    pub fn from_hex(digits: &str) -> Option<ContainerId> {
        if digits.len() != 64 {
            return None;
        }
        let mut id = [0; 32];
        for (at, byte) in id.iter_mut().enumerate() {
            *byte = u8::from_str_radix(digits.get(2 * at..2 * at + 2)?, 16).ok()?;
        }
        Some(ContainerId(id))
    }

    /// The id in CRI.
    pub fn hex(&self) -> String {
        self.0.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

impl fmt::Display for ContainerId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("containerd://")?;
        self.0.iter().try_for_each(|byte| write!(out, "{byte:02x}"))
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Container {
    pub(super) state: State,
    /// The previous termination.
    pub(super) last: Option<Box<Exit>>,
    /// Why it does not run, if that is not to be seen from its state.
    pub(super) waiting: Option<Box<Waiting>>,
    pub(super) restart_count: u32,
    /// The runtime has been asked to start it.
    pub(super) is_starting: bool,
    /// A run whose postStart hook has not succeeded yet. The status does not show it, and `is_starting` holds.
    pub(super) hooked: Option<Box<(Running, u32)>>,
    /// The waiting state after the exit of a run whose postStart hook has failed.
    pub(super) hook_failure: Option<Box<Waiting>>,
    /// The node stopped it in order to start it again, whatever its exit code.
    pub(super) is_replaced: bool,
    /// It was stopped for a failed probe, and no restart has been tried since.
    pub(super) is_unhealthy: bool,
    /// Its last run was in an earlier sandbox.
    pub(super) is_stale: bool,
    /// The [`image_key`] of its last run.
    pub(super) image_key: u64,
    /// The same for the start that is under way.
    pub(super) next_image_key: u64,
    pub(super) crashes: Backoff,
    pub(super) pulls: Backoff,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) enum State {
    /// It has never run.
    #[default]
    Created,
    Running(Running),
    Exited(Box<Exit>),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Running {
    pub(super) id: ContainerId,
    pub(super) image: Arc<Image>,
    pub(super) started_at: Timestamp,
    /// Its startup probe has succeeded, or it has none.
    pub(super) is_started: bool,
    /// The same for its readiness probe.
    pub(super) is_ready: bool,
    pub(super) is_stopping: bool,
    /// The cause for stopping it while its pod is active.
    pub(super) fault: Option<Fault>,
    pub(super) user: Option<Arc<ContainerUser>>,
}

/// A cause for stopping a container of an active pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// Its image has changed.
    Definition,
    StartupProbe,
    LivenessProbe,
    /// Its sandbox is dead.
    Sandbox,
}

impl Running {
    /// A run that no probe has seen yet.
    pub(super) fn new(run: Run, spec: &ContainerSpec, now: Timestamp) -> Running {
        let is_started = spec.startup_probe.is_none();
        Running {
            id: run.id,
            image: run.image,
            started_at: run.started_at.unwrap_or(now),
            is_started,
            is_ready: is_started && spec.readiness_probe.is_none(),
            is_stopping: false,
            fault: None,
            user: run.user,
        }
    }

    /// The exit of this run, noticed at `now`.
    pub(super) fn exit(self, end: End, now: Timestamp) -> Exit {
        Exit {
            id: Some(self.id),
            image: self.image,
            code: end.code,
            reason: end.reason,
            message: end.message,
            started_at: Some(self.started_at),
            finished_at: end.finished_at.or(Some(now)),
            noticed_at: Some(now),
            is_lost: false,
            user: self.user,
        }
    }

    /// The exit of this run, if the runtime has lost it.
    pub(super) fn lost(self, now: Timestamp) -> Exit {
        Exit {
            image: self.image,
            code: 137,
            reason: STATUS_UNKNOWN.into(),
            message: "The container could not be located when the pod was deleted.  The container used to be Running".into(),
            noticed_at: Some(now),
            is_lost: true,
            ..Exit::default()
        }
    }
}

/// The reason of an exit that nobody saw.
pub(super) const STATUS_UNKNOWN: &str = "ContainerStatusUnknown";

/// How a run of a container ended.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Exit {
    /// Which run; none if no runtime knows it.
    pub id: Option<ContainerId>,
    pub image: Arc<Image>,
    /// 0 for success.
    pub code: i32,
    /// `Completed`, `Error`, ...
    pub reason: Box<str>,
    pub message: Box<str>,
    pub started_at: Option<Timestamp>,
    pub finished_at: Option<Timestamp>,
    /// The start of its backoff, by the clock of the syncs; `finished_at` is the runtime's.
    pub noticed_at: Option<Timestamp>,
    /// The runtime lost the container while it ran.
    pub is_lost: bool,
    pub user: Option<Arc<ContainerUser>>,
}

impl Exit {
    /// The exit code that decisions go by. With cgroup v1 the kernel may kill a child for memory while the first process exits
    /// with 0; an init container has failed then.
    pub(super) fn outcome(&self, pod: &Manifest, at: usize) -> i32 {
        let is_init = at < pod.init_len() && !pod.is_sidecar(at);
        if is_init && self.code == 0 && &*self.reason == "OOMKilled" { 137 } else { self.code }
    }
}

/// Why a container waits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Waiting {
    pub(super) reason: &'static str,
    pub(super) message: String,
    /// The image that could not be fetched, as the user wrote it; empty for other reasons.
    pub(super) image: Box<str>,
    /// When it is tried again.
    pub(super) until: Option<Timestamp>,
}

/// The parts of a `ContainerStatus` that a container is restored from.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ApiStatus {
    state: ApiState,
    last_state: ApiState,
    restart_count: u32,
    started: bool,
    ready: bool,
    image: Box<str>,
    #[serde(rename = "imageID")]
    image_id: Box<str>,
    #[serde(rename = "containerID")]
    container_id: String,
    user: ApiUser,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ApiUser {
    linux: Option<ContainerUser>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ApiState {
    running: Option<ApiRunning>,
    terminated: Option<ApiTerminated>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ApiRunning {
    started_at: Option<Timestamp>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ApiTerminated {
    exit_code: i32,
    reason: Box<str>,
    message: Box<str>,
    started_at: Option<Timestamp>,
    finished_at: Option<Timestamp>,
    #[serde(rename = "containerID")]
    container_id: String,
}

impl Container {
    /// The container as its status in the API shows it.
    pub(super) fn restore(status: &Value) -> Container {
        let ApiStatus {
            state,
            last_state,
            restart_count,
            started,
            ready,
            image,
            image_id,
            container_id,
            user,
        } = ApiStatus::deserialize(status).unwrap_or_default();
        let (image_key, user) = (image_key(&image), user.linux.map(Arc::new));
        let image = Arc::new(Image { name: image, id: image_id });
        let exit = |exit: ApiTerminated| {
            Box::new(Exit {
                id: ContainerId::parse(&exit.container_id),
                image: Arc::clone(&image),
                code: exit.exit_code,
                reason: exit.reason,
                message: exit.message,
                started_at: exit.started_at,
                finished_at: exit.finished_at,
                noticed_at: exit.finished_at,
                is_lost: false,
                user: user.clone(),
            })
        };
        let last = last_state.terminated.map(exit);
        let (state, last) = match (state.running, state.terminated, ContainerId::parse(&container_id)) {
            (Some(ApiRunning { started_at: Some(started_at) }), _, Some(id)) => {
                let running = Running {
                    id,
                    image: Arc::clone(&image),
                    started_at,
                    is_started: started,
                    is_ready: ready,
                    is_stopping: false,
                    fault: None,
                    user: user.clone(),
                };
                (State::Running(running), last)
            }
            (_, Some(ended), _) => (State::Exited(exit(ended)), last),
            // It waits for another run.
            _ => (last.map_or(State::Created, State::Exited), None),
        };
        Container { state, last, restart_count, image_key, ..Container::default() }
    }

    /// Begins a run; `attempt` is the runtime's count of earlier ones.
    pub(super) fn start(&mut self, running: Running, attempt: u32) {
        self.restart_count = self.attempt().max(attempt);
        if let State::Exited(exit) = std::mem::replace(&mut self.state, State::Running(running)) {
            self.last = Some(exit);
        }
        (self.is_starting, self.is_replaced, self.is_stale, self.waiting) = (false, false, false, None);
        self.image_key = self.next_image_key;
    }

    /// Shows the run that waited for its postStart hook.
    pub(super) fn unhook(&mut self) {
        if let Some(hooked) = self.hooked.take() {
            self.start(hooked.0, hooked.1);
        }
    }

    /// Ends the current run.
    pub(super) fn end(&mut self, exit: impl FnOnce(Running) -> Exit) {
        self.state = match std::mem::take(&mut self.state) {
            State::Running(running) => State::Exited(Box::new(exit(running))),
            other => other,
        };
    }

    /// The restart count of its next run.
    pub(super) fn attempt(&self) -> u32 {
        self.restart_count + u32::from(self.has_run())
    }

    pub(super) fn running(&self) -> Option<&Running> {
        match &self.state {
            State::Running(running) => Some(running),
            _ => None,
        }
    }

    pub(super) fn running_mut(&mut self) -> Option<&mut Running> {
        match &mut self.state {
            State::Running(running) => Some(running),
            _ => None,
        }
    }

    pub(super) fn exit(&self) -> Option<&Exit> {
        match &self.state {
            State::Exited(exit) => Some(exit),
            _ => None,
        }
    }

    /// Whether it has run at all.
    pub(super) fn has_run(&self) -> bool {
        self.state != State::Created
    }
}
