//! The StatefulSet controller: pods with stable names and claims, created, updated and deleted in order.
//!
//! # Invariants
//! - A sync reads the set live, and acts only on caches that have its own writes and those of the previous leader
//!   ([`crate::consistency`]).
//! - A set that is being deleted gets only its status.
//! - A revision that a pod or the status names is never deleted.
//!
//! Source: k8s.io/kubernetes `pkg/controller/statefulset`.

mod control;
mod identity;
mod plan;
mod retention;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use keelson_client::views::{
    ControllerRevision, Metadata, NamespacedName, Object, PersistentVolumeClaim, Pod, StatefulSet,
    StatefulSetStatus,
};
use keelson_client::{
    ApiError, Cache, Client, Clock, Controller, Event, EventType, Resource, Selector, WorkQueue,
};

use crate::Context;
use crate::consistency::RECHECKED_AFTER;
use crate::controller_ref::Claims;
use crate::dependents::{Dependents, Selecting};
use crate::history::{self, History, Revisions};
use crate::live::Live;
use crate::pod_control::{PodControl, slow_start};
use crate::pod_status::next_available;
use control::Control;
use plan::{Action, Members, Plan, Step};

const WORKERS: usize = 5;
/// A sync scans all pods of a set, so their events are batched the longer, the more there are.
const DEBOUNCE_PER_POD: Duration = Duration::from_micros(50);
const DEBOUNCE_MAX: Duration = Duration::from_secs(1);
/// The label of a revision that has its hash.
const HASH_LABEL: &str = "controller.kubernetes.io/hash";
/// With the value `true`, a corrected template replaces the broken pod that halts an ordered update.
const REPLACE_STUCK_PODS: &str = "apps.keelson.dev/replace-stuck-pods";

pub(crate) struct StatefulSetController {
    client: Client,
    clock: Arc<dyn Clock>,
    sets: Cache<StatefulSet>,
    claims: Cache<PersistentVolumeClaim>,
    pods: Dependents<Pod>,
    control: PodControl,
    history: History,
    queue: WorkQueue<NamespacedName>,
}

impl Selecting for StatefulSet {
    fn selector(&self) -> Option<&Selector> {
        self.spec.selector.as_deref()
    }
}

impl StatefulSetController {
    pub(crate) fn new(context: &Context) -> StatefulSetController {
        let pods = context.informers.cache();
        StatefulSetController {
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            sets: context.informers.cache(),
            claims: context.informers.cache(),
            control: PodControl::new(context, "statefulset-controller", &pods),
            pods: Dependents::new(pods),
            history: History::new(context, HASH_LABEL),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        let Some(set) = Live::<StatefulSet>::read(&self.client, &key).await? else { return Ok(()) };
        let StatefulSet { metadata, spec, status } = &set.view;
        let Some(selector) = set.view.selector() else { return Ok(()) };
        if !self.control.consistency.ensure_ready(metadata, selector).await? {
            self.queue.add_after(key, RECHECKED_AFTER);
            return Ok(());
        }
        let claims = Claims::new(metadata, selector, self.pods.candidates(metadata))
            .only(metadata, |pod| identity::ordinal(&set.view, pod).is_some());
        let pods = claims.apply(&self.client, &set.view).await?;
        if metadata.is_deleting() {
            let revisions = [status.current_revision.as_str(), status.update_revision.as_str()];
            let members = Members::new(&set.view, &pods, revisions, self.clock.now());
            return self.write_status(&set, members.status(&[], status.collision_count)).await;
        }
        if &*spec.update_strategy.kind == "Recreate" {
            let message = format!(
                "statefulset {key} uses Recreate strategy but feature gate StatefulSetRecreateStrategy is disabled"
            );
            self.control.events.event(&set.view, EventType::Warning, "UnknownStrategy", &message).await;
            return Ok(());
        }
        let Some(revisions) = self.history.sync(&set, selector, status.collision_count).await? else {
            self.queue.add_after(key, RECHECKED_AFTER);
            return Ok(());
        };
        self.sync(&set, &pods, &revisions).await
    }

    /// Takes the next steps, writes the status also if one fails, and trims the history.
    async fn sync(
        &self,
        set: &Live<StatefulSet>,
        pods: &[Arc<Pod>],
        revisions: &Revisions,
    ) -> Result<(), ApiError> {
        let StatefulSet { metadata, spec, status } = &set.view;
        let named = revisions.older.iter().find(|one| *one.metadata.name == *status.current_revision);
        let (current, update) = (named.unwrap_or(&revisions.latest), &*revisions.latest.metadata.name);
        let now = self.clock.now();
        let members = Members::new(&set.view, pods, [&*current.metadata.name, update], now);
        let plan = members.plan(set.annotation(REPLACE_STUCK_PODS) == Some("true"));
        let mut done = Vec::new();
        let managed = self.execute(set, plan, current, update, &mut done).await;
        let written = self.write_status(set, members.status(&done, revisions.collisions)).await;
        if let Some(next) = next_available(pods, spec.min_ready_seconds, now) {
            self.queue.add_after(metadata.key(), next.since(self.clock.now()));
        }
        let expired = expired(&set.view, pods, &revisions.older);
        managed.and(written).and(self.history.delete(&metadata.uid, &expired).await)
    }

    /// Runs the stages of a plan until one fails; `done` receives the steps of the others.
    async fn execute(
        &self,
        set: &Live<StatefulSet>,
        plan: Plan,
        current: &ControllerRevision,
        update: &str,
        done: &mut Vec<Step>,
    ) -> Result<(), ApiError> {
        let is_needed = plan.iter().flatten().any(|step| step.action == Action::CreateCurrent);
        let is_older = *current.metadata.name != *update;
        let older = if is_needed && is_older { Some(self.history.template(current).await?) } else { None };
        let control = Control {
            client: &self.client,
            pods: &self.control,
            claims: &self.claims,
            set,
            current: (&*current.metadata.name, older.as_ref().unwrap_or(set.template())),
            update,
        };
        for mut steps in plan {
            steps.retain(|step| control.is_needed(step));
            if plan::is_parallel(&set.view) {
                slow_start(steps.clone(), |step| control.run(step)).await?;
            } else {
                for step in steps.clone() {
                    control.run(step).await?;
                }
            }
            done.extend(steps);
        }
        Ok(())
    }

    async fn write_status(&self, set: &Live<StatefulSet>, status: StatefulSetStatus) -> Result<(), ApiError> {
        if status == set.view.status { Ok(()) } else { set.write_status(&self.client, status).await }
    }

    fn enqueue(&self, set: &StatefulSet) {
        let pods = u32::try_from(set.status.replicas).unwrap_or_default();
        self.queue.add_after(set.metadata.key(), (DEBOUNCE_PER_POD * pods).min(DEBOUNCE_MAX));
    }

    fn on_pod(&self, event: &Event) {
        self.pods.on_event(event, &self.sets).iter().for_each(|set| self.enqueue(set));
        // A foreign pod may have held the name.
        if let Event::Deleted(gone) = event
            && let Some((parent, _)) = identity::split(&gone.metadata().name)
            && let Some(set) = self.sets.get(&gone.metadata().namespace, parent)
        {
            self.enqueue(&set);
        }
    }

    fn on_claim(&self, event: &Event, claim: &Metadata) {
        let is_same = |old: &Metadata| old.owner_references == claim.owner_references;
        if matches!(event, Event::Applied { old: Some(old), .. } if is_same(old.metadata())) {
            return;
        }
        let sets = self.sets.select(&claim.namespace, &Selector::default());
        sets.iter().filter(|set| identity::is_claim_of(set, &claim.name)).for_each(|set| self.enqueue(set));
    }
}

/// The oldest unused revisions beyond `revisionHistoryLimit`.
fn expired(
    set: &StatefulSet,
    pods: &[Arc<Pod>],
    older: &[Arc<ControllerRevision>],
) -> Vec<Arc<ControllerRevision>> {
    let mut used: BTreeSet<&str> = pods.iter().map(|pod| plan::revision(pod)).collect();
    used.insert(&set.status.current_revision);
    let mut unused: Vec<_> =
        older.iter().filter(|one| !used.contains(&*one.metadata.name)).cloned().collect();
    unused.truncate(unused.len().saturating_sub(history::limit(set.spec.revision_history_limit)));
    unused
}

impl Controller for StatefulSetController {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("apps", "statefulsets")
            || resource.is("apps", "controllerrevisions")
            || resource.is("", "pods")
            || resource.is("", "persistentvolumeclaims")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        match event.object() {
            Some(Object::Pod(_)) => self.on_pod(event),
            Some(Object::PersistentVolumeClaim(claim)) => self.on_claim(event, &claim.metadata),
            Some(Object::ControllerRevision(_)) => {
                self.history
                    .on_event(event, &self.sets)
                    .iter()
                    .for_each(|set| self.queue.add(set.metadata.key()));
            }
            Some(Object::StatefulSet(set)) if matches!(event, Event::Deleted(_)) => {
                self.control.consistency.clear(&set.metadata.uid);
                self.history.clear(&set.metadata.uid);
            }
            Some(Object::StatefulSet(set)) => self.enqueue(set),
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |key| self.reconcile(key)))
    }
}
