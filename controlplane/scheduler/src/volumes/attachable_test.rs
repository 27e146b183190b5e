//! The limits of nodes, and the needs by which pods share a class.

use keelson_client::views::{CSIDriver, Node, Object, StorageClass};
use serde::de::DeserializeOwned;
use serde_json::{Value, from_value, json};

use super::*;
use crate::plugins::node_volume_limits::{self, Mounted, REASON};
use crate::plugins::volume_binding::PodVolumes;
use crate::profile::Profile;

const EBS: &str = "ebs.csi.aws.com";

/// The storage of a cluster with the node `n`, and the pods on that.
#[derive(Default)]
struct World {
    volumes: Volumes,
    running: Vec<Pod>,
}

impl World {
    fn with_limit(count: i32) -> World {
        let mut world = World::default();
        let drivers = json!([{ "name": EBS, "allocatable": { "count": count } }]);
        world.set::<CSINode>("n", json!({ "spec": { "drivers": drivers } }), true);
        world
    }

    fn set<T>(&mut self, name: &str, mut object: Value, is_present: bool) -> Affected
    where
        T: DeserializeOwned + Into<Object>,
    {
        object["metadata"]["name"] = name.into();
        self.volumes.on_event(&from_value::<T>(object).unwrap().into(), is_present)
    }

    /// A claim and its volume, of one name.
    fn bound(&mut self, name: &str, source: &Value) -> Affected {
        let claim = json!({ "spec": { "volumeName": name }, "status": { "phase": "Bound" } });
        self.set::<PersistentVolumeClaim>(name, claim, true);
        self.set::<PersistentVolume>(name, json!({ "spec": source }), true)
    }

    fn run(&mut self, pod: Pod) -> Affected {
        self.running.push(pod.clone());
        self.volumes.on_event(&pod.into(), true)
    }

    fn needs(&self, pod: &Pod) -> PodVolumes {
        self.volumes.needs(pod, &Profile::default()).unwrap()
    }

    /// The reason against the node; empty if it fits.
    fn reason(&self, pod: &Pod) -> String {
        let node: Node = from_value(json!({ "metadata": { "name": "n" } })).unwrap();
        let (needs, pods) = (self.needs(pod), self.running.iter());
        let reason =
            node_volume_limits::rejection(&needs, &self.volumes, &node, pods.clone(), &Mounted::new());
        assert_eq!(
            node_volume_limits::fits(&needs, &self.volumes, &node, pods, &Mounted::new()),
            reason.is_none()
        );
        reason.unwrap_or_default().into_owned()
    }
}

fn csi(handle: &str) -> Value {
    json!({ "csi": { "driver": EBS, "volumeHandle": handle } })
}

fn ebs(id: &str) -> Value {
    json!({ "awsElasticBlockStore": { "volumeID": id } })
}

fn pod_with(uid: &str, volumes: &Value) -> Pod {
    from_value(json!({ "metadata": { "uid": uid }, "spec": { "volumes": volumes } })).unwrap()
}

fn pod(uid: &str, claims: &[&str]) -> Pod {
    pod_with(
        uid,
        &claims.iter().map(|name| json!({ "persistentVolumeClaim": { "claimName": name } })).collect(),
    )
}

#[test]
fn pods_with_a_volume_each_have_equal_needs_until_one_is_shared() {
    let mut world = World::with_limit(1);
    world.bound("a", &csi("a"));
    world.bound("b", &csi("b"));
    let (one, two) = (pod("p", &["a"]), pod("q", &["b"]));
    world.volumes.on_event(&one.clone().into(), true);
    assert_eq!(world.needs(&one), world.needs(&two));
    assert_eq!(world.run(pod("r", &["a"])).claims, [NamespacedName::new("", "a")]);
    assert_eq!([world.reason(&one), world.reason(&two)], ["", REASON]);
}

#[test]
fn a_volume_counts_once_by_whatever_way_it_is_reached() {
    let mut world = World::with_limit(2);
    world.bound("a", &csi("vol-a"));
    world.bound("b", &csi("vol-b"));
    world.bound("other", &json!({ "csi": { "driver": "other", "volumeHandle": "vol-a" } }));
    world.run(pod("p", &["a", "a", "other"]));
    assert_eq!(world.reason(&pod("q", &["b", "b"])), "");
    assert_eq!(
        world.run(pod_with("r", &json!([ebs("aws://zone/vol-b")]))).claims,
        [NamespacedName::new("", "b")]
    );
    world.bound("again", &ebs("vol-a"));
    world.bound("new", &csi("vol-c"));
    assert_eq!(world.reason(&pod("q", &["again", "b"])), "");
    assert_eq!(world.reason(&pod("q", &["new"])), REASON);
    assert_eq!(world.reason(&pod_with("q", &json!([ebs("vol-d")]))), REASON);
}

#[test]
fn an_unbound_claim_counts_for_the_driver_of_its_class() {
    for (provisioner, reason) in [(EBS, REASON), ("kubernetes.io/aws-ebs", REASON), ("other", "")] {
        let mut world = World::with_limit(1);
        let class = json!({ "provisioner": provisioner, "volumeBindingMode": "WaitForFirstConsumer" });
        assert!(world.set::<StorageClass>("s", class, true).has_all_nodes);
        for name in ["a", "b"] {
            world.set::<PersistentVolumeClaim>(name, json!({ "spec": { "storageClassName": "s" } }), true);
        }
        world.run(pod("p", &["a"]));
        assert_eq!([world.reason(&pod("q", &["a"])), world.reason(&pod("q", &["b"]))], ["", reason]);
    }
}

#[test]
fn an_attachment_counts_until_it_is_gone() {
    let mut world = World::with_limit(1);
    world.bound("b", &csi("b"));
    let attachment =
        json!({ "spec": { "attacher": EBS, "nodeName": "n", "source": { "persistentVolumeName": "a" } } });
    world.set::<VolumeAttachment>("x", attachment.clone(), true);
    assert_eq!(world.reason(&pod("q", &["b"])), "", "its volume is unknown");
    assert_eq!(world.bound("a", &csi("a")).nodes, [Arc::from("n")]);
    assert_eq!([world.reason(&pod("q", &["a"])), world.reason(&pod("q", &["b"]))], [REASON, REASON]);
    assert!(world.set::<VolumeAttachment>("x", attachment.clone(), true).nodes.is_empty());
    assert_eq!(world.set::<VolumeAttachment>("x", attachment, false).nodes, [Arc::from("n")]);
    assert_eq!(world.reason(&pod("q", &["b"])), "");
}

#[test]
fn a_driver_may_ask_for_nodes_that_have_it() {
    let missing = "ebs.csi.aws.com CSI driver is not installed on the node";
    let mut world = World::default();
    world.bound("csi", &csi("a"));
    world.bound("in-tree", &ebs("b"));
    let reasons = |world: &World| [world.reason(&pod("p", &["csi"])), world.reason(&pod("p", &["in-tree"]))];
    assert_eq!(reasons(&world), ["", ""]);
    let driver = json!({ "spec": { "preventPodSchedulingIfMissing": true } });
    assert!(world.set::<CSIDriver>(EBS, driver, true).has_all_nodes);
    assert_eq!(reasons(&world), [missing, ""]);
    world.set::<CSINode>("n", json!({ "spec": { "drivers": null } }), true);
    assert_eq!(reasons(&world), [missing, missing]);
    world.set::<CSINode>("n", json!({ "spec": { "drivers": [{ "name": EBS }] } }), true);
    assert_eq!(reasons(&world), ["", ""]);
}

#[test]
fn the_indexes_end_empty() {
    let mut world = World::default();
    let mounting = pod_with("p", &json!([ebs("a"), { "persistentVolumeClaim": { "claimName": "a" } }]));
    world.bound("a", &csi("a"));
    world.run(mounting.clone());
    world.volumes.on_event(&mounting.into(), false);
    world.set::<PersistentVolumeClaim>("a", json!({}), false);
    world.set::<PersistentVolume>("a", json!({}), false);
    let Volumes { by_volume, attachable, .. } = &world.volumes;
    assert!(by_volume.is_empty() && attachable.mounts.is_empty() && attachable.sources.is_empty());
}
