//! Storage protection: finalizers that keep claims, volumes and attributes classes from deletion while they are in use.
//!
//! # Invariants
//! - A terminating object never gets the finalizer.
//!
//! Source: k8s.io/kubernetes `pkg/controller/volume` (`protectionutil`, `pvcprotection`, `pvprotection`, `vacprotection`).

mod pv_protection;
mod pvc_protection;
mod vac_protection;

use keelson_client::{ApiError, Client, IgnoreNotFound};
use serde_json::Value;

pub(crate) use pv_protection::PvProtection;
pub(crate) use pvc_protection::PvcProtection;
pub(crate) use vac_protection::VacProtection;

struct ProtectionFinalizer {
    client: Client,
    finalizer: &'static str,
}

impl ProtectionFinalizer {
    /// Whether an object is terminating and has the finalizer.
    fn is_deletion_candidate(&self, object: &Value) -> bool {
        !object["metadata"]["deletionTimestamp"].is_null() && self.is_on(object)
    }

    fn is_on(&self, object: &Value) -> bool {
        finalizers(object).contains(&self.finalizer.into())
    }

    /// Adds the finalizer, if it is needed.
    async fn protect(&self, path: &str, object: Value) -> Result<(), ApiError> {
        if !object["metadata"]["deletionTimestamp"].is_null() || self.is_on(&object) {
            return Ok(());
        }
        let mut wanted = finalizers(&object);
        wanted.push(self.finalizer.into());
        self.write(path, object, wanted).await
    }

    /// Removes the finalizer.
    async fn release(&self, path: &str, object: Value) -> Result<(), ApiError> {
        let mut wanted = finalizers(&object);
        wanted.retain(|held| held != self.finalizer);
        self.write(path, object, wanted).await
    }

    async fn write(&self, path: &str, mut object: Value, finalizers: Vec<Value>) -> Result<(), ApiError> {
        object["metadata"]["finalizers"] = finalizers.into();
        self.client.update(path, &object).await.ignore_not_found().map(drop)
    }
}

fn finalizers(object: &Value) -> Vec<Value> {
    object["metadata"]["finalizers"].as_array().cloned().unwrap_or_default()
}
