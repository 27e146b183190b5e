//! The `eviction` subresource: deletes a pod if its disruption budget allows it.
//!
//! # Invariants
//! - A healthy pod is evicted only by taking a disruption from its budget.
//! - The pod's `DisruptionTarget` condition records the eviction.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/pod/storage/eviction.go`.

use keelson_schema::{Object, Value};

use super::conditions::{self, Condition};
use crate::StatusError;
use crate::admission::{Operation, TxnExtras};
use crate::metadata;
use crate::request::options::{DeleteOptions, WriteKind, WriteOptions};
use crate::response::{self, ApiResponse};
use crate::rest::write::body::DecodedBody;
use crate::rest::write::delete;
use crate::rest::{Call, body_format};

/// Maximum number of attempts on conflicts.
const ATTEMPTS: usize = 20;
const EVICTED: Condition = Condition {
    kind: "DisruptionTarget",
    reason: "EvictionByEvictionAPI",
    message: "Eviction API: evicting",
};

impl Call<'_> {
    /// Whether the body is an eviction, which is accepted in every version that it ever had.
    pub(in crate::rest) fn is_eviction(&self) -> bool {
        self.info.subresource == "eviction"
    }

    pub(in crate::rest) async fn evict(&self) -> Result<ApiResponse, StatusError> {
        let negotiated = self.negotiate()?;
        body_format(self.request)?;
        let options = WriteOptions::parse(self.query);
        Self::check_options("CreateOptions", &options.validate(WriteKind::CreateOrUpdate))?;
        let DecodedBody { object: mut eviction, mut warnings } = self.decode_body(&options).await?;
        metadata::ensure_namespace(metadata::of(&mut eviction), self.namespace())?;
        let attempt = self.admission_attributes(Operation::Create, options.is_dry_run())?;
        let mut extras = TxnExtras::default();
        attempt.admit(Some(&mut eviction), None, &mut extras).await?;
        if eviction.at(&["metadata", "name"]).and_then(Value::as_str) != Some(&self.info.name) {
            return Err(StatusError::bad_request("name in URL does not match name in Eviction object"));
        }
        let mut asked = eviction.object("deleteOptions").map(delete::from_body).unwrap_or_default();
        match (asked.dry_run.is_empty(), options.dry_run.is_empty()) {
            (true, _) => asked.dry_run = options.dry_run,
            (false, false) if asked.dry_run != options.dry_run => {
                return Err(StatusError::unclassified(format!(
                    "Non-matching dry-run options in request and content: [{}] and [{}]",
                    options.dry_run.join(" "),
                    asked.dry_run.join(" "),
                )));
            }
            _ => {}
        }
        Self::check_options("DeleteOptions", &asked.validate())?;
        attempt.validate(Some(&eviction), None, &mut extras).await?;
        extras.drain_warnings(&mut warnings);
        let mut tried = 1;
        loop {
            match self.try_evict(&asked).await {
                // A conflict is returned at once only to a client that set a resource version precondition.
                Err(error) if error.code == 409 && asked.resource_version.is_none() && tried < ATTEMPTS => {
                    tried += 1;
                }
                Err(error) => return Err(error),
                Ok(()) => return Ok(response::with_warnings(self.created_status(&negotiated), &warnings)),
            }
        }
    }

    async fn try_evict(&self, asked: &DeleteOptions) -> Result<(), StatusError> {
        let name = &self.info.name;
        let pod = self.decode_stored(&self.get_stored(name).await?)?;
        let mut options = asked.clone();
        let is_fixed = if can_ignore_budget(&pod) {
            // A pending pod may be running, and count for the budget, a moment later.
            pod.at(&["metadata", "deletionTimestamp"]).is_none() && phase(&pod) == "Pending"
        } else {
            self.check_budget(&pod, asked.is_dry_run()).await?
        };
        if is_fixed && options.resource_version.is_none() {
            let version = pod.at(&["metadata", "resourceVersion"]).and_then(Value::as_str);
            options.resource_version = version.map(str::to_owned);
        }
        if !options.is_dry_run() {
            let now = self.server.ambient.now();
            let revision = self.guaranteed_update(name, false, |pod| {
                self.check_preconditions(pod, &options)?;
                conditions::set_true(pod.child("status"), EVICTED, &now);
                Ok(())
            });
            let revision = revision.await?;
            options.resource_version = options.resource_version.map(|_| revision.to_string());
        }
        self.delete_object(name, &options, &mut Vec::new()).await.map(drop)
    }
}

/// Whether no budget counts the pod.
fn can_ignore_budget(pod: &Object) -> bool {
    matches!(phase(pod), "Succeeded" | "Failed" | "Pending")
        || pod.at(&["metadata", "deletionTimestamp"]).is_some()
}

fn phase(pod: &Object) -> &str {
    pod.at(&["status", "phase"]).and_then(Value::as_str).unwrap_or_default()
}
