//! `ExtendedResourceToleration`: a pod that requests an extended resource tolerates the taint that reserves nodes for it.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/extendedresourcetoleration`.

use std::collections::BTreeSet;

use async_trait::async_trait;
use keelson_kinds::names;
use keelson_schema::Object;

use super::tolerations;
use crate::StatusError;
use crate::admission::tree::{push, structs, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin};

pub(super) struct ExtendedResources;

#[async_trait]
impl Plugin for ExtendedResources {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        matches!(attributes.operation, Operation::Create | Operation::Update) && attributes.is_for("", "pods")
    }

    async fn admit_object(
        &self,
        _: &AdmissionAttributes<'_>,
        pod: &mut Object,
        _: Option<&Object>,
    ) -> Result<(), StatusError> {
        let containers =
            ["containers", "initContainers"].into_iter().flat_map(|list| structs(pod, &["spec", list]));
        let requests =
            containers.filter_map(|container| container.at(&["resources", "requests"])?.as_object());
        let named = requests.flat_map(|requests| requests.iter().map(|(name, _)| name.as_str().to_owned()));
        let devices: BTreeSet<String> = named.filter(|name| is_extended(name)).collect();
        for device in devices {
            tolerate(pod.child("spec"), &device);
        }
        Ok(())
    }
}

/// Adds the toleration of a device, if the pod does not have it.
fn tolerate(spec: &mut Object, device: &str) {
    let wanted = [("key", device), ("operator", "Exists"), ("effect", "NoSchedule"), ("value", "")];
    let is_it = |held: &Object| wanted.iter().all(|(field, value)| text(held, &[field]) == *value);
    if !structs(spec, &["tolerations"]).any(is_it) {
        push(spec, "tolerations", tolerations::exists(device, "NoSchedule", None));
    }
}

/// Whether a resource name is extended: neither native nor a quota name (`requests.*`).
fn is_extended(name: &str) -> bool {
    let is_native = !name.contains('/') || name.contains("kubernetes.io/");
    !is_native && !name.starts_with("requests.") && names::label_key(&format!("requests.{name}")).is_empty()
}
