//! The JSON gateway beside etcd's: random requests, good and damaged.
//!
//! More: `KEELSON_DIFF_GATEWAY` (requests in each run), `KEELSON_DIFF_SEED` (first seed); `KEELSON_DIFF_TALLY=1` lists the answers.

use keelson_tests::differential::gateway::{Tally, compare};
use keelson_tests::differential::run::Sides;
use keelson_tests::environment::{number, switch};
use tokio::task::JoinSet;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_gateway_answers_good_and_bad_requests_as_etcds_does() {
    let sides = Sides::subject(1);
    let first = number("KEELSON_DIFF_SEED", 4_000_000);
    let mut runs = JoinSet::new();
    for seed in first..first + number("KEELSON_DIFF_GATEWAYS", 2) {
        let sides = sides.clone();
        runs.spawn(async move { compare(&sides, seed, number("KEELSON_DIFF_GATEWAY", 2_000)).await });
    }
    let mut total = Tally::new();
    let mut differences = Vec::new();
    while let Some(run) = runs.join_next().await {
        match run.expect("no panic").expect("the servers start") {
            Ok(tally) => tally.into_iter().for_each(|(kind, count)| *total.entry(kind).or_default() += count),
            Err(difference) => differences.push(difference),
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
    if switch("KEELSON_DIFF_TALLY") {
        total.iter().for_each(|(kind, count)| println!("{count:>6} {kind}"));
    }
    let all: usize = total.values().sum();
    for (kind, per_thousand) in [
        ("200", 300),
        ("400 proto:", 30),
        ("404", 10),
        ("501", 10),
        ("401", 2),
        ("403", 2),
        ("unexpected EOF", 3),
    ] {
        let count: usize = total.iter().filter(|(name, _)| name.contains(kind)).map(|(_, count)| count).sum();
        assert!(count * 1000 >= per_thousand * all, "{kind}: only {count} of {all} answers");
    }
}
