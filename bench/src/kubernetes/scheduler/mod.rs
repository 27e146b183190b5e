//! Our scheduler beside kube-scheduler on upstream's `scheduler_perf` cases. `docs/benchmarks-scheduler.md` has the method.
//!
//! # Invariants
//! - Cases are read from upstream's source when the benchmark runs.
//! - Each run has a fresh API server of ours without scheduler, controllers or nodes, and the schedulers alternate.
//! - Figures are written down after each run, and a run that fails does not keep the others from running.

mod cases;
mod measure;
mod objects;
mod observer;
mod page;
mod plan;
mod process;
mod rows;
mod run;
mod template;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use self::cases::CaseError;
use self::plan::Plan;
use self::process::Launch;
use self::rows::{ROWS, Row, Size};
use self::run::RunError;
use super::servers::Servers;
use crate::clock::Clock;
use crate::compare::page::OURS;
use crate::compare::results::{self, Results, ResultsError};
use crate::compare::servers::{Program, StartError};
use crate::figures::Figures;

/// The name of the other scheduler in the figures.
const THEIRS: &str = "kube-scheduler";

/// The API server's flags. The admission plugins are those that upstream's benchmark turns off.
const SERVER: [&str; 6] = [
    "up",
    "--nodes=0",
    "--disable-scheduler",
    "--controllers=",
    "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition,Priority",
    "--unsafe-no-fsync",
];

/// The commands of `keelson bench scheduler`.
#[derive(Subcommand)]
pub enum Command {
    /// Run the rows against both schedulers in turn.
    Compare(Box<CompareOptions>),
    /// Print the rows: name, upstream's folder and workload, the divisor of its size.
    Rows,
    /// Print the tables of a file of raw figures.
    Report {
        /// The file of raw figures.
        #[arg(long)]
        csv: PathBuf,
    },
}

/// Options of `keelson bench scheduler compare`.
#[derive(Args)]
pub struct CompareOptions {
    /// The keelson binary: the API server and our scheduler.
    #[arg(long)]
    keelson: PathBuf,
    /// The kube-scheduler binary.
    #[arg(long)]
    kube_scheduler: PathBuf,
    /// The folder test/integration/scheduler_perf of Kubernetes' source.
    #[arg(long)]
    cases: PathBuf,
    /// The file of raw figures; what it holds already is kept, and replaced where it is measured again.
    #[arg(long)]
    csv: PathBuf,
    /// Rows, by name or by upstream's folder, or `full` for the six large ones and `others` for the rest; all if not given.
    #[arg(long, value_delimiter = ',')]
    rows: Vec<String>,
    /// The size of the rows.
    #[arg(long, value_enum, default_value_t = Size::Published)]
    size: Size,
    /// Run only this scheduler.
    #[arg(long, value_parser = [OURS, THEIRS])]
    only: Option<String>,
    /// Runs of each row; the median counts.
    #[arg(long, default_value_t = 1)]
    runs: usize,
    /// Seconds after which a measurement ends with a partial rate; the steps before it get three times as long.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// kube-scheduler's `parallelism`.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    parallelism: u32,
    /// Cores of the API server (`taskset` syntax); start the command itself pinned to the same.
    #[arg(long)]
    server_cores: Option<String>,
    /// Cores of the scheduler.
    #[arg(long)]
    scheduler_cores: Option<String>,
    /// The folder for the API server's data, best in memory.
    #[arg(long)]
    directory: Option<PathBuf>,
}

/// Why the command failed.
#[derive(Debug, thiserror::Error)]
pub enum SchedulerError {
    #[error(transparent)]
    Case(#[from] CaseError),
    #[error(transparent)]
    Results(#[from] ResultsError),
    #[error("no row or folder is called {0:?}; `keelson bench scheduler rows` shows them")]
    NoRow(String),
    #[error("runs failed, for the reasons above; to repeat them: --rows {}", .0.join(","))]
    Failed(Vec<&'static str>),
}

/// Carries out a command.
///
/// # Errors
/// A case or the figures cannot be read or written, or a run failed.
pub async fn run(command: Command) -> Result<(), SchedulerError> {
    match command {
        Command::Compare(options) => compare(&options).await?,
        Command::Rows => {
            for row in ROWS {
                let divisor = if row.is_full { 1 } else { row.divisor };
                println!("{:54} {:21} {} / {divisor}", row.id, row.folder, row.workload);
            }
        }
        Command::Report { csv } => print!("{}", page::tables(ROWS, &Results::read(&csv)?)),
    }
    Ok(())
}

async fn compare(options: &CompareOptions) -> Result<(), SchedulerError> {
    let schedulers = [
        Program { name: OURS.into(), binary: options.keelson.clone(), arguments: vec!["scheduler".into()] },
        Program { name: THEIRS.into(), binary: options.kube_scheduler.clone(), arguments: Vec::new() },
    ];
    let is_chosen = |program: &&Program| options.only.as_ref().is_none_or(|only| *only == program.name);
    let clock = Clock::start();
    let mut failed = Vec::new();
    for row in chosen(&options.rows)? {
        let plan = row.plan(&options.cases, options.size)?;
        for run in 0..options.runs {
            for scheduler in schedulers.iter().filter(is_chosen) {
                let outcome = one_run(options, row, &plan, scheduler).await;
                let label = format!("[{:4} s] {} {}", clock.elapsed().as_secs(), row.id, scheduler.name);
                match outcome {
                    Ok(figures) => {
                        eprintln!("{label}: {}", figures.line());
                        results::append(&options.csv, row.id, &scheduler.name, run, &figures)?;
                    }
                    Err(error) => {
                        eprintln!("{label} failed: {error}");
                        failed.push(row.id);
                    }
                }
            }
        }
    }
    failed.dedup();
    if failed.is_empty() { Ok(()) } else { Err(SchedulerError::Failed(failed)) }
}

async fn one_run(
    options: &CompareOptions,
    row: &Row,
    plan: &Plan,
    scheduler: &Program,
) -> Result<Figures, RunError> {
    let parent = options.directory.clone().unwrap_or_else(std::env::temp_dir);
    let directory = tempfile::Builder::new().prefix("keelson-bench-").tempdir_in(&parent);
    let action = format!("create a folder in {}", parent.display());
    let directory = directory.map_err(|source| StartError::Io { action, source })?;
    let arguments = SERVER.map(str::to_owned).to_vec();
    let server = Program { name: OURS.into(), binary: options.keelson.clone(), arguments };
    let servers = Servers::start(&server, directory.path(), options.server_cores.as_deref()).await?;
    let launch = Launch {
        program: scheduler,
        cores: options.scheduler_cores.as_deref(),
        parallelism: options.parallelism,
        directory: directory.path(),
    };
    run::run(plan, &servers, &launch, row.is_backlog, Duration::from_secs(options.limit.into())).await
}

/// The rows that are meant by these words; all without words.
fn chosen(words: &[String]) -> Result<Vec<&'static Row>, SchedulerError> {
    if let Some(word) = words.iter().find(|word| !ROWS.iter().any(|row| row.is_called(word))) {
        return Err(SchedulerError::NoRow(word.clone()));
    }
    Ok(ROWS.iter().filter(|row| words.is_empty() || words.iter().any(|word| row.is_called(word))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_chosen_by_name_folder_or_size() {
        let count = |word: &str| chosen(&[word.to_owned()]).map(|rows| rows.len());
        assert!(ROWS.iter().all(|row| count(row.id).ok() == Some(1)), "names are unique");
        assert_eq!((count("full").ok(), count("others").ok()), (Some(6), Some(ROWS.len() - 6)));
        assert_eq!(count("event_handling").ok(), Some(5));
        assert!(matches!(count("Basic"), Err(SchedulerError::NoRow(word)) if word == "Basic"));
    }
}
