//! Audit events, against those of a real kube-apiserver (`tests/fixtures/kubernetes/audit.json`).

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::Request;
use http_body::{Body, Frame};
use http_body_util::BodyExt;
use keelson_apiserver::access::{Identity, boot};
use keelson_apiserver::audit::{Audit, Delivery, Format, Policy, Sender, Sink};
use keelson_apiserver::edge::{Edge, Limits};
use keelson_apiserver::store::memory::Memory;
use parking_lot::Mutex;
use regex::Regex;
use serde_json::{Value, json};
use tower::Service;

use crate::common;

/// Requests whose events are others, and why. One that agrees must not be listed.
const WAITING: &[(&str, &str)] = &[];

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<String>>>);

impl Sink for Lines {
    fn take(&self, line: &[u8]) -> Option<Delivery> {
        self.0.lock().push(String::from_utf8(line.to_vec()).unwrap());
        None
    }
}

/// The body of a request, in one piece.
struct Whole(Option<Bytes>);

impl Body for Whole {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.take().map(|bytes| Ok(Frame::data(bytes))))
    }
}

fn request(recorded: &Value, id: &str) -> Request<Whole> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let asked = &recorded["request"];
    let mut request = Request::builder().method(text(&asked["method"]).as_str()).uri(text(&asked["path"]));
    let mut headers = json!({"User-Agent": "fixture", "Audit-Id": id});
    for (name, value) in asked["headers"].as_object().into_iter().flatten() {
        headers[name] = value.clone();
    }
    for (name, value) in headers.as_object().unwrap() {
        request = request.header(name, text(value));
    }
    let body = Some(Bytes::from(text(&asked["body"]))).filter(|body| !body.is_empty());
    let mut request = request.body(Whole(body)).unwrap();
    let credential = |mut who: Identity| {
        who.extra.insert(
            "authentication.kubernetes.io/credential-id".to_owned(),
            vec!["X509SHA256=any".to_owned()],
        );
        who
    };
    match recorded["user"].as_str() {
        None => drop(request.extensions_mut().insert(credential(common::admin()))),
        Some("-") => {}
        Some(user) => drop(request.extensions_mut().insert(credential(Identity::new(user, [])))),
    }
    request.extensions_mut().insert(Sender(Ipv4Addr::LOCALHOST.into()));
    request
}

/// What a run chooses, as the recording has it.
fn masked(line: &str) -> String {
    let masks = [
        ("X509SHA256=<any>", "X509SHA256=any"),
        (r#""[0-9]+s"\]"#, r#""<age>"]"#),
        (r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}", "<uid>"),
        (r#""resourceVersion":"[0-9]+""#, r#""resourceVersion":"<revision>""#),
        (r#""b-[0-9a-z]{5}""#, r#""b-<any>""#),
        (r"2026-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]+)?Z", "<time>"),
    ];
    masks.iter().fold(line.trim().to_owned(), |line, (mask, name)| {
        Regex::new(mask).unwrap().replace_all(&line, *name).into_owned()
    })
}

#[tokio::test]
async fn requests_are_written_down_as_upstream() {
    let record: Value =
        serde_json::from_str(include_str!("../../../tests/fixtures/kubernetes/audit.json")).unwrap();
    let server = common::server(Arc::new(Memory::default()), "{}");
    for name in ["default", "kube-system", "kube-public"] {
        let body = Bytes::from(json!({"metadata": {"name": name}}).to_string());
        let request = Request::post("/api/v1/namespaces").header("Content-Type", "application/json");
        let made = server.handle(&request.extension(common::admin()).body(body).unwrap()).await;
        assert!(made.status().is_success());
    }
    boot::run(&server).await.unwrap();
    let lines = Lines::default();
    let policy = Policy::parse(record["policy"].to_string().as_bytes()).unwrap();
    let world = Arc::new(common::Still::default());
    let audit = Audit::new(policy, vec![(Format::Json, Box::new(lines.clone()))], world);
    let server = Arc::new(server.with_audit(audit));
    let mut requests = Edge::new(server, Limits::default()).requests();
    let mut wrong = Vec::new();
    let all = record["requests"].as_array().unwrap();
    for recorded in all {
        let name = recorded["name"].as_str().unwrap();
        lines.0.lock().clear();
        let answer = requests.call(request(recorded, name)).await.unwrap();
        let _ = answer.into_body().collect().await;
        let ours: Vec<String> = lines.0.lock().iter().map(|line| masked(line)).collect();
        let upstreams = recorded["events"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let upstreams: Vec<String> = upstreams.map(masked).collect();
        match (ours == upstreams, WAITING.iter().any(|(waiting, _)| *waiting == name)) {
            (false, false) => wrong.push(format!("{name}\nupstream {upstreams:#?}\nours     {ours:#?}")),
            (true, true) => wrong.push(format!("{name}: agrees, and is listed as waiting")),
            _ => {}
        }
    }
    assert!(wrong.is_empty(), "{} of {}:\n{}", wrong.len(), all.len(), wrong.join("\n"));
}

#[tokio::test]
async fn a_request_is_audited_when_its_client_disconnects() {
    let lines = Lines::default();
    let policy = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [{"level": "Metadata"}]});
    let policy = Policy::parse(policy.to_string().as_bytes()).unwrap();
    let world = Arc::new(common::Still::default());
    let audit = Audit::new(policy, vec![(Format::Legacy, Box::new(lines.clone()))], world);
    let server = Arc::new(common::server(Arc::new(Memory::default()), "{}").with_audit(audit));
    let mut requests = Edge::new(server, Limits::default()).requests();
    let recorded = json!({"request": {"method": "GET", "path": "/api/v1/namespaces?watch=true"}});
    let answer = requests.call(request(&recorded, "id")).await.unwrap();
    assert_eq!(lines.0.lock().len(), 2, "received and started");
    drop(answer);
    let lines = lines.0.lock();
    assert_eq!(lines.len(), 3);
    let expected = r#" AUDIT: id="id" stage="ResponseComplete" ip="127.0.0.1" method="watch" user="admin" groups="\"system:masters\",\"system:authenticated\"" as="<self>" asgroups="<lookup>" user-agent="fixture" namespace="<none>" uri="/api/v1/namespaces?watch=true" response="200""#;
    assert_eq!(lines[2].trim().split_once(' ').unwrap().1, expected.trim());
}

/// The words are those of upstream's `audit/policy` and `apis/audit/validation`.
#[test]
fn invalid_policies_get_upstreams_messages() {
    let read = |rules: Value| {
        let text = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": rules}).to_string();
        Policy::parse(text.as_bytes()).map(drop).map_err(|error| error.to_string())
    };
    assert_eq!(read(json!([{"level": "Metadata", "resources": [{"group": ""}]}])), Ok(()));
    for (rules, expected) in [
        (json!([]), "loaded illegal policy with 0 rules"),
        (json!([{}]), "rules[0].level: Required value"),
        (
            json!([{"level": "All"}]),
            r#"rules[0].level: Unsupported value: "All": supported values: "None", "Metadata", "Request", "RequestResponse""#,
        ),
        (
            json!([{"level": "None", "nonResourceURLs": ["a*b"]}]),
            r#"[rules[0].nonResourceURLs[0]: Invalid value: "a*b": non-resource URL rules must begin with a '/' character, rules[0].nonResourceURLs[0]: Invalid value: "a*b": non-resource URL wildcards '*' must be the final character of the rule]"#,
        ),
        (
            json!([{"level": "None", "omitStages": ["Done"]}]),
            r#"rules[0].omitStages[0]: Invalid value: "Done": allowed stages are RequestReceived,ResponseStarted,ResponseComplete,Panic"#,
        ),
    ] {
        assert_eq!(read(rules), Err(expected.to_owned()));
    }
}
