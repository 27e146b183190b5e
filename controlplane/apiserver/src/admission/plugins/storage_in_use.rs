//! `StorageObjectInUseProtection`: adds the protection finalizer to volumes, claims and VolumeAttributesClasses.
//!
//! A controller removes it once the object is unused.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/storage/storageobjectinuseprotection`.

use async_trait::async_trait;
use keelson_schema::{Object, Value};

use crate::StatusError;
use crate::admission::tree::{list, push};
use crate::admission::{AdmissionAttributes, Operation, Plugin};
use crate::metadata;

pub(super) struct StorageInUse;

fn finalizer(attributes: &AdmissionAttributes<'_>) -> Option<&'static str> {
    Some(match (attributes.served.resource.group, attributes.served.resource.name) {
        ("", "persistentvolumes") => "kubernetes.io/pv-protection",
        ("", "persistentvolumeclaims") => "kubernetes.io/pvc-protection",
        ("storage.k8s.io", "volumeattributesclasses") => "kubernetes.io/vac-protection",
        _ => return None,
    })
}

#[async_trait]
impl Plugin for StorageInUse {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation == Operation::Create && finalizer(attributes).is_some()
    }

    async fn admit_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &mut Object,
        _: Option<&Object>,
    ) -> Result<(), StatusError> {
        let Some(finalizer) = finalizer(attributes) else { return Ok(()) };
        let held = list(object, &["metadata", "finalizers"]);
        if !held.iter().any(|held| held.as_str() == Some(finalizer)) {
            push(metadata::of(object), "finalizers", Value::from(finalizer));
        }
        Ok(())
    }
}
