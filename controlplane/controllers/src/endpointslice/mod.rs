//! The EndpointSlice controller, for Services with a selector, and helpers shared with the Endpoints controller.
//!
//! Absent on purpose: hints by the annotation `topology-mode`, which `trafficDistribution` replaces.
//!
//! # Invariants
//! - A sync starts only when the cache has the previous one's writes, so flapping readiness is never lost.
//! - Slices of other managers are left alone.
//!
//! Source: k8s.io/kubernetes `pkg/controller/endpointslice`; k8s.io/endpointslice.

pub(crate) mod ports;
pub(crate) mod reconciler;
pub(crate) mod services;
pub(crate) mod tracker;

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::views::{
    Endpoint, EndpointHints, EndpointPort, EndpointSlice, Hint, NamespacedName, Node, Object,
    ObjectReference, Pod, Service, View,
};
use keelson_client::{
    ApiError, Cache, Client, Controller, DeleteOptions, Event, EventRecorder, EventType, IgnoreNotFound,
    Resource, Selector, Timestamp, WorkQueue,
};
use serde_json::{Value, json};

use crate::Context;
use crate::controller_ref::Orphans;
use reconciler::{MANAGED_BY, MANAGER, Origin, Plan, SERVICE_NAME, Slice};
use services::ServicesOfPods;
use tracker::{TriggerTimeTracker, WriteTracker};

const WORKERS: usize = 5;
const ZONE: &str = "topology.kubernetes.io/zone";
/// The time of the change that triggered a write; latencies are measured from it.
pub(crate) const TRIGGER_TIME: &str = "endpoints.kubernetes.io/last-change-trigger-time";

pub(crate) struct EndpointSliceController {
    client: Client,
    events: EventRecorder,
    services: Cache<Service>,
    pods: Cache<Pod>,
    nodes: Cache<Node>,
    slices: Cache<EndpointSlice>,
    orphans: Orphans,
    by_pod: ServicesOfPods,
    writes: WriteTracker,
    times: TriggerTimeTracker,
    queue: WorkQueue<NamespacedName>,
}

impl EndpointSliceController {
    pub(crate) fn new(context: &Context) -> EndpointSliceController {
        EndpointSliceController {
            client: context.client.clone(),
            events: EventRecorder::new(&context.client, &context.clock, "endpoint-slice-controller"),
            services: context.informers.cache(),
            pods: context.informers.cache(),
            nodes: context.informers.cache(),
            slices: context.informers.cache(),
            orphans: Orphans::default(),
            by_pod: ServicesOfPods::new(context.informers.cache()),
            writes: WriteTracker::default(),
            times: TriggerTimeTracker::default(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        let Some(service) = self.services.get(&key.namespace, &key.name) else {
            // The garbage collector deletes its slices.
            self.times.forget(&key);
            return Ok(());
        };
        let Some(selector) = selected_by(&service) else { return Ok(()) };
        if !self.writes.is_observed(&key, self.slices.revision()) {
            return Ok(());
        }
        let pods = self.pods.select(&key.namespace, selector);
        let mut slices = self.slices.controlled_by(&service.metadata.uid);
        // Ownerless slices restored from a backup point at stale pods.
        slices.extend(self.orphans.of(&key.namespace, &self.slices));
        slices.retain(|slice| {
            !slice.metadata.is_deleting() && service_of(slice, MANAGER).as_ref() == Some(&key)
        });
        let trigger_time = self.times.compute(&service, &pods);
        let plan = reconciler::plan(&service, &pods, |name| self.nodes.get("", name), &slices);
        let done = self.write(&service, plan, trigger_time).await;
        if let Err(error) = &done {
            let why = format!("Error updating Endpoint Slices for Service {key}: {error}");
            self.events.event(&*service, EventType::Warning, "FailedToUpdateEndpointSlices", &why).await;
        }
        done
    }

    async fn write(
        &self,
        service: &Service,
        plan: Plan,
        trigger_time: Option<Timestamp>,
    ) -> Result<(), ApiError> {
        let key = service.metadata.key();
        for slice in plan.write {
            if matches!(slice.origin, Origin::New) && service.metadata.is_deleting() {
                continue;
            }
            match self.write_slice(service, &slice, trigger_time).await {
                Ok(written) => self.writes.record(&key, &written),
                Err(error) if error.is_namespace_terminating() => return Ok(()),
                Err(error) => return Err(failed(&slice, &key, &error)),
            }
        }
        for slice in &plan.delete {
            delete(&self.client, slice).await?;
        }
        let why = |pod: &Arc<Pod>| {
            let node = pod.node_name.as_deref().unwrap_or_default();
            format!("skipping Pod {} for Service {key}: Node {node} Not Found", pod.metadata.name)
        };
        // A pod is skipped once for each family of addresses.
        let skipped: BTreeSet<String> = plan.skipped.iter().map(why).collect();
        let mut skipped: Vec<String> = skipped.into_iter().collect();
        match skipped.len() {
            0 => Ok(()),
            1 => Err(ApiError::new(skipped.remove(0))),
            _ => Err(ApiError::new(format!("[{}]", skipped.join(", ")))),
        }
    }

    /// Creates or updates a slice; returns the stored object.
    async fn write_slice(
        &self,
        service: &Service,
        slice: &Slice,
        trigger_time: Option<Timestamp>,
    ) -> Result<Value, ApiError> {
        let (namespace, labels) = (&service.metadata.namespace, json!(reconciler::labels(service)));
        let endpoints: Vec<Value> = slice.endpoints.iter().map(endpoint).collect();
        let (path, mut object) = match &slice.origin {
            Origin::Changed(current) => {
                let path = EndpointSlice::path(namespace, &current.metadata.name);
                let mut object: Value = self.client.get(&path).await?;
                // The decision rests on the cached version, so that is the precondition.
                object["metadata"]["resourceVersion"] = current.metadata.resource_version.to_string().into();
                object["metadata"]["labels"] = labels;
                object["endpoints"] = endpoints.into();
                (Some(path), object)
            }
            Origin::New | Origin::Recycled(_) => {
                let Service { metadata, .. } = service;
                let mut object =
                    new_slice(("Service", &metadata.name, &json!(metadata.uid)), slice.address_type);
                object["metadata"]["labels"] = labels;
                object["endpoints"] = endpoints.into();
                object["ports"] = slice.ports.iter().map(port).collect();
                match &slice.origin {
                    Origin::Recycled(current) => (Some(rename(&mut object, current)), object),
                    _ => (None, object),
                }
            }
        };
        set_annotation(&mut object, TRIGGER_TIME, trigger_time.map(|time| time.to_string()));
        match path {
            Some(path) => self.client.update(&path, &object).await,
            None => self.client.create(&EndpointSlice::path(namespace, ""), &object).await,
        }
    }

    /// Enqueues the Services of the pods on a node that is new or changed its zone.
    fn on_node(&self, old: Option<&Node>, new: &Node) {
        let zone = |node: &Node| node.metadata.labels.get(ZONE).map(str::to_owned);
        if old.is_some_and(|old| zone(old) == zone(new)) {
            return;
        }
        for pod in self.pods.on_node(&new.metadata.name) {
            self.by_pod.of(&pod).iter().for_each(|service| self.queue.add(service.clone()));
        }
    }
}

/// A Service's selector; none if its endpoints are not ours to manage.
pub(crate) fn selected_by(service: &Service) -> Option<&Selector> {
    service.spec.selector.as_deref().filter(|_| &*service.spec.kind != "ExternalName")
}

/// The service of a slice, if a controller manages the slice.
pub(crate) fn service_of(slice: &EndpointSlice, manager: &str) -> Option<NamespacedName> {
    let labels = &slice.metadata.labels;
    let name = labels.get(SERVICE_NAME).filter(|_| labels.get(MANAGED_BY) == Some(manager))?;
    Some(NamespacedName::new(&slice.metadata.namespace, name))
}

/// A slice with an owner and without a name.
pub(crate) fn new_slice((kind, name, uid): (&str, &str, &Value), address_type: &str) -> Value {
    let prefix = if name.len() < 253 { format!("{name}-") } else { name.to_owned() };
    json!({
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {
            "generateName": prefix,
            "ownerReferences": [{
                "apiVersion": "v1", "kind": kind, "name": name, "uid": uid,
                "controller": true, "blockOwnerDeletion": true,
            }],
        },
        "addressType": address_type,
    })
}

/// Makes a new slice replace an existing one; returns its path.
pub(crate) fn rename(object: &mut Value, current: &EndpointSlice) -> String {
    let metadata = object["metadata"].as_object_mut().expect("a slice has metadata");
    metadata.insert("name".to_owned(), json!(current.metadata.name));
    metadata.insert("resourceVersion".to_owned(), current.metadata.resource_version.to_string().into());
    EndpointSlice::path(&current.metadata.namespace, &current.metadata.name)
}

/// Deletes a slice, unless it is gone.
pub(crate) async fn delete(client: &Client, slice: &EndpointSlice) -> Result<(), ApiError> {
    let path = EndpointSlice::path(&slice.metadata.namespace, &slice.metadata.name);
    let options = DeleteOptions { uid: Some(slice.metadata.uid.clone()), ..DeleteOptions::default() };
    client.delete(&path, &options).await.ignore_not_found().map(drop)
}

/// Sets an annotation or removes it.
pub(crate) fn set_annotation(object: &mut Value, name: &str, value: Option<String>) {
    match value {
        Some(value) => object["metadata"]["annotations"][name] = value.into(),
        None => {
            if let Some(annotations) = object["metadata"]["annotations"].as_object_mut() {
                annotations.remove(name);
            }
        }
    }
}

fn failed(slice: &Slice, service: &NamespacedName, error: &ApiError) -> ApiError {
    let what = match &slice.origin {
        Origin::New => "create EndpointSlice".to_owned(),
        Origin::Changed(current) | Origin::Recycled(current) => {
            format!("update {} EndpointSlice", current.metadata.name)
        }
    };
    ApiError { message: format!("failed to {what} for Service {service}: {error}"), ..error.clone() }
}

fn endpoint(endpoint: &Endpoint) -> Value {
    let conditions = &endpoint.conditions;
    let mut object = json!({
        "addresses": endpoint.addresses,
        "conditions": {
            "ready": conditions.ready, "serving": conditions.serving, "terminating": conditions.terminating,
        },
    });
    let fields = object.as_object_mut().expect("it is one");
    let mut set = |name: &str, value: Option<Value>| {
        value.map(|value| fields.insert(name.to_owned(), value));
    };
    set("hostname", endpoint.hostname.as_ref().map(|name| json!(name)));
    set("nodeName", endpoint.node_name.as_ref().map(|name| json!(name)));
    set("zone", endpoint.zone.as_ref().map(|name| json!(name)));
    set("targetRef", endpoint.target_ref.as_ref().map(target));
    set("hints", endpoint.hints.as_ref().map(hints));
    object
}

/// A reference to a pod as it is written.
pub(crate) fn target(target: &ObjectReference) -> Value {
    json!({ "kind": target.kind, "namespace": target.namespace, "name": target.name, "uid": target.uid })
}

fn hints(hints: &EndpointHints) -> Value {
    let names = |hints: &[Hint]| -> Value { hints.iter().map(|hint| json!({ "name": hint.name })).collect() };
    let mut object = json!({});
    for (name, hints) in [("forZones", &hints.for_zones), ("forNodes", &hints.for_nodes)] {
        if !hints.is_empty() {
            object[name] = names(hints);
        }
    }
    object
}

/// A port as slices have it.
pub(crate) fn port(port: &EndpointPort) -> Value {
    let mut object = json!({ "name": port.name, "protocol": port.protocol, "port": port.port });
    if !port.app_protocol.is_empty() {
        object["appProtocol"] = json!(port.app_protocol);
    }
    object
}

impl Controller for EndpointSliceController {
    fn watches(&self, resource: &Resource) -> bool {
        ["services", "pods", "nodes"].iter().any(|name| resource.is("", name))
            || resource.is("discovery.k8s.io", "endpointslices")
    }

    fn on_event(&self, resource: &Resource, event: &Event) {
        match event {
            Event::Applied { new: Object::EndpointSlice(slice), .. } => self.orphans.applied(&slice.metadata),
            Event::Deleted(Object::EndpointSlice(slice)) => self.orphans.deleted(&slice.metadata),
            _ => {}
        }
        match (event, event.object()) {
            (_, Some(Object::Service(service))) => {
                self.by_pod.forget(&service.metadata.namespace);
                self.queue.add(service.metadata.key());
            }
            (_, Some(Object::Pod(_))) => {
                self.by_pod.affected(event).into_iter().for_each(|service| self.queue.add(service));
            }
            (Event::Applied { old, .. }, Some(Object::Node(new))) => {
                self.on_node(old.as_ref().and_then(Node::of).map(|old| &**old), new);
            }
            (
                Event::Applied { old: Some(Object::EndpointSlice(old)), .. },
                Some(Object::EndpointSlice(new)),
            ) => {
                let services = [old, new].into_iter().filter_map(|slice| service_of(slice, MANAGER));
                services.for_each(|service| self.queue.add(service));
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
            // A service whose pods are not known yet would lose its endpoints.
            self.pods.synced().await;
            self.nodes.synced().await;
            self.slices.synced().await;
            self.queue.run(WORKERS, |service| self.reconcile(service)).await;
        })
    }
}
