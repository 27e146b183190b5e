//! The health check of one API server.
//!
//! # Invariants
//! - The server's certificate is verified as the balancer's clients will verify it, so another cluster's server is never ready.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Uri};
use keelson_client::{Api, Https};
use keelson_kubeconfig::Connection;
use parking_lot::Mutex;

/// More open connections than this are left over from servers that are gone.
const TRANSPORTS_MAX: usize = 32;

/// A health check.
#[async_trait]
pub trait Probe: Send + Sync {
    /// Asks the server at `host:port`. The caller bounds the time.
    ///
    /// # Errors
    /// The reason for which it should get no connections.
    async fn check(&self, address: &str) -> Result<(), String>;
}

/// Asks `/readyz`, which fails on a server without a quorum and on one that is shutting down.
pub struct Readyz {
    connection: Box<dyn Fn() -> Connection + Send + Sync>,
    /// The transports whose last request was answered, by address.
    transports: Mutex<BTreeMap<String, Arc<Https>>>,
}

impl Readyz {
    /// `connection` gives the current credentials, with the balancer's URL as the server.
    pub fn new(connection: impl Fn() -> Connection + Send + Sync + 'static) -> Readyz {
        Readyz { connection: Box::new(connection), transports: Mutex::default() }
    }

    fn connect(&self, address: &str) -> Result<Arc<Https>, String> {
        let connection = (self.connection)();
        let host =
            || Some(connection.server.parse::<Uri>().ok()?.host()?.trim_matches(['[', ']']).to_owned());
        let server_name = connection.server_name.clone().or_else(host);
        let direct = Connection { server: format!("https://{address}"), server_name, ..connection };
        Https::new(direct).map(Arc::new).map_err(|error| error.to_string())
    }
}

#[async_trait]
impl Probe for Readyz {
    async fn check(&self, address: &str) -> Result<(), String> {
        // Taken out, so that a check that fails or is dropped leaves no dead connection behind.
        let known = self.transports.lock().remove(address);
        let transport = known.map_or_else(|| self.connect(address), Ok)?;
        let request = Request::get("/readyz").body(Bytes::new()).expect("the path is valid");
        let response = transport.round_trip(request).await.map_err(|error| error.to_string())?;
        let status = response.status();
        response.into_body().into_bytes().await;
        if status.is_success() {
            let mut transports = self.transports.lock();
            if transports.len() >= TRANSPORTS_MAX {
                transports.clear();
            }
            transports.insert(address.to_owned(), transport);
        }
        // A refusal is about the credentials, which every server would refuse; the next check takes the current ones.
        if status.is_server_error() { Err(format!("/readyz answers {status}")) } else { Ok(()) }
    }
}
