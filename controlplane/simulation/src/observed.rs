//! The cluster as its store has it, at each revision.
//!
//! # Invariants
//! - It is read from the store itself, with none of the product's caches or views in between.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keelson_apiserver::store::{Change as Stored, StoredObject};
use keelson_schema::transcode::{Projection, to_json};
use keelson_schema::{Schema, proto};
use serde_json::Value;

/// Resources that are kept as JSON, by their names in the store's keys.
const OTHER_RESOURCES: [&str; 11] = [
    "controllerrevisions",
    "cronjobs",
    "daemonsets",
    "horizontalpodautoscalers",
    "jobs",
    "persistentvolumeclaims",
    "persistentvolumes",
    "poddisruptionbudgets",
    "statefulsets",
    "storageclasses",
    "volumeattachments",
];

/// An object as far as it matters here.
#[derive(Clone, Debug, PartialEq)]
pub enum Object {
    Pod(Pod),
    Set(Set),
    Deployment(Deployment),
    Node(Node),
    Service(Service),
    Slice(Slice),
    /// Name and holder of a Lease by which somebody leads.
    Lease(String, String),
    /// An object of one of the other resources, such as a Job.
    Other(Json),
}

/// A whole object, which failure messages leave out.
#[derive(Clone, PartialEq)]
pub struct Json(Arc<Value>);

impl std::ops::Deref for Json {
    type Target = Value;

    fn deref(&self) -> &Value {
        &self.0
    }
}

impl std::fmt::Debug for Json {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("..")
    }
}

/// A Pod.
#[derive(Clone, Debug, PartialEq)]
pub struct Pod {
    pub name: String,
    pub uid: String,
    /// Kind and uid of its controller.
    pub owner: Option<(String, String)>,
    pub app: String,
    pub image: String,
    pub node: Option<String>,
    /// Thousandths of a core.
    pub cpu: u64,
    pub host_ports: Vec<u64>,
    pub phase: String,
    pub ip: String,
    /// When it became ready, in the words of its condition.
    pub ready_since: Option<String>,
    pub is_deleting: bool,
    pub json: Json,
}

impl Pod {
    /// Whether its phase is final.
    pub fn has_ended(&self) -> bool {
        ["Succeeded", "Failed"].contains(&self.phase.as_str())
    }

    /// Whether its owner counts it as a replica.
    pub fn is_active(&self) -> bool {
        !self.has_ended() && !self.is_deleting
    }

    /// Whether its controller has this uid.
    pub fn is_of(&self, owner: &str) -> bool {
        self.owner.as_ref().is_some_and(|(_, uid)| uid == owner)
    }
}

/// A ReplicaSet.
#[derive(Clone, Debug, PartialEq)]
pub struct Set {
    pub name: String,
    pub uid: String,
    /// The uid of its Deployment.
    pub owner: Option<String>,
    pub app: String,
    pub image: String,
    pub replicas: u64,
}

/// A Deployment, with surge and unavailability as numbers of pods.
#[derive(Clone, Debug, PartialEq)]
pub struct Deployment {
    pub name: String,
    pub uid: String,
    pub image: String,
    pub replicas: u64,
    pub surge: u64,
    pub unavailable: u64,
    pub is_rolling: bool,
}

/// A Node, with its allocatable resources.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub name: String,
    pub cpu: u64,
    pub pods: u64,
    /// Keys and effects.
    pub taints: Vec<(String, String)>,
    pub json: Json,
}

/// A Service.
#[derive(Clone, Debug, PartialEq)]
pub struct Service {
    pub name: String,
    pub app: String,
    pub addresses: Vec<String>,
    pub node_ports: Vec<u64>,
}

/// An EndpointSlice.
#[derive(Clone, Debug, PartialEq)]
pub struct Slice {
    pub service: String,
    /// Pod, address, and whether it is ready.
    pub endpoints: Vec<(String, String, bool)>,
}

/// What happened at a revision.
#[derive(Clone, Debug)]
pub struct Change {
    pub revision: u64,
    /// When it happened.
    pub at: Duration,
    pub before: Option<Object>,
    pub after: Option<Object>,
}

/// All objects at one revision.
#[derive(Debug, Default)]
pub struct Observed {
    pub revision: u64,
    /// Writes of anything but Leases and Nodes, which both show that they live.
    pub writes: u64,
    /// The key of the last of them.
    pub last: String,
    /// By uid.
    pub pods: BTreeMap<String, Pod>,
    /// By uid.
    pub sets: BTreeMap<String, Set>,
    /// By uid.
    pub deployments: BTreeMap<String, Deployment>,
    /// By name.
    pub nodes: BTreeMap<String, Node>,
    /// By name.
    pub services: BTreeMap<String, Service>,
    /// By key.
    pub slices: BTreeMap<String, Slice>,
    /// The objects of the other resources, by uid.
    pub others: BTreeMap<String, Json>,
}

impl Observed {
    /// Takes note of a change; none if it is of nothing that matters.
    pub fn note(&mut self, stored: &Stored, at: Duration) -> Option<Change> {
        self.revision = stored.revision;
        let key = std::str::from_utf8(stored.key()).expect("keys are text");
        let kind = key.strip_prefix("/registry/")?.split('/').next()?;
        if !["leases", "minions"].contains(&kind) {
            self.writes += 1;
            key.clone_into(&mut self.last);
        }
        let kinds = ["pods", "replicasets", "deployments", "minions", "services", "endpointslices"];
        let is_kept = kinds.contains(&kind) || OTHER_RESOURCES.contains(&kind);
        if !is_kept && !key.starts_with("/registry/leases/kube-system/") {
            return None;
        }
        let after = stored.now.as_ref().and_then(|kept| read(key, kept));
        let before = stored.before.as_ref().and_then(|kept| read(key, kept));
        match (&before, &after) {
            (_, Some(Object::Pod(pod))) => drop(self.pods.insert(pod.uid.clone(), pod.clone())),
            (Some(Object::Pod(pod)), None) => drop(self.pods.remove(&pod.uid)),
            (_, Some(Object::Set(set))) => drop(self.sets.insert(set.uid.clone(), set.clone())),
            (Some(Object::Set(set)), None) => drop(self.sets.remove(&set.uid)),
            (_, Some(Object::Deployment(new))) => drop(self.deployments.insert(new.uid.clone(), new.clone())),
            (Some(Object::Deployment(gone)), None) => drop(self.deployments.remove(&gone.uid)),
            (_, Some(Object::Node(node))) => drop(self.nodes.insert(node.name.clone(), node.clone())),
            (Some(Object::Node(node)), None) => drop(self.nodes.remove(&node.name)),
            (_, Some(Object::Service(service))) => {
                drop(self.services.insert(service.name.clone(), service.clone()));
            }
            (Some(Object::Service(service)), None) => drop(self.services.remove(&service.name)),
            (_, Some(Object::Slice(slice))) => drop(self.slices.insert(key.to_owned(), slice.clone())),
            (Some(Object::Slice(_)), None) => drop(self.slices.remove(key)),
            (_, Some(Object::Other(new))) => {
                drop(self.others.insert(text(&new["metadata"]["uid"]), new.clone()));
            }
            (Some(Object::Other(gone)), None) => drop(self.others.remove(&text(&gone["metadata"]["uid"]))),
            _ => {}
        }
        (before != after).then_some(Change { revision: stored.revision, at, before, after })
    }

    /// The pods of an owner.
    pub fn pods_of<'a>(&'a self, owner: &'a str) -> impl Iterator<Item = &'a Pod> {
        self.pods.values().filter(move |pod| pod.is_of(owner))
    }

    /// The objects of one of the other kinds, such as `Job`.
    pub fn of_kind<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Value> {
        self.others.values().map(|object| &**object).filter(move |object| object["kind"] == kind)
    }

    /// The ReplicaSets of a Deployment.
    pub fn sets_of<'a>(&'a self, owner: &'a str) -> impl Iterator<Item = &'a Set> {
        self.sets.values().filter(move |set| set.owner.as_deref() == Some(owner))
    }
}

/// The JSON of a stored object.
pub fn json(value: &Bytes) -> Value {
    let envelope = proto::parse_envelope(value).expect("objects are stored in envelopes");
    let (group, version) =
        envelope.api_version.as_str().rsplit_once('/').unwrap_or(("", envelope.api_version.as_str()));
    let schema = Schema::current();
    let id = schema.kind(group, version, envelope.kind.as_str()).expect("what is stored has a known kind");
    let mut text = Vec::new();
    to_json(schema, id, value, "", Projection::Object, &mut text).expect("what is stored can be read");
    serde_json::from_slice(&text).expect("it is JSON")
}

fn read(key: &str, kept: &StoredObject) -> Option<Object> {
    let object = Json(Arc::new(json(&kept.value)));
    let (metadata, spec, status) = (&object["metadata"], &object["spec"], &object["status"]);
    let (name, uid) = (text(&metadata["name"]), text(&metadata["uid"]));
    let owner = list(&metadata["ownerReferences"]).find(|owner| owner["controller"] == true);
    let owner = owner.map(|owner| (text(&owner["kind"]), text(&owner["uid"])));
    Some(match object["kind"].as_str()? {
        "Pod" => {
            let ready = list(&status["conditions"])
                .find(|condition| condition["type"] == "Ready" && condition["status"] == "True");
            let containers = || list(&spec["containers"]);
            Object::Pod(Pod {
                name,
                uid,
                owner,
                app: text(&metadata["labels"]["app"]),
                image: text(&spec["containers"][0]["image"]),
                node: spec["nodeName"].as_str().map(str::to_owned),
                cpu: containers().map(|container| cpu(&container["resources"]["requests"]["cpu"])).sum(),
                host_ports: containers()
                    .flat_map(|container| list(&container["ports"]))
                    .filter_map(|port| port["hostPort"].as_u64())
                    .collect(),
                phase: text(&status["phase"]),
                ip: text(&status["podIP"]),
                ready_since: ready.map(|ready| text(&ready["lastTransitionTime"])),
                is_deleting: metadata["deletionTimestamp"].is_string(),
                json: object.clone(),
            })
        }
        "ReplicaSet" => Object::Set(Set {
            name,
            uid,
            owner: owner.map(|(_, uid)| uid),
            app: text(&spec["selector"]["matchLabels"]["app"]),
            image: text(&spec["template"]["spec"]["containers"][0]["image"]),
            replicas: spec["replicas"].as_u64().unwrap_or_default(),
        }),
        "Deployment" => {
            let replicas = spec["replicas"].as_u64().unwrap_or_default();
            let update = &spec["strategy"]["rollingUpdate"];
            let surge = share(&update["maxSurge"], replicas, true);
            let unavailable = share(&update["maxUnavailable"], replicas, false);
            Object::Deployment(Deployment {
                name,
                uid,
                image: text(&spec["template"]["spec"]["containers"][0]["image"]),
                replicas,
                surge,
                // Nothing would ever move with neither.
                unavailable: if surge + unavailable == 0 { 1 } else { unavailable },
                is_rolling: spec["strategy"]["type"] == "RollingUpdate",
            })
        }
        "Node" => Object::Node(Node {
            name,
            cpu: cpu(&status["allocatable"]["cpu"]),
            pods: text(&status["allocatable"]["pods"]).parse().unwrap_or_default(),
            taints: list(&spec["taints"])
                .map(|taint| (text(&taint["key"]), text(&taint["effect"])))
                .collect(),
            json: object.clone(),
        }),
        "Service" => Object::Service(Service {
            name: format!("{}/{name}", text(&metadata["namespace"])),
            app: text(&spec["selector"]["app"]),
            addresses: list(&spec["clusterIPs"]).map(text).filter(|address| address != "None").collect(),
            node_ports: list(&spec["ports"]).filter_map(|port| port["nodePort"].as_u64()).collect(),
        }),
        "EndpointSlice" => Object::Slice(Slice {
            service: text(&metadata["labels"]["kubernetes.io/service-name"]),
            endpoints: list(&object["endpoints"])
                .map(|endpoint| {
                    let pod = text(&endpoint["targetRef"]["uid"]);
                    (pod, text(&endpoint["addresses"][0]), endpoint["conditions"]["ready"] == true)
                })
                .collect(),
        }),
        "Lease" => Object::Lease(key.rsplit('/').next()?.to_owned(), text(&spec["holderIdentity"])),
        // They share the prefix of Services.
        "Endpoints" => return None,
        _ => Object::Other(object.clone()),
    })
}

/// A string; empty for anything else.
pub fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

/// The items of a list; none for anything else.
pub fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Thousandths of a core.
fn cpu(value: &Value) -> u64 {
    let text = value.as_str().unwrap_or("0");
    match text.strip_suffix('m') {
        Some(thousandths) => thousandths.parse().expect("a quantity of the user's"),
        None => text.parse::<u64>().expect("a quantity of the user's") * 1000,
    }
}

/// A number, or a share of one.
fn share(value: &Value, of: u64, is_rounded_up: bool) -> u64 {
    match value.as_str().and_then(|text| text.strip_suffix('%')) {
        Some(share) => {
            let hundredths = share.parse::<u64>().expect("a share of the user's") * of;
            if is_rounded_up { hundredths.div_ceil(100) } else { hundredths / 100 }
        }
        None => value.as_u64().unwrap_or_default(),
    }
}
