//! What the services measure as they work: durations and counts that nobody else sees.
//!
//! # Invariants
//! - A member without metrics works the same.
//! - On the hot paths no lock is taken and no label is written.
//!
//! Source: etcd `server/etcdserver/v3_server.go` for what a request's time covers, and the names of its types.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use keelson_mvcc::auth::AuthCommand;
use keelson_mvcc::types::Command;

use crate::edge::metrics::EtcdMetrics;
use crate::edge::metrics::instruments::Histogram;

/// Types of requests that come in their thousands; the others look their member up each time.
const FREQUENT: [&str; 4] = ["Range", "Put", "DeleteRange", "Txn"];

/// Instruments, with the members of the frequent ones at hand.
#[derive(Debug)]
pub(crate) struct Measures {
    pub(crate) metrics: Arc<EtcdMetrics>,
    requests: [[OnceLock<Arc<Histogram>>; 2]; FREQUENT.len()],
    ranges: [OnceLock<Arc<Histogram>>; 2],
}

impl Measures {
    pub(crate) fn new(metrics: Arc<EtcdMetrics>) -> Self {
        Measures { metrics, requests: Default::default(), ranges: Default::default() }
    }

    /// A request of this type was answered.
    pub(crate) fn request(&self, kind: &'static str, succeeded: bool, took: Duration) {
        let member = || self.metrics.server.request_duration.with(&[word(succeeded), kind]);
        match FREQUENT.iter().position(|frequent| *frequent == kind) {
            Some(at) => {
                self.requests[at][usize::from(succeeded)].get_or_init(member).observe_duration(took);
            }
            None => member().observe_duration(took),
        }
    }

    /// A range was read, which is the part of its request behind rights and read index.
    pub(crate) fn range(&self, succeeded: bool, took: Duration) {
        self.metrics.mvcc.range.inc();
        let member = || self.metrics.server.range_duration.with(&[word(succeeded)]);
        self.ranges[usize::from(succeeded)].get_or_init(member).observe_duration(took);
    }
}

fn word(succeeded: bool) -> &'static str {
    if succeeded { "true" } else { "false" }
}

/// A command's type as etcd calls it.
pub fn name_of(command: &Command) -> &'static str {
    match command {
        Command::Put(_) => "Put",
        Command::DeleteRange(_) => "DeleteRange",
        Command::Txn(_) => "Txn",
        Command::Compact { .. } => "Compaction",
        Command::LeaseGrant { .. } => "LeaseGrant",
        Command::LeaseRevoke { .. } => "LeaseRevoke",
        Command::LeaseCheckpoint { .. } => "LeaseCheckpoint",
        Command::AlarmRaise(_) | Command::AlarmClear(_) => "Alarm",
        Command::MetaSet { .. } => "ClusterMemberAttrSet",
        Command::Auth(auth) => match auth {
            AuthCommand::Enable => "AuthEnable",
            AuthCommand::Disable => "AuthDisable",
            AuthCommand::Login { .. } => "Authenticate",
            AuthCommand::UserAdd { .. } => "AuthUserAdd",
            AuthCommand::UserDelete { .. } => "AuthUserDelete",
            AuthCommand::UserSetPassword { .. } => "AuthUserChangePassword",
            AuthCommand::UserGrantRole { .. } => "AuthUserGrantRole",
            AuthCommand::UserRevokeRole { .. } => "AuthUserRevokeRole",
            AuthCommand::RoleAdd { .. } => "AuthRoleAdd",
            AuthCommand::RoleDelete { .. } => "AuthRoleDelete",
            AuthCommand::RoleGrant { .. } => "AuthRoleGrantPermission",
            AuthCommand::RoleRevoke { .. } => "AuthRoleRevokePermission",
        },
        Command::As { command, .. } | Command::Annotated { command, .. } => name_of(command),
    }
}
