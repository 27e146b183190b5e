//! The ports at which a load balancer asks whether to use this node: a Service's health check node port, and the proxy's own.
//!
//! Source: Kubernetes `pkg/proxy/healthcheck`.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{Node, Service};
use keelson_client::{Clock, Timestamp};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// kube-proxy's.
pub(crate) const PROXY_PORT: u16 = 10_256;
const SCALE_DOWN_TAINT: &str = "ToBeDeletedByClusterAutoscaler";
const REQUEST_TIME_MAX: Duration = Duration::from_secs(10);
const REQUEST_BYTES_MAX: usize = 8192;
/// Per port; further clients wait in the listen queue.
const CONNECTIONS_MAX: usize = 64;

#[derive(Clone, Debug)]
pub(crate) enum HealthCheck {
    Service {
        service: Arc<Service>,
        /// The number of ready addresses on this node.
        local_endpoints: usize,
    },
    /// For load balancers with the traffic policy `Cluster`, with the own Node.
    Proxy(Arc<Node>),
}

/// The facts behind the responses of one port.
struct Page {
    check: HealthCheck,
    /// Whether the last sync has succeeded.
    is_healthy: bool,
    last_updated: Timestamp,
}

/// The open ports.
pub(crate) struct HealthServer {
    clock: Arc<dyn Clock>,
    /// The time of the last sync that succeeded.
    last_updated: Timestamp,
    /// The page of each listener, which ends with its sender; none if it could not be bound.
    listeners: BTreeMap<SocketAddr, Option<watch::Sender<Page>>>,
}

impl HealthServer {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> HealthServer {
        HealthServer { last_updated: clock.now(), clock, listeners: BTreeMap::new() }
    }

    /// Serves exactly `checks` on each address, and gives those whose port has newly failed to open.
    pub(crate) fn update(
        &mut self,
        checks: &[HealthCheck],
        addresses: &[IpAddr],
        is_healthy: bool,
    ) -> Vec<(HealthCheck, String)> {
        let (mut old, mut failures) = (std::mem::take(&mut self.listeners), Vec::new());
        if is_healthy {
            self.last_updated = self.clock.now();
        }
        for (check, ip) in checks.iter().flat_map(|check| addresses.iter().map(move |ip| (check, *ip))) {
            let address = SocketAddr::new(ip, check.port());
            let page = Page { check: check.clone(), is_healthy, last_updated: self.last_updated };
            let known = old.remove(&address);
            let has_failed = matches!(known, Some(None));
            let sender = match known.flatten() {
                Some(sender) => {
                    sender.send_replace(page);
                    Ok(sender)
                }
                None => listen(address).map(|listener| {
                    let (sender, receiver) = watch::channel(page);
                    tokio::spawn(serve(listener, receiver, Arc::clone(&self.clock)));
                    sender
                }),
            };
            if let (Err(error), false) = (&sender, has_failed) {
                failures.push((check.clone(), format!("cannot listen on {address}: {error}")));
            }
            self.listeners.insert(address, sender.ok());
        }
        failures
    }
}

impl HealthCheck {
    fn port(&self) -> u16 {
        match self {
            HealthCheck::Service { service, .. } => service.spec.health_check_node_port,
            HealthCheck::Proxy(_) => PROXY_PORT,
        }
    }
}

impl Page {
    fn response(&self, path: &[u8], now: Timestamp) -> String {
        let (is_ok, headers, body) = match &self.check {
            HealthCheck::Service { service, local_endpoints } => {
                let body = json!({
                    "service": { "namespace": &*service.metadata.namespace, "name": &*service.metadata.name },
                    "localEndpoints": local_endpoints,
                    "serviceProxyHealthy": self.is_healthy,
                });
                (
                    *local_endpoints > 0,
                    format!("X-Load-Balancing-Endpoint-Weight: {local_endpoints}\r\n"),
                    body,
                )
            }
            HealthCheck::Proxy(node) => {
                let mut body = json!({ "lastUpdated": self.last_updated, "currentTime": now, "healthy": self.is_healthy });
                let is_eligible = !node.metadata.is_deleting() && node.taint(SCALE_DOWN_TAINT).is_none();
                match path {
                    b"/healthz" => body["nodeEligible"] = is_eligible.into(),
                    b"/livez" => {}
                    _ => {
                        return "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
                            .to_owned();
                    }
                }
                (is_eligible || path == b"/livez", String::new(), body)
            }
        };
        let (status, body) =
            (if is_ok && self.is_healthy { "200 OK" } else { "503 Service Unavailable" }, body.to_string());
        format!(
            "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nX-Content-Type-Options: nosniff\r\n\
             {headers}Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
            body.len()
        )
    }
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

async fn serve(listener: TcpListener, mut page: watch::Receiver<Page>, clock: Arc<dyn Clock>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            changed = page.changed() => if changed.is_err() { return },
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, _)) => {
                    let (page, now, timeout) = (page.clone(), clock.now(), clock.sleep(REQUEST_TIME_MAX));
                    connections.spawn(async move {
                        tokio::select! { _ = answer(stream, page, now) => {}, () = timeout => {} }
                    });
                }
                // Out of descriptors.
                Err(_) => clock.sleep(Duration::from_secs(1)).await,
            },
        }
    }
}

async fn answer(mut stream: TcpStream, page: watch::Receiver<Page>, now: Timestamp) -> io::Result<()> {
    let mut request = Vec::new();
    while !request.windows(4).any(|end| end == b"\r\n\r\n") {
        if request.len() > REQUEST_BYTES_MAX || stream.read_buf(&mut request).await? == 0 {
            return Ok(());
        }
    }
    let path = request.split(|byte| b" ?".contains(byte)).nth(1).unwrap_or_default();
    let response = page.borrow().response(path, now);
    stream.write_all(response.as_bytes()).await
}
