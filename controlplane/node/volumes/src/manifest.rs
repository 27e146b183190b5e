//! The fields of a pod that concern its volumes.
//!
//! Source: k8s.io/api `core/v1`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::Value;

use crate::container_mounts::{Propagation, RecursiveReadOnly};
use crate::objects::Kind;

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct Manifest {
    pub(crate) metadata: Metadata,
    pub(crate) spec: Spec,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct Metadata {
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) uid: String,
    #[serde(rename = "deletionTimestamp")]
    pub(crate) deletion_timestamp: Option<String>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Spec {
    volumes: Vec<Volume>,
    init_containers: Vec<Container>,
    containers: Vec<Container>,
    ephemeral_containers: Vec<Container>,
    image_pull_secrets: Vec<Reference>,
    pub(crate) service_account_name: String,
    pub(crate) security_context: SecurityContext,
    resources: Resources,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct SecurityContext {
    run_as_user: Option<u32>,
    pub(crate) fs_group: Option<u32>,
    pub(crate) fs_group_change_policy: String,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
struct Resources {
    requests: Names,
}

/// The keys of a map.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(from = "BTreeMap<String, Value>")]
struct Names(Vec<String>);

impl From<BTreeMap<String, Value>> for Names {
    fn from(map: BTreeMap<String, Value>) -> Names {
        Names(map.into_keys().collect())
    }
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Container {
    pub(crate) name: String,
    pub(crate) volume_mounts: Vec<VolumeMount>,
    volume_devices: Vec<Reference>,
    env: Vec<Variable>,
    env_from: Vec<References>,
    security_context: SecurityContext,
    resources: Resources,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct VolumeMount {
    pub(crate) name: String,
    pub(crate) mount_path: String,
    pub(crate) read_only: bool,
    pub(crate) recursive_read_only: RecursiveReadOnly,
    pub(crate) sub_path: String,
    pub(crate) sub_path_expr: String,
    pub(crate) mount_propagation: Propagation,
    pub(crate) bind_mount_options: Vec<String>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Variable {
    value_from: Option<Box<References>>,
}

/// The source of a variable, or of several.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct References {
    #[serde(alias = "secretKeyRef")]
    secret_ref: Option<Reference>,
    #[serde(alias = "configMapKeyRef")]
    config_map_ref: Option<Reference>,
    file_key_ref: Option<Reference>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
struct Reference {
    #[serde(alias = "volumeName")]
    name: String,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(try_from = "BTreeMap<String, Value>")]
pub(crate) struct Volume {
    pub(crate) name: String,
    pub(crate) source: Source,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Source {
    EmptyDir(EmptyDir),
    HostPath(HostPath),
    /// A Secret, ConfigMap, downward API or projected volume.
    Projected(Projected),
    Claim(Claim),
    /// The claim of a generic ephemeral volume is named after pod and volume.
    Ephemeral,
    Image(Image),
    /// The reason why it cannot be set up.
    Unsupported(String),
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct EmptyDir {
    pub(crate) medium: String,
    pub(crate) size_limit: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize, serde::Serialize)]
#[serde(default)]
pub(crate) struct HostPath {
    pub(crate) path: PathBuf,
    #[serde(rename = "type")]
    pub(crate) kind: String,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Claim {
    pub(crate) claim_name: String,
    pub(crate) read_only: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Image {
    pub(crate) reference: String,
    pub(crate) pull_policy: String,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Projected {
    /// The directory of the kubelet's plugin.
    pub(crate) plugin: &'static str,
    pub(crate) is_in_memory: bool,
    pub(crate) default_mode: u32,
    pub(crate) sources: Vec<Projection>,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Projection {
    Object(Kind, Keys),
    /// Items as the API has them.
    Downward(Vec<Value>),
    Token(Token),
}

/// Keys of a Secret or ConfigMap.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct Keys {
    #[serde(alias = "secretName")]
    pub(crate) name: String,
    /// Empty for all.
    pub(crate) items: Vec<KeyToPath>,
    pub(crate) optional: bool,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct KeyToPath {
    pub(crate) key: String,
    pub(crate) path: String,
    pub(crate) mode: Option<u32>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Token {
    pub(crate) audience: String,
    pub(crate) expiration_seconds: Option<u64>,
    pub(crate) path: String,
}

impl Manifest {
    /// The volumes that some container uses; the kubelet sets up no others.
    pub(crate) fn volumes(&self) -> impl Iterator<Item = &Volume> {
        let mounted =
            self.containers().flat_map(|container| &container.volume_mounts).map(|mount| &mount.name);
        let devices = self.containers().flat_map(|container| &container.volume_devices);
        let files = self.references().filter_map(|source| source.file_key_ref.as_ref());
        let used: BTreeSet<&String> =
            mounted.chain(devices.chain(files).map(|volume| &volume.name)).collect();
        self.spec.volumes.iter().filter(move |volume| used.contains(&volume.name))
    }

    /// The Secrets and ConfigMaps of its volumes, environment and image pulls.
    pub(crate) fn objects(&self) -> BTreeSet<(Kind, &str)> {
        let mut objects = BTreeSet::new();
        objects
            .extend(self.spec.image_pull_secrets.iter().map(|secret| (Kind::Secret, secret.name.as_str())));
        for source in self.references() {
            objects.extend(source.secret_ref.iter().map(|secret| (Kind::Secret, secret.name.as_str())));
            objects.extend(source.config_map_ref.iter().map(|map| (Kind::ConfigMap, map.name.as_str())));
        }
        for projection in self.projections() {
            if let Projection::Object(kind, keys) = projection {
                objects.insert((*kind, keys.name.as_str()));
            }
        }
        objects
    }

    /// The sources of all projected volumes.
    pub(crate) fn projections(&self) -> impl Iterator<Item = &Projection> {
        self.volumes().flat_map(|volume| match &volume.source {
            Source::Projected(projected) => &projected.sources[..],
            _ => &[],
        })
    }

    /// The user of all containers, if they have the same. Ephemeral ones come later, and must not change the owner of a token.
    pub(crate) fn common_user(&self) -> Option<u32> {
        let user = |container: &Container| {
            container.security_context.run_as_user.or(self.spec.security_context.run_as_user)
        };
        let mut users = self.spec.init_containers.iter().chain(&self.spec.containers).map(user);
        users.next()?.filter(|first| users.all(|user| user == Some(*first)))
    }

    /// The quantities in the names of the requested `hugepages-` resources.
    pub(crate) fn huge_page_sizes(&self) -> impl Iterator<Item = &str> {
        let resources = self.containers().map(|container| &container.resources).chain([&self.spec.resources]);
        resources
            .flat_map(|resources| &resources.requests.0)
            .filter_map(|name| name.strip_prefix("hugepages-"))
    }

    /// The paths in a volume at which containers mount others. The runtime cannot create them in a read-only volume.
    pub(crate) fn nested_mount_points(&self, volume: &str) -> BTreeSet<PathBuf> {
        let mut all = BTreeSet::new();
        for Container { volume_mounts: mounts, .. } in self.containers() {
            let is_whole = |mount: &&VolumeMount| mount.sub_path.is_empty() && mount.sub_path_expr.is_empty();
            for outer in mounts.iter().filter(|mount| mount.name == volume).filter(is_whole) {
                let mut inner: Vec<&Path> = mounts
                    .iter()
                    .filter_map(|mount| Path::new(&mount.mount_path).strip_prefix(&outer.mount_path).ok())
                    .collect();
                inner.retain(|path| !path.as_os_str().is_empty());
                inner.sort();
                inner.dedup_by(|path, above| path.starts_with(above));
                all.extend(inner.into_iter().map(Path::to_owned));
            }
        }
        all
    }

    fn containers(&self) -> impl Iterator<Item = &Container> {
        self.spec.init_containers.iter().chain(&self.spec.containers).chain(&self.spec.ephemeral_containers)
    }

    fn references(&self) -> impl Iterator<Item = &References> {
        self.containers().flat_map(|container| {
            container
                .env
                .iter()
                .filter_map(|variable| variable.value_from.as_deref())
                .chain(&container.env_from)
        })
    }
}

impl TryFrom<BTreeMap<String, Value>> for Volume {
    type Error = serde_json::Error;

    fn try_from(mut fields: BTreeMap<String, Value>) -> Result<Volume, serde_json::Error> {
        let name = String::deserialize(fields.remove("name").unwrap_or_default())?;
        let Some((kind, source)) = fields.into_iter().find(|(_, source)| !source.is_null()) else {
            return Ok(Volume { name, source: Source::EmptyDir(EmptyDir::default()) });
        };
        let alone = || vec![(kind.as_str(), &source)];
        let source = match kind.as_str() {
            "emptyDir" if !source["mode"].is_null() => unsupported("the field emptyDir.mode"),
            "emptyDir" => Source::EmptyDir(EmptyDir::deserialize(&source)?),
            "hostPath" => Source::HostPath(HostPath::deserialize(&source)?),
            "persistentVolumeClaim" => Source::Claim(Claim::deserialize(&source)?),
            "ephemeral" => Source::Ephemeral,
            "image" => Source::Image(Image::deserialize(&source)?),
            "configMap" => projected("kubernetes.io~configmap", false, &source, alone())?,
            "secret" => projected("kubernetes.io~secret", true, &source, alone())?,
            "downwardAPI" => projected("kubernetes.io~downward-api", true, &source, alone())?,
            "projected" => {
                let sources = list(&source["sources"]).iter().filter_map(Value::as_object).flatten();
                let sources = sources.map(|(kind, source)| (kind.as_str(), source)).collect();
                projected("kubernetes.io~projected", true, &source, sources)?
            }
            _ => Source::Unsupported(format!(
                "volumes of type {kind} are not supported by this node: use emptyDir, configMap, secret, downwardAPI, \
                 projected, hostPath, image, or a claim of a hostPath or local PersistentVolume"
            )),
        };
        Ok(Volume { name, source })
    }
}

fn projected(
    plugin: &'static str,
    is_in_memory: bool,
    volume: &Value,
    parts: Vec<(&str, &Value)>,
) -> serde_json::Result<Source> {
    if !volume["defaultUser"].is_null() {
        return Ok(unsupported("the field defaultUser"));
    }
    let mut sources = Vec::new();
    for (kind, source) in parts {
        if list(&source["items"]).iter().chain([source]).any(|item| !item["user"].is_null()) {
            return Ok(unsupported("the field user"));
        }
        sources.push(match kind {
            "secret" => Projection::Object(Kind::Secret, Keys::deserialize(source)?),
            "configMap" => Projection::Object(Kind::ConfigMap, Keys::deserialize(source)?),
            "downwardAPI" => Projection::Downward(list(&source["items"]).to_vec()),
            "serviceAccountToken" => Projection::Token(Token::deserialize(source)?),
            _ => return Ok(unsupported(&format!("the projected source {kind}"))),
        });
    }
    let default_mode = Option::<u32>::deserialize(&volume["defaultMode"])?.unwrap_or(0o644);
    Ok(Source::Projected(Projected { plugin, is_in_memory, default_mode, sources }))
}

fn unsupported(part: &str) -> Source {
    Source::Unsupported(format!("{part} is not supported by this node: remove it from the volume"))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Whether a name can be one part of a URL's or a file's path. The API does not validate every reference to an object.
pub(crate) fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    !text.is_empty() && text.len() <= 253 && !text.starts_with('.') && text.bytes().all(is_allowed)
}
