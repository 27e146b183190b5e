//! The agent of a real node, on the [`Machine`] of the tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use keelson_client::{Api, ApiError, Body, Clock, Timestamp};
use keelson_node::runtime::Report;
use keelson_node::{Kubelet, NodeDescription};
use keelson_simulation::{Cluster, World, object};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::machine::Machine;
use super::{PODS, events, restricted, status};

const NODE: &str = "/api/v1/nodes/real";
const NOTHING: [&str; 0] = [];

/// The node's way to the API, and its clock.
struct Surroundings {
    api: Arc<dyn Api>,
    world: Arc<World>,
    is_api_away: AtomicBool,
    /// Seconds by which the wall clock is ahead.
    skew: AtomicU64,
}

#[async_trait]
impl Api for Surroundings {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        if self.is_api_away.load(Ordering::Relaxed) {
            return Err(ApiError::new("connection refused"));
        }
        self.api.round_trip(request).await
    }
}

impl Clock for Surroundings {
    fn now(&self) -> Timestamp {
        self.world.now() + Duration::from_secs(self.skew.load(Ordering::Relaxed))
    }

    fn uptime(&self) -> Duration {
        self.world.uptime()
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        self.world.sleep(time)
    }

    fn random(&self, bytes: &mut [u8]) {
        self.world.random(bytes);
    }
}

struct Node {
    cluster: Cluster,
    machine: Arc<Machine>,
    around: Arc<Surroundings>,
    agent: Mutex<Option<(Arc<Kubelet>, JoinHandle<()>)>>,
}

/// Runs a scenario with a node of two cores. A request that a node may not make fails it.
fn tell(story: impl AsyncFnOnce(&Node)) {
    Cluster::run(|cluster| async move {
        let cluster = restricted(cluster).await;
        let (api, world) = (cluster.api(), cluster.world.clone());
        let around = Arc::new(Surroundings { api, world, is_api_away: false.into(), skew: 0.into() });
        let node = Node { cluster, machine: Machine::new(around.clone()), around, agent: Mutex::default() };
        node.start().await;
        story(&node).await;
        node.kill().await;
        // The node authorizer refuses the read of a pod that has just been deleted.
        let mut forbidden = node.cluster.forbidden.lock();
        forbidden.retain(|message| !message.contains("cannot get resource \"pods\""));
        assert_eq!(*forbidden, NOTHING);
    });
}

impl Node {
    async fn start(&self) {
        let amounts = [("cpu", "2"), ("memory", "1Gi"), ("pods", "110")];
        let capacity = amounts.map(|(name, amount)| (name.to_owned(), amount.to_owned()));
        let description = NodeDescription {
            name: "real".to_owned(),
            addresses: vec!["192.0.2.10".parse().unwrap(), "2001:db8::10".parse().unwrap()],
            capacity: capacity.clone().into(),
            allocatable: capacity.into(),
            node_info: json!({ "architecture": "arm64", "bootID": "one" }),
            port: 10250,
            ..NodeDescription::default()
        };
        let kubelet =
            Kubelet::new(self.around.clone(), self.around.clone(), description, self.machine.clone());
        let running = Arc::clone(&kubelet);
        *self.agent.lock() = Some((kubelet, tokio::spawn(async move { running.run().await })));
        self.pass(1).await;
    }

    async fn kill(&self) {
        let Some((_, task)) = self.agent.lock().take() else { return };
        task.abort();
        let end = task.await.unwrap_err();
        assert!(end.is_cancelled(), "{end}");
    }

    async fn restart(&self) {
        self.kill().await;
        self.start().await;
    }

    fn kubelet(&self) -> Arc<Kubelet> {
        Arc::clone(&self.agent.lock().as_ref().unwrap().0)
    }

    async fn pass(&self, seconds: u64) {
        self.cluster.advance(seconds).await;
    }

    /// The machine's log after a second.
    async fn log(&self) -> Vec<String> {
        self.pass(1).await;
        self.machine.log()
    }

    /// Creates a pod whose container `c` and spec have more fields.
    async fn create(&self, name: &str, container: Value, spec: Value) {
        let mut pod = object("v1", "Pod", name);
        pod["spec"] = json!({
            "nodeName": "real", "automountServiceAccountToken": false, "tolerations": [{ "operator": "Exists" }],
            "containers": [{ "name": "c", "image": "busybox" }],
        });
        pod["spec"]["containers"][0].as_object_mut().unwrap().extend(container.as_object().unwrap().clone());
        pod["spec"].as_object_mut().unwrap().extend(spec.as_object().unwrap().clone());
        self.cluster.create(PODS, pod).await;
    }

    /// The same, and waits for its start.
    async fn run(&self, name: &str, container: Value, spec: Value) {
        self.create(name, container, spec).await;
        self.log().await;
    }

    async fn delete(&self, name: &str, grace_period: u64) {
        let options =
            json!({ "kind": "DeleteOptions", "apiVersion": "v1", "gracePeriodSeconds": grace_period });
        self.cluster.send("DELETE", &format!("{PODS}/{name}"), options).await;
    }

    async fn exists(&self, name: &str) -> bool {
        self.cluster.exists(&format!("{PODS}/{name}")).await
    }

    async fn container(&self, name: &str) -> Value {
        status(&self.cluster, name).await["containerStatuses"][0].clone()
    }

    /// Phase, state of `c`, and its restart count.
    async fn summary(&self, name: &str) -> String {
        let (phase, container) =
            (status(&self.cluster, name).await["phase"].clone(), self.container(name).await);
        let state = container["state"].as_object().and_then(|state| state.iter().next());
        let state = state.map_or("-", |(name, state)| state["reason"].as_str().unwrap_or(name));
        format!("{} {state} {}", phase.as_str().unwrap(), container["restartCount"])
    }

    async fn ready(&self) -> Value {
        self.cluster.get(NODE).await["status"]["conditions"][3].clone()
    }

    /// Restarts the agent and checks that no pod changes.
    async fn restart_unnoticed(&self) {
        let before = self.cluster.get(PODS).await["items"].clone();
        self.machine.log();
        self.restart().await;
        assert_eq!(self.machine.log(), NOTHING);
        assert_eq!(self.cluster.get(PODS).await["items"], before);
    }
}

fn none() -> Value {
    json!({})
}

fn probe() -> Value {
    json!({ "exec": { "command": ["true"] } })
}

fn with_init(policy: &str) -> Value {
    json!({ "restartPolicy": policy, "initContainers": [{ "name": "i", "image": "busybox" }] })
}

#[test]
fn a_node_is_ready_while_its_runtime_and_network_are() {
    tell(async |node| {
        let shown = node.cluster.get(NODE).await;
        assert_eq!(shown["metadata"]["labels"]["kubernetes.io/arch"], "arm64");
        assert_eq!(shown["status"]["nodeInfo"]["containerRuntimeVersion"], "containerd://2.2.0");
        assert_eq!(shown["status"]["images"][0]["sizeBytes"], 5);
        let lease =
            node.cluster.get("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/real").await;
        assert_eq!(lease["metadata"]["ownerReferences"][0]["uid"], shown["metadata"]["uid"]);
        assert!(*node.kubelet().ready().borrow());

        node.cluster
            .patch(NODE, json!({ "spec": { "podCIDR": "10.1.0.0/24", "podCIDRs": ["10.1.0.0/24"] } }))
            .await;
        node.cluster
            .patch(
                &format!("{NODE}/status"),
                json!({ "status": { "addresses": [{ "type": "ExternalIP", "address": "192.0.2.99" }] } }),
            )
            .await;
        node.machine.state.lock().is_down = true;
        node.pass(25).await;
        assert_eq!(*node.kubelet().pod_cidrs().borrow(), ["10.1.0.0/24"]);
        assert_eq!(node.ready().await["status"], "True");
        node.pass(10).await;
        assert_eq!(node.ready().await["message"], "container runtime is down: connection refused");
        assert_eq!(node.cluster.get(NODE).await["status"]["addresses"], shown["status"]["addresses"]);
        node.machine.state.lock().is_down = false;
        node.machine.state.lock().lacks_network = true;
        node.pass(6).await;
        let message = "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady message:no cni";
        assert_eq!(node.ready().await["message"], message);
        node.machine.state.lock().lacks_network = false;
        node.pass(6).await;
        let ready = node.ready().await;
        assert_eq!(ready["status"], "True");

        // The runtime starts with the agent, and is slower.
        node.machine.state.lock().is_down = true;
        node.restart().await;
        node.pass(10).await;
        node.machine.state.lock().is_down = false;
        node.pass(1).await;
        assert_eq!(node.ready().await["lastTransitionTime"], ready["lastTransitionTime"]);
        assert_eq!(
            events(&node.cluster, "real").await,
            ["NodeNotReady 1", "NodeReady 2", "Starting 1", "Starting 1"]
        );
    });
}

#[test]
fn a_node_that_shows_an_earlier_address_is_corrected() {
    tell(async |node| {
        let own = node.cluster.get(NODE).await["status"]["addresses"].clone();
        let earlier = json!([{ "type": "InternalIP", "address": "192.0.2.9" }]);
        node.cluster.patch(&format!("{NODE}/status"), json!({ "status": { "addresses": earlier } })).await;
        node.pass(11).await;
        assert_eq!(node.cluster.get(NODE).await["status"]["addresses"], own);
    });
}

#[test]
fn a_deleted_pod_goes_after_its_containers_and_volumes() {
    tell(async |node| {
        let hook = json!({ "preStop": { "sleep": { "seconds": 1 } } });
        let sidecar =
            json!({ "name": "s", "image": "busybox", "restartPolicy": "Always", "lifecycle": hook });
        node.create("p", json!({ "image": "stubborn" }), json!({ "initContainers": [sidecar] })).await;
        assert_eq!(node.log().await, ["sandbox p", "start p/s #0", "start p/c #0"]);
        assert_eq!(node.container("p").await["user"]["linux"]["uid"], 7);
        assert_eq!(node.kubelet().pod("default", "p").unwrap()["status"], status(&node.cluster, "p").await);
        node.cluster
            .patch(&format!("{PODS}/p"), json!({ "metadata": { "annotations": { "a": "b" } } }))
            .await;
        assert_eq!(node.log().await, ["update p"]);

        node.machine.state.lock().is_busy = true;
        node.delete("p", 30).await;
        assert_eq!(node.log().await, ["update p", "hook p/s", "stop p/c 30s"]);
        node.delete("p", 10).await;
        assert_eq!(node.log().await, ["update p", "stop p/c 10s"]);
        node.machine.end("p", "c", 137, "Error");
        assert_eq!(node.log().await, ["stop p/s 9s"]);
        node.pass(60).await;
        assert_eq!(node.summary("p").await, "Failed Error 0");
        assert_eq!(node.container("p").await["state"]["terminated"]["message"], "bye");
        node.machine.state.lock().is_busy = false;
        node.pass(5).await;
        assert_eq!((node.exists("p").await, node.machine.log()), (false, vec!["remove p".to_owned()]));
        assert_eq!(node.kubelet().pods(), [Value::Null; 0]);
    });
}

#[test]
fn a_pod_is_deleted_while_it_waits_for_an_image() {
    tell(async |node| {
        node.run("slow", json!({ "image": "slow" }), none()).await;
        node.run("missing", json!({ "image": "missing" }), none()).await;
        assert_eq!(node.summary("slow").await, "Pending ContainerCreating 0");
        assert_eq!(node.summary("missing").await, "Pending ErrImageNeverPull 0");
        node.restart_unnoticed().await;
        for name in ["slow", "missing"] {
            node.delete(name, 30).await;
            node.pass(1).await;
            assert!(!node.exists(name).await);
        }
    });
}

#[test]
fn a_failed_probe_stops_a_container_and_the_policy_decides() {
    tell(async |node| {
        let mut liveness = probe();
        liveness["terminationGracePeriodSeconds"] = 7.into();
        for (name, policy) in [("again", "OnFailure"), ("once", "Never")] {
            node.run(name, json!({ "livenessProbe": liveness }), json!({ "restartPolicy": policy })).await;
            node.machine.report(name, "c", |at, id| Report::ProbeFailed { at, id, is_startup: false });
            assert_eq!(node.log().await[0], format!("stop {name}/c 7s"));
        }
        assert_eq!(node.summary("again").await, "Running running 1", "also after exit code 0");
        assert_eq!(node.summary("once").await, "Succeeded Completed 0");
    });
}

#[test]
fn a_container_shows_as_running_only_after_its_post_start_hook() {
    tell(async |node| {
        node.run("p", json!({ "lifecycle": { "postStart": probe() } }), none()).await;
        node.pass(5).await;
        assert_eq!(node.summary("p").await, "Pending ContainerCreating 0");
        node.machine.report("p", "c", |at, id| Report::PostStartEnded {
            at,
            id,
            failure: Some("no".to_owned()),
        });
        assert_eq!(node.log().await, ["stop p/c 30s", "start p/c #1"]);
        assert_eq!(node.summary("p").await, "Running PostStartHookError 0");
        node.machine.report("p", "c", |at, id| Report::PostStartEnded { at, id, failure: None });
        node.pass(1).await;
        assert_eq!(node.summary("p").await, "Running running 1");
        assert_eq!(events(&node.cluster, "p").await, ["FailedPostStartHook 1", "Killing 1", "Started 2"]);
    });
}

#[test]
fn a_dead_sandbox_is_replaced_and_init_containers_run_again() {
    tell(async |node| {
        for (name, policy) in [("p", "OnFailure"), ("once", "Never")] {
            node.run(name, none(), with_init(policy)).await;
            node.machine.end(name, "i", 0, "Completed");
            node.log().await;
        }
        let address = status(&node.cluster, "p").await["podIP"].clone();
        node.machine.kill_sandbox("p");
        assert_eq!(node.log().await, ["stop p/c 30s", "sandbox p", "start p/i #1"]);
        node.machine.end("p", "i", 0, "Completed");
        assert_eq!(node.log().await, ["start p/c #1"]);
        assert_eq!(node.summary("p").await, "Running running 1");
        assert_eq!(status(&node.cluster, "p").await["podIPs"].as_array().unwrap().len(), 1);
        assert_ne!(status(&node.cluster, "p").await["podIP"], address);
        assert!(events(&node.cluster, "p").await.contains(&"SandboxChanged 1".to_owned()));
        node.machine.kill_sandbox("once");
        assert_eq!(node.log().await, ["stop once/c 30s"]);
    });
}

#[test]
fn after_a_reboot_that_lost_all_containers_the_policy_decides() {
    tell(async |node| {
        node.run("p", none(), none()).await;
        node.run("once", none(), json!({ "restartPolicy": "Never" })).await;
        node.kill().await;
        node.machine.state.lock().pods.clear();
        node.start().await;
        assert_eq!(node.machine.log(), ["sandbox p", "start p/c #1"]);
        assert_eq!(node.container("p").await["lastState"]["terminated"]["reason"], "ContainerStatusUnknown");
        assert_eq!(node.summary("once").await, "Failed ContainerStatusUnknown 0");
    });
}

#[test]
fn containers_restart_while_the_api_server_is_away() {
    tell(async |node| {
        node.run("p", none(), none()).await;
        node.around.is_api_away.store(true, Ordering::Relaxed);
        node.machine.end("p", "c", 1, "Error");
        assert_eq!(node.log().await, ["start p/c #1"]);
        node.pass(60).await;
        node.around.is_api_away.store(false, Ordering::Relaxed);
        node.pass(5).await;
        assert_eq!(node.summary("p").await, "Running running 1");
        assert_eq!(events(&node.cluster, "p").await, ["Started 2"]);
    });
}

#[test]
fn an_orphan_is_removed_once_runtime_and_api_were_listed() {
    tell(async |node| {
        node.run("gone", none(), none()).await;
        node.run("stays", none(), none()).await;
        node.kill().await;
        node.delete("gone", 0).await;
        node.around.is_api_away.store(true, Ordering::Relaxed);
        node.start().await;
        node.pass(60).await;
        assert_eq!(node.machine.log(), NOTHING);
        node.around.is_api_away.store(false, Ordering::Relaxed);
        node.pass(120).await;
        assert_eq!(node.machine.log(), ["remove gone"]);
    });
}

#[test]
fn a_resize_is_refused_and_the_status_shows_the_allocated_resources() {
    tell(async |node| {
        let asking = |cpu: &str| json!({ "requests": { "cpu": cpu } });
        let resize = async |cpu: &str| {
            let mut pod = node.cluster.get(&format!("{PODS}/p")).await;
            pod["spec"]["containers"][0]["resources"] = asking(cpu);
            assert_eq!(node.cluster.send("PUT", &format!("{PODS}/p/resize"), pod).await.0, 200);
            node.pass(1).await;
            assert_eq!(node.container("p").await["resources"], asking("100m"));
            status(&node.cluster, "p").await["conditions"][0]["reason"].clone()
        };
        node.run("p", json!({ "resources": asking("100m") }), none()).await;
        assert_eq!(resize("200m").await, "Infeasible");
        node.restart_unnoticed().await;
        assert_eq!(resize("100m").await, Value::Null);
    });
}

#[test]
fn trap_01_readiness_survives_restarts_of_the_agent() {
    tell(async |node| {
        for name in ["ready", "unready"] {
            node.run(
                name,
                json!({ "readinessProbe": probe(), "startupProbe": probe() }),
                with_init("Always"),
            )
            .await;
            node.machine.end(name, "i", 0, "Completed");
            node.pass(1).await;
            node.machine.report(name, "c", |at, id| Report::Probed { at, id, is_startup: true, is_ok: true });
        }
        node.machine.report("ready", "c", |at, id| Report::Probed { at, id, is_startup: false, is_ok: true });
        node.machine.collect("ready");
        node.pass(1).await;
        assert_eq!(node.container("ready").await["ready"], true);
        let told = events(&node.cluster, "ready").await;
        for _ in 0..10 {
            node.restart_unnoticed().await;
        }
        assert_eq!(events(&node.cluster, "ready").await, told);
    });
}

#[test]
fn trap_13_restart_count_and_backoff_survive_collection_and_a_restart() {
    tell(async |node| {
        node.run("p", none(), none()).await;
        for wait in [1, 11, 21, 41, 1] {
            node.machine.end("p", "c", 3, "Error");
            node.pass(wait).await;
        }
        assert_eq!(node.summary("p").await, "Running CrashLoopBackOff 4");
        node.restart_unnoticed().await;
        node.machine.collect("p");
        node.restart_unnoticed().await;
        node.pass(70).await;
        assert_eq!(node.log().await, NOTHING);
        node.pass(10).await;
        assert_eq!(node.log().await, ["start p/c #5"]);
        assert_eq!(node.container("p").await["lastState"]["terminated"]["exitCode"], 3);
    });
}

#[test]
fn trap_14_the_end_of_a_pod_does_not_land_on_its_successor() {
    tell(async |node| {
        node.run("p", json!({ "name": "old", "image": "stubborn" }), none()).await;
        node.delete("p", 0).await;
        node.create("p", none(), none()).await;
        let mut log = node.log().await;
        log.sort();
        log.dedup();
        assert_eq!(log, ["sandbox p", "start p/c #0", "stop p/old 2s", "update p"]);
        let successor = node.cluster.get(&format!("{PODS}/p")).await;
        assert_eq!(
            node.kubelet().pod("default", "p").unwrap()["metadata"]["uid"],
            successor["metadata"]["uid"]
        );
        node.machine.end("p", "old", 137, "Error");
        assert_eq!(node.log().await, ["remove p"]);
        assert_eq!(node.cluster.get(&format!("{PODS}/p")).await, successor);
    });
}

#[test]
fn trap_15_a_replacement_waits_for_the_host_port_of_its_predecessor() {
    tell(async |node| {
        let container = json!({ "image": "stubborn", "ports": [{ "containerPort": 80, "hostPort": 80 }] });
        node.run("a", container.clone(), none()).await;
        node.run("rival", container.clone(), none()).await;
        assert_eq!(status(&node.cluster, "rival").await["reason"], "NodePorts");
        for (old, new, grace_period) in [("a", "b", 30), ("b", "c", 0)] {
            node.delete(old, grace_period).await;
            node.run(new, container.clone(), none()).await;
            node.pass(10).await;
            assert_eq!(node.summary(new).await, "Pending - null");
            assert_eq!(events(&node.cluster, new).await, ["AdmissionDelayed 1"]);
            node.machine.end(old, "c", 0, "Completed");
            node.pass(1).await;
            assert_eq!(node.summary(new).await, "Running running 0");
        }
    });
}

#[test]
fn trap_18_ended_pods_do_not_count_after_a_restart() {
    tell(async |node| {
        let (core, once) =
            (json!({ "resources": { "requests": { "cpu": "1" } } }), json!({ "restartPolicy": "Never" }));
        node.run("ended", core.clone(), once.clone()).await;
        node.machine.end("ended", "c", 0, "Completed");
        node.pass(1).await;
        node.run("ends", core.clone(), once).await;
        node.run("stays", core.clone(), none()).await;
        node.restart_unnoticed().await;
        node.kill().await;
        node.machine.end("ends", "c", 0, "Completed");
        node.create("new", core.clone(), none()).await;
        node.start().await;
        for name in ["stays", "new"] {
            assert_eq!(node.summary(name).await, "Running running 0");
        }
        node.run("too-many", core, none()).await;
        assert_eq!(status(&node.cluster, "too-many").await["reason"], "OutOfcpu");
    });
}

#[test]
fn trap_19_an_init_container_that_was_killed_for_memory_has_failed() {
    tell(async |node| {
        node.run("again", none(), with_init("OnFailure")).await;
        node.run("once", none(), with_init("Never")).await;
        for name in ["again", "once"] {
            node.machine.end(name, "i", 0, "OOMKilled");
        }
        assert_eq!(node.log().await, ["start again/i #1"]);
        assert_eq!(node.summary("once").await, "Failed PodInitializing 0");
    });
}

#[test]
fn trap_20_a_step_of_the_wall_clock_fires_nothing() {
    tell(async |node| {
        node.run("p", none(), json!({ "activeDeadlineSeconds": 600 })).await;
        node.run("q", json!({ "image": "stubborn" }), none()).await;
        for _ in 0..2 {
            node.machine.end("p", "c", 1, "Error");
            node.log().await;
        }
        node.around.skew.store(86_400, Ordering::Relaxed);
        node.cluster.patch(&format!("{PODS}/p"), json!({ "metadata": { "labels": { "a": "b" } } })).await;
        assert_eq!(node.log().await, ["update p"], "neither backoff nor deadline is over");
        node.delete("q", 30).await;
        assert_eq!(node.log().await, ["update q", "stop q/c 30s"]);
        node.pass(8).await;
        assert_eq!(node.log().await, ["start p/c #2"]);
        node.machine.end("p", "c", 1, "Error");
        node.pass(20).await;
        assert_eq!(node.log().await, ["start p/c #3"], "the runtime's times do not count");
    });
}

/// [`Machine`] checks each action; the end shows that nothing was lost.
#[test]
fn pods_settle_after_random_failures() {
    const NAMES: [&str; 3] = ["a", "b", "c"];
    tell(async |node| {
        let mut seed = 1_u64;
        let mut draw = |below: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) % below
        };
        for _ in 0..20 {
            for _ in 0..30 {
                let name = NAMES[draw(3) as usize];
                match draw(12) {
                    0 => node.kill().await,
                    1 | 2 => node.restart().await,
                    3 => node.around.is_api_away.store(draw(3) == 0, Ordering::Relaxed),
                    4 => node.machine.kill_sandbox(name),
                    5 => node.machine.collect(name),
                    6 => node.delete(name, draw(2) * 30).await,
                    7 => node.machine.end(name, "c", 1, "Error"),
                    8 => node.machine.end(name, "i", draw(2) as i32, "Error"),
                    9 => node.pass(draw(20)).await,
                    _ if node.exists(name).await => node.machine.end(name, "i", 0, "Completed"),
                    _ => node.create(name, none(), with_init("Always")).await,
                }
            }
            node.around.is_api_away.store(false, Ordering::Relaxed);
            node.restart().await;
            for _ in 0..3 {
                NAMES.iter().for_each(|name| node.machine.end(name, "i", 0, "Completed"));
                node.pass(301).await;
            }
            let pods = node.cluster.get(PODS).await["items"].as_array().unwrap().clone();
            let state = node.machine.state.lock();
            assert_eq!(state.pods.len(), pods.len());
            for pod in pods {
                let id = state.pods[pod["metadata"]["uid"].as_str().unwrap()].running("c");
                let shown = &pod["status"]["containerStatuses"][0];
                assert_eq!(
                    (id.map(|id| json!(id.to_string())), &shown["ready"]),
                    (Some(shown["containerID"].clone()), &json!(true)),
                    "{pod}"
                );
            }
        }
    });
}
