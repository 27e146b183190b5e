//! A layer between listener and API server that puts a connection's client certificate into each request's extensions.
//!
//! # Invariants
//! - The common name is the user, the organizations are the groups, the fingerprint is the credential ID.
//! - An untrusted certificate is marked as such, so that its sender is not treated as anonymous.
//!
//! Source: k8s.io/apiserver `authentication/request/x509`.

use std::sync::Arc;
use std::task::{Context, Poll};

use http::{Extensions, Request};
use keelson_edge::listener::{ConnectionInfo, RemoteAddress};
use keelson_apiserver::access::authenticate::CREDENTIAL;
use keelson_apiserver::access::{FrontProxy, Identity, Stranger};
use keelson_apiserver::edge::Payer;
use keelson_apiserver::streams::Origin;
use tower::Service;

#[derive(Clone, Debug)]
pub struct Identify<S> {
    pub inner: S,
}

impl<S, B> Service<Request<B>> for Identify<S>
where
    S: Service<Request<B>>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<B>) -> S::Future {
        if let Some(connection) = request.extensions().get::<Arc<ConnectionInfo>>().cloned() {
            tell(&connection, request.extensions_mut());
        }
        self.inner.call(request)
    }
}

fn tell(connection: &ConnectionInfo, extensions: &mut Extensions) {
    let payer = Arc::clone(&connection.payer);
    extensions.insert(Payer(Arc::new(move |user| payer.is(user))));
    if let RemoteAddress::Tcp(address) = connection.remote {
        extensions.insert(Origin(address.ip().to_canonical()));
    }
    if let Some(shown) = &connection.identity {
        let mut identity = Identity::new(shown.common_name.clone(), shown.organizations.iter().cloned());
        identity.extra.insert(CREDENTIAL.to_owned(), vec![format!("X509SHA256={}", shown.fingerprint)]);
        extensions.insert(identity);
    }
    if let Some(proxy) = &connection.front_proxy {
        extensions.insert(FrontProxy(proxy.common_name.clone()));
    }
    if connection.stranger {
        extensions.insert(Stranger);
    }
}

#[cfg(test)]
mod tests {
    use keelson_edge::tls::PeerIdentity;

    use super::*;

    fn told(identity: Option<PeerIdentity>, front_proxy: Option<PeerIdentity>, stranger: bool) -> Extensions {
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
        tell(&connection, &mut extensions);
        extensions
    }

    #[test]
    fn a_certificate_names_user_and_groups() {
        let shown = PeerIdentity {
            common_name: "jane".to_owned(),
            organizations: vec!["dev".to_owned(), "ops".to_owned()],
            fingerprint: "0f".to_owned(),
            ..PeerIdentity::default()
        };
        let found = told(Some(shown), None, false);
        let found: &Identity = found.get().unwrap();
        assert_eq!((found.user.as_str(), found.is_of("ops")), ("jane", true));
        assert!(found.is_of("system:authenticated"));
        assert_eq!(found.extra[CREDENTIAL], ["X509SHA256=0f"]);
    }

    #[test]
    fn proxies_and_strangers_are_no_users() {
        let proxy = PeerIdentity { common_name: "front".to_owned(), ..PeerIdentity::default() };
        let found = told(None, Some(proxy), true);
        assert_eq!(found.get(), Some(&FrontProxy("front".to_owned())));
        assert_eq!((found.get(), found.get::<Identity>()), (Some(&Stranger), None));
        let nobody = told(None, None, false);
        assert_eq!((nobody.get::<Identity>(), nobody.get::<FrontProxy>()), (None, None));
        assert_eq!(nobody.get::<Stranger>(), None);
    }
}
