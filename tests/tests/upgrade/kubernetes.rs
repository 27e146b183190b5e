//! The folder of a Kubernetes cluster with encrypted Secrets and custom resources. Its keys and certificates protect nothing else.

use std::path::PathBuf;

use keelson_tests::control_plane::{Beside, ControlPlane};
use keelson_tests::environment::switch;
use keelson_tests::kubectl::Kubectl;
use keelson_tests::network;
use keelson_tests::peers::Program;
use serde_json::json;

use crate::upgrade::fixture::Fixture;
use crate::upgrade::{earlier_levels, new_program, old_program, upgrade};

struct Cluster {
    plane: ControlPlane,
    kubectl: Kubectl,
}

impl Cluster {
    fn start(program: PathBuf, fixture: Option<&Fixture>) -> Self {
        let plane = ControlPlane::start_on(program, Beside::Defaults, |data| {
            fixture.inspect(|fixture| fixture.copy_to(data));
        });
        let kubectl = Kubectl::new(&Program::Kubectl.require(), &plane.access());
        Cluster { plane, kubectl }
    }

    fn responses(&self) -> String {
        format!("{:#}\n", self.kubectl.json("get secrets,widgets,crds --show-managed-fields"))
    }

    /// Creates a Secret and a custom resource, and gives the responses after that.
    fn create(&self, name: &str) -> String {
        let metadata = json!({ "name": name });
        let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": { "password": name } });
        let widget =
            json!({ "apiVersion": "example.com/v1", "kind": "Widget", "metadata": metadata, "spec": {} });
        assert_eq!(self.kubectl.create(&secret), format!("secret/{name} created"));
        assert_eq!(self.kubectl.create(&widget), format!("widget.example.com/{name} created"));
        self.responses()
    }
}

fn record(level: u8) {
    let (fixture, mut cluster) =
        (Fixture::empty("kubernetes", level), Cluster::start(old_program(level), None));
    let spec = json!({ "type": "object", "properties": { "size": { "type": "integer", "default": 3 } } });
    let schema = json!({ "openAPIV3Schema": { "type": "object", "properties": { "spec": spec } } });
    cluster.kubectl.create(&json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": { "name": "widgets.example.com" },
        "spec": {
            "group": "example.com", "scope": "Namespaced", "names": { "plural": "widgets", "kind": "Widget" },
            "versions": [{ "name": "v1", "served": true, "storage": true, "schema": schema }],
        },
    }));
    cluster.kubectl.comes_to_say("get widgets", "No resources found");
    cluster.create("first");
    let responses = cluster.create("second");
    cluster.plane.kill();
    fixture.copy_from(&cluster.plane.data());
    fixture.save(&responses);
}

/// The new program on the recorded folder, which responds as the old one did.
fn open(level: u8) -> Cluster {
    let fixture = Fixture::open("kubernetes", level);
    let cluster = Cluster::start(new_program(), Some(&fixture));
    assert_eq!(cluster.responses(), fixture.responses());
    cluster
}

#[test]
fn a_cluster_of_an_earlier_level_responds_the_same_and_is_upgraded() {
    let Some(()) = network::isolate() else { return };
    for level in earlier_levels() {
        if switch("KEELSON_TEST_RECORD") {
            record(level);
        }
        let mut cluster = open(level);
        cluster.create("before-finish");
        upgrade("finish up", &cluster.plane.store(), 0, "no longer start");
        let written = cluster.create("after-finish");
        cluster.plane.restart();
        assert_eq!(cluster.responses(), written);
    }
}

#[test]
#[ignore = "stage rollback"]
fn the_old_program_opens_the_cluster_again() {
    let Some(()) = network::isolate() else { return };
    for level in earlier_levels() {
        let mut cluster = open(level);
        for (name, program) in [("new", old_program(level)), ("old-again", new_program())] {
            let written = cluster.create(name);
            cluster.plane.restart_as(program);
            assert_eq!(cluster.responses(), written);
        }
    }
}
