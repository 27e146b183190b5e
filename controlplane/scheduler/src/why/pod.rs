//! The answer for one pod.

use std::cmp::Reverse;
use std::sync::Arc;

use keelson_client::Timestamp;
use keelson_client::views::{
    Lease, Node, Object, PersistentVolumeClaim, Pod, PodPhase, PodStatus, ReplicaSet, StatefulSet,
    StorageClass,
};

use super::answer::{Answer, NodeScores, Scores, State, Weight};
use super::obstacles::{name_for, reasons, survey};
use super::text::{age, counted, listed};
use super::{Cluster, apply, delete};
use crate::framework::{NodeExplanation, Verdict};
use crate::profile::Profile;

/// The annotation of a claim whose volume is being provisioned for a node.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

/// The facts beside the snapshot that an answer rests on.
#[derive(Clone, Debug)]
pub struct Circumstances {
    /// The time of the question.
    pub now: Timestamp,
    /// The Leases that a default scheduler may hold; none if they cannot be read.
    pub leases: Option<Vec<Lease>>,
    /// The imagined changes. With any, the pod is placed anew even if it has a node.
    pub assumed: Vec<String>,
}

impl Circumstances {
    fn has_no_scheduler(&self) -> bool {
        let is_held = |lease: &Lease| {
            let age = lease.spec.renew_time.map(|renewed| self.now.since(renewed).as_secs());
            !lease.spec.holder_identity.is_empty()
                && age.is_some_and(|age| age <= lease.spec.lease_duration_seconds.into())
        };
        self.leases.as_ref().is_some_and(|leases| !leases.iter().any(is_held))
    }
}

impl Cluster {
    /// The standing of a pod, which need not be in the snapshot. The scores of a bound pod are as of now.
    pub fn pod(&mut self, pod: &Pod, circumstances: &Circumstances) -> Answer {
        let mut answer = self.standing(pod, circumstances);
        let set = self.controller::<StatefulSet>(&pod.metadata).filter(|_| circumstances.assumed.is_empty());
        if let Some(set) = set
            && self.halting(set).is_some_and(|halting| halting.metadata.uid == pod.metadata.uid)
        {
            answer.summary += &format!("; it halts the update of statefulset/{}", set.metadata.name);
            answer.halted_by(set, pod);
        }
        answer
    }

    /// Replaces the scores in the answer for a bound pod by those in this cluster, a snapshot at the `revision` before the binding.
    pub fn rescore(&mut self, answer: &mut Answer, pod: &Pod, revision: u64) {
        let then = self.by_uid::<Pod>(&pod.metadata.uid).cloned();
        self.score(answer, then.as_deref().unwrap_or(pod), Some(revision));
    }

    pub(super) fn standing(&mut self, pod: &Pod, circumstances: &Circumstances) -> Answer {
        let metadata = &pod.metadata;
        let mut answer = Answer {
            subject: format!("pod/{}", metadata.name),
            namespace: metadata.namespace.to_string(),
            assumed: circumstances.assumed.clone(),
            ..Answer::default()
        };
        if !circumstances.assumed.is_empty() {
            self.without(pod, |cluster| cluster.place(&mut answer, &unbound(pod), circumstances));
            return answer;
        }
        answer.node = pod.node_name.as_deref().map(str::to_owned);
        if let Some(deadline) = metadata.deletion_timestamp {
            let grace =
                i64::try_from(metadata.deletion_grace_period_seconds.unwrap_or_default()).unwrap_or_default();
            answer.since = Some(Timestamp::from_seconds(deadline.seconds().saturating_sub(grace)));
            self.terminating(&mut answer, pod, circumstances.now.since(deadline).is_zero());
        } else if pod.is_terminal() {
            answer.since = pod.status.finished_at;
            let reason = pod.status.reason.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default();
            let end = if pod.status.phase == PodPhase::Succeeded { "succeeded" } else { "failed" };
            answer.set(State::Finished, format!("has {end}{reason} and needs no node"));
        } else if let Some(node) = &pod.node_name {
            answer.since = pod.condition("PodScheduled").and_then(|condition| condition.last_transition_time);
            let readiness = if pod.is_ready() { "ready" } else { "not ready" };
            answer.set(State::Bound, format!("is bound to {node} and {readiness}"));
            self.score(&mut answer, pod, None);
        } else {
            answer.since = metadata.creation_timestamp;
            self.place(&mut answer, pod, circumstances);
        }
        if let Some(since) = answer.since {
            answer.notes.insert(0, format!("Since {since} ({} ago).", age(circumstances.now.since(since))));
        }
        answer
    }

    fn terminating(&self, answer: &mut Answer, pod: &Pod, is_in_grace: bool) {
        let finalizers = &pod.metadata.finalizers;
        let cause = match &pod.node_name {
            Some(node) if !pod.is_terminal() && pod.metadata.deletion_grace_period_seconds != Some(0) => {
                let mut nodes = self.all::<Node>();
                if nodes.any(|one| one.metadata.name == *node && one.is_ready()) {
                    let time = if is_in_grace { "within" } else { "past" };
                    format!("{node} is stopping it, {time} its grace period")
                } else {
                    answer.next.push(format!("kubectl describe node {node}"));
                    format!("{node} is not ready, so nothing confirms that it has stopped")
                }
            }
            _ if finalizers.is_empty() => "it is about to be removed".to_owned(),
            _ => "it waits for its finalizers".to_owned(),
        };
        answer.set(State::Terminating, format!("is terminating: {cause}"));
        if !finalizers.is_empty() {
            answer.notes.push(format!("Finalizers: {}.", listed(finalizers.iter())));
        }
    }

    /// Runs `work` while the core lacks a pod.
    fn without<T>(&mut self, pod: &Pod, work: impl FnOnce(&mut Cluster) -> T) -> T {
        let held = self.by_uid::<Pod>(&pod.metadata.uid).cloned().map(Object::Pod);
        held.iter().for_each(|held| delete(&mut self.core, held.clone()));
        let result = work(self);
        held.into_iter().for_each(|held| apply(&mut self.core, held));
        result
    }

    /// The profile of a pod, or else the first, as the core chooses it.
    fn profile(&self, pod: &Pod) -> &Profile {
        let own = self.profiles.iter().find(|profile| profile.scheduler_name == pod.spec.scheduler_name);
        own.unwrap_or(&self.profiles[0])
    }

    /// The standing of a pod without a node.
    fn place(&mut self, answer: &mut Answer, pod: &Pod, circumstances: &Circumstances) {
        let profile = self.profile(pod);
        let (is_gated, profile) = (
            profile.honors_gates && !pod.spec.scheduling_gates.is_empty(),
            Arc::clone(&profile.scheduler_name),
        );
        self.fit(answer, pod);
        let (wanted, is_real) = (&pod.spec.scheduler_name, circumstances.assumed.is_empty());
        let (name, namespace) = (&pod.metadata.name, &pod.metadata.namespace);
        let is_attended = pod.condition("PodScheduled").is_some();
        if *wanted != profile && (is_attended || is_gated || !is_real) {
            answer.notes.push(format!(
                "It belongs to the scheduler {wanted}; these are the rules of {profile}. Pass its file with --config."
            ));
        }
        if is_gated {
            let gates = &pod.spec.scheduling_gates;
            let names = listed(gates.iter().map(|gate| &gate.name));
            answer.outrank(
                State::Gated,
                format!("is held by {}: {names}", counted(gates.len(), "scheduling gate")),
                "Without gates",
            );
            answer.notes.push(
                "The controller that set a gate removes it. The command below does so by hand.".to_owned(),
            );
            let patch = r#"'{"spec":{"schedulingGates":null}}'"#;
            answer.next.insert(0, format!("kubectl -n {namespace} patch pod {name} -p {patch}"));
        } else if *wanted != profile && !is_attended && is_real {
            let summary = format!("is pending: no scheduler named {wanted} has looked at it");
            answer.outrank(State::UnknownScheduler, summary, &format!("With {profile}"));
            answer.notes.push(format!(
                "Start that scheduler, or create the pod with schedulerName: {profile}. If it runs, pass its file with --config."
            ));
        } else if is_real && *wanted == profile && circumstances.has_no_scheduler() {
            if matches!(answer.state, State::Fits | State::WouldPreempt) {
                answer.outrank(
                    State::NoScheduler,
                    "is pending: no scheduler holds a Lease".to_owned(),
                    "Otherwise",
                );
                answer
                    .notes
                    .push("Start a scheduler, or read the log of the one that should run.".to_owned());
            } else {
                answer.notes.push("No scheduler holds a Lease, so none may be running.".to_owned());
            }
            answer.next.push("kubectl -n kube-system get leases".to_owned());
        }
    }

    /// The core's decision, with reasons and remedies if no node fits.
    fn fit(&mut self, answer: &mut Answer, pod: &Pod) {
        let survey = match survey(&self.core, pod) {
            Ok(survey) => survey,
            Err(reason) => return self.blocked(answer, pod, &reason),
        };
        let (explanation, all) = (self.core.explain(pod), counted(survey.len(), "node"));
        if let Ok(node) = explanation.decision {
            answer.node = Some(node.to_string());
            let is_chosen =
                |claim: &&Arc<PersistentVolumeClaim>| claim.metadata.annotations.get(SELECTED_NODE).is_some();
            if let Some(claim) = self.unbound_claims(pod).find(is_chosen) {
                let name = &claim.metadata.name;
                answer.set(
                    State::WaitingForClaim,
                    format!("waits for a volume on {node} for its claim {name}"),
                );
                answer.next.push(format!("kubectl -n {} describe pvc {name}", answer.namespace));
                return;
            }
            let fit = survey.iter().filter(|one| one.misses.is_empty()).count();
            return answer.set(State::Fits, format!("fits {fit} of {all} and would go to {node}"));
        }
        let nominated = pod.status.nominated_node_name.as_deref().unwrap_or_default();
        let is_victim =
            |other: &&Arc<Pod>| other.metadata.is_deleting() && other.spec.priority < pod.spec.priority;
        let leaving: Vec<Arc<Pod>> = self.pods_on(nominated).filter(is_victim).cloned().collect();
        let names = |pods: &[Arc<Pod>]| listed(pods.iter().map(|other| name_for(other, pod)));
        let keys = |pods: &[Arc<Pod>]| pods.iter().map(|other| other.metadata.key().to_string()).collect();
        answer.reasons = reasons(&survey, pod);
        if let Some(victims) = explanation.preemption {
            answer.set(
                State::WouldPreempt,
                format!("would preempt {} on {}", names(&victims.pods), victims.node),
            );
            (answer.node, answer.victims) = (Some(victims.node.to_string()), keys(&victims.pods));
            if victims.violations > 0 {
                let violating = counted(victims.violations, "eviction");
                answer
                    .notes
                    .push(format!("{violating} would violate a PodDisruptionBudget; no node needs fewer."));
            }
        } else if !leaving.is_empty() {
            let summary =
                format!("is nominated for {nominated} and waits for {} to terminate", names(&leaving));
            answer.set(State::WaitingForVictims, summary);
            (answer.node, answer.victims) = (Some(nominated.to_owned()), keys(&leaving));
            let first = &leaving[0].metadata;
            answer.next.push(format!("keelson why -n {} pod/{}", first.namespace, first.name));
        } else if survey.is_empty() {
            self.blocked(answer, pod, "");
        } else {
            let verdict = if survey.len() == 1 {
                "the only node does not fit".to_owned()
            } else {
                format!("0 of {all} fit")
            };
            answer.set(State::Unschedulable, format!("is pending: {verdict}"));
            answer.remedies = self.remedies(&survey, pod);
            if answer.remedies.is_empty() {
                answer
                    .notes
                    .push("No small change was found that helps. Try your own with --if FILE.".to_owned());
            } else if let Some(owner) = self.template_owner(pod) {
                answer.notes.push(format!("Changes of the pod belong in the template of {owner}."));
            }
        }
    }

    /// The standing of a pod that no node is tried for.
    fn blocked(&self, answer: &mut Answer, pod: &Pod, reason: &str) {
        let namespace = &pod.metadata.namespace;
        let exists = |name: &Arc<str>| self.claims(pod).any(|claim| claim.metadata.name == *name);
        let missing = pod.claims.iter().find(|claim| !exists(&claim.name));
        if self.all::<Node>().next().is_none() {
            answer.set(State::Unschedulable, "is pending: the cluster has no nodes".to_owned());
            answer.notes.push("Add a node, or try an imagined one with --if FILE.".to_owned());
        } else if !reason.to_lowercase().contains("persistentvolume") && !reason.contains("PVC") {
            answer.set(State::Unschedulable, format!("is pending on any node: {reason}"));
            answer.notes.push("Correct the pod's spec; --if FILE tries a change.".to_owned());
        } else {
            answer.set(State::WaitingForClaim, format!("waits for a claim: {reason}"));
            if let Some(claim) = missing.filter(|claim| !claim.is_ephemeral) {
                answer.notes.push(format!("Create the claim {} in the namespace {namespace}.", claim.name));
            }
            for claim in self.unbound_claims(pod) {
                let name = &claim.metadata.name;
                answer.notes.push(match claim.class().filter(|class| !class.is_empty()) {
                    None => {
                        format!("{name} has no StorageClass, so it needs a PersistentVolume that matches.")
                    }
                    Some(class) if self.has_class(class) => {
                        format!("{name} of the StorageClass {class} is not bound.")
                    }
                    Some(class) => format!("{name} asks for the StorageClass {class}, which does not exist."),
                });
                answer.next.push(format!("kubectl -n {namespace} describe pvc {name}"));
            }
            if answer.next.is_empty() {
                answer.next.push(format!("kubectl -n {namespace} get pvc"));
            }
        }
    }

    fn has_class(&self, name: &str) -> bool {
        self.all::<StorageClass>().any(|class| &*class.metadata.name == name)
    }

    fn claims<'a>(&'a self, pod: &'a Pod) -> impl Iterator<Item = &'a Arc<PersistentVolumeClaim>> {
        self.all::<PersistentVolumeClaim>()
            .filter(|claim| pod.claim_keys().any(|key| key == claim.metadata.key()))
    }

    fn unbound_claims<'a>(&'a self, pod: &'a Pod) -> impl Iterator<Item = &'a Arc<PersistentVolumeClaim>> {
        self.claims(pod).filter(|claim| !claim.is_bound())
    }

    /// The object whose template a pod comes from, as `KIND/NAME`.
    fn template_owner(&self, pod: &Pod) -> Option<String> {
        let above = self.controller::<ReplicaSet>(&pod.metadata).and_then(|set| set.metadata.controller());
        let owner = above.or(pod.metadata.controller())?;
        Some(format!("{}/{}", owner.kind.to_lowercase(), owner.name))
    }

    /// The scores of all nodes for a pod, as if it had none yet.
    fn score(&mut self, answer: &mut Answer, pod: &Pod, revision: Option<u64>) {
        let weights = self.profile(pod).scores.clone();
        let explanation = self.without(pod, |cluster| cluster.core.explain(&unbound(pod)));
        let scored = |NodeExplanation { name, verdict }: NodeExplanation| {
            let Verdict::Scored { scores, total } = verdict else { return None };
            let of = |plugin| scores.iter().find(|(one, _)| *one == plugin).map_or(0, |(_, score)| *score);
            let scores = weights.iter().map(|(plugin, _)| of(*plugin)).collect();
            Some(NodeScores { node: name.to_string(), scores, total })
        };
        let mut nodes: Vec<NodeScores> = explanation.nodes.into_iter().filter_map(scored).collect();
        nodes.sort_by_key(|one| (Some(&one.node) != answer.node.as_ref(), Reverse(one.total)));
        let plugins =
            weights.iter().map(|(plugin, weight)| Weight { plugin: plugin.name(), weight: *weight });
        answer.scores = Some(Scores { revision, plugins: plugins.collect(), nodes });
    }
}

impl Answer {
    pub(super) fn set(&mut self, state: State, summary: String) {
        (self.state, self.summary) = (state, summary);
    }

    /// Puts a state before the core's decision, which becomes a note after the words of `premise`.
    fn outrank(&mut self, state: State, summary: String, premise: &str) {
        self.notes.insert(0, format!("{premise} it {}.", self.summary));
        self.set(state, summary);
    }
}

/// A pod as it was before its binding.
fn unbound(pod: &Pod) -> Pod {
    let mut pod = Pod { node_name: None, status: PodStatus::default(), ..pod.clone() };
    pod.metadata.deletion_timestamp = None;
    pod
}
