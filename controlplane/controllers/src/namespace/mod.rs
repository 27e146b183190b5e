//! Empties namespaces that are on their way out, and lets them go.
//!
//! # Invariants
//! - Pods go before anything they may still need.
//! - A namespace goes only when a look at every resource has found nothing in it, and by then nothing new can be made, since the
//!   server compares the namespace in the transaction that makes an object. So there is no need for the five seconds that
//!   upstream waits first. What keeps a namespace stands in its status; it is looked at again as soon as something in it is gone.
//!
//! Source: k8s.io/kubernetes `pkg/controller/namespace`.

mod conditions;
mod contents;

use std::collections::HashSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::{
    ApiError, Client, Clock, Controller, Event, IgnoreNotFound, Resource, WorkQueue, discovery,
};
use parking_lot::Mutex;
use serde_json::Value;

use crate::Context;
use contents::Contents;

/// Namespaces that are emptied at the same time, as upstream.
const WORKERS: usize = 10;
/// Who keeps a namespace until it is empty.
const FINALIZER: &str = "kubernetes";

pub(crate) struct NamespaceController {
    client: Client,
    clock: Arc<dyn Clock>,
    queue: WorkQueue<Arc<str>>,
    /// Those on their way out.
    leaving: Mutex<HashSet<Arc<str>>>,
}

/// Why a namespace stays for now.
#[derive(Debug, thiserror::Error)]
enum Stays {
    #[error(transparent)]
    Refused(#[from] ApiError),
    #[error("something is left in it")]
    Full,
}

impl NamespaceController {
    pub(crate) fn new(context: &Context) -> NamespaceController {
        NamespaceController {
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
            leaving: Mutex::default(),
        }
    }

    async fn reconcile(&self, name: Arc<str>) -> Result<(), Stays> {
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
        // Users may have defined a kind a moment ago.
        let discovered = discovery::discover(&self.client).await?;
        let mut contents = Contents::new(&self.client, discovered, &namespace, self.clock.now());
        contents.delete().await;
        if conditions::update(&mut namespace["status"], &contents.found, self.clock.now()) {
            namespace = self.client.update(&status, &namespace).await?;
        }
        if contents.found.is_something() {
            return Err(Stays::Full);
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
                self.leaving.lock().insert(Arc::clone(&object.name));
                self.queue.add(Arc::clone(&object.name));
            }
            Event::Deleted(_) if resource.is("", "namespaces") => {
                self.leaving.lock().remove(&object.name);
            }
            // It may have been the last thing in it.
            Event::Deleted(_) if self.leaving.lock().contains(&object.namespace) => {
                self.queue.add(Arc::clone(&object.namespace));
            }
            _ => {}
        }
    }

    fn is_for_all_kinds(&self) -> bool {
        true
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |name| self.reconcile(name)))
    }
}
