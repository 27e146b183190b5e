//! Errors of outgoing requests. The messages are those of Go's client, which users look up in their webhooks' documentation.
//!
//! # Invariants
//! - A message may contain a URL, but never a body or a credential.
//!
//! Source: Go, `net/http`, `net/url`, `crypto/x509`.

use std::error::Error;
use std::io;

use bytes::Bytes;
use http::{Method, Request};
use http_body_util::LengthLimitError;
use keelson_schema::go::quoted;
use rustls::CertificateError;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct CallError {
    text: String,
    /// Whether the request timed out.
    pub is_timeout: bool,
    /// Whether the connection broke, as when the peer restarts.
    pub is_reset: bool,
}

/// A request's method and URL, as the prefix of its errors.
pub(super) struct RequestLabel(String);

impl RequestLabel {
    pub(super) fn of(request: &Request<Bytes>) -> RequestLabel {
        let method = match *request.method() {
            Method::GET => "Get",
            _ => "Post",
        };
        RequestLabel(format!("{method} {}", quoted(&request.uri().to_string())))
    }

    pub(super) fn failed(&self, error: &(dyn Error + 'static)) -> CallError {
        let text = format!("{}: {}", self.0, cause(error));
        let is_reset = text.ends_with("connection reset by peer") || text.ends_with(": EOF");
        CallError { text, is_timeout: false, is_reset }
    }

    pub(super) fn timed_out(&self) -> CallError {
        let text = format!("{}: context deadline exceeded", self.0);
        CallError { text, is_timeout: true, is_reset: false }
    }

    /// A failure while reading the response body.
    pub(super) fn broken(&self, error: &(dyn Error + 'static)) -> CallError {
        let cause = if error.is::<LengthLimitError>() {
            "the response is too large".to_owned()
        } else {
            format!(
                "unexpected error when reading response body. Please retry. Original error: {}",
                cause(error)
            )
        };
        CallError { text: cause, is_timeout: false, is_reset: false }
    }
}

/// The innermost reason of an error.
pub(super) fn cause(error: &(dyn Error + 'static)) -> String {
    let mut innermost = error;
    loop {
        if let Some(error) = innermost.downcast_ref::<hyper::Error>()
            && error.is_incomplete_message()
        {
            return "EOF".to_owned();
        }
        if let Some(error) = innermost.downcast_ref::<rustls::Error>() {
            return tls(error);
        }
        // An `io::Error` may wrap an error that `source` skips.
        let inner = innermost.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        let next = inner.map(|inner| inner as &(dyn Error + 'static)).or_else(|| innermost.source());
        match next {
            Some(next) => innermost = next,
            None => return innermost.to_string(),
        }
    }
}

fn tls(error: &rustls::Error) -> String {
    let rustls::Error::InvalidCertificate(error) = error else { return format!("tls: {error}") };
    let why = match error {
        // `BadSignature`: signed by another CA of the same name.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "certificate signed by unknown authority".to_owned()
        }
        CertificateError::Expired
        | CertificateError::NotValidYet
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYetContext { .. } => {
            "certificate has expired or is not yet valid".to_owned()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            // As `DnsName("a.example")`.
            let names: Vec<_> =
                presented.iter().map(|name| name.split('"').nth(1).unwrap_or(name.as_str())).collect();
            format!("certificate is valid for {}, not {}", names.join(", "), expected.to_str())
        }
        CertificateError::InvalidPurposeContext { .. } => {
            "certificate specifies an incompatible key usage".to_owned()
        }
        error => error.to_string(),
    };
    format!("tls: failed to verify certificate: x509: {why}")
}
