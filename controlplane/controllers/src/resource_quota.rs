//! The resource quota controller: recalculates `status.used`.
//!
//! # Invariants
//! - Usage comes from the evaluators of [`keelson_kinds::quota`], as at admission, which charges new objects itself.
//! - A quota is recalculated when usage may have dropped, when its spec changes, and periodically.
//!
//! Source: k8s.io/kubernetes `pkg/controller/resourcequota`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{self, BoxFuture};
use keelson_client::views::{Condition, NamespacedName, Object, Pod, ResourceQuota};
use keelson_client::{ApiError, Cache, Client, Clock, Controller, Event, Resource, Selector, WorkQueue};
use keelson_kinds::quota::{Evaluator, Quantity, ResourceList, Scope, UsageContext};
use keelson_schema::{Object as Tree, Text, Value};

use crate::Context;

const WORKERS: usize = 5;
const RESYNC_PERIOD: Duration = Duration::from_secs(300);
const QUOTAS: &str = "resourcequotas";

pub(crate) struct ResourceQuotaController {
    client: Client,
    clock: Arc<dyn Clock>,
    quotas: Cache<ResourceQuota>,
    evaluators: Vec<(Resource, Evaluator)>,
    /// The position of each resource in `evaluators`.
    positions: HashMap<Resource, usize>,
    queue: WorkQueue<NamespacedName>,
}

impl ResourceQuotaController {
    pub(crate) fn new(context: &Context) -> ResourceQuotaController {
        let is_counted = |resource: &&Resource| {
            let verbs = ["create", "list", "watch", "delete"];
            resource.namespaced && resource.preferred && verbs.iter().all(|verb| resource.has_verb(verb))
        };
        let evaluator = |resource: &Resource| {
            Evaluator::of(&resource.group, &resource.name).map(|evaluator| (resource.clone(), evaluator))
        };
        let evaluators: Vec<_> = context.resources.iter().filter(is_counted).filter_map(evaluator).collect();
        ResourceQuotaController {
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            quotas: context.informers.cache(),
            positions: evaluators.iter().map(|(resource, _)| resource.clone()).zip(0..).collect(),
            evaluators,
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    fn evaluator(&self, resource: &Resource) -> Option<&Evaluator> {
        self.positions.get(resource).map(|&position| &self.evaluators[position].1)
    }

    async fn reconcile(&self, NamespacedName { namespace, name }: NamespacedName) -> Result<(), ApiError> {
        let all = format!("/api/v1/namespaces/{namespace}/{QUOTAS}");
        let Some(mut quota) = self.client.find_tree_listed(&all, &name).await? else { return Ok(()) };
        let hard = ResourceList::read(quota.at(&["spec", "hard"]));
        let status = quota.object("status");
        let before =
            [status.and_then(|status| status.get("hard")), status.and_then(|status| status.get("used"))];
        let [hard_before, used_before] = before.map(ResourceList::read);
        let is_new = before.iter().any(Option::is_none);
        let (mut used, counted) = self.calculate_usage(&namespace, &hard, &Scope::of_quota(&quota)).await?;
        // A resource without an evaluator here keeps its previous usage.
        for (name, amount) in used_before.iter().filter(|(name, _)| hard.get(name).is_some()) {
            if used.get(name).is_none() {
                used.set(name, amount);
            }
        }
        if !is_new && hard == hard_before && used == used_before {
            return counted;
        }
        let mut status = Tree::new();
        status.set(Text::fixed("hard"), Value::Object(hard.write()));
        status.set(Text::fixed("used"), Value::Object(used.write()));
        quota.set(Text::fixed("status"), Value::Object(status));
        self.client.update_tree(&format!("{all}/{name}/status"), quota).await.and(counted)
    }

    /// The usage of a namespace by objects in all scopes, as far as `hard` limits it; with the error of those that could not be
    /// listed, whose resources are left out.
    async fn calculate_usage(
        &self,
        namespace: &str,
        hard: &ResourceList,
        scopes: &[Scope],
    ) -> Result<(ResourceList, Result<(), ApiError>), ApiError> {
        let classes = if hard.names().any(|name| name.contains('/')) {
            self.objects("/apis/resource.k8s.io/v1/deviceclasses").await?
        } else {
            Vec::new()
        };
        let now = self.clock.now().to_string();
        let around = UsageContext { now: &now, classes: &classes, ..UsageContext::default() };
        let (mut used, mut counted) = (ResourceList::default(), Ok(()));
        for (resource, evaluator) in &self.evaluators {
            let mut tracked = hard.clone();
            tracked.retain(|name| evaluator.tracks(name, around));
            if tracked.is_empty() {
                continue;
            }
            let found = match self.objects(&resource.path(namespace, "")).await {
                Ok(found) => found,
                Err(error) => {
                    counted = Err(error);
                    continue;
                }
            };
            tracked.names().for_each(|name| {
                if used.get(name).is_none() {
                    used.set(name, Quantity::ZERO);
                }
            });
            let pods = match evaluator {
                Evaluator::ResourceClaims => {
                    self.objects(&format!("/api/v1/namespaces/{namespace}/pods")).await?
                }
                _ => Vec::new(),
            };
            let around = UsageContext { pods: &pods, claims: &found, ..around };
            for object in found.iter().filter_map(Value::as_object) {
                if scopes.iter().all(|scope| evaluator.matches_scope(scope, object)) {
                    used.add(&evaluator.usage(object, around));
                }
            }
        }
        used.retain(|name| hard.get(name).is_some());
        Ok((used, counted))
    }

    async fn objects(&self, path: &str) -> Result<Vec<Value>, ApiError> {
        match self.client.get_tree(path).await?.remove("items") {
            Some(Value::List(items)) => Ok(items),
            _ => Ok(Vec::new()),
        }
    }

    /// Enqueues the quotas that track a resource; without a namespace, in all namespaces.
    fn replenish(&self, evaluator: &Evaluator, namespace: Option<&str>) {
        let quotas = match namespace {
            Some(namespace) => self.quotas.select(namespace, &Selector::default()),
            None => self.quotas.list(),
        };
        for quota in quotas {
            let is_tracked =
                |name: &str| evaluator.tracks(name, UsageContext::default()) || name.contains('/');
            if quota.spec.hard.iter().any(|(name, _)| is_tracked(name)) {
                self.queue.add(quota.metadata.key());
            }
        }
    }

    async fn resync(&self) {
        loop {
            self.clock.sleep(RESYNC_PERIOD).await;
            self.quotas.list().iter().for_each(|quota| self.queue.add(quota.metadata.key()));
        }
    }
}

/// Whether an update may lower usage. Increases were charged at admission.
fn may_release_quota(old: &Object, new: &Object) -> bool {
    match (old, new) {
        (Object::Pod(old), Object::Pod(new)) => {
            // Resources freed by a resize count until it completes.
            let resize = |pod: &Pod| {
                let of = |kind| pod.condition(kind).map(Condition::reason).map(str::to_owned);
                [of("PodResizePending"), of("PodResizeInProgress")]
            };
            old.spec != new.spec
                || old.is_terminal() != new.is_terminal()
                || old.metadata.deletion_timestamp != new.metadata.deletion_timestamp
                || resize(old) != resize(new)
        }
        (Object::Service(old), Object::Service(new)) => {
            old.spec.kind != new.spec.kind || old.spec.ports != new.spec.ports
        }
        (Object::PersistentVolumeClaim(old), Object::PersistentVolumeClaim(new)) => {
            old.spec != new.spec || old.status != new.status
        }
        _ => false,
    }
}

impl Controller for ResourceQuotaController {
    fn watches(&self, resource: &Resource) -> bool {
        self.evaluator(resource).is_some()
    }

    fn on_event(&self, resource: &Resource, event: &Event) {
        // Status updates, by admission or this controller, need no recalculation.
        if let Event::Applied { old, new: Object::ResourceQuota(quota) } = event
            && !matches!(old, Some(Object::ResourceQuota(old)) if old.spec == quota.spec)
        {
            self.queue.add(quota.metadata.key());
        }
        let Some(evaluator) = self.evaluator(resource) else { return };
        match event {
            Event::Applied { old: Some(old), new } if may_release_quota(old, new) => {
                self.replenish(evaluator, Some(&new.metadata().namespace));
            }
            Event::Applied { .. } => {}
            Event::Deleted(object) => self.replenish(evaluator, Some(&object.metadata().namespace)),
            // Changes may have been missed while the watch was down.
            Event::Synced => self.replenish(evaluator, None),
        }
    }

    fn watches_all_resources(&self) -> bool {
        true
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        let count = self.queue.run(WORKERS, |key| self.reconcile(key));
        Box::pin(future::join(count, self.resync()).map(drop))
    }
}
