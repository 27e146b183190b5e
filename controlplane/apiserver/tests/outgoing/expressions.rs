//! CEL in authentication and authorization configurations, against upstream (`record/access/expressions`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::Request;
use keelson_apiserver::access::authorize::Authorizer;
use keelson_apiserver::access::configuration::{authentication, authorization};
use keelson_apiserver::access::{Identity, MASTERS};
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Options, Server};
use keelson_apiserver::store::memory::Memory;
use keelson_schema::Schema;
use serde_json::{Value, json};

use super::world::{self, Others, Way};

/// Lists that upstream refuses for their type in Go, though they are lists of texts.
const GO_ALONE: [&str; 2] = [".split(',')\"}", ".findAll('[a-z]')\"}"];

fn record() -> Value {
    serde_json::from_str(include_str!("../recorded/expressions.json")).unwrap()
}

fn list<'a>(value: &'a Value, name: &str) -> &'a [Value] {
    value[name].as_array().map_or(&[], Vec::as_slice)
}

/// What a file says of an issuer.
fn issuer(said: &Value) -> Bytes {
    let mut jwt = said.clone();
    jwt["issuer"] = json!({ "url": "https://issuer.example", "audiences": ["here"] });
    let file = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration", "jwt": [jwt],
    });
    file.to_string().into()
}

fn shown(found: Result<Identity, String>) -> Value {
    match found {
        Ok(Identity { user, uid, groups, extra }) => {
            json!({ "user": user, "uid": uid, "groups": groups, "extra": extra, "error": "" })
        }
        Err(error) => json!({ "user": "", "uid": "", "groups": [], "extra": {}, "error": error }),
    }
}

fn wanted(token: &Value) -> Value {
    let groups: Vec<String> =
        serde_json::from_value::<Option<_>>(token["groups"].clone()).unwrap().unwrap_or_default();
    let extra: Option<BTreeMap<String, Vec<String>>> =
        serde_json::from_value(token["extra"].clone()).unwrap();
    let extra = extra.unwrap_or_default();
    json!({ "user": token["user"], "uid": token["uid"], "groups": groups, "extra": extra, "error": token["error"] })
}

#[test]
fn claim_mappings_and_validation_match_upstream() {
    let record = record();
    let (mut files, mut tokens, mut wrong) = (0, 0, Vec::new());
    for one in list(&record, "issuers") {
        files += 1;
        let said = one["jwt"].to_string();
        let found = authentication(&issuer(&one["jwt"]), &[]);
        let refused = found.as_ref().err().map(ToString::to_string).unwrap_or_default();
        if refused != one["refused"] {
            wrong.push(format!("{said}\n  {refused}\n  {}", one["refused"].as_str().unwrap()));
        }
        let Ok(found) = found else { continue };
        for token in list(one, "tokens") {
            tokens += 1;
            let (found, wanted) = (shown(found.issuers[0].identity(&token["claims"])), wanted(token));
            let is_go_alone = GO_ALONE.iter().any(|end| said.contains(end))
                && wanted["error"].as_str().unwrap().ends_with("must return a string or a list of strings");
            if is_go_alone {
                assert_eq!(found["error"], "", "{said}");
            } else if found != wanted {
                wrong.push(format!("{said} of {}\n  {found}\n  {wanted}", token["claims"]["sub"]));
            }
        }
    }
    assert!(files > 40 && tokens > 80, "{files} files, {tokens} tokens");
    assert!(wrong.is_empty(), "{} of {files} and {tokens} differ:\n{}", wrong.len(), wrong.join("\n"));
}

/// A file with a webhook that has these conditions.
fn webhook(conditions: &[Value], policy: &str, others: &Others) -> Result<Vec<Authorizer>, String> {
    let conditions: Vec<_> = conditions.iter().map(|text| json!({ "expression": text })).collect();
    let webhook = json!({
        "timeout": "3s", "subjectAccessReviewVersion": "v1", "matchConditionSubjectAccessReviewVersion": "v1",
        "failurePolicy": policy, "connectionInfo": { "type": "KubeConfigFile", "kubeConfigFile": "/k" },
        "matchConditions": conditions,
    });
    let file = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthorizationConfiguration",
        "authorizers": [{ "type": "Webhook", "name": "other", "webhook": webhook }],
    });
    let authority = BASE64_STANDARD.encode(&others.authority);
    let way = json!({
        "current-context": "c", "contexts": [{ "name": "c", "context": { "cluster": "k" } }],
        "clusters": [{ "name": "k", "cluster": {
            "server": "https://127.0.0.1:9443/judge", "certificate-authority-data": authority,
        } }],
    });
    let files = |_: &str| Ok(way.to_string().into_bytes());
    authorization(&file.to_string().into(), None, &files).map_err(|error| error.to_string())
}

/// What a review says of a question about somebody's rights.
async fn review(server: &Server, spec: &Value) -> Value {
    let review =
        json!({ "apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec });
    let request = Request::post("/apis/authorization.k8s.io/v1/subjectaccessreviews")
        .header("Content-Type", "application/json")
        .extension(Identity::new("admin", [MASTERS.to_owned()]))
        .body(Bytes::from(review.to_string()));
    let answer = server.handle(&request.unwrap()).await.into_body().collected().await;
    serde_json::from_slice::<Value>(&answer).unwrap()["status"].clone()
}

#[tokio::test]
async fn a_webhook_is_called_only_if_its_conditions_match() {
    let record = record();
    let asked = Arc::new(AtomicUsize::new(0));
    let others = Others::new({
        let asked = Arc::clone(&asked);
        move |request| {
            asked.fetch_add(1, Ordering::Relaxed);
            let mut review: Value = serde_json::from_slice(request.body()).unwrap();
            review["status"] = json!({ "allowed": true });
            Some(world::json(&review))
        }
    });
    let (mut requests, mut wrong) = (0, Vec::new());
    for one in list(&record, "webhooks") {
        for policy in ["Deny", "NoOpinion"] {
            let conditions = list(one, "conditions");
            let found = webhook(conditions, policy, &others);
            let refused = found.as_ref().err().cloned().unwrap_or_default();
            if refused != one["refused"] {
                wrong.push(format!("{conditions:?}\n  {refused}\n  {}", one["refused"].as_str().unwrap()));
            }
            let Ok(found) = found else { continue };
            let options = Options {
                served_versions: ServedVersions::default(),
                address: "192.0.2.1:6443".to_owned(),
                version: Bytes::from_static(b"{}"),
            };
            let server =
                Server::new(Schema::current(), Arc::new(Memory::default()), others.clock.clone(), options)
                    .with_network(Arc::new(Way(Arc::clone(&others))))
                    .with_authorization(found);
            for request in list(one, "requests") {
                requests += 1;
                let before = asked.load(Ordering::Relaxed);
                let status = review(&server, &request["spec"]).await;
                let is_asked = asked.load(Ordering::Relaxed) > before;
                let (matches, error) = (request["matches"] == true, request["error"].as_str().unwrap());
                let mut wanted = json!({ "allowed": matches });
                if !error.is_empty() {
                    wanted["evaluationError"] = error.into();
                    if policy == "Deny" {
                        wanted["denied"] = true.into();
                    }
                }
                if is_asked != matches || status != wanted {
                    wrong.push(format!(
                        "{conditions:?} of {}\n  {status}\n  {wanted}",
                        request["spec"]["user"]
                    ));
                }
            }
        }
    }
    assert!(requests > 100, "{requests}");
    assert!(wrong.is_empty(), "{} of {requests} differ:\n{}", wrong.len(), wrong.join("\n"));
}
