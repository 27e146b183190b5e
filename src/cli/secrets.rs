//! `keelson secrets rotate`: a new key for all Secrets, while the cluster serves.
//!
//! # Invariants
//! - No key is ever printed.

use std::process::ExitCode;

use keelson_ctl::{Client, Settings};

use super::doctor::{CLIENT, split, wait_for};
use super::{command, report};
use crate::apiserver;
use crate::config::Flavor;
use crate::config::apiserver::ApiServer;

/// Runs the command with what follows its name.
pub(super) fn run(arguments: &[String], flavor: Flavor) -> ExitCode {
    let own = match split(arguments, &CLIENT, &[]) {
        Ok(own) => own,
        Err(problem) => return report::usage(&problem, "see keelson secrets rotate --help", 2),
    };
    if own.help {
        return report::print(&command::help(&["secrets", "rotate"]));
    }
    let resolved = match own.resolve(flavor) {
        Ok(resolved) => resolved,
        Err(code) => return code,
    };
    let Some(api) = &resolved.config.api_server else {
        return report::usage(
            "a store has no Secrets of its own",
            "write keelson secrets rotate server, or up",
            2,
        );
    };
    wait_for(rotate(api, &own.settings(&resolved.config)))
}

async fn rotate(api: &ApiServer, settings: &Settings) -> ExitCode {
    // The client explains why a store cannot be reached; the API server, which waits for its store, need not.
    if let Err(failure) = Client::open(settings).await {
        eprint!("{}", failure.text());
        return ExitCode::FAILURE;
    }
    match apiserver::rotate(api, settings).await {
        Ok(told) => report::print(&told),
        Err(error) => report::usage(&report::chain(&error), error.remedy(), 1),
    }
}
