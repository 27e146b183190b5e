//! The fields of a pod that its configurations depend on.
//!
//! # Invariants
//! - Structs that are written into annotations have Go's order of fields and leave out what Go leaves out.
//!
//! Source: k8s.io/api `core/v1/types.go`.

use std::collections::BTreeMap;
use std::fmt;

use keelson_schema::resource::Quantity;
use serde::de::{self, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::{Error, QosClass};

/// The annotation by which the kubelet tells runtimes and network plug-ins a pod of the API from a static one.
const CONFIG_SOURCE: &str = "kubernetes.io/config.source";

/// A pod of the API, decoded.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Pod {
    pub(crate) metadata: Metadata,
    pub(crate) spec: Spec,
    pub(crate) status: Status,
}

impl Pod {
    /// Decodes the API's JSON.
    ///
    /// # Errors
    /// A field has the wrong type.
    pub fn decode(pod: &Value) -> Result<Pod, Error> {
        let mut pod = Pod::deserialize(pod).map_err(|error| Error(format!("decode pod: {error}")))?;
        pod.metadata.annotations.entry(CONFIG_SOURCE.to_owned()).or_insert_with(|| "api".to_owned());
        Ok(pod)
    }

    /// `spec.runtimeClassName`, unless it is empty.
    pub fn runtime_class_name(&self) -> Option<&str> {
        Some(self.spec.runtime_class_name.as_str()).filter(|name| !name.is_empty())
    }

    /// The names in `spec.imagePullSecrets`, without empty ones.
    pub fn image_pull_secrets(&self) -> Vec<&str> {
        let names = self.spec.image_pull_secrets.iter().map(|secret| secret.name.as_str());
        names.filter(|name| !name.is_empty()).collect()
    }

    /// `spec.hostNetwork`.
    pub fn host_network(&self) -> bool {
        self.spec.host_network
    }

    /// The container whose processes an ephemeral container sees.
    pub fn target_container(&self, ephemeral: &str) -> Option<&str> {
        let container =
            self.spec.ephemeral_containers.iter().find(|container| container.name == ephemeral)?;
        Some(container.target_container_name.as_str()).filter(|name| !name.is_empty())
    }

    /// Init containers, then main containers.
    pub(crate) fn planned_containers(&self) -> impl Iterator<Item = &ContainerSpec> {
        self.spec.init_containers.iter().chain(&self.spec.containers)
    }

    pub(crate) fn all_containers(&self) -> impl Iterator<Item = &ContainerSpec> {
        self.planned_containers().chain(&self.spec.ephemeral_containers)
    }

    pub(crate) fn container(&self, name: &str) -> Result<&ContainerSpec, Error> {
        let found = self.all_containers().find(|container| container.name == name);
        found.ok_or_else(|| Error(format!("container {name} not found")))
    }

    pub(crate) fn is_sidecar(&self, container: &ContainerSpec) -> bool {
        container.restart_policy == "Always"
            && self.spec.init_containers.iter().any(|init| init.name == container.name)
    }
}

/// The kubelet's way to name a pod in messages: `name_namespace(uid)`.
impl fmt::Display for Pod {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}_{}({})", self.metadata.name, self.metadata.namespace, self.metadata.uid)
    }
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Metadata {
    pub name: String,
    pub namespace: String,
    pub uid: String,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    pub deletion_grace_period_seconds: Option<i64>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Status {
    pub qos_class: Option<QosClass>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Spec {
    pub init_containers: Vec<ContainerSpec>,
    pub containers: Vec<ContainerSpec>,
    pub ephemeral_containers: Vec<ContainerSpec>,
    pub termination_grace_period_seconds: Option<i64>,
    pub dns_policy: String,
    pub dns_config: Option<DnsConfig>,
    pub service_account_name: String,
    pub node_name: String,
    pub host_network: bool,
    #[serde(rename = "hostPID")]
    pub host_pid: bool,
    #[serde(rename = "hostIPC")]
    pub host_ipc: bool,
    pub host_users: Option<bool>,
    pub share_process_namespace: bool,
    pub security_context: PodSecurityContext,
    pub image_pull_secrets: Vec<Named>,
    pub hostname: String,
    pub hostname_override: Option<String>,
    pub subdomain: String,
    #[serde(rename = "setHostnameAsFQDN")]
    pub set_hostname_as_fqdn: bool,
    pub host_aliases: Vec<HostAlias>,
    pub priority_class_name: String,
    pub runtime_class_name: String,
    pub enable_service_links: Option<bool>,
    pub overhead: ResourceList,
    pub resources: Resources,
    pub resource_claims: Vec<IgnoredAny>,
    pub os: Option<Named>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Named {
    pub name: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct NamedValue {
    pub name: String,
    pub value: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct DnsConfig {
    pub nameservers: Vec<String>,
    pub searches: Vec<String>,
    pub options: Vec<NamedValue>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct HostAlias {
    pub ip: String,
    pub hostnames: Vec<String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ContainerSpec {
    pub name: String,
    pub image: String,
    pub command: Vec<String>,
    pub args: Vec<String>,
    pub working_dir: String,
    pub ports: Vec<Port>,
    pub env_from: Vec<EnvFrom>,
    pub env: Vec<EnvVar>,
    pub resources: Resources,
    pub restart_policy: String,
    pub volume_mounts: Vec<VolumeMount>,
    pub volume_devices: Vec<IgnoredAny>,
    pub lifecycle: Lifecycle,
    pub termination_message_path: String,
    pub termination_message_policy: String,
    pub security_context: SecurityContext,
    pub stdin: bool,
    pub stdin_once: bool,
    pub tty: bool,
    pub target_container_name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Port {
    #[serde(skip_serializing_if = "is_default")]
    pub name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub host_port: i32,
    pub container_port: i32,
    #[serde(skip_serializing_if = "is_default")]
    pub protocol: String,
    #[serde(rename = "hostIP", skip_serializing_if = "is_default")]
    pub host_ip: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct VolumeMount {
    pub mount_path: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Lifecycle {
    pub pre_stop: Option<Handler>,
    pub stop_signal: Option<String>,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Handler {
    #[serde(skip_serializing_if = "Option::is_none")]
    exec: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    http_get: Option<Endpoint>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tcp_socket: Option<Endpoint>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sleep: Option<Value>,
}

/// An `HTTPGetAction`, or a `TCPSocketAction`, whose fields are a part of these.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct Endpoint {
    #[serde(skip_serializing_if = "is_default")]
    path: String,
    port: Value,
    #[serde(skip_serializing_if = "is_default")]
    host: String,
    #[serde(skip_serializing_if = "is_default")]
    scheme: String,
    #[serde(skip_serializing_if = "is_default")]
    http_headers: Vec<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "is_default")]
    protocol: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct EnvFrom {
    pub prefix: String,
    pub config_map_ref: Option<ObjectRef>,
    pub secret_ref: Option<ObjectRef>,
}

/// A Secret or ConfigMap, or one of its keys.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ObjectRef {
    pub name: String,
    pub key: String,
    pub optional: bool,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct EnvVar {
    pub name: String,
    pub value: String,
    pub value_from: ValueFrom,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ValueFrom {
    pub field_ref: Option<FieldRef>,
    pub resource_field_ref: Option<ResourceFieldRef>,
    pub config_map_key_ref: Option<ObjectRef>,
    pub secret_key_ref: Option<ObjectRef>,
    pub file_key_ref: Option<FileKeyRef>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct FieldRef {
    pub field_path: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ResourceFieldRef {
    pub container_name: String,
    pub resource: String,
    pub divisor: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct FileKeyRef {
    pub volume_name: String,
    pub path: String,
    pub key: String,
    pub optional: bool,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodSecurityContext {
    pub se_linux_options: Option<SeLinuxOptions>,
    pub run_as_user: Option<i64>,
    pub run_as_group: Option<i64>,
    pub run_as_non_root: Option<bool>,
    pub supplemental_groups: Vec<i64>,
    pub supplemental_groups_policy: Option<String>,
    pub fs_group: Option<i64>,
    pub sysctls: Vec<NamedValue>,
    pub seccomp_profile: Option<Profile>,
    pub app_armor_profile: Option<Profile>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct SecurityContext {
    pub capabilities: Option<Capabilities>,
    pub privileged: bool,
    pub se_linux_options: Option<SeLinuxOptions>,
    pub run_as_user: Option<i64>,
    pub run_as_group: Option<i64>,
    pub run_as_non_root: Option<bool>,
    pub read_only_root_filesystem: bool,
    pub allow_privilege_escalation: Option<bool>,
    pub proc_mount: String,
    pub seccomp_profile: Option<Profile>,
    pub app_armor_profile: Option<Profile>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Capabilities {
    pub add: Vec<String>,
    pub drop: Vec<String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct SeLinuxOptions {
    pub user: String,
    pub role: String,
    pub r#type: String,
    pub level: String,
}

/// A seccomp or AppArmor profile.
#[derive(Clone, Debug, Deserialize)]
#[serde(tag = "type")]
pub(crate) enum Profile {
    RuntimeDefault,
    Unconfined,
    Localhost {
        #[serde(default, rename = "localhostProfile")]
        name: String,
    },
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Resources {
    pub requests: ResourceList,
    pub limits: ResourceList,
    pub claims: Vec<IgnoredAny>,
}

/// Amounts by the names of their resources.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResourceList(pub BTreeMap<String, Quantity>);

impl ResourceList {
    /// The amount of a resource; zero if it is absent.
    pub(crate) fn get(&self, name: &str) -> Quantity {
        self.0.get(name).copied().unwrap_or_default()
    }

    pub(crate) fn cpu_milli(&self) -> i64 {
        saturated(self.get("cpu").milli_value())
    }

    pub(crate) fn memory_bytes(&self) -> i64 {
        saturated(self.get("memory").value())
    }
}

impl<'de> Deserialize<'de> for ResourceList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ResourceList, D::Error> {
        let parse = |(name, text): (String, String)| match Quantity::parse(&text) {
            Some(amount) => Ok((name, amount)),
            None => Err(de::Error::custom(format!("resource {name}: {text:?} is not a quantity"))),
        };
        let texts = BTreeMap::<String, String>::deserialize(deserializer)?;
        texts.into_iter().map(parse).collect::<Result<_, _>>().map(ResourceList)
    }
}

/// An amount within the range of the kernel's and CRI's numbers.
pub(crate) fn saturated(amount: i128) -> i64 {
    amount.clamp(0, i64::MAX.into()) as i64
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
