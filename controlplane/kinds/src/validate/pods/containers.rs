//! Validation of regular, init and ephemeral containers.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`validateContainers`, `validateInitContainers`,
//! `validateEphemeralContainers`).

use std::collections::BTreeSet;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::{Context, env, mounts, probes, resources, security};
use crate::field::{ErrorType, FieldError};
use crate::names;

pub(super) const PULL_POLICIES: [&str; 3] = ["Always", "IfNotPresent", "Never"];
const RULES_MAX: usize = 20;
const EXIT_CODES_MAX: usize = 255;

const WITHOUT_POLICY: &str = "must specify restartPolicy when restart rules are used";

/// The names are those of upstream's errors.
const FORBIDDEN_IN_EPHEMERAL: [&str; 9] = [
    "ports",
    "resources",
    "resizePolicy",
    "restartPolicy",
    "restartPolicyRules",
    "livenessProbe",
    "readinessProbe",
    "startupProbe",
    "lifecycle",
];

/// Names given so far.
type Names<'v> = BTreeSet<&'v str>;

fn names_of<'v>(containers: &FieldRef<'_, 'v>) -> Names<'v> {
    containers.list().iter().filter_map(|item| item.as_object()?.str("name")).collect()
}

pub(super) fn regular(out: &mut ErrorList, spec: &FieldRef, pod: &Context) {
    let containers = spec.get("containers");
    if containers.is_empty() {
        return out.required(&containers, "");
    }
    let mut given = Names::new();
    for container in containers.items() {
        common(out, &container, pod);
        let name = container.get("name");
        if !given.insert(name.str()) {
            out.duplicate(&name, name.str());
        }
        probes::all(out, &container, pod);
        restarts(out, &container);
    }
    host_ports(out, &containers, containers.items());
}

pub(super) fn init(out: &mut ErrorList, spec: &FieldRef, pod: &Context) {
    let containers = spec.get("initContainers");
    let mut given = names_of(&spec.get("containers"));
    for container in containers.items() {
        common(out, &container, pod);
        let (policy, rules) = (container.get("restartPolicy"), container.get("restartPolicyRules"));
        if policy.is_set() || rules.is_empty() {
            restarts(out, &container);
        } else {
            out.required(&policy, WITHOUT_POLICY);
        }
        let is_sidecar = container.get("restartPolicy").str() == "Always";
        let name = container.get("name");
        if given.contains(name.str()) {
            out.duplicate(&name, name.str());
        } else if !name.is_empty() {
            given.insert(name.str());
        }
        // Init containers run one at a time, so their ports cannot conflict. Upstream's errors always have index 0.
        host_ports(out, &containers, std::iter::once(container));
        if is_sidecar {
            probes::all(out, &container, pod);
        } else {
            for name in ["lifecycle", "livenessProbe", "readinessProbe", "startupProbe"] {
                if container.get(name).is_set() {
                    let why = "may not be set for init containers without restartPolicy=Always";
                    out.forbidden(&container.get(name), why);
                }
            }
        }
        for policy in container
            .get("resizePolicy")
            .items()
            .filter(|_| !is_sidecar && !pod.options.init_container_resize_restart)
        {
            let restart = policy.get("restartPolicy");
            if restart.str() == "RestartContainer" {
                let why = "must not be set to 'RestartContainer' for non-sidecar initContainers";
                out.invalid(&restart, why);
            }
        }
    }
}

pub(super) fn ephemeral(out: &mut ErrorList, spec: &FieldRef, pod: &Context) {
    let mut others = names_of(&spec.get("containers"));
    others.append(&mut names_of(&spec.get("initContainers")));
    let mut given = others.clone();
    for container in spec.get("ephemeralContainers").items() {
        common(out, &container, pod);
        image_space(out, &container);
        let (name, target) = (container.get("name"), container.get("targetContainerName"));
        if !given.insert(name.str()) {
            out.duplicate(&name, name.str());
        }
        if !target.is_empty() && !others.contains(target.str()) {
            out.not_found(&target, target.str(), "");
        }
        for name in FORBIDDEN_IN_EPHEMERAL {
            let field = container.get(name);
            let held = if name == "resources" { !field.is_empty() } else { field.is_set() };
            if held {
                out.forbidden(&field, "cannot be set for an Ephemeral Container");
            }
        }
        for mount in container.get("volumeMounts").items() {
            for name in ["subPath", "subPathExpr"] {
                if !mount.get(name).is_empty() {
                    out.forbidden(&mount.get(name), "cannot be set for an Ephemeral Container");
                }
            }
        }
    }
}

fn common(out: &mut ErrorList, container: &FieldRef, pod: &Context) {
    out.require_format(&container.get("name"), names::dns_label);
    out.require(&container.get("image"));
    let message = container.get("terminationMessagePolicy");
    out.require_one_of(&message, &["File", "FallbackToLogsOnError"]);
    ports(out, &container.get("ports"));
    env::variables(out, container);
    mounts::all(out, container, pod);
    pull_policy(out, &container.get("imagePullPolicy"));
    resources::of_container(out, &container.get("resources"), pod);
    resources::resize_policy(out, &container.get("resizePolicy"), pod.restart);
    security::of_container(out, &container.get("securityContext"), pod);
}

pub(super) fn pull_policy(out: &mut ErrorList, policy: &FieldRef) {
    out.require_one_of(policy, &PULL_POLICIES);
}

/// Whitespace around the image is rejected in pods, but not in templates.
pub(super) fn image_space(out: &mut ErrorList, container: &FieldRef) {
    let image = container.get("image");
    if image.str().trim() != image.str() {
        out.invalid(&image, "must not have leading or trailing whitespace");
    }
}

fn ports(out: &mut ErrorList, ports: &FieldRef) {
    let mut given = Names::new();
    for port in ports.items() {
        let (name, number, host) = (port.get("name"), port.get("containerPort"), port.get("hostPort"));
        if !name.is_empty() {
            let before = out.len();
            out.format(&name, names::port_name);
            if out.len() == before && !given.insert(name.str()) {
                out.duplicate(&name, name.str());
            }
        }
        if number.number() == 0 {
            out.required(&number, "");
        } else {
            out.port(&number);
        }
        if host.number() != 0 {
            out.port(&host);
        }
        out.require_one_of(&port.get("protocol"), &["SCTP", "TCP", "UDP"]);
    }
}

/// Host ports must be unique across containers.
fn host_ports<'p, 'v: 'p>(
    out: &mut ErrorList,
    list: &FieldRef<'_, 'v>,
    containers: impl Iterator<Item = FieldRef<'p, 'v>>,
) {
    let mut given = BTreeSet::new();
    for (at, container) in containers.enumerate() {
        for (index, port) in container.get("ports").items().enumerate() {
            let number = port.get("hostPort").number();
            if number == 0 {
                continue;
            }
            let key = format!("{}/{}/{number}", port.get("protocol").str(), port.get("hostIP").str());
            if !given.insert(key.clone()) {
                let path = format!("{}[{at}].ports[{index}].hostPort", list.path);
                out.push(FieldError::of_str(ErrorType::Duplicate, path, &key, ""));
            }
        }
    }
}

/// `restartPolicy` and `restartPolicyRules`.
fn restarts(out: &mut ErrorList, container: &FieldRef) {
    let (policy, rules) = (container.get("restartPolicy"), container.get("restartPolicyRules"));
    if policy.is_set() {
        out.one_of(&policy, &["Always", "Never", "OnFailure"]);
    } else if rules.is_empty() {
        return;
    } else {
        out.required(&policy, WITHOUT_POLICY);
    }
    if rules.len() > RULES_MAX {
        out.too_many(&rules, RULES_MAX);
    }
    for rule in rules.items() {
        out.one_of(&rule.get("action"), &["Restart", "RestartAllContainers"]);
        let codes = rule.get("exitCodes");
        if !codes.is_set() {
            out.required(&codes, "must be specified");
            continue;
        }
        out.one_of(&codes.get("operator"), &["In", "NotIn"]);
        if codes.get("values").len() > EXIT_CODES_MAX {
            out.too_many(&codes.get("values"), EXIT_CODES_MAX);
        }
    }
}
