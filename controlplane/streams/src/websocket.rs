//! The server's side of a WebSocket: handshake, sub-protocols and limits.
//!
//! Source: golang.org/x/net `websocket`; RFC 6455.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use sha1::{Digest, Sha1};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Message, Role, WebSocketConfig};

use crate::{header_value, upgrade};

/// Appended to the client's key before it is hashed (RFC 6455, section 1.3).
const ACCEPT_SALT: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// The maximum message size on streams such as exec, as in golang.org/x/net.
const STREAM_MESSAGE_BYTES_MAX: usize = 32 << 20;

/// Whether a request asks for a WebSocket.
pub fn is_requested(headers: &HeaderMap) -> bool {
    upgrade::is_requested(headers) && header_value(headers, "upgrade").eq_ignore_ascii_case("websocket")
}

/// The sub-protocols of a request for a WebSocket; none for any other request.
pub fn protocols(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let is_websocket = is_requested(headers);
    let texts = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).into_iter().filter(move |_| is_websocket);
    texts.filter_map(|text| text.to_str().ok()).flat_map(|text| text.split(',')).map(str::trim)
}

/// The response that accepts (101) or rejects an upgrade. `protocol` is the sub-protocol, or empty.
pub fn handshake(headers: &HeaderMap, protocol: &str) -> Response<Bytes> {
    let text = |name: header::HeaderName| header_value(headers, name.as_str());
    let key = text(header::SEC_WEBSOCKET_KEY);
    if key.is_empty() {
        return plain(StatusCode::BAD_REQUEST, "missing or bad challenge response");
    }
    if text(header::SEC_WEBSOCKET_VERSION) != "13" {
        let mut refused = plain(StatusCode::BAD_REQUEST, "missing or bad WebSocket Version");
        refused.headers_mut().insert(header::SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
        return refused;
    }
    let accepted = BASE64_STANDARD.encode(Sha1::new().chain_update(key).chain_update(ACCEPT_SALT).finalize());
    let mut response = plain(StatusCode::SWITCHING_PROTOCOLS, "");
    let told = response.headers_mut();
    told.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    told.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    told.insert(header::SEC_WEBSOCKET_ACCEPT, HeaderValue::from_str(&accepted).expect("base64"));
    if let Ok(protocol) = HeaderValue::from_str(protocol)
        && !protocol.is_empty()
    {
        told.insert(header::SEC_WEBSOCKET_PROTOCOL, protocol);
    }
    response
}

fn plain(code: StatusCode, text: &'static str) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from_static(text.as_bytes()));
    *response.status_mut() = code;
    response
}

/// The server's side of a WebSocket.
pub async fn open<S: AsyncRead + AsyncWrite + Unpin>(stream: S) -> WebSocketStream<S> {
    with_message_limit(stream, STREAM_MESSAGE_BYTES_MAX).await
}

/// The same with messages of at most `bytes_max`.
pub async fn with_message_limit<S>(stream: S, bytes_max: usize) -> WebSocketStream<S>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let config = WebSocketConfig::default().max_message_size(Some(bytes_max)).max_frame_size(Some(bytes_max));
    WebSocketStream::from_raw_socket(stream, Role::Server, Some(config)).await
}

/// The close frame of a normal closure.
pub fn close_message() -> Message {
    Message::Close(Some(CloseFrame { code: CloseCode::Normal, reason: "".into() }))
}
