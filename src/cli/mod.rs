//! The command line: which command is asked for, under which name the program was started.
//!
//! Exit codes: 0 done, 1 failed, 2 wrong usage, 130 and 143 after a graceful stop by a signal.
//!
//! # Invariants
//! - Started through a link named `etcd` or `kube-apiserver`, the program has that program's flags, help and version.
//! - Started through a link named `etcdctl`, it is the client.

mod agent;
mod bundle;
mod command;
mod components;
mod config;
mod ctl;
mod doctor;
mod image;
mod install;
mod join;
mod leave;
mod member;
mod place;
mod recover;
mod report;
mod secrets;
mod shell;
mod snapshot;
mod status;
mod store;
mod token;
mod upgrade;
mod why;

use std::ffi::OsString;
use std::io::IsTerminal;
use std::path::Path;
use std::process::ExitCode;

use clap::error::ErrorKind;

use crate::config::Flavor;
use crate::version;

/// Runs the program with its arguments, its own name first.
pub fn run(arguments: Vec<OsString>) -> ExitCode {
    let arguments: Vec<String> = match arguments.into_iter().map(OsString::into_string).collect() {
        Ok(arguments) => arguments,
        Err(argument) => {
            return report::usage(&format!("the argument {argument:?} is not UTF-8"), "rename the file", 2);
        }
    };
    let program = arguments.first().map(String::as_str).unwrap_or_default();
    let link = Path::new(program).file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let rest = arguments.get(1..).unwrap_or_default();
    if link == "etcdctl" {
        return ctl::run(link, rest);
    }
    if link == "kube-apiserver" {
        return store::run(rest, Flavor::KubeApiserver);
    }
    if link != "etcd" {
        return keelson(&arguments, rest);
    }
    match rest.first().map(String::as_str) {
        Some("gateway" | "grpc-proxy") => report::usage(
            "the proxies of etcd are not part of Keelson",
            "let clients talk to the members themselves",
            1,
        ),
        _ => store::run(rest, Flavor::Etcd),
    }
}

/// The program under its own name.
fn keelson(arguments: &[String], rest: &[String]) -> ExitCode {
    // Most of these take etcd's flags, whose rules are not clap's.
    if let Some((flavor, rest)) = started(rest) {
        return store::run(rest, flavor);
    }
    match rest.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        // The load generator has a command line of its own.
        ["bench", ..] => return keelson_bench::cli::run(rest),
        ["agent", "supervise", ..] => return agent::supervise(&rest[2..]),
        ["agent", "shelter", ..] => return agent::shelter(rest.get(2)),
        ["ctl", ..] => return ctl::run("keelson ctl", &rest[1..]),
        ["join", ..] => return join::run(&rest[1..]),
        ["install", "service", role @ ("server" | "join"), ..] => {
            return install::cluster::run(role, &rest[3..]);
        }
        ["doctor", ..] => return look(&rest[1..], doctor::run),
        ["upgrade", "check", ..] => return look(&rest[2..], upgrade::check),
        ["upgrade", "finish", ..] => return look(&rest[2..], upgrade::finish),
        ["debug", "bundle", ..] => return look(&rest[2..], bundle::run),
        ["secrets", "rotate", ..] => {
            let up = Flavor::Up { terminal: has_terminal() };
            let (flavor, rest) = started(&rest[2..]).unwrap_or((up, &rest[2..]));
            return secrets::run(rest, flavor);
        }
        ["status", ..] => {
            let server = Flavor::Server { terminal: has_terminal() };
            let (flavor, rest) = started(&rest[1..]).unwrap_or((server, &rest[1..]));
            return status::run(rest, flavor);
        }
        ["config", "print", ..] => return look(&rest[2..], config::print),
        _ => {}
    }
    let matches = match command::tree().try_get_matches_from(arguments) {
        Ok(matches) => matches,
        Err(error) if matches!(error.kind(), ErrorKind::DisplayHelp) => {
            return report::print(&error.render().to_string());
        }
        Err(error) => {
            // Help for want of a command goes to stderr, like every other fault of usage.
            eprint!("{}", error.render());
            return ExitCode::from(2);
        }
    };
    if matches.get_flag("version") {
        return report::print(&version::text());
    }
    match matches.subcommand() {
        Some(("version", matches)) => match matches.get_one::<String>("output").map(String::as_str) {
            Some("json") => report::print(&version::json()),
            _ => report::print(&version::text()),
        },
        Some(("completion", matches)) => shell::completion(matches),
        Some(("install", matches)) => match matches.subcommand() {
            Some((_, matches)) => install::run(matches),
            None => report::usage("install what?", "there is: keelson install service", 2),
        },
        Some(("agent", matches)) => agent::run(matches),
        Some(("image", matches)) => image::run(matches),
        Some(("down", matches)) => agent::down(matches),
        Some(("token", matches)) => token::run(matches),
        Some(("why", matches)) => why::run(matches),
        Some(("leave", matches)) => leave::run(matches),
        Some(("man", matches)) => shell::man(matches),
        Some(("snapshot", matches)) => snapshot::run(matches),
        Some(("recover", matches)) => recover::run(matches),
        Some(("member", matches)) => member::run(matches),
        Some((name @ ("controllers" | "scheduler" | "simulated-nodes"), matches)) => {
            components::run(name, matches)
        }
        _ => {
            eprint!("{}", command::tree().render_help());
            ExitCode::from(2)
        }
    }
}

/// The environment as far as it is text; no setting is anything else.
fn environment() -> Vec<(String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// The command that starts something, if one is named first, and what follows it.
fn started(arguments: &[String]) -> Option<(Flavor, &[String])> {
    let (name, rest) = arguments.split_first()?;
    let terminal = has_terminal();
    let flavor = match name.as_str() {
        "store" => Flavor::Keelson { terminal },
        "server" => Flavor::Server { terminal },
        "up" => Flavor::Up { terminal },
        _ => return None,
    };
    Some((flavor, rest))
}

/// Runs what looks at a start: that of the command it names first, else the store's.
fn look(arguments: &[String], run: fn(&[String], Flavor) -> ExitCode) -> ExitCode {
    let (flavor, rest) = started(arguments).unwrap_or((flavor(), arguments));
    run(rest, flavor)
}

fn flavor() -> Flavor {
    Flavor::Keelson { terminal: has_terminal() }
}

/// Whether somebody reads the log lines.
fn has_terminal() -> bool {
    std::io::stderr().is_terminal()
}
