//! Warnings about finalizer names that are not domain-qualified.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/registry/customresource/validator.go` (`validateKubeFinalizerName`),
//! `strategy.go`.

use std::collections::BTreeSet;

use keelson_schema::go::quoted;
use keelson_schema::{Object, Value, names};

const KNOWN: [&str; 3] = ["foregroundDeletion", "kubernetes", "orphan"];

/// The warnings for finalizers that the old object did not have.
pub(super) fn warnings(object: &Object, old: Option<&Object>) -> Vec<String> {
    let all = |object: &'_ Object| -> BTreeSet<String> {
        let list = object.object("metadata").map(|metadata| metadata.list("finalizers")).unwrap_or_default();
        list.iter().filter_map(Value::as_str).map(str::to_owned).collect()
    };
    let held = old.map(all).unwrap_or_default();
    let mut found = Vec::new();
    for name in all(object).difference(&held) {
        let mut warn = |why: &str| found.push(format!("metadata.finalizers: {}: {why}", quoted(name)));
        names::label_key(name).iter().for_each(|why| warn(why));
        if name.contains('/') || KNOWN.contains(&&**name) {
            continue;
        }
        let path = if name.contains('.') { " including a path (/)" } else { "" };
        warn(&format!(
            "prefer a domain-qualified finalizer name{path} to avoid accidental conflicts with other finalizer writers"
        ));
    }
    found
}
