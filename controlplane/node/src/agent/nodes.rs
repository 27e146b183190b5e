//! Nodes in the API: registration, status and Lease.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use keelson_client::views::{Node, View};
use keelson_client::{ApiError, Client, Clock, DeleteOptions, EventType, IgnoreNotFound};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::events::NewEvent;
use super::{Agent, Agents, HeartbeatKey};
use crate::core::node::{Heartbeat, PERIOD, lease};
use crate::core::patch;

/// The retry delay; short, so that the Lease does not expire.
const RETRY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Registration {
    /// The Node's UID; none before registration.
    uid: Option<Box<str>>,
    heartbeat: Heartbeat,
    /// The Lease as it was written last. As text, which is small.
    lease: Option<Box<str>>,
}

impl Agents {
    /// Registers a node or reports its status; deletes the Node of a removed one.
    pub(super) async fn sync_node(&self, name: &Arc<str>) -> Result<(), ApiError> {
        let Some(agent) = self.agent(name) else {
            return self
                .admin
                .delete(&Node::path("", name), &DeleteOptions::default())
                .await
                .ignore_not_found()
                .map(drop);
        };
        if self.keeps_silent(&agent) {
            self.heartbeats.add_after(HeartbeatKey::Node(Arc::clone(name)), PERIOD);
            return Ok(());
        }
        if agent.was_silent.swap(false, Ordering::Relaxed) {
            self.pods.on_node(name).iter().for_each(|pod| self.queue.add(pod.metadata.key()));
        }
        let is_registered = agent.registration.lock().uid.is_some();
        let done =
            if is_registered { self.sync_node_status(&agent).await } else { self.register(&agent).await };
        if let Err(error) = &done {
            tracing::debug!(node = &**name, %error, "cannot update the Node");
        }
        self.heartbeats
            .add_after(HeartbeatKey::Node(Arc::clone(name)), if done.is_ok() { PERIOD } else { RETRY });
        Ok(())
    }

    async fn register(&self, agent: &Agent) -> Result<(), ApiError> {
        let name = &agent.config.name;
        let now = self.clock.now();
        let wanted = agent.config.object(now);
        let path = Node::path("", name);
        let known = match self.nodes.get("", name) {
            Some(_) => agent.client.find(&path).await?,
            None => None,
        };
        let (node, is_new) = match known {
            Some(node) => (node, false),
            None => match agent.client.create("/api/v1/nodes", &wanted).await {
                Err(error) if error.is_already_exists() => (agent.client.get(&path).await?, false),
                node => (node?, true),
            },
        };
        if is_new {
            agent.registration.lock().heartbeat.mark_reported(0, now);
        } else {
            if let Some(labels) = changed_labels(&node, &wanted) {
                agent.client.patch(&path, &json!({ "metadata": { "labels": labels } })).await?;
            }
            // The Node predates this process: report its status at once.
            self.patch_node_status(agent, &node).await?;
        }
        let has_lease = {
            let mut registration = agent.registration.lock();
            registration.uid = node["metadata"]["uid"].as_str().map(Into::into);
            registration.lease.is_some()
        };
        if !has_lease {
            self.heartbeats.add(HeartbeatKey::Lease(Arc::clone(name)));
        }
        let about = json!({ "kind": "Node", "name": **name, "uid": node["metadata"]["uid"] });
        let new_event = NewEvent {
            involved_object: about,
            kind: EventType::Normal,
            reason: "Starting",
            message: "Starting kubelet.",
            at: None,
        };
        self.record(agent, new_event).await;
        Ok(())
    }

    async fn sync_node_status(&self, agent: &Agent) -> Result<(), ApiError> {
        let name = &agent.config.name;
        // A deleted Node is not registered again until its agent restarts.
        let Some(node) = self.nodes.get("", name) else { return Ok(()) };
        let images = self.runtime.images(name).len();
        let is_due = agent.registration.lock().heartbeat.is_due(&node, images, self.clock.now());
        if !is_due {
            return Ok(());
        }
        match agent.client.find(&Node::path("", name)).await? {
            Some(node) => self.patch_node_status(agent, &node).await,
            None => Ok(()),
        }
    }

    async fn patch_node_status(&self, agent: &Agent, node: &Value) -> Result<(), ApiError> {
        let (now, images) = (self.clock.now(), self.runtime.images(&agent.config.name));
        let status = agent.config.status(&node["status"], &images, now);
        if let Some(patch) = patch::between(&node["status"], &status) {
            let path = format!("{}/status", Node::path("", &agent.config.name));
            agent.client.patch(&path, &json!({ "status": patch })).await?;
        }
        agent.registration.lock().heartbeat.mark_reported(images.len(), now);
        Ok(())
    }

    /// Renews the Lease of a node.
    pub(super) async fn sync_lease(&self, name: &Arc<str>) {
        let Some(agent) = self.agent(name) else { return };
        let done = match self.keeps_silent(&agent) {
            true => Ok(()),
            false => renew(&agent.client, name, &agent.registration, &*self.clock).await,
        };
        if let Err(error) = &done {
            tracing::debug!(node = &**name, %error, "cannot renew the Lease");
            agent.registration.lock().lease = None;
        }
        self.heartbeats
            .add_after(HeartbeatKey::Lease(Arc::clone(name)), if done.is_ok() { PERIOD } else { RETRY });
    }
}

/// Renews the Lease of a node, or creates it if the Node exists.
pub(crate) async fn renew(
    client: &Client,
    name: &str,
    registration: &Mutex<Registration>,
    clock: &dyn Clock,
) -> Result<(), ApiError> {
    let (uid, last) = {
        let registration = registration.lock();
        let last = registration.lease.as_ref().and_then(|lease| serde_json::from_str(lease).ok());
        (registration.uid.clone().unwrap_or_default(), last)
    };
    let all = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
    let path = format!("{all}/{name}");
    let last: Option<Value> = match last {
        None => client.find(&path).await?,
        last => last,
    };
    let is_there = last.is_some();
    let uid = match is_there {
        true => uid,
        // A Lease is garbage collected with its Node, which may have been recreated with another UID.
        false => match client.find::<Value>(&Node::path("", name)).await? {
            Some(node) => node["metadata"]["uid"].as_str().unwrap_or_default().into(),
            None => return Ok(()),
        },
    };
    let renewed = lease(last, name, &uid, clock.now());
    let mut written =
        if is_there { client.update(&path, &renewed).await? } else { client.create(all, &renewed).await? };
    if let Some(metadata) = written["metadata"].as_object_mut() {
        metadata.remove("managedFields");
    }
    registration.lock().lease = Some(written.to_string().into());
    Ok(())
}

/// Labels that a Node lacks or has otherwise.
pub(crate) fn changed_labels(node: &Value, wanted: &Value) -> Option<Value> {
    patch::between(&node["metadata"]["labels"], &wanted["metadata"]["labels"]).and_then(|mut labels| {
        let fields = labels.as_object_mut()?;
        // Labels set by others stay.
        fields.retain(|_, value| !value.is_null());
        (!fields.is_empty()).then_some(labels)
    })
}
