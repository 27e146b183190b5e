//! A scheduler as a process beside the API server.
//!
//! # Invariants
//! - Both schedulers act as the administrator, so that the server's flow control holds neither back.
//! - The process ends when this is dropped.

use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use serde_json::json;

use crate::compare::page::OURS;
use crate::compare::servers::{Program, StartError, pinned, tail};
use crate::counters::Usage;

/// The way to start a scheduler.
pub(super) struct Launch<'a> {
    pub(super) program: &'a Program,
    pub(super) cores: Option<&'a str>,
    /// The number of goroutines among which kube-scheduler divides the nodes.
    pub(super) parallelism: u32,
    /// The folder for its files.
    pub(super) directory: &'a Path,
}

/// A running scheduler.
pub(super) struct Scheduler {
    child: Child,
    log: PathBuf,
}

impl Scheduler {
    /// Starts it with this text of a kubeconfig.
    pub(super) fn start(launch: &Launch, kubeconfig: &str) -> Result<Scheduler, StartError> {
        let failed = |source| StartError::Io { action: format!("start {}", launch.program.name), source };
        let credentials = launch.directory.join("scheduler.conf");
        std::fs::write(&credentials, kubeconfig).map_err(failed)?;
        let mut command = pinned(launch.program, launch.cores);
        if launch.program.name == OURS {
            command.arg("--kubeconfig").arg(&credentials);
        } else {
            let configuration = json!({
                "apiVersion": "kubescheduler.config.k8s.io/v1",
                "kind": "KubeSchedulerConfiguration",
                "parallelism": launch.parallelism,
                "enableProfiling": false,
                "leaderElection": { "leaderElect": false },
                "clientConnection": { "kubeconfig": credentials, "qps": 5000, "burst": 5000 },
            });
            let file = launch.directory.join("scheduler.json");
            std::fs::write(&file, configuration.to_string()).map_err(failed)?;
            command.arg("--config").arg(file).args(["--leader-elect=false", "--secure-port=0"]);
            command.env("GOMAXPROCS", "1");
        }
        let log = launch.directory.join("scheduler.log");
        let output = std::fs::File::create(&log).map_err(failed)?;
        let child =
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(output).spawn().map_err(failed)?;
        Ok(Scheduler { child, log })
    }

    /// Its CPU time and memory so far.
    pub(super) fn usage(&self) -> Usage {
        Usage::sum(&[self.child.id()])
    }

    /// Whether it has ended by itself.
    pub(super) fn has_ended(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// The last lines of its log.
    pub(super) fn log(&self) -> String {
        tail(&self.log)
    }
}

impl Drop for Scheduler {
    fn drop(&mut self) {
        // One that has ended needs no kill.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
