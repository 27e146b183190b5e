//! From a kubelet to a client.
//!
//! Owns [`Kubelet`], what a kubelet sends.
//!
//! # Invariants
//! - It ends when everything that the command says has come, and how it ended.
//! - A connection that is lost before is no success.
//!
//! Source: client-go `tools/remotecommand` (`v2.go`).

use bytes::{BufMut, BytesMut};
use futures::{Sink, SinkExt};
use tokio::io::AsyncRead;
use tokio::sync::{mpsc, oneshot};
use tokio_tungstenite::tungstenite::protocol::Message;

use super::outcome::{Outcome, outcome};
use super::{ERROR, STATUS_BYTES_MAX, STDERR, STDOUT, message};
use crate::Refusal;
use crate::streams::spdy::{Frame, Frames};

pub(super) struct Kubelet<'a, R> {
    frames: Frames<R>,
    /// What each of its streams is for.
    channels: &'a [u8],
    version: &'a str,
    /// Its questions whether this side is there.
    pings: mpsc::Sender<u32>,
    /// To be told when it has taken all streams, and how many it has.
    ready: Option<oneshot::Sender<()>>,
    taken: usize,
    /// What it says in the end.
    status: BytesMut,
}

impl<'a, R: AsyncRead + Unpin> Kubelet<'a, R> {
    pub(super) fn new(
        from: R,
        channels: &'a [u8],
        version: &'a str,
        pings: mpsc::Sender<u32>,
        ready: oneshot::Sender<()>,
    ) -> Kubelet<'a, R> {
        let (frames, ready, status) = (Frames::new(from), Some(ready), BytesMut::new());
        Kubelet { frames, channels, version, pings, ready, taken: 0, status }
    }

    /// Gives a client what a command says, and in the end how it went; none if the client is gone.
    pub(super) async fn listen(mut self, to_client: &mut (impl Sink<Message> + Unpin)) -> Option<Outcome> {
        let mut open = self.channels.to_vec();
        open.retain(|channel| matches!(*channel, STDOUT..=ERROR));
        while !open.is_empty() {
            let Some(frame) = self.frames.next().await else {
                let why = "the connection to the kubelet was lost before the command ended";
                return Some(Err(Box::new(Refusal::internal(why))));
            };
            let ended = self.hear(frame, to_client).await.ok()?;
            open.retain(|channel| Some(*channel) != ended);
        }
        Some(outcome(&self.status, self.version))
    }

    /// Does what a frame is for; gives the channel that ends with it.
    async fn hear<S>(&mut self, frame: Frame, to_client: &mut S) -> Result<Option<u8>, S::Error>
    where
        S: Sink<Message> + Unpin,
    {
        let channels = self.channels;
        let channel = |stream: u32| channels.get(stream as usize / 2).copied().filter(|_| stream % 2 == 1);
        match frame {
            Frame::Reply(_) => {
                self.taken += 1;
                if let Some(ready) = self.ready.take_if(|_| self.taken == channels.len()) {
                    // The error is that the client is gone.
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
