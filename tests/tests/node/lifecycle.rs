//! Pods that follow one another on a node, and pods without an API server.

use serde_json::{Value, json};

use crate::harness::{self, ADDRESS, Cluster, NODE, Namespace, Part, own_world, pod, shared, text, until};

/// A pod that bypasses the scheduler, and serves `word` on port 8080. It ignores SIGTERM until `/tmp/go` exists.
fn lingering(name: &str, word: &str) -> Value {
    let script = format!(
        "trap 'until [ -e /tmp/go ]; do sleep 0.1; done; exit 3' TERM; mkdir /www; echo {word} >/www/index.html; \
         httpd -p 8080 -h /www; sleep 86400 & wait"
    );
    let mut pod = pod(name, &script);
    pod["spec"]["nodeName"] = NODE.into();
    pod["spec"]["terminationGracePeriodSeconds"] = 600.into();
    pod
}

fn force_delete(namespace: &Namespace, name: &str) {
    namespace.kubectl(&format!("delete pod {name} --force --grace-period=0"));
}

#[test]
fn trap_14_a_pod_and_its_successor_of_the_same_name_are_kept_apart() {
    let namespace = shared().namespace();
    let first = namespace.run(&lingering("p", "first"));
    namespace.exec_until("p", "cat /www/index.html", "first");
    force_delete(&namespace, "p");
    namespace.run(&lingering("p", "second"));
    namespace.exec_until("p", "cat /www/index.html", "second");

    let folder = shared().root().join("pods").join(text(&first["metadata"]["uid"]));
    until("the removal of the first pod", || {
        if folder.exists() { Err("it is there".to_owned()) } else { Ok(()) }
    });
    let status = &namespace.get("pods/p")["status"];
    let container = &status["containerStatuses"][0];
    assert_eq!(
        (&status["phase"], &container["restartCount"], &container["lastState"]),
        (&json!("Running"), &json!(0), &json!({}))
    );
    force_delete(&namespace, "p");
}

#[test]
fn trap_15_a_replacement_gets_the_host_port_of_its_terminating_predecessor() {
    let namespace = shared().namespace();
    let with_port = |name: &str| {
        let mut pod = lingering(name, name);
        pod["spec"]["containers"][0]["ports"] = json!([{"containerPort": 8080, "hostPort": 18015}]);
        pod
    };
    let serves = |name: &str| {
        until(&format!("the answer of {name} on the host port"), || {
            let answer = harness::sh(&format!("timeout 5 busybox wget -qO- http://{ADDRESS}:18015 || true"));
            if answer.trim() == name { Ok(()) } else { Err(answer) }
        });
    };
    namespace.run(&with_port("old"));
    serves("old");
    namespace.create(&with_port("rival"));
    namespace.becomes("pods/rival", "/status/reason", "NodePorts");

    namespace.delete("pods/old");
    namespace.event("old", "Killing");
    namespace.create(&with_port("new"));
    assert!(namespace.event("new", "AdmissionDelayed").contains("NodePorts"));
    // The container may end before the command does.
    let _ = namespace.try_exec("old", "touch /tmp/go");
    namespace.ready("new");
    serves("new");
    force_delete(&namespace, "new");
}

#[test]
fn a_container_restarts_while_the_api_server_is_away() {
    own_world(|| {
        let cluster = Cluster::apart(&[]);
        let namespace = cluster.namespace();
        let mut restarting =
            pod("p", "echo run >>/host/runs; until rm /host/crash; do sleep 0.1; done 2>/dev/null; exit 3");
        restarting["spec"]["volumes"] =
            json!([{"name": "host", "hostPath": {"path": "/run/away", "type": "DirectoryOrCreate"}}]);
        restarting["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "host", "mountPath": "/host"}]);
        namespace.run(&restarting);

        cluster.kill(Part::Server);
        harness::sh("touch /run/away/crash");
        until("a second run", || {
            let runs = harness::sh("cat /run/away/runs || true");
            if runs.lines().count() == 2 { Ok(()) } else { Err(runs) }
        });
        cluster.start(Part::Server);
        let shown = namespace.becomes("pods/p", "/status/containerStatuses/0/restartCount", 1);
        assert_eq!(shown["status"]["containerStatuses"][0]["lastState"]["terminated"]["exitCode"], 3);
    });
}
