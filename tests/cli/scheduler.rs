//! The scheduler's file, given to a server and to `keelson scheduler`. No pod gets a node, so none needs a network.

use std::fs;
use std::time::Duration;

use http::Method;
use keelson_edge::clock;
use serde_json::{Value, json};

use crate::program::{Program, free_port};
use crate::running::{Api, Running, tree};

const HEAD: &str = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n";
const PODS: &str = "/api/v1/namespaces/default/pods";
const SIGTERM: i32 = 15;

/// Creates a pod for a profile, and waits until a scheduler has found no node for it.
fn is_tried(api: &mut Api, profile: &str) {
    let spec = json!({ "schedulerName": profile, "containers": [{ "name": "main", "image": "none" }] });
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": profile }, "spec": spec });
    assert_eq!(api.send(Method::POST, PODS, &pod.to_string()).0, 201);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    let mut pod = Value::Null;
    for _ in 0..3000 {
        pod = api.get(&format!("{PODS}/{profile}")).1;
        if pod["status"]["conditions"][0]["reason"] == "Unschedulable" {
            return;
        }
        runtime.block_on(async { clock::sleep(Duration::from_millis(20)).await });
    }
    panic!("no scheduler has tried {pod}");
}

#[test]
fn a_server_and_a_scheduler_with_upstreams_role_each_follow_their_file() {
    let program = Program::new();
    let folder = program.folder();
    fs::write(folder.join("inside.yaml"), format!("{HEAD}profiles: [{{schedulerName: inside}}]")).unwrap();
    let port = format!("--secure-port={}", free_port());
    let flags = ["--nodes=0", "--disable-admission-plugins=ServiceAccount", "--scheduler-config=inside.yaml"];
    let _server = Running::start(folder, folder, &[&["up", &port], &flags[..]].concat());
    let admin = folder.join(".kube/config");
    let mut api = Api::of(&admin, &folder.join("keelson.data/certificates"));
    is_tried(&mut api, "inside");

    // An account with the roles that upstream binds to kube-scheduler, and no other.
    let mut create = |path: &str, object: Value| {
        let (status, created) = api.send(Method::POST, path, &object.to_string());
        assert_eq!(status, 201, "{path}: {created}");
        created
    };
    let accounts = "/api/v1/namespaces/kube-system/serviceaccounts";
    create(accounts, json!({ "metadata": { "name": "outside" } }));
    for role in ["kube-scheduler", "volume-scheduler"] {
        let binding = json!({
            "metadata": { "name": role },
            "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": format!("system:{role}") },
            "subjects": [{ "kind": "ServiceAccount", "namespace": "kube-system", "name": "outside" }],
        });
        create("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding);
    }
    let token = create(&format!("{accounts}/outside/token"), json!({ "spec": {} }));
    let mut kubeconfig = tree(&admin);
    kubeconfig["users"][0]["user"] = json!({ "token": token["status"]["token"] });
    fs::write(folder.join("outside.conf"), kubeconfig.to_string()).unwrap();
    let file = format!(
        "{HEAD}clientConnection: {{kubeconfig: outside.conf}}\nprofiles: [{{schedulerName: outside}}]"
    );
    fs::write(folder.join("outside.yaml"), file).unwrap();

    let scheduler =
        Running::begin(folder, folder, &["scheduler", "--config=outside.yaml", "--kube-api-qps=100"]);
    is_tried(&mut api, "outside");
    assert_eq!(scheduler.stop().0, Some(SIGTERM));
    let (_, lease) = api.get("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-scheduler");
    assert_eq!(lease["spec"]["holderIdentity"], "", "the Lease is released: {lease}");
}

#[test]
fn a_file_with_an_extender_stops_the_start_and_names_the_field() {
    let program = Program::new();
    fs::write(program.folder().join("file.yaml"), format!("{HEAD}extenders: [{{}}]")).unwrap();
    for arguments in [&["scheduler", "--config=file.yaml"][..], &["server", "--scheduler-config=file.yaml"]] {
        let outcome = program.keelson(arguments);
        assert_eq!(outcome.code, Some(1), "{outcome:?}");
        assert!(
            outcome.stderr.contains("file.yaml: extenders[0]: extenders are not supported"),
            "{outcome:?}"
        );
        assert!(outcome.stderr.contains("run a kube-scheduler"), "{outcome:?}");
    }
}
