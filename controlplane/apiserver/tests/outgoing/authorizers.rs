//! Authorizers other than RBAC, and authentication by a connection's client certificate.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use keelson_apiserver::access::authenticate::{ProxyHeaders, Settings};
use keelson_apiserver::access::authorize::{Authorizer, Mode, Policies, Webhook, WebhookSettings};
use keelson_apiserver::access::{FrontProxy, Identity, UntrustedCertificate};
use keelson_apiserver::outgoing::Peer;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Options, Server};
use keelson_apiserver::store::memory::Memory;
use keelson_schema::Schema;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::world::{self, Others, Way};

fn server(others: &Arc<Others>) -> Server {
    let address = "192.0.2.1:6443".to_owned();
    let options =
        Options { served_versions: ServedVersions::default(), address, version: Bytes::from_static(b"{}") };
    Server::new(Schema::current(), Arc::new(Memory::default()), others.clock.clone(), options)
        .with_network(Arc::new(Way(Arc::clone(others))))
}

fn judge(others: &Others, must_answer: bool) -> Authorizer {
    let webhook = Webhook::new(WebhookSettings {
        url: "https://127.0.0.1:9443/judge".to_owned(),
        peer: Peer { ca_bundle: others.authority.clone().into(), ..Peer::default() },
        is_v1: true,
        timeout: Duration::from_secs(3),
        authorized_ttl: Duration::from_secs(300),
        unauthorized_ttl: Duration::from_secs(30),
        fails_closed: must_answer,
    });
    Authorizer { name: "elsewhere".to_owned(), mode: Mode::Webhook(Arc::new(webhook)) }
}

/// Status and text of an answer to somebody who reads a path.
async fn read(server: &Server, user: &str, path: &str) -> (StatusCode, String) {
    let request = Request::get(path).extension(Identity::new(user, [])).body(Bytes::new()).unwrap();
    let answer = server.handle(&request).await;
    let status = answer.status();
    (status, String::from_utf8(answer.into_body().collected().await.to_vec()).unwrap())
}

#[tokio::test]
async fn the_authorization_webhook_is_called_as_upstream_and_cached() {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let others = Others::new({
        let asked = Arc::clone(&asked);
        move |request| {
            let mut review: Value = serde_json::from_slice(request.body()).unwrap();
            asked.lock().push(review.clone());
            review["status"] = match review["spec"]["user"].as_str().unwrap() {
                "jane" => json!({ "allowed": true }),
                "joe" => json!({ "allowed": false, "denied": true, "reason": "not joe" }),
                "both" => json!({ "allowed": true, "denied": true }),
                "fails" => return Some(Response::builder().status(403).body("go & away".into()).unwrap()),
                _ => json!({ "allowed": false, "reason": "who is that" }),
            };
            Some(world::json(&review))
        }
    });
    let server = server(&others).with_authorization(vec![judge(&others, false), Mode::Rbac.into()]);
    let path = "/api/v1/namespaces/a/pods?labelSelector=x%3Dy&fieldSelector=spec.nodeName%3Dn";
    for _ in 0..3 {
        assert_eq!(read(&server, "jane", path).await.0, 200);
    }
    let question = json!({
        "kind": "SubjectAccessReview", "apiVersion": "authorization.k8s.io/v1", "metadata": {},
        "spec": {
            "resourceAttributes": {
                "namespace": "a", "verb": "list", "version": "v1", "resource": "pods",
                "fieldSelector": { "requirements": [{ "key": "spec.nodeName", "operator": "In", "values": ["n"] }] },
                "labelSelector": { "requirements": [{ "key": "x", "operator": "In", "values": ["y"] }] },
            },
            "user": "jane", "groups": ["system:authenticated"],
        },
        "status": { "allowed": false },
    });
    assert_eq!(*asked.lock(), [question]);
    others.clock.advance(Duration::from_secs(301));
    read(&server, "jane", path).await;
    assert_eq!(asked.lock().len(), 2);

    let (status, text) = read(&server, "joe", "/version").await;
    assert_eq!(status, 403);
    assert!(text.contains(r#"User \"joe\" cannot get path \"/version\": not joe"#), "{text}");
    let (_, text) = read(&server, "eve", "/version").await;
    assert!(text.contains(r#"cannot get path \"/version\": elsewhere: who is that"#), "{text}");
    // Who cannot judge keeps nobody from judging; if nobody allows it, that is the server's failure.
    let (status, text) = read(&server, "fails", "/version").await;
    assert_eq!(
        (status.as_u16(), text.as_str()),
        (500, "Internal Server Error: \"/version\": go &amp; away\n")
    );
    let (status, text) = read(&server, "both", "/version").await;
    assert_eq!(status, 500);
    assert!(text.contains("returned both allow and deny response"), "{text}");
}

#[tokio::test]
async fn a_file_gives_rights_line_by_line() {
    let others = Others::new(|_| None);
    let line = r#"{"apiVersion":"abac.authorization.kubernetes.io/v1beta1","kind":"Policy","spec":
        {"user":"jane","namespace":"a","resource":"pods","readonly":true}}"#;
    let policies = Policies::new("f", &line.replace('\n', "")).unwrap();
    let server = server(&others).with_authorization(vec![Mode::Abac(Arc::new(policies)).into()]);
    assert_eq!(read(&server, "jane", "/api/v1/namespaces/a/pods").await.0, 200);
    let (status, text) = read(&server, "jane", "/api/v1/namespaces/b/pods").await;
    assert_eq!(status, 403);
    assert!(text.contains("abac: No policy matched."), "{text}");
}

#[tokio::test]
async fn only_a_trusted_front_proxy_sets_the_user() {
    let others = Others::new(|_| None);
    let names = |name: &str| vec![name.to_owned()];
    let proxy_headers = ProxyHeaders {
        allowed_names: names("front"),
        users: names("x-remote-user"),
        groups: names("x-remote-group"),
        ..ProxyHeaders::default()
    };
    let settings = Settings { anonymous: true, proxy_headers, ..Settings::default() };
    let server = server(&others).with_authentication(settings);
    let shown = async |proxy: &str, user: Option<&str>| {
        let mut request = Request::get("/api/v1/pods")
            .extension(UntrustedCertificate)
            .extension(FrontProxy(proxy.to_owned()));
        if let Some(user) = user {
            request = request.header("X-Remote-User", user).header("X-Remote-Group", "system:masters");
        }
        server.handle(&request.body(Bytes::new()).unwrap()).await.status().as_u16()
    };
    assert_eq!(shown("front", Some("jane")).await, 200);
    assert_eq!(shown("front", None).await, 401);
    assert_eq!(shown("other", Some("jane")).await, 401);
    // Who shows nothing may ask, and is told what they may not.
    let nobody = Request::get("/api/v1/pods").header("X-Remote-User", "jane").body(Bytes::new()).unwrap();
    assert_eq!(server.handle(&nobody).await.status(), 403);
}
