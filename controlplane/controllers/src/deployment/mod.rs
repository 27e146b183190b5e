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

mod revision;
mod rolling;
mod scale;
mod sets;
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
use sets::{Limits, REVISION, Resize, Sets};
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
    written: ConsistencyStore<ReplicaSet>,
    /// By ReplicaSet, a hash of the Deployment's annotations that it is known to have.
    annotated: Mutex<HashMap<Uid, u64>>,
    queue: WorkQueue<NamespacedName>,
}

/// The Deployment as read for one sync, and the status to write at its end.
struct Turn {
    whole: Value,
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

impl Turn {
    fn new(whole: Value) -> Result<Turn, ApiError> {
        let unreadable = |error| ApiError::new(format!("cannot decode Deployment: {error}"));
        let deployment = Deployment::deserialize(&whole).map_err(unreadable)?;
        let status = match &whole["status"] {
            Value::Null => DeploymentStatus::default(),
            status => DeploymentStatus::deserialize(status).map_err(unreadable)?,
        };
        Ok(Turn { whole, deployment, status })
    }

    /// Copies the revision of the new ReplicaSet.
    fn number(&mut self, revision: &str) {
        self.whole["metadata"]["annotations"][REVISION] = revision.into();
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
            written: ConsistencyStore::new(&context.client, &context.clock, &sets),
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
        let Some(mut turn) = found.map(Turn::new).transpose()? else { return Ok(Step::Nothing) };
        let Some(selector) = turn.deployment.spec.selector.clone() else { return Ok(Step::Nothing) };
        if selector.is_empty() {
            return self.refuse(turn).await;
        }
        let mut found = self.sets.controlled_by(&turn.deployment.metadata.uid);
        found.extend(self.orphans.of(&key.namespace, &self.sets));
        let claimed = claim(&self.client, &turn.deployment, &selector, found).await?;
        let sets = Sets::new(&turn.deployment, claimed);
        if turn.deployment.metadata.is_deleting() {
            return self.finish(turn, &sets, false).await;
        }
        let now = self.clock.now();
        let Turn { deployment, status, .. } = &mut turn;
        status.note_pause(deployment, now);
        // Revision and annotations first, so that clients see the newest revision before its pods.
        match self.annotate(&mut turn, &sets, &selector).await? {
            Step::Nothing => {}
            step => return Ok(step),
        }
        // The previous revision is known only once the new ReplicaSet has its own.
        if !turn.deployment.spec.paused && sets.new.is_some() && turn.rollback_to().is_some() {
            return self.roll_back(turn, &sets).await;
        }
        if turn.deployment.spec.paused || scale::is_scaling_event(&turn.deployment, &sets) {
            let step = self.resize(&turn, scale::scale(&turn.deployment, &sets), &selector).await?;
            if step == Step::Waits {
                return Ok(step);
            }
            // The revision to go back to may be an old one.
            if turn.deployment.spec.paused && turn.rollback_to().is_none() {
                self.clean_up(&turn, &sets, &selector).await?;
            }
            return self.finish(turn, &sets, false).await;
        }
        self.roll_out(turn, sets, &selector).await
    }

    /// One step towards the new template.
    async fn roll_out(&self, mut turn: Turn, mut sets: Sets, selector: &Selector) -> Result<Step, ApiError> {
        let is_recreated = &*turn.deployment.spec.strategy.kind == RECREATE;
        if is_recreated {
            let old = sets.old.iter().filter(|set| set.spec.replicas > 0);
            let resizes: Vec<Resize> = old.map(|set| Resize::new(set, 0)).collect();
            let step = self.resize(&turn, resizes, selector).await?;
            if step == Step::Waits {
                return Ok(step);
            }
            if step == Step::Done || self.has_old_pods(&sets) {
                return self.finish(turn, &sets, true).await;
            }
        }
        if sets.new.is_none() {
            let Some(made) = self.create(&mut turn, &sets, selector).await? else { return Ok(Step::Waits) };
            sets.new = Some(made);
            return self.finish(turn, &sets, true).await;
        }
        let limits = Limits::new(&turn.deployment);
        let resizes = match &sets.new {
            Some(new) if is_recreated && new.spec.replicas != limits.replicas => {
                vec![Resize::new(new, limits.replicas)]
            }
            _ if is_recreated => Vec::new(),
            _ => rolling::next(limits, &sets),
        };
        let step = self.resize(&turn, resizes, selector).await?;
        if step == Step::Waits {
            return Ok(step);
        }
        if step == Step::Nothing && turn.status.is_complete(&turn.deployment) {
            self.clean_up(&turn, &sets, selector).await?;
        }
        self.finish(turn, &sets, true).await
    }

    /// Whether pods of an older template may still run.
    fn has_old_pods(&self, sets: &Sets) -> bool {
        let has_pods = |set: &Arc<ReplicaSet>| {
            let pods = self.pods.controlled_by(&set.metadata.uid);
            set.status.replicas > 0 || pods.iter().any(|pod| !pod.has_ended())
        };
        sets.old.iter().any(has_pods)
    }

    /// Warns about a Deployment that selects all pods, and does nothing else for it.
    async fn refuse(&self, mut turn: Turn) -> Result<Step, ApiError> {
        let message = "This deployment is selecting all pods. A non-empty selector is required.";
        self.events.event(&turn.whole, EventType::Warning, "SelectingAll", message).await;
        turn.status.observed_generation = turn.deployment.metadata.generation;
        self.write(turn).await
    }

    /// Syncs the new ReplicaSet's annotations and revision, and copies the revision to the Deployment.
    async fn annotate(&self, turn: &mut Turn, sets: &Sets, selector: &Selector) -> Result<Step, ApiError> {
        let Some(new) = &sets.new else { return Ok(Step::Nothing) };
        let mut hasher = DefaultHasher::new();
        revision::common(&turn.whole["metadata"]["annotations"])
            .for_each(|(name, value)| (name, value.as_str()).hash(&mut hasher));
        let (sum, next) = (hasher.finish(), sets.next_revision());
        let is_annotated = self.annotated.lock().get(&new.metadata.uid) == Some(&sum);
        let seconds = turn.deployment.spec.min_ready_seconds;
        let is_numbered = sets::revision(new).is_none_or(|number| number >= next);
        if !is_annotated || !is_numbered || new.spec.min_ready_seconds != seconds {
            let Some(mut whole) = self.whole(new).await? else { return Ok(Step::Waits) };
            let common = &turn.whole["metadata"]["annotations"];
            let is_changed = revision::annotate(annotations(&mut whole), common, next);
            if is_changed || new.spec.min_ready_seconds != seconds {
                if !self.written.ensure_ready(&turn.deployment.metadata, selector).await? {
                    return Ok(Step::Waits);
                }
                whole["spec"]["minReadySeconds"] = seconds.into();
                self.update(&turn.deployment, whole).await?;
                return Ok(Step::Done);
            }
            self.annotated.lock().insert(new.metadata.uid.clone(), sum);
        }
        turn.number(new.metadata.annotations.get(REVISION).unwrap_or_default());
        if turn.status.condition(status::PROGRESSING).is_none() {
            let message = format!("Found new replica set \"{}\"", new.metadata.name);
            let Turn { deployment, status, .. } = turn;
            status.note_progress(deployment, "True", "FoundNewReplicaSet", message, self.clock.now());
        }
        Ok(Step::Nothing)
    }

    /// Creates the new ReplicaSet; none if the cache has to catch up first.
    async fn create(
        &self,
        turn: &mut Turn,
        sets: &Sets,
        selector: &Selector,
    ) -> Result<Option<Arc<ReplicaSet>>, ApiError> {
        let Turn { whole, deployment, status } = turn;
        if !self.written.ensure_ready(&deployment.metadata, selector).await? {
            return Ok(None);
        }
        let (limits, number) = (Limits::new(deployment), sets.next_revision());
        let replicas = match sets::is_rolling(deployment) {
            true => rolling::new_size(limits, sets.wanted(), 0),
            false => limits.replicas,
        };
        let owner = reference(deployment);
        let set = revision::replica_set(whole, &owner, status.collision_count, number, replicas, limits);
        let name = set["metadata"]["name"].as_str().unwrap_or_default();
        let namespace = &deployment.metadata.namespace;
        let now = self.clock.now();
        let error = match self.client.create(&ReplicaSet::path(namespace, ""), &set).await {
            Ok(made) => {
                let made = self.wrote(deployment, &made)?;
                if replicas > 0 {
                    let message = format!("Scaled up replica set {name} from 0 to {replicas}");
                    self.events.event(&*whole, EventType::Normal, "ScalingReplicaSet", &message).await;
                }
                let message = format!("Created new replica set \"{name}\"");
                status.note_progress(deployment, "True", "NewReplicaSetCreated", message, now);
                turn.number(&number.to_string());
                return Ok(Some(made));
            }
            Err(error) => error,
        };
        if error.is_namespace_terminating() {
            return Err(error);
        }
        if error.is_already_exists() {
            let there: Value = self.client.get(&ReplicaSet::path(namespace, name)).await?;
            let held = ReplicaSet::deserialize(&there).unwrap_or_default();
            let is_own = held.metadata.controller().is_some_and(|by| by.uid == deployment.metadata.uid);
            if is_own && held.spec.template.is_same_without_hash(&deployment.spec.template) {
                self.wrote(deployment, &there)?;
                return Ok(None);
            }
            // A hash collision: the next attempt gets another name.
            *status.collision_count.get_or_insert(0) += 1;
        } else {
            let message = format!("Failed to create new replica set \"{name}\": {error}");
            self.events.event(&*whole, EventType::Warning, "ReplicaSetCreateError", &message).await;
            status.note_progress(deployment, "False", "ReplicaSetCreateError", message, now);
        }
        let (whole, deployment, status) = (whole.clone(), deployment.clone(), status.clone());
        self.write(Turn { whole, deployment, status }).await?;
        Err(error)
    }

    /// Scales ReplicaSets.
    async fn resize(&self, turn: &Turn, resizes: Vec<Resize>, selector: &Selector) -> Result<Step, ApiError> {
        if resizes.is_empty() {
            return Ok(Step::Nothing);
        }
        if !self.written.ensure_ready(&turn.deployment.metadata, selector).await? {
            return Ok(Step::Waits);
        }
        // One can shrink twice, for two reasons.
        let mut written: HashMap<Uid, Value> = HashMap::new();
        for Resize { set, from, to } in resizes {
            let Metadata { name, uid, .. } = &set.metadata;
            let mut whole = match written.remove(uid) {
                Some(whole) => whole,
                None => match self.whole(&set).await? {
                    Some(whole) => whole,
                    None => return Ok(Step::Waits),
                },
            };
            whole["spec"]["replicas"] = to.into();
            revision::annotate_size(annotations(&mut whole), Limits::new(&turn.deployment));
            written.insert(uid.clone(), self.update(&turn.deployment, whole).await?);
            if from != to {
                let way = if from < to { "up" } else { "down" };
                let message = format!("Scaled {way} replica set {name} from {from} to {to}");
                self.events.event(&turn.whole, EventType::Normal, "ScalingReplicaSet", &message).await;
            }
        }
        Ok(Step::Done)
    }

    /// Deletes the oldest empty ReplicaSets beyond `revisionHistoryLimit`.
    async fn clean_up(&self, turn: &Turn, sets: &Sets, selector: &Selector) -> Result<(), ApiError> {
        let limit = turn.deployment.spec.revision_history_limit.filter(|limit| *limit != i32::MAX);
        let Some(limit) = limit.and_then(|limit| usize::try_from(limit).ok()) else { return Ok(()) };
        let mut old: Vec<_> = sets.old.iter().filter(|set| !set.metadata.is_deleting()).collect();
        let surplus = old.len().saturating_sub(limit);
        old.sort_by_key(|set| sets::revision(set));
        let is_unused = |set: &&&Arc<ReplicaSet>| {
            let is_seen = set.metadata.generation <= set.status.observed_generation;
            set.status.replicas == 0 && set.spec.replicas == 0 && is_seen
        };
        let unused: Vec<_> = old.iter().take(surplus).filter(is_unused).collect();
        if unused.is_empty() || !self.written.ensure_ready(&turn.deployment.metadata, selector).await? {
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
            self.written.wrote(&turn.deployment.metadata.uid, write);
        }
        Ok(())
    }

    /// Takes the template of an older revision, where a client has asked for that.
    async fn roll_back(&self, mut turn: Turn, sets: &Sets) -> Result<Step, ApiError> {
        let mut numbers: Vec<i64> = sets.all().filter_map(|set| sets::revision(set)).collect();
        numbers.sort_unstable_by(|one, other| other.cmp(one));
        let wanted = match turn.rollback_to().unwrap_or_default() {
            0 => numbers.get(1).copied().unwrap_or_default(),
            wanted => wanted,
        };
        let name = turn.deployment.metadata.name.clone();
        let set = sets.all().find(|set| wanted != 0 && sets::revision(set) == Some(wanted));
        let (kind, reason, message) = match set {
            None if wanted == 0 => {
                let message = "Unable to find last revision.".to_owned();
                (EventType::Warning, "DeploymentRollbackRevisionNotFound", message)
            }
            None => {
                let message = "Unable to find the revision to rollback to.".to_owned();
                (EventType::Warning, "DeploymentRollbackRevisionNotFound", message)
            }
            Some(set) if set.spec.template.is_same_without_hash(&turn.deployment.spec.template) => {
                let message = format!(
                    "The rollback revision contains the same template as current deployment \"{name}\""
                );
                (EventType::Warning, "DeploymentRollbackTemplateUnchanged", message)
            }
            Some(set) => {
                let Some(set) = self.whole(set).await? else { return Ok(Step::Waits) };
                revision::restore(&mut turn.whole, &set);
                let message = format!("Rolled back deployment \"{name}\" to revision {wanted}");
                (EventType::Normal, "DeploymentRollback", message)
            }
        };
        annotations(&mut turn.whole).remove(revision::ROLLBACK_TO);
        let Metadata { namespace, name, .. } = &turn.deployment.metadata;
        self.client.update(&Deployment::path(namespace, name), &turn.whole).await?;
        self.events.event(&turn.whole, kind, reason, &message).await;
        Ok(Step::Done)
    }

    /// Writes the status that follows from the ReplicaSets, with the progress of a rollout.
    async fn finish(&self, mut turn: Turn, sets: &Sets, is_rollout: bool) -> Result<Step, ApiError> {
        let now = self.clock.now();
        turn.status = match is_rollout {
            true => turn.status.rolled_out(&turn.deployment, sets, now),
            false => turn.status.counted(&turn.deployment, sets, now),
        };
        if is_rollout {
            self.copy_failure(&mut turn.status, sets).await?;
            if let Some(time) = turn.status.judged_after(&turn.deployment, now) {
                self.queue.add_after(turn.deployment.metadata.key(), time.max(Duration::from_secs(1)));
            }
        }
        self.write(turn).await
    }

    /// Copies a ReplicaSet's `ReplicaFailure` condition to the Deployment.
    async fn copy_failure(&self, status: &mut DeploymentStatus, sets: &Sets) -> Result<(), ApiError> {
        let failure = |set: &Arc<ReplicaSet>| {
            let failure = condition(&set.status.conditions, status::FAILURE)?;
            Some((Arc::clone(set), failure.reason().to_owned()))
        };
        let Some((set, reason)) = sets.new.iter().chain(&sets.old).find_map(failure) else {
            status.remove(status::FAILURE);
            return Ok(());
        };
        if status.condition(status::FAILURE).is_none_or(|held| held.reason != reason) {
            let Metadata { namespace, name, .. } = &set.metadata;
            let whole: Value = self.client.get(&ReplicaSet::path(namespace, name)).await?;
            let conditions = whole["status"]["conditions"].as_array().into_iter().flatten();
            let failure = conditions.filter_map(|held| Condition::deserialize(held).ok());
            failure.filter(Condition::is_failure).for_each(|failure| status.set(failure.copied()));
        }
        Ok(())
    }

    /// Writes the status and revision of a Deployment, if they changed.
    async fn write(&self, mut turn: Turn) -> Result<Step, ApiError> {
        let was = DeploymentStatus::deserialize(&turn.whole["status"]).unwrap_or_default();
        let number = turn.whole["metadata"]["annotations"][REVISION].as_str();
        if was == turn.status && number == turn.deployment.metadata.annotations.get(REVISION) {
            return Ok(Step::Nothing);
        }
        turn.whole["status"] = serde_json::to_value(&turn.status).expect("a status is JSON");
        let Metadata { namespace, name, .. } = &turn.deployment.metadata;
        let path = format!("{}/status", Deployment::path(namespace, name));
        self.client.update(&path, &turn.whole).await?;
        Ok(Step::Done)
    }

    /// The full ReplicaSet, if it still has the cached resource version; if not, its next event is on the way.
    async fn whole(&self, set: &ReplicaSet) -> Result<Option<Value>, ApiError> {
        let Metadata { namespace, name, resource_version, .. } = &set.metadata;
        let found: Option<Value> = self.client.find(&ReplicaSet::path(namespace, name)).await?;
        let version = resource_version.to_string();
        Ok(found.filter(|whole| whole["metadata"]["resourceVersion"] == *version))
    }

    async fn update(&self, deployment: &Deployment, set: Value) -> Result<Value, ApiError> {
        let Metadata { namespace, .. } = &deployment.metadata;
        let name = set["metadata"]["name"].as_str().unwrap_or_default();
        let updated = self.client.update(&ReplicaSet::path(namespace, name), &set).await;
        let updated = updated.inspect_err(|_| self.written.lost(&deployment.metadata.uid))?;
        self.wrote(deployment, &updated)?;
        Ok(updated)
    }

    /// Records a write in the consistency store; returns the decoded ReplicaSet.
    fn wrote(&self, deployment: &Deployment, set: &Value) -> Result<Arc<ReplicaSet>, ApiError> {
        let unreadable = |error| ApiError::new(format!("cannot decode ReplicaSet: {error}"));
        let set = ReplicaSet::deserialize(set).map_err(unreadable)?;
        let write = Write::Applied(Arc::clone(&set.metadata.name), set.metadata.resource_version);
        self.written.wrote(&deployment.metadata.uid, write);
        Ok(Arc::new(set))
    }

    /// Resolves a controller reference.
    fn owner(&self, namespace: &str, owner: &OwnerReference) -> Option<Arc<Deployment>> {
        let found = self.deployments.get(namespace, &owner.name)?;
        Some(found).filter(|found| *owner.kind == *"Deployment" && found.metadata.uid == owner.uid)
    }

    fn wake(&self, namespace: &str, owner: Option<&OwnerReference>) {
        if let Some(deployment) = owner.and_then(|owner| self.owner(namespace, owner)) {
            self.queue.add(deployment.metadata.key());
        }
    }

    fn on_set(&self, old: Option<&ReplicaSet>, set: &ReplicaSet) {
        let metadata = &set.metadata;
        let (was, owner) = (old.and_then(|old| old.metadata.controller()), metadata.controller());
        self.orphans.applied(metadata);
        if was != owner {
            self.wake(&metadata.namespace, was);
        }
        self.wake(&metadata.namespace, owner);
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

impl Turn {
    /// The revision whose template is asked for, 0 for the one before.
    fn rollback_to(&self) -> Option<i64> {
        self.whole["metadata"]["annotations"][revision::ROLLBACK_TO].as_str()?.parse().ok()
    }
}

/// The annotations of an object, to be changed.
fn annotations(object: &mut Value) -> &mut Map<String, Value> {
    let held = &mut object["metadata"]["annotations"];
    if !held.is_object() {
        *held = Map::new().into();
    }
    held.as_object_mut().expect("it is one now")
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
            Event::Deleted(Object::Deployment(deployment)) => self.written.clear(&deployment.metadata.uid),
            Event::Applied { old, new: Object::ReplicaSet(set) } => {
                self.on_set(old.as_ref().and_then(ReplicaSet::of).map(|old| &**old), set);
            }
            Event::Deleted(Object::ReplicaSet(set)) => {
                self.orphans.deleted(&set.metadata);
                self.annotated.lock().remove(&set.metadata.uid);
                self.wake(&set.metadata.namespace, set.metadata.controller());
            }
            Event::Deleted(Object::Pod(pod)) => self.on_pod_deleted(pod),
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |key| self.reconcile(key)))
    }
}
