//! The checks of the `restricted` Pod Security Standard, which contain a compromised pod.
//!
//! # Invariants
//! - Linux-specific checks do not apply to Windows pods.
//!
//! Source: k8s.io/pod-security-admission `policy/check_*.go`.

use keelson_schema::{Object, Value};

use super::baseline;
use super::checks::Violation;
use super::subject::{Subject, containers, plural, quoted, setters, sorted};
use crate::admission::tree::{list, structs, text};

/// Allowed volume types.
const VOLUMES: [&str; 9] = [
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
    "projected",
    "secret",
];

pub(super) fn escalation(pod: &Subject<'_>) -> Option<Violation> {
    let path = ["securityContext", "allowPrivilegeEscalation"];
    let names = pod.named(|container| container.at(&path) != Some(&Value::Bool(false)));
    (!names.is_empty()).then(|| Violation {
        reason: "allowPrivilegeEscalation != false",
        detail: format!("{} must set securityContext.allowPrivilegeEscalation=false", containers(&names)),
    })
}

pub(super) fn escalation_but_windows(pod: &Subject<'_>) -> Option<Violation> {
    if pod.is_windows() { None } else { escalation(pod) }
}

pub(super) fn capabilities(pod: &Subject<'_>) -> Option<Violation> {
    let of = |container, field| {
        list(container, &["securityContext", "capabilities", field]).iter().filter_map(Value::as_str)
    };
    let added = |container| of(container, "add").filter(|name| *name != "NET_BIND_SERVICE");
    let keep = pod.named(|container| !of(container, "drop").any(|name| name == "ALL"));
    let add = pod.named(|container| added(container).next().is_some());
    let mut details = Vec::new();
    if !keep.is_empty() {
        details.push(format!("{} must set securityContext.capabilities.drop=[\"ALL\"]", containers(&keep)));
    }
    if !add.is_empty() {
        let all = quoted(&sorted(pod.containers().flat_map(added)));
        let who = containers(&add);
        details.push(format!("{who} must not include {all} in securityContext.capabilities.add"));
    }
    (!details.is_empty())
        .then(|| Violation { reason: "unrestricted capabilities", detail: details.join("; ") })
}

pub(super) fn capabilities_but_windows(pod: &Subject<'_>) -> Option<Violation> {
    if pod.is_windows() { None } else { capabilities(pod) }
}

pub(super) fn volumes(pod: &Subject<'_>) -> Option<Violation> {
    let is_bad = |volume: &&Object| !VOLUMES.iter().any(|source| volume.get(source).is_some());
    let bad: Vec<&Object> = structs(pod.whole, &["spec", "volumes"]).filter(is_bad).collect();
    let names: Vec<&str> = bad.iter().map(|volume| text(volume, &["name"])).collect();
    // A volume is a name and its source.
    let source = |volume: &&'_ Object| {
        let mut fields = volume.iter().map(|(field, _)| field.as_str());
        fields.find(|field| *field != "name").unwrap_or("unknown").to_owned()
    };
    let sources: Vec<String> = bad.iter().map(source).collect();
    let sources = sorted(sources.iter().map(String::as_str));
    (!names.is_empty()).then(|| Violation {
        reason: "restricted volume types",
        detail: format!(
            "{} {} {} {} {}",
            plural(names.len(), "volume", "volumes"),
            quoted(&names),
            plural(names.len(), "uses", "use"),
            plural(sources.len(), "restricted volume type", "restricted volume types"),
            quoted(&sources)
        ),
    })
}

pub(super) fn non_root(pod: &Subject<'_>) -> Option<Violation> {
    const REASON: &str = "runAsNonRoot != true";
    let path = ["securityContext", "runAsNonRoot"];
    let (yes, no) = (Some(&Value::Bool(true)), Some(&Value::Bool(false)));
    let said = pod.at(&path);
    if let Some(who) = setters(said == no, &pod.named(|container| container.at(&path) == no)) {
        let detail = format!("{who} must not set securityContext.runAsNonRoot=false");
        return Some(Violation { reason: REASON, detail });
    }
    let silent = pod.named(|container| said != yes && container.at(&path).is_none());
    (!silent.is_empty()).then(|| Violation {
        reason: REASON,
        detail: format!("pod or {} must set securityContext.runAsNonRoot=true", containers(&silent)),
    })
}

pub(super) fn non_root_but_own_users(pod: &Subject<'_>) -> Option<Violation> {
    if pod.has_user_namespace() { None } else { non_root(pod) }
}

pub(super) fn user(pod: &Subject<'_>) -> Option<Violation> {
    let path = ["securityContext", "runAsUser"];
    let is_root = |user: Option<&Value>| user.and_then(Value::as_i64) == Some(0);
    let names = pod.named(|container| is_root(container.at(&path)));
    let who = setters(is_root(pod.at(&path)), &names)?;
    Some(Violation { reason: "runAsUser=0", detail: format!("{who} must not set runAsUser=0") })
}

pub(super) fn user_but_own_users(pod: &Subject<'_>) -> Option<Violation> {
    if pod.has_user_namespace() { None } else { user(pod) }
}

pub(super) fn seccomp(pod: &Subject<'_>) -> Option<Violation> {
    if let Some(fault) = baseline::seccomp(pod) {
        return Some(fault);
    }
    let path = ["securityContext", "seccompProfile"];
    let is_said = pod.at(&path).is_some();
    let silent = pod.named(|container| !is_said && container.at(&path).is_none());
    (!silent.is_empty()).then(|| Violation {
        reason: "seccompProfile",
        detail: format!(
            "pod or {} must set securityContext.seccompProfile.type to \"RuntimeDefault\" or \"Localhost\"",
            containers(&silent)
        ),
    })
}

pub(super) fn seccomp_but_windows(pod: &Subject<'_>) -> Option<Violation> {
    if pod.is_windows() { None } else { seccomp(pod) }
}
