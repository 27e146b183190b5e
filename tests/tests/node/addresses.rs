//! Machines whose addresses change while they run, and a worker's balancer that follows its servers.

use serde_json::Value;

use crate::harness::{Api, Machines, has_condition, items, pod, text, until, weighted_world};

const DATA_DIR: &str = "--data-dir=/var/lib/keelson";
const KUBECONFIG: &str = "--kubeconfig=/var/lib/keelson/certificates/admin.conf";
const POD: &str = "/api/v1/namespaces/default/pods/stays";
const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/w1";
const REMEMBERED: &str = "/var/lib/keelson-agent/pki/api-servers.json";

#[test]
fn servers_and_a_worker_move_while_they_run() {
    weighted_world(8, || {
        let machines = Machines::new();
        for machine in ["m1 10.0.0.1", "m2 10.0.0.2", "m3 10.0.0.3", "w1 10.0.0.11"] {
            machines.run(&format!("add {machine}"));
        }
        // With the long election timeout, a request outlasts a busy machine.
        let flags = format!("{DATA_DIR} --election-timeout=3000");
        let token = |options: &str| {
            until("a token", || machines.try_run(&format!("on m1 keelson token create {DATA_DIR} {options}")))
        };
        machines.run(&format!("start m1 keelson server {flags}"));
        machines.run(&format!("start w1 keelson join {}", token("")));
        machines.await_nodes(&["w1"]);
        let load = format!("on w1 keelson image load {}", machines.archive().display());
        until("the image", || machines.try_run(&load));
        let stays = pod("stays", "echo alive; exec sleep 3600");
        until("a pod", || machines.api("m1").send("POST", "/api/v1/namespaces/default/pods", Some(&stays)));
        let container = ready_container(&machines.api("m1"), "10.0.0.11");

        // The worker knows no other server, so this one must call it.
        machines.run("move m1 10.0.0.21");
        await_stored(&machines, "m1", "10.0.0.21");
        await_remembered(&machines, &["10.0.0.21"]);

        machines.run("move w1 10.0.0.31");
        assert_eq!(ready_container(&machines.api("m1"), "10.0.0.31"), container);
        await_log(&machines, "m1");
        let health =
            format!("on m1 kubectl {KUBECONFIG} --server=https://10.0.0.31:10250 get --raw=/healthz");
        until("the node's certificate for its new address", || machines.try_run(&health));

        // A token names the new address. Then the leader of three moves.
        let for_servers = token("--server --uses=2");
        for name in ["m2", "m3"] {
            machines.run(&format!("start {name} keelson join {for_servers} {flags}"));
        }
        machines.await_servers();
        machines.run("move m1 10.0.0.41");
        await_stored(&machines, "m2", "10.0.0.41");
        machines.await_servers();
        await_remembered(&machines, &["10.0.0.41", "10.0.0.2", "10.0.0.3"]);

        // The worker starts without the server of its token.
        machines.run("off m1");
        machines.run("restart w1");
        await_heartbeat(&machines.api("m2"));
        await_log(&machines, "m2");
        machines.assert_no_panic();
    });
}

/// The ID of the pod's container, once it is ready on a node with this address.
fn ready_container(api: &Api, host: &str) -> Value {
    until(&format!("the ready pod at {host}"), || {
        let pod = api.send("GET", POD, None)?;
        match has_condition(&pod, "Ready") && pod["status"]["hostIP"] == host {
            true => Ok(pod["status"]["containerStatuses"][0]["containerID"].clone()),
            false => Err(pod["status"].to_string()),
        }
    })
}

/// Waits until the membership, as a server has it, holds this address.
fn await_stored(machines: &Machines, asked: &str, address: &str) {
    until(&format!("{address} in the membership"), || {
        let status = machines.status(asked)?;
        let is_there = |server: &Value| text(&server["peerURLs"][0]).contains(&format!("//{address}:"));
        if items(&status["servers"]).iter().any(is_there) { Ok(()) } else { Err(status.to_string()) }
    });
}

/// Waits until the worker's balancer has these servers from the EndpointSlice.
fn await_remembered(machines: &Machines, addresses: &[&str]) {
    until(&format!("{addresses:?} in the worker's balancer"), || {
        let known = machines.try_run(&format!("on w1 cat {REMEMBERED}"))?;
        if addresses.iter().all(|address| known.contains(&format!("{address}:"))) {
            Ok(())
        } else {
            Err(known)
        }
    });
}

/// Waits until the administrator's kubeconfig reaches a server, and that reaches the node.
fn await_log(machines: &Machines, server: &str) {
    let logs = format!("on {server} kubectl {KUBECONFIG} --request-timeout=10s logs stays");
    assert_eq!(until("the pod's log", || machines.try_run(&logs)).trim(), "alive");
}

fn await_heartbeat(api: &Api) {
    let renewed = || api.send("GET", LEASE, None).map(|lease| lease["spec"]["renewTime"].clone());
    let before = until("the worker's Lease", renewed);
    until("the worker's heartbeat", || if renewed()? == before { Err(before.to_string()) } else { Ok(()) });
}
