//! `NamespaceExists` and `NamespaceAutoProvision`, the predecessors of [`super::namespace_lifecycle`].
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/namespace`.

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, StatusCode, header};
use keelson_schema::Object;

use crate::Refusal;
use crate::access::{Identity, MASTERS};
use crate::admission::{Attempt, Companions, Operation, Plugin};
use crate::refusal::Qualified;

const NAMESPACES: Qualified<'_> = Qualified { group: "", name: "namespaces" };

/// Rejects writes in a missing namespace.
pub(super) struct Exists;

#[async_trait]
impl Plugin for Exists {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        attempt.operation != Operation::Connect && !attempt.namespace().is_empty()
    }

    async fn validate(
        &self,
        attempt: &Attempt<'_>,
        _: Option<&Object>,
        _: Option<&Object>,
        _: &mut Companions,
    ) -> Result<(), Refusal> {
        let name = attempt.namespace();
        let found = attempt.value(&format!("/registry/namespaces/{name}")).await?;
        found.map(drop).ok_or_else(|| Refusal::not_found(NAMESPACES, name))
    }
}

/// Creates a missing namespace on the first create in it.
pub(super) struct AutoProvision;

#[async_trait]
impl Plugin for AutoProvision {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        attempt.operation == Operation::Create && !attempt.dry_run && !attempt.namespace().is_empty()
    }

    async fn admit(
        &self,
        attempt: &Attempt<'_>,
        object: Option<&mut Object>,
        _: Option<&Object>,
        _: &mut Companions,
    ) -> Result<(), Refusal> {
        let name = attempt.namespace();
        if attempt.value(&format!("/registry/namespaces/{name}")).await?.is_some() {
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
        let request = request.map_err(|error| Refusal::internal(&error.to_string()))?;
        let answer = attempt.server.answer(&request).await;
        // The next read shows it.
        attempt.look_again();
        match answer.status() {
            StatusCode::CREATED | StatusCode::CONFLICT => Ok(()),
            status => {
                Err(attempt.forbidden(object.as_deref(), &format!("could not create namespace: {status}")))
            }
        }
    }
}
