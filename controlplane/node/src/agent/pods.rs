//! The pod sync: reads the pod, steps its state machine, passes the actions to the runtime, and patches the status.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use keelson_client::views::{NamespacedName, Object, Pod as PodView, PodPhase, Uid, View};
use keelson_client::{ApiError, DeleteOptions, Event, IgnoreNotFound};
use serde::Deserialize;
use serde_json::{Value, json};

use super::events::{NewEvent, involved_pod};
use super::references::unmet;
use super::{Agent, Agents};
use crate::core::admission::admit;
use crate::core::manifest::Manifest;
use crate::core::patch;
use crate::core::pod::{Pod, PodEvent};
use crate::runtime::{PodRef, Report, Reports, Runtime};

/// A status changed by another client is rewritten after this time.
pub(crate) const RECONCILE_PERIOD: Duration = Duration::from_secs(10);

/// The state of a pod between syncs.
pub(super) struct PodWorker {
    uid: Uid,
    machine: Machine,
    /// The runtime's reports, with their due times (uptime).
    inbox: Vec<(Duration, Report)>,
    /// When the state machine wants its next sync.
    next: Option<Duration>,
    /// The last reported phase and readiness.
    reported: (PodPhase, bool),
    /// Changes of the pod, and how many of them were synced. A change during a sync causes another.
    changes: u32,
    seen: u32,
    /// The final delete was sent.
    is_deleted: bool,
}

/// The slot of a pod's state machine.
enum Machine {
    /// The pod has not been synced yet.
    Absent,
    /// A sync has taken it.
    Busy,
    Idle(Box<Pod>),
}

/// One sync of a pod.
struct PodSync<'a> {
    agents: &'a Agents,
    agent: &'a Agent,
    key: &'a NamespacedName,
    object: Arc<Value>,
    pod: Manifest,
    events: Vec<PodEvent>,
}

impl Agents {
    pub(super) fn on_pod(&self, event: &Event) {
        let (old, new) = match event {
            Event::Applied { old, new: Object::Pod(new) } => (old.as_ref().and_then(PodView::of), new),
            Event::Deleted(Object::Pod(gone)) => {
                let key = gone.metadata.key();
                if self.pod_workers.lock().contains_key(&key) {
                    self.queue.add(key);
                }
                return;
            }
            _ => return,
        };
        if new.node_name.as_ref().is_none_or(|node| !self.agents.read().contains_key(node)) {
            return;
        }
        let key = new.metadata.key();
        let is_other = old.is_none_or(|old| is_changed(old, new));
        let mut known = self.pod_workers.lock();
        match known.get_mut(&key) {
            Some(known) if known.uid == new.metadata.uid && !is_other => {
                if known.reported != (new.status.phase, new.is_ready()) {
                    self.queue.add_after(key, RECONCILE_PERIOD);
                }
                return;
            }
            Some(known) => known.changes = known.changes.wrapping_add(1),
            None if old.is_none() => return self.queue_found(new),
            None => {}
        }
        self.queue.add(key);
    }

    pub(super) async fn sync_pod(&self, key: &NamespacedName) -> Result<(), ApiError> {
        let view = self.pods.get(&key.namespace, &key.name);
        let agent = view.as_ref().and_then(|view| self.agent(view.node_name.as_ref()?));
        let (Some(view), Some(agent)) = (view, agent) else {
            self.pod_workers.lock().remove(key);
            return Ok(());
        };
        if self.keeps_silent(&agent) {
            return Ok(());
        }
        let Some(changes) = self.pending_changes(key, &view) else { return Ok(()) };
        let path = PodView::path(&key.namespace, &key.name);
        // If the pod was deleted or recreated, its event is on the way.
        let Some(object): Option<Value> = agent.client.find(&path).await? else { return Ok(()) };
        if object["metadata"]["uid"] != view.metadata.uid.to_string() {
            return Ok(());
        }
        let pod = Manifest::deserialize(&object)
            .map_err(|error| ApiError::new(format!("cannot decode pod {key}: {error}")))?;
        let mut turn =
            PodSync { agents: self, agent: &agent, key, object: object.into(), pod, events: Vec::new() };
        let mut machine = self.take_machine(&view, &mut turn)?;
        let done = turn.run(&mut machine).await;
        let has_ended = machine.is_terminated();
        if let Some(known) = self.pod_workers.lock().get_mut(key) {
            known.machine = Machine::Idle(machine);
            if done.is_ok() {
                known.seen = changes;
                known.is_deleted |= has_ended && turn.pod.is_deleting();
            } else {
                // The reports are consumed already, so only this makes the retry sync.
                known.seen = changes.wrapping_sub(1);
            }
            self.schedule_sync(key, known);
        }
        for event in &turn.events {
            let about = involved_pod(&turn.object, &turn.pod, event.container);
            let (reason, message) = (&event.reason, &event.message);
            let new_event =
                NewEvent { involved_object: about, kind: event.kind(), reason, message, at: None };
            self.record(&agent, new_event).await;
        }
        done
    }

    /// The change count, if the pod needs a sync now; otherwise schedules the next one.
    fn pending_changes(&self, key: &NamespacedName, view: &PodView) -> Option<u32> {
        let now = self.clock.uptime();
        let mut all = self.pod_workers.lock();
        if all.get(key).is_none_or(|known| known.uid != view.metadata.uid) {
            // A pod that terminated before this process started is left alone.
            if !view.is_active() && !view.metadata.is_deleting() {
                all.remove(key);
                return None;
            }
            let known = PodWorker {
                uid: view.metadata.uid.clone(),
                machine: Machine::Absent,
                inbox: Vec::new(),
                next: None,
                reported: (view.status.phase, view.is_ready()),
                changes: 1,
                seen: 0,
                is_deleted: false,
            };
            all.insert(key.clone(), known);
            return Some(1);
        }
        let known = all.get(key).filter(|known| !known.is_deleted)?;
        let is_reported = known.reported == (view.status.phase, view.is_ready());
        let is_due = known.next_sync().is_some_and(|at| at <= now);
        if known.changes == known.seen && is_reported && !is_due {
            self.schedule_sync(key, known);
            return None;
        }
        Some(known.changes)
    }

    fn schedule_sync(&self, key: &NamespacedName, known: &PodWorker) {
        if let Some(at) = known.next_sync() {
            self.queue.add_after(key.clone(), at.saturating_sub(self.clock.uptime()));
        }
    }

    /// Takes a pod's state machine. A new pod is admitted or rejected; one from an earlier process is restored.
    fn take_machine(&self, view: &PodView, turn: &mut PodSync<'_>) -> Result<Box<Pod>, ApiError> {
        let mut all = self.pod_workers.lock();
        let gone = || ApiError::new("the pod is not on this node any more");
        let known = all.get_mut(turn.key).ok_or_else(gone)?;
        if let Machine::Idle(machine) = std::mem::replace(&mut known.machine, Machine::Busy) {
            return Ok(machine);
        }
        let (now, status) = (self.clock.now(), &turn.object["status"]);
        if status["startTime"].is_string() {
            return Ok(Box::new(Pod::restore(&turn.pod, status, now)));
        }
        let name = &turn.agent.config.name;
        let Some(node) = self.nodes.get("", name) else {
            known.machine = Machine::Absent;
            return Err(ApiError::new("the node is not registered yet"));
        };
        let mut others = self.pods.on_node(name);
        others.retain(|other| {
            let key = other.metadata.key();
            let has_ended =
                |known: &PodWorker| matches!(known.reported.0, PodPhase::Succeeded | PodPhase::Failed);
            let is_accepted = match all.get(&key) {
                Some(known) if has_ended(known) => false,
                None | Some(PodWorker { machine: Machine::Absent, .. }) => other.status.start_time.is_some(),
                Some(_) => true,
            };
            is_accepted && !other.is_terminal() && key != *turn.key
        });
        let Err(rejection) = admit(&node, &turn.pod, view, &others) else {
            return Ok(Box::new(Pod::accepted(&turn.pod, now)));
        };
        if let Some(known) = all.get_mut(turn.key) {
            known.reported = (PodPhase::Failed, false);
        }
        let (pod, event) = Pod::rejected(rejection, now);
        turn.events.push(event);
        Ok(Box::new(pod))
    }

    /// Takes the reports that are due, in order.
    fn due(&self, key: &NamespacedName) -> Vec<Report> {
        let now = self.clock.uptime();
        let mut all = self.pod_workers.lock();
        let Some(known) = all.get_mut(key) else { return Vec::new() };
        let mut due: Vec<_> = known.inbox.extract_if(.., |(at, _)| *at <= now).collect();
        // An idle pod keeps no room for reports.
        known.inbox.shrink_to_fit();
        due.sort_by_key(|(at, _)| *at);
        due.into_iter().map(|(_, report)| report).collect()
    }
}

impl PodWorker {
    fn next_sync(&self) -> Option<Duration> {
        self.inbox.iter().map(|(at, _)| *at).chain(self.next).min()
    }
}

/// Whether an update needs a sync. The node's own status writes do not.
fn is_changed(old: &PodView, new: &PodView) -> bool {
    let gates = |pod: &PodView| {
        let gates = new.spec.readiness_gates.iter();
        gates.map(|gate| pod.condition(&gate.condition_type).cloned()).collect::<Vec<_>>()
    };
    old.metadata.uid != new.metadata.uid
        || old.node_name != new.node_name
        || old.metadata.generation != new.metadata.generation
        || old.metadata.deletion_timestamp != new.metadata.deletion_timestamp
        || gates(old) != gates(new)
}

/// Receives the runtime's reports about a pod.
struct Inbox {
    agents: Weak<Agents>,
    key: NamespacedName,
    uid: Uid,
}

impl Reports for Inbox {
    fn send(&self, after: Duration, report: Report) {
        let Some(agents) = self.agents.upgrade() else { return };
        let at = agents.clock.uptime() + after;
        let mut all = agents.pod_workers.lock();
        // Another pod may have the name by now.
        let Some(known) = all.get_mut(&self.key).filter(|known| known.uid == self.uid) else { return };
        known.inbox.push((at, report));
        // A running sync checks the inbox before it ends.
        if let Machine::Idle(_) = known.machine {
            agents.queue.add_after(self.key.clone(), after);
        }
    }
}

impl PodSync<'_> {
    /// Steps the state machine until nothing more is due.
    async fn run(&mut self, machine: &mut Pod) -> Result<(), ApiError> {
        let PodSync { agents, agent, key, .. } = *self;
        let uid = Uid::new(&self.pod.metadata.uid);
        let inbox: Arc<dyn Reports> =
            Arc::new(Inbox { agents: Weak::clone(&agents.own), key: key.clone(), uid });
        let mut skips_report =
            self.object["status"]["startTime"].is_null() && !agents.has_first_status.load(Ordering::Relaxed);
        loop {
            let now = agents.clock.now();
            let turn = machine.sync(&self.pod, agents.due(key), now);
            self.events.extend(turn.events);
            for action in turn.actions {
                match unmet(&agent.client, &self.pod, &action).await {
                    Some(report) => inbox.send(Duration::ZERO, report),
                    None => {
                        let host_ips = std::slice::from_ref(&agent.config.address);
                        let pod_ips = if self.pod.spec.host_network { host_ips } else { machine.addresses() };
                        let (node, object, manifest) = (&*agent.config.name, &self.object, &self.pod);
                        agents.runtime.begin(
                            PodRef { node, object, manifest, pod_ips, host_ips },
                            action,
                            &inbox,
                        );
                    }
                }
            }
            let uptime = agents.clock.uptime();
            let next = turn.next.map(|at| uptime + at.since(now));
            let has_more = {
                let mut all = agents.pod_workers.lock();
                // It is gone, or its node is.
                let Some(known) = all.get_mut(key) else { return Ok(()) };
                known.next = next;
                known.next_sync().is_some_and(|at| at <= uptime)
            };
            let is_skipped = std::mem::take(&mut skips_report);
            if (turn.must_report && !is_skipped) || !has_more {
                self.patch_status(machine).await?;
            }
            if !has_more {
                break;
            }
        }
        if machine.is_terminated() && self.pod.is_deleting() {
            self.delete().await?;
        }
        Ok(())
    }

    async fn patch_status(&mut self, machine: &Pod) -> Result<(), ApiError> {
        let old = &self.object["status"];
        let (agents, agent) = (self.agents, self.agent);
        let is_final = matches!(old["phase"].as_str(), Some("Succeeded" | "Failed"));
        let host_ips = [agent.config.address];
        // A terminal phase is final, also if another client set it.
        let status = if is_final {
            old.clone()
        } else {
            machine.status(&self.object, &self.pod, &host_ips, agents.clock.now())
        };
        let is_ready = |condition: &Value| condition["type"] == "Ready" && condition["status"] == "True";
        let is_ready = status["conditions"].as_array().is_some_and(|all| all.iter().any(is_ready));
        let phase = PodPhase::deserialize(&status["phase"]).unwrap_or_default();
        if let Some(known) = agents.pod_workers.lock().get_mut(self.key) {
            known.reported = (phase, is_ready);
        }
        let Some(patch) = patch::between(old, &status) else { return Ok(()) };
        let path = format!("{}/status", PodView::path(&self.key.namespace, &self.key.name));
        let patch = json!({ "metadata": { "uid": self.pod.metadata.uid }, "status": patch });
        ignore_replaced(agent.client.patch(&path, &patch).await)?;
        Arc::make_mut(&mut self.object)["status"] = status;
        Ok(())
    }

    /// Deletes the terminated pod without a grace period.
    async fn delete(&self) -> Result<(), ApiError> {
        let uid = Some(Uid::new(&self.pod.metadata.uid));
        let options = DeleteOptions { grace_period_seconds: Some(0), uid, ..DeleteOptions::default() };
        let path = PodView::path(&self.key.namespace, &self.key.name);
        ignore_replaced(self.agent.client.delete(&path, &options).await)
    }
}

/// A pod that is gone, or another one of the same name, is no failure.
pub(crate) fn ignore_replaced(done: Result<(), ApiError>) -> Result<(), ApiError> {
    match done.ignore_not_found() {
        Err(error) if error.is_conflict() => Ok(()),
        done => done.map(drop),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::container::Container;

    #[test]
    fn an_idle_pod_takes_less_than_a_kilobyte() {
        // With one container that has an image and an end of its own behind it.
        let state = size_of::<(NamespacedName, PodWorker, Pod, Container)>();
        assert!(state < 600, "{state} bytes");
    }
}
