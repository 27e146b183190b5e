//! API server, controllers, scheduler and up to a thousand nodes in one process, from one seed.
//!
//! A user makes random changes while requests are lost, watches break, and processes and nodes die (`network.rs`, `processes.rs`,
//! `user.rs`). The library's invariants and `lead.rs` are checked at every revision of the store, `settled.rs` at the end. For each
//! check there is a planted bug that breaks it (`planted.rs`). Further controllers bring their own actions, checks and bugs
//! (`subjects/`). A failing seed is printed with the command that replays it.

mod lead;
mod network;
mod planted;
mod processes;
mod random;
mod run;
mod settled;
mod subjects;
mod user;

use std::collections::BTreeMap;
use std::path::PathBuf;

use keelson_simulation::{invariants, observed};
use planted::Bug;
use run::{History, Planted, Setup, run};
use subjects::NewSubject;

/// Which seeds: one, or the first and the last with a `-` between them.
const SEEDS: &str = "KEELSON_ORCHESTRATION_SEEDS";

/// The number of nodes in every test, in place of its own.
const NODES: &str = "KEELSON_ORCHESTRATION_NODES";

/// The user's actions in a run, some six seconds apart.
const ACTIONS: u32 = 30;

/// Within so many seeds a bug shows.
const SEEDS_PLANTED: u64 = 20;

fn nodes(default: u32) -> u32 {
    std::env::var(NODES).map_or(default, |text| text.parse().expect("a number of nodes"))
}

fn seeds(default: &str) -> Vec<u64> {
    let text = std::env::var(SEEDS).unwrap_or_else(|_| default.to_owned());
    let (first, last) = text.split_once('-').unwrap_or((&text, &text));
    let number = |text: &str| text.parse::<u64>().expect("a seed is a number");
    (number(first)..=number(last)).collect()
}

#[test]
fn whatever_fails_the_cluster_becomes_what_was_asked_for() {
    holds(nodes(20), ACTIONS, &seeds("1-3"), "whatever");
}

#[test]
#[ignore = "stage thousand-nodes"]
fn so_does_a_cluster_of_a_thousand_nodes() {
    holds(nodes(1000), ACTIONS / 3, &seeds("1"), "thousand");
}

#[test]
fn a_seed_repeats_its_run_write_by_write() {
    let setup = Setup { nodes: nodes(20), actions: ACTIONS / 2, subjects: subjects::ALL, planted: None };
    for seed in seeds("4") {
        let [one, other] = [(); 2].map(|()| run(seed, setup).unwrap());
        let same = one.iter().zip(&other).take_while(|(one, other)| one == other).count();
        let [one, other] =
            [&one, &other].map(|history| history.iter().skip(same).take(5).collect::<Vec<_>>());
        assert_eq!(one, other, "seed {seed}, after {same} writes");
    }
}

/// Runs every controller with every subject, once for each seed. `test` is a word of the caller's name.
fn holds(nodes: u32, actions: u32, seeds: &[u64], test: &str) {
    if std::env::var_os("KEELSON_LOG").is_some() {
        let filter = tracing_subscriber::EnvFilter::from_env("KEELSON_LOG");
        tracing_subscriber::fmt().with_env_filter(filter).without_time().try_init().ok();
    }
    let mut failed = Vec::new();
    for &seed in seeds {
        match run(seed, Setup { nodes, actions, subjects: subjects::ALL, planted: None }) {
            Ok(history) => println!("seed {seed} holds {}", summary(&history)),
            Err(why) => {
                let again = format!(
                    "{NODES}={nodes} {SEEDS}={seed} cargo test --workspace --profile checked --test orchestration -- --include-ignored {test}"
                );
                println!("seed {seed}: {why}\n{again}");
                failed.push(format!("seed {seed}: {why}\n{again}"));
            }
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// The length of a run, and its writes by resource. They make up most of its cost.
fn summary(history: &History) -> String {
    let mut writes = BTreeMap::<String, usize>::new();
    for (_, key, _) in history {
        let resource = key.split(|byte| *byte == b'/').nth(2).unwrap_or_default();
        *writes.entry(String::from_utf8_lossy(resource).into_owned()).or_default() += 1;
    }
    writes.retain(|_, count| *count * 50 > history.len());
    let seconds = history.last().map_or(0, |(at, ..)| at.as_secs());
    format!("over {seconds} s and {} writes, most of them of {writes:?}", history.len())
}

/// A bug is found, and by the invariant that it breaks. Not every seed has what it takes, such as a ReplicaSet that goes before
/// its pods.
fn finds(bug: Bug, invariant: &'static str) {
    finds_among(&[], bug, invariant);
}

/// The same in a cluster with some subjects.
fn finds_among(subjects: &[NewSubject], bug: Bug, invariant: &'static str) {
    // Bugs that show only after the faults end need few actions.
    let actions = if ["settles", "is quiet"].contains(&invariant) { 6 } else { ACTIONS };
    let setup = Setup { nodes: nodes(20), actions, subjects, planted: Some(Planted { bug, invariant }) };
    let mut missed = Vec::new();
    for seed in 1..=SEEDS_PLANTED {
        match run(seed, setup) {
            Err(why) if why.contains(&format!(": {invariant}: ")) => return println!("seed {seed}: {why}"),
            other => missed.push(other.map(drop)),
        }
    }
    panic!("{bug:?} is not found: {missed:?}");
}

#[test]
fn every_invariant_has_a_planted_bug() {
    let (mut paths, mut sources) = (vec![PathBuf::from("tests/orchestration")], String::new());
    while let Some(path) = paths.pop() {
        match std::fs::read_dir(&path) {
            Ok(entries) => paths.extend(entries.map(|entry| entry.unwrap().path())),
            Err(_) => sources.push_str(&std::fs::read_to_string(path).unwrap()),
        }
    }
    let of_subjects = subjects::ALL.iter().flat_map(|new| new().invariants());
    for name in invariants::all().into_iter().chain(of_subjects).map(|one| one.name()) {
        assert!(sources.contains(&format!(", {name:?});")), "add a test that ends in finds(BUG, {name:?})");
    }
}

#[test]
fn a_pod_that_moves_is_found() {
    finds(Bug::Moves, "bound once");
}

#[test]
fn a_phase_that_goes_back_is_found() {
    finds(Bug::GoesBack, "phases go on");
}

#[test]
fn a_node_with_too_many_pods_is_found() {
    finds(Bug::OneNode, "within capacity");
}

#[test]
fn a_port_that_two_pods_have_is_found() {
    finds(Bug::OnePort, "ports are single");
}

#[test]
fn an_address_that_two_services_have_is_found() {
    finds(Bug::OneClusterIp, "ports are single");
}

#[test]
fn an_address_that_two_pods_have_is_found() {
    finds(Bug::OneAddress, "addresses are single");
}

#[test]
fn pods_that_nobody_wants_are_found() {
    finds(Bug::Twice, "no pod too many");
}

#[test]
fn a_rollout_beyond_its_surge_is_found() {
    finds(Bug::Surges, "rollout within limits");
}

#[test]
fn a_rollout_that_takes_too_much_is_found() {
    finds(Bug::Boasts, "rollout within limits");
}

#[test]
fn endpoints_without_a_pod_are_found() {
    finds(Bug::Ghost, "endpoints are pods");
}

#[test]
fn a_leader_that_is_none_any_more_is_found() {
    finds(Bug::NoFence, "one leads");
}

#[test]
fn pods_that_outlive_their_owner_are_found() {
    finds(Bug::Idle("generic-garbage-collector"), "settles");
}

#[test]
fn endpoints_that_stay_behind_are_found() {
    finds(Bug::Idle("endpointslice-controller"), "settles");
}

#[test]
fn a_loop_that_never_ends_is_found() {
    finds(Bug::Restless, "is quiet");
}

#[test]
fn a_loop_that_only_reads_is_found() {
    finds(Bug::Polls, "is quiet");
}

#[test]
fn a_loop_in_which_no_time_passes_is_found() {
    finds(Bug::Spins, "is quiet");
}
