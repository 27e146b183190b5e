//! A decision with the result of every plugin on every node.

use std::borrow::Cow;
use std::sync::Arc;

use keelson_client::views::Pod;

use super::{Search, Trial, score};
use crate::columns::Columns;
use crate::nodes::Slot;
use crate::plugins::Plugin;
use crate::preemption::Outcome;

/// How a pod would be decided on, node by node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The chosen node, or the message of the condition.
    pub decision: Result<Arc<str>, String>,
    /// Every node, in the order of the search.
    pub nodes: Vec<NodeExplanation>,
    /// The pods that would be preempted.
    pub preemption: Option<Victims>,
    /// All that the search for victims has found.
    pub candidates: Vec<Victims>,
}

/// The pods of one node that would have to make room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Victims {
    /// Name of the node.
    pub node: Arc<str>,
    /// The most important one first.
    pub pods: Vec<Arc<Pod>>,
    /// The number of those whose disruption budget allows no more.
    pub violations: usize,
}

/// The results of the plugins for one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeExplanation {
    /// Name of the node.
    pub name: Arc<str>,
    /// Rejection or scores.
    pub verdict: Verdict,
}

/// See [`NodeExplanation`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The pod names other nodes, or can run on none, so no filter runs.
    Ineligible,
    /// A plugin rejects the node.
    Rejected {
        /// The first that does.
        plugin: Plugin,
        /// Its reasons.
        reasons: Vec<Cow<'static, str>>,
    },
    /// The node is feasible.
    Scored {
        /// Normalised scores, 0 to 100, of the plugins that do not skip the pod.
        scores: Vec<(Plugin, i64)>,
        /// Their sum by weight.
        total: i64,
    },
}

impl Search<'_> {
    /// The decision of [`Search::run`], with scores that are normalised over all feasible nodes.
    pub(crate) fn explain(&self, columns: &mut Columns, mut start: usize) -> Explanation {
        let (nodes, class) = (self.nodes, self.class);
        let (decision, candidates, preemption) = match self.run(columns, &mut start) {
            Ok(slot) => (Ok(Arc::clone(&nodes.name[slot])), Vec::new(), None),
            Err(failure) => match failure.preemption {
                Outcome::Found { candidates, chosen } => {
                    let all: Vec<Victims> = candidates.iter().map(|one| one.victims(nodes)).collect();
                    let chosen = all[chosen].clone();
                    (Err(failure.message), all, Some(chosen))
                }
                _ => (Err(failure.message), Vec::new(), None),
            },
        };
        let eligible = self.eligible().unwrap_or(Some(Vec::new())).unwrap_or_else(|| nodes.order().to_vec());
        columns.refresh(class, nodes, self.volumes, &eligible);
        columns.refresh_images(class, nodes);
        let filter = self.filter(columns);

        let (mut verdicts, mut feasible) = (vec![Verdict::Ineligible; nodes.len()], Vec::<Slot>::new());
        for slot in eligible {
            let rejection = filter.rejection(slot, &Trial::default());
            assert_eq!(rejection.is_none(), filter.fits(slot), "rows agree with the filters");
            match rejection {
                Some(rejection) => {
                    let reasons = rejection.reasons.iter().map(|reason| reason.text(class)).collect();
                    verdicts[slot] = Verdict::Rejected { plugin: rejection.plugin, reasons };
                }
                None => feasible.push(slot),
            }
        }
        let all = class.profile.scores.iter().filter_map(|&(plugin, weight)| {
            Some((plugin, weight, score::scores(plugin, class, columns, &feasible)?))
        });
        let all: Vec<_> = all.collect();
        for (at, &slot) in feasible.iter().enumerate() {
            verdicts[slot] = Verdict::Scored {
                scores: all.iter().map(|(plugin, _, scores)| (*plugin, scores[at])).collect(),
                total: all.iter().map(|(_, weight, scores)| weight * scores[at]).sum(),
            };
        }
        let explained = nodes.order().iter().map(|&slot| NodeExplanation {
            name: Arc::clone(&nodes.name[slot]),
            verdict: std::mem::replace(&mut verdicts[slot], Verdict::Ineligible),
        });
        Explanation { decision, nodes: explained.collect(), preemption, candidates }
    }
}
