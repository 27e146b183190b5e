//! The optional filters around every request: CORS, HSTS, GOAWAY, compression, and the refusal of requests during a shutdown.
//!
//! # Invariants
//! - A preflight request is answered before authentication: browsers send it without credentials.
//!
//! Source: k8s.io/apiserver `server/filters` (`cors.go`, `hsts.go`, `goaway.go`, `with_retry_after.go`, `waitgroup.go`).

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, StatusCode, header};
use keelson_regexp::Regexp;

use crate::response::{self, ApiResponse, header_value};
use crate::server::Ambient;

/// The paths that probes and scrapers use, which a server that shuts down still answers.
const PROBES: [&str; 4] = ["/readyz", "/livez", "/healthz", "/metrics"];
const SHUTTING_DOWN: &str = concat!(
    r#"{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","message":"apiserver is shutting down","#,
    r#""reason":"ServiceUnavailable","code":503}"#,
    "\n\n"
);

/// The settings of the optional filters. The default is upstream's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// `--cors-allowed-origins`.
    pub origins: Vec<OriginPattern>,
    /// `--strict-transport-security-directives`, as the header's value.
    pub strict_transport_security: Option<HeaderValue>,
    /// `--goaway-chance`: of 2^32 requests over HTTP/2, so many drain their connection.
    pub goaway_chance: u32,
    /// The gate `UnauthenticatedHTTP2DOSMitigation`: a client without a user loses its HTTP/2 connection after a request.
    pub drains_unauthenticated: bool,
    /// The gate `APIResponseCompression`.
    pub compresses: bool,
    /// The gate `WatchListCompression`.
    pub compresses_watch_lists: bool,
    /// `--shutdown-send-retry-after`.
    pub sends_retry_after: bool,
    /// `--shutdown-watch-termination-grace-period`.
    pub watch_grace: Duration,
}

impl Default for Policy {
    fn default() -> Policy {
        Policy {
            origins: Vec::new(),
            strict_transport_security: None,
            goaway_chance: 0,
            drains_unauthenticated: true,
            compresses: true,
            compresses_watch_lists: true,
            sends_retry_after: false,
            watch_grace: Duration::ZERO,
        }
    }
}

impl Policy {
    /// The request's origin, if it is an allowed one.
    pub(super) fn allowed_origin(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        let is_allowed = |origin: &str| self.origins.iter().any(|pattern| pattern.pattern.is_match(origin));
        headers
            .get(header::ORIGIN)
            .filter(|origin| !origin.is_empty() && origin.to_str().is_ok_and(is_allowed))
            .cloned()
    }

    /// Adds the headers of HSTS, and those of CORS for an allowed origin.
    pub(super) fn add_headers(&self, headers: &mut HeaderMap, origin: Option<HeaderValue>) {
        if let Some(directives) = &self.strict_transport_security {
            headers.insert(header::STRICT_TRANSPORT_SECURITY, directives.clone());
        }
        let Some(origin) = origin else { return };
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        for (name, value) in [
            (header::ACCESS_CONTROL_ALLOW_METHODS, "POST, GET, OPTIONS, PUT, DELETE, PATCH"),
            (
                header::ACCESS_CONTROL_ALLOW_HEADERS,
                "Content-Type, Content-Length, Accept-Encoding, X-CSRF-Token, Authorization, X-Requested-With, If-Modified-Since",
            ),
            (header::ACCESS_CONTROL_EXPOSE_HEADERS, "Date"),
            (header::ACCESS_CONTROL_ALLOW_CREDENTIALS, "true"),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
    }

    /// Draws whether a request drains its connection.
    pub(super) fn draws_goaway(&self, ambient: &dyn Ambient) -> bool {
        self.goaway_chance > 0 && {
            let mut random = [0; 4];
            ambient.random(&mut random);
            u32::from_le_bytes(random) < self.goaway_chance
        }
    }

    /// The response of a server that accepts no more requests; none for a request that it still answers.
    pub(super) fn refusal<B>(&self, request: &Request<B>) -> Option<ApiResponse> {
        if PROBES.iter().any(|path| request.uri().path().starts_with(path))
            || header_value(request.headers(), header::USER_AGENT.as_str()).starts_with("kube-apiserver/")
        {
            return None;
        }
        let (mut response, seconds) = if self.sends_retry_after {
            let why = "The apiserver is shutting down, please try again later.\n";
            (response::text(StatusCode::TOO_MANY_REQUESTS, why), 5)
        } else {
            (response::bytes(StatusCode::SERVICE_UNAVAILABLE, "application/json", SHUTTING_DOWN), 1)
        };
        response::forbid_sniffing(&mut response);
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        Some(response)
    }
}

/// The response to a preflight request, before the headers of CORS are added.
pub(super) fn preflight() -> ApiResponse {
    let mut response = response::bytes(StatusCode::NO_CONTENT, "", Bytes::new());
    response.headers_mut().remove(header::CONTENT_TYPE);
    response
}

/// A regular expression of allowed origins.
#[derive(Clone)]
pub struct OriginPattern {
    text: String,
    pattern: Arc<Regexp>,
}

impl OriginPattern {
    /// Compiles an expression in Go's syntax.
    ///
    /// # Errors
    /// It is invalid, or would match inside a host name, and so allow `example.com.evil.test`.
    pub fn new(text: &str) -> Result<OriginPattern, String> {
        let pattern = Regexp::new(text).map_err(|error| error.to_string())?;
        let is_pinned = (text.contains('^') || text.contains("//")) && text.contains(['$', ':']);
        if !is_pinned {
            return Err(
                "regular expression does not pin to start/end of host in the origin header".to_owned()
            );
        }
        Ok(OriginPattern { text: text.to_owned(), pattern: Arc::new(pattern) })
    }
}

impl PartialEq for OriginPattern {
    fn eq(&self, other: &OriginPattern) -> bool {
        self.text == other.text
    }
}

impl Eq for OriginPattern {}

impl fmt::Debug for OriginPattern {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_tuple("OriginPattern").field(&self.text).finish()
    }
}
