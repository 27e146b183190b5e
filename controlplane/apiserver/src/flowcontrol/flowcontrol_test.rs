//! Tests of API Priority and Fairness: classification, dispatch order and concurrency limits.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::FutureExt;
use http::Request;
use keelson_metrics::Registry;
use serde_json::{Value, json};

use super::queue_set::{QueueSet, QueuingConfig, deal_hand};
use super::*;
use crate::server::Sleep;

/// A manual clock in milliseconds. A sleep longer than zero never ends.
#[derive(Default)]
struct Clock(AtomicU64);

impl Ambient for Clock {
    fn now(&self) -> String {
        "2026-01-02T03:04:05Z".to_owned()
    }

    fn uptime(&self) -> Duration {
        Duration::from_millis(self.0.load(Ordering::Relaxed))
    }

    fn sleep(&self, time: Duration) -> Sleep {
        if time.is_zero() { Box::pin(std::future::ready(())) } else { Box::pin(std::future::pending()) }
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(0);
    }
}

fn object(json: &Value) -> Object {
    let text = bytes::Bytes::from(json.to_string());
    keelson_schema::json::decode_untyped(&text, false).unwrap().object
}

/// The objects that every cluster has.
fn usual(kind: &str) -> Vec<Object> {
    let word = format!(r#""kind":"{kind}""#);
    let all = include_str!("../../../boot/objects.txt").lines().filter(|line| line.contains(&word));
    all.filter_map(|line| line.split_once(" {"))
        .map(|(_, rest)| object(&serde_json::from_str(&format!("{{{rest}")).unwrap()))
        .collect()
}

fn flows() -> FlowControl {
    let flows = FlowControl::new(600, Arc::new(Clock::default()), FlowMetrics::new(&Registry::default()));
    flows.apply_config(&usual("PriorityLevelConfiguration"), &usual("FlowSchema"));
    flows
}

fn asked(method: &str, path: &str) -> RequestHead {
    RequestHead::new(&Request::builder().method(method).uri(path).body(()).unwrap()).unwrap()
}

#[test]
fn requests_are_of_the_flows_that_upstreams_objects_say() {
    let flows = flows();
    let rules = flows.rules.read().clone();
    let flow = |user: &str, groups: &[&str], method: &str, path: &str| {
        let caller = Identity::new(user, groups.iter().map(|group| (*group).to_owned()));
        let asked = asked(method, path);
        let attributes = Attributes::of(&asked.info, &asked.path);
        let (schema, _) =
            rules.schemas.iter().find(|(schema, _)| schema.matches(&caller, &attributes)).unwrap();
        format!("{} {}", schema.name, schema.flow_distinguisher(&caller, &attributes))
    };
    let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-scheduler";
    let (nodes, accounts) = (["system:nodes"].as_slice(), ["system:serviceaccounts"].as_slice());
    for (found, expected) in [
        (flow("admin", &["system:masters"], "GET", "/api/v1/pods"), "exempt "),
        (flow("jane", &[], "GET", "/livez"), "probes "),
        (flow("jane", &[], "GET", "/livez/ping"), "probes "),
        (flow("jane", &[], "POST", "/livez"), "global-default jane"),
        (flow("system:kube-scheduler", &[], "PUT", leases), "system-leader-election system:kube-scheduler"),
        (flow("system:kube-scheduler", &[], "GET", "/api/v1/namespaces/a/pods"), "kube-scheduler a"),
        (flow("system:node:a", nodes, "PATCH", "/api/v1/nodes/a/status"), "system-node-high system:node:a"),
        (flow("system:node:a", nodes, "GET", "/api/v1/pods"), "system-nodes system:node:a"),
        (
            flow("system:serviceaccount:kube-system:x", accounts, "GET", "/api/v1/nodes"),
            "kube-system-service-accounts ",
        ),
        (
            flow("system:serviceaccount:a:x", accounts, "GET", "/api/v1/nodes"),
            "service-accounts system:serviceaccount:a:x",
        ),
    ] {
        assert_eq!(found, expected);
    }
}

/// Hands that upstream's `shufflesharding.Dealer` deals.
#[test]
fn hands_are_upstreams() {
    for (number, deck, expected) in HANDS {
        assert_eq!(deal_hand(*number, *deck, expected.len()), *expected, "{number} of {deck}");
    }
}

const HANDS: &[(u64, usize, &[usize])] = &[
    (12345678901234567, 64, &[7, 22, 1, 35, 53, 54]),
    (18446744073709551615, 64, &[63, 15, 55, 23, 31, 2]),
    (9876543210987654321, 64, &[49, 51, 16, 62, 42, 15]),
    (12345678901234567, 128, &[7, 14, 94, 102, 22, 65]),
    (9876543210987654321, 128, &[49, 77, 76, 102, 1, 46]),
    (18446744073709551615, 16, &[15, 0, 8, 7]),
    (9876543210987654321, 16, &[1, 6, 3, 14]),
    (1, 8, &[1, 0, 2, 3, 4, 5, 6, 7]),
    (18446744073709551615, 8, &[7, 1, 0, 2, 6, 3, 5, 4]),
];

/// The numbers of upstream's documentation for 600 seats.
#[test]
fn levels_have_their_part_of_all_seats() {
    let flows = flows();
    let rules = flows.rules.read().clone();
    let limits = |name: &str| rules.levels[name].need(Duration::ZERO);
    for (name, nominal, min) in
        [("system", 74, 50), ("workload-low", 245, 24), ("leader-election", 25, 25), ("catch-all", 13, 13)]
    {
        let text = format!("{:?}", limits(name));
        assert!(text.contains(&format!("nominal: {nominal}, min: {min}")), "{name}: {text}");
    }
}

#[test]
fn seats_that_nobody_needs_are_lent() {
    let clock = Arc::new(Clock::default());
    let registry = Registry::default();
    let flows = FlowControl::new(100, clock.clone(), FlowMetrics::new(&registry));
    let level = |name: &str, lends: i32| {
        object(&json!({"metadata": {"name": name}, "spec": {"type": "Limited", "limited": {
            "nominalConcurrencyShares": 50, "lendablePercent": lends,
            "limitResponse": {"type": "Queue", "queuing": {"queues": 4, "handSize": 1, "queueLengthLimit": 1000}},
        }}}))
    };
    let schema = object(&json!({"metadata": {"name": "all"}, "spec": {
        "priorityLevelConfiguration": {"name": "busy"}, "matchingPrecedence": 1,
        "rules": [{"subjects": [{"kind": "Group", "group": {"name": "*"}}],
                   "resourceRules": [{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "clusterScope": true}]}],
    }}));
    flows.apply_config(&[level("busy", 0), level("idle", 80)], &[schema]);
    let (caller, asked) = (Identity::new("jane", []), asked("GET", "/api/v1/nodes/a"));
    let enter = || flows.enter(&caller, &asked, Duration::from_secs(9)).boxed();
    let mut all: Vec<_> = (0..200).map(|_| enter()).collect();
    let going = |all: &mut Vec<futures::future::BoxFuture<'_, _>>| {
        let mut seats: Vec<Result<(Classification, Seat), Throttled>> = Vec::new();
        all.retain_mut(|one| one.now_or_never().map(|seat| seats.push(seat)).is_none());
        seats
    };
    let first = going(&mut all);
    assert!((40..=90).contains(&first.len()), "{}", first.len());
    clock.0.store(10_000, Ordering::Relaxed);
    flows.update_borrowing();
    let more = going(&mut all);
    let count = first.len() + more.len();
    assert!((80..=95).contains(&count), "{count} of 101 seats, of which 10 stay with who is idle");
    let says = |line: String| assert!(registry.text().contains(&line), "{line}: {}", registry.text());
    let flow = r#"{flow_schema="all",priority_level="busy"}"#;
    says(format!("apiserver_flowcontrol_dispatched_requests_total{flow} {count}\n"));
    says(format!("apiserver_flowcontrol_current_executing_seats{flow} {count}\n"));
    says(format!("apiserver_flowcontrol_current_inqueue_requests{flow} {}\n", all.len()));
    drop((first, more));
    says(format!("apiserver_flowcontrol_current_executing_requests{flow} 0\n"));
    assert!(going(&mut all).len() >= 80, "seats that are given back are taken");
    let left = all.len();
    drop(all);
    says(format!(
        r#"apiserver_flowcontrol_rejected_requests_total{{flow_schema="all",priority_level="busy",reason="cancelled"}} {left}"#
    ));
}

#[test]
fn a_heavy_flow_does_not_delay_others() {
    let mut queues = QueueSet::default();
    queues.set(QueuingConfig { queues: 64, hand_size: 6, length_max: 50 });
    let mut now = Duration::ZERO;
    queues.limit(now, Some(4));
    let (mut taken, mut running) = (0, VecDeque::new());
    for _ in 0..1000 {
        taken += usize::from(queues.arrive(now, flow_id("s", "greedy"), 1).is_some());
        running.extend(std::iter::from_fn(|| queues.next(now)));
    }
    assert_eq!((taken, running.len()), (306, 6), "one of each of six queues goes, and they hold fifty each");
    for name in ["a", "b", "c"] {
        now += Duration::from_millis(20);
        let modest = queues.arrive(now, flow_id("s", name), 1).expect("there is a place");
        running.extend(std::iter::from_fn(|| queues.next(now)));
        assert!(queues.is_running(modest), "{name} waits for others");
    }
}

#[test]
fn a_wide_request_waits_until_there_is_room_and_is_not_overtaken() {
    let mut queues = QueueSet::default();
    queues.set(QueuingConfig { queues: 1, hand_size: 1, length_max: 9 });
    let now = Duration::ZERO;
    queues.limit(now, Some(3));
    let [narrow, wide, last] = [2, 3, 1].map(|seats| queues.arrive(now, 0, seats).unwrap());
    assert_eq!((queues.next(now), queues.next(now)), (Some(narrow), None));
    queues.leave(now, narrow);
    assert_eq!((queues.next(now), queues.next(now)), (Some(wide), None));
    queues.leave(now, wide);
    assert_eq!(queues.next(now), Some(last));
    queues.leave(now, last);
    assert_eq!(queues.demand(), 0);
}

#[test]
fn retry_after_grows_with_repeated_rejections() {
    let mut drops = dropped_requests::DroppedRequests::default();
    let mut told = Vec::new();
    for second in 0..8 {
        told.push((0..100).map(|_| drops.count(second)).max().unwrap());
    }
    assert_eq!(told, [1, 2, 2, 4, 4, 4, 4, 8]);
    assert_eq!((drops.count(100), drops.count(200)), (7, 6));
}
