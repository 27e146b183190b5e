//! Callers of the node's port, and the reviews that they cause.

use std::sync::Arc;
use std::time::Duration;

use keelson_edge::listener::{ConnectionInfo, RemoteAddress};
use keelson_edge::tls::PeerIdentity;
use serde_json::json;

use crate::request::Request;
use crate::testkit::{START, World, read};

#[tokio::test]
async fn a_caller_without_a_valid_token_is_unauthorized_on_every_path() {
    let world = World::new();
    for line in
        ["GET /healthz", "GET /pods", "GET /metrics", "POST /run/default/web/app?cmd=id", "GET /nothing"]
    {
        for token in ["", "forged"] {
            assert_eq!(world.ask(token, line).await, (401, "Unauthorized".to_owned()), "{line}");
        }
    }
    assert_eq!(world.state().reviews, [json!({ "token": "forged" })]);
}

#[tokio::test]
async fn each_path_asks_for_its_subresources() {
    let world = World::new();
    for (line, verb, subresources) in [
        ("GET /pods", "get", "pods proxy"),
        ("GET /runningpods/", "get", "pods proxy"),
        ("GET /healthz/ping", "get", "healthz proxy"),
        ("GET /configz", "get", "configz proxy"),
        ("POST /stats/summary", "create", "stats"),
        ("GET /metrics/resource", "get", "metrics"),
        ("GET /logs/", "get", "log"),
        ("POST /checkpoint/a/b/c", "create", "checkpoint"),
        ("GET /containerLogs/default/web/app", "get", "proxy"),
        ("GET /metricsx", "get", "proxy"),
        ("DELETE /pods", "delete", "pods proxy"),
    ] {
        let why =
            format!("Forbidden (user=eve, verb={verb}, resource=nodes, subresource(s)=[{subresources}])\n");
        assert_eq!(world.ask("token-eve", line).await, (403, why), "{line}");
    }
    let attributes = json!({ "verb": "get", "version": "v1", "resource": "nodes", "subresource": "pods", "name": "node-1" });
    let first = json!({ "user": "eve", "uid": "", "groups": ["team"], "extra": {}, "resourceAttributes": attributes });
    assert_eq!(world.state().reviews[1], first);
}

#[tokio::test]
async fn the_right_to_get_runs_no_command() {
    let world = World::new();
    world.state().grants = vec!["monitor get proxy", "monitor get metrics"];
    assert_eq!(world.ask("token-monitor", "GET /pods").await.0, 200);
    for root in ["exec", "attach", "run", "portForward", "%65xec"] {
        let (code, why) = world.ask("token-monitor", &format!("GET /{root}/default/web/app?output=1")).await;
        assert!(code == 403 && why.contains("verb=create"), "{root}: {code} {why}");
    }
    for path in ["//exec", "/metrics/../exec", "/metrics%2F..%2Fexec"] {
        assert_eq!(
            world.ask("token-monitor", &format!("GET {path}/default/web/app?output=1")).await.0,
            404,
            "{path}"
        );
    }
}

#[tokio::test]
async fn answers_are_cached_until_they_expire_and_errors_never() {
    let world = World::new();
    let code_after = async |seconds| {
        *world.clock.ahead.lock() += Duration::from_secs(seconds);
        world.ask("token-eve", "GET /metrics").await.0
    };
    assert_eq!(code_after(0).await, 403);
    world.state().grants = vec!["eve get metrics"];
    assert_eq!(code_after(0).await, 403);
    world.state().is_api_down = true;
    assert_eq!(code_after(30).await, 500);
    world.state().is_api_down = false;
    assert_eq!(code_after(0).await, 200);
    world.state().grants.clear();
    assert_eq!(code_after(120).await, 200);
    assert_eq!(code_after(180).await, 403);
    world.state().is_api_down = true;
    assert_eq!(code_after(120).await, 401);
}

#[tokio::test]
async fn a_certificate_names_its_user_until_it_expires() {
    let world = World::new();
    let identity = PeerIdentity {
        common_name: "admin".to_owned(),
        organizations: vec!["ops".to_owned()],
        not_after_unix_s: START + 10,
        ..PeerIdentity::default()
    };
    let connection = Arc::new(ConnectionInfo {
        listener: "test".into(),
        remote: RemoteAddress::Unix,
        secure: true,
        identity: Some(Arc::new(identity)),
        front_proxy: None,
        stranger: false,
        runtime: 0,
        payer: Arc::default(),
    });
    let code = async || {
        let request = http::Request::get("/healthz").extension(Arc::clone(&connection)).body(()).unwrap();
        read(world.routes.serve(Request::new(request.into_parts().0)).await).await.0
    };
    assert_eq!(code().await, 200);
    assert_eq!(world.state().reviews[0]["groups"], json!(["ops", "system:authenticated"]));
    *world.clock.ahead.lock() = Duration::from_secs(11);
    assert_eq!(code().await, 401);
}

#[tokio::test]
async fn only_a_certificate_of_the_masters_names_an_api_server() {
    let world = World::new();
    let (_, ports) = world.server();
    let access = super::Access::new("node".to_owned(), ports.client, ports.clock);
    let named = |group: Option<&str>, address: &str| {
        let identity = group.map(|group| PeerIdentity {
            common_name: "caller".to_owned(),
            organizations: vec![group.to_owned()],
            not_after_unix_s: START + 10,
            ..PeerIdentity::default()
        });
        let connection = Arc::new(ConnectionInfo {
            listener: "test".into(),
            remote: RemoteAddress::Unix,
            secure: true,
            identity: identity.map(Arc::new),
            front_proxy: None,
            stranger: false,
            runtime: 0,
            payer: Arc::default(),
        });
        let request =
            http::Request::get("/healthz").header("keelson-api-server", address).extension(connection);
        access.api_server_address(&Request::new(request.body(()).unwrap().into_parts().0))
    };
    assert_eq!(named(Some("system:masters"), "192.0.2.1:6443"), Some(([192, 0, 2, 1], 6443).into()));
    assert_eq!(named(Some("system:masters"), "a.example:6443"), None);
    assert_eq!(named(Some("system:nodes"), "192.0.2.1:6443"), None);
    assert_eq!(named(None, "192.0.2.1:6443"), None);
}
