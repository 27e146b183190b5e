//! Validation of `storage.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/apis/storage/validation`, `pkg/registry/storage`, `pkg/api/storage`.

mod attachments;
mod capacity;
mod classes;
mod drivers;

use super::rules::Rules;

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "StorageClass" => {
            Rules::new(classes::created, classes::updated).warn(|object, _| classes::warnings(object))
        }
        "VolumeAttributesClass" => Rules::new(classes::attributes_created, classes::attributes_updated),
        "VolumeAttachment" => {
            Rules::new(attachments::created, attachments::updated).status(attachments::updated)
        }
        "CSIDriver" => Rules::new(drivers::created, drivers::updated).warn(drivers::warnings),
        "CSINode" => Rules::new(drivers::node_created, drivers::node_updated),
        "CSIStorageCapacity" => {
            Rules::new(capacity::created, capacity::updated).warn(|object, _| capacity::warnings(object))
        }
        _ => Rules::default(),
    }
}
