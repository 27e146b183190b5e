//! Workloads as earlier releases of Kubernetes stored them (`tests/fixtures/kubernetes/imported`) keep their pods and revisions.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Command;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use flate2::read::GzDecoder;
use keelson_tests::control_plane::{Beside, ControlPlane};
use keelson_tests::environment::tests_folder;
use keelson_tests::kubectl::Kubectl;
use keelson_tests::network;
use keelson_tests::peers::Program;
use keelson_tests::tools::PATIENCE;

use crate::statefulsets::await_observed;

/// The identity of every pod, ReplicaSet and ControllerRevision, and the deletions that have begun.
const OBJECTS: &str = "get pods,replicasets,controllerrevisions -n shop --no-headers \
                       -o custom-columns=NAME:.metadata.name,UID:.metadata.uid,END:.metadata.deletionTimestamp";
const WORKLOADS: [&str; 5] =
    ["deployment/web", "statefulset/db", "statefulset/canary", "daemonset/agent", "daemonset/manual"];

/// Writes the recorded keys into a server's store.
fn import(etcdctl: &Path, server: &ControlPlane, release: &str) {
    let fixture = tests_folder().join(format!("fixtures/kubernetes/imported/{release}.txt.gz"));
    let value_file = server.data().with_file_name("value");
    let file = File::open(fixture).expect("a recording; see tests/fixtures/kubernetes/README.md");
    for line in BufReader::new(GzDecoder::new(file)).lines() {
        let line = line.expect("text");
        let (key, value) = line.split_once(' ').expect("a key and a value");
        std::fs::write(&value_file, BASE64_STANDARD.decode(value).expect("base64")).expect("a file");
        let mut put = Command::new(etcdctl);
        put.args(PATIENCE).args(["--endpoints", &server.store(), "put", key]);
        let output = put.stdin(File::open(&value_file).expect("a file")).output().expect("etcdctl starts");
        assert!(output.status.success(), "{key}: {output:?}");
    }
}

#[test]
fn imported_clusters_keep_their_pods_and_revisions() {
    let programs = (Program::Keelson.require(), Program::Kubectl.require(), Program::Etcdctl.require());
    let (Some(keelson), Some(kubectl), Some(etcdctl)) = programs else { return };
    if network::isolate().is_none() {
        return;
    }
    for release in ["1.25", "1.33", "1.34", "1.36"] {
        // No controller may see half a cluster.
        let mut idle = ControlPlane::start_on(keelson.clone(), Beside::Nobody, |_| {});
        import(&etcdctl, &idle, release);
        let before = Kubectl::new(&kubectl, &idle.access()).run(OBJECTS);
        assert_eq!(before.lines().count(), 10 + 2 + 8, "{release}: {before}");
        idle.kill();

        let take_over = |data: &Path| std::fs::rename(idle.data(), data).expect("a folder that moves");
        let server = ControlPlane::start_on(keelson.clone(), Beside::All(0), take_over);
        let kubectl = Kubectl::new(&kubectl, &server.access());
        for workload in WORKLOADS.map(|name| format!("{name} -n shop")) {
            // A new generation shows when the controller has been there.
            kubectl.run(&format!("patch {workload} --patch={{\"spec\":{{\"revisionHistoryLimit\":9}}}}"));
            await_observed(&kubectl, &workload);
        }
        assert_eq!(kubectl.run(OBJECTS), before, "{release}");
    }
}
