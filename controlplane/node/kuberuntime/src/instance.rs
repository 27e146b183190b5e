//! One running container: its probes, its stop, and the report of its end.
//!
//! # Invariants
//! - One task per container sleeps until it is poked or told to stop; only the runtime's own status ends it.
//! - A grace period can be shortened, which takes effect at once, and never extended.
//! - The preStop hook runs once, within the grace period; the stop signal then has at least 2 s.
//! - A pod that is being deleted is killed through its cgroup if the runtime answers but does not end it.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kuberuntime/kuberuntime_container.go` (`killContainer`).

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use keelson_client::Timestamp;
use keelson_cri::v1::{self, ContainerState};
use keelson_cri::{Status, error_text, labels};
use keelson_node::runtime::{ContainerId, End, Report};
use keelson_prober::{self as prober, Hook, HookTarget, Kind, Probes, Results};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::{Notify, watch};

use crate::calls::{RETRY, found, is_away};
use crate::files::{self, blocking};
use crate::manager::Manager;
use crate::pod::{Pod, container_spec, field};
use crate::status::{self, text};

/// The least time between the stop signal and the kill.
pub(crate) const GRACE_MIN: Duration = Duration::from_secs(2);
/// The time beyond the grace period that the runtime has for a kill, before the call is repeated.
const KILL_TIMEOUT: Duration = Duration::from_secs(7);
/// The time beyond the grace period after which a deleted pod is killed through its cgroup.
const FORCE_AFTER: Duration = Duration::from_secs(14);
/// The longest wait for the state of the sandbox before an exit is reported.
const SANDBOX_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Instance {
    pub(crate) id: ContainerId,
    /// Its index in the pod; none in an orphan.
    at: Option<usize>,
    name: String,
    /// `lifecycle.preStop`, or null.
    pre_stop: Value,
    /// `ports` if there is a hook, which may name one of them.
    ports: Value,
    poked: Notify,
    order: watch::Sender<Order>,
    probes: Mutex<Option<prober::Handle>>,
    has_ended: watch::Sender<bool>,
}

/// The progress that a stop is allowed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    Running,
    /// The preStop hook may run.
    Hook,
    /// The stop signal may follow.
    Signal,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Order {
    stage: Stage,
    /// The end of the grace period, as an uptime.
    deadline: Duration,
}

impl Instance {
    fn new(id: ContainerId, at: Option<usize>, name: &str, pre_stop: Value, ports: Value) -> Instance {
        Instance {
            id,
            at,
            name: name.to_owned(),
            pre_stop,
            ports,
            poked: Notify::new(),
            order: watch::Sender::new(Order { stage: Stage::Running, deadline: Duration::MAX }),
            probes: Mutex::default(),
            has_ended: watch::Sender::new(false),
        }
    }

    /// Makes the task read the container's status.
    pub(crate) fn poke(&self) {
        self.poked.notify_one();
    }

    pub(crate) fn stop(&self, stage: Stage, deadline: Duration) {
        self.order.send_if_modified(|order| {
            let new = Order { stage: order.stage.max(stage), deadline: order.deadline.min(deadline) };
            std::mem::replace(order, new) != new
        });
        self.end_liveness();
    }

    /// Ends the startup and liveness probes; the readiness probe goes on.
    pub(crate) fn end_liveness(&self) {
        if let Some(probes) = &*self.probes.lock() {
            probes.terminating();
        }
    }

    pub(crate) async fn ended(&self) {
        self.has_ended.subscribe().wait_for(|has_ended| *has_ended).await.ok();
    }

    fn is_stopping(&self) -> bool {
        self.order.borrow().stage != Stage::Running
    }

    async fn reached(&self, stage: Stage) {
        self.order.subscribe().wait_for(|order| order.stage >= stage).await.ok();
    }
}

impl Manager {
    /// The watched container with this ID; the watch begins if there is none.
    pub(crate) fn watch(self: &Arc<Self>, pod: &Arc<Pod>, at: usize, id: ContainerId) -> Arc<Instance> {
        let object = pod.object();
        let spec = container_spec(&object, at);
        let ports = if spec["lifecycle"].is_null() { Value::Null } else { spec["ports"].clone() };
        self.register(
            pod,
            Instance::new(id, Some(at), field(spec, "name"), spec["lifecycle"]["preStop"].clone(), ports),
        )
    }

    /// The same for a container whose pod is gone, by its annotations.
    pub(crate) fn watch_orphan(
        self: &Arc<Self>,
        pod: &Arc<Pod>,
        container: &v1::Container,
    ) -> Option<Arc<Instance>> {
        let json = |key| serde_json::from_str(text(&container.annotations, key)).unwrap_or(Value::Null);
        let (id, name) = (ContainerId::from_hex(&container.id)?, status::container_name(container));
        let instance =
            Instance::new(id, None, name, json(labels::PRE_STOP_HANDLER), json(labels::CONTAINER_PORTS));
        Some(self.register(pod, instance))
    }

    fn register(self: &Arc<Self>, pod: &Arc<Pod>, instance: Instance) -> Arc<Instance> {
        let mut state = pod.state.lock();
        let instance = state.instances.entry(instance.id).or_insert_with(|| {
            let instance = Arc::new(instance);
            self.spawn(Arc::clone(self).follow(Arc::clone(pod), Arc::clone(&instance)));
            instance
        });
        Arc::clone(instance)
    }

    /// Starts the probes of a container. `resumed`: their last results before the agent restarted.
    pub(crate) fn probe(
        &self,
        pod: &Arc<Pod>,
        instance: &Instance,
        started_at: Option<Timestamp>,
        resumed: Option<Results>,
    ) {
        let (Some(at), id) = (instance.at, instance.id) else { return };
        let object = pod.object();
        let spec = container_spec(&object, at);
        let probes = match Probes::decode(spec) {
            Ok(probes) if probes.is_empty() => return,
            Ok(probes) => probes,
            Err(error) => return pod.warn(Some(at), "Unhealthy", format!("cannot read the probes: {error}")),
        };
        let has_readiness = !spec["readinessProbe"].is_null();
        let is_started = spec["startupProbe"].is_null() || resumed.as_ref().is_some_and(|last| last.started);
        let is_started = AtomicBool::new(is_started);
        let age = started_at.map_or(Duration::ZERO, |started_at| self.clock.now().since(started_at));
        let target = prober::Instance { container_id: id.hex(), pod_ip: pod.ip(), age, resumed };
        let weak = Arc::downgrade(pod);
        let handle = self.prober.start(probes, target, move |report| {
            let Some(pod) = weak.upgrade() else { return };
            match report {
                prober::Report::Results(Results { started, ready }) => {
                    if started && !is_started.swap(true, Ordering::Relaxed) {
                        pod.report(Report::Probed { at, id, is_startup: true, is_ok: true });
                    }
                    if started && has_readiness {
                        pod.report(Report::Probed { at, id, is_startup: false, is_ok: ready });
                    }
                }
                prober::Report::Failed(kind) => {
                    pod.report(Report::ProbeFailed { at, id, is_startup: matches!(kind, Kind::Startup) });
                }
                prober::Report::Event { reason, message } => pod.warn(Some(at), reason, message),
            }
        });
        // The handle goes with the instance, also if that has ended by now.
        *instance.probes.lock() = Some(handle);
        if instance.is_stopping() || pod.is_deleting() {
            instance.end_liveness();
        }
    }

    /// Runs a postStart or preStop hook. The error is the kubelet's message.
    pub(crate) async fn run_hook(
        &self,
        pod: &Pod,
        instance: &Instance,
        handler: &Value,
    ) -> Result<(), String> {
        let hook = Hook::decode(handler).map_err(|error| error.to_string())?;
        let target = HookTarget {
            container_id: &instance.id.hex(),
            container_name: &instance.name,
            pod: &pod.full_name(),
            pod_ip: &pod.ip(),
            ports: &instance.ports,
        };
        let fallback = self.prober.run_hook(&hook, &target).await.map_err(|error| {
            tracing::info!(
                pod = target.pod,
                container = instance.name,
                error = error.message,
                "a hook has failed"
            );
            error.message
        })?;
        if let Some(message) = fallback {
            pod.warn(None, "LifecycleHTTPFallback", message);
        }
        Ok(())
    }

    /// The end of an exited container, with its termination message.
    pub(crate) async fn end(&self, status: &v1::ContainerStatus) -> End {
        let (code, reason) = match self.lost_exit_code(status).await {
            Some(0) => (0, "Completed"),
            Some(code) => (code, "Error"),
            None => (status.exit_code, status.reason.as_str()),
        };
        let path = files::termination_log(status);
        let policy = text(&status.annotations, labels::TERMINATION_MESSAGE_POLICY);
        let log = (policy == "FallbackToLogsOnError" && code != 0).then(|| status.log_path.clone());
        let own = blocking(move || Ok(files::termination_message(path.as_deref(), log.as_deref()))).await;
        let own = own.unwrap_or_default();
        let separator = if status.message.is_empty() || own.is_empty() { "" } else { ": " };
        End {
            code,
            reason: reason.into(),
            message: format!("{}{separator}{own}", status.message).into(),
            finished_at: (status.finished_at > 0).then(|| status::time(status.finished_at)),
        }
    }

    /// The task of a container.
    async fn follow(self: Arc<Self>, pod: Arc<Pod>, instance: Arc<Instance>) {
        let mut is_killed = pod.is_killed.subscribe();
        // The large futures are boxed while they run, so that an idle container costs little.
        let stop = async {
            instance.reached(Stage::Hook).await;
            Box::pin(self.stop(&pod, &instance)).await
        };
        let status = tokio::select! {
            biased;
            status = self.await_exit(&pod, &instance) => status,
            _ = is_killed.wait_for(|is_killed| *is_killed) => None,
            never = stop => match never {},
        };
        Box::pin(self.report_end(&pod, &instance, status)).await;
    }

    async fn report_end(
        self: &Arc<Self>,
        pod: &Arc<Pod>,
        instance: &Instance,
        status: Option<Box<v1::ContainerStatus>>,
    ) {
        let id = instance.id;
        instance.probes.lock().take();
        if !instance.is_stopping() {
            // A dead sandbox is reported first, or the container would be restarted in it.
            self.within(SANDBOX_TIMEOUT, async { Ok(self.check_sandbox(pod).await) }).await.ok();
        }
        if let Some(at) = instance.at {
            let report = match status {
                Some(status) => Report::Exited { at, id, end: self.end(&status).await },
                None => Report::Vanished { at, id },
            };
            pod.report(report);
            self.prune_later(pod);
        }
        pod.state.lock().instances.remove(&id);
        instance.has_ended.send_replace(true);
    }

    /// The status of the container once it has exited; none if it is gone.
    async fn await_exit(&self, pod: &Pod, instance: &Instance) -> Option<Box<v1::ContainerStatus>> {
        let mut is_first = true;
        loop {
            let status = Box::pin(self.read_status(pod, instance)).await?;
            match status.state() {
                ContainerState::ContainerExited => return Some(status),
                ContainerState::ContainerRunning => {
                    if std::mem::take(&mut is_first) {
                        check_image(pod, instance, &status);
                    }
                }
                // Only a stop makes sure that it does not run beside its successor.
                ContainerState::ContainerUnknown | ContainerState::ContainerCreated => {
                    instance.stop(Stage::Signal, self.after(GRACE_MIN));
                }
            }
            drop(status);
            instance.poked.notified().await;
        }
    }

    async fn read_status(&self, pod: &Pod, instance: &Instance) -> Option<Box<v1::ContainerStatus>> {
        let id = instance.id.hex();
        loop {
            let error = match self.patiently(|| self.container_status(&id)).await {
                Ok(status) => return status.map(Box::new),
                Err(error) => error,
            };
            let (pod, container) = (pod.full_name(), &instance.name);
            tracing::warn!(pod, container, %error, "the runtime does not give the status of a container");
            self.clock.sleep(KILL_TIMEOUT).await;
        }
    }

    /// Stops the container; this is dropped when it has ended.
    async fn stop(&self, pod: &Pod, instance: &Instance) -> Infallible {
        let hook = async {
            if instance.pre_stop.is_null() {
                return;
            }
            tokio::select! {
                biased;
                result = self.run_hook(pod, instance, &instance.pre_stop) => if result.is_err() {
                    pod.warn(instance.at, "FailedPreStopHook", "PreStopHook failed".to_owned());
                },
                () = self.await_deadline(instance, Duration::ZERO) => {}
            }
        };
        futures::future::join(hook, self.await_withdrawal(pod, instance)).await;
        instance.reached(Stage::Signal).await;
        let earliest = self.after(GRACE_MIN);
        let mut order = instance.order.subscribe();
        let mut is_reported = false;
        loop {
            let deadline = order.borrow_and_update().deadline.max(earliest);
            let result = tokio::select! {
                biased;
                result = self.signal(instance, self.until(deadline)) => result,
                _ = order.changed() => continue,
            };
            instance.poke();
            let is_runtime_away = result.as_ref().is_err_and(is_away);
            if !is_runtime_away && self.until(deadline.saturating_add(FORCE_AFTER)).is_zero() {
                if !std::mem::replace(&mut is_reported, true) {
                    let cause =
                        result.map_or_else(|error| error_text(&error), |()| "it still runs".to_owned());
                    let name = &instance.name;
                    let failure = format!(
                        "failed to \"KillContainer\" for {name:?} with KillContainerError: {cause:?}"
                    );
                    pod.warn(None, "FailedKillPod", format!("error killing pod: {failure}"));
                }
                if pod.is_deleting() {
                    self.kill(pod).await;
                }
            }
            self.clock.sleep(RETRY).await;
        }
    }

    async fn signal(&self, instance: &Instance, grace: Duration) -> Result<(), Status> {
        // Rounded up: the kubelet subtracts only whole seconds.
        let seconds = grace.as_secs().saturating_add(u64::from(grace.subsec_nanos() > 0));
        // The runtime counts in nanoseconds, and more than this would overflow there.
        let timeout = i64::from(u32::try_from(seconds).unwrap_or(u32::MAX));
        let call =
            self.cri.stop_container(v1::StopContainerRequest { container_id: instance.id.hex(), timeout });
        found(self.within(grace.saturating_add(KILL_TIMEOUT), call).await).map(drop)
    }

    /// Waits until no more than `rest` is left of the grace period.
    pub(crate) async fn await_deadline(&self, instance: &Instance, rest: Duration) {
        let mut order = instance.order.subscribe();
        loop {
            let deadline = order.borrow_and_update().deadline;
            tokio::select! {
                () = self.clock.sleep(self.until(deadline.saturating_sub(rest))) => return,
                _ = order.changed() => {}
            }
        }
    }

    async fn kill(&self, pod: &Pod) {
        let (cgroups, uid) = (Arc::clone(&self.cgroups), pod.uid.clone());
        match blocking(move || cgroups.remove(&uid)).await {
            Ok(()) => {
                tracing::warn!(
                    pod = pod.full_name(),
                    "killed a pod through its cgroup: the runtime did not stop it"
                );
                pod.is_killed.send_replace(true);
            }
            Err(error) => {
                tracing::warn!(pod = pod.full_name(), %error, "cannot kill a pod through its cgroup")
            }
        }
    }
}

/// Reports a container whose image was changed in the spec while no agent ran.
fn check_image(pod: &Pod, instance: &Instance, status: &v1::ContainerStatus) {
    let Some(at) = instance.at else { return };
    if status::is_outdated(status, &instance.name, field(container_spec(&pod.object(), at), "image")) {
        pod.report(Report::Outdated { at, id: instance.id });
    }
}
