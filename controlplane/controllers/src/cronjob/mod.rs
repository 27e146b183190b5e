//! The CronJob controller.
//!
//! # Invariants
//! - A slot gets one Job at most: the Job's name is that of the CronJob and the slot's minute, and `lastScheduleTime` only grows.
//! - A sync reads the CronJob from the API server, and confirms by a live read that a Job is missing or unexpected.
//! - Only Jobs in `status.active` count for the concurrency policy, so not those of `kubectl create job --from`.
//! - A changed schedule or zone takes effect at its next slot.
//!
//! Source: k8s.io/kubernetes `pkg/controller/cronjob`.

mod object;
mod slots;

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::views::{Job, Metadata, NamespacedName, Object, OwnerReference, Uid, View};
use keelson_client::{
    ApiError, Cache, Client, Clock, Controller, DeleteOptions, Event, EventRecorder, EventType, Resource,
    Timestamp, WorkQueue,
};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::Context;
use crate::cron::{Schedule, Zone};
use object::{CronJob, JobReference};

const WORKERS: usize = 5;
const SCHEDULED_TIMESTAMP: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";

pub(crate) struct CronJobController {
    client: Client,
    clock: Arc<dyn Clock>,
    events: EventRecorder,
    resource: Resource,
    jobs: Cache<Job>,
    /// The schedule and zone at the last sync, by the CronJob's UID.
    schedules: Mutex<HashMap<Uid, [String; 2]>>,
    queue: WorkQueue<NamespacedName>,
}

/// The state of one sync.
struct Pass {
    /// The full object, as it was read.
    stored: Value,
    /// The same, with the status that it is to have.
    cron_job: CronJob,
    /// The Jobs that it controls, from the cache.
    jobs: Vec<Arc<Job>>,
}

impl CronJobController {
    pub(crate) fn new(context: &Context) -> CronJobController {
        CronJobController {
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            events: EventRecorder::new(&context.client, &context.clock, "cronjob-controller"),
            resource: Resource::builtin(["batch", "v1", "cronjobs", "CronJob"], true),
            jobs: context.informers.cache(),
            schedules: Mutex::default(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        let path = self.resource.path(&key.namespace, &key.name);
        let Some(stored) = self.client.find::<Value>(&path).await? else { return Ok(()) };
        let cron_job = CronJob::deserialize(&stored)
            .map_err(|error| ApiError::new(format!("cannot decode the CronJob {key}: {error}")))?;
        let (written, jobs) = (cron_job.status.clone(), self.jobs.controlled_by(&cron_job.metadata.uid));
        let mut pass = Pass { stored, cron_job, jobs };
        let trimmed = self.trim_history(&mut pass).await;
        let synced = match self.observe_jobs(&mut pass).await {
            Ok(()) => self.follow_schedule(&mut pass).await,
            failed => failed,
        };
        if pass.cron_job.status != written {
            pass.stored["status"] = json!(pass.cron_job.status);
            self.client.update(&format!("{path}/status"), &pass.stored).await?;
        }
        synced.and(trimmed)
    }

    /// Deletes the oldest finished Jobs beyond the history limits.
    async fn trim_history(&self, pass: &mut Pass) -> Result<(), ApiError> {
        let spec = &pass.cron_job.spec;
        let limits =
            [("Complete", spec.successful_jobs_history_limit), ("Failed", spec.failed_jobs_history_limit)];
        // Until the status names its slot, only the Job itself keeps the slot from running again.
        let last = pass.cron_job.status.last_schedule_time;
        let is_recorded = |job: &Arc<Job>| {
            job.metadata.annotations.get(SCHEDULED_TIMESTAMP).and_then(Timestamp::parse) <= last
        };
        let mut result = Ok(());
        for (end, limit) in limits {
            let mut jobs = beyond_limit(&pass.jobs, end, limit.unwrap_or(usize::MAX));
            jobs.retain(is_recorded);
            for job in jobs {
                result = result.and(self.delete(pass, &JobReference::from(&job.metadata)).await);
            }
        }
        result
    }

    /// Brings `status.active` and `status.lastSuccessfulTime` up to date.
    async fn observe_jobs(&self, pass: &mut Pass) -> Result<(), ApiError> {
        for job in pass.jobs.clone() {
            let Metadata { name, uid, .. } = &job.metadata;
            let status = &mut pass.cron_job.status;
            let is_listed = status.is_active(uid);
            if let Some(end) = job.finished() {
                status.remove(uid);
                if end.kind() == "Complete" {
                    status.last_successful_time = status.last_successful_time.max(job.status.completion_time);
                }
                if is_listed {
                    let message = format!("Saw completed job: {name}, condition: {}", end.kind());
                    self.note(pass, "SawCompletedJob", &message).await;
                }
            } else if !is_listed && self.is_running(&job.metadata).await? {
                let message = format!("Saw a job that the controller did not create or forgot: {name}");
                self.warn(pass, "UnexpectedJob", &message).await;
            }
        }
        for active in pass.cron_job.status.active.clone() {
            if pass.jobs.iter().any(|job| job.metadata.uid == active.uid) {
                continue;
            }
            let live = self.find_job(&pass.cron_job.metadata.namespace, &active.name).await?;
            if live.is_none_or(|job| job.metadata.uid != active.uid) {
                pass.cron_job.status.remove(&active.uid);
                self.note(pass, "MissingJob", &format!("Active job went missing: {}", active.name)).await;
            }
        }
        Ok(())
    }

    async fn is_running(&self, job: &Metadata) -> Result<bool, ApiError> {
        let live = self.find_job(&job.namespace, &job.name).await?;
        Ok(live.is_some_and(|live| live.metadata.uid == job.uid && live.finished().is_none()))
    }

    async fn find_job(&self, namespace: &str, name: &str) -> Result<Option<Job>, ApiError> {
        self.client.find(&Job::path(namespace, name)).await
    }

    /// Starts the Job that is due, and plans the next sync.
    async fn follow_schedule(&self, pass: &mut Pass) -> Result<(), ApiError> {
        let CronJob { metadata, spec, .. } = &pass.cron_job;
        let current = [spec.schedule.clone(), spec.time_zone.clone()];
        let previous = self.schedules.lock().insert(metadata.uid.clone(), current.clone());
        let is_changed = previous.is_some_and(|previous| previous != current);
        let (key, now) = (metadata.key(), self.clock.now());
        let Some((schedule, zone)) = self.schedule(pass).await else { return Ok(()) };
        let started = match slots::due(&pass.cron_job, &schedule, now) {
            Ok(Some(due)) if !is_changed => {
                if due.is_far_behind {
                    let message = "too many missed start times. Set or decrease .spec.startingDeadlineSeconds \
                                   or check clock skew";
                    self.warn(pass, "TooManyMissedTimes", message).await;
                }
                self.start(pass, due.at, &zone).await
            }
            Ok(_) => Ok(()),
            Err(error) => {
                let message = format!("invalid schedule: {} : {error}", pass.cron_job.spec.schedule);
                self.warn(pass, "InvalidSchedule", &message).await;
                return Ok(());
            }
        };
        // From before the writes, so that a slot that has passed meanwhile is not skipped.
        if let Some(wait) = slots::until_next(&pass.cron_job, &schedule, now) {
            self.queue.add_after(key, wait.saturating_sub(self.clock.now().since(now)));
        }
        started
    }

    /// The schedule and zone; none if the CronJob starts no Jobs.
    async fn schedule(&self, pass: &Pass) -> Option<(Schedule, Zone)> {
        let CronJob { metadata, spec, .. } = &pass.cron_job;
        if metadata.is_deleting() {
            return None;
        }
        let zone = match Zone::named(&spec.time_zone) {
            Ok(zone) => zone,
            Err(why) => {
                self.warn(pass, "UnknownTimeZone", &format!("invalid timeZone: {:?}: {why}", spec.time_zone))
                    .await;
                return None;
            }
        };
        if spec.suspend {
            return None;
        }
        if spec.schedule.contains("TZ") {
            let message = format!(
                "CRON_TZ or TZ used in schedule {:?} is not officially supported, see \
                 https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details",
                spec.schedule
            );
            self.warn(pass, "UnsupportedSchedule", &message).await;
        }
        match Schedule::parse(&spec.schedule, &zone) {
            Ok(schedule) => Some((schedule, zone)),
            Err(why) => {
                let message = format!("unparseable schedule: {:?} : {why}", spec.schedule);
                self.warn(pass, "UnparseableSchedule", &message).await;
                None
            }
        }
    }

    /// Creates the Job of a slot, if the concurrency policy allows it.
    async fn start(&self, pass: &mut Pass, slot: Timestamp, zone: &Zone) -> Result<(), ApiError> {
        let CronJob { metadata, spec, status } = &pass.cron_job;
        let (namespace, name) =
            (Arc::clone(&metadata.namespace), format!("{}-{}", metadata.name, slot.seconds() / 60));
        if status.active.iter().any(|active| active.name == name) {
            return Ok(());
        }
        // The status that named it was never written.
        if let Some(job) = pass.jobs.iter().find(|job| *job.metadata.name == *name).cloned() {
            pass.started(&job, slot);
            return Ok(());
        }
        if spec.concurrency_policy == "Forbid" && !status.active.is_empty() {
            let message =
                "Not starting job because prior execution is running and concurrency policy is Forbid";
            self.note(pass, "JobAlreadyActive", message).await;
            return Ok(());
        }
        if spec.concurrency_policy == "Replace" {
            for active in status.active.clone() {
                self.delete(pass, &active).await?;
            }
        }
        match self.client.create(&Job::path(&namespace, ""), &pass.job(&name, &zone.format(slot))).await {
            Ok(created) => {
                let job = Job::deserialize(&created)
                    .map_err(|error| ApiError::new(format!("cannot decode the Job {name}: {error}")))?;
                pass.started(&job, slot);
                self.note(pass, "SuccessfulCreate", &format!("Created job {name}")).await;
            }
            Err(error) if error.is_already_exists() => {
                let job: Job = self.client.get(&Job::path(&namespace, &name)).await?;
                if job.metadata.controller().is_some_and(|owner| owner.uid == pass.cron_job.metadata.uid) {
                    pass.started(&job, slot);
                }
            }
            Err(error) if error.is_namespace_terminating() => {}
            Err(error) => {
                self.warn(pass, "FailedCreate", &format!("Error creating job: {error}")).await;
                return Err(error);
            }
        }
        Ok(())
    }

    /// Deletes a Job with its pods.
    async fn delete(&self, pass: &mut Pass, job: &JobReference) -> Result<(), ApiError> {
        let uid = Some(job.uid.clone());
        let options = DeleteOptions { propagation_policy: "Background", uid, ..DeleteOptions::default() };
        match self.client.delete(&Job::path(&pass.cron_job.metadata.namespace, &job.name), &options).await {
            Ok(()) => self.note(pass, "SuccessfulDelete", &format!("Deleted job {}", job.name)).await,
            // Deleted already, and perhaps recreated.
            Err(error) if error.is_not_found() || error.is_conflict() => {}
            Err(error) => {
                self.warn(pass, "FailedDelete", &format!("Deleted job: {error}")).await;
                return Err(error);
            }
        }
        pass.cron_job.status.remove(&job.uid);
        Ok(())
    }

    async fn note(&self, pass: &Pass, reason: &str, message: &str) {
        self.events.event(&pass.stored, EventType::Normal, reason, message).await;
    }

    async fn warn(&self, pass: &Pass, reason: &str, message: &str) {
        self.events.event(&pass.stored, EventType::Warning, reason, message).await;
    }

    fn enqueue_owner(&self, job: &Metadata) {
        if let Some(owner) = job.controller().filter(|owner| &*owner.kind == "CronJob") {
            self.queue.add(NamespacedName::new(&job.namespace, &owner.name));
        }
    }
}

/// The Jobs that ended with a condition, without the `limit` that started last.
fn beyond_limit(jobs: &[Arc<Job>], end: &str, limit: usize) -> Vec<Arc<Job>> {
    let has_end =
        |job: &&Arc<Job>| job.finished().is_some_and(|one| one.kind() == end) && !job.metadata.is_deleting();
    let mut jobs: Vec<Arc<Job>> = jobs.iter().filter(has_end).cloned().collect();
    jobs.sort_by_key(|job| {
        (job.status.start_time.is_none(), job.status.start_time, Arc::clone(&job.metadata.name))
    });
    jobs.truncate(jobs.len().saturating_sub(limit));
    jobs
}

impl Pass {
    /// A Job from the template.
    fn job(&self, name: &str, scheduled: &str) -> Value {
        let (template, metadata) = (&self.stored["spec"]["jobTemplate"], &self.cron_job.metadata);
        let owner = OwnerReference {
            api_version: "batch/v1".into(),
            kind: "CronJob".into(),
            name: Arc::clone(&metadata.name),
            uid: metadata.uid.clone(),
            controller: Some(true),
            block_owner_deletion: Some(true),
        };
        let (labels, annotations) = (&template["metadata"]["labels"], &template["metadata"]["annotations"]);
        let mut metadata =
            json!({ "name": name, "labels": labels, "annotations": annotations, "ownerReferences": [owner] });
        metadata["annotations"][SCHEDULED_TIMESTAMP] = scheduled.into();
        json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": template["spec"] })
    }

    /// Notes the Job of a slot.
    fn started(&mut self, job: &Job, slot: Timestamp) {
        let status = &mut self.cron_job.status;
        status.last_schedule_time = Some(slot);
        if job.finished().is_none() && !status.is_active(&job.metadata.uid) {
            status.active.push(JobReference::from(&job.metadata));
        }
    }
}

impl Controller for CronJobController {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("batch", "cronjobs") || resource.is("batch", "jobs")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        match event {
            Event::Applied { old, new: Object::Job(job) } => {
                old.iter().for_each(|old| self.enqueue_owner(old.metadata()));
                self.enqueue_owner(&job.metadata);
            }
            Event::Deleted(Object::Job(job)) => self.enqueue_owner(&job.metadata),
            Event::Applied { new, .. } => self.queue.add(new.metadata().key()),
            Event::Deleted(cron_job) => drop(self.schedules.lock().remove(&cron_job.metadata().uid)),
            Event::Synced => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |key| self.reconcile(key)))
    }
}
