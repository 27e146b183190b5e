//! An extension API server: its APIService spec, cached state and client.
//!
//! # Invariants
//! - It is reached through the endpoints of its Service, so this machine need not forward the addresses of services.
//! - Its certificate must be for `SERVICE.NAMESPACE.svc`.
//!
//! Source: k8s.io/kube-aggregator `pkg/controllers/status/remote` (`BuildTransportConfig`), `pkg/apiserver/resolvers.go`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use keelson_schema::{Object, Value};
use parking_lot::RwLock;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::GROUP;
use super::discovery::CachedDiscovery;
use super::openapi_v2::OpenApiSpec;
use crate::access::{Identity, MASTERS};
use crate::crd::{intern, is_condition_true};
use crate::outgoing::{Peer, Route, ServiceAddress, ServiceReference};
use crate::server::Server;

/// Bytes to percent-encode in a header name: the illegal ones, and `%` itself.
const HEADER_NAME_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'!')
    .remove(b'#')
    .remove(b'$')
    .remove(b'&')
    .remove(b'\'')
    .remove(b'*')
    .remove(b'+')
    .remove(b'-')
    .remove(b'.')
    .remove(b'^')
    .remove(b'_')
    .remove(b'`')
    .remove(b'|')
    .remove(b'~');

/// The name and spec of an APIService.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ApiServiceSpec {
    pub(super) name: String,
    pub(super) group: &'static str,
    pub(super) version: &'static str,
    /// Of the group, and of the version in it; higher first.
    pub(super) priorities: (i64, i64),
    /// Namespace, name and port.
    pub(super) service: (String, String, u16),
    ca_bundle: Bytes,
    skip_tls_verify: bool,
}

pub(crate) struct ExtensionServer {
    pub(super) spec: ApiServiceSpec,
    is_available: AtomicBool,
    discovery: RwLock<Arc<CachedDiscovery>>,
    /// Its OpenAPI v2 spec.
    openapi: RwLock<Option<OpenApiSpec>>,
}

impl ApiServiceSpec {
    /// None for a local APIService, and for `apiregistration.k8s.io` itself.
    fn read(object: &Object) -> Option<ApiServiceSpec> {
        let spec = object.object("spec")?;
        let service = spec.object("service")?;
        let text = |object: &Object, name: &str| object.str(name).unwrap_or_default().to_owned();
        let number = |name: &str| spec.get(name).and_then(Value::as_i64).unwrap_or_default();
        let port = service.get("port").and_then(Value::as_i64).and_then(|port| u16::try_from(port).ok());
        let group = text(spec, "group");
        (group != GROUP).then(|| ApiServiceSpec {
            name: object.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default().to_owned(),
            group: intern(&group),
            version: intern(&text(spec, "version")),
            priorities: (number("groupPriorityMinimum"), number("versionPriority")),
            service: (text(service, "namespace"), text(service, "name"), port.unwrap_or(443)),
            ca_bundle: match spec.get("caBundle") {
                Some(Value::Bytes(bytes)) => bytes.clone(),
                _ => Bytes::new(),
            },
            skip_tls_verify: spec.get("insecureSkipTLSVerify").and_then(Value::as_bool) == Some(true),
        })
    }
}

impl ExtensionServer {
    /// The extension server of an APIService; reuses a known one whose spec is unchanged.
    pub(super) fn read(object: &Object, known: &[Arc<ExtensionServer>]) -> Option<Arc<ExtensionServer>> {
        let spec = ApiServiceSpec::read(object)?;
        let held = known.iter().find(|held| held.spec.name == spec.name);
        let remote = match held {
            Some(held) if held.spec == spec => Arc::clone(held),
            _ => {
                // Cached documents stay valid as long as the Service is the same.
                let same = held.filter(|held| held.spec.service == spec.service);
                let discovery = RwLock::new(same.map(|held| held.discovery()).unwrap_or_default());
                let openapi = RwLock::new(same.and_then(|held| held.openapi()));
                Arc::new(ExtensionServer { spec, is_available: AtomicBool::new(false), discovery, openapi })
            }
        };
        remote.set_available(is_condition_true(object, "Available"));
        Some(remote)
    }

    /// Whether its APIService is Available.
    pub(super) fn is_available(&self) -> bool {
        self.is_available.load(Ordering::Relaxed)
    }

    pub(super) fn set_available(&self, is_available: bool) {
        self.is_available.store(is_available, Ordering::Relaxed);
    }

    /// Its cached discovery.
    pub(super) fn discovery(&self) -> Arc<CachedDiscovery> {
        Arc::clone(&self.discovery.read())
    }

    pub(super) fn set_discovery(&self, discovery: CachedDiscovery) {
        *self.discovery.write() = Arc::new(discovery);
    }

    pub(super) fn openapi(&self) -> Option<OpenApiSpec> {
        self.openapi.read().clone()
    }

    pub(super) fn set_openapi(&self, openapi: OpenApiSpec) {
        *self.openapi.write() = Some(openapi);
    }

    /// The reference to its Service.
    pub(super) fn service(&self) -> ServiceReference<'_> {
        let (namespace, name, port) = &self.spec.service;
        ServiceReference { namespace, name, port: *port }
    }

    /// The path under which its version is served.
    pub(super) fn root(&self) -> String {
        match self.spec.group {
            "" => format!("/api/{}", self.spec.version),
            group => format!("/apis/{group}/{}", self.spec.version),
        }
    }

    /// The TLS settings for connections to it.
    pub(super) fn peer(&self, server: &Server) -> Peer {
        Peer {
            ca_bundle: self.spec.ca_bundle.clone(),
            server_name: self.service().host(),
            address: None,
            route: Route::Direct,
            skip_tls_verify: self.spec.skip_tls_verify,
            login: Arc::clone(&server.aggregation.login.read()),
        }
    }

    /// The URL of a path, at one of the endpoints.
    ///
    /// # Errors
    /// No endpoint is ready.
    pub(super) async fn url(&self, server: &Server, path: &str) -> Result<String, String> {
        let ServiceAddress { host, port, .. } = self.service().address(&server.webhook_client()).await?;
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        Ok(format!("https://{host}:{port}{path}"))
    }

    /// Sends a GET as `system:kube-aggregator`.
    ///
    /// # Errors
    /// There is no response; the message is Go's.
    pub(super) async fn get(
        &self,
        server: &Server,
        url: &str,
        headers: &[(HeaderName, &str)],
        timeout: Duration,
    ) -> Result<Response<Bytes>, String> {
        let mut request = Request::get(url).body(Bytes::new()).map_err(|error| error.to_string())?;
        let aggregator = Identity {
            user: "system:kube-aggregator".to_owned(),
            groups: vec![MASTERS.to_owned()],
            ..Identity::default()
        };
        set_auth_proxy_headers(request.headers_mut(), &aggregator);
        for (name, value) in headers {
            if let Ok(value) = HeaderValue::from_str(value) {
                request.headers_mut().insert(name, value);
            }
        }
        let response = server.outgoing.send(&*server.ambient, &self.peer(server), request, timeout).await;
        response.map_err(|error| error.to_string())
    }
}

/// Adds the `X-Remote-*` headers of a user. Any that the caller sent have been removed before.
pub(super) fn set_auth_proxy_headers(headers: &mut HeaderMap, user: &Identity) {
    let mut say = |name: &str, value: &str| {
        // Names may contain non-ASCII characters, which Go sends unescaped.
        if let (Ok(name), Ok(value)) =
            (HeaderName::try_from(name.to_ascii_lowercase()), HeaderValue::from_bytes(value.as_bytes()))
        {
            headers.append(name, value);
        }
    };
    say("x-remote-user", &user.user);
    if !user.uid.is_empty() {
        say("x-remote-uid", &user.uid);
    }
    user.groups.iter().for_each(|group| say("x-remote-group", group));
    for (key, values) in &user.extra {
        let name = format!("x-remote-extra-{}", utf8_percent_encode(key, HEADER_NAME_ESCAPES));
        values.iter().for_each(|value| say(&name, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_say_all_that_is_known_of_a_user() {
        let user = Identity {
            user: "jane".to_owned(),
            uid: "7".to_owned(),
            groups: vec!["a".to_owned(), "b".to_owned()],
            extra: [("example.org/pod%".to_owned(), vec!["x".to_owned(), "y".to_owned()])].into(),
        };
        let mut headers = HeaderMap::new();
        set_auth_proxy_headers(&mut headers, &user);
        let spec: Vec<String> =
            headers.iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect();
        assert_eq!(
            spec,
            [
                "x-remote-user: jane",
                "x-remote-uid: 7",
                "x-remote-group: a",
                "x-remote-group: b",
                "x-remote-extra-example.org%2fpod%25: x",
                "x-remote-extra-example.org%2fpod%25: y",
            ]
        );
    }
}
