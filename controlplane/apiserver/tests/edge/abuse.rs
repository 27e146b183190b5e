//! Abusive clients: each spends more than the server does, and other clients are unaffected.
//!
//! Source: the list of attacks in CVE-2019-9512 and its kin, CVE-2019-11253 (deep documents).

use std::sync::Arc;
use std::time::Duration;

use crate::clock::settle;
use crate::edge::loopback::Loopback;
use http::Request;
use keelson_apiserver::edge::Limits;
use keelson_apiserver::store::memory::Memory;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

async fn loopback(limits: Limits) -> Loopback {
    Loopback::new(Arc::new(Memory::default()), limits).await
}

#[tokio::test]
async fn an_incomplete_request_is_cut_off() {
    let loopback =
        loopback(Limits { first_request_time: Duration::from_millis(200), ..Limits::default() }).await;
    for beginning in ["", "GET /version HTTP/1.1\r\nHost: x\r\nA: ", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"] {
        let mut stream = loopback.stream().await;
        stream.write_all(beginning.as_bytes()).await.unwrap();
        let is_closed = loopback.clock.pass_until(crate::edge::raw::is_closed(&mut stream)).await;
        assert!(is_closed, "{beginning:?}");
    }
    assert_eq!(loopback.get("/version").await.0, 200);
}

#[tokio::test]
async fn a_body_that_trickles_in_has_the_time_of_a_request() {
    let loopback = loopback(Limits { request_time: Duration::from_millis(300), ..Limits::default() }).await;
    let mut stream = loopback.stream().await;
    let head = "POST /api/v1/namespaces HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n{";
    let answer = loopback.clock.pass_until(crate::edge::raw::exchange(&mut stream, head)).await;
    assert!(answer.starts_with("HTTP/1.1 504 Gateway Timeout\r\n"), "{answer}");
    assert!(crate::edge::raw::is_closed(&mut stream).await);
}

#[tokio::test]
async fn a_head_has_a_limit() {
    let loopback = loopback(Limits { head_bytes_max: 16 << 10, ..Limits::default() }).await;
    let head = format!("GET /version HTTP/1.1\r\nHost: x\r\nA: {}\r\n\r\n", "a".repeat(21 << 10));
    let answer = crate::edge::raw::exchange(&mut loopback.stream().await, &head).await;
    assert!(answer.starts_with("HTTP/1.1 431 "), "{answer}");
    let mut sender = loopback.http2().await;
    let request =
        Request::get(format!("http://{}/version", loopback.address)).header("A", "a".repeat(20 << 10));
    let answer = sender.send_request(request.body(crate::edge::loopback::nothing()).unwrap()).await;
    assert!(answer.as_ref().map_or(true, |answer| answer.status() == 431), "{answer:?}");
}

#[tokio::test]
async fn a_client_that_takes_no_answer_is_cut_off() {
    let loopback = loopback(Limits::default()).await.with_config_map("large", &"a".repeat(1 << 20)).await;
    let mut stream = loopback.stream().await;
    // Far more than the sockets hold.
    let request = "GET /api/v1/namespaces/n/configmaps/large HTTP/1.1\r\nHost: x\r\n\r\n";
    stream.write_all(request.repeat(20).as_bytes()).await.unwrap();
    // The first bytes of an answer: the server has accepted the connection by then.
    stream.readable().await.unwrap();
    settle().await;
    assert!(loopback.port.stats().active() > 0, "its time is not over");
    let are_over = async {
        while loopback.port.stats().active() > 0 {
            tokio::task::yield_now().await;
        }
    };
    loopback.clock.pass_until(are_over).await;
    let mut answers = Vec::new();
    // The end may be a reset: requests are left unread.
    let _ = stream.read_to_end(&mut answers).await;
    assert!(answers.len() < 20 * (1 << 20), "all answers were kept for it");
}

#[tokio::test]
async fn a_document_as_deep_as_it_may_be_long_is_refused() {
    let loopback = loopback(Limits::default()).await.with_config_map("a", "").await;
    let path = "/api/v1/namespaces/n/configmaps";
    for (media_type, body) in [
        ("application/json", format!("{{\"data\":{}", "[".repeat(3_000_000))),
        ("application/yaml", "[".repeat(3_000_000)),
        ("application/yaml", "- ".repeat(1_500_000)),
    ] {
        let request = Request::post(path).header("Content-Type", media_type).body(body).unwrap();
        let (status, _, body) = loopback.ask(request).await;
        assert_eq!(status, 400, "{}", body[..body.len().min(300)].escape_ascii());
    }
    assert_eq!(loopback.get("/version").await.0, 200);
}
