//! Validation of pod annotations: mirror pod, deletion cost, seccomp and AppArmor.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidatePodSpecificAnnotations`).

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::each_container;
use keelson_schema::go::quoted;

/// Marks the mirror of a static pod.
pub(super) const MIRROR: &str = "kubernetes.io/config.mirror";
pub(super) const SECCOMP_POD: &str = "seccomp.security.alpha.kubernetes.io/pod";
pub(super) const SECCOMP_CONTAINER: &str = "container.seccomp.security.alpha.kubernetes.io/";
pub(super) const APP_ARMOR: &str = "container.apparmor.security.beta.kubernetes.io/";
const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";

/// Whether the deletion cost is valid or absent.
pub(super) fn is_deletion_cost(metadata: &FieldRef) -> bool {
    let annotations = metadata.get("annotations");
    let Some(text) = annotations.key(DELETION_COST).str_if_set() else { return true };
    let plain = text == "0" || text.starts_with(|first: char| first == '-' || ('1'..='9').contains(&first));
    plain && text.parse::<i32>().is_ok()
}

/// The annotations of a pod or template with a spec.
pub(super) fn all(out: &mut ErrorList, metadata: &FieldRef, spec: &FieldRef, spare_cost: bool) {
    let annotations = metadata.get("annotations");
    let mirror = annotations.key(MIRROR);
    if mirror.is_set() && spec.get("nodeName").is_empty() {
        out.invalid(&mirror, "must set spec.nodeName if mirror pod annotation is set");
    }
    if !spare_cost && !is_deletion_cost(metadata) {
        out.invalid(&annotations.key(DELETION_COST), "must be a 32bit integer");
    }
    let of_pod = annotations.key(SECCOMP_POD);
    if of_pod.is_set() {
        seccomp(out, &annotations.named(SECCOMP_POD, of_pod.value));
    }
    for (key, profile) in annotations.entries().filter(|(key, _)| key.starts_with(SECCOMP_CONTAINER)) {
        seccomp(out, &annotations.named(key, profile.value));
    }
    for (key, profile) in annotations.entries() {
        let Some(name) = key.strip_prefix(APP_ARMOR) else { continue };
        let mut found = false;
        each_container(spec, |container| found |= container.get("name").str() == name);
        if !found {
            out.invalid_str(&profile, name, "container not found");
        }
        let text = profile.str();
        if !matches!(text, "" | "runtime/default" | "unconfined") && !text.starts_with("localhost/") {
            out.invalid(&profile, format!("invalid AppArmor profile name: {}", quoted(text)));
        }
    }
}

fn seccomp(out: &mut ErrorList, profile: &FieldRef) {
    match profile.str() {
        "runtime/default" | "docker/default" | "unconfined" => {}
        text => match text.strip_prefix("localhost/") {
            // The error shows only the path.
            Some(path) => {
                if path.starts_with('/') {
                    out.invalid_str(profile, path, "must be a relative path");
                }
                if super::super::error_list::has_backsteps(path) {
                    out.invalid_str(profile, path, "must not contain '..'");
                }
            }
            None => out.invalid(profile, "must be a valid seccomp profile"),
        },
    }
}

/// Immutable annotations. `old` and `metadata` are those of pods.
pub(super) fn changes(out: &mut ErrorList, metadata: &FieldRef, old: &FieldRef) {
    let (new, old) = (metadata.get("annotations"), old.get("annotations"));
    for (key, value) in old.entries() {
        if new.key(key).value != value.value {
            forbid_change(
                out,
                &new,
                key,
                "may not remove or update AppArmor annotations",
                "may not remove or update mirror pod annotation",
            );
        }
    }
    for (key, _) in new.entries().filter(|(key, _)| !old.key(key).is_set()) {
        forbid_change(
            out,
            &new,
            key,
            "may not add AppArmor annotations",
            "may not add mirror pod annotation",
        );
    }
}

fn forbid_change(out: &mut ErrorList, annotations: &FieldRef, key: &str, app_armor: &str, mirror: &str) {
    if key.starts_with(APP_ARMOR) {
        out.forbidden(&annotations.key(key), app_armor);
    }
    if key == MIRROR {
        out.forbidden(&annotations.key(key), mirror);
    }
}

/// A profile set by both annotation and field must match.
pub(super) fn match_fields(out: &mut ErrorList, metadata: &FieldRef, spec: &FieldRef) {
    let annotations = metadata.get("annotations");
    let security = spec.get("securityContext");
    let profile = security.get("seccompProfile");
    let defaults: [&str; 2] = ["runtime/default", "docker/default"];
    one(out, &annotations.key(SECCOMP_POD), &profile, &profile, "seccomp", &defaults);
    each_container(spec, |container| {
        let security = container.get("securityContext");
        let profile = security.get("seccompProfile");
        let key = format!("{SECCOMP_CONTAINER}{}", container.get("name").str());
        one(out, &annotations.key(&key), &profile, &profile, "seccomp", &defaults);
    });
    if spec.get("os").get("name").str() == "windows" {
        return;
    }
    each_container(spec, |container| {
        let own = container.get("securityContext");
        let own = own.get("appArmorProfile");
        let of_pod = security.get("appArmorProfile");
        let profile = if own.is_set() { own } else { of_pod };
        let key = format!("{APP_ARMOR}{}", container.get("name").str());
        one(out, &annotations.key(&key), &profile, &own, "apparmor", &defaults[..1]);
    });
}

/// Compares an annotation with a profile; a mismatch gets the path of `reported`.
fn one(
    out: &mut ErrorList,
    annotation: &FieldRef,
    profile: &FieldRef,
    reported: &FieldRef,
    of: &str,
    defaults: &[&str],
) {
    if !annotation.is_set() || !profile.is_set() {
        return;
    }
    let text = annotation.str();
    let local = text.strip_prefix("localhost/");
    let agrees = match profile.get("type").str() {
        "Unconfined" => text == "unconfined",
        "RuntimeDefault" => defaults.contains(&text),
        "Localhost" => local.is_some(),
        _ => true,
    };
    if !agrees {
        out.forbidden(&reported.get("type"), &format!("{of} type in annotation and field must match"));
    } else if profile.get("type").str() == "Localhost"
        && profile.get("localhostProfile").str_if_set() != local
    {
        let why = format!("{of} profile in annotation and field must match");
        out.forbidden(&reported.get("localhostProfile"), &why);
    }
}
