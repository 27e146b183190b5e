//! By what extension servers know this server, which asks them for others.
//!
//! Owns the certificate that they are shown, and what they are told of it.
//!
//! # Invariants
//! - Nobody but this program has a certificate that it made for that, since whoever has one speaks for everybody there.
//! - Files are followed while the program runs.
//!
//! Source: k8s.io/kube-aggregator `pkg/apiserver/apiserver.go` (`proxyCurrentCertKeyContent`); the names are those of kubeadm.

use std::fs;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use keelson_api::edge::clock;
use keelson_apiserver::outgoing::Login;
use keelson_apiserver::server::Server;
use keelson_controlplane::certificates::{Certificates, PROXY, Pair};
use keelson_controlplane::trust::Trust;

use crate::config::apiserver::ApiServer;
use crate::server::StartError;

/// How often files are looked at that may change.
const LOOKED_AT_EVERY: Duration = Duration::from_secs(60);

/// What extension servers are shown: what the settings name, or else what was made here.
pub(super) fn pair(config: &ApiServer, made: Option<&Certificates>) -> Option<Pair> {
    let given = config.access.front_proxy.own.clone();
    let given = given.map(|(certificate, key)| Pair { certificate, key });
    // A kube-apiserver shows nothing unless it is told to.
    given.or_else(|| made.filter(|_| !config.as_upstream).map(|made| made.proxy.clone()))
}

/// Adds what was made here to what extension servers are told, unless another certificate is shown to them.
pub(super) fn tell(
    trust: &mut Trust,
    config: &ApiServer,
    made: Option<&Certificates>,
) -> Result<(), StartError> {
    let Some(made) = made.filter(|_| !config.as_upstream && config.access.front_proxy.own.is_none()) else {
        return Ok(());
    };
    let authority = fs::read_to_string(&made.proxies).map_err(|error| {
        StartError::new(format!("read {}", made.proxies.display()), "check its rights").caused_by(error)
    })?;
    // Without names all are allowed whom others' authorities signed.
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

/// Takes over the files now.
pub(super) fn show(pair: &Pair, server: &Server) -> io::Result<()> {
    let certificate = (fs::read(&pair.certificate)?.into(), fs::read(&pair.key)?.into());
    server.show_to_extensions(Login { certificate: Some(certificate), ..Login::default() });
    Ok(())
}

/// Takes them over again and again.
pub(super) async fn follow(pair: Pair, server: Arc<Server>) {
    loop {
        clock::sleep(LOOKED_AT_EVERY).await;
        if let Err(error) = show(&pair, &server) {
            tracing::error!(%error, "the certificate for extension servers cannot be read; the one of before stays in use");
        }
    }
}
