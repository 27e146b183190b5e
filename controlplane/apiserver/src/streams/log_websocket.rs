//! Container logs over WebSockets.
//!
//! # Invariants
//! - The first message is empty and signals that the connection is established.
//! - Client messages are read only to notice a close.
//!
//! Source: k8s.io/streaming `pkg/httpstream/wsstream/stream.go`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{SinkExt, StreamExt};
use http::StatusCode;
use hyper_util::rt::TokioIo;
use tokio_tungstenite::tungstenite::protocol::Message;

use super::{StreamRequest, upgrade};
use crate::StatusError;
use crate::edge::websocket;
use crate::response::{self, ApiResponse, ResponseAborted};

/// For clients that take text alone.
const BASE64: &str = "base64.binary.k8s.io";

/// The first supported sub-protocol that the client offers; empty if it offers none, `None` if all are unsupported.
fn protocol<'a>(call: &StreamRequest<'a>) -> Option<&'a str> {
    let mut wanted = keelson_streams::websocket::protocols(call.request.headers())
        .filter(|protocol| !protocol.is_empty())
        .peekable();
    if wanted.peek().is_none() {
        return Some("");
    }
    wanted.find(|protocol| matches!(*protocol, "binary.k8s.io" | BASE64))
}

/// Upgrades the connection and streams the log.
///
/// # Errors
/// The connection cannot be upgraded.
pub(super) fn send(
    call: &StreamRequest<'_>,
    mut chunks: BoxStream<'static, Result<Bytes, ResponseAborted>>,
) -> Result<ApiResponse, StatusError> {
    let Some(protocol) = protocol(call) else {
        return Ok(response::text(StatusCode::FORBIDDEN, ""));
    };
    let handshake = websocket::handshake(call.request.headers(), protocol);
    if handshake.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Ok(handshake);
    }
    let in_text = protocol == BASE64;
    let message = move |chunk: Bytes| match in_text {
        true => Message::text(BASE64_STANDARD.encode(chunk)),
        false => Message::Binary(chunk),
    };
    let (client, proxied) = upgrade::hijack(call)?;
    tokio::spawn(async move {
        let Ok(client) = client.await else { return };
        let (mut to_client, mut from_client) = websocket::open(TokioIo::new(client)).await.split();
        let said = async {
            to_client.send(message(Bytes::new())).await?;
            while let Some(Ok(chunk)) = chunks.next().await {
                to_client.send(message(chunk)).await?;
            }
            to_client.send(websocket::close_message()).await
        };
        let left = async { while let Some(Ok(_)) = from_client.next().await {} };
        tokio::select! {
            // Fails only if the client has disconnected.
            ended = said => drop(ended),
            () = left => {}
        }
        drop(proxied);
    });
    Ok(handshake)
}
