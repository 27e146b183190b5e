//! Header handling for forwarded requests and their responses.
//!
//! # Invariants
//! - Credentials are never forwarded: tokens, front proxy headers, impersonation headers.
//!
//! Source: k8s.io/apiserver `endpoints/filters/authentication.go`, `impersonation.go`; Go, `net/http/httputil` (`ReverseProxy`).

use http::Response;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::body::Incoming;
pub(crate) use keelson_streams::upgrade::is_requested as is_upgrade;
pub(super) use keelson_streams::websocket::is_requested as is_websocket;

use super::StreamRequest;
use super::proxied::{self, ClientAddress};
use crate::access::authenticate::without_token;
use crate::response::{ApiResponse, Payload};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// Headers that apply to one connection only.
const HOP_BY_HOP: [&str; 9] = [
    "connection",
    "proxy-connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// The request headers for the backend.
pub(crate) fn backend_headers(call: &StreamRequest<'_>) -> HeaderMap {
    let request = call.request;
    let mut headers = request.headers().clone();
    let of_proxies = &call.server.access.authenticator.settings.proxy_headers;
    let ours = |name: &HeaderName| {
        let name = name.as_str();
        let is_usual =
            name == "authorization" || name.starts_with("impersonate-") || name.starts_with("x-remote-");
        is_usual || of_proxies.has(name)
    };
    let names: Vec<HeaderName> = headers.keys().filter(|name| ours(name)).cloned().collect();
    for name in names {
        headers.remove(name);
    }
    if headers.contains_key(header::SEC_WEBSOCKET_PROTOCOL) {
        let left = HeaderValue::from_str(&without_token(&headers));
        headers.insert(header::SEC_WEBSOCKET_PROTOCOL, left.expect("it was part of a header"));
    }
    // HTTP/2 has the host in the URI.
    let host = request.uri().authority().and_then(|host| HeaderValue::from_str(host.as_str()).ok());
    if let Some(host) = host.filter(|_| !headers.contains_key(header::HOST)) {
        headers.insert(header::HOST, host);
    }
    if let Some(ClientAddress(address)) = request.extensions().get() {
        let prior = headers.get_all(FORWARDED_FOR).into_iter().filter_map(|value| value.to_str().ok());
        let all: Vec<String> = prior.map(str::to_owned).chain([address.to_string()]).collect();
        let all = HeaderValue::from_str(&all.join(", "));
        headers.insert(FORWARDED_FOR, all.expect("these are headers and an address"));
    }
    headers
}

/// Removes the hop-by-hop headers.
pub(crate) fn strip_hop_by_hop(headers: &mut HeaderMap) {
    let named = headers.get_all(header::CONNECTION).into_iter().filter_map(|value| value.to_str().ok());
    let named: Vec<String> =
        named.flat_map(|value| value.split(',')).map(|name| name.trim().to_lowercase()).collect();
    for name in named.iter().map(String::as_str).chain(HOP_BY_HOP) {
        headers.remove(name);
    }
}

/// Converts a backend's response for the client.
pub(crate) fn client_response(response: Response<Incoming>) -> ApiResponse {
    let (mut parts, body) = response.into_parts();
    strip_hop_by_hop(&mut parts.headers);
    parts.extensions.clear();
    Response::from_parts(parts, Payload::Proxied(proxied::chunks(body)))
}
