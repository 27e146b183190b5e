//! The start of a container.
//!
//! # Invariants
//! - A container is created only if the runtime has none for this run. After a lost answer the same container is started again,
//!   which the runtime refuses if it is starting or has started; so no run happens twice.
//! - A timeout, a reserved name or an aborted start does not raise the restart count.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kuberuntime/kuberuntime_container.go` (`startContainer`).

use keelson_cri::v1::{self, ContainerState};
use keelson_cri::{Code, Status};
use keelson_node::runtime::{ContainerId, Report, StartError};
use serde_json::Value;

use crate::calls::{RETRY, is_away, is_reserved, is_unanswered};
use crate::container_config::Prepared;
use crate::files::{self, blocking};
use crate::pod::{Halt, Job, Sandbox, container_spec, field};
use crate::status::{self, container_name, name_attempt, restart_count};

/// The rounds of one action that end in an error of a runtime that answers, before that error is reported.
const ROUNDS_MAX: u32 = 8;

/// One action `StartContainer`.
pub(crate) struct Start<'a> {
    pub(crate) job: &'a Job<'a>,
    pub(crate) at: usize,
    pub(crate) object: &'a Value,
    /// The container in the pod's spec.
    pub(crate) spec: &'a Value,
    pub(crate) name: &'a str,
    pub(crate) sandbox: &'a Sandbox,
    /// The restart count that the pod machine expects.
    attempt: u32,
}

/// The end of one round.
enum Round {
    /// The container has run or runs.
    Started(Box<v1::ContainerStatus>),
    /// The next round looks again; the error is reported if the rounds run out.
    Again(StartError, Status),
    /// The runtime keeps the container of an aborted start, as containerd does while it has a task. The next round passes it by.
    Kept(String, Status),
}

impl Job<'_> {
    pub(crate) async fn start_container(&self, at: usize, attempt: u32) -> Result<(), Halt> {
        self.go_on()?;
        // Without a sandbox its death was reported, and a cancellation follows.
        let sandbox = self.pod.sandbox().ok_or(Halt::Cancelled)?;
        let object = self.pod.object();
        let spec = container_spec(&object, at);
        let name = field(spec, "name");
        let start = Start { job: self, at, object: &object, spec, name, sandbox: &sandbox, attempt };
        match start.run().await {
            Ok(status) => start.started(&status).await,
            Err(Halt::Failed(report)) => {
                let has_run = matches!(*report, Report::StartFailed { exited: Some(_), .. });
                let is_dead = self.wait(self.manager.check_sandbox(self.pod)).await.unwrap_or(true);
                if has_run {
                    self.manager.prune_later(self.pod);
                }
                Err(if is_dead && !has_run { Halt::Cancelled } else { Halt::Failed(report) })
            }
            Err(Halt::Cancelled) => Err(Halt::Cancelled),
        }
    }
}

impl Start<'_> {
    async fn run(&self) -> Result<Box<v1::ContainerStatus>, Halt> {
        let mut prepared = None;
        let mut kept = Vec::new();
        let mut rounds = 0;
        loop {
            let (reason, error) = match self.round(&mut prepared, &kept).await? {
                Round::Started(status) => return Ok(status),
                Round::Again(reason, error) => (reason, error),
                Round::Kept(id, error) => {
                    kept.push(id);
                    (StartError::RunContainerError, error)
                }
            };
            tracing::debug!(pod = self.job.pod.full_name(), container = self.name, %error, "repeating a start");
            if !is_away(&error) {
                // A timeout has taken minutes already: one more round looks for its result.
                rounds += if error.code() == Code::DeadlineExceeded { ROUNDS_MAX / 2 } else { 1 };
                if rounds >= ROUNDS_MAX {
                    return Err(self.failed(reason, error.message()));
                }
            }
            self.job.pause(RETRY).await?;
        }
    }

    /// Continues with the container that exists for this run, or creates one.
    async fn round(&self, prepared: &mut Option<Prepared>, kept: &[String]) -> Result<Round, Halt> {
        let Job { manager, pod, .. } = self.job;
        let mut runs = match self.job.wait(manager.containers(Some(&pod.uid))).await? {
            Ok(containers) => containers,
            Err(error) => return Ok(Round::Again(StartError::CreateContainerError, error)),
        };
        runs.retain(|container| container_name(container) == self.name);
        let free = runs.first().map_or(0, |newest| name_attempt(newest).saturating_add(1));
        runs.retain(|container| !kept.contains(&container.id));
        if let Some(earlier) = self.earlier(&runs) {
            return self.start(&earlier.id, true).await;
        }
        let prepared = match prepared {
            Some(prepared) => prepared,
            None => prepared.insert(self.prepare().await?),
        };
        let has_run = |container: &&v1::Container| container.state() != ContainerState::ContainerCreated;
        let next =
            runs.iter().filter(has_run).map(|run| restart_count(&run.annotations).saturating_add(1)).max();
        let next = match next {
            Some(next) => next,
            // The logs tell the count if the runtime has lost its state.
            None => {
                let logs = std::path::Path::new(&prepared.sandbox_config.log_directory).join(self.name);
                blocking(move || Ok(files::next_restart_count(&logs))).await.unwrap_or(0)
            }
        };
        let count = self.attempt.max(next);
        let attempt = count.max(free).max(pod.state.lock().attempts_min.get(&self.at).copied().unwrap_or(0));

        let mut config = self.config(prepared, count).await?;
        config.metadata.get_or_insert_default().attempt = attempt;
        let request = v1::CreateContainerRequest {
            pod_sandbox_id: self.sandbox.id.clone(),
            config: Some(config),
            sandbox_config: Some(prepared.sandbox_config.clone()),
        };
        self.job.go_on()?;
        match manager.cri.create_container(request).await {
            Ok(created) => {
                pod.report(Report::Created { at: self.at });
                self.start(&created.container_id, false).await
            }
            Err(error) if is_reserved(&error) => {
                pod.state.lock().attempts_min.insert(self.at, attempt.saturating_add(1));
                Ok(Round::Again(StartError::CreateContainerError, error))
            }
            Err(error) if is_unanswered(&error) => Ok(Round::Again(StartError::CreateContainerError, error)),
            Err(error) => Err(self.failed(StartError::CreateContainerError, error.message())),
        }
    }

    /// The container that an earlier call made for this run. One that has started goes before one that has not.
    fn earlier<'a>(&self, runs: &'a [v1::Container]) -> Option<&'a v1::Container> {
        let is_for_this = |run: &&v1::Container| {
            let is_next = restart_count(&run.annotations) >= self.attempt;
            run.pod_sandbox_id == self.sandbox.id
                && match run.state() {
                    ContainerState::ContainerCreated => {
                        is_next && status::has_hash(&run.annotations, self.name, field(self.spec, "image"))
                    }
                    ContainerState::ContainerExited => is_next,
                    ContainerState::ContainerRunning | ContainerState::ContainerUnknown => true,
                }
        };
        runs.iter().filter(is_for_this).min_by_key(|run| run.state() == ContainerState::ContainerCreated)
    }

    /// Starts a container, unless it is an earlier one that has left the state `Created`, and reads what became of it.
    async fn start(&self, id: &str, is_earlier: bool) -> Result<Round, Halt> {
        let Job { manager, pod, .. } = self.job;
        let again = |error| Ok(Round::Again(StartError::RunContainerError, error));
        let is_created = |status: &v1::ContainerStatus| status.state() == ContainerState::ContainerCreated;
        let must_start = match is_earlier {
            true => match self.job.wait(manager.container_status(id)).await? {
                Ok(status) => status.as_ref().is_some_and(is_created),
                Err(error) => return again(error),
            },
            false => true,
        };
        let mut failure = None;
        if must_start {
            self.job.go_on()?;
            let request = v1::StartContainerRequest { container_id: id.to_owned() };
            failure = manager.cri.start_container(request).await.err();
        }
        // Not cancelled: a container that may run has to be reported, or it would not get its grace period.
        let status = match manager.patiently(|| manager.container_status(id)).await {
            Ok(Some(status)) => status,
            Ok(None) => return again(failure.unwrap_or_else(|| Status::not_found("the container is gone"))),
            Err(error) => return again(error),
        };
        if is_created(&status) {
            let error = failure.unwrap_or_else(|| Status::unknown("the container has not started"));
            if is_unanswered(&error) || error.message().contains("starting state") {
                return again(error);
            }
            // Its configuration would be stale at the next attempt.
            manager.remove_container(id).await.ok();
            return if is_earlier {
                again(error)
            } else {
                Err(self.failed(StartError::RunContainerError, error.message()))
            };
        }
        if status::is_aborted(&status) {
            let cause = Status::unknown(&status.message);
            manager.remove_files(status).await;
            return match manager.remove_container(id).await {
                Err(error) if !is_unanswered(&error) => Ok(Round::Kept(id.to_owned(), error)),
                removed => again(removed.err().unwrap_or(cause)),
            };
        }
        // The remains of an interrupted start can make the next one fail. A lasting cause shows again in a new container.
        if is_earlier && must_start && status::has_never_run(&status) {
            return again(
                manager.remove_container(id).await.err().unwrap_or_else(|| Status::unknown(status.message)),
            );
        }
        if status::is_start_error(&status) {
            let message = failure.map_or_else(|| status.message.clone(), |error| error.message().to_owned());
            let run = status::run(self.container_id(&status)?, &status);
            let exited = Some(Box::new((run, manager.end(&status).await)));
            let (at, reason, again) = (self.at, StartError::RunContainerError, self.job.retry_delay());
            return Err(Report::StartFailed { at, reason, message, again, exited }.into());
        }
        pod.state.lock().attempts_min.remove(&self.at);
        Ok(Round::Started(Box::new(status)))
    }

    /// Reports a container that has started, watches it, and runs its postStart hook.
    async fn started(&self, status: &v1::ContainerStatus) -> Result<(), Halt> {
        let (Job { manager, pod, .. }, at) = (self.job, self.at);
        let id = self.container_id(status)?;
        let (link, log) =
            (files::log_link(&manager.options.container_logs_dir, status), status.log_path.clone());
        if let Err(error) = blocking(move || files::link_log(log.as_ref(), &link)).await {
            tracing::warn!(pod = pod.full_name(), container = self.name, %error, "cannot link the container's log");
        }
        let run = status::run(id, status);
        let (started_at, hook) = (run.started_at, &self.spec["lifecycle"]["postStart"]);
        pod.report(Report::Started { at, run, has_hook: !hook.is_null() });
        let instance = manager.watch(pod, at, id);
        manager.pleg.hurry();
        if !hook.is_null() {
            let failure = self.job.wait(manager.run_hook(pod, &instance, hook)).await?.err();
            let has_failed = failure.is_some();
            pod.report(Report::PostStartEnded { at, id, failure });
            if has_failed {
                return Ok(());
            }
        }
        manager.probe(pod, &instance, started_at, None);
        Ok(())
    }

    fn container_id(&self, status: &v1::ContainerStatus) -> Result<ContainerId, Halt> {
        ContainerId::from_hex(&status.id).ok_or_else(|| {
            let message = format!("the runtime's container ID {:?} is not 64 hexadecimal digits", status.id);
            self.failed(StartError::RunContainerError, &message)
        })
    }

    pub(crate) fn failed(&self, reason: StartError, message: &str) -> Halt {
        let (at, message, again) = (self.at, message.to_owned(), self.job.retry_delay());
        Report::StartFailed { at, reason, message, again, exited: None }.into()
    }
}
