//! A real node's object and status, from the facts of its machine and the health of its runtime.
//!
//! # Invariants
//! - A runtime that does not answer leaves the node Ready for 30 seconds.
//! - Fields of other writers, such as extended resources, are preserved.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kubelet_node_status.go`, `pkg/kubelet/nodestatus/setters.go`, `pkg/kubelet/runtime.go`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use keelson_client::Timestamp;
use serde_json::{Value, json};

use super::eviction::Pressure;
use super::node::{IMAGES_MAX, KUBELET_VERSION, conditions, keep_extended_resources, object};
use crate::runtime::{NodeImage, RuntimeHandler, RuntimeStatus};

/// The time for which the runtime may be away.
pub const RUNTIME_TOLERANCE: Duration = Duration::from_secs(30);
/// The status lists at most this many names of an image.
const IMAGE_NAMES_MAX: usize = 5;

/// The facts of a real node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeDescription {
    pub name: String,
    /// Its address of type `Hostname` and its label `kubernetes.io/hostname`; empty for `name`.
    pub hostname: String,
    /// Its addresses of type `InternalIP`, at most one of each family.
    pub addresses: Vec<IpAddr>,
    /// Labels besides those that each node has.
    pub labels: Vec<(String, String)>,
    /// `spec.taints`, at the first registration only.
    pub taints: Vec<Value>,
    /// Quantities by resource; `pods` is the pod limit.
    pub capacity: BTreeMap<String, String>,
    /// The part of `capacity` that pods may request.
    pub allocatable: BTreeMap<String, String>,
    /// `status.nodeInfo` without the versions of kubelet and runtime.
    pub node_info: Value,
    /// The port of the node's server.
    pub port: u16,
    /// `status.declaredFeatures`.
    pub declared_features: Vec<String>,
    /// Names, or prefixes with `*`, that pods may set besides the safe ones.
    pub allowed_unsafe_sysctls: Vec<String>,
    /// Whether the machine enforces AppArmor profiles.
    pub has_apparmor: bool,
}

/// The state of the runtime and the machine, as the node reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// The last answer.
    pub status: Option<RuntimeStatus>,
    /// The last error, once the tolerance is over or if the runtime has never answered.
    pub error: Option<String>,
    /// The largest images; none before the first list.
    pub images: Option<Vec<NodeImage>>,
    /// The conditions of eviction that hold.
    pub pressures: BTreeSet<Pressure>,
}

impl Health {
    /// The message of the condition Ready, if that is false.
    pub fn unready(&self) -> Option<String> {
        let runtime = self.error.as_ref().map(|error| format!("container runtime is down: {error}"));
        let network = self.status.as_ref().and_then(|status| status.network_error.as_ref());
        let network = network.map(|(reason, message)| {
            format!(
                "container runtime network not ready: NetworkReady=false reason:{reason} message:{message}"
            )
        });
        match (runtime, network) {
            (Some(runtime), Some(network)) => Some(format!("[{runtime}, {network}]")),
            (runtime, network) => runtime.or(network),
        }
    }

    /// Keeps the images that the status lists, in its order.
    pub fn set_images(&mut self, mut images: Vec<NodeImage>) {
        images.sort_by(|a, b| b.size.cmp(&a.size).then_with(|| a.names.cmp(&b.names)));
        images.truncate(IMAGES_MAX);
        images.iter_mut().for_each(|image| image.names.truncate(IMAGE_NAMES_MAX));
        self.images = Some(images);
    }
}

impl NodeDescription {
    /// The object with which the node registers itself.
    pub fn object(&self, health: &Health, now: Timestamp) -> Value {
        let architecture = self.node_info["architecture"].as_str().unwrap_or("amd64");
        let mut node = object(&self.name, self.hostname(), architecture, &self.labels);
        node["status"] = self.status(&Value::Null, health, now);
        if !self.taints.is_empty() {
            node["spec"] = json!({ "taints": self.taints });
        }
        node
    }

    /// The status of the node, by the one that the API has.
    pub fn status(&self, old: &Value, health: &Health, now: Timestamp) -> Value {
        let mut status = old.as_object().cloned().map_or_else(|| json!({}), Value::Object);
        (status["capacity"], status["allocatable"]) = (json!(self.capacity), json!(self.allocatable));
        keep_extended_resources(old, &mut status);
        let internal =
            self.addresses.iter().map(|ip| json!({ "type": "InternalIP", "address": ip.to_string() }));
        status["addresses"] =
            internal.chain([json!({ "type": "Hostname", "address": self.hostname() })]).collect();
        status["daemonEndpoints"] = json!({ "kubeletEndpoint": { "Port": self.port } });
        let known = old["nodeInfo"]["containerRuntimeVersion"].as_str().unwrap_or_default();
        let mut info = self.node_info.clone();
        info["containerRuntimeVersion"] =
            health.status.as_ref().map_or(known, |runtime| &runtime.version).into();
        (info["kubeletVersion"], info["kubeProxyVersion"]) = (KUBELET_VERSION.into(), "".into());
        status["nodeInfo"] = info;
        let mut features = self.declared_features.clone();
        features.sort();
        status["declaredFeatures"] = features.into();
        if let Some(runtime) = &health.status {
            status["runtimeHandlers"] = runtime.handlers.iter().map(handler).collect();
            let policy = runtime.supplemental_groups_policy;
            status["features"] = policy.map(|policy| json!({ "supplementalGroupsPolicy": policy })).into();
        }
        if let Some(images) = &health.images {
            let image = |image: &NodeImage| json!({ "names": image.names, "sizeBytes": image.size });
            status["images"] = images.iter().map(image).collect();
        }
        status["conditions"] =
            conditions(&old["conditions"], health.unready().as_deref(), &health.pressures, now).into();
        if let Some(fields) = status.as_object_mut() {
            fields
                .retain(|_, value| !value.is_null() && value.as_array().is_none_or(|list| !list.is_empty()));
        }
        status
    }

    fn hostname(&self) -> &str {
        if self.hostname.is_empty() { &self.name } else { &self.hostname }
    }
}

fn handler(handler: &RuntimeHandler) -> Value {
    let features = json!({
        "recursiveReadOnlyMounts": handler.recursive_read_only_mounts,
        "userNamespaces": handler.user_namespaces,
    });
    json!({ "name": handler.name, "features": features })
}
