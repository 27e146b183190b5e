//! Name, labels, annotations and revision of a Deployment's ReplicaSets.
//!
//! # Invariants
//! - Pure.
//! - The name follows from the template, so creation is idempotent.
//!
//! The hash is not upstream's, which hashes Go structs and differs between versions; nothing compares by it.
//!
//! Source: k8s.io/kubernetes `pkg/controller/deployment/sync.go` (`getNewReplicaSet`), `util/deployment_util.go`
//! (`SetNewReplicaSetAnnotations`).

use keelson_client::views::OwnerReference;
use serde_json::{Map, Value, json};

use super::replica_sets::{DESIRED_REPLICAS, Limits, MAX_REPLICAS, REVISION};

pub(super) const HASH_LABEL: &str = "pod-template-hash";
/// The earlier revisions of a ReplicaSet.
const REVISION_HISTORY: &str = "deployment.kubernetes.io/revision-history";
/// Asks for the template of an older revision, as clients of older versions do.
pub(super) const ROLLBACK_TO: &str = "deprecated.deployment.rollback.to";
/// The longest revision history, in bytes.
const HISTORY_MAX: usize = 2000;
const NAME_MAX: usize = 253;
/// Annotations that are not copied between a Deployment and its ReplicaSets.
const ANNOTATIONS_TO_SKIP: [&str; 6] = [
    "kubectl.kubernetes.io/last-applied-configuration",
    REVISION,
    REVISION_HISTORY,
    DESIRED_REPLICAS,
    MAX_REPLICAS,
    ROLLBACK_TO,
];

/// Annotations that a Deployment and its ReplicaSets have in common.
pub(super) fn copied_annotations(annotations: &Value) -> impl Iterator<Item = (&String, &Value)> {
    annotations
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(name, _)| !ANNOTATIONS_TO_SKIP.contains(&name.as_str()))
}

/// Copies the Deployment's annotations and raises the revision; returns whether anything changed.
pub(super) fn annotate(set: &mut Map<String, Value>, deployment: &Value, revision: i64) -> bool {
    let mut is_changed = false;
    for (name, value) in copied_annotations(deployment) {
        if set.get(name) != Some(value) {
            set.insert(name.clone(), value.clone());
            is_changed = true;
        }
    }
    let current = set.get(REVISION).and_then(Value::as_str).map(str::to_owned);
    let number = match current.as_deref() {
        None | Some("") => 0,
        Some(text) => match text.parse::<i64>() {
            Ok(number) => number,
            Err(_) => return false,
        },
    };
    if number >= revision {
        return is_changed;
    }
    set.insert(REVISION.to_owned(), revision.to_string().into());
    if let Some(current) = current {
        let history = set.get(REVISION_HISTORY).and_then(Value::as_str).unwrap_or_default();
        if let Some(history) = append_history(history, &current) {
            set.insert(REVISION_HISTORY.to_owned(), history.into());
        }
    }
    true
}

/// Appends a revision to the history, dropping the oldest if it grows too long.
fn append_history(history: &str, number: &str) -> Option<String> {
    if history.is_empty() {
        return Some(number.to_owned());
    }
    let mut kept = history;
    while kept.len() + 1 + number.len() > HISTORY_MAX {
        kept = kept.split_once(',')?.1;
    }
    Some(format!("{kept},{number}"))
}

/// Notes in a ReplicaSet for which size of its Deployment its own was chosen.
pub(super) fn annotate_size(set: &mut Map<String, Value>, limits: Limits) {
    set.insert(DESIRED_REPLICAS.to_owned(), limits.replicas.to_string().into());
    set.insert(MAX_REPLICAS.to_owned(), limits.max_total().to_string().into());
}

/// A new ReplicaSet for the template of a Deployment, as it was read.
pub(super) fn replica_set(
    deployment: &Value,
    owner: &OwnerReference,
    collisions: Option<i32>,
    revision: i64,
    replicas: i32,
    limits: Limits,
) -> Value {
    let (metadata, spec) = (&deployment["metadata"], &deployment["spec"]);
    let hash = template_hash(&spec["template"], collisions);
    let (mut template, mut selector) = (spec["template"].clone(), spec["selector"].clone());
    template["metadata"]["labels"][HASH_LABEL] = hash.as_str().into();
    selector["matchLabels"][HASH_LABEL] = hash.as_str().into();
    let mut annotations = Map::new();
    annotate(&mut annotations, &metadata["annotations"], revision);
    annotate_size(&mut annotations, limits);
    let mut name = metadata["name"].as_str().unwrap_or_default().to_owned();
    name.truncate(NAME_MAX - 1 - hash.len());
    json!({
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {
            "name": format!("{name}-{hash}"),
            "namespace": metadata["namespace"],
            "ownerReferences": [owner],
            "labels": template["metadata"]["labels"],
            "annotations": annotations,
        },
        "spec": {
            "replicas": replicas,
            "minReadySeconds": spec["minReadySeconds"].as_u64().unwrap_or_default(),
            "selector": selector,
            "template": template,
        },
    })
}

/// Gives a Deployment the template of one of its ReplicaSets, and the annotations that were its own then.
pub(super) fn restore(deployment: &mut Value, set: &Value) {
    let mut template = set["spec"]["template"].clone();
    if let Some(labels) = template["metadata"]["labels"].as_object_mut() {
        labels.remove(HASH_LABEL);
    }
    deployment["spec"]["template"] = template;
    let current = deployment["metadata"]["annotations"].as_object().cloned().unwrap_or_default();
    let own = current.into_iter().filter(|(name, _)| ANNOTATIONS_TO_SKIP.contains(&name.as_str()));
    let restored = copied_annotations(&set["metadata"]["annotations"])
        .map(|(name, value)| (name.clone(), value.clone()));
    deployment["metadata"]["annotations"] = own.chain(restored).collect::<Map<_, _>>().into();
}

/// The `pod-template-hash`: FNV-1a of the template's JSON, whose fields are sorted, and the collision count.
fn template_hash(template: &Value, collisions: Option<i32>) -> String {
    const LETTERS: &[u8; 27] = b"bcdfghjklmnpqrstvwxz2456789";
    let mut text = template.to_string().into_bytes();
    text.extend(collisions.into_iter().flat_map(i32::to_le_bytes));
    let sum =
        text.iter().fold(0x811c_9dc5_u32, |sum, byte| (sum ^ u32::from(*byte)).wrapping_mul(0x0100_0193));
    sum.to_string().bytes().map(|digit| char::from(LETTERS[usize::from(digit) % LETTERS.len()])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn annotations(value: Value) -> Map<String, Value> {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn a_replica_set_that_is_taken_again_is_renumbered() {
        let mut set = annotations(json!({ REVISION: "2", "old": "stays" }));
        let deployment = json!({ "kubernetes.io/change-cause": "x", REVISION: "9", ROLLBACK_TO: "1" });
        assert!(annotate(&mut set, &deployment, 5));
        let expected = json!({
            REVISION: "5", REVISION_HISTORY: "2", "old": "stays", "kubernetes.io/change-cause": "x",
        });
        assert_eq!(Value::from(set.clone()), expected);
        assert!(!annotate(&mut set, &deployment, 5) && !annotate(&mut set, &deployment, 3));
        assert!(annotate(&mut set, &json!({}), 7));
        assert_eq!(set[REVISION_HISTORY], "2,5");
        let mut damaged = annotations(json!({ REVISION: "x" }));
        assert!(!annotate(&mut damaged, &json!({}), 7));
    }

    #[test]
    fn the_history_has_an_end() {
        let long = (100..600).map(|number| number.to_string()).collect::<Vec<_>>().join(",");
        assert_eq!(long.len(), 1999);
        let next = append_history(&long, "7000").unwrap();
        assert!(next.len() <= HISTORY_MAX && next.starts_with("101,") && next.ends_with(",599,7000"));
        assert_eq!(append_history("", "1").unwrap(), "1");
    }

    #[test]
    fn a_new_one_differs_by_its_hash() {
        let deployment = json!({
            "metadata": { "name": "web", "namespace": "n", "annotations": { "a": "b", REVISION: "3" } },
            "spec": {
                "selector": { "matchLabels": { "app": "web" } },
                "template": { "metadata": { "labels": { "app": "web" } }, "spec": {} },
            },
        });
        let limits = Limits { replicas: 4, surge: 1, unavailable: 0 };
        let make =
            |collisions| replica_set(&deployment, &OwnerReference::default(), collisions, 4, 1, limits);
        let set = make(None);
        let hash = &set["metadata"]["labels"][HASH_LABEL];
        assert_eq!(set["metadata"]["name"], format!("web-{}", hash.as_str().unwrap()));
        assert_eq!(set["spec"]["selector"]["matchLabels"], json!({ "app": "web", HASH_LABEL: hash }));
        assert_eq!(set["spec"]["template"]["metadata"]["labels"], set["metadata"]["labels"]);
        let expected = json!({ "a": "b", REVISION: "4", DESIRED_REPLICAS: "4", MAX_REPLICAS: "5" });
        assert_eq!(set["metadata"]["annotations"], expected);
        assert_eq!(make(None), set);
        assert_ne!(make(Some(1))["metadata"]["name"], set["metadata"]["name"]);
        // Names that lie in clusters already must not change with a new version of this program.
        let template = json!({ "b": 1, "a": [] });
        assert_eq!(
            [None, Some(1)].map(|collisions| template_hash(&template, collisions)),
            ["84f74bfb67", "664fdd7cfd"]
        );
    }
}
