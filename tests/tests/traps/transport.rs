//! gRPC over HTTP/2 below the services: heads, compression, deadlines, slow readers, and the end of a connection.

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelson_proto::v3lockpb::{LockRequest, lock_client::LockClient};
use keelson_tests::clock::{pause, until};
use keelson_tests::frames::{self, Call};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tonic::codec::CompressionEncoding::Gzip;

use super::*;

const PUT: &str = "/etcdserverpb.KV/Put";
const GRPC: &str = "application/grpc";

async fn connect(cluster: &Cluster) -> TcpStream {
    TcpStream::connect(cluster.member(0).client_address()).await.unwrap()
}

fn client(cluster: &Cluster) -> Client {
    Client::for_streams(&cluster.member(0).client_url())
}

fn put_of(bytes: usize) -> pb::PutRequest {
    pb::PutRequest { key: "a".into(), value: vec![b'x'; bytes].into(), ..Default::default() }
}

fn watch_of_a() -> pb::WatchRequest {
    let create = pb::WatchCreateRequest { key: "a".into(), ..Default::default() };
    pb::WatchRequest { request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)) }
}

/// Puts keys of 100 kB below `k/`.
async fn fill(cluster: &Cluster, count: usize) {
    let client = client(cluster);
    for number in 0..count {
        put(&client, &format!("k/{number}"), &"x".repeat(100_000)).await;
    }
}

/// Sends a message by a client that keeps no deadline itself.
async fn send(
    cluster: &Cluster,
    [method, path, kind, timeout]: [&str; 4],
    message: Vec<u8>,
) -> hyper::Result<http::Response<Incoming>> {
    let socket = TokioIo::new(connect(cluster).await);
    let (mut sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), socket).await?;
    tokio::spawn(connection);
    let request = http::Request::builder().method(method).uri(format!("http://localhost{path}"));
    let request = request.header("content-type", kind).header("grpc-timeout", timeout);
    sender.send_request(request.body(Full::new(Bytes::from(message))).unwrap()).await
}

#[tokio::test]
async fn any_text_is_an_authority() {
    on_each(1, &[], async |cluster| {
        // The first two are those of etcd's Go client 3.5.0.
        for authority in ["#initially=[127.0.0.1:2379]", "#initially=[a:1;b:2]", "[a"] {
            let call = Call::grpc(PUT, &put_of(1)).with(":authority", authority);
            frames::read_part(connect(cluster).await, &call, 1, 1).await;
        }
    })
    .await;
}

#[tokio::test]
async fn gzip_is_accepted_and_the_limit_holds_for_the_unpacked_bytes() {
    alone(async |client| {
        let mut kv = client.kv().send_compressed(Gzip).accept_compressed(Gzip);
        kv.put(put_of(1_000_000)).await.unwrap();
        assert_eq!(kv.range(key("a")).await.unwrap().into_inner().kvs[0].value.len(), 1_000_000);
        refused(kv.put(put_of(1_800_000)).await, Code::InvalidArgument, "etcdserver: request is too large");
        let why = "grpc: received message after decompression larger than max 2097152";
        refused(kv.put(put_of(20_000_000)).await, Code::ResourceExhausted, why);

        let mut leases = client.lease().send_compressed(Gzip).accept_compressed(Gzip);
        let id = leases.lease_grant(pb::LeaseGrantRequest { ttl: 600, id: 0 }).await.unwrap().into_inner().id;
        let renewals = leases.lease_keep_alive(tokio_stream::once(pb::LeaseKeepAliveRequest { id })).await;
        assert_eq!(renewals.unwrap().into_inner().message().await.unwrap().unwrap().ttl, 600);
        let mut watches = client.watch().send_compressed(Gzip).accept_compressed(Gzip);
        let mut events = watches.watch(tokio_stream::once(watch_of_a())).await.unwrap().into_inner();
        assert!(events.message().await.unwrap().unwrap().created);
    })
    .await;
}

#[tokio::test]
async fn a_request_that_is_no_call_is_not_executed() {
    on_each(1, &[], async |cluster| {
        for (head, status, code) in [
            (["GET", PUT, GRPC, "9M"], 405, "13"),
            (["POST", PUT, "application/grpc-web", "9M"], 415, "3"),
            (["POST", PUT, GRPC, "soon"], 400, "13"),
            (["POST", PUT, GRPC, "0S"], 200, "4"),
        ] {
            let response = send(cluster, head, frames::framed(&put_of(1))).await.unwrap();
            assert_eq!(response.status(), status, "{head:?}");
            assert_eq!(response.headers()["grpc-status"], code, "{head:?}");
        }
        assert_eq!(range(&client(cluster), all()).await.unwrap().count, 0);
    })
    .await;
}

#[tokio::test]
async fn a_deadline_ends_a_lock_and_a_watch() {
    on_each(1, &[], async |cluster| {
        let client = client(cluster);
        for id in [1, 2] {
            client.lease().lease_grant(pb::LeaseGrantRequest { ttl: 600, id }).await.unwrap();
        }
        let lock = |lease| LockRequest { name: "lock".into(), lease };
        LockClient::new(client.channel()).lock(lock(1)).await.unwrap();
        for (path, message) in [
            ("/v3lockpb.Lock/Lock", frames::framed(&lock(2))),
            ("/etcdserverpb.Watch/Watch", frames::framed(&watch_of_a())),
        ] {
            // By a status, or by a reset of the stream.
            let ended = async {
                send(cluster, ["POST", path, GRPC, "2S"], message).await?.into_body().collect().await
            };
            assert!(tokio::time::timeout(READY_WAIT, ended).await.is_ok(), "{path}");
        }
        let has_left_the_queue =
            || async { (range(&client, all()).await.unwrap().count == 1).then_some(()).ok_or("two keys") };
        until(READY_WAIT, has_left_the_queue).await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn a_reader_that_stalls_in_any_large_call_of_the_store_delays_no_other() {
    on_each(1, &[], async |cluster| {
        fill(cluster, 100).await;
        let calls = frames::large_store_calls("k");
        for stalled in &calls {
            let _stalled = frames::read_part(connect(cluster).await, stalled, 16, 1).await;
            // Calls take turns, so its socket fills while another client reads several times as much as that holds.
            frames::read_part(connect(cluster).await, &calls[0], 4, 40_000_000).await;
            for call in &calls {
                frames::read_part(connect(cluster).await, call, 1, 100_000).await;
            }
            put(&client(cluster), "a", "b").await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_response_under_way_is_delivered_at_a_stop() {
    let kind = Kind::Keelson;
    let cluster = Cluster::start(options(kind, 1)).await.unwrap();
    fill(&cluster, 20).await;
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(64 << 10).unwrap();
    let mut socket = socket.connect(cluster.member(0).client_address().parse().unwrap()).await.unwrap();
    frames::begin(&mut socket, 0, &Call::grpc("/etcdserverpb.KV/Range", &all()), 1).await.unwrap();
    while frames::read(&mut socket).await.unwrap().kind != frames::HEADERS {}
    let process = cluster.member(0).process().unwrap().to_string();
    assert!(std::process::Command::new("kill").arg(process).status().unwrap().success());
    // The window opens after the shutdown's PING, so the server is done long before the client.
    while frames::read(&mut socket).await.unwrap().kind != frames::PING {}
    socket.write_all(&frames::frame(frames::WINDOW_UPDATE, 0, 1, &[0x40, 0, 0, 0])).await.unwrap();
    // A slow link, with the window updates of any client.
    loop {
        let frame = frames::read(&mut socket).await.expect("the rest of the response");
        if frame.kind == frames::HEADERS && frame.flags & frames::LAST != 0 {
            break;
        }
        socket.write_all(&frames::frame(frames::WINDOW_UPDATE, 0, 0, &[0, 0, 0x40, 0])).await.unwrap();
        pause(Duration::from_millis(4)).await;
    }
}
