//! The fields of a header block, put together as a request or as trailers.
//!
//! Source: RFC 9113 sections 8.1.1, 8.3 and 8.5.

use http::{HeaderMap, Method, Request, Uri, Version, header, uri};

use crate::hpack::{Entry, Field};

/// Room for the fields of a gRPC call.
const FIELDS_FIRST: usize = 6;

/// Why a block is no request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Malformed,
    TooLarge,
}

#[derive(Debug)]
pub(crate) struct Head {
    method: Option<Method>,
    uri: uri::Parts,
    fields: HeaderMap,
    bytes_left: usize,
    fault: Option<Fault>,
}

impl Head {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let fields = HeaderMap::with_capacity(FIELDS_FIRST);
        Head { method: None, uri: uri::Parts::default(), fields, bytes_left: bytes_max, fault: None }
    }

    pub(crate) fn add(&mut self, entry: &Entry) {
        if self.fault.is_none() {
            self.fault = self.try_add(entry).err();
        }
    }

    fn try_add(&mut self, entry: &Entry) -> Result<(), Fault> {
        self.bytes_left = self.bytes_left.checked_sub(entry.bytes).ok_or(Fault::TooLarge)?;
        let is_in_place = match &entry.field {
            Field::Regular(name, value) => {
                return self.fields.try_append(name, value.clone()).map(drop).map_err(|_| Fault::TooLarge);
            }
            _ if !self.fields.is_empty() => false,
            Field::Method(method) => self.method.replace(method.clone()).is_none(),
            Field::Scheme(scheme) => self.uri.scheme.replace(scheme.clone()).is_none(),
            Field::Authority(authority) => self.uri.authority.replace(authority.clone()).is_none(),
            Field::Path(path) => self.uri.path_and_query.replace(path.clone()).is_none(),
            Field::Malformed => false,
        };
        if is_in_place { Ok(()) } else { Err(Fault::Malformed) }
    }

    pub(crate) fn has_pseudo_fields(&self) -> bool {
        let uri::Parts { scheme, authority, path_and_query, .. } = &self.uri;
        self.method.is_some() || scheme.is_some() || authority.is_some() || path_and_query.is_some()
    }

    /// The request, and the length that it announces.
    pub(crate) fn into_request(mut self) -> Result<(Request<()>, Option<u64>), Fault> {
        self.fault.map_or(Ok(()), Err)?;
        let method = self.method.ok_or(Fault::Malformed)?;
        let has_target = method != Method::CONNECT;
        if self.uri.scheme.is_some() != has_target || self.uri.path_and_query.is_some() != has_target {
            return Err(Fault::Malformed);
        }
        if self.uri.authority.is_none() {
            // A `Uri` has both or neither.
            self.uri.scheme = None;
        }
        let length = self.fields.get(header::CONTENT_LENGTH).map(|value| {
            let digits = value.to_str().ok().filter(|text| !text.starts_with('+'));
            digits.and_then(|digits| digits.parse().ok()).ok_or(Fault::Malformed)
        });
        let length = length.transpose()?;
        let mut request = Request::new(());
        *request.uri_mut() = Uri::from_parts(self.uri).map_err(|_| Fault::Malformed)?;
        *request.method_mut() = method;
        *request.version_mut() = Version::HTTP_2;
        *request.headers_mut() = self.fields;
        Ok((request, length))
    }

    pub(crate) fn into_trailers(self) -> Option<HeaderMap> {
        (self.fault.is_none() && !self.has_pseudo_fields()).then_some(self.fields)
    }
}
