//! `keelson status`: the servers of a cluster, and the number of them that may fail.
//!
//! Exit codes: 0 the cluster has a quorum, 1 it has none or no server answers, 2 wrong usage.

use std::path::Path;
use std::process::ExitCode;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use keelson_ctl::Settings;

use super::doctor::{CLIENT, Own, split, wait_for};
use super::{command, report};
use crate::config::{EffectiveConfig, Flavor, data_dir};
use crate::quorum::{self, Report};
use crate::up;

/// The data folder of `keelson install service`.
const SERVICE_DATA_DIR: &str = "/var/lib/keelson";

/// Runs the command with what follows its name.
pub(super) fn run(arguments: &[String], flavor: Flavor) -> ExitCode {
    let mut own = match split(arguments, &[&CLIENT[..], &["--output", "-o"]].concat(), &[]) {
        Ok(own) => own,
        Err(problem) => return report::usage(&problem, "see keelson status --help", 2),
    };
    if own.help {
        return report::print(&command::help(&["status"]));
    }
    let is_json = match own.value("--output").or(own.value("-o")) {
        None | Some("text") => false,
        Some("json") => true,
        Some(other) => {
            return report::usage(&format!("--output: {other:?} is no format"), "give text or json", 2);
        }
    };
    let config = match configuration(&mut own, flavor) {
        Ok(config) => config,
        Err(code) => return code,
    };
    let mut settings = own.settings(&config);
    if own.value("--endpoints").is_none() {
        if let Err(code) = check_is_member(&config) {
            return code;
        }
        if let Some(endpoints) = up::servers::endpoints(&config.member.data_dir) {
            settings.endpoints = endpoints;
        }
    }
    let status = match wait_for(fetch(&settings)) {
        Ok(status) => status,
        Err(problem) => return report::usage(&problem, "start the server, or run this on another one", 1),
    };
    let text = match is_json {
        true => serde_json::to_string_pretty(&status).expect("a report always becomes JSON") + "\n",
        false => status.to_string(),
    };
    let printed = report::print(&text);
    if status.quorum { printed } else { ExitCode::FAILURE }
}

/// The configuration that the flags give; with the service's data folder if none is named and the default one is absent.
fn configuration(own: &mut Own, flavor: Flavor) -> Result<EffectiveConfig, ExitCode> {
    let resolved = own.resolve(flavor)?;
    let is_named = resolved.given.is_set("data-dir") || resolved.file.is_some();
    if is_named || resolved.config.member.data_dir.exists() || !Path::new(SERVICE_DATA_DIR).exists() {
        return Ok(resolved.config);
    }
    own.rest.push(format!("--data-dir={SERVICE_DATA_DIR}"));
    Ok(own.resolve(flavor)?.config)
}

fn check_is_member(config: &EffectiveConfig) -> Result<(), ExitCode> {
    if config.api_server.as_ref().is_some_and(|api| api.external_store.is_some()) {
        let problem = "with --etcd-servers this server is no member of a store";
        return Err(report::usage(problem, "ask the store: keelson ctl endpoint status --cluster", 1));
    }
    if data_dir::is_empty(&config.member.data_dir) {
        let problem =
            format!("{} holds no data of a server, or cannot be read", config.member.data_dir.display());
        return Err(report::usage(&problem, "run this on a server, as its user and with its --data-dir", 1));
    }
    Ok(())
}

/// The first report with a quorum, else the first of any kind.
async fn fetch(settings: &Settings) -> Result<Report, String> {
    let mut best = Err("there is no endpoint".to_owned());
    let mut answers: FuturesUnordered<_> =
        settings.endpoints.iter().map(|endpoint| quorum::fetch(settings, endpoint)).collect();
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(status) if status.quorum => return Ok(status),
            other => best = best.or(other),
        }
    }
    best
}
