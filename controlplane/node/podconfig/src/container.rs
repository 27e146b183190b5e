//! The configuration of a container.
//!
//! # Invariants
//! - The annotations are enough to stop a container properly after its pod has left the API.
//! - The hash is the kubelet's, so that either can take over the other's containers without restarting them.
//!
//! Source: kubernetes `pkg/kubelet/kuberuntime/{kuberuntime_container,labels}.go`, `pkg/kubelet/container/helpers.go`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use keelson_cri::{labels, v1};
use serde::Serialize;

use crate::admission::admit_container;
use crate::pod::ContainerSpec;
use crate::sandbox::pod_labels;
use crate::{Environment, Error, Node, Pod, etc_hosts_path, hosts, resources, security};

/// The facts of a container that are not in the pod.
#[derive(Clone, Debug)]
pub struct ContainerInput<'a> {
    /// The number of earlier instances.
    pub restart_count: u32,
    /// The image as the runtime resolved it.
    pub image_ref: &'a str,
    /// The image's status, for its user; without one the user is root.
    pub image: Option<&'a v1::Image>,
    /// The environment.
    pub env: &'a Environment,
    /// The resolved `volumeMounts`, in their order.
    pub mounts: Vec<v1::Mount>,
    /// The addresses of the sandbox.
    pub pod_ips: &'a [String],
    /// The groups that the pod's PersistentVolumes ask for.
    pub volume_gids: &'a [i64],
    /// The ID of the container that [`Pod::target_container`] names.
    pub target_id: Option<&'a str>,
    /// A random number, which names the termination log of this instance.
    pub nonce: u32,
}

/// A container's configuration, and the paths to create before the container.
#[derive(Clone, Debug)]
pub struct Container {
    /// The configuration for `CreateContainer`.
    pub config: v1::ContainerConfig,
    /// The directory of the container's logs, to have mode 0755.
    pub log_dir: PathBuf,
    /// The termination log, to be an empty file of mode 0666 in a directory of mode 0750.
    pub termination_log: Option<PathBuf>,
}

/// The configuration of an init, main or ephemeral container.
///
/// # Errors
/// The container is unknown, has a setting that the node cannot honour, or would break `runAsNonRoot`.
pub fn container_config(
    pod: &Pod,
    node: &Node,
    container: &str,
    input: ContainerInput<'_>,
) -> Result<Container, Error> {
    let container = pod.container(container)?;
    admit_container(pod, node, container)?;
    let security_context = security::of_container(pod, node, container, &input)?;
    let name = &container.name;

    let mut mounts = input.mounts;
    if hosts::is_managed(pod, container, input.pod_ips) {
        mounts.push(file_mount(node, &etc_hosts_path(pod, node), hosts::ETC_HOSTS));
    }
    let termination_log = (!container.termination_message_path.is_empty())
        .then(|| node.pod_dir(pod).join("containers").join(name).join(format!("{:08x}", input.nonce)));
    mounts.extend(
        termination_log.iter().map(|file| file_mount(node, file, &container.termination_message_path)),
    );

    let mut labels = pod_labels(pod);
    labels.insert(labels::CONTAINER_NAME.to_owned(), name.clone());
    let expanded = |words: &[String]| -> Vec<String> {
        words.iter().map(|word| String::from_utf8_lossy(&input.env.expand(word)).into_owned()).collect()
    };
    let config = v1::ContainerConfig {
        metadata: Some(v1::ContainerMetadata { name: name.clone(), attempt: input.restart_count }),
        image: Some(v1::ImageSpec {
            image: input.image_ref.to_owned(),
            user_specified_image: container.image.clone(),
            ..Default::default()
        }),
        command: expanded(&container.command),
        args: expanded(&container.args),
        working_dir: container.working_dir.clone(),
        envs: input
            .env
            .0
            .iter()
            .map(|(key, value)| v1::KeyValue { key: key.clone(), value: value.clone() })
            .collect(),
        mounts,
        labels,
        annotations: annotations(pod, container, input.restart_count),
        log_path: format!("{name}/{}.log", input.restart_count),
        stdin: container.stdin,
        stdin_once: container.stdin_once,
        tty: container.tty,
        linux: Some(v1::LinuxContainerConfig {
            resources: Some(resources::of_container(pod, node, container)),
            security_context: Some(security_context),
        }),
        ..Default::default()
    };
    Ok(Container { config, log_dir: node.log_dir(pod).join(name), termination_log })
}

/// The hash of the only two fields whose change replaces a running container. Its annotation is hexadecimal.
pub fn container_hash(name: &str, image: &str) -> u64 {
    let json = go_json(&BTreeMap::from([("image", image), ("name", name)]));
    // The kubelet hashes the JSON as go-spew prints a slice of bytes, with 32-bit FNV-1a.
    let printed =
        format!("([]uint8)[{}]", Vec::from_iter(json.bytes().map(|byte| byte.to_string())).join(" "));
    printed
        .bytes()
        .fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
        .into()
}

fn annotations(pod: &Pod, container: &ContainerSpec, restart_count: u32) -> BTreeMap<String, String> {
    let seconds = |seconds: Option<i64>| seconds.map(|seconds| seconds.to_string());
    let entries = [
        (labels::CONTAINER_HASH, Some(format!("{:x}", container_hash(&container.name, &container.image)))),
        (labels::RESTART_COUNT, Some(restart_count.to_string())),
        (labels::TERMINATION_MESSAGE_PATH, Some(container.termination_message_path.clone())),
        (labels::TERMINATION_MESSAGE_POLICY, Some(container.termination_message_policy.clone())),
        (labels::DELETION_GRACE_PERIOD, seconds(pod.metadata.deletion_grace_period_seconds)),
        (labels::TERMINATION_GRACE_PERIOD, seconds(pod.spec.termination_grace_period_seconds)),
        (labels::PRE_STOP_HANDLER, container.lifecycle.pre_stop.as_ref().map(go_json)),
        (labels::CONTAINER_PORTS, (!container.ports.is_empty()).then(|| go_json(&container.ports))),
    ];
    entries.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

/// A writable mount of one of the agent's files.
fn file_mount(node: &Node, file: &Path, container_path: &str) -> v1::Mount {
    v1::Mount {
        host_path: file.display().to_string(),
        container_path: Path::new("/").join(container_path).display().to_string(),
        selinux_relabel: node.selinux,
        ..Default::default()
    }
}

/// JSON as Go writes it, with the characters that matter to HTML and JavaScript escaped.
fn go_json(value: &impl Serialize) -> String {
    let json = serde_json::to_string(value).expect("all keys are strings");
    let escape =
        |json: String, special: char| json.replace(special, &format!("\\u{:04x}", u32::from(special)));
    ['<', '>', '&', '\u{2028}', '\u{2029}'].into_iter().fold(json, escape)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{input, node, pod};

    #[test]
    fn commands_are_expanded_and_the_agents_files_come_last() {
        let container =
            json!({"name": "c", "command": ["$(A)"], "args": ["$$(A)"], "terminationMessagePath": "end"});
        let env = Environment([("A".to_owned(), b"a".to_vec())].into());
        let mounts =
            vec![v1::Mount { container_path: "/data".into(), host_path: "/v".into(), ..Default::default() }];
        let pod_ips = ["10.0.0.2".to_owned()];
        let input = ContainerInput { mounts, pod_ips: &pod_ips, restart_count: 3, ..input(&env) };
        let made = container_config(&pod(json!({"containers": [container]})), &node(), "c", input).unwrap();
        assert_eq!([made.config.command, made.config.args].concat(), ["a", "$(A)"]);
        let mounts =
            made.config.mounts.iter().map(|mount| format!("{}:{}", mount.host_path, mount.container_path));
        assert_eq!(
            Vec::from_iter(mounts),
            [
                "/v:/data",
                "/var/lib/kubelet/pods/u1/etc-hosts:/etc/hosts",
                "/var/lib/kubelet/pods/u1/containers/c/000000ab:/end"
            ]
        );
        assert_eq!(
            (made.log_dir.to_str(), &*made.config.log_path),
            (Some("/var/log/pods/shop_web_u1/c"), "c/3.log")
        );
    }

    #[test]
    fn the_annotations_are_written_as_go_writes_them() {
        let pod = pod(json!({"containers": [{
            "ports": [{"protocol": "TCP", "containerPort": 80, "name": "http"}],
            "lifecycle": {"preStop": {"httpGet": {"scheme": "HTTP", "host": "h", "port": "http", "path": "/?a&b"}}},
        }]}));
        let annotations = annotations(&pod, &pod.spec.containers[0], 0);
        assert_eq!(
            annotations[labels::CONTAINER_PORTS],
            r#"[{"name":"http","containerPort":80,"protocol":"TCP"}]"#
        );
        assert_eq!(
            annotations[labels::PRE_STOP_HANDLER],
            concat!(r#"{"httpGet":{"path":"/?a\"#, r#"u0026b","port":"http","host":"h","scheme":"HTTP"}}"#)
        );
    }

    #[test]
    fn an_ephemeral_container_is_refused_alone() {
        let pod = pod(json!({"ephemeralContainers": [{"name": "e", "volumeDevices": [{}]}]}));
        let error = container_config(&pod, &node(), "e", input(&Environment::default())).unwrap_err();
        assert!(error.to_string().starts_with("volumeDevices of container \"e\""), "{error}");
    }
}
