//! Pods that take more than their node has: eviction, reserved resources, and a server on a full disk.

use serde_json::{Value, json};

use crate::harness::{
    Agent, Cluster, NODE, Namespace, Part, has_condition, items, own_world, pod, sh, text, until,
};

const NODE_PATH: &str = "/api/v1/nodes/node-1";

/// A pod with an emptyDir at `/data` that bypasses the scheduler. It runs its script once `/run/go/NAME` exists on the node.
fn waiting(name: &str, script: &str) -> Value {
    let mut pod =
        pod(name, &format!("until [ -e /go/{name} ]; do sleep 0.5; done; {script}; exec sleep 9999"));
    pod["spec"]["nodeName"] = NODE.into();
    pod["spec"]["volumes"] = json!([{"name": "data", "emptyDir": {}}, {"name": "go", "hostPath": {"path": "/run/go", "type": "DirectoryOrCreate"}}]);
    pod["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "data", "mountPath": "/data"}, {"name": "go", "mountPath": "/go"}]);
    pod
}

fn go(name: &str) {
    sh(&format!("mkdir -p /run/go; touch /run/go/{name}"));
}

/// Waits for a pod's eviction; gives its message, and whether it counts as a disruption.
#[track_caller]
fn evicted(namespace: &Namespace, name: &str) -> (String, bool) {
    let found = namespace.becomes(&format!("pods/{name}"), "/status/phase", "Failed");
    assert_eq!(found["status"]["reason"], "Evicted");
    let mut conditions = items(&found["status"]["conditions"]).iter();
    let is_disruption =
        conditions.any(|it| it["type"] == "DisruptionTarget" && it["reason"] == "TerminationByKubelet");
    (text(&found["status"]["message"]).to_owned(), is_disruption)
}

/// The expectations that both agents meet.
fn limits_and_memory(agent: Agent, flags: &[&str]) {
    let total: u64 = sh("awk '/^MemTotal/ { print $2 }' /proc/meminfo").parse().unwrap();
    let reserved = format!("--kube-reserved=memory={}Ki,cpu=100m", total - (300 << 10));
    let cluster =
        Cluster::foreign(agent, &[&[&*reserved, "--eviction-hard=memory.available<200Mi"], flags].concat());
    let namespace = cluster.namespace();
    assert_eq!(namespace.get(NODE_PATH)["status"]["allocatable"]["memory"], "100Mi");
    let limit = sh(
        "cd /sys/fs/cgroup; cat kubepods/memory.max 2>/dev/null || cat memory/kubepods/memory.limit_in_bytes",
    );
    assert_eq!(limit, (300 << 20).to_string());

    let storage = |limit: &str| json!({"limits": {"ephemeral-storage": limit}});
    let [mut volume, mut whole, mut layer, mut modest] =
        [("volume", "data"), ("whole", "data"), ("layer", "tmp"), ("modest", "data")]
            .map(|(name, folder)| waiting(name, &format!("head -c 2000000 /dev/zero >/{folder}/file")));
    volume["spec"]["volumes"][0]["emptyDir"]["sizeLimit"] = "1Mi".into();
    modest["spec"]["volumes"][0]["emptyDir"]["sizeLimit"] = "3Mi".into();
    whole["spec"]["containers"][0]["resources"] = storage("1Mi");
    layer["spec"]["containers"][0]["resources"] = storage("1Mi");
    layer["spec"]["initContainers"] = json!([{"name": "init", "image": crate::harness::BUSYBOX, "command": ["true"], "resources": storage("1Gi")}]);
    for pod in [volume, whole, layer, modest] {
        go(text(&namespace.create(&pod)["metadata"]["name"]));
    }
    for (name, message) in [
        ("volume", r#"Usage of EmptyDir volume "data" exceeds the limit "1Mi". "#),
        ("whole", "Pod ephemeral local storage usage exceeds the total limit of containers 1Mi. "),
        ("layer", r#"Container app exceeded its local ephemeral storage limit "1Mi". "#),
    ] {
        assert_eq!(evicted(&namespace, name), (message.to_owned(), false));
        assert_eq!(namespace.event(name, "Evicted"), message);
    }

    namespace.ready("modest");
    namespace.run(&waiting("hog", "dd if=/dev/zero bs=150M count=1 | sleep 9999"));
    go("hog");
    let (message, is_disruption) = evicted(&namespace, "hog");
    let words = message.split(' ').map(|word| {
        if word.trim_end_matches([',', '.']).ends_with('i') && word != "200Mi," { "N" } else { word }
    });
    let expected = "The node was low on resource: memory. Threshold quantity: 200Mi, available: N Container app was using N request is 0, \
                    has larger consumption of memory. ";
    assert_eq!((words.collect::<Vec<_>>().join(" ").as_str(), is_disruption), (expected, true));
    namespace.until(NODE_PATH, "MemoryPressure", |node| has_condition(node, "MemoryPressure"));
    namespace.create(&waiting("late", "true"));
    assert_eq!(evicted(&namespace, "late").0, "Pod was rejected: The node had condition: [MemoryPressure]. ");
    let events = namespace.get("/api/v1/namespaces/default/events").to_string();
    for message in ["Attempting to reclaim memory", "Node node-1 status is now: NodeHasInsufficientMemory"] {
        assert!(events.contains(message), "{events}");
    }
    // The kubelet may evict this one too, by a reading from before the end of the other.
    if matches!(agent, Agent::Keelson) {
        namespace.ready("modest");
    }
}

#[test]
fn pods_are_evicted_for_their_limits_and_for_memory() {
    own_world(|| limits_and_memory(Agent::Keelson, &[]));
}

#[test]
#[ignore = "stage kubelet"]
fn the_kubelet_evicts_with_the_same_words() {
    own_world(|| limits_and_memory(Agent::Kubelet, &["--volume-stats-agg-period=5s"]));
}

#[test]
fn a_pod_that_takes_all_inodes_is_evicted_while_the_api_server_is_away() {
    own_world(|| {
        sh("mount -o remount,nr_inodes=5000 /var/lib");
        let cluster = Cluster::apart(&[]);
        let namespace = cluster.namespace();
        namespace.run(&waiting("modest", "true"));
        let hoarder = namespace.run(&waiting("hoarder", "cd /data; seq 5000 | xargs touch 2>/dev/null"));
        cluster.kill(Part::Server);
        go("hoarder");
        let volume = cluster
            .root()
            .join("pods")
            .join(text(&hoarder["metadata"]["uid"]))
            .join("volumes/kubernetes.io~empty-dir/data");
        until(
            "the removal of its volume",
            || if volume.exists() { Err(sh("df -i /var/lib")) } else { Ok(()) },
        );
        cluster.start(Part::Server);
        assert!(evicted(&namespace, "hoarder").0.starts_with("The node was low on resource: inodes. "));
        namespace.ready("modest");
    });
}

#[test]
fn the_pod_with_the_most_processes_is_evicted_first() {
    own_world(|| {
        let cluster = Cluster::apart(&[]);
        let namespace = cluster.namespace();
        go("forks");
        namespace.run(&waiting("few", "true"));
        namespace.run(&waiting("forks", "for _ in $(seq 20); do sleep 9999 & done; echo forked"));
        namespace.logs_until("forks", "forked");
        // The count of processes is the whole machine's, so the limit is lowered instead.
        sh(
            "echo 501 >/run/pid_max; mount --bind /run/pid_max /proc/sys/kernel/pid_max; echo '0 0 0 1/500 1' >/run/loadavg; \
            mount --bind /run/loadavg /proc/loadavg",
        );
        cluster.restart(Part::Agent);
        assert!(evicted(&namespace, "forks").0.starts_with("The node was low on resource: pids. "));
        let log = cluster.log(Part::Agent);
        assert!(
            log.lines().find(|line| line.contains("evicting a pod")).unwrap().contains("/forks"),
            "{log}"
        );
        namespace.until(NODE_PATH, "PIDPressure", |node| has_condition(node, "PIDPressure"));
    });
}

#[test]
fn a_full_disk_ends_no_server_and_heals_by_itself() {
    own_world(|| {
        sh("mount -o remount,size=900m /var/lib");
        let cluster = Cluster::up(&["--agent-arg=--eviction-pressure-transition-period=1s"]);
        let namespace = cluster.namespace();
        let spec = json!({"type": "NodePort", "ports": [{"port": 80}]});
        namespace.create(
            &json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}),
        );
        namespace.run(&waiting("modest", "true"));
        for (name, file) in [("filler", "/data/file"), ("layer", "/file")] {
            namespace.run(&waiting(
                name,
                &format!("while :; do cat /dev/zero >>{file} 2>/dev/null; sleep 0.2; done"),
            ));
            go(name);
            assert!(
                evicted(&namespace, name).0.starts_with("The node was low on resource: ephemeral-storage. ")
            );
            namespace
                .until(NODE_PATH, "the end of DiskPressure", |node| !has_condition(node, "DiskPressure"));
            namespace.ready("modest");
        }

        // Files that no eviction removes. The log gets a disk of its own, as the harness reads it.
        cluster.kill(Part::Server);
        sh(
            "mv /var/lib/cluster/server.log /var/log; ln -s /var/log/server.log /var/lib/cluster; cat /dev/zero >/var/lib/filler || true",
        );
        cluster.start(Part::Server);
        let write = || {
            cluster.api.send(
                "POST",
                &namespace.path("configmaps"),
                Some(&json!({"metadata": {"generateName": "c"}})),
            )
        };
        let refusal = until("the alarm", || write().err().ok_or_else(String::new));
        assert!(refusal.contains("database space exceeded"), "{refusal}");
        for object in ["pods/modest?gracePeriodSeconds=0", "pods/filler", "services/web"] {
            namespace.delete(object);
            assert_eq!(namespace.find(object), None);
        }
        sh("rm /var/lib/filler");
        until("a write", write);
    });
}
