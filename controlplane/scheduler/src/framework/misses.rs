//! Every check that a node fails, with the amounts and the pods behind it. A node fits exactly if it has no miss.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use keelson_client::views::{Node, Pod, Taint};

use super::filter::Violation;
use super::{Filter, Search, Trial};
use crate::columns::Columns;
use crate::nodes::{Resident, Slot};
use crate::plugins::node_ports::{self, HostPort};
use crate::plugins::{Plugin, taint_toleration};
use crate::topology::Effect;

/// As many pods are named for one miss.
const PODS_MAX: usize = 8;

/// One failed check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Miss {
    NodeName,
    Unschedulable,
    Taint(Taint),
    NodeAffinity,
    Port(HostPort),
    /// Also for `pods`.
    Resource {
        name: Arc<str>,
        wanted: i64,
        free: i64,
        allocatable: i64,
    },
    /// With the place of the term among the pod's required ones.
    PodAffinity {
        term: usize,
    },
    /// The same, with some of the pods that it selects in the node's domain.
    PodAntiAffinity {
        term: usize,
        pods: Vec<Arc<Pod>>,
    },
    /// With some of the pods whose terms keep the pod out of the node's domain.
    ExistingAntiAffinity {
        topology_key: Arc<str>,
        pods: Vec<Arc<Pod>>,
    },
    MissingLabel {
        topology_key: Arc<str>,
    },
    /// With the skew that the pod would cause.
    Skew {
        topology_key: Arc<str>,
        skew: i64,
        max_skew: i64,
    },
    Other {
        plugin: Plugin,
        reason: Cow<'static, str>,
    },
}

/// Nodes with their misses.
pub(crate) type Misses = Vec<(Arc<Node>, Vec<Miss>)>;

/// Some of the counted pods, by hard rule and domain; a rule's are collected when it is first broken.
type Culprits = HashMap<usize, HashMap<u32, Vec<Arc<Pod>>>>;

impl Search<'_> {
    /// The misses of all nodes, in the order of the search.
    ///
    /// # Errors
    /// The reason that holds for all nodes.
    pub(crate) fn misses(&self, columns: &mut Columns) -> Result<Misses, String> {
        self.eligible()?;
        columns.refresh(self.class, self.nodes, self.volumes, self.nodes.order());
        let (filter, mut culprits) = (self.filter(columns), Culprits::new());
        let of_node = |&slot: &Slot| {
            let node = self.nodes.node[slot].as_ref().expect("a searched node exists");
            (Arc::clone(node), misses(&filter, slot, node, &mut culprits))
        };
        Ok(self.nodes.order().iter().map(of_node).collect())
    }
}

fn misses(filter: &Filter<'_>, slot: Slot, node: &Node, culprits: &mut Culprits) -> Vec<Miss> {
    let (class, nodes) = (filter.class, filter.nodes);
    let without = Trial::default();
    let with = without.with_nominees(class, Some(filter.pod), &nodes.nominees[slot]).unwrap_or_default();
    let mut found = Vec::new();
    for &plugin in &class.profile.filters {
        let Some(rejection) =
            filter.check(plugin, slot, &with).or_else(|| filter.check(plugin, slot, &without))
        else {
            continue;
        };
        match plugin {
            Plugin::NodeName => found.push(Miss::NodeName),
            Plugin::NodeUnschedulable => found.push(Miss::Unschedulable),
            Plugin::TaintToleration => {
                let is_tolerated = |taint: &Taint| {
                    taint_toleration::fits(&class.spec.tolerations, std::slice::from_ref(taint))
                };
                found.extend(
                    node.spec.taints.iter().filter(|taint| !is_tolerated(taint)).cloned().map(Miss::Taint),
                );
            }
            Plugin::NodeAffinity if class.added_affinity.fits(node) => found.push(Miss::NodeAffinity),
            Plugin::NodePorts => {
                let is_taken = |port: &&HostPort| {
                    let mut residents = with.residents(nodes, slot);
                    residents.any(|one| !node_ports::fits(std::slice::from_ref(port), &one.usage.ports))
                };
                found.extend(class.requests.ports.iter().filter(is_taken).cloned().map(Miss::Port));
            }
            Plugin::NodeResourcesFit => {
                let (free, allocatable) = (with.free_pods(nodes, slot), nodes.pods_max[slot]);
                found.extend((free <= 0).then(|| Miss::Resource {
                    name: "pods".into(),
                    wanted: 1,
                    free,
                    allocatable,
                }));
                found.extend(with.short(class, nodes, slot).map(|(at, free)| {
                    let (name, wanted) = &class.fit.wanted[at];
                    let allocatable = nodes.allocatable.get(slot, name);
                    Miss::Resource { name: name.as_str().into(), wanted: *wanted, free, allocatable }
                }));
            }
            Plugin::PodTopologySpread | Plugin::InterPodAffinity => {
                for (at, _) in
                    class.relations().hard.iter().enumerate().filter(|(_, rule)| rule.plugin() == plugin)
                {
                    let violation = filter
                        .violation_in(at, slot, &with)
                        .or_else(|| filter.violation_in(at, slot, &without));
                    found.extend(
                        violation.map(|violation| of_rule(filter, at, slot, violation, &with, culprits)),
                    );
                }
            }
            _ => found.extend(
                rejection.reasons.iter().map(|reason| Miss::Other { plugin, reason: reason.text(class) }),
            ),
        }
    }
    found
}

fn of_rule(
    filter: &Filter<'_>,
    at: usize,
    slot: Slot,
    violation: Violation,
    with: &Trial<'_>,
    culprits: &mut Culprits,
) -> Miss {
    let (rule, places) = (&filter.class.relations().hard[at], &filter.columns.tally.hard[at].places);
    let is_counted = |resident: &&Resident| rule.weight(resident) != 0;
    let all = || {
        let mut all: HashMap<u32, Vec<Arc<Pod>>> = HashMap::new();
        for &slot in filter.nodes.order().iter().filter(|slot| places[**slot].is_counted) {
            let pods = all.entry(places[slot].domain).or_default();
            let counted = filter.nodes.residents[slot].iter().filter(is_counted).take(PODS_MAX - pods.len());
            pods.extend(counted.map(|resident| Arc::clone(&resident.pod)));
        }
        all
    };
    let mut pods = || match culprits.entry(at).or_insert_with(all).get(&places[slot].domain) {
        Some(pods) if !pods.is_empty() => pods.clone(),
        _ => with
            .residents(filter.nodes, slot)
            .filter(is_counted)
            .map(|nominee| Arc::clone(&nominee.pod))
            .collect(),
    };
    let topology_key = Arc::clone(&rule.topology_key);
    match (&rule.effect, violation) {
        (Effect::Spread(spread), Violation::Skew(skew)) => {
            Miss::Skew { topology_key, skew, max_skew: spread.max_skew }
        }
        (Effect::Spread(_), _) => Miss::MissingLabel { topology_key },
        (Effect::Affinity { term, .. }, _) => Miss::PodAffinity { term: *term },
        (Effect::AntiAffinity { term }, _) => Miss::PodAntiAffinity { term: *term, pods: pods() },
        _ => Miss::ExistingAntiAffinity { topology_key, pods: pods() },
    }
}
