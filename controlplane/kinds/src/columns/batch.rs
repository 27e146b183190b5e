//! Table columns of Job and CronJob.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::Description::{Field, Literal};
use super::cells::*;
use super::selector::selector;
use super::workloads::{CONTAINERS, IMAGES};
use super::{AGE, Column, KindPrinter, NAME, Now, Row, age as time};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new(
        ("batch", "v1", "Job"),
        &[
            NAME,
            Column::text("Status", Literal("Status of the job.")),
            Column::text("Completions", Field("batch.v1.JobStatus", "succeeded")),
            Column::text("Duration", Literal("Time required to complete the job.")),
            AGE,
            CONTAINERS,
            IMAGES,
            SELECTOR,
        ],
        job,
    ),
    &KindPrinter::new(
        ("batch", "v1", "CronJob"),
        &[
            NAME,
            Column::text("Schedule", Field("batch.v1.CronJobSpec", "schedule")),
            Column::text("Timezone", Field("batch.v1.CronJobSpec", "timeZone")),
            Column::flag("Suspend", Field("batch.v1.CronJobSpec", "suspend")),
            Column::number("Active", Field("batch.v1.CronJobStatus", "active")),
            Column::text("Last Schedule", Field("batch.v1.CronJobStatus", "lastScheduleTime")),
            AGE,
            CONTAINERS,
            IMAGES,
            SELECTOR,
        ],
        cron_job,
    ),
];

const SELECTOR: Column = Column::text("Selector", Field("batch.v1.JobSpec", "selector")).wide();

fn job(job: &Object, now: Now) -> Row {
    let [names, images] = containers(job, "spec.template.spec.containers");
    [
        name(job),
        string_cell(status(job)),
        string_cell(completions(job)),
        string_cell(duration(job, now)),
        age(job, now),
        names,
        images,
        selector(object_at(job, "spec.selector")),
    ]
    .into()
}

fn status(job: &Object) -> &'static str {
    let is = |kind| {
        condition(job, "status.conditions", kind)
            .is_some_and(|condition| str_at(condition, "status") == "True")
    };
    match () {
        () if is("Complete") => "Complete",
        () if is("Failed") => "Failed",
        () if at(job, "metadata.deletionTimestamp").is_some() => "Terminating",
        () if is("Suspended") => "Suspended",
        () if is("FailureTarget") => "FailureTarget",
        () if is("SuccessCriteriaMet") => "SuccessCriteriaMet",
        () => "Running",
    }
}

fn completions(job: &Object) -> String {
    let succeeded = int(job, "status.succeeded");
    match (at(job, "spec.completions"), int(job, "spec.parallelism")) {
        (Some(_), _) => format!("{succeeded}/{}", int(job, "spec.completions")),
        (None, parallel @ 2..) => format!("{succeeded}/1 of {parallel}"),
        (None, _) => format!("{succeeded}/1"),
    }
}

fn duration(job: &Object, now: Now) -> String {
    let time = |path| at(job, path).and_then(Value::as_str);
    match (time("status.startTime"), time("status.completionTime")) {
        (None, _) => String::new(),
        (start, None) => now.since(start),
        (start, end) => time::elapsed(start, end).unwrap_or_default(),
    }
}

fn cron_job(job: &Object, now: Now) -> Row {
    let [names, images] = containers(job, "spec.jobTemplate.spec.template.spec.containers");
    let last = at(job, "status.lastScheduleTime").map(|_| since(job, "status.lastScheduleTime", now));
    let suspend = match at(job, "spec.suspend").and_then(Value::as_bool) {
        Some(true) => "True",
        Some(false) => "False",
        None => UNSET,
    };
    [
        name(job),
        text(job, "spec.schedule"),
        optional_or(job, "spec.timeZone", NONE),
        string_cell(suspend),
        count(job, "status.active"),
        last.unwrap_or_else(|| string_cell(NONE)),
        age(job, now),
        names,
        images,
        selector(object_at(job, "spec.jobTemplate.spec.selector")),
    ]
    .into()
}
