//! The way from the API into the core.
//!
//! # Invariants
//! - Nothing is decided before every kind is listed: a missing budget or Service would change decisions.
//! - Nothing is decided before the cache shows the bindings, evictions and nominations of the previous leader.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/eventhandlers.go`.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, Either, FutureExt};
use keelson_client::backoff::Backoff;
use keelson_client::views::{
    CSIDriver, CSINode, CSIStorageCapacity, Namespace, Node, PartialObjectMetadata, PersistentVolume,
    PersistentVolumeClaim, Pod, PodDisruptionBudget, ReplicaSet, ReplicationController, Service, StatefulSet,
    StorageClass, View, VolumeAttachment,
};
use keelson_client::{ApiError, Client, Clock, Informers, Subscription};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::Notify;

use crate::core::Core;

/// How long a cache that is behind is waited for before pods are listed again.
const LISTED_EVERY: Duration = Duration::from_secs(5);
/// How long a kind may take to be listed before the log says why.
const DIAGNOSED_EVERY: Duration = Duration::from_secs(10);
/// Pods of a page of a list.
const PAGE: usize = 500;
const METADATA_LIST: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";

/// The core, between the informers' handlers and the dispatcher.
pub(super) struct Shared {
    pub(super) core: Mutex<Core>,
    /// Notified after each event.
    pub(super) changed: Notify,
}

pub(super) struct Watches<'a> {
    pub(super) shared: Arc<Shared>,
    informers: &'a Informers,
    client: &'a Client,
    clock: &'a Arc<dyn Clock>,
}

#[derive(Deserialize)]
struct Page {
    metadata: PageMetadata,
    items: Option<Vec<PartialObjectMetadata>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PageMetadata {
    resource_version: String,
    r#continue: String,
}

impl<'a> Watches<'a> {
    pub(super) fn new(
        core: Core,
        informers: &'a Informers,
        client: &'a Client,
        clock: &'a Arc<dyn Clock>,
    ) -> Watches<'a> {
        let shared = Arc::new(Shared { core: Mutex::new(core), changed: Notify::new() });
        Watches { shared, informers, client, clock }
    }

    /// Subscribes the core to its informers and waits for them to sync.
    pub(super) async fn subscribe(&self) -> Vec<Subscription> {
        let mut subscriptions = future::join_all([
            self.subscribe_to::<Node>().boxed(),
            self.subscribe_to::<Namespace>().boxed(),
            self.subscribe_to::<Service>().boxed(),
            self.subscribe_to::<ReplicationController>().boxed(),
            self.subscribe_to::<ReplicaSet>().boxed(),
            self.subscribe_to::<StatefulSet>().boxed(),
            self.subscribe_to::<PodDisruptionBudget>().boxed(),
            self.subscribe_to::<StorageClass>().boxed(),
            self.subscribe_to::<CSIDriver>().boxed(),
            self.subscribe_to::<CSINode>().boxed(),
            self.subscribe_to::<CSIStorageCapacity>().boxed(),
            self.subscribe_to::<VolumeAttachment>().boxed(),
            self.subscribe_to::<PersistentVolume>().boxed(),
            self.subscribe_to::<PersistentVolumeClaim>().boxed(),
        ])
        .await;
        // Pods last: their classes depend on the rest, and nodes get their slots in the order of their own events.
        subscriptions.push(self.subscribe_to::<Pod>().await);
        subscriptions
    }

    async fn subscribe_to<T: View>(&self) -> Subscription {
        let (shared, clock) = (Arc::clone(&self.shared), Arc::clone(self.clock));
        let subscription = self.informers.cache::<T>().subscribe(move |event| {
            shared.core.lock().on_event(event, clock.uptime());
            shared.changed.notify_one();
        });
        future::select(pin!(subscription.synced()), pin!(self.diagnose(T::path("", "")))).await;
        subscription
    }

    /// Logs why a kind cannot be listed; never returns.
    async fn diagnose(&self, path: String) {
        loop {
            self.clock.sleep(DIAGNOSED_EVERY).await;
            match self.page(&format!("{path}?limit=1")).await {
                Ok(_) => tracing::info!(path, "waiting for the list and watch"),
                Err(error) if error.code == 403 => tracing::warn!(
                    path,
                    %error,
                    "no pod is scheduled until this can be listed and watched; bind this user to the ClusterRoles \
                     system:kube-scheduler and system:volume-scheduler"
                ),
                Err(error) => {
                    tracing::warn!(path, %error, "no pod is scheduled until this can be listed and watched")
                }
            }
        }
    }

    /// Waits until the cache has every write of the previous leader. A cache from before the election may be stale, and show
    /// room that is taken.
    ///
    /// A watch delivers changes in order, so any change from after the election is proof. Only if pods wait and none changes are
    /// all of them listed, to learn the last change.
    pub(super) async fn caught_up(&self) {
        let pods = self.informers.cache::<Pod>();
        let mut backoff = Backoff::new(Arc::clone(self.clock));
        let current = loop {
            backoff.wait().await;
            match self.page(&format!("{}?limit=1", Pod::path("", ""))).await {
                Ok(page) => break page.metadata.resource_version.parse().unwrap_or(u64::MAX),
                Err(error) => tracing::debug!(%error, "cannot list pods"),
            }
        };
        let is_current = || pods.revision() >= current;
        self.until(|| is_current() || self.shared.core.lock().next_wakeup().is_some()).await;
        backoff.reset();
        loop {
            backoff.wait().await;
            let newest = match future::select(pin!(self.until(is_current)), pin!(self.newest_pod())).await {
                Either::Left(_) => return,
                Either::Right((Ok(newest), _)) => newest,
                Either::Right((Err(error), _)) => {
                    tracing::debug!(%error, "cannot list pods");
                    continue;
                }
            };
            let observed = self.until(|| pods.revision() >= newest.min(current));
            // The newest pod can be deleted before it is observed.
            if let Either::Left(_) = future::select(pin!(observed), self.clock.sleep(LISTED_EVERY)).await {
                return;
            }
        }
    }

    async fn until(&self, is_done: impl Fn() -> bool) {
        while !is_done() {
            self.shared.changed.notified().await;
        }
    }

    /// The highest resource version of a pod.
    async fn newest_pod(&self) -> Result<u64, ApiError> {
        let (mut newest, mut token) = (0, String::new());
        loop {
            let page = self.page(&format!("{}?limit={PAGE}&continue={token}", Pod::path("", ""))).await?;
            let versions = page.items.iter().flatten().map(|pod| pod.metadata.resource_version);
            (newest, token) = (versions.fold(newest, u64::max), page.metadata.r#continue);
            if token.is_empty() {
                return Ok(newest);
            }
        }
    }

    async fn page(&self, path: &str) -> Result<Page, ApiError> {
        self.client.get_as(path, METADATA_LIST).await
    }
}
