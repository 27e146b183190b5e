//! The local-path provisioner beside the binder. The tests play the scheduler and the nodes' agents.

use std::pin::pin;

use futures::future;
use keelson_client::volume::SELECTED_NODE;
use keelson_client::volume::local_path::{DELETED, DELETION_PREFIX, DIRECTORY, REQUESTED};
use keelson_client::{Client, Informers, User};
use keelson_controllers::local_path::{ensure_installed, install, serve_alias};
use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

use crate::world::run_scenario;

const CLAIMS: &str = "/api/v1/namespaces/default/persistentvolumeclaims";
const CLAIM: &str = "/api/v1/namespaces/default/persistentvolumeclaims/data";
const CLASSES: &str = "/apis/storage.k8s.io/v1/storageclasses";
const VOLUMES: &str = "/api/v1/persistentvolumes";
const NODE: &str = "/api/v1/nodes/one";
const IS_DEFAULT: &str = "storageclass.kubernetes.io/is-default-class";

pub(crate) fn admin(cluster: &Cluster) -> Client {
    Client::new(cluster.api(), User::new("admin", ["system:masters".to_owned()]), "test")
}

async fn add_node(cluster: &Cluster, name: &str, directory: Option<&str>) {
    let mut node = object("v1", "Node", name);
    if let Some(directory) = directory {
        node["metadata"]["annotations"] = json!({ DIRECTORY: directory });
    }
    cluster.create("/api/v1/nodes", node).await;
}

/// Runs a scenario in a cluster that has the class, and the node `one` with an agent.
fn with_node<F: Future<Output = ()>>(scenario: impl FnOnce(Cluster) -> F) {
    run_scenario(async |cluster| {
        install(&admin(&cluster)).await.unwrap();
        add_node(&cluster, "one", Some("/storage")).await;
        scenario(cluster.clone()).await;
        assert_eq!(*cluster.forbidden.lock(), [""; 0], "its role has all that it needs");
    });
}

/// Creates a claim of the default class for which the scheduler has selected a node; returns the name that its volume gets.
async fn claim(cluster: &Cluster, name: &str, node: Option<&str>, more: Value) -> String {
    let mut claim = object("v1", "PersistentVolumeClaim", name);
    claim["spec"] =
        json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
    claim["spec"].as_object_mut().unwrap().extend(more.as_object().cloned().unwrap_or_default());
    if let Some(node) = node {
        claim["metadata"]["annotations"] = json!({ SELECTED_NODE: node });
    }
    let created = cluster.create(CLAIMS, claim).await;
    cluster.advance(1).await;
    format!("pvc-{}", created["metadata"]["uid"].as_str().unwrap())
}

/// Provisions and releases a volume; returns its path and the key of its deletion.
async fn released(cluster: &Cluster) -> (String, String) {
    let name = claim(cluster, "data", Some("one"), Value::Null).await;
    cluster.delete(CLAIM, "Background").await;
    cluster.advance(1).await;
    (format!("{VOLUMES}/{name}"), format!("{DELETION_PREFIX}{name}"))
}

async fn annotation(cluster: &Cluster, path: &str, key: &str) -> Value {
    cluster.get(path).await["metadata"]["annotations"][key].clone()
}

async fn annotate_node(cluster: &Cluster, key: &str, value: &str) {
    cluster.patch(NODE, json!({ "metadata": { "annotations": { key: value } } })).await;
    cluster.advance(1).await;
}

/// The messages of the Events with a reason, a line each.
async fn events(cluster: &Cluster, reason: &str) -> String {
    let events =
        cluster.get(&format!("/api/v1/namespaces/default/events?fieldSelector=reason%3D{reason}")).await;
    let messages = events["items"].as_array().unwrap().iter().map(|event| event["message"].as_str().unwrap());
    messages.collect::<Vec<_>>().join("\n")
}

#[test]
fn a_volume_is_a_folder_of_the_selected_node_and_grows() {
    with_node(async |cluster| {
        let name = claim(&cluster, "data", None, Value::Null).await;
        let path = format!("{VOLUMES}/{name}");
        assert!(!cluster.exists(&path).await, "it waits for its first consumer");
        cluster.patch(CLAIM, json!({ "metadata": { "annotations": { SELECTED_NODE: "one" } } })).await;
        cluster.advance(1).await;
        let spec = cluster.get(&path).await["spec"].clone();
        assert_eq!(spec["local"]["path"], format!("/storage/{name}_default_data"));
        let rule = &spec["nodeAffinity"]["required"]["nodeSelectorTerms"][0]["matchExpressions"][0];
        assert_eq!(*rule, json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": ["one"] }));
        assert_eq!(cluster.get(CLAIM).await["status"]["phase"], "Bound");
        assert_eq!(
            events(&cluster, "ProvisioningSucceeded").await,
            format!("Successfully provisioned volume {name}")
        );

        cluster.patch(CLAIM, json!({ "spec": { "resources": { "requests": { "storage": "3Gi" } } } })).await;
        cluster.advance(1).await;
        assert_eq!(cluster.get(CLAIM).await["status"]["capacity"]["storage"], "3Gi");
        assert_eq!(cluster.get(&path).await["spec"]["capacity"]["storage"], "3Gi");
    });
}

#[test]
fn a_volume_outlives_its_folder() {
    with_node(async |cluster| {
        let (volume, key) = released(&cluster).await;
        assert_eq!(annotation(&cluster, NODE, &key).await, REQUESTED);
        cluster.delete(&volume, "Background").await;
        annotate_node(&cluster, &key, "Failed: the disk is read-only").await;
        cluster.advance(600).await;
        assert_eq!(cluster.get(&volume).await["status"]["phase"], "Released");
        assert_eq!(
            events(&cluster, "VolumeFailedDelete").await,
            "node \"one\" keeps trying: the disk is read-only"
        );
        annotate_node(&cluster, &key, DELETED).await;
        assert!(!cluster.exists(&volume).await);
        assert_eq!(annotation(&cluster, NODE, &key).await, Value::Null);
    });
}

#[test]
fn a_request_is_withdrawn_when_the_volume_is_rescued() {
    for spec in [json!({ "persistentVolumeReclaimPolicy": "Retain" }), json!({ "claimRef": null })] {
        with_node(async |cluster| {
            let (volume, key) = released(&cluster).await;
            cluster.patch(&volume, json!({ "spec": spec })).await;
            cluster.advance(1).await;
            assert_eq!(annotation(&cluster, NODE, &key).await, Value::Null);
            cluster.delete(&volume, "Background").await;
            cluster.advance(1).await;
            assert!(!cluster.exists(&volume).await);
            assert_eq!(annotation(&cluster, NODE, &key).await, Value::Null, "the folder stays");
        });
    }
}

#[test]
fn a_retained_volume_is_never_requested_and_says_how_to_go_on() {
    with_node(async |cluster| {
        let name = claim(&cluster, "data", Some("one"), Value::Null).await;
        let (volume, key) = (format!("{VOLUMES}/{name}"), format!("{DELETION_PREFIX}{name}"));
        cluster.patch(&volume, json!({ "spec": { "persistentVolumeReclaimPolicy": "Retain" } })).await;
        cluster.delete(CLAIM, "Background").await;
        cluster.advance(600).await;
        assert_eq!(annotation(&cluster, NODE, &key).await, Value::Null);
        assert!(events(&cluster, "VolumeRetained").await.contains("remove spec.claimRef"));
        cluster.patch(&volume, json!({ "spec": { "persistentVolumeReclaimPolicy": "Delete" } })).await;
        cluster.advance(1).await;
        assert_eq!(annotation(&cluster, NODE, &key).await, REQUESTED);

        cluster.patch(&volume, json!({ "metadata": { "finalizers": null } })).await;
        cluster.delete(&volume, "Background").await;
        cluster.advance(1).await;
        assert_eq!(annotation(&cluster, NODE, &key).await, Value::Null, "no request outlives its volume");
    });
}

#[test]
fn a_node_reads_the_volumes_whose_folders_it_has_and_no_others() {
    with_node(async |cluster| {
        let (volume, _) = released(&cluster).await;
        for (node, may_read) in [("one", true), ("two", false)] {
            let user = User::new(&format!("system:node:{node}"), ["system:nodes".to_owned()]);
            let read = Client::new(cluster.api(), user, "test").get::<Value>(&volume).await;
            assert_eq!(read.is_ok(), may_read, "{node}: {read:?}");
        }
        cluster.forbidden.lock().clear();
    });
}

#[test]
fn a_default_class_of_the_users_wins_even_in_the_first_second() {
    with_node(async |cluster| {
        let mut class = object("storage.k8s.io/v1", "StorageClass", "own");
        class["provisioner"] = "example.com/disks".into();
        class["metadata"]["annotations"] = json!({ IS_DEFAULT: "true" });
        let (own, ours) =
            (cluster.create(CLASSES, class).await, cluster.get(&format!("{CLASSES}/local-path")).await);
        assert_eq!(own["metadata"]["creationTimestamp"], ours["metadata"]["creationTimestamp"]);
        claim(&cluster, "data", None, Value::Null).await;
        assert_eq!(cluster.get(CLAIM).await["spec"]["storageClassName"], "own");
    });
}

#[test]
fn an_alias_comes_only_for_a_claim_that_nothing_else_serves() {
    with_node(async |cluster| {
        let (admin, class) = (admin(&cluster), format!("{CLASSES}/standard"));
        let informers = Informers::new(admin.clone(), cluster.world.clone());
        let user = async {
            claim(&cluster, "static", None, json!({ "storageClassName": "standard" })).await;
            let mut volume = object("v1", "PersistentVolume", "own");
            volume["spec"] = json!({
                "capacity": { "storage": "1Gi" }, "accessModes": ["ReadWriteOnce"], "storageClassName": "standard",
                "hostPath": { "path": "/a" },
            });
            cluster.create(VOLUMES, volume).await;
            cluster.advance(60).await;
            assert!(!cluster.exists(&class).await);
            claim(&cluster, "data", Some("one"), json!({ "storageClassName": "standard" })).await;
            cluster.advance(5).await;
        };
        future::select(pin!(user), pin!(serve_alias(&admin, cluster.world.clone(), &informers, "standard")))
            .await;
        assert_eq!(cluster.get(CLAIM).await["status"]["phase"], "Bound");
        assert_eq!(annotation(&cluster, &class, IS_DEFAULT).await, Value::Null);
    });
}

#[test]
fn a_folder_that_no_agent_can_remove_is_named() {
    with_node(async |cluster| {
        let name = claim(&cluster, "data", Some("one"), Value::Null).await;
        let (volume, folder) = (format!("{VOLUMES}/{name}"), format!("/storage/{name}_default_data"));
        annotate_node(&cluster, DIRECTORY, "/elsewhere").await;
        cluster.delete(CLAIM, "Background").await;
        cluster.advance(1).await;
        assert!(
            events(&cluster, "VolumeFailedDelete")
                .await
                .starts_with(&format!("{folder} is not in the storage"))
        );
        assert!(cluster.exists(&volume).await);
        cluster.delete(NODE, "Background").await;
        cluster.advance(1).await;
        assert!(
            events(&cluster, "VolumeFailedDelete").await.contains(&format!("{folder} stays on its disk"))
        );
        assert!(!cluster.exists(&volume).await);
    });
}

#[test]
fn a_claim_that_cannot_be_served_says_why() {
    with_node(async |cluster| {
        add_node(&cluster, "kubelet", None).await;
        for (name, mode) in [("immediate", "Immediate"), ("patterned", "WaitForFirstConsumer")] {
            let mut class = object("storage.k8s.io/v1", "StorageClass", name);
            (class["provisioner"], class["volumeBindingMode"]) =
                ("rancher.io/local-path".into(), mode.into());
            if name == "patterned" {
                class["parameters"] = json!({ "pathPattern": "x" });
            }
            cluster.create(CLASSES, class).await;
        }
        let source = json!({ "kind": "PersistentVolumeClaim", "name": "other" });
        let cases = [
            (
                Some("one"),
                json!({ "accessModes": ["ReadWriteMany"] }),
                "spec.accessModes ReadWriteMany is not supported",
            ),
            (Some("one"), json!({ "volumeMode": "Block" }), "spec.volumeMode Block is not supported"),
            (
                Some("one"),
                json!({ "selector": { "matchLabels": { "a": "b" } } }),
                "spec.selector is not supported",
            ),
            (Some("one"), json!({ "dataSource": source }), "spec.dataSource is not supported"),
            (
                Some("one"),
                json!({ "storageClassName": "patterned" }),
                "parameters.pathPattern is not supported",
            ),
            (None, json!({ "storageClassName": "immediate" }), "volumeBindingMode Immediate selects no node"),
            (Some("kubelet"), Value::Null, "node \"kubelet\" does not run keelson agent"),
            (Some("gone"), Value::Null, "the selected node \"gone\" does not exist"),
        ];
        for (number, (node, spec, cause)) in cases.into_iter().enumerate() {
            claim(&cluster, &format!("c{number}"), node, spec).await;
            assert!(events(&cluster, "ProvisioningFailed").await.contains(cause), "{cause}");
        }
        assert_eq!(cluster.get(VOLUMES).await["items"], json!([]));
        let selected = annotation(&cluster, &format!("{CLAIMS}/c7"), SELECTED_NODE).await;
        assert_eq!(selected, Value::Null, "the scheduler is to choose again");
    });
}

#[test]
fn a_pod_that_names_its_node_gets_its_volume_there() {
    with_node(async |cluster| {
        claim(&cluster, "data", None, Value::Null).await;
        let mut pod = object("v1", "Pod", "p");
        let volumes = json!([{ "name": "v", "persistentVolumeClaim": { "claimName": "data" } }]);
        pod["spec"] =
            json!({ "nodeName": "one", "containers": [{ "name": "c", "image": "i" }], "volumes": volumes });
        cluster.create("/api/v1/namespaces/default/pods", pod).await;
        cluster.advance(1).await;
        assert_eq!(cluster.get(CLAIM).await["status"]["phase"], "Bound");
    });
}

#[test]
fn it_steps_aside_for_ranchers_provisioner() {
    with_node(async |cluster| {
        let (deployments, labels) =
            ("/apis/apps/v1/namespaces/kube-system/deployments", json!({ "app": "a" }));
        let mut deployment = object("apps/v1", "Deployment", "local-path-provisioner");
        let template = json!({ "metadata": { "labels": labels }, "spec": { "containers": [{ "name": "c", "image": "i" }] } });
        deployment["spec"] = json!({ "selector": { "matchLabels": labels }, "template": template });
        cluster.create(deployments, deployment).await;
        cluster.advance(1).await;
        claim(&cluster, "data", Some("one"), Value::Null).await;
        assert_eq!(cluster.get(VOLUMES).await["items"], json!([]));
        cluster.delete(&format!("{deployments}/local-path-provisioner"), "Background").await;
        cluster.advance(1).await;
        assert_eq!(cluster.get(CLAIM).await["status"]["phase"], "Bound");
    });
}

#[test]
fn the_class_comes_once_and_with_the_first_node_that_can_serve_it() {
    Cluster::run(async |cluster| {
        let (admin, class) = (admin(&cluster), format!("{CLASSES}/local-path"));
        let informers = Informers::new(admin.clone(), cluster.world.clone());
        let ensure = || ensure_installed(&admin, cluster.world.clone(), Some(&informers));
        let nodes = async {
            add_node(&cluster, "kubelet", None).await;
            cluster.advance(60).await;
            assert_eq!(cluster.get(CLASSES).await["items"], json!([]));
            add_node(&cluster, "one", Some("/storage")).await;
            cluster.advance(1).await;
        };
        future::select(pin!(nodes), pin!(future::join(ensure(), future::pending::<()>()))).await;
        assert_eq!(annotation(&cluster, &class, IS_DEFAULT).await, "true");
        cluster.delete(&class, "Background").await;
        ensure().await;
        assert!(!cluster.exists(&class).await, "a restart respects the administrator");
    });
}

#[test]
fn a_cluster_with_storage_of_its_own_gets_no_new_default() {
    let mut class = object("storage.k8s.io/v1", "StorageClass", "own");
    class["provisioner"] = "example.com/disks".into();
    let mut volume = object("v1", "PersistentVolume", "own");
    volume["spec"] = json!({ "capacity": { "storage": "1Gi" }, "accessModes": ["ReadWriteOnce"], "hostPath": { "path": "/a" } });
    for (path, own) in [(CLASSES, class), (VOLUMES, volume)] {
        Cluster::run(async |cluster| {
            cluster.create(path, own).await;
            install(&admin(&cluster)).await.unwrap();
            assert_eq!(annotation(&cluster, &format!("{CLASSES}/local-path"), IS_DEFAULT).await, Value::Null);
        });
    }
}

#[test]
fn a_node_with_the_host_name_of_another_gets_no_volume() {
    with_node(async |cluster| {
        add_node(&cluster, "two", Some("/etc")).await;
        for node in [NODE, "/api/v1/nodes/two"] {
            cluster
                .patch(node, json!({ "metadata": { "labels": { "kubernetes.io/hostname": "one" } } }))
                .await;
        }
        for (node, is_made) in [("two", false), ("one", true)] {
            let volume = claim(&cluster, node, Some(node), Value::Null).await;
            assert_eq!(cluster.exists(&format!("{VOLUMES}/{volume}")).await, is_made, "{node}");
        }
        assert!(events(&cluster, "ProvisioningFailed").await.contains(r#"of node "one""#));
    });
}
