//! `StorageObjectInUseProtection`: adds the protection finalizer to volumes, claims and VolumeAttributesClasses.
//!
//! A controller removes it once the object is unused.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/storage/storageobjectinuseprotection`.

use async_trait::async_trait;
use keelson_schema::{Object, Value};

use crate::Refusal;
use crate::admission::tree::{list, push};
use crate::admission::{Attempt, Operation, Plugin};
use crate::metadata;

pub(super) struct StorageInUse;

fn finalizer(attempt: &Attempt<'_>) -> Option<&'static str> {
    Some(match (attempt.served.resource.group, attempt.served.resource.name) {
        ("", "persistentvolumes") => "kubernetes.io/pv-protection",
        ("", "persistentvolumeclaims") => "kubernetes.io/pvc-protection",
        ("storage.k8s.io", "volumeattributesclasses") => "kubernetes.io/vac-protection",
        _ => return None,
    })
}

#[async_trait]
impl Plugin for StorageInUse {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        attempt.operation == Operation::Create && finalizer(attempt).is_some()
    }

    async fn change(
        &self,
        attempt: &Attempt<'_>,
        object: &mut Object,
        _: Option<&Object>,
    ) -> Result<(), Refusal> {
        let Some(finalizer) = finalizer(attempt) else { return Ok(()) };
        let held = list(object, &["metadata", "finalizers"]);
        if !held.iter().any(|held| held.as_str() == Some(finalizer)) {
            push(metadata::of(object), "finalizers", Value::from(finalizer));
        }
        Ok(())
    }
}
