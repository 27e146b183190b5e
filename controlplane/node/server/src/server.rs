//! The two ports of the agent, with their TLS.
//!
//! # Invariants
//! - The port without access control serves `/healthz` alone.
//!
//! Source: k8s.io/kubernetes `cmd/kubelet/app/server.go` (`InitializeTLS`), `pkg/kubelet/server/server.go`.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use keelson_cgroups::Cgroups;
use keelson_client::{Client, Clock};
use keelson_edge::listener::{self, BindOptions, Keepalive, ListenError, Listener, ServerOptions};
use keelson_edge::tls::settings::Flags;
use keelson_edge::tls::{AutoTls, ServerTls, TlsError, TlsRole, TlsSettings};
use serde_json::Value;

use crate::node::Node;
use crate::request::Request;
use crate::response::Response;
use crate::routes::Routes;

/// The kubelet's flags, for errors about files.
const FLAGS: Flags = Flags {
    cert: "tls-cert-file",
    key: "tls-private-key-file",
    client_cert: "tls-cert-file",
    client_key: "tls-private-key-file",
    ca: "client-ca-file",
    auth: "client-ca-file",
    crl: "client-ca-file",
    names: "client-ca-file",
    hosts: "client-ca-file",
    auto: "cert-dir",
};

/// The limit of Go's HTTP/2 server.
const STREAMS_MAX: u32 = 250;

/// The server's configuration.
#[derive(Clone, Debug)]
pub struct Options {
    /// The name of the Node, for authorization and metrics.
    pub node_name: String,
    /// The HTTPS port; port 0 picks a free one.
    pub address: SocketAddr,
    /// The HTTP port of `/healthz`, if there is to be one.
    pub healthz_address: Option<SocketAddr>,
    /// The files of the serving certificate and its key, reloaded when they change; none for a self-signed pair.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// The directory of the self-signed pair.
    pub cert_dir: PathBuf,
    /// The addresses that a self-signed certificate names beside the node.
    pub node_addresses: Vec<IpAddr>,
    /// The CAs of client certificates; without them only tokens are accepted.
    pub client_ca_file: Option<PathBuf>,
    /// The directory of pods and their volumes.
    pub root_dir: PathBuf,
    /// The directory of the pods' logs.
    pub pod_logs_dir: PathBuf,
    /// The KubeletConfiguration that `/configz` shows.
    pub configuration: Value,
}

/// The parts that the server reads from.
pub struct Ports {
    /// The agent.
    pub node: Arc<dyn Node>,
    /// The container runtime.
    pub runtime: keelson_cri::Client,
    /// The cgroups of the node and its pods.
    pub cgroups: Arc<Cgroups>,
    /// The API client that creates TokenReviews and SubjectAccessReviews.
    pub client: Client,
    /// The source of time.
    pub clock: Arc<dyn Clock>,
}

/// The reason why the server cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A certificate, key or CA file is unusable.
    #[error("cannot load the certificates of the node's port")]
    Tls(#[source] Box<TlsError>),
    /// A port cannot be opened.
    #[error(
        "cannot listen on {address}; stop the kubelet or agent that has the port, or choose another --{flag}"
    )]
    Listen {
        /// The address of the port.
        address: SocketAddr,
        /// The flag that sets the port.
        flag: &'static str,
        /// The listener's error.
        #[source]
        source: Box<ListenError>,
    },
}

/// A running server. Dropping it closes both ports.
#[derive(Debug)]
pub struct Server {
    secure: listener::Server,
    healthz: Option<listener::Server>,
}

impl Server {
    /// Opens the ports, and serves them on the current tokio runtime.
    ///
    /// # Errors
    /// A port is taken, or a file of TLS is unusable.
    pub fn start(options: Options, ports: Ports) -> Result<Server, StartError> {
        let tls =
            ServerTls::load(tls_settings(&options)).map_err(|error| StartError::Tls(Box::new(error)))?;
        let (address, healthz_address) = (options.address, options.healthz_address);
        let routes = Arc::new(Routes::new(options, ports));
        let healthz = healthz_address.map(|address| {
            let routes = Arc::clone(&routes);
            listen(address, None, "healthz-port", move |request| {
                std::future::ready(routes.serve_health(&request))
            })
        });
        let secure = listen(address, Some(&tls), "port", move |request| {
            let routes = Arc::clone(&routes);
            async move { routes.serve(request).await }
        })?;
        Ok(Server { secure, healthz: healthz.transpose()? })
    }

    /// The number of the HTTPS port.
    pub fn port(&self) -> u16 {
        self.secure.local_addresses().iter().flatten().next().map_or(0, SocketAddr::port)
    }

    /// Closes the ports, and after `grace` the requests that are left.
    pub async fn shutdown(self, grace: Duration) {
        drop(self.healthz);
        self.secure.shutdown(grace).await;
    }
}

fn tls_settings(options: &Options) -> TlsSettings {
    let addresses = options.node_addresses.iter().map(IpAddr::to_string);
    let hosts = [options.node_name.clone()].into_iter().chain(addresses).collect();
    let self_signed = AutoTls { directory: options.cert_dir.clone(), hosts, validity_years: 1 };
    let (cert_file, key_file) = options.certificate.clone().unzip();
    TlsSettings {
        role: TlsRole::Other(&FLAGS),
        auto_tls: cert_file.is_none().then_some(self_signed),
        cert_file,
        key_file,
        trusted_ca_file: options.client_ca_file.clone(),
        client_cert_optional: true,
        ..TlsSettings::default()
    }
}

fn listen<F: Future<Output = Response> + Send + 'static>(
    address: SocketAddr,
    tls: Option<&Arc<ServerTls>>,
    flag: &'static str,
    serve: impl Fn(Request) -> F + Clone + Send + Sync + 'static,
) -> Result<listener::Server, StartError> {
    let failed = |source| StartError::Listen { address, flag, source: Box::new(source) };
    let scheme = if tls.is_some() { "https" } else { "http" };
    let url = format!("{scheme}://{address}").parse().map_err(failed)?;
    let listeners = Listener::bind_all(&[url], tls, &BindOptions::default()).map_err(failed)?;
    let service = tower::service_fn(move |request: http::Request<Incoming>| {
        // No route reads a body.
        let response = serve(Request::new(request.into_parts().0));
        async move { Ok::<_, Infallible>(response.await) }
    });
    let options = ServerOptions {
        keepalive: Keepalive::OFF,
        streams_max: Some(STREAMS_MAX),
        ..ServerOptions::default()
    };
    listener::Server::start(listeners, options, move |_| service.clone()).map_err(failed)
}
