//! The desired number of simulated nodes.
//!
//! # Invariants
//! - The key `nodes` of the ConfigMap `kube-system/simulated-nodes` sets it at run time; without it, the options do.
//! - An invalid value changes nothing and produces an Event.

use std::sync::Arc;

use keelson_client::backoff::Backoff;
use keelson_client::{Client, Clock, EventRecorder, EventType, Informers, Resource, Selection, Subscription};
use serde_json::Value;
use tokio::sync::Notify;

use crate::NODES_MAX;

const NAMESPACE: &str = "kube-system";
const NAME: &str = "simulated-nodes";
const KEY: &str = "nodes";

pub(crate) struct DesiredCount {
    client: Client,
    clock: Arc<dyn Clock>,
    events: EventRecorder,
    path: String,
    changed: Arc<Notify>,
    _subscription: Subscription,
}

impl DesiredCount {
    pub(crate) fn new(client: Client, informers: &Informers, clock: &Arc<dyn Clock>) -> DesiredCount {
        let resource = Resource::builtin(["", "v1", "configmaps", "ConfigMap"], true);
        let changed = Arc::new(Notify::new());
        let notify = Arc::clone(&changed);
        let selection = Selection::one(NAMESPACE, NAME);
        DesiredCount {
            events: EventRecorder::new(&client, clock, NAME),
            client,
            clock: Arc::clone(clock),
            path: resource.path(NAMESPACE, NAME),
            changed,
            _subscription: informers.subscribe_to(&resource, selection, move |_| notify.notify_one()),
        }
    }

    /// Waits for a possible change and returns the count: `usual` if it is unset, `current` if it is invalid. The first call
    /// returns at once.
    pub(crate) async fn next(&self, usual: u32, current: u32) -> u32 {
        self.changed.notified().await;
        let mut backoff = Backoff::new(Arc::clone(&self.clock));
        let map: Option<Value> = loop {
            backoff.wait().await;
            match self.client.find(&self.path).await {
                Ok(map) => break map,
                Err(error) => tracing::debug!(%error, "cannot read the ConfigMap simulated-nodes"),
            }
        };
        let Some(map) = map else { return usual };
        let Some(text) = map["data"][KEY].as_str() else { return usual };
        let count = text.trim().parse().ok().filter(|count| *count <= NODES_MAX);
        if count.is_none() {
            let message =
                format!("data.{KEY}: Invalid value: {text:?}: must be a number from 0 to {NODES_MAX}");
            tracing::warn!(configmap = %self.path, "{message}");
            self.events.event(&map, EventType::Warning, "InvalidNodes", &message).await;
        }
        count.unwrap_or(current)
    }
}
