//! The controllers of persistent storage: binding, provisioning, growth, attachment, and the finalizers that keep claims, volumes
//! and attributes classes from deletion while they are in use.
//!
//! # Invariants
//! - A terminating object never gets a protection finalizer.
//!
//! Source: k8s.io/kubernetes `pkg/controller/volume`.

mod attachdetach;
mod ephemeral;
mod expand;
pub mod local_path;
mod migration;
mod persistentvolume;
mod pv_protection;
mod pvc_protection;
mod stored;
mod vac_protection;

use std::time::Duration;

use keelson_client::{ApiError, Client, IgnoreNotFound};
use serde_json::Value;

pub(crate) use attachdetach::AttachDetach;
pub(crate) use ephemeral::EphemeralVolume;
pub(crate) use expand::Expander;
pub(crate) use local_path::LocalPathProvisioner;
pub(crate) use persistentvolume::PersistentVolumeBinder;
pub(crate) use pv_protection::PvProtection;
pub(crate) use pvc_protection::PvcProtection;
pub(crate) use vac_protection::VacProtection;

/// The Event about a lasting obstacle is repeated after this time, since Events expire after an hour.
const REPEATED_AFTER: Duration = Duration::from_secs(30 * 60);

/// Whether a text can be an object's name in a path. The API server does not validate the references between claims, volumes and
/// nodes.
fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.len() <= 253
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.'))
}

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
