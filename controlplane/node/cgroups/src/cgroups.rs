//! The node, class and pod levels.
//!
//! # Invariants
//! - The CPU shares of the class Burstable are the sum of those of its pods; BestEffort has the minimum.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/cm/{qos,pod}_container_manager_linux.go`.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::hierarchies::{Hierarchies, Version};
use crate::limits::{Limits, SHARES_MIN};
use crate::names::{Driver, Names, Qos, is_uid};
use crate::systemd::Systemd;
use crate::usage::Usage;

/// The cgroup of the container runtime. It is no unit of systemd, whose shutdown would wait for the shims: they ignore SIGTERM.
const SHELTER: &str = "/keelson-runtime";

/// The place and driver of a node's cgroups.
#[derive(Clone, Debug)]
pub struct Options {
    /// The mount point of the cgroup file system, usually `/sys/fs/cgroup`.
    pub mount: PathBuf,
    /// The parent of `kubepods`: `--cgroup-root`.
    pub root: String,
    /// The container runtime's driver.
    pub driver: Driver,
}

/// The cgroups of one node. A cgroup is named by its path in a hierarchy, such as `/kubepods/burstable`.
pub struct Cgroups {
    hierarchies: Hierarchies,
    names: Names,
    systemd: Option<Systemd>,
    /// The limits that this process wrote, by cgroup. They spare repeated writes, and have the exact shares, which v2 rounds.
    applied: Mutex<BTreeMap<String, Limits>>,
}

impl Cgroups {
    /// Finds the hierarchies; creates nothing.
    ///
    /// # Errors
    /// None is mounted, the root is invalid, or the driver is systemd and that does not run.
    pub fn new(options: Options) -> io::Result<Cgroups> {
        let systemd = (options.driver == Driver::Systemd).then(Systemd::running).transpose()?;
        Cgroups::with(options, systemd)
    }

    pub(crate) fn with(options: Options, systemd: Option<Systemd>) -> io::Result<Cgroups> {
        let names = Names::new(options.driver, &options.root)
            .map_err(|message| io::Error::new(ErrorKind::InvalidInput, message))?;
        Ok(Cgroups {
            hierarchies: Hierarchies::at(options.mount)?,
            names,
            systemd,
            applied: Mutex::default(),
        })
    }

    /// The version that is mounted.
    pub fn version(&self) -> Version {
        self.hierarchies.version
    }

    /// Whether the controller `pids` is available.
    pub fn counts_tasks(&self) -> bool {
        self.hierarchies.has("pids")
    }

    /// The driver of the options.
    pub fn driver(&self) -> Driver {
        self.names.driver
    }

    /// Creates or updates the node level, limited to the node's allocatable resources, and the class levels.
    ///
    /// # Errors
    /// The controller `cpu` or `memory` is missing, or the kernel refuses a write; likewise below.
    pub fn start(&self, node: &Limits) -> io::Result<()> {
        self.hierarchies.require("cpu")?;
        self.hierarchies.require("memory")?;
        let applied = &mut *self.applied.lock();
        self.ensure(applied, &self.names.class(Qos::Guaranteed), node)?;
        let least = Limits { cpu_shares: Some(SHARES_MIN), ..Limits::default() };
        self.ensure(applied, &self.names.class(Qos::BestEffort), &least)?;
        self.renew_burstable(applied)
    }

    /// Gives the root CPU shares. Those of the node level count only among its siblings, of which it has none below a root.
    pub fn weigh_root(&self, cpu_shares: u64) -> io::Result<()> {
        let root = self.names.root();
        let limits = Limits { cpu_shares: Some(cpu_shares), ..Limits::read(&self.hierarchies, &root).0 };
        self.ensure(&mut self.applied.lock(), &root, &limits)
    }

    /// Moves a process of the container runtime out of its service's cgroup, in which a restart of that service would kill it.
    pub fn shelter(&self, pid: i32) -> io::Result<()> {
        self.hierarchies.create(SHELTER)?;
        self.hierarchies.enter(SHELTER, pid)
    }

    /// Removes the cgroup of [`Cgroups::shelter`], unless it has processes.
    pub fn remove_shelter(&self) {
        self.hierarchies.remove_if_empty(SHELTER);
    }

    /// A pod's cgroup, as CRI's `cgroup_parent`.
    pub fn parent(&self, uid: &str, qos: Qos) -> String {
        self.names.pod(uid, qos)
    }

    /// Creates a pod's cgroup, or updates its limits.
    pub fn ensure_pod(&self, uid: &str, qos: Qos, limits: &Limits) -> io::Result<()> {
        check_uid(uid)?;
        let cgroup = self.names.pod(uid, qos);
        let applied = &mut *self.applied.lock();
        self.ensure(applied, &cgroup, limits)?;
        limits.deny_other_huge_pages(&self.hierarchies, &cgroup)?;
        if qos == Qos::Burstable {
            self.renew_burstable(applied)?;
        }
        Ok(())
    }

    /// Removes a pod's cgroup, if it has one, and kills the processes that are left in it.
    ///
    /// # Errors
    /// [`ErrorKind::ResourceBusy`] if one of them has not exited after two seconds.
    pub fn remove_pod(&self, uid: &str) -> io::Result<()> {
        check_uid(uid)?;
        for qos in Qos::ALL {
            let cgroup = self.names.pod(uid, qos);
            if self.hierarchies.exists(&cgroup) {
                self.remove(&cgroup)?;
                if qos == Qos::Burstable {
                    self.renew_burstable(&mut self.applied.lock())?;
                }
            }
            self.applied.lock().remove(&cgroup);
        }
        Ok(())
    }

    /// The uids and classes of the pods that have a cgroup.
    pub fn pods(&self) -> io::Result<Vec<(String, Qos)>> {
        let mut pods = Vec::new();
        for qos in Qos::ALL {
            pods.extend(self.pods_of(qos)?.into_iter().map(|uid| (uid, qos)));
        }
        Ok(pods)
    }

    /// Removes the node level with all in it, killing their processes, and then the levels of the root that are empty.
    pub fn remove_all(&self) -> io::Result<()> {
        self.remove(&self.names.class(Qos::Guaranteed))?;
        self.applied.lock().clear();
        for level in Path::new(&self.names.root()).ancestors().filter(|level| level.file_name().is_some()) {
            let level = level.to_string_lossy();
            self.hierarchies.remove_if_empty(&level);
            if let Some(systemd) = self.systemd.as_ref().filter(|_| !self.hierarchies.exists(&level)) {
                systemd.stop(&level)?;
            }
        }
        Ok(())
    }

    /// A pod's cgroup, if it exists in any class.
    pub fn pod_cgroup(&self, uid: &str) -> Option<String> {
        let mut cgroups = Qos::ALL.into_iter().filter(|_| is_uid(uid)).map(|qos| self.names.pod(uid, qos));
        cgroups.find(|cgroup| self.hierarchies.directory("memory", cgroup).is_dir())
    }

    /// The cgroup that the runtime made for a container or sandbox of a pod.
    pub fn container_cgroup(&self, uid: &str, id: &str) -> Option<String> {
        let pod = self.pod_cgroup(uid).filter(|_| !id.is_empty())?;
        let children = std::fs::read_dir(self.hierarchies.directory("memory", &pod)).ok()?;
        let mut names = children.flatten().filter_map(|child| child.file_name().into_string().ok());
        // CRI-O has a second cgroup with the id, for its monitor process.
        names.find(|name| name.contains(id) && !name.contains("conmon")).map(|name| format!("{pod}/{name}"))
    }

    /// The counters of a cgroup.
    ///
    /// # Errors
    /// [`ErrorKind::NotFound`] if it does not exist.
    pub fn usage(&self, cgroup: &str) -> io::Result<Usage> {
        Usage::read(&self.hierarchies, cgroup)
    }

    /// The counters of the whole machine.
    pub fn node_usage(&self) -> io::Result<Usage> {
        self.usage("/")
    }

    /// The counters of all pods together.
    pub fn pods_usage(&self) -> io::Result<Usage> {
        self.usage(&self.names.class(Qos::Guaranteed))
    }

    /// The counters of one pod.
    pub fn pod_usage(&self, uid: &str) -> io::Result<Usage> {
        let absent = || io::Error::new(ErrorKind::NotFound, format!("pod {uid} has no cgroup"));
        self.usage(&self.pod_cgroup(uid).ok_or_else(absent)?)
    }

    /// The ids of the processes in a cgroup and below it.
    pub fn processes(&self, cgroup: &str) -> io::Result<Vec<u32>> {
        self.hierarchies.processes(cgroup)
    }

    fn pods_of(&self, qos: Qos) -> io::Result<Vec<String>> {
        let children = self.hierarchies.children(&self.names.class(qos))?;
        Ok(children.iter().filter_map(|child| self.names.uid_of(child)).collect())
    }

    fn ensure(
        &self,
        applied: &mut BTreeMap<String, Limits>,
        cgroup: &str,
        limits: &Limits,
    ) -> io::Result<()> {
        if applied.get(cgroup) == Some(limits) && self.hierarchies.is_complete(cgroup) {
            return Ok(());
        }
        applied.remove(cgroup);
        if let Some(systemd) = &self.systemd {
            systemd.ensure(cgroup, self.version(), limits)?;
        }
        // With systemd too: it starts a slice later, and manages neither all v1 hierarchies nor huge pages.
        self.hierarchies.create(cgroup)?;
        limits.apply(&self.hierarchies, cgroup)?;
        applied.insert(cgroup.to_owned(), limits.clone());
        Ok(())
    }

    fn remove(&self, cgroup: &str) -> io::Result<()> {
        if let Some(systemd) = &self.systemd {
            systemd.stop(cgroup)?;
        }
        self.hierarchies.remove(cgroup)
    }

    fn renew_burstable(&self, applied: &mut BTreeMap<String, Limits>) -> io::Result<()> {
        let shares_of = |uid: &String| {
            let cgroup = self.names.pod(uid, Qos::Burstable);
            let read = || Limits::read(&self.hierarchies, &cgroup).0.cpu_shares;
            applied.get(&cgroup).map_or_else(read, |limits| limits.cpu_shares)
        };
        // The minimum stands for no request.
        let requested = |shares: &u64| *shares > SHARES_MIN;
        let sum = self
            .pods_of(Qos::Burstable)?
            .iter()
            .filter_map(shares_of)
            .filter(requested)
            .fold(0, u64::saturating_add);
        let limits = Limits { cpu_shares: Some(sum), ..Limits::default() };
        self.ensure(applied, &self.names.class(Qos::Burstable), &limits)
    }
}

fn check_uid(uid: &str) -> io::Result<()> {
    if is_uid(uid) {
        return Ok(());
    }
    Err(io::Error::new(
        ErrorKind::InvalidInput,
        format!("invalid pod uid {uid:?}: letters, digits and dashes are allowed"),
    ))
}
