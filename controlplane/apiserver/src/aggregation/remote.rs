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
use super::described::Described;
use super::discovery::Told;
use crate::access::{Identity, MASTERS};
use crate::definitions::{fixed, is_true};
use crate::outgoing::{Peer, Reference};
use crate::server::Server;

/// Bytes to percent-encode in a header name: the illegal ones, and `%` itself.
const IN_NAMES: &AsciiSet = &NON_ALPHANUMERIC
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
pub(super) struct Said {
    pub(super) name: String,
    pub(super) group: &'static str,
    pub(super) version: &'static str,
    /// Of the group, and of the version in it; higher first.
    pub(super) priorities: (i64, i64),
    /// Namespace, name and port.
    pub(super) service: (String, String, u16),
    authorities: Bytes,
    is_unchecked: bool,
}

pub(crate) struct Remote {
    pub(super) said: Said,
    is_available: AtomicBool,
    told: RwLock<Arc<Told>>,
    /// Its OpenAPI v2 spec.
    described: RwLock<Option<Described>>,
}

impl Said {
    /// None for a local APIService, and for `apiregistration.k8s.io` itself.
    fn read(object: &Object) -> Option<Said> {
        let spec = object.object("spec")?;
        let service = spec.object("service")?;
        let text = |object: &Object, name: &str| object.str(name).unwrap_or_default().to_owned();
        let number = |name: &str| spec.get(name).and_then(Value::as_i64).unwrap_or_default();
        let port = service.get("port").and_then(Value::as_i64).and_then(|port| u16::try_from(port).ok());
        let group = text(spec, "group");
        (group != GROUP).then(|| Said {
            name: object.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default().to_owned(),
            group: fixed(&group),
            version: fixed(&text(spec, "version")),
            priorities: (number("groupPriorityMinimum"), number("versionPriority")),
            service: (text(service, "namespace"), text(service, "name"), port.unwrap_or(443)),
            authorities: match spec.get("caBundle") {
                Some(Value::Bytes(bytes)) => bytes.clone(),
                _ => Bytes::new(),
            },
            is_unchecked: spec.get("insecureSkipTLSVerify").and_then(Value::as_bool) == Some(true),
        })
    }
}

impl Remote {
    /// The extension server of an APIService; reuses a known one whose spec is unchanged.
    pub(super) fn read(object: &Object, known: &[Arc<Remote>]) -> Option<Arc<Remote>> {
        let said = Said::read(object)?;
        let held = known.iter().find(|held| held.said.name == said.name);
        let remote = match held {
            Some(held) if held.said == said => Arc::clone(held),
            _ => {
                // Cached documents stay valid as long as the Service is the same.
                let same = held.filter(|held| held.said.service == said.service);
                let told = RwLock::new(same.map(|held| held.told()).unwrap_or_default());
                let described = RwLock::new(same.and_then(|held| held.described()));
                Arc::new(Remote { said, is_available: AtomicBool::new(false), told, described })
            }
        };
        remote.set_available(is_true(object, "Available"));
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
    pub(super) fn told(&self) -> Arc<Told> {
        Arc::clone(&self.told.read())
    }

    pub(super) fn tells(&self, told: Told) {
        *self.told.write() = Arc::new(told);
    }

    pub(super) fn described(&self) -> Option<Described> {
        self.described.read().clone()
    }

    pub(super) fn describes(&self, described: Described) {
        *self.described.write() = Some(described);
    }

    /// The reference to its Service.
    pub(super) fn service(&self) -> Reference<'_> {
        let (namespace, name, port) = &self.said.service;
        Reference { namespace, name, port: *port }
    }

    /// The path under which its version is served.
    pub(super) fn root(&self) -> String {
        match self.said.group {
            "" => format!("/api/{}", self.said.version),
            group => format!("/apis/{group}/{}", self.said.version),
        }
    }

    /// The TLS settings for connections to it.
    pub(super) fn peer(&self, server: &Server) -> Peer {
        Peer {
            authorities: self.said.authorities.clone(),
            name: self.service().host(),
            address: None,
            is_unchecked: self.said.is_unchecked,
            login: Arc::clone(&server.aggregation.login.read()),
        }
    }

    /// The URL of a path, at one of the endpoints.
    ///
    /// # Errors
    /// No endpoint is ready.
    pub(super) async fn url(&self, server: &Server, path: &str) -> Result<String, String> {
        let (host, port) = self.service().address(&server.caller()).await?;
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        Ok(format!("https://{host}:{port}{path}"))
    }

    /// Sends a GET as `system:kube-aggregator`.
    ///
    /// # Errors
    /// There is no response; the message is Go's.
    pub(super) async fn ask(
        &self,
        server: &Server,
        url: &str,
        headers: &[(HeaderName, &str)],
        within: Duration,
    ) -> Result<Response<Bytes>, String> {
        let mut request = Request::get(url).body(Bytes::new()).map_err(|error| error.to_string())?;
        let aggregator = Identity {
            user: "system:kube-aggregator".to_owned(),
            groups: vec![MASTERS.to_owned()],
            ..Identity::default()
        };
        introduce(request.headers_mut(), &aggregator);
        for (name, value) in headers {
            if let Ok(value) = HeaderValue::from_str(value) {
                request.headers_mut().insert(name, value);
            }
        }
        let answer = server.outgoing.send(&*server.ambient, &self.peer(server), request, within).await;
        answer.map_err(|error| error.to_string())
    }
}

/// Adds the `X-Remote-*` headers of a user. Any that the caller sent have been removed before.
pub(super) fn introduce(headers: &mut HeaderMap, who: &Identity) {
    let mut say = |name: &str, value: &str| {
        // Names may contain non-ASCII characters, which Go sends unescaped.
        if let (Ok(name), Ok(value)) =
            (HeaderName::try_from(name.to_ascii_lowercase()), HeaderValue::from_bytes(value.as_bytes()))
        {
            headers.append(name, value);
        }
    };
    say("x-remote-user", &who.user);
    if !who.uid.is_empty() {
        say("x-remote-uid", &who.uid);
    }
    who.groups.iter().for_each(|group| say("x-remote-group", group));
    for (key, values) in &who.extra {
        let name = format!("x-remote-extra-{}", utf8_percent_encode(key, IN_NAMES));
        values.iter().for_each(|value| say(&name, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_say_all_that_is_known_of_a_user() {
        let who = Identity {
            user: "jane".to_owned(),
            uid: "7".to_owned(),
            groups: vec!["a".to_owned(), "b".to_owned()],
            extra: [("example.org/pod%".to_owned(), vec!["x".to_owned(), "y".to_owned()])].into(),
        };
        let mut headers = HeaderMap::new();
        introduce(&mut headers, &who);
        let said: Vec<String> =
            headers.iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect();
        assert_eq!(
            said,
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
