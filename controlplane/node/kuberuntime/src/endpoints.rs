//! The wait between the deletion of a pod and its stop signal, until Services send it no new connection.
//!
//! # Invariants
//! - A pod waits once, for all its containers, and beside their preStop hooks.
//! - The wait never extends the grace period: it leaves the signal its minimum of it.
//! - A container that is stopped in a pod that goes on does not wait, since its endpoint stays.

use futures::FutureExt;
use futures::future::BoxFuture;

use crate::instance::{GRACE_MIN, Instance};
use crate::manager::Manager;
use crate::pod::{Pod, field};

/// The service proxies of the cluster.
pub trait Endpoints: Send + Sync {
    /// Completes when no node gives new connections to a pod that is being deleted, or after a few seconds.
    fn withdrawn(&self, namespace: &str, name: &str, uid: &str) -> BoxFuture<'static, ()>;
}

impl Manager {
    pub(crate) async fn await_withdrawal(&self, pod: &Pod, instance: &Instance) {
        let object = pod.object();
        let metadata = &object["metadata"];
        let Some(endpoints) = self.endpoints.as_ref().filter(|_| metadata["deletionTimestamp"].is_string())
        else {
            return;
        };
        let begin =
            || endpoints.withdrawn(field(metadata, "namespace"), field(metadata, "name"), &pod.uid).shared();
        tokio::select! {
            biased;
            () = pod.withdrawal.get_or_init(begin).clone() => {}
            () = self.await_deadline(instance, GRACE_MIN) => {}
        }
    }
}
