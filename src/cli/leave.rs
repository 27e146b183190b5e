//! `keelson leave`: removes this machine, or another one, from its cluster.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint};

use super::{agent, report, token};
use crate::config;
use crate::join::leave::Leave;

/// The command.
pub(super) fn tree() -> Command {
    let switch = |name: &'static str, help: &'static str| {
        Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
    };
    Command::new("leave")
        .about("Remove a machine from its cluster: drain it, delete its Node, and take a server out of the quorum")
        .args([
            Arg::new("name")
                .value_name("NAME")
                .help("Another machine, such as a dead one: a server's name or ID, or a node's name. Needs a server here"),
            token::data_dir(),
            Arg::new("root-dir")
                .long("root-dir")
                .value_name("FOLDER")
                .value_hint(ValueHint::DirPath)
                .value_parser(config::agent::absolute)
                .help("Root directory of this machine's node agent [default: /var/lib/keelson-agent]"),
            switch("reset", "Also remove this machine's data, keys and images").conflicts_with("name"),
            switch("force", "Go on if pods are left after --timeout; revoke the certificates of a NAME that the cluster no longer knows"),
            Arg::new("timeout")
                .long("timeout")
                .value_name("DURATION")
                .value_parser(token::duration)
                .default_value("5m")
                .help("Time for the pods to be evicted"),
        ])
        .after_help(
            "The machine's server or agent must run, and is stopped. If the command is interrupted, repeat it.\n\n\
             Example:\n  sudo keelson leave --reset\n  keelson leave server-3 --data-dir=/var/lib/keelson",
        )
}

/// Runs the command.
pub(super) fn run(matches: &ArgMatches) -> ExitCode {
    let leave = Leave {
        name: matches.get_one::<String>("name").cloned(),
        data_dir: matches.get_one::<PathBuf>("data-dir").cloned(),
        root_dir: matches.get_one::<PathBuf>("root-dir").cloned(),
        resets: matches.get_flag("reset"),
        forces: matches.get_flag("force"),
        timeout: *matches.get_one("timeout").expect("it has a default"),
    };
    // A reader that is gone must not interrupt the steps.
    let tell = |line: &str| {
        report::print(&format!("{line}\n"));
    };
    agent::block_on(&agent::warnings(), leave.run(&tell), |()| ExitCode::SUCCESS)
}
