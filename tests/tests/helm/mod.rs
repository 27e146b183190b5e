//! Helm 3 and 4 on Keelson: releases are installed, upgraded, rolled back and taken away as on a real kube-apiserver.
//!
//! `cargo test -p keelson-tests --test processes helm:: -- --ignored`. `keelson_tests::golden` tells what the files of this folder are.
//!
//! To record again, after a change of the commands or of the pinned releases:
//! `tests/peers/build.sh etcd kube-apiserver kubectl kube-peer helm-3 helm-4`, then
//! `KEELSON_TEST_RECORD=1 cargo test -p keelson-tests --test processes helm:: -- --include-ignored`.

use std::sync::Mutex;

use keelson_tests::golden::Suite;
use keelson_tests::peers::Program;

static SUITE: Suite = Suite { name: "helm", commands_min: 80, prepare: |_| {}, alone: Mutex::new(()) };

#[test]
#[ignore = "stage kubernetes"]
fn helm_3_says_what_it_says_on_the_real_server() {
    SUITE.hold("3", &[("helm", Program::Helm3), ("kubectl", Program::Kubectl)]);
}

#[test]
#[ignore = "stage kubernetes"]
fn helm_4_says_what_it_says_on_the_real_server() {
    SUITE.hold("4", &[("helm", Program::Helm4), ("kubectl", Program::Kubectl)]);
}
