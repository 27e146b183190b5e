//! Validation of the status of Job.
//!
//! # Invariants
//! - A finished job stays finished.
//! - An existing violation is rejected only if its fields change, since the status may lag behind the spec.
//!
//! Source: k8s.io/kubernetes `pkg/apis/batch/validation` (`ValidateJobUpdateStatus`), `pkg/registry/batch/job/strategy.go`
//! (`getStatusValidationOptions`).

use std::collections::BTreeSet;

use keelson_schema::go::quoted;

use super::error_list::{ErrorList, IMMUTABLE};
use super::field_ref::FieldRef;
use super::metadata;
use crate::field::{ErrorType, FieldError};

/// Whether a condition is true.
fn is(status: &FieldRef, kind: &str) -> bool {
    let conditions = status.get("conditions");
    conditions.items().any(|one| (one.get("type").str(), one.get("status").str()) == (kind, "True"))
}

fn is_finished(status: &FieldRef) -> bool {
    is(status, "Complete") || is(status, "Failed")
}

pub(crate) fn updated(out: &mut ErrorList, job: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &job.get("metadata"), &old.get("metadata"));
    let (spec, status, before) = (job.get("spec"), job.get("status"), old.get("status"));
    for name in ["active", "succeeded", "failed", "ready", "terminating"] {
        out.not_negative(&status.get(name));
    }
    uncounted(out, &status.get("uncountedTerminatedPods"));
    terminal_conditions(out, &status, &before);
    finished_job(out, &spec, &status, &before);
    indexes(out, &spec, &status, &before);
    pods(out, &status, &before);
    success_criteria(out, &spec, &status);
    transitions(out, &spec, &status, &before);
}

/// An error about all conditions, which are not shown.
fn conditions(out: &mut ErrorList, status: &FieldRef, why: &str) {
    out.push(FieldError::new(ErrorType::Invalid, status.get("conditions").path.to_string(), why));
}

/// An error about a time; none is shown as null.
fn wrong_time(out: &mut ErrorList, at: &FieldRef, why: &str) {
    let shown = at.str_if_set().map_or_else(|| "null".to_owned(), quoted);
    out.invalid_value(at, shown, why);
}

/// The UIDs in `uncountedTerminatedPods` must be unique.
fn uncounted(out: &mut ErrorList, pods: &FieldRef) {
    let mut seen = BTreeSet::new();
    for list in ["succeeded", "failed"] {
        for pod in pods.get(list).items() {
            if pod.is_empty() {
                out.invalid(&pod, "must not be empty");
            } else if !seen.insert(pod.str()) {
                out.duplicate(&pod, pod.str());
            }
        }
    }
}

/// The terminal conditions and `completionTime`.
fn terminal_conditions(out: &mut ErrorList, status: &FieldRef, before: &FieldRef) {
    let turns = |kind| is(status, kind) != is(before, kind);
    let (complete, failed, target) =
        (is(status, "Complete"), is(status, "Failed"), is(status, "FailureTarget"));
    let (start, end) = (status.get("startTime"), status.get("completionTime"));
    let end_differs = end.str_if_set() != before.get("completionTime").str_if_set();
    let start_differs = start.str_if_set() != before.get("startTime").str_if_set();
    if complete && failed && (turns("Complete") || turns("Failed")) {
        conditions(out, status, "cannot set Complete=True and Failed=true conditions");
    }
    if complete && target && (turns("Complete") || turns("FailureTarget")) {
        conditions(out, status, "cannot set Complete=True and FailureTarget=true conditions");
    }
    if turns("Complete") || end_differs {
        match (end.is_set(), complete) {
            (true, false) => {
                wrong_time(out, &end, "cannot set completionTime when there is no Complete=True condition");
            }
            (false, true) => out.required(&end, "completionTime is required for Complete jobs"),
            _ => {}
        }
    }
    let is_reversed = start.seconds().zip(end.seconds()).is_some_and(|(start, end)| end < start);
    if is_reversed && (start_differs || end_differs) {
        wrong_time(out, &end, "must be equal to or after `startTime`");
    }
    let lost_differ = status.get("failedIndexes").str_if_set() != before.get("failedIndexes").str_if_set();
    if failed && !target && (turns("Failed") || lost_differ) {
        conditions(out, status, "cannot set Failed=True condition without the FailureTarget=true condition");
    }
    if complete && !is(status, "SuccessCriteriaMet") && (turns("Complete") || turns("SuccessCriteriaMet")) {
        let why = "cannot set Complete=True condition without the SuccessCriteriaMet=true condition";
        conditions(out, status, why);
    }
}

/// A finished job has a start time, and no active or uncounted pods.
fn finished_job(out: &mut ErrorList, spec: &FieldRef, status: &FieldRef, before: &FieldRef) {
    if !is_finished(status) {
        return;
    }
    let ends = !is_finished(before);
    let (active, start) = (status.get("active"), status.get("startTime"));
    if active.number() > 0 && (ends || active.number() != before.get("active").number()) {
        out.invalid_value(&active, active.number(), "active>0 is invalid for finished job");
    }
    let never_runs = spec.get("suspend").flag() && spec.get("completions").number_if_set() == Some(0);
    if !start.is_set() && (ends || before.get("startTime").is_set()) && !never_runs {
        out.required(&start, "startTime is required for finished job");
    }
    let (pods, pods_before) = (status.get("uncountedTerminatedPods"), before.get("uncountedTerminatedPods"));
    let (succeeded, failed) = (pods.get("succeeded"), pods.get("failed"));
    let differ = succeeded.list() != pods_before.get("succeeded").list()
        || failed.list() != pods_before.get("failed").list();
    if succeeded.len() + failed.len() > 0 && (ends || differ) {
        let shown = |list: &FieldRef| {
            let pods: Vec<String> = list.strings().map(quoted).collect();
            if list.is_set() { format!("[{}]", pods.join(",")) } else { "null".to_owned() }
        };
        let shown = format!("{{\"Succeeded\":{},\"Failed\":{}}}", shown(&succeeded), shown(&failed));
        out.invalid_value(&pods, shown, "must be empty for finished job");
    }
}

/// `completedIndexes` and `failedIndexes`.
fn indexes(out: &mut ErrorList, spec: &FieldRef, status: &FieldRef, before: &FieldRef) {
    let (done, lost) = (status.get("completedIndexes"), status.get("failedIndexes"));
    let done_differs = done.str() != before.get("completedIndexes").str();
    let lost_differs = lost.str_if_set() != before.get("failedIndexes").str_if_set();
    let count = spec.get("completions").number_if_set();
    let has_limit = spec.get("backoffLimitPerIndex").is_set();
    if let Some(count) = count {
        let parts =
            [(&done, done_differs, "completedIndexes"), (&lost, lost_differs && has_limit, "failedIndexes")];
        for (at, _, name) in parts.into_iter().filter(|(_, differs, _)| *differs) {
            if let Err(why) = check_indexes(at.str(), count) {
                out.invalid(at, format!("error parsing {name}: {why}"));
            }
        }
    }
    if done_differs && !done.is_empty() && spec.get("completionMode").str() != "Indexed" {
        out.invalid(&done, "cannot set non-empty completedIndexes when non-indexed completion mode");
    }
    if lost_differs && lost.is_set() && !has_limit {
        out.invalid(&lost, "cannot set non-null failedIndexes when backoffLimitPerIndex is null");
    }
    if (done_differs || lost_differs)
        && let Some(both) = count.and_then(|count| overlap(done.str(), lost.str(), count))
    {
        out.invalid(&lost, format!("failedIndexes and completedIndexes overlap at index: {both}"));
    }
}

/// The first and the last index of a part such as `3-5` or `7`.
fn interval(text: &str, count: i64) -> Result<(i64, i64), String> {
    let index = |text: &str| {
        let index: i64 = text
            .parse()
            .map_err(|_| format!("cannot convert string to integer for index: {}", quoted(text)))?;
        if index >= count { Err(format!("too large index: {}", quoted(text))) } else { Ok(index) }
    };
    let parts: Vec<&str> = text.split('-').collect();
    match parts[..] {
        [one] => index(one).map(|one| (one, one)),
        [first, last] => {
            let (first, last) = (index(first)?, index(last)?);
            if first >= last { Err(not_increasing(first, last)) } else { Ok((first, last)) }
        }
        _ => {
            let rule =
                "violates the requirement that an index interval can have at most two parts separated by '-'";
            Err(format!("the fragment {} {rule}", quoted(text)))
        }
    }
}

fn not_increasing(previous: i64, current: i64) -> String {
    format!("non-increasing order, previous: {previous}, current: {current}")
}

fn check_indexes(text: &str, count: i64) -> Result<(), String> {
    let mut previous = None;
    for part in text.split(',').filter(|_| !text.is_empty()) {
        let (first, last) = interval(part, count)?;
        if let Some(previous) = previous.filter(|previous| *previous >= first) {
            return Err(not_increasing(previous, first));
        }
        previous = Some(last);
    }
    Ok(())
}

/// The first index that is in both; parse errors are reported elsewhere.
fn overlap(done: &str, lost: &str, count: i64) -> Option<i64> {
    let read = |text: &str| text.split(',').filter_map(|part| interval(part, count).ok()).collect::<Vec<_>>();
    let (done, lost) = (read(done), read(lost));
    let (mut at, mut other) = (0, 0);
    while let (Some(one), Some(two)) = (done.get(at), lost.get(other)) {
        if one.0 <= two.1 && two.0 <= one.1 {
            return Some(one.0.max(two.0));
        }
        if one.0 <= two.0 { at += 1 } else { other += 1 }
    }
    None
}

fn pods(out: &mut ErrorList, status: &FieldRef, before: &FieldRef) {
    let differs = |name| status.get(name).number_if_set() != before.get(name).number_if_set();
    let (ending, ready) = (status.get("terminating"), status.get("ready"));
    let ends = is_finished(status) != is_finished(before);
    if ending.number() > 0 && is_finished(status) && (ends || differs("terminating")) {
        out.invalid_value(&ending, ending.number(), "terminating>0 is invalid for finished job");
    }
    let active = status.get("active").number();
    if ready.number() > active && (differs("ready") || active != before.get("active").number()) {
        out.invalid_value(&ready, ready.number(), "cannot set more ready pods than active");
    }
}

/// `SuccessCriteriaMet` excludes failure, and a job with a success policy needs it to complete.
fn success_criteria(out: &mut ErrorList, spec: &FieldRef, status: &FieldRef) {
    let met = is(status, "SuccessCriteriaMet");
    if met && is(status, "Failed") {
        conditions(out, status, "cannot set SuccessCriteriaMet=True and Failed=true conditions");
    }
    if met && is(status, "FailureTarget") {
        conditions(out, status, "cannot set SuccessCriteriaMet=True and FailureTarget=true conditions");
    }
    if spec.get("successPolicy").is_set() && !met && is(status, "Complete") {
        let why = "cannot set Complete=True for Job with SuccessPolicy unless SuccessCriteriaMet=True";
        conditions(out, status, why);
    }
}

/// Conditions, counters and times that cannot be reverted.
fn transitions(out: &mut ErrorList, spec: &FieldRef, status: &FieldRef, before: &FieldRef) {
    for kind in ["Failed", "Complete", "FailureTarget"] {
        if is(before, kind) && !is(status, kind) {
            conditions(out, status, &format!("cannot disable the terminal {kind}=True condition"));
        }
    }
    let is_elastic = spec.get("completionMode").str() == "Indexed"
        && spec.get("completions").number_if_set() == spec.get("parallelism").number_if_set();
    for (name, may_fall) in [("failed", false), ("succeeded", is_elastic)] {
        let count = status.get(name);
        if count.number() < before.get(name).number() && !may_fall {
            out.invalid_value(&count, count.number(), format!("cannot decrease the {name} counter"));
        }
    }
    let (end, end_before) = (status.get("completionTime"), before.get("completionTime"));
    if end.is_set() && end_before.is_set() && end.str() != end_before.str() {
        wrong_time(out, &end, IMMUTABLE);
    }
    let (start, start_before) = (status.get("startTime"), before.get("startTime"));
    let is_false = |status: &FieldRef| {
        let conditions = status.get("conditions");
        conditions
            .items()
            .any(|one| (one.get("type").str(), one.get("status").str()) == ("Suspended", "False"))
    };
    let resumes = is(before, "Suspended") && is_false(status);
    let differs = start_before.is_set() && start.str_if_set() != start_before.str_if_set();
    if differs && !resumes && !spec.get("suspend").flag() {
        wrong_time(out, &start, "field is immutable for unsuspended job once set");
    }
    let (met, was_met) = (is(status, "SuccessCriteriaMet"), is(before, "SuccessCriteriaMet"));
    if was_met && !met {
        conditions(out, status, "cannot disable the SuccessCriteriaMet=True condition");
    }
    if is(before, "Complete") && !was_met && met {
        let why = "cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions";
        conditions(out, status, why);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_are_read_as_upstream() {
        assert_eq!(check_indexes("", 4), Ok(()));
        assert_eq!(check_indexes("0,2-3", 4), Ok(()));
        let refused = |text| check_indexes(text, 4).unwrap_err();
        assert_eq!(refused("a"), "cannot convert string to integer for index: \"a\"");
        assert_eq!(refused("4"), "too large index: \"4\"");
        assert_eq!(refused("2-1"), "non-increasing order, previous: 2, current: 1");
        assert_eq!(refused("1,1"), "non-increasing order, previous: 1, current: 1");
        assert!(refused("0-1-2").contains("at most two parts"));
        assert_eq!(overlap("0-2", "3", 4), None);
        assert_eq!(overlap("0,2-3", "1,3", 4), Some(3));
    }
}
