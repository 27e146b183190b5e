//! Authorization, against recordings of upstream's packages and a real server (`record/access`, `tests/fixtures/kubernetes`), and
//! revocable tokens.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use flate2::read::GzDecoder;
use http::Request;
use keelson_apiserver::access::authenticate::{Settings, parse_token_file};
use keelson_apiserver::access::authorize::{Attributes, MissingRole, Roles, Rule, escalation_error};
use keelson_apiserver::access::{Identity, boot};
use keelson_apiserver::server::Server;
use keelson_apiserver::store::Store;
use keelson_apiserver::store::memory::Memory;
use keelson_schema::{Object, Schema, json};
use rcgen::{CertificateParams, KeyPair};
use serde_json::{Value, json};

use crate::common;

fn texts(value: &Value) -> Vec<String> {
    value.as_array().into_iter().flatten().map(|text| text.as_str().unwrap().to_owned()).collect()
}

fn who(line: &Value) -> Identity {
    Identity {
        user: line["u"].as_str().unwrap().to_owned(),
        groups: texts(&line["g"]),
        ..Identity::default()
    }
}

/// The roles and bindings of a record, as a server finds them.
async fn roles(policy: &Value) -> Roles {
    let store = Memory::default();
    for (list, kind) in [
        ("roles", "Role"),
        ("clusterRoles", "ClusterRole"),
        ("roleBindings", "RoleBinding"),
        ("clusterRoleBindings", "ClusterRoleBinding"),
    ] {
        for object in policy[list].as_array().into_iter().flatten() {
            let mut object = object.clone();
            object["apiVersion"] = "rbac.authorization.k8s.io/v1".into();
            object["kind"] = kind.into();
            let (place, metadata) = (format!("/registry/{}/", list.to_lowercase()), &object["metadata"]);
            let name = metadata["name"].as_str().unwrap();
            let key = match metadata["namespace"].as_str() {
                Some(namespace) => format!("{place}{namespace}/{name}"),
                None => format!("{place}{name}"),
            };
            store.put(&key, 0, object.to_string().into()).await.unwrap();
        }
    }
    Roles::new(Schema::current(), Arc::new(store))
}

/// 100,000 questions about 500 generated sets of roles, and 2,000 attempts to give rights.
#[tokio::test]
async fn roles_allow_what_upstream_allows() {
    let mut record = String::new();
    GzDecoder::new(&include_bytes!("recorded/access.jsonl.gz")[..]).read_to_string(&mut record).unwrap();
    let (mut asked, mut allowed, mut wrong) = (0, 0, Vec::new());
    for line in record.lines() {
        let line: Value = serde_json::from_str(line).unwrap();
        let roles = roles(&line["policy"]).await;
        for question in line["questions"].as_array().unwrap() {
            let text = |name: &str| question[name].as_str().unwrap_or_default().to_owned();
            let attributes = Attributes {
                is_resource: question["p"].is_null(),
                verb: text("v"),
                group: text("a"),
                resource: text("r"),
                subresource: text("s"),
                namespace: text("ns"),
                name: text("n"),
                path: text("p"),
                ..Attributes::default()
            };
            let found = roles.authorize(&who(question), &attributes).await.unwrap();
            let found = format!("{}{}", if found.allowed { "+" } else { "" }, found.reason);
            asked += 1;
            allowed += usize::from(found.starts_with('+'));
            if question["="] != found {
                wrong.push(format!("{question}: {found}"));
            }
        }
        for grant in line["grants"].as_array().unwrap() {
            let rules: Vec<Rule> =
                grant["rules"].as_array().unwrap().iter().map(|rule| Rule::of(&object(rule))).collect();
            let namespace = grant["ns"].as_str().unwrap_or_default();
            let text = |missing: &MissingRole| missing.not_found_message();
            let found = escalation_error(&roles, &who(grant), namespace, &rules, text)
                .await
                .unwrap()
                .unwrap_or_default();
            asked += 1;
            if grant["="] != found {
                wrong.push(format!("{grant}: {found}"));
            }
        }
    }
    assert!(asked >= 102_000 && allowed > 10_000, "{asked} questions, {allowed} allowed");
    assert!(
        wrong.is_empty(),
        "{} of {asked} differ, e.g.\n{}",
        wrong.len(),
        wrong[..wrong.len().min(5)].join("\n")
    );
}

fn object(value: &Value) -> Object {
    match json::decode_any(&Bytes::from(value.to_string())).unwrap() {
        keelson_schema::Value::Object(object) => object,
        other => panic!("{other:?}"),
    }
}

/// Sends a request; gives the status and the answer.
async fn send(
    server: &Server,
    who: Option<Identity>,
    method: &str,
    path: &str,
    body: &Value,
) -> (u16, Value) {
    let token = body["token"].as_str().unwrap_or_default();
    let mut request = Request::builder().method(method).uri(path).header("Content-Type", "application/json");
    if !token.is_empty() {
        request = request.header("Authorization", format!("Bearer {token}"));
    }
    let body = if body["kind"].is_null() { Bytes::new() } else { body.to_string().into() };
    let mut request = request.body(body).unwrap();
    if let Some(who) = who {
        request.extensions_mut().insert(who);
    }
    let answer = server.handle(&request).await;
    let status = answer.status().as_u16();
    let body = answer.into_body().collected().await;
    (status, serde_json::from_slice(&body).unwrap_or_default())
}

async fn done(server: &Server, method: &str, path: &str, body: Value) -> Value {
    let (status, answer) = send(server, Some(common::admin()), method, path, &body).await;
    assert!(status < 300, "{method} {path}: {status} {answer}");
    answer
}

async fn cluster(store: &Arc<Memory>) -> Server {
    let server = common::server(store.clone(), "{}");
    for name in ["default", "kube-system", "kube-public"] {
        let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } });
        done(&server, "POST", "/api/v1/namespaces", namespace).await;
    }
    server
}

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

#[tokio::test]
async fn every_cluster_has_its_roles_and_gets_them_back() {
    let store = Arc::new(Memory::default());
    let server = cluster(&store).await;
    assert_eq!(boot::run(&server).await, Ok(141));
    assert_eq!(boot::run(&server).await, Ok(0));
    done(&server, "DELETE", &format!("{RBAC}/clusterroles/view"), Value::Null).await;
    let binding = format!("{RBAC}/clusterrolebindings/system:basic-user");
    let mut found = done(&server, "GET", &binding, Value::Null).await;
    found["subjects"] = json!([]);
    done(&server, "PUT", &binding, found).await;
    assert_eq!(boot::run(&server).await, Ok(2));
    let found = done(&server, "GET", &binding, Value::Null).await;
    assert_eq!(found["subjects"][0]["name"], "system:authenticated");
}

fn jane() -> Option<Identity> {
    Some(Identity::new("jane", []))
}

/// A role that `binding` gives to Jane.
fn role(rules: Value) -> Value {
    json!({ "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": { "name": "r" },
        "rules": rules })
}

fn binding() -> Value {
    json!({ "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": { "name": "b" },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "r" },
        "subjects": [{ "apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "jane" }] })
}

/// What is taken from somebody on one server is gone on all, at once: rules/kubernetes.
#[tokio::test]
async fn a_deleted_binding_allows_nothing_on_any_server() {
    let store = Arc::new(Memory::default());
    let servers =
        [cluster(&store).await, common::server(store.clone(), "{}"), common::server(store.clone(), "{}")];
    let role = role(json!([{ "verbs": ["list"], "apiGroups": [""], "resources": ["pods"] }]));
    done(&servers[0], "POST", &format!("{RBAC}/clusterroles"), role).await;
    for _ in 0..200 {
        done(&servers[0], "POST", &format!("{RBAC}/clusterrolebindings"), binding()).await;
        for server in &servers {
            assert_eq!(send(server, jane(), "GET", "/api/v1/pods", &Value::Null).await.0, 200);
        }
        done(&servers[0], "DELETE", &format!("{RBAC}/clusterrolebindings/b"), Value::Null).await;
        for server in &servers {
            assert_eq!(send(server, jane(), "GET", "/api/v1/pods", &Value::Null).await.0, 403);
        }
    }
}

const REQUESTS: &str = "/apis/certificates.k8s.io/v1/namespaces/default/podcertificaterequests";

/// The right to write the status is not enough: whoever has it alone could let others be whom they like.
#[tokio::test]
async fn issuing_a_pod_certificate_needs_the_sign_permission() {
    let store = Arc::new(Memory::default());
    let server = cluster(&store).await;
    let stub = CertificateParams::default()
        .serialize_request(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
        .unwrap();
    let stub: String = stub.pem().unwrap().lines().filter(|line| !line.starts_with('-')).collect();
    let request = json!({ "apiVersion": "certificates.k8s.io/v1", "kind": "PodCertificateRequest",
        "metadata": { "name": "a" }, "spec": { "signerName": "example.com/signer", "podName": "p", "podUID": "1",
            "serviceAccountName": "s", "serviceAccountUID": "2", "nodeName": "n", "nodeUID": "3",
            "maxExpirationSeconds": 3600, "stubPKCS10Request": stub } });
    let mut request = done(&server, "POST", REQUESTS, request).await;
    let of = |verb: &str, resource: &str, names: Value| json!({ "verbs": [verb], "apiGroups": ["certificates.k8s.io"], "resources": [resource], "resourceNames": names });
    let update = of("update", "podcertificaterequests/status", json!([]));
    done(&server, "POST", &format!("{RBAC}/clusterroles"), role(json!([update]))).await;
    done(&server, "POST", &format!("{RBAC}/clusterrolebindings"), binding()).await;
    let path = format!("{REQUESTS}/a/status");

    // This changes nothing.
    request["status"] = json!({ "conditions": [] });
    let (status, mut request) = send(&server, jane(), "PUT", &path, &request).await;
    assert_eq!(status, 200, "{request}");
    request["status"] = json!({ "conditions": [{ "type": "Denied", "status": "True", "reason": "No", "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z" }] });
    let (status, answer) = send(&server, jane(), "PUT", &path, &request).await;
    let why = "PodCertificateRequest.certificates.k8s.io \"a\" is invalid: spec.signerName: Forbidden: User \"jane\" is \
               not permitted to \"sign\" for signer \"example.com/signer\"";
    assert_eq!((status, answer["message"].as_str()), (422, Some(why)));

    for (signers, status) in [("example.org/*", 422), ("example.com/*", 200)] {
        let rules = json!([update, of("sign", "signers", json!([signers]))]);
        done(&server, "PUT", &format!("{RBAC}/clusterroles/r"), role(rules)).await;
        assert_eq!(send(&server, jane(), "PUT", &path, &request).await.0, status, "{signers}");
    }
}

const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";

async fn review(server: &Server, token: &str, audiences: &[&str]) -> Value {
    let review = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview",
        "spec": { "token": token, "audiences": audiences } });
    done(server, "POST", "/apis/authentication.k8s.io/v1/tokenreviews", review).await["status"].clone()
}

async fn token(server: &Server, spec: Value) -> String {
    let request = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec });
    let made = done(server, "POST", &format!("{ACCOUNTS}/robot/token"), request).await;
    made["status"]["token"].as_str().unwrap().to_owned()
}

async fn robot(server: &Server) {
    let account = json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": "robot" } });
    done(server, "POST", ACCOUNTS, account).await;
}

/// The errors are those of a kube-apiserver 1.37 for the same tokens.
#[tokio::test]
async fn a_token_is_valid_only_with_its_bound_object() {
    let store = Arc::new(Memory::default());
    let (server, other) = (cluster(&store).await, common::server(store.clone(), "{}"));
    robot(&server).await;
    let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "s" } });
    done(&server, "POST", "/api/v1/namespaces/default/secrets", secret).await;
    let plain = token(&server, json!({})).await;
    // Another server of the cluster knows it as well.
    let found = review(&other, &plain, &[]).await;
    let groups = json!(["system:serviceaccounts", "system:serviceaccounts:default", "system:authenticated"]);
    assert_eq!((&found["authenticated"], &found["user"]["groups"]), (&json!(true), &groups));
    assert_eq!(found["user"]["username"], "system:serviceaccount:default:robot");
    assert_eq!(found["audiences"], json!(["https://kubernetes.default.svc.cluster.local"]));
    let wrong = r#"token audiences ["https://kubernetes.default.svc.cluster.local"] is invalid for the target audiences ["x"]"#;
    assert_eq!(review(&server, &plain, &["x"]).await["error"], format!("[invalid bearer token, {wrong}]"));
    let forged = format!("{}AAAAAAAA", &plain[..plain.len() - 8]);
    let forged = review(&server, &forged, &[]).await["error"].clone();
    assert_eq!(forged, "[invalid bearer token, go-jose/go-jose: error in cryptographic primitive]");
    assert_eq!(review(&server, "a.b.c", &[]).await["error"], "invalid bearer token");

    let bound =
        token(&server, json!({ "boundObjectRef": { "apiVersion": "v1", "kind": "Secret", "name": "s" } }))
            .await;
    assert_eq!(review(&server, &bound, &[]).await["authenticated"], true);
    done(&server, "DELETE", "/api/v1/namespaces/default/secrets/s", Value::Null).await;
    let gone = review(&other, &bound, &[]).await["error"].clone();
    assert_eq!(gone, "[invalid bearer token, service account token has been invalidated]");

    let asked = json!({ "token": plain });
    assert_eq!(send(&other, None, "GET", "/api/v1/pods", &asked).await.0, 403);
    done(&server, "DELETE", &format!("{ACCOUNTS}/robot"), Value::Null).await;
    assert_eq!(send(&other, None, "GET", "/api/v1/pods", &asked).await.0, 401);
    let gone = review(&other, &plain, &[]).await["error"].clone();
    assert_eq!(gone, "[invalid bearer token, serviceaccounts \"robot\" not found]");
    robot(&server).await;
    let another = review(&other, &plain, &[]).await["error"].clone();
    assert!(
        another.as_str().unwrap().starts_with("[invalid bearer token, service account UID ("),
        "{another}"
    );
}

#[tokio::test]
async fn files_and_secrets_name_users_by_their_tokens() {
    let store = Arc::new(Memory::default());
    let tokens = parse_token_file("abc,jane,7,dev\n").unwrap();
    let settings = Settings { tokens, bootstrap: true, anonymous: true, ..Settings::default() };
    let server = cluster(&store).await.with_authentication(settings);
    assert_eq!(review(&server, "abc", &[]).await["user"]["groups"], json!(["dev", "system:authenticated"]));
    let mut secret = json!({ "apiVersion": "v1", "kind": "Secret", "type": "bootstrap.kubernetes.io/token",
        "metadata": { "name": "bootstrap-token-abcdef" } });
    secret["data"] = json!({ "token-id": "YWJjZGVm", "token-secret": "MDEyMzQ1Njc4OWFiY2RlZg==",
        "usage-bootstrap-authentication": "dHJ1ZQ==" });
    done(&server, "POST", "/api/v1/namespaces/kube-system/secrets", secret).await;
    let found = review(&server, "abcdef.0123456789abcdef", &[]).await;
    assert_eq!(found["user"]["username"], "system:bootstrap:abcdef");
    assert_eq!(found["user"]["groups"], json!(["system:bootstrappers", "system:authenticated"]));
    assert_eq!(review(&server, "abcdef.0123456789abcdee", &[]).await["error"], "invalid bearer token");
    // Who shows nothing is anonymous; who shows something wrong is not.
    let (status, answer) = send(&server, None, "GET", "/api/v1/pods", &Value::Null).await;
    assert_eq!(status, 403);
    assert!(answer["message"].as_str().unwrap().contains("User \"system:anonymous\" cannot list"));
    assert_eq!(send(&server, None, "GET", "/api/v1/pods", &json!({ "token": "x" })).await.0, 401);
}
