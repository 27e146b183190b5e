//! A machine whose containers outlive the agent, and end when a test says so.
//!
//! # Invariants
//! - An action that would run a container twice, or outside a ready sandbox, fails the test.
//! - The image `slow` is pulled for ever, and `missing` never. A container of the image `stubborn` ends only by [`Machine::end`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{self, BoxFuture};
use keelson_client::Clock;
use keelson_node::runtime::{
    Action, ContainerId, ContainerUser, End, FoundContainer, FoundPod, FoundSandbox, Image, NodeImage,
    PodRef, PullError, RealRuntime, Report, Reports, Run, Runtime, RuntimeStatus,
};
use parking_lot::Mutex;

pub(crate) struct Machine {
    clock: Arc<dyn Clock>,
    pub(crate) state: Mutex<State>,
}

#[derive(Default)]
pub(crate) struct State {
    /// By UID.
    pub(crate) pods: BTreeMap<String, Pod>,
    /// Starts, stops and removals since the last [`Machine::log`].
    log: Vec<String>,
    /// Sandboxes and runs so far.
    count: u32,
    pub(crate) is_down: bool,
    pub(crate) lacks_network: bool,
    /// Volumes cannot be unmounted.
    pub(crate) is_busy: bool,
}

#[derive(Default)]
pub(crate) struct Pod {
    name: String,
    containers: Vec<String>,
    pub(crate) found: FoundPod,
    reports: Option<Arc<dyn Reports>>,
}

impl Pod {
    fn send(&self, report: Report) {
        self.reports.iter().for_each(|reports| reports.send(Duration::ZERO, report.clone()));
    }

    fn at(&self, name: &str) -> usize {
        self.containers.iter().position(|held| held == name).unwrap()
    }

    /// The id of a container that runs.
    pub(crate) fn running(&self, name: &str) -> Option<ContainerId> {
        let mut runs = self.found.containers.iter();
        runs.find(|found| found.name == name && found.end.is_none()).map(|found| found.run.id)
    }

    fn end(&mut self, name: &str, end: End) {
        let Some(id) = self.running(name) else { return };
        self.found.containers.iter_mut().find(|found| found.run.id == id).unwrap().end = Some(end.clone());
        self.send(Report::Exited { at: self.at(name), id, end });
    }

    fn is_ready(&self) -> bool {
        self.found.sandbox.as_ref().is_some_and(|sandbox| sandbox.is_ready)
    }

    fn stop_sandbox(&mut self) {
        self.found.sandbox.iter_mut().for_each(|sandbox| sandbox.is_ready = false);
    }
}

impl Machine {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Arc<Machine> {
        Arc::new(Machine { clock, state: Mutex::default() })
    }

    pub(crate) fn log(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().log)
    }

    /// Changes each pod of a name.
    pub(crate) fn change(&self, name: &str, change: impl FnMut(&mut Pod)) {
        self.state.lock().pods.values_mut().filter(|pod| pod.name == name).for_each(change);
    }

    fn exit(&self, code: i32, reason: &str) -> End {
        End { code, reason: reason.into(), message: "bye".into(), finished_at: Some(self.clock.now()) }
    }

    pub(crate) fn end(&self, pod: &str, container: &str, code: i32, reason: &str) {
        self.change(pod, |pod| pod.end(container, self.exit(code, reason)));
    }

    /// Sends a report about a container that runs.
    pub(crate) fn report(&self, pod: &str, container: &str, report: impl Fn(usize, ContainerId) -> Report) {
        self.change(pod, |pod| pod.send(report(pod.at(container), pod.running(container).unwrap())));
    }

    pub(crate) fn kill_sandbox(&self, pod: &str) {
        self.change(pod, |pod| {
            pod.stop_sandbox();
            pod.send(Report::SandboxDied);
        });
    }

    /// Removes the exited containers.
    pub(crate) fn collect(&self, pod: &str) {
        self.change(pod, |pod| pod.found.containers.retain(|found| found.end.is_none()));
    }
}

impl Runtime for Machine {
    fn begin(&self, pod: PodRef<'_>, action: Action, reports: &Arc<dyn Reports>) {
        let (manifest, State { pods, log, count, .. }) = (pod.manifest, &mut *self.state.lock());
        let held = pods.entry(manifest.metadata.uid.clone()).or_default();
        held.found.uid.clone_from(&manifest.metadata.uid);
        held.name.clone_from(&manifest.metadata.name);
        held.containers = manifest.containers().map(|spec| spec.name.clone()).collect();
        held.reports = Some(Arc::clone(reports));
        let name = &manifest.metadata.name;
        *count += 1;
        match action {
            Action::RunPodSandbox => {
                assert!(
                    held.found.containers.iter().all(|found| found.end.is_some()),
                    "{name} runs in two sandboxes"
                );
                held.found.containers.iter_mut().for_each(|found| found.is_in_sandbox = false);
                let address = std::net::Ipv4Addr::from(0x0a00_0000 + *count).into();
                let sandbox = FoundSandbox { is_ready: true, addresses: [address].into() };
                held.send(Report::SandboxRunning(sandbox.addresses.clone()));
                held.found.sandbox = Some(sandbox);
                log.push(format!("sandbox {name}"));
            }
            Action::WatchPodSandbox | Action::StartContainer { .. } if !held.is_ready() => {
                held.send(Report::SandboxDied)
            }
            Action::StartContainer { at, attempt } => {
                let spec = manifest.container(at).unwrap();
                assert_eq!(held.running(&spec.name), None, "{name}/{} runs twice", spec.name);
                match spec.image.as_str() {
                    "slow" => return,
                    "missing" => {
                        let (reason, message) = (PullError::ErrImageNeverPull, "not present".to_owned());
                        return held.send(Report::PullFailed { at, reason, message });
                    }
                    _ => {}
                }
                let mut id = ContainerId::default();
                id.0[..4].copy_from_slice(&count.to_be_bytes());
                // A runtime may show another tag of the image.
                let image = Arc::new(Image { name: "example.com/other:1".into(), id: "sha256:00".into() });
                let user = Some(Arc::new(ContainerUser { uid: 7, gid: 8, supplemental_groups: vec![8] }));
                let run = Run { id, image, attempt, started_at: Some(self.clock.now()), user };
                let found = FoundContainer {
                    name: spec.name.clone(),
                    run: run.clone(),
                    end: None,
                    is_in_sandbox: true,
                };
                held.found.containers.push(found);
                let has_hook = pod.object["spec"]["containers"][0]["lifecycle"]["postStart"].is_object();
                held.send(Report::Started { at, run, has_hook });
                log.push(format!("start {name}/{} #{attempt}", spec.name));
            }
            Action::StopContainer { at, grace_period, .. } => {
                let spec = manifest.container(at).unwrap();
                log.push(format!("stop {name}/{} {}s", spec.name, grace_period.as_secs()));
                if spec.image != "stubborn" {
                    held.end(&spec.name, self.exit(0, "Completed"));
                }
            }
            Action::RunPreStopHook { at, .. } => log.push(format!("hook {name}/{}", held.containers[at])),
            Action::CancelStarts => held.send(Report::StartsCancelled),
            Action::StopPodSandbox => {
                held.stop_sandbox();
                held.send(Report::SandboxStopped);
            }
            Action::UpdatePod => log.push(format!("update {name}")),
            Action::WatchPodSandbox | Action::WatchContainer { .. } => {}
        }
    }
}

impl RealRuntime for Machine {
    fn list(&self) -> BoxFuture<'_, Result<Vec<FoundPod>, String>> {
        let state = self.state.lock();
        let found = state.pods.values().map(|pod| pod.found.clone()).collect();
        future::ready(if state.is_down { Err("down".to_owned()) } else { Ok(found) }).boxed()
    }

    fn release_pod<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), String>> {
        future::ready(if self.state.lock().is_busy { Err("busy".to_owned()) } else { Ok(()) }).boxed()
    }

    fn remove_pod<'a>(&'a self, uid: &'a str) -> BoxFuture<'a, Result<(), String>> {
        let state = &mut *self.state.lock();
        state.log.extend(state.pods.remove(uid).map(|pod| format!("remove {}", pod.name)));
        future::ready(Ok(())).boxed()
    }

    fn status(&self) -> BoxFuture<'_, Result<RuntimeStatus, String>> {
        let state = self.state.lock();
        let network_error =
            state.lacks_network.then(|| ("NetworkPluginNotReady".to_owned(), "no cni".to_owned()));
        let status = RuntimeStatus {
            version: "containerd://2.2.0".to_owned(),
            network_error,
            ..RuntimeStatus::default()
        };
        future::ready(if state.is_down { Err("connection refused".to_owned()) } else { Ok(status) }).boxed()
    }

    fn images(&self) -> BoxFuture<'_, Result<Vec<NodeImage>, String>> {
        future::ready(Ok(vec![NodeImage { names: vec!["example.com/other:1".to_owned()], size: 5 }])).boxed()
    }
}
