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
use super::options::Shell;
use super::pods::Location;
use super::{Call, call, guest, spdy, upgrade};
use crate::Refusal;
use crate::answer::{self, Answer, word};
use crate::edge::websocket;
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
const STREAMS_TIME: Duration = Duration::from_secs(30);
/// Keeps connections through proxies alive.
const PING_EVERY: Duration = Duration::from_secs(5);
/// The maximum size of a kubelet's final status.
const STATUS_BYTES_MAX: usize = 1 << 20;
/// The maximum number of queued pings; further ones are dropped.
const PINGS_MAX: usize = 8;

/// Whether the translator supports a sub-protocol.
pub(super) fn is_spoken(protocol: &str) -> bool {
    protocol == PROTOCOL
}

/// Accepts the client's WebSocket and starts a session with the kubelet.
///
/// # Errors
/// The connection cannot be upgraded. Later errors are sent over the WebSocket.
pub(super) fn translate(call: &Call<'_>, location: Location, wanted: Shell) -> Result<Answer, Refusal> {
    let agreed = websocket::agreed(call.request.headers(), PROTOCOL);
    if agreed.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Ok(agreed);
    }
    let (client, guest) = upgrade::client(call)?;
    let server = call.server;
    let session = Session {
        schema: server.catalog.schema(),
        network: Arc::clone(&server.streams.network),
        ambient: Arc::clone(&server.ambient),
        location,
        wanted,
    };
    tokio::spawn(async move {
        session.run(client).await;
        drop(guest);
    });
    Ok(agreed)
}

/// One `exec` or `attach` session.
struct Session {
    schema: Schema,
    network: Arc<dyn Network>,
    ambient: Arc<dyn Ambient>,
    location: Location,
    wanted: Shell,
}

impl Session {
    async fn run(&self, client: OnUpgrade) {
        let client = match client.await {
            Ok(client) => websocket::open(TokioIo::new(client)).await,
            Err(error) => return tracing::debug!(%error, "WebSocket upgrade failed"),
        };
        let (mut to_client, from_client) = client.split();
        // An empty message signals that the connection is established.
        let first = match &self.wanted {
            wanted if wanted.stdout => STDOUT,
            wanted if wanted.stderr => STDERR,
            _ => ERROR,
        };
        if to_client.send(message(first, &[])).await.is_err() {
            return;
        }
        let outcome = match self.connect().await {
            Ok((kubelet, version)) => {
                let Some(outcome) = self.carry(&mut to_client, from_client, kubelet, &version).await else {
                    return;
                };
                outcome
            }
            Err(why) => Err(Box::new(Refusal::internal(&why))),
        };
        let status = match outcome {
            Ok(()) => br#"{"metadata":{},"status":"Success"}"#.to_vec(),
            Err(refusal) => answer::bare_status(self.schema, &refusal),
        };
        // These fail only if the client has disconnected.
        drop((to_client.send(message(ERROR, &status)).await, to_client.send(websocket::farewell()).await));
    }

    /// Connects to the kubelet; also returns the negotiated protocol.
    async fn connect(&self) -> Result<(TokioIo<Upgraded>, String), String> {
        let mut headers = HeaderMap::new();
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::UPGRADE, HeaderValue::from_static("SPDY/3.1"));
        for version in OFFERED {
            headers.append("x-stream-protocol-version", HeaderValue::from_static(version));
        }
        let asked = call::send(&*self.network, &self.location, Method::POST, headers, guest::nothing()).await;
        let answer = asked.map_err(|error| {
            format!("error sending request: Post {}: {error}", quoted(&self.location.url()))
        })?;
        if answer.status() != StatusCode::SWITCHING_PROTOCOLS {
            let words = Limited::new(answer.into_body(), STATUS_BYTES_MAX).collect().await;
            let words = words.map(|words| words.to_bytes()).unwrap_or_default();
            return Err(format!("unable to upgrade connection: {}", reason(&words)));
        }
        let version = word(answer.headers(), "x-stream-protocol-version").trim().to_owned();
        let kubelet = hyper::upgrade::on(answer).await.map_err(|error| error.to_string())?;
        Ok((TokioIo::new(kubelet), version))
    }

    /// Which channel each stream is for; the first stream is 1, and the numbers of a client are odd.
    fn channels(&self) -> Vec<u8> {
        let Shell { stdin, stdout, stderr, tty, .. } = self.wanted;
        let wanted =
            [(ERROR, true), (STDIN, stdin), (STDOUT, stdout), (STDERR, stderr && !tty), (RESIZE, tty)];
        wanted.into_iter().filter(|(_, wanted)| *wanted).map(|(channel, _)| channel).collect()
    }

    /// Carries bytes both ways; none if the client leaves.
    async fn carry(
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
            return Some(Err(Box::new(Refusal::internal(&error.to_string()))));
        }
        let (ready, is_ready) = oneshot::channel();
        let (pings, asked) = mpsc::channel(PINGS_MAX);
        let from = Kubelet::new(from_kubelet, &channels, version, pings, ready);
        let to = Client { ambient: &*self.ambient, channels: &channels, asked };
        let downward = std::pin::pin!(from.listen(to_client));
        let upward = std::pin::pin!(to.listen(from_client, to_kubelet, is_ready));
        match future::select(downward, upward).await {
            Either::Left((outcome, _)) => outcome,
            Either::Right((Ok(()), _)) => None,
            Either::Right((Err(why), _)) => Some(Err(Box::new(Refusal::internal(why)))),
        }
    }
}

fn message(channel: u8, bytes: &[u8]) -> Message {
    let mut message = BytesMut::with_capacity(bytes.len() + 1);
    message.put_u8(channel);
    message.put_slice(bytes);
    Message::Binary(message.freeze())
}
