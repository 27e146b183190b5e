//! The timers around `keelson-http2`.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::http2_abuse::{frame, request};
use super::*;

const DATA: u8 = 0;
const PING: u8 = 6;

async fn connect(keepalive: Keepalive) -> (TestServer, TcpStream) {
    let server = TestServer::start_lean(ServerOptions { keepalive, ..quick() });
    let mut socket = TcpStream::connect(server.address()).await.unwrap();
    socket.write_all(&[sniff::PREFACE.to_vec(), frame(4, 0, 0, &[])].concat()).await.unwrap();
    (server, socket)
}

/// The flags and payload of the next frame of this type; `None` at the end of the connection.
async fn next(socket: &mut TcpStream, kind: u8) -> Option<(u8, Vec<u8>)> {
    loop {
        let mut head = [0; 9];
        soon("a frame", socket.read_exact(&mut head)).await.ok()?;
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        socket.read_exact(&mut payload).await.unwrap();
        if head[3] == kind {
            return Some((head[4], payload));
        }
    }
}

#[tokio::test]
async fn a_held_acknowledgement_leaves_without_a_response_to_go_with() {
    let (_server, mut socket) = connect(Keepalive::OFF).await;
    for stream in [1, 3] {
        socket.write_all(&request(stream)).await.unwrap();
        assert_eq!(next(&mut socket, DATA).await.unwrap().1, b"nobody");
        socket.write_all(&frame(PING, 0, 0, &[7; 8])).await.unwrap();
        assert_eq!(next(&mut socket, PING).await, Some((1, vec![7; 8])));
    }
}

#[tokio::test]
async fn the_last_of_many_held_acknowledgements_leaves_too() {
    let (_server, mut socket) = connect(Keepalive::OFF).await;
    // One timer for all of them, and one for each.
    for (stream, pause_ms) in (1..).step_by(8).zip([0, 20]) {
        for number in 0..4 {
            crate::clock::sleep(Duration::from_millis(pause_ms)).await;
            socket.write_all(&request(stream + 2 * u32::from(number))).await.unwrap();
            assert_eq!(next(&mut socket, DATA).await.unwrap().1, b"nobody");
            socket.write_all(&frame(PING, 0, 0, &[number; 8])).await.unwrap();
        }
        while next(&mut socket, PING).await.unwrap() != (1, vec![3; 8]) {}
    }
}

#[tokio::test]
async fn a_silent_peer_is_pinged_and_dropped_only_if_it_does_not_answer() {
    let short = Duration::from_millis(20);
    let (_server, mut socket) =
        connect(Keepalive { interval: short, timeout: PATIENCE, ..Keepalive::OFF }).await;
    for _ in 0..3 {
        let (_, payload) = next(&mut socket, PING).await.unwrap();
        socket.write_all(&frame(PING, 1, 0, &payload)).await.unwrap();
    }
    let (_server, mut socket) =
        connect(Keepalive { interval: short, timeout: short, ..Keepalive::OFF }).await;
    assert!(next(&mut socket, PING).await.is_some());
    assert_eq!(next(&mut socket, PING).await, None);
}
