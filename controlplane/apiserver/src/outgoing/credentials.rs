//! The server's credentials for webhooks, from a kubeconfig file.
//!
//! # Invariants
//! - A user is selected by the host and port that is called, or by a `*.` wildcard.
//! - Referenced files are read once, through the function passed in.
//!
//! Source: k8s.io/apiserver `util/webhook/authentication.go`; client-go `tools/clientcmd/api/v1`.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, header};
use keelson_schema::yaml;
use serde_json::Value;

use super::{Peer, Proxy, Route};

/// An incomplete or unsupported kubeconfig.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CredentialsError(String);

/// The client credentials for one peer.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Login {
    /// Certificate and key, as PEM.
    pub certificate: Option<(Bytes, Bytes)>,
    /// The value of `Authorization`.
    pub authorization: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Credentials {
    users: HashMap<String, Arc<Login>>,
    /// The user of the current context.
    current: Option<Arc<Login>>,
    /// URL and TLS settings of the current context's cluster.
    server: Option<(String, Peer)>,
}

/// Omits the secrets.
impl fmt::Debug for Login {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = (self.certificate.is_some(), self.authorization.is_some());
        out.debug_tuple("Login").field(&shown).finish()
    }
}

impl Login {
    pub(super) fn add_to(&self, headers: &mut HeaderMap) {
        let value = self.authorization.as_ref().and_then(|text| HeaderValue::from_str(text).ok());
        if let Some(mut value) = value {
            value.set_sensitive(true);
            headers.insert(header::AUTHORIZATION, value);
        }
    }
}

impl Credentials {
    /// Reads a file; `read` gives the content of those it names.
    ///
    /// # Errors
    /// The kubeconfig is malformed or uses an unsupported feature, or a file cannot be read.
    pub fn new(
        text: &Bytes,
        read: impl Fn(&str) -> Result<Vec<u8>, String>,
    ) -> Result<Credentials, CredentialsError> {
        let found = yaml::file_to_json(text).map_err(CredentialsError)?;
        let found: Value = serde_json::from_slice(&found.json).map_err(|error| refused(&error))?;
        let named = |list: &str, one: &str, name: &str| {
            let mut all = found[list].as_array().into_iter().flatten();
            all.find(|entry| entry["name"] == name).map(|entry| entry[one].clone())
        };
        let mut users = HashMap::new();
        for entry in found["users"].as_array().into_iter().flatten() {
            let name = entry["name"].as_str().unwrap_or_default();
            users.insert(name.to_owned(), Arc::new(login(&entry["user"], &read)?));
        }
        let context = found["current-context"].as_str().and_then(|name| named("contexts", "context", name));
        let context = context.unwrap_or_default();
        let current = context["user"].as_str().and_then(|name| users.get(name)).cloned();
        let cluster = context["cluster"].as_str().and_then(|name| named("clusters", "cluster", name));
        let server = match cluster {
            None => None,
            Some(cluster) => {
                if cluster["insecure-skip-tls-verify"] == true {
                    return Err(refused(
                        &"insecure-skip-tls-verify: not supported, set certificate-authority",
                    ));
                }
                let peer = Peer {
                    route: route(&cluster)?,
                    ca_bundle: content(&cluster, "certificate-authority", &read)?.unwrap_or_default(),
                    server_name: cluster["tls-server-name"].as_str().unwrap_or_default().to_owned(),
                    login: current.clone().unwrap_or_default(),
                    ..Peer::default()
                };
                cluster["server"].as_str().map(|server| (server.to_owned(), peer))
            }
        };
        Ok(Credentials { users, current, server })
    }

    /// Reads a kubeconfig by name; relative paths in it are resolved against its directory.
    ///
    /// # Errors
    /// As [`Credentials::new`].
    pub fn of_file(
        name: &str,
        read: impl Fn(&str) -> Result<Vec<u8>, String>,
    ) -> Result<Credentials, CredentialsError> {
        let text = read(name).map_err(CredentialsError)?.into();
        let folder = name.rsplit_once('/').map_or("", |(folder, _)| folder);
        Credentials::new(&text, |other| match other {
            other if other.starts_with('/') || folder.is_empty() => read(other),
            other => read(&format!("{folder}/{other}")),
        })
    }

    /// URL and TLS settings of the current context's cluster.
    pub fn server(&self) -> Option<(&str, &Peer)> {
        self.server.as_ref().map(|(url, peer)| (url.as_str(), peer))
    }

    /// The credentials for a host and port.
    pub(crate) fn login(&self, host: &str, port: u16) -> Arc<Login> {
        let full = format!("{host}:{port}");
        let alone = (port == 443).then_some(host);
        let found = [Some(full.as_str()), alone].into_iter().flatten().find_map(|target| {
            let ends = target.match_indices('.').map(|(at, _)| format!("*{}", &target[at..]));
            std::iter::once(target.to_owned()).chain(ends).find_map(|name| self.users.get(&name))
        });
        found.or_else(|| self.users.get("*")).or(self.current.as_ref()).cloned().unwrap_or_default()
    }
}

fn refused(why: &dyn fmt::Display) -> CredentialsError {
    CredentialsError(why.to_string())
}

/// The error omits the URL, which may contain a password.
fn route(cluster: &Value) -> Result<Route, CredentialsError> {
    let Some(url) = cluster["proxy-url"].as_str().filter(|url| !url.is_empty()) else {
        return Ok(Route::Environment);
    };
    let proxy = Proxy::from_url(url).map(Route::Through);
    proxy.ok_or_else(|| refused(&"invalid proxy-url: give a URL of the scheme http, https or socks5"))
}

/// The content of a field: base64 in `<name>-data`, or the file that `<name>` names.
fn content(
    object: &Value,
    name: &str,
    read: &impl Fn(&str) -> Result<Vec<u8>, String>,
) -> Result<Option<Bytes>, CredentialsError> {
    if let Some(text) = object[format!("{name}-data")].as_str().filter(|text| !text.is_empty()) {
        let content =
            BASE64_STANDARD.decode(text).map_err(|error| refused(&format!("{name}-data: {error}")))?;
        return Ok(Some(content.into()));
    }
    let file = object[name].as_str().filter(|file| !file.is_empty());
    file.map(|file| read(file).map(Bytes::from).map_err(CredentialsError)).transpose()
}

fn login(user: &Value, read: &impl Fn(&str) -> Result<Vec<u8>, String>) -> Result<Login, CredentialsError> {
    for name in ["exec", "auth-provider", "as"] {
        if !user[name].is_null() {
            return Err(refused(&format!("{name} is not supported: use a certificate or a token")));
        }
    }
    let text = |name: &str| user[name].as_str().filter(|text| !text.is_empty());
    let token = match (text("token"), text("tokenFile")) {
        (Some(token), _) => Some(token.to_owned()),
        (None, Some(file)) => {
            let token = String::from_utf8(read(file).map_err(CredentialsError)?);
            Some(token.map_err(|error| refused(&error))?.trim().to_owned())
        }
        (None, None) => None,
    };
    let password = text("username").map(|name| {
        let pair = format!("{name}:{}", text("password").unwrap_or_default());
        format!("Basic {}", BASE64_STANDARD.encode(pair))
    });
    let (certificate, key) = (content(user, "client-certificate", read)?, content(user, "client-key", read)?);
    Ok(Login {
        certificate: certificate.zip(key),
        authorization: token.map(|token| format!("Bearer {token}")).or(password),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(credentials: &Credentials, host: &str, port: u16) -> String {
        credentials.login(host, port).authorization.clone().unwrap_or_default()
    }

    #[test]
    fn the_closest_name_says_what_is_shown() {
        let text = "users:\n- name: a.b.svc\n  user: {token: exact}\n- name: '*.b.svc'\n  user: {tokenFile: /t}\n\
                    - name: a.b.svc:8443\n  user: {username: jane, password: x}\n- name: '*'\n  user: {token: any}\n";
        let read = |file: &str| if file == "/t" { Ok(b"end\n".to_vec()) } else { Err(file.to_owned()) };
        let found = Credentials::new(&Bytes::from(text), read).unwrap();
        assert_eq!(shown(&found, "a.b.svc", 443), "Bearer exact");
        assert_eq!(shown(&found, "a.b.svc", 8443), "Basic amFuZTp4");
        assert_eq!(shown(&found, "c.b.svc", 443), "Bearer end");
        assert_eq!(shown(&found, "c.b.svc", 1), "Bearer any");
    }

    #[test]
    fn a_context_leads_to_a_server_and_names_the_user() {
        let text = "current-context: c\ncontexts: [{name: c, context: {cluster: k, user: u}}]\n\
                    clusters: [{name: k, cluster: {server: 'https://x:1/p', certificate-authority-data: YQ==}}]\n\
                    users: [{name: u, user: {token: t}}]\n";
        let found = Credentials::new(&Bytes::from(text), |_| Err(String::new())).unwrap();
        let (url, peer) = found.server().unwrap();
        assert_eq!((url, &peer.ca_bundle[..]), ("https://x:1/p", &b"a"[..]));
        assert_eq!(peer.login.authorization.as_deref(), Some("Bearer t"));
        let open = text.replace("certificate-authority-data: YQ==", "insecure-skip-tls-verify: true");
        assert!(Credentials::new(&Bytes::from(open), |_| Err(String::new())).is_err());
    }
}
