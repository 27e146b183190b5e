//! The change that makes a role or binding grant at least its defaults, as a pure function.
//!
//! # Invariants
//! - Nothing is removed, except the aggregation rule of a role that should have none.
//!
//! Source: k8s.io/component-helpers `auth/rbac/reconciliation`.

use keelson_schema::{Object, Text, Value};

use crate::access::authorize::{Rule, missing};

const AUTOUPDATE: &str = "rbac.authorization.kubernetes.io/autoupdate";

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    Keep,
    Create(Object),
    Update(Object),
    /// Delete and recreate.
    Replace,
}

pub(super) fn step(existing: Option<&Object>, wanted: &Object) -> Step {
    let Some(existing) = existing else { return Step::Create(wanted.clone()) };
    if existing.at(&["metadata", "annotations", AUTOUPDATE]).and_then(Value::as_str) == Some("false") {
        return Step::Keep;
    }
    let is_binding = wanted.get("roleRef").is_some();
    if is_binding && !is_same_role(existing, wanted) {
        return Step::Replace;
    }
    let mut object = existing.clone();
    for marks in ["labels", "annotations"] {
        merge_metadata_map(&mut object, wanted, marks);
    }
    if is_binding {
        add(&mut object, wanted.list("subjects"), "subjects");
    } else {
        add_rules(&mut object, wanted);
        reconcile_aggregation_rule(&mut object, wanted);
    }
    if object == *existing { Step::Keep } else { Step::Update(object) }
}

fn is_same_role(existing: &Object, wanted: &Object) -> bool {
    let role = |object: &Object, name: &str| object.at(&["roleRef", name]).cloned();
    ["apiGroup", "kind", "name"].iter().all(|name| role(existing, name) == role(wanted, name))
}

/// Adds missing labels or annotations; changed values are preserved.
fn merge_metadata_map(object: &mut Object, wanted: &Object, marks: &'static str) {
    let wanted =
        wanted.object("metadata").and_then(|metadata| metadata.object(marks)).cloned().unwrap_or_default();
    for (key, value) in wanted.iter() {
        if object.at(&["metadata", marks, key]).is_none() {
            object.child("metadata").child(marks).set(key.clone(), value.clone());
        }
    }
}

/// Adds the items that are missing in a list.
fn add(object: &mut Object, wanted: &[Value], list: &'static str) {
    let fields = |value: &Value| {
        let mut fields: Vec<_> = value.as_object().into_iter().flat_map(Object::iter).collect();
        fields.sort_by(|one, next| one.0.cmp(next.0));
        fields.into_iter().map(|(name, value)| (name.clone(), value.clone())).collect::<Vec<_>>()
    };
    let mut items = object.list(list).to_vec();
    let missing: Vec<Value> = wanted
        .iter()
        .filter(|item| !items.iter().any(|existing| fields(existing) == fields(item)))
        .cloned()
        .collect();
    if !missing.is_empty() {
        items.extend(missing);
        object.set(Text::fixed(list), Value::List(items));
    }
}

/// Adds the permissions that no rule gives.
fn add_rules(object: &mut Object, wanted: &Object) {
    let (existing, wanted) = (Rule::all_of(object), Rule::all_of(wanted));
    let existing: Vec<&Rule> = existing.iter().collect();
    let missing = missing(&existing, &wanted).unwrap_or(wanted);
    let missing: Vec<Value> = missing
        .iter()
        .map(|rule| {
            let mut object = Object::new();
            rule.write(&mut object);
            Value::Object(object)
        })
        .collect();
    add(object, &missing, "rules");
}

fn reconcile_aggregation_rule(object: &mut Object, wanted: &Object) {
    match wanted.object("aggregationRule") {
        Some(rule) => {
            let mut existing = object.object("aggregationRule").cloned().unwrap_or_default();
            add(&mut existing, rule.list("clusterRoleSelectors"), "clusterRoleSelectors");
            object.set(Text::fixed("aggregationRule"), Value::Object(existing));
        }
        None => drop(object.remove("aggregationRule")),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use keelson_schema::json;

    use super::*;

    fn object(text: &str) -> Object {
        match json::decode_any(&Bytes::copy_from_slice(text.as_bytes())) {
            Ok(Value::Object(object)) => object,
            other => panic!("{other:?}"),
        }
    }

    const ROLE: &str = r#"{"metadata":{"name":"a","labels":{"l":"1"}},"rules":[{"verbs":["get","list"],"apiGroups":[""],"resources":["pods"]}]}"#;

    #[test]
    fn a_role_gets_back_what_was_taken_and_keeps_what_was_added() {
        let wanted = object(ROLE);
        assert_eq!(step(None, &wanted), Step::Create(wanted.clone()));
        assert_eq!(step(Some(&wanted), &wanted), Step::Keep);
        let more = ROLE.replace(r#""get","list""#, r#""*""#);
        assert_eq!(step(Some(&object(&more)), &wanted), Step::Keep);
        let less = ROLE.replace(r#""get","list""#, r#""get","watch""#);
        let Step::Update(found) = step(Some(&object(&less)), &wanted) else { panic!("it is to be changed") };
        assert_eq!(Rule::all_of(&found).len(), 2);
        assert_eq!(Rule::all_of(&found)[1].verbs, ["list"]);
        let fixed = less.replace(
            r#""labels""#,
            r#""annotations":{"rbac.authorization.kubernetes.io/autoupdate":"false"},"labels""#,
        );
        assert_eq!(step(Some(&object(&fixed)), &wanted), Step::Keep);
    }

    #[test]
    fn a_binding_to_another_role_is_made_anew() {
        let binding = |role: &str, subjects: &str| {
            object(&format!(
                r#"{{"roleRef":{{"apiGroup":"g","kind":"ClusterRole","name":"{role}"}},"subjects":[{subjects}]}}"#
            ))
        };
        let (one, two) =
            (r#"{"kind":"User","name":"a"}"#, r#"{"name":"a","kind":"User"},{"kind":"User","name":"b"}"#);
        assert_eq!(step(Some(&binding("x", one)), &binding("y", one)), Step::Replace);
        assert_eq!(step(Some(&binding("x", two)), &binding("x", one)), Step::Keep);
        let Step::Update(found) = step(Some(&binding("x", one)), &binding("x", two)) else {
            panic!("b is missing")
        };
        assert_eq!(found.list("subjects").len(), 2);
    }
}
