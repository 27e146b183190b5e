//! The `proxy` subresource of nodes, pods and Services.
//!
//! # Invariants
//! - Only cluster addresses are dialed, never loopback or link-local ones.
//! - Links in pages lead back through the proxy.
//!
//! Source: k8s.io/apimachinery `util/proxy` (`upgradeaware.go`, `transport.go`); Go, `net/http/httputil` (`ReverseProxy`).

mod links;
mod places;
mod urls;

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use http::{HeaderValue, Method, Response, StatusCode, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::pods::Location;
use super::{Call, call, guest, passing, upgrade};
use crate::Refusal;
use crate::answer::{Answer, BrokenOff, Payload, word};
use urls::Urls;

/// The bytes that Go percent-encodes in a path.
pub(crate) const IN_PATHS: &AsciiSet = &NON_ALPHANUMERIC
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

impl Call<'_> {
    /// Proxies the request.
    pub(super) async fn proxy(&self) -> Result<Answer, Refusal> {
        let peer = self.place().await?;
        let whole = percent_decode_str(self.request.uri().path()).decode_utf8_lossy();
        let path = behind(self);
        let escaped = utf8_percent_encode(&path, IN_PATHS).to_string();
        if passing::is_upgrade(self.request.headers()) {
            return upgrade::pass(self, &Location::new(peer, &escaped, "")).await;
        }
        let query = self.request.uri().query().unwrap_or_default();
        let method = self.request.method();
        if path.is_empty() && matches!(*method, Method::GET | Method::HEAD) {
            return Ok(to_folder(self.request.uri()));
        }
        let prefix = whole.strip_suffix(path.as_str()).unwrap_or(&whole).to_owned();
        let mut headers = passing::onward(self);
        passing::strip(&mut headers);
        let forwarded = urls::join(&prefix, &escaped);
        if let Ok(forwarded) = HeaderValue::from_str(&forwarded) {
            headers.insert("x-forwarded-uri", forwarded);
        }
        let urls = Urls { prefix, theirs: peer.address(), ours: word(&headers, "host").to_owned() };
        let location = Location::new(peer, &escaped, query);
        let rest = guest::rest(self.request);
        let answer = call::send(self.network(), &location, method.clone(), headers, rest).await;
        let answer = answer
            .map_err(|error| Refusal::unavailable(format!("error trying to reach service: {error}")))?;
        rewritten(passing::back(answer), &urls).await
    }
}

/// The path to request from the backend.
pub(super) fn behind(call: &Call<'_>) -> String {
    let path = call.request.uri().path();
    inner(&call.info.parts, path.ends_with('/') || path.to_ascii_lowercase().ends_with("%2f"))
}

/// Normalizes the path, so that `..` cannot escape it.
fn inner(parts: &[String], is_folder: bool) -> String {
    let rest = parts.get(3..).unwrap_or_default().join("/");
    if rest.is_empty() {
        return if is_folder { "/".to_owned() } else { String::new() };
    }
    urls::join("/", &if is_folder { format!("{rest}/") } else { rest })
}

/// Relative links of a page need a slash at the end of its own path.
fn to_folder(uri: &http::Uri) -> Answer {
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let mut answer = Response::new(Payload::Whole(Bytes::new()));
    *answer.status_mut() = StatusCode::MOVED_PERMANENTLY;
    if let Ok(place) = HeaderValue::from_str(&format!("{}/{query}", uri.path())) {
        answer.headers_mut().insert(header::LOCATION, place);
    }
    answer
}

/// Rewrites the redirects and links of a response to point through the proxy.
async fn rewritten(mut answer: Answer, urls: &Urls) -> Result<Answer, Refusal> {
    let headers = answer.headers_mut();
    for name in CORS {
        headers.remove(name);
    }
    if let Some(place) = headers.get(header::LOCATION) {
        let place = place.to_str().map(|place| urls.through(place)).unwrap_or_default();
        if let Ok(place) = HeaderValue::from_str(&place) {
            headers.insert(header::LOCATION, place);
        }
        return Ok(answer);
    }
    let kind = word(headers, "content-type").split(';').next().unwrap_or_default().trim();
    let packing = word(headers, "content-encoding").to_owned();
    if kind != "text/html" || !matches!(packing.as_str(), "" | "gzip" | "deflate") {
        return Ok(answer);
    }
    let (mut parts, payload) = answer.into_parts();
    let Payload::Passed(pieces) = payload else { return Ok(Response::from_parts(parts, payload)) };
    let pieces = match whole(pieces).await {
        Ok(page) => {
            let page = links::rewrite(&page, &packing, urls);
            let page = page.map_err(|error| Refusal::unclassified(error.to_string()))?;
            parts.headers.remove(header::CONTENT_LENGTH);
            stream::iter([Ok(Bytes::from(page))]).boxed()
        }
        Err(pieces) => pieces,
    };
    Ok(Response::from_parts(parts, Payload::Passed(pieces)))
}

type Pieces = BoxStream<'static, Result<Bytes, BrokenOff>>;

/// Buffers a page.
///
/// # Errors
/// The page is too long or truncated; the error is the unchanged stream.
async fn whole(mut pieces: Pieces) -> Result<Bytes, Pieces> {
    let mut page = BytesMut::new();
    while let Some(piece) = pieces.next().await {
        match piece {
            Ok(piece) if page.len() + piece.len() <= PAGE_BYTES_MAX => page.extend_from_slice(&piece),
            piece => return Err(stream::iter([Ok(page.freeze()), piece]).chain(pieces).boxed()),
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
            inner(&parts, path.ends_with('/'))
        };
        assert_eq!(behind("pods/a/proxy"), "");
        assert_eq!(behind("pods/a/proxy/"), "/");
        assert_eq!(behind("pods/a/proxy/b/c"), "/b/c");
        assert_eq!(behind("pods/a/proxy/b//c/"), "/b/c/");
        assert_eq!(behind("pods/a/proxy/../../b"), "/b");
    }
}
