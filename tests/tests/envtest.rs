//! Operators' test suites on controller-runtime's envtest, which starts links to Keelson instead of etcd and kube-apiserver.
//!
//! The program is `tests/clients/kubernetes/envtest`; nothing in it knows whose programs it is given. The real ones are asked as
//! well: a suite that fails on them says nothing. One of the projects has a resource of its own, as kubebuilder's tutorial has.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use keelson_tests::peers::Program;
use serde::Deserialize;

/// Environments at once. Each has two processes.
const TOGETHER: usize = 20;

#[derive(Deserialize)]
struct Report {
    ready_ms: u64,
    done_ms: u64,
    memory_kib: BTreeMap<String, Vec<u64>>,
}

/// Runs the suites on a pair of programs.
fn suites(count: usize, etcd: Program, apiserver: Program) {
    let folder = tempfile::tempdir().unwrap();
    let link = |program: Program, name: &str| {
        let program = std::path::absolute(program.require()).unwrap();
        symlink(program, folder.path().join(name)).unwrap();
    };
    link(etcd, "etcd");
    link(apiserver, "kube-apiserver");
    let report = run(&Program::KubeEnvtest.require(), count, folder.path());
    println!(
        "{count} of {etcd:?} and {apiserver:?}: ready after {} ms, done after {} ms",
        report.ready_ms, report.done_ms
    );
    for (name, kib) in &report.memory_kib {
        let most = kib.iter().max().unwrap() / 1024;
        println!("  {name}: {} processes, {most} MiB at most", kib.len());
        assert_eq!(kib.len(), count, "each environment has processes of its own");
    }
    assert_eq!(report.memory_kib.len(), 2);
}

fn run(program: &Path, count: usize, assets: &Path) -> Report {
    let output = Command::new(program)
        .arg(count.to_string())
        .env("KUBEBUILDER_ASSETS", assets)
        .env_remove("KUBECONFIG")
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
#[ignore = "stage kubernetes"]
fn operators_are_tested_on_links_to_keelson_as_on_the_real_programs() {
    suites(1, Program::Keelson, Program::Keelson);
}

#[test]
#[ignore = "stage kubernetes"]
fn the_suites_pass_on_the_real_programs() {
    suites(1, Program::Etcd, Program::KubeApiserver);
}

/// `tests/cli/kube_apiserver` gives each flag of that list to the link, which also knows the gates of the other list.
#[test]
#[ignore = "stage kubernetes"]
fn the_recorded_flags_and_gates_are_those_of_the_real_help() {
    let real = Program::KubeApiserver.require();
    let help = String::from_utf8(Command::new(real).arg("--help").output().unwrap().stdout).unwrap();
    let flags = include_str!("../../src/config/table/kube-apiserver-1.37-flags.txt");
    let gates = include_str!("../../src/config/table/kube-apiserver-1.37-gates.txt");
    for (pattern, recorded) in
        [(r"(?m)^(?: {6}|  -v, )--([a-z0-9-]+)", flags), (r"kube:(\w+)=true\|false", gates)]
    {
        let pattern = regex::Regex::new(pattern).unwrap();
        let mut names: Vec<&str> =
            pattern.captures_iter(&help).map(|found| found.extract::<1>().1[0]).collect();
        assert!(names.len() > 100, "the help is read wrongly: {names:?}");
        names.retain(|name| !recorded.lines().any(|line| line.split(' ').next() == Some(name)));
        names.retain(|name| !["version", "AllAlpha", "AllBeta"].contains(name));
        assert!(names.is_empty(), "{names:?}");
    }
}

#[test]
#[ignore = "stage kubernetes"]
fn the_api_alone_stands_before_a_real_etcd() {
    suites(1, Program::Etcd, Program::Keelson);
}

#[test]
#[ignore = "stage kubernetes"]
fn twenty_environments_stand_side_by_side() {
    suites(TOGETHER, Program::Keelson, Program::Keelson);
}
