//! Jobs and CronJobs, from kubectl to the exit codes of simulated containers.

use keelson_tests::control_plane::{Beside, ControlPlane};
use keelson_tests::kubectl::Kubectl;
use keelson_tests::peers::Program;
use serde_json::{Value, json};

use crate::workloads::observed::{Observed, Promise};
use crate::workloads::{await_that, cluster, items, text};

/// The spec of a Job whose pods run a script.
fn job_spec(mut spec: Value, restart_policy: &str, script: &str) -> Value {
    let container = json!({ "name": "main", "image": "batch-job", "command": ["sh", "-c", script] });
    spec["template"] = json!({ "spec": { "restartPolicy": restart_policy, "containers": [container] } });
    spec
}

fn create_job(kubectl: &Kubectl, namespace: &str, name: &str, spec: &Value) {
    let metadata = json!({ "name": name, "namespace": namespace });
    let job = json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec });
    assert_eq!(kubectl.create(&job), format!("job.batch/{name} created"));
}

/// Waits for a Job's conditions, each as its type and reason.
fn await_conditions(kubectl: &Kubectl, job: &str, types: &str, reason: &str) {
    let command =
        format!("get job {job} -o jsonpath={{.status.conditions[*].type}}/{{.status.conditions[-1].reason}}");
    kubectl.becomes(&command, &format!("{types}/{reason}"));
}

#[test]
fn five_pods_complete_two_at_a_time() {
    let Some((_server, kubectl)) = cluster(2) else { return };
    let mut pods = Observed::start(&kubectl);
    let spec = job_spec(json!({ "completions": 5, "parallelism": 2 }), "OnFailure", "sleep 1");
    create_job(&kubectl, "default", "five", &spec);
    let promise = Promise { pods_max: 2, available_min: 0, ready_seconds_min: 0 };
    pods.until(&promise, |pods| pods.with_image("batch-job").count() == 5 && pods.active().count() == 0);
    await_conditions(&kubectl, "five", "SuccessCriteriaMet Complete", "CompletionsReached");
    assert!(kubectl.run("get job five").contains("5/5"));
    assert_eq!(kubectl.run("get pods -o jsonpath={.items[*].status.phase}"), ["Succeeded"; 5].join(" "));
    kubectl.comes_to_say("describe job five", "Job completed");
}

#[test]
fn failures_are_retried_in_place_or_end_the_job() {
    let Some((_server, kubectl)) = cluster(1) else { return };
    let mut flaky = job_spec(json!({}), "OnFailure", "true");
    flaky["template"]["metadata"] = json!({ "annotations": { "simulation.keelson.dev/failures": "1" } });
    create_job(&kubectl, "default", "flaky", &flaky);
    let rules = json!([{ "action": "FailJob", "onExitCodes": { "operator": "In", "values": [42] } }]);
    let fatal = job_spec(json!({ "podFailurePolicy": { "rules": rules } }), "Never", "exit 42");
    create_job(&kubectl, "default", "fatal", &fatal);

    await_conditions(&kubectl, "fatal", "FailureTarget Failed", "PodFailurePolicy");
    await_conditions(&kubectl, "flaky", "SuccessCriteriaMet Complete", "CompletionsReached");
    let restarts =
        "get pods -l job-name=flaky -o jsonpath={.items[*].status.containerStatuses[0].restartCount}";
    assert_eq!(kubectl.run(restarts), "1", "one pod, restarted once");
}

#[test]
fn cron_jobs_of_both_versions_run_every_minute() {
    let program = Program::Kubectl.require();
    let flags = ["--runtime-config=batch/v1beta1=true".to_owned()];
    let Some(server) = ControlPlane::start_beside(Beside::All(1), &flags) else { return };
    let kubectl = Kubectl::new(&program, &server.access());
    for version in ["v1", "v1beta1"] {
        let template = json!({ "spec": job_spec(json!({}), "OnFailure", "true") });
        let said = kubectl.create(&json!({
            "apiVersion": format!("batch/{version}"), "kind": "CronJob", "metadata": { "name": version },
            "spec": { "schedule": "*/1 * * * *", "jobTemplate": template },
        }));
        assert!(said.contains(&format!("cronjob.batch/{version} created")), "{said}");
    }
    await_that("a success of each", || {
        let all = kubectl.json("get cronjobs");
        items(&all).iter().all(|one| !text(one, "/status/lastSuccessfulTime").is_empty())
    });
    kubectl.comes_to_say("describe cronjob v1beta1", "Saw completed job: v1beta1-");
    kubectl.run("delete cronjobs --all");
    kubectl.becomes("get jobs,pods -o name", "");
}

/// k/k#108645, #109429. `controlplane/controllers/tests/cluster/batch` kills the leader between any two of its writes.
#[test]
fn a_namespace_goes_though_the_server_died_while_its_job_was_deleted() {
    let Some((mut server, kubectl)) = cluster(2) else { return };
    kubectl.run("create namespace space");
    let spec = job_spec(json!({ "completions": 1000, "parallelism": 20 }), "Never", "true");
    create_job(&kubectl, "space", "many", &spec);
    await_that("pods that finish", || kubectl.json("get job many -n space")["status"]["succeeded"].is_u64());
    assert!(kubectl.run("delete job many -n space --wait=false").contains("\"many\" deleted"));
    server.restart();
    kubectl.becomes("get pods -n space -o name", "");
    assert_eq!(kubectl.run("delete namespace space"), "namespace \"space\" deleted");
}
