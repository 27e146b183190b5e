//! `NamespaceExists` and `NamespaceAutoProvision`, the predecessors of [`super::namespace_lifecycle`].
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/namespace`.

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, StatusCode, header};
use keelson_schema::Object;

use crate::StatusError;
use crate::access::{Identity, MASTERS};
use crate::admission::{AdmissionAttributes, Operation, Plugin, TxnExtras};
use crate::status_error::Qualified;

const NAMESPACES: Qualified<'_> = Qualified { group: "", name: "namespaces" };

/// Rejects writes in a missing namespace.
pub(super) struct Exists;

#[async_trait]
impl Plugin for Exists {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation != Operation::Connect && !attributes.namespace().is_empty()
    }

    async fn validate(
        &self,
        attributes: &AdmissionAttributes<'_>,
        _: Option<&Object>,
        _: Option<&Object>,
        _: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let name = attributes.namespace();
        let found = attributes.value(&format!("/registry/namespaces/{name}")).await?;
        found.map(drop).ok_or_else(|| StatusError::not_found(NAMESPACES, name))
    }
}

/// Creates a missing namespace on the first create in it.
pub(super) struct AutoProvision;

#[async_trait]
impl Plugin for AutoProvision {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation == Operation::Create && !attributes.dry_run && !attributes.namespace().is_empty()
    }

    async fn admit(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: Option<&mut Object>,
        _: Option<&Object>,
        _: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let name = attributes.namespace();
        if attributes.value(&format!("/registry/namespaces/{name}")).await?.is_some() {
            return Ok(());
        }
        let body = serde_json::json!({
            "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name }
        });
        let request = Request::post("/api/v1/namespaces")
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::USER_AGENT, "kube-apiserver")
            .extension(Identity::new("system:apiserver", [MASTERS.to_owned()]))
            .body(Bytes::from(body.to_string()));
        let request = request.map_err(|error| StatusError::internal(&error.to_string()))?;
        let answer = attributes.server.handle(&request).await;
        // The next read shows it.
        attributes.refresh();
        match answer.status() {
            StatusCode::CREATED | StatusCode::CONFLICT => Ok(()),
            status => {
                Err(attributes.forbidden(object.as_deref(), &format!("could not create namespace: {status}")))
            }
        }
    }
}
