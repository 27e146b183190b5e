//! The configuration: one table of settings, three ways to give them, one typed result.
//!
//! `table` has the names, kinds, defaults and help of all settings. Help text, printed configuration, completions and manual
//! pages are derived from it.
//!
//! # Invariants
//! - A file excludes flags and environment.
//! - Otherwise flag > environment > default, as in etcd.
//!
//! Source: etcd 3.7, server/etcdmain and server/embed.

mod admission;
pub(crate) mod agent;
pub mod apiserver;
pub mod auditing;
pub mod auth;
pub(crate) mod autoscaler;
pub mod behavior;
mod checks;
pub(crate) mod cluster;
pub mod compaction;
pub mod data_dir;
pub mod discovery;
pub(crate) mod duration;
pub mod effective;
mod env;
mod error;
pub mod feature_gates;
mod file;
mod flags;
mod given;
pub mod help;
pub mod join;
mod kubernetes_gates;
pub mod log_rotation;
pub mod network;
pub mod print;
pub mod protection;
pub mod quorum;
pub(crate) mod scheduler;
pub mod serving;
pub mod setting;
mod suggest;
pub mod table;
pub mod url;
mod value;

use std::path::{Path, PathBuf};

pub use effective::EffectiveConfig;
pub use error::ConfigError;
pub use given::{Given, Source};

use discovery::Discovery;
use effective::{Derived, Reader};
use table::Table;

/// The `--v` from which Kubernetes' components log for debugging.
const DEBUG_VERBOSITY: u64 = 4;

/// What depends on how the program was started rather than on a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flavor {
    /// Through a link named `etcd`: data under `${name}.etcd`, JSON logs.
    Etcd,
    /// Through a link named `kube-apiserver`: the API alone, on a store elsewhere, with the loops that run in the real one.
    KubeApiserver,
    /// As `keelson store`: data under `keelson.data`; logs for people if the terminal reads them.
    Keelson {
        /// Whether log lines go to a terminal.
        terminal: bool,
    },
    /// As `keelson server`: the same with an API server, on a store that others cannot reach.
    Server {
        /// Whether log lines go to a terminal.
        terminal: bool,
    },
    /// As `keelson up`: the same for this machine alone, for somebody who looks on.
    Up {
        /// Whether log lines go to a terminal.
        terminal: bool,
    },
}

impl Flavor {
    /// The settings it knows.
    pub fn table(self) -> Table {
        match self {
            Flavor::Etcd | Flavor::Keelson { .. } => table::STORE,
            Flavor::KubeApiserver => table::KUBE_APISERVER,
            Flavor::Server { .. } => table::SERVER,
            Flavor::Up { .. } => table::UP,
        }
    }

    fn has_terminal(self) -> bool {
        match self {
            Flavor::Etcd | Flavor::KubeApiserver => false,
            Flavor::Keelson { terminal } | Flavor::Server { terminal } | Flavor::Up { terminal } => terminal,
        }
    }
}

/// What a command line asks for.
#[derive(Debug)]
pub enum Request {
    /// The help text.
    Help,
    /// The version.
    Version,
    /// To run, with this.
    Run(Box<Resolved>),
}

/// A complete configuration and how it came about.
#[derive(Debug)]
pub struct Resolved {
    /// For the server.
    pub config: EffectiveConfig,
    /// The settings that there are.
    pub table: Table,
    /// What was given explicitly.
    pub given: Given,
    /// Warnings for the log, once it is open.
    pub remarks: Vec<String>,
    /// The file that was read, if one was.
    pub file: Option<PathBuf>,
}

/// Reads a command line with the environment that surrounds it.
///
/// # Errors
/// The first fault, with the setting, a remedy and an exit code.
pub fn resolve(
    arguments: &[String],
    environment: &[(String, String)],
    flavor: Flavor,
) -> Result<Request, ConfigError> {
    let table = flavor.table();
    let line = flags::parse(arguments, table)?;
    if line.help {
        return Ok(Request::Help);
    }
    if line.version {
        return Ok(Request::Version);
    }
    let variable =
        environment.iter().find(|(name, _)| name == "ETCD_CONFIG_FILE").map(|(_, path)| path.clone());
    let file = line.config_file.or(variable).filter(|path| !path.is_empty()).map(PathBuf::from);
    let (mut given, mut remarks) = match &file {
        Some(path) => from_file(path, &line.given, table)?,
        None => {
            let mut given = line.given;
            let remarks = env::merge(&mut given, environment, table)?;
            (given, remarks)
        }
    };
    if table.has_api_server() {
        with_api_server(&mut given, flavor)?;
    }
    remarks.extend(checks::statuses(&given)?);
    let config = effective::build(&given, derive(&given, file.is_some(), flavor, &mut remarks)?);
    remarks.extend(checks::check(&config)?);
    Ok(Request::Run(Box::new(Resolved { config, table, given, remarks, file })))
}

/// Other defaults, where an API server runs beside the store.
fn with_api_server(given: &mut Given, flavor: Flavor) -> Result<(), ConfigError> {
    if Reader(given).urls("etcd-servers").is_empty() {
        let data_dir = data_dir(given, flavor);
        apiserver::protect(given, &data_dir)?;
    }
    // The same in kube-apiserver's words.
    let (verbosity, format) = (Reader(given).unsigned("v"), Reader(given).text("logging-format"));
    for (name, value, is_asked) in [
        ("log-level", "debug", verbosity >= DEBUG_VERBOSITY),
        ("log-format", if format == "text" { "console" } else { "json" }, given.is_set("logging-format")),
    ] {
        if is_asked && !given.is_set(name) {
            given.set(
                table::find(name).expect("the table has the settings of logs"),
                value,
                Source::Default,
            )?;
        }
    }
    // `kube` is the only component that a version can be given for.
    for name in ["emulated-version", "min-compatibility-version"] {
        if let Some(version) = Reader(given).text(name).strip_prefix("kube=") {
            given.set(table::UP.find(name).expect("the table has it"), version, given.source(name))?;
        }
    }
    // Who looks on reads what to do next; the rest is for whoever asks for it.
    if matches!(flavor, Flavor::Up { terminal: true }) && !given.is_set("log-level") {
        let setting = table::find("log-level").expect("the table has the level of logs");
        given.set(setting, "warn", Source::Default)?;
    }
    Ok(())
}

fn data_dir(given: &Given, flavor: Flavor) -> PathBuf {
    let read = Reader(given);
    match (read.text("data-dir"), flavor) {
        (given, _) if !given.is_empty() => PathBuf::from(given),
        (_, Flavor::Etcd) => PathBuf::from(format!("{}.etcd", read.text("name"))),
        _ => PathBuf::from("keelson.data"),
    }
}

fn from_file(path: &Path, flags: &Given, table: Table) -> Result<(Given, Vec<String>), ConfigError> {
    let (given, mut remarks) = file::read(path, table)?;
    let ignored: Vec<String> = flags.names().map(|name| format!("--{name}")).collect();
    if !ignored.is_empty() {
        remarks.push(format!(
            "{} ignored: the configuration file {} replaces flags",
            ignored.join(", "),
            path.display()
        ));
    }
    Ok((given, remarks))
}

/// Works out the values that depend on several settings.
fn derive(
    given: &Given,
    from_file: bool,
    flavor: Flavor,
    remarks: &mut Vec<String>,
) -> Result<Derived, ConfigError> {
    let read = Reader(given);
    let name = read.text("name");
    let data_dir = data_dir(given, flavor);
    let log_json = match flavor.has_terminal() {
        true if !given.is_set("log-format") => false,
        _ => read.text("log-format") == "json",
    };
    let api_server = match flavor {
        Flavor::Etcd | Flavor::Keelson { .. } => None,
        Flavor::KubeApiserver | Flavor::Server { .. } | Flavor::Up { .. } => {
            Some(apiserver::read(given, &data_dir, flavor, remarks)?)
        }
    };

    // Listening on all interfaces and saying nothing else, a member advertises its main address, as etcd does.
    let advertised = |advertise: &str, listen: &str| {
        let urls = read.urls(advertise);
        let open = read.urls(listen).first().is_some_and(|url| url.host() == "0.0.0.0");
        match cluster::default_host().filter(|_| open && !given.is_set(advertise)) {
            Some(host) => {
                let port = read.urls(listen)[0].port();
                urls.iter().map(|url| url.with_host(&host).with_port(port)).collect()
            }
            None => urls,
        }
    };
    let advertise_peer_urls = advertised("initial-advertise-peer-urls", "listen-peer-urls");
    let advertise_client_urls =
        if given.is_set("listen-client-urls") && !given.is_set("advertise-client-urls") && !from_file {
            Vec::new()
        } else {
            advertised("advertise-client-urls", "listen-client-urls")
        };
    let discovery = discovery::parse(given, remarks)?;
    let token = match &discovery {
        Some(Discovery::Service(service)) => service.token.clone(),
        _ => read.text("initial-cluster-token"),
    };
    // Until the others are found, this member alone.
    let initial_members = match read.text("initial-cluster") {
        text if text.is_empty() => vec![(name, advertise_peer_urls.clone())],
        text => cluster::parse_members(&text)?,
    };

    let auto_compaction = match (
        read.text("auto-compaction-mode").as_str(),
        given.is_set("auto-compaction-retention"),
    ) {
        // The default is a time, and as in etcd, so many revisions are kept as were asked for or all.
        ("revision", false) => {
            remarks.push(
                    "--auto-compaction-mode=revision without --auto-compaction-retention compacts nothing; give the \
                     number of revisions to keep"
                        .to_owned(),
                );
            None
        }
        (mode, _) => compaction::parse(mode, &read.text("auto-compaction-retention"))?,
    };
    let (feature_gates, gate_remarks) =
        feature_gates::parse(&kubernetes_gates::split(&read.text("feature-gates"), flavor).0)?;
    remarks.extend(gate_remarks);
    let log_rotation = if read.switch("enable-log-rotation") {
        let (rotation, rotation_remarks) =
            log_rotation::parse(&read.text("log-rotation-config-json"), &read.list("log-outputs"))?;
        remarks.extend(rotation_remarks);
        Some(rotation)
    } else {
        None
    };
    let bcrypt_cost = read.unsigned("bcrypt-cost");
    if !(4..=31).contains(&bcrypt_cost) {
        remarks.push(format!("--bcrypt-cost={bcrypt_cost} is not between 4 and 31; 10 is used"));
    }
    let sampling = read.signed("distributed-tracing-sampling-rate");
    if !(0..=1_000_000).contains(&sampling) {
        return Err(ConfigError::contradiction(
            format!("--distributed-tracing-sampling-rate={sampling} is out of range"),
            "give a number from 0 to 1000000",
        ));
    }
    Ok(Derived {
        api_server,
        data_dir,
        log_json,
        advertise_peer_urls,
        advertise_client_urls,
        initial_members,
        discovery,
        token,
        auto_compaction,
        feature_gates,
        log_rotation,
        bcrypt_cost: if (4..=31).contains(&bcrypt_cost) { bcrypt_cost as u32 } else { 10 },
    })
}

#[cfg(test)]
#[path = "config_test.rs"]
pub(crate) mod tests;
