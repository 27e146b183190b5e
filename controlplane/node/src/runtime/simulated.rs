//! A runtime that runs nothing and reports what containers would do.
//!
//! # Invariants
//! - There is no state per container, so an idle one costs nothing.
//! - A container's own exit is a delayed report, sent at its start.
//! - Addresses, images and ids look like those of containerd and its network.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{Node, Pod};
use keelson_client::{Cache, Clock};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::behavior::Behavior;
use super::{Action, Addresses, End, PodRef, Pull, PullError, Report, Reports, Run, Runtime};
use crate::core::addresses::{Range, pod_range};
use crate::core::container::{ContainerId, Image};
use crate::core::manifest::{ContainerSpec, Probe};

pub struct Simulated {
    clock: Arc<dyn Clock>,
    pods: Cache<Pod>,
    nodes: Cache<Node>,
    machines: Mutex<HashMap<Box<str>, Machine>>,
    /// Those of all machines, once each.
    images: Mutex<HashMap<Box<str>, Arc<Image>>>,
}

/// The machine under a node.
struct Machine {
    /// Its number, by which it has addresses for pods.
    number: u32,
    /// The offset of the last allocated address, by IP family.
    cursors: [u32; 2],
    images: Vec<Arc<Image>>,
}

impl Simulated {
    /// A runtime for nodes and pods that are in these caches.
    pub fn new(clock: Arc<dyn Clock>, pods: Cache<Pod>, nodes: Cache<Node>) -> Simulated {
        Simulated { clock, pods, nodes, machines: Mutex::default(), images: Mutex::default() }
    }

    /// Gives a node its machine.
    pub fn boot(&self, node: &str, number: u32) {
        let machine = Machine { number, cursors: [0; 2], images: Vec::new() };
        self.machines.lock().insert(node.into(), machine);
    }

    /// Takes it away.
    pub fn power_off(&self, node: &str) {
        self.machines.lock().remove(node);
    }

    /// The images on a node, with their sizes in bytes, the largest first.
    pub fn images(&self, node: &str) -> Vec<(Arc<Image>, u64)> {
        let machines = self.machines.lock();
        let images = machines.get(node).into_iter().flat_map(|machine| &machine.images);
        let mut images: Vec<_> = images.map(|image| (Arc::clone(image), size(image))).collect();
        images.sort_by_key(|(_, size)| std::cmp::Reverse(*size));
        images
    }

    fn addresses(&self, node: &str) -> Addresses {
        let mut machines = self.machines.lock();
        let Some(machine) = machines.get_mut(node) else { return Addresses::new() };
        let object = self.nodes.get("", node);
        let cidrs = object.iter().flat_map(|object| &object.spec.pod_cidrs);
        let mut ranges: Vec<Range> = cidrs.filter_map(|cidr| Range::parse(cidr)).take(2).collect();
        if ranges.is_empty() {
            ranges.push(pod_range(machine.number));
        }
        let pods = self.pods.on_node(node);
        let is_used = |address: IpAddr| {
            pods.iter().any(|pod| !pod.is_terminal() && pod.status.pod_ips.contains(&address))
        };
        let ranges = ranges.into_iter().zip(&mut machine.cursors);
        ranges.filter_map(|(range, cursor)| range.next(cursor, is_used)).collect()
    }

    /// The image of a container, as containerd names it.
    fn image(&self, written: &str) -> Arc<Image> {
        let mut images = self.images.lock();
        if let Some(image) = images.get(written) {
            return Arc::clone(image);
        }
        let image = Arc::new(image(written));
        images.insert(written.into(), Arc::clone(&image));
        image
    }

    /// Notes that a machine has an image; returns whether it is new there.
    fn fetch(&self, node: &str, image: &Arc<Image>) -> bool {
        let mut machines = self.machines.lock();
        let Some(machine) = machines.get_mut(node) else { return false };
        let is_new = !machine.images.iter().any(|held| Arc::ptr_eq(held, image));
        if is_new {
            machine.images.push(Arc::clone(image));
        }
        is_new
    }

    fn start(
        &self,
        node: &str,
        spec: &ContainerSpec,
        behavior: Behavior,
        at: usize,
        attempt: u32,
        reports: &dyn Reports,
    ) {
        let image = self.image(&spec.image);
        if let Some(message) = behavior.pull_error {
            reports.send(Duration::ZERO, Report::Pulling { at });
            return reports
                .send(behavior.start, Report::PullFailed { at, reason: PullError::ErrImagePull, message });
        }
        let pull = if self.fetch(node, &image) || spec.image_pull_policy == "Always" {
            reports.send(Duration::ZERO, Report::Pulling { at });
            Some(Pull { time: behavior.start, time_with_waiting: behavior.start, size: size(&image) })
        } else {
            None
        };
        let mut id = ContainerId::default();
        self.clock.random(&mut id.0);
        reports.send(behavior.start, Report::Pulled { at, pull });
        reports.send(behavior.start, Report::Created { at });
        let run = Run { id, image, attempt, started_at: None, user: None };
        reports.send(behavior.start, Report::Started { at, run, has_hook: false });
        // By the first success of each probe.
        let time = |probe: &Probe| {
            let more = probe.success_threshold.saturating_sub(1) * probe.period_seconds;
            Duration::from_secs((probe.initial_delay_seconds + more).into())
        };
        let mut since = behavior.start;
        if let Some(probe) = &spec.startup_probe {
            since += time(probe);
            reports.send(since, Report::Probed { at, id, is_startup: true, is_ok: true });
        }
        if let Some(probe) = spec.readiness_probe.as_ref().filter(|_| behavior.is_ready) {
            since = since.max(behavior.start + time(probe));
            reports.send(since, Report::Probed { at, id, is_startup: false, is_ok: true });
        }
        if let Some((time, code)) = behavior.exit {
            reports.send(behavior.start + time, Report::Exited { at, id, end: end(code) });
        }
    }
}

impl Runtime for Simulated {
    fn begin(&self, pod: PodRef<'_>, action: Action, reports: &Arc<dyn Reports>) {
        let PodRef { node, manifest: pod, .. } = pod;
        let behavior =
            |at: usize, attempt| pod.container(at).map(|spec| (spec, Behavior::of(pod, spec, attempt)));
        match action {
            Action::RunPodSandbox => {
                let addresses = if pod.spec.host_network { Addresses::new() } else { self.addresses(node) };
                reports.send(Duration::ZERO, Report::SandboxRunning(addresses));
            }
            Action::StartContainer { at, attempt } => {
                if let Some((spec, behavior)) = behavior(at, attempt) {
                    self.start(node, spec, behavior, at, attempt, &**reports);
                }
            }
            Action::WatchContainer { at, id, started_at, attempt, .. } => {
                let Some((spec, behavior)) = behavior(at, attempt) else { return };
                self.fetch(node, &self.image(&spec.image));
                let ran = self.clock.now().since(started_at);
                let probes = [
                    (true, spec.startup_probe.is_some()),
                    (false, spec.readiness_probe.is_some() && behavior.is_ready),
                ];
                for (is_startup, _) in probes.into_iter().filter(|(_, is_there)| *is_there) {
                    reports.send(Duration::ZERO, Report::Probed { at, id, is_startup, is_ok: true });
                }
                if let Some((time, code)) = behavior.exit {
                    let rest = time.saturating_sub(ran);
                    reports.send(rest, Report::Exited { at, id, end: end(code) });
                }
            }
            Action::StopContainer { at, id, grace_period } => {
                let Some((_, Behavior { stop, .. })) = behavior(at, 0) else { return };
                let code = if stop > grace_period { 137 } else { 0 };
                let after = stop.min(grace_period);
                reports.send(after, Report::Exited { at, id, end: end(code) });
            }
            Action::StopPodSandbox => reports.send(Duration::ZERO, Report::SandboxStopped),
            Action::CancelStarts => reports.send(Duration::ZERO, Report::StartsCancelled),
            Action::WatchPodSandbox | Action::UpdatePod | Action::RunPreStopHook { .. } => {}
        }
    }
}

fn end(code: i32) -> End {
    End { code, reason: if code == 0 { "Completed" } else { "Error" }.into(), ..End::default() }
}

/// An image with registry, tag and digest.
fn image(written: &str) -> Image {
    let name = Image::full_name(written);
    let id = match name.contains('@') {
        true => name.clone(),
        false => {
            let hash: String = Sha256::digest(&name).iter().map(|byte| format!("{byte:02x}")).collect();
            let repository = name.rfind(':').map_or(&*name, |colon| &name[..colon]);
            format!("{repository}@sha256:{hash}")
        }
    };
    Image { id: id.into(), name: name.into() }
}

/// How many bytes an image has: some megabytes, the same everywhere.
fn size(image: &Image) -> u64 {
    let hash = Sha256::digest(&*image.id);
    10_000_000 + u64::from(u16::from_be_bytes([hash[0], hash[1]])) * 4_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_have_registry_tag_and_digest() {
        let names =
            ["nginx", "me/web:v1", "localhost:5000/a", "ghcr.io/a/b:c", "a@sha256:00", "a:b@sha256:00"]
                .map(|written| image(written).name);
        let expected = [
            "docker.io/library/nginx:latest",
            "docker.io/me/web:v1",
            "localhost:5000/a:latest",
            "ghcr.io/a/b:c",
            "docker.io/library/a@sha256:00",
            "docker.io/library/a@sha256:00",
        ];
        assert_eq!(names.each_ref().map(|name| &**name), expected);
        let id = image("me/web:v1").id;
        assert!(id.starts_with("docker.io/me/web@sha256:") && id.len() == 24 + 64, "{id}");
    }
}
