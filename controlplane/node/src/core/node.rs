//! A node's registration, status and Lease.
//!
//! # Invariants
//! - The status is reported on change and every 5 minutes.
//! - The Lease is renewed every 10 seconds.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kubelet_node_status.go`, `pkg/kubelet/nodestatus/setters.go`; k8s.io/component-helpers
//! `apimachinery/lease`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Timestamp;
use keelson_client::views::{Condition, Node};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::container::Image;
use super::eviction::Pressure;

/// How often a node looks whether it has changed, and renews its Lease.
pub const PERIOD: Duration = Duration::from_secs(10);
/// How often an unchanged status is reported.
pub const REPORT_PERIOD: Duration = Duration::from_secs(300);
/// The status lists at most this many images, the largest ones.
pub(super) const IMAGES_MAX: usize = 50;
/// The version that each node reports.
pub(super) const KUBELET_VERSION: &str = "v1.37.0";
/// Memory that is set aside, below which a kubelet evicts.
const MEMORY_RESERVED_KIB: u64 = 100 * 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeConfig {
    /// Its name, which is its host name, too.
    pub name: Arc<str>,
    pub address: IpAddr,
    /// Labels besides those that each node has.
    pub labels: Vec<(String, String)>,
    /// Cores.
    pub cpu: u32,
    /// Memory in MiB.
    pub memory_mib: u64,
    /// How many pods it takes.
    pub pods: u32,
}

/// The kubelet's conditions: type, status, reason and message. `unready` is the message of a node that is not Ready.
fn own_conditions<'a>(unready: Option<&'a str>, pressures: &BTreeSet<Pressure>) -> [[&'a str; 4]; 4] {
    let [memory, disk, pids] =
        Pressure::ALL.map(|pressure| pressure.condition(pressures.contains(&pressure)));
    let ready = match unready {
        Some(message) => ["Ready", "False", "KubeletNotReady", message],
        None => ["Ready", "True", "KubeletReady", "kubelet is posting ready status"],
    };
    [memory, disk, pids, ready]
}

impl NodeConfig {
    /// The object with which the node registers itself.
    pub fn object(&self, now: Timestamp) -> Value {
        let mut node = object(&self.name, &self.name, "amd64", &self.labels);
        node["status"] = self.status(&Value::Null, &[], now);
        node
    }

    /// The status of the node, by the one that the API has.
    pub fn status(&self, old: &Value, images: &[(Arc<Image>, u64)], now: Timestamp) -> Value {
        let mut status = old.as_object().cloned().map_or_else(|| json!({}), Value::Object);
        let memory = self.memory_mib * 1024;
        let amounts = |memory: u64, storage: String| {
            json!({
                "cpu": self.cpu.to_string(),
                "memory": format!("{memory}Ki"),
                "ephemeral-storage": storage,
                "hugepages-1Gi": "0",
                "hugepages-2Mi": "0",
                "pods": self.pods.to_string(),
            })
        };
        // 100 GiB, of which a kubelet keeps a tenth free.
        status["capacity"] = amounts(memory, "104857600Ki".to_owned());
        status["allocatable"] = amounts(memory.saturating_sub(MEMORY_RESERVED_KIB), "96636764160".to_owned());
        keep_extended_resources(old, &mut status);
        status["addresses"] = json!([
            { "type": "InternalIP", "address": self.address.to_string() },
            { "type": "Hostname", "address": *self.name },
        ]);
        status["daemonEndpoints"] = json!({ "kubeletEndpoint": { "Port": 10250 } });
        let [machine, system, boot] = ["machine", "system", "boot"].map(|what| self.id(what));
        status["nodeInfo"] = json!({
            "machineID": machine.replace('-', ""),
            "systemUUID": system,
            "bootID": boot,
            "kernelVersion": "6.12.0",
            "osImage": "Simulated by Keelson",
            "containerRuntimeVersion": "containerd://2.2.0",
            "kubeletVersion": KUBELET_VERSION,
            "kubeProxyVersion": "",
            "operatingSystem": "linux",
            "architecture": "amd64",
        });
        let handler = |name: &str| json!({ "name": name, "features": { "recursiveReadOnlyMounts": true, "userNamespaces": true } });
        status["runtimeHandlers"] = json!([handler(""), handler("runc")]);
        status["features"] = json!({ "supplementalGroupsPolicy": true });
        // As a kubelet with default gates; without it the scheduler keeps pods with such restart rules away.
        status["declaredFeatures"] = json!(["RestartAllContainersOnContainerExits"]);
        if !images.is_empty() {
            let image = |(image, size): &(Arc<Image>, u64)| json!({ "names": [image.id, image.name], "sizeBytes": size });
            status["images"] = images.iter().take(IMAGES_MAX).map(image).collect();
        }
        status["conditions"] = conditions(&old["conditions"], None, &BTreeSet::new(), now).into();
        status
    }

    /// An id that stays the same as long as the name does, in the form of a UUID.
    fn id(&self, what: &str) -> String {
        let hash = Sha256::digest(format!("{what}/{}", self.name));
        let digits: String = hash.iter().take(16).map(|byte| format!("{byte:02x}")).collect();
        let parts = [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]];
        parts.join("-")
    }
}

/// A Node without a status.
pub(super) fn object(
    name: &str,
    hostname: &str,
    architecture: &str,
    more_labels: &[(String, String)],
) -> Value {
    let mut labels = json!({ "kubernetes.io/hostname": hostname });
    for (name, value) in [("os", "linux"), ("arch", architecture)] {
        labels[format!("kubernetes.io/{name}")] = value.into();
        labels[format!("beta.kubernetes.io/{name}")] = value.into();
    }
    for (name, value) in more_labels {
        labels[name] = value.as_str().into();
    }
    json!({
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {
            "name": name,
            "labels": labels,
            "annotations": { "volumes.kubernetes.io/controller-managed-attach-detach": "true" },
        },
    })
}

/// Copies the extended resources that others advertise, such as devices; they are fully allocatable.
pub(super) fn keep_extended_resources(old: &Value, status: &mut Value) {
    let others = old["capacity"].as_object().into_iter().flatten().filter(|(name, _)| name.contains('/'));
    for (name, amount) in others {
        for list in ["capacity", "allocatable"] {
            status[list][name] = amount.clone();
        }
    }
}

/// Whether a cached Node has the kubelet's conditions, and all its extended resources are allocatable.
pub fn is_shown(node: &Node, is_ready: bool) -> bool {
    is_shown_under(node, is_ready, &BTreeSet::new())
}

/// The same for a node with pressures.
pub fn is_shown_under(node: &Node, is_ready: bool, pressures: &BTreeSet<Pressure>) -> bool {
    let is_so = |[kind, status, ..]: [&str; 4]| node.condition(kind).map(Condition::status) == Some(status);
    own_conditions((!is_ready).then_some(""), pressures).into_iter().all(is_so)
        && !node.status.has_unallocatable
}

/// The kubelet's conditions, merged into the existing ones in place.
pub(super) fn conditions(
    old: &Value,
    unready: Option<&str>,
    pressures: &BTreeSet<Pressure>,
    now: Timestamp,
) -> Vec<Value> {
    let mut all = old.as_array().cloned().unwrap_or_default();
    for [kind, status, reason, message] in own_conditions(unready, pressures) {
        let at = all.iter().position(|held| held["type"] == kind);
        let since = at.map(|at| &all[at]).filter(|held| held["status"] == status);
        let condition = json!({
            "type": kind,
            "status": status,
            "reason": reason,
            "message": message,
            "lastHeartbeatTime": now,
            "lastTransitionTime": since.map_or_else(|| json!(now), |held| held["lastTransitionTime"].clone()),
        });
        match at {
            Some(at) => all[at] = condition,
            None => all.push(condition),
        }
    }
    all
}

/// The last status report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Heartbeat {
    /// When, and how many images it had.
    reported: Option<(Timestamp, usize)>,
}

impl Heartbeat {
    /// Whether the status must be reported; `node` is the cached Node.
    pub fn is_due(self, node: &Node, images: usize, now: Timestamp) -> bool {
        self.reported.is_none_or(|(at, shown)| shown != images || now.since(at) >= REPORT_PERIOD)
            || !is_shown(node, true)
    }

    pub fn mark_reported(&mut self, images: usize, now: Timestamp) {
        self.reported = Some((now, images));
    }
}

/// The Lease of a node, renewed: by the one that was written last, or a new one that the node owns.
pub fn lease(last: Option<Value>, node: &str, uid: &str, now: Timestamp) -> Value {
    let mut lease = last.unwrap_or_else(|| {
        json!({
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {
                "name": node,
                "namespace": "kube-node-lease",
                "ownerReferences": [{ "apiVersion": "v1", "kind": "Node", "name": node, "uid": uid }],
            },
            "spec": { "holderIdentity": node, "leaseDurationSeconds": 40 },
        })
    });
    lease["spec"]["renewTime"] = now.micro().into();
    lease
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::patch;

    fn node() -> NodeConfig {
        NodeConfig {
            name: "n".into(),
            address: "198.18.0.1".parse().unwrap(),
            labels: vec![("zone".to_owned(), "a".to_owned())],
            cpu: 4,
            memory_mib: 1024,
            pods: 110,
        }
    }

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_seconds(1_767_322_000 + seconds)
    }

    #[test]
    fn status_is_reported_on_change_and_every_five_minutes() {
        let object = node().object(at(0));
        assert_eq!(object["metadata"]["labels"]["kubernetes.io/arch"], "amd64");
        assert_eq!(object["status"]["allocatable"]["memory"], "946176Ki");
        let view: Node = serde_json::from_str(&object.to_string()).unwrap();
        let mut heartbeat = Heartbeat::default();
        assert!(heartbeat.is_due(&view, 0, at(0)), "a new process shows that it is there");
        heartbeat.mark_reported(0, at(0));
        assert_eq!(
            [(0, 299), (1, 299), (0, 300)].map(|(images, time)| heartbeat.is_due(&view, images, at(time))),
            [false, true, true]
        );
        let mut silent = object.clone();
        silent["status"]["conditions"][3]["status"] = "Unknown".into();
        let view: Node = serde_json::from_str(&silent.to_string()).unwrap();
        assert!(heartbeat.is_due(&view, 0, at(10)), "others took it for dead");

        let status = node().status(&silent["status"], &[], at(10));
        let heartbeats = ["MemoryPressure", "DiskPressure", "PIDPressure"]
            .map(|kind| json!({ "type": kind, "lastHeartbeatTime": at(10) }));
        let patch = patch::between(&silent["status"], &status).unwrap();
        assert_eq!(patch["conditions"].as_array().unwrap()[..3], heartbeats);
        assert_eq!(patch["conditions"][3]["lastTransitionTime"], json!(at(10)));
        assert_eq!(patch.as_object().unwrap().len(), 2, "nothing else has changed: {patch}");
    }

    #[test]
    fn a_lease_is_renewed_and_keeps_what_others_wrote() {
        let mut first = lease(None, "n", "u", at(0));
        assert_eq!(first["metadata"]["ownerReferences"][0]["uid"], "u");
        first["metadata"]["labels"] = json!({ "a": "b" });
        let second = lease(Some(first.clone()), "n", "u", at(10));
        first["spec"]["renewTime"] = "2026-01-02T02:46:50.000000Z".into();
        assert_eq!(second, first);
    }
}
