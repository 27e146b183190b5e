//! A request with its decoded path and query.
//!
//! # Invariants
//! - Authorization and routing read the same segments, so no spelling of a path reaches a route with the rights of another.

use http::request::Parts;
use percent_encoding::percent_decode_str;

pub(crate) struct Request {
    pub(crate) parts: Parts,
    segments: Vec<String>,
    query: Vec<(String, String)>,
}

impl Request {
    pub(crate) fn new(parts: Parts) -> Request {
        let path = parts.uri.path();
        let path = path.strip_prefix('/').unwrap_or(path).trim_end_matches('/');
        let segments =
            path.split('/').map(|one| percent_decode_str(one).decode_utf8_lossy().into_owned()).collect();
        let query =
            form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        Request { parts, segments, query }
    }

    /// The segments of the path; at least one.
    pub(crate) fn path(&self) -> Vec<&str> {
        self.segments.iter().map(String::as_str).collect()
    }

    /// The values of a query parameter.
    pub(crate) fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The first value of a query parameter.
    pub(crate) fn first(&self, name: &'static str) -> Option<&str> {
        self.all(name).next()
    }
}
