//! Credentials in request headers: bearer tokens and front proxy headers.
//!
//! Browsers cannot set `Authorization` on a WebSocket, so there the token may be sent as a subprotocol.
//!
//! # Invariants
//! - The WebSocket handshake never echoes the token as a subprotocol.
//!
//! Source: k8s.io/apiserver `authentication/request` (`bearertoken`, `websocket/protocol.go`, `headerrequest`).

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::{HeaderMap, header};
use percent_encoding::percent_decode_str;

use crate::access::Identity;
use crate::response::header_value;

/// Prefix of the subprotocol that carries a token.
const PROTOCOL: &str = "base64url.bearer.authorization.k8s.io.";

/// The token of a request.
///
/// # Errors
/// A malformed token subprotocol.
pub(super) fn token(headers: &HeaderMap) -> Result<Option<String>, &'static str> {
    let mut words = header_value(headers, header::AUTHORIZATION.as_str()).trim().splitn(3, ' ');
    if words.next().is_some_and(|scheme| scheme.eq_ignore_ascii_case("bearer"))
        && let Some(token) = words.next().filter(|token| !token.is_empty())
    {
        return Ok(Some(token.to_owned()));
    }
    let asks_upgrade = header_value(headers, header::UPGRADE.as_str()).eq_ignore_ascii_case("websocket");
    if asks_upgrade { protocol_token(headers) } else { Ok(None) }
}

fn protocol_token(headers: &HeaderMap) -> Result<Option<String>, &'static str> {
    let protocols = || protocols(headers);
    let mut tokens = protocols().filter_map(|protocol| protocol.strip_prefix(PROTOCOL));
    let Some(token) = tokens.next() else { return Ok(None) };
    if tokens.next().is_some() {
        return Err("multiple base64.bearer.authorization tokens specified");
    }
    let token = BASE64_URL_SAFE_NO_PAD.decode(token);
    let token = token.map_err(|_| "invalid base64.bearer.authorization token encoding")?;
    let token = String::from_utf8(token).map_err(|_| "invalid base64.bearer.authorization token")?;
    if !token.is_empty() && protocols().all(|protocol| protocol.starts_with(PROTOCOL)) {
        return Err("missing additional subprotocol");
    }
    Ok(Some(token).filter(|token| !token.is_empty()))
}

fn protocols(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let values = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).into_iter();
    values.filter_map(|value| value.to_str().ok()).flat_map(|value| value.split(',')).map(str::trim)
}

/// The sub-protocols a client speaks, without its token.
pub(crate) fn without_token(headers: &HeaderMap) -> String {
    protocols(headers).filter(|protocol| !protocol.starts_with(PROTOCOL)).collect::<Vec<_>>().join(",")
}

/// The headers in which a front proxy passes the user (`--requestheader-*`). Header names are lowercase.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxyHeaders {
    /// Allowed common names of proxies; if empty, any certificate of the front proxy CA.
    pub allowed_names: Vec<String>,
    /// Username headers; the first one present wins.
    pub users: Vec<String>,
    /// UID headers; the first one present wins.
    pub uids: Vec<String>,
    /// Group headers; all of them count.
    pub groups: Vec<String>,
    /// Prefixes of the headers for `extra`; the rest of the name is the key.
    pub extra_prefixes: Vec<String>,
}

impl ProxyHeaders {
    /// Whether a header is one of them.
    pub(crate) fn has(&self, name: &str) -> bool {
        let mut names = [&self.users, &self.uids, &self.groups].into_iter().flatten();
        names.any(|known| known == name) || self.extra_prefixes.iter().any(|prefix| name.starts_with(prefix))
    }

    /// The user that a proxy passes; `None` without a username header.
    ///
    /// # Errors
    /// The proxy's common name is not allowed.
    pub(super) fn authenticate(&self, proxy: &str, headers: &HeaderMap) -> Result<Option<Identity>, String> {
        if !self.allowed_names.is_empty() && !self.allowed_names.iter().any(|name| name == proxy) {
            return Err(format!("x509: subject with cn={proxy} is not in the allowed list"));
        }
        let first = |names: &[String]| {
            let found = names.iter().map(|name| header_value(headers, name)).find(|value| !value.is_empty());
            found.unwrap_or_default().to_owned()
        };
        let user = first(&self.users);
        if user.is_empty() {
            return Ok(None);
        }
        let groups = self
            .groups
            .iter()
            .flat_map(|name| header_values(headers, name))
            .filter(|group| !group.is_empty());
        let mut user_info =
            Identity { user, uid: first(&self.uids), groups: groups.collect(), ..Identity::default() };
        for prefix in &self.extra_prefixes {
            for (key, values) in extra(headers, prefix) {
                user_info.extra.entry(key).or_default().extend(values);
            }
        }
        Ok(Some(user_info.with_authenticated_group()))
    }
}

/// All values of a header.
pub(crate) fn header_values(headers: &HeaderMap, name: &str) -> Vec<String> {
    headers.get_all(name).iter().filter_map(|value| value.to_str().ok()).map(str::to_owned).collect()
}

/// The values of all headers that begin with `prefix`, by the rest of their names.
pub(crate) fn extra(headers: &HeaderMap, prefix: &str) -> std::collections::BTreeMap<String, Vec<String>> {
    let keys = headers.keys().filter_map(|name| Some((name.as_str(), name.as_str().strip_prefix(prefix)?)));
    keys.map(|(name, key)| {
        (percent_decode_str(key).decode_utf8_lossy().into_owned(), header_values(headers, name))
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(headers: &[(&'static str, &str)]) -> Result<Option<String>, &'static str> {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        token(&headers.collect())
    }

    #[test]
    fn a_token_stands_behind_the_word_bearer() {
        let of = |value: &str| found(&[("authorization", value)]).unwrap();
        assert_eq!(of("Bearer abc"), Some("abc".to_owned()));
        assert_eq!(of("bearer abc def"), Some("abc".to_owned()));
        assert_eq!(of("Basic abc"), None);
        assert_eq!(of("Bearer  abc"), None);
        assert_eq!(of("Bearer"), None);
    }

    #[test]
    fn a_front_proxy_names_the_user_in_headers() {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let settings = ProxyHeaders {
            allowed_names: names(&["front"]),
            users: names(&["x-remote-user", "x-user"]),
            groups: names(&["x-remote-group"]),
            extra_prefixes: names(&["x-remote-extra-"]),
            ..ProxyHeaders::default()
        };
        let mut headers = HeaderMap::new();
        assert_eq!(settings.authenticate("front", &headers), Ok(None));
        for (name, value) in [
            ("x-user", "jane"),
            ("x-remote-group", "a"),
            ("x-remote-group", "b"),
            ("x-remote-extra-k%2f1", "v"),
        ] {
            headers.append(name, value.parse().unwrap());
        }
        let found = settings.authenticate("front", &headers).unwrap().unwrap();
        assert_eq!(
            (found.user.as_str(), found.groups.join(" ").as_str()),
            ("jane", "a b system:authenticated")
        );
        assert_eq!(found.extra["k/1"], ["v"]);
        assert!(headers.keys().all(|name| settings.has(name.as_str())) && !settings.has("x-remote-uid"));
        let refused = settings.authenticate("other", &headers).unwrap_err();
        assert_eq!(refused, "x509: subject with cn=other is not in the allowed list");
    }

    #[test]
    fn a_websocket_has_its_token_among_the_protocols() {
        let of = |value: &str| found(&[("upgrade", "websocket"), ("sec-websocket-protocol", value)]);
        let token = format!("{PROTOCOL}YWJj");
        assert_eq!(of(&format!("{token}, v4.channel.k8s.io")), Ok(Some("abc".to_owned())));
        assert_eq!(of("v4.channel.k8s.io"), Ok(None));
        assert_eq!(of(&token), Err("missing additional subprotocol"));
        assert!(of(&format!("{token},{token},a")).is_err());
        assert_eq!(found(&[("sec-websocket-protocol", &format!("{token},a"))]), Ok(None));
    }
}
