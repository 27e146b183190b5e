//! What becomes of workloads in the whole program, as kubectl shows it: controllers, scheduler and simulated nodes together.
//!
//! `cargo test -p keelson-tests --test processes workloads::`. Texts are those of upstream's sources, and of a real kube-apiserver where it gives
//! them. What each controller does in which case is tested in `controlplane/controllers`, in simulated time; so are nodes that fall
//! silent, whose times are minutes that no flag shortens, and a watch of pods that is held back.

mod autoscaling;
mod counterparts;
mod crashes;
mod daemonsets;
mod deployments;
mod imported;
mod jobs;
mod leaders;
mod nightly;
mod observed;
mod placement;
mod replay;
mod scheduling;
mod services;
mod sets;
mod statefulsets;
mod volumes;
mod why;

use std::time::Duration;

use keelson_tests::clock::{Deadline, pause_thread};
use keelson_tests::cluster::READY_WAIT;
use keelson_tests::control_plane::{Beside, ControlPlane};
use keelson_tests::kubectl::Kubectl;
use keelson_tests::peers::Program;
use serde_json::{Value, json};

const LOOK_PAUSE: Duration = keelson_tests::kubectl::LOOK_PAUSE;

/// A server with so many nodes that takes pods, and kubectl for it.
fn cluster(nodes: u32) -> Option<(ControlPlane, Kubectl)> {
    cluster_with(nodes, &[])
}

/// The same with more flags.
fn cluster_with(nodes: u32, flags: &[String]) -> Option<(ControlPlane, Kubectl)> {
    let program = Program::Kubectl.require();
    let server = ControlPlane::start_beside(Beside::All(nodes), flags)?;
    let kubectl = Kubectl::new(&program, &server.access());
    // Pods are refused until a controller has made the account that they run as.
    kubectl.becomes("get serviceaccounts -o name", "serviceaccount/default");
    Some((server, kubectl))
}

/// Waits until so many nodes take pods. A scheduler that knows fewer decides by those, and does not look again when one comes that a
/// pod does not fit.
fn await_nodes(kubectl: &Kubectl, count: usize) {
    let ready = "get nodes -o jsonpath={.items[*].status.conditions[?(@.type==\"Ready\")].status}\
                 {.items[*].spec.taints}";
    kubectl.becomes(ready, &vec!["True"; count].join(" "));
}

/// An object of `apps/v1`, or of `v1` for a ReplicationController; `spec` is what it has beside the template of its pods.
fn workload(kind: &str, labels: &Value, mut spec: Value) -> Value {
    let version = if kind == "ReplicationController" { "v1" } else { "apps/v1" };
    spec["template"] = json!({
        "metadata": { "labels": labels },
        "spec": { "containers": [{ "name": "main", "image": "kubia:1" }] },
    });
    json!({ "apiVersion": version, "kind": kind, "metadata": { "name": "kubia" }, "spec": spec })
}

/// A Deployment whose pods have the label `app=kubia`.
fn deployment(mut spec: Value) -> Value {
    let labels = json!({ "app": "kubia" });
    spec["selector"] = json!({ "matchLabels": labels });
    workload("Deployment", &labels, spec)
}

/// Creates or changes objects, in their order.
fn apply(kubectl: &Kubectl, objects: &[Value]) {
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": objects });
    std::fs::write(kubectl.folder().join("applied.json"), list.to_string()).expect("a file");
    let said = kubectl.run("apply --server-side --validate=false -f applied.json");
    assert_eq!(said.matches("serverside-applied").count(), objects.len(), "{said}");
}

/// Waits until something is so.
fn await_that(what: &str, is_so: impl Fn() -> bool) {
    let deadline = Deadline::after(READY_WAIT);
    while !is_so() {
        assert!(!deadline.passed(), "waited in vain for {what}");
        pause_thread(LOOK_PAUSE);
    }
}

/// Those of a list.
fn items(list: &Value) -> &[Value] {
    list["items"].as_array().expect("a list")
}

/// The text of a field, empty if there is none.
fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// The image of a pod's or template's first container.
fn image(pod: &Value) -> &str {
    text(pod, "/spec/containers/0/image")
}
