//! The Job controller.
//!
//! A sync counts ([`tally`]), changes pods ([`step`]), and moves outcomes into the status ([`tracking`]).
//!
//! # Invariants
//! - A sync reads the Job from the API server, and pods from a cache that has all writes for it ([`Memory`],
//!   [`ConsistencyStore`](crate::consistency::ConsistencyStore)), so it creates no pod too many and counts none twice.
//! - A Job with another `managedBy` is left alone.
//! - A sync costs O(pods of the Job); pod events are batched for a second.
//!
//! Source: k8s.io/kubernetes `pkg/controller/job`.

mod backoff;
mod finalizers;
mod indexes;
mod memory;
mod object;
mod pods;
mod policies;
mod step;
mod tally;
mod tracking;

#[cfg(test)]
mod job_test;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{self, BoxFuture};
use keelson_client::views::{Job, Metadata, NamespacedName, Object, Pod, Uid, View};
use keelson_client::{
    ApiError, Cache, Client, Clock, Controller, Event, EventType, Resource, Selector, Timestamp, WorkQueue,
};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::Context;
use crate::consistency::RECHECKED_AFTER;
use crate::controller_ref::{Claims, Orphans, can_adopt, reference};
use crate::pod_control::{PodControl, slow_start};
use finalizers::OrphanCleaner;
use memory::{Memory, PodList};
use object::{CompletionMode, LiveJob, Status};
use pods::{FINALIZER, JobPod, NewPod};
use step::Step;
use tally::{Tally, Verdict, count};

const WORKERS: usize = 5;
/// The delay from a pod's event to the sync of its Job, as upstream.
const BATCH_PERIOD: Duration = Duration::from_secs(1);
/// The value of `managedBy` that names this controller.
const CONTROLLER_NAME: &str = "kubernetes.io/job-controller";

pub(crate) struct JobController {
    client: Client,
    clock: Arc<dyn Clock>,
    control: PodControl,
    jobs: Cache<Job>,
    pods: Cache<Pod>,
    orphans: Orphans,
    cleaner: OrphanCleaner,
    /// By the Job's UID. A sync takes its entry out, and puts it back at its end.
    memories: Mutex<HashMap<Uid, Memory>>,
    queue: WorkQueue<NamespacedName>,
}

/// The state of one sync.
struct Pass<'a> {
    /// The subject of Events, and the owner of pods.
    cached: &'a Job,
    /// The full object, as it was last read or written.
    stored: Value,
    /// The status of that object.
    written: Status,
    /// The status that it is to have.
    status: Status,
    memory: &'a mut Memory,
}

fn is_ours(job: &Job) -> bool {
    job.spec.managed_by.as_deref().is_none_or(|name| name == CONTROLLER_NAME)
}

impl JobController {
    pub(crate) fn new(context: &Context) -> JobController {
        let pods = context.informers.cache();
        JobController {
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            control: PodControl::new(context, "job-controller", &pods),
            jobs: context.informers.cache(),
            orphans: Orphans::default(),
            cleaner: OrphanCleaner::new(context),
            memories: Mutex::default(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
            pods,
        }
    }

    /// The cached Job, if this controller still has to work on it.
    fn unfinished(&self, key: &NamespacedName) -> Option<Arc<Job>> {
        self.jobs.get(&key.namespace, &key.name).filter(|job| is_ours(job) && job.finished().is_none())
    }

    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        let Some(cached) = self.unfinished(&key) else { return Ok(()) };
        let Some(selector) = &cached.spec.selector else { return Ok(()) };
        let uid = &cached.metadata.uid;
        let known = self.memories.lock().remove(uid);
        let mut memory = match known {
            Some(memory) => memory,
            None => {
                let selector = selector.to_string().replace(' ', "%20");
                let path = format!("{}?labelSelector={selector}", Pod::path(&key.namespace, ""));
                self.client.get::<PodList>(&path).await?.into()
            }
        };
        let result = self.sync(&cached, selector, &mut memory).await;
        self.memories.lock().insert(uid.clone(), memory);
        // The event that ends the Job may have come during the sync.
        if self.unfinished(&key).is_none_or(|job| job.metadata.uid != *uid) {
            self.forget(uid);
        }
        result
    }

    async fn sync(&self, cached: &Job, selector: &Selector, memory: &mut Memory) -> Result<(), ApiError> {
        let key = cached.metadata.key();
        let Some(stored) = self.client.find::<Value>(&Job::path(&key.namespace, &key.name)).await? else {
            return Ok(());
        };
        let mut job = LiveJob::deserialize(&stored)
            .map_err(|error| ApiError::new(format!("cannot decode the Job {key}: {error}")))?;
        if job.metadata.uid != cached.metadata.uid || job.status.is_finished() {
            return Ok(());
        }
        if job.spec.completion_mode == CompletionMode::Unknown {
            let message = "Skipped Job sync because completion mode is unknown";
            self.control.events.event(cached, EventType::Warning, "UnknownCompletionMode", message).await;
            return Ok(());
        }
        let Some(pods) = self.own_pods(cached, &job.metadata, selector, memory).await? else {
            self.queue.add_after(key, RECHECKED_AFTER);
            return Ok(());
        };
        let (written, now) = (job.status.clone(), self.clock.now());
        if !job.spec.suspend {
            job.status.start_time.get_or_insert(now);
        }
        let pods = memory.classify(pods, &job.spec);
        let tally = Tally::new(&job, &pods, memory.backoff);
        let mut pass = Pass { cached, stored, written, status: job.status.clone(), memory };
        pass.status.active = count(tally.active());
        pass.status.ready = Some(count(tally.active().filter(|pod| pod.pod.is_ready())));
        pass.status.terminating = Some(count(tally.terminating()));
        let (verdict, managed) = self.manage(&mut pass, &tally, now).await;
        self.track(&mut pass, &tally, verdict.as_ref()).await.and(managed)
    }

    /// The pods of a Job; none if the cache has to catch up first, also with adoptions and releases.
    async fn own_pods(
        &self,
        cached: &Job,
        job: &Metadata,
        selector: &Selector,
        memory: &Memory,
    ) -> Result<Option<Vec<Arc<Pod>>>, ApiError> {
        if !self.control.consistency.ensure_ready(job, selector).await? {
            return Ok(None);
        }
        let mut pods = self.pods.controlled_by(&job.uid);
        pods.extend(self.orphans.of(&job.namespace, &self.pods));
        let Some(pods) = memory.fresh(pods, selector) else { return Ok(None) };
        let Claims { owned, orphans, released } = Claims::new(job, selector, pods);
        if orphans.is_empty() && released.is_empty() {
            return Ok(Some(owned));
        }
        self.control.consistency.invalidate(&job.uid);
        if !orphans.is_empty() {
            can_adopt(&self.client, cached).await?;
        }
        // The finalizer comes and goes with the owner reference.
        let adoption = json!({ "ownerReferences": [reference(cached)], "finalizers": [FINALIZER] });
        let release = json!({
            "ownerReferences": [{ "$patch": "delete", "uid": job.uid }],
            "$deleteFromPrimitiveList/finalizers": [FINALIZER],
        });
        for (pods, metadata) in [(released, release), (orphans, adoption)] {
            for pod in pods {
                let mut patch = json!({ "metadata": metadata });
                patch["metadata"]["uid"] = pod.metadata.uid.to_string().into();
                match self.client.patch(&Pod::path(&job.namespace, &pod.metadata.name), &patch).await {
                    Err(error) if error.is_not_found() => {}
                    done => done?,
                }
            }
        }
        Ok(None)
    }

    /// Creates or deletes pods. Returns the verdict if there is one and no pod is active any more, and the first failure, which
    /// does not keep the status from being written.
    async fn manage(
        &self,
        pass: &mut Pass<'_>,
        tally: &Tally<'_>,
        now: Timestamp,
    ) -> (Option<Verdict>, Result<(), ApiError>) {
        if let Some(verdict) = tally.verdict(now) {
            let stopped = self.delete(pass, tally.active().collect(), false).await;
            return (stopped.is_ok().then_some(verdict), stopped);
        }
        let LiveJob { metadata, spec, .. } = tally.job;
        let step = if metadata.is_deleting() { Step::Nothing } else { Step::next(tally, now) };
        let managed = match step {
            Step::Nothing => Ok(()),
            Step::Wait(remaining) => {
                self.queue.add_after(metadata.key(), remaining.max(BATCH_PERIOD));
                Ok(())
            }
            Step::Delete(pods) => self.delete(pass, pods, true).await,
            Step::Create(pods) => {
                let (job, created) = (pass.cached, AtomicI32::new(0));
                let (template, owner) = (&pass.stored["spec"]["template"], reference(job));
                let create = |pod: NewPod| self.create(job, pod.manifest(template, &owner), &created);
                let result = slow_start(pods, create).await;
                pass.status.active += created.load(Ordering::Relaxed);
                result
            }
        };
        if let Some(deadline) = tally.deadline() {
            self.queue.add_after(metadata.key(), deadline.since(self.clock.now()));
        }
        let verdict = tally.completed().filter(|_| pass.status.active == 0);
        if verdict.is_none() && !metadata.is_deleting() {
            self.note_suspension(pass, spec.suspend, now).await;
        }
        (verdict, managed)
    }

    async fn create(&self, job: &Job, pod: Value, created: &AtomicI32) -> Result<(), ApiError> {
        self.control.create(job, &pod).await?;
        created.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Deletes active pods. Surplus ones lose their finalizer first, so that they do not count as failed.
    async fn delete(
        &self,
        pass: &mut Pass<'_>,
        pods: Vec<&JobPod>,
        is_surplus: bool,
    ) -> Result<(), ApiError> {
        let mut deletions = Vec::new();
        for pod in &pods {
            deletions.push(self.delete_pod(pass.cached, pod, is_surplus));
        }
        let results = future::join_all(deletions).await;
        for (pod, _) in pods.iter().zip(&results).filter(|(_, result)| result.is_ok()) {
            let status = &mut pass.status;
            status.active -= 1;
            status.ready = status.ready.map(|ready| ready - i32::from(pod.pod.is_ready()));
            status.terminating = status.terminating.map(|terminating| terminating + 1);
            if is_surplus {
                pass.memory.untracked.insert(pod.uid().clone());
            }
        }
        results.into_iter().collect()
    }

    async fn delete_pod(&self, job: &Job, pod: &JobPod, is_surplus: bool) -> Result<(), ApiError> {
        if is_surplus && pod.is_tracked {
            finalizers::remove(&self.client, &pod.pod.metadata).await?;
        }
        self.control.delete(job, &pod.pod).await
    }

    /// Keeps the condition `Suspended`. The time of a suspension does not count against the deadline.
    async fn note_suspension(&self, pass: &mut Pass<'_>, is_suspended: bool, now: Timestamp) {
        let (event, reason, message) = match is_suspended {
            true => ("Suspended", "JobSuspended", "Job suspended"),
            false => ("Resumed", "JobResumed", "Job resumed"),
        };
        if pass.status.set_condition("Suspended", is_suspended, (reason, message), now) {
            pass.status.start_time = (!is_suspended).then_some(now);
            self.control.events.event(pass.cached, EventType::Normal, event, message).await;
        }
    }

    /// The three steps of [`tracking`], and the end of the Job.
    async fn track(
        &self,
        pass: &mut Pass<'_>,
        tally: &Tally<'_>,
        verdict: Option<&Verdict>,
    ) -> Result<(), ApiError> {
        let mut tracked: HashSet<&Uid> =
            tally.pods.iter().filter(|pod| pod.is_tracked).map(JobPod::uid).collect();
        tracking::settle(&mut pass.status, &tracked);
        let listed = tracking::list(&mut pass.status, tally, verdict, self.clock.now());
        self.write_status(pass).await?;
        pass.memory.backoff = tally.backoff;

        let mut removals = Vec::new();
        for pod in &listed.pods {
            removals.push(finalizers::remove(&self.client, &pod.pod.metadata));
        }
        let results = future::join_all(removals).await;
        for (pod, _) in listed.pods.iter().zip(&results).filter(|(_, result)| result.is_ok()) {
            tracked.remove(pod.uid());
            pass.memory.untracked.insert(pod.uid().clone());
        }
        let removed: Result<(), ApiError> = results.into_iter().collect();

        tracking::settle(&mut pass.status, &tracked);
        let verdict = verdict.filter(|_| listed.is_complete && removed.is_ok());
        let end = verdict.filter(|verdict| tracking::finish(&mut pass.status, verdict, self.clock.now()));
        self.write_status(pass).await?;
        if let Some(verdict) = end {
            self.record_end(pass, tally.job.spec.completions, verdict).await;
        }
        removed
    }

    /// Writes the status if it has changed, on condition that nobody wrote the Job since it was read.
    async fn write_status(&self, pass: &mut Pass<'_>) -> Result<(), ApiError> {
        if pass.status == pass.written {
            return Ok(());
        }
        let Metadata { namespace, name, .. } = &pass.cached.metadata;
        pass.stored["status"] = json!(pass.status);
        pass.stored =
            self.client.update(&format!("{}/status", Job::path(namespace, name)), &pass.stored).await?;
        pass.written = pass.status.clone();
        Ok(())
    }

    async fn record_end(&self, pass: &Pass<'_>, completions: Option<i32>, verdict: &Verdict) {
        let (events, job) = (&self.control.events, pass.cached);
        if !verdict.is_success {
            return events.event(job, EventType::Warning, &verdict.reason, &verdict.message).await;
        }
        if completions.is_some_and(|completions| pass.status.succeeded > completions) {
            let message = "Too many succeeded pods running after completion count reached";
            events.event(job, EventType::Warning, "TooManySucceededPods", message).await;
        }
        events.event(job, EventType::Normal, "Completed", "Job completed").await;
    }

    fn forget(&self, job: &Uid) {
        self.memories.lock().remove(job);
        self.control.consistency.clear(job);
    }

    fn on_job(&self, old: Option<&Metadata>, job: &Job) {
        let metadata = &job.metadata;
        if job.finished().is_some() || metadata.is_deleting() {
            self.cleaner.on_job_over(metadata);
        }
        if job.finished().is_some() {
            return self.forget(&metadata.uid);
        }
        let is_same_spec = old.is_some_and(|old| old.generation == metadata.generation);
        self.queue.add_after(metadata.key(), if is_same_spec { BATCH_PERIOD } else { Duration::ZERO });
    }

    fn on_pod(&self, old: Option<&Metadata>, pod: &Metadata) {
        self.orphans.applied(pod);
        self.cleaner.on_pod(pod);
        old.into_iter().chain([pod]).for_each(|pod| self.enqueue_owner(pod));
        let was_same_orphan = old.is_some_and(|old| old.controller().is_none() && old.labels == pod.labels);
        if pod.controller().is_some() || was_same_orphan {
            return;
        }
        for job in self.jobs.select(&pod.namespace, &Selector::default()) {
            if job
                .spec
                .selector
                .as_ref()
                .is_some_and(|selector| selector.matches(|name| pod.labels.get(name)))
            {
                self.queue.add_after(job.metadata.key(), BATCH_PERIOD);
            }
        }
    }

    fn enqueue_owner(&self, pod: &Metadata) {
        if let Some(owner) = pod.controller().filter(|owner| finalizers::is_job(owner)) {
            self.queue.add_after(NamespacedName::new(&pod.namespace, &owner.name), BATCH_PERIOD);
        }
    }
}

impl Controller for JobController {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("batch", "jobs") || resource.is("", "pods")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        match event {
            Event::Applied { old, new: Object::Pod(pod) } => {
                self.on_pod(old.as_ref().map(Object::metadata), &pod.metadata);
            }
            Event::Applied { old, new: Object::Job(job) } => {
                self.on_job(old.as_ref().map(Object::metadata), job)
            }
            Event::Deleted(Object::Pod(pod)) => {
                self.orphans.deleted(&pod.metadata);
                self.enqueue_owner(&pod.metadata);
            }
            Event::Deleted(Object::Job(job)) => {
                self.forget(&job.metadata.uid);
                self.cleaner.on_job_over(&job.metadata);
            }
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        let jobs = self.queue.run(WORKERS, |key| self.reconcile(key));
        Box::pin(future::join(jobs, self.cleaner.run()).map(drop))
    }
}
