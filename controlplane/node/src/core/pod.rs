//! The state machine of a pod: the runtime's reports and the time go in, actions come out.
//!
//! # Invariants
//! - Each sync decides by the whole state, so a lost action or report only costs time.
//! - A phase never goes back.
//! - A terminating pod stops and reports its final status before it is deleted.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kuberuntime/kuberuntime_manager.go` (`computePodActions`), `pkg/kubelet/kubelet.go`
//! (`SyncPod`, `SyncTerminatingPod`, `SyncTerminatedPod`).

use std::time::Duration;

use keelson_client::{EventType, Timestamp};
use keelson_schema::go::{duration, quoted};
use serde_json::Value;

use super::admission::Rejection;
use super::backoff::Backoff;
use super::container::{Container, Exit, Image, Running, State, Waiting};
use super::manifest::Manifest;
use crate::runtime::{Action, Addresses, Report};

/// The minimum grace period.
const GRACE_PERIOD_MIN: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq)]
pub struct Pod {
    pub(super) sandbox: Sandbox,
    /// In the order of [`Manifest::containers`].
    pub(super) containers: Box<[Container]>,
    pub(super) stage: Stage,
    /// When the node accepted or rejected it.
    pub(super) started_at: Timestamp,
    /// Restored from an earlier process; the runtime does not watch its containers yet.
    is_restored: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Sandbox {
    #[default]
    Absent,
    /// Absent, with a retry at this time: a volume cannot be mounted.
    Waiting(Timestamp),
    Starting,
    Running(Addresses),
    Stopping(Addresses),
    Stopped(Addresses),
}

/// The lifecycle stage of a pod on its node.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) enum Stage {
    /// It has just been accepted.
    #[default]
    Accepted,
    /// Its containers run as it says.
    Active,
    /// They are being stopped, until a time at most: it is deleted, it is done, or its node makes it fail.
    Terminating { until: Timestamp, failure: Option<Failure> },
    /// Nothing of it runs any more, and nothing will.
    Terminated { failure: Option<Failure> },
    /// It has never run here.
    Rejected(Box<Rejection>),
}

/// Why a node makes a pod fail: reason and message.
pub(super) type Failure = (&'static str, &'static str);

const DEADLINE_EXCEEDED: Failure =
    ("DeadlineExceeded", "Pod was active on the node longer than the specified deadline");

#[derive(Debug, Default, PartialEq)]
pub struct SyncResult {
    /// To be done in this order.
    pub actions: Vec<Action>,
    pub events: Vec<PodEvent>,
    /// Whether the status must be reported now, since the next sync changes it.
    pub must_report: bool,
    /// The time of the next sync, if nothing happens before.
    pub next: Option<Timestamp>,
}

/// An Event about a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodEvent {
    pub is_warning: bool,
    pub reason: String,
    pub message: String,
    /// The container that it is about.
    pub container: Option<usize>,
}

impl PodEvent {
    pub fn kind(&self) -> EventType {
        if self.is_warning { EventType::Warning } else { EventType::Normal }
    }
}

impl Pod {
    /// A pod that its node has accepted.
    pub fn accepted(pod: &Manifest, now: Timestamp) -> Pod {
        Pod {
            sandbox: Sandbox::Absent,
            containers: pod.containers().map(|_| Container::default()).collect(),
            stage: Stage::Accepted,
            started_at: now,
            is_restored: false,
        }
    }

    /// A pod that does not fit on its node, and the Event that says so.
    pub fn rejected(rejection: Rejection, now: Timestamp) -> (Pod, PodEvent) {
        let event = PodEvent {
            is_warning: true,
            reason: rejection.reason.clone(),
            message: rejection.message.clone(),
            container: None,
        };
        let stage = Stage::Rejected(Box::new(rejection));
        let (sandbox, containers) = (Sandbox::Absent, Box::default());
        (Pod { sandbox, containers, stage, started_at: now, is_restored: false }, event)
    }

    /// A pod that an earlier process has run, as its status in the API shows it.
    pub fn restore(pod: &Manifest, status: &Value, now: Timestamp) -> Pod {
        let shown = |list: &str, name: &str| {
            let statuses = status[list].as_array().into_iter().flatten();
            statuses.into_iter().find(|status| status["name"] == name).map(Container::restore)
        };
        let container = |(at, name): (usize, &str)| {
            let list = match pod.list(at) {
                "initContainers" => "initContainerStatuses",
                "containers" => "containerStatuses",
                _ => "ephemeralContainerStatuses",
            };
            shown(list, name).unwrap_or_default()
        };
        let names = pod.containers().map(|container| container.name.as_str());
        let ips = status["podIPs"].as_array().into_iter().flatten();
        let addresses: Addresses = ips.filter_map(|ip| ip["ip"].as_str()?.parse().ok()).collect();
        let has_ended = matches!(status["phase"].as_str(), Some("Succeeded" | "Failed"));
        let sandbox = match (addresses.is_empty(), has_ended) {
            (true, _) => Sandbox::Absent,
            (false, true) => Sandbox::Stopped(addresses),
            (false, false) => Sandbox::Running(addresses),
        };
        Pod {
            sandbox,
            containers: names.enumerate().map(container).collect(),
            stage: if has_ended { Stage::Terminated { failure: None } } else { Stage::Active },
            started_at: status["startTime"].as_str().and_then(Timestamp::parse).unwrap_or(now),
            is_restored: !has_ended,
        }
    }

    /// Whether nothing runs any more, so that the pod can be deleted once its status is reported.
    pub fn is_terminated(&self) -> bool {
        matches!(self.stage, Stage::Terminated { .. } | Stage::Rejected(_))
    }

    /// Applies the reports and computes the next actions.
    pub fn sync(&mut self, pod: &Manifest, reports: Vec<Report>, now: Timestamp) -> SyncResult {
        let mut result = SyncResult::default();
        let count = pod.containers().count();
        // Only ephemeral containers can be added: a pod with other containers is not the one that was admitted.
        if self.is_terminated() || !(pod.main().end..=count).contains(&self.containers.len()) {
            return result;
        }
        if self.containers.len() < count {
            let mut containers = std::mem::take(&mut self.containers).into_vec();
            containers.resize_with(count, Container::default);
            self.containers = containers.into();
        }
        if std::mem::take(&mut self.is_restored) {
            result.actions = self.watched();
        }
        result.must_report = self.stage == Stage::Accepted;
        for report in reports {
            self.apply_report(pod, report, now, &mut result);
        }
        if result.must_report {
            result.next = Some(now);
            if self.stage == Stage::Accepted {
                self.stage = Stage::Active;
            }
        } else {
            self.decide(pod, now, &mut result);
        }
        result
    }

    /// Actions that make the runtime watch the running containers.
    fn watched(&self) -> Vec<Action> {
        let running =
            self.containers.iter().enumerate().filter_map(|(at, held)| Some((at, held, held.running()?)));
        let watch = |(at, held, running): (usize, &Container, &Running)| Action::WatchContainer {
            at,
            id: running.id,
            started_at: running.started_at,
            attempt: held.restart_count,
        };
        running.map(watch).collect()
    }

    fn apply_report(&mut self, pod: &Manifest, report: Report, now: Timestamp, result: &mut SyncResult) {
        let name = |at: usize| pod.container(at).map_or("", |container| &container.image);
        match report {
            Report::SandboxRunning(addresses) => self.sandbox = Sandbox::Running(addresses),
            Report::SandboxStopped => {
                if let Sandbox::Stopping(addresses) = std::mem::take(&mut self.sandbox) {
                    self.sandbox = Sandbox::Stopped(addresses);
                }
            }
            Report::NotMounted { message, again } => {
                self.sandbox = Sandbox::Waiting(now + again);
                let reason = "FailedMount".to_owned();
                result.events.push(PodEvent { is_warning: true, reason, message, container: None });
            }
            Report::NotConfigured { at, message, again } => {
                let held = &mut self.containers[at];
                held.is_starting = false;
                result.warn(at, "Failed", format!("Error: {message}"));
                let (reason, until) = ("CreateContainerConfigError", Some(now + again));
                held.waiting = Some(Box::new(Waiting { reason, message, until, ..Waiting::default() }));
                result.must_report = true;
            }
            Report::Pulling { at } => {
                result.normal(at, "Pulling", format!("Pulling image {}", quoted(name(at))));
            }
            Report::Pulled { at, pull: None } => {
                let image = quoted(name(at));
                let message = format!(
                    "Container image {image} already present on machine and can be accessed by the pod"
                );
                result.normal(at, "Pulled", message);
            }
            Report::Pulled { at, pull: Some((time, size)) } => {
                let (image, time) = (quoted(name(at)), duration::format_unsigned(time));
                let took = format!("in {time} ({time} including waiting). Image size: {size} bytes.");
                result.normal(at, "Pulled", format!("Successfully pulled image {image} {took}"));
            }
            Report::PullFailed { at, message } => self.pull_failed(name(at), at, message, now, result),
            Report::Started { at, id, image } => {
                let Some(spec) = pod.container(at) else { return };
                let is_started = spec.startup_probe.is_none();
                let is_ready = is_started && spec.readiness_probe.is_none();
                let running =
                    Running { id, image, started_at: now, is_started, is_ready, is_stopping: false };
                self.containers[at].start(running);
                result.normal(at, "Created", "Container created".to_owned());
                result.normal(at, "Started", "Container started".to_owned());
            }
            Report::Probed { at, id, is_startup, is_ok } => {
                let has_readiness = pod.container(at).is_some_and(|spec| spec.readiness_probe.is_some());
                let running = self.containers.get_mut(at).and_then(Container::running_mut);
                match running.filter(|running| running.id == id) {
                    Some(running) if is_startup => {
                        running.is_started = is_ok;
                        running.is_ready = is_ok && !has_readiness;
                    }
                    Some(running) => running.is_ready = is_ok && running.is_started,
                    None => {}
                }
            }
            Report::Exited { at, id, code, reason } => {
                let Some(held) = self.containers.get_mut(at) else { return };
                let Some(running) = held.running().filter(|running| running.id == id) else { return };
                let is_active = !pod.is_deleting() && self.stage == Stage::Active;
                // An active pod stops only what is to be replaced.
                let is_replaced = running.is_stopping && is_active;
                held.end(code, reason, now);
                held.is_replaced = is_replaced;
                result.must_report |= is_active && (is_replaced || pod.restarts(at, code));
            }
        }
    }

    fn pull_failed(&mut self, image: &str, at: usize, why: String, now: Timestamp, result: &mut SyncResult) {
        let held = &mut self.containers[at];
        held.is_starting = false;
        held.pulls.next(now, now);
        let until = held.pulls.until(now, now).map(|(until, _)| until);
        result.warn(at, "Failed", format!("Failed to pull image {}: {why}", quoted(image)));
        result.warn(at, "Failed", "Error: ErrImagePull".to_owned());
        let image = image.into();
        held.waiting = Some(Box::new(Waiting { reason: "ErrImagePull", message: why, image, until }));
        result.must_report = true;
    }

    fn decide(&mut self, pod: &Manifest, now: Timestamp, result: &mut SyncResult) {
        if self.stage == Stage::Active {
            let time = pod.spec.active_deadline_seconds.map(Duration::from_secs);
            let deadline = time.map(|time| self.started_at + time);
            let is_late = deadline.is_some_and(|deadline| deadline <= now);
            if !is_late && !pod.is_deleting() && !self.is_done(pod) {
                result.resync_at(deadline);
                return self.start(pod, now, result);
            }
            let failure = is_late.then_some(DEADLINE_EXCEEDED);
            if let Some((reason, message)) = failure {
                let (reason, message) = (reason.to_owned(), message.to_owned());
                result.events.push(PodEvent { is_warning: false, reason, message, container: None });
            }
            self.stage = Stage::Terminating { until: now + pod.grace_period(), failure };
            for (at, container) in pod.containers().enumerate() {
                if self.containers[at].running().is_some() {
                    result.normal(at, "Killing", format!("Stopping container {}", container.name));
                }
            }
        }
        self.stop(pod, now, result);
    }

    /// Whether nothing is left to run: all is done, or a container failed that has to succeed first.
    fn is_done(&self, pod: &Manifest) -> bool {
        let ended = |at: usize, is_enough: fn(i32) -> bool| {
            let exit = self.containers[at].exit();
            let is_over = |code| !self.containers[at].is_replaced && !pod.restarts(at, code);
            exit.is_some_and(|exit| is_enough(exit.code) && is_over(exit.code))
        };
        let init = pod.init_len();
        (0..init).any(|at| !pod.is_sidecar(at) && ended(at, |code| code != 0))
            || pod.main().all(|at| ended(at, |_| true))
    }

    /// Starts what is to run next.
    fn start(&mut self, pod: &Manifest, now: Timestamp, result: &mut SyncResult) {
        match self.sandbox {
            Sandbox::Running(_) => {}
            Sandbox::Waiting(until) if until > now => return result.resync_at(Some(until)),
            Sandbox::Absent | Sandbox::Waiting(_) | Sandbox::Stopped(_) => {
                self.sandbox = Sandbox::Starting;
                return result.actions.push(Action::RunPodSandbox);
            }
            Sandbox::Starting | Sandbox::Stopping(_) => return,
        }
        self.replace(pod, result);
        for at in pod.main().end..self.containers.len() {
            if self.containers[at].state == State::Created {
                self.launch(pod, at, now, result);
            }
        }
        let init = pod.init_len();
        // Init containers are over once a regular container has started; only sidecars restart.
        let is_initialized =
            self.containers[pod.main()].iter().any(|held| held.has_run() || held.is_starting);
        for at in 0..init {
            let held = &self.containers[at];
            let is_sidecar = pod.is_sidecar(at);
            let is_up = held.running().is_some_and(|running| is_sidecar && running.is_started);
            if is_up || !is_sidecar && (is_initialized || held.exit().is_some_and(|exit| exit.code == 0)) {
                continue;
            }
            if held.running().is_none() {
                self.launch(pod, at, now, result);
            }
            if !is_initialized {
                return;
            }
        }
        for at in pod.main() {
            let starts = match &self.containers[at].state {
                State::Created => true,
                State::Running(_) => false,
                State::Exited(exit) => self.containers[at].is_replaced || pod.restarts(at, exit.code),
            };
            if starts {
                self.launch(pod, at, now, result);
            }
        }
    }

    /// Stops containers whose image has changed.
    fn replace(&mut self, pod: &Manifest, result: &mut SyncResult) {
        for (at, spec) in pod.containers().enumerate().take(pod.main().end) {
            let is_main = at >= pod.init_len();
            if !is_main && !pod.is_sidecar(at) {
                continue;
            }
            let Some(running) = self.containers[at].running_mut() else { continue };
            if running.is_stopping || *running.image.name == *Image::full_name(&spec.image) {
                continue;
            }
            running.is_stopping = true;
            let (id, grace_period) = (running.id, pod.grace_period());
            result.actions.push(Action::StopContainer { at, id, grace_period });
            let message = match is_main {
                true => format!("Container {} definition changed, will be restarted", spec.name),
                false => format!("Init container {} definition changed", spec.name),
            };
            result.normal(at, "Killing", message);
        }
    }

    /// Starts a container, unless it has failed too often to be tried again now.
    fn launch(&mut self, pod: &Manifest, at: usize, now: Timestamp, result: &mut SyncResult) {
        let Some(spec) = pod.container(at) else { return };
        let held = &mut self.containers[at];
        if held.is_starting {
            return;
        }
        // Failures of another image do not count.
        if held.exit().is_some_and(|exit| *exit.image.name != *Image::full_name(&spec.image)) {
            held.crashes = Backoff::default();
        }
        if held.waiting.as_ref().is_some_and(|waiting| !["", &spec.image].contains(&&*waiting.image)) {
            (held.waiting, held.pulls) = (None, Backoff::default());
        }
        if let Some(waiting) = &mut held.waiting
            && waiting.reason != "CrashLoopBackOff"
            && let Some(until) = waiting.until.filter(|until| *until > now)
        {
            if waiting.reason == "ErrImagePull" {
                let message = format!("Back-off pulling image {}", quoted(&spec.image));
                waiting.message = format!("{message}: ErrImagePull: {}", waiting.message);
                waiting.reason = "ImagePullBackOff";
                result.normal(at, "BackOff", message);
                result.warn(at, "Failed", "Error: ImagePullBackOff".to_owned());
            }
            return result.resync_at(Some(until));
        }
        if let Some(failed) = held.exit().map(|exit| exit.finished_at.unwrap_or(now)) {
            if let Some((until, time)) = held.crashes.until(failed, now) {
                if held.waiting.as_ref().is_none_or(|waiting| waiting.until != Some(until)) {
                    let (name, pod) = (&spec.name, pod.full_name());
                    let time = duration::format_unsigned(time);
                    let message = format!("back-off {time} restarting failed container={name} pod={pod}");
                    let reason = "CrashLoopBackOff";
                    let until = Some(until);
                    held.waiting = Some(Box::new(Waiting { reason, message, until, ..Waiting::default() }));
                    result.warn(
                        at,
                        "BackOff",
                        format!("Back-off restarting failed container {name} in pod {pod}"),
                    );
                }
                return result.resync_at(Some(until));
            }
            held.crashes.next(failed, now);
        }
        held.is_starting = true;
        let attempt = held.restart_count + u32::from(held.has_run());
        result.actions.push(Action::StartContainer { at, attempt });
    }

    /// Stops what runs: sidecars after all others, in the opposite order of their start.
    fn stop(&mut self, pod: &Manifest, now: Timestamp, result: &mut SyncResult) {
        let Stage::Terminating { until, failure } = &mut self.stage else { return };
        // A grace period can be shortened, never extended.
        let is_shorter = pod.metadata.deletion_timestamp.is_some_and(|asked| asked < *until);
        if let Some(asked) = pod.metadata.deletion_timestamp.filter(|_| is_shorter) {
            *until = asked;
        }
        let (grace_period, failure) = (until.since(now).max(GRACE_PERIOD_MIN), *failure);
        let running: Vec<usize> =
            (0..self.containers.len()).filter(|at| self.containers[*at].running().is_some()).collect();
        let mut stopped: Vec<usize> = running.iter().copied().filter(|at| !pod.is_sidecar(*at)).collect();
        if stopped.is_empty() {
            stopped.extend(running.last());
        }
        for at in stopped {
            let Some(running) = self.containers[at].running_mut() else { continue };
            if is_shorter || !running.is_stopping {
                running.is_stopping = true;
                result.actions.push(Action::StopContainer { at, id: running.id, grace_period });
            }
        }
        if !running.is_empty() {
            return;
        }
        match &mut self.sandbox {
            Sandbox::Running(addresses) => {
                self.sandbox = Sandbox::Stopping(std::mem::take(addresses));
                result.actions.push(Action::StopPodSandbox);
            }
            Sandbox::Absent | Sandbox::Waiting(_) | Sandbox::Stopped(_) => {
                self.stage = Stage::Terminated { failure }
            }
            Sandbox::Starting | Sandbox::Stopping(_) => {}
        }
    }
}

impl Container {
    fn start(&mut self, running: Running) {
        self.restart_count += u32::from(self.has_run());
        if let State::Exited(exit) = std::mem::replace(&mut self.state, State::Running(running)) {
            self.last = Some(exit);
        }
        (self.is_starting, self.is_replaced, self.waiting) = (false, false, None);
    }

    fn end(&mut self, code: i32, reason: &str, now: Timestamp) {
        let State::Running(Running { id, image, started_at, .. }) = std::mem::take(&mut self.state) else {
            return;
        };
        let exit = Exit {
            id: Some(id),
            image,
            code,
            reason: reason.into(),
            message: Box::default(),
            started_at: Some(started_at),
            finished_at: Some(now),
        };
        self.state = State::Exited(Box::new(exit));
    }
}

impl SyncResult {
    fn normal(&mut self, at: usize, reason: &str, message: String) {
        self.record(at, reason, message, false);
    }

    fn warn(&mut self, at: usize, reason: &str, message: String) {
        self.record(at, reason, message, true);
    }

    fn record(&mut self, at: usize, reason: &str, message: String, is_warning: bool) {
        self.events.push(PodEvent { is_warning, reason: reason.to_owned(), message, container: Some(at) });
    }

    /// Requests a sync no later than `time`.
    fn resync_at(&mut self, time: Option<Timestamp>) {
        self.next = self.next.into_iter().chain(time).min();
    }
}

#[cfg(test)]
#[path = "pod_test.rs"]
mod tests;
