//! Conversion webhooks: the reviews that a real kube-apiserver sent, and how it handled the responses
//! (`tests/fixtures/kubernetes/conversions.json`). Includes `scale` in versions with different paths.

use std::collections::BTreeSet;

use keelson_apiserver::crd::controller;
use serde_json::Value;

use super::exchange::{Answered, Recorded, Wrong};
use crate::replay::masked;

/// Requests whose answers or questions still differ, and why.
const WAITING: &[(&str, &str)] = &[(
    "dry merge patch as another version",
    "upstream's webhook sees the resource version of what is only tried, ours what would be kept",
)];

/// What webhooks are asked for: versions and objects in them. Upstream asks about each object of a list by itself, and about some again
/// in other steps of a request, so that neither number nor order say anything.
fn wishes(calls: &[Value]) -> BTreeSet<(String, String)> {
    let mut found = BTreeSet::new();
    for call in calls {
        let text = masked(call["body"].as_str().unwrap().as_bytes());
        let mut question: Value = serde_json::from_slice(&text).unwrap();
        let Value::Array(objects) = question["request"]["objects"].take() else { panic!("no objects") };
        // All but the objects is the same for each of them.
        let frame = format!("{} {} {question}", call["path"], call["headers"]);
        found.extend(objects.into_iter().map(|object| (frame.clone(), object.to_string())));
    }
    found
}

fn questions(asked: &[Value], wanted: &Value) -> Option<String> {
    let (asked, wanted) = (wishes(asked), wishes(wanted.as_array().map(Vec::as_slice).unwrap_or_default()));
    if asked.is_empty() != wanted.is_empty() {
        return Some(format!("{} questions instead of {}", asked.len(), wanted.len()));
    }
    let strange = asked.difference(&wanted).next()?;
    Some(format!("upstream does not ask\n  {strange:?}\n  but\n  {wanted:?}"))
}

#[tokio::test]
async fn conversion_webhooks_are_asked_and_obeyed_as_upstream_does() {
    let record = include_str!("../../../../tests/fixtures/kubernetes/conversions.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let world = Recorded::new().await;
    let mut wrong = Wrong::new(WAITING);
    for exchange in &exchanges {
        let Answered { difference, asked, .. } = world.replay(exchange).await;
        controller::reconcile(&world.server).await.unwrap();
        wrong.note(exchange, difference.or_else(|| questions(&asked, &exchange["calls"])));
    }
    wrong.check(exchanges.len());
    let numbers = world.server.metrics().registry().text();
    for series in [
        r#"apiserver_conversion_webhook_request_total{failure_type="",result="success"}"#,
        r#"apiserver_conversion_webhook_request_total{failure_type="conversion_webhook_partial_response_failure",result="failure"} 1"#,
        r#"apiserver_crd_conversion_webhook_duration_seconds_count{crd_name="turnings.turns.example.com",from_version="v2",succeeded="true",to_version="v1"}"#,
        "apiextensions_apiserver_validation_ratcheting_seconds_count",
    ] {
        assert!(numbers.contains(series), "{series}");
    }
}
