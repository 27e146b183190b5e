//! Puts by etcd's own load generator, `benchmark`, against servers of the comparison.
//!
//! # Invariants
//! - The tool is always told the endpoints of the servers under test, and runs on the cores of this process.
//! - Throughput and latencies are those that it prints; a run in which a request failed has no figures.
//! - The tool does not outlive its run.

mod report;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use super::servers::tail;
use crate::clock::{Clock, pause};
use crate::counters;
use crate::data::Shape;
use crate::figures::{Figures, Metric};
use crate::target::Target;

/// One run of `benchmark put`.
#[derive(Clone, Copy, Debug)]
pub struct Puts {
    /// Clients, each with a connection of its own.
    pub clients: usize,
    /// Puts of all clients together.
    pub total: u64,
    /// The sizes and the number of keys; the tool makes the bytes.
    pub shape: Shape,
}

/// Why a run of the tool has no figures.
#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    #[error(
        "etcd's load generator is needed: give --benchmark PATH (`tests/peers/build.sh benchmark` builds it)"
    )]
    NotGiven,
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    #[error("etcd's benchmark ended with {status}; its log ends with:\n{log}")]
    Ended { status: std::process::ExitStatus, log: String },
    #[error("etcd's benchmark did not finish within {seconds} s; its log ends with:\n{log}")]
    Unfinished { seconds: u64, log: String },
    #[error("etcd's benchmark reports failed requests:\n{0}")]
    Failed(String),
    #[error("the output of etcd's benchmark has no number after {label:?}:\n{output}")]
    Unreadable { label: &'static str, output: String },
}

/// A process that is killed when dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // A process that has ended already needs no kill.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs the tool at `program` to its end; its output is kept in `directory`.
///
/// # Errors
/// It cannot be started, fails, does not finish, reports failed requests, or prints no report.
pub async fn run(
    program: &Path,
    puts: Puts,
    target: &Target,
    directory: &Path,
) -> Result<Figures, ToolError> {
    const LOOK_EVERY: Duration = Duration::from_millis(20);
    // The tool waits for a dead server for ever. A live one takes many times as many puts in a second.
    const PUTS_PER_S_MIN: u64 = 500;
    let io = |path: &Path| {
        let path = path.to_owned();
        move |source| ToolError::Io { path, source }
    };
    let (output, log) = (directory.join("benchmark.out"), directory.join("benchmark.log"));
    let mut command = Command::new(program);
    command
        .args(arguments(puts, target))
        .stdin(Stdio::null())
        .stdout(File::create(&output).map_err(io(&output))?)
        .stderr(File::create(&log).map_err(io(&log))?);

    target.flush().await;
    let before = target.before().await;
    let (clock, cpu_before) = (Clock::start(), counters::children_cpu());
    let mut tool = Running(command.spawn().map_err(io(program))?);
    let seconds = puts.total.div_ceil(PUTS_PER_S_MIN);
    let status = loop {
        if let Some(status) = tool.0.try_wait().map_err(io(program))? {
            break status;
        }
        if clock.elapsed().as_secs() >= seconds {
            return Err(ToolError::Unfinished { seconds, log: log_end(&log) });
        }
        pause(LOOK_EVERY).await;
    };
    let (elapsed, cpu_after) = (clock.elapsed(), counters::children_cpu());
    let after = target.after().await;
    if !status.success() {
        return Err(ToolError::Ended { status, log: log_end(&log) });
    }

    let mut figures = report::parse(&std::fs::read_to_string(&output).map_err(io(&output))?)?;
    figures.spent(before, after, puts.total);
    if let (Some(before), Some(after)) = (cpu_before, cpu_after) {
        figures.set(Metric::GeneratorBusy, 100.0 * after.saturating_sub(before).div_duration_f64(elapsed));
    }
    Ok(figures)
}

/// The end of the tool's log, which has its progress bar on one long line.
fn log_end(log: &Path) -> String {
    const CHARACTERS: usize = 600;
    let text = tail(log);
    text.chars().skip(text.chars().count().saturating_sub(CHARACTERS)).collect()
}

fn arguments(Puts { clients, total, shape }: Puts, target: &Target) -> Vec<String> {
    assert!(!target.endpoints.is_empty(), "the tool is never left to its default endpoint");
    let endpoints: Vec<String> = target
        .endpoints
        .iter()
        .map(|endpoint| format!("{}://{}", endpoint.scheme(), endpoint.authority))
        .collect();
    vec![
        "put".to_owned(),
        format!("--endpoints={}", endpoints.join(",")),
        format!("--conns={clients}"),
        format!("--clients={clients}"),
        format!("--total={total}"),
        format!("--key-size={}", shape.key_bytes),
        format!("--val-size={}", shape.value_bytes),
        format!("--key-space-size={}", shape.key_space),
        // Without it latencies are rounded to a tenth of a millisecond.
        "--precise".to_owned(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::Data;
    use crate::transport::Endpoint;

    #[test]
    fn the_tool_is_told_the_endpoint_and_a_connection_for_each_client() {
        let shape =
            Shape { data: Data::Pattern, key_bytes: 32, value_bytes: 256, key_space: 10_000, seed: 1 };
        let target = Target { endpoints: vec![Endpoint::plain("127.0.0.1:4001")], ..Target::default() };
        assert_eq!(
            arguments(Puts { clients: 100, total: 5_000, shape }, &target).join(" "),
            "put --endpoints=http://127.0.0.1:4001 --conns=100 --clients=100 --total=5000 --key-size=32 \
             --val-size=256 --key-space-size=10000 --precise"
        );
    }
}
