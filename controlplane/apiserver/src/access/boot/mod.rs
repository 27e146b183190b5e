//! The RBAC bootstrap policy: creates the default roles and bindings, and restores removed permissions.
//!
//! `objects.jsonl` holds them as a new kube-apiserver created them (`tests/fixtures/kubernetes/boot.json`, without the fields
//! that differ between clusters).
//!
//! # Invariants
//! - Additions by users are preserved.
//! - An object with the annotation `rbac.authorization.kubernetes.io/autoupdate: "false"` is left alone.
//! - A binding to a different role is recreated, since `roleRef` is immutable.
//! - A second run writes nothing.
//!
//! Source: k8s.io/component-helpers `auth/rbac/reconciliation`; k8s.io/kubernetes `pkg/registry/rbac/rest/storage_rbac.go`.

mod reconcile;

use std::collections::HashMap;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::{Method, Request, StatusCode, header};
use keelson_schema::{Object, json};

use super::authenticate::lookup::metadata;
use super::{Identity, MASTERS};
use crate::server::Server;
use reconcile::{Step, step};

const OBJECTS: &str = include_str!("objects.jsonl");
const KINDS: [(&str, &str); 4] = [
    ("ClusterRole", "clusterroles"),
    ("ClusterRoleBinding", "clusterrolebindings"),
    ("Role", "roles"),
    ("RoleBinding", "rolebindings"),
];
/// Concurrent writes, so that all of them share a few commits of the store.
const CONCURRENCY: usize = 64;
/// Attempts per object when writes conflict.
const ATTEMPTS: usize = 4;

/// An object that could not be created or updated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{method} {path}: {status}: {answer}")]
pub struct BootError {
    /// Request method.
    pub method: Method,
    /// Request path.
    pub path: String,
    /// Response status.
    pub status: StatusCode,
    /// Response body.
    pub answer: String,
}

/// Reconciles the default roles and bindings; returns how many were written.
///
/// # Errors
/// The first rejected object; the others are still reconciled.
pub async fn run(server: &Server) -> Result<usize, BootError> {
    let mut existing = HashMap::new();
    for (_, resource) in KINDS {
        let path = format!("/apis/rbac.authorization.k8s.io/v1/{resource}");
        let list = send(server, Method::GET, &path, Bytes::new()).await?;
        for item in list.list("items").iter().filter_map(keelson_schema::Value::as_object) {
            let place = format!("{resource}/{}/{}", metadata(item, "namespace"), metadata(item, "name"));
            existing.insert(place, item.clone());
        }
    }
    let wanted = OBJECTS.lines().map(|line| reconcile_object(server, &existing, line));
    let written: Vec<Result<bool, BootError>> =
        stream::iter(wanted).buffer_unordered(CONCURRENCY).collect().await;
    stream::iter(written).try_fold(0, |sum, done| async move { Ok(sum + usize::from(done)) }).await
}

/// Reconciles one object; returns whether that took a write.
async fn reconcile_object(
    server: &Server,
    existing: &HashMap<String, Object>,
    line: &str,
) -> Result<bool, BootError> {
    let wanted = read(Bytes::copy_from_slice(line.as_bytes()));
    let (namespace, name) = (metadata(&wanted, "namespace"), metadata(&wanted, "name"));
    let resource = KINDS.iter().find(|(kind, _)| *kind == wanted.kind()).map_or("", |(_, resource)| resource);
    let within = if namespace.is_empty() { String::new() } else { format!("namespaces/{namespace}/") };
    let all = format!("/apis/rbac.authorization.k8s.io/v1/{within}{resource}");
    let one = format!("{all}/{name}");
    let mut found = existing.get(&format!("{resource}/{namespace}/{name}")).cloned();
    let mut attempt = 1;
    loop {
        let done = match step(found.as_ref(), &wanted) {
            Step::Keep => return Ok(false),
            Step::Create(object) => write(server, Method::POST, &all, &object).await,
            Step::Update(object) => write(server, Method::PUT, &one, &object).await,
            Step::Replace => {
                send(server, Method::DELETE, &one, Bytes::new()).await?;
                write(server, Method::POST, &all, &wanted).await
            }
        };
        match done {
            Ok(_) => return Ok(true),
            // A concurrent write; read again.
            Err(error) if attempt < ATTEMPTS && matches!(error.status.as_u16(), 404 | 409) => attempt += 1,
            Err(error) => return Err(error),
        }
        found = match send(server, Method::GET, &one, Bytes::new()).await {
            Ok(object) => Some(object),
            Err(error) if error.status == StatusCode::NOT_FOUND => None,
            Err(error) => return Err(error),
        };
    }
}

async fn write(server: &Server, method: Method, path: &str, object: &Object) -> Result<Object, BootError> {
    let body = json::encode_any(&keelson_schema::Value::Object(object.clone()));
    send(server, method, path, body.into()).await
}

async fn send(server: &Server, method: Method, path: &str, body: Bytes) -> Result<Object, BootError> {
    let request = Request::builder()
        .method(method.clone())
        .uri(path)
        .header(header::ACCEPT, "application/json")
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::USER_AGENT, "kube-apiserver")
        .extension(Identity::new("system:apiserver", [MASTERS.to_owned()]))
        .body(body)
        .expect("paths are of names that were checked");
    let answer = server.handle(&request).await;
    let status = answer.status();
    let body = answer.into_body().collected().await;
    if status.is_success() {
        return Ok(read(body));
    }
    let answer = String::from_utf8_lossy(&body).into_owned();
    Err(BootError { method, path: path.to_owned(), status, answer })
}

fn read(body: Bytes) -> Object {
    match json::decode_any(&body) {
        Ok(keelson_schema::Value::Object(object)) => object,
        _ => Object::new(),
    }
}
