//! The UDP and TCP sockets of the server.
//!
//! # Invariants
//! - A question that waits for an upstream server delays no other, on the same connection either.
//! - Connections and waiting questions are bounded, and so are the descriptors that pods can make the agent hold.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;

use crate::responder::{Outcome, Responder, Transport};

/// The largest UDP payload that no path fragments.
pub(crate) const UDP_BYTES_MAX: u16 = 1232;
/// UDP questions that wait for an upstream server; further ones are refused.
const PENDING_MAX: usize = 1000;
const CONNECTIONS_MAX: usize = 256;
/// Questions of one connection that are answered side by side.
const PIPELINE_MAX: usize = 8;
/// The time that a TCP client has for its next request, or to take a response.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// The pause after a failed socket call; without descriptors the next one would fail at once.
const RETRY: Duration = Duration::from_millis(100);

pub(crate) async fn udp(
    responder: &Arc<Responder>,
    socket: UdpSocket,
    is_allowed: &(dyn Fn(IpAddr) -> bool + Sync),
) {
    let (socket, slots) = (Arc::new(socket), Arc::new(Semaphore::new(PENDING_MAX)));
    let mut buffer = vec![0; 4096];
    loop {
        let Ok((size, client)) = socket.recv_from(&mut buffer).await else {
            responder.clock.sleep(RETRY).await;
            continue;
        };
        if !is_allowed(client.ip()) {
            continue;
        }
        let response = match responder.begin(&buffer[..size], Transport::Udp) {
            Outcome::Ignored => continue,
            Outcome::Response(response) => response,
            Outcome::Pending(pending) => match Arc::clone(&slots).try_acquire_owned() {
                Err(_) => responder.refuse(&pending),
                Ok(slot) => {
                    let (responder, socket) = (Arc::clone(responder), Arc::clone(&socket));
                    tokio::spawn(async move {
                        _ = socket.send_to(&responder.finish(*pending).await, client).await;
                        drop(slot);
                    });
                    continue;
                }
            },
        };
        // A client without a response asks again.
        _ = socket.send_to(&response, client).await;
    }
}

pub(crate) async fn tcp(
    responder: &Arc<Responder>,
    listener: TcpListener,
    is_allowed: &(dyn Fn(IpAddr) -> bool + Sync),
) {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
        let Ok((stream, client)) = listener.accept().await else {
            responder.clock.sleep(RETRY).await;
            continue;
        };
        if !is_allowed(client.ip()) {
            continue;
        }
        let responder = Arc::clone(responder);
        tokio::spawn(async move {
            connection(&responder, stream).await;
            drop(slot);
        });
    }
}

async fn connection(responder: &Arc<Responder>, stream: TcpStream) {
    _ = stream.set_nodelay(true);
    let (reader, mut writer) = stream.into_split();
    let requests = stream::unfold(reader, |mut reader| async move {
        let request = in_time(responder, read_frame(&mut reader)).await?;
        Some((request, reader))
    });
    let responses = requests.boxed().map(|request| async move {
        match responder.begin(&request, Transport::Tcp) {
            Outcome::Ignored => None,
            Outcome::Response(response) => Some(response),
            // In a task, which outlives the connection: other clients may wait for the same answer.
            Outcome::Pending(pending) => {
                let responder = Arc::clone(responder);
                tokio::spawn(async move { responder.finish(*pending).await }).await.ok()
            }
        }
    });
    let mut responses = responses.buffer_unordered(PIPELINE_MAX).boxed();
    while let Some(Some(response)) = responses.next().await {
        if in_time(responder, write_frame(&mut writer, &response)).await.is_none() {
            return;
        }
    }
}

async fn in_time<T>(responder: &Responder, work: impl Future<Output = io::Result<T>>) -> Option<T> {
    tokio::select! {
        done = work => done.ok(),
        () = responder.clock.sleep(IDLE_MAX) => None,
    }
}

/// Reads a message behind its length, as DNS over TCP has it.
pub(crate) async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

pub(crate) async fn write_frame(stream: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), message].concat()).await
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use hickory_proto::op::{Message, ResponseCode};
    use hickory_proto::rr::{Record, RecordType};

    use super::*;
    use crate::testing::{request, responder, shown};

    /// Both sockets on one free port of the loopback device.
    async fn sockets() -> (UdpSocket, TcpListener, SocketAddr) {
        loop {
            let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = tcp.local_addr().unwrap();
            if let Ok(udp) = UdpSocket::bind(address).await {
                return (udp, tcp, address);
            }
        }
    }

    /// A server for clients at 127.0.0.1.
    async fn start(upstreams: &[SocketAddr]) -> SocketAddr {
        let ((socket, listener, address), responder) = (sockets().await, Arc::new(responder(upstreams)));
        let is_allowed = |client: IpAddr| client == IpAddr::from([127, 0, 0, 1]);
        tokio::spawn(async move {
            tokio::join!(udp(&responder, socket, &is_allowed), tcp(&responder, listener, &is_allowed))
        });
        address
    }

    async fn send(server: SocketAddr, name: &str) -> UdpSocket {
        let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        client.send_to(&request(name, RecordType::A).to_vec().unwrap(), server).await.unwrap();
        client
    }

    async fn receive(socket: &UdpSocket) -> (Message, SocketAddr) {
        let mut buffer = [0; 2048];
        let (size, peer) = socket.recv_from(&mut buffer).await.unwrap();
        (Message::from_vec(&buffer[..size]).unwrap(), peer)
    }

    async fn answer_at(client: UdpSocket) -> String {
        let (response, _) = receive(&client).await;
        shown(response.metadata.response_code, &response.answers)
    }

    fn answered(query: &Message, address: [u8; 4]) -> Message {
        let mut response = query.clone().into_response();
        response.answers.push(Record::from_rdata(
            query.queries[0].name.clone(),
            60,
            IpAddr::from(address).into(),
        ));
        response
    }

    #[tokio::test]
    async fn an_outside_name_is_asked_once_for_all_clients_and_holds_up_no_other() {
        let (upstream, _, address) = sockets().await;
        let server = start(&[address]).await;
        let direct = send(server, "www.example.test.").await;
        let by_alias = send(server, "outside.shop.svc.cluster.local.").await;
        let (query, peer) = receive(&upstream).await;
        assert_eq!(answer_at(send(server, "web.shop.svc.cluster.local.").await).await, "NoError 10.96.0.20");

        let mut other_id = answered(&query, [192, 0, 2, 66]);
        other_id.metadata.id ^= 1;
        let mut other_name = answered(&request("other.test.", RecordType::A), [192, 0, 2, 66]);
        other_name.metadata.id = query.metadata.id;
        for response in [other_id, other_name, answered(&query, [192, 0, 2, 1])] {
            upstream.send_to(&response.to_vec().unwrap(), peer).await.unwrap();
        }
        assert_eq!(answer_at(direct).await, "NoError 192.0.2.1");
        assert_eq!(answer_at(by_alias).await, "NoError www.example.test., 192.0.2.1");
        assert_eq!(answer_at(send(server, "www.example.test.").await).await, "NoError 192.0.2.1");
        assert!(upstream.try_recv(&mut [0; 512]).is_err(), "a second question went upstream");
    }

    #[tokio::test]
    async fn a_failing_upstream_is_passed_over_and_a_truncated_response_fetched_by_tcp() {
        let ((failing, _, first), (working, listener, second)) = (sockets().await, sockets().await);
        let client = send(start(&[first, second]).await, "www.example.test.").await;

        let (query, peer) = receive(&failing).await;
        let mut response = query.into_response();
        response.metadata.response_code = ResponseCode::Refused;
        failing.send_to(&response.to_vec().unwrap(), peer).await.unwrap();

        let (query, peer) = receive(&working).await;
        working.send_to(&query.into_response().truncate().to_vec().unwrap(), peer).await.unwrap();
        let (mut stream, _) = listener.accept().await.unwrap();
        let query = Message::from_vec(&read_frame(&mut stream).await.unwrap()).unwrap();
        write_frame(&mut stream, &answered(&query, [192, 0, 2, 2]).to_vec().unwrap()).await.unwrap();
        assert_eq!(answer_at(client).await, "NoError 192.0.2.2");
    }

    #[tokio::test]
    async fn questions_of_one_connection_are_answered_side_by_side() {
        let (_silent, _, address) = sockets().await;
        let mut stream = TcpStream::connect(start(&[address]).await).await.unwrap();
        for name in ["www.example.test.", "large.shop.svc.cluster.local."] {
            write_frame(&mut stream, &request(name, RecordType::A).to_vec().unwrap()).await.unwrap();
        }
        let response = Message::from_vec(&read_frame(&mut stream).await.unwrap()).unwrap();
        assert_eq!(response.answers.len(), 100);
    }

    #[tokio::test]
    async fn a_stranger_gets_no_response() {
        let (server, name) = (start(&[]).await, "web.shop.svc.cluster.local.");
        let question = request(name, RecordType::A).to_vec().unwrap();
        let stranger = std::net::UdpSocket::bind("127.0.0.2:0").unwrap();
        stranger.set_nonblocking(true).and(stranger.send_to(&question, server)).unwrap();
        // Questions are answered in order.
        assert_eq!(answer_at(send(server, name).await).await, "NoError 10.96.0.20");
        assert!(stranger.recv(&mut [0; 512]).is_err());

        let stranger = tokio::net::TcpSocket::new_v4().unwrap();
        stranger.bind(([127, 0, 0, 2], 0).into()).unwrap();
        let mut stream = stranger.connect(server).await.unwrap();
        assert!(write_frame(&mut stream, &question).await.and(read_frame(&mut stream).await).is_err());
    }

    #[tokio::test]
    async fn without_an_upstream_outside_names_fail_at_once() {
        assert_eq!(answer_at(send(start(&[]).await, "www.example.test.").await).await, "ServFail");
    }
}
