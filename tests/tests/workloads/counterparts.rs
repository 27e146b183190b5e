//! The real components and ours in each other's places.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use keelson_tests::cluster::free_port;
use keelson_tests::kubectl::Kubectl;
use keelson_tests::kubernetes::RealApiServer;
use keelson_tests::network;
use keelson_tests::peers::Program;
use serde_json::{Value, json};

use crate::workloads::{
    await_nodes, await_that, cluster, cluster_with, deployment, items, placement, text, volumes, workload,
};

/// A real component ends when it could not renew its Lease for so long; by itself after ten seconds.
pub(crate) const RENEWED_WITHIN: &str = "--leader-elect-renew-deadline=20s";
/// How long that Lease lasts.
pub(crate) const LASTS: &str = "--leader-elect-lease-duration=30s";

/// A program beside an API server. It is killed at its end.
pub(crate) struct Component {
    process: Child,
}

impl Component {
    /// Starts one that finds the API by the kubeconfig of `kubectl`, and keeps its log there.
    pub(crate) fn start(program: &Path, kubectl: &Kubectl, name: &str, arguments: &[&str]) -> Component {
        Component::of(Command::new(program), kubectl, name, arguments)
    }

    /// The same from a command with an environment of its own.
    pub(crate) fn of(mut command: Command, kubectl: &Kubectl, name: &str, arguments: &[&str]) -> Component {
        let log = File::create(kubectl.folder().join(name)).expect("a log");
        command.args(arguments).arg("--kubeconfig=config").current_dir(kubectl.folder());
        command.env("HOME", kubectl.folder()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        Component { process: command.spawn().expect("a program that starts") }
    }
}

impl Drop for Component {
    fn drop(&mut self) {
        // One that has ended by itself has nothing left to end.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A real kube-scheduler with the profiles of [`placement::configuration`].
fn real_scheduler(program: &Path, kubectl: &Kubectl) -> Component {
    let mut configuration = placement::configuration();
    configuration["clientConnection"] = json!({ "kubeconfig": "config" });
    std::fs::write(kubectl.folder().join("scheduler.json"), configuration.to_string()).expect("a file");
    let port = format!("--secure-port={}", free_port());
    let flags = ["--bind-address=127.0.0.1", &port, "--config=scheduler.json", RENEWED_WITHIN, LASTS];
    Component::start(program, kubectl, "scheduler.log", &flags)
}

fn rolls_out(kubectl: &Kubectl) {
    let said = kubectl.run("rollout status deployment/kubia");
    assert!(said.contains("successfully rolled out"), "{said}");
}

#[test]
#[ignore = "stage kubernetes"]
fn the_real_components_take_the_places_of_ours_and_give_them_back() {
    let manager = Program::KubeControllerManager.require();
    let scheduler = Program::KubeScheduler.require();
    let Some((_server, kubectl)) = cluster(3) else { return };
    assert_eq!(kubectl.create(&deployment(json!({ "replicas": 3 }))), "deployment.apps/kubia created");
    rolls_out(&kubectl);
    let daemon = json!({ "selector": { "matchLabels": { "app": "daemon" } } });
    kubectl.create(&workload("DaemonSet", &json!({ "app": "daemon" }), daemon));
    kubectl.becomes("get daemonset kubia -o jsonpath={.status.numberReady}", "3");
    let daemons = || kubectl.run("get pods,controllerrevisions --selector=app=daemon -o name");
    let ours = daemons();
    // Only the real scheduler has this profile.
    kubectl.create(&placement::pod("packed", "100m", json!({ "schedulerName": placement::PACKER })));

    // Nobody has to tell ours that they come.
    let port = format!("--secure-port={}", free_port());
    let flags = ["--bind-address=127.0.0.1", &port, RENEWED_WITHIN, LASTS];
    let real =
        [Component::start(&manager, &kubectl, "manager.log", &flags), real_scheduler(&scheduler, &kubectl)];
    let lease = "lease.coordination.k8s.io/kube-controller-manager";
    kubectl.becomes(&format!("get {lease} -n kube-system -o name"), lease);
    kubectl.becomes("get pod packed -o jsonpath={.status.phase}", "Running");
    kubectl.run("set image deployment/kubia main=kubia:2");
    rolls_out(&kubectl);
    kubectl.run("scale deployment/kubia --replicas=5");
    rolls_out(&kubectl);

    assert_eq!(daemons(), ours, "the real controller recognises our revision by its bytes");

    // As with a lost machine, their Leases have to end first.
    drop(real);
    kubectl.run("set image deployment/kubia main=kubia:3");
    rolls_out(&kubectl);
    // Pods that are ending count no more, and are still there.
    await_that("five new pods and no others", || {
        let pods = kubectl.json("get pods --selector=app=kubia");
        items(&pods).iter().map(crate::workloads::image).eq(["kubia:3"; 5])
    });
}

/// The stories of volumes hold with upstream's scheduler and controllers too, so their texts are upstream's. Only the
/// provisioner is ours.
#[test]
#[ignore = "stage kubernetes"]
fn the_real_components_bind_volumes_as_ours_do() {
    let manager = Program::KubeControllerManager.require();
    let scheduler = Program::KubeScheduler.require();
    let Some((_server, kubectl)) = cluster(3) else { return };
    let start = |program: &Path, name: &str, own: &[&str]| {
        let port = format!("--secure-port={}", free_port());
        let flags = [&["--bind-address=127.0.0.1", port.as_str(), RENEWED_WITHIN, LASTS], own].concat();
        let component = Component::start(program, &kubectl, &format!("{name}.log"), &flags);
        kubectl.comes_to_say(
            &format!("get lease {name} -n kube-system -o jsonpath={{.spec}}"),
            "holderIdentity",
        );
        component
    };
    let _real = [
        start(&manager, "kube-controller-manager", &["--flex-volume-plugin-dir=flex"]),
        start(&scheduler, "kube-scheduler", &[]),
    ];
    await_nodes(&kubectl, 3);
    volumes::provisioned(&kubectl, || {});
    volumes::made_by_hand(&kubectl);
    volumes::refused(&kubectl);
}

/// The stories of placement hold with upstream's scheduler too, so their nodes, victims and texts are upstream's.
#[test]
#[ignore = "stage kubernetes"]
fn the_real_scheduler_places_and_preempts_as_ours_does() {
    let scheduler = Program::KubeScheduler.require();
    let Some((_server, kubectl)) = cluster_with(3, &["--disable-scheduler".to_owned()]) else { return };
    let _real = real_scheduler(&scheduler, &kubectl);
    await_nodes(&kubectl, 3);
    placement::profiles(&kubectl);
    placement::anti_affinity(&kubectl);
    placement::spreading(&kubectl);
    placement::preemption(&kubectl);
}

/// The scheduler is the user `system:kube-scheduler` here, with the rights that upstream gives that user.
#[test]
#[ignore = "stage kubernetes"]
fn ours_run_on_a_real_api_server() {
    let program = Program::Kubectl.require();
    let keelson = Program::Keelson.require();
    if network::isolate().is_none() {
        return;
    }
    let tokens = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&tokens, "scheduler-token,system:kube-scheduler,scheduler\n").expect("a token");
    let flag = format!("--token-auth-file={}", tokens.path().display());
    let real = RealApiServer::start(&[&flag]);
    let [kubectl, scheduler] = [(); 2].map(|()| Kubectl::new(&program, &real.access()));
    scheduler.run("config set-credentials scheduler --token=scheduler-token");
    scheduler.run("config set-context here --user=scheduler");
    assert_eq!(scheduler.run("auth whoami -o jsonpath={.status.userInfo.username}"), "system:kube-scheduler");
    let start =
        |part: &str, more: &str| Component::start(&keelson, &kubectl, &format!("{part}.log"), &[part, more]);
    let _ours = [
        start("controllers", "--cluster-cidr=10.244.0.0/16"),
        Component::start(&keelson, &scheduler, "scheduler.log", &["scheduler"]),
        start("simulated-nodes", "--nodes=3"),
    ];
    await_nodes(&kubectl, 3);
    assert_eq!(kubectl.create(&deployment(json!({ "replicas": 6 }))), "deployment.apps/kubia created");
    rolls_out(&kubectl);
    kubectl.run("expose deployment/kubia --port=80");
    await_that("endpoints", || {
        let slices = kubectl.json("get endpointslices --selector=kubernetes.io/service-name=kubia");
        let count = |slice: &Value| slice["endpoints"].as_array().map_or(0, Vec::len);
        items(&slices).iter().map(count).sum::<usize>() == 6
    });
    let pods = kubectl.json("get pods");
    let nodes = items(&pods).iter().map(|pod| text(pod, "/spec/nodeName"));
    assert_eq!(nodes.collect::<std::collections::BTreeSet<_>>().len(), 3, "they are spread");
    kubectl.run("set image deployment/kubia main=kubia:2");
    rolls_out(&kubectl);
    kubectl.run("delete deployment/kubia --cascade=foreground");
    kubectl.comes_to_say("get pods", "No resources found");

    placement::spreading(&kubectl);
    placement::preemption(&kubectl);
    let log = std::fs::read_to_string(scheduler.folder().join("scheduler.log")).expect("its log");
    assert!(!log.contains("forbidden"), "{log}");
}
