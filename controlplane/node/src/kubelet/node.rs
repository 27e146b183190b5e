//! A real node in the API: registration, status and Lease, and the checks of its runtime.
//!
//! # Invariants
//! - A restart of the agent changes no condition: a Node that is Ready stays so while its runtime may still be starting.
//! - The Lease depends on nothing but the API.

use std::time::Duration;

use keelson_client::views::{Node, View};
use keelson_client::{ApiError, EventType};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{Failures, Kubelet, TIMEOUT};
use crate::agent::nodes::{Registration, changed_labels, renew};
use crate::core::description::{Health, RUNTIME_TOLERANCE};
use crate::core::eviction::Pressure;
use crate::core::node::{PERIOD, REPORT_PERIOD, is_shown_under};
use crate::core::patch;

/// The time between checks of the runtime.
const CHECK_PERIOD: Duration = Duration::from_secs(5);
/// The same while the node waits to become Ready, in its first [`STARTUP`].
const CHECK_PERIOD_AT_STARTUP: Duration = Duration::from_millis(100);
const STARTUP: Duration = Duration::from_secs(120);
/// The time between lists of the images, if no pull comes first.
const IMAGES_PERIOD: Duration = Duration::from_secs(30);
/// The shortest time between reports of the status, which bounds a fight with another writer.
const REPORT_PAUSE: Duration = Duration::from_millis(200);

impl Kubelet {
    /// Keeps [`Kubelet::health`] up to date; never returns.
    pub(super) async fn check_runtime(&self) {
        let (began, mut answered) = (self.clock.uptime(), None);
        loop {
            let answer = self.within(TIMEOUT, self.runtime.status()).await;
            let answer = answer.unwrap_or_else(|| Err("no answer in 10s".to_owned()));
            let now = self.clock.uptime();
            let is_ready = answer.as_ref().is_ok_and(|status| status.network_error.is_none());
            self.change_health(|health| match answer {
                Ok(status) => (health.status, health.error, answered) = (Some(status), None, Some(now)),
                Err(error) if answered.is_none_or(|at| now >= at + RUNTIME_TOLERANCE) => {
                    health.error = Some(error)
                }
                Err(error) => tracing::debug!(error, "the container runtime does not answer"),
            });
            let is_starting = !is_ready && now < began + STARTUP;
            self.clock.sleep(if is_starting { CHECK_PERIOD_AT_STARTUP } else { CHECK_PERIOD }).await;
        }
    }

    /// Keeps the list of images up to date; never returns.
    pub(super) async fn list_images(&self) {
        loop {
            let images = self.retry("list the images", || self.runtime.images()).await;
            self.change_health(|health| health.set_images(images));
            self.wait(&self.wake.images, Some(self.clock.uptime() + IMAGES_PERIOD)).await;
        }
    }

    pub(super) fn change_health(&self, change: impl FnOnce(&mut Health)) {
        let mut health = self.health.lock();
        let before = health.clone();
        change(&mut health);
        if *health != before {
            self.wake.node.notify_one();
        }
    }

    /// Registers the node, then reports its status on change and every five minutes; never returns.
    pub(super) async fn report_node(&self) {
        self.nodes.synced().await;
        let tolerated_until = self.clock.uptime() + RUNTIME_TOLERANCE;
        let mut reported: Option<(Health, Duration)> = None;
        let mut failures = Failures::default();
        loop {
            let (health, now) = (self.health.lock().clone(), self.clock.uptime());
            let (node, is_ready) = (self.nodes.get("", &self.description.name), health.unready().is_none());
            if let Some(node) = &node {
                let cidrs: Vec<String> = node.spec.pod_cidrs.iter().map(|cidr| cidr.to_string()).collect();
                self.pod_cidrs.send_if_modified(|held| std::mem::replace(held, cidrs.clone()) != cidrs);
            }
            if reported.is_some() && node.is_some() {
                self.node.lock().clone_from(&node);
                self.wake_unadmitted();
            }
            let is_checked = health.status.is_some() || health.error.is_some();
            let due = match (&reported, &node) {
                _ if !is_checked => None,
                (None, Some(node)) if node.is_ready() && !is_ready => Some(tolerated_until),
                (None, _) => Some(now),
                // A deleted Node is not registered again until its agent restarts.
                (Some(_), None) => None,
                (Some((shown, at)), Some(node))
                    if *shown == health && is_shown_under(node, is_ready, &health.pressures) =>
                {
                    Some(*at + if self.has_own_addresses(node) { REPORT_PERIOD } else { PERIOD })
                }
                (Some((_, at)), Some(_)) => Some(*at + REPORT_PAUSE),
            };
            if due.is_none_or(|due| due > now) {
                self.wait(&self.wake.node, due).await;
                continue;
            }
            match self.request(self.write_node(&health, reported.is_none())).await {
                Ok(()) => {
                    self.ready.send_if_modified(|held| std::mem::replace(held, is_ready) != is_ready);
                    (reported, failures) = (Some((health, now)), Failures::default());
                }
                Err(error) => self.clock.sleep(failures.note("update the Node", &error)).await,
            }
        }
    }

    /// Whether a Node shows this machine's addresses. One that was restored from a snapshot may have earlier ones.
    fn has_own_addresses(&self, node: &Node) -> bool {
        let shown = &node.status.addresses;
        self.description.addresses.iter().all(|own| shown.iter().any(|one| one.address.parse() == Ok(*own)))
    }

    /// Reports the status; the first report creates the Node, or corrects its labels.
    async fn write_node(&self, health: &Health, is_first: bool) -> Result<(), ApiError> {
        let (path, now) = (Node::path("", &self.description.name), self.clock.now());
        let wanted = self.description.object(health, now);
        let (old, node) = match self.client.find::<Value>(&path).await? {
            Some(node) => {
                if let Some(labels) = changed_labels(&node, &wanted).filter(|_| is_first) {
                    self.client.patch(&path, &json!({ "metadata": { "labels": labels } })).await?;
                }
                let status = self.description.status(&node["status"], health, now);
                if let Some(mut patch) = patch::between(&node["status"], &status) {
                    // Their merge key, the type, is not unique.
                    if let Some(addresses) = patch.get_mut("addresses").and_then(Value::as_array_mut) {
                        addresses.push(json!({ "$patch": "replace" }));
                    }
                    self.client.patch(&format!("{path}/status"), &json!({ "status": patch })).await?;
                }
                (node["status"].clone(), node)
            }
            None if is_first => (Value::Null, self.client.create("/api/v1/nodes", &wanted).await?),
            None => return Ok(()),
        };
        self.record_changes(&node, &old, health, is_first);
        if is_first {
            self.wake.lease.notify_one();
        }
        Ok(())
    }

    /// Records the Events of a report; `old` is the status before it.
    fn record_changes(&self, node: &Value, old: &Value, health: &Health, is_first: bool) {
        let name = &self.description.name;
        let record = |kind, reason: &str, message: String| {
            let about = json!({ "kind": "Node", "name": name, "uid": node["metadata"]["uid"] });
            self.record(about, kind, reason.to_owned(), message);
        };
        if is_first {
            tracing::info!(node = name, "registered the node");
            record(EventType::Normal, "Starting", "Starting kubelet.".to_owned());
        }
        let (before, boot) = (&old["nodeInfo"]["bootID"], &self.description.node_info["bootID"]);
        if let Some(id) = boot.as_str().filter(|_| before.is_string() && before != "" && before != boot) {
            record(EventType::Warning, "Rebooted", format!("Node {name} has been rebooted, boot id: {id}"));
        }
        let held = |kind: &str| {
            let mut conditions = old["conditions"].as_array().into_iter().flatten();
            conditions.any(|condition| condition["type"] == kind && condition["status"] == "True")
        };
        for pressure in Pressure::ALL {
            let holds = health.pressures.contains(&pressure);
            let [kind, _, reason, _] = pressure.condition(holds);
            if held(kind) != holds {
                let reason = reason.replace("Kubelet", "Node");
                record(EventType::Normal, &reason, format!("Node {name} status is now: {reason}"));
            }
        }
        let reason = match (held("Ready"), health.unready()) {
            (false, None) => "NodeReady",
            (true, Some(cause)) => {
                tracing::warn!(node = name, cause, "the node is not ready");
                "NodeNotReady"
            }
            _ => return,
        };
        record(EventType::Normal, reason, format!("Node {name} status is now: {reason}"));
    }

    /// Renews the Lease; never returns.
    pub(super) async fn keep_lease(&self) {
        let (registration, mut failures) = (Mutex::<Registration>::default(), Failures::default());
        loop {
            match self.request(renew(&self.client, &self.description.name, &registration, &*self.clock)).await
            {
                Ok(()) => {
                    failures = Failures::default();
                    self.wait(&self.wake.lease, Some(self.clock.uptime() + PERIOD)).await;
                }
                Err(error) => {
                    *registration.lock() = Registration::default();
                    self.clock.sleep(failures.note("renew the Lease", &error)).await;
                }
            }
        }
    }
}
