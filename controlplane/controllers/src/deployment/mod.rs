//! The Deployment controller: rolls out a pod template through ReplicaSets.
//!
//! The decisions are pure: the new ReplicaSet ([`replica_sets`]), rolling updates ([`rolling`]), scaling ([`scale`]), annotations
//! and revisions ([`revision`]), status and conditions ([`status`]).
//!
//! # Invariants
//! - A ReplicaSet is updated only at its cached resource version, and only once the cache has all earlier writes.
//! - One sync makes one step; the events of its writes trigger the next.
//!
//! Source: k8s.io/kubernetes `pkg/controller/deployment`.

mod replica_sets;
mod revision;
mod rolling;
mod scale;
mod status;

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use keelson_client::views::{
    Deployment, Metadata, NamespacedName, Object, OwnerReference, Pod, ReplicaSet, Uid, View, condition,
};
use keelson_client::{
    ApiError, Cache, Client, Clock, Controller, DeleteOptions, Event, EventRecorder, EventType,
    IgnoreNotFound, Resource, Selector, WorkQueue,
};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::Context;
use crate::consistency::{ConsistencyStore, RECHECKED_AFTER, Write};
use crate::controller_ref::{Orphans, claim, reference};
use replica_sets::{Limits, REVISION, ReplicaSets, Resize};
use status::{Condition, DeploymentStatus};

const WORKERS: usize = 5;
const RECREATE: &str = "Recreate";

pub(crate) struct DeploymentController {
    client: Client,
    clock: Arc<dyn Clock>,
    events: EventRecorder,
    deployments: Cache<Deployment>,
    sets: Cache<ReplicaSet>,
    pods: Cache<Pod>,
    orphans: Orphans,
    consistency: ConsistencyStore<ReplicaSet>,
    /// By ReplicaSet, a hash of the Deployment's annotations that it is known to have.
    annotated: Mutex<HashMap<Uid, u64>>,
    queue: WorkQueue<NamespacedName>,
}

/// The Deployment as read for one sync, and the status to write at its end.
struct SyncState {
    object: Value,
    deployment: Deployment,
    status: DeploymentStatus,
}

/// The outcome of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// There was nothing to do.
    Nothing,
    /// Something was written.
    Done,
    /// The cache has to catch up first.
    Waits,
}

impl SyncState {
    fn new(object: Value) -> Result<SyncState, ApiError> {
        let unreadable = |error| ApiError::new(format!("cannot decode Deployment: {error}"));
        let deployment = Deployment::deserialize(&object).map_err(unreadable)?;
        let status = match &object["status"] {
            Value::Null => DeploymentStatus::default(),
            status => DeploymentStatus::deserialize(status).map_err(unreadable)?,
        };
        Ok(SyncState { object, deployment, status })
    }

    /// Copies the revision of the new ReplicaSet.
    fn set_revision(&mut self, revision: &str) {
        self.object["metadata"]["annotations"][REVISION] = revision.into();
    }
}

impl DeploymentController {
    pub(crate) fn new(context: &Context) -> DeploymentController {
        let sets = context.informers.cache();
        DeploymentController {
            events: EventRecorder::new(&context.client, &context.clock, "deployment-controller"),
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            deployments: context.informers.cache(),
            pods: context.informers.cache(),
            orphans: Orphans::default(),
            consistency: ConsistencyStore::new(&context.client, &context.clock, &sets),
            annotated: Mutex::default(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
            sets,
        }
    }

    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        match self.sync(&key).await {
            Err(error) if error.is_namespace_terminating() => Ok(()),
            Ok(Step::Waits) => {
                self.queue.add_after(key, RECHECKED_AFTER);
                Ok(())
            }
            done => done.map(drop),
        }
    }

    async fn sync(&self, key: &NamespacedName) -> Result<Step, ApiError> {
        if self.deployments.get(&key.namespace, &key.name).is_none() {
            return Ok(Step::Nothing);
        }
        let found = self.client.find(&Deployment::path(&key.namespace, &key.name)).await?;
        let Some(mut state) = found.map(SyncState::new).transpose()? else { return Ok(Step::Nothing) };
        let Some(selector) = state.deployment.spec.selector.clone() else { return Ok(Step::Nothing) };
        if selector.is_empty() {
            return self.reject_empty_selector(state).await;
        }
        let mut found = self.sets.controlled_by(&state.deployment.metadata.uid);
        found.extend(self.orphans.of(&key.namespace, &self.sets));
        let claimed = claim(&self.client, &state.deployment, &selector, found).await?;
        let sets = ReplicaSets::new(&state.deployment, claimed);
        if state.deployment.metadata.is_deleting() {
            return self.sync_status(state, &sets, false).await;
        }
        let now = self.clock.now();
        let SyncState { deployment, status, .. } = &mut state;
        status.set_paused_condition(deployment, now);
        // Revision and annotations first, so that clients see the newest revision before its pods.
        match self.annotate(&mut state, &sets, &selector).await? {
            Step::Nothing => {}
            step => return Ok(step),
        }
        // The previous revision is known only once the new ReplicaSet has its own.
        if !state.deployment.spec.paused && sets.new.is_some() && state.rollback_to().is_some() {
            return self.roll_back(state, &sets).await;
        }
        if state.deployment.spec.paused || scale::is_scaling_event(&state.deployment, &sets) {
            let step = self.resize(&state, scale::scale(&state.deployment, &sets), &selector).await?;
            if step == Step::Waits {
                return Ok(step);
            }
            // The revision to go back to may be an old one.
            if state.deployment.spec.paused && state.rollback_to().is_none() {
                self.clean_up(&state, &sets, &selector).await?;
            }
            return self.sync_status(state, &sets, false).await;
        }
        self.roll_out(state, sets, &selector).await
    }

    /// One step towards the new template.
    async fn roll_out(
        &self,
        mut state: SyncState,
        mut sets: ReplicaSets,
        selector: &Selector,
    ) -> Result<Step, ApiError> {
        let is_recreated = &*state.deployment.spec.strategy.kind == RECREATE;
        if is_recreated {
            let old = sets.old.iter().filter(|set| set.spec.replicas > 0);
            let resizes: Vec<Resize> = old.map(|set| Resize::new(set, 0)).collect();
            let step = self.resize(&state, resizes, selector).await?;
            if step == Step::Waits {
                return Ok(step);
            }
            if step == Step::Done || self.has_old_pods(&sets) {
                return self.sync_status(state, &sets, true).await;
            }
        }
        if sets.new.is_none() {
            let Some(created) = self.create(&mut state, &sets, selector).await? else {
                return Ok(Step::Waits);
            };
            sets.new = Some(created);
            return self.sync_status(state, &sets, true).await;
        }
        let limits = Limits::new(&state.deployment);
        let resizes = match &sets.new {
            Some(new) if is_recreated && new.spec.replicas != limits.replicas => {
                vec![Resize::new(new, limits.replicas)]
            }
            _ if is_recreated => Vec::new(),
            _ => rolling::next(limits, &sets),
        };
        let step = self.resize(&state, resizes, selector).await?;
        if step == Step::Waits {
            return Ok(step);
        }
        if step == Step::Nothing && state.status.is_complete(&state.deployment) {
            self.clean_up(&state, &sets, selector).await?;
        }
        self.sync_status(state, &sets, true).await
    }

    /// Whether pods of an older template may still run.
    fn has_old_pods(&self, sets: &ReplicaSets) -> bool {
        let has_pods = |set: &Arc<ReplicaSet>| {
            let pods = self.pods.controlled_by(&set.metadata.uid);
            set.status.replicas > 0 || pods.iter().any(|pod| !pod.is_terminal())
        };
        sets.old.iter().any(has_pods)
    }

    /// Warns about a Deployment that selects all pods, and does nothing else for it.
    async fn reject_empty_selector(&self, mut state: SyncState) -> Result<Step, ApiError> {
        let message = "This deployment is selecting all pods. A non-empty selector is required.";
        self.events.event(&state.object, EventType::Warning, "SelectingAll", message).await;
        state.status.observed_generation = state.deployment.metadata.generation;
        self.update_status(state).await
    }

    /// Syncs the new ReplicaSet's annotations and revision, and copies the revision to the Deployment.
    async fn annotate(
        &self,
        state: &mut SyncState,
        sets: &ReplicaSets,
        selector: &Selector,
    ) -> Result<Step, ApiError> {
        let Some(new) = &sets.new else { return Ok(Step::Nothing) };
        let mut hasher = DefaultHasher::new();
        revision::copied_annotations(&state.object["metadata"]["annotations"])
            .for_each(|(name, value)| (name, value.as_str()).hash(&mut hasher));
        let (sum, next) = (hasher.finish(), sets.next_revision());
        let is_annotated = self.annotated.lock().get(&new.metadata.uid) == Some(&sum);
        let seconds = state.deployment.spec.min_ready_seconds;
        let is_numbered = replica_sets::revision(new).is_none_or(|number| number >= next);
        if !is_annotated || !is_numbered || new.spec.min_ready_seconds != seconds {
            let Some(mut object) = self.get_if_unchanged(new).await? else { return Ok(Step::Waits) };
            let common = &state.object["metadata"]["annotations"];
            let is_changed = revision::annotate(annotations(&mut object), common, next);
            if is_changed || new.spec.min_ready_seconds != seconds {
                if !self.consistency.ensure_ready(&state.deployment.metadata, selector).await? {
                    return Ok(Step::Waits);
                }
                object["spec"]["minReadySeconds"] = seconds.into();
                self.update(&state.deployment, object).await?;
                return Ok(Step::Done);
            }
            self.annotated.lock().insert(new.metadata.uid.clone(), sum);
        }
        state.set_revision(new.metadata.annotations.get(REVISION).unwrap_or_default());
        if state.status.condition(status::PROGRESSING).is_none() {
            let message = format!("Found new replica set \"{}\"", new.metadata.name);
            let SyncState { deployment, status, .. } = state;
            status.set_progressing_condition(
                deployment,
                "True",
                "FoundNewReplicaSet",
                message,
                self.clock.now(),
            );
        }
        Ok(Step::Nothing)
    }

    /// Creates the new ReplicaSet; none if the cache has to catch up first.
    async fn create(
        &self,
        state: &mut SyncState,
        sets: &ReplicaSets,
        selector: &Selector,
    ) -> Result<Option<Arc<ReplicaSet>>, ApiError> {
        let SyncState { object, deployment, status } = state;
        if !self.consistency.ensure_ready(&deployment.metadata, selector).await? {
            return Ok(None);
        }
        let (limits, number) = (Limits::new(deployment), sets.next_revision());
        let replicas = match replica_sets::is_rolling(deployment) {
            true => rolling::new_size(limits, sets.total_replicas(), 0),
            false => limits.replicas,
        };
        let owner = reference(deployment);
        let set = revision::replica_set(object, &owner, status.collision_count, number, replicas, limits);
        let name = set["metadata"]["name"].as_str().unwrap_or_default();
        let namespace = &deployment.metadata.namespace;
        let now = self.clock.now();
        let error = match self.client.create(&ReplicaSet::path(namespace, ""), &set).await {
            Ok(created) => {
                let created = self.wrote(deployment, &created)?;
                if replicas > 0 {
                    let message = format!("Scaled up replica set {name} from 0 to {replicas}");
                    self.events.event(&*object, EventType::Normal, "ScalingReplicaSet", &message).await;
                }
                let message = format!("Created new replica set \"{name}\"");
                status.set_progressing_condition(deployment, "True", "NewReplicaSetCreated", message, now);
                state.set_revision(&number.to_string());
                return Ok(Some(created));
            }
            Err(error) => error,
        };
        if error.is_namespace_terminating() {
            return Err(error);
        }
        if error.is_already_exists() {
            let there: Value = self.client.get(&ReplicaSet::path(namespace, name)).await?;
            let current = ReplicaSet::deserialize(&there).unwrap_or_default();
            let is_own = current.metadata.controller().is_some_and(|by| by.uid == deployment.metadata.uid);
            if is_own && current.spec.template.is_same_without_hash(&deployment.spec.template) {
                self.wrote(deployment, &there)?;
                return Ok(None);
            }
            // A hash collision: the next attempt gets another name.
            *status.collision_count.get_or_insert(0) += 1;
        } else {
            let message = format!("Failed to create new replica set \"{name}\": {error}");
            self.events.event(&*object, EventType::Warning, "ReplicaSetCreateError", &message).await;
            status.set_progressing_condition(deployment, "False", "ReplicaSetCreateError", message, now);
        }
        let (object, deployment, status) = (object.clone(), deployment.clone(), status.clone());
        self.update_status(SyncState { object, deployment, status }).await?;
        Err(error)
    }

    /// Scales ReplicaSets.
    async fn resize(
        &self,
        state: &SyncState,
        resizes: Vec<Resize>,
        selector: &Selector,
    ) -> Result<Step, ApiError> {
        if resizes.is_empty() {
            return Ok(Step::Nothing);
        }
        if !self.consistency.ensure_ready(&state.deployment.metadata, selector).await? {
            return Ok(Step::Waits);
        }
        // One can shrink twice, for two reasons.
        let mut written: HashMap<Uid, Value> = HashMap::new();
        for Resize { set, from, to } in resizes {
            let Metadata { name, uid, .. } = &set.metadata;
            let mut object = match written.remove(uid) {
                Some(object) => object,
                None => match self.get_if_unchanged(&set).await? {
                    Some(object) => object,
                    None => return Ok(Step::Waits),
                },
            };
            object["spec"]["replicas"] = to.into();
            revision::annotate_size(annotations(&mut object), Limits::new(&state.deployment));
            written.insert(uid.clone(), self.update(&state.deployment, object).await?);
            if from != to {
                let way = if from < to { "up" } else { "down" };
                let message = format!("Scaled {way} replica set {name} from {from} to {to}");
                self.events.event(&state.object, EventType::Normal, "ScalingReplicaSet", &message).await;
            }
        }
        Ok(Step::Done)
    }

    /// Deletes the oldest empty ReplicaSets beyond `revisionHistoryLimit`.
    async fn clean_up(
        &self,
        state: &SyncState,
        sets: &ReplicaSets,
        selector: &Selector,
    ) -> Result<(), ApiError> {
        let limit = state.deployment.spec.revision_history_limit.filter(|limit| *limit != i32::MAX);
        let Some(limit) = limit.and_then(|limit| usize::try_from(limit).ok()) else { return Ok(()) };
        let mut old: Vec<_> = sets.old.iter().filter(|set| !set.metadata.is_deleting()).collect();
        let surplus = old.len().saturating_sub(limit);
        old.sort_by_key(|set| replica_sets::revision(set));
        let is_unused = |set: &&&Arc<ReplicaSet>| {
            let is_seen = set.metadata.generation <= set.status.observed_generation;
            set.status.replicas == 0 && set.spec.replicas == 0 && is_seen
        };
        let unused: Vec<_> = old.iter().take(surplus).filter(is_unused).collect();
        if unused.is_empty() || !self.consistency.ensure_ready(&state.deployment.metadata, selector).await? {
            return Ok(());
        }
        for set in unused {
            let Metadata { namespace, name, uid, resource_version, .. } = &set.metadata;
            // With preconditions: it may be about to be scaled up.
            let options = DeleteOptions {
                uid: Some(uid.clone()),
                resource_version: Some(*resource_version),
                ..DeleteOptions::default()
            };
            self.client.delete(&ReplicaSet::path(namespace, name), &options).await.ignore_not_found()?;
            let write = Write::Deleted(Arc::clone(name), uid.clone());
            self.consistency.wrote(&state.deployment.metadata.uid, write);
        }
        Ok(())
    }

    /// Takes the template of an older revision, where a client has asked for that.
    async fn roll_back(&self, mut state: SyncState, sets: &ReplicaSets) -> Result<Step, ApiError> {
        let mut numbers: Vec<i64> = sets.all().filter_map(|set| replica_sets::revision(set)).collect();
        numbers.sort_unstable_by(|one, other| other.cmp(one));
        let wanted = match state.rollback_to().unwrap_or_default() {
            0 => numbers.get(1).copied().unwrap_or_default(),
            wanted => wanted,
        };
        let name = state.deployment.metadata.name.clone();
        let set = sets.all().find(|set| wanted != 0 && replica_sets::revision(set) == Some(wanted));
        let (kind, reason, message) = match set {
            None if wanted == 0 => {
                let message = "Unable to find last revision.".to_owned();
                (EventType::Warning, "DeploymentRollbackRevisionNotFound", message)
            }
            None => {
                let message = "Unable to find the revision to rollback to.".to_owned();
                (EventType::Warning, "DeploymentRollbackRevisionNotFound", message)
            }
            Some(set) if set.spec.template.is_same_without_hash(&state.deployment.spec.template) => {
                let message = format!(
                    "The rollback revision contains the same template as current deployment \"{name}\""
                );
                (EventType::Warning, "DeploymentRollbackTemplateUnchanged", message)
            }
            Some(set) => {
                let Some(set) = self.get_if_unchanged(set).await? else { return Ok(Step::Waits) };
                revision::restore(&mut state.object, &set);
                let message = format!("Rolled back deployment \"{name}\" to revision {wanted}");
                (EventType::Normal, "DeploymentRollback", message)
            }
        };
        annotations(&mut state.object).remove(revision::ROLLBACK_TO);
        let Metadata { namespace, name, .. } = &state.deployment.metadata;
        self.client.update(&Deployment::path(namespace, name), &state.object).await?;
        self.events.event(&state.object, kind, reason, &message).await;
        Ok(Step::Done)
    }

    /// Writes the status that follows from the ReplicaSets, with the progress of a rollout.
    async fn sync_status(
        &self,
        mut state: SyncState,
        sets: &ReplicaSets,
        is_rollout: bool,
    ) -> Result<Step, ApiError> {
        let now = self.clock.now();
        state.status = match is_rollout {
            true => state.status.calculate_rollout(&state.deployment, sets, now),
            false => state.status.calculate(&state.deployment, sets, now),
        };
        if is_rollout {
            self.copy_failure(&mut state.status, sets).await?;
            if let Some(time) = state.status.progress_check_after(&state.deployment, now) {
                self.queue.add_after(state.deployment.metadata.key(), time.max(Duration::from_secs(1)));
            }
        }
        self.update_status(state).await
    }

    /// Copies a ReplicaSet's `ReplicaFailure` condition to the Deployment.
    async fn copy_failure(&self, status: &mut DeploymentStatus, sets: &ReplicaSets) -> Result<(), ApiError> {
        let failure = |set: &Arc<ReplicaSet>| {
            let failure = condition(&set.status.conditions, status::FAILURE)?;
            Some((Arc::clone(set), failure.reason().to_owned()))
        };
        let Some((set, reason)) = sets.new.iter().chain(&sets.old).find_map(failure) else {
            status.remove(status::FAILURE);
            return Ok(());
        };
        if status.condition(status::FAILURE).is_none_or(|current| current.reason != reason) {
            let Metadata { namespace, name, .. } = &set.metadata;
            let object: Value = self.client.get(&ReplicaSet::path(namespace, name)).await?;
            let conditions = object["status"]["conditions"].as_array().into_iter().flatten();
            let failure = conditions.filter_map(|current| Condition::deserialize(current).ok());
            failure.filter(Condition::is_failure).for_each(|failure| status.set(failure.copied()));
        }
        Ok(())
    }

    /// Writes the status and revision of a Deployment, if they changed.
    async fn update_status(&self, mut state: SyncState) -> Result<Step, ApiError> {
        let was = DeploymentStatus::deserialize(&state.object["status"]).unwrap_or_default();
        let number = state.object["metadata"]["annotations"][REVISION].as_str();
        if was == state.status && number == state.deployment.metadata.annotations.get(REVISION) {
            return Ok(Step::Nothing);
        }
        state.object["status"] = serde_json::to_value(&state.status).expect("a status is JSON");
        let Metadata { namespace, name, .. } = &state.deployment.metadata;
        let path = format!("{}/status", Deployment::path(namespace, name));
        self.client.update(&path, &state.object).await?;
        Ok(Step::Done)
    }

    /// The full ReplicaSet, if it still has the cached resource version; if not, its next event is on the way.
    async fn get_if_unchanged(&self, set: &ReplicaSet) -> Result<Option<Value>, ApiError> {
        let Metadata { namespace, name, resource_version, .. } = &set.metadata;
        let found: Option<Value> = self.client.find(&ReplicaSet::path(namespace, name)).await?;
        let version = resource_version.to_string();
        Ok(found.filter(|object| object["metadata"]["resourceVersion"] == *version))
    }

    async fn update(&self, deployment: &Deployment, set: Value) -> Result<Value, ApiError> {
        let Metadata { namespace, .. } = &deployment.metadata;
        let name = set["metadata"]["name"].as_str().unwrap_or_default();
        let updated = self.client.update(&ReplicaSet::path(namespace, name), &set).await;
        let updated = updated.inspect_err(|_| self.consistency.invalidate(&deployment.metadata.uid))?;
        self.wrote(deployment, &updated)?;
        Ok(updated)
    }

    /// Records a write in the consistency store; returns the decoded ReplicaSet.
    fn wrote(&self, deployment: &Deployment, set: &Value) -> Result<Arc<ReplicaSet>, ApiError> {
        let unreadable = |error| ApiError::new(format!("cannot decode ReplicaSet: {error}"));
        let set = ReplicaSet::deserialize(set).map_err(unreadable)?;
        let write = Write::Applied(Arc::clone(&set.metadata.name), set.metadata.resource_version);
        self.consistency.wrote(&deployment.metadata.uid, write);
        Ok(Arc::new(set))
    }

    /// Resolves a controller reference.
    fn owner(&self, namespace: &str, owner: &OwnerReference) -> Option<Arc<Deployment>> {
        let found = self.deployments.get(namespace, &owner.name)?;
        Some(found).filter(|found| *owner.kind == *"Deployment" && found.metadata.uid == owner.uid)
    }

    fn enqueue_owner(&self, namespace: &str, owner: Option<&OwnerReference>) {
        if let Some(deployment) = owner.and_then(|owner| self.owner(namespace, owner)) {
            self.queue.add(deployment.metadata.key());
        }
    }

    fn on_set(&self, old: Option<&ReplicaSet>, set: &ReplicaSet) {
        let metadata = &set.metadata;
        let (was, owner) = (old.and_then(|old| old.metadata.controller()), metadata.controller());
        self.orphans.applied(metadata);
        if was != owner {
            self.enqueue_owner(&metadata.namespace, was);
        }
        self.enqueue_owner(&metadata.namespace, owner);
        if owner.is_some() || old.is_some_and(|old| was.is_none() && old.metadata.labels == metadata.labels) {
            return;
        }
        let deployments = self.deployments.select(&metadata.namespace, &Selector::default());
        let is_matched = |deployment: &&Arc<Deployment>| {
            let selector = deployment.spec.selector.as_ref().filter(|selector| !selector.is_empty());
            selector.is_some_and(|selector| selector.matches(|name| metadata.labels.get(name)))
        };
        let matched = deployments.iter().filter(is_matched);
        matched.for_each(|deployment| self.queue.add(deployment.metadata.key()));
    }

    /// A `Recreate` rollout may have waited for this deletion.
    fn on_pod_deleted(&self, pod: &Pod) {
        let namespace = &pod.metadata.namespace;
        let Some(owner) = pod.metadata.controller().filter(|owner| *owner.kind == *"ReplicaSet") else {
            return;
        };
        let set = self.sets.get(namespace, &owner.name).filter(|set| set.metadata.uid == owner.uid);
        let deployment = set.and_then(|set| self.owner(namespace, set.metadata.controller()?));
        if let Some(deployment) = deployment.filter(|one| &*one.spec.strategy.kind == RECREATE) {
            self.queue.add(deployment.metadata.key());
        }
    }
}

impl SyncState {
    /// The revision whose template is asked for, 0 for the one before.
    fn rollback_to(&self) -> Option<i64> {
        self.object["metadata"]["annotations"][revision::ROLLBACK_TO].as_str()?.parse().ok()
    }
}

/// The annotations of an object, to be changed.
fn annotations(object: &mut Value) -> &mut Map<String, Value> {
    let current = &mut object["metadata"]["annotations"];
    if !current.is_object() {
        *current = Map::new().into();
    }
    current.as_object_mut().expect("it is one now")
}

impl Controller for DeploymentController {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("apps", "deployments") || resource.is("apps", "replicasets") || resource.is("", "pods")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        match event {
            Event::Applied { new: Object::Deployment(deployment), .. } => {
                self.queue.add(deployment.metadata.key());
            }
            Event::Deleted(Object::Deployment(deployment)) => {
                self.consistency.clear(&deployment.metadata.uid)
            }
            Event::Applied { old, new: Object::ReplicaSet(set) } => {
                self.on_set(old.as_ref().and_then(ReplicaSet::of).map(|old| &**old), set);
            }
            Event::Deleted(Object::ReplicaSet(set)) => {
                self.orphans.deleted(&set.metadata);
                self.annotated.lock().remove(&set.metadata.uid);
                self.enqueue_owner(&set.metadata.namespace, set.metadata.controller());
            }
            Event::Deleted(Object::Pod(pod)) => self.on_pod_deleted(pod),
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |key| self.reconcile(key)))
    }
}
