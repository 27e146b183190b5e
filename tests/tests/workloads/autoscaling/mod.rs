//! `kubectl top` and the horizontal pod autoscaler without an add-on, on simulated usage.

mod adapters;

use keelson_tests::control_plane::{Beside, ControlPlane};
use keelson_tests::kubectl::Kubectl;
use keelson_tests::peers::Program;
use serde_json::{Value, json};

use crate::workloads::counterparts::{Component, LASTS, RENEWED_WITHIN};
use crate::workloads::{await_nodes, await_that, deployment, items, text};

const CPU_USAGE: &str = "simulation.keelson.dev/cpu-usage";
const EVERY_SECOND: &str = "--horizontal-pod-autoscaler-sync-period=1s";
const REPLICAS: &str = "get deployment kubia -o jsonpath={.spec.replicas}/{.status.readyReplicas}";
const UTILIZATION: &str =
    "get hpa kubia -o jsonpath={.status.currentMetrics[0].resource.current.averageUtilization}";
const FIRST_RESCALE: &str =
    "New size: 4; reason: cpu resource utilization (percentage of request) above target";

/// Two simulated nodes, and an autoscaler that syncs every second.
fn cluster(more_flags: &[&str]) -> Option<(ControlPlane, Kubectl)> {
    let program = Program::Kubectl.require();
    let flags = [more_flags, &[EVERY_SECOND]].concat();
    let flags: Vec<String> = flags.into_iter().map(str::to_owned).collect();
    let server = ControlPlane::start_beside(Beside::All(2), &flags)?;
    let kubectl = Kubectl::new(&program, &server.access());
    await_nodes(&kubectl, 2);
    Some((server, kubectl))
}

/// Creates a Deployment whose pods request 100m, and waits for them.
fn deploy(kubectl: &Kubectl, replicas: u32, annotations: Value) {
    let mut deployment = deployment(json!({ "replicas": replicas }));
    let template = &mut deployment["spec"]["template"];
    template["metadata"]["annotations"] = annotations;
    template["spec"]["containers"][0]["resources"] = json!({ "requests": { "cpu": "100m" } });
    assert_eq!(kubectl.create(&deployment), "deployment.apps/kubia created");
    kubectl.becomes(REPLICAS, &format!("{replicas}/{replicas}"));
}

fn autoscale(kubectl: &Kubectl) {
    let said = kubectl.run("autoscale deployment kubia --cpu=80% --min=2 --max=10");
    assert!(said.ends_with("autoscaled"), "{said}");
}

/// The messages of the rescales so far.
fn rescales(kubectl: &Kubectl) -> Vec<String> {
    let events = kubectl.json("get events --field-selector=reason=SuccessfulRescale");
    items(&events).iter().map(|event| text(event, "/message").to_owned()).collect()
}

fn await_rescale(kubectl: &Kubectl, message: &str) {
    await_that(message, || rescales(kubectl).iter().any(|found| found == message));
}

fn words(output: &str) -> Vec<&str> {
    output.split_whitespace().collect()
}

#[test]
#[ignore = "stage kubernetes"]
fn kubectl_of_three_generations_shows_the_usage() {
    show_usage(&[Program::Kubectl125, Program::Kubectl129, Program::Kubectl]);
}

#[test]
fn kubectl_shows_the_usage() {
    show_usage(&[Program::Kubectl]);
}

fn show_usage(programs: &[Program]) {
    let Some((server, kubectl)) = cluster(&[]) else { return };
    deploy(&kubectl, 1, json!({ CPU_USAGE: "2", "simulation.keelson.dev/memory-usage": "16Gi" }));
    let pod = kubectl.run("get pods -o jsonpath={.items[0].metadata.name}");
    let node = kubectl.run("get pods -o jsonpath={.items[0].spec.nodeName}");
    for program in programs {
        let kubectl = Kubectl::new(&program.require(), &server.access());
        assert_eq!(
            words(&kubectl.run("top pods -A -l app=kubia --no-headers")),
            ["default", &pod, "2000m", "16384Mi"]
        );
        let containers = kubectl.run(&format!("top pod {pod} --containers --no-headers"));
        assert_eq!(words(&containers), [pod.as_str(), "main", "2000m", "16384Mi"]);
        let nodes = kubectl.run("top nodes --sort-by=cpu --no-headers --show-capacity");
        assert_eq!(words(&nodes)[..5], [node.as_str(), "2000m", "25%", "16384Mi", "50%"]);
        assert_eq!(
            words(&kubectl.run("get podmetrics")),
            ["NAME", "CPU", "MEMORY", "WINDOW", &pod, "2", "16Gi", "1s"]
        );
    }
    assert!(!kubectl.run("get all -o name").contains("metrics"));
    assert!(kubectl.run("top pods --as=ann").contains("Forbidden"));
    kubectl.run("create rolebinding ann --clusterrole=view --user=ann");
    kubectl.comes_to_say("top pods --as=ann", "2000m");
}

#[test]
fn without_the_api_the_autoscaler_names_it() {
    let Some((_server, kubectl)) = cluster(&["--disable-metrics-api"]) else { return };
    assert_eq!(kubectl.run("top nodes"), "error: Metrics API not available");
    deploy(&kubectl, 2, json!({}));
    autoscale(&kubectl);
    kubectl.comes_to_say(
        "describe hpa kubia",
        "could not find the requested resource (get pods.metrics.k8s.io)",
    );
}

#[test]
fn a_deployment_grows_to_its_maximum_under_load_and_shrinks_to_its_minimum() {
    let Some((_server, kubectl)) = cluster(&["--horizontal-pod-autoscaler-downscale-stabilization=3s"])
    else {
        return;
    };
    deploy(&kubectl, 2, json!({ CPU_USAGE: "400m" }));
    autoscale(&kubectl);
    kubectl.becomes(REPLICAS, "10/10");
    kubectl.comes_to_say("describe hpa kubia", "TooManyReplicas");
    kubectl.comes_to_say("get hpa kubia", "cpu: 400%/80%");
    kubectl.run(&format!("annotate pods --all --overwrite {CPU_USAGE}=5m"));
    kubectl.becomes(REPLICAS, "2/2");
    kubectl.comes_to_say("describe hpa kubia", "TooFewReplicas");
    await_rescale(&kubectl, FIRST_RESCALE);
    await_rescale(&kubectl, "New size: 2; reason: All metrics below target");
}

#[test]
fn a_rollout_of_pods_without_metrics_does_not_change_the_replicas() {
    // Without a stabilization window, a single wrong recommendation would show.
    let Some((_server, kubectl)) = cluster(&["--horizontal-pod-autoscaler-downscale-stabilization=0s"])
    else {
        return;
    };
    deploy(&kubectl, 4, json!({ CPU_USAGE: "76m" }));
    autoscale(&kubectl);
    kubectl.becomes(UTILIZATION, "76");
    let annotations = json!({ "simulation.keelson.dev/usage-delay": "1h" });
    let patch = json!({ "spec": { "minReadySeconds": 3, "template": { "metadata": { "annotations": annotations } } } });
    kubectl.run(&format!("patch deployment kubia -p {patch}"));
    kubectl.comes_to_say("rollout status deployment/kubia", "successfully rolled out");
    kubectl.comes_to_say("describe hpa kubia", "no metrics returned from resource metrics API");
    kubectl.run("annotate pods --all --overwrite simulation.keelson.dev/usage-delay=0s");
    kubectl.becomes(UTILIZATION, "76");
    assert_eq!((kubectl.run(REPLICAS).as_str(), rescales(&kubectl)), ("4/4", Vec::new()));
}

/// The real garbage collector, quota and namespace controllers act on every resource in discovery.
#[test]
#[ignore = "stage kubernetes"]
fn the_real_controller_manager_scales_by_the_api_and_is_not_disturbed_by_it() {
    let manager = Program::KubeControllerManager.require();
    let theirs = [
        "horizontalpodautoscaling",
        "garbagecollector",
        "resourcequota",
        "namespace",
        "deployment",
        "replicaset",
    ];
    let Some((_server, kubectl)) = cluster(&[&format!("--controllers=-{},*", theirs.join(",-"))]) else {
        return;
    };
    let controllers = format!("--controllers={}", theirs.join(","));
    let flags = [
        controllers.as_str(),
        "--secure-port=0",
        "--use-service-account-credentials",
        EVERY_SECOND,
        RENEWED_WITHIN,
        LASTS,
    ];
    let _real = Component::start(&manager, &kubectl, "manager.log", &flags);
    kubectl.run("create namespace brief");
    kubectl.run("create quota pods --hard=pods=9 -n brief");
    deploy(&kubectl, 2, json!({ CPU_USAGE: "400m" }));
    autoscale(&kubectl);
    await_rescale(&kubectl, FIRST_RESCALE);
    kubectl.becomes("get quota pods -n brief -o jsonpath={.status.used.pods}", "0");
    kubectl.run("delete namespace brief --wait=false");
    kubectl.run("delete deployment kubia");
    kubectl.becomes("get pods -o name", "");
    kubectl.comes_to_say("get namespace brief", "NotFound");
}
