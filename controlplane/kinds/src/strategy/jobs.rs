//! The strategy of Jobs.
//!
//! Source: k8s.io/kubernetes `pkg/registry/batch/job/strategy.go` (`generateSelector`).

use keelson_schema::{Object, Text, Value};

use super::StrategyContext;
use crate::tree::text;

/// Source: k8s.io/kubernetes `pkg/registry/batch/job/storage/storage.go`.
pub(super) const ORPHAN_WARNING: &str = "child pods are preserved by default when jobs are deleted; set \
    propagationPolicy=Background to remove them or set propagationPolicy=Orphan to suppress this warning";

/// Selects the job's pods by its UID, unless `manualSelector` is set.
pub(super) fn generate_selector(object: &mut Object, context: StrategyContext<'_>) {
    if object.at(&["spec", "manualSelector"]).and_then(Value::as_bool) == Some(true) {
        return;
    }
    let own = |object: &Object, field| text(object, &["metadata", field]).to_owned();
    let (name, uid) = (own(object, "name"), own(object, "uid"));
    let is_shared = context.is_unlabelled && object.at(&["spec", "template", "metadata", "labels"]).is_some();
    let spec = object.child("spec");
    let labels = spec.child("template").child("metadata").child("labels");
    let by = [
        ("job-name", &name),
        ("batch.kubernetes.io/job-name", &name),
        ("controller-uid", &uid),
        ("batch.kubernetes.io/controller-uid", &uid),
    ];
    for (label, value) in by {
        if labels.get(label).is_none() {
            labels.set(Text::fixed(label), Value::from(value.as_str()));
        }
    }
    sort(labels);
    let labels = Value::Object(labels.clone());
    let selected = spec.child("selector").child("matchLabels");
    if selected.get("batch.kubernetes.io/controller-uid").is_none() {
        selected.set(Text::fixed("batch.kubernetes.io/controller-uid"), Value::from(uid.as_str()));
    }
    // Upstream has one map for both then.
    if is_shared {
        object.child("metadata").set(Text::fixed("labels"), labels);
    }
}

/// Puts the entries of a map in their order.
fn sort(map: &mut Object) {
    let mut entries = std::mem::take(map).into_entries();
    entries.sort_by(|(one, _), (other, _)| one.cmp(other));
    *map = Object::from_entries(entries);
}
