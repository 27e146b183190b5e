//! The documents of monitoring, from a cgroup v2 tree of files.

use std::time::Duration;

use serde_json::{Value, json};

use crate::testkit::{World, append};

const POD: &str = "kubepods/burstable/podu1";

/// Sets the counters of a cgroup: seconds of CPU time, and 1000 bytes of memory for each, a tenth of them inactive.
fn count(world: &World, cgroup: &str, seconds: u64) {
    let directory = world.directory.path().join("cgroup").join(cgroup);
    std::fs::create_dir_all(&directory).unwrap();
    for (file, text) in [
        ("cpu.stat", format!("usage_usec {seconds}000000\nnr_periods 9\nnr_throttled 4\n")),
        ("memory.current", format!("{seconds}000\n")),
        ("memory.stat", format!("anon 7\ninactive_file {seconds}00\n")),
    ] {
        std::fs::write(directory.join(file), text).unwrap();
    }
}

fn counting_world() -> World {
    let world = World::new();
    for (cgroup, seconds) in
        [("", 50), ("kubepods", 20), (POD, 4), (&format!("{POD}/s1"), 1), (&format!("{POD}/c1"), 3)]
    {
        count(&world, cgroup, seconds);
    }
    append(&world.directory.path().join(format!("cgroup/{POD}/c1/cpu.max")), b"50000 100000\n");
    append(&world.directory.path().join(format!("cgroup/{POD}/c1/memory.max")), b"8192\n");
    world
}

async fn assert_lines(world: &World, path: &str, expected: &[&str]) -> String {
    let (code, text) = world.get(path).await;
    for line in expected {
        assert!(code == 200 && text.lines().any(|found| found == *line), "no {line} in {code}\n{text}");
    }
    text
}

#[tokio::test]
async fn resource_metrics_have_the_time_of_their_reading() {
    let expected = [
        "# TYPE node_cpu_usage_seconds_total counter",
        "node_cpu_usage_seconds_total 50 1767323045000",
        "node_memory_working_set_bytes 45000 1767323045000",
        r#"pod_cpu_usage_seconds_total{namespace="default",pod="web"} 4 1767323045000"#,
        r#"container_cpu_usage_seconds_total{container="app",namespace="default",pod="web"} 3 1767323045000"#,
        r#"container_memory_working_set_bytes{container="app",namespace="default",pod="web"} 2700 1767323045000"#,
        r#"container_start_time_seconds{container="app",namespace="default",pod="web"} 1.767323045e+09"#,
        "resource_scrape_error 0",
    ];
    assert_lines(&counting_world(), "/metrics/resource", &expected).await;
}

#[tokio::test]
async fn counters_that_cannot_be_read_are_left_out() {
    let world = World::new();
    let text = assert_lines(&world, "/metrics/resource", &["resource_scrape_error 1"]).await;
    assert!(!text.contains("_usage_") && !text.contains("_working_set_"), "{text}");
    assert!(!world.get("/metrics/cadvisor").await.1.contains("container_"));
}

#[tokio::test]
async fn only_a_containers_row_has_the_label_container() {
    let world = counting_world();
    let app = format!(r#"id="/{POD}/c1",image="busybox",name="c1",namespace="default",pod="web"}}"#);
    let expected = [
        &*format!(r#"container_cpu_usage_seconds_total{{container="app",cpu="total",{app} 3 1767323045000"#),
        &format!(r#"container_cpu_cfs_throttled_periods_total{{container="app",{app} 4 1767323045000"#),
        &format!(r#"container_spec_memory_limit_bytes{{container="app",{app} 8192"#),
        &format!(
            r#"container_memory_rss{{container="",id="/{POD}",image="",name="",namespace="default",pod="web"}} 7 1767323045000"#
        ),
        r#"container_memory_usage_bytes{container="",id="/kubepods",image="",name="",namespace="",pod=""} 20000 1767323045000"#,
    ];
    let text = assert_lines(&world, "/metrics/cadvisor", &expected).await;
    assert_eq!(text.matches("container_cpu_cfs_periods_total{").count(), 1, "only a quota has periods");
    let expected = ["kubelet_running_pods 1", r#"kubelet_running_containers{container_state="running"} 1"#];
    assert_lines(&world, "/metrics", &expected).await;
}

#[tokio::test]
async fn the_summary_has_rates_from_its_first_request_on() {
    let world = counting_world();
    world.clock.run();
    append(&world.directory.path().join("pods/u1/volumes/kubernetes.io~empty-dir/data/file"), b"text");
    let get = async |path| serde_json::from_str::<Value>(&world.get(path).await.1).unwrap();
    let first = get("/stats/summary").await;
    let (pod, time) = (&first["pods"][0], "2026-01-02T03:04:05Z");
    assert_eq!(pod["podRef"], json!({ "name": "web", "namespace": "default", "uid": "u1" }));
    assert_eq!(
        pod["containers"][0]["cpu"],
        json!({ "time": time, "usageNanoCores": 0, "usageCoreNanoSeconds": 3_000_000_000_u64 })
    );
    assert_eq!(pod["containers"][0]["memory"]["availableBytes"], 8192 - 2700);
    assert_eq!(
        (&pod["volume"][0]["name"], &pod["ephemeral-storage"]["inodesUsed"]),
        (&json!("data"), &json!(4))
    );
    assert!(
        first["node"]["fs"]["capacityBytes"].is_u64() && first["node"]["rlimit"]["maxpid"].is_u64(),
        "{first}"
    );

    count(&world, &format!("{POD}/c1"), 8);
    *world.clock.ahead.lock() = Duration::from_secs(10);
    let second = get("/stats/summary?only_cpu_and_memory=true").await;
    let cores = second["pods"][0]["containers"][0]["cpu"]["usageNanoCores"].as_u64().unwrap();
    assert!((1..=500_000_000).contains(&cores), "5 seconds in at least 10 are not {cores}");
    assert_eq!((second["node"].get("fs"), second["pods"][0].get("volume")), (None, None));
}
