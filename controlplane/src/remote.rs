//! The connections to an external etcd v3 store (`--etcd-servers`), and its background tasks.
//!
//! # Invariants
//! - Each server has a connection of its own, which pings find dead if its host vanishes.
//! - Certificates are reloaded when their files change.
//!
//! Source: k8s.io/apiserver `storage/storagebackend/factory/etcd3.go`.

use std::time::Duration;

use http::Uri;
use keelson_apiserver::store::remote::{Compactor, Keepalive, Remote};
use keelson_edge::tls::PeerConnector;
use tonic::transport::Endpoint;
use tower::ServiceExt;

use crate::ambient::SystemClock;

/// A store at these addresses. Nothing is connected yet.
pub fn connect(servers: Vec<Uri>, connector: PeerConnector) -> Remote {
    connect_with(servers, &connector, Keepalive::default())
}

/// Finds a member that is ready, and starts the probes of all members and the compaction. An interval of zero turns that off.
pub async fn start(store: &Remote, compaction_interval: Duration) {
    store.connect(&SystemClock).await;
    let monitored = store.clone();
    tokio::spawn(async move { monitored.monitor(&SystemClock).await });
    if !compaction_interval.is_zero() {
        tokio::spawn(Compactor::new(store.clone()).run(compaction_interval, &SystemClock));
    }
}

fn connect_with(servers: Vec<Uri>, connector: &PeerConnector, keepalive: Keepalive) -> Remote {
    Remote::of_members(servers.into_iter().map(|server| {
        let (url, connector) = (server.to_string(), connector.clone());
        let connect = tower::service_fn(move |_: Uri| connector.clone().oneshot(server.clone()));
        // The name is for the HTTP header alone; where to go, and whether by TLS, the connector knows.
        let endpoint = keepalive.apply(Endpoint::from_static("http://etcd"));
        (url, endpoint.connect_with_connector_lazy(connect))
    }))
}

#[cfg(test)]
mod tests {
    use keelson_apiserver::store::{Store, StoreError};
    use keelson_edge::clock;

    use super::*;

    #[tokio::test]
    async fn pings_end_a_request_to_a_silent_host() {
        let upstream = Keepalive { time: Duration::from_secs(30), timeout: Duration::from_secs(10) };
        assert_eq!(Keepalive::default(), upstream);
        // The kernel accepts the connection, and nothing ever answers.
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let server = format!("http://{}", silent.local_addr().unwrap()).parse().unwrap();
        let quick = Keepalive { time: Duration::from_millis(50), timeout: Duration::from_millis(50) };
        let store = connect_with(vec![server], &PeerConnector::new(None), quick);
        let ended = clock::within(Duration::from_secs(60), store.get("/a")).await.expect("the request ends");
        assert!(matches!(ended, Err(StoreError::Timeout(_))), "{ended:?}");
    }
}
