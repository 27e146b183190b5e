//! The cgroups of pods, as far as the runtime needs them.

use std::io;

use keelson_cgroups::{Cgroups, Limits, Qos};
use keelson_podconfig::{PodCgroup, QosClass};

/// The cgroups that hold the containers of each pod. All methods may block.
pub trait PodCgroups: Send + Sync {
    /// The `cgroup_parent` of a pod's sandbox.
    fn parent(&self, uid: &str, qos: Qos) -> String;
    /// Creates or updates the cgroup of a pod.
    fn ensure(&self, uid: &str, qos: Qos, limits: &Limits) -> io::Result<()>;
    /// Kills what is left in the cgroup of a pod, and removes it. After success the pod has no process.
    fn remove(&self, uid: &str) -> io::Result<()>;
    /// The UIDs of the pods that have a cgroup.
    fn uids(&self) -> io::Result<Vec<String>>;
}

impl PodCgroups for Cgroups {
    fn parent(&self, uid: &str, qos: Qos) -> String {
        Cgroups::parent(self, uid, qos)
    }

    fn ensure(&self, uid: &str, qos: Qos, limits: &Limits) -> io::Result<()> {
        self.ensure_pod(uid, qos, limits)
    }

    fn remove(&self, uid: &str) -> io::Result<()> {
        self.remove_pod(uid)
    }

    fn uids(&self) -> io::Result<Vec<String>> {
        Ok(self.pods()?.into_iter().map(|(uid, _)| uid).collect())
    }
}

pub(crate) fn qos(class: QosClass) -> Qos {
    match class {
        QosClass::Guaranteed => Qos::Guaranteed,
        QosClass::Burstable => Qos::Burstable,
        QosClass::BestEffort => Qos::BestEffort,
    }
}

pub(crate) fn limits(cgroup: &PodCgroup, pids: Option<i64>) -> Limits {
    let pages = cgroup.hugepage_limits.iter();
    Limits {
        cpu_shares: Some(cgroup.cpu_shares),
        cpu_quota: cgroup.cpu_quota_micros,
        memory: cgroup.memory_limit_bytes,
        pids,
        huge_pages: pages.map(|(size, limit)| (size.unsigned_abs(), limit.unsigned_abs())).collect(),
    }
}
