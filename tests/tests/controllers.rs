//! kubectl deletes things, and they are gone when it says so: the controllers of the real program.
//!
//! `cargo test -p keelson-tests --test processes controllers::`. What each controller does in which case is tested in
//! `controlplane/controllers`, without a program and without time.

use keelson_tests::control_plane::{Beside, ControlPlane};
use keelson_tests::kubectl::Kubectl;
use keelson_tests::peers::Program;

const OWNED: &str = "get replicasets,pods -o name";

#[test]
fn kubectl_deletes_namespaces_and_what_depends_on_others() {
    let program = Program::Kubectl.require();
    let Some(keelson) = ControlPlane::start_with(Beside::All(1)) else { return };
    let kubectl = Kubectl::new(&program, &keelson.access());

    assert_eq!(kubectl.run("create namespace space"), "namespace/space created");
    kubectl.becomes("get serviceaccounts -n space -o name", "serviceaccount/default");
    kubectl.becomes("get configmaps -n space -o name", "configmap/kube-root-ca.crt");
    for command in ["create secret generic a", "create deployment web --image=nginx", "run one --image=nginx"]
    {
        let said = kubectl.run(&format!("{command} -n space"));
        assert!(said.ends_with(" created"), "{said}");
    }
    // It waits until the namespace is gone.
    assert_eq!(kubectl.run("delete namespace space"), "namespace \"space\" deleted");
    assert!(kubectl.run("get namespace space").contains("NotFound"));

    for cascade in ["foreground", "background", "orphan"] {
        assert_eq!(kubectl.run("create deployment web --image=nginx"), "deployment.apps/web created");
        kubectl.run("rollout status deployment/web");
        let owned = kubectl.run(OWNED);
        assert_eq!(owned.lines().count(), 2, "{owned}");
        let said = kubectl.run(&format!("delete deployment web --cascade={cascade}"));
        assert!(said.contains("\"web\" deleted"), "{said}");
        match cascade {
            "foreground" => assert_eq!(kubectl.run(OWNED), "", "they go before their owner"),
            "background" => kubectl.becomes(OWNED, ""),
            _ => assert_eq!(kubectl.run(OWNED), owned),
        }
    }
    assert_eq!(kubectl.run("get replicasets -o jsonpath={.items[0].metadata.ownerReferences}"), "");
}
