//! The garbage collector.

use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

use crate::world::run_scenario;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// A reference to an object as it was made.
fn owner(object: &Value, blocks: bool) -> Value {
    json!({
        "apiVersion": object["apiVersion"],
        "kind": object["kind"],
        "name": object["metadata"]["name"],
        "uid": object["metadata"]["uid"],
        "blockOwnerDeletion": blocks,
    })
}

async fn make(cluster: &Cluster, name: &str, owners: &[Value]) -> Value {
    let mut new = object("v1", "ConfigMap", name);
    new["metadata"]["ownerReferences"] = owners.into();
    cluster.create(MAPS, new).await
}

/// The names of the ConfigMaps that are there, but for that of every namespace.
async fn names(cluster: &Cluster) -> Vec<String> {
    let list = cluster.get(MAPS).await;
    let names =
        list["items"].as_array().unwrap().iter().map(|item| item["metadata"]["name"].as_str().unwrap());
    names.filter(|name| *name != "kube-root-ca.crt").map(str::to_owned).collect()
}

/// A grandparent, a parent and a child.
async fn family(cluster: &Cluster) {
    let a = make(cluster, "a", &[]).await;
    let b = make(cluster, "b", &[owner(&a, true)]).await;
    make(cluster, "c", &[owner(&b, true)]).await;
}

#[test]
fn in_the_background_dependents_follow() {
    run_scenario(|cluster| async move {
        family(&cluster).await;
        make(&cluster, "other", &[]).await;
        cluster.delete(&format!("{MAPS}/a"), "Background").await;
        cluster.advance(1).await;
        assert_eq!(names(&cluster).await, ["other"]);
    });
}

#[test]
fn in_the_foreground_dependents_go_first() {
    run_scenario(|cluster| async move {
        family(&cluster).await;
        cluster
            .patch(&format!("{MAPS}/c"), json!({ "metadata": { "finalizers": ["example.com/mine"] } }))
            .await;
        cluster.advance(1).await;
        cluster.delete(&format!("{MAPS}/a"), "Foreground").await;
        cluster.advance(100).await;
        assert_eq!(names(&cluster).await, ["a", "b", "c"], "each waits for the next");
        let b = cluster.get(&format!("{MAPS}/b")).await;
        assert_eq!(b["metadata"]["finalizers"], json!(["foregroundDeletion"]));
        cluster.patch(&format!("{MAPS}/c"), json!({ "metadata": { "finalizers": null } })).await;
        cluster.advance(1).await;
        assert_eq!(names(&cluster).await, [""; 0]);
    });
}

#[test]
fn orphans_stay_and_forget_their_owner() {
    run_scenario(|cluster| async move {
        family(&cluster).await;
        let held = json!({ "metadata": { "finalizers": ["example.com/mine"] } });
        cluster.patch(&format!("{MAPS}/a"), held).await;
        cluster.delete(&format!("{MAPS}/a"), "Orphan").await;
        cluster.advance(1).await;
        let a = cluster.get(&format!("{MAPS}/a")).await;
        assert_eq!(a["metadata"]["finalizers"], json!(["example.com/mine"]));
        let b = cluster.get(&format!("{MAPS}/b")).await;
        assert!(b["metadata"]["ownerReferences"].is_null(), "it forgets its owner before that is gone");
        cluster.patch(&format!("{MAPS}/a"), json!({ "metadata": { "finalizers": null } })).await;
        cluster.advance(100).await;
        assert_eq!(names(&cluster).await, ["b", "c"]);
        assert!(cluster.get(&format!("{MAPS}/c")).await["metadata"]["ownerReferences"].is_array());
    });
}

#[test]
fn a_dependent_is_deleted_only_if_all_its_owners_are_dangling() {
    run_scenario(|cluster| async move {
        let solid = make(&cluster, "solid", &[]).await;
        let mut gone = owner(&solid, false);
        gone["uid"] = "never".into();
        make(&cluster, "lost", std::slice::from_ref(&gone)).await;
        make(&cluster, "kept", &[gone, owner(&solid, false)]).await;
        cluster.advance(1).await;
        assert_eq!(names(&cluster).await, ["kept", "solid"]);
        let kept = cluster.get(&format!("{MAPS}/kept")).await;
        assert_eq!(kept["metadata"]["ownerReferences"][0]["uid"], solid["metadata"]["uid"]);
        assert_eq!(kept["metadata"]["ownerReferences"].as_array().unwrap().len(), 1);
    });
}

#[test]
fn an_owner_in_another_namespace_is_none() {
    run_scenario(|cluster| async move {
        let elsewhere = cluster
            .create("/api/v1/namespaces/kube-system/configmaps", object("v1", "ConfigMap", "far"))
            .await;
        cluster.advance(1).await;
        make(&cluster, "near", &[owner(&elsewhere, false)]).await;
        let mut role = object("rbac.authorization.k8s.io/v1", "ClusterRole", "wide");
        role["metadata"]["ownerReferences"] = json!([owner(&elsewhere, false)]);
        let roles = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
        cluster.create(roles, role).await;
        cluster.advance(1).await;
        assert_eq!(names(&cluster).await, [""; 0]);
        let events = cluster.get("/api/v1/namespaces/default/events").await;
        let uid = elsewhere["metadata"]["uid"].as_str().unwrap();
        let of = |name: &str| {
            let events = events["items"].as_array().unwrap();
            let found = events.iter().find(|event| event["involvedObject"]["name"] == name);
            found.unwrap_or_else(|| panic!("no event of {name}"))["message"].clone()
        };
        let said = format!(
            "ownerRef [v1/ConfigMap, namespace: default, name: far, uid: {uid}] does not exist in namespace \"default\""
        );
        assert_eq!(of("near"), said);
        assert!(of("wide").as_str().unwrap().ends_with("does not exist in namespace \"\""));

        // Nothing follows for what cannot have such an owner, even when that is gone.
        cluster.delete("/api/v1/namespaces/kube-system/configmaps/far", "Background").await;
        cluster.advance(100).await;
        assert!(cluster.exists(&format!("{roles}/wide")).await);
        let events = cluster.get("/api/v1/namespaces/default/events").await;
        let events = events["items"].as_array().unwrap().iter();
        let told = events.filter(|event| event["involvedObject"]["name"] == "wide").count();
        assert_eq!(told, 1, "it is not tried again and again");
    });
}

#[test]
fn ownership_cycles_are_deleted() {
    run_scenario(|cluster| async move {
        let a = make(&cluster, "a", &[]).await;
        let b = make(&cluster, "b", &[owner(&a, true)]).await;
        cluster
            .patch(&format!("{MAPS}/a"), json!({ "metadata": { "ownerReferences": [owner(&b, true)] } }))
            .await;
        cluster.advance(1).await;
        cluster.delete(&format!("{MAPS}/a"), "Foreground").await;
        cluster.advance(100).await;
        assert_eq!(names(&cluster).await, [""; 0]);
    });
}

#[test]
fn a_watch_resumes_and_relists_after_compaction() {
    run_scenario(|cluster| async move {
        family(&cluster).await;
        // Longer than any watch lasts; and whenever one ends, the store knows nothing but the present.
        let busy = format!("{MAPS}/busy");
        make(&cluster, "busy", &[]).await;
        for second in 0..3600 {
            cluster.patch(&busy, json!({ "data": { "a": second.to_string() } })).await;
            let newest = cluster.patch(&busy, json!({ "data": { "b": second.to_string() } })).await;
            cluster.store.compact(newest["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap());
            cluster.advance(1).await;
        }
        cluster.delete(&format!("{MAPS}/a"), "Background").await;
        cluster.advance(1).await;
        assert_eq!(names(&cluster).await, ["busy"]);
    });
}
