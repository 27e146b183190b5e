//! An hour of pods that come and go, with the node's holdings after each minute: `scripts/test soak`.

use std::time::Duration;

use keelson_tests::clock::{Deadline, pause_thread};
use keelson_tests::environment::number;
use serde_json::json;

use crate::harness::{Cluster, Namespace, Part, own_world, pod, sh, until};

const WARM_UP_MINUTES: usize = 10;
/// The rounds of a minute, with three pods each.
const ROUNDS: u64 = 4;

/// A pod behind a Service, with a volume and a probe; one that completes; and one that crashes and is deleted by force.
fn round(namespace: &Namespace, number: u64) {
    let [name, job, crash] = ["web", "job", "crash"].map(|kind| format!("{kind}-{number}"));
    let metadata = json!({"name": name, "labels": {"app": name}});
    namespace.create(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"index.html": "hello"}}));
    let spec = json!({"selector": {"app": name}, "ports": [{"port": 80}]});
    namespace.create(&json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}));
    let mut web = pod(&name, "exec httpd -f -p 80 -h /www");
    web["metadata"] = metadata;
    web["spec"]["volumes"] = json!([{"name": "www", "configMap": {"name": name}}, {"name": "scratch", "emptyDir": {"sizeLimit": "1Mi"}}]);
    web["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "www", "mountPath": "/www"}, {"name": "scratch", "mountPath": "/s"}]);
    web["spec"]["containers"][0]["readinessProbe"] = json!({"httpGet": {"port": 80}, "periodSeconds": 1});
    namespace.create(&pod(&crash, "exit 1"));
    namespace.run(&web);
    let mut client = pod(&job, &format!("until timeout 5 wget -qO- {name}; do sleep 1; done"));
    client["spec"]["restartPolicy"] = "Never".into();
    namespace.create(&client);
    namespace.becomes(&format!("pods/{job}"), "/status/phase", "Succeeded");
    assert_eq!(
        namespace.get(&format!("pods/{job}/log")).as_str().map(|log| log.trim_end().ends_with("hello")),
        Some(true)
    );
    namespace.delete(&format!("pods/{crash}?gracePeriodSeconds=0"));
    for object in [
        format!("pods/{job}"),
        format!("pods/{name}"),
        format!("services/{name}"),
        format!("configmaps/{name}"),
    ] {
        namespace.delete(&object);
    }
}

/// Each holding with its name, the growth that noise explains, and the script that counts it.
fn holdings(cluster: &Cluster) -> Vec<(String, u64, String)> {
    let mut all = Vec::new();
    for part in [Part::Server, Part::Agent, Part::Containerd] {
        let pid = cluster.pid(part);
        all.push((
            format!("{part:?} KiB"),
            8192,
            format!("awk '/^RssAnon/ {{ print $2 }}' /proc/{pid}/status"),
        ));
        all.push((format!("{part:?} files"), 8, format!("ls /proc/{pid}/fd | wc -l")));
    }
    let others = [
        ("mounts", 0, "wc -l </proc/self/mountinfo"),
        ("shims", 0, "pidof containerd-shim-runc-v2 | wc -w"),
        ("cgroups", 0, "find /sys/fs/cgroup -type d | wc -l"),
        ("routes", 0, "ip route show proto 107 | wc -l"),
        ("store KiB", 8192, "du -sk /var/lib/cluster/data | cut -f 1"),
        (
            "node KiB",
            512,
            "du -skc /var/lib/keelson-agent /var/lib/cni /run/keelson-agent | tail -n 1 | cut -f 1",
        ),
    ];
    all.extend(others.map(|(name, noise, script)| (name.to_owned(), noise, script.to_owned())));
    all
}

#[test]
#[ignore = "stage soak"]
fn nothing_grows_while_pods_come_and_go() {
    own_world(|| {
        // Events are kept for an hour by default, and would pile up for all of it.
        let cluster = Cluster::up(&["--event-ttl=2m"]);
        let (namespace, holdings) = (cluster.namespace(), holdings(&cluster));
        println!(
            "minute\t{}",
            holdings.iter().map(|(name, ..)| name.as_str()).collect::<Vec<_>>().join("\t")
        );
        let mut rows: Vec<Vec<u64>> = Vec::new();
        for minute in 0..number("KEELSON_TEST_SOAK_MINUTES", 60) {
            let end = Deadline::after(Duration::from_secs(60));
            (0..ROUNDS).for_each(|at| round(&namespace, minute * ROUNDS + at));
            until("the end of the pods", || {
                Some(sh("ls /var/lib/keelson-agent/pods")).filter(|left| !left.is_empty()).map_or(Ok(()), Err)
            });
            while !end.passed() {
                pause_thread(Duration::from_millis(500));
            }
            let row: Vec<String> = holdings.iter().map(|(.., script)| sh(script)).collect();
            println!("{}\t{}", minute + 1, row.join("\t"));
            rows.push(row.iter().map(|figure| figure.parse().unwrap()).collect());
        }
        let settled = &rows[WARM_UP_MINUTES..];
        let (early, late) = settled.split_at(settled.len() / 2);
        for (at, (name, noise, _)) in holdings.iter().enumerate() {
            let [early, late] =
                [early, late].map(|rows| rows.iter().map(|row| row[at]).sum::<u64>() / rows.len() as u64);
            assert!(late <= early + noise, "{name}: a mean of {early}, then of {late}");
        }
    });
}
