//! The outgoing HTTP client: a misbehaving server fails only its own request.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use keelson_apiserver::outgoing::{Login, Outgoing, Peer};

use super::world::{Others, Way};

/// Asks somebody who answers by path.
async fn ask(somebody: &Somebody, peer: &Peer, path: &str) -> Result<Response<Bytes>, String> {
    let request = Request::get(format!("https://127.0.0.1:9443{path}")).body(Bytes::new()).unwrap();
    let answer = somebody.outgoing.send(&*somebody.others.clock, peer, request, Duration::from_secs(1)).await;
    answer.map_err(|error| error.to_string())
}

struct Somebody {
    others: Arc<Others>,
    outgoing: Outgoing,
}

fn somebody() -> (Somebody, Peer) {
    let others = Others::new(|request| {
        let answer = Response::builder();
        Some(match request.uri().path() {
            "/hangs" => return None,
            "/elsewhere" => answer.status(302).header("Location", "https://127.0.0.1:9443/here"),
            "/endless" => return Some(answer.body(vec![b'a'; 9 << 20].into()).unwrap()),
            _ => answer,
        })
        .map(|answer| {
            let said = request.headers().get("Authorization").map_or(&b""[..], |value| value.as_bytes());
            answer.body(Bytes::copy_from_slice(said)).unwrap()
        })
    });
    let peer = Peer { ca_bundle: others.authority.clone().into(), ..Peer::default() };
    let outgoing = Outgoing::new(Arc::new(Way(Arc::clone(&others))));
    (Somebody { others, outgoing }, peer)
}

#[tokio::test]
async fn a_misbehaving_server_fails_only_its_request() {
    let (somebody, peer) = somebody();
    let late = ask(&somebody, &peer, "/hangs").await.unwrap_err();
    assert_eq!(late, r#"Get "https://127.0.0.1:9443/hangs": context deadline exceeded"#);
    assert_eq!(ask(&somebody, &peer, "/endless").await.unwrap_err(), "the response is too large");
    // A redirection is an answer: who is asked does not choose whom this server talks to.
    let elsewhere = ask(&somebody, &peer, "/elsewhere").await.unwrap();
    assert_eq!(elsewhere.status(), StatusCode::FOUND);
    let before = *somebody.others.connections.lock();
    for _ in 0..10 {
        assert_eq!(ask(&somebody, &peer, "/").await.unwrap().status(), StatusCode::OK);
    }
    assert!(*somebody.others.connections.lock() <= before + 1, "connections are used again");
}

#[tokio::test]
async fn the_server_certificate_is_verified() {
    let (somebody, peer) = somebody();
    let of_machine = ask(&somebody, &Peer::default(), "/").await.unwrap_err();
    let stranger = "tls: failed to verify certificate: x509: certificate signed by unknown authority";
    assert_eq!(of_machine, format!(r#"Get "https://127.0.0.1:9443/": {stranger}"#));
    let other = Others::new(|_| None).authority.clone();
    let of_other = ask(&somebody, &Peer { ca_bundle: other.into(), ..Peer::default() }, "/").await;
    assert!(of_other.unwrap_err().ends_with(stranger));
    let named = Peer { server_name: "elsewhere.example".to_owned(), ..peer.clone() };
    let why = ask(&somebody, &named, "/").await.unwrap_err();
    assert!(why.contains("x509: certificate is valid for"), "{why}");
    assert!(why.ends_with("not elsewhere.example"), "{why}");
    let login = Login { authorization: Some("Bearer x".to_owned()), ..Login::default() };
    let known = ask(&somebody, &Peer { login: Arc::new(login), ..peer.clone() }, "/").await.unwrap();
    assert_eq!(&known.body()[..], b"Bearer x");
    let nobody = Peer { address: Some(("192.0.2.1".to_owned(), 1)), ..peer };
    let why = ask(&somebody, &nobody, "/").await.unwrap_err();
    assert!(why.ends_with("dial tcp 192.0.2.1:1: connect: connection refused"), "{why}");
}
