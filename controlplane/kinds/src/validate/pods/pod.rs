//! Validation of Pod: create, update, status and ephemeral containers.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidatePodCreate`, `ValidatePodUpdate`, `ValidatePodStatusUpdate`),
//! `pkg/registry/core/pod`.

use keelson_schema::{Object, Text, Value};

use super::super::error_list::ErrorList;
use super::super::field_ref::{FieldRef, Path};
use super::super::internal;
use super::super::metadata::{self, subdomain_name};
use super::annotations;
use super::containers::image_space;
use super::resource_claims;
use super::{Owner, PodOptions, spec};
use crate::names;

const CHANGEABLE: &str = "`spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)";

pub(crate) fn created(out: &mut ErrorList, pod: &FieldRef) {
    validate_common(out, pod, PodOptions::default());
    let spec = pod.get("spec");
    if !spec.get("ephemeralContainers").is_empty() {
        out.forbidden(&spec.get("ephemeralContainers"), "cannot be set on create");
    }
    if !spec.get("nodeName").is_empty() && !spec.get("schedulingGates").is_empty() {
        out.forbidden(&spec.get("nodeName"), "cannot be set until all schedulingGates have been cleared");
    }
    annotations::match_fields(out, &pod.get("metadata"), &spec);
}

pub(super) fn validate_common(out: &mut ErrorList, pod: &FieldRef, options: PodOptions) {
    let (metadata, spec) = (pod.get("metadata"), pod.get("spec"));
    metadata::created(out, &metadata, true, subdomain_name);
    annotations::all(out, &metadata, &spec, options.deletion_cost);
    self::spec(out, &spec, Owner::Pod(metadata), options);
    if spec.get("serviceAccountName").is_empty() {
        for volume in spec.get("volumes").items() {
            for source in volume.get("projected").get("sources").items() {
                let token = source.get("serviceAccountToken");
                if token.is_set() {
                    out.forbidden(&token, "must not be specified when serviceAccountName is not set");
                }
            }
        }
    }
    out.not_negative(&spec.get("terminationGracePeriodSeconds"));
    for list in ["containers", "initContainers"] {
        spec.get(list).items().for_each(|container| image_space(out, &container));
    }
}

pub(crate) fn updated(out: &mut ErrorList, pod: &FieldRef, old: &FieldRef) {
    let (new_spec, old_spec) = (pod.get("spec"), old.get("spec"));
    let options = PodOptions::from_old(&old.get("metadata"), &old_spec);
    metadata::updated(out, &pod.get("metadata"), &old.get("metadata"));
    validate_common(out, pod, options);
    annotation_changes(out, pod, old, options);
    for list in ["containers", "initContainers"] {
        let (new, old) = (new_spec.get(list), old_spec.get(list));
        if new.len() != old.len() {
            return out.forbidden(&new, "pod updates may not add or remove containers");
        }
        for container in new.items() {
            out.require(&container.get("image"));
            image_space(out, &container);
        }
    }
    if deadline(out, &new_spec.get("activeDeadlineSeconds"), &old_spec.get("activeDeadlineSeconds")) {
        tolerations(out, &new_spec.get("tolerations"), &old_spec.get("tolerations"), options);
        removed_gates(out, &new_spec.get("schedulingGates"), &old_spec.get("schedulingGates"));
        others(out, &new_spec, &old_spec);
    }
}

fn annotation_changes(out: &mut ErrorList, pod: &FieldRef, old: &FieldRef, options: PodOptions) {
    annotations::changes(out, &pod.get("metadata"), &old.get("metadata"));
    annotations::all(out, &pod.get("metadata"), &pod.get("spec"), options.deletion_cost);
}

/// `activeDeadlineSeconds` may only decrease. False if validation stops here.
fn deadline(out: &mut ErrorList, new: &FieldRef, old: &FieldRef) -> bool {
    let before = out.len();
    match (new.number_if_set(), old.number_if_set()) {
        (None, Some(_)) => {
            out.invalid_value(new, "null", "must not update from a positive integer to nil value");
            return true;
        }
        (Some(_), Some(old)) if (0..=i64::from(i32::MAX)).contains(&new.number()) && old < new.number() => {
            out.invalid_value(new, new.number(), "must be less than or equal to previous value");
        }
        (Some(_), _) => out.within(new, 0, i64::from(i32::MAX)),
        (None, None) => {}
    }
    out.len() == before
}

/// Tolerations can only be added; `tolerationSeconds` may change.
fn tolerations(out: &mut ErrorList, new: &FieldRef, old: &FieldRef, options: PodOptions) {
    let timeless = |toleration: &Value| {
        let mut object = toleration.as_object().cloned().unwrap_or_default();
        object.remove("tolerationSeconds");
        object
    };
    let kept: Vec<_> = new.list().iter().map(timeless).collect();
    if old.list().iter().any(|old| !kept.contains(&timeless(old))) {
        return out.forbidden(new, "existing toleration can not be modified except its tolerationSeconds");
    }
    super::tolerations(out, new, options);
}

fn removed_gates(out: &mut ErrorList, new: &FieldRef, old: &FieldRef) {
    for gate in new.items() {
        let name = gate.get("name");
        if !old.items().any(|old| old.get("name").str() == name.str()) {
            let why = "only deletion is allowed, but found new scheduling gate";
            out.forbidden(&name, &format!("{why} '{}'", name.str()));
        }
    }
}

/// All other fields are immutable. The mutable ones are made equal before the specs are compared.
fn others(out: &mut ErrorList, spec: &FieldRef, old: &FieldRef) {
    if internal::semantic_equal("core.PodSpec", spec.value, old.value) {
        return;
    }
    let old_spec = old.object().cloned().unwrap_or_default();
    let mut munged = spec.object().cloned().unwrap_or_default();
    for list in ["containers", "initContainers"] {
        let images: Vec<_> = old_spec
            .list(list)
            .iter()
            .map(|item| item.as_object().and_then(|item| item.get("image")))
            .collect();
        if let Some(Value::List(items)) = munged.get_mut(list) {
            for (item, image) in items.iter_mut().filter_map(Value::as_object_mut).zip(images) {
                put(item, "image", image);
            }
        }
    }
    for name in ["activeDeadlineSeconds", "schedulingGates", "tolerations"] {
        put(&mut munged, name, old_spec.get(name));
    }
    let grace = |spec: &Object| spec.get("terminationGracePeriodSeconds").and_then(Value::as_i64);
    if grace(&old_spec).is_some_and(|grace| grace < 0) && grace(&munged) == Some(1) {
        put(&mut munged, "terminationGracePeriodSeconds", old_spec.get("terminationGracePeriodSeconds"));
    }
    if !old_spec.list("schedulingGates").is_empty() {
        while_gated(out, spec, old, &mut munged);
    }
    let munged = Value::Object(munged);
    if !internal::semantic_equal("core.PodSpec", Some(&munged), old.value) {
        let changes = internal::changes("core.PodSpec", old.value, Some(&munged));
        out.forbidden(spec, &format!("pod updates may not change fields other than {CHANGEABLE}\n{changes}"));
    }
}

fn put(object: &mut Object, name: &'static str, value: Option<&Value>) {
    match value {
        Some(value) => object.set(Text::fixed(name), value.clone()),
        None => drop(object.remove(name)),
    }
}

/// A pod with scheduling gates may narrow its node selector and node affinity.
fn while_gated(out: &mut ErrorList, spec: &FieldRef, old: &FieldRef, munged: &mut Object) {
    let (selector, old_selector) = (spec.get("nodeSelector"), old.get("nodeSelector"));
    if old_selector.entries().any(|(key, value)| selector.key(key).value != value.value) {
        let why = "only additions to spec.nodeSelector are allowed (no mutations or deletions)";
        out.invalid_as(&selector, "{}string", why);
    }
    put(munged, "nodeSelector", old_selector.value);
    let (affinity, old_affinity) = (spec.get("affinity"), old.get("affinity"));
    let (node, old_node) = (affinity.get("nodeAffinity"), old_affinity.get("nodeAffinity"));
    if internal::semantic_equal("*core.NodeAffinity", node.value, old_node.value) {
        return;
    }
    let required = "requiredDuringSchedulingIgnoredDuringExecution";
    let (terms, old_terms) = (node.get(required), old_node.get(required));
    let (terms, old_terms) = (terms.get("nodeSelectorTerms"), old_terms.get("nodeSelectorTerms"));
    if !old_terms.is_empty() && old_terms.len() != terms.len() {
        let why = "no additions/deletions to non-empty NodeSelectorTerms list are allowed";
        out.invalid_as(&terms, "[]core.NodeSelectorTerm", why);
    } else {
        for (term, old) in terms.items().zip(old_terms.items()) {
            if !only_adds(&term, &old) {
                let why = "only additions are allowed (no mutations or deletions)";
                out.invalid_as(&term, "core.NodeSelectorTerm", why);
            }
        }
    }
    let others = |affinity: &Object| {
        affinity.get("podAffinity").is_some() || affinity.get("podAntiAffinity").is_some()
    };
    match munged.get_mut("affinity").and_then(Value::as_object_mut) {
        Some(held) if !old_affinity.is_set() && !others(held) => drop(munged.remove("affinity")),
        Some(held) => put(held, "nodeAffinity", old_node.value),
        None if old_node.is_set() => {
            let mut made = Object::new();
            put(&mut made, "nodeAffinity", old_node.value);
            munged.set(Text::fixed("affinity"), Value::Object(made));
        }
        None => {}
    }
}

fn only_adds(term: &FieldRef, old: &FieldRef) -> bool {
    let lists = ["matchExpressions", "matchFields"];
    let was_empty = lists.iter().all(|list| old.get(list).is_empty());
    let same = |list: &&str| {
        let (new, old) = (term.get(list).list(), old.get(list).list());
        new.len() >= old.len() && new[..old.len()] == *old
    };
    lists.iter().all(same) && !(was_empty && lists.iter().any(|list| !term.get(list).is_empty()))
}

pub(crate) fn status_updated(out: &mut ErrorList, pod: &FieldRef, old: &FieldRef) {
    let options = PodOptions::from_old(&old.get("metadata"), &old.get("spec"));
    metadata::updated(out, &pod.get("metadata"), &old.get("metadata"));
    annotation_changes(out, pod, old, options);
    let (status, old_status) = (pod.get("status"), old.get("status"));
    for condition in status.get("conditions").items() {
        generation(out, &condition.get("observedGeneration"));
        let kind = condition.get("type");
        if !matches!(kind.str(), "PodScheduled" | "Ready" | "Initialized") {
            out.label_key(&condition.named("Type", kind.value));
        }
    }
    let (node, old_node) = (status.get("nominatedNodeName"), old_status.get("nominatedNodeName"));
    if node.str() != old_node.str() && !node.is_empty() {
        out.format(&node, names::dns_subdomain);
        if !old.get("spec").get("nodeName").is_empty() {
            out.forbidden(&node, "may not be set on pods that are already bound to a node");
        }
    }
    generation(out, &status.get("observedGeneration"));
    out.immutable(&status.get("qosClass"), &old_status.get("qosClass"), "string");
    resource_claims::statuses(out, &status, &pod.get("spec"));
    addresses(out, &status, &old_status);
}

fn generation(out: &mut ErrorList, generation: &FieldRef) {
    if generation.number() < 0 {
        out.invalid_value(generation, generation.number(), "must be a non-negative integer");
    }
}

/// The addresses of a pod and of its node: one, or one of each family.
fn addresses(out: &mut ErrorList, status: &FieldRef, old: &FieldRef) {
    for (list, one) in [("podIPs", "podIP"), ("hostIPs", "hostIP")] {
        let (all, single, held) = (status.get(list), status.get(one), old.get(list));
        let texts = |list: &FieldRef| -> Vec<String> {
            list.items().map(|item| item.get("ip").str().to_owned()).collect()
        };
        let (found, kept) = (texts(&all), texts(&held));
        let kept: Vec<_> = kept.iter().map(String::as_str).collect();
        let unequal = |out: &mut ErrorList| {
            if found.first().is_some_and(|first| first != single.str()) {
                out.invalid(&all.index(0).get("ip"), format!("must be equal to `{one}`"));
            }
        };
        if list == "hostIPs" {
            unequal(out);
        }
        for item in all.items() {
            out.ip(&FieldRef { path: item.path, value: item.get("ip").value }, &kept);
        }
        let shape = if list == "podIPs" { "[]core.PodIP" } else { "[]core.HostIP" };
        let dual = super::ip::is_dual_stack(found.iter().map(String::as_str)) == Some(true);
        if found.len() > 1 && (!dual || found.len() > 2) {
            out.invalid_as(&all, shape, "may specify no more than one IP for each IP family");
        }
        if list == "podIPs" {
            if found.is_empty() != single.is_empty() {
                let why = "podIP and podIPs must either both be set or both be unset";
                out.invalid_as(&all, shape, why);
            } else {
                unequal(out);
            }
        }
    }
}

/// An update of the `ephemeralcontainers` subresource, which can only add containers.
pub(crate) fn ephemeral_updated(out: &mut ErrorList, pod: &FieldRef, old: &FieldRef) {
    let options = PodOptions::from_old(&old.get("metadata"), &old.get("spec"));
    let metadata = old.get("metadata");
    if metadata.get("annotations").key(annotations::MIRROR).is_set() {
        let at = FieldRef { path: Path::Key(&Path::Root, ""), value: None };
        return out.forbidden(&at, "static pods do not support ephemeral containers");
    }
    metadata::updated(out, &pod.get("metadata"), &metadata);
    validate_common(out, pod, options);
    annotation_changes(out, pod, old, options);
    let (spec, old_spec) = (pod.get("spec"), old.get("spec"));
    let (list, old_list) = (spec.get("ephemeralContainers"), old_spec.get("ephemeralContainers"));
    for held in old_list.items() {
        let name = held.get("name").str();
        let shown = keelson_schema::go::quoted(name);
        let shape = "core.EphemeralContainer";
        match list.items().filter(|container| container.get("name").str() == name).last() {
            None => {
                out.forbidden(&list, &format!("existing ephemeral containers {shown} may not be removed\n"))
            }
            Some(new) if !internal::semantic_equal(shape, new.value, held.value) => {
                let changes = internal::changes(shape, held.value, new.value);
                out.forbidden(
                    &list,
                    &format!("existing ephemeral containers {shown} may not be changed\n{changes}"),
                );
            }
            Some(_) => {}
        }
    }
}
