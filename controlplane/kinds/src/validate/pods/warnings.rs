//! Warnings about pods and pod templates that passed validation.
//!
//! Source: k8s.io/kubernetes `pkg/api/pod/warnings.go`, `pkg/api/node/util.go`.

use std::collections::{BTreeMap, BTreeSet};

use keelson_schema::go::quoted;

use super::super::field_ref::FieldRef;
use super::super::ip;
use super::super::volume_claims;
use super::super::volume_sources::deprecation_warnings;
use super::annotations::{APP_ARMOR, SECCOMP_CONTAINER, SECCOMP_POD};
use super::{each_container, overlaps};
use crate::names;
use crate::quota::Quantity;

const NODE_LABELS: [(&str, &str); 8] = [
    ("beta.kubernetes.io/arch", "deprecated since v1.14; use \"kubernetes.io/arch\" instead"),
    ("beta.kubernetes.io/os", "deprecated since v1.14; use \"kubernetes.io/os\" instead"),
    (
        "failure-domain.beta.kubernetes.io/region",
        "deprecated since v1.17; use \"topology.kubernetes.io/region\" instead",
    ),
    (
        "failure-domain.beta.kubernetes.io/zone",
        "deprecated since v1.17; use \"topology.kubernetes.io/zone\" instead",
    ),
    (
        "beta.kubernetes.io/instance-type",
        "deprecated since v1.17; use \"node.kubernetes.io/instance-type\" instead",
    ),
    ("app.kubernetes.io/created-by", "deprecated since v1.9"),
    (
        "scheduler.alpha.kubernetes.io/preferAvoidPods",
        "deprecated since v1.22; use Taints and Tolerations instead",
    ),
    ("node-role.kubernetes.io/master", "use \"node-role.kubernetes.io/control-plane\" instead"),
];
const SYSCTLS: &str = "non-functional in v1.11+; use the \"sysctls\" field instead";
const ANNOTATIONS: [(&str, &str); 3] = [
    (
        "scheduler.alpha.kubernetes.io/critical-pod",
        "non-functional in v1.16+; use the \"priorityClassName\" field instead",
    ),
    ("security.alpha.kubernetes.io/sysctls", SYSCTLS),
    ("security.alpha.kubernetes.io/unsafe-sysctls", SYSCTLS),
];
const SINCE_25: &str = "deprecated in v1.22, non-functional in v1.25+";
const SINCE_31: &str = "deprecated in v1.28, non-functional in v1.31+";
const DEPRECATED_VOLUMES: [(&str, &str, &str); 7] = [
    ("photonPersistentDisk", "photonPersistentDisk", "deprecated in v1.11, non-functional in v1.16+"),
    ("gitRepo", "gitRepo", "deprecated in v1.11, and disabled by default in v1.33+"),
    ("scaleIO", "scaleIO", "deprecated in v1.16, non-functional in v1.22+"),
    ("flocker", "flocker", SINCE_25),
    ("storageos", "storageOS", SINCE_25),
    ("quobyte", "quobyte", SINCE_25),
    ("glusterfs", "glusterfs", "deprecated in v1.25, non-functional in v1.26+"),
];

/// The warning for a deprecated node label.
pub(crate) fn node_label_message(key: &str) -> Option<&'static str> {
    NODE_LABELS.iter().find(|(label, _)| *label == key).map(|(_, message)| *message)
}

/// The warnings about one term of a selector of nodes.
pub(crate) fn node_term_warnings(term: &FieldRef, with_values: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    for rule in term.get("matchExpressions").items() {
        let key = rule.get("key");
        if let Some(message) = node_label_message(key.str()) {
            warnings.push(format!("{}: {} is {message}", key.path, key.str()));
        }
        for value in rule.get("values").items().filter(|_| with_values) {
            for why in names::label_value(value.str()) {
                warnings.push(format!("{}: {} is invalid, {why}", value.path, value.str()));
            }
        }
    }
    warnings
}

/// The warnings about a pod or a template.
pub(crate) fn all(owner: &FieldRef, is_template: bool) -> Vec<String> {
    let mut out = Vec::new();
    let (spec, metadata) = (owner.get("spec"), owner.get("metadata"));
    node_labels(&mut out, &spec);
    let annotations = metadata.get("annotations");
    for (key, message) in ANNOTATIONS {
        if annotations.key(key).is_set() {
            out.push(format!("{}: {message}", annotations.key(key).path));
        }
    }
    for volume in spec.get("volumes").items() {
        out.extend(deprecation_warnings(&volume, &DEPRECATED_VOLUMES));
        let source = volume.get("ephemeral");
        let template = source.get("volumeClaimTemplate");
        if template.is_set() {
            out.extend(volume_claims::spec_warnings(&template.get("spec")));
        }
        out.extend(deprecation_warnings(
            &volume,
            &[("cephfs", "cephfs", SINCE_31), ("rbd", "rbd", SINCE_31)],
        ));
    }
    spec.get("volumes").items().for_each(|volume| overlaps::of_volume(&mut out, &volume));
    repeated(&mut out, &spec);
    for name in ["memory", "ephemeral-storage"] {
        fractional(&mut out, &spec.get("overhead").key(name));
    }
    profiles(&mut out, owner, is_template);
    ports(&mut out, &spec);
    let grace = spec.get("terminationGracePeriodSeconds");
    if grace.number() < 0 {
        let why = "must be >= 0; negative values are invalid and will be treated as 1";
        out.push(format!("{}: {why}", grace.path));
    }
    selectors(&mut out, &spec.get("affinity"));
    let config = spec.get("dnsConfig");
    for server in config.get("nameservers").items() {
        out.extend(ip::address_warning(&server.path.to_string(), server.str()));
    }
    for alias in spec.get("hostAliases").items() {
        out.extend(ip::address_warning(&alias.get("ip").path.to_string(), alias.get("ip").str()));
    }
    out
}

fn node_labels(out: &mut Vec<String>, spec: &FieldRef) {
    for (key, label) in spec.get("nodeSelector").entries() {
        out.extend(node_label_message(key).map(|message| format!("{}: {message}", label.path)));
    }
    let affinity = spec.get("affinity");
    let node = affinity.get("nodeAffinity");
    let required = node.get("requiredDuringSchedulingIgnoredDuringExecution");
    for term in required.get("nodeSelectorTerms").items() {
        out.extend(node_term_warnings(&term, false));
    }
    for term in node.get("preferredDuringSchedulingIgnoredDuringExecution").items() {
        out.extend(node_term_warnings(&term.get("preference"), true));
    }
    for constraint in spec.get("topologySpreadConstraints").items() {
        let key = constraint.get("topologyKey");
        if let Some(message) = node_label_message(key.str()) {
            out.push(format!("{}: {} is {message}", key.path, key.str()));
        }
        no_selector(out, &constraint.get("labelSelector"));
    }
}

fn no_selector(out: &mut Vec<String>, selector: &FieldRef) {
    if !selector.is_set() {
        out.push(format!("{}: a null labelSelector results in matching no pod", selector.path));
    }
}

fn selectors(out: &mut Vec<String>, affinity: &FieldRef) {
    for name in ["podAffinity", "podAntiAffinity"] {
        let pods = affinity.get(name);
        for term in pods.get("requiredDuringSchedulingIgnoredDuringExecution").items() {
            no_selector(out, &term.get("labelSelector"));
        }
        for term in pods.get("preferredDuringSchedulingIgnoredDuringExecution").items() {
            no_selector(out, &term.get("podAffinityTerm").get("labelSelector"));
        }
    }
}

fn repeated(out: &mut Vec<String>, spec: &FieldRef) {
    for (list, field) in [("hostAliases", "ip"), ("imagePullSecrets", "name")] {
        let mut given = BTreeSet::new();
        for item in spec.get(list).items() {
            let found = item.get(field);
            if !given.insert(found.str()) {
                out.push(format!("{}: duplicate {field} {}", found.path, quoted(found.str())));
            }
        }
    }
    for secret in spec.get("imagePullSecrets").items() {
        if secret.get("name").is_empty() {
            out.push(format!("{}: invalid empty name \"\"", secret.get("name").path));
        }
    }
}

fn fractional(out: &mut Vec<String>, amount: &FieldRef) {
    if Quantity::of(amount.value).is_fractional() {
        let text = quoted(amount.str());
        out.push(format!("{}: fractional byte value {text} is invalid, must be an integer", amount.path));
    }
}

/// Profiles set only by annotation, and the other per-container warnings.
fn profiles(out: &mut Vec<String>, owner: &FieldRef, is_template: bool) {
    let (spec, metadata) = (owner.get("spec"), owner.get("metadata"));
    let annotations = metadata.get("annotations");
    let security = spec.get("securityContext");
    let of_pod = security.get("appArmorProfile");
    let old_seccomp = |out: &mut Vec<String>, key: &str, profile: &FieldRef| {
        let annotation = annotations.key(key);
        if annotation.is_set() && !profile.is_set() {
            let why = "non-functional in v1.27+; use the \"seccompProfile\" field instead";
            out.push(format!("{}: {why}", annotation.path));
        }
    };
    old_seccomp(out, SECCOMP_POD, &security.get("seccompProfile"));
    each_container(&spec, |container| {
        let security = container.get("securityContext");
        let name = container.get("name").str();
        old_seccomp(out, &format!("{SECCOMP_CONTAINER}{name}"), &security.get("seccompProfile"));
        let key = format!("{APP_ARMOR}{name}");
        let annotation = annotations.key(&key);
        if is_template && annotation.is_set() && !security.get("appArmorProfile").is_set() {
            let (kind, local) = match annotation.str() {
                "unconfined" => ("Unconfined", None),
                "runtime/default" => ("RuntimeDefault", None),
                text => ("Localhost", text.strip_prefix("localhost/")),
            };
            let same =
                of_pod.get("type").str() == kind && of_pod.get("localhostProfile").str_if_set() == local;
            if !of_pod.is_set() || !same {
                let why = "deprecated since v1.30; use the \"appArmorProfile\" field instead";
                out.push(format!("{}: {why}", annotation.path));
            }
        }
        let resources = container.get("resources");
        for name in ["memory", "ephemeral-storage"] {
            for list in ["limits", "requests"] {
                fractional(out, &resources.get(list).key(name));
            }
        }
        hidden_variables(out, container);
    });
}

fn hidden_variables(out: &mut Vec<String>, container: &FieldRef) {
    let mut given = BTreeSet::new();
    for variable in container.get("env").items() {
        let (name, value) = (variable.get("name").str(), variable.get("value").str());
        let itself = format!("$({name})");
        let hides = variable.get("valueFrom").is_set() || value == itself || !value.contains(&itself);
        if !given.insert(name) && hides {
            let why = format!("hides previous definition of {}", quoted(name));
            out.push(format!("{}: {why}, which may be dropped when using apply", variable.path));
        }
    }
}

/// Go's way to print a port.
fn printed(port: &FieldRef) -> String {
    let text = |name| port.get(name).str();
    let number = |name| port.get(name).number();
    format!(
        "{{Name:{} HostPort:{} ContainerPort:{} Protocol:{} HostIP:{}}}",
        text("name"),
        number("hostPort"),
        number("containerPort"),
        text("protocol"),
        text("hostIP")
    )
}

fn ports(out: &mut Vec<String>, spec: &FieldRef) {
    let mut all: BTreeMap<String, Vec<(String, String, i64)>> = BTreeMap::new();
    each_container(spec, |container| {
        for port in container.get("ports").items() {
            let (address, host) = (port.get("hostIP").str(), port.get("hostPort").number());
            if !address.is_empty() && host == 0 {
                out.push(format!("{}: hostIP set without hostPort: {}", port.path, printed(&port)));
            }
            let key = format!("{}/{}", port.get("containerPort").number(), port.get("protocol").str());
            let others = all.entry(key).or_default();
            for (path, other_address, other_host) in others.iter() {
                let why = if address == other_address && host == *other_host {
                    "duplicate"
                } else if host == 0 || *other_host == 0 {
                    "overlapping"
                } else if host == *other_host && address.is_empty() != other_address.is_empty() {
                    "dangerously ambiguous"
                } else {
                    continue;
                };
                out.push(format!("{}: {why} port definition with {path}", port.path));
            }
            others.push((port.path.to_string(), address.to_owned(), host));
        }
    });
    let mut named: BTreeMap<String, String> = BTreeMap::new();
    each_container(spec, |container| {
        for port in container.get("ports").items().filter(|port| !port.get("name").is_empty()) {
            let name = port.get("name").str();
            if let Some(other) = named.get(name) {
                let why = format!("duplicate port name {} with {other}", quoted(name));
                let used = "services and probes that select ports by name will use";
                out.push(format!("{}: {why}, {used} {other}", port.path));
            } else {
                named.insert(name.to_owned(), port.path.to_string());
            }
        }
    });
}
