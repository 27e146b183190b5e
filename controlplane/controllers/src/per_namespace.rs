//! Controllers for the objects that every namespace has: the ServiceAccount `default` ([`serviceaccount`]) and the ConfigMap
//! `kube-root-ca.crt` ([`root_ca_certificate_publisher`]).
//!
//! # Invariants
//! - An up-to-date object is left alone.
//! - Nothing is created in a terminating namespace.
//!
//! Source: k8s.io/kubernetes `pkg/controller/serviceaccount` (`serviceaccounts_controller.go`),
//! `pkg/controller/certificates/rootcacertpublisher`.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::{ApiError, Client, Controller, Event, Resource, WorkQueue};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::Context;

const WORKERS: usize = 4;
const DESCRIPTION: &str = "Contains a CA bundle that can be used to verify the kube-apiserver when using internal endpoints such as the internal service IP or kubernetes.default.svc. No other usage is guaranteed across distributions of Kubernetes clusters.";

pub(crate) struct PerNamespace {
    /// Reads; the account below has the right to write alone.
    reader: Client,
    writer: Client,
    resource: &'static str,
    name: &'static str,
    /// The object to create.
    object: Value,
    /// Restores the managed fields of an existing object.
    repair: fn(&mut Value, &Value),
    /// The active namespaces.
    namespaces: Mutex<BTreeSet<Arc<str>>>,
    queue: WorkQueue<Arc<str>>,
}

/// The service account of pods that name none.
pub(crate) fn serviceaccount(context: &Context) -> PerNamespace {
    let object = json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": "default" } });
    // Users' changes to it are left alone.
    PerNamespace::new(context, ("serviceaccounts", "default"), object, |_, _| {})
}

/// Publishes the CA of the API server's certificate.
pub(crate) fn root_ca_certificate_publisher(context: &Context) -> PerNamespace {
    let name = "kube-root-ca.crt";
    let object = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": { "name": name, "annotations": { "kubernetes.io/description": DESCRIPTION } },
        "data": { "ca.crt": context.signer.ca_bundle() },
    });
    let repair = |found: &mut Value, wanted: &Value| {
        found["data"] = wanted["data"].clone();
        let description = &mut found["metadata"]["annotations"]["kubernetes.io/description"];
        if description.as_str().unwrap_or_default().is_empty() {
            *description = DESCRIPTION.into();
        }
    };
    PerNamespace::new(context, ("configmaps", name), object, repair)
}

impl PerNamespace {
    fn new(
        context: &Context,
        (resource, name): (&'static str, &'static str),
        object: Value,
        repair: fn(&mut Value, &Value),
    ) -> PerNamespace {
        PerNamespace {
            reader: context.reader.clone(),
            writer: context.client.clone(),
            resource,
            name,
            object,
            repair,
            namespaces: Mutex::default(),
            queue: WorkQueue::new(context.clock.clone()),
        }
    }

    async fn reconcile(&self, namespace: Arc<str>) -> Result<(), ApiError> {
        if !self.namespaces.lock().contains(&namespace) {
            return Ok(());
        }
        let all = format!("/api/v1/namespaces/{namespace}/{}", self.resource);
        let one = format!("{all}/{}", self.name);
        let Some(found) = self.reader.find::<Value>(&one).await? else {
            return match self.writer.create(&all, &self.object).await {
                Err(error)
                    if error.is_already_exists()
                        || error.is_namespace_terminating()
                        || error.is_not_found() =>
                {
                    Ok(())
                }
                created => created.map(drop),
            };
        };
        let mut repaired = found.clone();
        (self.repair)(&mut repaired, &self.object);
        if repaired == found { Ok(()) } else { self.writer.update(&one, &repaired).await.map(drop) }
    }
}

impl Controller for PerNamespace {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("", "namespaces") || resource.is("", self.resource)
    }

    fn on_event(&self, resource: &Resource, event: &Event) {
        let Some(object) = event.object().map(|object| object.metadata()) else { return };
        if !resource.is("", "namespaces") {
            if *object.name == *self.name {
                self.queue.add(Arc::clone(&object.namespace));
            }
            return;
        }
        let is_active = matches!(event, Event::Applied { .. }) && !object.is_deleting();
        let mut namespaces = self.namespaces.lock();
        if !is_active {
            namespaces.remove(&object.name);
        } else if namespaces.insert(Arc::clone(&object.name)) {
            self.queue.add(Arc::clone(&object.name));
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |namespace| self.reconcile(namespace)))
    }
}
