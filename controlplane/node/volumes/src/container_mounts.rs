//! The mounts of one container, as the container runtime needs them.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kubelet_pods.go` (`makeMounts`).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use serde::Deserialize;

use crate::host_path::has_backsteps;
use crate::manifest::{Container, Image, VolumeMount, is_name};
use crate::subpath;

/// A volume in a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mount {
    /// The volume's name.
    pub name: String,
    /// An absolute path in the container.
    pub container_path: String,
    /// Empty for an image volume.
    pub host_path: String,
    /// Whether the mount or the kind of volume forbids writes.
    pub read_only: bool,
    /// As the pod asks; the runtime handler may not support it.
    pub recursive_read_only: RecursiveReadOnly,
    /// The pod's `mountPropagation`.
    pub propagation: Propagation,
    /// Whether the runtime must label the files. False on a machine without SELinux.
    pub selinux_relabel: bool,
    /// The source of an image volume, which the runtime pulls and mounts.
    pub image: Option<ImageVolume>,
}

/// An image as a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageVolume {
    /// The image's name.
    pub reference: String,
    /// As for a container's image.
    pub pull_policy: String,
    /// Empty for the whole image.
    pub sub_path: String,
}

/// The direction in which later mounts pass between host and container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum Propagation {
    /// Neither; the API's `None`.
    #[default]
    #[serde(rename = "None")]
    Private,
    /// Into the container.
    HostToContainer,
    /// Both.
    Bidirectional,
}

/// Whether the mounts below a read-only mount are read-only too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum RecursiveReadOnly {
    /// They are not.
    #[default]
    Disabled,
    /// They are if the runtime handler supports it.
    IfPossible,
    /// They are, or the container does not start.
    Enabled,
}

/// A volume that is set up.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mounted {
    /// Empty for an image.
    pub(crate) path: PathBuf,
    /// The PersistentVolume of a claim.
    pub(crate) persistent_volume: Option<String>,
    pub(crate) read_only: bool,
    /// Whether the files are the agent's to label.
    pub(crate) is_managed: bool,
    /// A supplemental group for the pod.
    pub(crate) group: Option<i64>,
    pub(crate) image: Option<Image>,
}

/// The mounts of a container; binds its subPaths. The error is the message of `CreateContainerConfigError`.
pub(crate) fn prepare(
    pod_directory: &Path,
    volumes: &BTreeMap<String, Mounted>,
    container: &Container,
    env: &[(String, String)],
) -> Result<Vec<Mount>, String> {
    let has_selinux = Path::new("/sys/fs/selinux/enforce").exists();
    let mut mounts = Vec::new();
    for (index, mount) in container.volume_mounts.iter().enumerate() {
        let (name, container) = (&mount.name, &container.name);
        let volume = volumes.get(name).filter(|_| is_name(container));
        let volume = volume
            .ok_or_else(|| format!("cannot find volume {name:?} to mount into container {container:?}"))?;
        if !mount.bind_mount_options.is_empty() {
            return Err(format!(
                "bindMountOptions is not supported by this node: remove it from volumeMount {name:?}"
            ));
        }
        let sub_path = sub_path(mount, env)?;
        let mut host_path = volume.path.clone();
        if !sub_path.is_empty() && volume.image.is_none() {
            let failed = |action: &str, error| {
                format!("failed to {action} for volumeMount {name:?} of container {container:?}: {error}")
            };
            let directory =
                pod_directory.join("volume-subpaths").join(volume.persistent_volume.as_ref().unwrap_or(name));
            host_path = directory.join(container).join(index.to_string());
            let clean: PathBuf =
                Path::new(&sub_path).components().filter(|part| *part != Component::CurDir).collect();
            subpath::create(&volume.path, &clean)
                .map_err(|error| failed("create subPath directory", error))?;
            subpath::bind(&volume.path, &clean, &host_path)
                .map_err(|error| failed("prepare subPath", error))?;
        }
        mounts.push(Mount {
            name: name.clone(),
            container_path: format!(
                "{}{}",
                if mount.mount_path.starts_with('/') { "" } else { "/" },
                mount.mount_path
            ),
            host_path: host_path.to_string_lossy().into_owned(),
            read_only: mount.read_only || volume.read_only,
            recursive_read_only: mount.recursive_read_only,
            propagation: mount.mount_propagation,
            selinux_relabel: has_selinux && volume.is_managed,
            image: volume.image.clone().map(|Image { reference, pull_policy }| ImageVolume {
                reference,
                pull_policy,
                sub_path,
            }),
        });
    }
    Ok(mounts)
}

fn sub_path(mount: &VolumeMount, env: &[(String, String)]) -> Result<String, String> {
    let path = if mount.sub_path_expr.is_empty() {
        mount.sub_path.clone()
    } else {
        expand(&mount.sub_path_expr, env)?
    };
    if path.starts_with('/') {
        return Err(format!("error SubPath `{path}` must not be an absolute path"));
    }
    if has_backsteps(Path::new(&path)) {
        return Err(format!("unable to provision SubPath `{path}`: must not contain '..'"));
    }
    Ok(path)
}

/// Replaces `$(NAME)` and `$$`. Unlike in a command, a variable that is missing or empty is an error: pods would share a directory.
fn expand(mut rest: &str, env: &[(String, String)]) -> Result<String, String> {
    let (mut path, mut missing) = (String::new(), BTreeSet::new());
    while let Some((before, after)) = rest.split_once('$') {
        path.push_str(before);
        if let Some((name, after)) = after.strip_prefix('(').and_then(|reference| reference.split_once(')')) {
            match env.iter().rfind(|(own, _)| own == name).filter(|(_, value)| !value.is_empty()) {
                Some((_, value)) => path.push_str(value),
                None => _ = missing.insert(name),
            }
            rest = after;
        } else {
            path.push('$');
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    if missing.is_empty() {
        Ok(path + rest)
    } else {
        Err(format!("missing value for {}", Vec::from_iter(missing).join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::seeded;

    fn expanded(expression: &str) -> Result<String, String> {
        let env = [("A", "old"), ("A", "a"), ("EMPTY", ""), ("UP", ".."), ("ROOT", "/")];
        let mount = VolumeMount { sub_path_expr: expression.into(), ..VolumeMount::default() };
        sub_path(&mount, &env.map(|(name, value)| (name.to_owned(), value.to_owned())))
    }

    #[test]
    fn a_sub_path_is_expanded_and_then_checked() {
        assert_eq!(expanded("x/$(A)-$$(A)-$A-$(A$").unwrap(), "x/a-$(A)-$A-$(A$");
        assert_eq!(expanded("$(Z)/$(EMPTY)/$(Z)").unwrap_err(), "missing value for EMPTY, Z");
        assert_eq!(expanded("$(ROOT)a").unwrap_err(), "error SubPath `/a` must not be an absolute path");
        assert_eq!(
            expanded("a/$(UP)").unwrap_err(),
            "unable to provision SubPath `a/..`: must not contain '..'"
        );
    }

    proptest! {
        #![proptest_config(seeded())]

        #[test]
        fn no_expression_leaves_the_volume(expression in r"(\$\(UP\)|\$\(ROOT\)|[$()/.Aé]|\PC){0,12}") {
            if let Ok(path) = expanded(&expression) {
                prop_assert!(!path.starts_with('/') && path.split('/').all(|part| part != ".."));
            }
        }
    }
}
