//! The `proxy` subresource of nodes, pods and Services.
//!
//! # Invariants
//! - Only cluster addresses are dialed, never loopback or link-local ones.
//! - Links in pages lead back through the proxy.
//!
//! Source: k8s.io/apimachinery `util/proxy` (`upgradeaware.go`, `transport.go`); Go, `net/http/httputil` (`ReverseProxy`).

pub(super) mod backends;
mod links;
mod urls;

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use http::{HeaderValue, Method, Response, StatusCode, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::pods::Location;
use super::{StreamRequest, call, forwarding, proxied, upgrade};
use crate::StatusError;
use crate::response::{ApiResponse, Payload, ResponseAborted, header_value};
use urls::UrlRewriter;

/// The bytes that Go percent-encodes in a path.
pub(crate) const PATH_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b'$')
    .remove(b'&')
    .remove(b'+')
    .remove(b',')
    .remove(b'/')
    .remove(b':')
    .remove(b';')
    .remove(b'=')
    .remove(b'@');
/// A page that is longer is passed on as it is.
const PAGE_BYTES_MAX: usize = 8 << 20;
/// Removed from responses: a backend's CORS policy must not apply to this server.
const CORS: [&str; 4] = [
    "access-control-allow-credentials",
    "access-control-allow-headers",
    "access-control-allow-methods",
    "access-control-allow-origin",
];

impl StreamRequest<'_> {
    /// Proxies the request.
    pub(super) async fn proxy(&self) -> Result<ApiResponse, StatusError> {
        let peer = self.backend().await?;
        let whole = percent_decode_str(self.request.uri().path()).decode_utf8_lossy();
        let path = backend_path(self);
        let escaped = utf8_percent_encode(&path, PATH_ESCAPES).to_string();
        if forwarding::is_upgrade(self.request.headers()) {
            return upgrade::forward(self, &Location::new(peer, &escaped, "")).await;
        }
        let query = self.request.uri().query().unwrap_or_default();
        let method = self.request.method();
        if path.is_empty() && matches!(*method, Method::GET | Method::HEAD) {
            return Ok(redirect_with_slash(self.request.uri()));
        }
        let prefix = whole.strip_suffix(path.as_str()).unwrap_or(&whole).to_owned();
        let mut headers = forwarding::backend_headers(self);
        forwarding::strip_hop_by_hop(&mut headers);
        let forwarded = urls::join(&prefix, &escaped);
        if let Ok(forwarded) = HeaderValue::from_str(&forwarded) {
            headers.insert("x-forwarded-uri", forwarded);
        }
        let urls = UrlRewriter {
            prefix,
            backend_host: peer.address(),
            frontend_host: header_value(&headers, "host").to_owned(),
        };
        let location = Location::new(peer, &escaped, query);
        let rest = proxied::take_body(self.request);
        let response = call::send(self.network(), &location, method.clone(), headers, rest).await;
        let response = response
            .map_err(|error| StatusError::unavailable(format!("error trying to reach service: {error}")))?;
        rewritten(forwarding::client_response(response), &urls).await
    }
}

/// The path to request from the backend.
pub(super) fn backend_path(call: &StreamRequest<'_>) -> String {
    let path = call.request.uri().path();
    clean_path(&call.info.parts, path.ends_with('/') || path.to_ascii_lowercase().ends_with("%2f"))
}

/// Normalizes the path, so that `..` cannot escape it.
fn clean_path(parts: &[String], is_folder: bool) -> String {
    let rest = parts.get(3..).unwrap_or_default().join("/");
    if rest.is_empty() {
        return if is_folder { "/".to_owned() } else { String::new() };
    }
    urls::join("/", &if is_folder { format!("{rest}/") } else { rest })
}

/// Relative links of a page need a slash at the end of its own path.
fn redirect_with_slash(uri: &http::Uri) -> ApiResponse {
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let mut response = Response::new(Payload::Full(Bytes::new()));
    *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
    if let Ok(place) = HeaderValue::from_str(&format!("{}/{query}", uri.path())) {
        response.headers_mut().insert(header::LOCATION, place);
    }
    response
}

/// Rewrites the redirects and links of a response to point through the proxy.
async fn rewritten(mut response: ApiResponse, urls: &UrlRewriter) -> Result<ApiResponse, StatusError> {
    let headers = response.headers_mut();
    for name in CORS {
        headers.remove(name);
    }
    if let Some(place) = headers.get(header::LOCATION) {
        let place = place.to_str().map(|place| urls.rewrite(place)).unwrap_or_default();
        if let Ok(place) = HeaderValue::from_str(&place) {
            headers.insert(header::LOCATION, place);
        }
        return Ok(response);
    }
    let kind = header_value(headers, "content-type").split(';').next().unwrap_or_default().trim();
    let encoding = header_value(headers, "content-encoding").to_owned();
    if kind != "text/html" || !matches!(encoding.as_str(), "" | "gzip" | "deflate") {
        return Ok(response);
    }
    let (mut parts, payload) = response.into_parts();
    let Payload::Proxied(chunks) = payload else { return Ok(Response::from_parts(parts, payload)) };
    let chunks = match read_page(chunks).await {
        Ok(page) => {
            let page = links::rewrite(&page, &encoding, urls);
            let page = page.map_err(|error| StatusError::unclassified(error.to_string()))?;
            parts.headers.remove(header::CONTENT_LENGTH);
            stream::iter([Ok(Bytes::from(page))]).boxed()
        }
        Err(chunks) => chunks,
    };
    Ok(Response::from_parts(parts, Payload::Proxied(chunks)))
}

type Chunks = BoxStream<'static, Result<Bytes, ResponseAborted>>;

/// Buffers a page.
///
/// # Errors
/// The page is too long or truncated; the error is the unchanged stream.
async fn read_page(mut chunks: Chunks) -> Result<Bytes, Chunks> {
    let mut page = BytesMut::new();
    while let Some(chunk) = chunks.next().await {
        match chunk {
            Ok(chunk) if page.len() + chunk.len() <= PAGE_BYTES_MAX => page.extend_from_slice(&chunk),
            chunk => return Err(stream::iter([Ok(page.freeze()), chunk]).chain(chunks).boxed()),
        }
    }
    Ok(page.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_leads_out_of_the_path_behind_a_proxy() {
        let behind = |path: &str| {
            let parts: Vec<String> = path.trim_matches('/').split('/').map(str::to_owned).collect();
            clean_path(&parts, path.ends_with('/'))
        };
        assert_eq!(behind("pods/a/proxy"), "");
        assert_eq!(behind("pods/a/proxy/"), "/");
        assert_eq!(behind("pods/a/proxy/b/c"), "/b/c");
        assert_eq!(behind("pods/a/proxy/b//c/"), "/b/c/");
        assert_eq!(behind("pods/a/proxy/../../b"), "/b");
    }
}
