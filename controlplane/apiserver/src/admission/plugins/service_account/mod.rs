//! `ServiceAccount`: defaults a pod's service account and mounts its token.
//!
//! # Invariants
//! - Every pod has an existing service account, except mirror pods, which have none and reference no secrets.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/serviceaccount`.

mod limits;
mod mount;
pub(super) mod secrets;

use std::time::Duration;

use async_trait::async_trait;
use keelson_schema::{Object, Text, Value};

use crate::Refusal;
use crate::admission::attempt::Held;
use crate::admission::tree::{fields, list, structs, text};
use crate::admission::{Attempt, Companions, Operation, Plugin};
use crate::refusal::Qualified;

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
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        match attempt.operation {
            Operation::Create => attempt.is_of("", "pods"),
            Operation::Update => attempt.is_of("", "pods/ephemeralcontainers"),
            Operation::Delete | Operation::Connect => false,
        }
    }

    async fn admit(
        &self,
        attempt: &Attempt<'_>,
        pod: Option<&mut Object>,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        let Some(pod) = pod.filter(|_| attempt.operation == Operation::Create) else { return Ok(()) };
        if is_mirror(pod) {
            return self.validate(attempt, Some(pod), old, along).await;
        }
        if text(pod, &["spec", "serviceAccountName"]).is_empty() {
            for name in ["serviceAccountName", "serviceAccount"] {
                pod.child("spec").set(Text::fixed(name), Value::from(DEFAULT));
            }
        }
        let account = account(attempt, pod).await?.object;
        let wish = |object: &Object, path: &[&str]| object.at(path).and_then(Value::as_bool);
        let mounts = wish(pod, &["spec", "automountServiceAccountToken"])
            .or_else(|| wish(&account, &["automountServiceAccountToken"]));
        if mounts.unwrap_or(true) {
            mount::token(pod, || {
                let mut random = [0; 5];
                attempt.server.ambient.random(&mut random);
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
        limits::check(&account, pod).map_err(|why| attempt.forbidden(Some(pod), &why))
    }

    async fn validate(
        &self,
        attempt: &Attempt<'_>,
        pod: Option<&Object>,
        _: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        let Some(pod) = pod else { return Ok(()) };
        let forbidden = |why: &str| Err(attempt.forbidden(Some(pod), why));
        let is_new = attempt.operation == Operation::Create;
        if is_new && is_mirror(pod) {
            return mirror_fault(pod).map_or(Ok(()), forbidden);
        }
        if text(pod, &["spec", "serviceAccountName"]).is_empty() {
            let name = text(pod, &["metadata", "name"]);
            return forbidden(&format!(
                "no service account specified for pod {}/{name}",
                attempt.namespace()
            ));
        }
        let held = account(attempt, pod).await?;
        along.rely_on(&held);
        let account = held.object;
        if is_new {
            limits::check(&account, pod).map_err(|why| attempt.forbidden(Some(pod), &why))
        } else {
            limits::check_ephemeral(&account, pod).map_err(Refusal::unclassified)
        }
    }
}

/// Whether a pod mirrors a kubelet's static pod.
pub(super) fn is_mirror(pod: &Object) -> bool {
    pod.at(&["metadata", "annotations", MIRROR]).is_some()
}

/// A reference that a mirror pod may not have, since its kubelet runs it regardless of the API.
fn mirror_fault(pod: &Object) -> Option<&'static str> {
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
async fn account(attempt: &Attempt<'_>, pod: &Object) -> Result<Held, Refusal> {
    let (namespace, name) = (attempt.namespace(), text(pod, &["spec", "serviceAccountName"]));
    for tried in 0..if name == DEFAULT { ATTEMPTS } else { 1 } {
        if tried > 0 {
            let mut random = [0];
            attempt.server.ambient.random(&mut random);
            attempt.server.ambient.sleep(PAUSE + PAUSE * u32::from(random[0]) / 256).await;
        }
        if let Some(held) = attempt.get(ACCOUNTS, namespace, name).await? {
            return Ok(held);
        }
    }
    let missing = Refusal::not_found(Qualified { group: "", name: "serviceaccount" }, name).message;
    let why = format!("error looking up service account {namespace}/{name}: {missing}");
    Err(attempt.forbidden(Some(pod), &why))
}
