//! How much memory the cache of a large cluster takes, and how long an event.
//!
//! `cargo run --release -p keelson-client --example pods -- 150000`

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt};
use http::{Request, Response};
use keelson_client::views::Pod;
use keelson_client::{Api, ApiError, Body, Cache, Client, Clock, Informers, Timestamp, User};
use serde_json::json;

/// Pods of a ReplicaSet, and on a node.
const PER_SET: usize = 30;
const PER_NODE: usize = 30;

/// An API that has pods and nothing else.
struct Pods(usize);

#[async_trait]
impl Api for Pods {
    async fn round_trip(&self, _: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let end = json!({ "type": "BOOKMARK", "object": { "metadata": {
            "resourceVersion": "9999999", "annotations": { "k8s.io/initial-events-end": "true" },
        } } });
        let events = stream::iter(0..self.0).map(event).chain(stream::iter([format!("{end}\n").into()]));
        Ok(Response::new(Body::Stream(events.chain(stream::pending()).boxed())))
    }
}

/// A pod as a kubelet shows it.
fn event(number: usize) -> Bytes {
    let (set, node) = (number / PER_SET, number % (150_000 / PER_NODE));
    let uid = |kind: usize, number: usize| format!("{number:08x}-{kind:04x}-4000-8000-{number:012x}");
    let since = "2026-01-02T03:04:05Z";
    let condition = |kind: &str| json!({ "type": kind, "status": "True", "lastTransitionTime": since, "lastProbeTime": null });
    let kinds = ["PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled"];
    let container = json!({
        "name": "web", "image": format!("registry.example.com/web-{set}:v1"), "imagePullPolicy": "IfNotPresent",
        "ports": [{ "containerPort": 8080, "protocol": "TCP" }],
        "resources": { "requests": { "cpu": "100m", "memory": "500Mi" } },
        "terminationMessagePath": "/dev/termination-log", "terminationMessagePolicy": "File",
        "volumeMounts": [{ "mountPath": "/var/run/secrets/kubernetes.io/serviceaccount", "name": format!("kube-api-access-{number}"), "readOnly": true }],
    });
    let pod = json!({ "type": "ADDED", "object": {
        "kind": "Pod", "apiVersion": "v1",
        "metadata": {
            "name": format!("web-{set:x}-7d4b9c6f5-{number:05x}"), "generateName": format!("web-{set:x}-7d4b9c6f5-"),
            "namespace": format!("team-{}", set % 100), "uid": uid(1, number), "resourceVersion": (number + 1).to_string(),
            "creationTimestamp": since, "labels": { "app": format!("web-{set:x}"), "pod-template-hash": "7d4b9c6f5" },
            "ownerReferences": [{ "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": format!("web-{set:x}-7d4b9c6f5"),
                "uid": uid(2, set), "controller": true, "blockOwnerDeletion": true }],
            "managedFields": [{ "manager": "kube-controller-manager", "operation": "Update", "apiVersion": "v1", "time": since,
                "fieldsType": "FieldsV1", "fieldsV1": { "f:metadata": { "f:generateName": {}, "f:labels": { ".": {}, "f:app": {} } },
                "f:spec": { "f:containers": { "k:{\"name\":\"web\"}": { ".": {}, "f:image": {}, "f:name": {} } } } } }],
        },
        "spec": {
            "volumes": [{ "name": format!("kube-api-access-{number}"), "projected": { "sources": [], "defaultMode": 420 } }],
            "containers": [container], "restartPolicy": "Always", "terminationGracePeriodSeconds": 30,
            "dnsPolicy": "ClusterFirst", "serviceAccountName": "default", "nodeName": format!("node-{node}"),
            "schedulerName": "default-scheduler", "priority": 0, "enableServiceLinks": true,
            "preemptionPolicy": "PreemptLowerPriority",
            "tolerations": [
                { "key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300 },
                { "key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300 },
            ],
        },
        "status": {
            "phase": "Running", "conditions": kinds.map(condition), "hostIP": "10.0.0.1", "podIP": "10.1.0.1",
            "podIPs": [{ "ip": format!("10.{}.{}.{}", number >> 16, (number >> 8) & 255, number & 255) }], "startTime": since,
            "containerStatuses": [{ "name": "web", "ready": true, "restartCount": 0, "started": true,
                "image": "web", "imageID": "web@sha256:0", "containerID": format!("containerd://{number:064x}"),
                "allocatedResources": { "cpu": "100m", "memory": "500Mi" },
                "resources": { "requests": { "cpu": "100m", "memory": "500Mi" } },
                "state": { "running": { "startedAt": since } } }],
            "qosClass": "Burstable",
        },
    } });
    format!("{pod}\n").into()
}

/// No time passes, and nothing is drawn.
struct Still;

impl Clock for Still {
    fn now(&self) -> Timestamp {
        Timestamp::from_seconds(0)
    }

    fn uptime(&self) -> Duration {
        Duration::ZERO
    }

    fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
        Box::pin(futures::future::pending())
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(0);
    }
}

/// Resident memory of this process.
fn resident_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).expect("it is there");
    line.split_whitespace().nth(1).and_then(|number| number.parse().ok()).expect("a number")
}

fn main() {
    let count: usize = std::env::args().nth(1).and_then(|count| count.parse().ok()).unwrap_or(150_000);
    #[expect(clippy::disallowed_methods, reason = "it is what is measured")]
    let since = std::time::Instant::now;
    let made = since();
    let bytes: usize = (0..count).map(|number| event(number).len()).sum();
    let made = made.elapsed();
    let before = resident_kib();

    let client = Client::new(Arc::new(Pods(count)), User::new("example", []), "example/v1");
    let informers = Informers::new(client, Arc::new(Still));
    let pods: Cache<Pod> = informers.cache();
    let began = since();
    let synced = async {
        tokio::select! {
            biased;
            () = informers.run() => {}
            () = pods.synced() => {}
        }
    };
    tokio::runtime::Builder::new_current_thread().build().expect("a runtime").block_on(synced);
    let read = began.elapsed().saturating_sub(made);
    let (kib, events) = (resident_kib() - before, count as f64);
    println!("{} pods of {:.0} bytes each", pods.len(), bytes as f64 / events);
    println!("{} MiB, {:.0} bytes each", kib / 1024, kib as f64 * 1024.0 / events);
    println!("{:.1} us each to read and keep", read.as_secs_f64() * 1e6 / events);

    let node = since();
    let found: usize = (0..5_000).map(|node| pods.on_node(&format!("node-{node}")).len()).sum();
    println!("{found} pods found by node, {:.1} us a node", node.elapsed().as_secs_f64() * 1e6 / 5_000.0);
}
