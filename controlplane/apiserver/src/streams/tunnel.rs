//! Port forwarding through WebSockets: the client's SPDY is carried in messages.
//!
//! # Invariants
//! - The client's WebSocket is accepted only after the kubelet has accepted the upgrade.
//! - Tunneled bytes are not parsed.
//!
//! Source: k8s.io/apiserver `util/proxy/streamtunnel.go`; client-go `tools/portforward` (`tunneling_connection.go`).

use bytes::{Bytes, BytesMut};
use futures::{SinkExt, StreamExt};
use http::{HeaderValue, Method, StatusCode, header};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_tungstenite::tungstenite::protocol::Message;

use super::pods::Location;
use super::{StreamRequest, call, forwarding, proxied, upgrade};
use crate::StatusError;
use crate::edge::websocket;
use crate::response::{self, ApiResponse, header_value};

/// The prefix of sub-protocols that tunnel SPDY.
const PREFIX: &str = "SPDY/3.1+";
/// The header that negotiates the protocol inside SPDY.
const VERSION: &str = "x-stream-protocol-version";
/// The size of a read.
const PIECE_BYTES: usize = 32 << 10;

/// The protocol inside a tunneling sub-protocol.
pub(super) fn tunneled_protocol(protocol: &str) -> Option<&str> {
    protocol.strip_prefix(PREFIX).filter(|carried| carried.ends_with(".k8s.io"))
}

/// Connects a client's WebSocket with a kubelet.
///
/// # Errors
/// As for any connection that is passed on.
pub(super) async fn open(call: &StreamRequest<'_>, location: &Location) -> Result<ApiResponse, StatusError> {
    let mut headers = forwarding::backend_headers(call);
    for name in [header::SEC_WEBSOCKET_PROTOCOL, header::SEC_WEBSOCKET_KEY, header::SEC_WEBSOCKET_VERSION] {
        headers.remove(name);
    }
    headers.remove(header::SEC_WEBSOCKET_EXTENSIONS);
    headers.insert(header::UPGRADE, HeaderValue::from_static("SPDY/3.1"));
    headers.remove(VERSION);
    for protocol in forwarding::protocols(call.request).filter_map(tunneled_protocol) {
        headers.append(VERSION, HeaderValue::from_str(protocol).expect("it was part of a header"));
    }
    let response = call::send(call.network(), location, Method::POST, headers, proxied::empty_body()).await;
    let response = response.map_err(|error| upgrade::dial_error(&error))?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return upgrade::not_upgraded(response);
    }
    let told = |name: &str| header_value(response.headers(), name).to_ascii_lowercase();
    if !told("connection").contains("upgrade") || !told("upgrade").contains("spdy/3.1") {
        let why = "unable to upgrade: missing upgrade headers in response\n";
        return Ok(response::text(StatusCode::INTERNAL_SERVER_ERROR, why));
    }
    let taken = header_value(response.headers(), VERSION).trim();
    let taken = if taken.is_empty() { String::new() } else { format!("{PREFIX}{taken}") };
    let handshake = websocket::handshake(call.request.headers(), &taken);
    if handshake.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Ok(handshake);
    }
    let (client, proxied) = upgrade::hijack(call)?;
    tokio::spawn(async move {
        match futures::try_join!(client, hyper::upgrade::on(response)) {
            Ok((client, agent)) => relay(TokioIo::new(client), TokioIo::new(agent)).await,
            Err(error) => tracing::debug!(%error, "port-forward tunnel upgrade failed"),
        }
        drop(proxied);
    });
    Ok(handshake)
}

async fn relay<C, A>(client: C, agent: A)
where
    C: AsyncRead + AsyncWrite + Unpin,
    A: AsyncRead + AsyncWrite,
{
    let (mut to_client, mut from_client) = websocket::open(client).await.split();
    let (mut from_agent, mut to_agent) = tokio::io::split(agent);
    let upward = async {
        while let Some(Ok(message)) = from_client.next().await {
            match message {
                Message::Binary(bytes) if to_agent.write_all(&bytes).await.is_ok() => {}
                Message::Ping(_) | Message::Pong(_) => {}
                _ => return,
            }
        }
    };
    let downward = async {
        let mut buffer = BytesMut::new();
        loop {
            buffer.reserve(PIECE_BYTES);
            match from_agent.read_buf(&mut buffer).await {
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
    drop((to_client.send(websocket::close_message()).await, to_agent.shutdown().await));
}
