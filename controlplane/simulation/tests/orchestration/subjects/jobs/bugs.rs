//! For each invariant of Jobs and CronJobs, a planted bug that it has to find.

use bytes::Bytes;
use http::{Method, Request};
use serde_json::{Value, json};

use super::Jobs;
use crate::planted::{Bug, change};

fn finds(bug: Bug, invariant: &'static str) {
    crate::finds_among(&[|| Box::new(Jobs::default())], bug, invariant);
}

/// Changes the status in a write of a resource's status.
fn change_status(request: &mut Request<Bytes>, resource: &str, edit: impl FnOnce(&mut Value)) {
    let path = request.uri().path();
    if request.method() == Method::PUT && path.contains(&format!("/{resource}/")) && path.ends_with("/status")
    {
        change(request, |object| edit(&mut object["status"]));
    }
}

fn creates_pod(request: &Request<Bytes>) -> bool {
    request.method() == Method::POST && request.uri().path().ends_with("/pods")
}

#[test]
fn a_pod_that_counts_twice_is_found() {
    let bug = Bug::OnRequest(|request| {
        change_status(request, "jobs", |status| {
            status["succeeded"] = (2 * status["succeeded"].as_u64().unwrap_or_default()).into();
        });
    });
    finds(bug, "counted once");
}

#[test]
fn a_finalizer_that_goes_before_the_status_is_found() {
    let bug = Bug::OnRequest(|request| {
        change_status(request, "jobs", |status| status["uncountedTerminatedPods"] = json!({}));
    });
    finds(bug, "no success lost");
}

#[test]
fn a_pod_beyond_the_parallelism_is_found() {
    finds(Bug::Doubles(creates_pod), "within parallelism");
}

#[test]
fn two_pods_of_an_index_are_found() {
    finds(Bug::Doubles(creates_pod), "one pod per index");
}

#[test]
fn a_job_that_ends_before_its_pods_is_found() {
    let bug = Bug::OnRequest(|request| {
        change_status(request, "jobs", |status| {
            let conditions =
                ["FailureTarget", "Failed"].map(|kind| json!({ "type": kind, "status": "True" }));
            *status = json!({ "startTime": status["startTime"], "conditions": conditions });
        });
    });
    finds(bug, "ends after its pods");
}

#[test]
fn a_slot_that_runs_twice_is_found() {
    let bug = Bug::OnRequest(|request| {
        change_status(request, "cronjobs", |status| status["lastScheduleTime"] = Value::Null);
        if request.method() == Method::POST && request.uri().path().ends_with("/jobs") {
            change(request, |job| job["metadata"]["generateName"] = job["metadata"]["name"].take());
        }
    });
    finds(bug, "one job per slot");
}

#[test]
fn finalizers_that_stay_are_found() {
    let bug = Bug::OnRequest(|request| {
        if String::from_utf8_lossy(request.body()).contains("$deleteFromPrimitiveList/finalizers") {
            *request.method_mut() = Method::GET;
        }
    });
    finds(bug, "settles");
}
