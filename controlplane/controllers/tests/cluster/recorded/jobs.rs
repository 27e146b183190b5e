//! Jobs and CronJobs beside upstream's controllers.
//!
//! A recording cannot set the clock. So the CronJobs run on February 29, whose last slot is the same for the recording and the
//! replay until 2028, and a scenario makes a slot due by writing an earlier `lastScheduleTime`.

use super::{Recording, stories};

#[test]
fn jobs_settle_as_with_upstreams_controller() {
    let controllers = &["job", "garbagecollector", "resourcequota"];
    Recording { controllers, scenarios: stories("jobs.json"), differences: &[] }.replay();
}

#[test]
fn cron_jobs_settle_as_with_upstreams_controller() {
    let controllers = &["cronjob", "job", "garbagecollector", "resourcequota"];
    Recording { controllers, scenarios: stories("cronjobs.json"), differences: &[] }.replay();
}
