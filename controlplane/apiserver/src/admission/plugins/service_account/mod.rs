//! `ServiceAccount`: defaults a pod's service account and mounts its token.
//!
//! # Invariants
//! - Every pod has an existing service account, except mirror pods, which have none and reference no secrets.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/serviceaccount`.

mod mount;
mod mountable_secrets;
pub(super) mod secrets;

use std::time::Duration;

use async_trait::async_trait;
use keelson_schema::{Object, Text, Value};

use crate::StatusError;
use crate::admission::attributes::ReadObject;
use crate::admission::tree::{fields, list, structs, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin, TxnExtras};
use crate::status_error::Qualified;

const ACCOUNTS: Qualified<'_> = Qualified { group: "", name: "serviceaccounts" };
/// The account of pods that name none. It is created shortly after its namespace.
const DEFAULT: &str = "default";
/// How often the default account is looked for.
const ATTEMPTS: usize = 10;
/// Minimum delay between two lookups; jitter can double it.
const PAUSE: Duration = Duration::from_millis(100);
/// The annotation of mirror pods.
pub(super) const MIRROR: &str = "kubernetes.io/config.mirror";

pub(super) struct ServiceAccount;

#[async_trait]
impl Plugin for ServiceAccount {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        match attributes.operation {
            Operation::Create => attributes.is_for("", "pods"),
            Operation::Update => attributes.is_for("", "pods/ephemeralcontainers"),
            Operation::Delete | Operation::Connect => false,
        }
    }

    async fn admit(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: Option<&mut Object>,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let Some(pod) = pod.filter(|_| attributes.operation == Operation::Create) else { return Ok(()) };
        if is_mirror(pod) {
            return self.validate(attributes, Some(pod), old, extras).await;
        }
        if text(pod, &["spec", "serviceAccountName"]).is_empty() {
            for name in ["serviceAccountName", "serviceAccount"] {
                pod.child("spec").set(Text::fixed(name), Value::from(DEFAULT));
            }
        }
        let account = account(attributes, pod).await?.object;
        let flag = |object: &Object, path: &[&str]| object.at(path).and_then(Value::as_bool);
        let mounts = flag(pod, &["spec", "automountServiceAccountToken"])
            .or_else(|| flag(&account, &["automountServiceAccountToken"]));
        if mounts.unwrap_or(true) {
            mount::token(pod, || {
                let mut random = [0; 5];
                attributes.server.ambient.random(&mut random);
                random
            });
        }
        if list(pod, &["spec", "imagePullSecrets"]).is_empty() {
            let name = |secret| fields([("name", Value::from(text(secret, &["name"])))]);
            let secrets: Vec<Value> = structs(&account, &["imagePullSecrets"]).map(name).collect();
            if !secrets.is_empty() {
                pod.child("spec").set(Text::fixed("imagePullSecrets"), Value::List(secrets));
            }
        }
        mountable_secrets::check(&account, pod).map_err(|why| attributes.forbidden(Some(pod), &why))
    }

    async fn validate(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: Option<&Object>,
        _: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let Some(pod) = pod else { return Ok(()) };
        let forbidden = |why: &str| Err(attributes.forbidden(Some(pod), why));
        let is_new = attributes.operation == Operation::Create;
        if is_new && is_mirror(pod) {
            return mirror_pod_violation(pod).map_or(Ok(()), forbidden);
        }
        if text(pod, &["spec", "serviceAccountName"]).is_empty() {
            let name = text(pod, &["metadata", "name"]);
            return forbidden(&format!(
                "no service account specified for pod {}/{name}",
                attributes.namespace()
            ));
        }
        let held = account(attributes, pod).await?;
        extras.require_unchanged(&held);
        let account = held.object;
        if is_new {
            mountable_secrets::check(&account, pod).map_err(|why| attributes.forbidden(Some(pod), &why))
        } else {
            mountable_secrets::check_ephemeral(&account, pod).map_err(StatusError::unclassified)
        }
    }
}

/// Whether a pod mirrors a kubelet's static pod.
pub(super) fn is_mirror(pod: &Object) -> bool {
    pod.at(&["metadata", "annotations", MIRROR]).is_some()
}

/// A reference that a mirror pod may not have, since its kubelet runs it regardless of the API.
fn mirror_pod_violation(pod: &Object) -> Option<&'static str> {
    let has_token = || {
        let volumes = structs(pod, &["spec", "volumes"]);
        let mut sources = volumes.flat_map(|volume| structs(volume, &["projected", "sources"]));
        sources.any(|source| source.get("serviceAccountToken").is_some())
    };
    if !text(pod, &["spec", "serviceAccountName"]).is_empty() {
        Some("a mirror pod may not reference service accounts")
    } else if secrets::has_any(pod) {
        Some("a mirror pod may not reference secrets")
    } else if has_token() {
        Some("a mirror pod may not use ServiceAccountToken volume projections")
    } else {
        None
    }
}

/// The account a pod names.
async fn account(attributes: &AdmissionAttributes<'_>, pod: &Object) -> Result<ReadObject, StatusError> {
    let (namespace, name) = (attributes.namespace(), text(pod, &["spec", "serviceAccountName"]));
    for tried in 0..if name == DEFAULT { ATTEMPTS } else { 1 } {
        if tried > 0 {
            let mut random = [0];
            attributes.server.ambient.random(&mut random);
            attributes.server.ambient.sleep(PAUSE + PAUSE * u32::from(random[0]) / 256).await;
        }
        if let Some(held) = attributes.get(ACCOUNTS, namespace, name).await? {
            return Ok(held);
        }
    }
    let missing = StatusError::not_found(Qualified { group: "", name: "serviceaccount" }, name).message;
    let why = format!("error looking up service account {namespace}/{name}: {missing}");
    Err(attributes.forbidden(Some(pod), &why))
}
