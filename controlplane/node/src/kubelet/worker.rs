//! The worker of a pod on a real node: steps its state machine, passes the actions to the runtime, and queues statuses and Events.
//!
//! # Invariants
//! - It never waits for the API after the first read of its pod.
//! - A pod that leaves the API is stopped like a deleted one, with the minimum grace period.
//! - A grace period counts from the moment that the node learns of it: the API server's clock is another one.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/pod_workers.go`.

use std::sync::Arc;
use std::time::Duration;

use keelson_client::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use super::Kubelet;
use super::pods::{Claim, Entry, Verdict};
use crate::agent::events::involved_pod;
use crate::core::admission::Rejection;
use crate::core::manifest::Manifest;
use crate::core::pod::{Pod, PodEvent};
use crate::core::status::{is_final, merged};
use crate::runtime::{Action, FoundPod, PodRef, Report, Reports, RuntimeStatus};

/// A status waits at most this long for the starts or stops that are under way. The kubelet's waits without a limit.
const STATUS_DELAY_MAX: Duration = Duration::from_secs(30);
/// Statuses of a pod that wait for the API; the oldest is dropped first.
const UNSENT_MAX: usize = 8;
/// A pod may record this many Events of a type at once, then one per [`EVENT_PERIOD`]; as client-go's spam filter.
const EVENT_BURST: u32 = 25;
const EVENT_PERIOD: Duration = Duration::from_secs(300);

struct Worker<'a> {
    kubelet: &'a Kubelet,
    entry: &'a Arc<Entry>,
    object: Arc<Value>,
    pod: Manifest,
    /// The wall clock and the uptime at the worker's start.
    origin: (Timestamp, Duration),
    /// The grace period of the deletion, and its end.
    deletion: Option<(Duration, Timestamp)>,
    /// The uptime at which a delayed status is due.
    status_due: Option<Duration>,
    /// The uptime at which the budget of normal Events, and that of warnings, is full again.
    events_paid_at: [Duration; 2],
}

impl Kubelet {
    /// Runs a pod until it has terminated and the runtime has released it.
    pub(super) async fn work(&self, entry: &Arc<Entry>, found: Option<FoundPod>) {
        let object = loop {
            let (object, is_gone) = {
                let state = entry.state.lock();
                (state.object.clone(), state.is_gone)
            };
            match object {
                Some(object) => break object,
                None if is_gone => return,
                None => entry.wake_worker.notified().await,
            }
        };
        let mut worker = Worker {
            kubelet: self,
            entry,
            object,
            pod: Manifest::default(),
            origin: (self.clock.now(), self.clock.uptime()),
            deletion: None,
            status_due: None,
            events_paid_at: [Duration::ZERO; 2],
        };
        if let Some(machine) = worker.take_over(found).await {
            worker.run(machine).await;
        }
        self.set_claim(entry, Claim::Freed);
        self.retry(&format!("clean up pod {}", entry.key), || self.runtime.release_pod(&entry.uid)).await;
        entry.state.lock().is_released = true;
        entry.wake_writer.notify_one();
    }
}

impl Worker<'_> {
    /// The time for the state machine: the wall clock at the worker's start, advanced by the uptime.
    fn now(&self) -> Timestamp {
        self.origin.0 + self.kubelet.clock.uptime().saturating_sub(self.origin.1)
    }

    /// The state machine of a new pod, or of one from an earlier process; none if it had terminated before.
    async fn take_over(&mut self, found: Option<FoundPod>) -> Option<Pod> {
        let status = self.entry.state.lock().api_status.clone();
        if is_final(&status) {
            return None;
        }
        match Manifest::deserialize(&*self.object) {
            Ok(pod) => self.pod = pod,
            Err(error) => {
                let message = format!("cannot decode the pod: {error}");
                return Some(
                    self.reject(Rejection { reason: "UnexpectedAdmissionError".to_owned(), message }),
                );
            }
        }
        self.refresh();
        if found.is_none() && !status["startTime"].is_string() {
            return Some(self.admit().await);
        }
        let found = found.unwrap_or_default();
        let machine = Pod::recover(&self.pod, &status, &found, self.now());
        if found.sandbox.is_some_and(|sandbox| sandbox.is_ready) {
            self.begin(&machine, Action::WatchPodSandbox);
        }
        Some(machine)
    }

    async fn admit(&mut self) -> Pod {
        let mut is_told = false;
        while !self.pod.is_deleting() {
            match self.kubelet.admit(self.entry, &self.object, &self.pod) {
                Verdict::Accepted => break,
                Verdict::Rejected(rejection) => return self.reject(rejection),
                Verdict::Delayed(Some(obstacle)) if !is_told => {
                    is_told = true;
                    let message = format!("Waiting for terminating pods to stop: {}", obstacle.message);
                    let reason = "AdmissionDelayed".to_owned();
                    self.record(PodEvent { is_warning: false, reason, message, container: None });
                }
                Verdict::Delayed(_) => {}
            }
            self.entry.wake_worker.notified().await;
            self.refresh();
        }
        Pod::accepted(&self.pod, self.now())
    }

    fn reject(&mut self, rejection: Rejection) -> Pod {
        let (machine, event) = Pod::rejected(rejection, self.now());
        self.record(event);
        machine
    }

    /// Takes the newest object; returns whether the pod has changed.
    fn refresh(&mut self) -> bool {
        let (now, state) = (self.now(), self.entry.state.lock());
        let mut is_changed = false;
        if let Some(object) = state.object.as_ref().filter(|object| !Arc::ptr_eq(object, &self.object)) {
            match Manifest::deserialize(&**object) {
                Ok(pod) => (self.pod, is_changed) = (pod, true),
                Err(error) => {
                    tracing::error!(pod = %self.entry.key, %error, "cannot decode a change of a pod")
                }
            }
            self.object = Arc::clone(object);
        }
        self.pod.is_resize_refused = state.is_resize_refused;
        if state.is_gone {
            self.pod.metadata.deletion_grace_period_seconds = Some(0);
        }
        // Another client may end a pod by its phase.
        if self.pod.is_deleting() || state.is_gone || is_final(&state.api_status) {
            let grace_period = self.pod.grace_period();
            if self.deletion.is_none_or(|(before, _)| grace_period < before) {
                (self.deletion, is_changed) = (Some((grace_period, now + grace_period)), true);
            }
            self.pod.metadata.deletion_timestamp = self.deletion.map(|(_, end)| end);
        }
        is_changed
    }

    /// Steps the state machine until the pod has terminated.
    async fn run(&mut self, mut machine: Pod) {
        let kubelet = self.kubelet;
        loop {
            if self.refresh() && !machine.is_terminated() {
                self.begin(&machine, Action::UpdatePod);
            }
            let reports = std::mem::take(&mut self.entry.state.lock().inbox);
            if reports.iter().any(|report| matches!(report, Report::Pulled { pull: Some(_), .. })) {
                kubelet.wake.images.notify_one();
            }
            let is_probed = reports.iter().any(|report| matches!(report, Report::Probed { .. }));
            let (now, was_terminating) = (self.now(), machine.is_terminating());
            let eviction = self.entry.state.lock().eviction.take();
            if let Some((failure, grace_period)) = eviction {
                let begun = machine.evict(&self.pod, failure, grace_period, now);
                begun.actions.into_iter().for_each(|action| self.begin(&machine, action));
                begun.events.into_iter().for_each(|event| self.record(event));
            }
            let result = machine.sync(&self.pod, reports, now);
            let begins_start =
                result.actions.iter().any(|action| matches!(action, Action::StartContainer { .. }));
            // The kubelet reports before and after each of its syncs, and on a probe's result; not in between.
            let is_midway = machine.is_replacing()
                || was_terminating
                || machine.is_starting() && !begins_start && !result.must_report && !machine.is_terminating();
            result.actions.into_iter().for_each(|action| self.begin(&machine, action));
            result.events.into_iter().for_each(|event| self.record(event));
            self.publish(&machine, is_midway && !is_probed && !machine.is_terminated());
            if machine.is_terminated() {
                return;
            }
            if !result.must_report {
                kubelet.set_claim(
                    self.entry,
                    if machine.is_terminating() { Claim::Ending } else { Claim::Held },
                );
            }
            if result.next.is_none_or(|next| next > now) {
                let next = result.next.map(|next| self.origin.1 + next.since(self.origin.0));
                kubelet.wait(&self.entry.wake_worker, next.into_iter().chain(self.status_due).min()).await;
            }
        }
    }

    fn begin(&self, machine: &Pod, action: Action) {
        let description = &self.kubelet.description;
        let host_ips = &description.addresses;
        let pod_ips = if self.pod.spec.host_network { host_ips } else { machine.addresses() };
        let pod =
            PodRef { node: &description.name, object: &self.object, manifest: &self.pod, pod_ips, host_ips };
        tracing::debug!(pod = %self.entry.key, ?action, "beginning an action");
        let reports: Arc<dyn Reports> = self.entry.clone();
        self.kubelet.runtime.begin(pod, action, &reports);
    }

    /// Queues the pod's status, if it has changed.
    fn publish(&mut self, machine: &Pod, may_wait: bool) {
        let kubelet = self.kubelet;
        let is_recursive =
            |status: &RuntimeStatus| status.handlers.iter().any(|handler| handler.recursive_read_only_mounts);
        self.pod.lacks_recursive_read_only =
            kubelet.health.lock().status.as_ref().is_some_and(|status| !is_recursive(status));
        let mut state = self.entry.state.lock();
        let old = state
            .status
            .as_ref()
            .map_or_else(|| state.api_status.clone(), |own| merged(own, &state.api_status));
        let host_ips = &kubelet.description.addresses;
        let status = machine.status_after(&old, &self.object, &self.pod, host_ips, kubelet.clock.now());
        let now = kubelet.clock.uptime();
        if status != old && may_wait && *self.status_due.get_or_insert(now + STATUS_DELAY_MAX) > now {
            return;
        }
        self.status_due = None;
        let status = Arc::new(status);
        if *status != old {
            if state.unsent.len() >= UNSENT_MAX {
                state.unsent.pop_front();
            }
            state.unsent.push_back(Arc::clone(&status));
            self.entry.wake_writer.notify_one();
        }
        state.status = Some(status);
    }

    fn record(&mut self, event: PodEvent) {
        let now = self.kubelet.clock.uptime();
        let paid_at = &mut self.events_paid_at[usize::from(event.is_warning)];
        if paid_at.saturating_sub(now) > EVENT_PERIOD * (EVENT_BURST - 1) {
            return;
        }
        *paid_at = now.max(*paid_at) + EVENT_PERIOD;
        let about = involved_pod(&self.object, &self.pod, event.container);
        self.kubelet.record(about, event.kind(), event.reason, event.message);
    }
}
