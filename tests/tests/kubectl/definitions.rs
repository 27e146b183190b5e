//! `kubectl apply -f crd && kubectl wait --for=condition=Established`, as install scripts have it.
//!
//! `wait` fails at once if it finds the CRD without conditions. A long run, for a machine with other work on it:
//! `KEELSON_TEST_ROUNDS=1000 cargo test -p keelson-tests --test processes apply_and_wait`.

use keelson_tests::control_plane::ControlPlane;
use keelson_tests::environment::number;
use keelson_tests::kubectl::Kubectl;
use keelson_tests::peers::Program;
use serde_json::json;

/// Each round leaves its CRD behind, so later rounds run beside more and more of them.
fn apply_and_wait(program: Program) {
    let program = program.require();
    let keelson = ControlPlane::start();
    let kubectl = Kubectl::new(&program, &keelson.access());
    for round in 0..number("KEELSON_TEST_ROUNDS", 3) {
        let (plural, group) = (format!("toy{round}s"), format!("group{}.example.com", round / 50));
        let schema = json!({ "openAPIV3Schema": { "type": "object" } });
        let crd = json!({
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": { "name": format!("{plural}.{group}") },
            "spec": {
                "group": group,
                "scope": "Namespaced",
                "names": { "plural": plural, "kind": format!("Toy{round}") },
                "versions": [{ "name": "v1", "served": true, "storage": true, "schema": schema }],
            },
        });
        std::fs::write(kubectl.folder().join("crd.json"), crd.to_string()).unwrap();
        let name = format!("customresourcedefinition.apiextensions.k8s.io/{plural}.{group}");
        assert_eq!(kubectl.run("apply -f crd.json"), format!("{name} created"));
        let waited = kubectl.run("wait --for=condition=Established --timeout=60s -f crd.json");
        assert_eq!(waited, format!("{name} condition met"));
    }
}

#[test]
#[ignore = "stage kubernetes"]
fn apply_and_wait_pass_with_kubectl_1_25() {
    apply_and_wait(Program::Kubectl125);
}

#[test]
#[ignore = "stage kubernetes"]
fn apply_and_wait_pass_with_kubectl_1_29() {
    apply_and_wait(Program::Kubectl129);
}

#[test]
fn apply_and_wait_pass_with_kubectl_1_37() {
    apply_and_wait(Program::Kubectl);
}
