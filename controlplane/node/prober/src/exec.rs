//! Commands in a container: the port to the runtime, and the exec probe.
//!
//! # Invariants
//! - A timeout is a failure of the container, not an error of the machinery.
//! - The runtime enforces the timeout, as only it can kill the process.
//!
//! Source: kubernetes `pkg/probe/exec`; k8s.io/cri-client.

use std::time::Duration;

use async_trait::async_trait;
use keelson_go::{duration, quoted};

use crate::{OUTPUT_BYTES_MAX, Outcome};

/// The runtime's `ExecSync`.
#[async_trait]
pub trait Exec: Send + Sync {
    /// Runs a command to its end. The runtime kills it after `timeout`, unless that is zero.
    async fn exec_sync(
        &self,
        container_id: &str,
        command: &[String],
        timeout: Duration,
    ) -> Result<ExecOutput, ExecError>;
}

/// The end of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExecOutput {
    /// 0 for success.
    pub exit_code: i32,
    /// The standard output.
    pub stdout: Vec<u8>,
    /// The standard error.
    pub stderr: Vec<u8>,
}

impl ExecOutput {
    /// The beginning of both streams, one after the other.
    pub(crate) fn text(&self) -> String {
        let bytes: Vec<u8> = self.stdout.iter().chain(&self.stderr).take(OUTPUT_BYTES_MAX).copied().collect();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

/// The reason why a command has no exit code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExecError {
    /// The runtime answered `DeadlineExceeded`.
    TimedOut,
    /// Any other error, as text.
    Failed(String),
}

impl ExecError {
    pub(crate) fn text(self, command: &[String], timeout: Duration) -> String {
        match self {
            ExecError::TimedOut => format!(
                "command timed out: {} timed out after {}",
                quoted(&command.join(" ")),
                duration::format_unsigned(timeout)
            ),
            ExecError::Failed(text) => text,
        }
    }
}

pub(crate) async fn probe(
    exec: &dyn Exec,
    container_id: &str,
    command: &[String],
    timeout: Duration,
) -> Outcome {
    match exec.exec_sync(container_id, command, timeout).await {
        Ok(output) if output.exit_code == 0 => Outcome::Success,
        Ok(output) => Outcome::Failure(output.text()),
        Err(error @ ExecError::TimedOut) => Outcome::Failure(error.text(command, timeout)),
        Err(ExecError::Failed(text)) => Outcome::Error(text),
    }
}
