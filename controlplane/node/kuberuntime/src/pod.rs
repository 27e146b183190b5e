//! The state of one pod, and the queue of its steps.
//!
//! # Invariants
//! - The steps of a pod run one after the other, each holding [`Pod::turn`]. Stops of containers are no steps.
//! - The queue has a task only while it is not empty.
//! - A cancelled step ends at its next wait, but never within a call that creates or starts something.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::{BoxFuture, Shared};
use keelson_node::runtime::{ContainerId, PodEvent, PodRef, Report, Reports};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::watch;

use crate::instance::Instance;
use crate::manager::Manager;

pub(crate) struct Pod {
    pub(crate) uid: String,
    pub(crate) state: Mutex<State>,
    /// Held by whatever creates or removes a sandbox or container of the pod.
    pub(crate) turn: tokio::sync::Mutex<()>,
    /// Held while volumes are set up or torn down.
    pub(crate) volumes_turn: tokio::sync::Mutex<()>,
    /// True once the pod's processes were killed through its cgroup, since the runtime did not end them.
    pub(crate) is_killed: watch::Sender<bool>,
    /// The wait for the removal of its endpoints, once its deletion has begun.
    pub(crate) withdrawal: OnceLock<Shared<BoxFuture<'static, ()>>>,
    /// The number of cancellations.
    epoch: watch::Sender<u64>,
}

#[derive(Default)]
pub(crate) struct State {
    /// The newest object; null for an orphan.
    pub(crate) object: Arc<Value>,
    /// `status.podIPs`.
    pub(crate) ips: Vec<String>,
    /// The ready sandbox, which is watched.
    pub(crate) sandbox: Option<Arc<Sandbox>>,
    /// The containers that are watched.
    pub(crate) instances: HashMap<ContainerId, Arc<Instance>>,
    /// The sandboxes that this process has stopped.
    pub(crate) stopped: Vec<String>,
    /// The lowest attempt for the name of a sandbox that is not known to be reserved.
    pub(crate) sandbox_attempt_min: u32,
    /// The same for each container, by its index.
    pub(crate) attempts_min: HashMap<usize, u32>,
    pub(crate) volumes: VolumeState,
    /// A look at the sandbox is under way.
    pub(crate) is_checking_sandbox: bool,
    /// The API no longer has the pod.
    pub(crate) is_removed: bool,
    reports: Option<Arc<dyn Reports>>,
    /// Each step with the epoch in which it was asked for.
    queue: VecDeque<(Step, u64)>,
    has_worker: bool,
}

/// The progress of a pod's volumes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum VolumeState {
    /// No set-up was tried.
    #[default]
    Untouched,
    /// The last set-up has failed, or the pod has changed since.
    Stale,
    Current,
    /// Torn down for good.
    Released,
}

pub(crate) struct Sandbox {
    pub(crate) id: String,
    pub(crate) attempt: u32,
    pub(crate) handler: String,
}

#[derive(Clone, Copy)]
pub(crate) enum Step {
    RunSandbox,
    AdoptSandbox,
    Start { at: usize, attempt: u32 },
    ConfirmCancel,
    StopSandbox,
}

/// The early end of a step.
pub(crate) enum Halt {
    /// No answer is needed.
    Cancelled,
    /// The report of a failure.
    Failed(Box<Report>),
}

impl From<Report> for Halt {
    fn from(report: Report) -> Halt {
        Halt::Failed(Box::new(report))
    }
}

/// One step under way.
pub(crate) struct Job<'a> {
    pub(crate) manager: &'a Arc<Manager>,
    pub(crate) pod: &'a Arc<Pod>,
    epoch: u64,
}

impl Pod {
    pub(crate) fn new(uid: &str) -> Pod {
        Pod {
            uid: uid.to_owned(),
            state: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            volumes_turn: tokio::sync::Mutex::default(),
            is_killed: watch::Sender::new(false),
            withdrawal: OnceLock::new(),
            epoch: watch::Sender::new(0),
        }
    }

    pub(crate) fn update(&self, given: PodRef<'_>, reports: &Arc<dyn Reports>) {
        let mut state = self.state.lock();
        state.object = Arc::clone(given.object);
        state.ips = given.pod_ips.iter().map(ToString::to_string).collect();
        state.reports = Some(Arc::clone(reports));
    }

    pub(crate) fn object(&self) -> Arc<Value> {
        Arc::clone(&self.state.lock().object)
    }

    pub(crate) fn sandbox(&self) -> Option<Arc<Sandbox>> {
        self.state.lock().sandbox.clone()
    }

    pub(crate) fn instances(&self) -> Vec<Arc<Instance>> {
        self.state.lock().instances.values().cloned().collect()
    }

    /// The first address, for probes and hooks; empty if there is none.
    pub(crate) fn ip(&self) -> String {
        self.state.lock().ips.first().cloned().unwrap_or_default()
    }

    /// Name, namespace and UID, as the kubelet writes them in messages.
    pub(crate) fn full_name(&self) -> String {
        let object = self.object();
        let field = |name: &str| object["metadata"][name].as_str().unwrap_or_default();
        format!("{}_{}({})", field("name"), field("namespace"), self.uid)
    }

    /// Whether the pod is being deleted, or is gone from the API.
    pub(crate) fn is_deleting(&self) -> bool {
        let state = self.state.lock();
        state.is_removed || state.object["metadata"]["deletionTimestamp"].is_string()
    }

    pub(crate) fn report(&self, report: Report) {
        // Not under the lock: the receiver has locks of its own, under which it begins actions.
        let reports = self.state.lock().reports.clone();
        if let Some(reports) = reports {
            reports.send(Duration::ZERO, report);
        }
    }

    pub(crate) fn event(&self, is_warning: bool, container: Option<usize>, reason: &str, message: String) {
        let event = PodEvent { is_warning, reason: reason.to_owned(), message, container };
        self.report(Report::Event(Box::new(event)));
    }

    pub(crate) fn warn(&self, container: Option<usize>, reason: &str, message: String) {
        self.event(true, container, reason, message);
    }

    pub(crate) fn cancel_starts(&self) {
        self.epoch.send_modify(|epoch| *epoch += 1);
    }
}

/// The init, regular and ephemeral containers of a pod, in the order of their indexes.
pub(crate) fn container_specs(object: &Value) -> impl Iterator<Item = &Value> {
    let lists = ["initContainers", "containers", "ephemeralContainers"].into_iter();
    lists.filter_map(|list| object["spec"][list].as_array()).flatten()
}

/// The container at an index; null if there is none.
pub(crate) fn container_spec(object: &Value, at: usize) -> &Value {
    container_specs(object).nth(at).unwrap_or(&Value::Null)
}

/// A text field; empty if it is absent.
pub(crate) fn field<'a>(object: &'a Value, name: &str) -> &'a str {
    object[name].as_str().unwrap_or_default()
}

impl Manager {
    pub(crate) fn enqueue(self: &Arc<Self>, pod: &Arc<Pod>, step: Step) {
        let mut state = pod.state.lock();
        state.queue.push_back((step, *pod.epoch.borrow()));
        if !std::mem::replace(&mut state.has_worker, true) {
            self.spawn(Arc::clone(self).work(Arc::clone(pod)));
        }
    }

    async fn work(self: Arc<Self>, pod: Arc<Pod>) {
        let next = || {
            let mut state = pod.state.lock();
            let next = state.queue.pop_front();
            state.has_worker = next.is_some();
            next
        };
        while let Some((step, epoch)) = next() {
            let _turn = pod.turn.lock().await;
            let job = Job { manager: &self, pod: &pod, epoch };
            let result = match step {
                Step::RunSandbox => job.run_sandbox().await,
                Step::AdoptSandbox => job.adopt_sandbox().await,
                Step::Start { at, attempt } => job.start_container(at, attempt).await,
                Step::StopSandbox => job.stop_sandboxes().await,
                Step::ConfirmCancel => {
                    pod.report(Report::StartsCancelled);
                    Ok(())
                }
            };
            if let Err(Halt::Failed(report)) = result {
                pod.report(*report);
            }
        }
    }
}

impl Job<'_> {
    /// Waits for `future`, unless the starts of the pod are cancelled first.
    pub(crate) async fn wait<T>(&self, future: impl Future<Output = T>) -> Result<T, Halt> {
        let mut epoch = self.pod.epoch.subscribe();
        tokio::select! {
            biased;
            _ = epoch.wait_for(|epoch| *epoch != self.epoch) => Err(Halt::Cancelled),
            value = future => Ok(value),
        }
    }

    pub(crate) async fn pause(&self, time: Duration) -> Result<(), Halt> {
        self.wait(self.manager.clock.sleep(time)).await
    }

    /// Ends the step if the starts of the pod are cancelled.
    pub(crate) fn go_on(&self) -> Result<(), Halt> {
        if *self.pod.epoch.borrow() == self.epoch { Ok(()) } else { Err(Halt::Cancelled) }
    }

    /// The delay after a failure: 10 s and up to half as much again, as the kubelet's.
    pub(crate) fn retry_delay(&self) -> Duration {
        Duration::from_millis(10_000 + u64::from(self.random() % 5_000))
    }

    pub(crate) fn random(&self) -> u32 {
        let mut bytes = [0; 4];
        self.manager.clock.random(&mut bytes);
        u32::from_le_bytes(bytes)
    }
}
