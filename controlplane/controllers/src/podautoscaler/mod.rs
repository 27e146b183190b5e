//! The horizontal pod autoscaler: sets the replicas of a workload from its metrics, once in each sync period.
//!
//! | file | content |
//! |---|---|
//! | `object.rs` | spec and status of a HorizontalPodAutoscaler |
//! | `scale.rs` | the target's `scale` subresource |
//! | `metrics_client.rs` | the resource, custom and external metrics APIs |
//! | `proposal.rs` | the replica count and status of one metric |
//! | `replica_calculator.rs` | its arithmetic |
//! | `behavior.rs` | stabilization windows and scaling policies |
//!
//! # Invariants
//! - A metric that cannot be read prevents scaling down, but not scaling up by the others.
//! - Autoscalers that select the same pod do not scale.
//! - The history of recommendations is in memory. A new leader begins it with the current replica count, so it scales down only
//!   after a whole stabilization window.
//!
//! Source: k8s.io/kubernetes `pkg/controller/podautoscaler`.

mod behavior;
mod metrics_client;
mod object;
mod proposal;
mod replica_calculator;
mod scale;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use keelson_client::views::{Labels, NamespacedName, Pod};
use keelson_client::{
    ApiError, Cache, Client, Clock, Controller, Event, EventRecorder, EventType, Resource, Selector,
    WorkQueue,
};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::Context;
use behavior::History;
use metrics_client::MetricsClient;
use object::{ABLE_TO_SCALE, SCALED_TO_ZERO, SCALING_ACTIVE, SCALING_LIMITED, Spec, Status};
use proposal::{Evaluation, Proposal};
use replica_calculator::{Calculator, Tolerances};
use scale::{Mapper, Scale};

const BELOW_MIN: &str = "Current number of replicas below Spec.MinReplicas";
const ABOVE_MAX: &str = "Current number of replicas above Spec.MaxReplicas";

/// The settings of the horizontal pod autoscaler. The defaults are kube-controller-manager's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AutoscalerOptions {
    /// The time between two syncs of an autoscaler.
    pub sync_period: Duration,
    /// The stabilization window for scaling down, where an autoscaler sets none.
    pub downscale_stabilization: Duration,
    /// The deviation of a metric from its target that causes no scaling, where an autoscaler sets none.
    pub tolerance_millionths: u32,
    /// The time after a pod's start in which its CPU samples count only if it was ready throughout their window.
    pub cpu_initialization_period: Duration,
    /// The time after a pod's start in which a change of readiness does not mean that it has been ready.
    pub initial_readiness_delay: Duration,
    /// The number of autoscalers that are synced at once.
    pub workers: usize,
}

impl Default for AutoscalerOptions {
    fn default() -> AutoscalerOptions {
        AutoscalerOptions {
            sync_period: Duration::from_secs(15),
            downscale_stabilization: Duration::from_secs(300),
            tolerance_millionths: 100_000,
            cpu_initialization_period: Duration::from_secs(300),
            initial_readiness_delay: Duration::from_secs(30),
            workers: 5,
        }
    }
}

/// The memory of each autoscaler, by namespace and name.
type Memories = HashMap<Arc<str>, BTreeMap<Arc<str>, Memory>>;

pub(crate) struct HorizontalController {
    client: Client,
    clock: Arc<dyn Clock>,
    events: EventRecorder,
    options: AutoscalerOptions,
    mapper: Mapper,
    pods: Cache<Pod>,
    memories: Mutex<Memories>,
    queue: WorkQueue<NamespacedName>,
}

/// The state of an autoscaler between syncs.
#[derive(Default)]
struct Memory {
    uid: String,
    /// The selector of its target, once that was read.
    selector: Option<Selector>,
    history: History,
}

/// One sync of an autoscaler.
struct AutoscalerSync<'a> {
    controller: &'a HorizontalController,
    key: &'a NamespacedName,
    object: &'a Value,
    spec: &'a Spec,
    status: Status,
}

/// A replica count, and the reason that the event of the rescale gives.
type Decision = (i32, String);

impl HorizontalController {
    pub(crate) fn new(context: &Context) -> HorizontalController {
        HorizontalController {
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            events: EventRecorder::new(&context.client, &context.clock, "horizontal-pod-autoscaler"),
            options: context.autoscaler,
            mapper: Mapper::new(&context.client, &context.clock),
            pods: context.informers.cache(),
            memories: Mutex::default(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    /// Syncs an autoscaler and schedules its next sync. A failure waits for that too, since metrics are no newer before.
    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        let NamespacedName { namespace, name } = &key;
        let path = format!("/apis/autoscaling/v2/namespaces/{namespace}/horizontalpodautoscalers/{name}");
        let synced = match self.client.find::<Value>(&path).await {
            Ok(Some(object)) => self.sync(&key, &path, object).await,
            Ok(None) => {
                self.forget(&key);
                return Ok(());
            }
            Err(error) => Err(error),
        };
        if let Err(error) = synced {
            tracing::debug!(autoscaler = %key, %error, "cannot sync HorizontalPodAutoscaler");
        }
        self.queue.add_after(key, self.options.sync_period);
        Ok(())
    }

    async fn sync(&self, key: &NamespacedName, path: &str, mut object: Value) -> Result<(), ApiError> {
        let undecodable = |error| ApiError::new(format!("cannot decode {path}: {error}"));
        let spec = Spec::deserialize(&object["spec"]).map_err(undecodable)?;
        let before =
            Option::<Status>::deserialize(&object["status"]).map_err(undecodable)?.unwrap_or_default();
        let mut sync =
            AutoscalerSync { controller: self, key, object: &object, spec: &spec, status: before.clone() };
        sync.run().await;
        let status = sync.status;
        if status == before {
            return Ok(());
        }
        object["status"] = json!(status);
        let updated = self.client.update(&format!("{path}/status"), &object).await;
        if let Err(error) = &updated {
            self.events.event(&object, EventType::Warning, "FailedUpdateStatus", &error.message).await;
        }
        updated.map(drop)
    }

    fn forget(&self, key: &NamespacedName) {
        let mut memories = self.memories.lock();
        let Some(names) = memories.get_mut(&key.namespace) else { return };
        names.remove(&key.name);
        if names.is_empty() {
            memories.remove(&key.namespace);
        }
    }

    /// The first two autoscalers of a namespace that select any of `pods`.
    fn selecting(&self, namespace: &str, pods: &[Arc<Pod>]) -> Vec<String> {
        let label_sets: HashSet<&Labels> = pods.iter().map(|pod| &*pod.metadata.labels).collect();
        let selects = |selector: &Selector| label_sets.iter().any(|set| selector.matches(|key| set.get(key)));
        let memories = self.memories.lock();
        let all = memories.get(namespace).into_iter().flatten();
        let found = all.filter(|(_, memory)| memory.selector.as_ref().is_some_and(selects));
        found.take(2).map(|(name, _)| format!("{namespace}/{name}")).collect()
    }
}

impl AutoscalerSync<'_> {
    async fn run(&mut self) {
        let controller = self.controller;
        let found =
            Scale::find(&controller.client, &controller.mapper, &self.key.namespace, &self.spec.target);
        let scale = match found.await {
            Ok(scale) => scale,
            Err(why) => {
                self.warn("FailedGetScale", &why).await;
                let message =
                    format!("the HPA controller was unable to get the target's current scale: {why}");
                return self.condition(ABLE_TO_SCALE, false, "FailedGetScale", &message);
            }
        };
        let message = "the HPA controller was able to get the target's current scale";
        self.condition(ABLE_TO_SCALE, true, "SucceededGetScale", message);
        let current = scale.replicas();
        self.remember(|memory| memory.history.begin(controller.clock.uptime(), current));
        self.status.observed_generation = Some(self.object["metadata"]["generation"].as_i64().unwrap_or(0));
        self.status.current_replicas = current;
        self.status.current_metrics.clear();
        match self.decide(&scale).await {
            Ok((desired, _)) if desired == current => self.status.desired_replicas = current,
            Ok((desired, reason)) => self.rescale(scale, desired, &reason).await,
            Err(why) => self.warn("FailedComputeMetricsReplicas", &why).await,
        }
    }

    async fn decide(&mut self, scale: &Scale) -> Result<Decision, String> {
        let (spec, current) = (self.spec, scale.replicas());
        let (min, max) = (spec.min_replicas(), spec.max_replicas);
        if current == 0 {
            // A target that somebody else scaled to zero is paused.
            let may_wake = min != 0 || spec.has_metric_without_pods();
            if !(may_wake && self.status.is_true(SCALED_TO_ZERO)) {
                let message = "scaling is disabled since the replica count of the target is zero";
                self.condition(SCALING_ACTIVE, false, "ScalingDisabled", message);
                return Ok((0, String::new()));
            }
        } else if current > max {
            return Ok((max, ABOVE_MAX.to_owned()));
        } else if current < min {
            return Ok((min, BELOW_MIN.to_owned()));
        }
        let (recommended, metric) = self.recommend(scale).await?;
        let recommended = recommended.max(0);
        let desired = self.normalize(current, recommended);
        let reason = if recommended > current {
            format!("{metric} above target")
        } else if recommended < current {
            "All metrics below target".to_owned()
        } else if desired < min {
            BELOW_MIN.to_owned()
        } else {
            String::new()
        };
        Ok((desired.max(min), reason))
    }

    /// The highest proposal of the metrics, and the description of its metric.
    async fn recommend(&mut self, scale: &Scale) -> Result<(i32, String), String> {
        let (controller, spec) = (self.controller, self.spec);
        let pods = self.select_pods(&scale.selector).await?;
        let evaluation = Evaluation {
            client: MetricsClient::new(&controller.client, &controller.mapper, &self.key.namespace),
            selector: &scale.selector,
            calculator: Calculator {
                pods: &pods,
                replicas: scale.replicas(),
                status_replicas: scale.status_replicas(),
                tolerances: Tolerances::new(spec.behavior.as_ref(), &controller.options),
                now: controller.clock.now(),
                options: &controller.options,
            },
        };
        let (mut highest, mut failures) = ((0, String::new()), Vec::new());
        for metric in &spec.metrics {
            match evaluation.propose(metric).await {
                Ok(Proposal { replicas, description, status }) => {
                    self.status.current_metrics.push(status);
                    if highest.0 == 0 || replicas > highest.0 {
                        highest = (replicas, description);
                    }
                }
                Err(failure) => {
                    // The statuses keep the positions of their metrics.
                    self.status.current_metrics.push(json!({ "type": "" }));
                    self.warn(failure.reason, &failure.message).await;
                    failures.push(failure);
                }
            }
        }
        let (invalid, all) = (failures.len(), spec.metrics.len());
        if let Some(first) = failures.first().filter(|_| invalid == all || highest.0 < scale.replicas()) {
            let message = format!("the HPA was unable to compute the replica count: {}", first.message);
            self.condition(SCALING_ACTIVE, false, first.reason, &message);
            return Err(format!(
                "invalid metrics ({invalid} invalid out of {all}), first error is: {}",
                first.error
            ));
        }
        if all == 0 {
            return Err("spec.metrics is empty: add a metric".to_owned());
        }
        let message =
            format!("the HPA was able to successfully calculate a replica count from {}", highest.1);
        self.condition(SCALING_ACTIVE, true, "ValidMetricFound", &message);
        Ok(highest)
    }

    /// The target's pods, unless another autoscaler selects one of them too.
    async fn select_pods(&mut self, selector: &Selector) -> Result<Vec<Arc<Pod>>, String> {
        if selector.is_empty() {
            let why = "selector is required";
            self.warn("SelectorRequired", why).await;
            let message = "the HPA target's scale is missing a selector";
            self.condition(SCALING_ACTIVE, false, "InvalidSelector", message);
            return Err(why.to_owned());
        }
        self.remember(|memory| memory.selector = Some(selector.clone()));
        let mut pods = self.controller.pods.select(&self.key.namespace, selector);
        // An error names the same pod in each sync, so it is one Event and no change of the status.
        pods.sort_by(|one, other| one.metadata.name.cmp(&other.metadata.name));
        let selecting = self.controller.selecting(&self.key.namespace, &pods);
        if selecting.len() <= 1 {
            return Ok(pods);
        }
        let names = selecting.join(" ");
        let why = format!("pods by selector {selector} are controlled by more than one HPA (e.g. [{names}])");
        self.warn("AmbiguousSelector", &why).await;
        self.condition(SCALING_ACTIVE, false, "AmbiguousSelector", &why);
        Err(why)
    }

    /// Applies the stabilization windows and the limits to a recommendation.
    fn normalize(&mut self, current: i32, recommended: i32) -> i32 {
        let (spec, now) = (self.spec, self.controller.clock.uptime());
        let window = self.controller.options.downscale_stabilization;
        let (stabilized, limited) = self.remember(|Memory { history, .. }| {
            let stabilized = history.stabilize(now, spec.behavior.as_ref(), window, current, recommended);
            (stabilized, history.limit(now, spec, current, stabilized.replicas))
        });
        self.condition(ABLE_TO_SCALE, true, stabilized.reason, stabilized.message);
        let is_limited = limited.replicas != stabilized.replicas;
        self.condition(SCALING_LIMITED, is_limited, limited.reason, limited.message);
        limited.replicas
    }

    async fn rescale(&mut self, scale: Scale, desired: i32, reason: &str) {
        let (controller, spec, current) = (self.controller, self.spec, scale.replicas());
        let event = format!("New size: {desired}; reason: {reason}");
        if let Err(error) = scale.update(&controller.client, &*controller.clock, desired).await {
            self.warn("FailedRescale", &format!("{event}; error: {error}")).await;
            let message = format!("the HPA controller was unable to update the target scale: {error}");
            return self.condition(ABLE_TO_SCALE, false, "FailedUpdateScale", &message);
        }
        tracing::info!(autoscaler = %self.key, current, desired, reason, "rescaled the target");
        if let Some(behavior) = &spec.behavior {
            self.remember(|memory| {
                memory.history.scaled(controller.clock.uptime(), behavior, current, desired)
            });
        }
        let message = format!("the HPA controller was able to update the target scale to {desired}");
        self.condition(ABLE_TO_SCALE, true, "SucceededRescale", &message);
        if desired == 0 && spec.has_metric_without_pods() {
            let message = "the HPA controller scaled the workload to zero";
            self.condition(SCALED_TO_ZERO, true, "ScaledToZero", message);
        } else {
            let message = "the HPA controller did not scale the workload to zero";
            self.condition(SCALED_TO_ZERO, false, "NotScaledToZero", message);
        }
        self.status.desired_replicas = desired;
        self.status.last_scale_time = Some(controller.clock.now());
        controller.events.event(self.object, EventType::Normal, "SuccessfulRescale", &event).await;
    }

    /// Gives access to the autoscaler's memory; one that was recreated under its name has none.
    fn remember<T>(&self, access: impl FnOnce(&mut Memory) -> T) -> T {
        let uid = self.object["metadata"]["uid"].as_str().unwrap_or_default();
        let mut memories = self.controller.memories.lock();
        let names = memories.entry(Arc::clone(&self.key.namespace)).or_default();
        let memory = names.entry(Arc::clone(&self.key.name)).or_default();
        if memory.uid != uid {
            *memory = Memory { uid: uid.to_owned(), ..Memory::default() };
        }
        access(memory)
    }

    fn condition(&mut self, kind: &str, is_true: bool, reason: &str, message: &str) {
        self.status.set_condition(kind, is_true, reason, message, self.controller.clock.now());
    }

    async fn warn(&self, reason: &str, message: &str) {
        self.controller.events.event(self.object, EventType::Warning, reason, message).await;
    }
}

impl Controller for HorizontalController {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("autoscaling", "horizontalpodautoscalers") || resource.is("", "pods")
    }

    fn on_event(&self, resource: &Resource, event: &Event) {
        if resource.is("", "pods") {
            return;
        }
        match event {
            // A change of the status, such as the controller's own, waits for the next period.
            Event::Applied { old: Some(old), new }
                if old.metadata().generation == new.metadata().generation => {}
            Event::Applied { new: object, .. } | Event::Deleted(object) => {
                self.queue.add(object.metadata().key())
            }
            Event::Synced => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(self.options.workers, |key| self.reconcile(key)))
    }
}
