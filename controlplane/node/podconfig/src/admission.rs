//! The pods that this node refuses for their settings, whatever room it has.
//!
//! Source: kubernetes `pkg/kubelet/sysctl`, `pkg/security/apparmor`, `pkg/kubelet/lifecycle`.

use keelson_go::quoted;

use crate::pod::{ContainerSpec, Profile};
use crate::security::apparmor_profile;
use crate::{Error, Node, Pod};

/// Sysctls that affect nothing outside their pod.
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

/// The `status.reason` and `status.message` of a refused pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// `SysctlForbidden`, `AppArmor`, `PodOSNotSupported` or `UnsupportedField`.
    pub reason: &'static str,
    /// The setting, and the reason against it.
    pub message: String,
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        Error(refusal.message)
    }
}

/// Checks that the node can honour a pod's settings.
///
/// An ephemeral container is checked with its own configuration, so that adding one cannot fail the pod.
///
/// # Errors
/// The first setting that it cannot honour.
pub fn admit(pod: &Pod, node: &Node) -> Result<(), Refusal> {
    if pod.spec.os.as_ref().is_some_and(|os| os.name != "linux") {
        let message = "Failed to admit pod as the OS field doesn't match node OS".to_owned();
        return Err(Refusal { reason: "PodOSNotSupported", message });
    }
    if pod.spec.host_users == Some(false) {
        return Err(unsupported("spec.hostUsers: false", "user namespaces"));
    }
    if !pod.spec.resource_claims.is_empty() {
        return Err(unsupported("spec.resourceClaims", "dynamic resource allocation"));
    }
    for sysctl in &pod.spec.security_context.sysctls {
        check_sysctl(pod, node, &sysctl_name(&sysctl.name)).map_err(|problem| Refusal {
            reason: "SysctlForbidden",
            message: format!("forbidden sysctl: {problem}"),
        })?;
    }
    pod.planned_containers().try_for_each(|container| admit_container(pod, node, container))
}

pub(crate) fn admit_container(pod: &Pod, node: &Node, container: &ContainerSpec) -> Result<(), Refusal> {
    for (is_set, field, feature) in [
        (!container.volume_devices.is_empty(), "volumeDevices", "block volumes"),
        (!container.resources.claims.is_empty(), "resources.claims", "dynamic resource allocation"),
        (
            container.lifecycle.stop_signal.is_some(),
            "lifecycle.stopSignal",
            "stop signals other than the image's",
        ),
    ] {
        if is_set {
            return Err(unsupported(&format!("{field} of container {}", quoted(&container.name)), feature));
        }
    }
    if !node.apparmor && !matches!(apparmor_profile(pod, container), None | Some(Profile::Unconfined)) {
        let message = "Cannot enforce AppArmor: AppArmor is not enabled on the host".to_owned();
        return Err(Refusal { reason: "AppArmor", message });
    }
    Ok(())
}

fn unsupported(field: &str, feature: &str) -> Refusal {
    let message =
        format!("{field} needs {feature}, which this node does not support: remove it, or use another node");
    Refusal { reason: "UnsupportedField", message }
}

/// A name with dots between its parts. If the first separator is a slash, the two characters trade places, so that
/// the dot of an interface such as `eth0.100` survives.
pub(crate) fn sysctl_name(written: &str) -> String {
    if written.matches(['.', '/']).next() != Some("/") {
        return written.to_owned();
    }
    Vec::from_iter(written.split('/').map(|part| part.replace('.', "/"))).join(".")
}

fn check_sysctl(pod: &Pod, node: &Node, name: &str) -> Result<(), String> {
    let matches = |pattern: &String| match sysctl_name(pattern).split_once('*') {
        Some((prefix, _)) => name.starts_with(prefix),
        None => sysctl_name(pattern) == name,
    };
    if !SAFE_SYSCTLS.contains(&name) && !node.allowed_unsafe_sysctls.iter().any(matches) {
        return Err(format!("{} not allowlisted", quoted(name)));
    }
    let is_ipc =
        ["kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."].iter().any(|start| name.starts_with(start));
    let (namespace, is_the_nodes) = match name {
        _ if is_ipc => ("IPC", pod.spec.host_ipc),
        _ if name.starts_with("net.") => ("Net", pod.spec.host_network),
        _ if name.starts_with("user.") => ("User", true),
        "kernel.domainname" => ("UTS", pod.spec.host_network),
        _ => return Err(format!("{} is not known to be namespaced", quoted(name))),
    };
    if is_the_nodes {
        return Err(format!("{} not allowed with host {namespace} enabled", quoted(name)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::pod;

    fn verdict(spec: Value, node: &Node) -> String {
        admit(&pod(spec), node)
            .err()
            .map(|refusal| format!("{}: {}", refusal.reason, refusal.message))
            .unwrap_or_default()
    }

    #[test]
    fn a_field_out_of_scope_is_refused_by_name() {
        for (spec, field) in [
            (json!({"hostUsers": false}), "spec.hostUsers: false"),
            (json!({"resourceClaims": [{"name": "gpu"}]}), "spec.resourceClaims"),
            (
                json!({"initContainers": [{"name": "c", "volumeDevices": [{}]}]}),
                "volumeDevices of container \"c\"",
            ),
            (json!({"containers": [{"lifecycle": {"stopSignal": "SIGINT"}}]}), "lifecycle.stopSignal"),
        ] {
            let verdict = verdict(spec, &Node::default());
            assert!(verdict.starts_with(&format!("UnsupportedField: {field}")), "{verdict}");
        }
        let fine = json!({"hostUsers": true, "os": {"name": "linux"}, "ephemeralContainers": [{"volumeDevices": [{}]}]});
        assert_eq!(verdict(fine, &Node::default()), "");
    }

    #[test]
    fn a_sysctl_must_be_allowed_and_stay_in_its_pod() {
        let allowed_unsafe_sysctls = vec!["kernel/msg*".into(), "net.core.somaxconn".into(), "vm.*".into()];
        let node = Node { allowed_unsafe_sysctls, ..Node::default() };
        for (name, shared, expected) in [
            ("net/ipv4/tcp_syncookies", "hostIPC", ""),
            ("kernel.msgmax", "hostNetwork", ""),
            ("net.core.somaxconn", "hostPID", ""),
            ("kernel.sem", "hostPID", r#""kernel.sem" not allowlisted"#),
            ("kernel.msgmax", "hostIPC", r#""kernel.msgmax" not allowed with host IPC enabled"#),
            ("net.ipv4.tcp_rmem", "hostNetwork", r#""net.ipv4.tcp_rmem" not allowed with host Net enabled"#),
            ("vm.swappiness", "hostPID", r#""vm.swappiness" is not known to be namespaced"#),
        ] {
            let verdict =
                verdict(json!({shared: true, "securityContext": {"sysctls": [{"name": name}]}}), &node);
            assert_eq!(verdict.trim_start_matches("SysctlForbidden: forbidden sysctl: "), expected);
        }
        assert_eq!(sysctl_name("net/ipv4/conf/eth0.100/rp_filter"), "net.ipv4.conf.eth0/100.rp_filter");
    }

    #[test]
    fn a_profile_needs_apparmor() {
        let spec =
            |kind: &str| json!({"securityContext": {"appArmorProfile": {"type": kind}}, "containers": [{}]});
        assert!(verdict(spec("RuntimeDefault"), &Node::default()).starts_with("AppArmor: Cannot enforce"));
        assert_eq!(verdict(spec("Unconfined"), &Node::default()), "");
        assert_eq!(verdict(spec("RuntimeDefault"), &Node { apparmor: true, ..Node::default() }), "");
    }
}
