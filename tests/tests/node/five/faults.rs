//! Kills, stops, cuts of single links, full and slow disks, while Deployments run and clients write.
//!
//! # Invariants
//! - The store's history passes the replay checker, and no write that an API server acknowledged is lost.
//! - The objects keep the controllers' invariants at every revision.
//! - At the end each pod runs on its node and nowhere else, and every machine reaches the Services.
//! - Every kind of fault takes place at least once, however long that takes.
//!
//! `KEELSON_TEST_FAULT_SECONDS` is the length of the run. `KEELSON_TEST_SEED` repeats the choices, not the timing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use keelson_checker::Rules;
use keelson_cri::{labels, v1};
use keelson_tests::clock::Deadline;
use keelson_tests::crash::load::Worker;
use keelson_tests::crash::recorder::Recorder;
use keelson_tests::crash::verify::verify_members;
use keelson_tests::crash::watchers::Watcher;
use keelson_tests::environment::{number, sized};
use keelson_tests::random::Random;
use tokio::task::JoinSet;

use super::nemesis::{Fault, Nemesis};
use super::users::{CHANGING, STEADY, Users};
use super::{PODS, await_rollout, deploy, judge};
use crate::harness::{Api, Machines, block_on, items, text, until, weighted_world};

const SERVER_FLAGS: &[&str] = &[
    "--runtime=containerd",
    // The workers compact, and never ahead of the watchers that record the history.
    "--auto-compaction-retention=0",
    // Five machines share this one's processors.
    "--heartbeat-interval=300",
    "--election-timeout=3000",
];
const DISK_MIB: u32 = 1024;
/// Between two requests of a client of the store.
const WORKER_PAUSE: Duration = Duration::from_millis(100);

#[test]
#[ignore = "stage machines"]
fn no_write_is_lost_and_no_pod_doubled_under_faults() {
    weighted_world(1, || {
        let seed = number("KEELSON_TEST_SEED", 7);
        let machines = Machines::five(SERVER_FLAGS, Some(DISK_MIB));
        let api = machines.api("m1");
        let services = [deploy(&api, STEADY, 5), deploy(&api, CHANGING, 2)];
        await_rollout(&api, STEADY);

        let (recorder, urls) =
            (Arc::<Recorder>::default(), Machines::SERVERS.map(|name| machines.store(name)));
        let clients = block_on(async { start_clients(&urls, &recorder, seed) });
        let users = Users::start(&machines, seed);
        let faults =
            torment(Nemesis { machines: &machines, users: &users, random: Random::new(seed) }, &recorder);
        let written = users.stop();

        // The first client's connection may have lost its server's power.
        let api = machines.api("m1");
        machines.await_nodes(&Machines::ALL);
        await_rollout(&api, STEADY);
        await_rollout(&api, CHANGING);
        await_containers(&machines, &api);
        for (name, service) in Machines::ALL.iter().flat_map(|name| services.iter().map(move |it| (name, it)))
        {
            let address = text(&service["spec"]["clusterIP"]);
            let fetch = format!("on {name} busybox timeout 3 busybox wget -qO- http://{address}/");
            until(&fetch, || machines.try_run(&fetch));
        }

        recorder.stop();
        block_on(clients.join_all());
        let rules = Rules { member_revision_monotone: true };
        let (verdict, history) = block_on(verify_members(&urls, &recorder, &Worker::keys(), rules));
        judge::assert_kept(&history, &written);
        let (changes, summary) = (judge::assert_invariants(&history), verdict.summary);
        println!(
            "seed {seed}: {faults} faults, {} writes of the API, {changes} changes of objects; {summary:?}",
            written.len()
        );
        assert!(summary.acknowledged >= 10 * faults, "too little was acknowledged: {summary:?}");
        assert!(changes >= 10 * faults, "too few objects have changed: {changes}");
        machines.assert_no_panic();
    });
}

/// A worker and a watcher on each member of the store.
fn start_clients(urls: &[String], recorder: &Arc<Recorder>, seed: u64) -> JoinSet<()> {
    let mut clients = JoinSet::new();
    for (member, url) in (0..).zip(urls) {
        clients.spawn(Worker::new(url, member, member, seed, recorder.clone()).pausing(WORKER_PAUSE).run());
        clients.spawn(Watcher::new(url.clone(), member, 100 + member, recorder.clone()).run());
    }
    clients
}

/// Inflicts rounds of all faults in random order, and returns their number.
fn torment(mut nemesis: Nemesis, recorder: &Recorder) -> usize {
    let end = Deadline::after(Duration::from_secs(sized("KEELSON_TEST_FAULT_SECONDS", 0, 120)));
    let (mut round, mut count) = (Vec::new(), 0);
    while count < Fault::ALL.len() || !end.passed() {
        if round.is_empty() {
            round = Fault::ALL.to_vec();
        }
        let fault = round.swap_remove(nemesis.random.below(round.len()));
        println!("after {:.1?}: {fault:?}", Duration::from_nanos(recorder.now()));
        nemesis.inflict(fault);
        count += 1;
    }
    count
}

/// Waits until the containers that run on the machines are one for each pod, on its node.
fn await_containers(machines: &Machines, api: &Api) {
    until("one container for each pod", || {
        let pods = api.send("GET", PODS, None)?;
        let place = |node: &str, uid: &str| format!("{node}/{uid}");
        let wanted: BTreeSet<String> = items(&pods["items"])
            .iter()
            .map(|pod| place(text(&pod["spec"]["nodeName"]), text(&pod["metadata"]["uid"])))
            .collect();
        let mut running = Vec::new();
        for node in Machines::ALL {
            let listed = block_on(machines.cri(node).list_containers(Default::default()));
            let mut containers = listed.map_err(|error| format!("{node}: {error}"))?.containers;
            containers.retain(|one| one.state() == v1::ContainerState::ContainerRunning);
            running.extend(containers.iter().map(|one| place(node, &one.labels[labels::POD_UID])));
        }
        running.sort();
        if running.iter().eq(&wanted) {
            Ok(())
        } else {
            Err(format!("{running:?} run, {wanted:?} are wanted"))
        }
    });
}
