//! Watches over WebSockets, with one message per event.
//!
//! # Invariants
//! - As upstream, a watch needs an `Origin` header and may name at most one sub-protocol, which is echoed.
//! - A watcher's messages are read only to notice that it has closed the connection.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/watch.go` (`HandleWS`); golang.org/x/net `websocket`, whose `Handler` it is; RFC
//! 6455.

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{SinkExt, StreamExt};
use http::{HeaderMap, Request, Response, StatusCode, Uri, header};
use hyper_util::rt::TokioIo;
use keelson_schema::codec::Format;
use keelson_streams::websocket::with_message_limit;
pub(crate) use keelson_streams::websocket::{close_message, open};
use tokio_tungstenite::tungstenite::protocol::Message;

use crate::access::authenticate::without_token;
use crate::response::{ApiResponse, Payload, header_value};

/// The maximum message size on watches, where incoming messages are ignored.
const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// The length prefix of a protobuf event, which a WebSocket message does not need.
const LENGTH_BYTES: usize = 4;

/// Whether a request asks for a WebSocket.
pub(super) fn is_requested(headers: &HeaderMap) -> bool {
    let connection = header_value(headers, header::CONNECTION.as_str()).to_ascii_lowercase();
    connection.contains("upgrade")
        && header_value(headers, header::UPGRADE.as_str()).eq_ignore_ascii_case("websocket")
}

/// The response that accepts (101) or rejects the upgrade of a watch.
pub(super) fn accept(headers: &HeaderMap) -> ApiResponse {
    let protocol = without_token(headers);
    let response = handshake(headers, &protocol);
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return response;
    }
    if header_value(headers, header::ORIGIN.as_str()).parse::<Uri>().is_err() {
        return plain(StatusCode::FORBIDDEN, "");
    }
    if protocol.contains(',') { plain(StatusCode::BAD_REQUEST, "") } else { response }
}

/// The response that accepts (101) or rejects an upgrade. `protocol` is the sub-protocol, or empty.
pub(crate) fn handshake(headers: &HeaderMap, protocol: &str) -> ApiResponse {
    keelson_streams::websocket::handshake(headers, protocol).map(Payload::Full)
}

fn plain(code: StatusCode, text: &'static str) -> ApiResponse {
    let mut response = Response::new(Payload::Full(Bytes::from_static(text.as_bytes())));
    *response.status_mut() = code;
    response
}

/// Sends events until they end or the client disconnects. The upgrade completes only after the response of [`accept`] is sent.
pub(super) fn send_events(
    request: &mut Request<Bytes>,
    mut events: BoxStream<'static, Bytes>,
    format: Format,
) -> impl Future<Output = ()> + Send + use<> {
    let upgrade = hyper::upgrade::on(request);
    async move {
        let stream = match upgrade.await {
            Ok(upgraded) => TokioIo::new(upgraded),
            Err(error) => return tracing::debug!(%error, "WebSocket upgrade failed"),
        };
        let mut socket = with_message_limit(stream, MESSAGE_BYTES_MAX).await;
        loop {
            let event = tokio::select! {
                event = events.next() => event,
                // Pings are answered by the library while it reads.
                received = socket.next() => match received {
                    Some(Ok(_)) => continue,
                    _ => return,
                },
            };
            let Some(event) = event else { break };
            if socket.send(message(event, format)).await.is_err() {
                return;
            }
        }
        // Fails only if the client has disconnected.
        socket.send(close_message()).await.ok();
    }
}

fn message(event: Bytes, format: Format) -> Message {
    if format == Format::Protobuf {
        return Message::Binary(event.slice(LENGTH_BYTES.min(event.len())..));
    }
    match String::from_utf8(event.into()) {
        Ok(text) => Message::text(text),
        Err(bytes) => Message::binary(bytes.into_bytes()),
    }
}
