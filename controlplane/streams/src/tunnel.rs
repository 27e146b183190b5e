//! Port forwarding through WebSockets: the client's SPDY is carried in messages.
//!
//! # Invariants
//! - The client's WebSocket is accepted only after the backend has accepted the upgrade.
//! - Tunneled bytes are not parsed.
//!
//! Source: k8s.io/apiserver `util/proxy/streamtunnel.go`; client-go `tools/portforward` (`tunneling_connection.go`).

use bytes::{Bytes, BytesMut};
use futures::{SinkExt, StreamExt};
use http::{HeaderMap, HeaderValue, header};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_tungstenite::tungstenite::protocol::Message;

use crate::{PROTOCOL_VERSION, SPDY, header_value, websocket};

/// The prefix of sub-protocols that tunnel SPDY.
const PREFIX: &str = "SPDY/3.1+";
/// The size of a read.
const PIECE_BYTES: usize = 32 << 10;

/// Whether a request asks for a WebSocket that tunnels SPDY.
pub fn is_requested(headers: &HeaderMap) -> bool {
    tunneled_protocols(headers).next().is_some()
}

/// The protocols inside the tunneling sub-protocols of a request.
fn tunneled_protocols(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let carried = websocket::protocols(headers).filter_map(|protocol| protocol.strip_prefix(PREFIX));
    carried.filter(|carried| carried.ends_with(".k8s.io"))
}

/// Turns `forwarded`, the headers for the backend, into a SPDY upgrade with the protocols that `client` tunnels.
pub fn backend_headers(client: &HeaderMap, mut forwarded: HeaderMap) -> HeaderMap {
    for name in [header::SEC_WEBSOCKET_PROTOCOL, header::SEC_WEBSOCKET_KEY, header::SEC_WEBSOCKET_VERSION] {
        forwarded.remove(name);
    }
    forwarded.remove(header::SEC_WEBSOCKET_EXTENSIONS);
    forwarded.insert(header::UPGRADE, HeaderValue::from_static(SPDY));
    forwarded.remove(PROTOCOL_VERSION);
    for protocol in tunneled_protocols(client) {
        forwarded.append(PROTOCOL_VERSION, HeaderValue::from_str(protocol).expect("it was part of a header"));
    }
    forwarded
}

/// The sub-protocol for the client, from the headers of the backend's response 101; empty if the backend has chosen none.
///
/// # Errors
/// The backend has not switched to SPDY; the text is the body of a response 500.
pub fn accepted_protocol(backend: &HeaderMap) -> Result<String, &'static str> {
    let told = |name: &str| header_value(backend, name).to_ascii_lowercase();
    if !told("connection").contains("upgrade") || !told("upgrade").contains("spdy/3.1") {
        return Err("unable to upgrade: missing upgrade headers in response\n");
    }
    let taken = header_value(backend, PROTOCOL_VERSION).trim();
    Ok(if taken.is_empty() { String::new() } else { format!("{PREFIX}{taken}") })
}

/// Carries bytes between the client's WebSocket and the backend's SPDY until one side is done.
pub async fn relay<C, A>(client: C, backend: A)
where
    C: AsyncRead + AsyncWrite + Unpin,
    A: AsyncRead + AsyncWrite,
{
    let (mut to_client, mut from_client) = websocket::open(client).await.split();
    let (mut from_backend, mut to_backend) = tokio::io::split(backend);
    let upward = async {
        while let Some(Ok(message)) = from_client.next().await {
            match message {
                Message::Binary(bytes) if to_backend.write_all(&bytes).await.is_ok() => {}
                Message::Ping(_) | Message::Pong(_) => {}
                _ => return,
            }
        }
    };
    let downward = async {
        let mut buffer = BytesMut::new();
        loop {
            buffer.reserve(PIECE_BYTES);
            match from_backend.read_buf(&mut buffer).await {
                Ok(0) | Err(_) => return,
                Ok(_) => {}
            }
            let chunk: Bytes = buffer.split().freeze();
            if to_client.send(Message::Binary(chunk)).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = upward => {}
        () = downward => {}
    }
    // These fail only if a side has disconnected.
    drop((to_client.send(websocket::close_message()).await, to_backend.shutdown().await));
}
