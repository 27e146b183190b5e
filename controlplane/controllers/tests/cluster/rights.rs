//! RBAC of the controllers: each loses one permission, is forbidden, and finishes its work once the permission is back.

mod needs;

use std::collections::BTreeSet;

use keelson_controllers::{local_path, registry};
use keelson_simulation::Cluster;
use serde_json::{Value, json};

use crate::local_path::admin;
use crate::world::run_scenario;
use needs::{Need, with};

const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1";

/// Takes a right from a role; returns the rules as they were.
async fn take(cluster: &Cluster, role: &str, (resource, verb): (&str, &str)) -> Value {
    let before = cluster.get(role).await["rules"].clone();
    let names = |list: &Value, name: &str| {
        list.as_array().into_iter().flatten().any(|held| held == name || held == "*")
    };
    let without = |list: &Value, name: &str| -> Value {
        list.as_array().into_iter().flatten().filter(|held| *held != name).cloned().collect()
    };
    let mut rules = Vec::new();
    for rule in before.as_array().unwrap() {
        if !names(&rule["resources"], resource) || !names(&rule["verbs"], verb) {
            rules.push(rule.clone());
            continue;
        }
        // What else the rule allows stays.
        let verbs = without(&rule["verbs"], verb);
        rules.push(with(rule.clone(), "resources", without(&rule["resources"], resource)));
        rules.push(with(with(rule.clone(), "resources", json!([resource])), "verbs", verbs));
    }
    assert!(rules.len() > before.as_array().unwrap().len(), "{role} could never {verb} {resource}");
    // None allows nothing at all.
    rules.retain(|rule| rule["verbs"] != json!([]) && rule["resources"] != json!([]));
    cluster.patch(role, json!({ "rules": rules })).await;
    before
}

/// What the server tells the user of a role who lacks a right.
fn is_about(refusal: &str, role: &str, (resource, verb): (&str, &str)) -> bool {
    let name = role.rsplit('/').next().unwrap();
    let user = match name.strip_prefix("system:controller:").or(name.strip_prefix("keelson:")) {
        Some(account) => format!("system:serviceaccount:kube-system:{account}"),
        None => name.to_owned(),
    };
    let resource = if resource == "*" { String::new() } else { format!("{resource}\"") };
    refusal.contains(&format!("is forbidden: User \"{user}\" cannot {verb} resource \"{resource}"))
}

fn check(need: &Need) {
    let Need { controller, role, right, work, seen: (path, is_done), after } = need;
    run_scenario(async |cluster| {
        let done = async || {
            let (status, found) = cluster.send("GET", path, Value::Null).await;
            is_done(if status == 404 { &Value::Null } else { &found })
        };
        if role.contains("local-path") {
            local_path::install(&admin(&cluster)).await.unwrap();
        }
        let role = format!("{ROLES}/{role}");
        let before = take(&cluster, &role, *right).await;
        for (method, path, body) in work {
            let (status, answer) = cluster.send(method, path, body.clone()).await;
            assert!(status < 300, "{controller}: {method} {path}: {answer}");
        }
        cluster.world.jump(after[0]);
        cluster.advance(60).await;
        assert!(!done().await, "{controller} needs no right to {right:?}");
        let refused = cluster.forbidden.lock().clone();
        let told = refused.iter().any(|refusal| is_about(refusal, &role, *right));
        assert!(told, "{controller} was not refused for want of {right:?}: {refused:#?}");
        cluster.patch(&role, json!({ "rules": before })).await;
        cluster.world.jump(after[1]);
        cluster.advance(70).await;
        assert!(done().await, "{controller} does not go on once it may {right:?}");
    });
}

#[test]
fn without_one_verb_a_controller_is_refused() {
    let needs = needs::all();
    needs.iter().for_each(check);
    let tried: BTreeSet<&str> = needs.iter().map(|need| need.controller).collect();
    assert_eq!(tried, registry::names().collect(), "each controller has its row");
}
