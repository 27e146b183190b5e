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

use keelson_apiserver::outgoing::Login;
use keelson_apiserver::server::Server;
use keelson_controlplane::authentication_trust::ClusterAuthenticationInfo;
use keelson_controlplane::certificates::{CertKeyPaths, Certificates, FRONT_PROXY_CLIENT};
use keelson_edge::clock;

use crate::config::apiserver::ApiServer;
use crate::server::StartError;

const RELOAD_INTERVAL: Duration = Duration::from_secs(60);

/// The proxy client certificate: the configured one, or else the generated one.
pub(super) fn proxy_client_cert(
    config: &ApiServer,
    generated: Option<&Certificates>,
) -> Option<CertKeyPaths> {
    let given = config.auth.front_proxy.client_cert.clone();
    let given = given.map(|(certificate, key)| CertKeyPaths { certificate, key });
    // kube-apiserver presents none unless one is configured.
    given.or_else(|| {
        generated.filter(|_| !config.as_upstream).map(|generated| generated.front_proxy_client.clone())
    })
}

/// Publishes the generated front-proxy CA and the standard headers, unless another certificate is configured.
pub(super) fn publish_front_proxy(
    trust: &mut ClusterAuthenticationInfo,
    config: &ApiServer,
    generated: Option<&Certificates>,
) -> Result<(), StartError> {
    let Some(generated) =
        generated.filter(|_| !config.as_upstream && config.auth.front_proxy.client_cert.is_none())
    else {
        return Ok(());
    };
    let authority = fs::read_to_string(&generated.front_proxy_ca).map_err(|error| {
        StartError::new(format!("read {}", generated.front_proxy_ca.display()), "check its permissions")
            .caused_by(error)
    })?;
    // An empty list allows every name that the configured CAs signed; adding one would restrict it.
    let all_may = !trust.request_header_ca.is_empty() && trust.headers.allowed_names.is_empty();
    trust.request_header_ca.push_str(&authority);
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
        add(&mut headers.allowed_names, FRONT_PROXY_CLIENT);
    }
    Ok(())
}

/// Loads the certificate and key into the server.
pub(super) fn load(pair: &CertKeyPaths, server: &Server) -> io::Result<()> {
    let certificate = (fs::read(&pair.certificate)?.into(), fs::read(&pair.key)?.into());
    server.set_proxy_client_certificate(Login { certificate: Some(certificate), ..Login::default() });
    Ok(())
}

/// Reloads them periodically.
pub(super) async fn reload_loop(pair: CertKeyPaths, server: Arc<Server>) {
    loop {
        clock::sleep(RELOAD_INTERVAL).await;
        if let Err(error) = load(&pair, &server) {
            tracing::error!(%error, "cannot reload the proxy client certificate; keeping the previous one");
        }
    }
}
