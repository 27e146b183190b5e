//! NodeDeclaredFeatures: rejects nodes whose `status.declaredFeatures` lack one that the pod's spec needs.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/framework/plugins/nodedeclaredfeatures`; k8s.io/component-helpers
//! `nodedeclaredfeatures/features`.

use keelson_client::views::{Node, PodSpec};

/// Reason of a rejection.
pub(crate) const REASON: &str = "node(s) didn't match Pod's required features";

/// The names of the features that a pod needs.
fn required(spec: &PodSpec) -> impl Iterator<Item = &'static str> + use<> {
    let containers = || spec.containers.iter().chain(&spec.init_containers);
    let features = [
        ("RestartAllContainersOnContainerExits", containers().any(|one| one.restarts_all_containers)),
        ("UserNamespacesHostNetworkSupport", spec.host_network && spec.host_users == Some(false)),
        (
            "VolumeBindMountOptions",
            containers().chain(&spec.ephemeral_containers).any(|one| one.has_bind_mount_options),
        ),
    ];
    features.into_iter().filter_map(|(name, is_needed)| is_needed.then_some(name))
}

/// Whether a node declares all that a pod needs.
pub(crate) fn fits(spec: &PodSpec, node: &Node) -> bool {
    required(spec).all(|name| node.status.declared_features.iter().any(|declared| **declared == *name))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn node(features: &[&str]) -> Node {
        from_value(json!({ "status": { "declaredFeatures": features } })).unwrap()
    }

    fn spec(spec: Value) -> PodSpec {
        from_value(spec).unwrap()
    }

    #[test]
    fn each_feature_is_inferred_from_its_fields() {
        let rule = |action: &str| json!([{ "restartPolicyRules": [{ "action": action }] }]);
        let mount = |options: Value| json!([{ "volumeMounts": [{}, { "bindMountOptions": options }] }]);
        for (pod, feature) in [
            (json!({ "containers": rule("RestartAllContainers") }), "RestartAllContainersOnContainerExits"),
            (
                json!({ "initContainers": rule("RestartAllContainers") }),
                "RestartAllContainersOnContainerExits",
            ),
            (json!({ "hostNetwork": true, "hostUsers": false }), "UserNamespacesHostNetworkSupport"),
            (json!({ "containers": mount(json!(["noexec"])) }), "VolumeBindMountOptions"),
            (json!({ "ephemeralContainers": mount(json!(["noexec"])) }), "VolumeBindMountOptions"),
        ] {
            let pod = spec(pod);
            assert!(!fits(&pod, &node(&["Other"])) && fits(&pod, &node(&["Other", feature])), "{feature}");
        }
        for pod in [
            json!({ "containers": rule("Restart") }),
            json!({ "containers": mount(json!([])) }),
            json!({ "hostNetwork": true }),
            json!({ "hostUsers": false }),
        ] {
            assert!(required(&spec(pod.clone())).next().is_none(), "{pod}");
        }
    }
}
