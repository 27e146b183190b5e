//! Converts the discovery of extension servers that predate aggregated discovery (Kubernetes 1.26).
//!
//! Source: k8s.io/apiserver `endpoints/installer.go` (`ConvertGroupVersionIntoToDiscovery`).

use keelson_schema::{Object, Text, Value};

use super::discovery::{kind, objects};

/// An `APIResourceList` as a version of aggregated discovery; none if it is inconsistent.
pub(super) fn version(name: &str, list: &Object) -> Option<Object> {
    let has_parent = |entry: &&Object| entry.str("name").unwrap_or_default().contains('/');
    let (subresources, resources): (Vec<&Object>, Vec<&Object>) =
        objects(list.list("resources")).partition(has_parent);
    let mut found: Vec<Object> = resources.into_iter().map(resource).collect();
    for entry in subresources {
        add(&mut found, entry)?;
    }
    let mut version = Object::new();
    version.set("version", Value::from(name));
    version.set("resources", Value::List(found.into_iter().map(Value::Object).collect()));
    Some(version)
}

fn resource(entry: &Object) -> Object {
    let mut resource = Object::new();
    resource.set("scope", Value::from(scope(entry)));
    resource.set("responseKind", kind_of(entry));
    for (old, new) in [
        ("name", "resource"),
        ("verbs", "verbs"),
        ("shortNames", "shortNames"),
        ("categories", "categories"),
        ("singularName", "singularResource"),
    ] {
        if let Some(value) = entry.get(old) {
            resource.set(Text::fixed(new), value.clone());
        }
    }
    resource
}

/// Adds a subresource, with a placeholder for its resource if that is not served itself.
fn add(found: &mut Vec<Object>, entry: &Object) -> Option<()> {
    let (whole, part) = entry.str("name")?.split_once('/')?;
    let at = found.iter().position(|held| held.str("resource") == Some(whole)).unwrap_or_else(|| {
        let mut resource = Object::new();
        resource.set("resource", Value::from(whole));
        resource.set("scope", Value::from(scope(entry)));
        resource.set("responseKind", kind("", "", ""));
        found.push(resource);
        found.len() - 1
    });
    if found[at].str("scope") != Some(scope(entry)) {
        return None;
    }
    let mut object = Object::new();
    object.set("subresource", Value::from(part));
    object.set("responseKind", kind_of(entry));
    if let Some(verbs) = entry.get("verbs") {
        object.set("verbs", verbs.clone());
    }
    let mut all = found[at].list("subresources").to_vec();
    all.push(Value::Object(object));
    found[at].set("subresources", Value::List(all));
    Some(())
}

fn scope(entry: &Object) -> &'static str {
    let namespaced = entry.get("namespaced").and_then(Value::as_bool) == Some(true);
    if namespaced { "Namespaced" } else { "Cluster" }
}

fn kind_of(entry: &Object) -> Value {
    let word = |name: &str| entry.str(name).unwrap_or_default();
    match word("kind") {
        "" => kind("", "", ""),
        name => kind(word("group"), word("version"), name),
    }
}

#[cfg(test)]
mod tests {
    use keelson_schema::json;

    use super::*;

    fn object(text: &'static str) -> Object {
        let Ok(Value::Object(object)) = json::decode_any(&text.into()) else { panic!("no object: {text}") };
        object
    }

    #[test]
    fn parts_stand_in_their_resources_and_none_contradicts_its_own() {
        let list = object(
            r#"{"resources":[
            {"name":"things/scale","namespaced":true,"group":"autoscaling","version":"v1","kind":"Scale","verbs":["get"]},
            {"name":"things","singularName":"thing","namespaced":true,"kind":"Thing","verbs":["list"],"shortNames":["th"]},
            {"name":"lone/part","namespaced":false,"kind":"","verbs":["create"]}]}"#,
        );
        let nothing = r#"{"group":"","version":"","kind":""}"#;
        let expected = format!(
            r#"{{"version":"v1","resources":[
            {{"scope":"Namespaced","responseKind":{{"group":"","version":"","kind":"Thing"}},"resource":"things","verbs":["list"],
            "shortNames":["th"],"singularResource":"thing","subresources":[{{"subresource":"scale",
            "responseKind":{{"group":"autoscaling","version":"v1","kind":"Scale"}},"verbs":["get"]}}]}},
            {{"resource":"lone","scope":"Cluster","responseKind":{nothing},"subresources":[{{"subresource":"part",
            "responseKind":{nothing},"verbs":["create"]}}]}}]}}"#
        );
        let expected: serde_json::Value = serde_json::from_str(&expected).unwrap();
        let found = version("v1", &list).unwrap();
        let found: serde_json::Value =
            serde_json::from_slice(&json::encode_any(&Value::Object(found))).unwrap();
        assert_eq!(found, expected);
        let wrong = r#"{"resources":[{"name":"a","namespaced":true},{"name":"a/b","namespaced":false}]}"#;
        assert!(version("v1", &object(wrong)).is_none());
    }
}
