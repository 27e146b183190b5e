//! `NamespaceLifecycle`: rejects creates in a missing or terminating namespace, and the deletion of system namespaces.
//!
//! # Invariants
//! - The object is written only if the namespace is unchanged since it was read.
//!
//! Source: k8s.io/apiserver `admission/plugin/namespace/lifecycle`.

use async_trait::async_trait;
use keelson_schema::{Object, Value};

use crate::Refusal;
use crate::admission::{Attempt, Companions, Operation, Plugin};
use crate::catalog::Kind;
use crate::kept;
use crate::refusal::{Cause, Qualified};
use crate::store::{Then, Write};

const NAMESPACES: Qualified<'_> = Qualified { group: "", name: "namespaces" };
/// Every terminating namespace contains these bytes; without them there is no need to decode it.
const TERMINATING: &str = "Terminating";

pub(super) struct NamespaceLifecycle;

#[async_trait]
impl Plugin for NamespaceLifecycle {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        match attempt.operation {
            Operation::Delete => attempt.is_of("", "namespaces"),
            // An access review must not reveal which namespaces exist.
            Operation::Create => {
                attempt.served.resource.namespaced
                    && !attempt.is_of("authorization.k8s.io", "localsubjectaccessreviews")
            }
            Operation::Update | Operation::Connect => false,
        }
    }

    async fn admit(
        &self,
        attempt: &Attempt<'_>,
        object: Option<&mut Object>,
        _: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        if attempt.operation == Operation::Delete {
            return match attempt.info.name.as_str() {
                "default" | "kube-system" | "kube-public" => {
                    Err(attempt.forbidden(None, "this namespace may not be deleted"))
                }
                _ => Ok(()),
            };
        }
        let namespace = attempt.namespace();
        let key = format!("/registry/namespaces/{namespace}");
        let found = attempt.value(&key).await?;
        let found = found.ok_or_else(|| Refusal::not_found(NAMESPACES, namespace))?;
        along.add(Write { key, after: found.revision, then: Then::Keep });
        // Most namespaces are not terminating, which shows without decoding.
        if !found.value.windows(TERMINATING.len()).any(|bytes| bytes == TERMINATING.as_bytes()) {
            return Ok(());
        }
        let kind = Kind { group: "", version: "v1", kind: "Namespace" };
        let found = kept::open(attempt.schema(), &found, kind)?;
        if found.at(&["status", "phase"]).and_then(Value::as_str) != Some(TERMINATING) {
            return Ok(());
        }
        let why =
            format!("unable to create new content in namespace {namespace} because it is being terminated");
        let mut refusal = attempt.forbidden(object.as_deref(), &why);
        refusal.details.get_or_insert_default().causes.push(Cause {
            reason: "NamespaceTerminating",
            message: format!("namespace {namespace} is being terminated"),
            field: "metadata.namespace".to_owned(),
        });
        Err(refusal)
    }
}
