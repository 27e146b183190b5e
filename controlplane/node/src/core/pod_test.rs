//! The status patches of a pod, one by one.

use serde::Deserialize;
use serde_json::json;

use super::super::container::{ContainerId, Image};
use super::super::patch;
use super::*;
use crate::runtime::{End, Pull, PullError, Run};

const ID: ContainerId = ContainerId([7; 32]);

/// A pod on its way, with what the API has of it.
struct Story {
    object: Value,
    machine: Pod,
    /// Seconds since it was accepted.
    now: i64,
    events: Vec<String>,
}

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_seconds(1_767_322_800 + seconds)
}

fn object(spec: Value) -> Value {
    json!({
        "metadata": { "name": "p", "namespace": "n", "uid": "u", "generation": 1 },
        "spec": spec,
        "status": {
            "phase": "Pending", "qosClass": "BestEffort",
            "conditions": [condition("PodScheduled", "True", "", "", 0)],
        },
    })
}

fn condition(kind: &str, status: &str, reason: &str, message: &str, since: i64) -> Value {
    let mut condition = json!({
        "type": kind, "status": status, "observedGeneration": 1, "lastProbeTime": null, "lastTransitionTime": at(since),
    });
    for (name, text) in [("reason", reason), ("message", message)] {
        if !text.is_empty() {
            condition[name] = text.into();
        }
    }
    condition
}

impl Story {
    fn new(spec: Value) -> Story {
        let object = object(spec);
        let machine = Pod::accepted(&Manifest::deserialize(&object).unwrap(), at(0));
        Story { object, machine, now: 0, events: Vec::new() }
    }

    fn turn(&mut self, reports: Vec<Report>) -> SyncResult {
        let pod = Manifest::deserialize(&self.object).unwrap();
        let turn = self.machine.sync(&pod, reports, at(self.now));
        self.events.extend(turn.events.iter().map(|event| format!("{}: {}", event.reason, event.message)));
        turn
    }

    /// The patch that the API gets now.
    fn patch(&mut self) -> Value {
        let pod = Manifest::deserialize(&self.object).unwrap();
        let host = ["198.18.0.1".parse().unwrap()];
        let status = self.machine.status(&self.object, &pod, &host, at(self.now));
        let patch = patch::between(&self.object["status"], &status).unwrap_or_default();
        self.object["status"] = status;
        patch
    }

    /// Up to the first container that runs.
    fn started(spec: Value) -> Story {
        let mut story = Story::new(spec);
        story.turn(Vec::new());
        assert_eq!(story.turn(Vec::new()).actions, [Action::RunPodSandbox]);
        let turn =
            story.turn(vec![Report::SandboxRunning(["10.0.0.2".parse().unwrap()].into_iter().collect())]);
        assert_eq!(turn.actions, [Action::StartContainer { at: 0, attempt: 0 }]);
        story.turn(vec![Report::Pulled { at: 0, pull: None }, started(0)]);
        story.patch();
        story
    }

    fn container(&self, list: &str, at: usize) -> &Value {
        &self.object["status"][list][at]
    }
}

fn image() -> Image {
    Image { name: "docker.io/library/i:latest".into(), id: "docker.io/library/i@sha256:00".into() }
}

fn started(at: usize) -> Report {
    Report::Started { at, run: Run { id: ID, image: image().into(), ..Run::default() }, has_hook: false }
}

fn exited(at: usize, code: i32) -> Report {
    let reason = if code == 0 { "Completed" } else { "Error" }.into();
    Report::Exited { at, id: ID, end: End { code, reason, ..End::default() } }
}

fn one(policy: &str) -> Value {
    json!({ "restartPolicy": policy, "containers": [{ "name": "c", "image": "i" }] })
}

/// The order of conditions, which is part of each patch that changes some.
fn order() -> Value {
    ["PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled"]
        .map(|kind| json!({ "type": kind }))
        .to_vec()
        .into()
}

#[test]
fn a_pod_is_accepted_and_starts() {
    let mut story = Story::new(one("Always"));
    assert!(story.turn(Vec::new()).must_report);
    let unready = "containers with unready status: [c]";
    let waiting = json!({
        "name": "c", "image": "i", "imageID": "", "restartCount": 0, "ready": false, "started": false,
        "state": { "waiting": { "reason": "ContainerCreating" } }, "lastState": {},
    });
    assert_eq!(
        story.patch(),
        json!({
            "observedGeneration": 1,
            "startTime": at(0),
            "hostIP": "198.18.0.1",
            "hostIPs": [{ "ip": "198.18.0.1" }],
            "resources": {},
            "containerStatuses": [waiting],
            "conditions": [
                condition("PodReadyToStartContainers", "False", "PodSandboxNotReady", "no pod sandbox exists", 0),
                condition("Initialized", "True", "", "", 0),
                condition("Ready", "False", "ContainersNotReady", unready, 0),
                condition("ContainersReady", "False", "ContainersNotReady", unready, 0),
            ],
            "$setElementOrder/conditions": order(),
        })
    );
    assert_eq!(story.turn(Vec::new()).actions, [Action::RunPodSandbox]);
    story.now = 1;
    story.turn(vec![Report::SandboxRunning(["10.0.0.2".parse().unwrap()].into_iter().collect())]);
    assert_eq!(
        story.patch(),
        json!({
            "podIP": "10.0.0.2",
            "podIPs": [{ "ip": "10.0.0.2" }],
            "conditions": [{
                "type": "PodReadyToStartContainers", "status": "True", "reason": null, "message": null,
                "lastTransitionTime": at(1),
            }],
            "$setElementOrder/conditions": order(),
        })
    );
    story.now = 3;
    let time = Duration::from_millis(1500);
    story.turn(vec![
        Report::Pulling { at: 0 },
        Report::Pulled { at: 0, pull: Some(Pull { time, time_with_waiting: time, size: 42 }) },
        Report::Created { at: 0 },
        started(0),
    ]);
    let is_true = |kind: &str| json!({ "type": kind, "status": "True", "reason": null, "message": null, "lastTransitionTime": at(3) });
    let running = json!({
        "name": "c", "image": "docker.io/library/i:latest", "imageID": "docker.io/library/i@sha256:00",
        "containerID": format!("containerd://{}", "07".repeat(32)), "restartCount": 0, "ready": true, "started": true,
        "state": { "running": { "startedAt": at(3) } }, "lastState": {}, "resources": {},
    });
    assert_eq!(
        story.patch(),
        json!({
            "phase": "Running",
            "containerStatuses": [running],
            "conditions": [is_true("Ready"), is_true("ContainersReady")],
            "$setElementOrder/conditions": order(),
        })
    );
    assert_eq!(
        story.events,
        [
            "Pulling: Pulling image \"i\"",
            "Pulled: Successfully pulled image \"i\" in 1.5s (1.5s including waiting). Image size: 42 bytes.",
            "Created: Container created",
            "Started: Container started",
        ]
    );
    assert_eq!((story.turn(Vec::new()), story.patch()), (SyncResult::default(), Value::Null), "it is idle");
}

#[test]
fn a_pod_that_does_not_fit_fails_at_once() {
    let object = object(one("Always"));
    let pod = Manifest::deserialize(&object).unwrap();
    let rejection = Rejection { reason: "OutOfcpu".to_owned(), message: "too little".to_owned() };
    let (machine, event) = Pod::rejected(rejection, at(0));
    assert_eq!((event.reason.as_str(), event.message.as_str()), ("OutOfcpu", "too little"));
    let status = machine.status(&object, &pod, &[], at(0));
    assert_eq!(
        patch::between(&object["status"], &status).unwrap(),
        json!({
            "phase": "Failed", "reason": "OutOfcpu", "message": "Pod was rejected: too little", "startTime": at(0),
            "observedGeneration": 1, "conditions": null,
        })
    );
}

#[test]
fn a_container_that_crashes_starts_again_and_then_waits() {
    let mut story = Story::started(one("Always"));
    story.now = 5;
    let turn = story.turn(vec![exited(0, 3)]);
    assert!(turn.must_report && turn.actions.is_empty(), "the end is shown before the next run: {turn:?}");
    let patch = story.patch();
    assert_eq!(patch["phase"], Value::Null);
    let ended = json!({ "terminated": {
        "exitCode": 3, "reason": "Error", "startedAt": at(0), "finishedAt": at(5),
        "containerID": format!("containerd://{}", "07".repeat(32)),
    } });
    assert_eq!(patch["containerStatuses"][0]["state"], ended);
    assert_eq!(story.turn(Vec::new()).actions, [Action::StartContainer { at: 0, attempt: 1 }]);
    story.turn(vec![started(0)]);
    story.patch();
    let shown = story.container("containerStatuses", 0);
    assert_eq!((&shown["restartCount"], &shown["lastState"]), (&json!(1), &ended));

    story.now = 6;
    story.turn(vec![exited(0, 3)]);
    story.patch();
    let turn = story.turn(Vec::new());
    assert_eq!((turn.actions, turn.next), (vec![], Some(at(16))));
    story.patch();
    let shown = story.container("containerStatuses", 0);
    let message = "back-off 10s restarting failed container=c pod=p_n(u)";
    assert_eq!(shown["state"], json!({ "waiting": { "reason": "CrashLoopBackOff", "message": message } }));
    assert_eq!(shown["lastState"]["terminated"]["finishedAt"], json!(at(6)));
    assert_eq!(story.object["status"]["phase"], "Running");
    assert_eq!(story.events.last().unwrap(), "BackOff: Back-off restarting failed container c in pod p_n(u)");
    let told = story.events.len();
    story.now = 10;
    story.turn(Vec::new());
    assert_eq!(story.events.len(), told, "it is told once");
    story.now = 16;
    assert_eq!(story.turn(Vec::new()).actions, [Action::StartContainer { at: 0, attempt: 2 }]);
}

#[test]
fn a_pod_that_is_done_succeeds_or_fails() {
    for (policy, code, phase, reason) in [
        ("Never", 0, "Succeeded", "PodCompleted"),
        ("OnFailure", 0, "Succeeded", "PodCompleted"),
        ("Never", 4, "Failed", "PodFailed"),
    ] {
        let mut story = Story::started(one(policy));
        story.now = 5;
        assert_eq!(story.turn(vec![exited(0, code)]).actions, [Action::StopPodSandbox]);
        story.turn(vec![Report::SandboxStopped]);
        assert!(story.machine.is_terminated());
        let patch = story.patch();
        assert_eq!(patch["phase"], phase);
        let is_false = |kind: &str| json!({ "type": kind, "status": "False", "reason": reason, "lastTransitionTime": at(5) });
        let not_ready = json!({
            "type": "PodReadyToStartContainers", "status": "False", "reason": "PodSandboxNotReady",
            "message": "pod sandbox is not ready", "lastTransitionTime": at(5),
        });
        let mut conditions = vec![not_ready, is_false("Ready"), is_false("ContainersReady")];
        if phase == "Succeeded" {
            conditions.insert(1, json!({ "type": "Initialized", "reason": "PodCompleted" }));
        }
        assert_eq!(patch["conditions"], Value::from(conditions));
        assert_eq!(story.object["status"]["podIP"], "10.0.0.2", "its address stays");
        assert_eq!(story.container("containerStatuses", 0)["state"]["terminated"]["exitCode"], code);
    }
}

#[test]
fn a_deleted_pod_stops_and_shows_that() {
    for (code, phase) in [(0, "Succeeded"), (137, "Failed")] {
        let mut story = Story::started(one("Always"));
        story.now = 10;
        story.object["metadata"]["deletionTimestamp"] = json!(at(40));
        story.object["metadata"]["deletionGracePeriodSeconds"] = 30.into();
        let stop =
            |seconds| Action::StopContainer { at: 0, id: ID, grace_period: Duration::from_secs(seconds) };
        assert_eq!(story.turn(Vec::new()).actions, [stop(30)]);
        assert_eq!(story.events.last().unwrap(), "Killing: Stopping container c");
        assert_eq!(story.patch(), Value::Null, "it is ready until it ends");
        // Less time holds at once.
        story.object["metadata"]["deletionTimestamp"] = json!(at(15));
        assert_eq!(story.turn(Vec::new()).actions, [stop(5)]);
        assert!(story.turn(Vec::new()).actions.is_empty());
        story.now = 12;
        assert_eq!(story.turn(vec![exited(0, code)]).actions, [Action::StopPodSandbox]);
        story.turn(vec![Report::SandboxStopped]);
        assert_eq!(story.patch()["phase"], phase);
        assert!(story.machine.is_terminated());
    }
}

#[test]
fn a_pod_that_never_started_fails_when_it_is_deleted() {
    let mut story = Story::new(one("Always"));
    story.turn(Vec::new());
    story.patch();
    story.object["metadata"]["deletionTimestamp"] = json!(at(0));
    story.turn(Vec::new());
    assert_eq!(story.patch()["phase"], "Failed");
    let state = &story.container("containerStatuses", 0)["state"]["terminated"];
    assert_eq!((&state["reason"], &state["exitCode"]), (&json!("ContainerStatusUnknown"), &json!(137)));
}

#[test]
fn init_containers_run_in_order() {
    let spec = json!({
        "restartPolicy": "Always",
        "initContainers": [
            { "name": "z", "image": "i" },
            { "name": "side", "image": "i", "restartPolicy": "Always" },
            { "name": "a", "image": "i" },
        ],
        "containers": [{ "name": "y", "image": "i" }, { "name": "x", "image": "i" }],
    });
    let mut story = Story::started(spec);
    let status = |story: &Story| {
        let conditions = story.object["status"]["conditions"].as_array().unwrap();
        let initialized = conditions.iter().find(|condition| condition["type"] == "Initialized").unwrap();
        format!("{} {}", story.object["status"]["phase"], initialized["message"])
    };
    assert_eq!(status(&story), "\"Pending\" \"containers with incomplete status: [z side a]\"");
    assert_eq!(story.container("containerStatuses", 0)["state"]["waiting"]["reason"], "PodInitializing");
    let start = |at| Action::StartContainer { at, attempt: 0 };
    assert_eq!(story.turn(vec![exited(0, 0)]).actions, [start(1)]);
    assert_eq!(story.turn(vec![started(1)]).actions, [start(2)]);
    story.patch();
    assert_eq!(status(&story), "\"Pending\" \"containers with incomplete status: [a]\"");
    story.turn(vec![started(2)]);
    assert_eq!(story.turn(vec![exited(2, 0)]).actions, [start(3), start(4)]);
    story.turn(vec![started(3), started(4)]);
    story.patch();
    assert_eq!(status(&story), "\"Running\" null");
    let names = |list: &str| -> Vec<&str> {
        let statuses = story.object["status"][list].as_array().unwrap().iter();
        statuses.map(|status| status["name"].as_str().unwrap()).collect()
    };
    assert_eq!(
        (names("initContainerStatuses"), names("containerStatuses")),
        (vec!["z", "side", "a"], vec!["x", "y"])
    );

    // A sidecar starts again by itself, and ends after all others.
    story.turn(vec![exited(1, 1)]);
    assert_eq!(story.turn(Vec::new()).actions, [Action::StartContainer { at: 1, attempt: 1 }]);
    story.turn(vec![started(1)]);
    story.object["metadata"]["deletionTimestamp"] = json!(at(30));
    let stopped = |turn: SyncResult| -> Vec<usize> {
        let places = turn.actions.iter().filter_map(|action| match action {
            Action::StopContainer { at, .. } => Some(*at),
            _ => None,
        });
        places.collect()
    };
    assert_eq!(stopped(story.turn(Vec::new())), [3, 4]);
    assert_eq!(stopped(story.turn(vec![exited(4, 0)])), [0; 0]);
    assert_eq!(stopped(story.turn(vec![exited(3, 0)])), [1]);
}

#[test]
fn a_pod_fails_with_its_init_container() {
    let spec = json!({ "restartPolicy": "Never", "initContainers": [{ "name": "i" }], "containers": [{ "name": "c" }] });
    let mut story = Story::started(spec);
    assert_eq!(story.turn(vec![exited(0, 1)]).actions, [Action::StopPodSandbox]);
    story.turn(vec![Report::SandboxStopped]);
    assert_eq!(story.patch()["phase"], "Failed");
    assert_eq!(story.container("containerStatuses", 0)["state"]["waiting"]["reason"], "PodInitializing");
}

#[test]
fn a_pod_is_ready_when_its_probes_and_gates_say_so() {
    let spec = json!({
        "readinessGates": [{ "conditionType": "example.com/on" }],
        "containers": [{ "name": "c", "startupProbe": {}, "readinessProbe": {} }],
    });
    let mut story = Story::started(spec);
    let ready = |story: &mut Story, report: Option<(bool, bool)>| {
        let report = report.map(|(is_startup, is_ok)| Report::Probed { at: 0, id: ID, is_startup, is_ok });
        story.turn(report.into_iter().collect());
        story.patch();
        let conditions = story.object["status"]["conditions"].as_array().unwrap().clone();
        let ready = conditions.iter().find(|condition| condition["type"] == "Ready").unwrap();
        let reason = ready["reason"].as_str().unwrap_or("-");
        (story.container("containerStatuses", 0)["started"] == true, reason.to_owned())
    };
    assert_eq!(ready(&mut story, None), (false, "ContainersNotReady".to_owned()));
    assert_eq!(ready(&mut story, Some((true, true))), (true, "ContainersNotReady".to_owned()));
    assert_eq!(ready(&mut story, Some((false, true))), (true, "ReadinessGatesNotReady".to_owned()));
    let gate = json!({ "type": "example.com/on", "status": "True" });
    story.object["status"]["conditions"].as_array_mut().unwrap().push(gate.clone());
    assert_eq!(ready(&mut story, None), (true, "-".to_owned()));
    assert_eq!(story.object["status"]["conditions"][0], gate, "conditions of others come first");
}

#[test]
fn an_image_that_cannot_be_fetched_is_tried_again() {
    let mut story = Story::new(one("Always"));
    story.turn(Vec::new());
    story.turn(Vec::new());
    story.turn(vec![Report::SandboxRunning(["10.0.0.2".parse().unwrap()].into_iter().collect())]);
    let waiting = |story: &mut Story| {
        story.patch();
        let waiting = &story.container("containerStatuses", 0)["state"]["waiting"];
        format!("{}: {}", waiting["reason"].as_str().unwrap(), waiting["message"].as_str().unwrap())
    };
    assert!(
        story
            .turn(vec![Report::PullFailed {
                at: 0,
                reason: PullError::ErrImagePull,
                message: "no such image".to_owned()
            }])
            .must_report
    );
    assert_eq!(waiting(&mut story), "ErrImagePull: no such image");
    assert_eq!(story.turn(Vec::new()).next, Some(at(10)));
    assert_eq!(
        waiting(&mut story),
        "ImagePullBackOff: Back-off pulling image \"i\": ErrImagePull: no such image"
    );
    story.now = 10;
    assert_eq!(story.turn(Vec::new()).actions, [Action::StartContainer { at: 0, attempt: 0 }]);
    assert_eq!(
        story.events,
        [
            "Failed: Failed to pull image \"i\": no such image",
            "Failed: Error: ErrImagePull",
            "BackOff: Back-off pulling image \"i\"",
            "Failed: Error: ImagePullBackOff",
        ]
    );
}

#[test]
fn a_pod_may_be_active_for_so_long_only() {
    let mut spec = one("Always");
    spec["activeDeadlineSeconds"] = 60.into();
    let mut story = Story::started(spec);
    assert_eq!(story.turn(Vec::new()).next, Some(at(60)));
    story.now = 60;
    assert_eq!(story.turn(Vec::new()).actions.len(), 1);
    story.turn(vec![exited(0, 0)]);
    story.turn(vec![Report::SandboxStopped]);
    let patch = story.patch();
    assert_eq!((&patch["phase"], &patch["reason"]), (&json!("Failed"), &json!("DeadlineExceeded")));
}

#[test]
fn a_pod_is_restored_from_its_status() {
    let mut story = Story::started(one("Always"));
    story.turn(vec![exited(0, 3)]);
    story.turn(Vec::new());
    story.turn(vec![started(0)]);
    story.patch();
    story.now = 100;
    let pod = Manifest::deserialize(&story.object).unwrap();
    story.machine = Pod::restore(&pod, &story.object["status"], at(100));
    assert_eq!(story.patch(), Value::Null, "nothing changes by a restart");
    let watch = Action::WatchContainer {
        at: 0,
        id: ID,
        started_at: at(0),
        attempt: 1,
        is_started: true,
        is_ready: true,
    };
    assert_eq!(story.turn(Vec::new()).actions, [watch]);
    assert_eq!(story.turn(Vec::new()), SyncResult::default());
}

/// `computePodActions` starts them whenever there is a sandbox, and never again; `getPhase` and the conditions do not look at
/// them; only other containers are asked whether they have started and are ready.
#[test]
fn an_ephemeral_container_runs_beside_a_pod_that_does_not_care() {
    let mut story = Story::started(one("Always"));
    let before = story.object["status"].clone();
    story.object["spec"]["ephemeralContainers"] =
        json!([{ "name": "debugger", "image": "i", "targetContainerName": "c" }]);
    assert_eq!(story.turn(Vec::new()).actions, [Action::StartContainer { at: 1, attempt: 0 }]);
    let shown = |state: Value| json!([{ "name": "debugger", "image": "i", "imageID": "", "restartCount": 0, "ready": false, "state": state, "lastState": {} }]);
    let waiting = shown(json!({ "waiting": { "reason": "ContainerCreating" } }));
    assert_eq!(story.patch(), json!({ "ephemeralContainerStatuses": waiting }));
    story.turn(vec![started(1)]);
    story.patch();
    let held = story.container("ephemeralContainerStatuses", 0);
    assert_eq!((&held["state"]["running"]["startedAt"], &held["ready"]), (&json!(at(0)), &json!(false)));
    assert_eq!(held.get("started"), None);

    assert_eq!(story.turn(vec![exited(1, 3)]).actions, []);
    story.patch();
    let held = story.container("ephemeralContainerStatuses", 0).clone();
    assert_eq!(held["state"]["terminated"]["exitCode"], 3);
    story.now = 600;
    assert_eq!(story.turn(Vec::new()).actions, [], "it never starts again");
    for field in ["phase", "conditions", "containerStatuses"] {
        assert_eq!(story.object["status"][field], before[field], "{field}");
    }

    // The next process finds it as it was.
    let pod = Manifest::deserialize(&story.object).unwrap();
    story.machine = Pod::restore(&pod, &story.object["status"], at(600));
    story.turn(Vec::new());
    assert_eq!(story.patch(), Value::Null);
}

#[test]
fn a_container_whose_image_changes_is_replaced_whatever_its_policy() {
    for policy in ["Always", "Never"] {
        let mut story = Story::started(one(policy));
        story.object["spec"]["containers"][0]["image"] = "i:2".into();
        let grace_period = Duration::from_secs(30);
        assert_eq!(story.turn(Vec::new()).actions, [Action::StopContainer { at: 0, id: ID, grace_period }]);
        assert_eq!(
            story.events.last().unwrap(),
            "Killing: Container c definition changed, will be restarted"
        );
        assert!(story.turn(Vec::new()).actions.is_empty(), "it has been asked");
        assert!(story.turn(vec![exited(0, 137)]).must_report);
        story.patch();
        assert_eq!(story.turn(Vec::new()).actions, [Action::StartContainer { at: 0, attempt: 1 }]);
    }
}
