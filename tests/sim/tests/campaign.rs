//! The campaign, and the proof that it finds what it is for.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use keelson_sim::campaign::{bug, explain, first_that_finds, run_all, seeds};
use keelson_sim::planted::Bug;
use keelson_sim::run::run;
use parking_lot::Mutex;

#[test]
fn seeds_keep_every_promise() {
    // Those from 800 on begin with one member.
    let seeds = seeds(650..850);
    let traced = std::env::var_os("KEELSON_SIM_TRACE").is_some();
    let (runs, acknowledged, snapshots, watched) =
        (AtomicU64::new(0), AtomicU64::new(0), AtomicU64::new(0), AtomicU64::new(0));
    let failed = Mutex::new(Vec::new());
    run_all(seeds.clone(), bug(), |report| {
        runs.fetch_add(1, Ordering::Relaxed);
        acknowledged.fetch_add(report.summary.acknowledged as u64, Ordering::Relaxed);
        snapshots.fetch_add(report.snapshots, Ordering::Relaxed);
        watched.fetch_add(report.summary.watch_events as u64, Ordering::Relaxed);
        if traced {
            println!("{}", report.trace.join("\n"));
        }
        if !report.failures.is_empty() {
            eprintln!("{}", explain(report));
            failed.lock().push(report.seed);
        }
        false
    });
    println!(
        "{runs:?} runs, {acknowledged:?} acknowledged, {watched:?} events watched, {snapshots:?} snapshots installed"
    );
    assert!(failed.lock().is_empty(), "seeds that failed: {:?}", failed.lock());
    if seeds.end - seeds.start >= 100 {
        assert!(snapshots.into_inner() > 0, "no run came to a snapshot");
    }
}

#[test]
fn one_seed_gives_one_run() {
    for seed in 0..6 {
        let (first, second) = (run(seed, None, true), run(seed, None, true));
        let lines = |report: &keelson_sim::run::Report| [report.trace.clone(), report.steps.clone()].concat();
        let (first, second) = (lines(&first), lines(&second));
        if let Some(at) = first.iter().zip(&second).position(|(first, second)| first != second) {
            panic!("seed {seed} parts at line {at}: {:?}, {:?}", first[at], second[at]);
        }
        assert_eq!(first.len(), second.len());
        assert_ne!(first, lines(&run(seed + 100, None, true)), "another seed is another run");
    }
}

/// The seeds among which each planted bug is found. Those of rare ones begin at the first that is known to find it.
const LIMITS: [(Bug, Range<u64>); Bug::ALL.len()] = [
    (Bug::AckBeforeSync, 0..20),
    (Bug::AppendAckedEarly, 0..20),
    (Bug::StaleRead, 0..20),
    (Bug::VoteNotPersisted, 0..20),
    (Bug::AppliedTwice, 0..20),
    (Bug::TornTailAccepted, 206..806),
    (Bug::WatchEventDropped, 0..20),
    (Bug::ProposalRetried, 0..200),
    (Bug::SnapshotWithoutLastGroup, 0..50),
    (Bug::PurgeBeyondFlushed, 0..20),
    (Bug::HeartbeatForged, 90..590),
];

#[test]
fn planted_bugs_are_found() {
    let mut missed = Vec::new();
    for (bug, seeds) in LIMITS {
        match first_that_finds(bug, seeds) {
            Some(report) => println!("{bug:?}: seed {}: {}", report.seed, report.failures[0]),
            None => missed.push(bug),
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}
