//! Default objects of namespaces, and namespace deletion.

use keelson_apiserver::crd::controller;
use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

use crate::world::run_scenario;

const SPACE: &str = "/api/v1/namespaces/space";

async fn with_space(cluster: &Cluster) {
    cluster.create("/api/v1/namespaces", object("v1", "Namespace", "space")).await;
}

/// Type, status, reason and message of a namespace's conditions.
fn conditions(namespace: &Value) -> Vec<[String; 4]> {
    let conditions = namespace["status"]["conditions"].as_array().expect("conditions");
    let text = |condition: &Value, name: &str| condition[name].as_str().unwrap_or_default().to_owned();
    conditions
        .iter()
        .map(|condition| ["type", "status", "reason", "message"].map(|name| text(condition, name)))
        .collect()
}

#[test]
fn each_has_a_service_account_and_the_root_ca() {
    run_scenario(|cluster| async move {
        with_space(&cluster).await;
        cluster.advance(1).await;
        let (account, authority) =
            (format!("{SPACE}/serviceaccounts/default"), format!("{SPACE}/configmaps/kube-root-ca.crt"));
        let first = cluster.get(&account).await;
        assert_eq!(cluster.get(&authority).await["data"], json!({ "ca.crt": "CERTIFICATE" }));
        assert!(cluster.exists("/api/v1/namespaces/default/serviceaccounts/default").await);

        cluster.delete(&account, "Background").await;
        cluster
            .patch(
                &authority,
                json!({ "data": { "ca.crt": "x", "more": "y" }, "metadata": { "annotations": null } }),
            )
            .await;
        cluster.advance(1).await;
        assert_ne!(cluster.get(&account).await["metadata"]["uid"], first["metadata"]["uid"]);
        let settled = cluster.get(&authority).await;
        assert_eq!(settled["data"], json!({ "ca.crt": "CERTIFICATE" }));
        let said = settled["metadata"]["annotations"]["kubernetes.io/description"].as_str().unwrap();
        assert!(said.starts_with("Contains a CA bundle"), "{said}");
    });
}

#[test]
fn deletion_removes_all_content() {
    run_scenario(|cluster| async move {
        with_space(&cluster).await;
        for (path, version, kind) in [
            ("/api/v1/namespaces/space/secrets", "v1", "Secret"),
            ("/apis/coordination.k8s.io/v1/namespaces/space/leases", "coordination.k8s.io/v1", "Lease"),
            ("/api/v1/namespaces/default/secrets", "v1", "Secret"),
        ] {
            cluster.create(path, object(version, kind, "a")).await;
        }
        cluster.delete(SPACE, "Background").await;
        cluster.advance(1).await;
        assert!(!cluster.exists(SPACE).await, "it is gone");
        let held = async |path: &str| cluster.get(path).await;
        assert_eq!(held("/api/v1/secrets").await["items"][0]["metadata"]["namespace"], "default");
        assert_eq!(held("/api/v1/secrets").await["items"].as_array().unwrap().len(), 1);
        let leases = held("/apis/coordination.k8s.io/v1/namespaces/space/leases").await;
        assert_eq!(leases["items"], json!([]));
        with_space(&cluster).await;
        cluster.advance(1).await;
        assert!(
            cluster.exists(&format!("{SPACE}/serviceaccounts/default")).await,
            "the next one of that name lives"
        );
    });
}

#[test]
fn deletion_removes_custom_resources_of_a_new_crd() {
    run_scenario(|cluster| async move {
        with_space(&cluster).await;
        let mut definition =
            object("apiextensions.k8s.io/v1", "CustomResourceDefinition", "toys.example.org");
        let schema = json!({ "openAPIV3Schema": { "type": "object" } });
        definition["spec"] = json!({
            "group": "example.org", "scope": "Namespaced", "names": { "plural": "toys", "kind": "Toy" },
            "versions": [{ "name": "v1", "served": true, "storage": true, "schema": schema }],
        });
        cluster.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition).await;
        controller::reconcile(&cluster.server).await.unwrap();
        let toys = "/apis/example.org/v1/namespaces/space/toys";
        cluster.create(toys, object("example.org/v1", "Toy", "a")).await;
        cluster.delete(SPACE, "Background").await;
        cluster.advance(1).await;
        assert!(!cluster.exists(SPACE).await, "it is gone");
        assert_eq!(cluster.get(toys).await["items"], json!([]));
    });
}

/// The words are those of `pkg/controller/namespace/deletion/status_condition_utils.go`.
#[test]
fn conditions_name_remaining_content_until_it_is_gone() {
    run_scenario(|cluster| async move {
        with_space(&cluster).await;
        let mut held = object("v1", "ConfigMap", "held");
        held["metadata"]["finalizers"] = json!(["example.com/mine"]);
        cluster.create(&format!("{SPACE}/configmaps"), held).await;
        cluster.delete(SPACE, "Background").await;
        cluster.advance(100).await;
        let namespace = cluster.get(SPACE).await;
        let row = |row: [&str; 4]| row.map(str::to_owned);
        let expected = [
            row([
                "NamespaceDeletionDiscoveryFailure",
                "False",
                "ResourcesDiscovered",
                "All resources successfully discovered",
            ]),
            row([
                "NamespaceDeletionGroupVersionParsingFailure",
                "False",
                "ParsedGroupVersions",
                "All legacy kube types successfully parsed",
            ]),
            row([
                "NamespaceDeletionContentFailure",
                "False",
                "ContentDeleted",
                "All content successfully deleted, may be waiting on finalization",
            ]),
            row([
                "NamespaceContentRemaining",
                "True",
                "SomeResourcesRemain",
                "Some resources are remaining: configmaps. has 1 resource instances",
            ]),
            row([
                "NamespaceFinalizersRemaining",
                "True",
                "SomeFinalizersRemain",
                "Some content in the namespace has finalizers remaining: example.com/mine in 1 resource instances",
            ]),
        ];
        assert_eq!(conditions(&namespace), expected);

        cluster
            .patch(&format!("{SPACE}/configmaps/held"), json!({ "metadata": { "finalizers": null } }))
            .await;
        // Everybody has had a turn, and no time has passed.
        for _ in 0..100 {
            cluster.advance(0).await;
        }
        assert!(!cluster.exists(SPACE).await, "it waits for nothing");
    });
}

#[test]
fn pods_are_deleted_first_and_gracefully() {
    run_scenario(|cluster| async move {
        with_space(&cluster).await;
        cluster.create("/api/v1/nodes", object("v1", "Node", "n")).await;
        let mut pod = object("v1", "Pod", "slow");
        pod["spec"] = json!({ "nodeName": "n", "terminationGracePeriodSeconds": 40, "containers": [{ "name": "c", "image": "i" }] });
        cluster.create(&format!("{SPACE}/pods"), pod).await;
        cluster.create(&format!("{SPACE}/secrets"), object("v1", "Secret", "needed")).await;
        cluster.delete(SPACE, "Background").await;
        cluster.advance(10).await;
        let namespace = cluster.get(SPACE).await;
        assert_eq!(conditions(&namespace)[2][1], "False", "a pod that stops is no failure");
        assert_eq!(
            conditions(&namespace)[3][3],
            "Some resources are remaining: pods. has 1 resource instances"
        );
        assert!(cluster.exists(&format!("{SPACE}/secrets/needed")).await, "the pod may still need it");
        cluster.advance(200).await;
        let late = "Failed to delete all resource types, 1 remaining: failed to delete pods for namespace: space, \
                    err: unexpected items still remain in namespace: space for gvr: /v1, Resource=pods";
        assert_eq!(conditions(&cluster.get(SPACE).await)[2][3], late);

        // Its node says that it has stopped.
        let now = json!({ "kind": "DeleteOptions", "apiVersion": "v1", "gracePeriodSeconds": 0 });
        cluster.send("DELETE", &format!("{SPACE}/pods/slow"), now).await;
        cluster.advance(1).await;
        assert!(!cluster.exists(SPACE).await);
    });
}
