//! The filters of one attempt, on a node as it is or as it would be without some pods and with others.
//!
//! # Invariants
//! - Filters run in the profile's order, and the first rejection of a node counts.
//! - A node must pass with the nominated pods of at least the pod's priority, and without them.
//! - [`Filter::fits`] is [`Filter::rejection`] without a reason, from cached rows.

use std::borrow::Cow;

use keelson_client::views::{Node, Pod, Uid};
use smallvec::{SmallVec, smallvec};

use crate::class::Class;
use crate::columns::Columns;
use crate::nodes::{Nodes, Resident, Slot};
use crate::plugins::pod_topology_spread::Lowest;
use crate::plugins::{
    Plugin, inter_pod_affinity, node_affinity, node_declared_features, node_name, node_ports,
    node_resources_fit, node_unschedulable, node_volume_limits, pod_topology_spread, taint_toleration,
    volume_restrictions, volume_zone,
};
use crate::topology::{Counts, Effect, Rule};
use crate::volumes::Volumes;

/// The refusal of a node by one plugin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rejection {
    pub(crate) plugin: Plugin,
    pub(crate) reasons: SmallVec<[Reason; 2]>,
    /// Whether fewer pods on the node could change it.
    pub(crate) is_resolvable: bool,
}

/// A reason, which is put into words only once for all nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    Text(Cow<'static, str>),
    /// The resource at this place among the wanted ones is short.
    Insufficient(usize),
}

impl From<&'static str> for Reason {
    fn from(text: &'static str) -> Reason {
        Reason::Text(text.into())
    }
}

impl Reason {
    pub(crate) fn text(&self, class: &Class) -> Cow<'static, str> {
        match self {
            Reason::Text(text) => text.clone(),
            Reason::Insufficient(at) => format!("Insufficient {}", class.fit.wanted[*at].0.as_str()).into(),
        }
    }
}

/// The way in which a node breaks a hard rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Violation {
    MissingLabel,
    Skew(i64),
    Affinity,
    AntiAffinity,
    ExistingAntiAffinity,
}

/// The pods that a node is imagined to lose and to gain, and their sums as one class sees them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trial<'a> {
    removed: Vec<&'a Resident>,
    added: Vec<&'a Resident>,
    /// By wanted resource.
    requested: SmallVec<[i64; 4]>,
    /// By hard rule.
    counts: SmallVec<[i64; 4]>,
    /// Pairs of conflicting host ports.
    ports: i64,
    /// Uses of the class's ReadWriteOncePod claims.
    claims: i64,
}

impl<'a> Trial<'a> {
    /// Takes a pod of the node away.
    pub(crate) fn remove(&mut self, class: &Class, resident: &'a Resident) {
        self.removed.push(resident);
        self.count(class, resident, -1);
    }

    /// Puts a removed pod back.
    pub(crate) fn restore(&mut self, class: &Class, resident: &Resident) {
        let at = self.removed.iter().position(|removed| std::ptr::eq(*removed, resident));
        self.removed.swap_remove(at.expect("only a removed pod is put back"));
        self.count(class, resident, 1);
    }

    /// This trial with the node's nominated pods that the pod must respect; none if there are none.
    pub(crate) fn with_nominees(
        &self,
        class: &Class,
        pod: Option<&Uid>,
        nominees: &'a [Resident],
    ) -> Option<Trial<'a>> {
        let mut with: Option<Trial<'a>> = None;
        for nominee in nominees {
            if nominee.usage.priority >= class.spec.priority && Some(&nominee.pod.metadata.uid) != pod {
                let with = with.get_or_insert_with(|| self.clone());
                with.added.push(nominee);
                with.count(class, nominee, 1);
            }
        }
        with
    }

    fn count(&mut self, class: &Class, resident: &Resident, sign: i64) {
        let (wanted, rules) = (&class.fit.wanted, &class.relations().hard);
        self.requested.resize(wanted.len(), 0);
        for (sum, (name, _)) in self.requested.iter_mut().zip(wanted) {
            *sum = sum.wrapping_add(resident.usage.resource.get(name).wrapping_mul(sign));
        }
        self.counts.resize(rules.len(), 0);
        self.counts.iter_mut().zip(rules).for_each(|(sum, rule)| *sum += rule.trial_weight(resident) * sign);
        self.ports += node_ports::conflicts(&class.requests.ports, &resident.usage.ports) * sign;
        let exclusive = &class.needs().exclusive;
        if !exclusive.is_empty() {
            self.claims += volume_restrictions::claims_used(&resident.pod)
                .filter(|key| exclusive.contains(key))
                .count() as i64
                * sign;
        }
    }

    /// The number of pods that a node would still take.
    pub(crate) fn free_pods(&self, nodes: &Nodes, slot: Slot) -> i64 {
        nodes.free_pods(slot).saturating_add(self.removed.len() as i64 - self.added.len() as i64)
    }

    /// The places of the wanted resources that a node would be short of, and the free amounts.
    pub(crate) fn short(
        &self,
        class: &Class,
        nodes: &Nodes,
        slot: Slot,
    ) -> impl Iterator<Item = (usize, i64)> {
        class.fit.wanted.iter().enumerate().filter_map(move |(at, (name, wanted))| {
            let free = nodes.free(slot, name).wrapping_sub(self.requested.get(at).copied().unwrap_or(0));
            (*wanted > free).then_some((at, free))
        })
    }

    /// Whether the class's host ports would be free.
    pub(crate) fn has_ports(&self, class: &Class, nodes: &Nodes, slot: Slot) -> bool {
        node_ports::conflicts(&class.requests.ports, &nodes.ports[slot]) + self.ports <= 0
    }

    /// The pods that a node would have.
    pub(crate) fn residents<'b>(
        &'b self,
        nodes: &'b Nodes,
        slot: Slot,
    ) -> impl Iterator<Item = &'b Resident> + Clone {
        let stays =
            |resident: &&Resident| !self.removed.iter().any(|removed| std::ptr::eq(*removed, *resident));
        nodes.residents[slot].iter().filter(stays).chain(self.added.iter().copied())
    }

    fn pods<'b>(&'b self, nodes: &'b Nodes, slot: Slot) -> impl Iterator<Item = &'b Pod> + Clone {
        self.residents(nodes, slot).map(|resident| &*resident.pod)
    }
}

/// The filters for one pod. The rows of the nodes that it is asked about are fresh.
pub(crate) struct Filter<'a> {
    pub(crate) nodes: &'a Nodes,
    pub(crate) class: &'a Class,
    pub(crate) columns: &'a Columns,
    pub(crate) pod: &'a Uid,
    volumes: &'a Volumes,
    /// By hard rule.
    lowest: Vec<Lowest>,
}

impl<'a> Filter<'a> {
    pub(crate) fn new(
        nodes: &'a Nodes,
        volumes: &'a Volumes,
        class: &'a Class,
        columns: &'a Columns,
        pod: &'a Uid,
    ) -> Filter<'a> {
        let rules = class.relations().hard.iter().zip(&columns.tally.hard);
        let lowest =
            rules.map(|(rule, counts)| rule.spread().map(|it| Lowest::of(it, counts)).unwrap_or_default());
        Filter { nodes, class, columns, pod, volumes, lowest: lowest.collect() }
    }

    /// Whether a node passes all filters.
    #[inline]
    pub(crate) fn fits(&self, slot: Slot) -> bool {
        let row = &self.columns.rows[slot];
        if !row.is_open || (0..self.lowest.len()).any(|at| self.violation(at, slot, &[]).is_some()) {
            return false;
        }
        !row.has_nominees || self.rejection(slot, &Trial::default()).is_none()
    }

    /// The first plugin that rejects a node in a trial.
    pub(crate) fn rejection(&self, slot: Slot, trial: &Trial<'a>) -> Option<Rejection> {
        let first = |trial: &Trial<'a>| {
            self.class.profile.filters.iter().find_map(|plugin| self.check(*plugin, slot, trial))
        };
        let with = trial.with_nominees(self.class, Some(self.pod), &self.nodes.nominees[slot]);
        with.and_then(|with| first(&with)).or_else(|| first(trial))
    }

    /// The rejection of a node by one plugin.
    #[inline]
    pub(crate) fn check(&self, plugin: Plugin, slot: Slot, trial: &Trial<'a>) -> Option<Rejection> {
        let (class, nodes) = (self.class, self.nodes);
        let one = |text: &'static str, is_resolvable| Rejection {
            plugin,
            reasons: smallvec![text.into()],
            is_resolvable,
        };
        match plugin {
            Plugin::NodePorts => {
                (!trial.has_ports(class, nodes, slot)).then(|| one(node_ports::REASON, true))
            }
            Plugin::NodeResourcesFit => self.insufficient(slot, trial),
            Plugin::VolumeRestrictions => {
                let needs = class.needs();
                if volume_restrictions::has_disks(needs)
                    && !volume_restrictions::disks_fit(needs, trial.pods(nodes, slot))
                {
                    return Some(one(volume_restrictions::DISK_REASON, true));
                }
                (needs.taken as i64 + trial.claims > 0).then(|| one(volume_restrictions::REASON, true))
            }
            Plugin::NodeVolumeLimits if !node_volume_limits::applies(class.needs()) => None,
            Plugin::NodeVolumeLimits => {
                let pods = trial.pods(nodes, slot);
                let imagined = node_volume_limits::Mounted::new();
                let is_as_it_is = trial.removed.is_empty() && trial.added.is_empty();
                let mounted = if is_as_it_is { &self.nodes.mounted[slot] } else { &imagined };
                let reason = node_volume_limits::rejection(
                    class.needs(),
                    self.volumes,
                    self.node(slot),
                    pods,
                    mounted,
                )?;
                Some(Rejection { plugin, reasons: smallvec![Reason::Text(reason)], is_resolvable: true })
            }
            Plugin::PodTopologySpread | Plugin::InterPodAffinity => {
                let mut rules =
                    class.relations().hard.iter().enumerate().filter(|(_, rule)| rule.plugin() == plugin);
                Some(match rules.find_map(|(at, _)| self.violation_in(at, slot, trial))? {
                    Violation::MissingLabel => one(pod_topology_spread::MISSING_LABEL, false),
                    Violation::Skew(_) => one(pod_topology_spread::REASON, true),
                    Violation::Affinity => one(inter_pod_affinity::AFFINITY, false),
                    Violation::AntiAffinity => one(inter_pod_affinity::ANTI_AFFINITY, true),
                    Violation::ExistingAntiAffinity => one(inter_pod_affinity::EXISTING_ANTI_AFFINITY, true),
                })
            }
            _ if !self.columns.rows[slot].rejected_by.contains(plugin) => None,
            _ => Some(Rejection {
                plugin,
                reasons: self.static_reasons(plugin, self.node(slot)),
                is_resolvable: false,
            }),
        }
    }

    /// The reasons of a plugin that rejects a node whatever pods it has.
    fn static_reasons(&self, plugin: Plugin, node: &Node) -> SmallVec<[Reason; 2]> {
        smallvec![Reason::from(match plugin {
            Plugin::NodeName => node_name::REASON,
            Plugin::NodeUnschedulable => node_unschedulable::REASON,
            Plugin::TaintToleration => taint_toleration::REASON,
            Plugin::NodeAffinity if self.class.added_affinity.fits(node) => node_affinity::REASON,
            Plugin::NodeAffinity => node_affinity::ENFORCED,
            Plugin::VolumeBinding =>
                return self.class.volumes.reasons_on(node, self.volumes).map(Reason::from).collect(),
            Plugin::VolumeZone => volume_zone::REASON,
            Plugin::NodeDeclaredFeatures => node_declared_features::REASON,
            _ => unreachable!("{plugin} reads the pods of a node, or only scores"),
        })]
    }

    fn insufficient(&self, slot: Slot, trial: &Trial<'a>) -> Option<Rejection> {
        let (mut reasons, mut is_resolvable) = (SmallVec::new(), true);
        if trial.free_pods(self.nodes, slot) <= 0 {
            reasons.push(node_resources_fit::TOO_MANY_PODS.into());
        }
        for (at, _) in trial.short(self.class, self.nodes, slot) {
            let (name, wanted) = &self.class.fit.wanted[at];
            is_resolvable &= *wanted <= self.nodes.allocatable.get(slot, name);
            reasons.push(Reason::Insufficient(at));
        }
        (!reasons.is_empty()).then_some(Rejection {
            plugin: Plugin::NodeResourcesFit,
            reasons,
            is_resolvable,
        })
    }

    /// How a node breaks the hard rule at a place in a trial.
    pub(crate) fn violation_in(&self, at: usize, slot: Slot, trial: &Trial<'a>) -> Option<Violation> {
        self.violation(at, slot, &trial.counts)
    }

    /// The same after the node's counts have changed by these amounts, by rule; by none if they are empty.
    #[inline]
    fn violation(&self, at: usize, slot: Slot, changes: &[i64]) -> Option<Violation> {
        let (rules, tally) = (&self.class.relations().hard, &self.columns.tally.hard);
        let change =
            |at: usize| changes.get(at).copied().filter(|_| tally[at].places[slot].is_counted).unwrap_or(0);
        let (counts, has_label) = (&tally[at], tally[at].places[slot].has_label);
        let has_pods = has_label && counts.at(slot) + change(at) > 0;
        match &rules[at].effect {
            Effect::Spread(_) if !has_label => Some(Violation::MissingLabel),
            Effect::Spread(spread) => {
                let skew = self.lowest[at].skew(spread, counts, slot, change(at));
                (skew > spread.max_skew).then_some(Violation::Skew(skew))
            }
            Effect::Affinity { is_self_affine, .. } => {
                let is_empty = |at: usize| {
                    !matches!(rules[at].effect, Effect::Affinity { .. }) || tally[at].total + change(at) == 0
                };
                let is_first = || has_label && *is_self_affine && (0..rules.len()).all(is_empty);
                (!has_pods && !is_first()).then_some(Violation::Affinity)
            }
            Effect::AntiAffinity { .. } => has_pods.then_some(Violation::AntiAffinity),
            Effect::ExistingAntiAffinity => {
                // Upstream skips the plugin for a pod without required terms that no placed pod repels, whatever nominees ask.
                let needs_plugin = |(rule, counts): (&Rule, &Counts)| match rule.effect {
                    Effect::Spread(_) => false,
                    Effect::ExistingAntiAffinity => counts.total > 0,
                    _ => true,
                };
                (has_pods && rules.iter().zip(tally).any(needs_plugin))
                    .then_some(Violation::ExistingAntiAffinity)
            }
            Effect::Score(_) => unreachable!("a hard rule does not score"),
        }
    }

    fn node(&self, slot: Slot) -> &'a Node {
        self.nodes.node[slot].as_ref().expect("a searched node exists")
    }
}
