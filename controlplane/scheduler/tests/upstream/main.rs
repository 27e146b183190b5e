//! Decisions of upstream's scheduler, and ours on the same clusters.
//!
//! `tests/fixtures/kubernetes/scheduling.jsonl.zst` holds generated clusters with the answers of `tests/peers/scheduler`, which
//! links the plugins of the pinned Kubernetes release. Compared are, for every pending pod: the chosen node or the message, and
//! for every node the rejecting plugin with its reasons, or the normalised score of each plugin.
//!
//! ```text
//! cargo test -p keelson-scheduler --test upstream
//! KEELSON_SCHEDULING=live KEELSON_SCHEDULING_SEED=7 ...    # other clusters, decided by both
//! KEELSON_SCHEDULING=record ...                            # record again: another generator, or a new release
//! ```

mod generate;

use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Event;
use keelson_client::views::{Node, Object, Pod};
use keelson_scheduler::{Core, Explanation, Plugin, Verdict};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Clusters in the recording, with eight pending pods each.
const CLUSTERS: u64 = 1600;
const _: () = assert!(CLUSTERS * 8 >= 10_000);

/// A cluster, and what becomes of its pending pods.
#[derive(Serialize, Deserialize)]
struct Case {
    cluster: Value,
    decisions: Vec<Decision>,
}

/// What becomes of a pod, as `tests/peers/scheduler` writes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Decision {
    /// The chosen node.
    #[serde(skip_serializing_if = "String::is_empty")]
    node: String,
    /// The message of the condition, if there is none.
    #[serde(skip_serializing_if = "String::is_empty")]
    message: String,
    /// What plugins say of each node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    nodes: Vec<String>,
}

#[test]
fn decisions_are_upstreams() {
    let word = |name| std::env::var(name).unwrap_or_default();
    let seed = word("KEELSON_SCHEDULING_SEED").parse().unwrap_or(1);
    let cases = match word("KEELSON_SCHEDULING").as_str() {
        "" => recorded(),
        "live" => asked(seed * 1_000_000),
        "record" => {
            let cases = asked(0);
            record(&cases);
            cases
        }
        other => panic!("KEELSON_SCHEDULING={other} is no command; the head of this file names them"),
    };
    let (mut pods, mut differences) = (0, Vec::new());
    for (number, Case { cluster, decisions }) in cases.iter().enumerate() {
        let ours = decide(cluster);
        assert_eq!(ours.len(), decisions.len(), "every pending pod is decided on");
        for (pod, (ours, upstreams)) in ours.iter().zip(decisions).enumerate() {
            pods += 1;
            if ours != upstreams {
                differences.push(difference(number, &cluster["pending"][pod], ours, upstreams));
                // What comes later differs for this reason.
                break;
            }
        }
    }
    assert!(pods >= 10_000 || !differences.is_empty(), "{pods} pods are compared");
    let shown = differences.iter().take(5).cloned().collect::<Vec<_>>().join("\n");
    assert!(differences.is_empty(), "{} of {} clusters differ:\n{shown}", differences.len(), cases.len());
}

fn difference(cluster: usize, pod: &Value, ours: &Decision, upstreams: &Decision) -> String {
    let mut text = format!("cluster {cluster}: {pod}\n");
    let mut line = |ours: &str, upstreams: &str| {
        if ours != upstreams {
            writeln!(text, "  ours      {ours}\n  upstream  {upstreams}").expect("writing to a string");
        }
    };
    line(&ours.node, &upstreams.node);
    line(&ours.message, &upstreams.message);
    let none = String::new();
    for at in 0..ours.nodes.len().max(upstreams.nodes.len()) {
        line(ours.nodes.get(at).unwrap_or(&none), upstreams.nodes.get(at).unwrap_or(&none));
    }
    text
}

/// Decides on the pending pods of a cluster, one after the other.
fn decide(cluster: &Value) -> Vec<Decision> {
    fn read<T: DeserializeOwned>(objects: &Value) -> Vec<Arc<T>> {
        // By way of the text, as views are read.
        serde_json::from_str::<Vec<T>>(&objects.to_string())
            .expect("objects")
            .into_iter()
            .map(Arc::new)
            .collect()
    }
    let percentage = cluster["percentage"].as_u64().expect("a number");
    let mut core = Core::new(usize::try_from(percentage).expect("a percentage"));
    let now = Duration::ZERO;
    let tell = |core: &mut Core, new: Object| core.on_event(&Event::Applied { old: None, new }, now);
    read::<Node>(&cluster["nodes"]).into_iter().for_each(|node| tell(&mut core, Object::Node(node)));
    read::<Pod>(&cluster["assigned"]).into_iter().for_each(|pod| tell(&mut core, Object::Pod(pod)));
    let decide = |pod: Arc<Pod>| {
        let Explanation { nodes, decision, .. } = core.explain(&pod);
        let uid = pod.metadata.uid.clone();
        tell(&mut core, Object::Pod(pod));
        let mut made = Decision::default();
        match core.next_binding(now) {
            Some(binding) => {
                assert_eq!(binding.pod.metadata.uid, uid, "only this pod can be decided on");
                assert_eq!(
                    decision,
                    Ok(Arc::clone(&binding.node)),
                    "the explanation is that of the decision"
                );
                made.node = binding.node.to_string();
            }
            None => {
                let report = core.next_report().expect("the pod waits");
                assert_eq!(
                    decision,
                    Err(report.message.to_string()),
                    "the explanation is that of the decision"
                );
                made.message = report.message.to_string();
            }
        }
        // Upstream says nothing of nodes if its prefilter rejects the pod, or if it does not search them all.
        if percentage == 100 && !made.message.contains("pod affinity terms conflict") {
            made.nodes = nodes.iter().map(|node| format!("{}{}", node.name, text(&node.verdict))).collect();
        }
        made
    };
    read::<Pod>(&cluster["pending"]).into_iter().map(decide).collect()
}

fn text(verdict: &Verdict) -> String {
    match verdict {
        Verdict::Ineligible => " -".to_owned(),
        Verdict::Rejected { plugin, reasons } => {
            let mut reasons = reasons.clone();
            reasons.sort();
            format!(" {plugin}: {}", reasons.join(", "))
        }
        Verdict::Scored { scores, .. } => {
            // The generated clusters have no volumes, and the recording no score for them.
            let recorded = scores.iter().filter(|(plugin, _)| *plugin != Plugin::VolumeBinding);
            recorded.map(|(_, score)| format!(" {score}")).collect()
        }
    }
}

fn file() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/kubernetes/scheduling.jsonl.zst")
}

fn recorded() -> Vec<Case> {
    let file = std::fs::File::open(file()).expect("the recording");
    let mut text = String::new();
    let mut decoder = ruzstd::decoding::StreamingDecoder::new(file).expect("a frame of zstd");
    decoder.read_to_string(&mut text).expect("text");
    text.lines().map(|line| serde_json::from_str(line).expect("a case")).collect()
}

/// Writes the recording; needs the program `zstd`.
fn record(cases: &[Case]) {
    let mut zstd = Command::new("zstd")
        .args(["-19", "--long=26", "--quiet", "--force", "-o"])
        .arg(file())
        .stdin(Stdio::piped())
        .spawn()
        .expect("zstd is installed: apt-get install zstd");
    let mut input = zstd.stdin.take().expect("a pipe");
    for case in cases {
        serde_json::to_writer(&mut input, case).expect("zstd reads");
        input.write_all(b"\n").expect("zstd reads");
    }
    drop(input);
    assert!(zstd.wait().expect("zstd ends").success(), "zstd failed");
}

/// Has upstream's scheduler decide on new clusters. Building it takes minutes the first time.
fn asked(seed: u64) -> Vec<Case> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/peers/build.sh");
    let built =
        Command::new(script).arg("kube-scheduling").stderr(Stdio::inherit()).output().expect("it is built");
    assert!(built.status.success(), "tests/peers/build.sh failed");
    let program = String::from_utf8(built.stdout).expect("a path");
    let mut process = Command::new(program.trim())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the scheduler starts");
    let mut input = process.stdin.take().expect("a pipe");
    let mut output = BufReader::new(process.stdout.take().expect("a pipe")).lines();
    let ask = |number| {
        let cluster = generate::cluster(seed + number);
        writeln!(input, "{cluster}").expect("the scheduler reads");
        let line = output.next().expect("the scheduler answers").expect("text");
        Case { cluster, decisions: serde_json::from_str(&line).expect("decisions") }
    };
    let cases = (0..CLUSTERS).map(ask).collect();
    drop(input);
    assert!(process.wait().expect("the scheduler ends").success());
    cases
}
