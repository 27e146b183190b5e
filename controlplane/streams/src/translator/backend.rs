//! The backend-to-client direction of the stream translator.
//!
//! # Invariants
//! - It ends once the command's whole output and its exit status have arrived.
//! - Losing the connection before that is an error.
//!
//! Source: client-go `tools/remotecommand` (`v2.go`).

use bytes::{BufMut, BytesMut};
use futures::{Sink, SinkExt};
use tokio::io::AsyncRead;
use tokio::sync::{mpsc, oneshot};
use tokio_tungstenite::tungstenite::protocol::Message;

use super::outcome::Outcome;
use super::{ERROR, STATUS_BYTES_MAX, STDERR, STDOUT, message};
use crate::spdy::{Frame, Frames};

pub(super) struct Backend<'a, R> {
    frames: Frames<R>,
    /// The channel of each SPDY stream.
    channels: &'a [u8],
    version: &'a str,
    /// The backend's pings, for the other direction to echo.
    pings: mpsc::Sender<u32>,
    /// Signalled once the backend has accepted all streams.
    ready: Option<oneshot::Sender<()>>,
    accepted: usize,
    /// The content of the error stream.
    status: BytesMut,
}

impl<'a, R: AsyncRead + Unpin> Backend<'a, R> {
    pub(super) fn new(
        from: R,
        channels: &'a [u8],
        version: &'a str,
        pings: mpsc::Sender<u32>,
        ready: oneshot::Sender<()>,
    ) -> Backend<'a, R> {
        let (frames, ready, status) = (Frames::new(from), Some(ready), BytesMut::new());
        Backend { frames, channels, version, pings, ready, accepted: 0, status }
    }

    /// Forwards the command's output and returns its outcome; none if the client has disconnected.
    pub(super) async fn listen(
        mut self,
        to_client: &mut (impl Sink<Message> + Unpin),
        name: &str,
    ) -> Option<Outcome> {
        let mut open = self.channels.to_vec();
        open.retain(|channel| matches!(*channel, STDOUT..=ERROR));
        while !open.is_empty() {
            let Some(frame) = self.frames.next().await else {
                let why = format!("the connection to the {name} was lost before the command ended");
                return Some(Outcome::Failed(why));
            };
            let ended = self.handle_frame(frame, to_client).await.ok()?;
            open.retain(|channel| Some(*channel) != ended);
        }
        Some(Outcome::of(&self.status, self.version))
    }

    /// Handles a frame, and returns the channel that it closes.
    async fn handle_frame<S>(&mut self, frame: Frame, to_client: &mut S) -> Result<Option<u8>, S::Error>
    where
        S: Sink<Message> + Unpin,
    {
        let channels = self.channels;
        let channel = |stream: u32| channels.get(stream as usize / 2).copied().filter(|_| stream % 2 == 1);
        match frame {
            Frame::Reply(_) => {
                self.accepted += 1;
                if let Some(ready) = self.ready.take_if(|_| self.accepted == channels.len()) {
                    // Fails only if the client has disconnected.
                    ready.send(()).ok();
                }
            }
            Frame::Data { stream, bytes, last } => {
                let channel = channel(stream);
                match channel {
                    Some(ERROR) if self.status.len() + bytes.len() <= STATUS_BYTES_MAX => {
                        self.status.put(bytes)
                    }
                    Some(output @ (STDOUT | STDERR)) if !bytes.is_empty() => {
                        to_client.send(message(output, &bytes)).await?;
                    }
                    _ => {}
                }
                return Ok(channel.filter(|_| last));
            }
            Frame::Reset(stream) => return Ok(channel(stream)),
            Frame::Ping(number) if number % 2 == 0 => drop(self.pings.try_send(number)),
            Frame::Ping(_) | Frame::GoAway => {}
        }
        Ok(None)
    }
}
