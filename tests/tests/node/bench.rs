//! The measurements of `bench/node.sh`: a node with our agent, and one with the real kubelet and kube-proxy.
//!
//! # Invariants
//! - Both have the same API server, containerd, image and pods, and no recording proxy.
//! - Times are those of a watch. A pod is created with its node, so its first event is its binding.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use keelson_tests::clock::pause_thread;
use keelson_tests::environment::number;
use serde_json::json;

use crate::harness::{Agent, Cluster, NODE, Namespace, Part, Watch, own_world, pod, text, until};

const SERVICES: usize = 10;
/// Pods that are started one at a time on the full node.
const SINGLES: usize = 5;
/// The pause after the last start, before the node counts as idle.
const SETTLING: Duration = Duration::from_secs(15);

#[test]
#[ignore = "no stage: bench/node.sh runs it"]
fn keelson() {
    own_world(|| {
        let cluster = Cluster::apart(&[]);
        measure("keelson agent", &cluster, &[cluster.pid(Part::Agent)]);
    });
}

#[test]
#[ignore = "no stage: bench/node.sh runs it"]
fn kubelet() {
    own_world(|| {
        let cluster = Cluster::foreign_unrecorded(Agent::Kubelet);
        let mut proxy = cluster.kube_proxy();
        until("the rules of kube-proxy", || {
            proxy.assert_alive();
            crate::harness::sh("nft list ruleset")
                .contains("10.96.0.1")
                .then_some(())
                .ok_or_else(|| proxy.log())
        });
        measure("kubelet and kube-proxy", &cluster, &[cluster.pid(Part::Agent), proxy.pid()]);
    });
}

/// Prints a row of the table.
fn measure(name: &str, cluster: &Cluster, pids: &[i32]) {
    let (pods, idle) = (number("KEELSON_BENCH_PODS", 50), number("KEELSON_BENCH_IDLE_SECONDS", 60));
    let namespace = cluster.namespace();
    for index in 0..SERVICES {
        let spec = json!({"selector": {"app": format!("a{index}")}, "ports": [{"port": 80}]});
        namespace.create(&json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": format!("s{index}")}, "spec": spec}));
    }
    let watch = cluster.api.watch(&namespace.path("pods"));
    // The first pod pays for the sandbox's image.
    start(&namespace, &watch, "first", 1);
    let mut burst = start(&namespace, &watch, "burst", pods - 1);
    burst.sort_by(f64::total_cmp);

    pause_thread(SETTLING);
    let containerd = [cluster.pid(Part::Containerd)];
    let before = [cpu_seconds(pids), cpu_seconds(&containerd)];
    pause_thread(Duration::from_secs(idle));
    let percent = |after: f64, before: f64| (after - before) * 100.0 / idle as f64;
    let (own_cpu, containerd_cpu) =
        (percent(cpu_seconds(pids), before[0]), percent(cpu_seconds(&containerd), before[1]));
    let (resident, anonymous) = (mebibytes(pids, "VmRSS:"), mebibytes(pids, "RssAnon:"));

    let mut singles: Vec<f64> =
        (0..SINGLES).map(|index| start(&namespace, &watch, &format!("single{index}"), 1)[0]).collect();
    singles.sort_by(f64::total_cmp);
    println!(
        "\n| {name} | {:.2} s | {:.2} s | {:.2} s | {resident:.0} MiB | {anonymous:.0} MiB | {own_cpu:.2} % | {containerd_cpu:.2} % |",
        singles[SINGLES / 2],
        burst[burst.len() / 2],
        burst[burst.len() - 1],
    );
}

/// Creates pods at once, and returns the seconds from each one's binding to Running.
fn start(namespace: &Namespace, watch: &Watch, prefix: &str, count: usize) -> Vec<f64> {
    for index in 0..count {
        let mut pod = pod(&format!("{prefix}-{index}"), "exec idle");
        pod["metadata"]["labels"] = json!({"app": format!("a{}", index % SERVICES)});
        pod["spec"]["nodeName"] = NODE.into();
        namespace.create(&pod);
    }
    until("running pods", || {
        let (mut bound, mut took) = (BTreeMap::new(), BTreeMap::new());
        watch.look(|seen| {
            for (at, event) in seen {
                let name = text(&event["object"]["metadata"]["name"]).to_owned();
                let since = *bound.entry(name.clone()).or_insert(*at);
                if name.starts_with(prefix) && event["object"]["status"]["phase"] == "Running" {
                    took.entry(name).or_insert((*at - since).as_secs_f64());
                }
            }
        });
        if took.len() == count {
            Ok(took.into_values().collect())
        } else {
            Err(format!("{} of {count}", took.len()))
        }
    })
}

/// User and system time of processes and of the children that they have waited for.
fn cpu_seconds(pids: &[i32]) -> f64 {
    const TICKS_PER_SECOND: f64 = 100.0;
    let of_one = |pid| {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).expect("a process");
        let fields = stat.rsplit_once(')').expect("its name").1.split_whitespace();
        fields.skip(11).take(4).map(|ticks| ticks.parse::<f64>().expect("ticks")).sum::<f64>()
    };
    pids.iter().map(of_one).sum::<f64>() / TICKS_PER_SECOND
}

fn mebibytes(pids: &[i32], field: &str) -> f64 {
    let of_one = |pid| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("a process");
        let kibibytes = status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().next());
        kibibytes.expect("the field").parse::<f64>().expect("a number")
    };
    pids.iter().map(of_one).sum::<f64>() / 1024.0
}
