//! A client of several API servers, which goes on to the next when one fails.
//!
//! # Invariants
//! - A server is verified under the name of the `kubernetes` Service, so any address that leads to it will do.
//! - A request may reach more than one server. All requests of this crate can be repeated.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use keelson_client::{Api, ApiError, Body, Client, Clock, Https, User};
use keelson_kubeconfig::Connection;
use serde_json::Value;

use crate::Error;

/// A name in the certificate of every server.
pub(crate) const SERVER_NAME: &str = "kubernetes.default.svc";
/// Longer than a server without a quorum takes to say so.
const REQUEST_TIME: Duration = Duration::from_secs(15);

/// A client with the CA and the credentials of `connection`, for the servers at `host:port`, tried in order.
///
/// # Errors
/// The CA, the certificate or its key is invalid.
pub fn connect(servers: &[String], connection: &Connection, clock: Arc<dyn Clock>) -> Result<Client, Error> {
    let transport = |server: &String| {
        let (server, server_name) = (format!("https://{server}"), Some(SERVER_NAME.to_owned()));
        Https::new(Connection { server, server_name, ..connection.clone() })
            .map(|https| Arc::new(https) as Arc<dyn Api>)
    };
    let transports = servers.iter().map(transport).collect::<Result<_, _>>();
    let transports =
        transports.map_err(|error| Error::new(error.message, "correct the credentials' files"))?;
    let failover = Failover { transports, current: AtomicUsize::new(0), clock };
    Ok(Client::new(Arc::new(failover), User::new("", []), "keelson"))
}

/// The running API servers as `host:port`: the endpoints of the `kubernetes` Service.
///
/// # Errors
/// The request fails.
pub async fn addresses(client: &Client) -> Result<Vec<String>, Error> {
    let found = endpoints(client).await.map_err(Error::api("list the servers"))?;
    Ok(found.iter().map(SocketAddr::to_string).collect())
}

pub(crate) async fn endpoints(client: &Client) -> Result<Vec<SocketAddr>, ApiError> {
    let path = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes";
    let slice = client.find::<Value>(path).await?.unwrap_or_default();
    let port = slice["ports"][0]["port"].as_u64().and_then(|port| u16::try_from(port).ok());
    let address = |endpoint: &Value| {
        Some(SocketAddr::new(endpoint["addresses"][0].as_str()?.parse::<IpAddr>().ok()?, port?))
    };
    Ok(slice["endpoints"].as_array().into_iter().flatten().filter_map(address).collect())
}

/// The result of a future, unless `time` is over first.
pub(crate) async fn within<F: Future>(clock: &dyn Clock, time: Duration, future: F) -> Option<F::Output> {
    tokio::select! {
        biased;
        output = future => Some(output),
        () = clock.sleep(time) => None,
    }
}

struct Failover {
    transports: Vec<Arc<dyn Api>>,
    /// The one that answered last.
    current: AtomicUsize,
    clock: Arc<dyn Clock>,
}

#[async_trait]
impl Api for Failover {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let first = self.current.load(Ordering::Relaxed);
        let (mut failures, mut refusal) = (Vec::new(), None);
        for at in (0..self.transports.len()).map(|step| (first + step) % self.transports.len()) {
            let exchange = async {
                let (head, body) = self.transports[at].round_trip(request.clone()).await?.into_parts();
                Ok::<_, ApiError>(Response::from_parts(head, body.into_bytes().await))
            };
            match within(&*self.clock, REQUEST_TIME, exchange).await {
                Some(Ok(response)) if response.status().is_server_error() => refusal = Some(response),
                Some(Ok(response)) => {
                    self.current.store(at, Ordering::Relaxed);
                    return Ok(response.map(Body::Full));
                }
                Some(Err(error)) => failures.push(error.message),
                None => failures.push(format!("no answer within {REQUEST_TIME:?}")),
            }
        }
        refusal.map(|response| response.map(Body::Full)).ok_or_else(|| ApiError::new(failures.join("; ")))
    }
}

#[cfg(test)]
mod tests {
    use keelson_simulation::World;

    use super::*;

    /// A server that answers with a status; with 0 it refuses connections, with 1 it hangs.
    struct Fixed(u16, AtomicUsize);

    #[async_trait]
    impl Api for Fixed {
        async fn round_trip(&self, _: Request<Bytes>) -> Result<Response<Body>, ApiError> {
            self.1.fetch_add(1, Ordering::Relaxed);
            match self.0 {
                0 => Err(ApiError::new("connection refused")),
                1 => std::future::pending().await,
                status => Ok(Response::builder().status(status).body(Body::Full(Bytes::new())).unwrap()),
            }
        }
    }

    #[test]
    fn failed_servers_are_passed_over_and_the_good_one_is_remembered() {
        let world = Arc::new(World::default());
        world.run(async {
            for (statuses, expected, calls) in [
                ([0, 1, 503, 404], Some(404), [1, 1, 1, 2]),
                ([0, 503, 1, 0], Some(503), [2; 4]),
                ([0; 4], None, [2; 4]),
            ] {
                let servers = statuses.map(|status| Arc::new(Fixed(status, AtomicUsize::new(0))));
                let transports = servers.iter().map(|server| Arc::clone(server) as Arc<dyn Api>).collect();
                let failover = Failover { transports, current: AtomicUsize::new(0), clock: world.clone() };
                for _ in 0..2 {
                    let response = failover.round_trip(Request::default()).await;
                    assert_eq!(response.ok().map(|response| response.status().as_u16()), expected);
                }
                assert_eq!(servers.map(|server| server.1.load(Ordering::Relaxed)), calls);
            }
        });
    }
}
