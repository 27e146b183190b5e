//! Users, groups, namespaces and profiles of a sandbox and of its containers.
//!
//! # Invariants
//! - A container's setting wins over the pod's, and the pod's over the image's.
//! - `runAsNonRoot` passes only a user that is known by number and is not 0.
//!
//! Source: kubernetes `pkg/kubelet/kuberuntime/security_context.go`, `pkg/securitycontext`.

use keelson_cri::v1::security_profile::ProfileType;
use keelson_cri::v1::{self, NamespaceMode};

use crate::pod::{ContainerSpec, Profile, SeLinuxOptions};
use crate::{ContainerInput, Error, Node, Pod};

const APPARMOR_ANNOTATION: &str = "container.apparmor.security.beta.kubernetes.io/";

/// Paths that tell about the machine or control it.
const MASKED_PATHS: [&str; 12] = [
    "/proc/asound",
    "/proc/acpi",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
    "/sys/devices/virtual/powercap",
];
const READ_ONLY_PATHS: [&str; 5] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// The namespaces that a pod shares with the node, or among its containers.
fn namespace_options(pod: &Pod) -> v1::NamespaceOption {
    let spec = &pod.spec;
    let unless_host =
        |of_host: bool, own: NamespaceMode| i32::from(if of_host { NamespaceMode::Node } else { own });
    let own_pid = if spec.share_process_namespace { NamespaceMode::Pod } else { NamespaceMode::Container };
    v1::NamespaceOption {
        network: unless_host(spec.host_network, NamespaceMode::Pod),
        ipc: unless_host(spec.host_ipc, NamespaceMode::Pod),
        pid: unless_host(spec.host_pid, own_pid),
        target_id: String::new(),
        userns_options: Some(v1::UserNamespace { mode: NamespaceMode::Node.into(), ..Default::default() }),
    }
}

pub(crate) fn of_sandbox(pod: &Pod, volume_gids: &[i64]) -> Result<v1::LinuxSandboxSecurityContext, Error> {
    let context = &pod.spec.security_context;
    Ok(v1::LinuxSandboxSecurityContext {
        namespace_options: Some(namespace_options(pod)),
        selinux_options: context.se_linux_options.as_ref().map(selinux),
        run_as_user: context.run_as_user.map(number),
        run_as_group: context.run_as_group.map(number),
        supplemental_groups: [context.fs_group.as_slice(), volume_gids, &context.supplemental_groups]
            .concat(),
        supplemental_groups_policy: groups_policy(pod)?,
        privileged: pod.all_containers().any(|container| container.security_context.privileged),
        // The pause program needs next to no system calls, whatever the pod's profile is.
        seccomp: Some(profile(&Profile::RuntimeDefault)),
        ..Default::default()
    })
}

pub(crate) fn of_container(
    pod: &Pod,
    node: &Node,
    container: &ContainerSpec,
    input: &ContainerInput<'_>,
) -> Result<v1::LinuxContainerSecurityContext, Error> {
    let (own, shared) = (&container.security_context, &pod.spec.security_context);
    let (uid, username) = user(pod, container, input.image)?;
    let mut namespaces = namespace_options(pod);
    if let Some(target) = input.target_id.filter(|_| namespaces.pid() == NamespaceMode::Container) {
        namespaces.set_pid(NamespaceMode::Target);
        target.clone_into(&mut namespaces.target_id);
    }
    let apparmor = apparmor_profile(pod, container);
    #[expect(deprecated, reason = "containerd before 1.7 may read only `apparmor_profile`")]
    let mut context = v1::LinuxContainerSecurityContext {
        capabilities: own.capabilities.as_ref().map(|capabilities| v1::Capability {
            add_capabilities: capabilities.add.clone(),
            drop_capabilities: capabilities.drop.clone(),
            add_ambient_capabilities: Vec::new(),
        }),
        privileged: own.privileged,
        namespace_options: Some(namespaces),
        selinux_options: own.se_linux_options.as_ref().or(shared.se_linux_options.as_ref()).map(selinux),
        run_as_user: uid.map(number),
        run_as_username: username,
        run_as_group: own.run_as_group.or(shared.run_as_group).map(number),
        readonly_rootfs: own.read_only_root_filesystem,
        supplemental_groups: [shared.fs_group.as_slice(), &shared.supplemental_groups, input.volume_gids]
            .concat(),
        supplemental_groups_policy: groups_policy(pod)?,
        no_new_privs: own.allow_privilege_escalation == Some(false),
        seccomp: Some(seccomp(pod, node, container)?),
        apparmor: apparmor.as_ref().map(profile),
        apparmor_profile: apparmor.as_ref().map(apparmor_name).unwrap_or_default(),
        ..Default::default()
    };
    if own.proc_mount != "Unmasked" {
        context.masked_paths = MASKED_PATHS.map(str::to_owned).to_vec();
        context.masked_paths.extend_from_slice(&node.thermal_throttle_paths);
        context.readonly_paths = READ_ONLY_PATHS.map(str::to_owned).to_vec();
    }
    Ok(context)
}

/// The user by number, or else by name.
fn user(
    pod: &Pod,
    container: &ContainerSpec,
    image: Option<&v1::Image>,
) -> Result<(Option<i64>, String), Error> {
    let (own, shared) = (&container.security_context, &pod.spec.security_context);
    let asked = own.run_as_user.or(shared.run_as_user);
    let name = image.map_or("", |image| &image.username);
    let of_image = image.and_then(|image| image.uid.as_ref()).map(|uid| uid.value);
    let uid = asked.or(of_image).or(name.is_empty().then_some(0));
    let problem = match uid {
        _ if own.run_as_non_root.or(shared.run_as_non_root) != Some(true) => None,
        Some(0) if asked.is_some() => Some("container's runAsUser breaks non-root policy".to_owned()),
        Some(0) => Some("container has runAsNonRoot and image will run as root".to_owned()),
        // A number beyond 32 bits could wrap around to root.
        Some(uid) if uid < 0 || uid > i64::from(i32::MAX) => Some(format!(
            "container has runAsNonRoot and image has an invalid user id ({uid}). \
             (Must be 1-({0})): must be between 0 and {0}, inclusive",
            i32::MAX
        )),
        Some(_) => None,
        None => Some(format!(
            "container has runAsNonRoot and image has non-numeric user ({name}), cannot verify user is non-root"
        )),
    };
    match problem {
        Some(problem) => Err(Error(format!("{problem} (pod: \"{pod}\", container: {})", container.name))),
        None => Ok((uid, if uid.is_some() { String::new() } else { name.to_owned() })),
    }
}

fn seccomp(pod: &Pod, node: &Node, container: &ContainerSpec) -> Result<v1::SecurityProfile, Error> {
    let own = container.security_context.seccomp_profile.as_ref();
    match own.or(pod.spec.security_context.seccomp_profile.as_ref()) {
        Some(Profile::Localhost { name }) if name.is_empty() => {
            Err(Error("localhostProfile must be set if seccompProfile type is Localhost.".to_owned()))
        }
        Some(Profile::Localhost { name }) => {
            let file = node.root_dir.join("seccomp").join(name.trim_start_matches('/'));
            Ok(profile(&Profile::Localhost { name: file.display().to_string() }))
        }
        Some(asked) => Ok(profile(asked)),
        None if node.seccomp_default => Ok(profile(&Profile::RuntimeDefault)),
        None => Ok(profile(&Profile::Unconfined)),
    }
}

/// The container's field, else its deprecated annotation, else the pod's field.
pub(crate) fn apparmor_profile(pod: &Pod, container: &ContainerSpec) -> Option<Profile> {
    let annotated = || match pod
        .metadata
        .annotations
        .get(&format!("{APPARMOR_ANNOTATION}{}", container.name))?
        .as_str()
    {
        "runtime/default" => Some(Profile::RuntimeDefault),
        "unconfined" => Some(Profile::Unconfined),
        other => other.strip_prefix("localhost/").map(|name| Profile::Localhost { name: name.to_owned() }),
    };
    let own = container.security_context.app_armor_profile.clone();
    own.or_else(annotated).or_else(|| pod.spec.security_context.app_armor_profile.clone())
}

/// A profile in the notation of the annotation.
fn apparmor_name(profile: &Profile) -> String {
    match profile {
        Profile::RuntimeDefault => "runtime/default".to_owned(),
        Profile::Unconfined => "unconfined".to_owned(),
        Profile::Localhost { name } => format!("localhost/{name}"),
    }
}

fn profile(profile: &Profile) -> v1::SecurityProfile {
    let (kind, localhost_ref) = match profile {
        Profile::RuntimeDefault => (ProfileType::RuntimeDefault, String::new()),
        Profile::Unconfined => (ProfileType::Unconfined, String::new()),
        Profile::Localhost { name } => (ProfileType::Localhost, name.clone()),
    };
    v1::SecurityProfile { profile_type: kind.into(), localhost_ref }
}

fn groups_policy(pod: &Pod) -> Result<i32, Error> {
    let name = pod.spec.security_context.supplemental_groups_policy.as_deref().unwrap_or("Merge");
    let policy = v1::SupplementalGroupsPolicy::from_str_name(name);
    policy.map(i32::from).ok_or_else(|| Error(format!("unsupported supplementalGroupsPolicy: {name}")))
}

fn selinux(options: &SeLinuxOptions) -> v1::SeLinuxOption {
    let SeLinuxOptions { user, role, r#type, level } = options.clone();
    v1::SeLinuxOption { user, role, r#type, level }
}

fn number(value: i64) -> v1::Int64Value {
    v1::Int64Value { value }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::Environment;
    use crate::testing::{input, node, pod};

    fn context(mut spec: Value, own: Value, target_id: Option<&str>) -> v1::LinuxContainerSecurityContext {
        spec["containers"] = json!([{"name": "c", "securityContext": own}]);
        let (pod, env) = (pod(spec), Environment::default());
        let input = ContainerInput { target_id, volume_gids: &[9], ..input(&env) };
        of_container(&pod, &node(), &pod.spec.containers[0], &input).unwrap()
    }

    #[test]
    fn run_as_non_root_needs_a_number_other_than_zero() {
        let check = |own: Value, uid: Option<i64>, name: &str| {
            let containers = json!([{"name": "c", "securityContext": own}]);
            let pod = pod(json!({"securityContext": {"runAsNonRoot": true}, "containers": containers}));
            let image = v1::Image { uid: uid.map(number), username: name.to_owned(), ..Default::default() };
            user(&pod, &pod.spec.containers[0], Some(&image)).map_err(|error| error.to_string())
        };
        assert_eq!(check(json!({}), Some(7), ""), Ok((Some(7), String::new())));
        assert_eq!(check(json!({"runAsUser": 8}), None, "app"), Ok((Some(8), String::new())));
        assert_eq!(check(json!({"runAsNonRoot": false}), None, "app"), Ok((None, "app".to_owned())));
        assert_eq!(
            check(json!({}), None, "").unwrap_err(),
            "container has runAsNonRoot and image will run as root (pod: \"web_shop(u1)\", container: c)"
        );
        assert!(check(json!({"runAsUser": 0}), Some(7), "").unwrap_err().contains("breaks non-root policy"));
        assert!(check(json!({}), None, "app").unwrap_err().contains("non-numeric user (app)"));
        assert!(check(json!({}), Some(1 << 32), "").unwrap_err().contains("invalid user id (4294967296)"));
    }

    #[test]
    fn the_container_wins_over_the_pod() {
        let shared = json!({"securityContext": {
            "runAsUser": 1, "runAsGroup": 2, "fsGroup": 3, "supplementalGroups": [4],
            "supplementalGroupsPolicy": "Strict", "seccompProfile": {"type": "RuntimeDefault"},
        }});
        let own =
            json!({"runAsUser": 5, "seccompProfile": {"type": "Localhost", "localhostProfile": "a/b.json"}});
        let context = context(shared, own, None);
        assert_eq!((context.run_as_user, context.run_as_group), (Some(number(5)), Some(number(2))));
        assert_eq!(context.supplemental_groups, [3, 4, 9]);
        assert_eq!(context.supplemental_groups_policy(), v1::SupplementalGroupsPolicy::Strict);
        assert_eq!(context.seccomp.unwrap().localhost_ref, "/var/lib/kubelet/seccomp/a/b.json");
    }

    #[test]
    fn a_target_counts_only_where_containers_have_their_own_processes() {
        let pid = |spec| {
            let options = context(spec, json!({}), Some("id")).namespace_options.unwrap();
            (options.pid(), options.target_id)
        };
        assert_eq!(pid(json!({})), (NamespaceMode::Target, "id".to_owned()));
        assert_eq!(pid(json!({"shareProcessNamespace": true})), (NamespaceMode::Pod, String::new()));
        assert_eq!(pid(json!({"hostPID": true})), (NamespaceMode::Node, String::new()));
    }

    #[test]
    fn the_annotation_stands_between_the_two_apparmor_fields() {
        let mut pod = pod(
            json!({"securityContext": {"appArmorProfile": {"type": "Unconfined"}}, "containers": [
                {"name": "a", "securityContext": {"appArmorProfile": {"type": "RuntimeDefault"}}}, {"name": "b"}, {"name": "c"},
            ]}),
        );
        for name in ["a", "b"] {
            pod.metadata.annotations.insert(format!("{APPARMOR_ANNOTATION}{name}"), "localhost/p".to_owned());
        }
        let names =
            pod.all_containers().map(|container| apparmor_name(&apparmor_profile(&pod, container).unwrap()));
        assert_eq!(Vec::from_iter(names), ["runtime/default", "localhost/p", "unconfined"]);
    }
}
