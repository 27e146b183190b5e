//! Applies the runtime's reports to the state of a pod.
//!
//! # Invariants
//! - A report about an earlier run, or about a container that the pod does not have, changes nothing.
//! - Each Event has the kubelet's reason and message.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kuberuntime/kuberuntime_container.go` (`startContainer`),
//! `pkg/kubelet/images/image_manager.go`.

use std::time::Duration;

use keelson_client::Timestamp;
use keelson_schema::go::{duration, quoted};

use super::container::{Container, ContainerId, Exit, Fault, Running, Waiting};
use super::manifest::{ContainerSpec, Manifest};
use super::pod::{Pod, Sandbox, Stage, SyncResult, restarts_after};
use crate::runtime::{Action, Pull, PullError, Report, StartError};

/// The retry delay of an image that was not pulled: the kubelet's after a failed sync.
const IMAGE_RETRY: Duration = Duration::from_secs(10);

/// The container that a report is about.
struct Subject<'a> {
    pod: &'a Manifest,
    at: usize,
    spec: &'a ContainerSpec,
    held: &'a mut Container,
    /// Whether the pod still starts containers.
    is_active: bool,
    now: Timestamp,
    result: &'a mut SyncResult,
}

impl Pod {
    pub(super) fn apply_report(
        &mut self,
        pod: &Manifest,
        report: Report,
        now: Timestamp,
        result: &mut SyncResult,
    ) {
        match report {
            Report::SandboxRunning(addresses) => {
                (self.sandbox, self.addresses) = (Sandbox::Running, addresses)
            }
            Report::SandboxFailed { reason, message, again } => {
                self.sandbox = Sandbox::Waiting(now + again);
                result.about_pod(true, reason, message);
            }
            Report::SandboxDied if self.sandbox == Sandbox::Running => {
                self.sandbox = Sandbox::Dead;
                result.must_report = true;
            }
            Report::SandboxStopped if self.sandbox == Sandbox::Stopping => self.sandbox = Sandbox::Stopped,
            Report::SandboxDied | Report::SandboxStopped => {}
            Report::StartsCancelled => {
                self.is_cancelling = false;
                if self.sandbox == Sandbox::Starting {
                    self.sandbox = Sandbox::Absent;
                }
                for held in &mut self.containers {
                    held.unhook();
                    held.is_starting = false;
                }
            }
            Report::Event(event) => result.events.push(*event),
            Report::Pulling { at }
            | Report::Pulled { at, .. }
            | Report::PullFailed { at, .. }
            | Report::Created { at }
            | Report::StartFailed { at, .. }
            | Report::Started { at, .. }
            | Report::PostStartEnded { at, .. }
            | Report::Probed { at, .. }
            | Report::ProbeFailed { at, .. }
            | Report::Outdated { at, .. }
            | Report::Exited { at, .. }
            | Report::Vanished { at, .. } => {
                let is_active = !pod.is_deleting() && self.stage == Stage::Active;
                if let Some((spec, held)) = pod.container(at).zip(self.containers.get_mut(at)) {
                    Subject { pod, at, spec, held, is_active, now, result }.apply(report);
                }
            }
        }
    }
}

impl Subject<'_> {
    fn apply(&mut self, report: Report) {
        let (at, now) = (self.at, self.now);
        match report {
            Report::Pulling { .. } => {
                self.result.normal(at, "Pulling", format!("Pulling image {}", quoted(&self.spec.image)));
            }
            Report::Pulled { pull, .. } => self.pulled(pull),
            Report::PullFailed { reason, message, .. } => self.pull_failed(reason, message),
            Report::Created { .. } => self.result.normal(at, "Created", "Container created".to_owned()),
            Report::StartFailed { reason, message, again, exited, .. } => {
                self.held.is_starting = false;
                self.result.warn(at, "Failed", format!("Error: {message}"));
                let until = exited.is_none().then(|| now + again);
                if let Some((run, end)) = exited.map(|exited| *exited) {
                    let attempt = run.attempt;
                    self.held.start(Running::new(run, self.spec, now), attempt);
                    self.held.end(|running| running.exit(end, now));
                }
                let reason = match reason {
                    StartError::CreateContainerConfigError => "CreateContainerConfigError",
                    StartError::CreateContainerError => "CreateContainerError",
                    StartError::RunContainerError => "RunContainerError",
                };
                self.wait(Waiting { reason, message, until, ..Waiting::default() });
            }
            Report::Started { run, has_hook, .. } => {
                let attempt = run.attempt;
                self.held.hooked = Some(Box::new((Running::new(run, self.spec, now), attempt)));
                if !has_hook {
                    self.held.unhook();
                }
                self.result.normal(at, "Started", "Container started".to_owned());
            }
            Report::PostStartEnded { id, failure, .. } => self.post_start_ended(id, failure),
            Report::Probed { id, is_startup, is_ok, .. } => {
                let has_readiness = self.spec.readiness_probe.is_some();
                match self.run(id) {
                    Some(running) if is_startup && running.is_started == is_ok => {}
                    Some(running) if is_startup => {
                        running.is_started = is_ok;
                        running.is_ready = is_ok && !has_readiness;
                    }
                    Some(running) => running.is_ready = is_ok && running.is_started,
                    None => {}
                }
            }
            Report::ProbeFailed { id, is_startup: true, .. } => self.fault(id, Fault::StartupProbe),
            Report::ProbeFailed { id, .. } => self.fault(id, Fault::LivenessProbe),
            Report::Outdated { id, .. } if self.pod.main().contains(&at) || self.pod.is_sidecar(at) => {
                self.fault(id, Fault::Definition);
            }
            Report::Exited { id, end, .. } => self.ended(id, |running| running.exit(end, now)),
            Report::Vanished { id, .. } => self.ended(id, |running| running.lost(now)),
            _ => {}
        }
    }

    /// The current run, if it has this id.
    fn run(&mut self, id: ContainerId) -> Option<&mut Running> {
        self.held.running_mut().filter(|running| running.id == id)
    }

    fn is_hooked(&self, id: ContainerId) -> bool {
        self.held.hooked.as_ref().is_some_and(|hooked| hooked.0.id == id)
    }

    fn fault(&mut self, id: ContainerId, fault: Fault) {
        if let Some(running) = self.run(id) {
            running.fault.get_or_insert(fault);
        }
    }

    fn wait(&mut self, waiting: Waiting) {
        self.held.waiting = Some(Box::new(waiting));
        self.result.must_report = true;
    }

    fn pulled(&mut self, pull: Option<Pull>) {
        let image = quoted(&self.spec.image);
        let message = match pull {
            None => {
                format!("Container image {image} already present on machine and can be accessed by the pod")
            }
            Some(Pull { time, time_with_waiting, size }) => {
                let whole_millis =
                    |time: Duration| Duration::new(time.as_secs(), time.subsec_millis() * 1_000_000);
                let [time, all] = [time, time_with_waiting].map(whole_millis).map(duration::format_unsigned);
                format!(
                    "Successfully pulled image {image} in {time} ({all} including waiting). Image size: {size} bytes."
                )
            }
        };
        self.result.normal(self.at, "Pulled", message);
    }

    fn pull_failed(&mut self, error: PullError, message: String) {
        let (at, now, image) = (self.at, self.now, &self.spec.image);
        self.held.is_starting = false;
        let (reason, event) = match error {
            PullError::ErrImagePull => ("ErrImagePull", None),
            PullError::RegistryUnavailable => ("RegistryUnavailable", None),
            PullError::SignatureValidationFailed => ("SignatureValidationFailed", None),
            PullError::ErrImageNeverPull => ("ErrImageNeverPull", Some("ErrImageNeverPull")),
            PullError::InvalidImageName => ("InvalidImageName", Some("InspectFailed")),
            PullError::ImageInspectError => ("ImageInspectError", Some("InspectFailed")),
        };
        let until = match event {
            Some(event) => {
                self.result.warn(at, event, message.clone());
                Some(now + IMAGE_RETRY)
            }
            None => {
                self.result.warn(at, "Failed", format!("Failed to pull image {}: {message}", quoted(image)));
                self.held.pulls.next(now, now);
                self.held.pulls.until(now, now).map(|(until, _)| until)
            }
        };
        self.result.warn(at, "Failed", format!("Error: {reason}"));
        self.wait(Waiting { reason, message, image: image.as_str().into(), until });
    }

    fn post_start_ended(&mut self, id: ContainerId, failure: Option<String>) {
        let (at, is_hooked) = (self.at, self.is_hooked(id));
        let Some(message) = failure else {
            if is_hooked {
                self.held.unhook();
            }
            return;
        };
        self.result.warn(at, "FailedPostStartHook", "PostStartHook failed".to_owned());
        let waiting = Waiting { reason: "PostStartHookError", message, ..Waiting::default() };
        if is_hooked {
            self.result.normal(at, "Killing", "FailedPostStartHook".to_owned());
            self.result.actions.push(Action::StopContainer { at, id, grace_period: self.pod.grace_period() });
            self.held.hook_failure = Some(Box::new(waiting));
        } else if self.held.waiting.is_none() && self.held.exit().is_some_and(|exit| exit.id == Some(id)) {
            self.wait(waiting);
        }
    }

    fn ended(&mut self, id: ContainerId, exit: impl FnOnce(Running) -> Exit) {
        let (pod, at) = (self.pod, self.at);
        if self.is_hooked(id) {
            self.held.unhook();
        }
        let is_active = self.is_active;
        let Some(running) = self.run(id) else { return };
        let fault = running.fault.filter(|_| running.is_stopping && is_active);
        self.held.end(exit);
        self.held.waiting = self.held.hook_failure.take();
        self.held.is_replaced = fault.is_some_and(|fault| restarts_after(fault, pod, at));
        self.held.is_unhealthy = matches!(fault, Some(Fault::StartupProbe | Fault::LivenessProbe));
        let restarts = self.held.exit().is_some_and(|exit| pod.restarts(at, exit.outcome(pod, at)));
        // The kubelet shows no status between its own stop of a container and the restart.
        self.result.must_report |= match fault {
            Some(fault) => fault == Fault::Definition,
            None => is_active && restarts,
        };
    }
}
