//! The state of a container.
//!
//! # Invariants
//! - A restart keeps the last termination and the restart count.
//! - The container's status in the API is enough to restore it ([`Container::restore`]).
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/container/runtime.go`.

use std::fmt;
use std::sync::Arc;

use keelson_client::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use super::backoff::Backoff;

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
        let digits = text.strip_prefix("containerd://").filter(|digits| digits.len() == 64)?;
        let mut id = [0; 32];
        for (at, byte) in id.iter_mut().enumerate() {
            *byte = u8::from_str_radix(digits.get(2 * at..2 * at + 2)?, 16).ok()?;
        }
        Some(ContainerId(id))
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
    /// It was stopped because its image changed, and restarts regardless of the restart policy.
    pub(super) is_replaced: bool,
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
}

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
        let ApiStatus { state, last_state, restart_count, started, ready, image, image_id, container_id } =
            ApiStatus::deserialize(status).unwrap_or_default();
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
                };
                (State::Running(running), last)
            }
            (_, Some(ended), _) => (State::Exited(exit(ended)), last),
            // It waits for another run.
            _ => (last.map_or(State::Created, State::Exited), None),
        };
        Container { state, last, restart_count, ..Container::default() }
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
