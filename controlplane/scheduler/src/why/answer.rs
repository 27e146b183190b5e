//! The answer to a question, as JSON and as text.
//!
//! # Invariants
//! - Every line of the text passes [`printable`], since messages and names are written by other users.

use std::fmt;

use keelson_client::Timestamp;
use serde::Serialize;

use super::text::{counted, listed, printable, table};

/// Reasons in the text; JSON has all.
const REASONS_MAX: usize = 10;
/// Nodes in the text's table of scores; JSON has all.
const SCORED_MAX: usize = 4;

/// The standing of a pod or of a workload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Answer {
    /// `KIND/NAME`.
    pub subject: String,
    /// The subject's namespace.
    pub namespace: String,
    /// The standing in one word.
    pub state: State,
    /// The standing in a sentence, without its subject.
    pub summary: String,
    /// The beginning of the state, where the API tells it.
    pub since: Option<Timestamp>,
    /// The node that the pod has, is nominated for, or would get.
    pub node: Option<String>,
    /// The imagined changes that the answer rests on.
    pub assumed: Vec<String>,
    /// Further facts, in sentences.
    pub notes: Vec<String>,
    /// Commands to run.
    pub next: Vec<String>,
    /// The pods that have to leave the node first, as `NAMESPACE/NAME`.
    pub victims: Vec<String>,
    /// The obstacles, the most frequent first. A node counts for each one that it has.
    pub reasons: Vec<Reason>,
    /// Alternatives that each give the pod a node, the smallest first.
    pub remedies: Vec<Remedy>,
    /// The scores of a bound pod.
    pub scores: Option<Scores>,
    /// The pending pods of a workload.
    pub groups: Vec<Group>,
}

/// See [`Answer::state`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub enum State {
    /// The pod has scheduling gates.
    Gated,
    /// No scheduler has the pod's `schedulerName`.
    UnknownScheduler,
    /// The pod fits, but no scheduler holds a Lease.
    NoScheduler,
    /// A claim is missing or not bound.
    WaitingForClaim,
    /// The pod is nominated for a node on which pods are terminating.
    WaitingForVictims,
    /// The pod fits once pods of lower priority are evicted.
    WouldPreempt,
    /// No node fits.
    #[default]
    Unschedulable,
    /// A node fits now.
    Fits,
    /// The pod has a node.
    Bound,
    /// The pod or workload is being deleted.
    Terminating,
    /// The pod or Job has ended.
    Finished,
    /// The Job is suspended, or the Deployment paused.
    Suspended,
    /// The controller's requests to create pods are refused.
    FailedCreate,
    /// A broken pod of an outdated revision halts the update of the StatefulSet.
    Halted,
    /// Some pods of the workload have no node.
    PodsPending,
    /// Some pods of the workload are missing or not ready.
    Progressing,
    /// All pods of the workload are ready.
    Ready,
}

/// An obstacle, and the nodes that have it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Reason {
    /// The plugin that rejects the nodes.
    pub plugin: &'static str,
    /// The obstacle.
    pub reason: String,
    /// The number of nodes.
    pub nodes: usize,
    /// The one of them that is closest to fitting.
    pub nearest: Nearest,
}

/// See [`Reason::nearest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Nearest {
    /// The node's name.
    pub node: String,
    /// A predicate such as `lacks 200m cpu`; empty if the reason says it all.
    pub detail: String,
    /// The number of its other obstacles.
    pub other_reasons: usize,
}

impl fmt::Display for Nearest {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(format!("{} {}", self.node, self.detail).trim_end())?;
        match self.other_reasons {
            0 => Ok(()),
            others => write!(out, " (+{})", counted(others, "other reason")),
        }
    }
}

/// Changes that together give a pod a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Remedy {
    /// All of them are needed.
    pub steps: Vec<Step>,
    /// A node that fits afterwards; empty if it is a new one.
    pub node: String,
    /// The number of nodes that fit afterwards.
    pub nodes: usize,
}

impl fmt::Display for Remedy {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.steps.iter().map(|step| step.text.as_str()).collect::<Vec<_>>().join(", and "))
    }
}

/// One change of a pod or of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Step {
    /// Its kind, such as `LowerRequest`.
    pub kind: &'static str,
    /// An instruction.
    pub text: String,
    /// The command that does it, if there is one.
    pub command: Option<String>,
}

/// The scores of the nodes that fit a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Scores {
    /// The last revision before the binding, if the scores are as of then; otherwise they are as of now.
    pub revision: Option<u64>,
    /// The plugins that score.
    pub plugins: Vec<Weight>,
    /// The pod's own node first, if it fits; then by their totals.
    pub nodes: Vec<NodeScores>,
}

/// A plugin that scores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Weight {
    /// Its name.
    pub plugin: &'static str,
    /// Its factor in the total.
    pub weight: i64,
}

/// The scores of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeScores {
    /// The node's name.
    pub node: String,
    /// From 0 to 100, in the order of [`Scores::plugins`].
    pub scores: Vec<i64>,
    /// Their sum by weight.
    pub total: i64,
}

/// Pending pods that are alike for the scheduler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Group {
    /// Their names.
    pub pods: Vec<String>,
    /// The answer for the first of them.
    pub answer: Answer,
}

impl Answer {
    /// The lines below the first.
    fn body(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.notes.iter().map(|note| format!("  {note}")).collect();
        let mut section = |more: Vec<String>| {
            if more.len() > 1 {
                lines.push(String::new());
                lines.extend(more);
            }
        };
        let next = self.next.iter().map(|command| format!("  {command}"));
        section(std::iter::once("Next:".to_owned()).chain(next).collect());
        section(self.reason_lines());
        section(self.remedy_lines());
        section(self.scores.as_ref().map(|scores| scores.lines(self.node.as_deref())).unwrap_or_default());
        for Group { pods, answer } in &self.groups {
            lines.push(String::new());
            lines.push(match pods.len() {
                1 => format!("{} {}", answer.subject, answer.summary),
                count => format!("Each of {count} pods ({}) {}", listed(pods), answer.summary),
            });
            lines.extend(answer.body());
        }
        lines
    }

    fn reason_lines(&self) -> Vec<String> {
        let mut rows = vec![["NODES", "REASON", "NEAREST MISS"].map(str::to_owned).to_vec()];
        let shown = self.reasons.iter().take(REASONS_MAX);
        rows.extend(
            shown.map(|one| vec![one.nodes.to_string(), one.reason.clone(), one.nearest.to_string()]),
        );
        let mut lines = table(&rows, |column| column == 0);
        if self.reasons.len() > REASONS_MAX {
            lines.push(format!("and {} more; -o json has all", self.reasons.len() - REASONS_MAX));
        }
        lines
    }

    fn remedy_lines(&self) -> Vec<String> {
        let title = if self.remedies.len() == 1 { "This helps" } else { "Any one of these helps" };
        let mut lines = vec![format!("{title} (verified by scheduling again):")];
        for (at, remedy) in self.remedies.iter().enumerate() {
            let fits = match remedy.nodes {
                1 => remedy.node.clone(),
                nodes => format!("{} and {} more", remedy.node, nodes - 1),
            };
            let text = remedy.to_string();
            // A change of a node names it already.
            let is_named = remedy.nodes == 1 && text.split([' ', ',']).any(|word| word == remedy.node);
            let outcome =
                if is_named || remedy.node.is_empty() { String::new() } else { format!(": fits {fits}") };
            lines.push(format!("  {}. {text}{outcome}", at + 1));
            lines.extend(
                remedy.steps.iter().flat_map(|step| &step.command).map(|line| format!("       {line}")),
            );
        }
        lines
    }
}

impl Scores {
    fn lines(&self, own: Option<&str>) -> Vec<String> {
        let shown = &self.nodes[..self.nodes.len().min(SCORED_MAX)];
        let row = |name: &str, weight: String, cell: &dyn Fn(&NodeScores) -> String| {
            [name.to_owned(), weight].into_iter().chain(shown.iter().map(cell)).collect::<Vec<_>>()
        };
        let mut rows = vec![row("PLUGIN", "WEIGHT".to_owned(), &|node| node.node.clone())];
        for (at, Weight { plugin, weight }) in self.plugins.iter().enumerate() {
            if shown.iter().any(|node| node.scores[at] != 0) {
                rows.push(row(plugin, weight.to_string(), &|node| node.scores[at].to_string()));
            }
        }
        rows.push(row("total", String::new(), &|node| node.total.to_string()));
        let moment = match self.revision {
            Some(revision) => format!("as of its binding (revision {revision})"),
            None => "as of now, without the pod itself".to_owned(),
        };
        let part = match self.nodes.len() {
            all if all > shown.len() => format!(", for {} of {all} nodes that fit", shown.len()),
            _ => String::new(),
        };
        let mut lines = vec![format!("Scores {moment}{part}:")];
        if !shown.is_empty() {
            lines.extend(table(&rows, |column| column > 0));
        }
        match shown {
            [] => lines.push("No node fits.".to_owned()),
            [first, ..] if Some(first.node.as_str()) != own => lines.push("Its own node does not fit.".to_owned()),
            [first, second, ..] if second.total > first.total && self.revision.is_some() => lines.push(format!(
                "{} scores higher: the scheduler saw other bindings in flight, a nomination, or only some of the nodes.",
                second.node
            )),
            _ => {}
        }
        lines
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let premise =
            if self.assumed.is_empty() { String::new() } else { format!("With {}: ", listed(&self.assumed)) };
        let first = format!("{premise}{} {}", self.subject, self.summary);
        std::iter::once(first).chain(self.body()).try_for_each(|line| writeln!(out, "{}", printable(&line)))
    }
}
