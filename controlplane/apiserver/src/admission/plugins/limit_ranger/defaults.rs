//! Default requests and limits of containers.
//!
//! # Invariants
//! - Explicit values are preserved.
//! - The defaults that were set are recorded in an annotation.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/limitranger` (`mergePodResourceRequirements`).

use keelson_schema::{Object, Value};

use crate::admission::tree::{insert, structs, structs_mut, text};
use crate::metadata;

const ANNOTATION: &str = "kubernetes.io/limit-ranger";

/// Gives containers the defaults of a LimitRange.
pub(super) fn set(pod: &mut Object, range: &Object) {
    let mut notes = Vec::new();
    for (containers, called) in [("containers", "container"), ("initContainers", "init container")] {
        for container in structs_mut(pod.child("spec"), containers) {
            let sides = [("requests", "defaultRequest", "request"), ("limits", "default", "limit")];
            for (side, defaults, word) in sides {
                let missing = missing(container, side, range, defaults);
                let names: Vec<&str> = missing.iter().map(|(resource, _)| resource.as_str()).collect();
                if names.is_empty() {
                    continue;
                }
                notes.push(format!(
                    "{} {word} for {called} {}",
                    names.join(", "),
                    text(container, &["name"])
                ));
                for (resource, amount) in &missing {
                    insert(container.child("resources").child(side), resource, amount.clone());
                }
            }
        }
    }
    if !notes.is_empty() {
        let notes = format!("LimitRanger plugin set: {}", notes.join("; "));
        insert(metadata::of(pod).child("annotations"), ANNOTATION, Value::from(notes.as_str()));
    }
}

/// The defaults for resources that a container omits, sorted by name. Of several the last wins.
fn missing(container: &Object, side: &str, range: &Object, defaults: &str) -> Vec<(String, Value)> {
    let mut all = Object::new();
    for limit in structs(range, &["spec", "limits"]).filter(|limit| text(limit, &["type"]) == "Container") {
        for (resource, amount) in limit.object(defaults).into_iter().flat_map(Object::iter) {
            insert(&mut all, resource, amount.clone());
        }
    }
    let is_missing = |resource: &str| container.at(&["resources", side, resource]).is_none();
    let missing = all.iter().filter(|(resource, _)| is_missing(resource));
    missing.map(|(resource, amount)| (resource.as_str().to_owned(), amount.clone())).collect()
}
