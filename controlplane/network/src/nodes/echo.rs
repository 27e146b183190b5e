//! The echo between nodes: a datagram asks, and the answer names the revision of EndpointSlices that the node's rules have reached.
//!
//! It serves the probes of paths, the confirmation of addresses and the wait before a pod's SIGTERM.
//! Going through the API would cost a write per node and pod.
//!
//! | bytes | content |
//! |---|---|
//! | 0 to 7 | `keelson?` in a question, `keelson!` in an answer |
//! | 8 to 15 | in an answer the revision, big-endian; 0 without the built-in service proxy |
//!
//! # Invariants
//! - Only the addresses of peers are heard. An answer is no longer than its question and gets no answer.
//! - A peer is answered only once the routes to it are written.
//! - A forged answer can shorten a wait, let a probe pass or confirm an address, and no more.
//! - A node without peers has no socket.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future;
use keelson_client::Clock;
use parking_lot::Mutex;
use socket2::{Domain, Socket, Type};
use tokio::net::UdpSocket;
use tokio::sync::{broadcast, watch};

use super::Topology;

pub(crate) const PORT: u16 = 8473;
const QUESTION: &[u8; 8] = b"keelson?";
const ANSWER: &[u8; 8] = b"keelson!";
/// A reader that loses answers asks again.
const ANSWERS_QUEUED_MAX: usize = 1024;
const BIND_RETRY: Duration = Duration::from_secs(60);
/// The pause after a failed read, which may fail again at once.
const READ_RETRY: Duration = Duration::from_millis(100);

pub(crate) struct Echo {
    pub(crate) topology: watch::Sender<Arc<Topology>>,
    /// The revision of EndpointSlices that the kernel's rules have reached; none without the built-in service proxy.
    pub(crate) applied: watch::Sender<Option<u64>>,
    /// By their address.
    sockets: Mutex<BTreeMap<IpAddr, Arc<UdpSocket>>>,
    answers: broadcast::Sender<(IpAddr, u64)>,
}

/// The answers from now on.
pub(crate) struct Answers(broadcast::Receiver<(IpAddr, u64)>);

impl Answers {
    /// The sender and its revision. Cancel safe.
    pub(crate) async fn next(&mut self) -> (IpAddr, u64) {
        loop {
            match self.0.recv().await {
                Ok(answer) => return answer,
                Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => return future::pending().await,
            }
        }
    }
}

impl Echo {
    pub(crate) fn new() -> Echo {
        Echo {
            topology: watch::Sender::default(),
            applied: watch::Sender::default(),
            sockets: Mutex::default(),
            answers: broadcast::Sender::new(ANSWERS_QUEUED_MAX),
        }
    }

    pub(crate) fn answers(&self) -> Answers {
        Answers(self.answers.subscribe())
    }

    /// Sends a question from one of the topology's own addresses. It may be lost; false if there is no socket.
    pub(crate) async fn ask(&self, from: IpAddr, to: IpAddr) -> bool {
        let Some(socket) = self.sockets.lock().get(&from).cloned() else { return false };
        drop(socket.send_to(&[*QUESTION, [0; 8]].concat(), (to, PORT)).await);
        true
    }

    /// Listens at the topology's own addresses; never returns.
    pub(crate) async fn serve(&self, clock: &dyn Clock) {
        let mut topologies = self.topology.subscribe();
        loop {
            let topology = Arc::clone(&topologies.borrow_and_update());
            let own = topology.own.filter(|_| !topology.contacts.is_empty());
            let own =
                own.into_iter().flat_map(|(_, pods)| topology.own_addresses.iter().copied().chain(pods));
            let (sockets, is_complete) = self.listen(own.collect());
            let in_pod_ranges =
                topology.contacts.iter().filter_map(|peer| peer.pods).map(|(address, _)| address);
            let peers: BTreeSet<IpAddr> =
                topology.peer_addresses.iter().copied().chain(in_pod_ranges).collect();
            let received = future::join_all(sockets.iter().map(|socket| self.receive(socket, &peers, clock)));
            tokio::select! {
                _ = topologies.changed() => {}
                _ = received, if !sockets.is_empty() => {}
                () = clock.sleep(BIND_RETRY), if !is_complete => {}
            }
        }
    }

    /// Keeps sockets at these addresses only; false if one cannot be bound.
    fn listen(&self, addresses: Vec<IpAddr>) -> (Vec<Arc<UdpSocket>>, bool) {
        let mut sockets = self.sockets.lock();
        let mut old = std::mem::take(&mut *sockets);
        for &address in &addresses {
            match old.remove(&address).map_or_else(|| bind((address, PORT).into()).map(Arc::new), Ok) {
                Ok(socket) => drop(sockets.insert(address, socket)),
                Err(error) => {
                    tracing::warn!(%address, %error, "cannot listen for other nodes; check that UDP port {PORT} is free");
                }
            }
        }
        (sockets.values().cloned().collect(), sockets.len() == addresses.len())
    }

    async fn receive(&self, socket: &UdpSocket, peers: &BTreeSet<IpAddr>, clock: &dyn Clock) {
        // A longer datagram is cut, and recognised by its length.
        let mut buffer = [0; 17];
        loop {
            let Ok((length, sender)) = socket.recv_from(&mut buffer).await else {
                clock.sleep(READ_RETRY).await;
                continue;
            };
            let (&[kind, revision], []) = buffer[..length].as_chunks::<8>() else { continue };
            if !peers.contains(&sender.ip()) {
                continue;
            }
            if kind == *QUESTION {
                let applied = self.applied.borrow().unwrap_or(0);
                drop(socket.send_to(&[*ANSWER, applied.to_be_bytes()].concat(), sender).await);
            } else if kind == *ANSWER {
                // It fails while nobody waits.
                _ = self.answers.send((sender.ip(), u64::from_be_bytes(revision)));
            }
        }
    }
}

/// The machine need not have the address yet.
fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM.nonblocking(), None)?;
    if address.is_ipv4() { socket.set_freebind_v4(true) } else { socket.set_freebind_v6(true) }?;
    socket.bind(&address.into())?;
    UdpSocket::from_std(socket.into())
}
