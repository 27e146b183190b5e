//! The reader of a KubeSchedulerConfiguration against a recording of upstream's.
//!
//! To record it again, after a change of the cases or of the release:
//!
//! ```sh
//! cases=$PWD/tests/fixtures/kubernetes/scheduler-configurations
//! go -C tests/peers/scheduler run ./configuration <$cases.txt >$cases.jsonl
//! ```

use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::TopologySpreadConstraint;
use keelson_scheduler::config::{ConfigurationFile, LeaderElectionSettings};
use keelson_scheduler::{
    Configuration, DefaultPreemptionArgs, InterPodAffinityArgs, NodeResourcesFitArgs, Profile,
    ScoringStrategy, Shape, VolumeBindingArgs,
};
use keelson_schema::go::duration;
use serde::Deserialize;
use serde_json::Value;

const CASES: &str = include_str!("../../../tests/fixtures/kubernetes/scheduler-configurations.txt");
const RECORDING: &str = include_str!("../../../tests/fixtures/kubernetes/scheduler-configurations.jsonl");
const HEAD: &str = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration";

/// The heading and the file of each case, with upstream's answer.
fn cases() -> Vec<(&'static str, String, Value)> {
    let (texts, answers): (Vec<_>, Vec<_>) =
        (CASES.split("\n=== ").skip(1).collect(), RECORDING.lines().collect());
    assert!(texts.len() == answers.len() && texts.len() > 100, "record the cases again");
    let case = |(text, answer): (&'static str, &str)| {
        let (heading, file) = text.split_once('\n').unwrap_or((text, ""));
        let answer: Value = serde_json::from_str(answer).unwrap();
        assert_eq!(answer["name"], heading, "record the cases again");
        (
            heading,
            file.replace("<HEAD>", HEAD).replace("<BOM>", "\u{feff}").replace("<CR>", "\r") + "\n",
            answer,
        )
    };
    texts.into_iter().zip(answers).map(case).collect()
}

fn each<T>(list: &Value, read: impl Fn(&Value) -> T) -> Vec<T> {
    list.as_array().into_iter().flatten().map(read).collect()
}

fn text(value: &Value) -> Arc<str> {
    value.as_str().unwrap().into()
}

fn number(value: &Value) -> i64 {
    value.as_i64().unwrap()
}

fn seconds(value: &Value) -> Duration {
    Duration::from_secs(value.as_u64().unwrap())
}

fn shape(points: &Value) -> Shape {
    Shape(each(points, |point| (number(&point["utilization"]), number(&point["score"]))))
}

/// Compares a profile with the recorded one. Upstream has no arguments for a plugin that is disabled everywhere.
fn compare(heading: &str, ours: &Profile, recorded: &Value, percentage: i64) {
    let at = |point: &str| {
        let mut names = each(&recorded["points"][point], |name| text(name).to_string());
        names.retain(|name| !name.starts_with("DynamicResources"));
        names
    };
    let filters: Vec<String> = ours.filters.iter().map(ToString::to_string).collect();
    let scores: Vec<String> =
        ours.scores.iter().map(|(plugin, weight)| format!("{plugin}={weight}")).collect();
    assert_eq!((filters, scores), (at("filter"), at("score")), "{heading}");

    let args = |plugin: &str| recorded["args"].get(plugin);
    let defaults = Profile::default();
    let expected = Profile {
        scheduler_name: text(&recorded["name"]),
        percentage_of_nodes_to_score: recorded["percentage"].as_i64().unwrap_or(percentage) as usize,
        filters: ours.filters.clone(),
        scores: ours.scores.clone(),
        honors_gates: at("preEnqueue").contains(&"SchedulingGates".to_owned()),
        preemption: args("DefaultPreemption").filter(|_| at("postFilter") == ["DefaultPreemption"]).map(
            |args| DefaultPreemptionArgs {
                min_candidate_nodes_percentage: number(&args["minCandidateNodesPercentage"]) as usize,
                min_candidate_nodes_absolute: number(&args["minCandidateNodesAbsolute"]) as usize,
            },
        ),
        node_resources_fit: args("NodeResourcesFit").map_or(defaults.node_resources_fit, |args| {
            let strategy = &args["scoringStrategy"];
            NodeResourcesFitArgs {
                ignored_resources: each(&args["ignoredResources"], text),
                ignored_resource_groups: each(&args["ignoredResourceGroups"], text),
                strategy: match &*text(&strategy["type"]) {
                    "LeastAllocated" => ScoringStrategy::LeastAllocated,
                    "MostAllocated" => ScoringStrategy::MostAllocated,
                    _ => ScoringStrategy::RequestedToCapacityRatio(shape(
                        &strategy["requestedToCapacityRatio"]["shape"],
                    )),
                },
                resources: each(&strategy["resources"], |one| (text(&one["name"]), number(&one["weight"]))),
            }
        }),
        balanced_resources: args("NodeResourcesBalancedAllocation")
            .map_or(defaults.balanced_resources, |args| each(&args["resources"], |one| text(&one["name"]))),
        added_affinity: args("NodeAffinity").and_then(|args| args.get("addedAffinity")).map_or(
            defaults.added_affinity,
            // Go writes a selector without terms as null.
            |added| serde_json::from_str(&added.to_string().replace(":null", ":[]")).unwrap(),
        ),
        inter_pod_affinity: args("InterPodAffinity").map_or(defaults.inter_pod_affinity, |args| {
            InterPodAffinityArgs {
                hard_pod_affinity_weight: number(&args["hardPodAffinityWeight"]),
                ignore_preferred_terms_of_existing_pods: args["ignorePreferredTermsOfExistingPods"] == true,
            }
        }),
        default_constraints: args("PodTopologySpread").filter(|args| args["defaultingType"] == "List").map(
            |args| {
                each(&args["defaultConstraints"], |one| TopologySpreadConstraint {
                    match_label_keys: Vec::new(),
                    ..TopologySpreadConstraint::deserialize(one).unwrap()
                })
            },
        ),
        volume_binding: args("VolumeBinding").map_or(defaults.volume_binding, |args| VolumeBindingArgs {
            bind_timeout: seconds(&args["bindTimeoutSeconds"]),
            shape: shape(&args["shape"]),
        }),
    };
    assert_eq!(*ours, expected, "{heading}");
}

#[test]
fn accepted_files_give_upstreams_plugins_weights_and_arguments() {
    for (heading, file, answer) in cases().into_iter().filter(|(heading, ..)| !heading.contains(" -> ")) {
        assert_eq!(answer["error"], Value::Null, "{heading}");
        let ours =
            ConfigurationFile::parse(file.as_bytes()).unwrap_or_else(|error| panic!("{heading}: {error}"));
        let (settings, configuration) = (&answer["settings"], &ours.configuration);
        // The one default that differs.
        let is_given = file.contains("percentageOfNodesToScore");
        let percentage = if is_given { number(&settings["percentageOfNodesToScore"]) } else { 100 };
        let recorded = answer["profiles"].as_array().unwrap();
        assert_eq!(configuration.profiles.len(), recorded.len(), "{heading}");
        for (profile, recorded) in configuration.profiles.iter().zip(recorded) {
            compare(heading, profile, recorded, percentage);
        }
        assert_eq!(
            [configuration.pod_initial_backoff, configuration.pod_max_backoff],
            ["podInitialBackoffSeconds", "podMaxBackoffSeconds"].map(|name| seconds(&settings[name])),
            "{heading}"
        );
        let election = &settings["leaderElection"];
        let time = |name: &str| duration::parse_unsigned(&text(&election[name])).unwrap();
        let expected = LeaderElectionSettings {
            leader_elect: election["leaderElect"] == true,
            resource_name: text(&election["resourceName"]).to_string(),
            resource_namespace: text(&election["resourceNamespace"]).to_string(),
            lease_duration: time("leaseDuration"),
            renew_deadline: time("renewDeadline"),
            retry_period: time("retryPeriod"),
        };
        assert_eq!(ours.leader_election, expected, "{heading}");
        let kubeconfig = ours.kubeconfig.unwrap_or_default();
        assert_eq!(kubeconfig.to_str(), settings["clientConnection"]["kubeconfig"].as_str(), "{heading}");
    }
}

#[test]
fn files_that_upstream_refuses_or_that_are_unsupported_are_refused_by_field() {
    for (heading, file, answer) in cases() {
        let Some((_, path)) = heading.split_once(" -> ") else { continue };
        let unsupported = path.strip_prefix("unsupported ");
        assert_eq!(answer["error"].is_null(), unsupported.is_some(), "{heading}: {}", answer["error"]);
        let error = Configuration::parse(file.as_bytes()).expect_err(heading);
        assert_eq!(error.path, unsupported.unwrap_or(path).trim_matches('.'), "{heading}: {error}");
    }
}

#[test]
fn a_file_without_settings_is_the_default() {
    for rest in ["", "\nprofiles: [{}]"] {
        assert_eq!(
            ConfigurationFile::parse(format!("{HEAD}{rest}").as_bytes()),
            Ok(ConfigurationFile::default())
        );
    }
}

#[test]
fn an_error_names_the_field_the_value_and_the_allowed_values() {
    let error =
        |rest: &str| Configuration::parse(format!("{HEAD}\n{rest}").as_bytes()).unwrap_err().to_string();
    assert_eq!(
        error("percentageOfNodesToScore: 101"),
        "percentageOfNodesToScore: invalid value 101; give a whole number from 0 to 100"
    );
    assert_eq!(
        error("profiles: [{plugins: {bind: {enabled: [{name: Mine}]}}}]"),
        "profiles[0].plugins.bind.enabled[0].name: there is no plugin \"Mine\"; remove it, or give one of DefaultBinder"
    );
    assert_eq!(
        error("leaderElection: {renewDeadline: 6s, retryPeriod: 5s}"),
        "leaderElection.renewDeadline: invalid value 6s; give more than 1.2 times retryPeriod, which is 5s"
    );
}

#[test]
fn entries_that_name_no_plugin_give_warnings() {
    let profile =
        "plugins: {score: {disabled: [{name: '*'}, {name: Locality}]}}, pluginConfig: [{name: Fit}]";
    let file = ConfigurationFile::parse(format!("{HEAD}\nprofiles: [{{{profile}}}]").as_bytes()).unwrap();
    assert_eq!(
        file.warnings,
        [
            "profiles[0].pluginConfig[0]: ignored, since the plugin \"Fit\" does not exist",
            "profiles[0].plugins.score.disabled[1].name: there is no plugin \"Locality\" to disable",
        ]
    );
}
