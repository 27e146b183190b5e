//! Of three servers one runs controllers, scheduler and nodes; when it dies, another goes on where it was.

use std::cell::Cell;
use std::collections::BTreeMap;

use keelson_tests::control_plane::{Access, Beside, Quorum};
use keelson_tests::kubectl::Kubectl;
use keelson_tests::peers::Program;
use serde_json::json;

use crate::workloads::observed::{Observed, Promise};
use crate::workloads::{await_that, deployment, items, text};

/// Without a leader for so long, in milliseconds, the store elects another. Longer than a busy machine holds one up, since a write that
/// is under way then may fail; the Leases take longer to end.
const ELECTION_MS: u64 = 5000;

/// Of controllers and scheduler.
const LEASES: [&str; 2] = ["keelson-controllers", "keelson-scheduler"];

/// The server that holds a Lease.
fn leader(kubectl: &Kubectl, access: &[Access], lease: &str) -> Option<usize> {
    let holder =
        kubectl.run(&format!("get lease {lease} -n kube-system -o jsonpath={{.spec.holderIdentity}}"));
    // Each names itself by its address.
    access.iter().position(|access| holder.ends_with(access.server.trim_start_matches("https://")))
}

#[test]
fn a_rollout_goes_on_when_the_server_that_leads_it_dies() {
    let program = Program::Kubectl.require();
    let Some(mut quorum) = Quorum::start_with(3, ELECTION_MS, Beside::All(3)) else { return };
    let access = quorum.access();
    let clients: Vec<Kubectl> = access.iter().map(|access| Kubectl::new(&program, access)).collect();
    let leaders = |kubectl: &Kubectl| LEASES.map(|lease| leader(kubectl, &access, lease));
    let found = Cell::new(None);
    await_that("leaders", || {
        let all = leaders(&clients[0]);
        found.set(all[0]);
        all.iter().all(Option::is_some)
    });
    // It leads the scheduler, too, but where another was faster there.
    let first = found.get().expect("a leader");

    let kubectl = &clients[(first + 1) % clients.len()];
    let mut pods = Observed::start(kubectl);
    let spec = json!({ "replicas": 100, "minReadySeconds": 1 });
    assert_eq!(kubectl.create(&deployment(spec)), "deployment.apps/kubia created");
    let created = Promise { pods_max: 100, available_min: 0, ready_seconds_min: 0 };
    pods.until(&created, |pods| pods.is_settled(100, "kubia:1"));
    kubectl.run("rollout status deployment/kubia");

    kubectl.run("set image deployment/kubia main=kubia:2");
    // A quarter more, a quarter less.
    let promise = Promise { pods_max: 125, available_min: 75, ready_seconds_min: 1 };
    pods.until(&promise, |pods| pods.with_image("kubia:2").count() >= 20);
    quorum.kill(first);
    pods.until(&promise, |pods| pods.is_settled(100, "kubia:2"));
    let said = kubectl.run("rollout status deployment/kubia");
    assert!(said.contains("successfully rolled out"), "{said}");
    await_that("other leaders", || {
        leaders(kubectl).iter().all(|leader| leader.is_some_and(|leader| leader != first))
    });

    let mut bindings = BTreeMap::<String, u64>::new();
    for event in items(&kubectl.json("get events --field-selector=reason=Scheduled")) {
        let times = event["count"].as_u64().unwrap_or(1);
        *bindings.entry(text(event, "/involvedObject/uid").to_owned()).or_default() += times;
    }
    assert!(bindings.len() > 100 && bindings.values().all(|times| *times == 1), "bound twice: {bindings:?}");
}
