//! Locks and elections beside etcd's: random sessions that wait for each other.
//!
//! More: `KEELSON_DIFF_RECIPES` (runs), `KEELSON_DIFF_RECIPE_STEPS` (steps each), `KEELSON_DIFF_SEED` (first seed).

use keelson_tests::differential::recipes::{Tally, compare};
use keelson_tests::differential::run::Sides;
use keelson_tests::environment::number;
use tokio::task::JoinSet;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_wait_for_each_other_as_with_etcd() {
    let sides = Sides::subject(1);
    let first = number("KEELSON_DIFF_SEED", 3_000_000);
    let mut runs = JoinSet::new();
    for seed in first..first + number("KEELSON_DIFF_RECIPES", 4) {
        let sides = sides.clone();
        runs.spawn(async move { compare(&sides, seed, number("KEELSON_DIFF_RECIPE_STEPS", 500)).await });
    }
    let mut total = Tally::default();
    while let Some(run) = runs.join_next().await {
        match run.expect("no panic").expect("the servers start") {
            Ok(tally) => total.merge(&tally),
            Err(difference) => panic!("{difference}"),
        }
    }
    println!("{total:?}");
    let per_thousand = |count: usize| count * 1000 / total.steps;
    assert!(per_thousand(total.waited) >= 30, "too few waited: {total:?}");
    assert!(per_thousand(total.abandoned) >= 5, "too few went away: {total:?}");
    assert!(per_thousand(total.refused) >= 30, "too few refusals: {total:?}");
    assert!(per_thousand(total.observed) >= 30, "too little was observed: {total:?}");
}
