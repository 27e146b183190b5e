//! Cgroup drivers, QoS classes, and the names that they give to cgroups.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/cm/{cgroup_manager_linux,pod_container_manager_linux}.go`.

use std::fmt;
use std::str::FromStr;

/// The manager of cgroups, on which agent and container runtime must agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Driver {
    /// Directories of the cgroup file system.
    Cgroupfs,
    /// Slices of systemd.
    Systemd,
}

impl FromStr for Driver {
    type Err = String;

    fn from_str(text: &str) -> Result<Driver, String> {
        match text {
            "cgroupfs" => Ok(Driver::Cgroupfs),
            "systemd" => Ok(Driver::Systemd),
            _ => Err(format!("unknown cgroup driver {text:?}: use \"cgroupfs\" or \"systemd\"")),
        }
    }
}

impl fmt::Display for Driver {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Driver::Cgroupfs => "cgroupfs",
            Driver::Systemd => "systemd",
        })
    }
}

/// The driver to use: the runtime's if it reports one, else the configured one, else cgroupfs.
///
/// # Errors
/// The two differ.
pub fn choose_driver(configured: Option<Driver>, of_runtime: Option<Driver>) -> Result<Driver, String> {
    match (configured, of_runtime) {
        (Some(configured), Some(of_runtime)) if configured != of_runtime => Err(format!(
            "--cgroup-driver is \"{configured}\", but the container runtime uses \"{of_runtime}\": \
             remove the flag, or configure the runtime for \"{configured}\""
        )),
        _ => Ok(of_runtime.or(configured).unwrap_or(Driver::Cgroupfs)),
    }
}

/// A pod's quality of service class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Qos {
    /// Limits equal requests. These pods have no class level.
    Guaranteed,
    /// Some requests or limits.
    Burstable,
    /// Neither requests nor limits.
    BestEffort,
}

impl Qos {
    pub(crate) const ALL: [Qos; 3] = [Qos::Guaranteed, Qos::Burstable, Qos::BestEffort];
}

impl FromStr for Qos {
    type Err = String;

    fn from_str(text: &str) -> Result<Qos, String> {
        match text {
            "Guaranteed" => Ok(Qos::Guaranteed),
            "Burstable" => Ok(Qos::Burstable),
            "BestEffort" => Ok(Qos::BestEffort),
            _ => Err(format!("unknown QoS class {text:?}: use Guaranteed, Burstable or BestEffort")),
        }
    }
}

/// The names of the cgroups below a root, as paths in a hierarchy.
pub(crate) struct Names {
    pub(crate) driver: Driver,
    root: Vec<String>,
}

impl Names {
    /// `root` is `/a/b`, or with systemd also `/a.slice/a-b.slice`.
    pub(crate) fn new(driver: Driver, root: &str) -> Result<Names, String> {
        let mut levels: Vec<&str> = root.split('/').filter(|level| !level.is_empty()).collect();
        if levels.iter().any(|level| matches!(*level, "." | "..")) {
            return Err(format!("--cgroup-root {root:?} has \".\" or \"..\": give a path such as /keelson"));
        }
        if driver == Driver::Systemd
            && let Some(slice) = levels.last().copied().and_then(|last| last.strip_suffix(".slice"))
        {
            levels = slice.split('-').filter(|level| !level.is_empty()).collect();
        }
        Ok(Names { driver, root: levels.into_iter().map(str::to_owned).collect() })
    }

    /// The configured root; empty for that of the hierarchy.
    pub(crate) fn root(&self) -> String {
        self.path(&[])
    }

    /// The parent of a class's pods. For Guaranteed that is the node level.
    pub(crate) fn class(&self, qos: Qos) -> String {
        self.path(class_levels(qos))
    }

    pub(crate) fn pod(&self, uid: &str, qos: Qos) -> String {
        self.path(&[class_levels(qos), &[format!("pod{uid}").as_str()]].concat())
    }

    /// The uid in the name of a child of a class, if that is a pod's.
    pub(crate) fn uid_of(&self, child: &str) -> Option<String> {
        let uid = match self.driver {
            Driver::Cgroupfs => child.strip_prefix("pod")?.to_owned(),
            Driver::Systemd => {
                child.strip_suffix(".slice")?.rsplit('-').next()?.strip_prefix("pod")?.replace('_', "-")
            }
        };
        is_uid(&uid).then_some(uid)
    }

    fn path(&self, below: &[&str]) -> String {
        let mut path = String::new();
        // A slice's name repeats those of its parents, joined by dashes.
        let mut slice = Vec::new();
        for level in self.root.iter().map(String::as_str).chain(below.iter().copied()) {
            path.push('/');
            match self.driver {
                Driver::Cgroupfs => path.push_str(level),
                Driver::Systemd => {
                    slice.push(level.replace('-', "_"));
                    path.push_str(&slice.join("-"));
                    path.push_str(".slice");
                }
            }
        }
        path
    }
}

/// Whether a text can be a pod's uid, and so a part of a cgroup's name.
pub(crate) fn is_uid(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

fn class_levels(qos: Qos) -> &'static [&'static str] {
    match qos {
        Qos::Guaranteed => &["kubepods"],
        Qos::Burstable => &["kubepods", "burstable"],
        Qos::BestEffort => &["kubepods", "besteffort"],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cgroups_have_the_names_of_the_kubelet() {
        let pod = |driver, root, qos| Names::new(driver, root).unwrap().pod("1-2", qos);
        assert_eq!(pod(Driver::Cgroupfs, "/", Qos::Guaranteed), "/kubepods/pod1-2");
        assert_eq!(pod(Driver::Cgroupfs, "/a/b/", Qos::BestEffort), "/a/b/kubepods/besteffort/pod1-2");
        assert_eq!(
            pod(Driver::Systemd, "/", Qos::Burstable),
            "/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod1_2.slice"
        );
        for root in ["/a-b", "/a_b.slice"] {
            assert_eq!(
                pod(Driver::Systemd, root, Qos::Guaranteed),
                "/a_b.slice/a_b-kubepods.slice/a_b-kubepods-pod1_2.slice"
            );
        }
        assert!(Names::new(Driver::Cgroupfs, "/a/..").is_err());
    }

    #[test]
    fn only_the_cgroups_of_pods_have_a_uid() {
        let uid = |driver, child| Names::new(driver, "/").unwrap().uid_of(child);
        assert_eq!(uid(Driver::Cgroupfs, "pod1-2").as_deref(), Some("1-2"));
        assert_eq!(uid(Driver::Systemd, "kubepods-burstable-pod1_2.slice").as_deref(), Some("1-2"));
        assert_eq!(uid(Driver::Cgroupfs, "burstable"), None);
        assert_eq!(uid(Driver::Systemd, "kubepods-burstable.slice"), None);
    }

    #[test]
    fn trap_05_different_drivers_are_refused_with_both_names() {
        let refusal = choose_driver(Some(Driver::Cgroupfs), Some(Driver::Systemd)).unwrap_err();
        assert!(refusal.contains("\"cgroupfs\"") && refusal.contains("\"systemd\""), "{refusal}");
        assert_eq!(choose_driver(None, Some(Driver::Systemd)), Ok(Driver::Systemd));
        assert_eq!(choose_driver(Some(Driver::Systemd), None), Ok(Driver::Systemd));
        assert_eq!(choose_driver(None, None), Ok(Driver::Cgroupfs));
    }
}
