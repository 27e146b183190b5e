//! A pod's host name and its `/etc/hosts`.
//!
//! The API server has checked the syntax of all names.
//!
//! Source: kubernetes `pkg/kubelet/kubelet_pods.go`.

use std::path::PathBuf;

use crate::pod::ContainerSpec;
use crate::{Error, Node, Pod};

pub(crate) const ETC_HOSTS: &str = "/etc/hosts";
/// The length of a DNS label.
const HOSTNAME_BYTES_MAX: usize = 63;
/// The length of the kernel's host name.
const FQDN_BYTES_MAX: usize = 64;

const HEADER_HOST_NETWORK: &str = "# Kubernetes-managed hosts file (host network).\n";
const HEADER: &str = "# Kubernetes-managed hosts file.\n\
    127.0.0.1\tlocalhost\n\
    ::1\tlocalhost ip6-localhost ip6-loopback\n\
    fe00::0\tip6-localnet\n\
    fe00::0\tip6-mcastprefix\n\
    fe00::1\tip6-allnodes\n\
    fe00::2\tip6-allrouters\n";

/// The file on the node that the pod's containers see as `/etc/hosts`.
pub fn etc_hosts_path(pod: &Pod, node: &Node) -> PathBuf {
    node.pod_dir(pod).join("etc-hosts")
}

/// The content to write to [`etc_hosts_path`] before a container is created; `None` if the container does not use it.
///
/// `node_hosts` is the node's own file, which only a pod in the node's network needs.
///
/// # Errors
/// The pod has no such container.
pub fn etc_hosts(
    pod: &Pod,
    node: &Node,
    container: &str,
    pod_ips: &[String],
    node_hosts: &[u8],
) -> Result<Option<Vec<u8>>, Error> {
    if !is_managed(pod, pod.container(container)?, pod_ips) {
        return Ok(None);
    }
    let mut file = Vec::new();
    if pod.spec.host_network {
        file.extend_from_slice(HEADER_HOST_NETWORK.as_bytes());
        file.extend_from_slice(node_hosts);
    } else {
        file.extend_from_slice(HEADER.as_bytes());
        let names = match fqdn(pod, node) {
            Some(fqdn) => format!("{fqdn}\t{}", hostname(pod)),
            None => hostname(pod).to_owned(),
        };
        for ip in pod_ips {
            file.extend(format!("{ip}\t{names}\n").bytes());
        }
    }
    if !pod.spec.host_aliases.is_empty() {
        file.extend_from_slice(b"\n# Entries added by HostAliases.\n");
    }
    for alias in &pod.spec.host_aliases {
        file.extend(format!("{}\t{}\n", alias.ip, alias.hostnames.join("\t")).bytes());
    }
    Ok(Some(file))
}

/// Whether a container gets the pod's file: there is an address to write, and no volume takes its place.
pub(crate) fn is_managed(pod: &Pod, container: &ContainerSpec, pod_ips: &[String]) -> bool {
    (pod.spec.host_network || !pod_ips.is_empty())
        && container.volume_mounts.iter().all(|mount| mount.mount_path != ETC_HOSTS)
}

/// The name that `uname` shows in the pod; empty in the node's network, where the node's name stays.
pub(crate) fn kernel_hostname(pod: &Pod, node: &Node) -> Result<String, Error> {
    if pod.spec.host_network {
        return Ok(String::new());
    }
    match fqdn(pod, node).filter(|_| pod.spec.set_hostname_as_fqdn) {
        Some(fqdn) if fqdn.len() > FQDN_BYTES_MAX => Err(Error(format!(
            "failed to construct FQDN from pod hostname and cluster domain, FQDN {fqdn} is too long \
             ({FQDN_BYTES_MAX} characters is the max, {} characters requested)",
            fqdn.len()
        ))),
        Some(fqdn) => Ok(fqdn),
        None => Ok(hostname(pod).to_owned()),
    }
}

fn hostname(pod: &Pod) -> &str {
    let own = if pod.spec.hostname.is_empty() { &pod.metadata.name } else { &pod.spec.hostname };
    let name = pod.spec.hostname_override.as_ref().unwrap_or(own);
    name[..name.floor_char_boundary(HOSTNAME_BYTES_MAX)].trim_end_matches(['-', '.'])
}

fn fqdn(pod: &Pod, node: &Node) -> Option<String> {
    let (subdomain, namespace) = (&pod.spec.subdomain, &pod.metadata.namespace);
    (pod.spec.hostname_override.is_none() && !subdomain.is_empty())
        .then(|| format!("{}.{subdomain}.{namespace}.svc.{}", hostname(pod), node.cluster_domain))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{node, pod};

    fn file(spec: Value, ips: &[&str]) -> Option<String> {
        let ips: Vec<_> = ips.iter().map(|ip| (*ip).to_owned()).collect();
        let file = etc_hosts(&pod(spec), &node(), "c", &ips, b"192.0.2.1 node\n").unwrap();
        file.map(|file| String::from_utf8(file).unwrap())
    }

    #[test]
    fn the_host_name_and_its_limits() {
        let name = |spec| kernel_hostname(&pod(spec), &node()).unwrap_or_else(|error| error.to_string());
        assert_eq!(name(json!({"subdomain": "s"})), "web");
        assert_eq!(name(json!({"hostNetwork": true})), "");
        assert_eq!(name(json!({"hostname": "h", "hostnameOverride": "o.example"})), "o.example");
        assert_eq!(name(json!({"hostnameOverride": format!("{}--a", "a".repeat(61))})), "a".repeat(61));
        let as_fqdn =
            |host: &str| name(json!({"hostname": host, "subdomain": "s", "setHostnameAsFQDN": true}));
        assert_eq!(as_fqdn("h"), "h.s.shop.svc.cluster.local");
        assert_eq!(as_fqdn(&"h".repeat(39)).len(), 64);
        assert!(as_fqdn(&"h".repeat(40)).ends_with("(64 characters is the max, 65 characters requested)"));
    }

    #[test]
    fn the_file_has_every_address_and_alias() {
        let aliases = json!([{"ip": "192.0.2.7", "hostnames": ["a", "b"]}]);
        let mut spec = json!({"subdomain": "s", "hostAliases": aliases, "containers": [{"name": "c"}]});
        let names = "web.s.shop.svc.cluster.local\tweb";
        let tail = "\n# Entries added by HostAliases.\n192.0.2.7\ta\tb\n";
        let expected = format!("{HEADER}10.0.0.2\t{names}\nfd00::2\t{names}\n{tail}");
        assert_eq!(file(spec.clone(), &["10.0.0.2", "fd00::2"]), Some(expected));
        assert_eq!(file(spec.clone(), &[]), None);
        spec["hostNetwork"] = json!(true);
        assert_eq!(file(spec.clone(), &[]), Some(format!("{HEADER_HOST_NETWORK}192.0.2.1 node\n{tail}")));
        spec["containers"][0]["volumeMounts"] = json!([{"mountPath": "/etc/hosts"}]);
        assert_eq!(file(spec, &[]), None);
    }
}
