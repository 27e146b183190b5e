//! The data of a ControllerRevision: its encoding, its hash, and the comparison of the templates in it.
//!
//! # Invariants
//! - Pure.
//! - Templates are compared after decoding and defaulting. The bytes differ between versions of Kubernetes
//!   (`creationTimestamp: null` up to 1.33, new defaults, removed fields), and a mismatch would restart every pod.
//! - New data has upstream's bytes, since a real DaemonSet controller that takes over compares nothing else.
//!
//! Source: k8s.io/kubernetes `pkg/controller/history`, `pkg/controller/statefulset` (`getPatch`).

use keelson_client::views::PodTemplate;
use keelson_kinds::defaults::Defaults;
use keelson_schema::Schema;
use keelson_schema::json::{compacted, decode, encode};
use serde_json::{Value, json};

/// The data that restores a template: a strategic merge patch of its owner.
pub(super) fn of_template(template: &Value) -> Value {
    let mut template = template.clone();
    template["$patch"] = "replace".into();
    json!({ "spec": { "template": template } })
}

/// The template in a revision; none if its data has another form.
pub(super) fn template(revision: &Value) -> Option<Value> {
    let mut fields = revision["data"]["spec"]["template"].as_object()?.clone();
    fields.remove("$patch");
    Some(fields.into())
}

/// The form in which templates are compared; none for one that does not decode.
pub(super) fn comparable(template: &Value) -> Option<PodTemplate> {
    let schema = Schema::current();
    let id = schema.table().type_by_name("core.v1", "PodTemplateSpec")?;
    let mut object = decode(schema, id, &template.to_string().into(), false).ok()?.object;
    // No default of a template is a time.
    Defaults::of(schema).apply(id, &mut object, "");
    serde_json::from_slice(&encode(schema, id, &object)).ok()
}

/// JSON as Go writes it: keys sorted, `<`, `>` and `&` escaped.
pub(super) fn encoded(value: &Value) -> Vec<u8> {
    compacted(value.to_string().as_bytes())
}

/// The hash in a revision's name: FNV-1 of its data and the collision count, in the letters of generated names.
pub(super) fn hash(data: &Value, collisions: i32) -> String {
    const LETTERS: &[u8; 27] = b"bcdfghjklmnpqrstvwxz2456789";
    let text = [encoded(data), collisions.to_string().into_bytes()].concat();
    let sum = text.iter().fold(0x811c_9dc5_u32, |sum, byte| sum.wrapping_mul(0x0100_0193) ^ u32::from(*byte));
    sum.to_string().bytes().map(|digit| char::from(LETTERS[usize::from(digit) % LETTERS.len()])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The template of upstream's `compatibility_revision_1.34.0.json`.
    fn stored() -> Value {
        json!({
            "metadata": { "annotations": { "test": "value" }, "labels": { "app": "foo" } },
            "spec": {
                "containers": [{
                    "image": "test", "imagePullPolicy": "Always", "name": "test", "resources": {},
                    "terminationMessagePath": "/dev/termination-log", "terminationMessagePolicy": "File",
                }],
                "dnsPolicy": "ClusterFirst", "restartPolicy": "Always", "schedulerName": "default-scheduler",
                "securityContext": {}, "terminationGracePeriodSeconds": 30,
            },
        })
    }

    fn changed(parent: &str, field: &str, value: Value) -> Value {
        let mut template = stored();
        template.pointer_mut(parent).unwrap()[field] = value;
        template
    }

    #[test]
    fn hashes_are_those_of_upstreams_statefulsets() {
        let data = of_template(&stored());
        assert_eq!(hash(&data, 0), "776999688b");
        assert_ne!(hash(&data, 1), "776999688b");
        assert_eq!(template(&json!({ "data": data })), Some(stored()));
    }

    #[test]
    fn data_is_escaped_as_by_go() {
        let data = of_template(&json!({ "b": "x && y > z", "a": 1 }));
        let expected = r#"{"spec":{"template":{"$patch":"replace","a":1,"b":"x \u0026\u0026 y \u003e z"}}}"#;
        assert_eq!(String::from_utf8(encoded(&data)).unwrap(), expected);
    }

    #[test]
    fn templates_of_other_versions_are_equal_if_they_mean_the_same() {
        let wanted = comparable(&stored());
        assert!(wanted.is_some());
        let undefaulted = json!({
            "metadata": stored()["metadata"], "spec": { "containers": [{ "name": "test", "image": "test" }] },
        });
        for same in [
            undefaulted,
            changed("/metadata", "creationTimestamp", Value::Null),
            changed("/spec", "removedSince", json!("x")),
            changed("/spec", "hostNetwork", json!(false)),
            changed("/spec", "volumes", json!([])),
        ] {
            assert_eq!(comparable(&same), wanted, "{same}");
        }
        for other in [
            changed("/metadata/labels", "app", json!("bar")),
            changed("/metadata/annotations", "kubectl.kubernetes.io/restartedAt", json!("now")),
            changed("/spec", "terminationGracePeriodSeconds", json!(0)),
            changed("/spec", "automountServiceAccountToken", json!(false)),
            changed("/spec/containers/0", "image", json!("test:2")),
        ] {
            assert!(comparable(&other).is_some() && comparable(&other) != wanted, "{other}");
        }
    }

    #[test]
    fn foreign_data_has_no_template() {
        for data in [Value::Null, json!("text"), json!({ "spec": { "template": 1 } })] {
            assert_eq!(template(&json!({ "data": data })), None);
        }
        assert_eq!(comparable(&json!({ "spec": { "containers": 1 } })), None);
    }
}
