//! A user who makes random changes and remembers the desired state.

use std::collections::BTreeMap;
use std::sync::Arc;

use keelson_client::Clock;
use keelson_simulation::{Cluster, object};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::network::Faults;
use crate::observed::Observed;

const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const SETS: &str = "/apis/apps/v1/namespaces/default/replicasets";
const SERVICES: &str = "/api/v1/namespaces/default/services";
const PODS: &str = "/api/v1/namespaces/default/pods";
const IMAGES: [&str; 4] = ["one", "two", "three", "four"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DesiredWorkload {
    pub(crate) replicas: u64,
    pub(crate) image: String,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct DesiredState {
    /// How many nodes there are.
    pub(crate) nodes: u32,
    pub(crate) deployments: BTreeMap<String, DesiredWorkload>,
    pub(crate) sets: BTreeMap<String, DesiredWorkload>,
    /// The label `app` of the pods behind each.
    pub(crate) services: BTreeMap<String, String>,
}

pub(crate) struct User {
    pub(crate) cluster: Cluster,
    pub(crate) faults: Arc<Faults>,
    pub(crate) observed: Arc<Mutex<Observed>>,
    pub(crate) desired: DesiredState,
}

impl User {
    /// Asks for what is there in every run.
    pub(crate) async fn begin(&mut self) {
        for (name, replicas) in [("d0", 10), ("d1", 3)] {
            let desired_workload = DesiredWorkload { replicas, image: IMAGES[0].to_owned() };
            self.cluster.create(DEPLOYMENTS, workload("Deployment", name, &desired_workload)).await;
            self.desired.deployments.insert(name.to_owned(), desired_workload);
        }
        let mut service = object("v1", "Service", "s0");
        service["spec"] = json!({ "selector": { "app": "d0" }, "ports": [{ "port": 80 }] });
        self.cluster.create(SERVICES, service).await;
        self.desired.services.insert("s0".to_owned(), "d0".to_owned());
    }

    /// Asks for something, and waits a little.
    pub(crate) async fn act(&mut self) {
        let random = self.faults.random.clone();
        match random.below(100) {
            0..18 => self.create_deployment().await,
            18..32 => self.scale_deployment().await,
            32..48 => self.change_image().await,
            48..53 => self.pause().await,
            53..58 => self.delete_deployment().await,
            58..66 => self.create_or_scale_set().await,
            66..70 => self.delete_set().await,
            70..78 => self.change_service().await,
            78..84 => self.cordon().await,
            84..89 => self.taint().await,
            89..92 => self.drain().await,
            92..95 => self.silence_node(),
            95..98 => self.silence_server(),
            _ => self.compact(),
        }
        self.cluster.world.sleep(random.seconds(0, 12)).await;
    }

    /// Takes back what holds everything up.
    pub(crate) async fn relent(&mut self) {
        for name in self.desired.deployments.keys() {
            self.cluster.patch(&format!("{DEPLOYMENTS}/{name}"), json!({ "spec": { "paused": null } })).await;
        }
        // Half of what was cordoned or tainted stays so.
        for number in 1..=self.desired.nodes / 2 {
            let path = format!("/api/v1/nodes/simulated-{number}");
            if self.cluster.exists(&path).await {
                self.uncordon(&path).await;
            }
        }
    }

    async fn create_deployment(&mut self) {
        let random = &self.faults.random;
        let name = format!("d{}", random.below(8));
        if self.desired.deployments.contains_key(&name)
            || self.cluster.exists(&format!("{DEPLOYMENTS}/{name}")).await
        {
            return;
        }
        let desired_workload = self.desired_workload(16);
        let mut deployment = workload("Deployment", &name, &desired_workload);
        let limits = [json!(0), json!(1), json!(3), json!("25%"), json!("50%")];
        let (surge, unavailable) = (random.one_of(&limits).unwrap(), random.one_of(&limits).unwrap());
        let is_nothing = |limit: &Value| *limit == json!(0);
        deployment["spec"]["strategy"] = if random.permille(100) {
            json!({ "type": "Recreate" })
        } else if is_nothing(surge) && is_nothing(unavailable) {
            json!({ "type": "RollingUpdate" })
        } else {
            json!({ "type": "RollingUpdate", "rollingUpdate": { "maxSurge": surge, "maxUnavailable": unavailable } })
        };
        deployment["spec"]["minReadySeconds"] = random.one_of(&[0, 0, 5]).copied().into();
        if random.permille(200) {
            deployment["spec"]["template"]["spec"]["containers"][0]["ports"] =
                json!([{ "containerPort": 80, "hostPort": 8080 + random.below(2) }]);
        }
        self.cluster.create(DEPLOYMENTS, deployment).await;
        self.desired.deployments.insert(name, desired_workload);
    }

    async fn scale_deployment(&mut self) {
        let Some(name) = self.some_deployment() else { return };
        let replicas = self.faults.random.below(20);
        self.change_deployment(&name, json!({ "replicas": replicas })).await;
        self.desired.deployments.get_mut(&name).unwrap().replicas = replicas;
    }

    /// Another image, or that of an earlier ReplicaSet: a rollback.
    async fn change_image(&mut self) {
        let Some(name) = self.some_deployment() else { return };
        let image = (*self.faults.random.one_of(&IMAGES).unwrap()).to_owned();
        let containers = json!([{ "name": "c", "image": image }]);
        // A merge patch replaces lists, so the container is read first.
        let path = format!("{DEPLOYMENTS}/{name}");
        let mut template = self.cluster.get(&path).await["spec"]["template"].clone();
        template["spec"]["containers"][0]["image"] = containers[0]["image"].clone();
        self.change_deployment(&name, json!({ "template": template })).await;
        self.desired.deployments.get_mut(&name).unwrap().image = image;
    }

    async fn pause(&mut self) {
        let Some(name) = self.some_deployment() else { return };
        let is_paused = self.faults.random.permille(500);
        self.change_deployment(&name, json!({ "paused": is_paused })).await;
    }

    async fn delete_deployment(&mut self) {
        let Some(name) = self.some_deployment() else { return };
        let policy = self.faults.random.one_of(&["Background", "Foreground"]).unwrap();
        self.cluster.delete(&format!("{DEPLOYMENTS}/{name}"), policy).await;
        self.desired.deployments.remove(&name);
    }

    async fn create_or_scale_set(&mut self) {
        let name = format!("r{}", self.faults.random.below(3));
        let mut desired_workload = self.desired_workload(8);
        let path = format!("{SETS}/{name}");
        if let Some(held) = self.desired.sets.get(&name) {
            desired_workload.image.clone_from(&held.image);
            self.cluster.patch(&path, json!({ "spec": { "replicas": desired_workload.replicas } })).await;
        } else if self.cluster.exists(&path).await {
            return;
        } else {
            self.cluster.create(SETS, workload("ReplicaSet", &name, &desired_workload)).await;
        }
        self.desired.sets.insert(name, desired_workload);
    }

    async fn delete_set(&mut self) {
        let names: Vec<String> = self.desired.sets.keys().cloned().collect();
        let Some(name) = self.faults.random.one_of(&names) else { return };
        let policy = self.faults.random.one_of(&["Background", "Foreground", "Orphan"]).unwrap();
        self.cluster.delete(&format!("{SETS}/{name}"), policy).await;
        self.desired.sets.remove(name);
    }

    async fn change_service(&mut self) {
        let random = &self.faults.random;
        let name = format!("s{}", random.below(4));
        let path = format!("{SERVICES}/{name}");
        let app = format!("d{}", random.below(8));
        if !self.desired.services.contains_key(&name) {
            let mut service = object("v1", "Service", &name);
            service["spec"] = json!({
                "selector": { "app": app }, "ports": [{ "port": 80 }],
                "type": random.one_of(&["ClusterIP", "NodePort"]),
            });
            self.cluster.create(SERVICES, service).await;
        } else if random.permille(300) {
            self.cluster.delete(&path, "Background").await;
            self.desired.services.remove(&name);
            return;
        } else {
            self.cluster.patch(&path, json!({ "spec": { "selector": { "app": app } } })).await;
        }
        self.desired.services.insert(name, app);
    }

    async fn cordon(&self) {
        let Some(node) = self.some_node().await else { return };
        if self.faults.random.permille(300) {
            self.uncordon(&node).await;
        } else {
            self.cluster.patch(&node, json!({ "spec": { "unschedulable": true } })).await;
        }
    }

    async fn uncordon(&self, node: &str) {
        self.cluster.patch(node, json!({ "spec": { "unschedulable": null } })).await;
        self.change_taints(node, None).await;
    }

    async fn taint(&self) {
        let Some(node) = self.some_node().await else { return };
        let effect = self.faults.random.one_of(&["NoSchedule", "NoExecute"]).unwrap();
        self.change_taints(&node, Some(effect)).await;
    }

    /// Replaces the user's own taint. Others have theirs, and may write at the same time.
    async fn change_taints(&self, node: &str, effect: Option<&str>) {
        loop {
            let mut object = self.cluster.get(node).await;
            let mut taints = object["spec"]["taints"].as_array().cloned().unwrap_or_default();
            taints.retain(|taint| taint["key"] != "user");
            taints.extend(effect.map(|effect| json!({ "key": "user", "effect": effect })));
            object["spec"]["taints"] = taints.into();
            match self.cluster.send("PUT", node, object).await {
                (200, _) => return,
                (409, _) => {}
                other => panic!("{node}: {other:?}"),
            }
        }
    }

    async fn drain(&self) {
        let Some(node) = self.some_node().await else { return };
        self.cluster.patch(&node, json!({ "spec": { "unschedulable": true } })).await;
        let name = node.rsplit('/').next().unwrap();
        let pods: Vec<String> = {
            let observed = self.observed.lock();
            let is_there = |pod: &&crate::observed::Pod| pod.node.as_deref() == Some(name);
            observed.pods.values().filter(is_there).map(|pod| pod.name.clone()).collect()
        };
        for pod in pods {
            let mut eviction = object("policy/v1", "Eviction", &pod);
            eviction["metadata"]["namespace"] = "default".into();
            let (status, response) =
                self.cluster.send("POST", &format!("{PODS}/{pod}/eviction"), eviction).await;
            assert!([201, 404].contains(&status), "{response}");
        }
    }

    /// Partitions a running node.
    fn silence_node(&self) {
        let random = &self.faults.random;
        let node = format!("system:node:simulated-{}", random.below(self.desired.nodes.into()) + 1);
        self.faults.cut_off(&node, random.seconds(5, 400));
    }

    /// A server whose controllers and scheduler reach no API: another takes the lead.
    fn silence_server(&self) {
        let random = &self.faults.random;
        self.faults.cut_off(random.one_of(&["one", "two"]).unwrap(), random.seconds(1, 40));
    }

    /// Compacts the store, so that lagging watches relist.
    fn compact(&self) {
        self.cluster.store.compact(self.observed.lock().revision);
    }

    fn desired_workload(&self, most: u64) -> DesiredWorkload {
        let random = &self.faults.random;
        DesiredWorkload { replicas: random.below(most), image: (*random.one_of(&IMAGES).unwrap()).to_owned() }
    }

    fn some_deployment(&self) -> Option<String> {
        let names: Vec<String> = self.desired.deployments.keys().cloned().collect();
        self.faults.random.one_of(&names).cloned()
    }

    async fn change_deployment(&self, name: &str, spec: Value) {
        self.cluster.patch(&format!("{DEPLOYMENTS}/{name}"), json!({ "spec": spec })).await;
    }

    /// Mostly one that has pods.
    async fn some_node(&self) -> Option<String> {
        let random = &self.faults.random;
        let used: Vec<String> =
            self.observed.lock().pods.values().filter_map(|pod| pod.node.clone()).collect();
        let any = format!("simulated-{}", random.below(self.desired.nodes.into()) + 1);
        let name = random.one_of(&used).filter(|_| random.permille(800)).unwrap_or(&any);
        let path = format!("/api/v1/nodes/{name}");
        self.cluster.exists(&path).await.then_some(path)
    }
}

fn workload(kind: &str, name: &str, desired_workload: &DesiredWorkload) -> Value {
    let labels = json!({ "app": name });
    let container = json!({
        "name": "c", "image": desired_workload.image,
        "resources": { "requests": { "cpu": "900m", "memory": "64Mi" } },
    });
    let annotations = json!({
        "simulation.keelson.dev/start-duration": "2s", "simulation.keelson.dev/stop-duration": "1s",
    });
    let mut workload = object("apps/v1", kind, name);
    workload["spec"] = json!({
        "replicas": desired_workload.replicas,
        "selector": { "matchLabels": labels },
        "template": {
            "metadata": { "labels": labels, "annotations": annotations },
            "spec": { "containers": [container] },
        },
    });
    workload
}
