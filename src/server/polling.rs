//! Keeps a thread of the client port awake for the next write of a lone client.
//!
//! # Invariants
//! - The thread serves its connections meanwhile, and gives way to other threads.
//! - Only a reply that leaves the member without proposals is followed by a poll.

use std::time::Duration;

use keelson_edge::clock;
use keelson_poll::Backoff;
use keelson_raftstore::lane::LaneEnd;

/// The longest poll: a client on the same machine or switch is back by then.
const LIMIT: Duration = Duration::from_micros(250);

/// [`LaneEnd::run`], with a poll after each lone reply as long as that pays.
pub(super) async fn hand_out_replies(mut replies: LaneEnd) {
    let mut backoff = Backoff::default();
    while let Some(was_alone) = replies.hand_out_next().await {
        if was_alone && backoff.is_due() {
            backoff.record(poll(|| replies.is_awaited(), LIMIT).await);
        }
    }
}

/// Whether the wait is over within `limit`.
async fn poll(is_over: impl Fn() -> bool, limit: Duration) -> bool {
    let began = clock::now();
    loop {
        // The runtime runs its other tasks, and looks at the sockets without sleeping.
        tokio::task::yield_now().await;
        if clock::now().duration_since(began) > limit {
            return false;
        }
        if is_over() {
            return true;
        }
        std::thread::yield_now();
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::UnixStream;

    use super::*;

    #[tokio::test]
    async fn a_poll_serves_sockets_and_ends_at_its_limit() {
        let (mut client, mut served) = UnixStream::pair().unwrap();
        let connection = tokio::spawn(async move { served.read_u8().await.unwrap() });
        assert!(!poll(|| connection.is_finished(), LIMIT).await);
        client.write_u8(7).await.unwrap();
        assert!(poll(|| connection.is_finished(), Duration::from_secs(120)).await);
    }
}
