//! The flags that change responses and objects.

use http::Request;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::server::{CONFIG_MAPS, Store, soon, until};

#[tokio::test]
async fn requests_watches_and_events_end_in_their_time() {
    let store = Store::start();
    let server = store.serve("--request-timeout=1s --min-request-timeout=1");
    let mut stream = server.admin.connect(false).await.unwrap();
    let unfinished = format!("POST {CONFIG_MAPS} HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{{");
    stream.write_all(unfinished.as_bytes()).await.unwrap();
    let mut line = [0; 12];
    soon("the timeout", stream.read_exact(&mut line)).await.unwrap();
    assert_eq!(&line, b"HTTP/1.1 504");
    assert_eq!(server.admin.get(&format!("{CONFIG_MAPS}?watch=true")).await.status, 200);

    let server = store.serve("--event-ttl=1s");
    let events = "/api/v1/namespaces/default/events";
    let event = json!({"metadata": {"name": "a"}, "involvedObject": {"namespace": "default"}});
    assert_eq!(server.admin.create(events, &event).await.status, 201);
    until("the event to expire", async || server.admin.get(&format!("{events}/a")).await.status == 404).await;
}

#[tokio::test]
async fn browsers_get_the_headers_of_cors_and_hsts() {
    let store = Store::start();
    let server = store.serve(
        r"--cors-allowed-origins=//example\.com(:|$) --strict-transport-security-directives=max-age=60,preload",
    );
    let preflight = |origin: &str| Request::options(CONFIG_MAPS).header("origin", origin);
    let allowed = server.anonymous.ask(preflight("https://example.com:8443"), "").await;
    assert_eq!(allowed.status, 204);
    for (name, value) in [
        ("access-control-allow-origin", "https://example.com:8443"),
        ("access-control-allow-methods", "POST, GET, OPTIONS, PUT, DELETE, PATCH"),
        ("access-control-allow-credentials", "true"),
        ("access-control-expose-headers", "Date"),
        ("strict-transport-security", "max-age=60; preload"),
    ] {
        assert_eq!(allowed.headers[name], value);
    }
    let other = server.anonymous.ask(preflight("https://example.com.other.test"), "").await;
    assert_eq!((other.status, other.headers.get("access-control-allow-origin")), (403, None));
    assert_eq!(other.headers["strict-transport-security"], "max-age=60; preload");
    let read =
        server.anonymous.ask(Request::get(CONFIG_MAPS).header("origin", "https://example.com"), "").await;
    assert_eq!(read.status, 403, "an origin is no credential");
    assert_eq!(read.headers["access-control-allow-origin"], "https://example.com");
}

#[tokio::test]
async fn flags_change_what_is_admitted_stored_and_published() {
    let store = Store::start();
    let server = store.serve(
        "--allow_privileged=false --admission-control=NamespaceLifecycle --enable-garbage-collector=false \
         --external-hostname=api.example.test --kubernetes-service-node-port=30443 --feature-gates=APIResponseCompression=false \
         --disabled-metrics=apiserver_current_inflight_requests --allow-metric-labels=apiserver_request_total,verb=GET",
    );
    let admin = &server.admin;
    let pod = |privileged: bool| {
        let container = json!({"name": "c", "image": "i", "securityContext": {"privileged": privileged}});
        json!({"metadata": {"name": "a"}, "spec": {"containers": [container]}})
    };
    let pods = "/api/v1/namespaces/default/pods";
    let why = r#"Pod "a" is invalid: spec.containers[0].securityContext.privileged: Forbidden: disallowed by cluster policy"#;
    assert_eq!(admin.create(pods, &pod(true)).await.json()["message"], why);
    assert_eq!(admin.create(pods, &pod(false)).await.status, 201, "no plugin asks for a service account");

    let large = json!({"metadata": {"name": "a"}, "data": {"a": "a".repeat(200 << 10)}});
    assert_eq!(admin.create(CONFIG_MAPS, &large).await.status, 201);
    let path = format!("{CONFIG_MAPS}/a");
    let read = admin.ask(Request::get(&path).header("accept-encoding", "gzip"), "").await;
    assert_eq!(read.headers.get("content-encoding"), None);
    admin.ask(Request::delete(&path), r#"{"propagationPolicy":"Foreground"}"#).await;
    assert_eq!(admin.get(&path).await.status, 404, "no finalizer waits for a garbage collector");

    let address = &admin.get("/api").await.json()["serverAddressByClientCIDRs"][0]["serverAddress"];
    assert_eq!(*address, format!("api.example.test:{}", admin.port));
    let metrics = admin.get("/metrics").await.text;
    assert!(!metrics.contains("apiserver_current_inflight_requests"));
    let counts = || metrics.lines().filter(|line| line.starts_with("apiserver_request_total{"));
    assert!(
        counts().any(|line| line.contains(r#"verb="unexpected""#))
            && !counts().any(|line| line.contains("POST"))
    );

    let service = "/api/v1/namespaces/default/services/kubernetes";
    let spec = &admin.get(service).await.json()["spec"];
    assert_eq!((&spec["type"], &spec["ports"][0]["nodePort"]), (&json!("NodePort"), &json!(30443)));
    let spec = &store.serve("").admin.get(service).await.json()["spec"];
    assert_eq!((&spec["type"], &spec["ports"][0]["nodePort"]), (&json!("ClusterIP"), &json!(null)));
}

#[tokio::test]
async fn without_a_reconciler_the_endpoints_are_left_alone() {
    let store = Store::start();
    let server = store.serve("--endpoint-reconciler-type=none --advertise-address=192.0.2.1");
    // It is written after the endpoints.
    let trust = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
    until("the registration", async || server.admin.get(trust).await.status == 200).await;
    assert_eq!(server.admin.get("/api/v1/namespaces/default/endpoints/kubernetes").await.status, 404);
}

#[tokio::test]
async fn limits_of_zero_are_no_limits() {
    let store = Store::start();
    let zeros = "--max-requests-inflight=0 --max-mutating-requests-inflight=0";
    let server =
        store.serve(&format!("{zeros} --enable-priority-and-fairness=false --authorization-mode=RBAC"));
    // The administrator would be exempt.
    assert_eq!(server.anonymous.get("/version").await.status, 200);
    assert_eq!(server.anonymous.create(CONFIG_MAPS, &json!({})).await.status, 403);
    let server = store.serve("--max-requests-inflight=0");
    assert_eq!(server.anonymous.get("/version").await.status, 200);

    let flags = format!("{zeros} --etcd-servers=http://127.0.0.1:{}", store.port);
    let refused = store.program.kube_apiserver(&flags.split(' ').collect::<Vec<_>>());
    assert!(
        refused.code == Some(1) && refused.stderr.contains("must add up to something positive"),
        "{refused:?}"
    );
}

#[tokio::test]
async fn large_audit_events_are_truncated() {
    let store = Store::start();
    let rules = "[{level: Request, namespaces: [default], resources: [{resources: [configmaps]}]}]";
    std::fs::write(
        store.file("policy"),
        format!("{{apiVersion: audit.k8s.io/v1, kind: Policy, rules: {rules}}}"),
    )
    .unwrap();
    let server = store.serve(
        "--audit-policy-file=policy --audit-log-path=audit.log --audit-log-truncate-enabled --audit-log-truncate-max-event-size=4000",
    );
    let large = json!({"metadata": {"name": "a"}, "data": {"a": "xyzzy".repeat(1000)}});
    assert_eq!(server.admin.create(CONFIG_MAPS, &large).await.status, 201);
    let log = || std::fs::read_to_string(store.file("audit.log")).unwrap();
    until("the event", async || log().contains("ResponseComplete")).await;
    assert!(log().contains("audit.k8s.io/truncated") && !log().contains("xyzzy"), "{}", log());
}
