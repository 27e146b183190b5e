//! The flags of a graceful shutdown.

use http::Request;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::server::{Answer, CONFIG_MAPS, Store, soon, until};

#[tokio::test]
async fn during_the_delay_only_readiness_fails() {
    let store = Store::start();
    let server = store.serve("--shutdown-delay-duration=1h");
    let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
    let is_registered = async || server.admin.get(leases).await.text.contains("apiserver-");
    until("the registration", async || is_registered().await).await;
    server.running.ask_to_stop();
    until("readiness to fail", async || server.admin.get("/readyz").await.status == 500).await;
    until("the deregistration", async || !is_registered().await).await;
    assert_eq!(server.admin.get("/livez?exclude=etcd").await.text, "ok");
    let watch = server.admin.get("/api/v1/namespaces?watch=true&timeoutSeconds=1").await;
    assert!(watch.text.contains("kube-system"), "{}", watch.text);
    assert_eq!(server.admin.get(CONFIG_MAPS).await.status, 200);
}

#[tokio::test]
async fn new_requests_get_retry_after_until_the_last_one_is_answered() {
    let store = Store::start();
    let server = store.serve("--shutdown-send-retry-after --shutdown-watch-termination-grace-period=1h");
    let watch = server.admin.send(Request::get(format!("{CONFIG_MAPS}?watch=true")), "").await;
    let body = r#"{"metadata":{"name":"a"}}"#;
    let mut slow = server.admin.connect(false).await.unwrap();
    let head = format!(
        "POST {CONFIG_MAPS} HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    slow.write_all(head.as_bytes()).await.unwrap();
    let mut go_on = [0; 25];
    soon("the request to be admitted", slow.read_exact(&mut go_on)).await.unwrap();

    server.running.ask_to_stop();
    assert_eq!(Answer::of(watch).await.status, 200);
    let refused = server.admin.get(CONFIG_MAPS).await;
    assert_eq!(
        (refused.status, refused.text.as_str()),
        (429, "The apiserver is shutting down, please try again later.\n")
    );
    assert_eq!(refused.headers["retry-after"], "5");
    assert_eq!(server.admin.get("/livez?exclude=etcd").await.text, "ok");

    slow.write_all(body.as_bytes()).await.unwrap();
    let mut line = [0; 12];
    soon("the response", slow.read_exact(&mut line)).await.unwrap();
    assert_eq!(&line, b"HTTP/1.1 201");
    assert_eq!(server.running.end().0, Some(15));
}
