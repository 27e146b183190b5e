//! Questions to the node's own DNS servers.
//!
//! # Invariants
//! - Equal questions at one time are asked once, so a server that forwards back to this one makes no loop.
//! - Each question has a random ID and a socket of its own, and a response must repeat ID and question.

use std::collections::HashMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use keelson_client::Clock;
use parking_lot::Mutex;
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::OnceCell;

use crate::cache::{Cache, Key};
use crate::listen::{UDP_BYTES_MAX, read_frame, write_frame};
use crate::zone::Answer;

/// The time that one server has for one question.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Forwarder {
    clock: Arc<dyn Clock>,
    upstreams: Vec<SocketAddr>,
    /// The index of the server that answered last, so that a dead one delays only the first question.
    preferred: AtomicUsize,
    cache: Mutex<Cache>,
    pending: Mutex<HashMap<Key, Arc<OnceCell<Answer>>>>,
}

impl Forwarder {
    pub(crate) fn new(clock: Arc<dyn Clock>, upstreams: Vec<SocketAddr>) -> Forwarder {
        let (preferred, cache, pending) = Default::default();
        Forwarder { clock, upstreams, preferred, cache, pending }
    }

    pub(crate) fn cached(&self, key: &Key) -> Option<Answer> {
        self.cache.lock().get(key, self.clock.uptime())
    }

    pub(crate) async fn resolve(&self, key: Key) -> Answer {
        if let Some(answer) = self.cached(&key) {
            return answer;
        }
        let cell = Arc::clone(self.pending.lock().entry(key.clone()).or_default());
        let ask = async || {
            let (answer, size) = self.ask_all(&key).await;
            let answer = self.cache.lock().put(key.clone(), answer, size, self.clock.uptime());
            self.pending.lock().remove(&key);
            answer
        };
        cell.get_or_init(ask).await.clone()
    }

    /// The first answer that is no failure, and the size of its response.
    async fn ask_all(&self, key: &Key) -> (Answer, usize) {
        let first = self.preferred.load(Ordering::Relaxed);
        for at in (first..self.upstreams.len()).chain(0..first) {
            let (server, query) = (self.upstreams[at], self.query(key));
            let response = tokio::select! {
                response = exchange(server, &query) => response,
                () = self.clock.sleep(TIMEOUT) => Err(io::ErrorKind::TimedOut.into()),
            };
            match response {
                Ok((Message { metadata, answers: records, authorities, additionals, .. }, size)) => {
                    let (code, is_authentic) = (metadata.response_code, metadata.authentic_data);
                    if matches!(code, ResponseCode::NoError | ResponseCode::NXDomain) {
                        self.preferred.store(at, Ordering::Relaxed);
                        return (Answer { code, records, authorities, additionals, is_authentic }, size);
                    }
                }
                Err(error) => tracing::debug!(%server, name = %key.name, %error, "no DNS response"),
            }
        }
        (Answer::empty(ResponseCode::ServFail), 0)
    }

    fn query(&self, key: &Key) -> Message {
        let mut id = [0; 2];
        self.clock.random(&mut id);
        let mut query = Message::new(u16::from_be_bytes(id), MessageType::Query, OpCode::Query);
        query.metadata.recursion_desired = true;
        query.metadata.authentic_data = true;
        query.metadata.checking_disabled = key.checking_disabled;
        query.queries.push(Query::query(key.name.clone(), key.kind));
        let edns = query.edns.insert(Edns::new());
        edns.set_max_payload(UDP_BYTES_MAX).set_dnssec_ok(key.dnssec_ok);
        query
    }
}

/// A server's response and its size: by UDP, and by TCP if that one is truncated.
async fn exchange(server: SocketAddr, query: &Message) -> io::Result<(Message, usize)> {
    let request = query.to_vec().map_err(io::Error::other)?;
    let response_in = |bytes: &[u8]| {
        let response = Message::from_vec(bytes).ok()?;
        let is_ours = response.metadata.id == query.metadata.id && response.queries == query.queries;
        (is_ours && response.metadata.message_type == MessageType::Response)
            .then_some((response, bytes.len()))
    };
    let socket = match server {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?,
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).await?,
    };
    socket.connect(server).await?;
    socket.send(&request).await?;
    // Larger than announced, since some servers ignore the limit.
    let mut buffer = vec![0; 4096];
    loop {
        let size = socket.recv(&mut buffer).await?;
        // A truncated response may end within a record, so its flag is read from the header.
        if size > 2 && buffer[..2] == request[..2] && (buffer[2] & 2 != 0 || size == buffer.len()) {
            break;
        }
        if let Some(response) = response_in(&buffer[..size]) {
            return Ok(response);
        }
    }
    let mut stream = TcpStream::connect(server).await?;
    write_frame(&mut stream, &request).await?;
    response_in(&read_frame(&mut stream).await?)
        .ok_or_else(|| io::Error::other("the response is to another question"))
}
