//! The replicated part of the member: identity, log, engine and Raft, on a thread of their own.
//!
//! Folders: `identity.json`, `wal/` (or `--wal-dir`), `db/`.
//!
//! # Invariants
//! - The identity is durable before log or engine exist.
//! - A failure of log, engine or Raft ends the process, because what was promised to clients can only be kept by starting again
//!   from what is durable.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use keelson_api::AppState;
use keelson_api::edge::metrics::EtcdMetrics;
use keelson_api::services::WatchCodec;
use keelson_edge::tls::PeerConnector;
use keelson_mvcc::{RocksEngine, RocksOptions, Store, StoreError, StoreOptions};
use keelson_raftstore::log_store::device::WalDevice;
use keelson_raftstore::options::{MembershipOptions, NodeOptions, Timing};
use keelson_raftstore::{FatalCause, Handle, LogOptions, NodeParts, StoreEvents};
use keelson_wal::{Identity as WalIdentity, Options as WalOptions, Wal, WriterOptions, spawn_writer};
use keelson_watch::{Hub, HubOptions};
use tokio::sync::oneshot;

use super::StartError;
use super::first_start::begin_new;
use super::identity::{Identity, IdentityError};
use super::no_sync::OptionalSync;
use super::observe::LogObserver;
use super::peer_traffic::PeerTraffic;
use crate::config::EffectiveConfig;
use crate::quorum::Redirects;

/// A running member.
pub(super) struct Node {
    pub(super) identity: Identity,
    pub(super) handle: Handle<RocksEngine>,
    /// The runtime of the thread `raft`. Other members are served on it too: a message then needs no switch of threads,
    /// two of which it would cost on every hop.
    pub(super) runtime: tokio::runtime::Handle,
    /// Dropped or used to end the thread `raft`.
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

/// Starts the member with the data found, or a new one.
pub(super) async fn start(
    config: &EffectiveConfig,
    connector: PeerConnector,
    metrics: Arc<EtcdMetrics>,
    traffic: Arc<PeerTraffic>,
    redirects: Redirects,
) -> Result<Node, StartError> {
    let data_dir = &config.member.data_dir;
    make_private(data_dir)?;
    let identity = match Identity::load(data_dir).map_err(identity_error)? {
        Some(identity) => identity,
        None => begin_new(config, &connector).await?,
    };
    if let Some(acknowledged) = identity.lost_entry {
        let cause = FatalCause::LogReverted { member: identity.member, acknowledged };
        return Err(StartError::new(cause.to_string(), replace_member(identity.member)));
    }
    traffic.is_of(identity.member);
    let (stop, stopped) = oneshot::channel();
    let (started, handle) = oneshot::channel();
    let builder = std::thread::Builder::new().name("raft".to_owned());
    let (config, thread_identity) = (config.clone(), identity.clone());
    let thread = builder
        .spawn(move || {
            let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime,
                Err(error) => {
                    let problem = StartError::new("start the raft runtime", "check the limit of open files");
                    let _ = started.send(Err(problem.caused_by(error)));
                    return;
                }
            };
            runtime.block_on(async {
                let result =
                    start_here(&config, &thread_identity, connector, metrics, traffic, redirects).await;
                let result = result.map(|handle| (handle, tokio::runtime::Handle::current()));
                // Where the start was given up meanwhile, the handle goes and nobody is left to serve.
                if started.send(result).is_ok() {
                    let _ = stopped.await;
                }
            });
        })
        .map_err(|error| {
            StartError::new("start the raft thread", "check the limit of processes").caused_by(error)
        })?;
    let (handle, runtime) = handle
        .await
        .map_err(|_| StartError::new("start the member", "the raft thread ended; see the log above"))??;
    Ok(Node { identity, handle, runtime, stop, thread })
}

impl Node {
    /// Gives leadership to another member while this one still answers.
    pub(super) async fn hand_over(&self, state: &AppState) {
        let status = state.consensus.status();
        if !status.is_leader {
            return;
        }
        let members = state.consensus.members();
        let voters = members.members.iter().filter(|member| !member.is_learner && !member.joining);
        for voter in voters.filter(|voter| voter.id != status.member) {
            let moved = state.consensus.transfer_leader(voter.id, state.options.election_timeout).await;
            match moved {
                Ok(()) => return,
                Err(error) => {
                    tracing::info!(to = %format!("{:x}", voter.id), %error, "leadership transfer failed")
                }
            }
        }
    }

    /// Flushes, seals and closes.
    pub(super) async fn shutdown(self) {
        self.handle.consensus().shutdown().await;
        // The thread waits for this, or has ended by itself.
        let _ = self.stop.send(());
        if self.thread.join().is_err() {
            tracing::error!("the raft thread ended by a panic");
        }
    }
}

async fn start_here(
    config: &EffectiveConfig,
    identity: &Identity,
    connector: PeerConnector,
    metrics: Arc<EtcdMetrics>,
    traffic: Arc<PeerTraffic>,
    redirects: Redirects,
) -> Result<Handle<RocksEngine>, StartError> {
    let data_dir = &config.member.data_dir;
    let wal_dir = config.member.wal_dir.clone().unwrap_or_else(|| data_dir.join("wal"));
    let db_dir = data_dir.join("db");
    refuse_missing_log(&wal_dir, &db_dir, identity.member)?;
    let wal_identity = WalIdentity { cluster: identity.cluster, member: identity.member };
    let wal_options = WalOptions::new(wal_identity, Box::new(rand::random));
    let disk = OptionalSync { sync: !config.unsafe_no_fsync };
    let (wal, recovered) = Wal::open(disk, &wal_dir, wal_options).map_err(|error| {
        StartError::new(format!("open the log in {}", wal_dir.display()), "check permissions, free space and that no other process uses the folder; if the log is damaged, replace this member").caused_by(error)
    })?;
    if let Some(cut) = &recovered.cut {
        tracing::warn!(?cut, "cut a torn tail off the log: writes that were never acknowledged");
    }
    let reader = wal.reader();
    let writer_options = WriterOptions {
        observer: Box::new(LogObserver(metrics)),
        busy_poll: config.feature_gates.is_enabled("BusyPoll"),
        ..WriterOptions::default()
    };
    let writer = spawn_writer(wal, writer_options).map_err(|error| {
        StartError::new("start the log's threads", "check the limit of processes").caused_by(error)
    })?;

    let engine_error = |error: Box<dyn std::error::Error + Send + Sync>| {
        let remedy = match error.downcast_ref() {
            Some(StoreError::NeedsUpgrade { .. } | StoreError::UnknownFormat { .. }) => {
                "keep the data folder, and start the release that the other members run"
            }
            _ => "replace this member if its data is damaged: remove it, empty its folder, add it again",
        };
        StartError::new(format!("open the store in {}", db_dir.display()), remedy).caused_by(error)
    };
    let engine =
        RocksEngine::open(&db_dir, RocksOptions::default()).map_err(|error| engine_error(Box::new(error)))?;
    let engine = engine.awaiting_room(super::disk_space::room_for_flush(config));
    let store =
        Store::open(engine, StoreOptions::default()).map_err(|error| engine_error(Box::new(error)))?;
    let hub_options = HubOptions {
        progress_interval: config.checks.progress_notify_interval,
        hash_seed: rand::random(),
        ..HubOptions::default()
    };
    let hub = Hub::new(hub_options, Arc::new(StoreEvents(store.reader())), Arc::new(WatchCodec));
    let (own, own_dir) = (identity.clone(), data_dir.clone());
    let parts = NodeParts {
        options: node_options(config, identity),
        device: Arc::new(WalDevice::new(writer, reader)),
        recovered,
        log: LogOptions::default(),
        store,
        hub,
        transport: redirects.around(super::ports::transport(connector, traffic)),
        begin: identity.begin(),
        on_fatal: Box::new(move |cause| end_process(cause, &own, &own_dir)),
    };
    keelson_raftstore::start::<openraft_rt_tokio::TokioRuntime, _>(parts).await.map_err(|error| {
        StartError::new(
            "start the member",
            "check that this release is not older than the data, that --data-dir and --wal-dir belong to the same member, and \
             the disk with keelson doctor",
        )
        .caused_by(error)
    })
}

/// The log is created before the engine. An engine without one has lost the member's votes, and the writes since its last flush.
fn refuse_missing_log(wal_dir: &Path, db_dir: &Path, member: u64) -> Result<(), StartError> {
    let has_no_segment = match std::fs::read_dir(wal_dir) {
        Ok(files) => !files.flatten().any(|file| file.path().extension() == Some("wal".as_ref())),
        // Other errors are reported when the log is opened.
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    };
    if !has_no_segment || !db_dir.join("current").exists() {
        return Ok(());
    }
    Err(StartError::new(
        format!("{} holds data, but {} holds no log", db_dir.display(), wal_dir.display()),
        format!(
            "check --wal-dir, and that its disk is mounted; if the log is lost, {}",
            replace_member(member)
        ),
    ))
}

fn node_options(config: &EffectiveConfig, identity: &Identity) -> NodeOptions {
    NodeOptions {
        timing: Timing {
            heartbeat_ms: config.cluster.heartbeat_interval.as_millis() as u64,
            election_ms: config.cluster.election_timeout.as_millis() as u64,
            ..Timing::default()
        },
        membership: MembershipOptions {
            learners_max: config.cluster.learners_max,
            strict: config.cluster.strict_reconfig_check,
            learners_are_spares: config.api_server.as_ref().is_some_and(|api| api.quorum.is_some()),
            ..MembershipOptions::default()
        },
        ..NodeOptions::new(identity.cluster, identity.member)
    }
}

/// No acknowledgement may follow a failure of log, engine or Raft, so nothing is unwound.
fn end_process(cause: FatalCause, identity: &Identity, data_dir: &Path) {
    if let FatalCause::LogReverted { member, acknowledged } = cause {
        let mut marked = identity.clone();
        (marked.first, marked.lost_entry) = (None, Some(acknowledged));
        if let Err(error) = marked.save(data_dir) {
            tracing::error!(%error, "cannot record that this member must not start again");
        }
        tracing::error!(%cause, remedy = replace_member(member), "the member must not vote; ending the process");
        std::process::exit(1);
    }
    let error = StartError::new("go on", "see the log above").caused_by(cause);
    tracing::error!(
        cause = error.source().map(ToString::to_string),
        remedy = error.remedy(),
        "the member cannot go on; ending the process so that it restarts from what is durable"
    );
    std::process::exit(1);
}

fn replace_member(id: u64) -> String {
    format!(
        "replace this member: etcdctl member remove {id:x}, empty its data folder, then etcdctl member add and start with \
         --initial-cluster-state=existing; if no other member has the data, see keelson recover --help"
    )
}

pub(crate) fn make_private(folder: &Path) -> Result<(), StartError> {
    use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
    let failed = |error: std::io::Error| {
        StartError::new(
            format!("create the data folder {}", folder.display()),
            "start in a folder that this user may write, or give one with --data-dir",
        )
        .caused_by(error)
    };
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(failed)?;
    let mode = std::fs::metadata(folder).map_err(failed)?.permissions().mode();
    if mode & 0o077 != 0 {
        tracing::warn!(
            folder = %folder.display(),
            mode = %format!("{:o}", mode & 0o777),
            "the data folder is open to other users; everything stored can be read there: chmod 700"
        );
    }
    Ok(())
}

pub(super) fn identity_error(error: IdentityError) -> StartError {
    StartError::new("read or write the member's identity", "check the folder's permissions and free space")
        .caused_by(error)
}
