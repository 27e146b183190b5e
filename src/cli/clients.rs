//! `keelson controllers`, `scheduler` and `simulated-nodes`: parts of the control plane alone, on any Kubernetes API.
//!
//! # Invariants
//! - A part here is the one that runs beside our own API server.
//! - It acts as the user of the kubeconfig.

use std::io::IsTerminal;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use async_trait::async_trait;
use clap::{Arg, ArgMatches, Command, ValueHint, value_parser};
use keelson_client::Https;
use keelson_controllers::Options;
use keelson_controllers::authority::{Authority, Wanted};
use keelson_controlplane::clients::{Clients, NODES_MAX, Part};
use keelson_controlplane::machine;
use keelson_kubeconfig::Connection;
use serde_json::Value;

use super::report;
use crate::config::apiserver::check_controllers;
use crate::config::effective::Logging;
use crate::{lifecycle, logging};

/// Those that need keys of the cluster, which only its servers have.
const WITHOUT_KEYS: &str = "-certificatesigningrequest-signing-controller,-serviceaccount-token-controller,*";

/// The commands.
pub(super) fn trees() -> [Command; 3] {
    let command = |name: &'static str, about: &'static str, after: &'static str| {
        let kubeconfig = Arg::new("kubeconfig")
            .long("kubeconfig")
            .value_name("FILE")
            .value_hint(ValueHint::FilePath)
            .required(true)
            .help("The API and the user, as kubectl has them");
        Command::new(name).about(about).arg(kubeconfig).after_help(after)
    };
    [
        command(
            "controllers",
            "Run controllers on a Kubernetes API elsewhere",
            "Of several one works, by the Lease kube-system/keelson-controllers. Those of workloads, endpoints and nodes give way to a \
             kube-controller-manager that leads.\n\n\
             Example:\n  keelson controllers --kubeconfig=admin.conf --controllers=deployment,replicaset",
        )
        .arg(
            Arg::new("controllers")
                .long("controllers")
                .default_value(WITHOUT_KEYS)
                .allow_hyphen_values(true)
                .help("Which of them: * for all, a name for one, - and a name for one that does not run"),
        )
        .arg(
            Arg::new("cluster-cidr")
                .long("cluster-cidr")
                .default_value("")
                .help("Ranges from which nodes get the addresses of their pods, one of each family"),
        ),
        command(
            "scheduler",
            "Run the scheduler on a Kubernetes API elsewhere",
            "Of several, kube-scheduler included, one works, by the Lease kube-system/kube-scheduler.\n\n\
             Example:\n  keelson scheduler --kubeconfig=admin.conf",
        ),
        command(
            "simulated-nodes",
            "Play nodes and their pods on a Kubernetes API elsewhere",
            "For trying out a control plane. Nothing of a pod runs, and nobody answers at its address: a server that does not know \
             that would connect to a stranger, so use it where nothing leads out.\n\n\
             Example:\n  keelson simulated-nodes --kubeconfig=admin.conf --nodes=20",
        )
        .arg(
            Arg::new("nodes")
                .long("nodes")
                .default_value("1")
                .value_parser(value_parser!(u32).range(1..=i64::from(NODES_MAX)))
                .help("How many; the ConfigMap kube-system/simulated-nodes, with the key nodes, changes the number"),
        ),
    ]
}

/// Runs one of them until it is asked to stop.
pub(super) fn run(name: &str, matches: &ArgMatches) -> ExitCode {
    let text = |name: &str| matches.get_one::<String>(name).cloned().unwrap_or_default();
    let list = |name: &str| -> Vec<String> {
        text(name).split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
    };
    let connection = match Connection::read(Path::new(&text("kubeconfig")), None) {
        Ok(connection) => connection,
        Err(error) => return report::usage(&report::chain(&error), "give another --kubeconfig", 1),
    };
    let known_by = String::from_utf8_lossy(&connection.authority).into_owned();
    let api = match Https::new(connection) {
        Ok(api) => Arc::new(api),
        Err(error) => return report::usage(&report::chain(&error), "correct the kubeconfig", 1),
    };
    // As servers have them: lines of JSON where nobody reads them.
    let json = !std::io::stderr().is_terminal();
    let logging =
        Logging { level: "info".to_owned(), json, outputs: vec!["default".to_owned()], rotation: None };
    if let Err(error) = logging::install(&logging) {
        return report::usage(&report::chain(&error), "see the cause", 1);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let (Ok(runtime), Ok(())) = (runtime, lifecycle::install()) else {
        return report::usage("cannot start a runtime", "check the limit of open files", 1);
    };
    runtime.block_on(async {
        let clients = Clients::new(api);
        // Two on one machine must not take each other for themselves.
        let machine = machine::names().into_iter().next().unwrap_or_default();
        let identity = format!("{machine}_{}", std::process::id());
        let part: Box<dyn Part> = match name {
            "controllers" => {
                let enabled = list("controllers");
                if let Err(error) = check_controllers(&enabled) {
                    return report::config(&error);
                }
                Box::new(clients.controllers(Options {
                    identity,
                    authority: Arc::new(Keyless { known_by }),
                    enabled,
                    cluster_cidrs: list("cluster-cidr"),
                }))
            }
            "scheduler" => Box::new(clients.scheduler(&identity)),
            _ => Box::new(clients.nodes(&identity, matches.get_one("nodes").copied().unwrap_or(1))),
        };
        tokio::select! {
            () = part.run() => {}
            () = lifecycle::stop_requested() => {}
        }
        part.resign().await;
        lifecycle::finish()
    })
}

/// Somebody who knows the cluster's authority and has none of its keys.
struct Keyless {
    known_by: String,
}

#[async_trait]
impl Authority for Keyless {
    fn known_by(&self) -> &str {
        &self.known_by
    }

    fn certificate(&self, _: &Wanted<'_>) -> Result<String, String> {
        Err("the cluster's key is with its servers: let them run this controller".to_owned())
    }

    async fn token(&self, _: &Value) -> Result<String, String> {
        Err("the cluster's key is with its servers: let them run this controller".to_owned())
    }
}
