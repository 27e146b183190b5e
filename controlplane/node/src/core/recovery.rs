//! Rebuilds the state of a pod after a restart of the agent, from the runtime's containers and the API's status.
//!
//! # Invariants
//! - The runtime says what runs. The status supplies what the runtime does not know: results of probes, backoffs, and runs that
//!   were collected.
//! - If nothing happened meanwhile, the status comes out as it was.
//! - A restart count never goes back.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kubelet_pods.go` (`convertToAPIContainerStatuses`), `pkg/kubelet/prober/prober_manager.go`.

use std::cmp::Reverse;

use keelson_client::Timestamp;
use keelson_schema::go::duration;
use serde_json::Value;

use super::backoff::Backoff;
use super::container::{
    Container, ContainerId, Exit, Fault, Image, Running, STATUS_UNKNOWN, State, Waiting, image_key,
};
use super::manifest::{ContainerSpec, Manifest};
use super::pod::{Pod, Sandbox, container_status};
use crate::runtime::{FoundContainer, FoundPod};

/// The waiting reasons that come from a failure.
const FAILURES: [&str; 12] = [
    "CrashLoopBackOff",
    "ErrImagePull",
    "ImagePullBackOff",
    "RegistryUnavailable",
    "SignatureValidationFailed",
    "ErrImageNeverPull",
    "InvalidImageName",
    "ImageInspectError",
    "CreateContainerConfigError",
    "CreateContainerError",
    "RunContainerError",
    "PostStartHookError",
];

impl Pod {
    /// A pod that an earlier process has accepted; `found` is empty if the machine has nothing of it.
    pub fn recover(pod: &Manifest, status: &Value, found: &FoundPod, now: Timestamp) -> Pod {
        let mut machine = Pod::restore(pod, status, now);
        if machine.is_terminated() {
            return machine;
        }
        for (at, (spec, held)) in pod.containers().zip(&mut machine.containers).enumerate() {
            let shown = container_status(pod, at, status).unwrap_or(&Value::Null);
            let mut runs: Vec<_> = found.containers.iter().filter(|run| run.name == spec.name).collect();
            runs.sort_by_key(|found| Reverse((found.end.is_none(), found.run.attempt)));
            held.recover(spec, &shown["state"]["waiting"], &runs, now);
        }
        machine.complete_init_containers(pod);
        machine.sandbox = match &found.sandbox {
            Some(sandbox) if sandbox.is_ready => {
                // Without an answer about them, the status knows them best.
                if !sandbox.addresses.is_empty() {
                    machine.addresses.clone_from(&sandbox.addresses);
                }
                Sandbox::Running
            }
            None if !machine.containers.iter().any(Container::has_run) => Sandbox::Absent,
            _ => Sandbox::Dead,
        };
        machine
    }

    /// Marks the init containers as done that precede a container of the current sandbox, also if they were collected.
    fn complete_init_containers(&mut self, pod: &Manifest) {
        let is_current = |held: &Container| held.has_run() && !held.is_stale;
        let reached = self.containers[..pod.main().end].iter().rposition(is_current).unwrap_or(0);
        for at in (0..reached.min(pod.init_len())).filter(|at| !pod.is_sidecar(*at)) {
            let held = &mut self.containers[at];
            if held.running().is_some() {
                continue;
            }
            if held.exit().is_none_or(|exit| exit.outcome(pod, at) != 0) {
                let message = "Unable to get init container status from container runtime and pod has been initialized, treat it \
                               as exited normally";
                let name = pod.container(at).map_or("", |spec| &spec.image).into();
                let image = Image { name, id: Box::default() }.into();
                let exit =
                    Exit { image, reason: "Completed".into(), message: message.into(), ..Exit::default() };
                (held.state, held.waiting) = (State::Exited(Box::new(exit)), None);
            }
            held.is_stale = false;
        }
    }
}

impl Container {
    /// Corrects a container of the API's status by its `runs` in the runtime, the newest first.
    fn recover(&mut self, spec: &ContainerSpec, waiting: &Value, runs: &[&FoundContainer], now: Timestamp) {
        let key = image_key(&spec.image);
        // The runtime compares the images, by its hash of the container.
        (self.image_key, self.next_image_key, self.is_stale) = (key, key, true);
        if let State::Exited(exit) = &mut self.state {
            exit.is_lost = waiting.is_object() && &*exit.reason == STATUS_UNKNOWN;
        }
        let shown = self.id();
        let is_current = |found: &&&FoundContainer| {
            Some(found.run.id) == shown || found.end.is_none() || found.run.attempt >= self.attempt()
        };
        let current: Vec<&FoundContainer> = runs.iter().filter(is_current).take(2).copied().collect();
        for found in current.iter().rev() {
            if Some(found.run.id) != self.id() {
                self.end(|running| running.lost(now));
                self.start(Running::new(found.run.clone(), spec, now), found.run.attempt);
            }
            if let Some(end) = &found.end {
                let noticed_at = end.finished_at.unwrap_or(now).min(now);
                self.end(|running| running.exit(end.clone(), noticed_at));
            }
        }
        match current.first() {
            None => self.end(|running| running.lost(now)),
            Some(found) => {
                self.is_stale = !found.is_in_sandbox;
                if let Some(running) = self.running_mut().filter(|_| !found.is_in_sandbox) {
                    running.fault = Some(Fault::Sandbox);
                }
            }
        }
        if self.id() == shown && self.running().is_none() {
            self.resume_waiting(waiting, now);
        }
    }

    /// The id of its last run.
    fn id(&self) -> Option<ContainerId> {
        self.running().map(|running| running.id).or_else(|| self.exit()?.id)
    }

    /// Keeps the waiting state of the status until the next attempt. A crash backoff goes on.
    fn resume_waiting(&mut self, waiting: &Value, now: Timestamp) {
        let Some(reason) = FAILURES.into_iter().find(|reason| waiting["reason"] == *reason) else { return };
        let message = waiting["message"].as_str().unwrap_or_default().to_owned();
        let mut until = None;
        if let Some(failed) = self.exit().and_then(|exit| exit.noticed_at) {
            let is_named =
                |time| message.starts_with(&format!("back-off {} ", duration::format_unsigned(time)));
            self.crashes = Backoff::resume(failed, is_named);
            until = self.crashes.until(failed, now).map(|(until, _)| until);
        }
        self.waiting = Some(Box::new(Waiting { reason, message, until, ..Waiting::default() }));
    }
}
