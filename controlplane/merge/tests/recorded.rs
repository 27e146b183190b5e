//! Replays patches recorded from kube-apiserver (`tests/fixtures/kubernetes/patches.json`) step by step: the object
//! before, the request, and the managed fields after it.

use std::collections::BTreeMap;

use bytes::Bytes;
use keelson_merge::apply::{
    ApplyError, FieldManager, Filter, ScaleHandler, Set, TypedValue, VersionConverter, manager_or_user_agent,
};
use keelson_schema::codec::{self, Format};
use keelson_schema::json::decode_any;
use keelson_schema::{Object, Schema, Value};

/// All of these are of one version.
struct Alone;

impl VersionConverter for Alone {
    fn convert(&self, _: &TypedValue, _: &str) -> Result<Option<TypedValue>, String> {
        Ok(None)
    }
}

const NOW: &str = "2026-01-02T03:04:05Z";

fn exchanges() -> Vec<serde_json::Value> {
    serde_json::from_str(include_str!("../../../tests/fixtures/kubernetes/patches.json")).unwrap()
}

/// The object in a response.
fn object(exchange: &serde_json::Value) -> Object {
    let body = exchange["answer"]["body"].as_str().unwrap().replace("<time>", NOW);
    codec::decode(Schema::current(), Format::Json, &Bytes::from(body), None, false).unwrap().object
}

fn owners(object: &Object) -> &[Value] {
    object.object("metadata").unwrap().list("managedFields")
}

fn at<T>(object: &Object, subresource: &str, filter: &Filter, act: impl FnOnce(&FieldManager<'_>) -> T) -> T {
    let schema = Schema::current();
    let (group, version) = object.api_version().split_once('/').unwrap_or(("", object.api_version()));
    act(&FieldManager {
        schema,
        id: schema.kind(group, version, object.kind()).unwrap(),
        merge_schema: None,
        converter: &Alone,
        api_version: object.api_version(),
        kind: object.kind(),
        subresource,
        filter,
        now: NOW,
    })
}

#[test]
fn an_update_leaves_the_owners_a_real_server_leaves() {
    let filter = Filter::Exclude(Set::from_paths(&[&["status"]]));
    let mut held: BTreeMap<String, Object> = BTreeMap::new();
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for exchange in exchanges() {
        let request = &exchange["request"];
        let (path, query) = request["path"].as_str().unwrap().split_once('?').unwrap_or_default();
        let path = if path.is_empty() { request["path"].as_str().unwrap() } else { path };
        let form = request["headers"]["Content-Type"].as_str().unwrap_or_default();
        if exchange["answer"]["status"].as_u64().unwrap() >= 300 || path.ends_with("/scale") {
            continue;
        }
        let after = object(&exchange);
        let name = after.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default();
        let (group, _) = path.split_once("/namespaces/").unwrap();
        let key = format!("{group} {} {name}", after.kind());
        let before = held.get(&key).cloned();
        let updates =
            form != "application/apply-patch+yaml" && !path.ends_with("/status") && !form.is_empty();
        // Managed fields that a client sends are not part of the response.
        if updates && !request["body"].as_str().unwrap().contains("managedFields") {
            let mut new = after.clone();
            new.child("metadata").remove("managedFields");
            let manager = query.strip_prefix("fieldManager=").unwrap_or_default();
            let manager = manager_or_user_agent(manager, "fixture");
            at(&after, "", &filter, |endpoint| endpoint.update(before.as_ref(), &mut new, &manager));
            seen += 1;
            if owners(&new) != owners(&after) {
                let (found, expected) = (owners(&new), owners(&after));
                wrong.push(format!("{}:\n  found    {found:?}\n  expected {expected:?}", exchange["name"]));
            }
        }
        if !query.contains("dryRun") {
            held.insert(key, after);
        }
    }
    assert!(seen > 40, "only {seen} updates");
    assert!(wrong.is_empty(), "{} of {seen}:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn who_scales_owns_the_replicas() {
    let exchanges = exchanges();
    let named = |name: &str| exchanges.iter().find(|exchange| exchange["name"] == name).unwrap();
    let mut deployment = object(named("apply: a deployment"));
    let replicas: &[&str] = &["spec", "replicas"];
    let scale = ScaleHandler { versions: &[("apps/v1".to_owned(), replicas)] };
    let mut new = object(named("apply: its scale by another"));
    let mut old = new.clone();
    old.child("spec").set("replicas", Value::Int(2));
    let entries = scale.to_subresource(owners(&deployment)).unwrap();
    old.child("metadata").set("managedFields", Value::List(entries));
    at(&old, "scale", &Filter::All, |endpoint| endpoint.update(Some(&old), &mut new, "scaler"));
    let entries = scale.to_parent(owners(&deployment), owners(&new), "apps/v1").unwrap();
    deployment.child("metadata").set("managedFields", Value::List(entries));
    deployment.child("spec").set("replicas", Value::Int(3));

    let expected = object(named("apply: without the replicas"));
    let scaler = |object: &Object| {
        let scales = |entry: &&Value| entry.as_object().unwrap().str("subresource") == Some("scale");
        owners(object).iter().find(scales).cloned()
    };
    assert_eq!(scaler(&deployment), scaler(&expected));
    let refused = named("apply: what the scale owns");
    let said = decode_any(&Bytes::from(refused["request"]["body"].as_str().unwrap().to_owned())).unwrap();
    let said = said.as_object().unwrap();
    let applied = at(&deployment, "", &Filter::All, |it| it.apply(Some(&deployment), said, "one", false));
    let Err(ApplyError::Conflicts(conflicts)) = applied else { panic!("no conflict: {applied:?}") };
    let status: serde_json::Value =
        serde_json::from_str(refused["answer"]["body"].as_str().unwrap()).unwrap();
    assert_eq!(conflicts.to_string(), status["message"].as_str().unwrap());
}
