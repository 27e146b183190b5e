//! `keelson store`, `server` and `up`, and the program under the names `etcd` and `kube-apiserver`: from flags to an exit code.
//!
//! The order matters: root is given up before any file is written, logs come before anything that warns, signals before anything that has threads.

use std::error::Error;
use std::process::ExitCode;

use super::{environment, report};
use crate::config::data_dir::FORCED;
use crate::config::{self, ConfigError, EffectiveConfig, Flavor, Request, Resolved, data_dir, help};
use crate::join::{self, Joining};
use crate::offline::OfflineError;
use crate::offline::recover::{self, Folders};
use crate::{apiserver, discovery, lifecycle, logging, phases, server, up, version};

/// Runs the store with etcd's flags, and with what else the flavor knows.
pub(super) fn run(arguments: &[String], flavor: Flavor) -> ExitCode {
    run_joining(arguments, flavor, None)
}

/// The same for a server that first joins a cluster, if it has not yet.
pub(super) fn run_joining(arguments: &[String], flavor: Flavor, joining: Option<&Joining>) -> ExitCode {
    phases::begin();
    let mut resolved = match config::resolve(arguments, &environment(), flavor) {
        Ok(Request::Help) => return report::print(&help::text(flavor)),
        Ok(Request::Version) if flavor == Flavor::Etcd => return report::print(&version::as_etcd()),
        Ok(Request::Version) if flavor == Flavor::KubeApiserver => {
            return report::print(&version::as_kube_apiserver());
        }
        Ok(Request::Version) => return report::print(&version::text()),
        Ok(Request::Run(resolved)) => *resolved,
        Err(error) => return report::config(&error),
    };
    match up::servers::plan(&resolved) {
        Ok(None) => {}
        Ok(Some(plan)) => return several_servers(&resolved, &plan),
        Err(error) => return report::config(&error),
    }
    match up::prepare(&mut resolved, joining) {
        Ok(()) => {}
        Err(up::Failure::Config(error)) => return report::config(&error),
        Err(up::Failure::Reported) => return ExitCode::FAILURE,
    }
    if let Err(error) = logging::install(&resolved.config.logging) {
        return report::usage(&report::chain(&error), "correct --log-outputs", 1);
    }
    let logging = &resolved.config.logging;
    let fault = Fault { for_people: !logging.json && logging.outputs == ["default"] };
    start(resolved, joining, fault).unwrap_or_else(|error| {
        fault.tell(&error, &error.remedy());
        ExitCode::from(error.exit_code())
    })
}

/// `keelson up --servers`: this process is no server itself.
fn several_servers(resolved: &Resolved, plan: &up::servers::Plan) -> ExitCode {
    let logging = &resolved.config.logging;
    if let Err(error) = logging::install(logging) {
        return report::usage(&report::chain(&error), "correct --log-outputs", 1);
    }
    for remark in &resolved.remarks {
        tracing::warn!("{remark}");
    }
    if lifecycle::install().is_err() {
        return report::usage("cannot handle signals", "check the limit of open files", 1);
    }
    ended(up::servers::run(plan), Fault { for_people: !logging.json && logging.outputs == ["default"] })
}

/// How a start that fails is told.
#[derive(Clone, Copy)]
struct Fault {
    /// Somebody looks on: what happened and what to do, a line each, instead of a line of the log.
    for_people: bool,
}

impl Fault {
    fn tell(self, error: &dyn Error, remedy: &str) {
        if self.for_people {
            report::fault(&report::chain(error), remedy);
        } else {
            tracing::error!(error = report::chain(error), remedy, "failed to start");
        }
    }

    fn end(self, error: &server::StartError) -> ExitCode {
        self.tell(error, error.remedy());
        ExitCode::FAILURE
    }
}

fn start(resolved: Resolved, joining: Option<&Joining>, fault: Fault) -> Result<ExitCode, ConfigError> {
    let Resolved { mut config, remarks, file, .. } = resolved;
    tracing::info!(
        version = version::KEELSON_VERSION,
        etcd_version = version::ETCD_VERSION,
        commit = version::commit(),
        name = config.member.name,
        data_dir = %config.member.data_dir.display(),
        "starting Keelson"
    );
    if let Some(file) = file {
        tracing::info!(path = %file.display(), "read the configuration file; flags and variables do not count");
    }
    for remark in remarks {
        tracing::warn!("{remark}");
    }
    server::raise_open_files_limit();
    if let Err(error) = lifecycle::install() {
        tracing::error!(%error, "cannot handle signals");
        return Ok(ExitCode::FAILURE);
    }
    if let Some(api) = &config.api_server {
        if let Some(elsewhere) = api.external_store.as_ref().filter(|_| joining.is_none()) {
            return Ok(ended(apiserver::run(api, elsewhere), fault));
        }
        if api.up.is_some() {
            data_dir::check_ours(&config.member.data_dir)?;
        }
    }
    data_dir::check_not_etcd(&config.member.data_dir)?;
    server::wait_for_folder(&config);
    server::make_room_for_start(&config);
    if let Err(error) = join::start::prepare(&mut config, joining) {
        return Ok(fault.end(&error));
    }
    if lifecycle::is_stop_requested() || joining.is_some_and(|joining| !joining.starts) {
        return Ok(ended(Ok(()), fault));
    }
    if config.api_server.as_ref().is_some_and(|api| api.join.may_generate_peers())
        && let Some(remark) = config::apiserver::open_peer_port(&config)
    {
        tracing::warn!("{remark}");
    }
    if !server::is_initialised(&config) {
        config = match discovery::complete(config) {
            Ok(Some(found)) => found,
            Ok(None) => {
                tracing::info!("stopped before the first members were found");
                return Ok(lifecycle::finish());
            }
            Err(error) => return Ok(fault.end(&error)),
        };
        config.check_bootstrap()?;
    }
    if let Err(error) = force_new_cluster(&config) {
        fault.tell(&error, error.remedy());
        return Ok(ExitCode::FAILURE);
    }
    Ok(ended(server::run(config), fault))
}

fn ended(outcome: Result<(), server::StartError>, fault: Fault) -> ExitCode {
    match outcome {
        Ok(()) => {
            tracing::info!("stopped");
            lifecycle::finish()
        }
        Err(error) => fault.end(&error),
    }
}

/// Makes this member the only one, as `keelson recover --yes` does, at the first of the starts in a row that have the flag. One that
/// was left in a unit would otherwise split the cluster at each restart.
fn force_new_cluster(config: &EffectiveConfig) -> Result<(), OfflineError> {
    let data = config.member.data_dir.clone();
    let mark = data.join(FORCED);
    let failed = |error: keelson_join::Error| OfflineError::new(error.to_string(), error.remedy());
    match (config.force_new_cluster, mark.exists()) {
        (true, false) => {}
        (true, true) => {
            let remedy =
                format!("drop the flag; to force again, remove {} or run keelson recover", mark.display());
            tracing::warn!(remedy, "--force-new-cluster is ignored: an earlier start has applied it");
            return Ok(());
        }
        (false, true) if !server::is_in_use(config) => {
            return keelson_join::files::remove(&mark).map_err(failed);
        }
        (false, _) => return Ok(()),
    }
    let wal = config.member.wal_dir.clone().unwrap_or_else(|| data.join("wal"));
    match recover::force(&Folders { data, wal })? {
        None => tracing::info!("--force-new-cluster: this member is alone already, or new"),
        Some(done) => tracing::warn!(
            cluster = %format!("{:x}", done.cluster),
            "--force-new-cluster: this member is the only one of a new cluster; never start the others on their old folders"
        ),
    }
    keelson_join::files::write(&mark, "").map_err(failed)
}
