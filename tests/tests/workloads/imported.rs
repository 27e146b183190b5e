//! Snapshots of earlier releases of Kubernetes (`tests/fixtures/kubernetes/imported`) are imported, and their workloads keep their pods
//! and revisions.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;
use std::process::Command;

use flate2::read::GzDecoder;
use keelson_tests::control_plane::{Beside, ControlPlane};
use keelson_tests::environment::tests_folder;
use keelson_tests::kubectl::Kubectl;
use keelson_tests::network;
use keelson_tests::peers::Program;

use crate::workloads::statefulsets::await_observed;

/// The identity of every pod, ReplicaSet and ControllerRevision, and the deletions that have begun.
const OBJECTS: &str = "get pods,replicasets,controllerrevisions -n shop --no-headers \
                       -o custom-columns=NAME:.metadata.name,UID:.metadata.uid,END:.metadata.deletionTimestamp";
const WORKLOADS: [&str; 5] =
    ["deployment/web", "statefulset/db", "statefulset/canary", "daemonset/agent", "daemonset/manual"];
/// The pods, ReplicaSets and distinct ControllerRevisions of a recording.
const DISTINCT: usize = 10 + 2 + 8;

/// Makes a data directory of the recorded snapshot.
fn import(keelson: &Path, release: &str, data: &Path) {
    let fixture = tests_folder().join(format!("fixtures/kubernetes/imported/{release}.db.gz"));
    let packed = File::open(fixture).expect("a recording; see tests/fixtures/kubernetes/README.md");
    let snapshot = data.with_file_name("etcd.db");
    std::io::copy(&mut GzDecoder::new(packed), &mut File::create(&snapshot).expect("a file")).expect("gzip");
    let mut command = Command::new(keelson);
    command.args(["snapshot", "import"]).arg(snapshot).arg("--data-dir").arg(data);
    let output = command.output().expect("keelson starts");
    assert!(output.status.success(), "{release}: {output:?}");
}

#[test]
fn imported_clusters_keep_their_pods_and_revisions() {
    let (keelson, kubectl) = (Program::Keelson.require(), Program::Kubectl.require());
    if network::isolate().is_none() {
        return;
    }
    // Upstream's upgrade gave each DaemonSet a second revision of its template, which is merged.
    for (release, duplicates) in [("1.25", 0), ("1.33", 0), ("1.34", 0), ("1.33-to-1.34", 2), ("1.36", 0)] {
        let objects = |kubectl: &Kubectl| -> BTreeSet<String> {
            kubectl
                .run(OBJECTS)
                .lines()
                .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
                .collect()
        };
        let fill = |data: &Path| import(&keelson, release, data);
        let idle = ControlPlane::start_on(keelson.clone(), Beside::Nobody, fill);
        let before = objects(&Kubectl::new(&kubectl, &idle.access()));
        assert_eq!(before.len(), DISTINCT + duplicates, "{release}: {before:#?}");
        drop(idle);

        let server = ControlPlane::start_on(keelson.clone(), Beside::All(0), fill);
        let kubectl = Kubectl::new(&kubectl, &server.access());
        // A new generation shows when the controller has been there.
        let workloads = format!("{} -n shop", WORKLOADS.join(" "));
        let said =
            kubectl.run(&format!("patch {workloads} --patch={{\"spec\":{{\"revisionHistoryLimit\":9}}}}"));
        assert_eq!(said.matches(" patched").count(), WORKLOADS.len(), "{release}: {said}");
        for workload in WORKLOADS {
            await_observed(&kubectl, &format!("{workload} -n shop"));
        }
        let after = objects(&kubectl);
        assert!(after.len() == DISTINCT && after.is_subset(&before), "{release}: {before:#?} {after:#?}");
    }
}
