//! The life of containers on a real containerd: exits, restarts, init containers, sidecars, stops.
//!
//! Containers write their history into a folder of the node, so a test sees every run, also one that no status shows.

mod images;
mod kills;
mod recovery;

use std::fs;

use keelson_cri::{labels, v1};
use serde_json::{Value, json};

use crate::harness::{self, BUSYBOX, Cluster, Namespace, block_on, pod, sh, text, until};

const APP: &str = "/status/containerStatuses/0";
/// The message of a container that never had a start time, and that containerd has killed without storing why.
const LOST_START: &str = "the runtime was interrupted while it started the container, and killed it";

/// The node's side of `/trace`.
fn trace_folder(space: &Namespace) -> String {
    format!("/var/tmp/trace/{}", space.name)
}

/// The lines that the containers of a pod have written with `note`, joined by blanks.
fn trace(space: &Namespace, pod: &str) -> String {
    let lines = fs::read_to_string(format!("{}/{pod}", trace_folder(space))).unwrap_or_default();
    lines.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn trace_becomes(space: &Namespace, pod: &str, expected: &str) {
    until(expected, || Some(trace(space, pod)).filter(|seen| seen != expected).map_or(Ok(()), Err));
}

/// A command whose script may call `note WORD`, and `await WORD`, which waits for [`allow`].
fn command(script: &str) -> Value {
    let note = "note() { echo $1 >>/trace/$HOSTNAME; }";
    let wait = "await() { until rm /trace/$HOSTNAME.$1 2>/dev/null; do sleep 0.1; done; }";
    json!(["sh", "-c", format!("{note}; {wait}; {script}")])
}

fn allow(space: &Namespace, pod: &str, word: &str) {
    fs::write(format!("{}/{pod}.{word}", trace_folder(space)), "").expect("a file");
}

fn container(name: &str, script: &str) -> Value {
    let mounts = json!([{"name": "trace", "mountPath": "/trace"}]);
    json!({"name": name, "image": BUSYBOX, "command": command(script), "volumeMounts": mounts})
}

/// A pod whose container `app` runs a script of [`command`].
fn traced(space: &Namespace, name: &str, script: &str) -> Value {
    fs::create_dir_all(trace_folder(space)).expect("a folder");
    let mut pod = pod(name, "");
    pod["spec"]["containers"] = json!([container("app", script)]);
    pod["spec"]["volumes"] = json!([{"name": "trace", "hostPath": {"path": trace_folder(space)}}]);
    pod
}

/// The sandboxes of a pod, or of all.
fn sandboxes(cluster: &Cluster, pod: Option<&Value>) -> Vec<v1::PodSandbox> {
    let mut all = block_on(cluster.cri().list_pod_sandbox(Default::default())).expect("sandboxes").items;
    all.retain(|one| pod.is_none_or(|pod| pod["metadata"]["uid"] == one.labels[labels::POD_UID]));
    all
}

/// The containers of a pod, or of all.
fn containers(cluster: &Cluster, pod: Option<&Value>) -> Vec<v1::Container> {
    let mut all = block_on(cluster.cri().list_containers(Default::default())).expect("containers").containers;
    all.retain(|one| pod.is_none_or(|pod| pod["metadata"]["uid"] == one.labels[labels::POD_UID]));
    all
}

/// The pause process of a pod's ready sandbox, and its parent, the shim.
fn pause_and_shim(cluster: &Cluster, pod: &Value) -> (String, String) {
    let mut all = sandboxes(cluster, Some(pod)).into_iter();
    let ready = all.find(|one| one.state() == v1::PodSandboxState::SandboxReady).expect("a ready sandbox");
    let request = v1::PodSandboxStatusRequest { pod_sandbox_id: ready.id, verbose: true };
    let info = block_on(cluster.cri().pod_sandbox_status(request)).expect("its status").info;
    let pause = serde_json::from_str::<Value>(&info["info"]).expect("JSON")["pid"].to_string();
    let shim = sh(&format!("sed -n 's/^PPid:\\s*//p' /proc/{pause}/status"));
    assert!(sh(&format!("cat /proc/{shim}/comm")).starts_with("containerd-shim"));
    (pause, shim)
}

/// Waits until nothing of a pod is left on the node.
#[track_caller]
fn await_no_remains(cluster: &Cluster, pod: &Value) {
    let (uid, root) = (text(&pod["metadata"]["uid"]), cluster.root().display());
    until("the removal of a pod's remains", || {
        let files = sh(&format!(
            "grep {uid} /proc/self/mounts || true; \
             ls -d {root}/pods/{uid} {root}/logs/pods/*{uid} /sys/fs/cgroup/*/*/kubepods/*/pod{uid} 2>/dev/null || true; \
             ls -l {root}/logs/containers 2>/dev/null | grep {uid} || true"
        ));
        let parts = sandboxes(cluster, Some(pod)).len() + containers(cluster, Some(pod)).len();
        if parts == 0 && files.is_empty() {
            Ok(())
        } else {
            Err(format!("{parts} sandboxes and containers; {files}"))
        }
    });
}

#[test]
fn trap_12_containers_that_end_at_once_have_exit_codes_messages_and_logs() {
    let space = harness::shared().namespace();
    let mut failing = pod("a", "echo -n why >/dev/termination-log; exit 7");
    failing["spec"]["restartPolicy"] = "Never".into();
    let others = [
        json!({"name": "b-fine", "image": BUSYBOX, "command": ["echo", "first millisecond"]}),
        json!({"name": "c-logged", "image": BUSYBOX, "command": ["sh", "-c", "echo last words; exit 1"],
            "terminationMessagePolicy": "FallbackToLogsOnError"}),
        json!({"name": "d-missing", "image": BUSYBOX, "command": ["/no/such/program"]}),
    ];
    failing["spec"]["containers"].as_array_mut().expect("containers").extend(others);
    space.create(&failing);
    let ended = space.becomes("pods/a", "/status/phase", "Failed");
    let end = |at: usize| &ended["status"]["containerStatuses"][at]["state"]["terminated"];
    let shown = |at| json!([end(at)["exitCode"], end(at)["reason"], end(at)["message"]]);
    assert_eq!(shown(0), json!([7, "Error", "why"]));
    assert_eq!(shown(1), json!([0, "Completed", null]));
    assert_eq!(shown(2), json!([1, "Error", "last words\n"]));
    assert_eq!((&end(3)["exitCode"], &end(3)["reason"]), (&json!(128), &json!("StartError")));
    assert!(text(&end(3)["message"]).contains("/no/such/program"), "{}", end(3));
    assert_eq!(space.kubectl("logs a -c b-fine"), "first millisecond");
    let id = text(&end(0)["containerID"]).trim_start_matches("containerd://");
    assert_eq!(sh(&format!("cat {}/exit_codes/{id}", space.cluster.root().display())), "7");
    let link = format!("{}/logs/containers/a_{}_b-fine-*.log", space.cluster.root().display(), space.name);
    assert!(sh(&format!("cat {link}")).ends_with("first millisecond"));
    space.delete("pods/a");
    await_no_remains(space.cluster, &ended);
}

#[test]
fn init_containers_and_sidecars_start_in_order_and_stop_in_reverse() {
    let space = harness::shared().namespace();
    let serve = |name: &str| format!("trap 'note {name}-ends; exit 0' TERM; note {name}; await never");
    let sidecar = |name: &str| {
        let mut sidecar = container(name, &serve(name));
        sidecar["restartPolicy"] = "Always".into();
        let is_up = command(&format!("until grep -qx {name} /trace/a; do sleep 0.05; done"));
        sidecar["lifecycle"] = json!({"postStart": {"exec": {"command": is_up}}});
        sidecar
    };
    let mut pod = traced(&space, "a", &serve("app"));
    let fails_once = container("init", "note init; test $(grep -c init /trace/a) = 2");
    pod["spec"]["initContainers"] = json!([sidecar("one"), fails_once, sidecar("two")]);
    pod["spec"]["containers"][0]["lifecycle"] =
        json!({"preStop": {"exec": {"command": command("note hook")}}});
    pod["spec"]["terminationGracePeriodSeconds"] = 80.into();
    let running = space.run(&pod);
    assert_eq!(running["status"]["initContainerStatuses"][1]["restartCount"], 1);
    trace_becomes(&space, "a", "one init init two app");
    space.delete("pods/a");
    space.gone("pods/a");
    assert_eq!(trace(&space, "a"), "one init init two app hook app-ends two-ends one-ends");
}

#[test]
fn a_dead_sandbox_is_replaced_and_its_init_containers_run_again() {
    let space = harness::shared().namespace();
    let mut pod = traced(&space, "a", "note app; exec idle");
    pod["spec"]["initContainers"] = json!([container("init", "note init")]);
    let pod = space.run(&pod);
    trace_becomes(&space, "a", "init app");
    sh(&format!("kill -KILL {}", pause_and_shim(space.cluster, &pod).0));
    assert_eq!(space.event("a", "SandboxChanged"), "Pod sandbox changed, it will be killed and re-created.");
    space.becomes("pods/a", &format!("{APP}/restartCount"), 1);
    trace_becomes(&space, "a", "init app init app");
}

#[test]
fn a_shorter_grace_period_takes_effect_at_once() {
    let space = harness::shared().namespace();
    let mut pod = traced(&space, "a", "trap 'note signal' TERM; note app; await never");
    pod["spec"]["terminationGracePeriodSeconds"] = 3600.into();
    space.run(&pod);
    trace_becomes(&space, "a", "app");
    space.delete("pods/a");
    trace_becomes(&space, "a", "app signal");
    space.kubectl("delete pod a --grace-period=1 --wait=false");
    space.gone("pods/a");
}

#[test]
fn trap_04_a_pod_whose_shim_is_killed_while_it_stops_goes_away() {
    let space = harness::shared().namespace();
    let mut pod = traced(&space, "a", "trap 'note signal' TERM; note app; await never");
    pod["spec"]["terminationGracePeriodSeconds"] = 20.into();
    let pod = space.run(&pod);
    trace_becomes(&space, "a", "app");
    let (_, shim) = pause_and_shim(space.cluster, &pod);
    space.delete("pods/a");
    trace_becomes(&space, "a", "app signal");
    sh(&format!("kill -KILL {shim}"));
    space.gone("pods/a");
    await_no_remains(space.cluster, &pod);
}
