//! Another implementation as the client.

use std::future::poll_fn;
use std::io;

use futures::future::join_all;
use h2::client::{Builder, SendRequest};
use h2::{Reason, RecvStream};
use http::{HeaderMap, HeaderName, StatusCode};
use keelson_http2::{Connection, Session};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::*;

struct Pair {
    client: SendRequest<Bytes>,
    server: JoinHandle<io::Result<()>>,
    shut_down: oneshot::Sender<()>,
}

async fn pair(settings: Settings, client: &Builder, pipe_bytes: usize) -> Pair {
    let (ours, theirs) = tokio::io::duplex(pipe_bytes);
    let mut connection = Connection::new(ours, Session::new(tower::service_fn(echo), settings));
    let (shut_down, asked) = oneshot::channel();
    let mut asked = Some(asked);
    let server = tokio::spawn(poll_fn(move |context| {
        if let Some(receiver) = &mut asked
            && let std::task::Poll::Ready(sent) = std::pin::Pin::new(receiver).poll(context)
        {
            asked = None;
            if sent.is_ok() {
                connection.session().shut_down();
            }
        }
        connection.poll(context)
    }));
    let (client, connection) = client.handshake(theirs).await.unwrap();
    tokio::spawn(connection);
    Pair { client, server, shut_down }
}

async fn plain_pair() -> Pair {
    pair(SETTINGS, &Builder::new(), 1 << 20).await
}

fn post(path: &str) -> Request<()> {
    Request::post(format!("http://host:1{path}")).body(()).unwrap()
}

async fn read(mut body: RecvStream) -> Result<(Vec<u8>, Option<HeaderMap>), h2::Error> {
    let mut all = Vec::new();
    while let Some(data) = body.data().await.transpose()? {
        body.flow_control().release_capacity(data.len())?;
        all.extend(data);
    }
    Ok((all, body.trailers().await?))
}

async fn call(client: &SendRequest<Bytes>, path: &str, body: Vec<u8>) -> Result<Vec<u8>, h2::Error> {
    let (response, mut send) = client.clone().ready().await?.send_request(post(path), false)?;
    send.send_data(body.into(), true)?;
    Ok(read(response.await?.into_body()).await?.0)
}

fn fields(random: &mut StdRng) -> HeaderMap {
    let mut fields = HeaderMap::new();
    for _ in 0..random.random_range(0..6) {
        let (name, value) = match random.random_range(0..6) {
            0 => ("content-type".to_owned(), b"application/grpc".to_vec()),
            1 => ("grpc-status".to_owned(), b"0".to_vec()),
            2 => (
                ["accept", "etag", "via", "www-authenticate"][random.random_range(0..4)].to_owned(),
                b"x".to_vec(),
            ),
            _ => {
                let length = [0, 1, 126, 127, 128, 300, 9000][random.random_range(0..7)];
                let bytes =
                    (0..length).map(|_| random.random_range(b'!'..=u8::MAX)).filter(|byte| *byte != 0x7f);
                let value = bytes.collect();
                (format!("x-{}", random.random_range(0..9)), value)
            }
        };
        fields.append(HeaderName::try_from(name).unwrap(), HeaderValue::try_from(value).unwrap());
    }
    fields
}

#[tokio::test]
async fn concurrent_requests_come_back_unchanged_under_any_windows_and_tables() {
    for seed in 0..24 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut client = Builder::new();
        client.initial_window_size([3000, 65_535, 1 << 20][random.random_range(0..3)]);
        client.initial_connection_window_size([65_535, 1 << 22][random.random_range(0..2)]);
        client.header_table_size([0, 100, 4096, 1 << 16][random.random_range(0..4)]);
        let pair = pair(SETTINGS, &client, [97, 5000, 1 << 20][random.random_range(0..3)]).await;
        let calls = (0..12).map(|number| {
            let (head, trailers) =
                (fields(&mut random), Some(fields(&mut random)).filter(|it| !it.is_empty()));
            let length = [0, 1, 300, 16_384, 150_000][random.random_range(0..5)];
            let body: Vec<u8> = (0..length).map(|at| (at % 251 + number) as u8).collect();
            let client = pair.client.clone();
            async move {
                let mut request = post(&format!("/{number}?seed={seed}"));
                *request.headers_mut() = head.clone();
                let (response, mut send) =
                    client.ready().await.unwrap().send_request(request, false).unwrap();
                send.send_data(body.clone().into(), trailers.is_none()).unwrap();
                if let Some(trailers) = &trailers {
                    send.send_trailers(trailers.clone()).unwrap();
                }
                let (mut response, echoed) = response.await.unwrap().into_parts();
                let asked = response.headers.remove("asked").unwrap();
                assert_eq!(asked, format!("POST http://host:1/{number}?seed={seed}"));
                let is_grpc = head.contains_key("content-type");
                assert_eq!(response.headers.remove("date").is_some(), !is_grpc);
                assert_eq!(response.headers, head, "seed {seed}");
                assert!(read(echoed).await.unwrap() == (body, trailers), "seed {seed}, call {number}");
            }
        });
        join_all(calls.collect::<Vec<_>>()).await;
    }
}

#[tokio::test]
async fn a_panic_and_a_head_too_large_end_only_their_streams() {
    let Pair { mut client, .. } = plain_pair().await;
    assert_eq!(call(&client, "/panic", vec![]).await.unwrap_err().reason(), Some(Reason::INTERNAL_ERROR));
    let mut request = post("/");
    request.headers_mut().insert("large", "a".repeat(70_000).try_into().unwrap());
    let response = client.send_request(request, true).unwrap().0.await.unwrap();
    assert_eq!(response.status(), StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE);
    assert_eq!(call(&client, "/", vec![7]).await.unwrap(), [7]);
}

#[tokio::test]
async fn bodies_that_nobody_reads_stop_no_others_and_their_window_returns() {
    let Pair { mut client, .. } = plain_pair().await;
    // Each round fills three quarters of the connection's window.
    for _ in 0..4 {
        let mut unread = Vec::new();
        for _ in 0..3 {
            let (response, mut send) = client.send_request(post("/never"), false).unwrap();
            send.send_data(vec![0; 65_535].into(), false).unwrap();
            unread.push((response, send));
        }
        assert_eq!(call(&client, "/", vec![1; 300_000]).await.unwrap().len(), 300_000);
        unread.iter_mut().for_each(|(_, send)| send.send_reset(Reason::CANCEL));
    }
}

#[tokio::test]
async fn a_shutdown_lets_open_streams_end() {
    let Pair { mut client, server, shut_down } = plain_pair().await;
    let (response, mut send) = client.send_request(post("/"), false).unwrap();
    let body = response.await.unwrap().into_body();
    shut_down.send(()).unwrap();
    while call(&client, "/", vec![]).await.is_ok() {}
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert!(!server.is_finished());
    send.send_data("last".into(), true).unwrap();
    assert_eq!(read(body).await.unwrap().0, b"last");
    server.await.unwrap().unwrap();
}
