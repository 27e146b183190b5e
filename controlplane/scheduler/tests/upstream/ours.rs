//! One core through a whole case, and its answers in upstream's form.
//!
//! Every question is put to [`Core::explain`]. A pod that is to be placed also goes through the queue, and so through the counts,
//! classes and columns that the core keeps, unless another pod would be tried before it.

use std::collections::BTreeMap;
use std::fmt::{Debug, Write};
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Event;
use keelson_client::views::{Object, Pod, Uid};
use keelson_scheduler::{Configuration, Core, Explanation, Verdict, Victims};
use serde_json::Value;

use crate::upstream::oracle::{Candidate, Decision};

/// More than the longest back-off.
const PAUSE: Duration = Duration::from_secs(11);

/// Lines that say how two answers differ.
type Compared = Result<(), String>;

/// A core, its clock, and the pods in its queue.
pub(crate) struct Ours {
    core: Core,
    now: Duration,
    pending: BTreeMap<Uid, Arc<Pod>>,
    /// The number of preemptions for the pod that was queued last.
    preemptions: usize,
}

impl Ours {
    /// An empty core, with a KubeSchedulerConfiguration or the defaults.
    pub(crate) fn new(file: Option<&Value>) -> Ours {
        let parse = |file: &Value| {
            Configuration::parse(file.to_string().as_bytes())
                .unwrap_or_else(|error| panic!("{file}: {error}"))
        };
        let core = Core::configured(&file.map(parse).unwrap_or_default());
        Ours { core, now: Duration::ZERO, pending: BTreeMap::new(), preemptions: 0 }
    }

    /// Applies or deletes an object.
    pub(crate) fn change(&mut self, kind: &str, text: &str, exists: bool) {
        macro_rules! read {
            ($($view:ident)*) => {
                match kind {
                    $(stringify!($view) => serde_json::from_str(text).map(|view| Object::$view(Arc::new(view))),)*
                    _ => panic!("the scheduler does not watch the kind {kind}"),
                }
            };
        }
        let object = read!(
            Pod Node Namespace Service ReplicationController ReplicaSet StatefulSet PodDisruptionBudget PersistentVolume
            PersistentVolumeClaim StorageClass CSINode CSIDriver CSIStorageCapacity VolumeAttachment
        );
        self.tell(object.unwrap_or_else(|error| panic!("{text}: {error}")), exists);
    }

    fn tell(&mut self, object: Object, exists: bool) {
        if let Object::Pod(pod) = &object {
            self.pending.remove(&pod.metadata.uid);
            if exists && pod.node_name.is_none() {
                self.pending.insert(pod.metadata.uid.clone(), Arc::clone(pod));
            }
        }
        self.now += Duration::from_millis(1);
        let event = if exists { Event::Applied { old: None, new: object } } else { Event::Deleted(object) };
        self.core.on_event(&event, self.now);
    }

    /// Decides on a pod, and compares that with upstream's decision.
    pub(crate) fn compare(&mut self, text: &str, is_placed: bool, upstreams: &Decision) -> Compared {
        let pod: Arc<Pod> = Arc::new(serde_json::from_str(text).expect("a pod"));
        compare_explanation(&self.core.explain(&pod), upstreams)?;
        if !is_placed {
            return Ok(());
        }
        let others: Vec<_> =
            self.pending.values().filter(|other| other.metadata.uid != pod.metadata.uid).cloned().collect();
        let is_first = others.iter().all(|other| other.spec.priority <= pod.spec.priority);
        match (upstreams.node.as_str(), others.is_empty()) {
            ("", true) => self.refuse(pod, upstreams),
            // The core would go on to the others. The next step brings the pod as upstream has it.
            ("", false) => {
                self.tell(Object::Pod(pod), false);
                Ok(())
            }
            (node, _) if is_first => self.bind(pod, &others, node),
            (node, _) => {
                let bound = Pod { node_name: Some(node.into()), ..Pod::clone(&pod) };
                self.tell(bound.into(), true);
                Ok(())
            }
        }
    }

    /// Queues a pod, unless it waits already: then only the changes since its last attempt can have woken it.
    fn enqueue(&mut self, pod: Arc<Pod>) -> bool {
        let is_new = !self.pending.contains_key(&pod.metadata.uid);
        if is_new {
            self.tell(Object::Pod(pod), true);
        }
        is_new
    }

    /// Expects the next binding to be that of a pod. It stays assumed.
    fn bind(&mut self, pod: Arc<Pod>, others: &[Arc<Pod>], node: &str) -> Compared {
        let uid = pod.metadata.uid.clone();
        if !others.is_empty() {
            // Among equals the queue goes by age.
            self.tell(Object::Pod(Arc::clone(&pod)), false);
            others.iter().for_each(|other| self.tell(Object::Pod(Arc::clone(other)), false));
        }
        self.enqueue(pod);
        others.iter().for_each(|other| self.tell(Object::Pod(Arc::clone(other)), true));
        self.now += PAUSE;
        let binding = self.core.next_binding(self.now);
        self.pending.remove(&uid);
        let made = binding.as_ref().map(|binding| (&binding.pod.metadata.uid, &*binding.node));
        same("the binding", &made, &Some((&uid, node)))
    }

    /// Expects the only pending pod to find no node, and to preempt as upstream's does.
    fn refuse(&mut self, pod: Arc<Pod>, upstreams: &Decision) -> Compared {
        let is_new = self.enqueue(Arc::clone(&pod));
        self.now += PAUSE;
        same("the binding", &self.core.next_binding(self.now).map(|binding| binding.node), &None)?;
        let preemption = self.core.next_preemption();
        self.preemptions = usize::from(preemption.is_some()) + if is_new { 0 } else { self.preemptions };
        if let Some(preemption) = &preemption {
            self.core.preempted(&pod.metadata.uid, Ok(()), self.now);
            compare_choice(Some(&preemption.node), upstreams)?;
        }
        let report = std::iter::from_fn(|| self.core.next_report()).last();
        let before = pod.status.nominated_node_name.as_deref();
        let nominated = match &report {
            Some(report) => {
                let node = report.nominated_node.as_deref();
                same("the report", &normalized(&report.message, upstreams), &upstreams.message)?;
                if upstreams.preempts.is_empty() {
                    same("the nomination", &node, &upstreams.nomination(before))?;
                } else {
                    compare_choice(node, upstreams)?;
                }
                node
            }
            None if is_new => return Err("  the pod waits without a report\n".to_owned()),
            None => before,
        };
        // It took another of equal nodes, was not due, or nears the bound on preemptions that upstream does not have. The next step
        // brings the pod as upstream has it.
        if nominated != upstreams.nomination(before) || self.preemptions > 1 {
            self.tell(Object::Pod(pod), false);
        }
        Ok(())
    }
}

fn same<T: Debug + PartialEq>(what: &str, ours: &T, upstreams: &T) -> Compared {
    if ours == upstreams {
        Ok(())
    } else {
        Err(format!("  {what}\n    ours      {ours:?}\n    upstream  {upstreams:?}\n"))
    }
}

fn compare_explanation(ours: &Explanation, upstreams: &Decision) -> Compared {
    let (node, message) = match &ours.decision {
        Ok(node) => (node.to_string(), String::new()),
        Err(message) => (String::new(), normalized(message, upstreams)),
    };
    let mut all =
        vec![same("the node", &node, &upstreams.node), same("the message", &message, &upstreams.message)];
    // Upstream says nothing of nodes if a prefilter refuses the pod, or if the question is brief.
    if !upstreams.nodes.is_empty() {
        all.push(same("the number of nodes", &ours.nodes.len(), &upstreams.nodes.len()));
        let verdicts = ours.nodes.iter().map(|node| verdict(&node.name, &node.verdict));
        all.extend(
            verdicts.zip(&upstreams.nodes).map(|(ours, upstreams)| same("a verdict", &ours, upstreams)),
        );
    }
    let mut candidates: Vec<_> = ours.candidates.iter().map(candidate).collect();
    candidates.sort_by(|a, b| a.node.cmp(&b.node));
    all.push(same("the candidates", &candidates, &upstreams.candidates));
    all.push(compare_choice(ours.preemption.as_ref().map(|victims| &*victims.node), upstreams));
    let lines: String = all.into_iter().filter_map(Result::err).collect();
    if lines.is_empty() { Ok(()) } else { Err(lines) }
}

/// The node of a preemption must be one of those that upstream holds best.
fn compare_choice(node: Option<&str>, upstreams: &Decision) -> Compared {
    if node.is_some_and(|node| upstreams.preempts.iter().any(|best| best == node)) {
        return Ok(());
    }
    same("the node to preempt on", &Vec::from_iter(node.map(str::to_owned)), &upstreams.preempts)
}

/// A message that names the first of equally good nodes for preemption, in place of another.
fn normalized(message: &str, upstreams: &Decision) -> String {
    let named = |node: &String| format!(" on node {node},");
    match upstreams.preempts.iter().map(named).find(|words| message.contains(words)) {
        Some(words) => message.replace(&words, &named(&upstreams.preempts[0])),
        None => message.to_owned(),
    }
}

fn candidate(victims: &Victims) -> Candidate {
    let name = |pod: &Arc<Pod>| format!("{}/{}", pod.metadata.namespace, pod.metadata.name);
    Candidate {
        node: victims.node.to_string(),
        victims: victims.pods.iter().map(name).collect(),
        violations: victims.violations,
    }
}

fn verdict(node: &str, verdict: &Verdict) -> String {
    match verdict {
        Verdict::Ineligible => format!("{node} -"),
        Verdict::Rejected { plugin, reasons } => {
            let mut reasons = reasons.clone();
            reasons.sort();
            format!("{node} {plugin}: {}", reasons.join(", "))
        }
        Verdict::Scored { scores, total } => {
            let mut scores: Vec<_> = scores.iter().filter(|(_, score)| *score != 0).collect();
            scores.sort_by_key(|(plugin, _)| plugin.name());
            let mut text = node.to_owned();
            for (plugin, score) in scores {
                write!(text, " {plugin}={score}").expect("writing to a string");
            }
            format!("{text} total={total}")
        }
    }
}
