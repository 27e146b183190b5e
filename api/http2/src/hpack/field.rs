//! Header fields in their parsed form, so that a field of a table is checked once for all requests that name it.
//!
//! Source: RFC 7541 appendix A; RFC 9113 sections 8.2 and 8.3.1.

use std::sync::LazyLock;

use bytes::Bytes;
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderName, HeaderValue, Method, header};

use super::FIELD_OVERHEAD_BYTES;

#[derive(Clone, Debug)]
pub(crate) enum Field {
    Method(Method),
    Scheme(Scheme),
    Authority(Authority),
    Path(PathAndQuery),
    Regular(HeaderName, HeaderValue),
    /// No request may have it, but it takes its place in the table.
    Malformed,
}

#[derive(Clone, Debug)]
enum Kind {
    Method,
    Scheme,
    Authority,
    Path,
    Regular(HeaderName),
    Malformed,
}

/// The name of a field.
#[derive(Clone, Debug)]
pub(super) struct Name {
    kind: Kind,
    bytes: usize,
}

/// A field with its size by HPACK's count.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(super) name: Name,
    pub(crate) field: Field,
    pub(crate) bytes: usize,
}

impl Name {
    pub(super) fn parse(text: &[u8]) -> Name {
        let kind = match text {
            b":method" => Kind::Method,
            b":scheme" => Kind::Scheme,
            b":authority" => Kind::Authority,
            b":path" => Kind::Path,
            _ => match HeaderName::from_lowercase(text) {
                Ok(name) if !is_of_http1(&name) => Kind::Regular(name),
                _ => Kind::Malformed,
            },
        };
        Name { kind, bytes: text.len() }
    }

    pub(super) fn with(self, value: Bytes) -> Entry {
        let bytes = self.bytes + value.len() + FIELD_OVERHEAD_BYTES;
        let field = match &self.kind {
            Kind::Method => Method::from_bytes(&value).ok().map(Field::Method),
            Kind::Scheme => Scheme::try_from(&value[..]).ok().map(Field::Scheme),
            Kind::Authority => authority(value).map(Field::Authority),
            Kind::Path if value.is_empty() => None,
            Kind::Path => PathAndQuery::from_maybe_shared(value).ok().map(Field::Path),
            Kind::Regular(name) if name == header::TE && value != "trailers" => None,
            Kind::Regular(name) => {
                HeaderValue::from_maybe_shared(value).ok().map(|value| Field::Regular(name.clone(), value))
            }
            Kind::Malformed => None,
        };
        Entry { name: self, field: field.unwrap_or(Field::Malformed), bytes }
    }
}

/// gRPC clients put any text there, such as `#initially=[host:port]`, and grpc-go takes it. One that is no host and port becomes a
/// name that no host has.
fn authority(value: Bytes) -> Option<Authority> {
    let stand_in = || HeaderValue::from_bytes(&value).is_ok().then(|| Authority::from_static("invalid"));
    Authority::from_maybe_shared(value.clone()).ok().or_else(stand_in)
}

/// Whether a field is about an HTTP/1.1 connection, which HTTP/2 forbids.
pub(super) fn is_of_http1(name: &HeaderName) -> bool {
    matches!(
        name.as_str(),
        "connection" | "keep-alive" | "proxy-connection" | "transfer-encoding" | "upgrade"
    )
}

/// The static table from index 1 on, as `name` or `name=value`.
const STATIC_FIELDS: &str = ":authority|:method=GET|:method=POST|:path=/|:path=/index.html|:scheme=http|:scheme=https|\
    :status=200|:status=204|:status=206|:status=304|:status=400|:status=404|:status=500|accept-charset|\
    accept-encoding=gzip, deflate|accept-language|accept-ranges|accept|access-control-allow-origin|age|allow|authorization|\
    cache-control|content-disposition|content-encoding|content-language|content-length|content-location|content-range|\
    content-type|cookie|date|etag|expect|expires|from|host|if-match|if-modified-since|if-none-match|if-range|\
    if-unmodified-since|last-modified|link|location|max-forwards|proxy-authenticate|proxy-authorization|range|referer|refresh|\
    retry-after|server|set-cookie|strict-transport-security|transfer-encoding|user-agent|vary|via|www-authenticate";

pub(super) const STATIC_ENTRIES: usize = 61;

pub(super) static STATIC_TABLE: LazyLock<[Entry; STATIC_ENTRIES]> = LazyLock::new(|| {
    let entries = STATIC_FIELDS.split('|').map(|field| {
        let (name, value) = field.split_once('=').unwrap_or((field, ""));
        Name::parse(name.as_bytes()).with(Bytes::from_static(value.as_bytes()))
    });
    entries.collect::<Vec<_>>().try_into().expect("the static table has 61 entries")
});
