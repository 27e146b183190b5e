//! Thresholds over time, the order of pods, and admission.

use keelson_client::views::Pod;
use serde_json::{Value, json};

use super::*;

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn pod(priority: i32, resources: &Value) -> Pod {
    let containers = json!([{ "name": "c", "resources": resources }]);
    let object =
        json!({ "metadata": { "name": "p" }, "spec": { "priority": priority, "containers": containers } });
    serde_json::from_str(&object.to_string()).unwrap()
}

#[test]
fn amounts_are_quantities_or_percentages() {
    let of_1000 = |text: &str| text.parse::<Amount>().ok().map(|amount| amount.of(1000));
    assert_eq!(["1Ki", " 7.5% ", "0%", "100%"].map(of_1000), [Some(1024), Some(75), Some(0), Some(0)]);
    assert_eq!(["-1", "101%", "NaN%", "1GB", ""].map(of_1000), [None; 5]);
}

#[test]
fn a_soft_threshold_waits_a_hard_one_does_not_and_the_condition_outlasts_both() {
    let thresholds = Thresholds {
        hard: [(Signal::NodeFs, Amount::PerMillion(100_000))].into(),
        soft: [(Signal::NodeFs, (Amount::Absolute(200), seconds(30)))].into(),
        minimum_reclaim: [(Signal::NodeFs, Amount::Absolute(50))].into(),
        pressure_transition_period: seconds(300),
        ..Thresholds::default()
    };
    let mut observer = Observer::default();
    let steps = [
        (0, 200, None, false),
        (1, 199, None, true),
        (20, 200, None, true),
        (21, 199, None, true),
        (50, 199, None, true),
        (51, 199, Some(200), true),
        (52, 99, Some(100), true),
        (53, 149, Some(100), true),
        (54, 249, Some(200), true),
        (353, 250, None, true),
        (354, 200, None, false),
    ];
    for (at, available, threshold, has_pressure) in steps {
        let supplies = [(Signal::NodeFs, Supply { available, capacity: 1000 })].into();
        let met = observer.observe(&thresholds, &supplies, seconds(at)).map(|shortage| shortage.threshold);
        assert_eq!(
            (met, observer.pressures().contains(&Pressure::Disk)),
            (threshold, has_pressure),
            "at {at}"
        );
    }
}

#[test]
fn pods_above_their_request_go_first_then_by_priority_then_by_excess() {
    let ranks = [(0, "10", 30), (0, "90", 100), (5, "0", 999), (-5, "500", 500)].map(
        |(priority, request, memory_bytes)| {
            let pod = pod(priority, &json!({ "requests": { "memory": request } }));
            Candidate { pod: &pod, usage: &PodUsage { memory_bytes, ..PodUsage::default() } }
                .rank(Signal::Memory)
        },
    );
    assert!(ranks.is_sorted_by(|first, next| first < next), "{ranks:?}");
}

#[test]
fn a_pod_counts_only_with_its_files_on_the_file_system_that_is_short() {
    let files = |bytes| Files { bytes, inodes: 1 };
    let mut usage = PodUsage {
        containers: [(
            "c".to_owned(),
            ContainerUsage { memory_bytes: 0, layer: files(100), logs: files(10) },
        )]
        .into(),
        volumes: [("v".to_owned(), files(1))].into(),
        ..PodUsage::default()
    };
    let signals = [Signal::NodeFs, Signal::ImageFs, Signal::NodeFsInodes, Signal::ImageFsInodes];
    assert_eq!(signals.map(|signal| usage.of(signal)), [111, 111, 3, 3]);
    usage.has_layers_apart = true;
    assert_eq!(signals.map(|signal| usage.of(signal)), [11, 100, 2, 1]);
}

#[test]
fn memory_pressure_refuses_best_effort_pods_and_other_pressure_all_but_critical_ones() {
    let admits = |pressures: &[Pressure], priority, class: &str| {
        let object = json!({ "status": { "qosClass": class } });
        admit(&pressures.iter().copied().collect(), &pod(priority, &json!({})), &object).is_ok()
    };
    assert!(admits(&[], 0, "BestEffort") && admits(&[Pressure::Memory], 0, "Burstable"));
    assert!(
        !admits(&[Pressure::Memory], 0, "BestEffort")
            && !admits(&[Pressure::Memory, Pressure::Pids], 0, "Guaranteed")
    );
    assert!(admits(&Pressure::ALL, 2_000_000_000, "BestEffort"));
}
