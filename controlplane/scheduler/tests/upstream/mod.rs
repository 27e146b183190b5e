//! Decisions of upstream's scheduler, and ours after the same steps.
//!
//! A case is a cluster from a seed, changes of it and pods to decide on. `tests/fixtures/kubernetes/scheduling/` holds the answers
//! of `tests/peers/scheduler`, which links the scheduler of the pinned Kubernetes release. Compared are, for every pod: the chosen
//! node or the message; for every node the rejecting plugin with its reasons, or each plugin's score and the total; and for
//! preemption every candidate with its victims, and the choice among them.
//!
//! ```text
//! cargo test -p keelson-scheduler --test scheduler upstream::
//! KEELSON_SCHEDULING=live KEELSON_SCHEDULING_SEED=7 ...    # other cases, decided by both
//! KEELSON_SCHEDULING=record ...                            # record again: another generator, or a new release
//! KEELSON_SCHEDULING_KEEP=FOLDER ...                       # keep the cases that differ, as input for tests/peers/scheduler
//! ```

mod oracle;
mod ours;
mod profiles;
mod random;
mod relations;
mod resources;
mod session;
mod volumes;
mod world;

use std::path::Path;

use oracle::{OUTDATED, Oracle};
use random::Random;
use session::Session;
use world::Mix;

const AFFINITY: &str = "InterPodAffinity: node(s) didn't match pod affinity rules";
const ANTI_AFFINITY: &str = "InterPodAffinity: node(s) didn't match pod anti-affinity rules";
const EXISTING: &str = "InterPodAffinity: node(s) didn't satisfy existing pods anti-affinity rules";
const SKEW: &str = "PodTopologySpread: node(s) didn't match pod topology spread constraints\"";
const PREEMPTS: &str = "preemption: found a potential placement";
const TERMINATING: &str = "preemption: not eligible due to a terminating pod on the nominated node.";

/// The defaults of the families.
fn plain() -> Mix {
    Mix { questions: 8, ..Mix::default() }
}

#[test]
fn rules_of_single_nodes_are_upstreams() {
    let texts = [
        "NodeUnschedulable: node(s) were unschedulable",
        "TaintToleration: node(s) had untolerated taint(s)",
        "NodeAffinity: node(s) didn't match Pod's node affinity/selector",
        "node(s) didn't satisfy plugin(s) [NodeAffinity]",
        "pod affinity terms conflict",
        "NodePorts: node(s) didn't have free ports for the requested pod ports",
        "Too many pods",
        "Insufficient cpu",
        "Insufficient memory",
        "Insufficient ephemeral-storage",
        "Insufficient example.com/gpu",
        "Insufficient hugepages-2Mi",
    ];
    let scorers = [
        "TaintToleration",
        "NodeAffinity",
        "NodeResourcesFit",
        "NodeResourcesBalancedAllocation",
        "ImageLocality",
    ];
    generated("nodes", 500, Mix { varied: 100, large: 3, ..plain() }, &texts, &scorers);
}

#[test]
fn affinity_between_pods_is_upstreams() {
    let mix = Mix { affinity: 70, ..plain() };
    generated("affinity", 250, mix, &[AFFINITY, ANTI_AFFINITY, EXISTING], &["InterPodAffinity"]);
}

#[test]
fn spreading_is_upstreams() {
    let mix = Mix { spreading: 60, ..plain() };
    generated("spreading", 250, mix, &[SKEW, "(missing required label)"], &["PodTopologySpread"]);
}

#[test]
fn nominated_pods_count_as_upstream() {
    let mix = Mix { affinity: 50, spreading: 40, crowded: 40, nominated: 5, changes: 1, ..plain() };
    generated("nominated", 150, mix, &[AFFINITY, ANTI_AFFINITY, EXISTING, SKEW, PREEMPTS, TERMINATING], &[]);
}

#[test]
fn profiles_and_sampling_are_upstreams() {
    let mix = Mix { varied: 65, affinity: 35, spreading: 25, profiles: 100, large: 8, ..plain() };
    let texts = ["NodeAffinity: node(s) didn't match scheduler-enforced node affinity", " total=0\""];
    let scorers =
        ["NodeResourcesFit", "NodeResourcesBalancedAllocation", "InterPodAffinity", "PodTopologySpread"];
    generated("profiles", 250, mix, &texts, &scorers);
}

#[test]
fn preemption_is_upstreams() {
    let mix = Mix { affinity: 25, spreading: 20, crowded: 100, large: 3, changes: 1, ..plain() };
    let texts = [
        PREEMPTS,
        TERMINATING,
        "preemption: not eligible due to preemptionPolicy=Never.",
        "No preemption victims found for incoming pod",
        "Preemption is not helpful for scheduling",
        "preempting 4 victims",
        "\"violations\":1",
        "\"violations\":2",
        // A tie.
        "\"preempts\":[\"node-0\",",
    ];
    generated("preemption", 200, mix, &texts, &[]);
}

#[test]
fn the_choice_among_a_hundred_candidates_is_upstreams() {
    let mix = Mix { affinity: 15, spreading: 15, crowded: 100, large: 100, is_packed: true, ..plain() };
    let play = |random: &mut Random, session: &mut Session| world::play(random, session, mix);
    let answers = compare("candidates", 10, play, &[PREEMPTS, "\"violations\":1"], &[]);
    let most = answers.split("\"candidates\":").map(|one| one.matches("\"victims\":").count()).max();
    assert_eq!(most, Some(100));
}

#[test]
fn decisions_stay_upstreams_while_the_cluster_changes() {
    let mix = Mix { affinity: 50, spreading: 40, crowded: 20, changes: 4, questions: 40, ..plain() };
    let scorers = ["InterPodAffinity", "PodTopologySpread", "ImageLocality"];
    generated("changes", 70, mix, &[AFFINITY, ANTI_AFFINITY, EXISTING, SKEW, PREEMPTS], &scorers);
}

#[test]
fn volumes_and_declared_features_are_upstreams() {
    let play = |random: &mut Random, session: &mut Session| session.play(&volumes::case(random));
    compare("volumes", 250, play, volumes::REASONS, &["VolumeBinding"]);
}

fn generated(family: &str, cases: u64, mix: Mix, texts: &[&str], scorers: &[&str]) {
    compare(family, cases, |random, session| world::play(random, session, mix), texts, scorers);
}

/// Plays the cases of a family, and returns upstream's answers. They must have each of the texts, and many different scores of each
/// scorer.
fn compare(
    family: &str,
    cases: u64,
    play: impl Fn(&mut Random, &mut Session),
    texts: &[&str],
    scorers: &[&str],
) -> String {
    let word = |name| std::env::var(name).unwrap_or_default();
    let command = word("KEELSON_SCHEDULING");
    let (mut oracle, mut recorded, seed) = match command.as_str() {
        "" => (Oracle::Recorded(oracle::Case::default()), oracle::recorded(family).into_iter(), 0),
        "live" => {
            (Oracle::live(), Vec::new().into_iter(), word("KEELSON_SCHEDULING_SEED").parse().unwrap_or(1))
        }
        "record" => (Oracle::live(), Vec::new().into_iter(), 0),
        other => panic!("KEELSON_SCHEDULING={other} is no command; the head of this file names them"),
    };
    let first = family.bytes().map(u64::from).sum::<u64>() << 48 | seed << 16;
    let (mut answers, mut differences) = (String::new(), Vec::new());
    for number in 0..cases {
        if let Oracle::Recorded(case) = &mut oracle {
            *case = recorded.next().expect(OUTDATED);
        }
        let mut session = Session::new(&mut oracle);
        play(&mut Random(first + number), &mut session);
        let outcome = session.finish();
        if let Oracle::Recorded(case) = &oracle {
            assert_eq!(case.digest, outcome.case.digest, "{OUTDATED}");
        }
        answers.extend([&serde_json::to_string(&outcome.case).expect("JSON"), "\n"]);
        if let Some((difference, requests)) = outcome.difference {
            differences.push(format!("case {number}, {difference}"));
            if let Ok(folder) = std::env::var("KEELSON_SCHEDULING_KEEP") {
                let kept = Path::new(&folder).join(format!("{family}-{number}"));
                std::fs::write(kept.with_extension("jsonl"), requests).expect("the folder exists");
                std::fs::write(kept.with_extension("txt"), difference).expect("the folder exists");
            }
        }
    }
    if command == "record" {
        oracle::record(family, &answers);
    }
    let shown = differences[..differences.len().min(3)].join("\n");
    assert!(differences.is_empty(), "{} of {cases} cases differ:\n{shown}", differences.len());
    if command != "live" {
        assert_covered(&answers, texts, scorers);
    }
    answers
}

fn assert_covered(answers: &str, texts: &[&str], scorers: &[&str]) {
    let missing: Vec<_> = texts.iter().filter(|text| !answers.contains(**text)).collect();
    assert!(missing.is_empty(), "no answer has {missing:?}");
    for scorer in scorers {
        let start = format!(" {scorer}=");
        let scores = answers.split(&start).skip(1).filter_map(|rest| rest.split(' ').next());
        let scores: std::collections::BTreeSet<_> = scores.collect();
        assert!(scores.len() >= 4, "{scorer} has only the scores {scores:?}");
    }
}
