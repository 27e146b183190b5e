//! Cluster DNS, served by each node agent: the names of Services and endpoints from memory, all others from the node's servers.
//!
//! # Invariants
//! - Until the first lists are complete, cluster names get SERVFAIL. Clients would cache NXDOMAIN.
//! - A question about the cluster's zone never leaves the node.
//! - Each response is sized for its own client.
//!
//! Source: Kubernetes DNS-Based Service Discovery, schema 1.1.0; CoreDNS's plugins `kubernetes`, `forward` and `cache`.

mod cache;
#[cfg(test)]
mod coredns_test;
mod forward;
mod index;
mod listen;
mod responder;
#[cfg(test)]
mod testing;
mod zone;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use futures::future;
use keelson_client::views::{EndpointSlice, Service};
use keelson_client::{Clock, Informers, Resource, Subscription};
use tokio::net::{TcpListener, UdpSocket};

use responder::Responder;

/// Settings of a [`Server`].
#[derive(Clone, Debug)]
pub struct Options {
    /// The cluster's zone, usually `cluster.local`.
    pub domain: String,
    /// Servers for all other names, in the order of preference.
    pub upstreams: Vec<SocketAddr>,
}

/// The DNS server of a node.
pub struct Server {
    responder: Arc<Responder>,
    subscriptions: [Subscription; 3],
}

impl Server {
    /// A server that follows the Services, EndpointSlices and Namespaces of `informers`, which the caller runs.
    pub fn new(informers: &Informers, clock: Arc<dyn Clock>, options: Options) -> Arc<Server> {
        let responder = Arc::new(Responder::new(clock, options));
        let namespaces = Resource::builtin(["", "v1", "namespaces", "Namespace"], false);
        let resources = [Resource::of::<Service>(), Resource::of::<EndpointSlice>(), namespaces];
        let subscriptions = resources.map(|resource| {
            let responder = Arc::clone(&responder);
            informers.subscribe(&resource, move |event| responder.zone.write().index.apply(event))
        });
        Arc::new(Server { responder, subscriptions })
    }

    /// Gives the server's cluster address the name `kube-dns.kube-system`, while no Service has that name.
    pub fn set_address(&self, address: IpAddr) {
        self.responder.zone.write().set_address(address);
    }

    /// Replaces [`Options::upstreams`].
    pub fn set_upstreams(&self, upstreams: Vec<SocketAddr>) {
        self.responder.forwarder.set_upstreams(upstreams);
    }

    /// Answers on both sockets; never returns.
    pub async fn serve(self: Arc<Self>, udp: UdpSocket, tcp: TcpListener) {
        let synced = async {
            future::join_all(self.subscriptions.iter().map(Subscription::synced)).await;
            self.responder.zone.write().is_synced = true;
        };
        future::join(synced, self.serve_only(udp, tcp, &|_| true)).await;
    }

    /// Answers the clients that `is_allowed` accepts on further sockets, beside [`Server::serve`]; never returns. Others get no
    /// response, so that an address which strangers can reach is no open resolver.
    pub async fn serve_only(
        &self,
        udp: UdpSocket,
        tcp: TcpListener,
        is_allowed: &(dyn Fn(IpAddr) -> bool + Sync),
    ) {
        future::join(
            listen::udp(&self.responder, udp, is_allowed),
            listen::tcp(&self.responder, tcp, is_allowed),
        )
        .await;
    }
}
