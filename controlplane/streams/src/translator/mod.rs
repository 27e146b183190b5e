//! The stream translator: `exec` and `attach` over WebSockets, for backends that speak only SPDY.
//!
//! # Invariants
//! - A message is a channel number followed by data; each channel maps to one SPDY stream.
//! - The client always gets the outcome as a Status on the error channel.
//! - The two directions never wait for each other, since a command may write while it reads.
//!
//! Source: k8s.io/apiserver `util/proxy/streamtranslator.go`, `websocket.go`; client-go `tools/remotecommand` (`v2.go` to
//! `v5.go`).

mod backend;
mod client;
mod outcome;

use std::time::Duration;

use bytes::{BufMut, BytesMut};
use futures::future::{self, BoxFuture, Either};
use futures::{Sink, SinkExt, Stream as Messages, StreamExt};
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio_tungstenite::tungstenite::{Error as SocketError, protocol::Message};

use crate::{PROTOCOL_VERSION, SPDY, header_value, spdy, websocket};
use backend::Backend;
use client::Client;
use outcome::{Outcome, reason};

/// The sub-protocol that can close single channels.
pub const PROTOCOL: &str = "v5.channel.k8s.io";
/// The protocols offered to backends, in order of preference.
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
/// The maximum size of a backend's final status.
const STATUS_BYTES_MAX: usize = 1 << 20;
/// The maximum number of queued pings; further ones are dropped.
const PINGS_MAX: usize = 8;

/// The caller's clock: a future that completes when a time is over.
pub type Sleep<'a> = dyn Fn(Duration) -> BoxFuture<'static, ()> + Send + Sync + 'a;

/// The streams of a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// The client sends input.
    pub stdin: bool,
    /// The client reads the output.
    pub stdout: bool,
    /// The client reads the error output; a terminal has none of its own.
    pub stderr: bool,
    /// The command has a terminal, whose size the client sends.
    pub tty: bool,
}

/// Whether a request asks for a WebSocket with [`PROTOCOL`].
pub fn is_requested(headers: &HeaderMap) -> bool {
    websocket::protocols(headers).any(|protocol| protocol == PROTOCOL)
}

/// The headers of the POST that opens the backend's side.
pub fn backend_headers() -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static(SPDY));
    for version in OFFERED {
        headers.append(PROTOCOL_VERSION, HeaderValue::from_static(version));
    }
    headers
}

/// One `exec` or `attach` session.
pub struct Session<'a> {
    /// The streams that the backend expects.
    pub options: Options,
    /// The backend's name in errors, such as `kubelet`.
    pub backend: &'static str,
    /// The timer of pings and of the stream creation timeout.
    pub sleep: &'a Sleep<'a>,
}

impl Session<'_> {
    /// Serves a client whose WebSocket handshake is complete, until the command ends or the client leaves.
    ///
    /// `request` sends a POST with [`backend_headers`]; its error is passed to the client.
    pub async fn run(
        &self,
        client: impl AsyncRead + AsyncWrite + Unpin,
        request: impl Future<Output = Result<Response<Incoming>, String>>,
    ) {
        let (mut to_client, from_client) = websocket::open(client).await.split();
        // An empty message signals that the connection is established.
        let first = match &self.options {
            wanted if wanted.stdout => STDOUT,
            wanted if wanted.stderr => STDERR,
            _ => ERROR,
        };
        if to_client.send(message(first, &[])).await.is_err() {
            return;
        }
        let outcome = match connect(request).await {
            Ok((backend, version)) => {
                let Some(outcome) = self.relay(&mut to_client, from_client, backend, &version).await else {
                    return;
                };
                outcome
            }
            Err(why) => Outcome::Failed(why),
        };
        // These fail only if the client has disconnected.
        drop((
            to_client.send(message(ERROR, outcome.to_status().as_bytes())).await,
            to_client.send(websocket::close_message()).await,
        ));
    }

    /// The channel of each stream; the first stream is 1, and the numbers of a client are odd.
    fn channels(&self) -> Vec<u8> {
        let Options { stdin, stdout, stderr, tty } = self.options;
        let wanted =
            [(ERROR, true), (STDIN, stdin), (STDOUT, stdout), (STDERR, stderr && !tty), (RESIZE, tty)];
        wanted.into_iter().filter(|(_, wanted)| *wanted).map(|(channel, _)| channel).collect()
    }

    /// Carries bytes both ways; none if the client leaves.
    async fn relay(
        &self,
        to_client: &mut (impl Sink<Message> + Unpin),
        from_client: impl Messages<Item = Result<Message, SocketError>> + Unpin,
        backend: impl AsyncRead + AsyncWrite,
        version: &str,
    ) -> Option<Outcome> {
        let channels = self.channels();
        let (from_backend, mut to_backend) = tokio::io::split(backend);
        let kinds = channels
            .iter()
            .map(|channel| ["stdin", "stdout", "stderr", "error", "resize"][usize::from(*channel)]);
        let streams = (1..).step_by(2).zip(kinds).map(|(stream, kind)| (stream, "streamtype", kind));
        if let Err(error) = to_backend.write_all(&spdy::open(streams)).await {
            return Some(Outcome::Failed(error.to_string()));
        }
        let (ready, is_ready) = oneshot::channel();
        let (pings, asked) = mpsc::channel(PINGS_MAX);
        let from = Backend::new(from_backend, &channels, version, pings, ready);
        let to = Client { sleep: self.sleep, channels: &channels, pings: asked };
        let downward = std::pin::pin!(from.listen(to_client, self.backend));
        let upward = std::pin::pin!(to.listen(from_client, to_backend, is_ready));
        match future::select(downward, upward).await {
            Either::Left((outcome, _)) => outcome,
            Either::Right((Ok(()), _)) => None,
            Either::Right((Err(why), _)) => Some(Outcome::Failed(why.to_owned())),
        }
    }
}

/// The upgraded connection to the backend, and the negotiated protocol.
async fn connect(
    request: impl Future<Output = Result<Response<Incoming>, String>>,
) -> Result<(TokioIo<Upgraded>, String), String> {
    let response = request.await?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        let body = Limited::new(response.into_body(), STATUS_BYTES_MAX).collect().await;
        let body = body.map(|body| body.to_bytes()).unwrap_or_default();
        return Err(format!("unable to upgrade connection: {}", reason(&body)));
    }
    let version = header_value(response.headers(), PROTOCOL_VERSION).trim().to_owned();
    let backend = hyper::upgrade::on(response).await.map_err(|error| error.to_string())?;
    Ok((TokioIo::new(backend), version))
}

fn message(channel: u8, bytes: &[u8]) -> Message {
    let mut message = BytesMut::with_capacity(bytes.len() + 1);
    message.put_u8(channel);
    message.put_slice(bytes);
    Message::Binary(message.freeze())
}
