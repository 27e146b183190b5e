//! The reading of the runtime's sandboxes and containers. Pure.
//!
//! # Invariants
//! - The restart count is the annotation's. The attempt in a container's name is higher if that name was once reserved.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kuberuntime` (`toKubeContainerStatus`, `PodSandboxChanged`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Timestamp;
use keelson_cri::labels;
use keelson_cri::v1::{self, ContainerState, NamespaceMode, PodSandboxState};
use keelson_node::runtime::{Addresses, ContainerId, ContainerUser, Image, Run};

/// The message of a start error whose cause the runtime has not stored.
const LOST_START: &str = "the runtime was interrupted while it started the container, and killed it";

/// Sandboxes and containers, each list with the newest first.
#[derive(Default)]
pub(crate) struct Inventory {
    pub(crate) sandboxes: Vec<v1::PodSandbox>,
    pub(crate) containers: Vec<v1::Container>,
}

impl Inventory {
    /// The parts of each pod by its UID. Parts without the kubelet's label belong to somebody else.
    pub(crate) fn by_pod(self) -> BTreeMap<String, Inventory> {
        let mut pods: BTreeMap<String, Inventory> = BTreeMap::new();
        for sandbox in self.sandboxes {
            pods.entry(text(&sandbox.labels, labels::POD_UID).to_owned())
                .or_default()
                .sandboxes
                .push(sandbox);
        }
        for container in self.containers {
            let uid = text(&container.labels, labels::POD_UID).to_owned();
            pods.entry(uid).or_default().containers.push(container);
        }
        pods.retain(|uid, _| is_uid(uid));
        pods
    }

    /// Whether this is a static pod of a kubelet. The agent runs none, and must not take one for an orphan.
    pub(crate) fn is_static(&self) -> bool {
        let source = |sandbox: &v1::PodSandbox| {
            matches!(text(&sandbox.annotations, "kubernetes.io/config.source"), "file" | "http")
        };
        self.sandboxes.iter().any(source)
    }

    pub(crate) fn is_used(&self, sandbox: &v1::PodSandbox) -> bool {
        self.containers.iter().any(|container| container.pod_sandbox_id == sandbox.id)
    }

    /// The sandbox that counts, and whether containers may run in it. An empty sandbox beside a ready one with containers is the
    /// late result of a call that timed out, and no reason to restart anything.
    pub(crate) fn current_sandbox(&self) -> Option<(&v1::PodSandbox, bool)> {
        let mut ready = self.sandboxes.iter().filter(|sandbox| is_ready(sandbox));
        let mut used = ready.clone().filter(|sandbox| self.is_used(sandbox));
        match (used.next(), used.next()) {
            (Some(sandbox), other) => Some((sandbox, other.is_none())),
            (None, _) => match ready.next() {
                Some(sandbox) => Some((sandbox, true)),
                None => self.sandboxes.first().map(|sandbox| (sandbox, false)),
            },
        }
    }
}

/// Whether a text can be a pod's UID, and so a file name.
pub(crate) fn is_uid(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// A label or annotation; empty if it is absent.
pub(crate) fn text<'a>(map: &'a BTreeMap<String, String>, key: &str) -> &'a str {
    map.get(key).map_or("", String::as_str)
}

pub(crate) fn is_ready(sandbox: &v1::PodSandbox) -> bool {
    sandbox.state() == PodSandboxState::SandboxReady
}

pub(crate) fn sandbox_attempt(sandbox: &v1::PodSandbox) -> u32 {
    sandbox.metadata.as_ref().map_or(0, |metadata| metadata.attempt)
}

/// The addresses of a sandbox that containers can run in; empty in the node's network. None if it is not ready or lacks an address.
pub(crate) fn addresses(status: &v1::PodSandboxStatus) -> Option<Addresses> {
    if status.state() != PodSandboxState::SandboxReady {
        return None;
    }
    let options = status.linux.as_ref().and_then(|linux| linux.namespaces.as_ref()?.options.as_ref());
    if options.is_some_and(|options| options.network() == NamespaceMode::Node) {
        return Some(Addresses::new());
    }
    let network = status.network.as_ref()?;
    let all = std::iter::once(&network.ip).chain(network.additional_ips.iter().map(|other| &other.ip));
    all.map(|ip| ip.parse().ok()).collect()
}

pub(crate) fn container_name(container: &v1::Container) -> &str {
    text(&container.labels, labels::CONTAINER_NAME)
}

/// The attempt in the runtime's name of a container.
pub(crate) fn name_attempt(container: &v1::Container) -> u32 {
    container.metadata.as_ref().map_or(0, |metadata| metadata.attempt)
}

pub(crate) fn restart_count(annotations: &BTreeMap<String, String>) -> u32 {
    text(annotations, labels::RESTART_COUNT).parse().unwrap_or(0)
}

/// Whether a container was made for this name and image.
pub(crate) fn has_hash(annotations: &BTreeMap<String, String>, name: &str, image: &str) -> bool {
    text(annotations, labels::CONTAINER_HASH)
        == format!("{:x}", keelson_podconfig::container_hash(name, image))
}

/// Whether a container runs another image than the spec's. The hash alone does not decide, as other versions compute another.
pub(crate) fn is_outdated(status: &v1::ContainerStatus, name: &str, image: &str) -> bool {
    let full_name = Image::full_name(image);
    let shown = status.image.as_ref().map_or("", |spec| &spec.image);
    !has_hash(&status.annotations, name, image) && shown != full_name && status.image_ref != full_name
}

/// Whether a container has exited because its start failed.
pub(crate) fn is_start_error(status: &v1::ContainerStatus) -> bool {
    status.state() == ContainerState::ContainerExited
        && status.started_at == 0
        && status.reason == "StartError"
}

/// Whether a container was killed without having started, and has no reason yet. containerd shows this for a moment while it
/// cleans up after a failed start.
pub(crate) fn is_unsettled(status: &v1::ContainerStatus) -> bool {
    status.state() == ContainerState::ContainerExited && status.started_at == 0 && status.exit_code == 137
}

/// An unsettled status that has stayed, as the start error that containerd would have stored had it not ended during the cleanup.
/// Left as it is, it would read like the kill of a running container.
pub(crate) fn settled(status: v1::ContainerStatus) -> v1::ContainerStatus {
    if status.reason != "Error" {
        return status;
    }
    v1::ContainerStatus { exit_code: 128, reason: "StartError".into(), message: LOST_START.into(), ..status }
}

/// Whether a start failed before the container's program could begin.
pub(crate) fn has_never_run(status: &v1::ContainerStatus) -> bool {
    let may_have_begun =
        status.message.starts_with("failed to start containerd task") || status.message == LOST_START;
    is_start_error(status) && !may_have_begun
}

/// Whether a start was broken off before the program could begin, by a timeout or the end of the agent, or has met the task
/// that the end of containerd left half made, or has lost its pipes with that end. That is no run.
pub(crate) fn is_aborted(status: &v1::ContainerStatus) -> bool {
    let causes = ["context canceled", "context deadline exceeded", "signal: killed"];
    let has_met_a_task = status.message.ends_with(&format!("task {}: already exists", status.id));
    let has_lost_its_pipes = ["failed to start io pipe copy", "no such file or directory"]
        .iter()
        .all(|words| status.message.contains(words));
    has_never_run(status)
        && (has_met_a_task || has_lost_its_pipes || causes.iter().any(|cause| status.message.contains(cause)))
}

/// A time of the runtime, which is in nanoseconds and 0 for none.
pub(crate) fn time(nanos: i64) -> Timestamp {
    Timestamp::from_seconds(0) + Duration::from_nanos(u64::try_from(nanos).unwrap_or(0))
}

pub(crate) fn run(id: ContainerId, status: &v1::ContainerStatus) -> Run {
    let name = status.image.as_ref().map_or("", |spec| &spec.image);
    let user = status.user.as_ref().and_then(|user| user.linux.as_ref()).map(|user| ContainerUser {
        uid: user.uid,
        gid: user.gid,
        supplemental_groups: user.supplemental_groups.clone(),
    });
    // containerd has no time for a start that it was killed in.
    let is_lost = status.started_at == 0 && !is_start_error(status);
    Run {
        id,
        image: Arc::new(Image { name: name.into(), id: status.image_ref.as_str().into() }),
        attempt: restart_count(&status.annotations),
        started_at: Some(time(if is_lost { status.created_at } else { status.started_at })),
        user: user.map(Arc::new),
    }
}
