//! Maps pods and pod events to the Services that select them.
//!
//! # Invariants
//! - Selectors are compared with each set of labels once, until a service of the namespace changes.
//!
//! Source: k8s.io/endpointslice `util/controller_utils.go`.

use std::collections::HashMap;
use std::sync::Arc;

use keelson_client::views::{Labels, NamespacedName, Object, Pod, Service};
use keelson_client::{Cache, Event, Selector};
use parking_lot::Mutex;

/// Sets of labels that are remembered of a namespace; each pod of a StatefulSet has one of its own.
const LABELS_MAX: usize = 10_000;

pub(crate) struct ServicesOfPods {
    services: Cache<Service>,
    known: Mutex<HashMap<Arc<str>, ByLabels>>,
}

type ByLabels = HashMap<Arc<Labels>, Arc<[NamespacedName]>>;

impl ServicesOfPods {
    pub(crate) fn new(services: Cache<Service>) -> ServicesOfPods {
        ServicesOfPods { services, known: Mutex::default() }
    }

    /// The services whose selector matches a pod.
    pub(crate) fn of(&self, pod: &Pod) -> Arc<[NamespacedName]> {
        let (namespace, labels) = (&pod.metadata.namespace, &pod.metadata.labels);
        // Locked until the result is cached, so that a concurrent Service change invalidates it.
        let mut known = self.known.lock();
        let known = known.entry(Arc::clone(namespace)).or_default();
        if let Some(services) = known.get(labels) {
            return Arc::clone(services);
        }
        let mut services = self.services.select(namespace, &Selector::default());
        services.retain(|service| {
            let selector = service.spec.selector.as_ref();
            selector.is_some_and(|selector| selector.matches(|name| labels.get(name)))
        });
        let services: Arc<[NamespacedName]> = services.iter().map(|service| service.metadata.key()).collect();
        if known.len() >= LABELS_MAX {
            known.clear();
        }
        known.insert(Arc::clone(labels), Arc::clone(&services));
        services
    }

    /// A service of a namespace is new, changed or gone.
    pub(crate) fn forget(&self, namespace: &str) {
        self.known.lock().remove(namespace);
    }

    /// The services whose endpoints an event of a pod may change.
    pub(crate) fn affected(&self, event: &Event) -> Vec<NamespacedName> {
        let (old, new) = match event {
            Event::Applied { old: Some(Object::Pod(old)), new: Object::Pod(new) } => (Some(old), Some(new)),
            Event::Applied { new: Object::Pod(new), .. } => (None, Some(new)),
            Event::Deleted(Object::Pod(old)) => (Some(old), None),
            _ => return Vec::new(),
        };
        if let (Some(old), Some(new)) = (old, new)
            && !endpoint_changed(old, new)
        {
            return Vec::new();
        }
        let mut affected: Vec<NamespacedName> = Vec::new();
        for pod in [old, new].into_iter().flatten().filter(|pod| is_endpoint(pod)) {
            let services = self.of(pod);
            let more = services.iter().filter(|service| !affected.contains(service)).cloned();
            affected.extend(more.collect::<Vec<_>>());
        }
        affected
    }
}

/// Whether a pod can be behind a service: it has an address and has not ended.
pub(crate) fn is_endpoint(pod: &Pod) -> bool {
    !pod.is_terminal() && !pod.status.pod_ips.is_empty()
}

/// A pod's hostname, if its subdomain is the Service.
pub(crate) fn hostname<'a>(pod: &'a Pod, service: &Service) -> Option<&'a Arc<str>> {
    pod.hostname.as_ref().filter(|_| pod.spec.subdomain == service.metadata.name)
}

/// Whether a change of a pod can change an endpoint, or whose endpoint it is.
fn endpoint_changed(old: &Pod, new: &Pod) -> bool {
    let of = |pod: &Pod| (pod.metadata.is_deleting(), pod.is_ready(), pod.is_terminal());
    of(old) != of(new)
        || old.metadata.uid != new.metadata.uid
        || old.metadata.labels != new.metadata.labels
        || old.status.pod_ips != new.status.pod_ips
        || (&old.hostname, &old.spec.subdomain) != (&new.hostname, &new.spec.subdomain)
}
