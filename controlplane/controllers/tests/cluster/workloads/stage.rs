//! A test cluster with a fake scheduler and kubelet.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{self, Either};
use keelson_client::views::{Metadata, NamespacedName, Object, Pod, PodPhase, ReplicaSet, View};
use keelson_client::{
    Api, ApiError, Cache, Client, Clock, DeleteOptions, Event, IgnoreNotFound, Informers, Subscription, User,
    WorkQueue,
};
use keelson_controllers::Controllers;
use keelson_simulation::Cluster;
use serde_json::{Value, json};

use crate::world::controllers_at;

const PODS: &str = "/api/v1/namespaces/default/pods";
const SETS: &str = "/apis/apps/v1/namespaces/default/replicasets";
/// The controllers that workloads need.
const ENABLED: [&str; 9] = [
    "replicaset",
    "replicationcontroller",
    "deployment",
    "statefulset",
    "daemonset",
    "pvc-protection",
    "serviceaccount",
    "resourcequota",
    "garbagecollector",
];
/// A pod with this image never starts.
pub(super) const BROKEN: &str = "broken";

/// A cluster, and what its administrator sees of it.
pub(super) struct Stage {
    pub(super) cluster: Cluster,
    pub(super) pods: Cache<Pod>,
    pub(super) sets: Cache<ReplicaSet>,
    informers: Arc<Informers>,
    client: Client,
}

/// Runs a scenario with the workload controllers.
pub(super) fn play<F: Future<Output = ()>>(scenario: impl FnOnce(Arc<Stage>) -> F) {
    stage(async |stage| {
        let controllers = stage.controllers(stage.cluster.api(), "one");
        beside(controllers.run(), async {
            stage.cluster.advance(1).await;
            scenario(Arc::clone(&stage)).await;
        })
        .await;
    });
}

/// Runs a scenario without controllers.
pub(super) fn stage<F: Future<Output = ()>>(scenario: impl FnOnce(Arc<Stage>) -> F) {
    Cluster::run(|cluster| async move {
        let client =
            Client::new(cluster.api(), User::new("admin", ["system:masters".to_owned()]), "kubelet/v1.37.0");
        let informers = Informers::new(client.clone(), cluster.world.clone());
        let (pods, sets) = (informers.cache(), informers.cache());
        let stage = Arc::new(Stage { cluster, pods, sets, informers, client });
        let run = future::join(stage.informers.run(), stage.run_pods());
        beside(run.map(|((), ())| ()), async {
            stage.pods.synced().await;
            scenario(Arc::clone(&stage)).await;
        })
        .await;
    });
}

/// Runs endless `work` until the scenario finishes.
pub(super) async fn beside(work: impl Future<Output = ()>, scenario: impl Future<Output = ()>) {
    if let Either::Left(_) = future::select(pin!(work), pin!(scenario)).await {
        panic!("the work never ends");
    }
}

impl Stage {
    pub(super) fn controllers(&self, api: Arc<dyn Api>, identity: &str) -> Controllers {
        controllers_at(&self.cluster, api, identity, &ENABLED)
    }

    /// Checks the cluster at each revision of pods and ReplicaSets.
    pub(super) fn at_every_revision(
        self: &Arc<Stage>,
        check: impl Fn(&Stage) + Send + Sync + 'static,
    ) -> [Subscription; 2] {
        let check = Arc::new(check);
        let judged = || {
            let (stage, check) = (Arc::downgrade(self), Arc::clone(&check));
            move |_: &Event| {
                if let Some(stage) = stage.upgrade() {
                    check(&stage);
                }
            }
        };
        [self.pods.subscribe(judged()), self.sets.subscribe(judged())]
    }

    /// Counts the pods that are made from here on.
    pub(super) fn count_created(&self) -> (Arc<parking_lot::Mutex<usize>>, Subscription) {
        let made = Arc::new(parking_lot::Mutex::new(0));
        let count = Arc::clone(&made);
        let subscription = self.pods.subscribe(move |event| {
            if let Event::Applied { old: None, .. } = event {
                *count.lock() += 1;
            }
        });
        (made, subscription)
    }

    /// Waits until a condition holds.
    pub(super) async fn until(&self, is_so: impl Fn(&Stage) -> bool) {
        for _ in 0..1000 {
            if is_so(self) {
                return;
            }
            self.cluster.world.sleep(Duration::from_millis(10)).await;
        }
        panic!("it is never so");
    }

    /// Pods that run or will.
    pub(super) fn active(&self) -> Vec<Arc<Pod>> {
        self.pods.list().into_iter().filter(|pod| pod.is_active()).collect()
    }

    pub(super) fn ready(&self) -> usize {
        self.active().iter().filter(|pod| pod.is_ready()).count()
    }

    /// The images of the pods that are ready, sorted, with blanks between them.
    pub(super) fn ready_images(&self) -> String {
        let ready = self.active().into_iter().filter(|pod| pod.is_ready());
        let mut images: Vec<_> = ready.map(|pod| Arc::clone(&pod.spec.containers[0].image)).collect();
        images.sort();
        images.join(" ")
    }

    /// The ReplicaSet with a revision of its Deployment.
    pub(super) fn revision(&self, revision: &str) -> Option<Arc<ReplicaSet>> {
        let is_it = |set: &Arc<ReplicaSet>| {
            set.metadata.annotations.get("deployment.kubernetes.io/revision") == Some(revision)
        };
        self.sets.list().into_iter().find(is_it)
    }

    /// Binds, starts and terminates pods; never returns.
    async fn run_pods(&self) {
        let queue = Arc::new(WorkQueue::new(self.cluster.world.clone() as Arc<dyn Clock>));
        let added = Arc::clone(&queue);
        let _subscription = self.pods.subscribe(move |event| {
            if let Event::Applied { new: Object::Pod(pod), .. } = event {
                added.add(pod.metadata.key());
            }
        });
        queue.run(1000, |key| self.run_pod(key)).await;
    }

    async fn run_pod(&self, key: NamespacedName) -> Result<(), ApiError> {
        let Some(pod) = self.pods.get(&key.namespace, &key.name) else { return Ok(()) };
        let Metadata { namespace, name, uid, .. } = &pod.metadata;
        let path = Pod::path(namespace, name);
        if pod.metadata.is_deleting() {
            // Its containers take a moment to stop.
            self.pass(2).await;
            let options = DeleteOptions {
                uid: Some(uid.clone()),
                grace_period_seconds: Some(0),
                ..DeleteOptions::default()
            };
            return self.client.delete(&path, &options).await.ignore_not_found().map(drop);
        }
        if pod.node_name.is_none() {
            // A daemon's pod names its node.
            let required =
                pod.affinity.as_ref().and_then(|affinity| affinity.node_affinity.required.as_ref());
            let node = required
                .map_or("node", |required| &required.node_selector_terms[0].match_fields[0].values[0]);
            let binding = json!({
                "apiVersion": "v1", "kind": "Binding", "metadata": { "name": name, "namespace": namespace },
                "target": { "kind": "Node", "name": node },
            });
            return self
                .client
                .create(&format!("{path}/binding"), &binding)
                .await
                .ignore_not_found()
                .map(drop);
        }
        let is_broken = pod.spec.containers.iter().any(|container| &*container.image == BROKEN);
        if pod.status.phase != PodPhase::Pending || is_broken {
            return Ok(());
        }
        self.pass(1).await;
        let now = self.cluster.world.now();
        let ready = json!({ "type": "Ready", "status": "True", "lastTransitionTime": now });
        let status =
            json!({ "metadata": { "uid": uid }, "status": { "phase": "Running", "conditions": [ready] } });
        self.client.patch(&format!("{path}/status"), &status).await.ignore_not_found().map(drop)
    }

    async fn pass(&self, seconds: u64) {
        self.cluster.world.sleep(Duration::from_secs(seconds)).await;
    }

    pub(super) async fn change_pod(&self, name: &str, patch: Value) {
        self.cluster.patch(&format!("{PODS}/{name}"), patch).await;
    }

    pub(super) async fn get_set(&self, name: &str) -> Value {
        self.cluster.get(&format!("{SETS}/{name}")).await
    }

    /// The messages of the Events with a reason.
    pub(super) async fn event_messages(&self, reason: &str) -> Vec<String> {
        let events = self.cluster.get("/api/v1/namespaces/default/events").await;
        let events = events["items"].as_array().cloned().unwrap_or_default();
        let told = events.iter().filter(|event| event["reason"] == reason);
        told.map(|event| event["message"].as_str().unwrap().to_owned()).collect()
    }
}

/// A workload with an image and the label `app=NAME`.
pub(super) fn workload(api_version: &str, kind: &str, name: &str, replicas: i32, image: &str) -> Value {
    let labels = json!({ "app": name });
    let selector =
        if kind == "ReplicationController" { labels.clone() } else { json!({ "matchLabels": labels }) };
    json!({
        "apiVersion": api_version, "kind": kind, "metadata": { "name": name },
        "spec": { "replicas": replicas, "selector": selector, "template": template(name, image) },
    })
}

fn template(name: &str, image: &str) -> Value {
    json!({ "metadata": { "labels": { "app": name } }, "spec": { "containers": [{ "name": "c", "image": image }] } })
}

/// The change of a Deployment to another image.
pub(super) fn image(image: &str) -> Value {
    json!({ "spec": { "template": { "spec": { "containers": [{ "name": "c", "image": image }] } } } })
}
