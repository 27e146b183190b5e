//! A Deployment from the request that makes it until all its pods are ready.
//!
//! # Invariants
//! - The same simulated nodes stand beside every server, in a process of their own that does not count.
//! - The server's CPU time includes what it does after the last pod is ready.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use http::Method;

use super::Options;
use super::client::{self, Prepared};
use super::events::{Watch, has_condition};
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
    let mut nodes = Watch::open(connection, NODES_PATH, "").await?;
    let mut ready = std::collections::HashSet::new();
    while ready.len() < NODES as usize {
        let node = nodes.next().await?;
        if has_condition(&node, "Ready") {
            ready.insert(node["metadata"]["name"].to_string());
        }
        progress.pieces(ready.len() as u64, NODES, "nodes");
    }
    // They have addresses for pods, and nobody writes to them any more.
    pause(options.settle).await;

    let target = servers.target();
    let mut deployments = Watch::open(connection, DEPLOYMENTS, "").await?;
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
