//! Quota usage of PersistentVolumeClaims: count and requested storage, in total and by storage class.
//!
//! Source: k8s.io/kubernetes `pkg/quota/v1/evaluator/core/persistent_volume_claims.go`.

use keelson_schema::{Object, Value};

use super::{Quantity, ResourceList};
use crate::tree::text;

const CLAIMS: &str = "persistentvolumeclaims";
const STORAGE: &str = "requests.storage";
/// Separates the storage class from the resource name.
const OF_CLASS: &str = ".storageclass.storage.k8s.io/";

pub(super) fn tracks(name: &str) -> bool {
    let counted = name.split_once(OF_CLASS).map_or(name, |(_, counted)| counted);
    name == "count/persistentvolumeclaims" || counted == CLAIMS || counted == STORAGE
}

pub(super) fn usage(claim: &Object) -> ResourceList {
    let mut sum = ResourceList::default();
    sum.set("count/persistentvolumeclaims", Quantity::count(1));
    let class = match claim.at(&["metadata", "annotations", "volume.beta.kubernetes.io/storage-class"]) {
        Some(class) => class.as_str().unwrap_or_default(),
        None => text(claim, &["spec", "storageClassName"]),
    };
    let mut count = |name: &str, amount: Quantity| {
        sum.set(name, amount);
        if !class.is_empty() {
            sum.set(format!("{class}{OF_CLASS}{name}"), amount);
        }
    };
    count(CLAIMS, Quantity::count(1));
    if let Some(storage) = storage(claim) {
        count(STORAGE, storage);
    }
    sum
}

/// The requested storage, or the storage allocated by a resize if that is more.
fn storage(claim: &Object) -> Option<Quantity> {
    let of = |value: &Value| Quantity::of(Some(value)).rounded_up();
    let requested = of(claim.at(&["spec", "resources", "requests", "storage"])?);
    let allocated = claim.at(&["status", "allocatedResources", "storage"]).map(of);
    Some(allocated.filter(|allocated| *allocated > requested).unwrap_or(requested))
}
