//! A node that was removed.

use http_body_util::BodyExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::kube_apiserver::server::get;

const WATCH: &str = "/api/v1/services?watch=1";

/// Opens a watch over HTTP/1.1, HTTP/2 and a WebSocket; the result completes when all have ended.
async fn watches(caller: &Caller) -> impl Future<Output = ()> + use<> {
    let first = caller.client.send(Request::get(WATCH), "").await;
    let second = caller.client.http2().await.send_request(get(WATCH)).await.unwrap();
    assert!(first.status() == 200 && second.status() == 200);
    let mut socket = caller.client.connect(false).await.unwrap();
    let upgrade = format!(
        "GET {WATCH} HTTP/1.1\r\nhost: a\r\norigin: https://a\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
         sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
    );
    socket.write_all(upgrade.as_bytes()).await.unwrap();
    let mut line = [0; 12];
    socket.read_exact(&mut line).await.unwrap();
    assert_eq!(&line, b"HTTP/1.1 101");
    async move {
        drop(first.into_body().collect().await);
        drop(second.into_body().collect().await);
        drop(socket.read_to_end(&mut Vec::new()).await);
    }
}

#[tokio::test]
async fn a_removed_node_loses_its_certificates_and_watches_on_every_server() {
    let mut cluster = Cluster::new();
    cluster.machines.begin("m2", &["join", "--token-file=m1/server-token"]);
    cluster.machines.wait_until_ready("m2");
    let bearer = cluster.bearer("--uses=1");
    let own = key();
    let first = cluster.join(&bearer, "w2", &own).await.unwrap();
    first.create(NODES, named("w2")).await;
    let mut renewed = cluster.join(&first, "w2", &key()).await.unwrap();
    renewed.client.port = cluster.machines.ports["m2"][0];
    let unrecorded = cluster.signed(&node_subject("w2", &[]));
    let removed = [first, renewed, unrecorded];
    let open = futures::future::join_all(removed.iter().map(watches)).await;
    let mut bystander = cluster.worker("w1").await.client.http2().await;
    assert_eq!(bystander.send_request(get("/api/v1/nodes/w1")).await.unwrap().status(), 200);

    cluster.run("leave w2");
    for caller in &removed {
        assert_eq!(caller.send("POST", NODES, named("w2")).await.status, 401);
        assert_refused(cluster.join(caller, "w2", &key()).await, "revoked");
    }
    assert_refused(cluster.join(&bearer, "w2", &own).await, "used up");
    soon("the end of the watches", futures::future::join_all(open)).await;
    assert_eq!(bystander.send_request(get("/api/v1/nodes/w1")).await.unwrap().status(), 200);

    // Its successor renews, also where no more machines may join.
    let mut heir = cluster.worker("w2").await;
    cluster.run("leave m2");
    cluster.machines.begin("m1", &["server", "--disable-join"]);
    cluster.machines.wait_until_ready("m1");
    for _ in 0..2 {
        heir = cluster.join(&heir, "w2", &key()).await.unwrap();
        until("the new key", async || heir.user().await.is_some()).await;
    }
    for mut caller in removed {
        caller.client.port = heir.client.port;
        assert_eq!(caller.user().await, None);
    }
}

#[tokio::test]
async fn a_machine_without_a_node_is_removed_and_so_is_one_that_asks_for_it() {
    let cluster = Cluster::new();
    let unregistered = cluster.join(&cluster.bearer("--uses=1"), "w1", &key()).await.unwrap();
    cluster.run("leave w1");
    assert_eq!(unregistered.user().await, None);

    let unknown = cluster.signed(&node_subject("w2", &[]));
    cluster.machines.refuses("leave w2 --data-dir=m1", "no server and no node");
    cluster.machines.refuses("leave ../w2 --force --data-dir=m1", "cannot be the name of a node");
    cluster.run("leave w2 --force");
    assert_eq!(unknown.user().await, None);

    let leaving = cluster.worker("w3").await;
    leaving
        .send(
            "PATCH",
            "/api/v1/nodes/w3",
            json!({ "metadata": { "labels": { "keelson.dev/leaving": "true" } } }),
        )
        .await;
    until("the deletion of the Node", async || cluster.admin.get("/api/v1/nodes/w3").await == 404).await;
    assert_eq!(leaving.user().await, None);
}
