//! The connection to an external etcd v3 store (`--etcd-servers`).
//!
//! # Invariants
//! - One connection at a time, to the first server that answers.
//! - When it breaks, the next server is tried first.
//! - Certificates are reloaded when their files change.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use http::Uri;
use hyper_util::rt::TokioIo;
use keelson_apiserver::store::remote::Remote;
use keelson_edge::tls::{ConnectError, PeerConnector};
use tonic::transport::Endpoint;

/// A store at these addresses. Nothing is connected yet.
pub fn connect(servers: Vec<Uri>, connector: PeerConnector) -> Remote {
    let servers: Arc<[Uri]> = servers.into();
    let turn = Arc::new(AtomicUsize::new(0));
    let connect = tower::service_fn(move |_: Uri| {
        let (servers, connector) = (Arc::clone(&servers), connector.clone());
        let first = turn.fetch_add(1, Ordering::Relaxed);
        async move {
            let stream = first_that_answers(&servers, first, &connector).await.map_err(io::Error::other)?;
            Ok::<_, io::Error>(TokioIo::new(stream))
        }
    });
    // The name is for the HTTP header alone; where to go, and whether by TLS, the connector knows.
    let endpoint = Endpoint::from_static("http://etcd").tcp_nodelay(true);
    Remote::over(endpoint.connect_with_connector_lazy(connect))
}

async fn first_that_answers(
    servers: &[Uri],
    first: usize,
    connector: &PeerConnector,
) -> Result<keelson_edge::tls::PeerStream, ConnectError> {
    let mut last = None;
    for step in 0..servers.len() {
        let server = &servers[first.wrapping_add(step) % servers.len()];
        match connector.connect(server).await {
            Ok(stream) => return Ok(stream),
            Err(error) => {
                tracing::warn!(%server, %error, "a server of --etcd-servers cannot be reached");
                last = Some(error);
            }
        }
    }
    Err(last.unwrap_or_else(|| ConnectError::BadUri { uri: "--etcd-servers names none".to_owned() }))
}
