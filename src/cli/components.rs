//! `keelson controllers`, `scheduler` and `simulated-nodes`: one component alone, against any Kubernetes API server.
//!
//! # Invariants
//! - The component is the same code that runs in-process with our API server.
//! - It acts as the user of the kubeconfig.

mod scheduler;

use std::io::IsTerminal;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clap::{Arg, ArgMatches, Command, ValueHint, value_parser};
use keelson_client::Https;
use keelson_controllers::Options;
use keelson_controllers::signing::{ClusterSigner, SigningRequest};
use keelson_controlplane::components::{Component, Components, NODES_MAX};
use keelson_controlplane::machine;
use keelson_edge::clock;
use keelson_kubeconfig::Connection;
use serde_json::Value;

use super::report;
use crate::config::apiserver::check_controllers;
use crate::config::effective::Logging;
use crate::config::setting::Setting;
use crate::config::{ConfigError, autoscaler, table};
use crate::{lifecycle, logging};

/// All controllers except those that need the cluster's signing keys, which only its servers have.
const WITHOUT_KEYS: &str = "-certificatesigningrequest-signing-controller,-serviceaccount-token-controller,*";

/// An API server that does not respond must not keep the program from stopping.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// The commands.
pub(super) fn trees() -> [Command; 3] {
    let command = |name: &'static str, about: &'static str, after: &'static str| {
        let kubeconfig = Arg::new("kubeconfig")
            .long("kubeconfig")
            .value_name("FILE")
            .value_hint(ValueHint::FilePath)
            .required(true)
            .help("Kubeconfig with the API server's address and the credentials");
        Command::new(name).about(about).arg(kubeconfig).after_help(after)
    };
    let flag = |setting: &'static Setting| {
        Arg::new(setting.name)
            .long(setting.name)
            .value_name("VALUE")
            .default_value(setting.default)
            .help(setting.help)
    };
    [
        command(
            "controllers",
            "Run controllers against an external API server",
            "Leader election uses the Lease kube-system/keelson-controllers. Workload, endpoint and node controllers yield to a \
             kube-controller-manager that leads.\n\n\
             Example:\n  keelson controllers --kubeconfig=admin.conf --controllers=deployment,replicaset",
        )
        .arg(
            Arg::new("controllers")
                .long("controllers")
                .default_value(WITHOUT_KEYS)
                .allow_hyphen_values(true)
                .help("Controllers to run: * enables all, foo enables foo, -foo disables it"),
        )
        .arg(
            Arg::new("cluster-cidr")
                .long("cluster-cidr")
                .default_value("")
                .help("CIDRs from which the nodes' pod CIDRs are allocated, one per IP family"),
        )
        .args(table::AUTOSCALER.settings.iter().map(flag)),
        scheduler::tree(),
        command(
            "simulated-nodes",
            "Simulate nodes and their pods against an external API server",
            "For trying out a control plane. No containers run and pod IPs are fictitious: an API server that does not know \
             that could connect to an unrelated host, so use it on an isolated network.\n\n\
             Example:\n  keelson simulated-nodes --kubeconfig=admin.conf --nodes=20",
        )
        .arg(
            Arg::new("nodes")
                .long("nodes")
                .default_value("1")
                .value_parser(value_parser!(u32).range(1..=i64::from(NODES_MAX)))
                .help("Number of nodes; the key nodes of the ConfigMap kube-system/simulated-nodes changes it"),
        ),
    ]
}

/// Runs one of them until it is asked to stop.
pub(super) fn run(name: &str, matches: &ArgMatches) -> ExitCode {
    // As in servers: JSON unless stderr is a terminal.
    let json = !std::io::stderr().is_terminal();
    let logging =
        Logging { level: "info".to_owned(), json, outputs: vec!["default".to_owned()], rotation: None };
    if let Err(error) = logging::install(&logging) {
        return report::usage(&report::chain(&error), "check KEELSON_LOG", 1);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let (Ok(runtime), Ok(())) = (runtime, lifecycle::install()) else {
        return report::usage("cannot start a runtime", "check the limit of open files", 1);
    };
    runtime.block_on(async {
        // Two processes on one machine need distinct leader election identities, and in containers they have the same process ID.
        let machine = machine::names().into_iter().next().unwrap_or_default();
        let identity = format!("{machine}_{:016x}", rand::random::<u64>());
        let component = match name {
            "scheduler" => scheduler::component(matches, &identity),
            _ => component(name, matches, identity),
        };
        let component = match component {
            Ok(component) => component,
            Err(error) => return report::config(&error),
        };
        tokio::select! {
            () = component.run() => {}
            () = lifecycle::stop_requested() => {}
        }
        if clock::within(RELEASE_TIMEOUT, component.resign()).await.is_none() {
            tracing::info!("could not release the leader lease; it will expire");
        }
        lifecycle::finish()
    })
}

/// The controllers or the simulated nodes.
fn component(name: &str, matches: &ArgMatches, identity: String) -> Result<Box<dyn Component>, ConfigError> {
    let text = |name: &str| matches.get_one::<String>(name).cloned().unwrap_or_default();
    let list = |name: &str| -> Vec<String> {
        text(name).split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
    };
    let connection = read_kubeconfig(Path::new(&text("kubeconfig")))?;
    let known_by = String::from_utf8_lossy(&connection.ca).into_owned();
    let clients = Components::new(connect(connection)?);
    if name != "controllers" {
        return Ok(Box::new(clients.nodes(&identity, matches.get_one("nodes").copied().unwrap_or(1))));
    }
    let enabled = list("controllers");
    check_controllers(&enabled)?;
    let autoscaler = autoscaler::from_flags(|name| matches.get_one::<String>(name).cloned())?;
    let controllers = clients.controllers(Options {
        identity,
        signer: Arc::new(Keyless { known_by }),
        enabled,
        cluster_cidrs: list("cluster-cidr"),
    });
    Ok(Box::new(controllers.with_autoscaler(autoscaler)))
}

fn read_kubeconfig(path: &Path) -> Result<Connection, ConfigError> {
    Connection::read(path, None)
        .map_err(|error| ConfigError::contradiction(report::chain(&error), "give another --kubeconfig"))
}

fn connect(connection: Connection) -> Result<Arc<Https>, ConfigError> {
    Https::new(connection)
        .map(Arc::new)
        .map_err(|error| ConfigError::contradiction(report::chain(&error), "correct the kubeconfig"))
}

/// A signer that has the root CA bundle but no keys.
struct Keyless {
    known_by: String,
}

#[async_trait]
impl ClusterSigner for Keyless {
    fn ca_bundle(&self) -> &str {
        &self.known_by
    }

    fn sign_certificate(&self, _: &SigningRequest<'_>) -> Result<String, String> {
        Err("only the API servers have the signing keys: run this controller there".to_owned())
    }

    async fn sign_token(&self, _: &Value) -> Result<String, String> {
        Err("only the API servers have the signing keys: run this controller there".to_owned())
    }
}
