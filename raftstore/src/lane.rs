//! Replies travel to a waiting runtime in one piece, however many requests they answer.
//!
//! Why: waking a task of another thread's runtime costs a system call each; a group of N replies through a lane costs one, and
//! the N tasks are then woken from inside their own runtime.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use keelson_mvcc::types::Reply;
use tokio::sync::{mpsc, oneshot};

use crate::consensus::ProposeError;

pub(crate) type ReplySender = oneshot::Sender<Result<Reply, ProposeError>>;
pub(crate) type Delivery = Vec<(ReplySender, Result<Reply, ProposeError>)>;

/// The way of replies into one runtime. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Lane(Arc<Entrance>);

#[derive(Debug)]
struct Entrance {
    /// Replies, and whether they are for the only proposal of the member.
    sender: mpsc::UnboundedSender<(Delivery, bool)>,
    proposed: Arc<AtomicU64>,
}

/// The end of a lane; [`LaneEnd::run`] must be running for replies to arrive.
#[derive(Debug)]
pub struct LaneEnd {
    receiver: mpsc::UnboundedReceiver<(Delivery, bool)>,
    proposed: Arc<AtomicU64>,
    handed_out: u64,
}

impl Lane {
    /// A lane and its end. Unbounded, because what can be in it is bounded by the proposals under way.
    pub fn new() -> (Lane, LaneEnd) {
        let (sender, receiver) = mpsc::unbounded_channel();
        let proposed = Arc::<AtomicU64>::default();
        let end = LaneEnd { receiver, proposed: proposed.clone(), handed_out: 0 };
        (Lane(Arc::new(Entrance { sender, proposed })), end)
    }

    /// Which lane this is.
    pub(crate) fn key(&self) -> usize {
        Arc::as_ptr(&self.0) as usize
    }

    /// The lane for a proposal whose reply will come through it.
    pub(crate) fn enter(&self) -> Lane {
        self.0.proposed.fetch_add(1, Ordering::Relaxed);
        self.clone()
    }

    /// If the end is gone, the requests that waited behind it are gone too.
    pub(crate) fn deliver(&self, delivery: Delivery, is_alone: bool) {
        if let Err(mpsc::error::SendError((delivery, _))) = self.0.sender.send((delivery, is_alone)) {
            hand_out(delivery);
        }
    }
}

impl LaneEnd {
    #[cfg(test)]
    pub(crate) fn try_next(&mut self) -> Option<Delivery> {
        self.receiver.try_recv().ok().map(|(delivery, _)| delivery)
    }

    /// Hands replies to their tasks until every [`Lane`] is dropped. Spawn it on the runtime that serves the requests.
    pub async fn run(mut self) {
        while self.hand_out_next().await.is_some() {}
    }

    /// One step of [`LaneEnd::run`]; tells whether it has answered the only proposal of the member.
    pub async fn hand_out_next(&mut self) -> Option<bool> {
        let (delivery, is_alone) = self.receiver.recv().await?;
        self.handed_out += delivery.len() as u64;
        hand_out(delivery);
        Some(is_alone)
    }

    /// Whether a proposal waits for a reply through this lane.
    pub fn is_awaited(&self) -> bool {
        self.proposed.load(Ordering::Relaxed) > self.handed_out
    }
}

pub(crate) fn hand_out(delivery: Delivery) {
    for (sender, reply) in delivery {
        // A request that gave up has dropped its end; nobody is left to tell.
        let _ = sender.send(reply);
    }
}
