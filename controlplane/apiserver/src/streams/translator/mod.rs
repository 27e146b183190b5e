//! The stream translator: `exec` and `attach` over WebSockets, for kubelets that speak only SPDY.
//!
//! # Invariants
//! - A message is a channel number followed by data; each channel maps to one SPDY stream.
//! - The client always gets the outcome as a Status on the error channel.
//! - The two directions never wait for each other, since a command may write while it reads.
//!
//! Source: k8s.io/apiserver `util/proxy/streamtranslator.go`, `websocket.go`; client-go `tools/remotecommand` (`v2.go` to
//! `v5.go`).

mod client;
mod kubelet;
mod outcome;

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use futures::future::{self, Either};
use futures::{Sink, SinkExt, Stream as Messages, StreamExt};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use keelson_schema::Schema;
use keelson_schema::go::quoted;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio_tungstenite::tungstenite::{Error as SocketError, protocol::Message};

use super::network::Network;
use super::options::ExecOptions;
use super::pods::Location;
use super::{StreamRequest, call, proxied, spdy, upgrade};
use crate::StatusError;
use crate::edge::websocket;
use crate::response::{self, ApiResponse, header_value};
use crate::server::Ambient;
use client::Client;
use kubelet::Kubelet;
use outcome::{Outcome, reason};

/// The sub-protocol that can close single channels.
const PROTOCOL: &str = "v5.channel.k8s.io";
/// The protocols offered to kubelets, in order of preference.
const OFFERED: [&str; 5] =
    [PROTOCOL, "v4.channel.k8s.io", "v3.channel.k8s.io", "v2.channel.k8s.io", "channel.k8s.io"];
const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const ERROR: u8 = 3;
const RESIZE: u8 = 4;
/// Closes the channel whose number follows.
const CLOSE: u8 = 255;
const STREAM_CREATION_TIMEOUT: Duration = Duration::from_secs(30);
/// Keeps connections through proxies alive.
const PING_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum size of a kubelet's final status.
const STATUS_BYTES_MAX: usize = 1 << 20;
/// The maximum number of queued pings; further ones are dropped.
const PINGS_MAX: usize = 8;

/// Whether the translator supports a sub-protocol.
pub(super) fn is_supported(protocol: &str) -> bool {
    protocol == PROTOCOL
}

/// Accepts the client's WebSocket and starts a session with the kubelet.
///
/// # Errors
/// The connection cannot be upgraded. Later errors are sent over the WebSocket.
pub(super) fn translate(
    call: &StreamRequest<'_>,
    location: Location,
    wanted: ExecOptions,
) -> Result<ApiResponse, StatusError> {
    let handshake = websocket::handshake(call.request.headers(), PROTOCOL);
    if handshake.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Ok(handshake);
    }
    let (client, proxied) = upgrade::hijack(call)?;
    let server = call.server;
    let session = Session {
        schema: server.catalog.schema(),
        network: Arc::clone(&server.streams.network),
        ambient: Arc::clone(&server.ambient),
        location,
        options: wanted,
    };
    tokio::spawn(async move {
        session.run(client).await;
        drop(proxied);
    });
    Ok(handshake)
}

/// One `exec` or `attach` session.
struct Session {
    schema: Schema,
    network: Arc<dyn Network>,
    ambient: Arc<dyn Ambient>,
    location: Location,
    options: ExecOptions,
}

impl Session {
    async fn run(&self, client: OnUpgrade) {
        let client = match client.await {
            Ok(client) => websocket::open(TokioIo::new(client)).await,
            Err(error) => return tracing::debug!(%error, "WebSocket upgrade failed"),
        };
        let (mut to_client, from_client) = client.split();
        // An empty message signals that the connection is established.
        let first = match &self.options {
            wanted if wanted.stdout => STDOUT,
            wanted if wanted.stderr => STDERR,
            _ => ERROR,
        };
        if to_client.send(message(first, &[])).await.is_err() {
            return;
        }
        let outcome = match self.connect().await {
            Ok((kubelet, version)) => {
                let Some(outcome) = self.relay(&mut to_client, from_client, kubelet, &version).await else {
                    return;
                };
                outcome
            }
            Err(why) => Err(Box::new(StatusError::internal(&why))),
        };
        let status = match outcome {
            Ok(()) => br#"{"metadata":{},"status":"Success"}"#.to_vec(),
            Err(refusal) => response::bare_status(self.schema, &refusal),
        };
        // These fail only if the client has disconnected.
        drop((
            to_client.send(message(ERROR, &status)).await,
            to_client.send(websocket::close_message()).await,
        ));
    }

    /// Connects to the kubelet; also returns the negotiated protocol.
    async fn connect(&self) -> Result<(TokioIo<Upgraded>, String), String> {
        let mut headers = HeaderMap::new();
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::UPGRADE, HeaderValue::from_static("SPDY/3.1"));
        for version in OFFERED {
            headers.append("x-stream-protocol-version", HeaderValue::from_static(version));
        }
        let asked =
            call::send(&*self.network, &self.location, Method::POST, headers, proxied::empty_body()).await;
        let response = asked.map_err(|error| {
            format!("error sending request: Post {}: {error}", quoted(&self.location.url()))
        })?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            let body = Limited::new(response.into_body(), STATUS_BYTES_MAX).collect().await;
            let body = body.map(|body| body.to_bytes()).unwrap_or_default();
            return Err(format!("unable to upgrade connection: {}", reason(&body)));
        }
        let version = header_value(response.headers(), "x-stream-protocol-version").trim().to_owned();
        let kubelet = hyper::upgrade::on(response).await.map_err(|error| error.to_string())?;
        Ok((TokioIo::new(kubelet), version))
    }

    /// Which channel each stream is for; the first stream is 1, and the numbers of a client are odd.
    fn channels(&self) -> Vec<u8> {
        let ExecOptions { stdin, stdout, stderr, tty, .. } = self.options;
        let wanted =
            [(ERROR, true), (STDIN, stdin), (STDOUT, stdout), (STDERR, stderr && !tty), (RESIZE, tty)];
        wanted.into_iter().filter(|(_, wanted)| *wanted).map(|(channel, _)| channel).collect()
    }

    /// Carries bytes both ways; none if the client leaves.
    async fn relay(
        &self,
        to_client: &mut (impl Sink<Message> + Unpin),
        from_client: impl Messages<Item = Result<Message, SocketError>> + Unpin,
        kubelet: impl AsyncRead + AsyncWrite,
        version: &str,
    ) -> Option<Outcome> {
        let channels = self.channels();
        let (from_kubelet, mut to_kubelet) = tokio::io::split(kubelet);
        let kinds = channels
            .iter()
            .map(|channel| ["stdin", "stdout", "stderr", "error", "resize"][usize::from(*channel)]);
        let streams = (1..).step_by(2).zip(kinds).map(|(stream, kind)| (stream, "streamtype", kind));
        if let Err(error) = to_kubelet.write_all(&spdy::open(streams)).await {
            return Some(Err(Box::new(StatusError::internal(&error.to_string()))));
        }
        let (ready, is_ready) = oneshot::channel();
        let (pings, asked) = mpsc::channel(PINGS_MAX);
        let from = Kubelet::new(from_kubelet, &channels, version, pings, ready);
        let to = Client { ambient: &*self.ambient, channels: &channels, pings: asked };
        let downward = std::pin::pin!(from.listen(to_client));
        let upward = std::pin::pin!(to.listen(from_client, to_kubelet, is_ready));
        match future::select(downward, upward).await {
            Either::Left((outcome, _)) => outcome,
            Either::Right((Ok(()), _)) => None,
            Either::Right((Err(why), _)) => Some(Err(Box::new(StatusError::internal(why)))),
        }
    }
}

fn message(channel: u8, bytes: &[u8]) -> Message {
    let mut message = BytesMut::with_capacity(bytes.len() + 1);
    message.put_u8(channel);
    message.put_slice(bytes);
    Message::Binary(message.freeze())
}
