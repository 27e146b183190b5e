//! The network's knowledge of the whole cluster, for the other parts of the agent.
//!
//! Upstream sends a pod its SIGTERM and removes its endpoint side by side, so a server that ends at once loses the requests of
//! every node whose proxy is later. [`Cluster::await_withdrawal`] gives the two an order:
//!
//! ```text
//! pod deleted -> its endpoint terminates at revision R -> this node's rules reach R -> each peer answers R or more -> SIGTERM
//! ```
//!
//! # Invariants
//! - A watch delivers in the order of revisions, so a node whose rules have reached R has taken the endpoint out. A node that
//!   lists anew after a broken watch may confirm before the end of its list.
//! - No failure of a node, a link or the API server makes the wait longer than 2 s.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{Endpoint, EndpointSlice, Node, Uid};
use keelson_client::{Cache, Clock, Selector};

use crate::nodes::echo::Echo;
use crate::proxy;

const WAIT_MAX: Duration = Duration::from_secs(2);
/// The time for connections that were given to the endpoint just before it was taken out.
const LINGER: Duration = Duration::from_millis(200);
/// The time after which the peers that have not confirmed are asked again.
const ASK_INTERVAL: Duration = Duration::from_millis(25);
/// The most nodes that a log line names.
const NAMED_MAX: usize = 5;

/// A handle of a running [`Network`](crate::Network). Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    pub(crate) echo: Arc<Echo>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) nodes: Cache<Node>,
    /// None if nothing on this node needs them.
    pub(crate) slices: Option<Cache<EndpointSlice>>,
}

impl Cluster {
    /// Whether an address is that of a Node, or lies in the pod range of one.
    pub fn is_member(&self, address: IpAddr) -> bool {
        self.echo.topology.borrow().is_member(address)
    }

    /// Waits until no Ready node gives new connections to a pod that is being deleted, for 2 s at most; false if the time ran out.
    ///
    /// It returns at once for a pod that is no endpoint, and on a node without the built-in service proxy.
    pub async fn await_withdrawal(&self, namespace: &str, name: &str, uid: &str) -> bool {
        let uid = Uid::new(uid);
        let has_proxy = self.echo.applied.borrow().is_some();
        let Some(slices) = self.slices.as_ref().filter(|_| has_proxy) else { return true };
        if newest_with(slices, namespace, &uid, |_| true).is_none() {
            return true;
        }
        let (mut limit, mut missing) = (self.clock.sleep(WAIT_MAX), BTreeMap::new());
        let confirmed = async {
            let revision = self.withdrawn_here(slices, namespace, &uid).await;
            self.confirmed_by_peers(revision, &mut missing).await;
        };
        let is_confirmed = tokio::select! {
            biased;
            () = confirmed => true,
            () = &mut limit => false,
        };
        if is_confirmed {
            futures::future::select(limit, self.clock.sleep(LINGER)).await;
        } else {
            let names: Vec<&str> = missing.values().take(NAMED_MAX).map(|name| &**name).collect();
            let missing = if names.is_empty() { "this node".to_owned() } else { names.join(", ") };
            tracing::info!(
                pod = format!("{namespace}/{name}"),
                missing,
                "stopping a pod although not every node has confirmed the removal of its endpoint"
            );
        }
        is_confirmed
    }

    /// Gives a revision at which the pod is no ready endpoint, once this node's rules have reached it.
    async fn withdrawn_here(&self, slices: &Cache<EndpointSlice>, namespace: &str, uid: &Uid) -> u64 {
        // With `publishNotReadyAddresses` a terminating endpoint stays ready, and nothing more will happen.
        let is_in_use = |endpoint: &Endpoint| {
            endpoint.conditions.ready != Some(false) && endpoint.conditions.terminating != Some(true)
        };
        // The sender is the echo's own, so these waits end only with a change.
        let mut applied = self.echo.applied.subscribe();
        while newest_with(slices, namespace, uid, is_in_use).is_some() {
            _ = applied.changed().await;
        }
        // The cache's own may be that of a deletion, which a peer that has listed since never sees.
        let revision = newest_with(slices, namespace, uid, |_| true).unwrap_or_else(|| slices.revision());
        drop(applied.wait_for(|applied| applied.is_none_or(|applied| applied >= revision)).await);
        revision
    }

    /// `missing` has the names of the peers that have yet to confirm, by their address.
    async fn confirmed_by_peers(&self, revision: u64, missing: &mut BTreeMap<IpAddr, Arc<str>>) {
        let topology = Arc::clone(&self.echo.topology.borrow());
        let Some((own, _)) = topology.own else { return };
        let is_ready = |name: &str| self.nodes.get("", name).is_some_and(|node| node.is_ready());
        for peer in topology.contacts.iter().filter(|peer| is_ready(&peer.name)) {
            missing.insert(peer.address, Arc::clone(&peer.name));
        }
        let mut answers = self.echo.answers();
        while !missing.is_empty() {
            for &address in missing.keys() {
                self.echo.ask(own, address).await;
            }
            let mut round = self.clock.sleep(ASK_INTERVAL);
            while !missing.is_empty() {
                tokio::select! {
                    biased;
                    () = &mut round => break,
                    (sender, reached) = answers.next() => if reached >= revision {
                        missing.remove(&sender);
                    },
                }
            }
        }
    }
}

/// The newest revision of the slices, served by proxies, in which a pod is an endpoint that `accepts` selects.
fn newest_with(
    slices: &Cache<EndpointSlice>,
    namespace: &str,
    uid: &Uid,
    accepts: impl Fn(&Endpoint) -> bool,
) -> Option<u64> {
    let slices = slices.select(namespace, &Selector::of(Vec::new()));
    let is_it = |endpoint: &Endpoint| {
        endpoint.target_ref.as_ref().is_some_and(|pod| pod.uid == *uid) && accepts(endpoint)
    };
    let with_pod = slices
        .iter()
        .filter(|slice| !proxy::is_excluded(&slice.metadata) && slice.endpoints.iter().any(is_it));
    with_pod.map(|slice| slice.metadata.resource_version).max()
}
