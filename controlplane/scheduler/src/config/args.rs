//! The `pluginConfig` of a profile: the arguments of plugins, with upstream's defaults and ranges.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/apis/config/{v1,validation}`.

use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{
    NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PreferredSchedulingTerm,
    TopologySpreadConstraint,
};
use keelson_schema::names;

use super::field::{Field, INTEGER_MAX, Result};
use super::{API_VERSION, plugins};
use crate::profile::{DefaultPreemptionArgs, Profile, ScoringStrategy, Shape};

/// A reader of one plugin's arguments into a profile that has the defaults.
type Reader = fn(&Field<'_>, &mut Profile) -> Result<()>;

/// The plugins that have arguments.
const READERS: [(&str, Reader); 8] = [
    ("DefaultPreemption", default_preemption),
    ("DynamicResources", dynamic_resources),
    ("InterPodAffinity", inter_pod_affinity),
    ("NodeAffinity", node_affinity),
    ("NodeResourcesBalancedAllocation", balanced_allocation),
    ("NodeResourcesFit", node_resources_fit),
    ("PodTopologySpread", pod_topology_spread),
    ("VolumeBinding", volume_binding),
];

/// Plugins of earlier releases, whose arguments upstream refuses.
const REMOVED: [&str; 4] = ["AzureDiskLimits", "CinderLimits", "EBSLimits", "GCEPDLimits"];

/// Sets the arguments of a profile that has the default ones.
pub(super) fn apply(list: &Field<'_>, profile: &mut Profile, warnings: &mut Vec<String>) -> Result<()> {
    let mut seen = Vec::new();
    for entry in list.items()? {
        let [field, args] = entry.fields(["name", "args"])?;
        let name = field.text()?;
        if seen.contains(&name) {
            return Err(field.duplicate());
        }
        seen.push(name);
        if REMOVED.contains(&name) {
            let remedy = "remove the entry; NodeVolumeLimits checks the limits of CSI drivers";
            return Err(field.error(format!("the plugin {name:?} no longer exists"), remedy));
        }
        let Some((_, read)) = READERS.iter().find(|(known, _)| *known == name) else {
            let reason = if plugins::exists(name) { "takes no arguments" } else { "does not exist" };
            warnings.push(format!("{}: ignored, since the plugin {name:?} {reason}", entry.path));
            continue;
        };
        let kind = format!("{name}Args");
        args.get("apiVersion").choice(&[API_VERSION], API_VERSION)?;
        args.get("kind").choice(&[&kind], &kind)?;
        read(&args, profile)?;
    }
    Ok(())
}

/// The fields of a plugin's arguments, which may also state their type.
fn fields<'a, const N: usize>(args: &Field<'a>, names: [&str; N]) -> Result<[Field<'a>; N]> {
    args.allow_only(&[&names[..], &["apiVersion", "kind"][..]].concat())?;
    Ok(names.map(|name| args.get(name)))
}

/// The items of a list, each read by a function.
fn each<'a, T>(list: &Field<'a>, read: impl Fn(&Field<'a>) -> Result<T>) -> Result<Vec<T>> {
    list.items()?.iter().map(read).collect()
}

fn default_preemption(args: &Field<'_>, profile: &mut Profile) -> Result<()> {
    let [percentage, absolute] = fields(args, ["minCandidateNodesPercentage", "minCandidateNodesAbsolute"])?;
    let defaults = DefaultPreemptionArgs::default();
    let read = DefaultPreemptionArgs {
        min_candidate_nodes_percentage: percentage.count(100, defaults.min_candidate_nodes_percentage)?,
        min_candidate_nodes_absolute: absolute.count(INTEGER_MAX, defaults.min_candidate_nodes_absolute)?,
    };
    if read.min_candidate_nodes_percentage == 0 && read.min_candidate_nodes_absolute == 0 {
        return Err(percentage.invalid("more than 0, here or for minCandidateNodesAbsolute"));
    }
    profile.preemption = Some(read);
    Ok(())
}

/// Checks only: the plugin does not run.
fn dynamic_resources(args: &Field<'_>, _: &mut Profile) -> Result<()> {
    let [filter_timeout, binding_timeout] = fields(args, ["filterTimeout", "bindingTimeout"])?;
    filter_timeout.duration()?;
    match binding_timeout.duration()? {
        Some(timeout) if timeout < Duration::from_secs(1) => Err(binding_timeout.invalid("at least 1s")),
        _ => Ok(()),
    }
}

fn inter_pod_affinity(args: &Field<'_>, profile: &mut Profile) -> Result<()> {
    let [weight, ignore] = fields(args, ["hardPodAffinityWeight", "ignorePreferredTermsOfExistingPods"])?;
    let own = &mut profile.inter_pod_affinity;
    own.hard_pod_affinity_weight = weight.integer(0..=100, own.hard_pod_affinity_weight)?;
    own.ignore_preferred_terms_of_existing_pods = ignore.switch(false)?;
    Ok(())
}

fn node_affinity(args: &Field<'_>, profile: &mut Profile) -> Result<()> {
    let [added] = fields(args, ["addedAffinity"])?;
    let [required, preferred] = added.fields([
        "requiredDuringSchedulingIgnoredDuringExecution",
        "preferredDuringSchedulingIgnoredDuringExecution",
    ])?;
    if required.is_set() {
        let [terms] = required.fields(["nodeSelectorTerms"])?;
        profile.added_affinity.required = Some(NodeSelector { node_selector_terms: each(&terms, term)? });
    }
    profile.added_affinity.preferred = each(&preferred, |written| {
        let [weight, preference] = written.fields(["weight", "preference"])?;
        Ok(PreferredSchedulingTerm {
            weight: weight.integer(0..=100, 0)? as i32,
            preference: term(&preference)?,
        })
    })?;
    Ok(())
}

fn term(written: &Field<'_>) -> Result<NodeSelectorTerm> {
    let [expressions, fields] = written.fields(["matchExpressions", "matchFields"])?;
    Ok(NodeSelectorTerm {
        match_expressions: each(&expressions, label_requirement)?,
        match_fields: each(&fields, field_requirement)?,
    })
}

fn label_requirement(written: &Field<'_>) -> Result<NodeSelectorRequirement> {
    let [key, operator, list] = written.fields(["key", "operator", "values"])?;
    let operator = operator.choice(&["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"], "")?;
    let values = each(&list, |value| value.name(names::label_value).map(Box::<str>::from))?;
    let (is_valid, expected) = match operator {
        "In" | "NotIn" => (!values.is_empty(), "at least one value"),
        "Gt" | "Lt" => (matches!(&values[..], [value] if value.parse::<i64>().is_ok()), "one whole number"),
        _ => (values.is_empty(), "no values"),
    };
    if !is_valid {
        return Err(list.invalid(format!("{expected} for the operator {operator}")));
    }
    Ok(NodeSelectorRequirement { key: key.name(names::label_key)?.into(), operator: operator.into(), values })
}

fn field_requirement(written: &Field<'_>) -> Result<NodeSelectorRequirement> {
    let [key, operator, list] = written.fields(["key", "operator", "values"])?;
    let operator = operator.choice(&["In", "NotIn"], "")?;
    let values = each(&list, |value| value.text().map(Box::<str>::from))?;
    if values.len() != 1 {
        return Err(list.invalid("exactly one value"));
    }
    Ok(NodeSelectorRequirement { key: key.text()?.into(), operator: operator.into(), values })
}

/// A resource and its weight, for which 0 means 1.
fn resource(written: &Field<'_>, weight_max: i64) -> Result<(Arc<str>, i64)> {
    let [name, weight] = written.fields(["name", "weight"])?;
    Ok((name.text()?.into(), weight.integer(0..=weight_max, 0)?.max(1)))
}

fn balanced_allocation(args: &Field<'_>, profile: &mut Profile) -> Result<()> {
    let [list] = fields(args, ["resources"])?;
    let mut resources = Vec::new();
    for written in list.items()? {
        let (name, _) = resource(&written, 1)?;
        if resources.contains(&name) {
            return Err(written.get("name").duplicate());
        }
        resources.push(name);
    }
    if !resources.is_empty() {
        profile.balanced_resources = resources;
    }
    Ok(())
}

fn node_resources_fit(args: &Field<'_>, profile: &mut Profile) -> Result<()> {
    let [ignored, groups, strategy] =
        fields(args, ["ignoredResources", "ignoredResourceGroups", "scoringStrategy"])?;
    let own = &mut profile.node_resources_fit;
    own.ignored_resources = each(&ignored, |name| name.name(names::label_key).map(Arc::from))?;
    own.ignored_resource_groups = each(&groups, |group| match group.name(names::label_key)? {
        name if name.contains('/') => Err(group.invalid("the part of a resource's name before the slash")),
        name => Ok(Arc::from(name)),
    })?;
    if !strategy.is_set() {
        return Ok(());
    }
    let [kind, resources, ratio] = strategy.fields(["type", "resources", "requestedToCapacityRatio"])?;
    let [points] = ratio.fields(["shape"])?;
    own.strategy = match kind.choice(&["LeastAllocated", "MostAllocated", "RequestedToCapacityRatio"], "")? {
        "RequestedToCapacityRatio" => ScoringStrategy::RequestedToCapacityRatio(
            shape(&points)?.ok_or_else(|| points.invalid("at least one point with utilization and score"))?,
        ),
        other if ratio.is_set() => {
            let remedy = "remove it, or give the type RequestedToCapacityRatio";
            return Err(ratio.error(format!("it is not allowed with the type {other}"), remedy));
        }
        "MostAllocated" => ScoringStrategy::MostAllocated,
        _ => ScoringStrategy::LeastAllocated,
    };
    let resources = each(&resources, |written| resource(written, 100))?;
    if !resources.is_empty() {
        own.resources = resources;
    }
    Ok(())
}

/// A shape; none without points.
fn shape(list: &Field<'_>) -> Result<Option<Shape>> {
    let mut points: Vec<(i64, i64)> = Vec::new();
    for written in list.items()? {
        let [utilization, score] = written.fields(["utilization", "score"])?;
        let point = (utilization.integer(0..=100, 0)?, score.integer(0..=10, 0)?);
        if let Some((before, _)) = points.last().filter(|(before, _)| *before >= point.0) {
            return Err(utilization.invalid(format!("more than {before}: the points must ascend")));
        }
        points.push(point);
    }
    Ok((!points.is_empty()).then_some(Shape(points)))
}

fn pod_topology_spread(args: &Field<'_>, profile: &mut Profile) -> Result<()> {
    let [list, defaulting] = fields(args, ["defaultConstraints", "defaultingType"])?;
    let mut constraints: Vec<TopologySpreadConstraint> = Vec::new();
    for written in list.items()? {
        let new = constraint(&written)?;
        let (key, action) = (&new.topology_key, &new.when_unsatisfiable);
        if constraints.iter().any(|old| old.topology_key == *key && old.when_unsatisfiable == *action) {
            let remedy = "give one constraint for each topologyKey and whenUnsatisfiable";
            return Err(written.error(format!("duplicate value {{{key}, {action}}}"), remedy));
        }
        constraints.push(new);
    }
    if defaulting.choice(&["System", "List"], "System")? == "List" {
        profile.default_constraints = Some(constraints);
    } else if !constraints.is_empty() {
        return Err(defaulting.invalid("List, or remove defaultConstraints"));
    }
    Ok(())
}

fn constraint(written: &Field<'_>) -> Result<TopologySpreadConstraint> {
    let [max_skew, key, action, selector, min_domains, affinity_policy, taints_policy, label_keys] = written
        .fields([
            "maxSkew",
            "topologyKey",
            "whenUnsatisfiable",
            "labelSelector",
            "minDomains",
            "nodeAffinityPolicy",
            "nodeTaintsPolicy",
            "matchLabelKeys",
        ])?;
    if selector.is_set() {
        let remedy = "remove it: the selector is that of the pod's Services and controller";
        return Err(selector.error("a default constraint cannot have one", remedy));
    }
    // Upstream replaces the selector that these keys would extend.
    each(&label_keys, Field::text)?;
    let positive = |field: &Field<'_>| field.integer(1..=INTEGER_MAX, 0).map(|number| number as i32);
    let policy = |field: &Field<'_>| {
        let word = if field.is_set() { field.choice(&["Honor", "Ignore"], "") } else { Ok("") };
        word.map(Arc::<str>::from)
    };
    Ok(TopologySpreadConstraint {
        max_skew: positive(&max_skew)?,
        topology_key: key.name(names::label_key)?.into(),
        when_unsatisfiable: action.choice(&["DoNotSchedule", "ScheduleAnyway"], "")?.into(),
        min_domains: min_domains.is_set().then(|| positive(&min_domains)).transpose()?,
        node_affinity_policy: policy(&affinity_policy)?,
        node_taints_policy: policy(&taints_policy)?,
        ..TopologySpreadConstraint::default()
    })
}

fn volume_binding(args: &Field<'_>, profile: &mut Profile) -> Result<()> {
    let [timeout, points] = fields(args, ["bindTimeoutSeconds", "shape"])?;
    let own = &mut profile.volume_binding;
    own.bind_timeout = timeout.seconds(0, own.bind_timeout)?;
    if let Some(shape) = shape(&points)? {
        own.shape = shape;
    }
    Ok(())
}
