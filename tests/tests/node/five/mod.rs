//! Clusters of five machines: the story of the manual, faults, and rolling updates under load.
//!
//! Each test fills the machine, so they are ignored in the stage `node` and run as the stage `machines`.

mod faults;
mod judge;
mod nemesis;
mod rolling;
mod users;

use std::process::Stdio;

use serde_json::{Value, json};

use crate::harness::{Api, BUSYBOX, Machines, items, until, weighted_world};

const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const PODS: &str = "/api/v1/namespaces/default/pods";
const SERVICES: &str = "/api/v1/namespaces/default/services";

/// A web server that responds with its version and name. At SIGTERM it closes its port at once and finishes the requests that it has.
const SERVE: &str = r#"echo $VERSION $HOSTNAME >/tmp/index.html
    httpd -f -p 8080 -h /tmp &
    trap 'kill $!; wait; while pidof httpd; do sleep 0.05; done; exit 0' TERM
    wait"#;

/// Creates a Deployment of web servers at version 0, and returns its NodePort Service.
fn deploy(api: &Api, name: &str, replicas: u32) -> Value {
    until("the service account", || {
        api.send("GET", "/api/v1/namespaces/default/serviceaccounts/default", None)
    });
    let container = json!({
        "name": "app",
        "image": BUSYBOX,
        "command": ["sh", "-c", SERVE],
        "env": [{"name": "VERSION", "value": "0"}],
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 30},
    });
    let spec = json!({
        "replicas": replicas,
        "selector": {"matchLabels": {"app": name}},
        "strategy": {"rollingUpdate": {"maxSurge": 2, "maxUnavailable": 0}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}},
    });
    api.create(DEPLOYMENTS, &json!({"metadata": {"name": name}, "spec": spec}));
    let spec =
        json!({"type": "NodePort", "selector": {"app": name}, "ports": [{"port": 80, "targetPort": 8080}]});
    api.create(SERVICES, &json!({"metadata": {"name": name}, "spec": spec}))
}

/// The patch that starts a rolling update.
fn to_version(version: u64) -> Value {
    let container = json!({"name": "app", "env": [{"name": "VERSION", "value": version.to_string()}]});
    json!({"spec": {"template": {"spec": {"containers": [container]}}}})
}

/// Waits until all pods of a Deployment are new and available, and the old ones are gone.
#[track_caller]
fn await_rollout(api: &Api, name: &str) {
    until(&format!("the rollout of {name}"), || {
        let deployment = api.send("GET", &format!("{DEPLOYMENTS}/{name}"), None)?;
        let (status, wanted) = (&deployment["status"], &deployment["spec"]["replicas"]);
        let is_done = status["observedGeneration"] == deployment["metadata"]["generation"]
            && ["replicas", "updatedReplicas", "availableReplicas"]
                .iter()
                .all(|count| status[count] == *wanted);
        if !is_done {
            return Err(status.to_string());
        }
        let pods = api.send("GET", &format!("{PODS}?labelSelector=app%3D{name}"), None)?;
        if *wanted == items(&pods["items"]).len() { Ok(()) } else { Err(pods.to_string()) }
    });
}

#[test]
#[ignore = "stage machines"]
fn the_story_of_the_manual_runs() {
    weighted_world(1, || {
        let machines = Machines::new();
        let mut story = machines.script("five-machines");
        let status = story.arg(machines.archive()).stdin(Stdio::null()).status().expect("the script starts");
        assert!(status.success(), "tests/node/five-machines has ended with {status}");
        machines.assert_no_panic();
    });
}
