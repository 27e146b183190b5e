//! Facts and settings of the node that shape the configurations of its pods.

use std::path::PathBuf;

use crate::Pod;

/// The node's allocatable resources; the downward API shows them in place of a missing limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allocatable {
    /// CPU, in thousandths of a core.
    pub cpu_milli: i64,
    /// Memory.
    pub memory_bytes: i64,
    /// Local storage.
    pub ephemeral_storage_bytes: i64,
}

/// Facts and settings of the node. The default has the kubelet's paths and settings, on cgroup v1.
#[derive(Clone, Debug)]
pub struct Node {
    /// The agent's root directory.
    pub root_dir: PathBuf,
    /// The directory of the pods' log directories.
    pub pod_logs_dir: PathBuf,
    /// The node's addresses, the primary one first.
    pub ips: Vec<String>,
    /// The DNS domain of the cluster; may be empty.
    pub cluster_domain: String,
    /// The addresses of the cluster's DNS servers.
    pub cluster_dns: Vec<String>,
    /// The memory of the machine.
    pub memory_capacity_bytes: i64,
    /// The resources that are left for pods.
    pub allocatable: Allocatable,
    /// The machine's sizes of huge pages as cgroups name them, such as `2MB`.
    pub hugepage_sizes: Vec<String>,
    /// Whether the unified cgroup hierarchy is in use.
    pub cgroup_v2: bool,
    /// Whether the kernel kills one process, not the whole container, when memory runs out. Cgroup v1 always does.
    pub single_process_oom_kill: bool,
    /// Whether the memory controller accounts for swap.
    pub swap_controller: bool,
    /// Whether CPU limits are enforced.
    pub cpu_cfs_quota: bool,
    /// Whether a container without a seccomp profile gets the runtime's default.
    pub seccomp_default: bool,
    /// Whether AppArmor is enabled.
    pub apparmor: bool,
    /// Whether SELinux is enabled.
    pub selinux: bool,
    /// The CPUs' `thermal_throttle` directories in sysfs. They are a side channel, so containers do not see them.
    pub thermal_throttle_paths: Vec<String>,
}

impl Default for Node {
    fn default() -> Node {
        Node {
            root_dir: "/var/lib/kubelet".into(),
            pod_logs_dir: "/var/log/pods".into(),
            ips: Vec::new(),
            cluster_domain: "cluster.local".to_owned(),
            cluster_dns: Vec::new(),
            memory_capacity_bytes: 0,
            allocatable: Allocatable::default(),
            hugepage_sizes: Vec::new(),
            cgroup_v2: false,
            single_process_oom_kill: false,
            swap_controller: false,
            cpu_cfs_quota: true,
            seccomp_default: false,
            apparmor: false,
            selinux: false,
            thermal_throttle_paths: Vec::new(),
        }
    }
}

impl Node {
    pub(crate) fn pod_dir(&self, pod: &Pod) -> PathBuf {
        self.root_dir.join("pods").join(&pod.metadata.uid)
    }

    pub(crate) fn log_dir(&self, pod: &Pod) -> PathBuf {
        let metadata = &pod.metadata;
        self.pod_logs_dir.join(format!("{}_{}_{}", metadata.namespace, metadata.name, metadata.uid))
    }
}
