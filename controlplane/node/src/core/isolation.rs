//! Admission by the abilities of a real machine: sysctls, AppArmor, and features of runtime and agent.
//!
//! # Invariants
//! - A pod never runs with less isolation, or with other restart rules, than it asks for.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/sysctl`, `pkg/kubelet/lifecycle/{handlers,predicate}.go`; k8s.io/component-helpers
//! `node/util/sysctl`.

use keelson_schema::go::quoted;
use serde_json::Value;

use super::admission::Rejection;
use super::description::NodeDescription;
use crate::runtime::RuntimeStatus;

/// Sysctls that cannot affect other pods.
const SAFE_SYSCTLS: [&str; 14] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_notsent_lowat",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_slow_start_after_idle",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];
const APPARMOR_ANNOTATION: &str = "container.apparmor.security.beta.kubernetes.io/";

/// Admits a pod, given as the whole object. `runtime` is none if the runtime has not answered yet.
///
/// # Errors
/// The machine cannot do what the pod asks for.
pub fn admit(node: &NodeDescription, runtime: Option<&RuntimeStatus>, pod: &Value) -> Result<(), Rejection> {
    let reject = |reason: &str, message: String| Err(Rejection { reason: reason.to_owned(), message });
    let (spec, context) = (&pod["spec"], &pod["spec"]["securityContext"]);
    for name in items(&context["sysctls"]).filter_map(|sysctl| sysctl["name"].as_str()) {
        if let Some(why) = forbidden_sysctl(&dotted(name), spec, &node.allowed_unsafe_sysctls) {
            return reject("SysctlForbidden", format!("forbidden sysctl: {why}"));
        }
    }
    let is_unsupported = runtime.is_some_and(|runtime| runtime.supplemental_groups_policy != Some(true));
    if context["supplementalGroupsPolicy"] == "Strict" && is_unsupported {
        let message = "SupplementalGroupsPolicy=Strict is not supported in this node";
        return reject("SupplementalGroupsPolicyNotSupported", message.to_owned());
    }
    let containers = || items(&spec["initContainers"]).chain(items(&spec["containers"]));
    let is_confined = |context: &Value| {
        context["appArmorProfile"]["type"].as_str().is_some_and(|kind| kind != "Unconfined")
    };
    let mut annotations = pod["metadata"]["annotations"].as_object().into_iter().flatten();
    let needs_apparmor = is_confined(context)
        || containers().any(|container| is_confined(&container["securityContext"]))
        || annotations
            .any(|(name, profile)| name.starts_with(APPARMOR_ANNOTATION) && profile != "unconfined");
    if needs_apparmor && !node.has_apparmor {
        return reject("AppArmor", "Cannot enforce AppArmor: AppArmor is not enabled on the host".to_owned());
    }
    let mut rules = containers().flat_map(|container| items(&container["restartPolicyRules"]));
    if rules.any(|rule| rule["action"] == "RestartAllContainers") {
        let message =
            "Pod requires node features that are not available: RestartAllContainersOnContainerExits";
        return reject("PodFeatureUnsupported", message.to_owned());
    }
    Ok(())
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// A name with dots as separators. In a name whose first separator is a slash, dots and slashes trade places.
fn dotted(name: &str) -> String {
    if name.chars().find(|c| matches!(c, '.' | '/')) != Some('/') {
        return name.to_owned();
    }
    let swap = |c| match c {
        '/' => '.',
        '.' => '/',
        other => other,
    };
    name.chars().map(swap).collect()
}

/// The reason why a pod may not set a sysctl.
fn forbidden_sysctl(name: &str, spec: &Value, allowed: &[String]) -> Option<String> {
    let covers = |pattern: &String| {
        let pattern = dotted(pattern);
        pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
    };
    let begins = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    // Its kernel namespace, and whether the pod shares the host's. One without a namespace would change the whole machine.
    let namespace = if begins(&["net."]) {
        Some(("Net", spec["hostNetwork"] == true))
    } else if begins(&["kernel.shm", "kernel.msg", "fs.mqueue."]) || name == "kernel.sem" {
        Some(("IPC", spec["hostIPC"] == true))
    } else if begins(&["user."]) {
        Some(("User", spec["hostUsers"] != false))
    } else {
        (name == "kernel.domainname").then_some(("UTS", spec["hostNetwork"] == true))
    };
    match namespace.filter(|_| SAFE_SYSCTLS.contains(&name) || allowed.iter().any(covers)) {
        None => Some(format!("{} not allowlisted", quoted(name))),
        Some((namespace, true)) => {
            Some(format!("{} not allowed with host {namespace} enabled", quoted(name)))
        }
        Some((_, false)) => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn check(spec: Value) -> String {
        let allowed_unsafe_sysctls = ["kernel.msg*", "net/core/somaxconn", "vm.*"].map(String::from).to_vec();
        let node = NodeDescription { allowed_unsafe_sysctls, ..NodeDescription::default() };
        let done = admit(&node, Some(&RuntimeStatus::default()), &json!({ "spec": spec }));
        done.map_or_else(|no| format!("{}: {}", no.reason, no.message), |()| String::new())
    }

    #[test]
    fn a_sysctl_must_be_allowed_and_in_a_namespace_of_the_pod() {
        for (name, shared, expected) in [
            ("kernel.shm_rmid_forced", "hostNetwork", ""),
            ("net/ipv4/tcp_syncookies", "hostIPC", ""),
            ("kernel.msgmax", "", ""),
            ("net.core.somaxconn", "", ""),
            ("kernel.shmmax", "", r#""kernel.shmmax" not allowlisted"#),
            ("vm.swappiness", "", r#""vm.swappiness" not allowlisted"#),
            (
                "net.core.somaxconn",
                "hostNetwork",
                r#""net.core.somaxconn" not allowed with host Net enabled"#,
            ),
            ("kernel.msgmax", "hostIPC", r#""kernel.msgmax" not allowed with host IPC enabled"#),
        ] {
            let answer = check(json!({ shared: true, "securityContext": { "sysctls": [{ "name": name }] } }));
            assert_eq!(answer.trim_start_matches("SysctlForbidden: forbidden sysctl: "), expected);
        }
    }

    #[test]
    fn a_pod_that_needs_a_missing_feature_is_rejected() {
        let profile =
            |kind| json!({ "containers": [{ "securityContext": { "appArmorProfile": { "type": kind } } }] });
        let rules =
            json!({ "containers": [{ "restartPolicyRules": [{ "action": "RestartAllContainers" }] }] });
        let strict = json!({ "securityContext": { "supplementalGroupsPolicy": "Strict" } });
        let answers = [profile("Unconfined"), profile("RuntimeDefault"), rules, strict].map(check);
        assert_eq!(
            answers.each_ref().map(|answer| answer.split(':').next().unwrap()),
            ["", "AppArmor", "PodFeatureUnsupported", "SupplementalGroupsPolicyNotSupported"]
        );
    }
}
