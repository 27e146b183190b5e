//! The checks and errors of the transport, in the words of grpc-go.
//!
//! # Invariants
//! - Only responses that carry their whole status in the headers are rewritten.
//! - Bodies pass untouched.
//!
//! A message that is too large, or no protobuf, is refused by tonic before any handler sees it; clients and their users know the
//! texts of grpc-go.
//!
//! Source: grpc-go `rpc_util.go` (size limit, encodings), `server.go` (unmarshalling, unknown services),
//! `internal/transport/http2_server.go` (`operateHeaders`).

use std::time::Duration;

use http::{HeaderMap, HeaderName, Method, Request, Response, StatusCode, header};
use tonic::codec::{BufferSettings, CompressionEncoding};
use tonic::{Code, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::call::{GRPC_TIMEOUT, client_timeout};
use crate::errors;

const GRPC_ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// Checks that a request is a call that can still be answered; gives its timeout.
///
/// # Errors
/// The HTTP status and the gRPC status of the refusal.
pub(crate) fn check_head<B>(request: &Request<B>) -> Result<Option<Duration>, (StatusCode, Status)> {
    let headers = request.headers();
    let kind = headers.get(header::CONTENT_TYPE).map_or(&[][..], |kind| kind.as_bytes());
    if !matches!(kind.strip_prefix(b"application/grpc"), Some([] | [b'+' | b';', ..])) {
        let why = format!("invalid gRPC request content-type {:?}", String::from_utf8_lossy(kind));
        return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, Status::invalid_argument(why)));
    }
    let timeout = headers.get(GRPC_TIMEOUT).map(|text| client_timeout(headers).ok_or(text)).transpose();
    let timeout = timeout.map_err(|text| {
        let why = format!(
            "malformed grpc-timeout: {text:?} must be up to 8 digits and one of the units H, M, S, m, u, n"
        );
        (StatusCode::BAD_REQUEST, Status::internal(why))
    })?;
    if request.method() != Method::POST {
        let why =
            format!("Received a HEADERS frame with :method \"{}\" which should be POST", request.method());
        return Err((StatusCode::METHOD_NOT_ALLOWED, Status::internal(why)));
    }
    if timeout == Some(Duration::ZERO) {
        return Err((StatusCode::OK, errors::CLIENT_DEADLINE.status()));
    }
    Ok(timeout)
}

/// The compression of a request's messages.
///
/// # Errors
/// It is not gzip.
pub(crate) fn encoding(headers: &HeaderMap) -> Result<Option<CompressionEncoding>, Status> {
    let Some(encoding) = headers.get(GRPC_ENCODING).filter(|encoding| *encoding != "identity") else {
        return Ok(None);
    };
    if encoding == "gzip" {
        return Ok(Some(CompressionEncoding::Gzip));
    }
    let encoding = String::from_utf8_lossy(encoding.as_bytes());
    Err(Status::unimplemented(format!(
        "grpc: Decompressor is not installed for grpc-encoding \"{encoding}\""
    )))
}

/// The messages of a request's body. The limit holds both before and after decompression.
///
/// The buffer begins small: a stream keeps it for its whole life, and its messages are usually some ten bytes.
pub(crate) fn messages<M, B>(
    body: B,
    encoding: Option<CompressionEncoding>,
    message_bytes_max: usize,
) -> Streaming<M>
where
    M: prost::Message + Default + 'static,
    B: http_body::Body + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    const BUFFER_BYTES: usize = 256;
    // How much is sent before the sender yields; nothing is sent through this codec.
    let settings = BufferSettings::new(BUFFER_BYTES, BUFFER_BYTES);
    Streaming::new_request(ProstCodec::<M, M>::raw_decoder(settings), body, encoding, Some(message_bytes_max))
}

/// Answers a path that belongs to no service.
pub(crate) async fn unknown_service(request: Request<axum::body::Body>) -> Response<axum::body::Body> {
    let path = request.uri().path().trim_start_matches('/');
    let service = path.rsplit_once('/').map_or(path, |(service, _)| service);
    Status::unimplemented(format!("unknown service {service}")).into_http()
}

/// Rewrites the status of a request that never reached its handler.
pub(crate) fn translate(headers: &mut HeaderMap) {
    let Some(code) = headers.get(Status::GRPC_STATUS).map(|value| Code::from_bytes(value.as_bytes())) else {
        return;
    };
    if !matches!(code, Code::OutOfRange | Code::ResourceExhausted | Code::Internal) {
        return;
    }
    let Some(status) = Status::from_header_map(headers).as_ref().and_then(transport_status) else { return };
    headers.remove(Status::GRPC_MESSAGE);
    // Only an unprintable text could fail, and none of ours is.
    let _ = status.add_header(headers);
}

/// A transport error of tonic in grpc-go's words, `None` for any other status.
pub(crate) fn transport_status(status: &Status) -> Option<Status> {
    let text = status.message();
    match status.code() {
        Code::OutOfRange => {
            let numbers = text.strip_prefix("Error, decoded message length too large: found ")?;
            let (found, rest) = numbers.split_once(" bytes, the limit is: ")?;
            let limit = rest.strip_suffix(" bytes")?;
            let text = format!("grpc: received message larger than max ({found} vs. {limit})");
            Some(Status::resource_exhausted(text))
        }
        Code::ResourceExhausted => {
            let (limit, _) = text.strip_prefix("Error decompressing: size limit, of ")?.split_once(' ')?;
            Some(Status::resource_exhausted(format!(
                "grpc: received message after decompression larger than max {limit}"
            )))
        }
        Code::Internal if text.starts_with("failed to decode Protobuf message") => {
            Some(Status::internal(format!("grpc: error unmarshalling request: {text}")))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transport_errors_speak_as_grpc_go_does() {
        let tonic = Status::out_of_range(
            "Error, decoded message length too large: found 2097153 bytes, the limit is: 2097152 bytes",
        );
        let ours = transport_status(&tonic).unwrap();
        assert_eq!(ours.code(), Code::ResourceExhausted);
        assert_eq!(ours.message(), "grpc: received message larger than max (2097153 vs. 2097152)");
        assert!(transport_status(&crate::errors::COMPACTED.status()).is_none());
        let garbled = Status::internal("failed to decode Protobuf message: invalid wire type");
        assert_eq!(transport_status(&garbled).unwrap().code(), Code::Internal);
    }

    #[test]
    fn unknown_encodings_are_refused() {
        let mut headers = HeaderMap::new();
        assert!(encoding(&headers).is_ok());
        headers.insert(GRPC_ENCODING, "identity".parse().unwrap());
        assert!(encoding(&headers).is_ok());
        headers.insert(GRPC_ENCODING, "snappy".parse().unwrap());
        let refused = encoding(&headers).unwrap_err();
        assert_eq!(refused.message(), "grpc: Decompressor is not installed for grpc-encoding \"snappy\"");
    }
}
