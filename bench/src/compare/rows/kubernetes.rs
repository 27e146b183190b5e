//! The API server with its store beside kube-apiserver with etcd: what agents and controllers ask for; and the whole
//! control plane beside the real one.

use std::time::Duration;

use super::{AHEAD, REPORTED, Row, row};
use crate::compare::scenario::Scenario;
use crate::figures::Metric;
use crate::kubernetes::{Attack, Kind, Options};
use crate::load::Timing;
use crate::pace::Pace;

/// What a usual pair has resident is 330 MB; ours may have 64.
const FOOTPRINT: f64 = 64.0 / 330.0;

pub(super) fn rows() -> Vec<Row> {
    use Metric::{
        CpuPerEvent, CpuPerOperation, EventsPerS, LatencyP50, LatencyP99, OperationsPerS, PeakExtra,
        Resident, Slowdown, StartMs,
    };
    let seconds = Duration::from_secs;
    let work = |kind, clients| Options {
        kind,
        clients,
        pods: 10_000,
        timing: Timing { pace: Pace::Closed, warm_up: seconds(1), duration: seconds(3) },
        settle: seconds(5),
    };
    let scenario = |kind, clients| Scenario::Kubernetes(work(kind, clients));
    let list = |kind| {
        let mut options = work(kind, 1);
        options.timing.duration = seconds(5);
        Scenario::Kubernetes(options)
    };
    let mut watch = work(Kind::Watch, 1000);
    watch.timing.pace = Pace::Open { rate: 10.0 };
    let beside = |name, what, attack| {
        let mut options = work(Kind::Beside(attack), 10);
        options.pods = 1000;
        options.timing =
            Timing { pace: Pace::Open { rate: 100.0 }, warm_up: seconds(1), duration: seconds(10) };
        let costs = [("", LatencyP99, REPORTED), ("", Slowdown, REPORTED), ("", PeakExtra, REPORTED)];
        row(name, "hostile", what, 1, Scenario::Kubernetes(options), &costs)
    };
    let costs = |floor| [("", CpuPerOperation, floor), ("", OperationsPerS, REPORTED)];
    let whole = [("", CpuPerOperation, 0.1), ("", LatencyP50, REPORTED)];
    vec![
        row(
            "kube-get",
            "requests",
            "get of one of 10,000 Pods, 100 clients",
            1,
            scenario(Kind::Get, 100),
            &costs(0.2),
        ),
        row(
            "kube-create",
            "requests",
            "create of Pods, 100 clients",
            1,
            scenario(Kind::Create, 100),
            &costs(0.33),
        ),
        row(
            "kube-renew",
            "requests",
            "renewal of Leases, 100 nodes",
            1,
            scenario(Kind::Renew, 100),
            &[("T21", CpuPerOperation, 0.2), ("T21", OperationsPerS, 5.0)],
        ),
        row("kube-list-json", "lists", "all of 10,000 Pods in JSON", 1, list(Kind::ListJson), &whole),
        row(
            "kube-list-protobuf",
            "lists",
            "all of 10,000 Pods in protobuf",
            1,
            list(Kind::ListProtobuf),
            &whole,
        ),
        row(
            "kube-watch",
            "watches",
            "10 updates a second of a ConfigMap that 1000 watch",
            1,
            Scenario::Kubernetes(watch),
            &[("", CpuPerEvent, 0.2), ("", EventsPerS, REPORTED)],
        ),
        row(
            "kube-footprint",
            "memory",
            "after `kubectl explain`, the OpenAPI document and 20 informers",
            1,
            scenario(Kind::Footprint, 1),
            &[("", Resident, FOOTPRINT), ("", StartMs, REPORTED)],
        ),
        beside("kube-beside-silence", "100 gets a second beside unfinished handshakes", Attack::Silence),
        beside("kube-beside-drip", "the same beside bodies that never end", Attack::Drip),
        beside("kube-beside-depth", "the same beside deep JSON", Attack::Depth),
        beside("kube-beside-aliases", "the same beside YAML of aliases", Attack::Aliases),
        beside("kube-beside-lists", "the same beside lists of all of 1000 Pods", Attack::Lists),
        beside("kube-beside-watches", "the same beside watches that nobody reads", Attack::Watches),
        beside("kube-beside-resets", "the same beside requests that are taken back", Attack::Resets),
    ]
}

/// A Deployment from its creation until all pods run, on twenty nodes.
pub(super) fn deployments() -> Vec<Row> {
    let deployment = |name, pods, floor| {
        let options = Options {
            kind: Kind::Deploy,
            clients: 1,
            pods,
            timing: Timing { pace: Pace::Closed, warm_up: Duration::ZERO, duration: Duration::ZERO },
            settle: Duration::from_secs(2),
        };
        let what = format!("a Deployment of {pods}, until all are ready");
        let costs = [
            ("", Metric::RolloutMs, floor),
            ("", Metric::CpuPerPod, REPORTED),
            ("", Metric::Resident, REPORTED),
        ];
        row(name, "deployments", &what, 1, Scenario::Kubernetes(options), &costs)
    };
    vec![
        deployment("deploy-1", 1, REPORTED),
        deployment("deploy-100", 100, REPORTED),
        deployment("deploy-1000", 1000, 0.33),
    ]
}

/// New CustomResourceDefinitions until they are established, beside more and more others.
pub(super) fn definitions() -> Vec<Row> {
    let beside = |name, existing| {
        let options = Options {
            kind: Kind::Define(existing),
            clients: 1,
            pods: 0,
            timing: Timing { pace: Pace::Closed, warm_up: Duration::ZERO, duration: Duration::ZERO },
            settle: Duration::from_secs(2),
        };
        let what = format!("new CRDs of 20 kB beside {existing} others, median of 5");
        let costs = [
            ("", Metric::EstablishedMs, AHEAD),
            ("", Metric::TenEstablishedMs, AHEAD),
            ("", Metric::CpuPerDefinition, REPORTED),
            ("", Metric::Resident, REPORTED),
        ];
        row(name, "definitions", what, 1, Scenario::Kubernetes(options), &costs)
    };
    vec![beside("definitions-0", 0), beside("definitions-150", 150), beside("definitions-1500", 1500)]
}
