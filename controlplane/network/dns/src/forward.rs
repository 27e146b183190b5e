//! Questions to the node's own DNS servers.
//!
//! # Invariants
//! - Equal questions at one time are asked once, so a server that forwards back to this one makes no loop.
//! - Each question has a random ID and a socket of its own, and a response must repeat ID and question.
//! - A server is asked only after those before it have failed or are slow: they may know names that it denies.

use std::collections::HashMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use hickory_proto::op::{Edns, Header, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::serialize::binary::BinDecodable as _;
use keelson_client::Clock;
use parking_lot::Mutex;
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::OnceCell;

use crate::cache::{Cache, Key};
use crate::listen::{UDP_BYTES_MAX, read_frame, write_frame};
use crate::zone::Answer;

/// The time for a question: as long as the C library's two attempts.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The same if there is a stale answer, which a client must get before it gives up.
const TIMEOUT_WITH_STALE: Duration = Duration::from_secs(4);
/// The time for which a server is asked alone.
const HEAD_START: Duration = Duration::from_secs(3);
const RESEND_INTERVAL: Duration = Duration::from_millis(700);
/// Later packets have no EDNS, which some firewalls drop.
const SENDS_WITH_EDNS: u32 = 2;
/// The time for which a server stands in for silent ones before it.
const PREFERENCE_TIME: Duration = Duration::from_secs(30);

pub(crate) struct Forwarder {
    clock: Arc<dyn Clock>,
    upstreams: Mutex<Vec<SocketAddr>>,
    /// The server to begin with, until an uptime.
    preferred: Mutex<Option<(SocketAddr, Duration)>>,
    cache: Mutex<Cache>,
    pending: Mutex<HashMap<Key, Arc<OnceCell<Answer>>>>,
}

impl Forwarder {
    pub(crate) fn new(clock: Arc<dyn Clock>, upstreams: Vec<SocketAddr>) -> Forwarder {
        let (preferred, cache, pending) = Default::default();
        Forwarder { clock, upstreams: Mutex::new(upstreams), preferred, cache, pending }
    }

    /// Replaces the servers, and forgets the answers of the earlier ones.
    pub(crate) fn set_upstreams(&self, upstreams: Vec<SocketAddr>) {
        let mut held = self.upstreams.lock();
        if *held != upstreams {
            tracing::info!(?upstreams, "the node's DNS servers have changed");
            (*held, *self.preferred.lock(), *self.cache.lock()) = (upstreams, None, Cache::default());
        }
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
            let has_stale = self.cache.lock().has_stale(&key, self.clock.uptime());
            let found = tokio::select! {
                found = self.ask_all(&key) => found,
                () = self.clock.sleep(if has_stale { TIMEOUT_WITH_STALE } else { TIMEOUT }) => None,
            };
            let (answer, size) = found.unwrap_or((Answer::empty(ResponseCode::ServFail), 0));
            let answer = self.cache.lock().put(key.clone(), answer, size, self.clock.uptime());
            self.pending.lock().remove(&key);
            answer
        };
        cell.get_or_init(ask).await.clone()
    }

    /// The first answer that is no failure, and the size of its response.
    async fn ask_all(&self, key: &Key) -> Option<(Answer, usize)> {
        let mut servers = self.upstreams.lock().clone();
        let preferred = self.preferred.lock().filter(|(_, until)| self.clock.uptime() < *until);
        servers.sort_by_key(|server| preferred.is_none_or(|(first, _)| first != *server));
        let ask = |server| async move { (server, exchange(server, self.query(key), &*self.clock).await) };
        let (mut waiting, mut asked) = (servers.iter().copied(), FuturesUnordered::new());
        loop {
            asked.extend(waiting.next().map(ask));
            let (server, response) = tokio::select! {
                outcome = asked.next() => outcome?,
                () = self.clock.sleep(HEAD_START) => continue,
            };
            match response {
                Ok((Message { metadata, answers: records, authorities, additionals, .. }, size)) => {
                    let (code, is_authentic) = (metadata.response_code, metadata.authentic_data);
                    if matches!(code, ResponseCode::NoError | ResponseCode::NXDomain) {
                        if server != servers[0] && !asked.is_empty() {
                            *self.preferred.lock() = Some((server, self.clock.uptime() + PREFERENCE_TIME));
                        }
                        return Some((
                            Answer { code, records, authorities, additionals, is_authentic },
                            size,
                        ));
                    }
                }
                Err(error) => tracing::debug!(%server, name = %key.name, %error, "no DNS response"),
            }
        }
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
async fn exchange(server: SocketAddr, mut query: Message, clock: &dyn Clock) -> io::Result<(Message, usize)> {
    let socket = match server {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?,
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).await?,
    };
    socket.connect(server).await?;
    for sends in 1.. {
        socket.send(&query.to_vec().map_err(io::Error::other)?).await?;
        let received = tokio::select! {
            received = receive(&socket, &query) => Some(received?),
            () = clock.sleep(RESEND_INTERVAL) => None,
        };
        match received {
            Some(Received::Response(response)) => return Ok(*response),
            Some(Received::Truncated) => break,
            Some(Received::NotUnderstood) if query.edns.take().is_some() => {}
            // Each packet with EDNS may get this response, however late.
            Some(Received::NotUnderstood) if sends <= 2 * SENDS_WITH_EDNS + 1 => {}
            Some(Received::NotUnderstood) => {
                return Err(io::Error::other("it does not understand the question"));
            }
            None if sends >= SENDS_WITH_EDNS => query.edns = None,
            None => {}
        }
    }
    let mut stream = TcpStream::connect(server).await?;
    write_frame(&mut stream, &query.to_vec().map_err(io::Error::other)?).await?;
    response_to(&query, &read_frame(&mut stream).await?)
        .ok_or_else(|| io::Error::other("the response is to another question"))
}

enum Received {
    Response(Box<(Message, usize)>),
    Truncated,
    /// The response of a server without EDNS (RFC 6891, section 7).
    NotUnderstood,
}

async fn receive(socket: &UdpSocket, query: &Message) -> io::Result<Received> {
    // Larger than announced, since some servers ignore the limit.
    let mut buffer = vec![0; 4096];
    loop {
        let size = socket.recv(&mut buffer).await?;
        // A truncated response may end within a record, and a refusal after the header.
        let Ok(Header { metadata, .. }) = Header::from_bytes(&buffer[..size]) else { continue };
        if metadata.id != query.metadata.id {
            continue;
        }
        if metadata.truncation || size == buffer.len() {
            return Ok(Received::Truncated);
        }
        if matches!(metadata.response_code, ResponseCode::FormErr | ResponseCode::NotImp) {
            return Ok(Received::NotUnderstood);
        }
        if let Some(response) = response_to(query, &buffer[..size]) {
            return Ok(Received::Response(Box::new(response)));
        }
    }
}

fn response_to(query: &Message, bytes: &[u8]) -> Option<(Message, usize)> {
    let response = Message::from_vec(bytes).ok()?;
    let is_ours = response.metadata.id == query.metadata.id && response.queries == query.queries;
    (is_ours && response.metadata.message_type == MessageType::Response).then_some((response, bytes.len()))
}

#[cfg(test)]
#[path = "forward_test.rs"]
mod tests;
