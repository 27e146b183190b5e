//! The aggregator's proxy client certificate, which authenticates this server to extension API servers.
//!
//! # Invariants
//! - A generated one is given to no other program, since it can impersonate any user there.
//! - Its files are reloaded while the program runs.
//!
//! Source: k8s.io/kube-aggregator `pkg/apiserver/apiserver.go` (`proxyCurrentCertKeyContent`); the names are those of kubeadm.

use std::fs;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use keelson_edge::clock;
use keelson_apiserver::outgoing::Login;
use keelson_apiserver::server::Server;
use keelson_controlplane::certificates::{Certificates, PROXY, Pair};
use keelson_controlplane::trust::Trust;

use crate::config::apiserver::ApiServer;
use crate::server::StartError;

const LOOKED_AT_EVERY: Duration = Duration::from_secs(60);

/// The proxy client certificate: the configured one, or else the generated one.
pub(super) fn pair(config: &ApiServer, made: Option<&Certificates>) -> Option<Pair> {
    let given = config.access.front_proxy.own.clone();
    let given = given.map(|(certificate, key)| Pair { certificate, key });
    // kube-apiserver presents none unless one is configured.
    given.or_else(|| made.filter(|_| !config.as_upstream).map(|made| made.proxy.clone()))
}

/// Publishes the generated front-proxy CA and the standard headers, unless another certificate is configured.
pub(super) fn tell(
    trust: &mut Trust,
    config: &ApiServer,
    made: Option<&Certificates>,
) -> Result<(), StartError> {
    let Some(made) = made.filter(|_| !config.as_upstream && config.access.front_proxy.own.is_none()) else {
        return Ok(());
    };
    let authority = fs::read_to_string(&made.proxies).map_err(|error| {
        StartError::new(format!("read {}", made.proxies.display()), "check its permissions").caused_by(error)
    })?;
    // An empty list allows every name that the configured CAs signed; adding one would restrict it.
    let all_may = !trust.proxies.is_empty() && trust.headers.names.is_empty();
    trust.proxies.push_str(&authority);
    let headers = &mut trust.headers;
    let add = |names: &mut Vec<String>, name: &str| {
        if !names.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            names.push(name.to_owned());
        }
    };
    add(&mut headers.users, "X-Remote-User");
    add(&mut headers.uids, "X-Remote-Uid");
    add(&mut headers.groups, "X-Remote-Group");
    add(&mut headers.extra_prefixes, "X-Remote-Extra-");
    if !all_may {
        add(&mut headers.names, PROXY);
    }
    Ok(())
}

/// Loads the certificate and key into the server.
pub(super) fn show(pair: &Pair, server: &Server) -> io::Result<()> {
    let certificate = (fs::read(&pair.certificate)?.into(), fs::read(&pair.key)?.into());
    server.show_to_extensions(Login { certificate: Some(certificate), ..Login::default() });
    Ok(())
}

/// Reloads them periodically.
pub(super) async fn follow(pair: Pair, server: Arc<Server>) {
    loop {
        clock::sleep(LOOKED_AT_EVERY).await;
        if let Err(error) = show(&pair, &server) {
            tracing::error!(%error, "cannot reload the proxy client certificate; keeping the previous one");
        }
    }
}
