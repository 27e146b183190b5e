//! The writes of one sync of a StatefulSet: pods, claims, and upstream's Events about them.
//!
//! # Invariants
//! - A pod is created after its claims, and never onto a claim that is being deleted or collected.
//! - Claims are read live before a pod is created or scaled down; the cache only spares the requests for pods that stay.
//!
//! Source: k8s.io/kubernetes `pkg/controller/statefulset/stateful_pod_control.go`.

use keelson_client::views::{Metadata, PersistentVolumeClaim, Pod, PodPhase, StatefulSet, View};
use keelson_client::{ApiError, Cache, Client, EventType};
use serde_json::{Value, json};

use super::identity::{self, claim_names};
use super::plan::{Action, Step, ordinals};
use super::retention::Retention;
use crate::live::Live;
use crate::pod_control::PodControl;

/// The executor of a set's steps.
pub(super) struct Control<'a> {
    pub(super) client: &'a Client,
    pub(super) pods: &'a PodControl,
    pub(super) claims: &'a Cache<PersistentVolumeClaim>,
    pub(super) set: &'a Live<StatefulSet>,
    /// The name and template of the current revision.
    pub(super) current: (&'a str, &'a Value),
    /// The name of the update revision.
    pub(super) update: &'a str,
}

/// The state of a pod's claims after they were synced; the worst one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Synced {
    Ready,
    /// Ready, after a change of owners.
    Corrected,
    /// About to be collected.
    Doomed,
}

/// The treatment of a claim that is missing or being deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Missing {
    /// A missing one is created, and one that is being deleted is an error.
    Create,
    Ignore,
}

impl Control<'_> {
    /// Whether a step would change anything, as far as the caches tell.
    pub(super) fn is_needed(&self, Step { ordinal, action }: &Step) -> bool {
        let set = &self.set.view;
        let (pod, is_conforming) = match action {
            Action::Provide(pod) | Action::Retire(pod) => (pod, true),
            Action::Conform(pod) => (pod, identity::is_labeled(pod) && identity::has_volumes(set, pod)),
            _ => return true,
        };
        let needs_claims = needs_claims(pod) && !matches!(action, Action::Retire(_));
        let is_settled = |name: &String| match self.claims.get(&set.metadata.namespace, name) {
            Some(claim) if claim.metadata.is_deleting() => !needs_claims,
            Some(claim) => Retention::new(set, &pod.metadata, *ordinal)
                .corrected(&claim.metadata.owner_references)
                .is_none(),
            None => !needs_claims,
        };
        !is_conforming || !claim_names(set, &pod.metadata.name).iter().all(is_settled)
    }

    /// Carries out a step.
    pub(super) async fn run(&self, Step { ordinal, action }: Step) -> Result<(), ApiError> {
        match action {
            Action::Create => self.create(ordinal, self.update, self.set.template()).await,
            Action::CreateCurrent => self.create(ordinal, self.current.0, self.current.1).await,
            Action::Provide(pod) => self.sync_claims(ordinal, &pod.metadata, Missing::Create).await.map(drop),
            Action::Conform(pod) => self.conform(ordinal, &pod).await,
            Action::Retire(pod) => self.sync_claims(ordinal, &pod.metadata, Missing::Ignore).await.map(drop),
            Action::Delete(pod) => self.delete(ordinal, &pod).await,
            Action::DeleteStuck(pod) => {
                let message =
                    format!("Replacing Pod {}, which is not ready and blocks the update", pod.metadata.name);
                self.event(EventType::Warning, "StuckPod", &message).await;
                self.delete(ordinal, &pod).await
            }
        }
    }

    async fn create(&self, ordinal: i64, revision: &str, template: &Value) -> Result<(), ApiError> {
        let name = identity::pod_name(&self.set.view, ordinal);
        let unborn = Metadata { name: name.as_str().into(), ..Metadata::default() };
        let created = match self.sync_claims(ordinal, &unborn, Missing::Create).await {
            // The deletion of the claim requeues the set.
            Ok(Synced::Doomed) => return Ok(()),
            Ok(_) => {
                let pod = identity::new_pod(self.set, template, revision, ordinal);
                self.pods.create_silently(&self.set.view.metadata, &pod).await.map(drop)
            }
            Err(error) => Err(error),
        };
        if created.as_ref().is_err_and(ApiError::is_already_exists) {
            return created;
        }
        self.record("Create", &name, created).await
    }

    async fn delete(&self, ordinal: i64, pod: &Pod) -> Result<(), ApiError> {
        if !ordinals(&self.set.view).contains(&ordinal) {
            // The cache may lack a claim, which would then outlive the pod against the policy.
            self.sync_claims(ordinal, &pod.metadata, Missing::Ignore).await?;
        }
        let deleted = self.pods.delete_silently(&self.set.view.metadata.uid, pod).await;
        self.record("Delete", &pod.metadata.name, deleted.map(drop)).await
    }

    async fn conform(&self, ordinal: i64, pod: &Pod) -> Result<(), ApiError> {
        let has_volumes = identity::has_volumes(&self.set.view, pod);
        let missing = if needs_claims(pod) || !has_volumes { Missing::Create } else { Missing::Ignore };
        let updated = match self.sync_claims(ordinal, &pod.metadata, missing).await {
            Ok(_) if !has_volumes || !identity::is_labeled(pod) => self.update_pod(ordinal, pod).await,
            Ok(Synced::Corrected) if !needs_claims(pod) => Ok(()),
            Ok(_) => return Ok(()),
            Err(error) if needs_claims(pod) => return Err(error),
            Err(error) => Err(error),
        };
        self.record("Update", &pod.metadata.name, updated).await
    }

    /// Restores labels and volumes. The API server refuses the second, and the Event with its reason tells the user to delete the pod.
    async fn update_pod(&self, ordinal: i64, pod: &Pod) -> Result<(), ApiError> {
        let (set, path) = (&self.set.view, Pod::path(&pod.metadata.namespace, &pod.metadata.name));
        let mut whole: Value = self.client.get(&path).await?;
        whole["metadata"]["uid"] = json!(pod.metadata.uid);
        identity::set_labels(set, &mut whole, ordinal);
        if !identity::has_volumes(set, pod) {
            identity::set_volumes(set, &mut whole, ordinal);
        }
        let updated = self.client.update(&path, &whole).await;
        self.pods.consistency.applied(&set.metadata.uid, &updated);
        updated.map(drop)
    }

    /// Syncs all claims of a pod.
    ///
    /// # Errors
    /// All failures in one message, after every claim has been tried.
    async fn sync_claims(&self, ordinal: i64, pod: &Metadata, missing: Missing) -> Result<Synced, ApiError> {
        let retention = Retention::new(&self.set.view, pod, ordinal);
        let (mut worst, mut failures) = (Synced::Ready, Vec::new());
        for (at, name) in claim_names(&self.set.view, &pod.name).into_iter().enumerate() {
            let path = PersistentVolumeClaim::path(&self.set.view.metadata.namespace, &name);
            let synced = match self.client.find::<Value>(&path).await {
                Ok(Some(whole)) => self.correct_claim(&path, whole, &retention, missing).await,
                Ok(None) if missing == Missing::Create => {
                    self.create_claim(at, &name, &pod.name, &retention).await
                }
                Ok(None) => Ok(Synced::Ready),
                Err(error) => Err(format!("failed to retrieve PVC {name}: {error}")),
            };
            match synced {
                Ok(synced) => worst = worst.max(synced),
                Err(failure) => failures.push(failure),
            }
        }
        match failures.as_slice() {
            [] => Ok(worst),
            [only] => Err(ApiError::new(only)),
            all => Err(ApiError::new(format!("[{}]", all.join(", ")))),
        }
    }

    /// Creates a claim from the template at an index. It has its owner from the start, so no crash can leave it without.
    async fn create_claim(
        &self,
        at: usize,
        name: &str,
        pod: &str,
        retention: &Retention,
    ) -> Result<Synced, String> {
        let (set, spec) = (&self.set.view.metadata, &self.set.whole["spec"]);
        let template = &spec["volumeClaimTemplates"][at];
        let mut metadata = template["metadata"].clone();
        metadata["name"] = name.into();
        metadata["namespace"] = json!(set.namespace);
        for (key, value) in spec["selector"]["matchLabels"].as_object().into_iter().flatten() {
            metadata["labels"][key] = value.clone();
        }
        let held = &self.set.view.spec.volume_claim_templates[at].metadata.owner_references;
        if let Some(owners) = retention.corrected(held) {
            metadata["ownerReferences"] = json!(owners);
        }
        let claim = json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": template["spec"] });
        let created = self.client.create(&PersistentVolumeClaim::path(&set.namespace, ""), &claim).await;
        let owner = &set.name;
        match &created {
            Ok(_) => {
                let message = format!("Create Claim {name} Pod {pod} in StatefulSet {owner} success");
                self.event(EventType::Normal, "SuccessfulCreate", &message).await;
            }
            Err(error) if error.is_already_exists() => {}
            Err(error) => {
                let message =
                    format!("Create Claim {name} for Pod {pod} in StatefulSet {owner} failed error: {error}");
                self.event(EventType::Warning, "FailedCreate", &message).await;
            }
        }
        created.map(|_| Synced::Ready).map_err(|error| format!("failed to create PVC {name}: {error}"))
    }

    /// Gives an existing claim the owners that the policy says.
    async fn correct_claim(
        &self,
        path: &str,
        whole: Value,
        retention: &Retention,
        missing: Missing,
    ) -> Result<Synced, String> {
        let Live { view, mut whole } =
            Live::<PersistentVolumeClaim>::new(whole).map_err(|error| error.message)?;
        let Metadata { name, owner_references: held, .. } = &view.metadata;
        if retention.is_doomed(held) {
            return Ok(Synced::Doomed);
        }
        if view.metadata.is_deleting() {
            return match missing {
                Missing::Create => Err(format!("pvc {name} is being deleted")),
                Missing::Ignore => Ok(Synced::Ready),
            };
        }
        if retention.is_overruled(held) {
            // The spelling is upstream's.
            let message = format!(
                "PersistentVolumeClaim {name} has a conflicting OwnerReference that acts as a manging controller, \
                 the retention policy is ignored for this claim"
            );
            self.event(EventType::Warning, "ConflictingController", &message).await;
        }
        let Some(owners) = retention.corrected(held) else { return Ok(Synced::Ready) };
        whole["metadata"]["ownerReferences"] = json!(owners);
        match self.client.update(path, &whole).await {
            Ok(_) => Ok(Synced::Corrected),
            Err(error) => Err(format!("could not update claim {name} for delete policy ownerRefs: {error}")),
        }
    }

    /// Records the outcome of a verb on a pod, and passes it on.
    async fn record(&self, verb: &str, pod: &str, outcome: Result<(), ApiError>) -> Result<(), ApiError> {
        let (kind, reason, ending) = match &outcome {
            Ok(()) => (EventType::Normal, "Successful", "successful".to_owned()),
            Err(error) => (EventType::Warning, "Failed", format!("failed error: {error}")),
        };
        let message = format!("{verb} Pod {pod} in StatefulSet {} {ending}", self.set.view.metadata.name);
        self.event(kind, &format!("{reason}{verb}"), &message).await;
        outcome
    }

    async fn event(&self, kind: EventType, reason: &str, message: &str) {
        self.pods.events.event(&self.set.view, kind, reason, message).await;
    }
}

/// Whether a pod cannot start without its claims.
fn needs_claims(pod: &Pod) -> bool {
    pod.status.phase == PodPhase::Pending && !pod.metadata.is_deleting()
}
