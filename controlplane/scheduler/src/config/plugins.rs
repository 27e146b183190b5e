//! The `plugins` of a profile: the defaults, changed by `multiPoint` and then by each extension point.
//!
//! The core runs a plugin's PreFilter with its Filter, and its PreScore with its Score. A file that separates them is refused
//! where upstream would then decide differently, or fail.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/apis/config/v1` (`mergePlugins`), `pkg/scheduler/framework/runtime`
//! (`expandMultiPointPlugins`).

use super::field::{Field, INTEGER_MAX, Result};
use crate::plugins::Plugin;
use crate::profile::Profile;

const MULTI_POINT: &str = "multiPoint";
const PRE_ENQUEUE: &str = "preEnqueue";
const QUEUE_SORT: &str = "queueSort";
const PRE_FILTER: &str = "preFilter";
const FILTER: &str = "filter";
const POST_FILTER: &str = "postFilter";
const PRE_SCORE: &str = "preScore";
const SCORE: &str = "score";
const RESERVE: &str = "reserve";
const PRE_BIND: &str = "preBind";
const BIND: &str = "bind";
const PLACEMENT_SCORE: &str = "placementScore";
const POD_GROUP_POST_FILTER: &str = "podGroupPostFilter";

/// The fields of `plugins`: `multiPoint`, then the extension points.
const SETS: [&str; 16] = [
    MULTI_POINT,
    PRE_ENQUEUE,
    QUEUE_SORT,
    PRE_FILTER,
    FILTER,
    POST_FILTER,
    PRE_SCORE,
    SCORE,
    RESERVE,
    "permit",
    PRE_BIND,
    BIND,
    "postBind",
    "placementGenerate",
    PLACEMENT_SCORE,
    POD_GROUP_POST_FILTER,
];

/// A plugin of upstream's default profile.
struct Known {
    name: &'static str,
    /// The core's plugin, if it filters or scores.
    plugin: Option<Plugin>,
    /// The default weight of its score.
    weight: i64,
    /// The extension points that it implements.
    points: &'static [&'static str],
}

impl Known {
    const fn of(plugin: Plugin, name: &'static str, weight: i64, points: &'static [&'static str]) -> Known {
        Known { name, plugin: Some(plugin), weight, points }
    }

    const fn other(name: &'static str, points: &'static [&'static str]) -> Known {
        Known { name, plugin: None, weight: 1, points }
    }
}

const FILTERS: &[&str] = &[PRE_FILTER, FILTER];
const FILTERS_AND_SCORES: &[&str] = &[PRE_FILTER, FILTER, PRE_SCORE, SCORE];

/// In upstream's order.
const KNOWN: &[Known] = &[
    Known::other("SchedulingGates", &[PRE_ENQUEUE]),
    Known::other("PrioritySort", &[QUEUE_SORT]),
    Known::of(Plugin::NodeName, "NodeName", 1, FILTERS),
    Known::of(Plugin::NodeUnschedulable, "NodeUnschedulable", 1, FILTERS),
    Known::of(Plugin::TaintToleration, "TaintToleration", 3, FILTERS_AND_SCORES),
    Known::of(Plugin::NodeAffinity, "NodeAffinity", 2, FILTERS_AND_SCORES),
    Known::of(Plugin::NodePorts, "NodePorts", 1, FILTERS),
    Known::of(
        Plugin::NodeResourcesFit,
        "NodeResourcesFit",
        1,
        &[PRE_FILTER, FILTER, PRE_SCORE, SCORE, PLACEMENT_SCORE],
    ),
    Known::of(Plugin::VolumeRestrictions, "VolumeRestrictions", 1, FILTERS),
    Known::of(Plugin::NodeVolumeLimits, "NodeVolumeLimits", 1, FILTERS),
    Known::of(
        Plugin::VolumeBinding,
        "VolumeBinding",
        1,
        &[PRE_FILTER, FILTER, PRE_SCORE, SCORE, RESERVE, PRE_BIND],
    ),
    Known::of(Plugin::VolumeZone, "VolumeZone", 1, FILTERS),
    Known::of(Plugin::PodTopologySpread, "PodTopologySpread", 2, FILTERS_AND_SCORES),
    Known::of(Plugin::InterPodAffinity, "InterPodAffinity", 2, FILTERS_AND_SCORES),
    // Accepted because upstream's own default file names it. A pod with resource claims stays pending in any case.
    Known::other(
        "DynamicResources",
        &[PRE_ENQUEUE, PRE_FILTER, FILTER, POST_FILTER, SCORE, RESERVE, PRE_BIND, POD_GROUP_POST_FILTER],
    ),
    Known::other("DefaultPreemption", &[PRE_ENQUEUE, POST_FILTER, POD_GROUP_POST_FILTER]),
    Known::of(
        Plugin::NodeResourcesBalancedAllocation,
        "NodeResourcesBalancedAllocation",
        1,
        &[PRE_SCORE, SCORE],
    ),
    Known::of(Plugin::ImageLocality, "ImageLocality", 1, &[SCORE]),
    Known::other("DefaultBinder", &[BIND]),
    Known::of(Plugin::NodeDeclaredFeatures, "NodeDeclaredFeatures", 1, FILTERS),
];

/// Upstream's plugins behind feature gates that are off by default.
const GATED: [&str; 4] =
    ["DeferredPodScheduling", "GangScheduling", "PodGroupPodsCount", "TopologyPlacementGenerator"];

/// Plugins that are enabled at the first extension point only together with the second.
const TOGETHER: [(&str, &str, &[&str]); 9] = [
    (
        FILTER,
        PRE_FILTER,
        &[
            "NodeAffinity",
            "NodePorts",
            "NodeResourcesFit",
            "VolumeRestrictions",
            "VolumeBinding",
            "VolumeZone",
            "PodTopologySpread",
            "InterPodAffinity",
            "NodeDeclaredFeatures",
        ],
    ),
    // Their PreFilter alone rejects pods.
    (PRE_FILTER, FILTER, &["NodeAffinity", "VolumeRestrictions", "VolumeBinding", "VolumeZone"]),
    (SCORE, PRE_SCORE, &["TaintToleration", "VolumeBinding", "PodTopologySpread", "InterPodAffinity"]),
    (FILTER, RESERVE, &["VolumeBinding"]),
    (FILTER, PRE_BIND, &["VolumeBinding"]),
    (PRE_SCORE, FILTER, &["VolumeBinding"]),
    (SCORE, FILTER, &["VolumeBinding"]),
    (RESERVE, FILTER, &["VolumeBinding"]),
    (PRE_BIND, FILTER, &["VolumeBinding"]),
];

/// Whether upstream has a plugin of this name.
pub(super) fn exists(name: &str) -> bool {
    GATED.contains(&name) || KNOWN.iter().any(|known| known.name == name)
}

/// An enabled plugin and its weight.
type Enabled = (&'static Known, i64);

fn find(list: &[Enabled], name: &str) -> Option<Enabled> {
    list.iter().copied().find(|(known, _)| known.name == name)
}

/// The two lists of `multiPoint` or of an extension point.
struct Set<'a> {
    enabled: Vec<Enabled>,
    disabled: Vec<&'a str>,
}

impl<'a> Set<'a> {
    fn read(sets: &Field<'a>, point: &str, warnings: &mut Vec<String>) -> Result<Set<'a>> {
        let [enabled, disabled] = sets.get(point).fields(["enabled", "disabled"])?;
        let mut set = Set { enabled: Vec::new(), disabled: Vec::new() };
        for entry in enabled.items()? {
            let [name, weight] = entry.fields(["name", "weight"])?;
            let known = implementation(&name, point)?;
            if find(&set.enabled, known.name).is_some() {
                return Err(name.duplicate());
            }
            // Without a weight a plugin has 1, not its default one.
            set.enabled.push((known, weight.integer(0..=INTEGER_MAX, 0)?.max(1)));
        }
        for entry in disabled.items()? {
            let [field, weight] = entry.fields(["name", "weight"])?;
            weight.integer(0..=INTEGER_MAX, 0)?;
            let name = field.text()?;
            if name != "*" && !exists(name) {
                warnings.push(format!("{}: there is no plugin {name:?} to disable", field.path));
            }
            set.disabled.push(name);
        }
        Ok(set)
    }

    fn disables(&self, name: &str) -> bool {
        self.disabled.iter().any(|disabled| *disabled == "*" || *disabled == name)
    }

    /// The plugins of `multiPoint`: a default one keeps its place, the others follow.
    fn over_defaults(&self) -> Vec<Enabled> {
        let kept = KNOWN.iter().filter(|known| !self.disables(known.name));
        let mut all: Vec<Enabled> =
            kept.map(|known| find(&self.enabled, known.name).unwrap_or((known, known.weight))).collect();
        all.extend(self.enabled.iter().filter(|(known, _)| self.disables(known.name)));
        all
    }

    /// The plugins of an extension point: its own that override one of `multiPoint`, the rest of `multiPoint`, its other ones.
    fn over(&self, multi_point: &[Enabled], point: &str) -> Vec<Enabled> {
        let inherited = |(known, _): &Enabled| known.points.contains(&point) && !self.disables(known.name);
        let mut inherited: Vec<Enabled> = multi_point.iter().copied().filter(inherited).collect();
        let (overriding, added): (Vec<Enabled>, Vec<Enabled>) =
            self.enabled.iter().copied().partition(|(known, _)| find(&inherited, known.name).is_some());
        inherited.retain(|(known, _)| find(&overriding, known.name).is_none());
        [overriding, inherited, added].concat()
    }
}

/// The plugin that an entry of `enabled` names.
fn implementation(field: &Field<'_>, point: &str) -> Result<&'static Known> {
    let name = field.text()?;
    let allowed = || KNOWN.iter().filter(|known| point == MULTI_POINT || known.points.contains(&point));
    allowed().find(|known| known.name == name).ok_or_else(|| {
        let problem = if GATED.contains(&name) {
            format!("the plugin {name:?} is not supported")
        } else if exists(name) {
            format!("the plugin {name:?} does not extend {point}")
        } else {
            format!("there is no plugin {name:?}")
        };
        let names: Vec<&str> = allowed().map(|known| known.name).collect();
        if names.is_empty() {
            field.error(problem, format!("remove it: no supported plugin extends {point}"))
        } else {
            field.error(problem, format!("remove it, or give one of {}", names.join(", ")))
        }
    })
}

/// Sets the filters, scores, gates and preemption of a profile that has its arguments.
pub(super) fn apply(sets: &Field<'_>, profile: &mut Profile, warnings: &mut Vec<String>) -> Result<()> {
    sets.allow_only(&SETS)?;
    let multi_point = Set::read(sets, MULTI_POINT, warnings)?.over_defaults();
    let mut points = Vec::new();
    for point in &SETS[1..] {
        points.push((*point, Set::read(sets, point, warnings)?.over(&multi_point, point)));
    }
    let at = |point: &str| points.iter().find(|(name, _)| *name == point).map_or(&[][..], |(_, list)| list);
    let has = |point: &str, name: &str| find(at(point), name).is_some();
    for (point, name) in [(QUEUE_SORT, "PrioritySort"), (BIND, "DefaultBinder")] {
        if !has(point, name) {
            let remedy = format!("enable {name}, here or under {MULTI_POINT}");
            return Err(sets.get(point).error("no plugin is enabled, and one is needed", remedy));
        }
    }
    for (point, needed, names) in TOGETHER {
        if let Some(name) = names.iter().find(|name| has(point, name) && !has(needed, name)) {
            let problem = format!("{name} is enabled at {point} but not at {needed}, which is not supported");
            let remedy = format!("enable it at both, or disable it under {MULTI_POINT}");
            return Err(sets.get(needed).error(problem, remedy));
        }
    }
    profile.filters = at(FILTER).iter().filter_map(|(known, _)| known.plugin).collect();
    profile.scores = at(SCORE).iter().filter_map(|(known, weight)| Some((known.plugin?, *weight))).collect();
    profile.honors_gates = has(PRE_ENQUEUE, "SchedulingGates");
    profile.preemption = profile.preemption.filter(|_| has(POST_FILTER, "DefaultPreemption"));
    Ok(())
}

/// Checks that a profile has the `queueSort` of the first one, as written: they share the queue.
pub(super) fn check_same_queue_sort(first: &Field<'_>, sets: &Field<'_>) -> Result<()> {
    let written = |sets: &Field<'_>| {
        let set = Set::read(sets, QUEUE_SORT, &mut Vec::new())?;
        let weight = |entry: &Field<'_>| entry.get("weight").integer(0..=INTEGER_MAX, 0);
        let enabled = sets.get(QUEUE_SORT).get("enabled").items()?;
        let weights = enabled.iter().map(weight).collect::<Result<Vec<i64>>>()?;
        Result::Ok((weights, set.disabled.into_iter().map(str::to_owned).collect::<Vec<_>>()))
    };
    if written(first)? == written(sets)? {
        return Ok(());
    }
    let problem = format!("it differs from {}", first.get(QUEUE_SORT).path);
    Err(sets.get(QUEUE_SORT).error(problem, "give the same in all profiles, or leave it out"))
}
