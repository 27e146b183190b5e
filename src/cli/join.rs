//! `keelson join`: the token, and the flags that are neither the server's nor the agent's.
//!
//! # Invariants
//! - The token decides whose flags the rest are; without one, the folder that has joined does.
//! - No message repeats the token.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint};
use keelson_join::{Error, Role, Standing, Token, Worker};

use super::doctor::{Own, split};
use super::{agent, command, environment, has_terminal, report, store};
use crate::config::{self, Flavor, Request};
use crate::join::folder::Folder;
use crate::join::{Joining, of_agent, worker};
use crate::lifecycle;

const TIMEOUT: &str = "5m";
/// The shortest lifetime that the API accepts in a request.
const LIFETIME_MIN: Duration = Duration::from_secs(600);
const HELP: &str = "see keelson join --help";

/// The command, for help and completions.
pub(super) fn tree() -> Command {
    let flag = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    Command::new("join")
        .about("Add this machine to a cluster, as a server or a worker, and run it")
        .override_usage("keelson join TOKEN [OPTIONS] [FLAGS OF keelson server OR keelson agent]")
        .args([
            Arg::new("token").value_name("TOKEN").help("Output of keelson token create; it comes first"),
            flag("token-file", "FILE", "Read the token from a file, where other users cannot see it")
                .value_hint(ValueHint::FilePath),
            Arg::new("no-start").long("no-start").action(ArgAction::SetTrue).help("Join, then exit"),
            flag("join-timeout", "DURATION", "Time to wait for the cluster").default_value(TIMEOUT),
            flag("certificate-lifetime", "DURATION", "Lifetime of a worker's certificates, from 10m to a year")
                .default_value("8760h"),
        ])
        .after_help(
            "A server's token takes the flags of keelson server. A worker's takes those of keelson agent, and needs root.\n\n\
             The command stays in the foreground. Repeat it to finish a join that was interrupted, and for every later start: a \
             machine that has joined needs the token again only if it was removed or its certificate has expired.\n\nExample:\n  keelson join keelson1.server.... \
             --data-dir=/var/lib/keelson\n  sudo keelson join --token-file=worker-token --node-labels=disk=ssd",
        )
}

/// Runs the command with what follows its name.
pub(super) fn run(arguments: &[String]) -> ExitCode {
    let (text, own) = match split_arguments(arguments) {
        Ok((_, own)) if own.help => return report::print(&command::help(&["join"])),
        Ok(split) => split,
        Err(problem) => return report::usage(&problem, HELP, 2),
    };
    let flavor = Flavor::Server { terminal: has_terminal() };
    let lacks_token = text.is_none()
        && own.value("--token-file").is_none_or(|file| Path::new(file).try_exists().is_ok_and(|is| !is));
    let (role, joining) = match lacks_token.then(|| joined_role(&own.rest, flavor)).flatten() {
        Some(_) if own.value("--no-start").is_some() => return ExitCode::SUCCESS,
        Some(role) => (role, None),
        None => match read(text, &own) {
            Ok(joining) => (joining.token.role, Some(joining)),
            Err(error) => return report::usage(&error.to_string(), error.remedy(), 2),
        },
    };
    match role {
        Role::Server => store::run_joining(&own.rest, flavor, joining.as_ref()),
        Role::Worker => run_worker(joining.as_ref(), &own),
    }
}

/// The token, if it comes first, and the flags.
pub(super) fn split_arguments(arguments: &[String]) -> Result<(Option<&str>, Own), String> {
    let (text, flags) = match arguments.split_first() {
        Some((first, rest)) if !first.starts_with('-') => (Some(first.as_str()), rest),
        _ => (None, arguments),
    };
    Ok((text, split(flags, &["--token-file", "--join-timeout", "--certificate-lifetime"], &["--no-start"])?))
}

/// The role in which the folders of these flags have joined, if it is only one.
fn joined_role(flags: &[String], flavor: Flavor) -> Option<Role> {
    let is_server = match config::resolve(flags, &environment(), flavor) {
        Ok(Request::Run(resolved)) => {
            let folder = Folder(resolved.config.member.data_dir);
            folder.has_member() && folder.record().is_ok_and(|record| record.is_some())
        }
        _ => false,
    };
    let agent = worker::parse(flags).ok().and_then(|matches| config::agent::read(&matches).ok());
    let standing = agent
        .and_then(|agent| Worker::new(&agent.options.root_dir).standing(crate::join::clock().now()).ok());
    match (is_server, standing.unwrap_or(Standing::New)) {
        (true, Standing::New) => Some(Role::Server),
        (false, Standing::Joined(_) | Standing::Expired(..)) => Some(Role::Worker),
        _ => None,
    }
}

/// The request.
pub(super) fn read(text: Option<&str>, own: &Own) -> Result<Joining, Error> {
    // A parser of the other flags would quote it.
    if own.rest.iter().any(|word| word.parse::<Token>().is_ok()) {
        return Err(Error::new(
            "the token is not the first argument",
            "write keelson join TOKEN, then the flags",
        ));
    }
    let token: Token = match (text, own.value("--token-file").map(Path::new)) {
        (Some(text), None) => text.parse()?,
        (None, Some(file)) => {
            keelson_kubeconfig::text::read(file).map_err(Error::io("read", file))?.parse()?
        }
        _ => {
            let remedy = "give one of the two; keelson token create, on a server, prints a token";
            return Err(Error::new("keelson join needs a token or --token-file", remedy));
        }
    };
    let timeout = duration("--join-timeout", own.value("--join-timeout").unwrap_or(TIMEOUT), Duration::ZERO)?;
    if lifetime(own)?.is_some() && token.role == Role::Server {
        return Err(Error::new(
            "--certificate-lifetime is for workers, and this is a server's token",
            "drop it",
        ));
    }
    Ok(Joining { token, timeout, starts: own.value("--no-start").is_none() })
}

fn duration(name: &str, text: &str, least: Duration) -> Result<Duration, Error> {
    keelson_go::duration::parse_unsigned(text).filter(|time| *time >= least).ok_or_else(|| {
        let remedy = format!("give a duration such as 30m, of at least {}s", least.as_secs());
        Error::new(format!("{name}: {text:?} is no duration, or too short"), remedy)
    })
}

/// The lifetime of a worker's certificates.
fn lifetime(own: &Own) -> Result<Option<Duration>, Error> {
    own.value("--certificate-lifetime")
        .map(|text| duration("--certificate-lifetime", text, LIFETIME_MIN))
        .transpose()
}

pub(super) fn worker_flags(flags: &[String]) -> Result<ArgMatches, Error> {
    worker::parse(flags).map_err(|error| {
        let text = error.to_string();
        let first = text.lines().next().unwrap_or_default().trim_start_matches("error: ");
        Error::new(first, "this is a worker's token: keelson agent --help lists its flags")
    })
}

fn run_worker(joining: Option<&Joining>, own: &Own) -> ExitCode {
    let arguments = &own.rest;
    let (matches, lifetime) = match worker_flags(arguments).and_then(|matches| Ok((matches, lifetime(own)?)))
    {
        Ok(read) => read,
        Err(error) => return report::usage(&error.to_string(), error.remedy(), 2),
    };
    let given = match config::agent::read(&matches) {
        Ok(given) => given,
        Err(error) => return report::config(&error),
    };
    if lifecycle::install_for_agent().is_err() {
        return report::usage("cannot handle signals", "check the limit of open files", 1);
    }
    let work = async {
        let mut worker = Worker::new(&given.options.root_dir);
        worker.lifetime = lifetime;
        let joined = tokio::select! {
            biased;
            () = lifecycle::stop_requested() => return Ok::<_, Error>(()),
            joined = worker::join(joining, worker, (arguments, &matches, &given.options)) => joined?,
        };
        if joining.is_some_and(|joining| !joining.starts) {
            return Ok(());
        }
        tokio::select! {
            ended = agent::run_until_stopped(&joined.options, &matches) => ended.map_err(of_agent),
            () = joined.keep_renewing(joining.map(|joining| &joining.token)) => Ok(()),
        }
    };
    agent::block_on(&given.logging, work, |()| lifecycle::finish())
}
