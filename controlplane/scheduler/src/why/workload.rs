//! The answer for a Deployment, ReplicaSet, StatefulSet, DaemonSet or Job.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use keelson_client::Timestamp;
use keelson_client::views::{Metadata, Pod, ReplicaSet, StatefulSet, Uid};
use serde_json::Value;

use super::Cluster;
use super::answer::{Answer, Group, State};
use super::pod::Circumstances;
use super::text::{age, counted, listed};

/// Groups of pending pods that get an answer.
const GROUPS_MAX: usize = 5;
const REVISION: &str = "controller-revision-hash";

/// A workload as the API serves it.
#[derive(Clone, Debug)]
pub struct Workload {
    /// Its kind in lower case.
    pub kind: &'static str,
    /// Its metadata.
    pub metadata: Metadata,
    /// The whole object.
    pub object: Value,
    /// Its Events of `v1` with the reason `FailedCreate`.
    pub failures: Vec<Value>,
}

impl Workload {
    fn number(&self, pointer: &str) -> Option<usize> {
        usize::try_from(self.object.pointer(pointer)?.as_u64()?).ok()
    }

    /// The condition of a type, if it is true.
    fn condition(&self, kind: &str) -> Option<&Value> {
        let all = self.object["status"]["conditions"].as_array()?;
        all.iter().find(|one| one["type"] == kind && one["status"] == "True")
    }

    /// The number of pods that it should have now.
    fn wanted(&self) -> usize {
        match self.kind {
            "daemonset" => self.number("/status/desiredNumberScheduled").unwrap_or_default(),
            "job" => {
                let done = self.number("/status/succeeded").unwrap_or_default();
                // Without completions, the first success ends the creation of pods.
                let open = if done == 0 { usize::MAX } else { 0 };
                let left = self.number("/spec/completions").map_or(open, |all| all.saturating_sub(done));
                self.number("/spec/parallelism").unwrap_or(1).min(left)
            }
            _ => self.number("/spec/replicas").unwrap_or(1),
        }
    }

    /// The message and time of the refusal that keeps pods from being created.
    fn failure(&self, pods: &[Arc<Pod>]) -> Option<(&str, Option<Timestamp>)> {
        let time = |value: &Value| Timestamp::parse(value.as_str()?);
        if matches!(self.kind, "deployment" | "replicaset") {
            let condition = self.condition("ReplicaFailure").filter(|one| one["reason"] == "FailedCreate")?;
            return Some((condition["message"].as_str()?, time(&condition["lastTransitionTime"])));
        }
        let last = |event: &Value| {
            let times = [&event["lastTimestamp"], &event["eventTime"], &event["series"]["lastObservedTime"]];
            times.into_iter().filter_map(time).max()
        };
        let event = self.failures.iter().max_by_key(|event| last(event))?;
        // Events outlive their cause: a younger pod shows that creation works again.
        let is_current = pods.iter().all(|pod| pod.metadata.creation_timestamp <= last(event));
        let message = event["message"].as_str()?.trim_start_matches("Error creating: ");
        (pods.len() < self.wanted() && is_current).then(|| (message, time(&event["firstTimestamp"])))
    }
}

impl Cluster {
    /// The standing of a workload, with an answer for each group of its pending pods.
    pub fn workload(&mut self, workload: &Workload, circumstances: &Circumstances) -> Answer {
        let Workload { kind, metadata, object, .. } = workload;
        let namespace = &metadata.namespace;
        let mut answer = Answer {
            subject: format!("{kind}/{}", metadata.name),
            namespace: namespace.to_string(),
            assumed: circumstances.assumed.clone(),
            ..Answer::default()
        };
        let pods = self.active_pods(&metadata.uid);
        let (pending, bound): (Vec<&Arc<Pod>>, Vec<_>) = pods.iter().partition(|pod| pod.node_name.is_none());
        let unready: Vec<&Arc<str>> =
            bound.iter().filter(|pod| !pod.is_ready()).map(|pod| &pod.metadata.name).collect();
        let (wanted, ready) = (workload.wanted(), bound.len() - unready.len());
        let tally = format!("has {ready} of {} ready", counted(wanted, "pod"));
        let set = self.by_uid::<StatefulSet>(&metadata.uid).cloned();
        let halting = set.as_ref().and_then(|set| Some((set, self.halting(set)?)));
        let end = ["Complete", "Failed"].into_iter().find_map(|end| Some((end, workload.condition(end)?)));

        if metadata.is_deleting() {
            answer.set(
                State::Terminating,
                format!("is being deleted, with {} left", counted(pods.len(), "pod")),
            );
        } else if let Some((end, condition)) = end {
            let message =
                condition["message"].as_str().map(|message| format!(": {message}")).unwrap_or_default();
            let end = if end == "Complete" { "is complete" } else { "has failed" };
            answer.set(State::Finished, format!("{end}{message}"));
        } else if object["spec"]["suspend"] == true {
            answer.set(State::Suspended, "is suspended and creates no pods".to_owned());
            let patch = r#"'{"spec":{"suspend":false}}'"#;
            answer.next.push(format!("kubectl -n {namespace} patch {} -p {patch}", answer.subject));
        } else if let Some((set, pod)) = halting {
            answer.set(State::Halted, format!("is halted by pod/{}", pod.metadata.name));
            answer.halted_by(set, &pod);
        } else if let Some((message, since)) = workload.failure(&pods) {
            answer.set(State::FailedCreate, format!("{tally}: its controller cannot create pods"));
            answer.since = since;
            let ago =
                since.map(|since| format!("Since {since} ({} ago).", age(circumstances.now.since(since))));
            answer.notes.extend(ago.into_iter().chain([message.to_owned()]));
            answer.next.push(match message.contains("quota") {
                true => format!("kubectl -n {namespace} describe resourcequota"),
                false => format!("kubectl -n {namespace} edit {}", answer.subject),
            });
        } else if !pending.is_empty() {
            answer.set(State::PodsPending, format!("{tally}, and {} without a node", pending.len()));
        } else if object["spec"]["paused"] == true {
            answer.set(State::Suspended, format!("{tally}; its rollout is paused"));
            answer.next.push(format!("kubectl -n {namespace} rollout resume {}", answer.subject));
        } else if ready >= wanted && unready.is_empty() {
            answer.set(State::Ready, tally);
        } else {
            answer.set(State::Progressing, tally);
            if unready.is_empty() {
                answer
                    .notes
                    .push("Its controller has not created the others yet, and reports no error.".to_owned());
                answer.next.push(format!("kubectl -n {namespace} describe {}", answer.subject));
            }
        }
        if let Some(first) = unready.first().filter(|_| answer.state != State::Halted) {
            answer.notes.push(format!("Bound but not ready: {}.", listed(&unready)));
            answer.next.push(format!("keelson why -n {namespace} pod/{first}"));
        }
        self.group(&mut answer, &pending, circumstances);
        answer
    }

    /// The pods of a controller, also those of its ReplicaSets, by name.
    fn active_pods(&self, uid: &Uid) -> Vec<Arc<Pod>> {
        let is_of = |metadata: &Metadata, owners: &[&Uid]| {
            metadata.controller().is_some_and(|owner| owners.contains(&&owner.uid))
        };
        let sets = self.all::<ReplicaSet>().filter(|set| is_of(&set.metadata, &[uid]));
        let owners: Vec<&Uid> = sets.map(|set| &set.metadata.uid).chain([uid]).collect();
        let pods = self.all::<Pod>().filter(|pod| pod.is_active() && is_of(&pod.metadata, &owners));
        let mut pods: Vec<Arc<Pod>> = pods.cloned().collect();
        pods.sort_by(|one, other| one.metadata.name.cmp(&other.metadata.name));
        pods
    }

    /// Adds the largest groups of pending pods to an answer.
    fn group(&mut self, answer: &mut Answer, pending: &[&Arc<Pod>], circumstances: &Circumstances) {
        let mut groups: BTreeMap<_, Vec<&Arc<Pod>>> = BTreeMap::new();
        for pod in pending {
            // Gated pods and those of other schedulers have no class; pods of one template share their spec.
            let class = self.core.class_of(&pod.metadata.uid).ok_or(Arc::as_ptr(&pod.spec));
            groups.entry((class, pod.status.nominated_node_name.clone())).or_default().push(pod);
        }
        let mut groups: Vec<Vec<&Arc<Pod>>> = groups.into_values().collect();
        groups.sort_by_key(|pods| (Reverse(pods.len()), Arc::clone(&pods[0].metadata.name)));
        if groups.len() > GROUPS_MAX {
            let others = groups.drain(GROUPS_MAX..).flatten().map(|pod| &pod.metadata.name);
            answer.notes.push(format!("Also pending, and not explained here: {}.", listed(others)));
        }
        for pods in groups {
            let names = pods.iter().map(|pod| pod.metadata.name.to_string()).collect();
            answer.groups.push(Group { pods: names, answer: self.standing(pods[0], circumstances) });
        }
    }

    /// The pod that an ordered update waits for, if it is of an outdated revision and its replacement would not be.
    ///
    /// Source: k8s.io/kubernetes `pkg/controller/statefulset` (`processReplica`, `newVersionedStatefulSetPod`).
    pub(super) fn halting(&self, set: &StatefulSet) -> Option<Arc<Pod>> {
        let StatefulSet { metadata, spec, status } = set;
        if &*spec.pod_management_policy == "Parallel"
            || &*spec.update_strategy.kind != "RollingUpdate"
            || status.observed_generation < metadata.generation
        {
            return None;
        }
        let place = |pod: &Pod| {
            let ordinal: i32 = pod.metadata.name.rsplit_once('-')?.1.parse().ok()?;
            ordinal.checked_sub(spec.ordinals.start).filter(|place| (0..spec.replicas).contains(place))
        };
        let unready = self.active_pods(&metadata.uid).into_iter().filter(|pod| !pod.is_ready());
        let (place, pod) =
            unready.filter_map(|pod| Some((place(&pod)?, pod))).min_by_key(|(place, _)| *place)?;
        let revision = pod.metadata.labels.get(REVISION)?;
        let held_back = match &spec.update_strategy.rolling_update {
            Some(limits) => limits.partition,
            None => status.current_replicas - i32::from(revision == status.current_revision),
        };
        (revision != status.update_revision && place >= held_back).then_some(pod)
    }
}

impl Answer {
    /// Adds the way out of a halted update.
    pub(super) fn halted_by(&mut self, set: &StatefulSet, pod: &Pod) {
        let Metadata { name, namespace, labels, .. } = &pod.metadata;
        let (revision, newest) = (labels.get(REVISION).unwrap_or_default(), &set.status.update_revision);
        self.notes.extend([
            format!("{name} is not ready and has the outdated revision {revision}; the template is at {newest}."),
            "An ordered update replaces no pod while one is not ready, so this one has to be deleted.".to_owned(),
            "With the annotation apps.keelson.dev/replace-stuck-pods=true, Keelson's controller does that itself.".to_owned(),
        ]);
        self.next.insert(0, format!("kubectl -n {namespace} delete pod {name}"));
    }
}
