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

use super::{Call, passing, upgrade};
use crate::Refusal;
use crate::answer::{self, Answer, BrokenOff};
use crate::edge::websocket;

/// For clients that take text alone.
const BASE64: &str = "base64.binary.k8s.io";

/// The first supported sub-protocol that the client offers; empty if it offers none, `None` if all are unsupported.
fn protocol<'a>(call: &Call<'a>) -> Option<&'a str> {
    let mut wanted = passing::protocols(call.request).filter(|protocol| !protocol.is_empty()).peekable();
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
    call: &Call<'_>,
    mut pieces: BoxStream<'static, Result<Bytes, BrokenOff>>,
) -> Result<Answer, Refusal> {
    let Some(protocol) = protocol(call) else {
        return Ok(answer::text(StatusCode::FORBIDDEN, ""));
    };
    let agreed = websocket::agreed(call.request.headers(), protocol);
    if agreed.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Ok(agreed);
    }
    let in_text = protocol == BASE64;
    let message = move |piece: Bytes| match in_text {
        true => Message::text(BASE64_STANDARD.encode(piece)),
        false => Message::Binary(piece),
    };
    let (client, guest) = upgrade::client(call)?;
    tokio::spawn(async move {
        let Ok(client) = client.await else { return };
        let (mut to_client, mut from_client) = websocket::open(TokioIo::new(client)).await.split();
        let said = async {
            to_client.send(message(Bytes::new())).await?;
            while let Some(Ok(piece)) = pieces.next().await {
                to_client.send(message(piece)).await?;
            }
            to_client.send(websocket::farewell()).await
        };
        let left = async { while let Some(Ok(_)) = from_client.next().await {} };
        tokio::select! {
            // Fails only if the client has disconnected.
            ended = said => drop(ended),
            () = left => {}
        }
        drop(guest);
    });
    Ok(agreed)
}
