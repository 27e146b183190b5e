//! The scheduler in a cluster in memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::{self, Either};
use http::{Request, Response};
use keelson_client::views::{Node, Pod};
use keelson_client::{Api, ApiError, Body, Client, Clock, Informers, LeaderElection, User};
use keelson_scheduler::{Configuration, Options, Profile, Scheduler};
use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};
use tokio::sync::watch;

const PODS: &str = "/api/v1/namespaces/default/pods";

/// Tells a scenario while a scheduler runs.
fn tell<F: Future<Output = ()>>(story: impl FnOnce(Cluster) -> F) {
    Cluster::run(|cluster| async move {
        make_account(&cluster).await;
        let scheduler = Scheduler::new(cluster.api(), cluster.world.clone(), Options::new("one"));
        match future::select(Box::pin(story(cluster.clone())), Box::pin(scheduler.run())).await {
            Either::Left(_) => assert!(cluster.forbidden.lock().is_empty(), "it may do what it does"),
            Either::Right(_) => panic!("the scheduler runs until it is dropped"),
        }
    });
}

/// The service account that a controller would make.
async fn make_account(cluster: &Cluster) {
    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    cluster.create(accounts, object("v1", "ServiceAccount", "default")).await;
}

/// Makes a node that is ready.
async fn make_node(cluster: &Cluster, name: &str, cpu: &str) {
    let mut node = object("v1", "Node", name);
    node["status"] =
        json!({ "capacity": {}, "allocatable": { "cpu": cpu, "memory": "16Gi", "pods": "110" } });
    cluster.create("/api/v1/nodes", node).await;
    // New nodes are tainted until a controller sees that they are ready.
    cluster.patch(&format!("/api/v1/nodes/{name}"), json!({ "spec": { "taints": null } })).await;
}

async fn make_pod(cluster: &Cluster, name: &str, spec: Value) {
    let mut pod = object("v1", "Pod", name);
    pod["spec"] = spec;
    cluster.create(PODS, pod).await;
}

fn container(cpu: &str) -> Value {
    json!([{ "name": "c", "image": "i", "resources": { "requests": { "cpu": cpu, "memory": "100Mi" } } }])
}

/// The condition that says why a pod has no node.
async fn condition(cluster: &Cluster, pod: &str) -> Value {
    let pod = cluster.get(&format!("{PODS}/{pod}")).await;
    let conditions = pod["status"]["conditions"].as_array().cloned().unwrap_or_default();
    conditions.into_iter().find(|condition| condition["type"] == "PodScheduled").unwrap_or_default()
}

async fn node_of(cluster: &Cluster, pod: &str) -> String {
    cluster.get(&format!("{PODS}/{pod}")).await["spec"]["nodeName"].as_str().unwrap_or_default().to_owned()
}

/// Reasons and notes of the events about a pod, without advice.
async fn events(cluster: &Cluster, pod: &str) -> Vec<(String, String)> {
    // A page: the server remembers long lists in a task of tokio, which is not here.
    let events = cluster.get("/apis/events.k8s.io/v1/namespaces/default/events?limit=1000").await;
    let text = |event: &Value, name: &str| event[name].as_str().unwrap_or_default().to_owned();
    let all = events["items"].as_array().expect("a list").iter();
    all.filter(|event| event["regarding"]["name"] == pod && event["reason"] != "SchedulingAdvice")
        .map(|event| (text(event, "reason"), text(event, "note")))
        .collect()
}

#[test]
fn pods_get_nodes_and_one_that_does_not_fit_waits_for_its_own() {
    tell(|cluster| async move {
        for node in 0..20 {
            make_node(&cluster, &format!("node-{node:02}"), "4").await;
        }
        for pod in 0..200 {
            make_pod(&cluster, &format!("pod-{pod:03}"), json!({ "containers": container("100m") })).await;
        }
        make_pod(&cluster, "large", json!({ "containers": container("8") })).await;
        cluster.advance(5).await;

        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for pod in 0..200 {
            *counts.entry(node_of(&cluster, &format!("pod-{pod:03}")).await).or_default() += 1;
        }
        assert_eq!(counts.len(), 20, "{counts:?}");
        assert!(counts.values().all(|count| *count == 10), "equal pods are spread evenly: {counts:?}");
        let scheduled = events(&cluster, "pod-007").await;
        let node = node_of(&cluster, "pod-007").await;
        assert_eq!(
            scheduled,
            [("Scheduled".to_owned(), format!("Successfully assigned default/pod-007 to {node}"))]
        );

        let waits = condition(&cluster, "large").await;
        let message = "0/20 nodes are available: 20 Insufficient cpu. preemption: 0/20 nodes are available: \
                       20 Preemption is not helpful for scheduling.";
        assert_eq!(
            (&waits["status"], &waits["reason"], &waits["message"]),
            (&json!("False"), &json!("Unschedulable"), &json!(message))
        );
        assert_eq!(events(&cluster, "large").await, [("FailedScheduling".to_owned(), message.to_owned())]);

        make_node(&cluster, "node-large", "16").await;
        cluster.advance(1).await;
        assert_eq!(node_of(&cluster, "large").await, "node-large");
        assert_eq!(condition(&cluster, "large").await["status"], "True");
    });
}

#[test]
fn an_unchanged_refusal_is_not_written_again() {
    tell(|cluster| async move {
        make_node(&cluster, "small", "1").await;
        make_pod(&cluster, "large", json!({ "containers": container("8") })).await;
        cluster.advance(5).await;
        let version = cluster.get(&format!("{PODS}/large")).await["metadata"]["resourceVersion"].clone();
        cluster.advance(20 * 60).await;
        assert_eq!(cluster.get(&format!("{PODS}/large")).await["metadata"]["resourceVersion"], version);
        assert_eq!(events(&cluster, "large").await.len(), 1);
    });
}

#[test]
fn room_that_a_pod_leaves_is_given_to_the_next() {
    tell(|cluster| async move {
        make_node(&cluster, "one", "1").await;
        for name in ["first", "second", "third"] {
            make_pod(&cluster, name, json!({ "containers": container("1") })).await;
            cluster.advance(1).await;
        }
        assert_eq!([node_of(&cluster, "first").await, node_of(&cluster, "second").await], ["one", ""]);
        for (gone, next) in [("first", "second"), ("second", "third")] {
            let path = format!("{PODS}/{gone}?gracePeriodSeconds=0");
            assert_eq!(cluster.send("DELETE", &path, Value::Null).await.0, 200);
            cluster.advance(1).await;
            assert_eq!(node_of(&cluster, next).await, "one");
        }
    });
}

#[test]
fn another_scheduler_takes_over_when_one_ends() {
    Cluster::run(|cluster| async move {
        make_account(&cluster).await;
        make_node(&cluster, "one", "4").await;
        let scheduler = |name: &str| Scheduler::new(cluster.api(), cluster.world.clone(), Options::new(name));
        for (name, pod) in [("a", "first"), ("b", "second")] {
            make_pod(&cluster, pod, json!({ "containers": container("1") })).await;
            let running = scheduler(name);
            let pass = Clock::sleep(&*cluster.world, std::time::Duration::from_secs(30));
            future::select(Box::pin(running.run()), pass).await;
            assert_eq!(node_of(&cluster, pod).await, "one");
        }
        let lease =
            cluster.get("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-scheduler").await;
        assert_eq!(lease["spec"]["holderIdentity"], "b");
    });
}

#[test]
fn pods_are_left_to_a_kube_scheduler_that_works() {
    const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
    Cluster::run(|cluster| async move {
        make_account(&cluster).await;
        make_node(&cluster, "one", "4").await;
        // Beside a server whoever runs the controllers reads for all.
        let reader = User::new("system:kube-controller-manager", []);
        let reader = Client::new(cluster.api(), reader, "kube-controller-manager/v1.37.0");
        let informers = Some(Informers::new(reader, cluster.world.clone()));
        let options = Options { informers, yields_to_upstream: true, ..Options::new("one") };
        let scheduler = Scheduler::new(cluster.api(), cluster.world.clone(), options);
        let story = async {
            let comes = async |pod: &str| {
                make_pod(&cluster, pod, json!({ "containers": container("1") })).await;
                cluster.advance(2).await;
                node_of(&cluster, pod).await
            };
            assert_eq!(comes("first").await, "one");
            let mut lease = object("coordination.k8s.io/v1", "Lease", "kube-scheduler");
            lease["spec"] = json!({ "holderIdentity": "real", "leaseDurationSeconds": 15 });
            cluster.create(LEASES, lease).await;
            cluster.advance(1).await;
            assert_eq!(comes("second").await, "");
            cluster.advance(10).await;
            assert_eq!(node_of(&cluster, "second").await, "");
            cluster.advance(5).await;
            assert_eq!(node_of(&cluster, "second").await, "one", "the real one did not renew its Lease");
        };
        future::select(Box::pin(scheduler.run()), Box::pin(story)).await;
        assert!(cluster.forbidden.lock().is_empty(), "it may do what it does");
    });
}

/// An API whose watch of pods can be held back, and which may lose the answer to a binding.
struct Unreliable {
    api: Arc<dyn Api>,
    is_open: watch::Receiver<bool>,
    loses_answer: AtomicBool,
}

#[async_trait]
impl Api for Unreliable {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let path = request.uri().path().to_owned();
        let answer = self.api.round_trip(request).await?;
        if path.ends_with("/binding") && self.loses_answer.swap(false, Ordering::Relaxed) {
            return Err(ApiError::new("connection reset by peer"));
        }
        let is_open = self.is_open.clone();
        Ok(answer.map(|body| match body {
            Body::Stream(pieces) if path == "/api/v1/pods" => {
                let wait = move |piece| {
                    let mut is_open = is_open.clone();
                    async move {
                        is_open.wait_for(|is_open| *is_open).await.expect("the story goes on");
                        piece
                    }
                };
                Body::Stream(pieces.then(wait).boxed())
            }
            body => body,
        }))
    }
}

/// How many pods have a node.
async fn bound(cluster: &Cluster, pods: &[&str]) -> usize {
    let mut count = 0;
    for pod in pods {
        count += usize::from(!node_of(cluster, pod).await.is_empty());
    }
    count
}

/// Found by the simulation of all parts: the room of a pod was given away while nobody knew yet that it was bound.
#[test]
fn a_binding_whose_answer_is_lost_keeps_its_room() {
    Cluster::run(|cluster| async move {
        make_account(&cluster).await;
        make_node(&cluster, "one", "1").await;
        for name in ["first", "second"] {
            make_pod(&cluster, name, json!({ "containers": container("1") })).await;
        }
        let (gate, is_open) = watch::channel(true);
        let api = Arc::new(Unreliable { api: cluster.api(), is_open, loses_answer: AtomicBool::new(true) });
        let scheduler = Scheduler::new(api.clone(), cluster.world.clone(), Options::new("one"));
        let story = async {
            // What exists is told by then, and nothing is bound yet.
            while api.loses_answer.load(Ordering::Relaxed) {
                Clock::sleep(&*cluster.world, std::time::Duration::from_millis(1)).await;
            }
            gate.send_replace(false);
            cluster.advance(30).await;
            assert_eq!(bound(&cluster, &["first", "second"]).await, 1);
            gate.send_replace(true);
            cluster.advance(30).await;
            assert_eq!(bound(&cluster, &["first", "second"]).await, 1);
        };
        future::select(Box::pin(scheduler.run()), Box::pin(story)).await;
    });
}

/// Found by the simulation of all parts: a new leader took a cache for the cluster that had not heard of the last bindings.
#[test]
fn a_new_leader_knows_what_the_last_one_bound() {
    Cluster::run(|cluster| async move {
        make_account(&cluster).await;
        make_node(&cluster, "one", "1").await;
        for name in ["first", "second"] {
            make_pod(&cluster, name, json!({ "containers": container("1") })).await;
        }
        let (gate, is_open) = watch::channel(true);
        let api: Arc<dyn Api> =
            Arc::new(Unreliable { api: cluster.api(), is_open, loses_answer: AtomicBool::new(false) });
        let reader =
            Client::new(Arc::clone(&api), User::new("system:kube-scheduler", []), "kube-scheduler/v1.37.0");
        let informers = Informers::new(reader, cluster.world.clone());
        // Other parts of its process keep these caches.
        let (pods, nodes) = (informers.cache::<Pod>(), informers.cache::<Node>());
        let story = async {
            future::join(pods.synced(), nodes.synced()).await;
            gate.send_replace(false);
            let one = Scheduler::new(cluster.api(), cluster.world.clone(), Options::new("one"));
            future::select(Box::pin(one.run()), Box::pin(cluster.advance(5))).await;
            one.release_lease().await;
            assert_eq!(bound(&cluster, &["first", "second"]).await, 1);
            let options = Options { informers: Some(Arc::clone(&informers)), ..Options::new("two") };
            let two = Scheduler::new(api, cluster.world.clone(), options);
            let later = async {
                cluster.advance(60).await;
                assert_eq!(bound(&cluster, &["first", "second"]).await, 1, "it has heard of no binding yet");
                gate.send_replace(true);
                cluster.advance(60).await;
                assert_eq!(bound(&cluster, &["first", "second"]).await, 1);
                make_node(&cluster, "two", "1").await;
                cluster.advance(10).await;
                assert_eq!(bound(&cluster, &["first", "second"]).await, 2);
            };
            future::select(Box::pin(two.run()), Box::pin(later)).await;
        };
        future::select(Box::pin(informers.run()), Box::pin(story)).await;
    });
}

/// Runs a scheduler while a story is told.
async fn beside(scheduler: &Scheduler, story: impl Future<Output = ()>) {
    future::select(Box::pin(scheduler.run()), Box::pin(story)).await;
}

/// Makes a pod whose priority class is named by its value.
async fn make_ranked_pod(cluster: &Cluster, name: &str, cpu: &str, priority: i32) {
    let mut class = object("scheduling.k8s.io/v1", "PriorityClass", &format!("p{priority}"));
    class["value"] = priority.into();
    let (status, _) = cluster.send("POST", "/apis/scheduling.k8s.io/v1/priorityclasses", class).await;
    assert!(matches!(status, 201 | 409));
    let spec = json!({ "containers": container(cpu), "priorityClassName": format!("p{priority}") });
    make_pod(cluster, name, spec).await;
}

async fn pod(cluster: &Cluster, name: &str) -> Value {
    cluster.get(&format!("{PODS}/{name}")).await
}

async fn is_terminating(cluster: &Cluster, name: &str) -> bool {
    pod(cluster, name).await["metadata"]["deletionTimestamp"].is_string()
}

async fn nominated_node(cluster: &Cluster, name: &str) -> Value {
    pod(cluster, name).await["status"]["nominatedNodeName"].clone()
}

/// Ends a pod, as its kubelet would.
async fn remove(cluster: &Cluster, name: &str) {
    let path = format!("{PODS}/{name}?gracePeriodSeconds=0");
    assert_eq!(cluster.send("DELETE", &path, Value::Null).await.0, 200);
}

async fn events_for(cluster: &Cluster, reason: &str) -> Vec<Value> {
    let events = cluster.get("/apis/events.k8s.io/v1/namespaces/default/events?limit=5000").await;
    events["items"]
        .as_array()
        .expect("a list")
        .iter()
        .filter(|event| event["reason"] == reason)
        .cloned()
        .collect()
}

/// A node of two CPUs with the pods `victim` and `spared`, of one CPU each.
async fn fill_node(cluster: &Cluster) {
    make_node(cluster, "one", "2").await;
    make_ranked_pod(cluster, "victim", "1", 1).await;
    make_ranked_pod(cluster, "spared", "1", 1000).await;
    cluster.advance(1).await;
    assert_eq!(bound(cluster, &["victim", "spared"]).await, 2);
}

#[test]
fn a_victim_is_marked_and_deleted_and_its_preemptor_nominated() {
    tell(|cluster| async move {
        fill_node(&cluster).await;
        make_ranked_pod(&cluster, "urgent", "1", 100).await;
        cluster.advance(30).await;

        let (victim, urgent) = (pod(&cluster, "victim").await, pod(&cluster, "urgent").await);
        assert_eq!(victim["metadata"]["deletionGracePeriodSeconds"], 30);
        let conditions = victim["status"]["conditions"].as_array().unwrap();
        let marked = conditions.iter().find(|condition| condition["type"] == "DisruptionTarget").unwrap();
        assert_eq!(
            [&marked["status"], &marked["reason"], &marked["message"]],
            [
                "True",
                "PreemptionByScheduler",
                "default-scheduler: preempting to accommodate a higher priority pod"
            ]
        );
        assert_eq!(condition(&cluster, "victim").await["status"], "True", "other conditions stay");
        assert!(!is_terminating(&cluster, "spared").await);
        let uid = urgent["metadata"]["uid"].as_str().unwrap();
        let [event] = &events_for(&cluster, "Preempted").await[..] else { panic!("one Event") };
        assert_eq!(
            [&event["type"], &event["action"], &event["regarding"]["name"], &event["note"]],
            ["Normal", "Preempting", "victim", &format!("Preempted by pod {uid} on node one")]
        );
        assert_eq!([&event["related"]["kind"], &event["related"]["uid"]], ["Pod", uid]);
        assert_eq!(urgent["status"]["nominatedNodeName"], "one");
        assert_eq!(node_of(&cluster, "urgent").await, "", "the victim has its room until it is gone");
        assert!(events_for(&cluster, "SchedulingAdvice").await.is_empty());

        remove(&cluster, "victim").await;
        cluster.advance(11).await;
        assert_eq!(node_of(&cluster, "urgent").await, "one");
    });
}

#[test]
fn a_pod_of_higher_priority_takes_a_nomination_away() {
    tell(|cluster| async move {
        fill_node(&cluster).await;
        make_ranked_pod(&cluster, "urgent", "1", 100).await;
        cluster.advance(5).await;
        assert_eq!(nominated_node(&cluster, "urgent").await, "one");
        make_ranked_pod(&cluster, "more-urgent", "1", 200).await;
        cluster.advance(15).await;
        assert_eq!(nominated_node(&cluster, "more-urgent").await, "one");
        assert_eq!(nominated_node(&cluster, "urgent").await, Value::Null);
        assert_eq!(
            events_for(&cluster, "Preempted").await.len(),
            1,
            "a terminating pod is not evicted again"
        );

        remove(&cluster, "victim").await;
        cluster.advance(11).await;
        assert_eq!([node_of(&cluster, "more-urgent").await, node_of(&cluster, "urgent").await], ["one", ""]);
    });
}

#[test]
fn a_new_leader_keeps_the_nominations_of_the_last() {
    Cluster::run(|cluster| async move {
        make_account(&cluster).await;
        let scheduler = |name: &str| Scheduler::new(cluster.api(), cluster.world.clone(), Options::new(name));
        let first = scheduler("a");
        beside(&first, async {
            make_node(&cluster, "one", "2").await;
            make_ranked_pod(&cluster, "victim", "1", 1).await;
            cluster.advance(1).await;
            make_ranked_pod(&cluster, "urgent", "2", 100).await;
            cluster.advance(5).await;
        })
        .await;
        first.release_lease().await;
        // It fits beside the victim, and its priority is below that of the nominated pod.
        make_ranked_pod(&cluster, "small", "1", 1).await;
        beside(&scheduler("b"), async {
            cluster.advance(30).await;
            assert_eq!(node_of(&cluster, "small").await, "");
            assert_eq!(nominated_node(&cluster, "urgent").await, "one");
            assert_eq!(events_for(&cluster, "Preempted").await.len(), 1);
            remove(&cluster, "victim").await;
            cluster.advance(11).await;
            assert_eq!([node_of(&cluster, "urgent").await, node_of(&cluster, "small").await], ["one", ""]);
        })
        .await;
    });
}

/// An API at which the requests of one method, and with a text in their path, wait at a gate, or fail a few times.
struct Obstructed {
    api: Arc<dyn Api>,
    requests: (&'static str, &'static str),
    is_open: watch::Sender<bool>,
    failures: AtomicUsize,
}

impl Obstructed {
    fn new(cluster: &Cluster, requests: (&'static str, &'static str), failures: usize) -> Arc<Obstructed> {
        let is_open = watch::Sender::new(true);
        Arc::new(Obstructed { api: cluster.api(), requests, is_open, failures: failures.into() })
    }
}

#[async_trait]
impl Api for Obstructed {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        if request.method() == self.requests.0 && request.uri().path().contains(self.requests.1) {
            self.is_open.subscribe().wait_for(|is_open| *is_open).await.expect("the story goes on");
            if self.failures.load(Ordering::Relaxed) > 0 {
                self.failures.fetch_sub(1, Ordering::Relaxed);
                return Ok(Response::builder()
                    .status(429)
                    .body(Body::Full("too many requests".into()))
                    .unwrap());
            }
        }
        self.api.round_trip(request).await
    }
}

#[test]
fn a_preemption_that_fails_is_tried_again() {
    Cluster::run(|cluster| async move {
        make_account(&cluster).await;
        let api = Obstructed::new(&cluster, ("DELETE", "/victim"), 2);
        beside(&Scheduler::new(api.clone(), cluster.world.clone(), Options::new("one")), async {
            fill_node(&cluster).await;
            make_ranked_pod(&cluster, "urgent", "1", 100).await;
            cluster.advance(30).await;
            assert_eq!(api.failures.load(Ordering::Relaxed), 0);
            assert!(is_terminating(&cluster, "victim").await);
            assert_eq!(events_for(&cluster, "Preempted").await.len(), 1);
        })
        .await;
    });
}

#[test]
fn a_new_pod_with_the_name_of_a_victim_is_left_alone() {
    for method in ["PATCH", "DELETE"] {
        Cluster::run(|cluster| async move {
            make_account(&cluster).await;
            let api = Obstructed::new(&cluster, (method, "/victim"), 0);
            api.is_open.send_replace(false);
            beside(&Scheduler::new(api.clone(), cluster.world.clone(), Options::new("one")), async {
                fill_node(&cluster).await;
                make_ranked_pod(&cluster, "urgent", "1", 100).await;
                cluster.advance(1).await;
                remove(&cluster, "victim").await;
                make_pod(&cluster, "victim", json!({ "containers": container("1"), "nodeName": "other" }))
                    .await;
                api.is_open.send_replace(true);
                cluster.advance(11).await;
                assert!(!is_terminating(&cluster, "victim").await, "{method}");
                assert_eq!(pod(&cluster, "victim").await["status"]["conditions"], Value::Null, "{method}");
                assert!(events_for(&cluster, "Preempted").await.is_empty(), "{method}");
                assert_eq!(node_of(&cluster, "urgent").await, "one", "{method}");
            })
            .await;
        });
    }
}

#[test]
fn events_wait_for_a_busy_server_without_delaying_bindings() {
    Cluster::run(|cluster| async move {
        make_account(&cluster).await;
        let api = Obstructed::new(&cluster, ("POST", "/events"), 100);
        api.is_open.send_replace(false);
        beside(&Scheduler::new(api.clone(), cluster.world.clone(), Options::new("one")), async {
            make_node(&cluster, "one", "4").await;
            make_node(&cluster, "two", "4").await;
            // The longest name leaves no room for the suffix of an Event's.
            let names: Vec<String> =
                (0..199).map(|pod| format!("pod-{pod}")).chain(["a".repeat(253)]).collect();
            for name in &names {
                make_pod(&cluster, name, json!({ "containers": container("10m") })).await;
            }
            cluster.advance(5).await;
            assert_eq!(bound(&cluster, &names.iter().map(String::as_str).collect::<Vec<_>>()).await, 200);
            api.is_open.send_replace(true);
            cluster.advance(15).await;
            assert_eq!(events_for(&cluster, "Scheduled").await.len(), 200);
        })
        .await;
    });
}

#[test]
fn a_profile_reports_under_its_name_with_another_lease_or_none() {
    const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces";
    let own = LeaderElection {
        namespace: "default".to_owned(),
        lease_duration: std::time::Duration::from_secs(40),
        ..LeaderElection::new("kube-scheduler")
    };
    for leader_election in [None, Some(own)] {
        Cluster::run(|cluster| async move {
            make_account(&cluster).await;
            make_node(&cluster, "one", "4").await;
            make_pod(&cluster, "ours", json!({ "containers": container("1"), "schedulerName": "packer" }))
                .await;
            make_pod(&cluster, "theirs", json!({ "containers": container("1") })).await;
            let profiles = vec![Profile { scheduler_name: "packer".into(), ..Profile::default() }];
            let configuration = Configuration { profiles, ..Configuration::default() };
            let is_elected = leader_election.is_some();
            let options = Options { configuration, leader_election, ..Options::new("one") };
            beside(&Scheduler::new(cluster.api(), cluster.world.clone(), options), cluster.advance(20)).await;

            assert_eq!([node_of(&cluster, "ours").await, node_of(&cluster, "theirs").await], ["one", ""]);
            let [event] = &events_for(&cluster, "Scheduled").await[..] else { panic!("one Event") };
            assert_eq!(
                [&event["reportingController"], &event["reportingInstance"]],
                ["packer", "packer-one"]
            );
            assert!(!cluster.exists(&format!("{LEASES}/kube-system/leases/kube-scheduler")).await);
            let (_, lease) =
                cluster.send("GET", &format!("{LEASES}/default/leases/kube-scheduler"), Value::Null).await;
            assert_eq!(lease["spec"]["leaseDurationSeconds"].as_u64(), is_elected.then_some(40));
            assert!(cluster.forbidden.lock().is_empty(), "it may do what it does");
        });
    }
}

#[test]
fn a_pod_that_waits_for_its_volume_names_its_node() {
    tell(|cluster| async move {
        make_node(&cluster, "one", "4").await;
        let mut class = object("storage.k8s.io/v1", "StorageClass", "late");
        class["provisioner"] = "example.com/disks".into();
        class["volumeBindingMode"] = "WaitForFirstConsumer".into();
        cluster.create("/apis/storage.k8s.io/v1/storageclasses", class).await;
        let mut claim = object("v1", "PersistentVolumeClaim", "data");
        claim["spec"] = json!({
            "storageClassName": "late", "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } },
        });
        cluster.create("/api/v1/namespaces/default/persistentvolumeclaims", claim).await;
        let volumes = json!([{ "name": "data", "persistentVolumeClaim": { "claimName": "data" } }]);
        make_pod(&cluster, "waiting", json!({ "containers": container("1"), "volumes": volumes })).await;
        cluster.advance(5).await;
        assert_eq!(nominated_node(&cluster, "waiting").await, "one");
        assert_eq!(node_of(&cluster, "waiting").await, "");
    });
}

/// Five computations a second, after ten at once, would serve thirty pods in these four seconds.
#[test]
fn advice_is_computed_once_for_equal_pods_and_at_a_limited_rate() {
    tell(|cluster| async move {
        make_node(&cluster, "small", "1").await;
        for pod in 0..100 {
            make_pod(&cluster, &format!("equal-{pod}"), json!({ "containers": container("8") })).await;
        }
        cluster.advance(6).await;
        let advised = events_for(&cluster, "SchedulingAdvice").await;
        assert_eq!(advised.len(), 100);
        assert!(
            advised.iter().all(|event| event["note"].as_str().unwrap().contains("cpu")),
            "{}",
            advised[0]
        );

        for pod in 0..100 {
            let spec = json!({ "containers": container(&(10 + pod).to_string()) });
            make_pod(&cluster, &format!("distinct-{pod}"), spec).await;
        }
        cluster.advance(6).await;
        let advised = events_for(&cluster, "SchedulingAdvice").await.len() - 100;
        assert!((10..=31).contains(&advised), "{advised}");
        make_pod(&cluster, "latest", json!({ "containers": container("9") })).await;
        cluster.advance(4).await;
        let advised = events_for(&cluster, "SchedulingAdvice").await;
        assert!(advised.iter().any(|event| event["regarding"]["name"] == "latest"), "the newest first");
        cluster.advance(60).await;
        assert_eq!(events_for(&cluster, "SchedulingAdvice").await.len(), 201);
    });
}

#[test]
fn a_lease_that_changes_during_its_release_is_released() {
    const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-scheduler";
    Cluster::run(|cluster| async move {
        let api = Obstructed::new(&cluster, ("PUT", "/leases/"), 0);
        let scheduler = Scheduler::new(api.clone(), cluster.world.clone(), Options::new("one"));
        beside(&scheduler, cluster.advance(1)).await;
        api.is_open.send_replace(false);
        let late_renewal = async {
            cluster.advance(1).await;
            cluster.patch(LEASE, json!({ "spec": { "renewTime": "2026-01-02T03:04:07.000000Z" } })).await;
            api.is_open.send_replace(true);
        };
        future::join(scheduler.release_lease(), late_renewal).await;
        assert_eq!(cluster.get(LEASE).await["spec"]["holderIdentity"], "");
    });
}
