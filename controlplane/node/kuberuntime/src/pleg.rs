//! The noticing of containers and sandboxes that have ended.
//!
//! # Invariants
//! - An event or a list only pokes the container or pod, which reads its own status; so neither can be stale or out of order, and
//!   a status call that hangs delays no other pod.
//! - A full list every 10 s finds what events have missed, and containers that are gone.
//!
//! Cost: without events, two lists a second. They ask only for what has ended, so their size does not grow with the running pods.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/pleg`.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use keelson_cri::v1::{self, ContainerEventType, ContainerState, PodSandboxState};
use keelson_cri::{Code, Status};
use keelson_node::runtime::ContainerId;
use tokio::sync::Notify;

use crate::manager::Manager;
use crate::pod::Pod;

/// The period of lists if the runtime has no events.
const POLL_PERIOD: Duration = Duration::from_secs(1);
/// The first delay when an end is expected; it doubles up to the period.
const POLL_DELAY_MIN: Duration = Duration::from_millis(40);
/// The period of full lists.
const FULL_PERIOD: Duration = Duration::from_secs(10);
/// The delay before a stream is opened again. Short, since an exit before that has no record.
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
/// The delay before a runtime without events is asked again; it may have been upgraded.
const RESUBSCRIBE_PERIOD: Duration = Duration::from_secs(300);

/// A stream of events.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    /// `GetContainerEvents`; an event comes when the status has changed.
    Cri,
    /// [`crate::task_exits`]; an event comes some time before the status changes.
    TaskExits,
}

#[derive(Default)]
pub(crate) struct Pleg {
    /// Whether the stream of each [`Source`] is open.
    is_open: [AtomicBool; 2],
    /// The next list is a full one.
    must_list_all: AtomicBool,
    hurried: Notify,
}

impl Pleg {
    /// Shortens the next delays after a start, unless events come: many init containers end at once.
    pub(crate) fn hurry(&self) {
        if !self.has_events() {
            self.hurried.notify_one();
        }
    }

    /// Shortens the next delays after the exit of a process, unless CRI's event follows.
    pub(crate) fn expect_exit(&self) {
        if !self.is_open[Source::Cri as usize].load(Ordering::Relaxed) {
            self.hurried.notify_one();
        }
    }

    fn has_events(&self) -> bool {
        self.is_open.iter().any(|is_open| is_open.load(Ordering::Relaxed))
    }

    /// Notes that a stream begins or ends; events may have been missed then. Returns whether it was open.
    fn set_open(&self, source: Source, is_open: bool) -> bool {
        let was_open = self.is_open[source as usize].swap(is_open, Ordering::Relaxed);
        if was_open != is_open {
            self.must_list_all.store(true, Ordering::Relaxed);
            self.hurried.notify_one();
        }
        was_open
    }
}

impl Manager {
    pub(crate) async fn follow_events(self: Arc<Self>, source: Source) {
        loop {
            let read = async {
                match source {
                    Source::Cri => self.read_events().await,
                    Source::TaskExits => self.read_task_exits().await,
                }
            };
            // A runtime sends nothing before its first event, so a stream counts as open once it has not failed for a while.
            let opened = async {
                self.clock.sleep(POLL_PERIOD).await;
                self.pleg.set_open(source, true);
                std::future::pending().await
            };
            let result = tokio::select! {
                result = read => result,
                result = opened => result,
            };
            let was_open = self.pleg.set_open(source, false);
            tracing::debug!(?source, ?result, "the runtime's events have ended");
            let is_temporary = result.map_or_else(|error| error.code() != Code::Unimplemented, |()| was_open);
            self.clock.sleep(if is_temporary { RECONNECT_DELAY } else { RESUBSCRIBE_PERIOD }).await;
        }
    }

    async fn read_events(self: &Arc<Self>) -> Result<(), Status> {
        let mut events = self.cri.container_events().await?;
        while let Some(event) = events.message().await? {
            use ContainerEventType::{ContainerDeletedEvent, ContainerStoppedEvent};
            if matches!(event.container_event_type(), ContainerStoppedEvent | ContainerDeletedEvent) {
                self.poke(&self.all_pods(), |id| id == event.container_id);
            }
        }
        Ok(())
    }

    pub(crate) async fn poll(self: Arc<Self>) {
        let mut delay = POLL_PERIOD;
        let mut next_full = self.after(FULL_PERIOD);
        loop {
            let period = if self.pleg.has_events() { FULL_PERIOD } else { POLL_PERIOD };
            tokio::select! {
                () = self.clock.sleep(delay.min(period).min(self.until(next_full))) => {}
                () = self.pleg.hurried.notified() => {
                    delay = POLL_DELAY_MIN;
                    self.clock.sleep(delay).await;
                }
            }
            delay = (delay * 2).min(FULL_PERIOD);
            let is_full =
                self.pleg.must_list_all.swap(false, Ordering::Relaxed) || self.until(next_full).is_zero();
            let result = self.within(FULL_PERIOD, self.relist(is_full)).await;
            match result {
                Ok(()) if is_full => next_full = self.after(FULL_PERIOD),
                Ok(()) => {}
                Err(error) => {
                    tracing::debug!(%error, "cannot list containers");
                    // A runtime that restarts may lose containers.
                    next_full = self.after(POLL_PERIOD);
                }
            }
        }
    }

    /// Pokes what has ended; with `is_full`, all that does not run.
    async fn relist(self: &Arc<Self>, is_full: bool) -> Result<(), Status> {
        let mut pods = self.all_pods();
        pods.retain(|pod| {
            let state = pod.state.lock();
            state.sandbox.is_some() || !state.instances.is_empty()
        });
        if pods.is_empty() {
            return Ok(());
        }
        let (sandbox_state, container_state) = match is_full {
            true => (PodSandboxState::SandboxReady, ContainerState::ContainerRunning),
            false => (PodSandboxState::SandboxNotready, ContainerState::ContainerExited),
        };
        let state = Some(v1::PodSandboxStateValue { state: sandbox_state.into() });
        let filter = Some(v1::PodSandboxFilter { state, ..Default::default() });
        let sandboxes = self.cri.list_pod_sandbox(v1::ListPodSandboxRequest { filter });
        let state = Some(v1::ContainerStateValue { state: container_state.into() });
        let filter = Some(v1::ContainerFilter { state, ..Default::default() });
        let containers = self.cri.list_containers(v1::ListContainersRequest { filter });
        let (sandboxes, containers) = futures::future::try_join(sandboxes, containers).await?;
        let sandboxes = sandboxes.items.into_iter().map(|sandbox| sandbox.id);
        let listed: HashSet<String> =
            sandboxes.chain(containers.containers.into_iter().map(|container| container.id)).collect();
        if is_full || !listed.is_empty() {
            self.poke(&pods, |id| listed.contains(id) != is_full);
        }
        Ok(())
    }

    /// Makes the chosen sandboxes and containers read their status.
    fn poke(self: &Arc<Self>, pods: &[Arc<Pod>], is_chosen: impl Fn(&str) -> bool) {
        for pod in pods {
            let mut state = pod.state.lock();
            let chosen = |id: &ContainerId| is_chosen(&id.hex());
            state
                .instances
                .values()
                .filter(|instance| chosen(&instance.id))
                .for_each(|instance| instance.poke());
            if state.sandbox.as_ref().is_some_and(|sandbox| is_chosen(&sandbox.id))
                && !std::mem::replace(&mut state.is_checking_sandbox, true)
            {
                let (manager, pod) = (Arc::clone(self), Arc::clone(pod));
                self.spawn(async move {
                    manager.check_sandbox(&pod).await;
                    pod.state.lock().is_checking_sandbox = false;
                });
            }
        }
    }
}
