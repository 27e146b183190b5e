//! The namespace controller: empties terminating namespaces and removes their finalizer.
//!
//! # Invariants
//! - Pods are deleted before anything they may still need.
//! - A namespace is finalized only when every resource is found empty. Nothing can be created by then, since the server compares
//!   the namespace in the transaction of each create; so upstream's initial wait of five seconds is not needed.
//! - The status names the remaining content, and each deletion in the namespace requeues it.
//!
//! Source: k8s.io/kubernetes `pkg/controller/namespace`.

mod conditions;
mod deleter;

use std::collections::HashSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::{
    ApiError, Client, Clock, Controller, Event, IgnoreNotFound, Resource, WorkQueue, discovery,
};
use parking_lot::Mutex;
use serde_json::Value;

use crate::Context;
use deleter::ResourcesDeleter;

/// Namespaces that are emptied at the same time, as upstream.
const WORKERS: usize = 10;
const FINALIZER: &str = "kubernetes";

pub(crate) struct NamespaceController {
    client: Client,
    clock: Arc<dyn Clock>,
    queue: WorkQueue<Arc<str>>,
    terminating: Mutex<HashSet<Arc<str>>>,
}

#[derive(Debug, thiserror::Error)]
enum SyncError {
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error("some content remains in the namespace")]
    ResourcesRemaining,
}

impl NamespaceController {
    pub(crate) fn new(context: &Context) -> NamespaceController {
        NamespaceController {
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
            terminating: Mutex::default(),
        }
    }

    async fn reconcile(&self, name: Arc<str>) -> Result<(), SyncError> {
        let path = format!("/api/v1/namespaces/{name}");
        let Some(mut namespace) = self.client.find::<Value>(&path).await? else { return Ok(()) };
        if namespace["metadata"]["deletionTimestamp"].is_null() {
            return Ok(());
        }
        let status = format!("{path}/status");
        if namespace["status"]["phase"] != "Terminating" {
            namespace["status"]["phase"] = "Terminating".into();
            namespace = self.client.update(&status, &namespace).await?;
        }
        if finalizers(&namespace).is_empty() {
            return Ok(());
        }
        // A CRD may have been created a moment ago.
        let discovered = discovery::discover(&self.client).await?;
        let mut content = ResourcesDeleter::new(&self.client, discovered, &namespace, self.clock.now());
        content.delete().await;
        if conditions::update(&mut namespace["status"], &content.remaining, self.clock.now()) {
            namespace = self.client.update(&status, &namespace).await?;
        }
        if content.remaining.blocks_deletion() {
            return Err(SyncError::ResourcesRemaining);
        }
        let others = finalizers(&namespace).into_iter().filter(|held| held != FINALIZER).collect();
        namespace["spec"]["finalizers"] = Value::Array(others);
        self.client.update(&format!("{path}/finalize"), &namespace).await.ignore_not_found()?;
        Ok(())
    }
}

fn finalizers(namespace: &Value) -> Vec<Value> {
    namespace["spec"]["finalizers"].as_array().cloned().unwrap_or_default()
}

impl Controller for NamespaceController {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("", "namespaces") || resource.namespaced
    }

    fn on_event(&self, resource: &Resource, event: &Event) {
        let Some(object) = event.object().map(|object| object.metadata()) else { return };
        match event {
            Event::Applied { .. } if resource.is("", "namespaces") && object.is_deleting() => {
                self.terminating.lock().insert(Arc::clone(&object.name));
                self.queue.add(Arc::clone(&object.name));
            }
            Event::Deleted(_) if resource.is("", "namespaces") => {
                self.terminating.lock().remove(&object.name);
            }
            // It may have been the last thing in it.
            Event::Deleted(_) if self.terminating.lock().contains(&object.namespace) => {
                self.queue.add(Arc::clone(&object.namespace));
            }
            _ => {}
        }
    }

    fn watches_all_resources(&self) -> bool {
        true
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |name| self.reconcile(name)))
    }
}
