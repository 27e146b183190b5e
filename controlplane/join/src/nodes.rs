//! The Nodes of machines that join and leave: reserving a name, labelling, draining and deleting.
//!
//! A node may drain itself, but not delete its Node. It sets a label instead, and a server deletes the Node.
//!
//! # Invariants
//! - Pods are evicted, so their disruption budgets hold.
//! - A node's certificates are revoked before its Node is deleted, so it cannot register again.
//! - A node cannot shed an administrator's taint or protected label by leaving and registering again: such a Node is not deleted on
//!   its own request.
//!
//! Source: k8s.io/kubectl `pkg/drain`.

use std::net::IpAddr;
use std::time::Duration;

use keelson_client::{ApiError, Client, Clock, DeleteOptions, IgnoreNotFound as _, Timestamp};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::error::is_transient;
use crate::node_keys::{self, NodeKeys, is_revoked};
use crate::{Error, tokens};

const NODES: &str = "/api/v1/nodes";
/// The label by which a node asks for the deletion of its Node.
pub(crate) const LEAVING: &str = "keelson.dev/leaving";
/// The label with the member ID on a server's Node. NodeRestriction keeps nodes from setting it.
const MEMBER: &str = "node-restriction.kubernetes.io/keelson-member";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time that a server gets to delete a Node.
const DELETION_TIME: Duration = Duration::from_secs(30);
/// The Leases that reserve the names of nodes that have joined and may not be Ready yet.
const RESERVATIONS: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
/// The time that an admitted node gets to become Ready, which protects its name from then on.
const RESERVATION_TIME: Duration = Duration::from_secs(120);

/// Cordons a node and evicts its pods, except those of DaemonSets, mirror pods and finished ones. A node that is not Ready cannot
/// stop pods, so it is only cordoned. An absent or removed one is no error.
///
/// # Errors
/// Pods are left after `time`, or a request is refused.
pub async fn drain(client: &Client, name: &str, time: Duration, clock: &dyn Clock) -> Result<(), Error> {
    let deadline = clock.uptime().saturating_add(time);
    loop {
        let left = match evict_all(client, name).await {
            Ok(left) if left.is_empty() => return Ok(()),
            Ok(left) => Error::new(
                format!("the node {name} is cordoned, but still has pods: {}", left.join(", ")),
                format!(
                    "repeat the command, with --force to remove them regardless; or stay: kubectl uncordon {name}"
                ),
            ),
            Err(error) if is_revoked(&error) => return Ok(()),
            // Without a response at all, the user is told at once.
            Err(error) if error.code != 0 && is_transient(&error) => Error::api("drain the node")(error),
            Err(error) => return Err(Error::api("drain the node")(error)),
        };
        if clock.uptime() >= deadline {
            return Err(left);
        }
        clock.sleep(POLL_INTERVAL).await;
    }
}

/// One round of evictions; returns the pods that were still there, each with the reason.
async fn evict_all(client: &Client, name: &str) -> Result<Vec<String>, ApiError> {
    let Some(node) = find(client, name).await? else { return Ok(Vec::new()) };
    if node["spec"]["unschedulable"] != true {
        client.patch(&path(name), &json!({ "spec": { "unschedulable": true } })).await?;
    }
    if !is_ready(&node) {
        return Ok(Vec::new());
    }
    let pods: Vec<Value> = client.list(&format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{name}")).await?;
    let mut left = Vec::new();
    for pod in pods.iter().filter(|pod| must_go(pod)) {
        let metadata = &pod["metadata"];
        let [namespace, name] =
            ["namespace", "name"].map(|field| metadata[field].as_str().unwrap_or_default());
        let eviction = json!({
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": { "namespace": namespace, "name": name },
            "deleteOptions": { "preconditions": { "uid": metadata["uid"] } },
        });
        let mut why = "terminating".to_owned();
        if metadata["deletionTimestamp"].is_null() {
            let path = format!("/api/v1/namespaces/{namespace}/pods/{name}/eviction");
            if let Err(error) = client.create(&path, &eviction).await {
                why = error.message;
            }
        }
        left.push(format!("{namespace}/{name} ({why})"));
    }
    Ok(left)
}

fn must_go(pod: &Value) -> bool {
    let mut owners = pod["metadata"]["ownerReferences"].as_array().into_iter().flatten();
    !owners.any(|owner| owner["controller"] == true && owner["kind"] == "DaemonSet")
        && pod["metadata"]["annotations"]["kubernetes.io/config.mirror"].is_null()
        && !matches!(pod["status"]["phase"].as_str(), Some("Succeeded" | "Failed"))
}

/// Revokes a node's certificates, and deletes its Node and its Lease, as an administrator; false if there was no such Node.
///
/// # Errors
/// A request fails.
pub async fn delete(client: &Client, name: &str) -> Result<bool, Error> {
    if !is_name(name) {
        return Err(Error::new(
            format!("{name:?} cannot be the name of a node"),
            "kubectl get nodes lists the nodes",
        ));
    }
    tokens::retire_uses(client, name, None).await.map_err(Error::api("update the node's token"))?;
    node_keys::revoke(client, name).await.map_err(Error::api("revoke the node's certificates"))?;
    delete_with(client, name, &DeleteOptions::default()).await.map_err(Error::api("delete the Node"))
}

async fn delete_with(client: &Client, name: &str, options: &DeleteOptions) -> Result<bool, ApiError> {
    let deleted = client.delete(&path(name), options).await.ignore_not_found()?;
    let lease = format!("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}");
    for lease in [lease, format!("{RESERVATIONS}/{}", reservation(name))] {
        client.delete(&lease, &DeleteOptions::default()).await.ignore_not_found()?;
    }
    Ok(deleted.is_some())
}

/// Has a server delete the Node of the node that `client` is; false if the Node stays.
///
/// # Errors
/// A request fails.
pub async fn request_deletion(client: &Client, name: &str, clock: &dyn Clock) -> Result<bool, Error> {
    let deadline = clock.uptime() + DELETION_TIME;
    let request = async {
        while let Some(node) = find(client, name).await? {
            if !may_leave(&node) {
                return Ok(false);
            }
            // The label of a Node that stays would delete it long after, when a server takes joins again.
            let label = (clock.uptime() < deadline).then_some("true");
            if node["metadata"]["labels"][LEAVING].as_str() != label {
                client
                    .patch_metadata(&path(name), json!({ "labels": { LEAVING: label } }))
                    .await
                    .ignore_not_found()?;
            }
            if label.is_none() {
                return Ok(false);
            }
            clock.sleep(POLL_INTERVAL).await;
        }
        Ok::<_, ApiError>(true)
    };
    match request.await {
        Err(error) if is_revoked(&error) => Ok(true),
        outcome => outcome.map_err(Error::api("ask for the deletion of the Node")),
    }
}

/// The servers' answer to [`request_deletion`].
pub(crate) async fn delete_if_leaving(client: &Client, name: &str) -> Result<(), ApiError> {
    let is_leaving = |node: &Value| node["metadata"]["labels"][LEAVING] == "true" && may_leave(node);
    // Read before the Node, so that a server that is late does not revoke the keys of a successor.
    let mut keys = NodeKeys::read(client, name).await?;
    let Some(node) = find(client, name).await?.filter(is_leaving) else { return Ok(()) };
    tokens::retire_uses(client, name, None).await?;
    keys.revoke();
    keys.write(client).await?;
    let resource_version =
        node["metadata"]["resourceVersion"].as_str().and_then(|version| version.parse().ok());
    if delete_with(client, name, &DeleteOptions { resource_version, ..DeleteOptions::default() }).await? {
        tracing::info!(node = name, "deleted the Node of a worker that leaves");
    }
    Ok(())
}

/// Whether a Node has no label that is kept from nodes, and all its taints follow from its conditions and its cordon.
fn may_leave(node: &Value) -> bool {
    let mut labels = node["metadata"]["labels"].as_object().into_iter().flatten();
    if labels.any(|(key, _)| key.contains("node-restriction.kubernetes.io/")) {
        return false;
    }
    let mut keys =
        node["spec"]["taints"].as_array().into_iter().flatten().filter_map(|taint| taint["key"].as_str());
    keys.all(|key| key.starts_with("node.kubernetes.io/") && key != "node.kubernetes.io/out-of-service")
}

/// Gives the Node of a server the role label, which a node may not set itself, and the member's ID.
///
/// # Errors
/// The request fails; 404 until the node has registered.
pub async fn label_server(client: &Client, name: &str, member: u64) -> Result<(), ApiError> {
    let labels = json!({ "node-role.kubernetes.io/control-plane": "", MEMBER: format!("{member:x}") });
    client.patch_metadata(&path(name), json!({ "labels": labels })).await
}

/// The names of the Nodes that [`label_server`] has marked for a member.
///
/// # Errors
/// The request fails.
pub async fn of_server(client: &Client, member: u64) -> Result<Vec<String>, Error> {
    let nodes = client.list_metadata(&format!("{NODES}?labelSelector={MEMBER}%3D{member:x}")).await;
    Ok(nodes.map_err(Error::api("list the nodes"))?.iter().map(|node| node.name.to_string()).collect())
}

/// Whether there is a Node of a name, and if so, the member that it is marked with.
///
/// # Errors
/// The request fails.
pub async fn look_up(client: &Client, name: &str) -> Result<Option<Option<u64>>, Error> {
    let node = find(client, name).await.map_err(Error::api("read the Node"))?;
    Ok(node.as_ref().map(member))
}

/// Whether a machine has joined under a name and was not removed, whether or not it has a Node.
///
/// # Errors
/// The request fails.
pub async fn has_joined(client: &Client, name: &str) -> Result<bool, Error> {
    Ok(!NodeKeys::read(client, name).await.map_err(Error::api("read the node's keys"))?.is_empty())
}

/// Reserves a node's name for the machine with a key; false if another has it. Cloned machines share a host name, and may join at
/// once. The reservation is collected with the certificate `request`.
pub(crate) async fn reserve(
    client: &Client,
    name: &str,
    key: &str,
    request: &Value,
    now: Timestamp,
) -> Result<bool, ApiError> {
    let path = format!("{RESERVATIONS}/{}", reservation(name));
    let found = client.find::<Value>(&path).await?;
    let held = found.as_ref().map_or(&Value::Null, |lease| &lease["spec"]);
    let since = held["renewTime"].as_str().and_then(Timestamp::parse);
    if held["holderIdentity"] != key && since.is_some_and(|since| now.since(since) < RESERVATION_TIME) {
        return Ok(false);
    }
    let owner = json!({
        "apiVersion": request["apiVersion"],
        "kind": request["kind"],
        "name": request["metadata"]["name"],
        "uid": request["metadata"]["uid"],
    });
    let mut lease = json!({
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": { "name": reservation(name), "ownerReferences": [owner] },
        "spec": { "holderIdentity": key, "renewTime": now.micro(), "leaseDurationSeconds": RESERVATION_TIME.as_secs() },
    });
    match found {
        None => client.create(RESERVATIONS, &lease).await?,
        Some(found) => {
            lease["metadata"]["resourceVersion"] = found["metadata"]["resourceVersion"].clone();
            client.update(&path, &lease).await?
        }
    };
    Ok(true)
}

/// The name of a node's reservation. The node's own may be too long for a prefix.
fn reservation(node: &str) -> String {
    format!("keelson-join-{}", &crate::Pin(Sha256::digest(node).into()).hex()[..20])
}

/// The member that a Node is marked with.
pub(crate) fn member(node: &Value) -> Option<u64> {
    u64::from_str_radix(node["metadata"]["labels"][MEMBER].as_str()?, 16).ok()
}

pub(crate) async fn find(client: &Client, name: &str) -> Result<Option<Value>, ApiError> {
    if is_name(name) { client.find(&path(name)).await } else { Ok(None) }
}

pub(crate) fn is_ready(node: &Value) -> bool {
    let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

/// The IP addresses in a Node's status.
pub(crate) fn addresses(node: &Value) -> Vec<IpAddr> {
    let entries = node["status"]["addresses"].as_array().into_iter().flatten();
    entries.filter_map(|entry| entry["address"].as_str()?.parse().ok()).collect()
}

/// The names and addresses that all Nodes report, each after the name of its Node.
pub(crate) async fn reported_hosts(client: &Client) -> Result<Vec<(String, String)>, ApiError> {
    /// The rest of a Node is far larger.
    #[derive(Deserialize)]
    struct Node {
        metadata: Named,
        #[serde(default)]
        status: Status,
    }
    #[derive(Deserialize)]
    struct Named {
        name: String,
    }
    #[derive(Default, Deserialize)]
    struct Status {
        addresses: Option<Vec<Value>>,
    }
    let mut reported = Vec::new();
    for Node { metadata, status } in client.list::<Node>(NODES).await? {
        let hosts = status.addresses.iter().flatten().filter_map(|entry| entry["address"].as_str());
        reported.extend(hosts.map(|host| (metadata.name.clone(), host.to_owned())));
    }
    Ok(reported)
}

/// Whether a text can be the name of a Node, and so a segment of a path.
pub(crate) fn is_name(text: &str) -> bool {
    keelson_schema::names::dns_subdomain(text).is_empty()
}

fn path(name: &str) -> String {
    format!("{NODES}/{name}")
}
