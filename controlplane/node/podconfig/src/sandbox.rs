//! The configuration of a pod's sandbox.
//!
//! Source: kubernetes `pkg/kubelet/kuberuntime/kuberuntime_sandbox.go`.

use std::collections::BTreeMap;

use keelson_cri::{labels, v1};
use keelson_go::quoted;
use serde_json::Value;

use crate::pod::Port;
use crate::{Error, Node, Pod, ResolvConf, Warning, admit, dns, hosts, resources, security};

/// The facts of a sandbox that are not in the pod.
#[derive(Clone, Copy, Debug)]
pub struct SandboxInput<'a> {
    /// The number of sandboxes that the pod has had.
    pub attempt: u32,
    /// The pod's cgroup, in the notation of the cgroup driver.
    pub cgroup_parent: &'a str,
    /// The node's resolver configuration; `None` if pods are to inherit none.
    pub resolv_conf: Option<&'a ResolvConf>,
    /// The groups that the pod's PersistentVolumes ask for.
    pub volume_gids: &'a [i64],
}

/// The configuration of a sandbox, and the events to record with it. The caller creates its `log_directory`.
///
/// # Errors
/// [`admit`] refuses the pod, or its host name is too long.
pub fn sandbox_config(
    pod: &Pod,
    node: &Node,
    input: &SandboxInput<'_>,
) -> Result<(v1::PodSandboxConfig, Vec<Warning>), Error> {
    admit(pod, node)?;
    let (dns_config, warnings) = dns::dns_config(pod, node, input.resolv_conf);
    let mut labels = pod.metadata.labels.clone();
    labels.extend(pod_labels(pod));
    let sysctls = pod.spec.security_context.sysctls.iter();
    let config = v1::PodSandboxConfig {
        metadata: Some(v1::PodSandboxMetadata {
            name: pod.metadata.name.clone(),
            namespace: pod.metadata.namespace.clone(),
            uid: pod.metadata.uid.clone(),
            attempt: input.attempt,
        }),
        hostname: hosts::kernel_hostname(pod, node)?,
        log_directory: node.log_dir(pod).display().to_string(),
        dns_config: Some(dns_config),
        port_mappings: pod
            .spec
            .containers
            .iter()
            .flat_map(|container| port_mappings(&container.ports))
            .collect(),
        labels,
        annotations: pod.metadata.annotations.clone(),
        linux: Some(v1::LinuxPodSandboxConfig {
            cgroup_parent: input.cgroup_parent.to_owned(),
            security_context: Some(security::of_sandbox(pod, input.volume_gids)?),
            sysctls: sysctls.map(|sysctl| (sysctl_name(&sysctl.name), sysctl.value.clone())).collect(),
            overhead: Some(resources::of_overhead(pod, node)),
            resources: Some(resources::of_sandbox(pod, node)),
        }),
        windows: None,
    };
    Ok((config, warnings))
}

/// The runtime handler of the RuntimeClass `name`, given its JSON.
///
/// # Errors
/// The RuntimeClass does not exist.
pub fn runtime_handler(name: &str, runtime_class: Option<&Value>) -> Result<String, Error> {
    let class =
        runtime_class.ok_or_else(|| Error(format!("runtimeclass.node.k8s.io {} not found", quoted(name))))?;
    Ok(class["handler"].as_str().unwrap_or_default().to_owned())
}

/// The labels that tie a sandbox or container to its pod.
pub(crate) fn pod_labels(pod: &Pod) -> BTreeMap<String, String> {
    let metadata = &pod.metadata;
    [
        (labels::POD_NAME, &metadata.name),
        (labels::POD_NAMESPACE, &metadata.namespace),
        (labels::POD_UID, &metadata.uid),
    ]
    .map(|(label, value)| (label.to_owned(), value.clone()))
    .into()
}

/// The name of a sysctl with dots between its parts. If the first separator is a slash, the two characters trade places, so that
/// the dot of an interface such as `eth0.100` survives.
fn sysctl_name(written: &str) -> String {
    if written.matches(['.', '/']).next() != Some("/") {
        return written.to_owned();
    }
    Vec::from_iter(written.split('/').map(|part| part.replace('.', "/"))).join(".")
}

/// Every port of one container, also without a host port; a repeated one once.
fn port_mappings(ports: &[Port]) -> impl Iterator<Item = v1::PortMapping> {
    let distinct = ports.iter().enumerate().filter(|(index, port)| !ports[..*index].contains(port));
    distinct.map(|(_, port)| v1::PortMapping {
        protocol: v1::Protocol::from_str_name(&port.protocol).unwrap_or(v1::Protocol::Tcp).into(),
        container_port: port.container_port,
        host_port: port.host_port,
        host_ip: port.host_ip.clone(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{node, pod};

    const INPUT: SandboxInput<'_> =
        SandboxInput { attempt: 2, cgroup_parent: "/p", resolv_conf: None, volume_gids: &[] };

    #[test]
    fn a_label_of_the_pod_cannot_pose_as_another_pod() {
        let mut pod = pod(json!({}));
        pod.metadata.labels.insert(labels::POD_UID.to_owned(), "other".to_owned());
        assert_eq!(sandbox_config(&pod, &node(), &INPUT).unwrap().0.labels[labels::POD_UID], "u1");
    }

    #[test]
    fn ports_are_mapped_once() {
        let udp = json!({"containerPort": 53, "hostPort": 5353, "protocol": "UDP"});
        let pod = pod(json!({"containers": [{"ports": [udp, {"containerPort": 80}, udp]}]}));
        let mappings = sandbox_config(&pod, &node(), &INPUT).unwrap().0.port_mappings;
        let ports: Vec<_> =
            mappings.iter().map(|port| (port.protocol(), port.container_port, port.host_port)).collect();
        assert_eq!(ports, [(v1::Protocol::Udp, 53, 5353), (v1::Protocol::Tcp, 80, 0)]);
    }

    #[test]
    fn a_sysctl_is_named_with_dots() {
        for written in ["net/ipv4/conf/eth0.100/rp_filter", "net.ipv4.conf.eth0/100.rp_filter"] {
            assert_eq!(sysctl_name(written), "net.ipv4.conf.eth0/100.rp_filter");
        }
    }

    #[test]
    fn a_refused_pod_gets_no_sandbox() {
        let error = sandbox_config(&pod(json!({"hostUsers": false})), &node(), &INPUT).unwrap_err();
        assert!(error.to_string().starts_with("spec.hostUsers: false"), "{error}");
    }
}
