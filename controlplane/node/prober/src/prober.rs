//! The task that probes one container instance.
//!
//! # Invariants
//! - The three kinds run side by side, so a slow one delays no other.
//! - The task ends with its handle, and no probe outlives the task.
//!
//! Source: kubernetes `pkg/kubelet/prober/prober.go`.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use keelson_client::Clock;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use crate::http_get::Get;
use crate::spec::{NamedPort, Probe, TcpSocket};
use crate::transport::Address;
use crate::worker::Worker;
use crate::{Exec, Kind, Outcome, Probes, Report, Results, exec, grpc, http_get};

/// Tries of a probe that cannot be performed.
const TRIES: usize = 3;

/// The performer of probes and hooks; cheap to clone.
#[derive(Clone)]
pub struct Prober {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) exec: Arc<dyn Exec>,
}

/// One running instance of a container.
#[derive(Clone, Debug)]
pub struct Instance {
    /// The runtime's ID.
    pub container_id: String,
    /// The pod's primary address; the node's with `hostNetwork`.
    pub pod_ip: String,
    /// The time since it started.
    pub age: Duration,
    /// Its results in the API, if an earlier process of the agent has probed it.
    pub resumed: Option<Results>,
}

/// The task of one instance; dropping it ends the task.
#[derive(Debug)]
pub struct Handle {
    task: AbortHandle,
    terminating: Arc<Notify>,
}

impl Handle {
    /// Tells that the pod is being deleted: the startup and liveness probes end, and readiness goes on.
    pub fn terminating(&self) {
        self.terminating.notify_one();
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Prober {
    /// A prober that runs commands through `exec`.
    pub fn new(clock: Arc<dyn Clock>, exec: Arc<dyn Exec>) -> Prober {
        Prober { clock, exec }
    }

    /// Spawns the task of an instance. Its results begin as [`Probes::initial`]; `report` gets each change, and must not block.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn start(
        &self,
        probes: Probes,
        instance: Instance,
        report: impl Fn(Report) + Send + Sync + 'static,
    ) -> Handle {
        let terminating = Arc::new(Notify::new());
        let (prober, notice) = (self.clone(), Arc::clone(&terminating));
        let task = tokio::spawn(async move { prober.run(&probes, &instance, &notice, &report).await });
        Handle { task: task.abort_handle(), terminating }
    }

    /// Performs one probe. A probe that the container does not have succeeds.
    pub async fn probe(&self, probes: &Probes, kind: Kind, container_id: &str, pod_ip: &str) -> Outcome {
        let mut outcome = Outcome::Success;
        let Some(probe) = probes.get(kind) else { return outcome };
        for _ in 0..TRIES {
            outcome = self
                .try_probe(probe, &probes.ports, container_id, pod_ip)
                .await
                .unwrap_or_else(Outcome::Error);
            if !matches!(outcome, Outcome::Error(_)) {
                break;
            }
        }
        outcome
    }

    async fn run(
        &self,
        probes: &Probes,
        instance: &Instance,
        terminating: &Notify,
        report: &(dyn Fn(Report) + Sync),
    ) {
        let origin = self.clock.uptime();
        let age = || instance.age + self.clock.uptime().saturating_sub(origin);
        let mut random = [0; 2];
        self.clock.random(&mut random);
        let spread = f64::from(u16::from_le_bytes(random)) / f64::from(u16::MAX);
        let mut worker = Worker::new(probes, instance.age, instance.resumed, spread);
        let mut under_way = FuturesUnordered::new();
        loop {
            while let Some(kind) = worker.begin(age()) {
                under_way.push(async move {
                    (kind, self.probe(probes, kind, &instance.container_id, &instance.pod_ip).await)
                });
            }
            let timer = match worker.next_due() {
                Some(due) => self.clock.sleep(due.saturating_sub(age())),
                None => Box::pin(pending()),
            };
            tokio::select! {
                biased;
                () = terminating.notified() => worker.terminate(age()).into_iter().for_each(report),
                Some((kind, outcome)) = under_way.next() => worker.finish(kind, age(), outcome).into_iter().for_each(report),
                () = timer => {}
            }
        }
    }

    async fn try_probe(
        &self,
        probe: &Probe,
        ports: &[NamedPort],
        container_id: &str,
        pod_ip: &str,
    ) -> Result<Outcome, String> {
        let timeout = probe.timeout();
        if let Some(action) = &probe.exec {
            Ok(exec::probe(&*self.exec, container_id, &action.command, timeout).await)
        } else if let Some(action) = &probe.http_get {
            let get = Get::new(action, pod_ip, ports, "probe")?;
            Ok(http_get::probe(get, self.clock.sleep(timeout)).await)
        } else if let Some(socket) = &probe.tcp_socket {
            let address = Address::of(socket, pod_ip, ports)?;
            Ok(tokio::select! {
                biased;
                stream = address.dial() => stream.map_or_else(Outcome::Failure, |_| Outcome::Success),
                () = self.clock.sleep(timeout) => Outcome::Failure(format!("dial tcp {address}: i/o timeout")),
            })
        } else if let Some(action) = &probe.grpc {
            let address =
                Address::of(&TcpSocket { host: String::new(), port: action.port.clone() }, pod_ip, ports)?;
            Ok(grpc::probe(action, &address, timeout, self.clock.sleep(timeout)).await)
        } else {
            Err("missing probe handler: a probe needs exec, httpGet, tcpSocket or grpc".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};

    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{Rig, Server, closed_port, outcome};
    use crate::{ExecError, ExecOutput};

    async fn start(rig: &Rig, container: Value) -> (Handle, Receiver<Report>) {
        let instance =
            Instance { container_id: "id".into(), pod_ip: String::new(), age: Duration::ZERO, resumed: None };
        let (sender, reports) = channel();
        let handle = rig
            .prober
            .start(Probes::decode(&container).unwrap(), instance, move |report| drop(sender.send(report)));
        rig.advance(0).await;
        (handle, reports)
    }

    fn liveness(command: &str) -> Value {
        json!({"livenessProbe": {"exec": {"command": [command]}, "failureThreshold": 1}})
    }

    fn unhealthy(message: &str) -> Report {
        Report::Event { reason: "Unhealthy", message: message.to_owned() }
    }

    #[tokio::test]
    async fn a_tcp_probe_needs_a_listener() {
        let server = Server::http(|_| String::new()).await;
        assert_eq!(outcome(json!({"tcpSocket": {"port": server.port}})).await, Outcome::Success);
        let (_held, port) = closed_port();
        let refused = format!("dial tcp 127.0.0.1:{port}: connect: connection refused");
        assert_eq!(outcome(json!({"tcpSocket": {"port": port}})).await, Outcome::Failure(refused));
        assert_eq!(
            outcome(json!({"tcpSocket": {"port": "web"}})).await,
            Outcome::Error("port \"web\" not found".into())
        );
    }

    #[tokio::test]
    async fn a_command_sees_literal_variables_and_its_output_is_cut() {
        let rig = Rig::new(Ok(ExecOutput { exit_code: 1, stdout: vec![b'x'; 20_000], stderr: Vec::new() }));
        let mut container = liveness("$(A) $(B)");
        container["env"] = json!([{"name": "A", "value": "a"}]);
        let outcome = rig.prober.probe(&Probes::decode(&container).unwrap(), Kind::Liveness, "id", "").await;
        assert_eq!(outcome, Outcome::Failure("x".repeat(10_240)));
        assert_eq!(rig.commands(), ["a $(B) within 1s"]);
    }

    #[tokio::test]
    async fn trap_11_a_timeout_of_a_command_is_a_failure() {
        let rig = Rig::new(Err(ExecError::TimedOut));
        let (_handle, reports) = start(&rig, liveness("slow")).await;
        rig.advance(10).await;
        let event = unhealthy("Liveness probe failed: command timed out: \"slow\" timed out after 1s");
        assert_eq!(Vec::from_iter(reports.try_iter()), [event, Report::Failed(Kind::Liveness)]);
    }

    #[tokio::test]
    async fn a_runtime_that_is_away_kills_nothing() {
        let rig = Rig::new(Err(ExecError::Failed("unavailable".into())));
        let (_handle, reports) = start(&rig, liveness("true")).await;
        rig.advance(10).await;
        let event = unhealthy("Liveness probe errored and resulted in unknown state: unavailable");
        assert_eq!((Vec::from_iter(reports.try_iter()), rig.commands().len()), (vec![event], 3));
    }

    #[tokio::test]
    async fn trap_10_a_command_that_hangs_is_not_run_again_and_delays_no_other() {
        let rig = Rig::default();
        let mut container = liveness("hang");
        container["readinessProbe"] = json!({"exec": {"command": ["true"]}});
        let _task = start(&rig, container).await;
        for _ in 0..5 {
            rig.advance(10).await;
        }
        let count = |name| rig.commands().iter().filter(|command| command.starts_with(name)).count();
        assert_eq!((count("hang"), count("true")), (1, 6));
    }

    #[tokio::test]
    async fn trap_20_the_time_of_day_is_never_asked() {
        // The clock of the rig panics at that question.
        let rig = Rig::default();
        let container = json!({"readinessProbe": {"exec": {"command": ["true"]}, "initialDelaySeconds": 30}});
        let (_handle, reports) = start(&rig, container).await;
        rig.advance(29).await;
        assert!(rig.commands().is_empty());
        rig.advance(1).await;
        assert_eq!(reports.try_recv(), Ok(Report::Results(Results { started: true, ready: true })));
    }

    #[tokio::test]
    async fn the_handle_ends_liveness_and_the_task() {
        let rig = Rig::default();
        let (terminating, _) = start(&rig, liveness("a")).await;
        let (dropped, reports) = start(&rig, liveness("b")).await;
        terminating.terminating();
        drop(dropped);
        rig.advance(10).await;
        assert!(rig.commands().is_empty());
        assert_eq!(reports.try_recv(), Err(std::sync::mpsc::TryRecvError::Disconnected));
    }
}
