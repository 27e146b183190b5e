//! The disruption controller: computes the status of PodDisruptionBudgets, and clears stale `DisruptionTarget` conditions.
//!
//! # Invariants
//! - A budget that cannot be computed allows nothing.
//! - An entry of `disruptedPods` stays until the pod is deleted or the entry times out.
//!
//! Source: k8s.io/kubernetes `pkg/controller/disruption`.

mod expected;
mod status;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use keelson_client::views::{NamespacedName, Object, Pod, PodDisruptionBudget, View};
use keelson_client::{
    ApiError, Cache, Client, Clock, Controller, Event, EventRecorder, EventType, Resource, Selector,
    Timestamp, WorkQueue,
};
use keelson_schema::go::quoted;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::Context;
pub(crate) use status::selector as selector_text;

const WORKERS: usize = 5;
/// How long an evicted pod may stay undeleted and count as disrupted; then its condition is cleared.
const DELETION_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Disruption {
    /// Reads pods; the account below has no right to.
    reader: Client,
    client: Client,
    clock: Arc<dyn Clock>,
    events: EventRecorder,
    resources: Arc<[Resource]>,
    pods: Cache<Pod>,
    budgets: Cache<PodDisruptionBudget>,
    queue: WorkQueue<Work>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Work {
    /// The status of a budget.
    Budget(NamespacedName),
    /// A pod's `DisruptionTarget` condition.
    Pod(NamespacedName),
    /// A pod that matches several budgets, and the first of them.
    Shared(NamespacedName, Arc<str>),
}

/// Since when a pod that should have been deleted has the `DisruptionTarget` condition.
fn disruption_target_since(pod: &Pod) -> Option<Timestamp> {
    let condition = pod.condition("DisruptionTarget").filter(|condition| condition.is_true())?;
    // The kubelet terminates pods at its own pace.
    let is_by_node = condition.reason() == "TerminationByKubelet";
    condition.last_transition_time.filter(|_| pod.is_active() && !is_by_node)
}

impl Disruption {
    pub(crate) fn new(context: &Context) -> Disruption {
        Disruption {
            events: EventRecorder::new(&context.client, &context.clock, "controllermanager"),
            reader: context.reader.clone(),
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            resources: Arc::clone(&context.resources),
            pods: context.informers.cache(),
            budgets: context.informers.cache(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, work: Work) -> Result<(), ApiError> {
        match work {
            Work::Budget(key) => self.sync_budget(key).await,
            Work::Pod(key) => self.sync_stale_pod_disruption(key).await,
            Work::Shared(key, budget) => self.warn_multiple_budgets(&key, &budget).await,
        }
    }

    async fn sync_budget(&self, key: NamespacedName) -> Result<(), ApiError> {
        let path = PodDisruptionBudget::path(&key.namespace, &key.name);
        let Some(budget) = self.client.find::<Value>(&path).await? else { return Ok(()) };
        let wanted = match self.status(&budget, &key).await {
            Err(error) if error.is_conflict() => return Err(error),
            Err(error) => {
                tracing::debug!(budget = %key, %error, "cannot sync PodDisruptionBudget");
                status::failed(&budget, &error.message, self.clock.now())
            }
            Ok(wanted) => wanted,
        };
        if wanted != budget["status"] {
            let mut budget = budget;
            budget["status"] = wanted;
            self.client.update(&format!("{path}/status"), &budget).await?;
        }
        Ok(())
    }

    /// The status as it should be.
    async fn status(&self, budget: &Value, key: &NamespacedName) -> Result<Value, ApiError> {
        let pods = self.pods_of(budget, key);
        if pods.is_empty() {
            self.events.event(budget, EventType::Normal, "NoPods", "No matching pods found").await;
        }
        let expected = match self.expected(budget, &pods).await {
            Ok(expected) => expected,
            Err(error) => {
                let why = format!("Failed to calculate the number of expected pods: {error}");
                self.events.event(budget, EventType::Warning, "CalculateExpectedPodCountFailed", &why).await;
                return Err(error);
            }
        };
        if expected.has_unmanaged {
            let message = format!(
                "Pods selected by this PodDisruptionBudget (selector: {}) were found to be unmanaged. As a result, the \
                 status of the PDB cannot be calculated correctly, which may result in undefined behavior. To account for \
                 these pods please set \".spec.minAvailable\" field of the PDB to an integer value.",
                status::selector(&budget["spec"]["selector"])
            );
            self.events.event(budget, EventType::Warning, "UnmanagedPods", &message).await;
        }
        let now = self.clock.now();
        let disrupted = status::disrupted_pods(budget, &pods, now);
        for pod in &disrupted.not_deleted {
            // Upstream says the namespace twice.
            let why = format!("Pod was expected by PDB {0}/{0} to be deleted but it wasn't", key.namespace);
            self.events.event(&***pod, EventType::Warning, "NotDeleted", &why).await;
        }
        if let Some(until) = disrupted.recheck_at {
            let left = (until + Duration::from_secs(1)).since(now);
            self.queue.add_after(Work::Budget(key.clone()), left);
        }
        Ok(status::computed(budget, &pods, &expected, disrupted.evicted_at, self.clock.now()))
    }

    /// The pods that a budget is for.
    fn pods_of(&self, budget: &Value, key: &NamespacedName) -> Vec<Arc<Pod>> {
        let budget = PodDisruptionBudget::deserialize(budget).unwrap_or_default();
        budget.spec.selector.map(|selector| self.pods.select(&key.namespace, &selector)).unwrap_or_default()
    }

    /// Clears the `DisruptionTarget` condition of a pod that was not deleted in time.
    async fn sync_stale_pod_disruption(&self, key: NamespacedName) -> Result<(), ApiError> {
        let (all, path) = (Pod::path(&key.namespace, ""), Pod::path(&key.namespace, &key.name));
        let Some(mut object) = self.reader.find_listed(&all, &key.name).await? else { return Ok(()) };
        let Some(since) = disruption_target_since(&Pod::deserialize(&object).unwrap_or_default()) else {
            return Ok(());
        };
        let left = (since + DELETION_TIMEOUT).since(self.clock.now());
        if !left.is_zero() {
            self.queue.add_after(Work::Pod(key), left);
            return Ok(());
        }
        let generation = object["metadata"]["generation"].clone();
        let conditions = object["status"]["conditions"].as_array_mut().into_iter().flatten();
        for condition in conditions.filter(|condition| condition["type"] == "DisruptionTarget") {
            *condition = json!({
                "type": "DisruptionTarget",
                "status": "False",
                "observedGeneration": generation,
                "lastTransitionTime": self.clock.now(),
            });
        }
        self.client.update(&format!("{path}/status"), &object).await.map(drop)
    }

    /// Warns that a pod matches several budgets and so cannot be evicted.
    async fn warn_multiple_budgets(&self, key: &NamespacedName, budget: &str) -> Result<(), ApiError> {
        let NamespacedName { namespace, name } = key;
        if let Some(pod) = self.pods.get(namespace, name) {
            let why = format!(
                "Pod {}/{} matches multiple PodDisruptionBudgets.  Chose {} arbitrarily.",
                quoted(namespace),
                quoted(name),
                quoted(budget)
            );
            self.events.event(&*pod, EventType::Warning, "MultiplePodDisruptionBudgets", &why).await;
        }
        Ok(())
    }

    fn on_pod(&self, pod: &Pod, is_gone: bool) {
        let mut budgets = self.budgets.select(&pod.metadata.namespace, &Selector::default());
        budgets.retain(|budget| {
            let selector = budget.spec.selector.as_ref();
            selector.is_some_and(|selector| selector.matches(|name| pod.metadata.labels.get(name)))
        });
        budgets.iter().for_each(|budget| self.queue.add(Work::Budget(budget.metadata.key())));
        let first = budgets.iter().map(|budget| &budget.metadata.name).min();
        if let (false, [_, _, ..], Some(first)) = (is_gone, &budgets[..], first) {
            self.queue.add(Work::Shared(pod.metadata.key(), Arc::clone(first)));
        }
        if !is_gone && let Some(since) = disruption_target_since(pod) {
            let left = (since + DELETION_TIMEOUT).since(self.clock.now());
            self.queue.add_after(Work::Pod(pod.metadata.key()), left);
        }
    }
}

impl Controller for Disruption {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("policy", "poddisruptionbudgets") || resource.is("", "pods")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        match event {
            Event::Applied { new: Object::PodDisruptionBudget(budget), .. } => {
                self.queue.add(Work::Budget(budget.metadata.key()));
            }
            Event::Applied { new: Object::Pod(pod), .. } => self.on_pod(pod, false),
            Event::Deleted(Object::Pod(pod)) => self.on_pod(pod, true),
            // Some pod events may have arrived before their budgets were cached.
            Event::Synced => {
                let budgets = self.budgets.list();
                budgets.iter().for_each(|budget| self.queue.add(Work::Budget(budget.metadata.key())));
            }
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |work| self.reconcile(work)))
    }
}
