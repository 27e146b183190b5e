//! The slot of a CronJob that is due, and the time of its next sync.
//!
//! # Invariants
//! - Pure.
//! - Of several missed slots only the latest is made up for.
//! - The cost does not grow with the number of missed slots: it is estimated from the distance of the first two, as upstream. With
//!   an irregular schedule the search may therefore begin after the latest slot, and nothing is made up for.
//!
//! Source: k8s.io/kubernetes `pkg/controller/cronjob/utils.go`.

use std::time::Duration;

use keelson_client::Timestamp;

use super::object::CronJob;
use crate::cron::Schedule;

/// More missed slots than this are worth a warning.
const MISSED_MAX: i64 = 100;
/// A sync comes this long after its slot, in case the timer runs a little faster than the clock.
const MARGIN: Duration = Duration::from_millis(100);

/// The latest slot that has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Due {
    pub(super) at: Timestamp,
    /// Whether more than [`MISSED_MAX`] were missed.
    pub(super) is_far_behind: bool,
}

/// The schedule has no two slots in a row.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("time difference between two schedules is less than 1 second")]
pub(super) struct NoSlots;

/// The slot for which a Job is to start, within `startingDeadlineSeconds`.
pub(super) fn due(cron_job: &CronJob, schedule: &Schedule, now: Timestamp) -> Result<Option<Due>, NoSlots> {
    let deadline = cron_job.spec.starting_deadline_seconds;
    let oldest =
        deadline.map(|seconds| Timestamp::from_seconds(now.seconds().saturating_sub_unsigned(seconds)));
    let last = last_handled(cron_job, now);
    latest(schedule, oldest.map_or(last, |oldest| oldest.max(last)), now)
}

/// The time until the next slot; none if there is none.
pub(super) fn until_next(cron_job: &CronJob, schedule: &Schedule, now: Timestamp) -> Option<Duration> {
    // `@every` counts from the last slot, so the search begins there.
    let last = last_handled(cron_job, now);
    let from = latest(schedule, last, now).ok().flatten().map_or(last, |due| due.at);
    let next = schedule.next(from).filter(|next| *next > now).or_else(|| schedule.next(now))?;
    Some(next.since(now) + MARGIN)
}

fn last_handled(cron_job: &CronJob, now: Timestamp) -> Timestamp {
    cron_job.status.last_schedule_time.or(cron_job.metadata.creation_timestamp).unwrap_or(now)
}

/// The latest slot in `(after, now]`.
fn latest(schedule: &Schedule, after: Timestamp, now: Timestamp) -> Result<Option<Due>, NoSlots> {
    let first = schedule.next(after).ok_or(NoSlots)?;
    if now < first {
        return Ok(None);
    }
    let second = schedule.next(first).ok_or(NoSlots)?;
    if now < second {
        return Ok(Some(Due { at: first, is_far_behind: false }));
    }
    let distance = second.seconds() - first.seconds();
    let missed = (now.seconds() - first.seconds()).checked_div(distance).ok_or(NoSlots)? + 1;
    let start = Timestamp::from_seconds(first.seconds() + (missed - 2) * distance);
    let slots = std::iter::successors(schedule.next(start), |slot| schedule.next(*slot));
    let at = slots.take_while(|slot| *slot <= now).last();
    Ok(at.map(|at| Due { at, is_far_behind: missed > MISSED_MAX }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cron::Zone;

    /// The due slot and the seconds to the next, for a CronJob created at second 30 of 1970.
    fn check(text: &str, deadline: Option<u64>, now: i64) -> (Option<(i64, bool)>, u64) {
        let mut cron_job = CronJob::default();
        cron_job.metadata.creation_timestamp = Some(Timestamp::from_seconds(30));
        cron_job.spec.starting_deadline_seconds = deadline;
        let (schedule, now) =
            (Schedule::parse(text, &Zone::named("").unwrap()).unwrap(), Timestamp::from_seconds(now));
        let found = due(&cron_job, &schedule, now).unwrap().map(|due| (due.at.seconds(), due.is_far_behind));
        (found, until_next(&cron_job, &schedule, now).unwrap().as_secs())
    }

    #[test]
    fn only_the_latest_missed_slot_is_due() {
        assert_eq!(check("* * * * *", None, 59), (None, 1));
        assert_eq!(check("* * * * *", None, 60), (Some((60, false)), 60));
        assert_eq!(check("* * * * *", None, 6010), (Some((6000, false)), 50));
        assert_eq!(check("* * * * *", None, 6070), (Some((6060, true)), 50));
        assert_eq!(check("@every 100s", None, 350), (Some((330, false)), 80));
    }

    #[test]
    fn the_deadline_bounds_the_look_back() {
        assert_eq!(check("* * * * *", Some(20), 6070), (Some((6060, false)), 50));
        assert_eq!(check("* * * * *", Some(5), 6070), (None, 50));
        assert_eq!(check("* * * * *", Some(i64::MAX.unsigned_abs()), 70), (Some((60, false)), 50));
    }

    #[test]
    fn a_day_that_never_comes_is_an_error() {
        let schedule = Schedule::parse("0 0 31 2 *", &Zone::named("").unwrap()).unwrap();
        assert_eq!(due(&CronJob::default(), &schedule, Timestamp::from_seconds(0)), Err(NoSlots));
    }
}
