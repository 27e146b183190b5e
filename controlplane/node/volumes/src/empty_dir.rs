//! Directories that live as long as their pod: emptyDir volumes, and those that hold projected files.
//!
//! # Invariants
//! - A marker file is written last. With it the directory is left alone, since containers may have changed modes and owners.
//!
//! Source: k8s.io/kubernetes `pkg/volume/emptydir/empty_dir.go`.

use std::collections::BTreeSet;
use std::ffi::CString;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use keelson_schema::resource::Quantity;
use rustix::io::Errno;
use rustix::mount::{MountFlags, mount};

use crate::errors::Context;
use crate::manifest::{EmptyDir, Manifest};
use crate::mount_table::{create_directories, is_mount_point};
use crate::ownership::Ownership;
use crate::removal::remove_unmounted;

/// The directory of the kubelet's plugin.
pub(crate) const PLUGIN: &str = "kubernetes.io~empty-dir";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Medium {
    Disk,
    /// A tmpfs of this many bytes; 0 for the kernel's default.
    Memory(u64),
    /// A hugetlbfs with pages of this many bytes.
    HugePages(u64),
}

impl Medium {
    /// `memory_limit` is the pod's, in bytes; 0 if it is unknown.
    pub(crate) fn of(source: &EmptyDir, pod: &Manifest, memory_limit: u64) -> Result<Medium, String> {
        let medium = source.medium.as_str();
        let mut sizes: BTreeSet<u64> = pod.huge_page_sizes().filter_map(bytes).collect();
        match (medium, medium.strip_prefix("HugePages-")) {
            ("", _) => return Ok(Medium::Disk),
            ("Memory", _) => {
                let limits = [memory_limit].into_iter().chain(bytes(&source.size_limit));
                return Ok(Medium::Memory(limits.filter(|limit| *limit > 0).min().unwrap_or(0)));
            }
            ("HugePages", _) => {}
            (_, Some(size)) => sizes.retain(|own| Some(*own) == bytes(size)),
            _ => {
                return Err(format!(
                    "unknown storage medium {medium:?}: use \"\", Memory, HugePages or HugePages-<size>"
                ));
            }
        }
        match (sizes.pop_first(), sizes.is_empty()) {
            (Some(size), true) => Ok(Medium::HugePages(size)),
            (Some(_), false) => Err(format!(
                "medium {medium} is ambiguous, as the pod requests several page sizes: use HugePages-<size>"
            )),
            (None, _) => Err(format!(
                "medium {medium} needs huge pages, and the pod requests none of them: add a hugepages-<size> resource"
            )),
        }
    }

    /// Whether a directory of this medium exists. A reboot leaves only those on disk.
    fn is_at(self, directory: &Path) -> io::Result<bool> {
        if self == Medium::Disk { Ok(directory.is_dir()) } else { is_mount_point(directory) }
    }
}

/// Creates the directory unless it is ready. `marker` is the directory of its marker file.
pub(crate) fn set_up(directory: &Path, marker: &Path, medium: Medium, group: Option<u32>) -> io::Result<()> {
    let ready = marker.join("ready");
    let exists = medium.is_at(directory)?;
    if exists && ready.exists() {
        return Ok(());
    }
    remove_unmounted(&ready)?;
    create_directories(directory, 0o755)?;
    if !exists || medium == Medium::Disk {
        fs::set_permissions(directory, Permissions::from_mode(0o777))
            .context("set the mode of", directory)?;
        mount_medium(directory, medium).context("mount a file system at", directory)?;
    }
    if let Some(group) = group {
        Ownership { group, read_only: false }.apply(directory)?;
    }
    create_directories(marker, 0o750)?;
    fs::write(&ready, "").context("create", &ready)
}

fn mount_medium(directory: &Path, medium: Medium) -> rustix::io::Result<()> {
    let mount_as = |source: &str, file_system: &str, options: String| {
        let options = CString::new(options).map_err(|_| Errno::INVAL)?;
        mount(source, directory, file_system, MountFlags::empty(), options.as_c_str())
    };
    match medium {
        Medium::Disk => Ok(()),
        Medium::Memory(bytes) => {
            let size = if bytes > 0 { format!("size={bytes},") } else { String::new() };
            // `noswap` keeps secrets off the disk; it is unknown before Linux 6.4.
            match mount_as("tmpfs", "tmpfs", format!("{size}noswap")) {
                Err(Errno::INVAL) => mount_as("tmpfs", "tmpfs", size.trim_end_matches(',').to_owned()),
                result => result,
            }
        }
        Medium::HugePages(bytes) => mount_as("nodev", "hugetlbfs", format!("pagesize={bytes}")),
    }
}

fn bytes(quantity: &str) -> Option<u64> {
    u64::try_from(Quantity::parse(quantity)?.value()).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn medium(medium: &str, size_limit: &str, requests: serde_json::Value) -> Result<Medium, String> {
        let pod = json!({ "spec": { "containers": [{ "resources": { "requests": requests } }] } });
        let source = EmptyDir { medium: medium.into(), size_limit: size_limit.into() };
        Medium::of(&source, &serde_json::from_value(pod).unwrap(), 2 << 20)
    }

    #[test]
    fn memory_has_the_smaller_of_size_limit_and_memory_limit() {
        for (size_limit, size) in [("", 2 << 20), ("0", 2 << 20), ("1Mi", 1 << 20), ("1Gi", 2 << 20)] {
            assert_eq!(medium("Memory", size_limit, json!({})), Ok(Medium::Memory(size)));
        }
        assert!(medium("Tape", "", json!({})).unwrap_err().starts_with("unknown storage medium \"Tape\""));
    }

    #[test]
    fn huge_pages_have_the_size_that_the_pod_requests() {
        let (one, two) =
            (json!({ "hugepages-2Mi": "4Mi" }), json!({ "hugepages-2Mi": "4Mi", "hugepages-1Gi": "1Gi" }));
        assert_eq!(medium("HugePages", "", one.clone()), Ok(Medium::HugePages(2 << 20)));
        assert_eq!(medium("HugePages-1Gi", "", two.clone()), Ok(Medium::HugePages(1 << 30)));
        assert!(medium("HugePages", "", two).is_err() && medium("HugePages-1Gi", "", one).is_err());
    }
}
