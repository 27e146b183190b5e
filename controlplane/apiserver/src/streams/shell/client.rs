//! From a client to a kubelet.
//!
//! Owns [`Client`], what a client sends.
//!
//! # Invariants
//! - Nothing is sent on a stream that the kubelet has not taken, where it would be lost.
//!
//! Source: client-go `tools/remotecommand` (`v2.go`, `v3.go`); k8s.io/streaming `pkg/httpstream/wsstream/conn.go`.

use futures::future::{self, Either};
use futures::{Stream as Messages, StreamExt};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio_tungstenite::tungstenite::{Error as SocketError, protocol::Message};

use super::{CLOSE, PING_EVERY, RESIZE, STDIN, STREAMS_TIME};
use crate::server::Ambient;
use crate::streams::spdy;

pub(super) struct Client<'a> {
    pub(super) ambient: &'a dyn Ambient,
    /// What each stream of the kubelet is for.
    pub(super) channels: &'a [u8],
    /// Its questions whether this side is there.
    pub(super) asked: mpsc::Receiver<u32>,
}

impl Client<'_> {
    /// Gives a kubelet what a client says, until it leaves.
    ///
    /// # Errors
    /// The kubelet does not take its streams.
    pub(super) async fn listen(
        mut self,
        mut from_client: impl Messages<Item = Result<Message, SocketError>> + Unpin,
        mut to_kubelet: impl AsyncWrite + Unpin,
        is_ready: oneshot::Receiver<()>,
    ) -> Result<(), &'static str> {
        // Bytes for a stream that is not taken yet would be lost.
        match future::select(is_ready, self.ambient.sleep(STREAMS_TIME)).await {
            Either::Left((Ok(()), _)) => {}
            // The other direction says what happened.
            Either::Left((Err(_), _)) => future::pending().await,
            Either::Right(_) => return Err("Timeout occurred"),
        }
        let mut open = self.channels.to_vec();
        let mut number = 1;
        let mut due = self.ambient.sleep(PING_EVERY);
        loop {
            let frame = tokio::select! {
                received = from_client.next() => match received {
                    Some(Ok(Message::Binary(bytes))) => self.frame(&bytes, &mut open),
                    Some(Ok(Message::Text(text))) => self.frame(text.as_ref(), &mut open),
                    Some(Ok(Message::Ping(_) | Message::Pong(_))) => None,
                    _ => return Ok(()),
                },
                Some(asked) = self.asked.recv() => Some(spdy::ping(asked)),
                () = &mut due => {
                    due = self.ambient.sleep(PING_EVERY);
                    number += 2;
                    Some(spdy::ping(number))
                }
            };
            if let Some(frame) = frame
                && to_kubelet.write_all(&frame).await.is_err()
            {
                future::pending::<()>().await;
            }
        }
    }

    /// What a message means to the kubelet. `open` are the channels that have not ended.
    fn frame(&self, message: &[u8], open: &mut Vec<u8>) -> Option<Vec<u8>> {
        let (channel, bytes, last) = match *message {
            [CLOSE, channel] => (channel, &[][..], true),
            [channel, ref bytes @ ..] => (channel, bytes, false),
            [] => return None,
        };
        if !matches!(channel, STDIN | RESIZE) || !open.contains(&channel) {
            return None;
        }
        if last {
            open.retain(|known| *known != channel);
        }
        let at = self.channels.iter().position(|known| *known == channel)?;
        Some(spdy::data(2 * at as u32 + 1, bytes, last))
    }
}
