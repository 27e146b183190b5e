//! Puts a connection's client certificate into each request's extensions.
//!
//! # Invariants
//! - The common name is the user, the organizations are the groups, the fingerprint is the credential ID.
//! - An untrusted certificate is marked as such, so that its sender is not treated as anonymous. So is one that has expired
//!   since the handshake.
//!
//! Source: k8s.io/apiserver `authentication/request/x509`.

use std::sync::Arc;

use http::Extensions;
use keelson_apiserver::access::authenticate::CREDENTIAL;
use keelson_apiserver::access::{FrontProxy, Identity, UntrustedCertificate};
use keelson_apiserver::edge::UserReporter;
use keelson_apiserver::streams::ClientAddress;
use keelson_edge::clock;
use keelson_edge::listener::{ConnectionInfo, RemoteAddress};

/// Adds the identity of the request's connection to its extensions.
pub(crate) fn identify(extensions: &mut Extensions) {
    if let Some(connection) = extensions.get::<Arc<ConnectionInfo>>().cloned() {
        insert_identity(&connection, clock::unix_now().as_secs().cast_signed(), extensions);
    }
}

fn insert_identity(connection: &ConnectionInfo, now: i64, extensions: &mut Extensions) {
    let payer = Arc::clone(&connection.payer);
    extensions.insert(UserReporter(Arc::new(move |user| payer.is(user))));
    if let RemoteAddress::Tcp(address) = connection.remote {
        extensions.insert(ClientAddress(address.ip().to_canonical()));
    }
    if connection.identity.iter().chain(&connection.front_proxy).any(|shown| shown.not_after_unix_s < now) {
        extensions.insert(UntrustedCertificate);
        return;
    }
    if let Some(certificate) = &connection.identity {
        let mut identity =
            Identity::new(certificate.common_name.clone(), certificate.organizations.iter().cloned());
        identity.extra.insert(CREDENTIAL.to_owned(), vec![format!("X509SHA256={}", certificate.fingerprint)]);
        extensions.insert(identity);
    }
    if let Some(proxy) = &connection.front_proxy {
        extensions.insert(FrontProxy(proxy.common_name.clone()));
    }
    if connection.stranger {
        extensions.insert(UntrustedCertificate);
    }
}

#[cfg(test)]
mod tests {
    use keelson_edge::tls::PeerIdentity;

    use super::*;

    fn extensions_of(
        identity: Option<PeerIdentity>,
        front_proxy: Option<PeerIdentity>,
        stranger: bool,
    ) -> Extensions {
        let connection = ConnectionInfo {
            payer: Arc::default(),
            listener: "test".into(),
            remote: RemoteAddress::Unix,
            secure: true,
            identity: identity.map(Arc::new),
            front_proxy: front_proxy.map(Arc::new),
            stranger,
            runtime: 0,
        };
        let mut extensions = Extensions::new();
        insert_identity(&connection, 0, &mut extensions);
        extensions
    }

    #[test]
    fn a_certificate_names_user_and_groups() {
        let certificate = PeerIdentity {
            common_name: "jane".to_owned(),
            organizations: vec!["dev".to_owned(), "ops".to_owned()],
            fingerprint: "0f".to_owned(),
            ..PeerIdentity::default()
        };
        let found = extensions_of(Some(certificate), None, false);
        let found: &Identity = found.get().unwrap();
        assert_eq!((found.user.as_str(), found.is_in_group("ops")), ("jane", true));
        assert!(found.is_in_group("system:authenticated"));
        assert_eq!(found.extra[CREDENTIAL], ["X509SHA256=0f"]);
    }

    #[test]
    fn proxies_and_strangers_are_no_users() {
        let proxy = PeerIdentity { common_name: "front".to_owned(), ..PeerIdentity::default() };
        let found = extensions_of(None, Some(proxy), true);
        assert_eq!(found.get(), Some(&FrontProxy("front".to_owned())));
        assert_eq!((found.get(), found.get::<Identity>()), (Some(&UntrustedCertificate), None));
        let nobody = extensions_of(None, None, false);
        assert_eq!((nobody.get::<Identity>(), nobody.get::<FrontProxy>()), (None, None));
        assert_eq!(nobody.get::<UntrustedCertificate>(), None);
    }

    #[test]
    fn a_connection_does_not_prolong_its_certificate() {
        let expired = PeerIdentity { not_after_unix_s: -1, ..PeerIdentity::default() };
        let found = extensions_of(Some(expired), None, false);
        assert_eq!((found.get(), found.get::<Identity>()), (Some(&UntrustedCertificate), None));
    }
}
