//! `keelson agent`, `keelson image load` and `keelson down`: the commands of a real node.

use std::net::IpAddr;
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint, value_parser};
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
    let load = Command::new("load")
        .about("Load the images of an archive into this machine's node, without a registry")
        .args([
            Arg::new("file")
                .value_name("FILE")
                .value_hint(ValueHint::FilePath)
                .value_parser(value_parser!(PathBuf))
                .required(true)
                .help("Archive of docker save or podman save, or an OCI layout as a tar file; plain or gzip; - for stdin"),
            Arg::new("name").long("name").value_name("IMAGE").help("A name for the archive's one image"),
            root_dir.clone(),
        ])
        .after_help(
            "A pod whose image has the tag latest, or none, asks a registry all the same unless its imagePullPolicy is \
             IfNotPresent or Never.\n\nExample:\n  docker save app:1.0 | sudo keelson image load -\n  kubectl run app \
             --image=app:1.0",
        );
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
    let image = Command::new("image").about("Manage the images of this machine's node");
    [agent::command(), image.subcommand_required(true).subcommand(load), down]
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
        failed = keelson_agent::run(options, Arc::new(SystemClock), started) => Err(failed),
        () = lifecycle::stop_requested() => {
            tracing::info!("node agent stopped; containers keep running");
            Ok(())
        }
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

/// Runs a command that has the agent's flags and ends by a signal.
fn serve(matches: &ArgMatches, work: impl AsyncFnOnce(&Flags) -> Result<(), Error>) -> ExitCode {
    let flags = match agent::read(matches) {
        Ok(flags) => flags,
        Err(error) => return report::config(&error),
    };
    if lifecycle::install().is_err() {
        return report::usage("cannot handle signals", "check the limit of open files", 1);
    }
    block_on(&flags.logging, work(&flags), |()| lifecycle::finish())
}

pub(super) fn load(matches: &ArgMatches) -> ExitCode {
    let file = matches.get_one::<PathBuf>("file").expect("it is required");
    let name = matches.get_one::<String>("name").map(String::as_str);
    let work = keelson_agent::load_images(root_dir(matches), file, name, Arc::new(SystemClock));
    block_on(&warnings(), work, |names| {
        report::print(&names.iter().map(|name| format!("loaded {name}\n")).collect::<String>())
    })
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

fn root_dir(matches: &ArgMatches) -> &Path {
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
