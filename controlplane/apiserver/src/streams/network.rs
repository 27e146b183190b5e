//! The way to others, and what is known of kubelets.
//!
//! Owns [`Network`], the port through which connections are made, and [`Peer`], who is to be at their other end.
//!
//! # Invariants
//! - Nothing here knows a socket or a certificate.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/client/kubelet_client.go`, `cmd/kube-apiserver/app/server.go` (`CreateProxyTransport`).

use std::net::IpAddr;

use futures::future::{self, BoxFuture};

pub use crate::outgoing::Stream;

/// How somebody is known to be the one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Trust {
    /// Not at all, and what is said can be read on the way.
    Plain,
    /// Not at all: pods have certificates that nobody can check.
    Anybody,
    /// By the authorities of kubelets. This server shows who it is.
    Kubelet,
    /// Not at all, since the client wants it so. This server shows who it is.
    UncheckedKubelet,
}

/// Somebody to be connected to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Peer {
    /// A name or an address.
    pub host: String,
    /// Port.
    pub port: u16,
    /// Where the host was found when it was judged whether it may be reached. It is looked up only where nobody did: who rules a
    /// name could have it lead elsewhere meanwhile (CVE-2020-8562).
    pub found: Option<IpAddr>,
    /// Whether TLS is spoken, and who must be there.
    pub trust: Trust,
}

impl Peer {
    /// Host and port in one word.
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
    /// Connects to somebody; with TLS if they speak it.
    ///
    /// # Errors
    /// Why not, in Go's words, which clients are told: `dial tcp 192.0.2.7:10250: connect: connection refused`.
    fn connect(&self, peer: &Peer) -> BoxFuture<'static, Result<Box<dyn Stream>, String>>;

    /// The addresses of a host.
    ///
    /// # Errors
    /// In Go's words, as above.
    fn resolve(&self, host: &str) -> BoxFuture<'static, Result<Vec<IpAddr>, String>>;
}

/// A world without others.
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

/// How kubelets are found from what their nodes say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kubelets {
    /// Which kinds of addresses of a node are taken, the best first.
    pub address_types: Vec<String>,
    /// The port of nodes that do not say theirs.
    pub port: u16,
}

impl Default for Kubelets {
    fn default() -> Kubelets {
        let types = ["Hostname", "InternalDNS", "InternalIP", "ExternalDNS", "ExternalIP"];
        Kubelets { address_types: types.map(str::to_owned).into(), port: 10250 }
    }
}
