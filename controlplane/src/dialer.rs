//! Connections to nodes, pods and services.
//!
//! # Invariants
//! - A name is resolved for each connection, unless the caller has chosen the address. The certificate must have the name in both cases.
//! - Errors use Go's texts, since people and programs know them.
//! - No request goes to an API server under the certificate for kubelets: a node names its own address and port, and could lead the
//!   callers of its proxy there as administrators.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/client/kubelet_client.go` (`MakeTransport`); Go, `net` (`OpError`), `crypto/x509`.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fmt, io};

use futures::future::BoxFuture;
use keelson_apiserver::streams::{Network, Peer, Stream, Trust};
use keelson_client::Cache;
use keelson_client::views::Node;
use keelson_edge::clock;
use keelson_edge::tls::settings::Flags;
use keelson_edge::tls::{ClientTls, PeerIdentity, TlsError, TlsRole, TlsSettings};
use rustls_pki_types::CertificateDer;
use tokio::net::lookup_host;

use crate::certificates::CertKeyPaths;
use crate::network::{DialError, dial};
use crate::pod_tunnel;

/// Flag names for TLS errors. Only the client side exists towards kubelets.
const TLS_FLAGS: Flags = Flags {
    cert: "kubelet-client-certificate",
    key: "kubelet-client-key",
    client_cert: "kubelet-client-certificate",
    client_key: "kubelet-client-key",
    ca: "kubelet-certificate-authority",
    auth: "kubelet-certificate-authority",
    crl: "kubelet-certificate-authority",
    names: "kubelet-certificate-authority",
    hosts: "kubelet-certificate-authority",
    auto: "cert-dir",
};

/// The timeouts of Go's clients.
const CONNECT_TIME: Duration = Duration::from_secs(30);
const HANDSHAKE_TIME: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct ClusterDialer {
    unverified: Arc<ClientTls>,
    kubelet: Arc<ClientTls>,
    unchecked_kubelet: Arc<ClientTls>,
    /// Unset on a server without the in-process components, which dials every pod directly.
    nodes: Arc<OnceLock<Cache<Node>>>,
}

impl ClusterDialer {
    /// `authority` is the kubelets' CA; without it their certificates are not verified. `own` is the client certificate.
    ///
    /// # Errors
    /// Files that cannot be used.
    pub fn new(authority: Option<PathBuf>, own: Option<CertKeyPaths>) -> Result<ClusterDialer, TlsError> {
        let (cert_file, key_file) = own.map(|own| (own.certificate, own.key)).unzip();
        let load = |authority: Option<PathBuf>, shows: bool| {
            ClientTls::load(TlsSettings {
                role: TlsRole::Other(&TLS_FLAGS),
                client_cert_file: cert_file.clone().filter(|_| shows),
                client_key_file: key_file.clone().filter(|_| shows),
                insecure_skip_verify: authority.is_none(),
                trusted_ca_file: authority,
                ..TlsSettings::default()
            })
        };
        Ok(ClusterDialer {
            unverified: load(None, false)?,
            kubelet: load(authority, true)?,
            unchecked_kubelet: load(None, true)?,
            nodes: Arc::default(),
        })
    }

    /// Lets this dialer and its clones reach the pods of these Nodes through their agents.
    pub(crate) fn reach_pods_of(&self, nodes: Cache<Node>) {
        self.nodes.get_or_init(|| nodes);
    }

    /// A connection to a pod through the agent of its node; none if `host` is dialled directly.
    pub(crate) async fn through_agent(
        &self,
        host: &str,
        port: u16,
    ) -> Option<Result<Box<dyn Stream>, String>> {
        let (nodes, pod) = (self.nodes.get()?, SocketAddr::new(host.parse().ok()?, port));
        nodes.synced().await;
        let agent = pod_tunnel::agent(&nodes.list(), pod.ip(), |to| {
            crate::machine::source_towards((to, port).into())
        })?;
        let peer =
            Peer { host: agent.ip().to_string(), port: agent.port(), resolved: None, trust: Trust::Kubelet };
        let opened = match self.connect(&peer).await {
            Ok(mut stream) => {
                let opened = pod_tunnel::open(&mut stream, agent, pod).await;
                opened.map(|()| stream).map_err(|error| reason(&error))
            }
            Err(why) => Err(why),
        };
        Some(opened.map_err(|why| format!("{why} (through the node agent at {agent})")))
    }

    async fn connected(&self, peer: &Peer) -> Result<Box<dyn Stream>, String> {
        let host = peer.resolved.map_or_else(|| peer.host.clone(), |found| found.to_string());
        if !is_kubelet(peer)
            && let Some(tunnelled) = self.through_agent(&host, peer.port).await
        {
            return tunnelled.map_err(|why| format!("dial tcp {}: connect: {why}", peer.address()));
        }
        let stream = dial(&host, peer.port).await.map_err(|DialError { address, source }| match address {
            Some(address) => format!("dial tcp {address}: connect: {}", reason(&source)),
            None => format!("dial tcp: lookup {}: no such host", peer.host),
        })?;
        Ok(Box::new(stream))
    }
}

impl fmt::Debug for ClusterDialer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("ClusterDialer").finish_non_exhaustive()
    }
}

impl Network for ClusterDialer {
    fn connect(&self, peer: &Peer) -> BoxFuture<'static, Result<Box<dyn Stream>, String>> {
        let tls = match peer.trust {
            Trust::Plain => None,
            Trust::Unverified => Some(Arc::clone(&self.unverified)),
            Trust::Kubelet => Some(Arc::clone(&self.kubelet)),
            Trust::UnverifiedKubelet => Some(Arc::clone(&self.unchecked_kubelet)),
        };
        let (dialer, peer) = (self.clone(), peer.clone());
        Box::pin(async move {
            let dialled = clock::within(CONNECT_TIME, dialer.connected(&peer)).await;
            let stream =
                dialled.unwrap_or_else(|| Err(format!("dial tcp {}: i/o timeout", peer.address())))?;
            let Some(tls) = tls else { return Ok(stream) };
            let shaken = clock::within(HANDSHAKE_TIME, tls.connect_http1(&peer.host, stream)).await;
            match shaken.ok_or("net/http: TLS handshake timeout")? {
                Ok(stream) if is_kubelet(&peer) && is_api_server(stream.get_ref().1.peer_certificates()) => {
                    Err(format!(
                        "{} is an API server, not a kubelet; check the addresses of the Node",
                        peer.address()
                    ))
                }
                Ok(stream) => Ok(Box::new(stream) as Box<dyn Stream>),
                Err(error) => Err(handshake_error(&error)),
            }
        })
    }

    fn resolve(&self, host: &str) -> BoxFuture<'static, Result<Vec<IpAddr>, String>> {
        Box::pin(addresses(host.to_owned()))
    }
}

fn is_kubelet(peer: &Peer) -> bool {
    matches!(peer.trust, Trust::Kubelet | Trust::UnverifiedKubelet)
}

fn is_api_server(chain: Option<&[CertificateDer<'_>]>) -> bool {
    let shown = chain.and_then(<[_]>::first).and_then(PeerIdentity::parse);
    shown.is_some_and(|shown| shown.dns_names.iter().any(|name| name == "kubernetes.default.svc"))
}

async fn addresses(host: String) -> Result<Vec<IpAddr>, String> {
    let found = lookup_host((host.as_str(), 0)).await;
    let found: Vec<_> = found.map(|found| found.map(|address| address.ip()).collect()).unwrap_or_default();
    if found.is_empty() { Err(format!("lookup {host}: no such host")) } else { Ok(found) }
}

/// The system's word for an error, without Rust's number behind it.
fn reason(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    text.to_lowercase()
}

/// Go's text for a failed TLS handshake.
fn handshake_error(error: &io::Error) -> String {
    let text = error.to_string();
    match text.as_str() {
        text if text.contains("UnknownIssuer") => {
            "tls: failed to verify certificate: x509: certificate signed by unknown authority".to_owned()
        }
        text if text.contains("InvalidContentType") || text.contains("corrupt message") => {
            "tls: first record does not look like a TLS handshake".to_owned()
        }
        text => format!("tls: {text}"),
    }
}

#[cfg(test)]
mod tests {
    use keelson_edge::tls::ServerTls;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_kubelet_at_another_address_must_have_the_certificate_of_its_name() {
        let folder = tempfile::tempdir().unwrap();
        let made =
            rcgen::generate_simple_self_signed(["node.invalid", "127.0.0.1"].map(str::to_owned)).unwrap();
        let (certificate, key) = (folder.path().join("kubelet.crt"), folder.path().join("kubelet.key"));
        std::fs::write(&certificate, made.cert.pem()).unwrap();
        std::fs::write(&key, made.signing_key.serialize_pem()).unwrap();
        let files = TlsSettings {
            cert_file: Some(certificate.clone()),
            key_file: Some(key),
            ..TlsSettings::default()
        };
        let acceptor = tokio_rustls::TlsAcceptor::from(ServerTls::load(files).unwrap().config());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                drop(acceptor.accept(stream).await);
            }
        });
        let dialer = ClusterDialer::new(Some(certificate), None).unwrap();
        let dial = |host: &str| {
            let (port, resolved) = (address.port(), Some(address.ip()));
            dialer.connect(&Peer { host: host.to_owned(), port, resolved, trust: Trust::Kubelet })
        };
        assert_eq!(dial("node.invalid").await.err(), None);
        let refused = dial("other.invalid").await.err().expect("a refusal");
        assert!(refused.contains("not valid for name"), "{refused}");
    }
}
