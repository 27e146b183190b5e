//! The settings of the simulated nodes that change at run time.
//!
//! # Invariants
//! - The keys of the ConfigMap `kube-system/simulated-nodes` set them; without a key, the options do.
//! - An invalid value leaves its setting as it is, and produces an Event.

use std::sync::Arc;

use keelson_client::backoff::Backoff;
use keelson_client::{Client, Clock, EventRecorder, EventType, Informers, Resource, Selection, Subscription};
use serde_json::Value;
use tokio::sync::Notify;

use crate::NODES_MAX;

const NAMESPACE: &str = "kube-system";
const NAME: &str = "simulated-nodes";
/// The length of a label's value.
const ZONE_BYTES_MAX: usize = 63;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    /// The key `nodes`.
    pub(crate) count: u32,
    /// The key `zones`: names between commas.
    pub(crate) zones: Vec<String>,
    /// The key `events`: `all`, or else `warnings`.
    pub(crate) has_normal_events: bool,
    /// The key `statuses`: `all`, or else `lasting`, which leaves out the first status of a pod that starts at once.
    pub(crate) has_first_status: bool,
}

/// The watch of the ConfigMap.
pub(crate) struct SettingsSource {
    client: Client,
    clock: Arc<dyn Clock>,
    events: EventRecorder,
    path: String,
    changed: Arc<Notify>,
    _subscription: Subscription,
}

impl SettingsSource {
    pub(crate) fn new(client: Client, informers: &Informers, clock: &Arc<dyn Clock>) -> SettingsSource {
        let resource = Resource::builtin(["", "v1", "configmaps", "ConfigMap"], true);
        let changed = Arc::new(Notify::new());
        let notify = Arc::clone(&changed);
        let selection = Selection::one(NAMESPACE, NAME);
        SettingsSource {
            events: EventRecorder::new(&client, clock, NAME),
            client,
            clock: Arc::clone(clock),
            path: resource.path(NAMESPACE, NAME),
            changed,
            _subscription: informers.subscribe_to(&resource, selection, move |_| notify.notify_one()),
        }
    }

    /// Waits for a possible change and returns the settings: each as in `usual` if it is unset, as in `current` if it is invalid.
    /// The first call returns at once.
    pub(crate) async fn next(&self, usual: &Settings, current: &Settings) -> Settings {
        self.changed.notified().await;
        let mut backoff = Backoff::new(Arc::clone(&self.clock));
        let map: Option<Value> = loop {
            backoff.wait().await;
            match self.client.find(&self.path).await {
                Ok(map) => break map,
                Err(error) => tracing::debug!(%error, "cannot read the ConfigMap simulated-nodes"),
            }
        };
        let Some(map) = map else { return usual.clone() };
        let both = [usual, current];
        Settings {
            count: self.read(&map, "nodes", count, both.map(|one| one.count)).await,
            zones: self.read(&map, "zones", zones, both.map(|one| one.zones.clone())).await,
            has_normal_events: self.read(&map, "events", events, both.map(|one| one.has_normal_events)).await,
            has_first_status: self
                .read(&map, "statuses", statuses, both.map(|one| one.has_first_status))
                .await,
        }
    }

    async fn read<T>(
        &self,
        map: &Value,
        key: &str,
        parse: fn(&str) -> Result<T, String>,
        [usual, current]: [T; 2],
    ) -> T {
        let Some(text) = map["data"][key].as_str() else { return usual };
        let message = match parse(text.trim()) {
            Ok(value) => return value,
            Err(allowed) => format!("data.{key}: Invalid value: {text:?}: must be {allowed}"),
        };
        tracing::warn!(configmap = %self.path, "{message}");
        self.events.event(map, EventType::Warning, "InvalidNodes", &message).await;
        current
    }
}

fn count(text: &str) -> Result<u32, String> {
    text.parse()
        .ok()
        .filter(|count| *count <= NODES_MAX)
        .ok_or_else(|| format!("a number from 0 to {NODES_MAX}"))
}

fn zones(text: &str) -> Result<Vec<String>, String> {
    let zones: Vec<String> = text.split_terminator(',').map(|zone| zone.trim().to_owned()).collect();
    let is_end = |letter: char| letter.is_ascii_alphanumeric();
    let is_label = |zone: &String| {
        zone.len() <= ZONE_BYTES_MAX
            && zone.starts_with(is_end)
            && zone.ends_with(is_end)
            && zone.chars().all(|letter| is_end(letter) || "-_.".contains(letter))
    };
    match zones.iter().all(is_label) {
        true => Ok(zones),
        false => Err("label values between commas, such as \"zone-a,zone-b\"".to_owned()),
    }
}

fn events(text: &str) -> Result<bool, String> {
    is_all(text, "warnings")
}

fn statuses(text: &str) -> Result<bool, String> {
    is_all(text, "lasting")
}

fn is_all(text: &str, other: &str) -> Result<bool, String> {
    match text {
        "all" => Ok(true),
        _ if text == other => Ok(false),
        _ => Err(format!("\"all\" or {other:?}")),
    }
}
