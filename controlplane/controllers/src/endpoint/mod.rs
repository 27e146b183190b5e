//! The Endpoints controller, for Services with a selector.
//!
//! # Invariants
//! - A sync starts only when the cache has the previous one's write, so flapping readiness is never lost.
//! - Endpoints of Services without a selector are left alone.
//!
//! Source: k8s.io/kubernetes `pkg/controller/endpoint`.

pub(crate) mod subsets;

use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::views::{
    EndpointAddress, EndpointPort, EndpointSubset, Endpoints, Labels, Metadata, NamespacedName, Object, Pod,
    Service, View,
};
use keelson_client::{
    ApiError, Cache, Client, Controller, DeleteOptions, Event, EventRecorder, EventType, IgnoreNotFound,
    Resource, Timestamp, WorkQueue,
};
use serde_json::{Value, json};

use crate::Context;
use crate::endpointslice::services::ServicesOfPods;
use crate::endpointslice::tracker::{TriggerTimeTracker, WriteTracker};
use crate::endpointslice::{TRIGGER_TIME, reconciler, selected_by, set_annotation, target};

const WORKERS: usize = 5;
const MANAGER: &str = "endpoint-controller";
const MANAGED_BY: &str = "endpoints.kubernetes.io/managed-by";
const HEADLESS: &str = "service.kubernetes.io/headless";
const OVER_CAPACITY: &str = "endpoints.kubernetes.io/over-capacity";
/// Marks Endpoints that serve as a leader election lock.
pub(crate) const LEADER: &str = "control-plane.alpha.kubernetes.io/leader";

pub(crate) struct EndpointsController {
    client: Client,
    events: EventRecorder,
    services: Cache<Service>,
    pods: Cache<Pod>,
    endpoints: Cache<Endpoints>,
    by_pod: ServicesOfPods,
    writes: WriteTracker,
    times: TriggerTimeTracker,
    queue: WorkQueue<NamespacedName>,
}

impl EndpointsController {
    pub(crate) fn new(context: &Context) -> EndpointsController {
        EndpointsController {
            client: context.client.clone(),
            events: EventRecorder::new(&context.client, &context.clock, MANAGER),
            services: context.informers.cache(),
            pods: context.informers.cache(),
            endpoints: context.informers.cache(),
            by_pod: ServicesOfPods::new(context.informers.cache()),
            writes: WriteTracker::default(),
            times: TriggerTimeTracker::default(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        let existing = self.endpoints.get(&key.namespace, &key.name);
        let Some(service) = self.services.get(&key.namespace, &key.name) else {
            self.times.forget(&key);
            let Some(existing) = existing else { return Ok(()) };
            let options =
                DeleteOptions { uid: Some(existing.metadata.uid.clone()), ..DeleteOptions::default() };
            let path = Endpoints::path(&key.namespace, &key.name);
            return self.client.delete(&path, &options).await.ignore_not_found().map(drop);
        };
        let Some(selector) = selected_by(&service) else { return Ok(()) };
        if !self.writes.is_observed(&key, self.endpoints.revision()) {
            return Ok(());
        }
        let pods = self.pods.select(&key.namespace, selector);
        let trigger_time = self.times.compute(&service, &pods);
        let mut subsets = subsets::of(&service, &pods);
        let is_truncated = subsets::truncate(&mut subsets);
        if existing.as_ref().is_some_and(|existing| is_up_to_date(existing, &subsets, is_truncated, &service))
        {
            return Ok(());
        }
        let written = self.write(&service, existing.as_deref(), (&subsets, is_truncated), trigger_time).await;
        match written {
            Ok(written) => self.writes.record(&key, &written),
            Err(error) if existing.is_none() && error.is_namespace_terminating() => {}
            Err(error) => {
                let (reason, why) = match &existing {
                    None => ("FailedToCreateEndpoint", "Failed to create endpoint for service"),
                    Some(_) => ("FailedToUpdateEndpoint", "Failed to update endpoint"),
                };
                let about = json!({
                    "apiVersion": "v1", "kind": "Endpoints", "metadata": { "namespace": key.namespace, "name": key.name },
                });
                self.events.event(&about, EventType::Warning, reason, &format!("{why} {key}: {error}")).await;
                return Err(error);
            }
        }
        Ok(())
    }

    /// Creates or updates the Endpoints; returns the stored object.
    async fn write(
        &self,
        service: &Service,
        existing: Option<&Endpoints>,
        (subsets, is_truncated): (&[EndpointSubset], bool),
        trigger_time: Option<Timestamp>,
    ) -> Result<Value, ApiError> {
        let NamespacedName { namespace, name } = service.metadata.key();
        let path = Endpoints::path(&namespace, &name);
        let mut object = match existing {
            Some(existing) => {
                let mut object: Value = self.client.get(&path).await?;
                // The decision rests on the cached version, so that is the precondition.
                object["metadata"]["resourceVersion"] = existing.metadata.resource_version.to_string().into();
                object
            }
            None => json!({ "apiVersion": "v1", "kind": "Endpoints", "metadata": { "name": name } }),
        };
        object["subsets"] = subsets.iter().map(subset).collect();
        let mut labels: Value = own_labels(&service.metadata.labels).collect();
        labels[MANAGED_BY] = MANAGER.into();
        if !reconciler::has_cluster_ip(service) {
            labels[HEADLESS] = "".into();
        }
        object["metadata"]["labels"] = labels;
        set_annotation(&mut object, TRIGGER_TIME, trigger_time.map(|time| time.to_string()));
        set_annotation(&mut object, OVER_CAPACITY, is_truncated.then(|| "truncated".to_owned()));
        match existing {
            Some(_) => self.client.update(&path, &object).await,
            None => self.client.create(&Endpoints::path(&namespace, ""), &object).await,
        }
    }
}

/// Labels without those that have a meaning for Endpoints.
fn own_labels(labels: &Labels) -> impl Iterator<Item = (&str, &str)> {
    labels.iter().filter(|(name, _)| ![HEADLESS, MANAGED_BY].contains(name))
}

fn is_up_to_date(
    existing: &Endpoints,
    subsets: &[EndpointSubset],
    is_truncated: bool,
    service: &Service,
) -> bool {
    let Metadata { labels, annotations, .. } = &existing.metadata;
    labels.get(MANAGED_BY) == Some(MANAGER)
        && own_labels(labels).eq(own_labels(&service.metadata.labels))
        && annotations.get(OVER_CAPACITY).is_some() == is_truncated
        // Other versions of kube-controller-manager have another order.
        && (*existing.subsets == *subsets || subsets::repack(&existing.subsets) == subsets)
}

fn subset(subset: &EndpointSubset) -> Value {
    let mut object = json!({});
    let lists = [("addresses", &subset.addresses), ("notReadyAddresses", &subset.not_ready_addresses)];
    for (name, addresses) in lists.into_iter().filter(|(_, addresses)| !addresses.is_empty()) {
        object[name] = addresses.iter().map(address).collect();
    }
    if !subset.ports.is_empty() {
        object["ports"] = subset.ports.iter().map(port).collect();
    }
    object
}

fn address(address: &EndpointAddress) -> Value {
    let mut object = json!({ "ip": address.ip });
    if !address.hostname.is_empty() {
        object["hostname"] = json!(address.hostname);
    }
    if let Some(node) = &address.node_name {
        object["nodeName"] = json!(node);
    }
    if let Some(reference) = &address.target_ref {
        object["targetRef"] = target(reference);
    }
    object
}

fn port(port: &EndpointPort) -> Value {
    let mut object = json!({ "port": port.port, "protocol": port.protocol });
    for (name, text) in [("name", &port.name), ("appProtocol", &port.app_protocol)] {
        if !text.is_empty() {
            object[name] = json!(text);
        }
    }
    object
}

impl Controller for EndpointsController {
    fn watches(&self, resource: &Resource) -> bool {
        ["services", "pods", "endpoints"].iter().any(|name| resource.is("", name))
    }

    fn on_event(&self, resource: &Resource, event: &Event) {
        match (event, event.object()) {
            (_, Some(Object::Service(service))) => {
                self.by_pod.forget(&service.metadata.namespace);
                self.queue.add(service.metadata.key());
            }
            (_, Some(Object::Pod(_))) => {
                self.by_pod.affected(event).into_iter().for_each(|service| self.queue.add(service));
            }
            (Event::Deleted(_), Some(Object::Endpoints(gone))) => self.queue.add(gone.metadata.key()),
            // Those of others are left alone, even where there is no service of that name.
            (_, Some(Object::Endpoints(existing)))
                if existing.metadata.labels.get(MANAGED_BY) == Some(MANAGER) =>
            {
                self.queue.add(existing.metadata.key());
            }
            (Event::Synced, _) if resource.is("", "endpoints") => {
                self.writes.take_unobserved().into_iter().for_each(|service| self.queue.add(service));
            }
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            // Objects missing from an unsynced cache would count as deleted.
            self.services.synced().await;
            self.pods.synced().await;
            self.endpoints.synced().await;
            // Services may have been deleted while no controller ran.
            let left_over = self.endpoints.list();
            let left_over =
                left_over.iter().filter(|existing| existing.metadata.annotations.get(LEADER).is_none());
            left_over.for_each(|existing| self.queue.add(existing.metadata.key()));
            self.queue.run(WORKERS, |service| self.reconcile(service)).await;
        })
    }
}
