//! The settings of a pod that no configuration can honour. Forbidden sysctls are rejected earlier, by the pod machine.
//!
//! Source: kubernetes `pkg/security/apparmor`, `pkg/kubelet/lifecycle`.

use keelson_go::quoted;

use crate::pod::{ContainerSpec, Profile};
use crate::security::apparmor_profile;
use crate::{Error, Node, Pod};

/// The reason and message of a refusal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// `AppArmor`, `PodOSNotSupported` or `UnsupportedField`.
    pub reason: &'static str,
    /// The setting, and the reason against it.
    pub message: String,
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        Error(refusal.message)
    }
}

/// Checks that the node can honour a pod's settings.
///
/// An ephemeral container is checked with its own configuration, so that adding one cannot fail the pod.
///
/// # Errors
/// The first setting that it cannot honour.
pub fn admit(pod: &Pod, node: &Node) -> Result<(), Refusal> {
    if pod.spec.os.as_ref().is_some_and(|os| os.name != "linux") {
        let message = "Failed to admit pod as the OS field doesn't match node OS".to_owned();
        return Err(Refusal { reason: "PodOSNotSupported", message });
    }
    if pod.spec.host_users == Some(false) {
        return Err(unsupported("spec.hostUsers: false", "user namespaces"));
    }
    if !pod.spec.resource_claims.is_empty() {
        return Err(unsupported("spec.resourceClaims", "dynamic resource allocation"));
    }
    pod.planned_containers().try_for_each(|container| admit_container(pod, node, container))
}

pub(crate) fn admit_container(pod: &Pod, node: &Node, container: &ContainerSpec) -> Result<(), Refusal> {
    for (is_set, field, feature) in [
        (!container.volume_devices.is_empty(), "volumeDevices", "block volumes"),
        (!container.resources.claims.is_empty(), "resources.claims", "dynamic resource allocation"),
        (
            container.lifecycle.stop_signal.is_some(),
            "lifecycle.stopSignal",
            "stop signals other than the image's",
        ),
    ] {
        if is_set {
            return Err(unsupported(&format!("{field} of container {}", quoted(&container.name)), feature));
        }
    }
    if !node.apparmor && !matches!(apparmor_profile(pod, container), None | Some(Profile::Unconfined)) {
        let message = "Cannot enforce AppArmor: AppArmor is not enabled on the host".to_owned();
        return Err(Refusal { reason: "AppArmor", message });
    }
    Ok(())
}

fn unsupported(field: &str, feature: &str) -> Refusal {
    let message =
        format!("{field} needs {feature}, which this node does not support: remove it, or use another node");
    Refusal { reason: "UnsupportedField", message }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::pod;

    fn verdict(spec: Value, node: &Node) -> String {
        admit(&pod(spec), node)
            .err()
            .map(|refusal| format!("{}: {}", refusal.reason, refusal.message))
            .unwrap_or_default()
    }

    #[test]
    fn a_field_out_of_scope_is_refused_by_name() {
        for (spec, field) in [
            (json!({"hostUsers": false}), "spec.hostUsers: false"),
            (json!({"resourceClaims": [{"name": "gpu"}]}), "spec.resourceClaims"),
            (
                json!({"initContainers": [{"name": "c", "volumeDevices": [{}]}]}),
                "volumeDevices of container \"c\"",
            ),
            (json!({"containers": [{"lifecycle": {"stopSignal": "SIGINT"}}]}), "lifecycle.stopSignal"),
        ] {
            let verdict = verdict(spec, &Node::default());
            assert!(verdict.starts_with(&format!("UnsupportedField: {field}")), "{verdict}");
        }
        let fine = json!({"hostUsers": true, "os": {"name": "linux"}, "ephemeralContainers": [{"volumeDevices": [{}]}]});
        assert_eq!(verdict(fine, &Node::default()), "");
    }

    #[test]
    fn a_profile_needs_apparmor() {
        let spec =
            |kind: &str| json!({"securityContext": {"appArmorProfile": {"type": kind}}, "containers": [{}]});
        assert!(verdict(spec("RuntimeDefault"), &Node::default()).starts_with("AppArmor: Cannot enforce"));
        assert_eq!(verdict(spec("Unconfined"), &Node::default()), "");
        assert_eq!(verdict(spec("RuntimeDefault"), &Node { apparmor: true, ..Node::default() }), "");
    }
}
