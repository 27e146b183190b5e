//! `PersistentVolumeClaimResize`: a claim may grow only if its StorageClass allows volume expansion.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/storage/persistentvolume/resize`.

use async_trait::async_trait;
use keelson_kinds::quota::Quantity;
use keelson_schema::Object;

use crate::StatusError;
use crate::admission::tree::{is_true, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin};
use crate::status_error::Qualified;

const CLASSES: Qualified<'_> = Qualified { group: "storage.k8s.io", name: "storageclasses" };

pub(super) struct ClaimResize;

#[async_trait]
impl Plugin for ClaimResize {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation == Operation::Update && attributes.is_for("", "persistentvolumeclaims")
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        claim: &Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        let Some(old) = old else { return Ok(()) };
        let size = |claim: &Object| Quantity::of(claim.at(&["spec", "resources", "requests", "storage"]));
        if size(claim) <= size(old) {
            return Ok(());
        }
        if text(old, &["status", "phase"]) != "Bound" {
            let why = "Only bound persistent volume claims can be expanded";
            return Err(attributes.forbidden(Some(claim), why));
        }
        let name = class(claim);
        let grows = match name {
            "" => false,
            name if name != class(old) => false,
            name => {
                let found = attributes.get(CLASSES, "", name).await?;
                found.is_some_and(|found| is_true(&found.object, &["allowVolumeExpansion"]))
            }
        };
        if grows {
            return Ok(());
        }
        let why = "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must \
                   support resize";
        Err(attributes.forbidden(Some(claim), why))
    }
}

fn class(claim: &Object) -> &str {
    let older = claim.at(&["metadata", "annotations", "volume.beta.kubernetes.io/storage-class"]);
    match older.and_then(keelson_schema::Value::as_str) {
        Some(older) => older,
        None => text(claim, &["spec", "storageClassName"]),
    }
}
