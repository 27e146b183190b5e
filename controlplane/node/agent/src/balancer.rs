//! The node's loopback balancer, at the address that its kubeconfig names.
//!
//! # Invariants
//! - The servers are remembered on disk, so a node starts while those of `--api-servers` are down or long gone.

use std::fs;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;

use futures::future::{self, BoxFuture, FutureExt as _};
use http::Uri;
use keelson_balancer::{Balancer, Readyz, follow_endpoints};
use keelson_client::{Clock, Informers};

use crate::credentials::Credentials;
use crate::{Error, Options, files};

/// A JSON list of `host:port`. It lies in `pki`, because it belongs to one cluster as the credentials do.
const FILE: &str = "api-servers.json";

/// A balancer whose port is bound.
pub(crate) struct Started {
    pub(crate) balancer: Arc<Balancer>,
    /// Serves the port and follows the servers; it never ends.
    pub(crate) run: BoxFuture<'static, ()>,
}

/// Binds the balancer's port; none without `--api-servers`.
pub(crate) fn start(
    options: &Options,
    credentials: &Arc<Credentials>,
    informers: &Arc<Informers>,
    clock: &Arc<dyn Clock>,
) -> Result<Option<Started>, Error> {
    if options.api_servers.is_empty() {
        return Ok(None);
    }
    let server = credentials.connection().server;
    let address = loopback_address(&server).ok_or_else(|| {
        Error::new(
            format!("--api-servers: the balancer listens at the kubeconfig's server, and {server} is no loopback address"),
            "write https://127.0.0.1:6443 into the kubeconfig, or drop --api-servers",
        )
    })?;
    let bind = || {
        let listener = TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        tokio::net::TcpListener::from_std(listener)
    };
    let listener = bind().map_err(|error| {
        Error::new(
            format!("cannot listen at {address} for the balancer of the API servers: {error}"),
            "stop the program that has the port, or write another port into the kubeconfig",
        )
    })?;
    let folder = options.root_dir.join("pki");
    files::create_folder(&folder)?;
    let path = folder.join(FILE);
    let (credentials, informers) = (Arc::clone(credentials), Arc::clone(informers));
    let probe = Arc::new(Readyz::new(move || credentials.connection()));
    let balancer = Balancer::new(&options.api_servers, &remembered(&path), probe, Arc::clone(clock));
    let own = Arc::clone(&balancer);
    let run = async move {
        let follow = follow_endpoints(&own, &informers, |servers| remember(&path, servers));
        future::join(Arc::clone(&own).serve(listener), follow).await;
    };
    Ok(Some(Started { balancer, run: run.boxed() }))
}

fn loopback_address(server: &str) -> Option<SocketAddr> {
    let uri: Uri = server.parse().ok()?;
    let host: IpAddr = uri.host()?.trim_matches(['[', ']']).parse().ok()?;
    host.is_loopback().then(|| SocketAddr::new(host, uri.port_u16().unwrap_or(443)))
}

fn remembered(path: &Path) -> Vec<String> {
    let Ok(text) = fs::read(path) else { return Vec::new() };
    serde_json::from_slice(&text).unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "ignoring the remembered API servers");
        Vec::new()
    })
}

fn remember(path: &Path, servers: &[String]) {
    let text = serde_json::to_vec(servers).expect("strings always become JSON");
    if let Err(error) = files::replace(path, &text) {
        tracing::warn!(%error, remedy = error.remedy(), "cannot remember the API servers for the next start");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_balancer_listens_on_loopback_addresses_only() {
        let address = |server| loopback_address(server).map(|address| address.to_string());
        assert_eq!(address("https://127.0.0.1:6444").as_deref(), Some("127.0.0.1:6444"));
        assert_eq!(address("https://[::1]/").as_deref(), Some("[::1]:443"));
        assert_eq!(
            [address("https://192.0.2.1:6443"), address("https://0.0.0.0:6443"), address("")],
            [None, None, None]
        );
    }

    #[test]
    fn servers_are_remembered_and_a_damaged_file_stops_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FILE);
        assert!(remembered(&path).is_empty());
        remember(&path, &["192.0.2.1:6443".to_owned()]);
        assert_eq!(remembered(&path), ["192.0.2.1:6443"]);
        fs::write(&path, "[\"192.").unwrap();
        assert!(remembered(&path).is_empty());
    }
}
