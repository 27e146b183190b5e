//! The parsed head of a request: path, query and `RequestInfo`.
//!
//! # Invariants
//! - Read once per request, before anything is decided.
//! - Knows no body.
//!
//! Source: k8s.io/apiserver `endpoints/filters/requestinfo.go`, `request_deadline.go`, `server/filters/longrunning.go`.

use std::time::Duration;

use http::{Request, Uri};
use keelson_schema::go::quoted;
use percent_encoding::percent_decode_str;

use crate::StatusError;
use crate::request::{Query, RequestInfo};
use crate::streams;

#[derive(Clone, Debug)]
pub(crate) struct RequestHead {
    /// The URI as sent; cheap to clone.
    pub(crate) target: Uri,
    /// Decoded.
    pub(crate) path: String,
    query: Vec<(String, String)>,
    pub(crate) info: RequestInfo,
}

impl RequestHead {
    /// Reads the head of a request.
    ///
    /// # Errors
    /// The error page for a path that upstream cannot parse.
    pub(crate) fn new<B>(request: &Request<B>) -> Result<RequestHead, String> {
        let query = request.uri().query().unwrap_or_default().as_bytes();
        let query: Vec<(String, String)> = form_urlencoded::parse(query).into_owned().collect();
        // Decoded before it is split: `%2F` is a slash, as upstream.
        let path = percent_decode_str(request.uri().path()).decode_utf8_lossy().into_owned();
        match RequestInfo::new(request.method(), &path, Query(&query)) {
            Ok(info) => Ok(RequestHead { target: request.uri().clone(), path, query, info }),
            Err(why) => {
                let asked = quoted(&request.uri().to_string());
                let text = format!("Internal Server Error: {asked}: failed to create RequestInfo: {why}\n");
                // Escaped for browsers that treat everything as HTML.
                Err(text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;"))
            }
        }
    }

    pub(crate) fn query(&self) -> Query<'_> {
        Query(&self.query)
    }

    /// The resource, with a slash before its subresource.
    pub(crate) fn resource(&self) -> String {
        match self.info.subresource.as_str() {
            "" => self.info.resource.clone(),
            subresource => format!("{}/{subresource}", self.info.resource),
        }
    }

    /// Whether the response lasts as long as the client wants.
    pub(crate) fn is_long_running(&self) -> bool {
        matches!(self.info.verb.as_str(), "watch" | "proxy")
            || (self.info.is_resource && streams::is_stream(&self.info.subresource))
    }

    /// Whether the request is streamed to another server.
    pub(crate) fn is_proxied(&self) -> bool {
        self.info.is_resource && streams::is_stream(&self.info.subresource)
    }

    /// Whether it changes nothing.
    pub(crate) fn is_read_only(&self) -> bool {
        matches!(self.info.verb.as_str(), "get" | "list" | "watch")
    }

    /// The `timeout` parameter; none if the client sets no limit.
    ///
    /// # Errors
    /// A malformed duration.
    pub(crate) fn timeout(&self) -> Result<Option<Duration>, StatusError> {
        let text = self.query().first("timeout").filter(|text| !text.is_empty());
        let Some(text) = text.filter(|_| !self.is_long_running()) else { return Ok(None) };
        match keelson_schema::go::duration::parse_clamped(text) {
            Ok(time) => Ok(Some(time).filter(|time| !time.is_zero())),
            Err(why) => {
                Err(StatusError::bad_request(format!("invalid timeout specified in the request URL - {why}")))
            }
        }
    }
}
