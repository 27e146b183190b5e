//! Deletes expired bootstrap tokens.
//!
//! Source: k8s.io/kubernetes `pkg/controller/bootstrap/tokencleaner.go`, k8s.io/cluster-bootstrap `util/secrets`.

use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::{ApiError, Client, Clock, Controller, DeleteOptions, Event, Resource, WorkQueue};
use serde_json::Value;

use super::{SECRETS, TYPE, expiration, is_token};
use crate::Context;

pub(crate) struct TokenCleaner {
    client: Client,
    clock: Arc<dyn Clock>,
    /// Names of Secrets.
    queue: WorkQueue<Arc<str>>,
}

impl TokenCleaner {
    pub(crate) fn new(context: &Context) -> TokenCleaner {
        TokenCleaner {
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, name: Arc<str>) -> Result<(), ApiError> {
        let path = format!("{SECRETS}/{name}");
        let secret = self.client.find::<Value>(&path).await?;
        let Some(secret) = secret.filter(|secret| secret["type"] == TYPE) else { return Ok(()) };
        let Some(end) = expiration(&secret) else { return Ok(()) };
        let left = end.since(self.clock.now());
        if !left.is_zero() {
            self.queue.add_after(name, left);
            return Ok(());
        }
        let uid = secret["metadata"]["uid"].as_str().map(Into::into);
        match self.client.delete(&path, &DeleteOptions { uid, ..DeleteOptions::default() }).await {
            Err(error) if !error.is_not_found() && !error.is_conflict() => Err(error),
            _ => Ok(()),
        }
    }
}

impl Controller for TokenCleaner {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("", "secrets")
    }

    fn on_event(&self, resource: &Resource, event: &Event) {
        if let Event::Applied { new, .. } = event
            && is_token(resource, new.metadata())
        {
            self.queue.add(Arc::clone(&new.metadata().name));
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(1, |name| self.reconcile(name)))
    }
}
