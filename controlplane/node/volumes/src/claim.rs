//! Claims that are bound to hostPath and local PersistentVolumes.
//!
//! # Invariants
//! - A resolved claim is stored in the pod's directory: a restarted agent needs no request to find its volume.
//! - `fsGroup` is applied before the mount, so a mounted volume is ready.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/volumemanager/populator`, `pkg/volume/local/local.go`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use keelson_client::views::{NodeSelector, NodeSelectorRequirement, NodeSelectorTerm};
use keelson_client::volume::local_path;
use rustix::fs::{StatVfsMountFlags, statvfs};
use rustix::mount::{MountFlags, mount_bind, mount_remount};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::errors::{Context, set_up_failed};
use crate::host_path::{self, has_backsteps, type_of};
use crate::manifest::{HostPath, Manifest, is_name};
use crate::mount_table::{create_directories, is_mount_point};
use crate::objects::Api;
use crate::ownership::Ownership;

const LOCAL_PLUGIN: &str = "kubernetes.io~local-volume";
/// The directory of a pod's resolved claims, a file for each volume.
const RECORDS: &str = "plugins/keelson~claim";
/// The fields of a PersistentVolume's spec that are objects and no source.
const NO_SOURCES: [&str; 3] = ["capacity", "claimRef", "nodeAffinity"];

/// The PersistentVolume of a claim.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Bound {
    pub(crate) name: String,
    source: HostPath,
    pub(crate) is_local: bool,
    /// Whether its access mode is ReadWriteOncePod.
    pub(crate) is_exclusive: bool,
    /// The annotation `pv.beta.kubernetes.io/gid`.
    pub(crate) group: Option<i64>,
    mount_options: Vec<String>,
    /// Whether the local-path provisioner has made it for this node.
    is_local_path: bool,
}

/// A pod's use of a claim.
pub(crate) struct Use<'a> {
    pub(crate) pod: &'a Manifest,
    pub(crate) volume: &'a str,
    pub(crate) claim: &'a str,
    /// Whether the claim must belong to the pod.
    pub(crate) is_ephemeral: bool,
}

impl Bound {
    /// Finds the volume of a claim, and checks that this node can use it. The error is the message of `FailedMount`.
    pub(crate) async fn resolve(api: &Api, node: &str, used: &Use<'_>) -> Result<Bound, String> {
        let (name, volume) = fetch(api, used).await.map_err(|cause| {
            let (volume, namespace, claim) = (used.volume, &used.pod.metadata.namespace, used.claim);
            format!(
                "Unable to attach or mount volumes: unmounted volumes=[{volume}], unattached volumes=[], \
                 failed to process volumes=[{volume}]: error processing PVC {namespace}/{claim}: {cause}"
            )
        })?;
        let spec = &volume["spec"];
        let mut fields = spec.as_object().into_iter().flatten();
        let source = fields.find(|(field, value)| value.is_object() && !NO_SOURCES.contains(&field.as_str()));
        let (kind, source) =
            source.map_or(("unknown", &Value::Null), |(kind, source)| (kind.as_str(), source));
        if !matches!(kind, "hostPath" | "local") {
            let cause = format!(
                "PersistentVolumes of type {kind} are not supported by this node: use hostPath or local"
            );
            return Err(set_up_failed(&name, cause));
        }
        if spec["volumeMode"] == "Block" {
            return Err(set_up_failed(
                &name,
                "volumeMode Block is not supported by this node: use Filesystem",
            ));
        }
        check_affinity(api, node, &spec["nodeAffinity"]["required"]).await.map_err(|cause| {
            format!("MountVolume.NodeAffinity check failed for volume {name:?} : {cause}")
        })?;
        let texts = |field: &str| Vec::<String>::deserialize(&spec[field]).unwrap_or_default();
        Ok(Bound {
            source: HostPath::deserialize(source).map_err(|error| set_up_failed(&name, error))?,
            is_local: kind == "local",
            is_exclusive: texts("accessModes").iter().any(|mode| mode == "ReadWriteOncePod"),
            group: volume["metadata"]["annotations"]["pv.beta.kubernetes.io/gid"]
                .as_str()
                .and_then(|gid| gid.parse().ok()),
            mount_options: texts("mountOptions"),
            is_local_path: volume["metadata"]["annotations"][local_path::NODE] == node,
            name,
        })
    }

    /// The folder that this node makes for the volume, if it is the local-path provisioner's.
    pub(crate) fn local_path_folder(&self) -> Option<&Path> {
        self.is_local_path.then_some(&*self.source.path)
    }

    /// The stored result of [`Self::resolve`], if there is a readable one.
    pub(crate) fn load(pod_directory: &Path, volume: &str) -> Option<Bound> {
        serde_json::from_slice(&fs::read(record(pod_directory, volume)).ok()?).ok()
    }

    /// Stores it. A crash can leave a part, which is no JSON, and so is resolved again.
    pub(crate) fn store(&self, pod_directory: &Path, volume: &str) -> io::Result<()> {
        let file = record(pod_directory, volume);
        create_directories(file.parent().unwrap_or(pod_directory), 0o750)?;
        fs::write(&file, serde_json::to_vec(self)?).context("write", &file)
    }

    /// Makes the volume available to a pod, and returns its path. `ownership` is `None` without `fsGroup`.
    pub(crate) fn set_up(
        &self,
        pod_directory: &Path,
        ownership: Option<Ownership>,
        only_on_mismatch: bool,
    ) -> io::Result<PathBuf> {
        let path = &self.source.path;
        if !self.is_local {
            return host_path::set_up(&self.source).map(|()| path.clone());
        }
        let directory = self.local_directory(pod_directory);
        if !is_mount_point(&directory)? {
            let kind = type_of(path)?;
            if kind != "Directory" || has_backsteps(path) {
                return Err(io::Error::other(format!(
                    "local.path {path:?} is a {kind}; this node supports only a directory, named without '..': \
                     mount a device on one, and give that"
                )));
            }
            if let Some(ownership) = ownership
                && !(only_on_mismatch && ownership.matches_top(path)?)
                && !self.is_mounted_beside(pod_directory)?
            {
                ownership.apply(path)?;
            }
            create_directories(&directory, 0o750)?;
            mount_bind(path, &directory).context("bind-mount", path)?;
        }
        self.apply_options(&directory)?;
        Ok(directory)
    }

    /// Whether another pod of the node has stored this volume, and has not been torn down.
    pub(crate) fn is_used_beside(&self, pod_directory: &Path) -> io::Result<bool> {
        let pods = fs::read_dir(pod_directory.parent().unwrap_or(pod_directory))?;
        Ok(pods.flatten().map(|pod| pod.path()).filter(|other| other != pod_directory).any(|other| {
            let records = fs::read_dir(other.join(RECORDS)).into_iter().flatten().flatten();
            let mut used = records.filter_map(|record| Bound::load(&other, record.file_name().to_str()?));
            used.any(|bound| bound.name == self.name)
        }))
    }

    fn local_directory(&self, pod_directory: &Path) -> PathBuf {
        pod_directory.join("volumes").join(LOCAL_PLUGIN).join(&self.name)
    }

    /// Whether another pod has it mounted, whose files must keep their group.
    fn is_mounted_beside(&self, pod_directory: &Path) -> io::Result<bool> {
        let pods = fs::read_dir(pod_directory.parent().unwrap_or(pod_directory))?;
        Ok(pods.flatten().any(|pod| is_mount_point(&self.local_directory(&pod.path())).unwrap_or(false)))
    }

    /// Options of a file system have no effect on a bind mount, here as with `mount(8)`.
    fn apply_options(&self, directory: &Path) -> io::Result<()> {
        let known = [
            ("ro", MountFlags::RDONLY, StatVfsMountFlags::RDONLY),
            ("nosuid", MountFlags::NOSUID, StatVfsMountFlags::NOSUID),
            ("nodev", MountFlags::NODEV, StatVfsMountFlags::NODEV),
            ("noexec", MountFlags::NOEXEC, StatVfsMountFlags::NOEXEC),
            ("noatime", MountFlags::NOATIME, StatVfsMountFlags::NOATIME),
            ("nodiratime", MountFlags::NODIRATIME, StatVfsMountFlags::NODIRATIME),
        ];
        let is_wanted = |name: &str| {
            self.mount_options.iter().flat_map(|option| option.split(',')).any(|option| option == name)
        };
        if !known.iter().any(|(name, ..)| is_wanted(name)) {
            return Ok(());
        }
        // A remount clears the flags that it does not repeat.
        let present = statvfs(directory).context("inspect", directory)?.f_flag;
        let kept = known.iter().filter(|(name, _, shown)| is_wanted(name) || present.contains(*shown));
        let flags = kept.fold(MountFlags::BIND, |flags, (_, flag, _)| flags | *flag);
        mount_remount(directory, flags, "").context("apply mountOptions to", directory)
    }
}

fn record(pod_directory: &Path, volume: &str) -> PathBuf {
    pod_directory.join(RECORDS).join(volume)
}

/// The name and the object of a claim's PersistentVolume.
async fn fetch(api: &Api, used: &Use<'_>) -> Result<(String, Value), String> {
    let (pod, name) = (&used.pod.metadata, used.claim);
    if !is_name(name) {
        return Err(format!(
            "failed to fetch PVC from API server: persistentvolumeclaims {name:?} not found"
        ));
    }
    let claim = api.get(&format!("/api/v1/namespaces/{}/persistentvolumeclaims/{name}", pod.namespace)).await;
    let claim = claim.map_err(|error| format!("failed to fetch PVC from API server: {error}"))?;
    let listed = |field: &str| claim["metadata"][field].as_array().into_iter().flatten();
    let is_protected = listed("finalizers").any(|finalizer| finalizer == "kubernetes.io/pvc-protection");
    if !claim["metadata"]["deletionTimestamp"].is_null() && !is_protected {
        return Err("PVC is being deleted".to_owned());
    }
    let volume_name = claim["spec"]["volumeName"].as_str().unwrap_or_default();
    if claim["status"]["phase"] != "Bound" || !is_name(volume_name) {
        return Err("PVC is not bound".to_owned());
    }
    if used.is_ephemeral
        && !listed("ownerReferences").any(|owner| owner["uid"] == pod.uid && owner["controller"] == true)
    {
        return Err(format!("PVC was not created for pod {}/{} (pod is not owner)", pod.namespace, pod.name));
    }
    let volume = api.get(&format!("/api/v1/persistentvolumes/{volume_name}")).await;
    let volume =
        volume.map_err(|error| format!("failed to fetch PV {volume_name} from API server: {error}"))?;
    if volume["spec"]["claimRef"]["uid"] != claim["metadata"]["uid"] {
        return Err(format!("spec.claimRef of PV {volume_name} does not refer to this claim"));
    }
    Ok((volume_name.to_owned(), volume))
}

async fn check_affinity(api: &Api, node: &str, required: &Value) -> Result<(), String> {
    let Some(selector) = Option::<NodeSelector>::deserialize(required).map_err(|error| error.to_string())?
    else {
        return Ok(());
    };
    let object = api.get(&format!("/api/v1/nodes/{node}")).await.map_err(|error| error.to_string())?;
    let labels = &object["metadata"]["labels"];
    let matches = |NodeSelectorTerm { match_expressions, match_fields }: &NodeSelectorTerm| {
        !(match_expressions.is_empty() && match_fields.is_empty())
            && match_expressions.iter().all(|rule| holds(rule, labels[&*rule.key].as_str()))
            && match_fields.iter().all(|rule| holds(rule, (&*rule.key == "metadata.name").then_some(node)))
    };
    if selector.node_selector_terms.iter().any(matches) {
        Ok(())
    } else {
        Err("no matching NodeSelectorTerms".to_owned())
    }
}

fn holds(rule: &NodeSelectorRequirement, value: Option<&str>) -> bool {
    let is_listed = rule.values.iter().any(|own| Some(&**own) == value);
    let order = || Some(value?.parse::<i64>().ok()?.cmp(&rule.values.first()?.parse().ok()?));
    match &*rule.operator {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => order().is_some_and(std::cmp::Ordering::is_gt),
        "Lt" => order().is_some_and(std::cmp::Ordering::is_lt),
        _ => false,
    }
}
