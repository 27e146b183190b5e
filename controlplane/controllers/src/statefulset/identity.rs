//! The identity of a StatefulSet's pod: its name, labels, host name and volumes follow from its ordinal.
//!
//! # Invariants
//! - Pure.
//!
//! Source: k8s.io/kubernetes `pkg/controller/statefulset/stateful_set_utils.go`.

use keelson_client::views::{Pod, StatefulSet};
use serde_json::{Value, json};

use crate::controller_ref::reference;
use crate::history::REVISION_LABEL;
use crate::live::Live;
use crate::pod_control::pod_from_template;

const NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";
const INDEX_LABEL: &str = "apps.kubernetes.io/pod-index";

/// The two parts of a name that ends in an ordinal.
pub(super) fn split(name: &str) -> Option<(&str, i64)> {
    let (parent, digits) = name.rsplit_once('-')?;
    let ordinal: i64 = digits.parse().ok()?;
    // `web-01` would share the ordinal, and so the claims, of `web-1`.
    (ordinal.to_string() == digits).then_some((parent, ordinal))
}

/// The ordinal of a pod; none if its name is not one of the set's.
pub(super) fn ordinal(set: &StatefulSet, pod: &Pod) -> Option<i64> {
    let (parent, ordinal) = split(&pod.metadata.name)?;
    (*parent == *set.metadata.name).then_some(ordinal)
}

pub(super) fn pod_name(set: &StatefulSet, ordinal: i64) -> String {
    format!("{}-{ordinal}", set.metadata.name)
}

/// The names of a pod's claims, in the order of their templates.
pub(super) fn claim_names(set: &StatefulSet, pod_name: &str) -> Vec<String> {
    let templates = set.spec.volume_claim_templates.iter();
    templates.map(|template| format!("{}-{pod_name}", template.metadata.name)).collect()
}

/// Whether a claim has the name of one of a set's.
pub(super) fn is_claim_of(set: &StatefulSet, claim: &str) -> bool {
    split(claim).is_some_and(|(_, ordinal)| {
        claim_names(set, &pod_name(set, ordinal)).iter().any(|name| name == claim)
    })
}

/// Whether a pod has the label with its name. That with its index is not required: pods from before 1.28 lack it.
pub(super) fn is_labeled(pod: &Pod) -> bool {
    pod.metadata.labels.get(NAME_LABEL) == Some(&*pod.metadata.name)
}

/// Whether a pod mounts all its claims.
pub(super) fn has_volumes(set: &StatefulSet, pod: &Pod) -> bool {
    let is_mounted = |name: &String| pod.claims.iter().any(|claim| *claim.name == **name);
    claim_names(set, &pod.metadata.name).iter().all(is_mounted)
}

/// The pod with an ordinal, from the template of a revision.
pub(super) fn new_pod(set: &Live<StatefulSet>, template: &Value, revision: &str, ordinal: i64) -> Value {
    let name = pod_name(&set.view, ordinal);
    let mut pod = pod_from_template(template, &set.view.metadata.name, &reference(&set.view));
    pod["metadata"]["name"] = name.as_str().into();
    pod["metadata"]["labels"][REVISION_LABEL] = revision.into();
    pod["spec"]["hostname"] = name.into();
    pod["spec"]["subdomain"] = set.whole["spec"]["serviceName"].as_str().unwrap_or_default().into();
    set_labels(&set.view, &mut pod, ordinal);
    set_volumes(&set.view, &mut pod, ordinal);
    pod
}

pub(super) fn set_labels(set: &StatefulSet, pod: &mut Value, ordinal: i64) {
    pod["metadata"]["labels"][NAME_LABEL] = pod_name(set, ordinal).into();
    pod["metadata"]["labels"][INDEX_LABEL] = ordinal.to_string().into();
}

/// Gives a pod a volume for each claim, in the place of any of the same name.
pub(super) fn set_volumes(set: &StatefulSet, pod: &mut Value, ordinal: i64) {
    let templates = set.spec.volume_claim_templates.iter();
    let mut volumes: Vec<Value> = Vec::new();
    let of_claims = templates.zip(claim_names(set, &pod_name(set, ordinal))).map(|(template, claim)| {
        json!({ "name": template.metadata.name, "persistentVolumeClaim": { "claimName": claim } })
    });
    for volume in of_claims.chain(pod["spec"]["volumes"].as_array().into_iter().flatten().cloned()) {
        if volumes.iter().all(|held| held["name"] != volume["name"]) {
            volumes.push(volume);
        }
    }
    pod["spec"]["volumes"] = volumes.into();
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set() -> Live<StatefulSet> {
        let spec =
            json!({ "serviceName": "all", "volumeClaimTemplates": [{ "metadata": { "name": "data" } }] });
        Live::new(json!({ "metadata": { "name": "web-a" }, "spec": spec })).unwrap()
    }

    #[test]
    fn only_a_plain_number_is_an_ordinal() {
        assert_eq!(split("web-a-12"), Some(("web-a", 12)));
        for name in ["web", "web-", "web-x", "web-01", "web-+1", "web-99999999999999999999"] {
            assert_eq!(split(name), None, "{name}");
        }
        let is_own =
            ["data-web-a-3", "data-web-3", "logs-web-a-3"].map(|name| is_claim_of(&set().view, name));
        assert_eq!(is_own, [true, false, false]);
    }

    #[test]
    fn a_claim_replaces_the_volume_of_its_name() {
        let volumes = json!([{ "name": "tmp", "emptyDir": {} }, { "name": "data", "emptyDir": {} }]);
        let pod = new_pod(&set(), &json!({ "spec": { "volumes": volumes } }), "web-a-x", 3);
        let claim = json!({ "name": "data", "persistentVolumeClaim": { "claimName": "data-web-a-3" } });
        let spec = json!({ "hostname": "web-a-3", "subdomain": "all", "volumes": [claim, volumes[0]] });
        assert_eq!(pod["spec"], spec);
        let labels = json!({ REVISION_LABEL: "web-a-x", NAME_LABEL: "web-a-3", INDEX_LABEL: "3" });
        assert_eq!(pod["metadata"]["labels"], labels);
        let pod = Live::<Pod>::new(pod).unwrap().view;
        assert!(is_labeled(&pod) && has_volumes(&set().view, &pod));
        assert_eq!(ordinal(&set().view, &pod), Some(3));
    }
}
