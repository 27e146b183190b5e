//! Cases with claims, volumes, drivers, disks and declared features, from a seed.
//!
//! # Invariants
//! - Objects are such as an API server accepts and completes.
//! - Upstream's answer does not depend on the order of a map: free volumes differ in size, a node has one CSIStorageCapacity
//!   of a class, and one driver at most must be installed.
//! - Every in-tree volume can be translated to CSI, since upstream ends the attempt with an error otherwise.

use serde_json::{Value, json};

use crate::upstream::random::Random;

/// Texts that the recording must contain.
pub(crate) const REASONS: &[&str] = &[
    "node(s) had no available volume zone",
    "node(s) had no available disk",
    "node(s) exceed max volume count",
    "CSI driver is not installed on the node",
    "ReadWriteOncePod access mode already in-use",
    "node(s) didn't match PersistentVolume's node affinity",
    "node(s) didn't find available persistent volumes to bind",
    "node(s) did not have enough free storage",
    "pvc(s) bound to non-existent pv(s)",
    "pod has unbound immediate PersistentVolumeClaims",
    "node(s) didn't match Pod's required features",
];

const HOST: &str = "kubernetes.io/hostname";
const ZONES: [&str; 2] = ["topology.kubernetes.io/zone", "failure-domain.beta.kubernetes.io/zone"];
const REGIONS: [&str; 2] = ["topology.kubernetes.io/region", "failure-domain.beta.kubernetes.io/region"];
const PLACES: [&str; 2] = ["us-east1-a", "us-east1-b"];
const DISKS: &str = "disks.example.com";
const EBS: &str = "ebs.csi.aws.com";
const GCE: &str = "pd.csi.storage.gke.io";
const DRIVERS: [&str; 6] =
    [DISKS, EBS, GCE, "cinder.csi.openstack.org", "disk.csi.azure.com", "pxd.portworx.com"];
const FEATURES: [&str; 3] =
    ["RestartAllContainersOnContainerExits", "UserNamespacesHostNetworkSupport", "VolumeBindMountOptions"];
/// The classes whose claims wait for their first consumer, with their provisioners.
const CLASSES: [(&str, &str); 3] =
    [("disks", DISKS), ("ebs", "kubernetes.io/aws-ebs"), ("local", "kubernetes.io/no-provisioner")];

struct Case<'a> {
    random: &'a mut Random,
    nodes: u64,
    steps: Vec<Value>,
    /// The names of the claims that pods can share, and whether each is bound.
    claims: Vec<(String, bool)>,
    volumes: Vec<String>,
    /// The number of names given.
    names: u64,
}

/// A cluster and questions about it, as `tests/peers/scheduler` reads them.
pub(crate) fn case(random: &mut Random) -> Value {
    let nodes = 1 + random.below(6);
    let mut case =
        Case { random, nodes, steps: Vec::new(), claims: Vec::new(), volumes: Vec::new(), names: 0 };
    case.drivers_and_classes();
    (0..nodes).for_each(|number| case.node(number));
    for _ in 0..case.random.below(5) {
        case.free_volume();
    }
    for _ in 0..case.random.below(3 * nodes) {
        let (mut pod, _) = case.pod();
        pod["spec"]["nodeName"] = case.any_node().into();
        case.apply(pod);
    }
    for _ in 0..8 {
        case.change();
        let (mut pod, is_bound) = case.pod();
        let is_placed = is_bound && case.random.percent(50);
        if !is_placed && case.random.percent(25) {
            pod["spec"]["priority"] = 10.into();
        }
        case.steps.push(json!({ "ask": pod, "place": is_placed }));
    }
    let mut whole = json!({ "steps": case.steps });
    if case.random.percent(15) {
        let shape = json!([{ "utilization": 10, "score": 1 }, { "utilization": 60, "score": 9 }]);
        let arguments = json!([{ "name": "VolumeBinding", "args": { "shape": shape } }]);
        whole["configuration"] =
            json!({ "percentageOfNodesToScore": 100, "profiles": [{ "pluginConfig": arguments }] });
    }
    whole
}

fn object(kind: &str, namespace: &str, name: &str, mut fields: Value) -> Value {
    fields["kind"] = kind.into();
    fields["metadata"]["name"] = name.into();
    fields["metadata"]["uid"] = name.into();
    fields["metadata"]["resourceVersion"] = "1".into();
    if !namespace.is_empty() {
        fields["metadata"]["namespace"] = namespace.into();
    }
    fields
}

fn affinity(key: &str, value: &str) -> Value {
    let term = json!({ "matchExpressions": [{ "key": key, "operator": "In", "values": [value] }] });
    json!({ "required": { "nodeSelectorTerms": [term] } })
}

impl Case<'_> {
    fn apply(&mut self, object: Value) {
        self.steps.push(json!({ "apply": object }));
    }

    fn name(&mut self, prefix: &str) -> String {
        self.names += 1;
        format!("{prefix}-{}", self.names)
    }

    fn any_node(&mut self) -> String {
        format!("node-{}", self.random.below(self.nodes))
    }

    fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.random.below(length as u64)).expect("an index")
    }

    fn drivers_and_classes(&mut self) {
        let required = self.random.pick(&["", "", DISKS, EBS]);
        for driver in [DISKS, EBS] {
            let spec = json!({
                "storageCapacity": self.random.percent(50), "preventPodSchedulingIfMissing": driver == required,
            });
            self.apply(object("CSIDriver", "", driver, json!({ "spec": spec })));
        }
        for (name, provisioner) in CLASSES {
            let mut class =
                json!({ "provisioner": provisioner, "volumeBindingMode": "WaitForFirstConsumer" });
            if self.random.percent(20) {
                class["allowedTopologies"] =
                    json!([{ "matchLabelExpressions": [{ "key": ZONES[0], "values": [PLACES[0]] }] }]);
            }
            self.apply(object("StorageClass", "", name, class));
        }
        let class = json!({ "provisioner": DISKS, "volumeBindingMode": "Immediate" });
        self.apply(object("StorageClass", "", "immediate", class));
    }

    fn node(&mut self, number: u64) {
        let (name, place) = (format!("node-{number}"), self.random.pick(&PLACES));
        let mut labels = json!({ HOST: name });
        for (key, chance) in [(ZONES[0], 70), (ZONES[1], 20), ("topology.ebs.csi.aws.com/zone", 60)] {
            if self.random.percent(chance) {
                labels[key] = place.into();
            }
        }
        if self.random.percent(50) {
            labels[self.random.pick(&REGIONS)] =
                self.random.pick(&["us-east1", "us-east1", "us-west1"]).into();
        }
        let features: Vec<&str> = FEATURES.into_iter().filter(|_| self.random.percent(60)).collect();
        let allocatable = json!({ "cpu": "4", "memory": "8Gi", "pods": "110" });
        let status = json!({ "allocatable": allocatable, "declaredFeatures": features });
        self.apply(object("Node", "", &name, json!({ "metadata": { "labels": labels }, "status": status })));
        if self.random.percent(85) {
            self.csi_node(&name);
        }
        if self.random.percent(80) {
            let capacity = json!({
                "storageClassName": "disks", "nodeTopology": { "matchLabels": { HOST: name } },
                "capacity": self.random.pick(&["1Gi", "3Gi", "7Gi", "100Gi"]),
            });
            self.apply(object("CSIStorageCapacity", "default", &name, capacity));
        }
    }

    fn csi_node(&mut self, name: &str) {
        let mut drivers = Vec::new();
        for driver in DRIVERS {
            let mut installed = json!({ "name": driver, "nodeID": name });
            if self.random.percent(85) {
                installed["allocatable"]["count"] = self.random.pick(&[0, 1, 1, 2, 2, 3, 4, 39]).into();
            }
            drivers.extend(self.random.percent(80).then_some(installed));
        }
        let migrated =
            self.random.pick(&["", "kubernetes.io/aws-ebs", "kubernetes.io/aws-ebs,kubernetes.io/gce-pd"]);
        let metadata = json!({ "annotations": { "storage.alpha.kubernetes.io/migrated-plugins": migrated } });
        self.apply(object(
            "CSINode",
            "",
            name,
            json!({ "metadata": metadata, "spec": { "drivers": drivers } }),
        ));
    }

    /// An attachment that comes and may go, or other limits of a node.
    fn change(&mut self) {
        let node = self.any_node();
        if self.random.percent(10) {
            self.csi_node(&node);
        }
        if self.volumes.is_empty() || self.random.percent(50) {
            return;
        }
        let volume = self.index(self.volumes.len());
        let spec = json!({
            "attacher": self.random.pick(&[DISKS, DISKS, EBS]), "nodeName": node,
            "source": { "persistentVolumeName": self.volumes[volume] },
        });
        let attachment = object("VolumeAttachment", "", &self.name("attachment"), json!({ "spec": spec }));
        self.apply(attachment.clone());
        if self.random.percent(20) {
            self.steps.push(json!({ "delete": attachment }));
        }
    }

    /// An in-tree source, which a pod and a PersistentVolume write alike. Few ids, so that they meet.
    fn disk(&mut self) -> Value {
        let (id, read_only) = (format!("vol-{}", self.random.below(3)), self.random.percent(50));
        match self.random.below(11) {
            0 | 1 => json!({ "awsElasticBlockStore": { "volumeID": id, "readOnly": read_only } }),
            2 => json!({ "awsElasticBlockStore": { "volumeID": format!("aws://us-east1-a/{id}") } }),
            3..=5 => json!({ "gcePersistentDisk": { "pdName": id, "readOnly": read_only } }),
            6 => json!({ "cinder": { "volumeID": id } }),
            7 => json!({ "azureDisk": { "diskName": id, "diskURI": id, "kind": "Managed" } }),
            8 => json!({ "portworxVolume": { "volumeID": id } }),
            9 => {
                json!({ "iscsi": { "targetPortal": "192.0.2.1", "iqn": id, "lun": 0, "readOnly": read_only } })
            }
            _ => {
                let monitors = [self.random.pick(&["192.0.2.1", "192.0.2.2"])];
                json!({ "rbd": { "monitors": monitors, "pool": "rbd", "image": id, "readOnly": read_only } })
            }
        }
    }

    fn free_volume(&mut self) {
        let (name, node) = (self.name("free"), self.any_node());
        let spec = json!({
            "storageClassName": self.random.pick(&["local", "local", "disks"]), "accessModes": ["ReadWriteOnce"],
            "capacity": { "storage": format!("{}Mi", 1024 * (1 + self.random.below(8)) + self.names) },
            "local": { "path": "/data" }, "nodeAffinity": affinity(HOST, &node), "volumeMode": "Filesystem",
        });
        let volume = json!({ "spec": spec, "status": { "phase": "Available" } });
        self.apply(object("PersistentVolume", "", &name, volume));
    }

    /// Makes the volume of a claim, and returns its name.
    fn bound_volume(&mut self, claim: &str) -> String {
        let name = self.name("volume");
        let mut spec = if self.random.percent(35) {
            self.disk()
        } else {
            let handle = if self.random.percent(20) { "vol-0" } else { &name };
            json!({ "csi": { "driver": self.random.pick(&[DISKS, DISKS, EBS]), "volumeHandle": handle } })
        };
        spec["claimRef"] = json!({ "namespace": "default", "name": claim, "uid": claim });
        (spec["accessModes"], spec["capacity"]) = (json!(["ReadWriteOnce"]), json!({ "storage": "8Gi" }));
        if self.random.percent(15) {
            spec["nodeAffinity"] = affinity(self.random.pick(&ZONES), self.random.pick(&PLACES));
        }
        let mut labels = json!({});
        if self.random.percent(30) {
            labels[self.random.pick(&ZONES)] =
                self.random.pick(&[PLACES[0], PLACES[1], "us-east1-a__us-east1-b", ""]).into();
        }
        if self.random.percent(10) {
            labels[self.random.pick(&REGIONS)] = "us-east1".into();
        }
        let volume =
            json!({ "metadata": { "labels": labels }, "spec": spec, "status": { "phase": "Bound" } });
        self.apply(object("PersistentVolume", "", &name, volume));
        self.volumes.push(name.clone());
        name
    }

    /// Makes a claim, and returns whether it is bound. `owner` is the pod of an ephemeral volume.
    fn claim(&mut self, name: &str, owner: Option<&str>) -> bool {
        let mut claim = json!({ "status": { "phase": "Pending" } });
        claim["spec"] = json!({
            "accessModes": [if self.random.percent(15) { "ReadWriteOncePod" } else { "ReadWriteOnce" }],
            "storageClassName": if self.random.percent(4) { "immediate" } else { self.random.pick(&CLASSES).0 },
            "resources": { "requests": { "storage": format!("{}Mi", 1024 * self.random.below(4) + self.names) } },
            "volumeMode": "Filesystem",
        });
        if let Some(pod) = owner {
            claim["metadata"]["ownerReferences"] =
                json!([{ "apiVersion": "v1", "kind": "Pod", "name": pod, "uid": pod, "controller": true }]);
        }
        let is_bound = self.random.percent(70);
        if is_bound {
            let is_missing = self.random.percent(if owner.is_some() { 15 } else { 2 });
            claim["spec"]["volumeName"] =
                if is_missing { "missing".into() } else { self.bound_volume(name).into() };
            claim["metadata"]["annotations"]["pv.kubernetes.io/bind-completed"] = "yes".into();
            claim["status"]["phase"] = "Bound".into();
        } else if self.random.percent(15) {
            claim["metadata"]["annotations"]["volume.kubernetes.io/selected-node"] = self.any_node().into();
        }
        self.apply(object("PersistentVolumeClaim", "default", name, claim));
        is_bound
    }

    /// Makes the claims of a pod; returns the pod, and whether all of them are bound.
    fn pod(&mut self) -> (Value, bool) {
        let name = self.name("pod");
        let (mut volumes, mut is_bound, mut mounted) = (Vec::new(), true, Vec::new());
        for number in 0..self.random.pick(&[0, 1, 1, 1, 2, 2, 3]) {
            let mut volume = match self.random.below(50) {
                0 => json!({ "persistentVolumeClaim": { "claimName": "missing" } }),
                1..=11 => self.disk(),
                12..=17 => {
                    is_bound &= self.claim(&format!("{name}-v{number}"), Some(&name));
                    json!({ "ephemeral": {} })
                }
                choice => {
                    if choice >= 32 || self.claims.is_empty() {
                        let claim = self.name("claim");
                        let is_bound = self.claim(&claim, None);
                        self.claims.push((claim, is_bound));
                    }
                    let at = if choice >= 32 { self.claims.len() - 1 } else { self.index(self.claims.len()) };
                    let (claim, has_volume) = &self.claims[at];
                    // Upstream seeks two volumes for an unbound claim that is mounted twice.
                    if !has_volume && mounted.contains(&at) {
                        continue;
                    }
                    mounted.push(at);
                    is_bound &= has_volume;
                    json!({ "persistentVolumeClaim": { "claimName": claim } })
                }
            };
            volume["name"] = format!("v{number}").into();
            volumes.push(volume);
        }
        let mut spec = json!({ "schedulerName": "default-scheduler", "priority": 0, "volumes": volumes });
        spec["containers"] =
            json!([{ "name": "c", "image": "i", "resources": { "requests": { "cpu": "100m" } } }]);
        self.features(&mut spec);
        // Preemption orders victims of one priority by their start.
        let start = format!("2026-01-01T00:{:02}:{:02}Z", self.names / 60, self.names % 60);
        (object("Pod", "default", &name, json!({ "spec": spec, "status": { "startTime": start } })), is_bound)
    }

    fn features(&mut self, spec: &mut Value) {
        if self.random.percent(10) {
            let action = self.random.pick(&["Restart", "RestartAllContainers", "RestartAllContainers"]);
            spec["containers"][0]["restartPolicy"] = "Never".into();
            spec["containers"][0]["restartPolicyRules"] =
                json!([{ "action": action, "exitCodes": { "operator": "In", "values": [1] } }]);
        }
        if self.random.percent(10) {
            spec["hostNetwork"] = self.random.percent(70).into();
            spec["hostUsers"] = self.random.percent(30).into();
        }
        if self.random.percent(10) && spec["volumes"][0]["name"].is_string() {
            let mount = json!({ "name": spec["volumes"][0]["name"], "mountPath": "/v", "bindMountOptions": ["noexec"] });
            spec["initContainers"] = json!([{ "name": "init", "image": "i", "volumeMounts": [mount] }]);
        }
    }
}
