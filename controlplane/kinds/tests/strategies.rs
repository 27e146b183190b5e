//! Update strategies: preserved fields, dropped fields and generations. Creates are recorded from a real server
//! (`controlplane/apiserver/tests/exchanges.rs`).

use bytes::Bytes;
use keelson_kinds::strategy::{Part, Strategy, StrategyContext};
use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, json};

const WORLD: StrategyContext<'_> = StrategyContext {
    now: "2026-01-02T03:04:05Z",
    user: keelson_kinds::strategy::User { name: "", uid: "", groups: &[], extra: &[] },
    is_unlabelled: false,
};

fn read(group: &str, version: &str, kind: &str, text: &str) -> (TypeId, Object) {
    let schema = Schema::current();
    let id = schema.kind(group, version, kind).unwrap();
    (id, json::decode(schema, id, &Bytes::copy_from_slice(text.as_bytes()), true).unwrap().object)
}

/// Writes `new` over `old`; the fields of `wanted` are then what they are there.
fn check(of: (&str, &str, &str), part: Part, old: &str, new: &str, wanted: &str) {
    let (group, version, kind) = of;
    let [(id, old), (_, mut object), (_, wanted)] =
        [old, new, wanted].map(|text| read(group, version, kind, text));
    Strategy::of(group, kind).unwrap().prepare_for_update(
        Schema::current(),
        id,
        part,
        &mut object,
        &old,
        WORLD,
    );
    let schema = Schema::current();
    let text = |object: &Object| String::from_utf8(json::encode(schema, id, object)).unwrap();
    assert_eq!(text(&object), text(&wanted), "{kind}");
}

const DEPLOYMENT: (&str, &str, &str) = ("apps", "v1", "Deployment");
const SERVICE: (&str, &str, &str) = ("", "v1", "Service");

#[test]
fn what_an_author_wants_is_counted() {
    let old = r#"{"metadata":{"generation":1},"spec":{"replicas":1},"status":{"replicas":1}}"#;
    let with = |metadata: &str, spec: &str| {
        format!(r#"{{"metadata":{{{metadata}}},"spec":{{{spec}}},"status":{{"replicas":1}}}}"#)
    };
    let check = |new: &str, wanted: &str| check(DEPLOYMENT, Part::Main, old, new, wanted);
    let more = with(r#""generation":1"#, r#""replicas":2"#);
    check(&more, &with(r#""generation":2"#, r#""replicas":2"#));
    // Annotations of a deployment are for its controller too, labels are not.
    let annotated = with(r#""generation":1,"annotations":{"a":"b"}"#, r#""replicas":1"#);
    check(&annotated, &with(r#""generation":2,"annotations":{"a":"b"}"#, r#""replicas":1"#));
    let labelled = with(r#""generation":1,"labels":{"a":"b"}"#, r#""replicas":1"#);
    check(&labelled, &labelled);
    check(r#"{"metadata":{"generation":1},"spec":{"replicas":1},"status":{"replicas":9}}"#, old);
}

#[test]
fn a_write_of_the_status_changes_nothing_else() {
    let old = r#"{"metadata":{"labels":{"a":"b"}},"spec":{"replicas":1}}"#;
    let new = r#"{"metadata":{"labels":{"a":"c"}},"spec":{"replicas":2},"status":{"replicas":1}}"#;
    let wanted = r#"{"metadata":{"labels":{"a":"b"}},"spec":{"replicas":1},"status":{"replicas":1}}"#;
    check(DEPLOYMENT, Part::Status, old, new, wanted);
}

#[test]
fn a_template_of_daemons_has_a_generation_of_its_own() {
    let with = |generation: u8, template: u8, seconds: u8, name: &str| {
        format!(
            r#"{{"metadata":{{"generation":{generation},"annotations":{{"deprecated.daemonset.template.generation":"{template}"}}}},
            "spec":{{"minReadySeconds":{seconds},"template":{{"metadata":{{"name":"{name}"}}}}}}}}"#
        )
    };
    let of = ("apps", "v1", "DaemonSet");
    check(of, Part::Main, &with(3, 2, 1, "a"), &with(3, 9, 1, "b"), &with(4, 3, 1, "b"));
    check(of, Part::Main, &with(3, 2, 1, "a"), &with(3, 9, 5, "a"), &with(4, 2, 5, "a"));
}

#[test]
fn a_service_of_another_type_loses_what_only_the_old_one_needed() {
    let old = r#"{"spec":{"type":"NodePort","clusterIP":"10.0.0.1","clusterIPs":["10.0.0.1"],"externalTrafficPolicy":"Cluster",
        "ports":[{"port":80,"nodePort":30080}]}}"#;
    let new = old.replace("NodePort\"", "ClusterIP\"");
    let wanted = r#"{"spec":{"type":"ClusterIP","clusterIP":"10.0.0.1","clusterIPs":["10.0.0.1"],"ports":[{"port":80}]}}"#;
    check(SERVICE, Part::Main, old, &new, wanted);
    // A field that the update also changes is left for validation to reject.
    let changed = new.replace("30080", "30081");
    let wanted = changed.replace(r#","externalTrafficPolicy":"Cluster""#, "");
    check(SERVICE, Part::Main, old, &changed, &wanted);
}

#[test]
fn fields_of_features_that_are_off_go_unless_they_are_used() {
    let of = ("", "v1", "PodTemplate");
    let bare = r#"{"template":{"spec":{"containers":[{"name":"a","volumeMounts":[{"name":"v","mountPath":"/v"}]}]}}}"#;
    let with = bare.replace(r#""/v""#, r#""/v","bindMountOptions":["noexec"]"#);
    check(of, Part::Main, bare, &with, bare);
    check(of, Part::Main, &with, &with, &with);
}
