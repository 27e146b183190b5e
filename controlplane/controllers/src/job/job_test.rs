//! The pure parts of a sync together, in states that a running cluster reaches only by accident.

use super::*;

const NOW: Timestamp = Timestamp::from_seconds(1000);

fn job(spec: Value, status: Value) -> LiveJob {
    let mut job =
        json!({ "spec": { "parallelism": 3, "completions": 3, "backoffLimit": 6 }, "status": status });
    spec.as_object().unwrap().iter().for_each(|(name, value)| job["spec"][name] = value.clone());
    serde_json::from_value(job).unwrap()
}

/// A pod with the finalizer, whose UID is its name.
fn pod(name: &str, phase: &str, index: Option<i32>, version: u64) -> Arc<Pod> {
    let metadata = json!({
        "name": name, "uid": name, "resourceVersion": version.to_string(), "finalizers": [FINALIZER],
        "annotations": { "batch.kubernetes.io/job-completion-index": index.unwrap_or(-1).to_string() },
    });
    Arc::new(serde_json::from_value(json!({ "metadata": metadata, "status": { "phase": phase } })).unwrap())
}

fn names(pods: &[&JobPod]) -> Vec<String> {
    let mut names: Vec<String> = pods.iter().map(|pod| pod.pod.metadata.name.to_string()).collect();
    names.sort();
    names
}

#[test]
fn a_pod_counts_once_at_every_stage_of_its_way() {
    let job =
        job(json!({}), json!({ "succeeded": 1, "uncountedTerminatedPods": { "succeeded": ["listed"] } }));
    let mut memory = Memory::default();
    memory.untracked.insert("counted".into());
    let pods = ["counted", "listed", "new"].map(|name| pod(name, "Succeeded", None, 1));
    let pods = memory.classify(pods.into(), &job.spec);
    let tally = Tally::new(&job, &pods, memory.backoff);
    assert_eq!(tally.succeeded, 3);

    let mut status = job.status.clone();
    let listed = tracking::list(&mut status, &tally, None, NOW);
    assert_eq!(names(&listed.pods), ["listed", "new"]);
    tracking::settle(&mut status, &HashSet::from([&Uid::from("new")]));
    assert_eq!((status.succeeded, status.uncounted_terminated_pods.count()), (2, 1));
    assert!(!tracking::finish(&mut status, &tally.completed().unwrap(), NOW), "one is uncounted");
}

#[test]
fn five_hundred_pods_are_counted_in_a_round() {
    let job = job(json!({ "completions": 501 }), json!({}));
    let pods = (0..501).map(|number| pod(&number.to_string(), "Succeeded", None, 1)).collect();
    let pods = Memory::default().classify(pods, &job.spec);
    let (tally, mut status) = (Tally::new(&job, &pods, Memory::default().backoff), Status::default());
    let listed = tracking::list(&mut status, &tally, None, NOW);
    assert_eq!((listed.pods.len(), listed.is_complete), (500, false));
    assert_eq!(status.uncounted_terminated_pods.count(), 500);
}

#[test]
fn pods_without_an_index_of_their_own_go_first() {
    let job = job(json!({ "completionMode": "Indexed" }), json!({}));
    let pods = vec![
        pod("running", "Running", Some(0), 1),
        pod("double", "Pending", Some(0), 1),
        pod("beyond", "Running", Some(3), 1),
        pod("none", "Running", None, 1),
    ];
    let pods = Memory::default().classify(pods, &job.spec);
    let Step::Delete(surplus) = Step::next(&Tally::new(&job, &pods, Memory::default().backoff), NOW) else {
        panic!("nothing is deleted")
    };
    assert_eq!(names(&surplus), ["beyond", "double", "none"]);
}

#[test]
fn an_index_is_never_both_succeeded_and_failed() {
    let spec = json!({ "completionMode": "Indexed", "backoffLimitPerIndex": 0 });
    let job = job(spec, json!({ "failedIndexes": "1" }));
    let pods = [("a", "Succeeded", 0), ("b", "Failed", 0), ("c", "Succeeded", 1)];
    let pods = pods.map(|(name, phase, index)| pod(name, phase, Some(index), 1));
    let pods = Memory::default().classify(pods.into(), &job.spec);
    let tally = Tally::new(&job, &pods, Memory::default().backoff);
    assert_eq!([tally.succeeded_indexes.to_string(), tally.failed_indexes.to_string()], ["0", "1"]);
}

#[test]
fn a_new_leader_believes_no_pod_that_is_older_than_its_list() {
    let listed = json!({ "metadata": { "uid": "kept", "resourceVersion": "8" } });
    let list = json!({ "metadata": { "resourceVersion": "10" }, "items": [listed] });
    let memory = Memory::from(serde_json::from_value::<PodList>(list).unwrap());
    let fresh = |pods: &[(&str, u64)]| {
        let pods = pods.iter().map(|(name, version)| pod(name, "Succeeded", None, *version)).collect();
        memory.fresh(pods, &Selector::default()).map(|pods| pods.len())
    };
    assert_eq!(fresh(&[("kept", 8), ("new", 11), ("counted and gone", 9)]), Some(2));
    assert_eq!(fresh(&[("kept", 7)]), None);
}
