//! `keelson why` and the Event `SchedulingAdvice`. Advice is followed, and must then hold.

use std::process::{Command, Stdio};

use keelson_tests::control_plane::ControlPlane;
use keelson_tests::kubectl::Kubectl;
use keelson_tests::peers::Program;
use serde_json::{Value, json};

use crate::workloads::statefulsets::{await_observed, set_image};
use crate::workloads::{await_nodes, await_that, cluster, deployment, items, text, workload};

/// The exit code and both outputs of `keelson why`, which finds the cluster as kubectl does.
fn run(kubectl: &Kubectl, arguments: &str) -> (i32, String) {
    let output = Command::new(Program::Keelson.require())
        .arg("why")
        .args(arguments.split_whitespace())
        .current_dir(kubectl.folder())
        .env("KUBECONFIG", kubectl.folder().join("config"))
        .stdin(Stdio::null())
        .output()
        .expect("the program starts");
    (
        output.status.code().unwrap_or(-1),
        String::from_utf8([output.stdout, output.stderr].concat()).expect("text"),
    )
}

fn why(kubectl: &Kubectl, arguments: &str) -> String {
    let (code, said) = run(kubectl, arguments);
    assert_eq!(code, 0, "{said}");
    println!("$ keelson why {arguments}\n{said}");
    said
}

/// The answer as JSON, once it has a state.
fn awaited(kubectl: &Kubectl, arguments: &str, state: &str) -> Value {
    let answer = || {
        serde_json::from_str::<Value>(&run(kubectl, &format!("{arguments} -o json")).1).unwrap_or_default()
    };
    await_that(&format!("{arguments} to be {state}"), || answer()["state"] == state);
    answer()
}

#[track_caller]
fn assert_has(said: &str, parts: &[&str]) {
    for part in parts {
        assert!(said.contains(part), "{part:?} is not in:\n{said}");
    }
}

/// Runs a kubectl command of an answer.
fn follow(kubectl: &Kubectl, command: &Value) {
    let command =
        command.as_str().and_then(|line| line.strip_prefix("kubectl ")).expect("a command of kubectl");
    kubectl.run(&command.replace('\'', ""));
}

fn pod(name: &str, cpu: &str, mut spec: Value) -> Value {
    spec["containers"] =
        json!([{ "name": "main", "image": "kubia", "resources": { "requests": { "cpu": cpu } } }]);
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec })
}

fn write(kubectl: &Kubectl, file: &str, text: &str) {
    std::fs::write(kubectl.folder().join(file), text).expect("a file");
}

#[test]
fn a_pending_pod_gets_advice_that_holds_and_a_bound_one_its_scores() {
    let Some((_server, kubectl)) = cluster(2) else { return };
    await_nodes(&kubectl, 2);
    let cores: u32 =
        kubectl.run("get node simulated-1 -o jsonpath={.status.allocatable.cpu}").parse().expect("cores");
    kubectl.create(&pod("first", &format!("{}m", cores * 1000 - 1800), json!({ "nodeName": "simulated-1" })));
    kubectl.run("cordon simulated-2");
    kubectl.comes_to_say("get node simulated-2 -o jsonpath={.spec.taints}", "unschedulable");
    kubectl.create(&pod("web", "2", json!({})));
    let advice = "get events --field-selector=reason=SchedulingAdvice -o jsonpath={.items[*].message}";
    kubectl.comes_to_say(advice, "simulated-1 lacks 200m cpu");
    let said = why(&kubectl, "pod/web");
    assert!(said.starts_with("pod/web is pending: 0 of 2 nodes fit\n"), "{said}");
    assert_has(
        &said,
        &["simulated-1 lacks 200m cpu", "from 2 to 1800m: fits simulated-1", "add a node like"],
    );

    let request = |cpu: &str| {
        format!("spec:\r\n  containers:\r\n  - {{name: main, resources: {{requests: {{cpu: {cpu}}}}}}}\r\n")
    };
    write(&kubectl, "less.yaml", &format!("\u{feff}{}", request("1800m")));
    assert_has(
        &why(&kubectl, "pod/web --if less.yaml"),
        &["With the changed pod: pod/web fits 1 of 2 nodes"],
    );
    write(&kubectl, "less.yaml", &request("1801m"));
    assert_has(&why(&kubectl, "pod/web --if less.yaml"), &["simulated-1 lacks 1m cpu"]);
    let nodes = "kind: Node\nmetadata: {name: big}\nstatus: {allocatable: {cpu: 8, memory: 32Gi}}\n---\n\
                 kind: Node\nmetadata: {name: simulated-2}\nspec: {unschedulable: false, taints: null}\n";
    write(&kubectl, "nodes.yaml", nodes);
    assert_has(
        &why(&kubectl, "web --if nodes.yaml"),
        &["the new node big, the changed node simulated-2", "fits 2 of 3"],
    );

    follow(&kubectl, &awaited(&kubectl, "pod/web", "Unschedulable")["remedies"][0]["steps"][0]["command"]);
    kubectl.becomes("get pod web -o jsonpath={.spec.nodeName}/{.status.phase}", "simulated-2/Running");
    // The first node is empty now, but at the binding it did not fit.
    kubectl.run("delete pod first --grace-period=1");
    let scores = &awaited(&kubectl, "pod/web", "Bound")["scores"];
    let nodes: Vec<&str> =
        scores["nodes"].as_array().expect("a list").iter().map(|one| text(one, "/node")).collect();
    assert_eq!(nodes, ["simulated-2"]);
    assert_has(
        &why(&kubectl, "pod/web"),
        &["is bound to simulated-2", "Scores as of its binding", "NodeResourcesFit"],
    );
    kubectl.create(&pod("placed", "1", json!({ "nodeName": "simulated-1" })));
    assert_has(&why(&kubectl, "pod/placed"), &["no scheduler chose the node", "Scores as of now"]);

    kubectl.create(&pod("gated", "1", json!({ "schedulingGates": [{ "name": "example.com/quota" }] })));
    assert_has(&why(&kubectl, "pod/gated"), &["1 scheduling gate: example.com/quota"]);
    follow(&kubectl, &awaited(&kubectl, "pod/gated", "Gated")["next"][0]);
    awaited(&kubectl, "pod/gated", "Bound");
}

#[test]
fn a_halted_statefulset_names_the_pod_to_delete() {
    const PODS: &str = "get pods -o jsonpath={.items[*].spec.containers[0].image}/{.items[*].status.containerStatuses[0].ready}";
    let Some((_server, kubectl)) = cluster(1) else { return };
    let labels = json!({ "app": "kubia" });
    kubectl.create(&workload(
        "StatefulSet",
        &labels,
        json!({ "replicas": 2, "selector": { "matchLabels": labels } }),
    ));
    awaited(&kubectl, "sts/kubia", "Ready");
    set_image(&kubectl, "statefulset/kubia", "kubia:broken");
    kubectl.becomes(PODS, "kubia:1 kubia:broken/true false");
    assert!(!why(&kubectl, "statefulset/kubia").contains("delete"), "a replacement would be as broken");
    set_image(&kubectl, "statefulset/kubia", "kubia:2");
    await_observed(&kubectl, "statefulset/kubia");
    assert_has(&why(&kubectl, "statefulset/kubia"), &["is halted by pod/kubia-1", "delete pod kubia-1"]);
    assert_has(
        &why(&kubectl, "pod/kubia-1"),
        &["halts the update of statefulset/kubia", "delete pod kubia-1"],
    );
    assert!(!why(&kubectl, "pod/kubia-0").contains("delete"));
    follow(&kubectl, &awaited(&kubectl, "statefulset/kubia", "Halted")["next"][0]);
    kubectl.becomes(PODS, "kubia:2 kubia:2/true true");
}

#[test]
fn workloads_show_refusals_by_quota_and_their_pending_pods() {
    let Some((_server, kubectl)) = cluster(1) else { return };
    await_nodes(&kubectl, 1);
    kubectl.run("create quota few --hard=pods=2");
    kubectl.becomes("get quota few -o jsonpath={.status.used.pods}", "0");
    let mut picky = deployment(json!({ "replicas": 3 }));
    picky["spec"]["template"]["spec"]["nodeSelector"] = json!({ "disk": "ssd" });
    kubectl.create(&picky);
    await_that("two pods", || items(&kubectl.json("get pods")).len() == 2);
    let answer = awaited(&kubectl, "deployment/kubia", "FailedCreate");
    let parts =
        ["exceeded quota: few", "Each of 2 pods", "lacks the label disk=ssd", "template of deployment/kubia"];
    assert_has(&why(&kubectl, "deployment/kubia"), &parts);
    kubectl.run("create job once --image=kubia");
    assert_has(&awaited(&kubectl, "job/once", "FailedCreate")["notes"].to_string(), &["exceeded quota: few"]);

    follow(&kubectl, &answer["groups"][0]["answer"]["remedies"][0]["steps"][0]["command"]);
    kubectl.becomes("get deployment kubia -o jsonpath={.status.readyReplicas}", "2");
}

#[test]
fn missing_schedulers_and_bad_questions_say_what_to_do() {
    let program = Program::Kubectl.require();
    let mut server = ControlPlane::start();
    let kubectl = Kubectl::new(&program, &server.access());
    let status = json!({ "allocatable": { "cpu": "4", "pods": "10" } });
    kubectl.create(
        &json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": "a" }, "status": status }),
    );
    kubectl.run("taint node a node.kubernetes.io/not-ready-");
    kubectl.create(&pod("web", "1", json!({})));
    kubectl.create(&pod("batch", "1", json!({ "schedulerName": "packer" })));
    assert_has(&why(&kubectl, "pod web --kubeconfig=config"), &["no scheduler holds a Lease", "fits 1 of 1"]);
    assert_has(&why(&kubectl, "pod/batch"), &["no scheduler named packer"]);
    let file = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n\
                leaderElection: {leaderElect: false}\nprofiles: [{schedulerName: packer}]\n";
    write(&kubectl, "scheduler.yaml", file);
    awaited(&kubectl, "pod/batch --config scheduler.yaml", "Fits");

    write(&kubectl, "typo.yaml", "spec: {\"node\\e[2JSelector\": {}}");
    let fails = |arguments: &str, code: i32, words: &str| {
        let (found, said) = run(&kubectl, arguments);
        println!("$ keelson why {arguments}\n{said}");
        assert!(found == code && said.contains("\n  help: ") && !said.contains('\u{1b}'), "{found}: {said}");
        assert_has(&said, &[words]);
    };
    fails("pod/web -n other", 1, "there is no pod/web in the namespace other");
    fails("service/web", 2, "cannot explain the kind");
    fails("pod/web --if typo.yaml", 1, "typo.yaml: unknown field");
    fails("pod/web --if absent.yaml", 1, "cannot read absent.yaml");
    fails("job/web --if typo.yaml", 1, "ask about one of its pods");
    fails("pod/web --context other", 1, "there is no \"other\" among its contexts");
    server.kill();
    fails("pod/web", 1, "check that the cluster runs");
}
