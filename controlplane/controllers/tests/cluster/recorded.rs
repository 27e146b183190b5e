//! The settled state of objects, compared with a real kube-controller-manager's.
//!
//! `tests/fixtures/kubernetes/states` holds scenarios recorded on a real cluster. The same requests go to a cluster with our
//! controllers, and each settled state is compared field by field. A controller with a file of its own has a module here, with
//! a [`Recording`].

mod autoscaling;
mod jobs;
mod sets;
mod settled;
mod volumes;

use std::collections::BTreeSet;
use std::time::Duration;

use keelson_client::Clock;
use keelson_simulation::{Cluster, object};
use serde_json::Value;

use crate::service_cidrs::with_range;
use crate::world::{run_scenario_with_only, run_scenario_without};
use settled::settled;

/// The time from one request of a scenario to the next, in which others hear of what it did; no recording is faster.
const ROUND_TRIP: Duration = Duration::from_millis(5);
/// How many seconds a recording waits without a write until a state counts as settled.
const QUIET: u64 = 2;

/// The least number of scenarios in a [`Recording`].
const SCENARIOS_MIN: usize = 10;

/// A known difference: the scenario, the beginning of the path, the object in the list at that path, and the reason. Without an
/// object the whole state at the path differs.
type Other = (&'static str, &'static str, &'static str, &'static str);

/// The scenarios of one controller, as recorded beside upstream's.
struct Recording {
    /// The controllers that ran, by any of their names.
    controllers: &'static [&'static str],
    /// The text of the file, from `stories!`.
    scenarios: &'static str,
    /// The known differences. One that no longer shows fails the test.
    differences: &'static [Other],
}

impl Recording {
    /// Replays the scenarios on our controllers, and fails with every state that differs.
    fn replay(&self) {
        let scenarios: Vec<Value> = serde_json::from_str(self.scenarios).unwrap();
        assert!(scenarios.len() >= SCENARIOS_MIN, "{} scenarios; add some", scenarios.len());
        for scenario in &scenarios {
            let steps = scenario["steps"].as_array().into_iter().flatten();
            let mut states = steps.filter_map(|step| step["seen"].as_object()).flat_map(|seen| seen.values());
            assert!(
                states.any(|state| !state.is_null()),
                "{} has no state; record it as tests/fixtures/kubernetes/README.md says",
                scenario["name"]
            );
        }
        for (name, ..) in self.differences {
            assert!(scenarios.iter().any(|scenario| scenario["name"] == *name), "no scenario {name:?}");
        }
        check_except(self.controllers, self.scenarios, self.differences);
    }
}

/// What differs from upstream and stays so.
const OTHERS: [Other; 3] = [
    (
        "nodes that are not well",
        "/api/v1/nodes#",
        "full",
        "of nodes that fall silent all at once upstream taints the one that a thread finds before it judges the zones; another one in each recording",
    ),
    (
        "deployments that roll",
        "/api/v1/namespaces/roll/events#",
        "scaled",
        "how many pods a step replaces depends on how many became ready since the last",
    ),
    ("deployments that do not go on", "/api/v1/namespaces/halt/events#", "stuck", "the same"),
];

/// Controllers that did not run when the first stories were recorded: these make the pods of workloads themselves.
const WORKLOADS: [&str; 5] = ["deployment", "job", "replicaset", "replicationcontroller", "statefulset"];
/// Nor did this one, which would correct the phases that those stories give to claims and volumes.
const BINDER: &str = "persistentvolume-binder";

pub(crate) const STORIES: &str = "controllers.json";

/// The text of a file of scenarios.
pub(crate) fn stories(file: &str) -> &'static str {
    std::fs::read_to_string(format!("../../tests/fixtures/kubernetes/states/{file}")).unwrap().leak()
}

#[test]
fn objects_settle_as_with_upstreams_controllers() {
    // One cluster for all of them, as when they were recorded.
    run_scenario_without(&[&WORKLOADS[..], &[BINDER]].concat(), async |cluster| {
        with_range(&cluster, "kubernetes", "10.96.0.0/12").await;
        compare(&cluster, stories(STORIES), &OTHERS).await;
    });
}

#[test]
fn services_and_nodes_settle_as_with_upstreams_controllers() {
    run_scenario_without(&WORKLOADS, async |cluster| {
        with_range(&cluster, "kubernetes", "10.96.0.0/12").await;
        cluster.create("/api/v1/namespaces", object("v1", "Namespace", "kube-node-lease")).await;
        compare(&cluster, stories("services.json"), &OTHERS).await;
    });
}

/// Tells stories to a cluster with some controllers, and with that of service accounts: here pods need one.
fn check(enabled: &[&str], stories: &str) {
    check_except(enabled, stories, &OTHERS);
}

/// The same with a list of known differences.
fn check_except(enabled: &[&str], stories: &str, known: &[Other]) {
    run_scenario_with_only(&[enabled, &["serviceaccount"]].concat(), async |cluster| {
        with_range(&cluster, "kubernetes", "10.96.0.0/12").await;
        cluster.create("/api/v1/namespaces", object("v1", "Namespace", "kube-node-lease")).await;
        compare(&cluster, stories, known).await;
    });
}

#[test]
fn pods_of_sets_are_made_and_deleted_as_by_upstreams_controllers() {
    check(&["replicaset", "replicationcontroller", "resourcequota"], stories("replicas.json"));
}

#[test]
fn deployments_roll_as_with_upstreams_controller() {
    check(&["deployment", "replicaset", "resourcequota"], stories("deployments.json"));
}

#[test]
fn endpoints_follow_as_with_upstreams_controllers() {
    check(&["endpoint", "endpointslice", "endpointslicemirroring"], stories("endpoints.json"));
}

#[test]
fn nodes_are_looked_after_as_by_upstreams_controllers() {
    check(&["nodelifecycle", "taint-eviction-controller"], stories("nodes.json"));
}

#[test]
fn nodes_get_the_addresses_that_upstreams_controller_gives() {
    check(&["nodeipam"], stories("ipam.json"));
}

#[test]
fn nodes_get_upstreams_ttl_annotations() {
    check(&["ttl"], stories("ttl.json"));
}

/// Tells stories to a cluster, and compares the states.
async fn compare(cluster: &Cluster, stories: &str, known: &[Other]) {
    let stories: Vec<Value> = serde_json::from_str(stories).unwrap();
    let (mut compared, mut wrong, mut others) = (0, Vec::new(), BTreeSet::<&Other>::new());
    for scenario in &stories {
        let name = scenario["name"].as_str().unwrap();
        for step in scenario["steps"].as_array().unwrap() {
            if step["method"].is_string() {
                act(cluster, step).await;
                continue;
            }
            cluster.advance(step["after"].as_u64().unwrap_or_default()).await;
            settle(cluster).await;
            for (path, there) in step["seen"].as_object().into_iter().flatten() {
                let (mut there, mut here) = (settled(path, there.clone()), look(cluster, path).await);
                compared += 1;
                for other in known.iter().filter(|other| other.0 == name && path.starts_with(other.1)) {
                    let [there, here] = [&mut there, &mut here].map(|state| take(state, other.2));
                    others.extend((there != here).then_some(other));
                }
                if there != here {
                    wrong.push(format!("{name}: {path}\n  there {there}\n  here  {here}"));
                }
            }
        }
    }
    let is_told = |other: &&Other| stories.iter().any(|scenario| scenario["name"] == other.0);
    for other in known.iter().filter(is_told).filter(|other| !others.contains(other)) {
        wrong.push(format!("{}: {} is as upstream's, and needs no exception", other.0, other.2));
    }
    assert!(compared > 0 && wrong.is_empty(), "{} of {compared}:\n{}", wrong.len(), wrong.join("\n"));
}

/// Waits until nobody writes for a while, as a recording does.
async fn settle(cluster: &Cluster) {
    let mut last = Value::Null;
    loop {
        let now = cluster.get("/api/v1/namespaces").await["metadata"]["resourceVersion"].clone();
        if now == last {
            return;
        }
        last = now;
        cluster.advance(QUIET).await;
    }
}

/// Takes from a list the items about an object; without a name the whole state.
fn take(state: &mut Value, name: &str) -> Vec<Value> {
    if name.is_empty() {
        return vec![state.take()];
    }
    let list = state.as_array_mut().expect("only lists have exceptions");
    list.extract_if(.., |item| is_about(item, name)).collect()
}

/// Whether something in a list is an object, an event of it, or leads to it.
fn is_about(item: &Value, name: &str) -> bool {
    let service = &item["metadata/labels"]["kubernetes.io/service-name"];
    [&item["metadata/name"], &item["involvedObject/name"], service].into_iter().any(|held| held == name)
}

/// Sends the request of a step, so many times or for each object of a list.
async fn act(cluster: &Cluster, step: &Value) {
    let (stands, texts): (&str, Vec<String>) = match step["each"].as_str() {
        Some(list) => {
            cluster.advance(QUIET).await;
            let list = cluster.get(list).await;
            let names = list["items"].as_array().into_iter().flatten();
            let names = names.map(|item| item["metadata"]["name"].as_str().unwrap().to_owned());
            let first = step["first"].as_u64().map_or(usize::MAX, |first| first.try_into().unwrap());
            ("<name>", names.take(first).collect())
        }
        None => ("<n>", (1..=step["times"].as_u64().unwrap_or(1)).map(|n| n.to_string()).collect()),
    };
    for text in texts {
        send(cluster, step, |body| body.replace(stands, &text)).await;
        cluster.world.sleep(ROUND_TRIP).await;
    }
}

async fn send(cluster: &Cluster, step: &Value, fill: impl Fn(&str) -> String) {
    let text = |name: &str| fill(step[name].as_str().unwrap_or_default());
    let mut body = text("body").replace("<now>", &Clock::now(&*cluster.world).to_string());
    while let Some((before, rest)) = body.split_once("<uid of ") {
        let (path, after) = rest.split_once('>').unwrap();
        let uid = cluster.get(path).await["metadata"]["uid"].as_str().unwrap().to_owned();
        body = format!("{before}{uid}{after}");
    }
    let body = if body.is_empty() { Value::Null } else { serde_json::from_str(&body).unwrap() };
    let (method, path) = (text("method"), text("path"));
    let (status, answer) = cluster.send(&method, &path, body).await;
    // One of a list may be gone by its turn.
    let is_gone = step["each"].is_string() && status == 404;
    assert!(status < 300 || is_gone, "{method} {path}: {answer}");
}

async fn look(cluster: &Cluster, path: &str) -> Value {
    let (object, part) = path.split_once('#').unwrap_or((path, ""));
    let (status, found) = cluster.send("GET", object, Value::Null).await;
    if status == 404 {
        return Value::Null;
    }
    let (part, parts) = part.split_once("/*/").unwrap_or((part, ""));
    let found = found.pointer(part).cloned().unwrap_or_default();
    if parts.is_empty() {
        return settled(path, found);
    }
    let pick = |item: &Value| -> Value {
        let parts = parts.split(',').map(|part| (part, item.pointer(&format!("/{part}")).cloned()));
        let parts = parts
            .filter_map(|(part, found)| Some((part.to_owned(), found.filter(|found| !found.is_null())?)));
        Value::Object(parts.collect())
    };
    settled(path, found.as_array().into_iter().flatten().map(pick).collect())
}
