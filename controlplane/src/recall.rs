//! Tells silent nodes where this API server is.
//!
//! A node learns the servers' addresses from the servers. When the only one moves, or all do, it has nobody left to ask. So a
//! server calls the port of each node whose Lease stands still, and names its own address in a header.
//!
//! # Invariants
//! - The call is a `GET /healthz`, which a kubelet answers as well, ignoring the header.
//! - A node that renews its Lease is never called.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use keelson_apiserver::streams::{Network, Peer, Trust, is_global_unicast};
use keelson_client::Client;
use keelson_edge::clock;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
/// The header that the node agent's port reads.
const HEADER: &str = "keelson-api-server";
/// After a start or a move: more than the 10 s between two renewals, and well below the 50 s after which a node is not ready.
const INTERVAL_MIN: Duration = Duration::from_secs(15);
/// Later, for nodes that were switched off meanwhile.
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Most silent nodes are down, and answer nothing.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const CALLS_MAX: usize = 32;

/// The resource version of each node's Lease.
type Renewals = BTreeMap<Arc<str>, u64>;

/// Calls the silent nodes again and again; never returns. `moved_to` replaces the host of `address`.
pub(crate) async fn run(
    client: &Client,
    network: &dyn Network,
    address: SocketAddr,
    mut moved_to: watch::Receiver<Option<IpAddr>>,
) {
    let (mut before, mut interval) = (Renewals::new(), INTERVAL_MIN);
    loop {
        let own = SocketAddr::new(moved_to.borrow_and_update().unwrap_or(address.ip()), address.port());
        let leases = client.list_metadata(LEASES).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot list the Leases of the nodes");
            Vec::new()
        });
        let now: Renewals = leases.into_iter().map(|lease| (lease.name, lease.resource_version)).collect();
        let mut calls = Vec::new();
        for node in silent(&before, &now).into_iter().filter(|_| !own.ip().is_loopback()) {
            calls.push(recall(client, network, node, own));
        }
        futures::stream::iter(calls).buffer_unordered(CALLS_MAX).count().await;
        before = now;
        let has_moved = async {
            // Without a sender nothing moves.
            if moved_to.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        interval = match clock::within(interval, has_moved).await {
            None => (interval * 2).min(INTERVAL_MAX),
            Some(()) => {
                before.clear();
                INTERVAL_MIN
            }
        };
    }
}

/// The nodes whose Lease is unchanged.
fn silent(before: &Renewals, now: &Renewals) -> Vec<Arc<str>> {
    let unchanged = now.iter().filter(|(name, version)| before.get(*name) == Some(*version));
    unchanged.map(|(name, _)| Arc::clone(name)).collect()
}

async fn recall(client: &Client, network: &dyn Network, name: Arc<str>, own: SocketAddr) {
    let node = client.get::<Value>(&format!("/api/v1/nodes/{name}")).await;
    let Some(peer) = node.ok().as_ref().and_then(port_of) else { return };
    let called = clock::within(CALL_TIMEOUT, call(network, &peer, own)).await;
    tracing::debug!(node = &*name, outcome = ?called, "told a silent node this server's address");
}

/// The port of a node's agent; none for a simulated node, whose address is made up.
fn port_of(node: &Value) -> Option<Peer> {
    let labels = node["metadata"]["labels"].as_object();
    if labels.is_some_and(|labels| labels.contains_key(&format!("{}/node", keelson_node::runtime::DOMAIN))) {
        return None;
    }
    let addresses = node["status"]["addresses"].as_array()?;
    let host: IpAddr =
        addresses.iter().find(|one| one["type"] == "InternalIP")?["address"].as_str()?.parse().ok()?;
    let port = u16::try_from(node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].as_u64()?).ok()?;
    // Its certificate may have expired for want of a server, and the call holds no secret.
    (port > 0 && is_global_unicast(host)).then(|| Peer {
        host: host.to_string(),
        port,
        resolved: None,
        trust: Trust::UnverifiedKubelet,
    })
}

async fn call(network: &dyn Network, peer: &Peer, own: SocketAddr) -> Result<(), String> {
    let mut stream = network.connect(peer).await?;
    let request = format!(
        "GET /healthz HTTP/1.1\r\nhost: {}\r\n{HEADER}: {own}\r\nconnection: close\r\n\r\n",
        peer.address()
    );
    let exchange = async {
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await?;
        // The answer does not matter, but a request whose connection is closed may be dropped unread.
        stream.read_u8().await
    };
    exchange.await.map(drop).map_err(|error: std::io::Error| error.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_nodes_whose_lease_stands_still_are_silent() {
        let renewals = |list: &[(&str, u64)]| {
            list.iter().map(|(name, at)| (Arc::from(*name), *at)).collect::<Renewals>()
        };
        let before = renewals(&[("well", 1), ("silent", 2), ("deleted", 3)]);
        assert_eq!(
            silent(&before, &renewals(&[("well", 4), ("silent", 2), ("new", 5)])),
            [Arc::from("silent")]
        );
    }

    #[test]
    fn a_real_node_is_called_at_its_internal_address() {
        let mut node = json!({ "status": {
            "addresses": [{ "type": "Hostname", "address": "a" }, { "type": "InternalIP", "address": "192.0.2.7" }],
            "daemonEndpoints": { "kubeletEndpoint": { "Port": 10251 } },
        } });
        assert_eq!(port_of(&node).unwrap().address(), "192.0.2.7:10251");
        for special in ["127.0.0.1", "::ffff:127.0.0.1", "0.0.0.0", "169.254.0.1"] {
            let mut node = node.clone();
            node["status"]["addresses"][1]["address"] = special.into();
            assert_eq!(port_of(&node), None, "{special}");
        }
        node["metadata"]["labels"]["simulation.keelson.dev/node"] = "true".into();
        assert_eq!((port_of(&node), port_of(&json!({}))), (None, None));
    }
}
