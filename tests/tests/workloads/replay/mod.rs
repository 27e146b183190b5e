//! Our scheduler's decisions, read from the store's history and judged by upstream's scheduler (`tests/peers/scheduler`).
//!
//! `workload.rs` runs pods on the whole program, `history.rs` reads what happened, and `order.rs` looks for an order of the decisions
//! in which upstream agrees with each. `KEELSON_TEST_REPLAY_ROUNDS` and `KEELSON_TEST_SEED` give longer and other runs.

mod history;
mod oracle;
mod order;
mod workload;

use keelson_tests::environment::number;
use keelson_tests::peers::Program;

use crate::workloads::{cluster, text};
use history::{Change, History, Write};
use oracle::Oracle;
use workload::{DISLIKED, NODES, Workload};

#[test]
#[ignore = "stage kubernetes"]
fn upstream_agrees_with_every_decision_in_the_history() {
    let program = Program::KubeScheduling.require();
    let Some((server, kubectl)) = cluster(NODES) else { return };
    let (seed, rounds) = (number("KEELSON_TEST_SEED", 7), number("KEELSON_TEST_REPLAY_ROUNDS", 5));
    let (mut workload, mut history) = (Workload::begin(&kubectl, seed), History::new(server.store()));
    for round in 0..rounds {
        workload.play(round);
        // Before the store is compacted.
        history.read();
    }
    drop(server);

    let changes = history.changes();
    let mut oracle = Oracle::start(&program);
    let replayed = order::find(changes, &mut oracle)
        .unwrap_or_else(|wrong| panic!("broken promise, with seed {seed}: {wrong}"));
    println!("{replayed:?}");
    assert!(replayed.bindings >= 5 * rounds && replayed.nominations >= rounds / 3, "{replayed:?}");

    // Planted among the first three pods, which are in flight together: the node of a rival, and one that is feasible but not the best.
    let is_apart = |change: &&Change| {
        change.write == Some(Write::Binding) && change.object()["metadata"]["labels"]["app"] == "apart"
    };
    let apart: Vec<&Change> = changes.iter().filter(is_apart).collect();
    for node in [text(apart[0].object(), "/spec/nodeName"), DISLIKED] {
        let wrong =
            order::find(&moved(changes, apart[1], node), &mut oracle).expect_err("a wrong node is found");
        assert!(wrong.starts_with("no order justifies") && wrong.contains("/apart-"), "{wrong}");
    }
}

/// The history with another node for the pod of a binding.
fn moved(changes: &[Change], binding: &Change, node: &str) -> Vec<Change> {
    let mut changes = changes.to_vec();
    let later =
        changes.iter_mut().filter(|change| change.key == binding.key && change.revision >= binding.revision);
    for pod in later.filter_map(|change| change.after.as_mut()) {
        pod["spec"]["nodeName"] = node.into();
    }
    changes
}
