//! Claims that wait for their first consumer, claims for one pod alone, and the events that end a pod's wait for a node.

use std::any::type_name;
use std::collections::HashMap;

use keelson_client::Event;
use keelson_client::views::{
    CSIDriver, CSINode, CSIStorageCapacity, Node, PersistentVolume, PersistentVolumeClaim, StorageClass,
    VolumeAttachment,
};
use keelson_client::volume::SELECTED_NODE;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;
use crate::profile::{Configuration, Profile, Shape, VolumeBindingArgs};

const NOW: Duration = Duration::ZERO;
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
const NO_VOLUME: &str = "node(s) didn't find available persistent volumes to bind";

/// A core with the nodes `a` and `b`, and the class `disks`.
struct World {
    core: Core,
    version: u64,
    /// By type and name.
    objects: HashMap<(&'static str, String), Object>,
}

impl World {
    fn new(provisioner: &str) -> World {
        World::with(Core::new(100), provisioner)
    }

    fn with(core: Core, provisioner: &str) -> World {
        let mut world = World { core, version: 0, objects: HashMap::new() };
        for name in ["a", "b"] {
            let status = json!({ "allocatable": { "cpu": "4", "memory": "8Gi", "pods": "10" } });
            world
                .apply::<Node>(name, json!({ "metadata": { "labels": { "host": name } }, "status": status }));
        }
        world.class(json!({ "provisioner": provisioner }));
        world
    }

    fn object<T: DeserializeOwned + Into<Object>>(&mut self, name: &str, mut object: Value) -> Object {
        self.version += 1;
        object["metadata"]["name"] = name.into();
        object["metadata"]["uid"] = name.into();
        object["metadata"]["resourceVersion"] = self.version.to_string().into();
        serde_json::from_value::<T>(object).expect("an object").into()
    }

    fn apply<T: DeserializeOwned + Into<Object>>(&mut self, name: &str, object: Value) {
        let new = self.object::<T>(name, object);
        self.objects.insert((type_name::<T>(), name.to_owned()), new.clone());
        self.core.on_event(&Event::Applied { old: None, new }, NOW);
    }

    fn delete<T>(&mut self, name: &str) {
        let gone = self.objects.remove(&(type_name::<T>(), name.to_owned())).expect("the object exists");
        self.core.on_event(&Event::Deleted(gone), NOW);
    }

    fn class(&mut self, mut class: Value) {
        class["volumeBindingMode"] = "WaitForFirstConsumer".into();
        self.apply::<StorageClass>("disks", class);
    }

    /// A claim of 2 GiB, with changes.
    fn claim(&mut self, name: &str, change: impl FnOnce(&mut Value)) {
        let resources = json!({ "requests": { "storage": "2Gi" } });
        let mut claim = json!({
            "metadata": { "namespace": "d" },
            "spec": { "storageClassName": "disks", "accessModes": ["ReadWriteOnce"], "resources": resources },
        });
        change(&mut claim);
        self.apply::<PersistentVolumeClaim>(name, claim);
    }

    /// A volume on a node; `claim` is empty for a free one.
    fn volume(&mut self, name: &str, size: &str, node: &str, claim: &str) {
        let term = json!({ "matchExpressions": [{ "key": "host", "operator": "In", "values": [node] }] });
        let mut spec = json!({
            "storageClassName": "disks", "accessModes": ["ReadWriteOnce"], "capacity": { "storage": size },
            "nodeAffinity": { "required": { "nodeSelectorTerms": [term] } },
        });
        if !claim.is_empty() {
            spec["claimRef"] = json!({ "namespace": "d", "name": claim, "uid": claim });
        }
        self.apply::<PersistentVolume>(name, json!({ "spec": spec, "status": { "phase": "Available" } }));
    }

    fn bind(&mut self, claim: &str, volume: &str) {
        self.claim(claim, |claim| {
            claim["spec"]["volumeName"] = volume.into();
            claim["status"]["phase"] = "Bound".into();
        });
    }

    /// A claim that is bound to a volume of the driver `csi`; all three have one name.
    fn csi_volume(&mut self, name: &str) {
        let spec = json!({ "csi": { "driver": "csi", "volumeHandle": name } });
        self.apply::<PersistentVolume>(name, json!({ "spec": spec }));
        self.bind(name, name);
    }

    /// The limit of the driver `csi` on a node.
    fn limit(&mut self, node: &str, count: i32) {
        let drivers = json!([{ "name": "csi", "allocatable": { "count": count } }]);
        self.apply::<CSINode>(node, json!({ "spec": { "drivers": drivers } }));
    }

    /// The node of the next binding after any back-off; empty for none.
    fn later(&mut self) -> String {
        let binding = self.core.next_binding(Duration::from_secs(20));
        binding.map(|binding| binding.node.to_string()).unwrap_or_default()
    }

    fn pod(&mut self, name: &str, claims: &[&str]) {
        let volume = |claim: &&str| json!({ "name": claim, "persistentVolumeClaim": { "claimName": claim } });
        let volumes: Value = claims.iter().map(volume).collect();
        // A container counts even without requests, so pods spread.
        let containers = json!([{ "name": "c", "image": "i" }]);
        let spec =
            json!({ "schedulerName": "default-scheduler", "containers": containers, "volumes": volumes });
        self.apply::<Pod>(name, json!({ "metadata": { "namespace": "d" }, "spec": spec }));
    }

    /// The next binding as `pod node claim=volume ...`, with `*` for a volume to provision. Its choices count as written, at the
    /// version that the next event gets.
    fn next(&mut self) -> String {
        let Some(Binding { pod, node, claims }) = self.core.next_binding(NOW) else { return String::new() };
        let mut words = vec![pod.metadata.name.to_string(), node.to_string()];
        words.extend(
            claims
                .iter()
                .map(|one| format!("{}={}", one.claim.metadata.name, one.volume.as_deref().unwrap_or("*"))),
        );
        if !claims.is_empty() {
            self.core.claims_written(&pod.metadata.uid, vec![self.version + 1; claims.len()], NOW);
        }
        words.join(" ")
    }

    /// The reasons of the next report, without the part about preemption.
    fn report(&mut self) -> String {
        assert_eq!(self.next(), "");
        let message = self.core.next_report().expect("a pod waits").message;
        let reasons = message.split(". preemption: ").next().unwrap_or_default();
        reasons.trim_start_matches("0/2 nodes are available: ").to_owned()
    }
}

fn select(node: &str) -> impl FnOnce(&mut Value) {
    move |claim| claim["metadata"]["annotations"][SELECTED_NODE] = node.into()
}

#[test]
fn a_pod_is_bound_once_its_volume_is_provisioned() {
    let mut world = World::new("example.com/disks");
    world.claim("c", |_| {});
    world.pod("p", &["c", "c"]);
    assert_eq!(world.next(), "p a c=*");
    world.claim("c", select("a"));
    world.bind("c", "v");
    assert_eq!(world.next(), "", "the volume is not known yet");
    world.volume("v", "2Gi", "a", "c");
    assert_eq!((world.next(), world.next()), ("p a".to_owned(), String::new()));
    assert_eq!((world.core.next_report(), world.core.next_wakeup()), (None, None));
}

#[test]
fn pods_of_one_claim_get_one_node_before_the_watch_shows_it() {
    let mut world = World::new("example.com/disks");
    world.claim("c", |_| {});
    world.claim("other", |_| {});
    for (pod, claim) in [("p", "c"), ("q", "c"), ("r", "other")] {
        world.pod(pod, &[claim]);
    }
    assert_eq!([world.next(), world.next(), world.next()], ["p a c=*", "q a c=*", "r b other=*"]);
}

#[test]
fn a_bound_claim_waits_for_a_volume_that_is_missing() {
    let mut world = World::new("example.com");
    world.bind("c", "v");
    world.pod("p", &["c"]);
    assert_eq!(world.report(), "persistentvolume \"v\" not found");
    world.volume("v", "2Gi", "b", "c");
    assert_eq!(world.next(), "p b");
}

#[test]
fn a_volume_is_promised_to_one_claim() {
    let mut world = World::new(NO_PROVISIONER);
    world.volume("small", "1Gi", "a", "");
    world.volume("large", "9Gi", "b", "");
    world.volume("right", "2Gi", "b", "");
    for claim in ["c", "d", "e"] {
        world.claim(claim, |_| {});
    }
    world.pod("p", &["c", "d"]);
    world.pod("q", &["e"]);
    assert_eq!(world.next(), "p b c=right d=large");
    assert_eq!(world.report(), format!("2 {NO_VOLUME}"));
    world.delete::<Pod>("p");
    assert_eq!(world.next(), "q b e=right");
}

#[test]
fn a_new_volume_wakes_a_pod_and_a_reserved_one_decides_its_node() {
    let mut world = World::new(NO_PROVISIONER);
    world.claim("c", |_| {});
    world.pod("p", &["c"]);
    assert_eq!(world.report(), format!("2 {NO_VOLUME}"));
    world.volume("v", "2Gi", "b", "");
    assert_eq!(world.next(), "p b c=v");

    let mut world = World::new("example.com/disks");
    world.claim("c", |_| {});
    world.volume("free", "9Gi", "a", "");
    world.volume("own", "2Gi", "b", "c");
    world.pod("p", &["c"]);
    assert_eq!(world.next(), "p b c=own");
}

#[test]
fn topologies_and_published_capacities_exclude_nodes() {
    let mut world = World::new("disks.example.com");
    let space = |node: &str, size: &str| json!({ "storageClassName": "disks", "nodeTopology": { "matchLabels": { "host": node } }, "capacity": size });
    let topologies = json!([{ "matchLabelExpressions": [{ "key": "host", "values": ["b"] }] }]);
    world.class(json!({ "provisioner": "disks.example.com", "allowedTopologies": topologies }));
    world.apply::<CSIDriver>("disks.example.com", json!({ "spec": { "storageCapacity": true } }));
    world.apply::<CSIStorageCapacity>("a", space("a", "4Gi"));
    world.apply::<CSIStorageCapacity>("b", space("b", "1Gi"));
    world.claim("c", |_| {});
    world.pod("p", &["c"]);
    assert_eq!(world.report(), format!("1 node(s) did not have enough free storage, 1 {NO_VOLUME}"));
    world.class(json!({ "provisioner": "disks.example.com" }));
    world.apply::<CSIStorageCapacity>("b", space("b", "100Gi"));
    assert_eq!(world.next(), "p b c=*", "the node with more space scores higher");
}

#[test]
fn a_wait_that_cannot_end_well_is_an_error_with_a_back_off() {
    type Failure = (fn(&mut World), &'static str);
    let failures: [Failure; 5] = [
        (|world| world.claim("c", |_| {}), "binding volumes: provisioning failed for PVC \"c\""),
        (
            |world| world.delete::<Node>("a"),
            "binding volumes: failed to get node \"a\": node \"a\" not found",
        ),
        (|world| world.core.claims_not_written(&"p".into(), "forbidden", NOW), "forbidden"),
        (
            |world| {
                world.volume("v", "2Gi", "b", "c");
                world.bind("c", "v");
            },
            "binding volumes: pv \"v\" node affinity doesn't match node \"a\": no matching NodeSelectorTerms",
        ),
        (
            |world| {
                assert_eq!(world.core.next_wakeup(), Some(Duration::from_secs(600)));
                assert_eq!(world.core.next_binding(Duration::from_secs(600)), None);
            },
            "binding volumes: context deadline exceeded",
        ),
    ];
    for (fail, cause) in failures {
        let mut world = World::new("example.com/disks");
        world.claim("c", |_| {});
        world.pod("p", &["c"]);
        assert_eq!(world.next(), "p a c=*");
        world.claim("c", select("a"));
        fail(&mut world);
        assert_eq!(world.report(), format!("running PreBind plugin \"VolumeBinding\": {cause}"));
        assert!(world.core.assigned.is_empty(), "its share of the node is free");
        assert!(
            world.core.next_binding(Duration::from_secs(700)).is_some()
                || cause.contains("node \"a\" not found")
        );
    }
}

#[test]
fn a_read_write_once_pod_claim_serves_one_pod_at_a_time() {
    let mut world = World::new(NO_PROVISIONER);
    world.volume("v", "2Gi", "a", "c");
    world.claim("c", |claim| {
        claim["spec"] = json!({ "accessModes": ["ReadWriteOncePod"], "volumeName": "v" });
        claim["status"]["phase"] = "Bound".into();
    });
    world.pod("p", &["c"]);
    world.pod("q", &["c"]);
    assert_eq!(world.next(), "p a");
    assert_eq!(world.report(), format!("2 {}", crate::plugins::volume_restrictions::REASON));
    world.delete::<Pod>("p");
    assert_eq!(world.next(), "q a");
}

#[test]
fn each_event_that_makes_room_for_a_volume_wakes_its_pod() {
    type Relief = (fn(&mut World), &'static str);
    let reliefs: [Relief; 8] = [
        (|_| {}, ""),
        (|world| world.limit("a", 2), "a"),
        (|world| world.delete::<CSINode>("b"), "b"),
        (|world| world.delete::<Pod>("p"), "a"),
        (|world| world.delete::<PersistentVolumeClaim>("first"), "a"),
        (|world| world.delete::<VolumeAttachment>("attachment"), "b"),
        (|world| world.delete::<PersistentVolume>("attached"), "b"),
        (
            |world| {
                let spec = json!({ "csi": { "driver": "csi", "volumeHandle": "second" } });
                world.apply::<PersistentVolume>("first", json!({ "spec": spec }));
            },
            "a",
        ),
    ];
    for (number, (relieve, node)) in reliefs.into_iter().enumerate() {
        let mut world = World::new(NO_PROVISIONER);
        ["a", "b"].into_iter().for_each(|node| world.limit(node, 1));
        ["first", "second", "attached"].into_iter().for_each(|name| world.csi_volume(name));
        let spec =
            json!({ "attacher": "csi", "nodeName": "b", "source": { "persistentVolumeName": "attached" } });
        world.apply::<VolumeAttachment>("attachment", json!({ "spec": spec }));
        world.pod("p", &["first"]);
        world.pod("q", &["second"]);
        assert_eq!(world.next(), "p a");
        assert_eq!(world.report(), "2 node(s) exceed max volume count");
        relieve(&mut world);
        assert_eq!(world.later(), node, "relief {number}");
    }
}

#[test]
fn pods_with_a_volume_each_are_one_class_and_see_a_lowered_limit() {
    let mut world = World::new(NO_PROVISIONER);
    for name in ["p", "q"] {
        world.csi_volume(name);
        world.pod(name, &[name]);
    }
    assert_eq!(world.core.class_of(&"p".into()), world.core.class_of(&"q".into()));
    assert_eq!(world.next(), "p a");
    world.limit("b", 0);
    assert_eq!(world.next(), "q a", "the emptier node has no room");
}

#[test]
fn a_pod_waits_until_its_driver_is_installed_or_no_longer_asks_for_that() {
    let reliefs: [fn(&mut World); 2] =
        [|world| world.limit("a", 1), |world| world.delete::<CSIDriver>("csi")];
    for relieve in reliefs {
        let mut world = World::new(NO_PROVISIONER);
        world.apply::<CSIDriver>("csi", json!({ "spec": { "preventPodSchedulingIfMissing": true } }));
        world.csi_volume("c");
        world.pod("p", &["c"]);
        assert_eq!(world.report(), "2 csi CSI driver is not installed on the node");
        relieve(&mut world);
        assert_eq!(world.later(), "a");
    }
}

#[test]
fn a_profile_sets_the_wait_for_claims_and_the_score_of_volumes() {
    let shape = Shape(vec![(0, 0), (100, 10)]);
    let volume_binding = VolumeBindingArgs { bind_timeout: Duration::from_secs(7), shape };
    let packing = Profile { volume_binding, ..Profile::default() };
    for (profile, binding, seconds) in [(Profile::default(), "p a c=large", 600), (packing, "p b c=right", 7)]
    {
        let configuration = Configuration { profiles: vec![profile], ..Configuration::default() };
        let mut world = World::with(Core::configured(&configuration), NO_PROVISIONER);
        world.volume("large", "9Gi", "a", "");
        world.volume("right", "2Gi", "b", "");
        world.claim("c", |_| {});
        world.pod("p", &["c"]);
        assert_eq!(world.next(), binding);
        assert_eq!(world.next(), "");
        assert_eq!(world.core.next_wakeup(), Some(Duration::from_secs(seconds)));
    }
}
