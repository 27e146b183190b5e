//! The mounted cgroup hierarchies: one for v2, one per controller for v1.
//!
//! # Invariants
//! - A cgroup is created and removed in every hierarchy, as container runtimes do.
//!
//! Source: the kernel's `Documentation/admin-guide/cgroup-v1` and `cgroup-v2.rst`.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

/// The v2 controllers that are passed down to pods.
const DELEGATED: [&str; 6] = ["cpu", "cpuset", "io", "memory", "pids", "hugetlb"];
/// Killed processes get this many pauses to exit: two seconds.
const KILL_ROUNDS: u32 = 100;
const KILL_PAUSE: Duration = Duration::from_millis(20);

/// The version of the cgroup interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// A hierarchy per controller, possibly with a v2 hierarchy beside them.
    V1,
    /// The unified hierarchy.
    V2,
}

pub(crate) struct Hierarchies {
    pub(crate) version: Version,
    mount: PathBuf,
    roots: Vec<PathBuf>,
    controllers: BTreeSet<String>,
}

impl Hierarchies {
    pub(crate) fn at(mount: PathBuf) -> io::Result<Hierarchies> {
        if let Ok(available) = fs::read_to_string(mount.join("cgroup.controllers")) {
            let controllers = available.split_whitespace().map(str::to_owned).collect();
            return Ok(Hierarchies { version: Version::V2, roots: vec![mount.clone()], mount, controllers });
        }
        let (mut roots, mut controllers) = (Vec::new(), BTreeSet::new());
        for name in children(&mount)? {
            if mount.join(&name).join("cgroup.procs").exists() {
                controllers.extend(name.split(',').map(str::to_owned));
                roots.push(mount.join(name));
            }
        }
        if roots.is_empty() {
            let message =
                format!("no cgroup file system is mounted at {}: mount cgroup2 there", mount.display());
            return Err(io::Error::new(ErrorKind::NotFound, message));
        }
        Ok(Hierarchies { version: Version::V1, mount, roots, controllers })
    }

    pub(crate) fn has(&self, controller: &str) -> bool {
        self.controllers.contains(controller)
    }

    /// An error unless a controller is available.
    pub(crate) fn require(&self, controller: &str) -> io::Result<()> {
        if self.has(controller) {
            return Ok(());
        }
        let message = format!(
            "the cgroup controller {controller:?} is not available at {}: enable it on the kernel's command line, or delegate it",
            self.mount.display()
        );
        Err(io::Error::new(ErrorKind::Unsupported, message))
    }

    /// The directory with a controller's files of a cgroup.
    pub(crate) fn directory(&self, controller: &str, cgroup: &str) -> PathBuf {
        let has_controller = |root: &&PathBuf| {
            root.file_name()
                .is_some_and(|name| name.to_string_lossy().split(',').any(|own| own == controller))
        };
        let root = match self.version {
            Version::V1 => self.roots.iter().find(has_controller).unwrap_or(&self.mount),
            Version::V2 => &self.mount,
        };
        root.join(cgroup.trim_start_matches('/'))
    }

    /// The names of a cgroup's children in any hierarchy: a crash can leave one in only some.
    pub(crate) fn children(&self, cgroup: &str) -> io::Result<BTreeSet<String>> {
        let mut all = BTreeSet::new();
        for directory in self.directories(cgroup) {
            all.extend(children(&directory)?);
        }
        Ok(all)
    }

    /// Whether a cgroup is in any hierarchy.
    pub(crate) fn exists(&self, cgroup: &str) -> bool {
        self.directories(cgroup).any(|directory| directory.is_dir())
    }

    /// Whether a cgroup is in every hierarchy.
    pub(crate) fn is_complete(&self, cgroup: &str) -> bool {
        self.directories(cgroup).all(|directory| directory.is_dir())
    }

    /// Creates a cgroup and its parents.
    pub(crate) fn create(&self, cgroup: &str) -> io::Result<()> {
        for root in &self.roots {
            let mut parent = root.clone();
            for level in cgroup.split('/').filter(|level| !level.is_empty()) {
                let child = parent.join(level);
                if self.version == Version::V2 {
                    self.delegate(&parent)?;
                }
                if let Err(error) = fs::create_dir(&child)
                    && error.kind() != ErrorKind::AlreadyExists
                {
                    return Err(failed("create cgroup", &child, &error));
                }
                if self.version == Version::V1 {
                    inherit_cpuset(&parent, &child)?;
                }
                parent = child;
            }
        }
        Ok(())
    }

    /// Moves a process into a cgroup.
    pub(crate) fn enter(&self, cgroup: &str, pid: i32) -> io::Result<()> {
        self.directories(cgroup)
            .try_for_each(|directory| write(&directory.join("cgroup.procs"), &pid.to_string()))
    }

    /// Removes a cgroup and all below it, and kills their processes.
    pub(crate) fn remove(&self, cgroup: &str) -> io::Result<()> {
        let attempt = || {
            // All hierarchies first: a frozen process dies only when the freezer's has thawed it.
            self.directories(cgroup).try_for_each(|directory| kill_all(&directory))?;
            self.directories(cgroup).try_for_each(|directory| remove_tree(&directory))
        };
        for _ in 0..KILL_ROUNDS {
            match attempt() {
                Err(error) if error.kind() == ErrorKind::ResourceBusy => pause(),
                result => return result,
            }
        }
        attempt()
    }

    /// Removes a cgroup from the hierarchies in which it has neither children nor processes.
    pub(crate) fn remove_if_empty(&self, cgroup: &str) {
        self.directories(cgroup).for_each(|directory| drop(fs::remove_dir(directory)));
    }

    /// The processes in a cgroup and below it.
    pub(crate) fn processes(&self, cgroup: &str) -> io::Result<Vec<u32>> {
        let directories = tree(&self.directory("memory", cgroup))?;
        Ok(directories.iter().map(PathBuf::as_path).flat_map(own_processes).collect())
    }

    fn directories(&self, cgroup: &str) -> impl Iterator<Item = PathBuf> {
        self.roots.iter().map(move |root| root.join(cgroup.trim_start_matches('/')))
    }

    /// Enables the controllers for the children of a v2 cgroup.
    fn delegate(&self, directory: &Path) -> io::Result<()> {
        let file = directory.join("cgroup.subtree_control");
        let enabled = fs::read_to_string(&file).unwrap_or_default();
        let is_missing = |name: &&str| self.has(name) && !enabled.split_whitespace().any(|own| own == *name);
        let missing: Vec<String> =
            DELEGATED.into_iter().filter(is_missing).map(|name| format!("+{name}")).collect();
        if missing.is_empty() {
            return Ok(());
        }
        write(&file, &missing.join(" ")).map_err(|error| match error.kind() {
            ErrorKind::ResourceBusy => io::Error::other(format!(
                "{error}: this cgroup has processes of its own; move them into a child, or choose another --cgroup-root"
            )),
            _ => error,
        })
    }
}

/// Sets a cgroup's attribute.
pub(crate) fn write(file: &Path, value: &str) -> io::Result<()> {
    fs::write(file, value).map_err(|error| failed(&format!("write {value:?} to"), file, &error))
}

pub(crate) fn failed(action: &str, path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot {action} {}: {error}", path.display()))
}

/// A new v1 cpuset is empty, and accepts no process until it has CPUs and memory nodes.
fn inherit_cpuset(parent: &Path, child: &Path) -> io::Result<()> {
    for name in ["cpuset.cpus", "cpuset.mems"] {
        if fs::read_to_string(child.join(name)).is_ok_and(|own| own.trim().is_empty()) {
            write(&child.join(name), &fs::read_to_string(parent.join(name))?)?;
        }
    }
    Ok(())
}

/// The names of the subdirectories; none if the directory is absent.
fn children(directory: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(failed("list", directory, &error)),
    };
    let directories = entries.flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    Ok(directories.filter_map(|entry| entry.file_name().into_string().ok()).collect())
}

/// A directory and all below it, parents first.
fn tree(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut all = vec![directory.to_owned()];
    let mut next = 0;
    while let Some(parent) = all.get(next).cloned() {
        all.extend(children(&parent)?.into_iter().map(|name| parent.join(name)));
        next += 1;
    }
    Ok(all)
}

/// A process outside our PID namespace is listed as 0, and left out.
fn own_processes(directory: &Path) -> Vec<u32> {
    let listed = fs::read_to_string(directory.join("cgroup.procs")).unwrap_or_default();
    listed.lines().filter_map(|line| line.parse().ok()).filter(|pid| *pid != 0).collect()
}

fn kill_all(top: &Path) -> io::Result<()> {
    for directory in tree(top)? {
        for pid in own_processes(&directory).into_iter().filter(|pid| *pid != std::process::id()) {
            if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
                // A survivor makes the removal fail.
                kill_process(pid, Signal::KILL).ok();
            }
        }
        let freezer = directory.join("freezer.state");
        if fs::read_to_string(&freezer).is_ok_and(|state| state.trim() != "THAWED") {
            write(&freezer, "THAWED")?;
        }
    }
    Ok(())
}

fn remove_tree(top: &Path) -> io::Result<()> {
    for directory in tree(top)?.iter().rev() {
        if let Err(error) = fs::remove_dir(directory)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(failed("remove cgroup", directory, &error));
        }
    }
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "cgroup v1 has no notification that a cgroup is empty")]
fn pause() {
    std::thread::sleep(KILL_PAUSE);
}
