//! `AlwaysPullImages`: forces `imagePullPolicy: Always`, so that a pod cannot run a private image cached on its node.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/alwayspullimages`.

use std::collections::BTreeSet;

use async_trait::async_trait;
use keelson_schema::{Object, Text, Value};

use crate::StatusError;
use crate::admission::tree::{structs, structs_mut, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin};
use crate::field::{FieldError, aggregate};

const ALWAYS: &str = "Always";
/// In the order in which upstream looks at them.
const CONTAINERS: [&str; 3] = ["initContainers", "containers", "ephemeralContainers"];

pub(super) struct AlwaysPullImages;

#[async_trait]
impl Plugin for AlwaysPullImages {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        matches!(attributes.operation, Operation::Create | Operation::Update) && attributes.is_for("", "pods")
    }

    async fn admit_object(
        &self,
        _: &AdmissionAttributes<'_>,
        pod: &mut Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        if !has_new_image(pod, old) {
            return Ok(());
        }
        let spec = pod.child("spec");
        for list in CONTAINERS {
            for container in structs_mut(spec, list) {
                container.set(Text::fixed("imagePullPolicy"), Value::from(ALWAYS));
            }
        }
        for volume in structs_mut(spec, "volumes").filter(|volume| volume.get("image").is_some()) {
            volume.child("image").set(Text::fixed("pullPolicy"), Value::from(ALWAYS));
        }
        Ok(())
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: &Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        if !has_new_image(pod, old) {
            return Ok(());
        }
        let containers = CONTAINERS.iter().flat_map(|list| {
            let place = move |at| format!("spec.{list}[{at}].imagePullPolicy");
            let all = structs(pod, &["spec", list]).enumerate();
            all.map(move |(at, one)| (place(at), text(one, &["imagePullPolicy"])))
        });
        let volumes = structs(pod, &["spec", "volumes"]).enumerate().filter_map(|(at, volume)| {
            let image = volume.object("image")?;
            Some((format!("spec.volumes[{at}].image.pullPolicy"), text(image, &["pullPolicy"])))
        });
        let wrong = containers.chain(volumes).filter(|(_, policy)| *policy != ALWAYS);
        let wrong = wrong.map(|(place, policy)| {
            attributes
                .forbidden(Some(pod), &FieldError::not_supported(place, policy, &[ALWAYS]).to_string())
                .message
        });
        let wrong: Vec<String> = wrong.collect();
        // Upstream aggregates the errors, which drops their status reason.
        if wrong.is_empty() { Ok(()) } else { Err(StatusError::unclassified(aggregate(&wrong))) }
    }
}

fn has_new_image(pod: &Object, old: Option<&Object>) -> bool {
    let images = |pod: &Object| -> BTreeSet<String> {
        let containers = CONTAINERS.iter().flat_map(|list| structs(pod, &["spec", list]));
        containers.map(|container| text(container, &["image"]).to_owned()).collect()
    };
    old.is_none_or(|old| !images(pod).is_subset(&images(old)))
}
