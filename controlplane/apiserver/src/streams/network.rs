//! The [`Network`] trait for dialing backends, and the kubelet client settings.
//!
//! # Invariants
//! - Nothing here knows a socket or a certificate.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/client/kubelet_client.go`, `cmd/kube-apiserver/app/server.go` (`CreateProxyTransport`).

use std::net::IpAddr;

use futures::future::{self, BoxFuture};

pub use crate::outgoing::Stream;

/// The TLS mode of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Trust {
    /// No TLS.
    Plain,
    /// TLS without verification: the certificates of pods cannot be checked.
    Unverified,
    /// Verified against the kubelet CA, with this server's client certificate.
    Kubelet,
    /// Unverified at the caller's request, with this server's client certificate.
    UnverifiedKubelet,
}

/// A backend to dial.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Peer {
    /// A name or an address.
    pub host: String,
    /// Port.
    pub port: u16,
    /// The address to dial instead of resolving `host`: a node's next address, or the one that passed the proxy's check, since
    /// DNS could return another by then (CVE-2020-8562). The certificate is verified for `host` all the same.
    pub resolved: Option<IpAddr>,
    /// The TLS mode.
    pub trust: Trust,
}

impl Peer {
    /// `HOST:PORT`.
    pub fn address(&self) -> String {
        match self.host.contains(':') {
            true => format!("[{}]:{}", self.host, self.port),
            false => format!("{}:{}", self.host, self.port),
        }
    }

    /// `http` or `https`.
    pub(super) fn scheme(&self) -> &'static str {
        if self.trust == Trust::Plain { "http" } else { "https" }
    }
}

pub trait Network: Send + Sync {
    /// Dials a backend, with TLS unless it is [`Trust::Plain`].
    ///
    /// # Errors
    /// Go's message, which clients see: `dial tcp 192.0.2.7:10250: connect: connection refused`.
    fn connect(&self, peer: &Peer) -> BoxFuture<'static, Result<Box<dyn Stream>, String>>;

    /// The addresses of a host.
    ///
    /// # Errors
    /// In Go's words, as above.
    fn resolve(&self, host: &str) -> BoxFuture<'static, Result<Vec<IpAddr>, String>>;

    /// Prepares a connection that is to be upgraded.
    fn for_upgrade(&self, stream: Box<dyn Stream>) -> Box<dyn Stream> {
        stream
    }
}

/// A network in which every dial fails.
#[derive(Clone, Copy, Debug, Default)]
pub struct Nowhere;

impl Network for Nowhere {
    fn connect(&self, peer: &Peer) -> BoxFuture<'static, Result<Box<dyn Stream>, String>> {
        let why = format!("dial tcp {}: connect: network is unreachable", peer.address());
        Box::pin(future::ready(Err(why)))
    }

    fn resolve(&self, host: &str) -> BoxFuture<'static, Result<Vec<IpAddr>, String>> {
        let found = host.parse().map(|address| vec![address]);
        Box::pin(future::ready(found.map_err(|_| format!("lookup {host}: no such host"))))
    }
}

/// The settings for locating a node's kubelet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kubelets {
    /// Node address types, in order of preference.
    pub address_types: Vec<String>,
    /// The port for nodes that report none.
    pub port: u16,
}

impl Default for Kubelets {
    fn default() -> Kubelets {
        let types = ["Hostname", "InternalDNS", "InternalIP", "ExternalDNS", "ExternalIP"];
        Kubelets { address_types: types.map(str::to_owned).into(), port: 10250 }
    }
}
