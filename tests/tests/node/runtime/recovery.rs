//! A node whose agent, containerd or whole machine has restarted.

use std::fs;

use keelson_cri::v1::PodSandboxState;
use serde_json::json;

use super::{
    APP, LOST_START, allow, await_no_remains, command, container, containers, pause_and_shim, sandboxes,
    trace, trace_becomes, traced,
};
use crate::harness::{Cluster, Part, own_world, sh, text, tools, until};

/// containerd unlinks the socket of a shim that seems slow, and starts the pod's next container in a second one.
#[test]
fn trap_16_pods_whose_shims_have_lost_their_sockets_outlive_containerd() {
    own_world(|| {
        let cluster = Cluster::apart(&[]);
        let space = cluster.namespace();
        space.run(&traced(&space, "nameless", "note app; await end; note end; exit 3"));
        let mut split = traced(&space, "split", "note app; await end; note end; exit 3");
        split["spec"]["initContainers"] = json!([container("init", "note init; await go")]);
        space.create(&split);
        trace_becomes(&space, "split", "init");
        sh("rm /run/containerd/s/*");
        allow(&space, "split", "go");
        space.ready("split");

        cluster.restart(Part::Containerd);
        // The addresses of the first repair end with their agent.
        cluster.restart(Part::Agent);
        cluster.restart(Part::Containerd);
        for (name, expected) in [("nameless", "app end app"), ("split", "init app end app")] {
            let pod = space.get(&format!("pods/{name}"));
            let states: Vec<_> = sandboxes(&cluster, Some(&pod)).iter().map(|one| one.state()).collect();
            assert_eq!(
                states,
                [PodSandboxState::SandboxReady],
                "broken promise: {name} has lost its sandbox"
            );
            allow(&space, name, "end");
            trace_becomes(&space, name, expected);
            space.becomes(&format!("pods/{name}"), &format!("{APP}/lastState/terminated/exitCode"), 3);
            space.delete(&format!("pods/{name}?gracePeriodSeconds=0"));
            await_no_remains(&cluster, &pod);
        }
    });
}

/// A runc that makes `/run/at-VERB` after its work, and withholds the result for as long as `/run/hold-VERB` exists.
const HELD_RUNC: &str = r#"#!/bin/sh
/run/real-runc "$@" || exit
for word; do
  while [ -e "/run/hold-$word" ]; do : >"/run/at-$word"; /bin/sleep 0.1; done
done
"#;

/// containerd kills a container whose start has lost its caller, and stores the reason only afterwards.
#[test]
fn trap_16_a_start_that_loses_the_agent_and_then_containerd_is_a_start_error() {
    own_world(|| {
        fs::write("/run/held-runc", HELD_RUNC).expect("a script");
        let runc = tools().join("bin/runc").display().to_string();
        sh(&format!("cp {runc} /run/real-runc; chmod +x /run/held-runc; mount --bind /run/held-runc {runc}"));
        let reaches =
            |verb| until(verb, || fs::read(format!("/run/at-{verb}")).map_err(|error| error.to_string()));
        let cluster = Cluster::apart(&[]);
        let space = cluster.namespace();
        let mut pod = traced(&space, "a", "exec idle");
        pod["spec"]["initContainers"] = json!([container("init", "note init; await go")]);
        pod["spec"]["restartPolicy"] = "Never".into();
        space.create(&pod);
        space.until("pods/a", "a running init container", |pod| {
            pod["status"]["initContainerStatuses"][0]["state"]["running"].is_object()
        });
        sh("touch /run/hold-start");
        allow(&space, "a", "go");
        reaches("start");
        sh("touch /run/hold-kill");
        cluster.kill(Part::Agent);
        // Gone once containerd has closed its end, and so cancelled the start.
        until("the end of the agent's connections", || {
            let open = sh("awk '$6 == 3 && $8 ~ /containerd.sock$/' /proc/net/unix");
            if open.is_empty() { Ok(()) } else { Err(open) }
        });
        sh("rm /run/hold-start");
        reaches("kill");
        cluster.kill(Part::Containerd);
        sh("rm /run/hold-kill");
        until("the end of the container", || {
            let list = sh("/run/real-runc --root /run/keelson-agent/runc/k8s.io list");
            if list.contains("stopped") { Ok(()) } else { Err(list) }
        });

        cluster.start(Part::Agent);
        let failed = space.becomes("pods/a", "/status/phase", "Failed");
        let end = &failed["status"]["containerStatuses"][0]["state"]["terminated"];
        assert_eq!(
            json!([end["exitCode"], end["reason"], end["message"]]),
            json!([128, "StartError", LOST_START])
        );
    });
}

#[test]
fn trap_13_restart_count_and_previous_log_outlive_collection_and_the_agent() {
    own_world(|| {
        let cluster = Cluster::apart(&[]);
        let space = cluster.namespace();
        let pod =
            space.run(&traced(&space, "a", "note run; echo run $(wc -l </trace/a); await crash; exit 3"));
        for crashes in 1..=5 {
            space.logs_until("a", &format!("run {crashes}"));
            // A new agent has no back-off, and finds every other crash already over.
            cluster.kill(Part::Agent);
            if crashes % 2 == 0 {
                allow(&space, "a", "crash");
            }
            cluster.start(Part::Agent);
            if crashes % 2 == 1 {
                allow(&space, "a", "crash");
            }
            space.becomes("pods/a", &format!("{APP}/restartCount"), crashes);
        }
        let before = space.ready("a");
        until("the collection of all but the last dead container", || {
            match containers(&cluster, Some(&pod)).len() {
                2 => Ok(()),
                count => Err(count.to_string()),
            }
        });
        cluster.restart(Part::Agent);
        space.logs_until("a", "run 6");
        assert_eq!(space.kubectl("logs a --previous"), "run 5");
        assert_eq!(space.get("pods/a")["status"], before["status"]);
        assert_eq!(before["status"]["containerStatuses"][0]["lastState"]["terminated"]["exitCode"], 3);
    });
}

#[test]
fn orphans_are_stopped_and_pods_come_back_after_a_reboot() {
    own_world(|| {
        let cluster = Cluster::apart(&[]);
        let space = cluster.namespace();
        let mut orphan = traced(&space, "orphan", "trap 'note signal; exit 0' TERM; note app; await never");
        orphan["spec"]["containers"][0]["lifecycle"] =
            json!({"preStop": {"exec": {"command": command("note hook")}}});
        orphan["spec"]["terminationGracePeriodSeconds"] = 80.into();
        let mut lasting = traced(&space, "lasting", "note app; echo run >>/data/runs; exec idle");
        lasting["spec"]["initContainers"] = json!([container("init", "note init")]);
        let spec = &mut lasting["spec"];
        spec["volumes"].as_array_mut().expect("volumes").push(json!({"name": "data", "emptyDir": {}}));
        let mounts = spec["containers"][0]["volumeMounts"].as_array_mut().expect("mounts");
        mounts.push(json!({"name": "data", "mountPath": "/data"}));
        let mut once = traced(&space, "once", "note app; exec idle");
        once["spec"]["restartPolicy"] = "Never".into();
        let [orphan, lasting, once] = [orphan, lasting, once].map(|pod| space.create(&pod));
        for (name, expected) in [("orphan", "app"), ("lasting", "init app"), ("once", "app")] {
            space.ready(name);
            trace_becomes(&space, name, expected);
        }

        cluster.kill(Part::Agent);
        space.kubectl("delete pod orphan --force --grace-period=0");
        cluster.start(Part::Agent);
        await_no_remains(&cluster, &orphan);
        assert_eq!(trace(&space, "orphan"), "app hook signal");

        // A reboot ends all processes and mounts, and empties /run.
        let shims = [&lasting, &once].map(|pod| pause_and_shim(&cluster, pod).1).join(" ");
        cluster.kill(Part::Agent);
        cluster.kill(Part::Containerd);
        let root = cluster.root().display();
        sh(&format!(
            "children=$(for shim in {shims}; do cat /proc/$shim/task/*/children; done); kill -KILL {shims} $children; \
             cut -d' ' -f2 /proc/self/mounts | grep -E '^(/run/(keelson-agent|netns|containerd)|{root}/pods)/' | sort -r | \
             xargs -r -n1 umount -l; rm -rf --one-file-system /run/keelson-agent /run/netns/* /run/containerd"
        ));
        cluster.start(Part::Agent);
        space.becomes("pods/lasting", &format!("{APP}/restartCount"), 1);
        space.ready("lasting");
        space.exec_until("lasting", "wc -l </data/runs", "2");
        assert_eq!(trace(&space, "lasting"), "init app init app");
        assert!(
            space.exec("lasting", "cat /var/run/secrets/kubernetes.io/serviceaccount/namespace")
                == space.name
        );
        let attempts = sandboxes(&cluster, Some(&lasting)).into_iter().filter_map(|sandbox| sandbox.metadata);
        assert_eq!(attempts.map(|metadata| metadata.attempt).max(), Some(1));
        let failed = space.becomes("pods/once", "/status/phase", "Failed");
        assert_eq!(trace(&space, "once"), "app", "{}", text(&failed["status"]["message"]));
    });
}
