//! The `httpGet` action of probes and hooks: its request, its redirects, and the probe's verdict.
//!
//! # Invariants
//! - A redirect is followed only to the host of the first request, so a container cannot send the agent elsewhere.
//! - The body of a failure is not shown: it may be meant for other eyes than those that read events.
//!
//! Source: kubernetes `pkg/probe/http`; Go's `net/http` client.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, HOST, LOCATION, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue, Request};
use keelson_go::quoted;
use keelson_go::url::Url;

use crate::spec::{HttpGet, NamedPort};
use crate::transport::{Address, Protocol, Response, exchange};
use crate::{Outcome, VERSION};

const REQUESTS_MAX: usize = 10;

/// A GET request. `Display` gives its URL.
#[derive(Clone, Debug)]
pub(crate) struct Get {
    pub address: Address,
    is_tls: bool,
    /// Whether HTTP/2 is spoken without TLS.
    is_http2: bool,
    /// Path and query, escaped.
    target: String,
    /// The `Host` header, if it is not the address.
    host: Option<String>,
    headers: HeaderMap,
}

impl Get {
    /// `purpose` is `probe` or `lifecycle`, for the user agent.
    pub(crate) fn new(
        action: &HttpGet,
        pod_ip: &str,
        ports: &[NamedPort],
        purpose: &str,
    ) -> Result<Get, String> {
        let mut headers = HeaderMap::new();
        for header in &action.http_headers {
            let (Ok(name), Ok(value)) =
                (HeaderName::try_from(&header.name), HeaderValue::try_from(header.value.trim()))
            else {
                return Err(format!("net/http: invalid header field {}", quoted(&header.name)));
            };
            headers.append(name, value);
        }
        // An empty value removes a default.
        for (name, default) in [(USER_AGENT, format!("kube-{purpose}/{VERSION}")), (ACCEPT, "*/*".to_owned())]
        {
            let default = HeaderValue::try_from(default).expect("the defaults are ASCII");
            if headers.entry(&name).or_insert(default).is_empty() {
                headers.remove(name);
            }
        }
        let host = headers.remove(HOST).map(|host| String::from_utf8_lossy(host.as_bytes()).into_owned());
        Ok(Get {
            address: Address::of(&action.socket, pod_ip, ports)?,
            is_tls: action.scheme == "HTTPS",
            is_http2: action.protocol == "HTTP2",
            target: match Url::parse(&action.path) {
                Ok(url) => target(&url.escaped_path, &url.query),
                Err(_) => target(&escaped(&action.path, b"%?#"), ""),
            },
            host: host.filter(|host| !host.is_empty()),
            headers,
        })
    }

    /// The same request without TLS, and so without credentials.
    pub(crate) fn in_plain_text(mut self) -> Get {
        self.is_tls = false;
        self.headers.remove(AUTHORIZATION);
        self
    }

    /// The last response after the redirects. `answered` tells whether the head of the current response is there.
    pub(crate) async fn send(&self, answered: &AtomicBool) -> Result<Response, String> {
        let mut current = self.clone();
        for _ in 0..REQUESTS_MAX {
            answered.store(false, Ordering::Relaxed);
            let response = current.send_once(answered).await.map_err(|cause| current.error(&cause))?;
            let is_redirect = matches!(response.status.as_u16(), 301 | 302 | 303 | 307 | 308);
            let Some(location) =
                response.headers.get(LOCATION).filter(|location| is_redirect && !location.is_empty())
            else {
                return Ok(response);
            };
            let next = current.redirected(&String::from_utf8_lossy(location.as_bytes()));
            current = next.map_err(|cause| current.error(&cause))?;
            if current.address.host != self.address.host {
                return Ok(response);
            }
        }
        Err(current.error(&format!("stopped after {REQUESTS_MAX} redirects")))
    }

    async fn send_once(&self, answered: &AtomicBool) -> Result<Response, String> {
        let authority = self.host.clone().unwrap_or_else(|| self.address.to_string());
        let request =
            Request::get(format!("{}://{authority}{}", self.scheme(), self.target)).body(Bytes::new());
        let mut request = request.map_err(|error| format!("invalid Host header or path: {error}"))?;
        *request.headers_mut() = self.headers.clone();
        let protocol = match (self.is_tls, self.is_http2) {
            (true, _) => Protocol::Tls,
            (false, true) => Protocol::Http2,
            (false, false) => Protocol::Http1,
        };
        exchange(self.address.dial().await?, &self.address.host, protocol, request, answered).await
    }

    fn redirected(&self, location: &str) -> Result<Get, String> {
        let unreadable = |why: String| format!("failed to parse Location header {}: {why}", quoted(location));
        let url = Url::parse(location).map_err(unreadable)?;
        let mut next = self.clone();
        match url.scheme.as_str() {
            "" => {}
            "http" | "https" => (next.is_tls, next.host) = (url.scheme == "https", None),
            other => return Err(format!("unsupported protocol scheme {}", quoted(other))),
        }
        let (path, query) = self.target.split_once('?').unwrap_or((&self.target, ""));
        next.target = if !url.host.is_empty() {
            let (host, port) = url.host_and_port();
            let port = if port.is_empty() { Ok(if next.is_tls { 443 } else { 80 }) } else { port.parse() };
            next.address =
                Address { host: host.to_owned(), port: port.map_err(|_| unreadable("invalid port".into()))? };
            target(&merged("/", &url.escaped_path), &url.query)
        } else if url.escaped_path.is_empty() {
            target(path, if url.query.is_empty() { query } else { &url.query })
        } else {
            target(&merged(path, &url.escaped_path), &url.query)
        };
        Ok(next)
    }

    fn scheme(&self) -> &'static str {
        if self.is_tls { "https" } else { "http" }
    }

    fn error(&self, cause: &str) -> String {
        format!("Get {}: {cause}", quoted(&self.to_string()))
    }
}

impl fmt::Display for Get {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}://{}{}", self.scheme(), self.address, self.target)
    }
}

/// The outcome of a request that has until `deadline` completes.
pub(crate) async fn probe(get: Get, deadline: impl Future<Output = ()>) -> Outcome {
    let answered = AtomicBool::new(false);
    let response = tokio::select! {
        biased;
        response = get.send(&answered) => response,
        () = deadline => if answered.load(Ordering::Relaxed) {
            let cause = "context deadline exceeded (Client.Timeout or context cancellation while reading body)";
            return Outcome::Error(cause.to_owned());
        } else {
            Err(get.error("context deadline exceeded (Client.Timeout exceeded while awaiting headers)"))
        },
    };
    match response.map(|response| (response.status.as_u16(), response.body)) {
        Err(cause) => Outcome::Failure(cause),
        Ok((_, Err(cause))) => Outcome::Error(cause),
        Ok((200..300, _)) => Outcome::Success,
        Ok((300..400, Ok(body))) => Outcome::Warning(format!(
            "Probe terminated redirects, Response body: {}",
            String::from_utf8_lossy(&body)
        )),
        Ok((status, _)) => Outcome::Failure(format!("HTTP probe failed with statuscode: {status}")),
    }
}

fn target(path: &str, query: &str) -> String {
    let slash = if path.starts_with('/') { "" } else { "/" };
    let mark = if query.is_empty() { "" } else { "?" };
    format!("{slash}{path}{mark}{}", escaped(query, b""))
}

/// Escapes the bytes that no URL may have, and those of `also`.
fn escaped(text: &str, also: &[u8]) -> String {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"\"<>`".contains(&byte) && !also.contains(&byte);
    text.bytes()
        .map(|byte| if is_plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}

/// A path relative to `base`, without `.` and `..` (RFC 3986, section 5.2).
fn merged(base: &str, path: &str) -> String {
    let directory = &base[..base.rfind('/').map_or(0, |slash| slash + 1)];
    let whole = if path.starts_with('/') { path.to_owned() } else { format!("{directory}{path}") };
    let mut segments = Vec::new();
    for segment in whole.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    if whole.ends_with("/.") || whole.ends_with("/..") {
        segments.push("");
    }
    format!("/{}", segments.join("/"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{Server, closed_port, outcome, response};

    fn get(action: Value) -> Get {
        Get::new(&serde_json::from_value(action).unwrap(), "fd00::2", &[], "probe").unwrap()
    }

    fn redirect(location: &str) -> String {
        response(302, &format!("Location: {location}\r\n"), "moved")
    }

    #[test]
    fn a_path_cannot_change_the_host() {
        for (path, expected) in [
            ("", "/"),
            ("a b?x=1 2#f", "/a%20b?x=1%202"),
            ("/100%", "/100%25"),
            ("http://other.example/p", "/p"),
            ("@other.example", "/@other.example"),
        ] {
            assert_eq!(
                get(json!({"port": 80, "path": path})).to_string(),
                format!("http://[fd00::2]:80{expected}")
            );
        }
    }

    #[test]
    fn a_location_is_resolved_against_the_request() {
        let first = get(json!({"port": 81, "path": "/a/b?q"}));
        for (location, expected) in [
            ("c", "http://[fd00::2]:81/a/c"),
            ("../../c/.?r", "http://[fd00::2]:81/c/?r"),
            ("?r", "http://[fd00::2]:81/a/b?r"),
            ("//h:82", "http://h:82/"),
            ("https://[fd00::2]/x", "https://[fd00::2]:443/x"),
            ("ftp://h", "unsupported protocol scheme \"ftp\""),
        ] {
            assert_eq!(
                first.redirected(location).map_or_else(|error| error, |next| next.to_string()),
                expected
            );
        }
    }

    #[tokio::test]
    async fn the_request_has_the_kubelets_headers_unless_they_are_replaced() {
        let server = Server::http(|_| response(200, "", "")).await;
        let port = server.port;
        assert_eq!(outcome(json!({"httpGet": {"port": port, "path": "/z"}})).await, Outcome::Success);
        let headers =
            [("host", "shop.example"), ("Accept", ""), ("user-agent", "mine"), ("X-A", "1"), ("X-A", "2")];
        let headers = headers.map(|(name, value)| json!({"name": name, "value": value}));
        assert_eq!(
            outcome(json!({"httpGet": {"port": port, "httpHeaders": headers}})).await,
            Outcome::Success
        );
        assert_eq!(
            server.requests(),
            [
                format!(
                    "GET /z HTTP/1.1|Accept: */*|Connection: close|Host: 127.0.0.1:{port}|User-Agent: kube-probe/1.37"
                ),
                "GET / HTTP/1.1|Connection: close|Host: shop.example|User-Agent: mine|X-A: 1|X-A: 2"
                    .to_owned()
            ]
        );
    }

    #[tokio::test]
    async fn each_answer_has_its_verdict() {
        let server = Server::http(|path| match path {
            "/ok" => response(204, "", ""),
            "/broken" => response(500, "", "secret"),
            "/near" => redirect("broken"),
            "/far" => redirect("http://localhost:1/"),
            "/loop" => redirect("/loop"),
            "/endless" => format!("HTTP/1.1 200 OK\r\nContent-Length: 999999\r\n\r\n{}", "x".repeat(20_000)),
            _ => String::new(),
        })
        .await;
        let port = server.port;
        let failed = |path: &str, cause: &str| {
            Outcome::Failure(format!("Get \"http://127.0.0.1:{port}{path}\": {cause}"))
        };
        let broken = Outcome::Failure("HTTP probe failed with statuscode: 500".to_owned());
        for (path, expected) in [
            ("/ok", Outcome::Success),
            ("/endless", Outcome::Success),
            ("/broken", broken.clone()),
            ("/near", broken),
            ("/far", Outcome::Warning("Probe terminated redirects, Response body: moved".to_owned())),
            ("/loop", failed("/loop", "stopped after 10 redirects")),
            ("/mute", failed("/mute", "EOF")),
        ] {
            assert_eq!(outcome(json!({"httpGet": {"port": port, "path": path}})).await, expected, "{path}");
        }
        assert_eq!(server.requests().iter().filter(|request| request.contains("/loop")).count(), 10);
    }

    #[tokio::test]
    async fn a_closed_port_and_a_silent_server_fail() {
        let (_held, port) = closed_port();
        let address = format!("127.0.0.1:{port}");
        assert_eq!(
            outcome(json!({"httpGet": {"port": port}})).await,
            Outcome::Failure(format!(
                "Get \"http://{address}/\": dial tcp {address}: connect: connection refused"
            ))
        );
        let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let get = get(json!({"host": "127.0.0.1", "port": silent.local_addr().unwrap().port()}));
        let outcome = probe(get, std::future::ready(())).await;
        assert!(
            matches!(&outcome, Outcome::Failure(text) if text.ends_with("while awaiting headers)")),
            "{outcome:?}"
        );
    }

    #[tokio::test]
    async fn https_checks_no_certificate() {
        let server = Server::https(|_| response(200, "", "")).await;
        assert_eq!(
            outcome(json!({"httpGet": {"port": server.port, "scheme": "HTTPS"}})).await,
            Outcome::Success
        );
    }
}
