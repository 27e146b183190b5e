//! Validation of a pod's `resize` subresource.
//!
//! # Invariants
//! - Fields that the subresource does not write have already been reset to the old pod's.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidatePodResize`).

use keelson_schema::{Object, Text, Value};

use super::super::error_list::ErrorList;
use super::super::field_ref::{FieldRef, Path};
use super::super::internal;
use super::super::metadata;
use super::{PodOptions, annotations, pod};
use crate::strategy::qos_class;
use crate::tree::{is_empty, put};

const MUTABLE: &str = "only cpu and memory resources are mutable";
const CONTAINERS: [&str; 2] = ["initContainers", "containers"];

pub(crate) fn resized(out: &mut ErrorList, pod: &FieldRef, old: &FieldRef) {
    let (spec, old_spec) = (pod.get("spec"), old.get("spec"));
    if let Some(kind) = unresizable_kind(old) {
        let at = FieldRef { path: Path::Key(&Path::Root, ""), value: None };
        return out.forbidden(&at, &format!("{kind} pods cannot be resized"));
    }
    metadata::updated(out, &pod.get("metadata"), &old.get("metadata"));
    pod::validate_common(out, pod, PodOptions::from_old(&old.get("metadata"), &old_spec));
    let status = old.get("status");
    let class = status.get("qosClass").str();
    let computed = |pod: &FieldRef| pod.object().map_or("", qos_class);
    if computed(pod) != if class.is_empty() { computed(old) } else { class } {
        let shown = pod.get("status").get("qosClass").str();
        out.invalid_str(&spec, shown, "Pod QOS Class may not change as a result of resizing");
    }
    let running = |status: &FieldRef| status.get("state").get("running").is_set();
    let node =
        status.get("containerStatuses").items().find(running).map(|status| status.get("resources").is_set());
    if node == Some(false) {
        out.forbidden(&spec, "Pod running on node without support for resize");
    }
    let mut munged = spec.object().cloned().unwrap_or_default();
    if has_pod_level_resources(&spec) || has_pod_level_resources(&old_spec) {
        pod_level_resources(out, &spec, &old_spec, &mut munged);
    }
    if !same_containers(out, &spec, &old_spec) {
        return;
    }
    each_container(out, &spec, &old_spec, &mut munged);
    if out.len() == 0
        && !internal::semantic_equal("core.PodSpec", Some(&Value::Object(munged)), old_spec.value)
    {
        out.forbidden(&spec, MUTABLE);
    }
}

/// Static and Windows pods cannot be resized.
fn unresizable_kind(pod: &FieldRef) -> Option<&'static str> {
    let (metadata, spec) = (pod.get("metadata"), pod.get("spec"));
    if metadata.get("annotations").key(annotations::MIRROR).is_set() {
        return Some("static");
    }
    (spec.get("os").get("name").str() == "windows").then_some("windows")
}

fn has_pod_level_resources(spec: &FieldRef) -> bool {
    let resources = spec.get("resources");
    resources.get("requests").len() + resources.get("limits").len() > 0
}

fn removes(new: &FieldRef, old: &FieldRef) -> bool {
    old.len() > new.len() || old.entries().any(|(name, _)| !new.key(name).is_set())
}

fn pod_level_resources(out: &mut ErrorList, spec: &FieldRef, old: &FieldRef, munged: &mut Object) {
    let (new, held) = (spec.get("resources"), old.get("resources"));
    if held.is_set() && !new.is_set() {
        return out.forbidden(&new, "pod-level resources cannot be removed");
    }
    for list in ["requests", "limits"] {
        if removes(&new.get(list), &held.get(list)) {
            out.forbidden(&new.get(list), &format!("pod-level resource {list} cannot be removed"));
        }
    }
    let mut resources = new.object().cloned().unwrap_or_default();
    restore_cpu_and_memory(&mut resources, held.object());
    let nothing =
        !held.is_set() && ["requests", "limits", "claims"].iter().all(|list| is_empty(resources.get(list)));
    put(munged, "resources", Some(Value::Object(resources)).filter(|_| !nothing));
    if !internal::semantic_equal("*core.ResourceRequirements", munged.get("resources"), held.value) {
        out.forbidden(spec, &format!("{MUTABLE} at pod-level"));
    }
}

fn restore_cpu_and_memory(resources: &mut Object, old: Option<&Object>) {
    for list in ["limits", "requests"] {
        let mut amounts = resources.object(list).cloned().unwrap_or_default();
        let held = old.and_then(|old| old.object(list));
        for name in ["cpu", "memory"] {
            put(&mut amounts, name, held.and_then(|held| held.get(name)).cloned());
        }
        put(resources, list, Some(Value::Object(amounts)).filter(|amounts| !is_empty(Some(amounts))));
    }
}

fn same_containers(out: &mut ErrorList, spec: &FieldRef, old: &FieldRef) -> bool {
    let before = out.len();
    for list in CONTAINERS.iter().rev() {
        let (new, old) = (spec.get(list), old.get(list));
        if new.len() != old.len() {
            out.forbidden(&new, &format!("{list} may not be added or removed on resize"));
            continue;
        }
        for (new, old) in new.items().zip(old.items()) {
            if new.get("name").str() != old.get("name").str() {
                out.forbidden(&new.get("name"), &format!("{list} may not be renamed or reordered on resize"));
            }
        }
    }
    out.len() == before
}

fn each_container(out: &mut ErrorList, spec: &FieldRef, old: &FieldRef, munged: &mut Object) {
    for list in CONTAINERS {
        for (new, held) in spec.get(list).items().zip(old.get(list).items()) {
            let (new, held) = (new.get("resources"), held.get("resources"));
            for amounts in ["requests", "limits"] {
                if removes(&new.get(amounts), &held.get(amounts)) {
                    out.forbidden(&new.get(amounts), &format!("resource {amounts} cannot be removed"));
                }
            }
        }
    }
    for list in CONTAINERS.iter().rev() {
        let (all, held) = (spec.get(list), old.get(list));
        let mut kept = Vec::with_capacity(all.len());
        for (new, held) in all.items().zip(held.items()) {
            let mut container = new.object().cloned().unwrap_or_default();
            let mut resources = container.object("resources").cloned().unwrap_or_default();
            restore_cpu_and_memory(&mut resources, held.get("resources").object());
            container.set(Text::fixed("resources"), Value::Object(resources));
            let container = Value::Object(container);
            self::container(out, spec, &new, &held, &container);
            kept.push(container);
        }
        put(munged, list, Some(Value::List(kept)).filter(|kept| !is_empty(Some(kept))));
    }
}

/// One container; `munged` is the new one with the amounts of the old one.
fn container(out: &mut ErrorList, spec: &FieldRef, new: &FieldRef, old: &FieldRef, munged: &Value) {
    let is_initial = matches!(new.path, Path::Index(Path::Name(_, "initContainers"), _));
    if !internal::semantic_equal("core.Container", Some(munged), old.value) {
        if is_initial {
            out.forbidden(new, "only cpu and memory resources for init or sidecar containers are mutable");
        } else {
            out.forbidden(spec, MUTABLE);
        }
    }
    let is_side = new.get("restartPolicy").str() == "Always";
    if is_initial && !is_side && !internal::semantic_equal("core.Container", new.value, old.value) {
        let restarts = |policy: &FieldRef| policy.get("restartPolicy").str() == "RestartContainer";
        for _ in new.get("resizePolicy").items().filter(restarts) {
            let why =
                "non-sidecar init containers with a resize policy of RestartContainer cannot be resized";
            out.forbidden(new, why);
        }
    }
}
