//! Jobs of every kind, which the user suspends, scales and deletes, and a CronJob that runs every minute.

mod bugs;
mod invariants;

use std::collections::BTreeSet;

use async_trait::async_trait;
use keelson_simulation::object;
use serde_json::{Value, json};

use super::Subject;
use crate::invariants::Invariant;
use crate::observed::{Observed, Pod, list, text};
use crate::user::User;

const JOBS: &str = "/apis/batch/v1/namespaces/default/jobs";
const CRON_JOBS: &str = "/apis/batch/v1/namespaces/default/cronjobs";
const FINALIZER: &str = "batch.kubernetes.io/job-tracking";
/// The number of variants in [`spec`].
const VARIANTS: u64 = 8;

#[derive(Default)]
pub(super) struct Jobs {
    created: u32,
    /// The names of the Jobs that the user has created and not deleted.
    kept: BTreeSet<String>,
    /// The names of those that are not indexed.
    scalable: BTreeSet<String>,
}

fn has_condition(job: &Value, kind: &str) -> bool {
    list(&job["status"]["conditions"]).any(|one| one["type"] == kind && one["status"] == "True")
}

fn is_finished(job: &Value) -> bool {
    has_condition(job, "Complete") || has_condition(job, "Failed")
}

fn is_tracked(pod: &Pod) -> bool {
    list(&pod.json["metadata"]["finalizers"]).any(|finalizer| finalizer == FINALIZER)
}

/// The spec of a Job in one of [`VARIANTS`].
fn spec(variant: u64) -> Value {
    let ignored =
        json!({ "rules": [{ "action": "Ignore", "onPodConditions": [{ "type": "DisruptionTarget" }] }] });
    let (mut spec, script) = match variant {
        0 => (json!({ "completions": 8, "parallelism": 3 }), "sleep 9"),
        1 => (json!({ "completions": 8, "parallelism": 3, "completionMode": "Indexed" }), "sleep 9"),
        2 => (json!({ "parallelism": 3 }), "sleep 20"),
        3 => (json!({ "completions": 4, "parallelism": 2, "backoffLimit": 2 }), "sleep 5; exit 1"),
        4 => (json!({ "completions": 5, "parallelism": 2, "podFailurePolicy": ignored }), "sleep 15"),
        5 => (json!({ "completions": 3, "parallelism": 3, "activeDeadlineSeconds": 40 }), "sleep 900"),
        6 => (
            json!({ "completions": 3, "completionMode": "Indexed", "backoffLimitPerIndex": 1 }),
            "sleep 3; exit 2",
        ),
        _ => {
            let policy = json!({ "rules": [{ "succeededCount": 3 }] });
            (
                json!({ "completions": 9, "parallelism": 2, "completionMode": "Indexed", "successPolicy": policy }),
                "sleep 7",
            )
        }
    };
    let container = json!({ "name": "c", "image": "tool", "command": ["sh", "-c", script] });
    spec["template"] = json!({ "spec": { "restartPolicy": "Never", "containers": [container] } });
    spec
}

impl Jobs {
    async fn create(&mut self, user: &User, variant: u64) {
        self.created += 1;
        let name = format!("j{}", self.created);
        let mut job = object("batch/v1", "Job", &name);
        job["spec"] = spec(variant);
        if job["spec"]["completionMode"].is_null() {
            self.scalable.insert(name.clone());
        }
        user.cluster.create(JOBS, job).await;
        self.kept.insert(name);
    }

    /// Deletes a pod of any Job.
    async fn delete_pod(user: &User) {
        let names: Vec<String> = user
            .observed
            .lock()
            .pods
            .values()
            .filter(|pod| is_tracked(pod))
            .map(|pod| pod.name.clone())
            .collect();
        if let Some(name) = user.faults.random.one_of(&names) {
            user.cluster
                .send("DELETE", &format!("/api/v1/namespaces/default/pods/{name}"), Value::Null)
                .await;
        }
    }
}

async fn change_spec(user: &User, all: &str, name: &str, spec: Value) {
    user.cluster.patch(&format!("{all}/{name}"), json!({ "spec": spec })).await;
}

#[async_trait(?Send)]
impl Subject for Jobs {
    fn invariants(&self) -> Vec<Box<dyn Invariant>> {
        vec![
            Box::new(invariants::CountedOnce::default()),
            Box::new(invariants::NoSuccessLost),
            Box::new(invariants::WithinParallelism::default()),
            Box::new(invariants::OnePodPerIndex),
            Box::new(invariants::EndsAfterItsPods),
            Box::new(invariants::OneJobPerSlot::default()),
        ]
    }

    async fn begin(&mut self, user: &User) {
        self.create(user, 0).await;
        self.create(user, 1).await;
        let mut cron_job = object("batch/v1", "CronJob", "minutely");
        cron_job["spec"] = json!({ "schedule": "* * * * *", "jobTemplate": { "spec": spec(2) } });
        user.cluster.create(CRON_JOBS, cron_job).await;
    }

    async fn act(&mut self, user: &User) {
        let random = &user.faults.random;
        let names: Vec<String> = self.kept.iter().cloned().collect();
        match (random.below(100), random.one_of(&names)) {
            (0..40, _) | (_, None) => self.create(user, random.below(VARIANTS)).await,
            (40..55, Some(name)) => {
                change_spec(user, JOBS, name, json!({ "suspend": random.permille(600) })).await
            }
            (55..65, Some(name)) if self.scalable.contains(name) => {
                change_spec(user, JOBS, name, json!({ "parallelism": 1 + random.below(4) })).await;
            }
            (65..75, Some(name)) => {
                let policy = random.one_of(&["Background", "Foreground", "Orphan"]).unwrap();
                user.cluster.delete(&format!("{JOBS}/{name}"), policy).await;
                self.kept.remove(name);
            }
            (75..85, _) => {
                let policy = random.one_of(&["Allow", "Forbid", "Replace"]);
                let spec =
                    json!({ "concurrencyPolicy": policy, "successfulJobsHistoryLimit": random.below(3) });
                change_spec(user, CRON_JOBS, "minutely", spec).await;
            }
            _ => Jobs::delete_pod(user).await,
        }
    }

    async fn relent(&mut self, user: &User) {
        change_spec(user, CRON_JOBS, "minutely", json!({ "suspend": true })).await;
        for name in &self.kept {
            change_spec(user, JOBS, name, json!({ "suspend": false })).await;
        }
    }

    fn unsettled(&self, observed: &Observed) -> Option<String> {
        if let Some(pod) = observed.pods.values().find(|pod| is_tracked(pod)) {
            return Some(format!("{pod:?} has the finalizer of Jobs"));
        }
        let own = observed.of_kind("Job").filter(|job| job["metadata"]["ownerReferences"].is_null());
        let names: BTreeSet<String> = own.map(|job| text(&job["metadata"]["name"])).collect();
        if names != self.kept {
            return Some(format!("the Jobs {:?} are wanted, and there are {names:?}", self.kept));
        }
        let is_settled = |job: &&Value| {
            let is_counted = job["spec"]["completions"].is_null()
                || !job["spec"]["successPolicy"].is_null()
                || job["status"]["succeeded"] == job["spec"]["completions"];
            has_condition(job, "Failed") || (has_condition(job, "Complete") && is_counted)
        };
        let job = observed.of_kind("Job").find(|job| !is_settled(job));
        let cron_job = observed.of_kind("CronJob").find(|one| list(&one["status"]["active"]).count() > 0);
        job.or(cron_job).map(|open| format!("{} has {}", open["metadata"]["name"], open["status"]))
    }
}
