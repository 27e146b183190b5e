//! Health check node ports, at which a load balancer asks whether this node has endpoints of a Service.
//!
//! Source: Kubernetes `pkg/proxy/healthcheck/service_health.go`.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Clock;
use keelson_client::views::Service;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

const REQUEST_TIME_MAX: Duration = Duration::from_secs(10);
const REQUEST_BYTES_MAX: usize = 8192;
/// Per port; further clients wait in the listen queue.
const CONNECTIONS_MAX: usize = 64;

#[derive(Clone, Debug)]
pub(crate) struct HealthCheck {
    pub(crate) service: Arc<Service>,
    /// The number of ready addresses on this node.
    pub(crate) local_endpoints: usize,
}

/// The open ports.
pub(crate) struct HealthServer {
    clock: Arc<dyn Clock>,
    /// The response of each listener, which ends with its sender; none if it could not be bound.
    listeners: BTreeMap<SocketAddr, Option<watch::Sender<String>>>,
}

impl HealthServer {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> HealthServer {
        HealthServer { clock, listeners: BTreeMap::new() }
    }

    /// Serves exactly `checks` on each address, and gives the Services whose port has newly failed to open.
    pub(crate) fn update(
        &mut self,
        checks: &[HealthCheck],
        addresses: &[IpAddr],
        is_healthy: bool,
    ) -> Vec<(Arc<Service>, String)> {
        let (mut old, mut failures) = (std::mem::take(&mut self.listeners), Vec::new());
        for (check, ip) in checks.iter().flat_map(|check| addresses.iter().map(move |ip| (check, *ip))) {
            let address = SocketAddr::new(ip, check.service.spec.health_check_node_port);
            let (response, known) = (check.response(is_healthy), old.remove(&address));
            let has_failed = matches!(known, Some(None));
            let sender = match known.flatten() {
                Some(sender) => {
                    sender.send_replace(response);
                    Ok(sender)
                }
                None => listen(address).map(|listener| {
                    let (sender, receiver) = watch::channel(response);
                    tokio::spawn(serve(listener, receiver, Arc::clone(&self.clock)));
                    sender
                }),
            };
            if let (Err(error), false) = (&sender, has_failed) {
                failures.push((Arc::clone(&check.service), format!("cannot listen on {address}: {error}")));
            }
            self.listeners.insert(address, sender.ok());
        }
        failures
    }
}

impl HealthCheck {
    fn response(&self, is_healthy: bool) -> String {
        let (metadata, count) = (&self.service.metadata, self.local_endpoints);
        let body = json!({
            "service": { "namespace": &*metadata.namespace, "name": &*metadata.name },
            "localEndpoints": count,
            "serviceProxyHealthy": is_healthy,
        })
        .to_string();
        let status = if count > 0 && is_healthy { "200 OK" } else { "503 Service Unavailable" };
        format!(
            "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nX-Content-Type-Options: nosniff\r\n\
             X-Load-Balancing-Endpoint-Weight: {count}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
            body.len()
        )
    }
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

async fn serve(listener: TcpListener, mut response: watch::Receiver<String>, clock: Arc<dyn Clock>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            changed = response.changed() => if changed.is_err() { return },
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, _)) => {
                    let (response, timeout) = (response.clone(), clock.sleep(REQUEST_TIME_MAX));
                    connections.spawn(async move {
                        tokio::select! { _ = answer(stream, response) => {}, () = timeout => {} }
                    });
                }
                // Out of descriptors.
                Err(_) => clock.sleep(Duration::from_secs(1)).await,
            },
        }
    }
}

/// Every request gets the same response.
async fn answer(mut stream: TcpStream, response: watch::Receiver<String>) -> io::Result<()> {
    let mut request = Vec::new();
    while !request.windows(4).any(|end| end == b"\r\n\r\n") {
        if request.len() > REQUEST_BYTES_MAX || stream.read_buf(&mut request).await? == 0 {
            return Ok(());
        }
    }
    let response = response.borrow().clone();
    stream.write_all(response.as_bytes()).await
}
