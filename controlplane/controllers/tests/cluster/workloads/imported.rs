//! Workloads as earlier releases of Kubernetes stored them (`tests/fixtures/kubernetes/imported`), under our controllers.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use flate2::read::GzDecoder;
use keelson_apiserver::store::Store;
use keelson_simulation::Cluster;
use serde_json::{Value, json};

use super::stage::{Stage, beside, stage};

const FIXTURES: &str = "../../tests/fixtures/kubernetes/imported";
const PODS: &str = "/api/v1/namespaces/shop/pods";
const APPS: &str = "/apis/apps/v1/namespaces/shop";

async fn import(cluster: &Cluster, release: &str) {
    let file = File::open(format!("{FIXTURES}/{release}.txt.gz"))
        .expect("a recording; see tests/fixtures/kubernetes/README.md");
    for line in BufReader::new(GzDecoder::new(file)).lines() {
        let line = line.unwrap();
        let (key, value) = line.split_once(' ').unwrap();
        cluster.store.put(key, 0, BASE64_STANDARD.decode(value).unwrap().into()).await.unwrap();
    }
}

/// The resource version of each pod, ReplicaSet and ControllerRevision, by its path.
async fn versions(cluster: &Cluster) -> BTreeMap<String, Value> {
    let mut versions = BTreeMap::new();
    for all in [PODS.to_owned(), format!("{APPS}/replicasets"), format!("{APPS}/controllerrevisions")] {
        for item in cluster.get(&all).await["items"].as_array().unwrap() {
            // The status of a ReplicaSet gains fields that its release did not have.
            let field = if all.ends_with("replicasets") { "generation" } else { "resourceVersion" };
            let metadata = &item["metadata"];
            versions.insert(format!("{all}/{}", metadata["name"].as_str().unwrap()), metadata[field].clone());
        }
    }
    versions
}

fn images(stage: &Stage, app: &str) -> Vec<String> {
    let mut pods = stage.active();
    pods.retain(|pod| pod.metadata.labels.get("app") == Some(app) && pod.is_ready());
    pods.sort_by_key(|pod| pod.metadata.key());
    pods.iter().map(|pod| pod.spec.containers[0].image.to_string()).collect()
}

fn check(release: &str) {
    stage(async |stage| {
        let cluster = &stage.cluster;
        import(cluster, release).await;
        let before = versions(cluster).await;
        assert_eq!(before.len(), 10 + 2 + 8, "{before:#?}");
        let controllers = stage.controllers(cluster.api(), "one");
        beside(controllers.run(), async {
            cluster.advance(600).await;
            assert_eq!(versions(cluster).await, before);

            // The old revisions still serve: for a pod below the partition, and for a rollback.
            cluster.delete(&format!("{PODS}/canary-0"), "Background").await;
            for set in ["statefulsets/db", "daemonsets/agent"] {
                let path = format!("{APPS}/{set}");
                let mut template = cluster.get(&path).await["spec"]["template"].take();
                template["spec"]["containers"][0]["image"] = "shop:1".into();
                cluster.patch(&path, json!({ "spec": { "template": template } })).await;
            }
            cluster.advance(60).await;
            assert_eq!(images(&stage, "canary"), ["shop:1", "shop:2"]);
            assert_eq!([images(&stage, "db"), images(&stage, "agent")], [["shop:1"; 2]; 2]);
            let revisions = |all: BTreeMap<String, Value>| -> Vec<String> {
                all.into_keys().filter(|path| path.contains("/controllerrevisions/")).collect()
            };
            assert_eq!(revisions(versions(cluster).await), revisions(before.clone()));
        })
        .await;
    });
}

#[test]
fn workloads_of_1_25_keep_their_pods_and_revisions() {
    check("1.25");
}

#[test]
fn workloads_of_1_33_keep_their_pods_and_revisions() {
    check("1.33");
}

#[test]
fn workloads_of_1_34_keep_their_pods_and_revisions() {
    check("1.34");
}

#[test]
fn workloads_of_1_36_keep_their_pods_and_revisions() {
    check("1.36");
}
