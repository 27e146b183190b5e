//! Alarms beside etcd's: raised and taken back at random, with work of every kind under them, and with a quota so small that
//! every write raises one.
//!
//! More: `KEELSON_DIFF_ALARM_OPS` (operations in each test), `KEELSON_DIFF_SEED` (first seed).

use keelson_tests::differential::generate::Profile;
use keelson_tests::differential::run::Sides;
use keelson_tests::environment::{number, sized};

use super::{compare_sides, exercised};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_operations_under_alarms_get_equal_answers() {
    let sides = Sides::subject(1);
    let total = sized("KEELSON_DIFF_ALARM_OPS", 5_000, 10_000);
    let tally = compare_sides(sides, Profile::Alarms, total, number("KEELSON_DIFF_SEED", 5_000_000)).await;
    exercised(
        &tally,
        &[("database space exceeded", 50), ("corrupt cluster", 100), ("Alarm", 500), ("Range", 500)],
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_a_quota_of_nothing_every_write_raises_the_alarm_as_with_etcd() {
    let mut sides = Sides::subject(1);
    sides.flags.push("--quota-backend-bytes=1".to_owned());
    let total = number("KEELSON_DIFF_ALARM_OPS", 10_000) / 4;
    let tally = compare_sides(sides, Profile::Alarms, total, number("KEELSON_DIFF_SEED", 5_500_000)).await;
    exercised(&tally, &[("database space exceeded", 1000), ("Alarm", 500)]);
}
