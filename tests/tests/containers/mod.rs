//! Logs, commands and ports of containers, and proxies, through kubectl of three generations: what it says on Keelson is what a real
//! kube-apiserver made it say.
//!
//! `cargo test -p keelson-tests --test processes containers::`. `keelson_tests::golden` tells what the files of this folder are. The node on
//! which the containers are is upstream's own code (`tests/clients/kubernetes/agent`).
//!
//! To record again, after a change of the commands or of the pinned release:
//! `tests/peers/build.sh etcd kube-apiserver kubectl kubectl-1.25 kubectl-1.29 kube-peer kube-agent`, then
//! `KEELSON_TEST_RECORD=1 cargo test -p keelson-tests --test processes containers:: -- --include-ignored`.

use std::sync::Mutex;

use keelson_tests::golden::Suite;
use keelson_tests::peers::Program;

static SUITE: Suite = Suite { name: "containers", commands_min: 70, prepare: |_| {}, alone: Mutex::new(()) };

fn hold(generation: &str, kubectl: Program) {
    SUITE.hold(generation, &[("kubectl", kubectl), ("agent", Program::KubeAgent)]);
}

#[test]
#[ignore = "stage kubernetes"]
fn kubectl_1_25_reaches_into_containers_as_on_the_real_server() {
    hold("1.25", Program::Kubectl125);
}

#[test]
#[ignore = "stage kubernetes"]
fn kubectl_1_29_reaches_into_containers_as_on_the_real_server() {
    hold("1.29", Program::Kubectl129);
}

#[test]
fn kubectl_1_37_reaches_into_containers_as_on_the_real_server() {
    hold("1.37", Program::Kubectl);
}
