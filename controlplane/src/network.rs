//! Outgoing TCP connections of the API server, such as to webhooks and OIDC issuers.
//!
//! # Invariants
//! - A name is looked up anew for each connection.
//! - The root CAs are the system's, read once.
//! - The proxy settings are those of the process's environment.

use std::error::Error;
use std::io;
use std::net::SocketAddr;

use futures::future::BoxFuture;
use keelson_apiserver::outgoing::{Network, Proxies, Stream};
use rustls_pki_types::CertificateDer;
use tokio::net::{TcpStream, lookup_host};

use crate::dialer::ClusterDialer;

/// A failure to connect to any address of a host.
pub(crate) struct DialError {
    /// The last address that was tried; none where the name has none.
    pub(crate) address: Option<SocketAddr>,
    /// `NotFound` for such a name.
    pub(crate) source: io::Error,
}

/// Connects to the first of a host's addresses that accepts.
pub(crate) async fn dial(host: &str, port: u16) -> Result<TcpStream, DialError> {
    let unknown = |error: Box<dyn Error + Send + Sync>| DialError {
        address: None,
        source: io::Error::new(io::ErrorKind::NotFound, error),
    };
    let mut last = unknown("the name has no address".into());
    for address in lookup_host((host, port)).await.map_err(|error| unknown(error.into()))? {
        let connected = TcpStream::connect(address).await;
        // Keystrokes of interactive sessions must not be delayed.
        match connected.and_then(|stream| stream.set_nodelay(true).map(|()| stream)) {
            Ok(stream) => return Ok(stream),
            Err(source) => last = DialError { address: Some(address), source },
        }
    }
    Err(last)
}

#[derive(Clone, Copy, Debug, Default)]
pub struct SystemNetwork;

impl Network for SystemNetwork {
    fn connect(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Stream>>> {
        let host = host.to_owned();
        Box::pin(async move {
            match dial(&host, port).await {
                Ok(stream) => Ok(Box::new(stream) as Box<dyn Stream>),
                Err(DialError { source, .. }) => Err(source),
            }
        })
    }

    fn system_roots(&self) -> Vec<CertificateDer<'static>> {
        let found = rustls_native_certs::load_native_certs();
        for error in &found.errors {
            tracing::warn!(%error, "cannot load a system root CA");
        }
        found.certs
    }

    fn proxies(&self) -> Proxies {
        Proxies::from_environment(|name| std::env::var(name).ok())
    }
}

/// The system's network, and the pods that this machine has no route to.
pub(crate) struct ClusterNetwork(pub(crate) ClusterDialer);

impl Network for ClusterNetwork {
    fn connect(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Stream>>> {
        let (dialer, host) = (self.0.clone(), host.to_owned());
        Box::pin(async move {
            match dialer.through_agent(&host, port).await {
                Some(tunnelled) => tunnelled.map_err(io::Error::other),
                None => SystemNetwork.connect(&host, port).await,
            }
        })
    }

    fn system_roots(&self) -> Vec<CertificateDer<'static>> {
        SystemNetwork.system_roots()
    }

    fn proxies(&self) -> Proxies {
        SystemNetwork.proxies()
    }
}
