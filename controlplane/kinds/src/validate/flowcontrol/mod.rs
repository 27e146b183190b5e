//! Validation of `flowcontrol.apiserver.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/apis/flowcontrol/validation`.

mod priority_levels;
mod schemas;

use std::collections::BTreeSet;
use std::sync::LazyLock;

use bytes::Bytes;
use keelson_schema::codec::{self, Format};
use keelson_schema::{Object, Schema, Value};

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::rules::Rules;
use crate::tree::text;

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "FlowSchema" => Rules::new(schemas::created, |out, object, _| schemas::created(out, object))
            .status(|out, object, _| conditions(out, object)),
        "PriorityLevelConfiguration" => {
            Rules::new(priority_levels::created, |out, object, _| priority_levels::created(out, object))
                .status(|out, object, _| conditions(out, object))
        }
        _ => Rules::default(),
    }
}

/// The mandatory bootstrap objects, whose specs are fixed because requests that match nothing else depend on them; the same as in
/// `controlplane/boot/objects.txt`.
static MANDATORY: LazyLock<Vec<Object>> = LazyLock::new(|| {
    let decode = |line: &'static str| {
        let body = Bytes::from_static(line.as_bytes());
        let read = codec::decode(Schema::current(), Format::Json, &body, None, false);
        read.expect("an object of this project").object
    };
    include_str!("mandatory.jsonl").lines().map(decode).collect()
});

/// The fixed spec of a mandatory object.
fn mandatory(kind: &str, name: &str) -> Option<&'static Value> {
    let mut all = MANDATORY.iter();
    all.find(|object| object.kind() == kind && text(object, &["metadata", "name"]) == name)?.get("spec")
}

fn conditions(out: &mut ErrorList, object: &FieldRef) {
    let status = object.get("status");
    let mut given = BTreeSet::new();
    for condition in status.get("conditions").items() {
        let kind = condition.get("type");
        if !given.insert(kind.str()) {
            out.duplicate(&kind, kind.str());
        }
        out.require(&kind);
    }
}
