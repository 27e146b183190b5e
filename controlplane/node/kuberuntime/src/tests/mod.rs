//! The runtime against a mock of containerd with injected faults.

mod mock;
mod node;

use std::time::Duration;

use keelson_client::Clock;
use keelson_cri::v1::{ContainerState, PodSandboxState};
use keelson_cri::{Status, labels};
use keelson_node::runtime::{Action, End, PullError, RealRuntime, Report, Run};
use serde_json::json;

use mock::Fault;
use node::{Node, TestPod};

fn timeout() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

fn stop(run: &Run, seconds: u64) -> Action {
    Action::StopContainer { at: 0, id: run.id, grace_period: Duration::from_secs(seconds) }
}

fn watch(run: &Run) -> Action {
    let started_at = run.started_at.unwrap();
    Action::WatchContainer {
        at: 0,
        id: run.id,
        started_at,
        attempt: run.attempt,
        is_started: true,
        is_ready: true,
    }
}

async fn exited(node: &Node, pod: &TestPod) -> End {
    match node.next(pod).await {
        Report::Exited { end, .. } => end,
        report => panic!("{report:?}"),
    }
}

fn entries(node: &Node, directory: &str) -> Vec<String> {
    let entries = std::fs::read_dir(node.parts.path(directory)).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[tokio::test]
async fn a_pod_runs_stops_and_leaves_nothing() {
    let node = Node::new().await;
    let hook = json!({ "exec": { "command": ["true"] } });
    let pod = TestPod::new("a")
        .with("image", "new")
        .with("lifecycle", json!({ "postStart": hook, "preStop": hook }));
    let run = node.run(&pod).await;
    assert_eq!(node.next(&pod).await, Report::PostStartEnded { at: 0, id: run.id, failure: None });
    assert_eq!(entries(&node, "containers"), [format!("a_default_app-{}.log", run.id.hex())]);
    assert!(node.parts.path("root/pods/a/etc-hosts").is_file());
    node.begin(&pod, stop(&run, 30));
    assert_eq!(exited(&node, &pod).await.code, 0);
    node.begin(&pod, Action::StopPodSandbox);
    assert_eq!(node.next(&pod).await, Report::SandboxStopped);
    node.runtime.release_pod("a").await.unwrap();
    assert_eq!(entries(&node, "pods/default_a_a/app"), ["0.log"]);
    node.runtime.remove_pod("a").await.unwrap();

    let start = "RunPodSandbox a, PullImage new:latest, CreateContainer a, StartContainer a, ExecSync a";
    let end = "ExecSync a, StopContainer a, StopPodSandbox a, RemoveContainer a, StopPodSandbox a, RemovePodSandbox a";
    assert_eq!(node.machine().calls.join(", "), format!("{start}, {end}"));
    assert_eq!(node.runtime.list().await.unwrap(), []);
    assert!(["containers", "pods", "root/pods"].iter().all(|directory| entries(&node, directory).is_empty()));
}

#[tokio::test]
async fn an_event_reports_an_exit_without_a_poll() {
    let node = Node::with(|machine| machine.has_events = true).await;
    *node.parts.clock.limit.lock() = Duration::ZERO;
    let pod = TestPod::new("a");
    let run = node.run(&pod).await;
    // The container's own first look is over when a later call has come back.
    node.run(&TestPod::new("b")).await;
    node.until(|| node.machine().events.is_some().then_some(())).await;
    node.machine().exit(&run.id.hex(), 7);
    assert_eq!(exited(&node, &pod).await.code, 7);
}

#[tokio::test]
async fn a_dead_sandbox_is_reported_before_its_containers_and_replaced() {
    let node = Node::new().await;
    *node.parts.clock.limit.lock() = Duration::ZERO;
    let pod = TestPod::new("a");
    let run = node.run(&pod).await;
    node.machine().sandboxes[0].set_state(PodSandboxState::SandboxNotready);
    node.machine().containers.clear();
    // Less than the time after which an exit is reported without the sandbox's state.
    *node.parts.clock.limit.lock() = Duration::from_millis(1900);
    assert_eq!(node.next(&pod).await, Report::SandboxDied);
    *node.parts.clock.limit.lock() = Duration::MAX;
    assert_eq!(node.next(&pod).await, Report::Vanished { at: 0, id: run.id });
    node.run_sandbox(&pod).await;
    assert_eq!(node.machine().sandboxes.last().unwrap().metadata.as_ref().unwrap().attempt, 1);
    assert!(node.calls("StopPodSandbox a") > 0, "the old address is not released");
}

#[tokio::test]
async fn a_shorter_grace_period_ends_the_hook_and_the_wait() {
    let node = Node::new().await;
    let hooked =
        TestPod::new("a").with("lifecycle", json!({ "preStop": { "exec": { "command": ["true"] } } }));
    let plain = TestPod::new("b");
    let (first, second) = (node.run(&hooked).await, node.run(&plain).await);
    node.inject("ExecSync a", Fault::Hang);
    node.inject("StopContainer b", Fault::Hang);
    let now = node.parts.clock.uptime();
    *node.parts.clock.limit.lock() = now;
    node.begin(&hooked, stop(&first, 3600));
    node.begin(&plain, stop(&second, 3600));
    node.until(|| (node.calls("ExecSync a") + node.calls("StopContainer b") == 2).then_some(())).await;
    node.begin(&hooked, stop(&first, 5));
    node.begin(&plain, stop(&second, 5));
    node.until(|| (node.calls("StopContainer b") == 2).then_some(())).await;
    *node.parts.clock.limit.lock() = now + Duration::from_secs(5);
    exited(&node, &hooked).await;
    assert_eq!(node.machine().grace_periods, [3600, 5, 2]);
    assert_eq!(node.calls("ExecSync a"), 1);
}

#[tokio::test]
async fn the_signal_of_a_deleted_pod_waits_for_its_endpoint_within_the_grace_period() {
    let node = Node::new().await;
    let hook = json!({ "preStop": { "exec": { "command": ["true"] } } });
    let mut pods =
        ["confirmed", "late", "unhealthy"].map(|name| TestPod::new(name).with("lifecycle", hook.clone()));
    node.parts.endpoints.send_replace(["confirmed", "late", "unhealthy"].map(str::to_owned).into());
    let runs = [node.run(&pods[0]).await, node.run(&pods[1]).await, node.run(&pods[2]).await];
    for pod in &mut pods[..2] {
        pod.object["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    }
    let now = node.parts.clock.uptime();
    *node.parts.clock.limit.lock() = now;
    pods.iter().zip(&runs).for_each(|(pod, run)| node.begin(pod, stop(run, 5)));
    exited(&node, &pods[2]).await;
    node.until(|| (node.calls("ExecSync confirmed") + node.calls("ExecSync late") == 2).then_some(())).await;
    assert_eq!(node.machine().grace_periods, [5]);

    node.parts.endpoints.send_modify(|names| _ = names.remove("confirmed"));
    exited(&node, &pods[0]).await;
    assert_eq!(node.machine().grace_periods, [5, 5]);
    *node.parts.clock.limit.lock() = now + Duration::from_secs(3);
    exited(&node, &pods[1]).await;
    assert_eq!(node.machine().grace_periods, [5, 5, 2]);
}

#[tokio::test]
async fn an_orphan_is_stopped_by_its_annotations_and_a_static_pod_is_left_alone() {
    let node = Node::new().await;
    let pod = TestPod::new("a").with("lifecycle", json!({ "preStop": { "exec": { "command": ["true"] } } }));
    node.run(&pod).await;
    node.run(&TestPod::new("etcd")).await;
    node.machine().sandboxes[1].annotations.insert("kubernetes.io/config.source".into(), "file".into());
    let node = node.restarted().await;
    let found = node.runtime.list().await.unwrap();
    assert_eq!(found.iter().map(|pod| &pod.uid).collect::<Vec<_>>(), ["a"]);
    node.runtime.remove_pod("a").await.unwrap();
    assert_eq!((node.calls("ExecSync a"), node.calls("RemovePodSandbox a")), (1, 1));
    assert_eq!(node.machine().grace_periods, [30]);
    assert!(node.runtime.remove_pod("../a").await.unwrap_err().contains("is invalid"));
}

#[tokio::test]
async fn a_local_engine_is_asked_before_a_pull_and_after_one_that_must_be_tried() {
    let node = Node::new().await;
    node.run(&TestPod::new("a").with("image", "built:1").with("imagePullPolicy", "Never")).await;
    node.run(&TestPod::new("b").with("image", "built:2")).await;
    node.inject("PullImage built:latest", Fault::Fail(Status::unknown("pull access denied")));
    node.run(&TestPod::new("c").with("image", "built").with("imagePullPolicy", "Always")).await;
    assert_eq!(["1", "2", "latest"].map(|tag| node.calls(&format!("PullImage built:{tag}"))), [0, 0, 1]);

    let absent = TestPod::new("d").with("image", "other").with("imagePullPolicy", "Never");
    node.run_sandbox(&absent).await;
    node.begin(&absent, Action::StartContainer { at: 0, attempt: 0 });
    let message = r#"Container image "other" is not present with pull policy of Never"#.to_owned();
    assert_eq!(
        node.next(&absent).await,
        Report::PullFailed { at: 0, reason: PullError::ErrImageNeverPull, message }
    );
}

#[tokio::test]
async fn trap_02_calls_that_hang_hold_only_their_pods() {
    let node = Node::new().await;
    let (silent, unborn) = (TestPod::new("silent"), TestPod::new("unborn"));
    let pulling = TestPod::new("pulling").with("image", "huge:1");
    let run = node.run(&silent).await;
    let hanging = ["StopContainer silent", "RunPodSandbox unborn", "PullImage huge:1"];
    for call in hanging.into_iter().chain(["ContainerStatus silent", "PodSandboxStatus silent"]) {
        node.inject(call, Fault::Hang);
    }
    node.begin(&silent, stop(&run, 2));
    node.begin(&unborn, Action::RunPodSandbox);
    node.run_sandbox(&pulling).await;
    node.begin(&pulling, Action::StartContainer { at: 0, attempt: 0 });
    node.until(|| hanging.iter().all(|call| node.calls(call) > 0).then_some(())).await;

    let other = TestPod::new("other").with("image", "small:1");
    let started = node.run(&other).await;
    node.machine().exit(&started.id.hex(), 7);
    assert_eq!(exited(&node, &other).await.code, 7);
    node.runtime.status().await.unwrap();
    let message = node.event(&silent, "FailedKillPod").await;
    assert!(message.contains(r#"failed to "KillContainer" for "app""#), "{message}");
    node.begin(&pulling, Action::CancelStarts);
    assert_eq!(node.next(&pulling).await, Report::StartsCancelled);

    let node = node.restarted().await;
    let found = node.complete(node.runtime.list()).await.unwrap();
    let silent = found.iter().find(|pod| pod.uid == "silent").unwrap();
    assert!(silent.sandbox.as_ref().unwrap().is_ready && silent.containers[0].end.is_none(), "{silent:?}");
}

#[tokio::test]
async fn trap_03_a_name_that_is_reserved_is_adopted_or_passed_over() {
    let node = Node::new().await;
    node.inject("RunPodSandbox lost", Fault::LoseAnswer(timeout()));
    node.inject("CreateContainer lost", Fault::LoseAnswer(timeout()));
    assert_eq!(node.run(&TestPod::new("lost")).await.attempt, 0);
    assert_eq!((node.calls("RunPodSandbox lost"), node.calls("CreateContainer lost")), (1, 1));

    node.machine().reserved = ["stuck_0".into(), "stuck_app_0".into()].into();
    let stuck = TestPod::new("stuck");
    let run = node.run(&stuck).await;
    assert_eq!(run.attempt, 0, "a reserved name is no restart");
    assert_eq!(entries(&node, "pods/default_stuck_stuck/app"), ["0.log"]);
    node.machine().exit(&run.id.hex(), 1);
    exited(&node, &stuck).await;
    assert_eq!(node.start(&stuck, 1).await.attempt, 1);

    // The call that held the name succeeds after all.
    let mut late = node.machine().sandboxes[1].clone();
    (late.id, late.metadata.as_mut().unwrap().attempt) = ("late".into(), 7);
    node.machine().sandboxes.push(late);
    let found = node.runtime.list().await.unwrap().remove(1);
    assert!(found.sandbox.unwrap().is_ready && found.containers.iter().all(|one| one.is_in_sandbox));
    node.until(|| node.machine().sandboxes.iter().all(|sandbox| sandbox.id != "late").then_some(())).await;
    assert_eq!(node.machine().sandboxes.len(), 2);
}

#[tokio::test]
async fn trap_04_a_pod_that_the_runtime_calls_running_for_ever_ends_within_grace_and_30_seconds() {
    let node = Node::new().await;
    let mut pod = TestPod::new("a");
    let run = node.run(&pod).await;
    node.machine().ignores_stops = true;
    node.inject("StopContainer a", Fault::Fail(Status::unknown("ttrpc: closed")));
    node.inject("StopContainer a", Fault::Hang);
    pod.object["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    let now = node.parts.clock.uptime();
    *node.parts.clock.limit.lock() = now + Duration::from_secs(10 + 30);
    node.begin(&pod, stop(&run, 10));
    assert_eq!(node.next(&pod).await, Report::Vanished { at: 0, id: run.id });
    assert!(node.parts.clock.uptime() >= now + Duration::from_secs(10), "killed within the grace period");
    assert!(node.parts.cgroups.0.lock().is_empty(), "its processes were not killed");
    node.begin(&pod, Action::StopPodSandbox);
    assert_eq!(node.next(&pod).await, Report::SandboxStopped);
    node.complete(node.runtime.release_pod("a")).await.unwrap();
}

#[tokio::test]
async fn trap_05_the_hash_of_another_version_restarts_nothing_but_another_image_does() {
    let node = Node::new().await;
    let (same, changed) = (TestPod::new("same"), TestPod::new("changed"));
    let (kept, replaced) = (node.run(&same).await, node.run(&changed).await);
    let hash = labels::CONTAINER_HASH.to_owned();
    node.machine().container(&kept.id.hex()).unwrap().annotations.insert(hash, "1badb002".into());
    let node = node.restarted().await;
    node.machine().calls.clear();
    let found = node.runtime.list().await.unwrap();
    assert!(found.iter().all(|pod| pod.sandbox.as_ref().unwrap().is_ready));
    assert_eq!(found[1].containers[0].run, kept);

    let changed = changed.with("image", "app:2");
    for (pod, run) in [(&same, &kept), (&changed, &replaced)] {
        node.begin(pod, Action::WatchPodSandbox);
        node.begin(pod, watch(run));
    }
    assert_eq!(node.next(&changed).await, Report::Outdated { at: 0, id: replaced.id });
    assert_eq!(node.machine().calls, [""; 0]);
    node.machine().exit(&kept.id.hex(), 0);
    exited(&node, &same).await;
}

#[tokio::test]
async fn trap_12_a_container_that_ends_at_once_has_a_start_an_end_and_a_log() {
    let node = Node::with(|machine| machine.exits_at_once = true).await;
    let pod = TestPod::new("a");
    node.run(&pod).await;
    let end = exited(&node, &pod).await;
    assert_eq!((end.code, &*end.message), (3, "last words\n"));
    assert_eq!(entries(&node, "containers").len(), 1);
}

#[tokio::test]
async fn trap_13_the_restart_count_outlives_collection_and_the_runtimes_state() {
    let node = Node::with(|machine| machine.exits_at_once = true).await;
    let pod = TestPod::new("a");
    node.run_sandbox(&pod).await;
    for attempt in 0..5 {
        node.start(&pod, attempt).await;
        exited(&node, &pod).await;
    }
    node.until(|| (node.machine().containers.len() == 1).then_some(())).await;
    assert_eq!(entries(&node, "pods/default_a_a/app"), ["4.log"]);
    assert_eq!(entries(&node, "containers").len(), 1);

    let node = node.restarted().await;
    let last = node.runtime.list().await.unwrap().remove(0).containers.remove(0);
    assert_eq!((last.run.attempt, last.end.unwrap().code), (4, 3));
    node.machine().containers.clear();
    node.machine().sandboxes.clear();
    assert_eq!(node.run(&pod).await.attempt, 5);
}

#[tokio::test]
async fn trap_16_no_container_runs_twice_after_a_timeout() {
    let node = Node::new().await;
    let errors = [timeout(), Status::unavailable("connection error: reset")];
    let faults = errors.into_iter().flat_map(|error| [Fault::LoseAnswer(error.clone()), Fault::Fail(error)]);
    let calls =
        faults.flat_map(|fault| ["CreateContainer", "StartContainer"].map(|call| (call, fault.clone())));
    for (number, (call, fault)) in calls.enumerate() {
        node.inject(&format!("{call} p{number}"), fault);
        assert_eq!(node.run(&TestPod::new(&format!("p{number}"))).await.attempt, 0);
        let machine = node.machine();
        assert_eq!((machine.starts, machine.containers.len()), (number + 1, number + 1), "{call}");
    }

    // The agent ends before it hears of the start, and the container before the next agent begins.
    let pod = TestPod::new("p0");
    let id = node.machine().containers[0].1.id.clone();
    node.machine().exit(&id, 0);
    let node = node.restarted().await;
    node.begin(&pod, Action::WatchPodSandbox);
    assert_eq!(node.start(&pod, 0).await.id.hex(), id);
    assert_eq!(node.machine().starts, 8);
}

#[tokio::test]
async fn a_start_that_was_broken_off_before_the_program_began_is_no_run() {
    let node = Node::new().await;
    let pod = TestPod::new("a");
    let run = node.run(&pod).await;
    let node = node.restarted().await;
    {
        let mut machine = node.machine();
        let status = machine.container(&run.id.hex()).unwrap();
        status.set_state(ContainerState::ContainerExited);
        (status.started_at, status.exit_code, status.reason) = (0, 128, "StartError".into());
        status.message =
            "failed to create containerd task: failed to create shim task: context canceled".into();
    }
    assert_eq!(node.runtime.list().await.unwrap()[0].containers, []);
    node.begin(&pod, Action::WatchPodSandbox);
    let again = node.start(&pod, 0).await;
    assert!(again.id != run.id && again.attempt == 0, "{again:?}");
}

#[tokio::test]
async fn a_start_that_meets_a_half_made_task_is_no_run_even_if_its_container_stays() {
    let node = Node::new().await;
    let pod = TestPod::new("a");
    let aborted = node.run(&pod).await.id.hex();
    let node = node.restarted().await;
    {
        let mut machine = node.machine();
        let status = machine.container(&aborted).unwrap();
        status.set_state(ContainerState::ContainerExited);
        (status.started_at, status.exit_code, status.reason) = (0, 128, "StartError".into());
        status.message = format!("failed to create containerd task: task {aborted}: already exists");
    }
    assert_eq!(node.runtime.list().await.unwrap()[0].containers, []);
    node.inject("RemoveContainer a", Fault::Fail(Status::failed_precondition("cannot delete running task")));
    node.begin(&pod, Action::WatchPodSandbox);
    let run = node.start(&pod, 0).await;
    assert_eq!((run.attempt, node.machine().containers.len()), (0, 2));

    let log = node.machine().container(&run.id.hex()).unwrap().log_path.clone();
    assert_eq!(log, node.machine().container(&aborted).unwrap().log_path);
    node.runtime.manager.remove_container(&aborted).await.unwrap();
    assert!(std::path::Path::new(&log).exists(), "the log of the run went with the aborted container");
}

#[test]
fn a_start_without_its_pipes_is_no_run_but_one_without_its_program_is() {
    let is_aborted = |step: &str| {
        crate::status::is_aborted(&keelson_cri::v1::ContainerStatus {
            state: ContainerState::ContainerExited.into(),
            exit_code: 128,
            reason: "StartError".into(),
            message: format!(
                "failed to create containerd task: failed to create shim task: {step}: no such file or directory: unknown"
            ),
            ..Default::default()
        })
    };
    assert!(is_aborted("failed to start io pipe copy: unable to copy pipes: open /run/a-stdout"));
    assert!(!is_aborted("OCI runtime create failed: stat /app"));
}

#[tokio::test]
async fn an_exit_code_that_the_runtime_has_lost_is_the_recorded_one() {
    let node = Node::new().await;
    let run = node.run(&TestPod::new("a")).await;
    // The second is containerd's clean-up after its restart.
    for code in [0, 137] {
        node.runtime.manager.record_exit(run.id, code).await;
    }
    node.machine().exit(&run.id.hex(), 255);
    node.machine().container(&run.id.hex()).unwrap().reason = "Unknown".into();
    let node = node.restarted().await;
    let end = node.runtime.list().await.unwrap().remove(0).containers.remove(0).end.unwrap();
    assert_eq!((end.code, &*end.reason), (0, "Completed"));
    node.runtime.remove_pod("a").await.unwrap();
    node.until(|| entries(&node, "root/exit_codes").is_empty().then_some(())).await;
}

#[tokio::test]
async fn trap_17_image_collection_spares_the_pause_image_and_those_of_starting_pods() {
    let node = Node::with(|machine| {
        for name in ["unused:1", "pause:1", "pinned:1", "starting:1"] {
            machine.add_image(name);
        }
        machine.images[3].pinned = true;
    })
    .await;
    // The container is that of a pod whose spec names another image by now.
    let running = TestPod::new("running");
    node.run(&running).await;
    node.begin(&running.with("image", "app:2"), Action::UpdatePod);
    let starting = TestPod::new("starting").with("image", "starting:1");
    node.inject("RunPodSandbox starting", Fault::Hang);
    node.begin(&starting, Action::RunPodSandbox);
    let hurry = |count: usize| {
        node.parts.clock.advance(Duration::from_secs(5));
        (node.machine().images.len() <= count).then_some(())
    };
    node.until(|| hurry(4)).await;
    // A later round shows that the first is over.
    node.machine().add_image("later:1");
    node.until(|| hurry(4)).await;
    let left: Vec<_> = node.machine().images.iter().map(|image| image.repo_tags[0].clone()).collect();
    assert_eq!(
        left,
        ["app", "pause", "pinned", "starting"].map(|name| format!("docker.io/library/{name}:1"))
    );
}
