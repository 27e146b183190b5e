//! Deletes finished Jobs after their `ttlSecondsAfterFinished`.
//!
//! # Invariants
//! - A Job is deleted in the foreground, after its pods.
//! - A live read confirms the expiry first.
//!
//! Source: k8s.io/kubernetes `pkg/controller/ttlafterfinished`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use keelson_client::views::{Job, NamespacedName, Object, View};
use keelson_client::{
    ApiError, Client, Clock, Controller, DeleteOptions, Event, Resource, Timestamp, WorkQueue,
};

use crate::Context;

const WORKERS: usize = 5;

pub(crate) struct TtlAfterFinished {
    client: Client,
    clock: Arc<dyn Clock>,
    queue: WorkQueue<NamespacedName>,
}

/// None if the Job has no TTL or has not finished.
fn expires_at(job: &Job) -> Option<Timestamp> {
    Some(job.finished_at()? + Duration::from_secs(job.spec.ttl_seconds_after_finished?.into()))
}

impl TtlAfterFinished {
    pub(crate) fn new(context: &Context) -> TtlAfterFinished {
        TtlAfterFinished {
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        let path = Job::path(&key.namespace, &key.name);
        let Some(job) = self.client.find::<Job>(&path).await? else { return Ok(()) };
        let Some(end) = expires_at(&job).filter(|_| !job.metadata.is_deleting()) else { return Ok(()) };
        let left = end.since(self.clock.now());
        if !left.is_zero() {
            self.queue.add_after(key, left);
            return Ok(());
        }
        let uid = Some(job.metadata.uid.clone());
        self.client
            .delete(
                &path,
                &DeleteOptions { propagation_policy: "Foreground", uid, ..DeleteOptions::default() },
            )
            .await
    }
}

impl Controller for TtlAfterFinished {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("batch", "jobs")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        if let Event::Applied { new: Object::Job(job), .. } = event
            && expires_at(job).is_some()
        {
            self.queue.add(job.metadata.key());
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |job| self.reconcile(job)))
    }
}
