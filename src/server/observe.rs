//! Ties numbers that the parts of the member count anyway to the metrics under which operators know them.
//!
//! # Invariants
//! - Reading a metric never blocks a request.
//! - Nothing is counted twice.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::RwLock;

use crate::config::feature_gates::FeatureGates;
use keelson_api::AppState;
use keelson_api::edge::metrics::{EtcdMetrics, Histogram};
use keelson_api::measure::name_of;
use keelson_edge::listener::EdgeStats;
use keelson_mvcc::ApplyEntry;
use keelson_mvcc::auth::Login;
use keelson_mvcc::lessor::LeaseChange;
use keelson_mvcc::types::{AlarmKind, Command, KeyRange, Outcome, Reply};
use keelson_raftstore::consensus::ApplyObserver;
use keelson_wal::writer::{Observer, SyncSample};

use super::time_slice;
use super::work::{Work, pairs};

/// A log sync that takes longer gets a line in the log; etcd's figure.
const SLOW_SYNC: Duration = Duration::from_secs(1);

/// Feeds the durations and sizes of log syncs into etcd's histograms.
pub(super) struct LogObserver(pub(super) Arc<EtcdMetrics>);

impl Observer for LogObserver {
    fn started(&mut self) {
        time_slice::shorten(time_slice::LOG);
    }

    fn synced(&mut self, sample: &SyncSample) {
        self.0.disk.wal_fsync.observe_duration(sample.duration);
        self.0.disk.wal_write.observe_duration(sample.write_duration);
        self.0.disk.wal_write_bytes.add(sample.bytes as f64);
        self.0.disk.wal_polled_syncs.add(u64::from(sample.is_polled));
        if sample.duration > SLOW_SYNC {
            tracing::warn!(
                took = ?sample.duration,
                "expected-duration" = ?SLOW_SYNC,
                bytes = sample.bytes,
                "slow fdatasync"
            );
        }
    }
}

/// Passes on what was applied, counts it, and complains of what was slow.
pub(super) struct Applied {
    metrics: Arc<EtcdMetrics>,
    state: AppState,
    slow: Duration,
    durations: Durations,
}

impl Applied {
    /// `slow`: a group of entries that takes longer gets a line in the log.
    pub(super) fn new(metrics: &Arc<EtcdMetrics>, state: &AppState, slow: Duration) -> Self {
        Applied { metrics: metrics.clone(), state: state.clone(), slow, durations: Durations::default() }
    }
}

impl ApplyObserver for Applied {
    fn applied(&self, changes: &[LeaseChange]) {
        let mvcc = &self.metrics.mvcc;
        for change in changes {
            match change {
                LeaseChange::Granted { ttl_s, .. } => {
                    mvcc.lease_granted.inc();
                    mvcc.lease_ttl.observe(*ttl_s as f64);
                }
                LeaseChange::Revoked { .. } => mvcc.lease_revoked.inc(),
            }
        }
        self.state.applied(changes);
    }

    fn logged_in(&self, logins: &[Login]) {
        self.state.logged_in(logins);
    }

    fn group_applied(&self, entries: &[ApplyEntry], replies: &[Vec<Reply>], took: Duration) {
        let (mvcc, work) = (&self.metrics.mvcc, Work::of(pairs(entries, replies)));
        mvcc.put.add(work.puts);
        mvcc.total_put_size.add(work.put_bytes as f64);
        mvcc.delete.add(work.deletes);
        mvcc.range.add(work.ranges);
        mvcc.txn.add(work.txns);
        for _ in 0..work.compactions {
            // The key index is not walked: what is left of a compaction here is moving the mark, within the group.
            mvcc.index_compaction_pause_ms.observe(took.as_secs_f64() * 1e3);
            mvcc.db_compaction_last.set((self.state.clock.unix_ms() / 1000) as f64);
        }
        for (command, reply) in pairs(entries, replies) {
            self.alarm(command, reply);
        }
        self.measure_each(entries, replies, took);
    }

    fn history_freed(&self, slice: Duration, ended: Option<Duration>) {
        let mvcc = &self.metrics.mvcc;
        mvcc.db_compaction_pause_ms.observe(slice.as_secs_f64() * 1e3);
        if let Some(total) = ended {
            mvcc.db_compaction_total_ms.observe(total.as_secs_f64() * 1e3);
        }
    }

    fn group_written(&self, took: Duration, entries: usize, index: u64) {
        self.metrics.disk.backend_commit.observe_duration(took);
        if took > self.slow {
            self.metrics.server.slow_apply.inc();
            tracing::warn!(
                took = ?took,
                "expected-duration" = ?self.slow,
                entries,
                index,
                "apply request took too long"
            );
        }
    }
}

impl Applied {
    /// Shows the alarms that a command raised or took back.
    fn alarm(&self, command: &Command, reply: &Reply) {
        let raised = match command {
            Command::As { command, .. } | Command::Annotated { command, .. } => {
                return self.alarm(command, reply);
            }
            Command::AlarmRaise(_) => true,
            Command::AlarmClear(_) => false,
            _ => return,
        };
        let Ok(Outcome::Alarm(alarms)) = &reply.outcome else { return };
        for alarm in alarms {
            let kind = match alarm.kind {
                AlarmKind::NoSpace => "NOSPACE",
                AlarmKind::Corrupt => "CORRUPT",
            };
            let member = format!("{:x}", alarm.member);
            self.metrics.server.alarms.with(&[kind, &member]).set_bool(raised);
        }
    }

    /// The time of a group is shared evenly among its commands: they are applied as one write.
    fn measure_each(&self, entries: &[ApplyEntry], replies: &[Vec<Reply>], took: Duration) {
        let commands = replies.iter().map(Vec::len).sum::<usize>();
        let Some(each) = took.checked_div(u32::try_from(commands).unwrap_or(u32::MAX)) else { return };
        let mut kinds = pairs(entries, replies)
            .map(|(command, reply)| (name_of(command), reply.outcome.is_ok()))
            .peekable();
        // Most groups are many commands of one kind, and this is the thread that applies.
        while let Some((kind, succeeded)) = kinds.next() {
            let mut times = 1;
            while kinds.next_if_eq(&(kind, succeeded)).is_some() {
                times += 1;
            }
            self.durations.of(&self.metrics, kind, succeeded).observe_times(each.as_secs_f64(), times);
        }
    }
}

/// Members of the labelled set, found without writing labels once they are known.
#[derive(Default)]
struct Durations(RwLock<BTreeMap<(&'static str, bool), Arc<Histogram>>>);

impl Durations {
    fn of(&self, metrics: &EtcdMetrics, kind: &'static str, succeeded: bool) -> Arc<Histogram> {
        if let Some(found) = self.0.read().get(&(kind, succeeded)) {
            return found.clone();
        }
        let word = if succeeded { "true" } else { "false" };
        let found = metrics.server.apply_duration.with(&[kind, word, "v3"]);
        self.0.write().insert((kind, succeeded), found.clone());
        found
    }
}

/// Lets the gauges follow the state.
pub(super) fn follow(metrics: &EtcdMetrics, state: &AppState) {
    let flag = |on: bool| if on { 1.0 } else { 0.0 };
    macro_rules! follow {
        ($($metric:expr => |$state:ident| $value:expr;)*) => {$({
            let $state = state.clone();
            $metric.follow(move || $value);
        })*};
    }
    let (server, mvcc) = (&metrics.server, &metrics.mvcc);
    follow! {
        server.has_leader => |state| flag(state.consensus.leader().is_some());
        server.is_leader => |state| flag(state.consensus.status().is_leader);
        server.is_learner => |state| flag(state.consensus.status().is_learner);
        server.proposals_committed => |state| state.consensus.status().committed_index as f64;
        server.proposals_applied => |state| state.consensus.status().applied_index as f64;
        server.proposals_pending => |state| state.consensus.diagnostics().proposals_waiting as f64;
        server.proposals_failed => |state| state.consensus.diagnostics().proposals_failed as f64;
        server.read_indexes_failed => |state| state.consensus.diagnostics().reads_failed as f64;
        server.auth_revision => |state| state.view().auth().revision() as f64;
        mvcc.db_total_size => |state| state.view().size_bytes() as f64;
        mvcc.db_total_size_in_use => |state| state.view().size_in_use_bytes() as f64;
        mvcc.current_revision => |state| state.view().revision() as f64;
        mvcc.keys => |state| state.view().count(&everything(), 0).unwrap_or(0) as f64;
        mvcc.watchers => |state| state.hub.stats().watchers as f64;
        mvcc.watch_streams => |state| state.hub.stats().streams as f64;
        mvcc.slow_watchers => |state| state.hub.stats().slow_watchers as f64;
        mvcc.pending_events => |state| state.hub.stats().pending_events as f64;
        mvcc.events => |state| state.hub.stats().delivered_total as f64;
        mvcc.lease_renewed => |state| state.leases.renewed_total() as f64;
        mvcc.compact_revision => |state| state.view().compacted() as f64;
    }
    // A read looks at an immutable view; the newest one is always held.
    mvcc.db_open_read_transactions.set(1.0);
    server.quota_backend_bytes.set(state.options.quota_bytes_effective().unwrap_or(0) as f64);
    metrics.identify(&state.options.server_version, state.options.member_id);
    metrics.set_cluster_version(&state.options.cluster_version());
}

/// The range of all keys.
fn everything() -> KeyRange {
    KeyRange { key: Bytes::from_static(&[0]), end: Bytes::from_static(&[0]) }
}

/// Shows the feature gates as given.
pub(super) fn feature_gates(metrics: &EtcdMetrics, gates: &FeatureGates) {
    for (name, stage, on) in gates.iter() {
        metrics.server.feature_enabled.with(&[name, stage]).set_bool(on);
    }
}

/// Lets the byte counters of clients follow those of the client port.
pub(super) fn client_bytes(metrics: &EtcdMetrics, stats: &Arc<EdgeStats>) {
    let (received, sent) = (Arc::clone(stats), Arc::clone(stats));
    metrics.network.client_grpc_received_bytes.follow(move || received.received_bytes() as f64);
    metrics.network.client_grpc_sent_bytes.follow(move || sent.sent_bytes() as f64);
}

/// Counts changes of leader until the member stops.
pub(super) async fn count_leader_changes(metrics: Arc<EtcdMetrics>, state: AppState) {
    let mut last = None;
    loop {
        let changed = state.consensus.changed();
        let leader = state.consensus.leader();
        if leader.is_some() && leader != last {
            metrics.server.leader_changes.inc();
            last = leader;
        }
        changed.await;
    }
}

#[cfg(test)]
mod tests {
    use keelson_api::edge::metrics::Registry;

    use super::*;

    #[test]
    fn only_polled_syncs_count_as_polled() {
        let registry = Registry::default();
        let mut observer = LogObserver(EtcdMetrics::new(&registry));
        for is_polled in [true, false, true] {
            let (duration, write_duration) = (Duration::from_micros(200), Duration::ZERO);
            observer.synced(&SyncSample { duration, write_duration, bytes: 512, operations: 1, is_polled });
        }
        assert!(registry.text().lines().any(|line| line == "keelson_wal_polled_syncs_total 2"));
    }
}
