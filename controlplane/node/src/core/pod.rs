//! The state machine of a pod: the runtime's reports and the time go in, actions come out.
//!
//! # Invariants
//! - Each sync decides by the whole state, so a lost action or report only costs time.
//! - A terminal phase is final.
//! - Deadlines and backoffs go by the `now` of the syncs alone, never by a time that the runtime reports.
//! - A terminating pod stops and reports its final status before it is deleted.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kuberuntime/kuberuntime_manager.go` (`computePodActions`), `pkg/kubelet/kubelet.go`
//! (`SyncPod`, `SyncTerminatingPod`, `SyncTerminatedPod`).

use std::net::IpAddr;
use std::time::Duration;

use keelson_client::{EventType, Timestamp};
use keelson_schema::go::{duration, quoted};
use serde_json::Value;

use super::admission::Rejection;
use super::backoff::Backoff;
use super::container::{Container, Fault, Running, State, Waiting, image_key};
use super::manifest::{Manifest, RestartPolicy};
use crate::runtime::{Action, Addresses, Report};

/// The minimum grace period.
const GRACE_PERIOD_MIN: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq)]
pub struct Pod {
    pub(super) sandbox: Sandbox,
    /// Those of the last sandbox; they stay in the status after its end.
    pub(super) addresses: Addresses,
    /// In the order of [`Manifest::containers`].
    pub(super) containers: Box<[Container]>,
    pub(super) stage: Stage,
    /// When the node accepted or rejected it.
    pub(super) started_at: Timestamp,
    /// Restored from an earlier process; the runtime does not watch its containers yet.
    pub(super) is_restored: bool,
    /// The answer to [`Action::CancelStarts`] is outstanding.
    pub(super) is_cancelling: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Sandbox {
    #[default]
    Absent,
    /// Absent, with a retry at this time: it could not be set up.
    Waiting(Timestamp),
    Starting,
    Running,
    /// It has ended by itself.
    Dead,
    /// Dead, and its containers are being stopped for a new one.
    Replacing,
    Stopping,
    Stopped,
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
    Terminating { until: Timestamp, failure: Option<Box<Failure>> },
    /// Nothing of it runs any more, and nothing will.
    Terminated { failure: Option<Box<Failure>> },
    /// It has never run here.
    Rejected(Box<Rejection>),
}

/// Why a node makes a pod fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub reason: &'static str,
    pub message: String,
    /// Whether the cause is the node's and not the pod's, so that a Job may retry for free.
    pub is_disruption: bool,
}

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
            addresses: Addresses::new(),
            containers: pod.containers().map(|_| Container::default()).collect(),
            stage: Stage::Accepted,
            started_at: now,
            is_restored: false,
            is_cancelling: false,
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
        (Pod { stage, ..Pod::accepted(&Manifest::default(), now) }, event)
    }

    /// A pod that an earlier process has run, as its status in the API shows it.
    pub fn restore(pod: &Manifest, status: &Value, now: Timestamp) -> Pod {
        let container = |at| container_status(pod, at, status).map(Container::restore).unwrap_or_default();
        let ips = status["podIPs"].as_array().into_iter().flatten();
        let addresses: Addresses = ips.filter_map(|ip| ip["ip"].as_str()?.parse().ok()).collect();
        let has_ended = matches!(status["phase"].as_str(), Some("Succeeded" | "Failed"));
        let sandbox = match (addresses.is_empty(), has_ended) {
            (true, _) => Sandbox::Absent,
            (false, true) => Sandbox::Stopped,
            (false, false) => Sandbox::Running,
        };
        Pod {
            sandbox,
            addresses,
            containers: (0..pod.containers().count()).map(container).collect(),
            stage: if has_ended { Stage::Terminated { failure: None } } else { Stage::Active },
            started_at: status["startTime"].as_str().and_then(Timestamp::parse).unwrap_or(now),
            is_restored: !has_ended,
            is_cancelling: false,
        }
    }

    /// Whether nothing runs any more, so that the pod can be deleted once its status is reported.
    pub fn is_terminated(&self) -> bool {
        matches!(self.stage, Stage::Terminated { .. } | Stage::Rejected(_))
    }

    /// Whether its containers are being stopped for good, or have been.
    pub fn is_terminating(&self) -> bool {
        !matches!(self.stage, Stage::Accepted | Stage::Active)
    }

    /// Whether the runtime is starting its sandbox or a container.
    pub fn is_starting(&self) -> bool {
        self.sandbox == Sandbox::Starting || self.containers.iter().any(|held| held.is_starting)
    }

    /// Whether a container that the node has stopped is about to start again in the same sandbox.
    pub fn is_replacing(&self) -> bool {
        let is_next = |held: &Container| held.is_replaced && !held.is_stale && held.waiting.is_none();
        !self.is_terminating() && self.sandbox == Sandbox::Running && self.containers.iter().any(is_next)
    }

    /// The addresses of its sandbox.
    pub fn addresses(&self) -> &[IpAddr] {
        &self.addresses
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
            is_started: running.is_started,
            is_ready: running.is_ready,
        };
        running.map(watch).collect()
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
            let failure = is_late.then(|| Failure {
                reason: "DeadlineExceeded",
                message: "Pod was active on the node longer than the specified deadline".to_owned(),
                is_disruption: false,
            });
            if let Some(Failure { reason, message, .. }) = &failure {
                result.about_pod(false, reason, message.clone());
            }
            self.terminate(pod, failure, pod.grace_period(), now, result);
        }
        self.stop(pod, now, result);
    }

    /// Makes the pod fail within a grace period, from the next sync on. One that is terminating only gets less time.
    pub fn evict(
        &mut self,
        pod: &Manifest,
        failure: Failure,
        grace_period: Duration,
        now: Timestamp,
    ) -> SyncResult {
        let (mut result, grace_period) = (SyncResult::default(), grace_period.min(pod.grace_period()));
        match &mut self.stage {
            Stage::Accepted | Stage::Active => {
                result.about_pod(true, failure.reason, failure.message.clone());
                self.terminate(pod, Some(failure), grace_period, now, &mut result);
            }
            Stage::Terminating { until, .. } if now + grace_period < *until => {
                *until = now + grace_period;
                self.containers
                    .iter_mut()
                    .filter_map(Container::running_mut)
                    .for_each(|running| running.is_stopping = false);
            }
            _ => {}
        }
        result
    }

    fn terminate(
        &mut self,
        pod: &Manifest,
        failure: Option<Failure>,
        grace_period: Duration,
        now: Timestamp,
        result: &mut SyncResult,
    ) {
        self.stage = Stage::Terminating { until: now + grace_period, failure: failure.map(Box::new) };
        for (at, (container, held)) in pod.containers().zip(&mut self.containers).enumerate() {
            let Some(running) = held.running_mut() else { continue };
            result.normal(at, "Killing", format!("Stopping container {}", container.name));
            // The grace period may be shorter than that of the stop under way.
            running.is_stopping &=
                running.fault == Some(Fault::Definition) && grace_period == pod.grace_period();
            if pod.is_sidecar(at) && container.lifecycle.pre_stop.is_some() {
                result.actions.push(Action::RunPreStopHook { at, id: running.id, grace_period });
            }
        }
    }

    /// Whether nothing is left to run: all is done, a container failed that has to succeed first, or the only sandbox is dead.
    fn is_done(&self, pod: &Manifest) -> bool {
        let ended = |at: usize, is_enough: fn(i32) -> bool| {
            let code = self.containers[at].exit().map(|exit| exit.outcome(pod, at));
            let is_over = |code| !self.containers[at].is_replaced && !pod.restarts(at, code);
            code.is_some_and(|code| is_enough(code) && is_over(code))
        };
        let init = pod.init_len();
        (0..init).any(|at| !pod.is_sidecar(at) && ended(at, |code| code != 0))
            || pod.main().all(|at| ended(at, |_| true))
            || matches!(self.sandbox, Sandbox::Dead | Sandbox::Replacing)
                && pod.spec.restart_policy == RestartPolicy::Never
                && self.containers.iter().any(Container::has_run)
    }

    /// Starts what is to run next.
    fn start(&mut self, pod: &Manifest, now: Timestamp, result: &mut SyncResult) {
        match self.sandbox {
            Sandbox::Running => {}
            Sandbox::Dead | Sandbox::Replacing => return self.replace_sandbox(pod, result),
            Sandbox::Waiting(until) if until > now => return result.resync_at(Some(until)),
            Sandbox::Absent | Sandbox::Waiting(_) | Sandbox::Stopped => {
                self.sandbox = Sandbox::Starting;
                return result.actions.push(Action::RunPodSandbox);
            }
            Sandbox::Starting | Sandbox::Stopping => return,
        }
        self.stop_faulty(pod, result);
        for at in pod.main().end..self.containers.len() {
            if self.containers[at].state == State::Created {
                self.launch(pod, at, now, result);
            }
        }
        let init = pod.init_len();
        // Init containers are over once a regular container has started; only sidecars restart.
        let has_begun = |held: &Container| held.has_run() && !held.is_stale || held.is_starting;
        let is_initialized = self.containers[pod.main()].iter().any(has_begun);
        for at in 0..init {
            let held = &self.containers[at];
            let is_sidecar = pod.is_sidecar(at);
            let is_up = held.running().is_some_and(|running| is_sidecar && running.is_started);
            let has_succeeded = !held.is_stale && held.exit().is_some_and(|exit| exit.outcome(pod, at) == 0);
            if is_up || !is_sidecar && (is_initialized || has_succeeded) {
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

    /// Stops the containers of a dead sandbox, then asks for a new one.
    fn replace_sandbox(&mut self, pod: &Manifest, result: &mut SyncResult) {
        if self.sandbox == Sandbox::Dead {
            self.sandbox = Sandbox::Replacing;
            let message = "Pod sandbox changed, it will be killed and re-created.";
            result.about_pod(false, "SandboxChanged", message.to_owned());
        }
        self.cancel_starts(result);
        for running in self.containers.iter_mut().filter_map(Container::running_mut) {
            running.fault.get_or_insert(Fault::Sandbox);
        }
        self.stop_faulty(pod, result);
        if self.is_cancelling || self.containers.iter().any(|held| held.running().is_some()) {
            return;
        }
        for (at, held) in self.containers.iter_mut().enumerate() {
            held.is_stale = true;
            // The dead sandbox was the cause.
            held.waiting.take_if(|waiting| waiting.reason == "CreateContainerError");
            if at < pod.init_len() {
                held.crashes = Backoff::default();
            }
        }
        self.sandbox = Sandbox::Starting;
        result.actions.push(Action::RunPodSandbox);
    }

    /// Gives up the sandbox and the containers that are being started.
    fn cancel_starts(&mut self, result: &mut SyncResult) {
        if !self.is_cancelling && self.is_starting() {
            self.is_cancelling = true;
            result.actions.push(Action::CancelStarts);
        }
    }

    /// Stops containers with a changed image, a failed probe or a dead sandbox.
    fn stop_faulty(&mut self, pod: &Manifest, result: &mut SyncResult) {
        for (at, spec) in pod.containers().enumerate() {
            let is_main = pod.main().contains(&at);
            let held = &mut self.containers[at];
            let State::Running(running) = &mut held.state else { continue };
            if running.is_stopping {
                continue;
            }
            if (is_main || pod.is_sidecar(at)) && held.image_key != image_key(&spec.image) {
                running.fault = Some(Fault::Definition);
            }
            let Some(fault) = running.fault else { continue };
            let (cause, probe) = match fault {
                Fault::Definition => ("definition changed", None),
                Fault::StartupProbe => ("failed startup probe", spec.startup_probe.as_ref()),
                Fault::LivenessProbe => ("failed liveness probe", spec.liveness_probe.as_ref()),
                Fault::Sandbox => ("", None),
            };
            let own = probe.and_then(|probe| probe.termination_grace_period_seconds);
            let grace_period = own.map_or_else(|| pod.grace_period(), Duration::from_secs);
            running.is_stopping = true;
            result.actions.push(Action::StopContainer { at, id: running.id, grace_period });
            let name = &spec.name;
            let message = match fault {
                Fault::Sandbox => format!("Stopping container {name}"),
                _ if !is_main => format!("Init container {name} {cause}"),
                _ if restarts_after(fault, pod, at) => format!("Container {name} {cause}, will be restarted"),
                _ => format!("Container {name} {cause}"),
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
        let key = image_key(&spec.image);
        // Failures of another image do not count.
        if held.has_run() && held.image_key != key {
            held.crashes = Backoff::default();
        }
        if held.waiting.as_ref().is_some_and(|waiting| !["", &spec.image].contains(&&*waiting.image)) {
            (held.waiting, held.pulls) = (None, Backoff::default());
        }
        if let Some(waiting) = &mut held.waiting
            && waiting.reason != "CrashLoopBackOff"
            && let Some(until) = waiting.until.filter(|until| *until > now)
        {
            if matches!(waiting.reason, "ErrImagePull" | "RegistryUnavailable" | "SignatureValidationFailed")
            {
                let message = format!("Back-off pulling image {}", quoted(&spec.image));
                waiting.message = format!("{message}: {}: {}", waiting.reason, waiting.message);
                waiting.reason = "ImagePullBackOff";
                result.normal(at, "BackOff", message);
                result.warn(at, "Failed", "Error: ImagePullBackOff".to_owned());
            }
            return result.resync_at(Some(until));
        }
        let mut failed = held.exit().map(|exit| exit.noticed_at.unwrap_or(now));
        // The kubelet stops and starts an unhealthy container in one sync, which sees only the exit before.
        if std::mem::take(&mut held.is_unhealthy) {
            let before = held.last.as_ref().and_then(|exit| exit.noticed_at);
            if before.is_none_or(|before| held.crashes.until(before, now).is_none()) {
                failed = before;
            }
        }
        if let Some(failed) = failed {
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
        (held.is_starting, held.next_image_key) = (true, key);
        result.actions.push(Action::StartContainer { at, attempt: held.attempt() });
    }

    /// Stops what runs: sidecars after all others, in the opposite order of their start.
    fn stop(&mut self, pod: &Manifest, now: Timestamp, result: &mut SyncResult) {
        self.cancel_starts(result);
        let Stage::Terminating { until, failure } = &mut self.stage else { return };
        // A grace period can be shortened, never extended.
        let is_shorter = pod.metadata.deletion_timestamp.is_some_and(|asked| asked < *until);
        if let Some(asked) = pod.metadata.deletion_timestamp.filter(|_| is_shorter) {
            *until = asked;
        }
        let (grace_period, failure) = (until.since(now).max(GRACE_PERIOD_MIN), failure.clone());
        let running: Vec<usize> =
            (0..self.containers.len()).filter(|at| self.containers[*at].running().is_some()).collect();
        let mut stopped: Vec<usize> = running.iter().copied().filter(|at| !pod.is_sidecar(*at)).collect();
        if stopped.is_empty() && !self.is_cancelling {
            stopped.extend(running.last());
        }
        for at in stopped {
            let Some(running) = self.containers[at].running_mut() else { continue };
            if is_shorter || !running.is_stopping {
                running.is_stopping = true;
                result.actions.push(Action::StopContainer { at, id: running.id, grace_period });
            }
        }
        if !running.is_empty() || self.is_cancelling {
            return;
        }
        match self.sandbox {
            Sandbox::Running | Sandbox::Dead | Sandbox::Replacing => {
                self.sandbox = Sandbox::Stopping;
                result.actions.push(Action::StopPodSandbox);
            }
            Sandbox::Absent | Sandbox::Waiting(_) | Sandbox::Stopped => {
                self.stage = Stage::Terminated { failure }
            }
            Sandbox::Starting | Sandbox::Stopping => {}
        }
    }
}

/// Whether a container that is stopped for a fault starts again, whatever its exit code.
pub(super) fn restarts_after(fault: Fault, pod: &Manifest, at: usize) -> bool {
    fault == Fault::Definition || pod.restarts(at, 137)
}

/// The entry of a container in a pod's status.
pub(super) fn container_status<'a>(pod: &Manifest, at: usize, status: &'a Value) -> Option<&'a Value> {
    let list = match pod.list(at) {
        "initContainers" => "initContainerStatuses",
        "containers" => "containerStatuses",
        _ => "ephemeralContainerStatuses",
    };
    let name = &pod.container(at)?.name;
    status[list].as_array()?.iter().find(|status| status["name"] == *name)
}

impl SyncResult {
    pub(super) fn about_pod(&mut self, is_warning: bool, reason: &str, message: String) {
        self.events.push(PodEvent { is_warning, reason: reason.to_owned(), message, container: None });
    }

    pub(super) fn normal(&mut self, at: usize, reason: &str, message: String) {
        self.record(at, reason, message, false);
    }

    pub(super) fn warn(&mut self, at: usize, reason: &str, message: String) {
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
