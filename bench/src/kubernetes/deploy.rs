//! A Deployment from the request that makes it until all its pods are ready.
//!
//! # Invariants
//! - The same simulated nodes stand beside every server, in a process of their own that does not count.
//! - The server's CPU time includes what it does after the last pod is ready.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::BytesMut;
use http::Method;
use serde_json::Value;

use super::Options;
use super::client::{self, Answer, JSON, Prepared};
use super::objects::{self, DEPLOYMENTS};
use super::servers::Servers;
use crate::client::{CallError, Connection};
use crate::clock::{Clock, pause};
use crate::compare::scenario::RunError;
use crate::compare::servers::StartError;
use crate::figures::{Figures, Metric};
use crate::progress::Progress;

const NODES: u64 = 20;
const NODES_PATH: &str = "/api/v1/nodes";
/// Nodes are there after a second or two, and pods of the largest row after a minute.
const READY_WITHIN: Duration = Duration::from_secs(300);

/// The nodes, which end with this.
struct Nodes(Child);

impl Nodes {
    fn start(servers: &Servers, directory: &Path) -> Result<Nodes, StartError> {
        let failed = |source| StartError::Io { action: "start simulated nodes".into(), source };
        let config = directory.join("nodes.conf");
        std::fs::write(&config, servers.kubeconfig()).map_err(failed)?;
        let log = std::fs::File::create(directory.join("nodes.log")).map_err(failed)?;
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command.arg("simulated-nodes").arg("--kubeconfig").arg(config).arg(format!("--nodes={NODES}"));
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().map(Nodes).map_err(failed)
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        // Those that ended by themselves have nothing left to end.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(super) async fn run(
    servers: &Servers,
    connection: &mut Connection,
    options: Options,
    directory: &Path,
    progress: &Progress,
) -> Result<Figures, RunError> {
    let _nodes = Nodes::start(servers, directory)?;
    let mut nodes = Watch::open(connection, NODES_PATH).await?;
    let mut ready = std::collections::HashSet::new();
    while ready.len() < NODES as usize {
        let node = nodes.next().await?;
        let conditions = node["status"]["conditions"].as_array().into_iter().flatten();
        if conditions.into_iter().any(|known| known["type"] == "Ready" && known["status"] == "True") {
            ready.insert(node["metadata"]["name"].to_string());
        }
        progress.pieces(ready.len() as u64, NODES, "nodes");
    }
    // They have addresses for pods, and nobody writes to them any more.
    pause(options.settle).await;

    let target = servers.target();
    let mut deployments = Watch::open(connection, DEPLOYMENTS).await?;
    let create = Prepared::send(connection, Method::POST, DEPLOYMENTS, objects::deployment(options.pods));
    let before = target.usage().ok_or(CallError::NoPids)?;
    let clock = Clock::start();
    client::call_and_drop(connection, &create).await?;
    loop {
        let pods = deployments.next().await?["status"]["readyReplicas"].as_u64().unwrap_or_default();
        progress.pieces(pods, options.pods, "Pods");
        if pods == options.pods {
            break;
        }
    }
    let mut figures = Figures::default();
    figures.set(Metric::RolloutMs, clock.elapsed().as_secs_f64() * 1e3);
    pause(options.settle).await;
    let after = target.usage().ok_or(CallError::NoPids)?;
    let cpu = after.cpu.saturating_sub(before.cpu);
    figures.set(Metric::CpuPerPod, cpu.as_secs_f64() * 1e6 / options.pods as f64);
    figures.set(Metric::Resident, after.resident_bytes as f64);
    Ok(figures)
}

/// The objects at a path, as they are and as they change.
struct Watch {
    path: &'static str,
    answer: Answer,
    unread: BytesMut,
}

impl Watch {
    async fn open(connection: &mut Connection, path: &'static str) -> Result<Watch, CallError> {
        let seconds = READY_WITHIN.as_secs();
        let request = Prepared::get(connection, &format!("{path}?watch=true&timeoutSeconds={seconds}"), JSON);
        Ok(Watch { path, answer: client::open(connection, &request).await?, unread: BytesMut::new() })
    }

    /// The next object that is told of.
    async fn next(&mut self) -> Result<Value, CallError> {
        let failed = |reason: String| CallError::Answer { path: self.path, reason };
        loop {
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                let line = self.unread.split_to(end + 1);
                let mut event: Value =
                    serde_json::from_slice(&line).map_err(|error| failed(error.to_string()))?;
                return Ok(event["object"].take());
            }
            let piece = self.answer.piece().await?;
            let waited = || failed(format!("it was not so within {} s", READY_WITHIN.as_secs()));
            self.unread.extend_from_slice(&piece.ok_or_else(waited)?);
        }
    }
}
