//! One loop that makes some objects what they should be.
//!
//! Owns [`Controller`], and [`subscribe`] and [`run`], which run several of them on shared caches.
//!
//! # Invariants
//! - An event only says what to look at.
//! - What to do is decided by what is there, so an event more or less changes nothing. A controller begins when the caches have
//!   everything that it watches.
//!
//! Source: k8s.io/kubernetes `pkg/controller`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, BoxFuture, Either};

use crate::clock::Clock;
use crate::discovery::Resource;
use crate::informers::{Event, Informers, Subscription};

/// After this time a controller of all kinds begins even if one of them cannot be listed; that of the garbage collector upstream.
const PATIENCE: Duration = Duration::from_secs(30);

pub trait Controller: Send + Sync {
    /// Whether it is to be told of a resource.
    fn watches(&self, resource: &Resource) -> bool;

    /// Notes what has to be looked at, mostly by adding keys to a queue; waits for nothing.
    fn on_event(&self, resource: &Resource, event: &Event);

    /// Whether it looks after all kinds: one that cannot be listed, since its webhook or its server is broken, must not stop the work
    /// for the others.
    fn is_for_all_kinds(&self) -> bool {
        false
    }

    /// Looks at what was noted; never ends. Begins when everything that it watches has been told once.
    fn run(&self) -> BoxFuture<'_, ()>;
}

/// A resource of which controllers are told.
pub type Watched = (Resource, Subscription);

/// Runs controllers that are told of what they watch; never ends.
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
            if !controller.is_for_all_kinds() {
                synced.await;
            } else if let Either::Right(_) = future::select(synced, clock.sleep(PATIENCE)).await {
                tracing::warn!(
                    "some resources cannot be listed; a controller of all kinds begins without them"
                );
            }
            controller.run().await;
        }
    };
    future::join(informers.run(), future::join_all(controllers.iter().map(act))).await;
}

/// Has each controller told of what it watches among the `resources` that are served.
pub fn subscribe(
    controllers: &[Arc<dyn Controller>],
    resources: &[Resource],
    informers: &Informers,
) -> Vec<Watched> {
    let can_be_watched = |resource: &&Resource| {
        let verbs = ["list", "watch", "delete"];
        resource.preferred && !resource.is_away && verbs.iter().all(|verb| resource.takes(verb))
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
