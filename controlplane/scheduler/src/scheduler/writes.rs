//! The requests that carry out the core's decisions.
//!
//! # Invariants
//! - A write to a pod names its UID, so a new pod of the same name is never touched.
//! - A pod keeps its room until it is known whether its binding was written.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/schedule_one.go`, `pkg/scheduler/framework/preemption/executor.go`.

use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};
use keelson_client::backoff::Backoff;
use keelson_client::views::{Metadata, Pod, Uid, View};
use keelson_client::{ApiError, Client, Clock, DeleteOptions};
use serde::Serialize;
use serde_json::{Value, json};

use crate::core::{Binding, Preemption, Report};
use crate::events::{Events, Record};
use crate::prebind;

/// Pods that one preemption writes to at once.
const PODS_IN_FLIGHT: usize = 4;

pub(super) struct Writer {
    /// Writes as the leader.
    pub(super) client: Client,
    pub(super) events: Events,
    pub(super) clock: Arc<dyn Clock>,
}

impl Writer {
    pub(super) async fn bind(&self, binding: &Binding) -> Result<(), ApiError> {
        let mut path = path_of(&binding.pod);
        path.push_str("/binding");
        match self.client.post(&path, encode(binding).into()).await {
            // Boxed, so that the futures of all other bindings stay small.
            Err(error) if matches!(error.code, 0 | 500..) => {
                Box::pin(self.confirm_binding(binding, error)).await
            }
            result => result,
        }
    }

    /// Finds out whether a binding whose response was lost was written. Until then the pod stays assumed, so that no other takes
    /// its room.
    async fn confirm_binding(&self, binding: &Binding, error: ApiError) -> Result<(), ApiError> {
        let (path, mut backoff) = (path_of(&binding.pod), Backoff::new(Arc::clone(&self.clock)));
        loop {
            backoff.wait().await;
            match self.client.find::<Pod>(&path).await {
                Ok(Some(pod)) if pod.metadata.uid != binding.pod.metadata.uid => return Err(error),
                Ok(Some(pod)) if pod.node_name.as_ref() == Some(&binding.node) => return Ok(()),
                Ok(_) => return Err(error),
                Err(error) => tracing::debug!(path, %error, "cannot find out whether the pod is bound"),
            }
        }
    }

    /// Writes the choices for a pod's claims; returns their resource versions. The wait for them may be long, so the pod's
    /// nominated node tells autoscalers and the next leader where it goes.
    pub(super) async fn prebind(&self, binding: &Binding) -> Result<Vec<u64>, ApiError> {
        let Binding { pod, node, .. } = binding;
        if pod.status.nominated_node_name.as_ref() != Some(node) {
            let (metadata, status) =
                (json!({ "uid": pod.metadata.uid }), json!({ "nominatedNodeName": node }));
            if let Err(error) = self.patch_status(pod, metadata, status).await {
                tracing::debug!(pod = %pod.metadata.key(), %error, "cannot set the nominated node");
            }
        }
        prebind::write(&self.client, binding).await
    }

    /// Reports why a pod is pending, in its status and in an Event.
    pub(super) async fn report(&self, report: &Report) -> Result<(), ApiError> {
        let Report { pod, reason, message, is_changed, nominated_node } = report;
        if *is_changed {
            let condition = self.condition(pod, ["PodScheduled", "False", reason, message]);
            let status = json!({ "conditions": [condition], "nominatedNodeName": nominated_node });
            self.patch_unchanged(pod, status).await?;
        }
        self.events.write(Record::failed(pod, Arc::clone(message), self.clock.now())).await;
        Ok(())
    }

    /// Clears the displaced nominations and evicts the victims; the first failure ends it.
    pub(super) async fn preempt(&self, preemption: &Preemption) -> Result<(), ApiError> {
        let (displaced, victims) = (&preemption.displaced, &preemption.victims);
        let clear = |at: usize| self.clear_nomination(&displaced[at]);
        stream::iter(0..displaced.len()).for_each_concurrent(PODS_IN_FLIGHT, clear).await;
        let evict = |at: usize| self.evict(&victims[at], preemption);
        stream::iter(0..victims.len()).map(Ok).try_for_each_concurrent(PODS_IN_FLIGHT, evict).await
    }

    /// A failure does no harm: the pod is tried again, and its report says where it is nominated then.
    async fn clear_nomination(&self, pod: &Pod) {
        if pod.status.nominated_node_name.is_some()
            && let Err(error) = self.patch_unchanged(pod, json!({ "nominatedNodeName": null })).await
        {
            tracing::debug!(pod = %pod.metadata.key(), %error, "cannot clear the nominated node");
        }
    }

    async fn evict(&self, victim: &Pod, Preemption { pod, node, .. }: &Preemption) -> Result<(), ApiError> {
        if victim.metadata.is_deleting() {
            return Ok(());
        }
        let (path, uid) = (path_of(victim), &victim.metadata.uid);
        let message = format!("{}: preempting to accommodate a higher priority pod", pod.spec.scheduler_name);
        let condition =
            self.condition(victim, ["DisruptionTarget", "True", "PreemptionByScheduler", &message]);
        let delete = async {
            self.patch_status(victim, json!({ "uid": uid }), json!({ "conditions": [condition] })).await?;
            self.client
                .delete(&path, &DeleteOptions { uid: Some(uid.clone()), ..DeleteOptions::default() })
                .await
        };
        match delete.await {
            Ok(()) => {
                let (victim_key, preemptor) = (victim.metadata.key(), pod.metadata.key());
                tracing::info!(victim = %victim_key, %preemptor, node = &**node, "preempted pod");
                self.events.write(Record::preempted(victim, pod, Arc::clone(node), self.clock.now())).await;
                Ok(())
            }
            Err(error) if error.is_not_found() => Ok(()),
            // So servers refuse the UID of a pod that another of its name has replaced.
            Err(error) if matches!(error.code, 409 | 422) => match self.client.find::<Pod>(&path).await? {
                Some(found) if found.metadata.uid == *uid => Err(error),
                _ => Ok(()),
            },
            Err(error) => Err(error),
        }
    }

    /// Patches the status of a pod that is as the cache shows it. Another scheduler may have found a node for it meanwhile.
    async fn patch_unchanged(&self, pod: &Pod, status: Value) -> Result<(), ApiError> {
        let Metadata { uid, resource_version, .. } = &pod.metadata;
        let metadata = json!({ "uid": uid, "resourceVersion": resource_version.to_string() });
        self.patch_status(pod, metadata, status).await
    }

    async fn patch_status(&self, pod: &Pod, metadata: Value, status: Value) -> Result<(), ApiError> {
        let patch = json!({ "metadata": metadata, "status": status });
        self.client.patch(&format!("{}/status", path_of(pod)), &patch).await
    }

    /// A condition of a pod. Its time stays while its status does.
    fn condition(&self, pod: &Pod, [kind, status, reason, message]: [&str; 4]) -> Value {
        let known = pod.condition(kind).filter(|condition| condition.status() == status);
        let since = known.and_then(|condition| condition.last_transition_time);
        json!({
            "type": kind,
            "status": status,
            "reason": reason,
            "message": message,
            "observedGeneration": pod.metadata.generation,
            "lastProbeTime": null,
            "lastTransitionTime": since.unwrap_or_else(|| self.clock.now()),
        })
    }
}

fn path_of(pod: &Pod) -> String {
    Pod::path(&pod.metadata.namespace, &pod.metadata.name)
}

/// The object `Binding` in JSON.
fn encode(binding: &Binding) -> Vec<u8> {
    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    struct Object<'a> {
        api_version: &'a str,
        kind: &'a str,
        metadata: Subject<'a>,
        target: Target<'a>,
    }
    #[derive(Serialize)]
    struct Subject<'a> {
        name: &'a str,
        namespace: &'a str,
        uid: &'a Uid,
    }
    #[derive(Serialize)]
    struct Target<'a> {
        kind: &'a str,
        name: &'a str,
    }
    let Metadata { name, namespace, uid, .. } = &binding.pod.metadata;
    let (metadata, target) = (Subject { name, namespace, uid }, Target { kind: "Node", name: &binding.node });
    let mut bytes = Vec::with_capacity(256);
    serde_json::to_writer(&mut bytes, &Object { api_version: "v1", kind: "Binding", metadata, target })
        .expect("texts can be encoded");
    bytes
}
