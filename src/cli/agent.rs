//! `keelson agent` and `keelson down`: the commands of a real node.

use std::net::IpAddr;
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint};
use keelson_agent::{DEFAULT_ROOT_DIR, Error, Options, Removed};
use keelson_controlplane::ambient::SystemClock;

use super::report;
use crate::config::agent::{self, Flags};
use crate::config::effective::Logging;
use crate::{lifecycle, logging, quorum, version};

/// The commands.
pub(super) fn trees() -> [Command; 3] {
    let root_dir = Arg::new("root-dir")
        .long("root-dir")
        .value_name("FOLDER")
        .value_hint(ValueHint::DirPath)
        .value_parser(agent::absolute)
        .default_value(DEFAULT_ROOT_DIR)
        .help("Root directory of the node agent");
    let image = super::image::tree(&root_dir);
    let down = Command::new("down")
        .about("Stop this machine's node and remove its containers, mounts, cgroups, interfaces and rules")
        .args([
            Arg::new("purge")
                .long("purge")
                .action(ArgAction::SetTrue)
                .help("Remove images and unpacked programs too: the whole root directory, but for the data of persistent volumes"),
            root_dir,
        ])
        .after_help(
            "A keelson up or keelson agent that runs the node is stopped first. Logs and emptyDir volumes are removed. The \
             cluster's objects stay in its data folder, so the next keelson up starts their pods again.\n\nExample:\n  sudo \
             keelson down",
        );
    [agent::command(), image, down]
}

/// Runs the node agent until it is asked to stop.
pub(super) fn run(matches: &ArgMatches) -> ExitCode {
    serve(matches, async |flags| run_until_stopped(&flags.options, matches).await)
}

/// The agent's work, with the flags that the operator has `given`.
pub(super) async fn run_until_stopped(options: &Options, given: &ArgMatches) -> Result<(), Error> {
    let follows_address = !["node-ip", "address"].iter().any(|name| agent::is_given(given, name));
    let started = || {
        tracing::info!(version = version::KEELSON_VERSION, node = options.node_name, "node agent started");
        lifecycle::notify_ready();
    };
    tokio::select! {
        ended = keelson_agent::run_until(options, Arc::new(SystemClock), started, lifecycle::stop_requested()) => ended,
        () = restart_after_move(options.node_ips[0]), if follows_address => Ok(()),
    }
}

/// Starts this program anew, in place, once the node's address has been replaced by another; never returns.
///
/// The address is in the Node, its certificate, its routes and its pods' environment, all of which a start gets right. The
/// containers keep running, as at any restart.
async fn restart_after_move(before: IpAddr) {
    let address = quorum::address::successor(before).await;
    tracing::warn!(%before, %address, "the node's address has changed; restarting the agent, containers keep running");
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let error = std::env::current_exe().map_or_else(
        |error| error,
        |program| std::process::Command::new(program).arg0(name).args(arguments).exec(),
    );
    tracing::error!(%error, remedy = "start it again", "cannot restart the agent");
    std::process::exit(1);
}

/// `keelson agent supervise`: the root child of `keelson up`, with the agent's flags and the server's socket as stdin.
pub(super) fn supervise(arguments: &[String]) -> ExitCode {
    let (matches, server) = match (agent::matches(arguments), std::io::stdin().as_fd().try_clone_to_owned()) {
        (Ok(matches), Ok(server)) => (matches, server),
        _ => return report::usage("keelson agent supervise is a part of keelson up", "run keelson up", 2),
    };
    serve(&matches, async |flags| {
        let stop = lifecycle::stop_requested();
        keelson_agent::supervise(&flags.options, arguments, server.into(), &SystemClock, stop).await
    })
}

/// `keelson agent shelter [ROOT_DIR]`: the step of an upgrade before the restart of a plain unit.
pub(super) fn shelter(root_dir: Option<&String>) -> ExitCode {
    let root_dir = Path::new(root_dir.map_or(DEFAULT_ROOT_DIR, String::as_str));
    block_on(&warnings(), async { keelson_agent::shelter_running(root_dir) }, |()| ExitCode::SUCCESS)
}

/// Runs a command that has the agent's flags and ends by a signal.
fn serve(matches: &ArgMatches, work: impl AsyncFnOnce(&Flags) -> Result<(), Error>) -> ExitCode {
    let flags = match agent::read(matches) {
        Ok(flags) => flags,
        Err(error) => return report::config(&error),
    };
    if lifecycle::install_for_agent().is_err() {
        return report::usage("cannot handle signals", "check the limit of open files", 1);
    }
    block_on(&flags.logging, work(&flags), |()| lifecycle::finish())
}

pub(super) fn down(matches: &ArgMatches) -> ExitCode {
    let (root_dir, purge) = (root_dir(matches), matches.get_flag("purge"));
    block_on(&warnings(), keelson_agent::down(root_dir, purge, Arc::new(SystemClock)), |removed| {
        let folder = root_dir.display();
        report::print(&match removed {
            Removed::Nothing => format!("there is no node in {folder}\n"),
            Removed::Node { pods } if purge => match keelson_agent::volumes_in(root_dir) {
                Some(volumes) => format!(
                    "removed the node (pods: {pods}) and its images; the data of its persistent volumes stays in {}\n",
                    volumes.display()
                ),
                None => format!("removed the node (pods: {pods}) and {folder}\n"),
            },
            Removed::Node { pods } => {
                format!(
                    "removed the node (pods: {pods}); its images stay in {folder} (--purge removes them)\n"
                )
            }
        })
    })
}

pub(super) fn root_dir(matches: &ArgMatches) -> &Path {
    matches.get_one::<PathBuf>("root-dir").expect("it has a default")
}

/// The log of a command that a person waits for.
pub(super) fn warnings() -> Logging {
    Logging { level: "warn".to_owned(), json: false, outputs: vec!["default".to_owned()], rotation: None }
}

/// An error that says what to do about it.
pub(super) trait Advised: ToString {
    fn remedy(&self) -> &str;
}

impl Advised for Error {
    fn remedy(&self) -> &str {
        Error::remedy(self)
    }
}

impl Advised for keelson_join::Error {
    fn remedy(&self) -> &str {
        keelson_join::Error::remedy(self)
    }
}

/// Runs a command's work with its log, and reports a failure.
pub(super) fn block_on<T, E: Advised>(
    logging: &Logging,
    work: impl Future<Output = Result<T, E>>,
    done: impl FnOnce(T) -> ExitCode,
) -> ExitCode {
    if let Err(error) = logging::install(logging) {
        return report::usage(&report::chain(&error), "check KEELSON_LOG", 1);
    }
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return report::usage("cannot start a runtime", "check the limit of open files", 1);
    };
    let outcome = runtime.block_on(work);
    // A thread that waits for a hanging mount must not keep the process.
    runtime.shutdown_background();
    match outcome {
        Ok(result) => done(result),
        Err(error) => report::usage(&error.to_string(), error.remedy(), 1),
    }
}
