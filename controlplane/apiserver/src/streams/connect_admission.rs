//! Admission of CONNECT requests, whose object is their options. It runs before the backend is looked up.
//!
//! # Invariants
//! - The object has upstream's kind and fields, so that existing policies and webhooks decide the same.
//! - Mutations of it are ignored.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/rest.go` (`ConnectResource`).

use std::sync::atomic::AtomicU64;

use keelson_schema::{Object, Value};

use super::StreamRequest;
use crate::StatusError;
use crate::access::Identity;
use crate::admission::{AdmissionAttributes, Operation, Reinvocation, TxnExtras};
use crate::catalog::ServedResource;

/// Runs the admission plugins.
pub(super) async fn check(call: &StreamRequest<'_>, served: &ServedResource) -> Result<(), StatusError> {
    let StreamRequest { server, info, query, request } = *call;
    let user = request.extensions().get::<Identity>();
    let user = user.ok_or_else(|| StatusError::bad_request("no user present on request"))?;
    let attempt = AdmissionAttributes {
        versions: &[],
        server,
        caller: user,
        operation: Operation::Connect,
        served,
        info,
        query,
        request,
        dry_run: false,
        deletion: None,
        read_revision: AtomicU64::default(),
        reinvocation: Reinvocation::default(),
    };
    if !attempt.is_handled() {
        return Ok(());
    }
    let mut options = options(call, served);
    let mut extras = TxnExtras::default();
    attempt.admit(Some(&mut options), None, &mut extras).await?;
    attempt.validate(Some(&options), None, &mut extras).await
}

fn options(call: &StreamRequest<'_>, served: &ServedResource) -> Object {
    let mut options = Object::new();
    options.set("kind", Value::from(served.kind.kind));
    options.set("apiVersion", Value::from(served.kind.api_version().as_str()));
    let texts = |texts: Vec<String>| texts.iter().map(|text| Value::from(text.as_str())).collect();
    match call.info.subresource.as_str() {
        "proxy" => options.set("path", Value::from(super::proxy::backend_path(call).as_str())),
        "portforward" => {
            let ports = call.query.all("ports");
            let ports = ports.iter().flat_map(|ports| ports.split(',')).filter_map(|port| port.parse().ok());
            options.set("ports", Value::List(ports.map(Value::Int).collect()));
        }
        subresource => {
            for flag in ["stdin", "stdout", "stderr", "tty"] {
                if call.query.flag(flag) == Some(true) {
                    options.set(flag, Value::Bool(true));
                }
            }
            if let Some(container) = call.query.first("container").filter(|name| !name.is_empty()) {
                options.set("container", Value::from(container));
            }
            if subresource == "exec" {
                options.set("command", Value::List(texts(call.query.all("command"))));
            }
        }
    }
    options
}
