//! The [`Controller`] trait, and running several controllers on shared informers.
//!
//! # Invariants
//! - Level-driven: events only enqueue keys, and a sync decides by the current state, so an event more or less changes nothing.
//! - A controller starts when the caches of all resources that it watches have synced.
//!
//! Source: k8s.io/kubernetes `pkg/controller`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, BoxFuture, Either};

use crate::clock::Clock;
use crate::discovery::Resource;
use crate::informers::{Event, Informers, Subscription};

/// After this time a controller that watches all resources starts with unsynced caches; as upstream's garbage collector.
const SYNC_TIMEOUT: Duration = Duration::from_secs(30);

pub trait Controller: Send + Sync {
    /// Whether it receives the events of a resource.
    fn watches(&self, resource: &Resource) -> bool;

    /// The event handler: enqueues keys and never blocks.
    fn on_event(&self, resource: &Resource, event: &Event);

    /// Whether it watches every resource. Then one that cannot be listed, since its webhook or server is broken, must not block
    /// the others.
    fn watches_all_resources(&self) -> bool {
        false
    }

    /// Runs the workers; never returns. Starts when its caches have synced.
    fn run(&self) -> BoxFuture<'_, ()>;
}

/// A resource that controllers are subscribed to.
pub type Watched = (Resource, Subscription);

/// Runs subscribed controllers; never returns.
pub async fn run(
    controllers: &[Arc<dyn Controller>],
    watched: &[Watched],
    informers: &Informers,
    clock: &dyn Clock,
) {
    let act = |controller: &Arc<dyn Controller>| {
        let controller = Arc::clone(controller);
        async move {
            let own = watched.iter().filter(|(resource, _)| controller.watches(resource));
            let synced = Box::pin(future::join_all(own.map(|(_, subscription)| subscription.synced())));
            if !controller.watches_all_resources() {
                synced.await;
            } else if let Either::Right(_) = future::select(synced, clock.sleep(SYNC_TIMEOUT)).await {
                tracing::warn!(
                    "timed out waiting for caches to sync; starting the controller without some resources"
                );
            }
            controller.run().await;
        }
    };
    future::join(informers.run(), future::join_all(controllers.iter().map(act))).await;
}

/// Subscribes each controller to the served `resources` that it watches.
pub fn subscribe(
    controllers: &[Arc<dyn Controller>],
    resources: &[Resource],
    informers: &Informers,
) -> Vec<Watched> {
    let can_be_watched = |resource: &&Resource| {
        let verbs = ["list", "watch", "delete"];
        resource.preferred && !resource.is_stale && verbs.iter().all(|verb| resource.has_verb(verb))
    };
    let watchers = |resource: &Resource| -> Vec<Arc<dyn Controller>> {
        controllers.iter().filter(|one| one.watches(resource)).cloned().collect()
    };
    let wanted = resources.iter().filter(can_be_watched).map(|resource| (resource, watchers(resource)));
    wanted
        .filter(|(_, watchers)| !watchers.is_empty())
        .map(|(resource, watchers)| {
            let known = resource.clone();
            let subscription = informers.subscribe(resource, move |event| {
                watchers.iter().for_each(|one| one.on_event(&known, event));
            });
            (resource.clone(), subscription)
        })
        .collect()
}
