//! `NamespaceLifecycle`: rejects creates in a missing or terminating namespace, and the deletion of system namespaces.
//!
//! # Invariants
//! - The object is written only if the namespace is unchanged since it was read.
//!
//! Source: k8s.io/apiserver `admission/plugin/namespace/lifecycle`.

use async_trait::async_trait;
use keelson_schema::{Object, Value};

use crate::StatusError;
use crate::admission::{AdmissionAttributes, Operation, Plugin, TxnExtras};
use crate::catalog::Kind;
use crate::status_error::{Qualified, StatusCause};
use crate::storage_codec;
use crate::store::{Write, WriteOp};

const NAMESPACES: Qualified<'_> = Qualified { group: "", name: "namespaces" };
/// Every terminating namespace contains these bytes; without them there is no need to decode it.
const TERMINATING: &str = "Terminating";

pub(super) struct NamespaceLifecycle;

#[async_trait]
impl Plugin for NamespaceLifecycle {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        match attributes.operation {
            Operation::Delete => attributes.is_for("", "namespaces"),
            // An access review must not reveal which namespaces exist.
            Operation::Create => {
                attributes.served.resource.namespaced
                    && !attributes.is_for("authorization.k8s.io", "localsubjectaccessreviews")
            }
            Operation::Update | Operation::Connect => false,
        }
    }

    async fn admit(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: Option<&mut Object>,
        _: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        if attributes.operation == Operation::Delete {
            return match attributes.info.name.as_str() {
                "default" | "kube-system" | "kube-public" => {
                    Err(attributes.forbidden(None, "this namespace may not be deleted"))
                }
                _ => Ok(()),
            };
        }
        let namespace = attributes.namespace();
        let key = format!("/registry/namespaces/{namespace}");
        let found = attributes.value(&key).await?;
        let found = found.ok_or_else(|| StatusError::not_found(NAMESPACES, namespace))?;
        extras.add(Write { key, mod_revision: found.revision, op: WriteOp::Compare });
        // Most namespaces are not terminating, which shows without decoding.
        if !found.value.windows(TERMINATING.len()).any(|bytes| bytes == TERMINATING.as_bytes()) {
            return Ok(());
        }
        let kind = Kind { group: "", version: "v1", kind: "Namespace" };
        let found = storage_codec::decode(attributes.schema(), &found, kind)?;
        if found.at(&["status", "phase"]).and_then(Value::as_str) != Some(TERMINATING) {
            return Ok(());
        }
        let why =
            format!("unable to create new content in namespace {namespace} because it is being terminated");
        let mut refusal = attributes.forbidden(object.as_deref(), &why);
        refusal.details.get_or_insert_default().causes.push(StatusCause {
            reason: "NamespaceTerminating",
            message: format!("namespace {namespace} is being terminated"),
            field: "metadata.namespace".to_owned(),
        });
        Err(refusal)
    }
}
