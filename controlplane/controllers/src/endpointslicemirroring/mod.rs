//! Mirrors user-managed Endpoints into EndpointSlices.
//!
//! # Invariants
//! - Only Endpoints of services without a selector are mirrored.
//! - Slices of other managers are left alone.
//!
//! Each sync reads full objects: there are few such Services, and annotations are mirrored too.
//!
//! Source: k8s.io/kubernetes `pkg/controller/endpointslicemirroring`.

mod reconciler;

use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::views::{EndpointSlice, Endpoints, NamespacedName, Object, Service, View};
use keelson_client::{
    ApiError, Cache, Client, Controller, Event, EventRecorder, EventType, Resource, Selector, WorkQueue,
};
use keelson_kinds::selector::labels::{Operator, Requirement};
use serde_json::Value;

use crate::Context;
use crate::endpoint::LEADER;
use crate::endpointslice::reconciler::{MANAGED_BY, SERVICE_NAME};
use crate::endpointslice::tracker::WriteTracker;
use crate::endpointslice::{delete, service_of};
use reconciler::{ENDPOINTS_MAX, MANAGER, Plan};

const WORKERS: usize = 5;
const SKIP: &str = "endpointslice.kubernetes.io/skip-mirror";

pub(crate) struct EndpointSliceMirroringController {
    client: Client,
    events: EventRecorder,
    services: Cache<Service>,
    endpoints: Cache<Endpoints>,
    slices: Cache<EndpointSlice>,
    writes: WriteTracker,
    queue: WorkQueue<NamespacedName>,
}

impl EndpointSliceMirroringController {
    pub(crate) fn new(context: &Context) -> EndpointSliceMirroringController {
        EndpointSliceMirroringController {
            client: context.client.clone(),
            events: EventRecorder::new(
                &context.client,
                &context.clock,
                "endpoint-slice-mirroring-controller",
            ),
            services: context.informers.cache(),
            endpoints: context.informers.cache(),
            slices: context.informers.cache(),
            writes: WriteTracker::default(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        if !self.writes.is_observed(&key, self.slices.revision()) {
            return Ok(());
        }
        let slices = self.mirrored(&key);
        let current = self.endpoints.get(&key.namespace, &key.name);
        let service = self.services.get(&key.namespace, &key.name);
        let is_mirrored = current.is_some_and(|current| should_mirror(&current))
            && service.is_some_and(|service| service.spec.selector.is_none());
        let whole = match is_mirrored {
            true => self.client.find::<Value>(&Endpoints::path(&key.namespace, &key.name)).await?,
            false => None,
        };
        let Some(endpoints) = whole else {
            for slice in &slices {
                delete(&self.client, slice).await?;
            }
            return Ok(());
        };
        let mut existing = Vec::new();
        for slice in &slices {
            let path = EndpointSlice::path(&key.namespace, &slice.metadata.name);
            existing.extend(self.client.find::<Value>(&path).await?);
        }
        let plan = reconciler::plan(&endpoints, existing);
        self.record_events(&endpoints, &plan).await;
        self.write(&key, plan, &slices, !endpoints["metadata"]["deletionTimestamp"].is_null()).await
    }

    /// The slices that this controller has created for some Endpoints.
    fn mirrored(&self, key: &NamespacedName) -> Vec<Arc<EndpointSlice>> {
        let equals = |name: &str, value: &str| {
            Requirement::new(name.to_owned(), Operator::Equals, vec![value.to_owned()])
        };
        // Endpoints whose name is no value of a label have no service.
        let (Ok(name), Ok(manager)) = (equals(SERVICE_NAME, &key.name), equals(MANAGED_BY, MANAGER)) else {
            return Vec::new();
        };
        let mut slices = self.slices.select(&key.namespace, &Selector::of(vec![name, manager]));
        slices.retain(|slice| !slice.metadata.is_deleting());
        slices
    }

    async fn record_events(&self, endpoints: &Value, plan: &Plan) {
        if plan.invalid > 0 {
            let why =
                format!("Skipped {} invalid IP addresses when mirroring to EndpointSlices", plan.invalid);
            self.events.event(endpoints, EventType::Warning, "InvalidIPAddress", &why).await;
        }
        if plan.skipped > plan.invalid {
            let why = format!(
                "A max of {ENDPOINTS_MAX} addresses can be mirrored to EndpointSlices per Endpoints subset. {} addresses were skipped",
                plan.skipped
            );
            self.events.event(endpoints, EventType::Warning, "TooManyAddressesToMirror", &why).await;
        }
    }

    async fn write(
        &self,
        key: &NamespacedName,
        plan: Plan,
        slices: &[Arc<EndpointSlice>],
        is_deleting: bool,
    ) -> Result<(), ApiError> {
        for slice in plan.create.iter().filter(|_| !is_deleting) {
            match self.client.create(&EndpointSlice::path(&key.namespace, ""), slice).await {
                Ok(written) => self.writes.record(key, &written),
                Err(error) if error.is_namespace_terminating() => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        for slice in &plan.update {
            let name = slice["metadata"]["name"].as_str().unwrap_or_default();
            let written = self.client.update(&EndpointSlice::path(&key.namespace, name), slice).await?;
            self.writes.record(key, &written);
        }
        for gone in &plan.delete {
            let is_it = |slice: &&Arc<EndpointSlice>| gone["metadata"]["name"] == *slice.metadata.name;
            if let Some(slice) = slices.iter().find(is_it) {
                delete(&self.client, slice).await?;
            }
        }
        Ok(())
    }
}

fn should_mirror(endpoints: &Endpoints) -> bool {
    endpoints.metadata.labels.get(SKIP) != Some("true")
        && endpoints.metadata.annotations.get(LEADER).is_none()
}

impl Controller for EndpointSliceMirroringController {
    fn watches(&self, resource: &Resource) -> bool {
        ["services", "endpoints"].iter().any(|name| resource.is("", name))
            || resource.is("discovery.k8s.io", "endpointslices")
    }

    fn on_event(&self, resource: &Resource, event: &Event) {
        match (event, event.object()) {
            (_, Some(Object::Service(service))) => {
                let is_mirrored = service.spec.selector.is_none();
                // Only a change that starts or ends mirroring matters.
                let is_changed = match event {
                    Event::Applied { old: Some(Object::Service(old)), .. } => {
                        old.spec.selector.is_none() != is_mirrored
                    }
                    _ => is_mirrored,
                };
                if is_changed {
                    self.queue.add(service.metadata.key());
                }
            }
            (_, Some(Object::Endpoints(current))) => {
                // Most have a service with a selector, and are no concern of this controller.
                let key = current.metadata.key();
                let service = self.services.get(&key.namespace, &key.name);
                if service.is_none_or(|service| service.spec.selector.is_none()) {
                    self.queue.add(key);
                }
            }
            (_, Some(Object::EndpointSlice(slice))) => {
                service_of(slice, MANAGER).into_iter().for_each(|service| self.queue.add(service));
            }
            (Event::Synced, _) if resource.is("discovery.k8s.io", "endpointslices") => {
                self.writes.take_unobserved().into_iter().for_each(|service| self.queue.add(service));
            }
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            // Objects missing from an unsynced cache would count as deleted.
            self.services.synced().await;
            self.endpoints.synced().await;
            self.slices.synced().await;
            self.queue.run(WORKERS, |endpoints| self.reconcile(endpoints)).await;
        })
    }
}
