//! The client-to-backend direction of the stream translator.
//!
//! # Invariants
//! - Nothing is sent on a stream before the backend has accepted it, or it would be lost.
//!
//! Source: client-go `tools/remotecommand` (`v2.go`, `v3.go`); k8s.io/streaming `pkg/httpstream/wsstream/conn.go`.

use futures::future::{self, Either};
use futures::{Stream as Messages, StreamExt};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio_tungstenite::tungstenite::{Error as SocketError, protocol::Message};

use super::{CLOSE, PING_INTERVAL, RESIZE, STDIN, STREAM_CREATION_TIMEOUT, Sleep};
use crate::spdy;

pub(super) struct Client<'a> {
    pub(super) sleep: &'a Sleep<'a>,
    /// The channel of each SPDY stream.
    pub(super) channels: &'a [u8],
    /// The backend's pings, to be echoed.
    pub(super) pings: mpsc::Receiver<u32>,
}

impl Client<'_> {
    /// Forwards the client's messages until it disconnects.
    ///
    /// # Errors
    /// The backend does not accept the streams in time.
    pub(super) async fn listen(
        mut self,
        mut from_client: impl Messages<Item = Result<Message, SocketError>> + Unpin,
        mut to_backend: impl AsyncWrite + Unpin,
        is_ready: oneshot::Receiver<()>,
    ) -> Result<(), &'static str> {
        // Bytes for a stream that is not accepted yet would be lost.
        match future::select(is_ready, (self.sleep)(STREAM_CREATION_TIMEOUT)).await {
            Either::Left((Ok(()), _)) => {}
            // The other direction reports the error.
            Either::Left((Err(_), _)) => future::pending().await,
            Either::Right(_) => return Err("Timeout occurred"),
        }
        let mut open = self.channels.to_vec();
        let mut number = 1;
        let mut due = (self.sleep)(PING_INTERVAL);
        loop {
            let frame = tokio::select! {
                received = from_client.next() => match received {
                    Some(Ok(Message::Binary(bytes))) => self.frame(&bytes, &mut open),
                    Some(Ok(Message::Text(text))) => self.frame(text.as_ref(), &mut open),
                    Some(Ok(Message::Ping(_) | Message::Pong(_))) => None,
                    _ => return Ok(()),
                },
                Some(asked) = self.pings.recv() => Some(spdy::ping(asked)),
                () = &mut due => {
                    due = (self.sleep)(PING_INTERVAL);
                    number += 2;
                    Some(spdy::ping(number))
                }
            };
            if let Some(frame) = frame
                && to_backend.write_all(&frame).await.is_err()
            {
                future::pending::<()>().await;
            }
        }
    }

    /// The SPDY frame for a message. `open` lists the channels that are not closed.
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
