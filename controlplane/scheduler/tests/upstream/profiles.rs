//! KubeSchedulerConfigurations.

use serde_json::{Value, json};

use crate::upstream::random::Random;
use crate::upstream::relations;
use crate::upstream::resources::{GPU, term};

/// The `schedulerName` of each profile.
pub(crate) const NAMES: [&str; 2] = ["default-scheduler", "second"];
const FILTERS: [&str; 7] = [
    "NodeUnschedulable",
    "TaintToleration",
    "NodeAffinity",
    "NodePorts",
    "NodeResourcesFit",
    "PodTopologySpread",
    "InterPodAffinity",
];
const SCORERS: [&str; 7] = [
    "TaintToleration",
    "NodeAffinity",
    "NodeResourcesFit",
    "PodTopologySpread",
    "InterPodAffinity",
    "NodeResourcesBalancedAllocation",
    "ImageLocality",
];

/// Two profiles that differ from the default one in their plugins, weights and arguments.
pub(crate) fn configuration(random: &mut Random, percentage: u64) -> Value {
    let profiles = NAMES.map(|name| json!({ "schedulerName": name, "plugins": plugins(random), "pluginConfig": arguments(random) }));
    json!({ "percentageOfNodesToScore": percentage, "profiles": profiles })
}

/// The default profile, with listed constraints in place of the system's.
pub(crate) fn listing_constraints(random: &mut Random) -> Value {
    let profile = json!({ "schedulerName": NAMES[0], "pluginConfig": [default_constraints(random)] });
    json!({ "percentageOfNodesToScore": 100, "profiles": [profile] })
}

fn plugins(random: &mut Random) -> Value {
    let mut plugins = json!({});
    let only = |name: &str| json!([{ "name": name }]);
    match random.below(12) {
        0 => plugins["multiPoint"]["disabled"] = only(random.pick(&FILTERS)),
        1 => plugins["multiPoint"]["disabled"] = only(random.pick(&SCORERS)),
        2 => plugins["multiPoint"]["disabled"] = only("DefaultPreemption"),
        3 => plugins["postFilter"]["disabled"] = only("*"),
        4 => {
            let name = random.pick(&FILTERS);
            plugins["preFilter"]["disabled"] = only(name);
            plugins["filter"]["disabled"] = only(name);
        }
        // It runs before the others.
        5 | 6 => plugins["filter"]["enabled"] = only(random.pick(&FILTERS)),
        7 | 8 => plugins["score"]["disabled"] = only(random.pick(&SCORERS)),
        9 => plugins["score"]["disabled"] = only("*"),
        _ => {
            plugins["multiPoint"]["enabled"] =
                json!([{ "name": random.pick(&SCORERS), "weight": 1 + random.below(9) }])
        }
    }
    if plugins.get("multiPoint").is_none() && random.percent(60) {
        let mut names = random.some(3, |random| random.pick(&SCORERS));
        names.sort_unstable();
        names.dedup();
        let weighted = |name| json!({ "name": name, "weight": random.pick(&[0, 1, 2, 5, 30]) });
        plugins["score"]["enabled"] = names.into_iter().map(weighted).collect();
    }
    plugins
}

fn arguments(random: &mut Random) -> Vec<Value> {
    let mut all = Vec::new();
    if random.percent(75) {
        all.push(json!({ "name": "NodeResourcesFit", "args": fit(random) }));
    }
    if random.percent(40) {
        let resources = resources(random, &[1]);
        all.push(json!({ "name": "NodeResourcesBalancedAllocation", "args": { "resources": resources } }));
    }
    if random.percent(30) {
        let mut added = json!({});
        if random.percent(50) {
            added["requiredDuringSchedulingIgnoredDuringExecution"] =
                json!({ "nodeSelectorTerms": [term(random), term(random)] });
        }
        if random.percent(70) {
            added["preferredDuringSchedulingIgnoredDuringExecution"] =
                json!([{ "weight": 1 + random.below(100), "preference": term(random) }]);
        }
        all.push(json!({ "name": "NodeAffinity", "args": { "addedAffinity": added } }));
    }
    if random.percent(50) {
        let args = json!({
            "hardPodAffinityWeight": random.pick(&[0, 1, 10, 100]),
            "ignorePreferredTermsOfExistingPods": random.percent(40),
        });
        all.push(json!({ "name": "InterPodAffinity", "args": args }));
    }
    if random.percent(30) {
        all.push(default_constraints(random));
    }
    all
}

fn default_constraints(random: &mut Random) -> Value {
    let constraints = if random.percent(10) { Vec::new() } else { relations::constraints(random) };
    json!({ "name": "PodTopologySpread", "args": { "defaultingType": "List", "defaultConstraints": constraints } })
}

fn fit(random: &mut Random) -> Value {
    let strategy = random.pick(&["LeastAllocated", "MostAllocated", "RequestedToCapacityRatio"]);
    let mut args = json!({ "scoringStrategy": { "type": strategy } });
    if random.percent(70) {
        args["scoringStrategy"]["resources"] = resources(random, &[1, 1, 3, 100]).into();
    }
    if strategy == "RequestedToCapacityRatio" {
        let shape = random.pick(&[
            [(0, 0), (100, 10)].as_slice(),
            &[(0, 10), (100, 0)],
            &[(10, 2), (45, 9), (80, 0)],
            &[(50, 7)],
        ]);
        let points: Value =
            shape.iter().map(|(at, score)| json!({ "utilization": at, "score": score })).collect();
        args["scoringStrategy"]["requestedToCapacityRatio"] = json!({ "shape": points });
    }
    match random.below(6) {
        // Only extended resources can be ignored.
        0 => args["ignoredResources"] = json!([GPU, "cpu", "hugepages-2Mi"]),
        1 => args["ignoredResourceGroups"] = json!(["example.com"]),
        _ => {}
    }
    args
}

fn resources(random: &mut Random, weights: &[u64]) -> Vec<Value> {
    let mut resources = Vec::new();
    for (name, chance) in
        [("cpu", 85), ("memory", 75), ("ephemeral-storage", 35), (GPU, 50), ("hugepages-2Mi", 20)]
    {
        if random.percent(chance) {
            resources.push(json!({ "name": name, "weight": random.pick(weights) }));
        }
    }
    resources
}
