//! A CronJob as a sync reads it from the API server: its spec without the template, and its whole status.
//!
//! Source: k8s.io/api `batch/v1`.

use keelson_client::Timestamp;
use keelson_client::views::{Metadata, Uid};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct CronJob {
    pub(super) metadata: Metadata,
    pub(super) spec: Spec,
    pub(super) status: Status,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Spec {
    pub(super) schedule: String,
    /// Empty for UTC.
    pub(super) time_zone: String,
    pub(super) starting_deadline_seconds: Option<u64>,
    /// `Allow`, `Forbid` or `Replace`.
    pub(super) concurrency_policy: String,
    pub(super) suspend: bool,
    /// None keeps all.
    pub(super) successful_jobs_history_limit: Option<usize>,
    /// None keeps all.
    pub(super) failed_jobs_history_limit: Option<usize>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Status {
    pub(super) active: Vec<JobReference>,
    pub(super) last_schedule_time: Option<Timestamp>,
    pub(super) last_successful_time: Option<Timestamp>,
}

impl Status {
    pub(super) fn is_active(&self, job: &Uid) -> bool {
        self.active.iter().any(|active| active.uid == *job)
    }

    pub(super) fn remove(&mut self, job: &Uid) {
        self.active.retain(|active| active.uid != *job);
    }
}

/// An `ObjectReference` to a Job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct JobReference {
    api_version: String,
    kind: String,
    namespace: String,
    pub(super) name: String,
    pub(super) uid: Uid,
    resource_version: String,
}

impl From<&Metadata> for JobReference {
    fn from(job: &Metadata) -> JobReference {
        JobReference {
            api_version: "batch/v1".to_owned(),
            kind: "Job".to_owned(),
            namespace: job.namespace.to_string(),
            name: job.name.to_string(),
            uid: job.uid.clone(),
            resource_version: job.resource_version.to_string(),
        }
    }
}
