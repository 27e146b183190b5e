//! The schedules of CronJobs, in a zone whose clock changes.
//!
//! Holds: a schedule is refused, or its slots go forward in whole seconds.

use keelson_client::Timestamp;
use keelson_controllers::cron::{Schedule, Zone};

use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "schedules",
    rule: "a schedule is refused, or its slots go forward in whole seconds",
    seeds,
    run,
    input_bytes_max: 80,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

/// An hour before the clocks of Berlin go back.
const START: Timestamp = Timestamp::from_seconds(1_792_886_400);

fn seeds() -> Vec<Vec<u8>> {
    let seeds =
        ["0 2 * * *", "5/20 1,3-7/2 ? jan-OCT sun", "0 0 30 2 *", "@every 1h30m", "TZ=Asia/Kolkata @daily"];
    seeds.map(|seed| seed.as_bytes().to_vec()).into()
}

fn run(bytes: &[u8]) {
    let (text, zone) =
        (String::from_utf8_lossy(bytes), Zone::named("Europe/Berlin").expect("it is compiled in"));
    let Ok(schedule) = Schedule::parse(&text, &zone) else { return };
    let mut last = START;
    for _ in 0..3 {
        let Some(slot) = schedule.next(last) else { return };
        assert!(
            slot > last && slot == Timestamp::from_seconds(slot.seconds()),
            "{text}: {slot:?} after {last:?}"
        );
        last = slot;
    }
}
