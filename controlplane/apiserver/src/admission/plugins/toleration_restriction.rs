//! `PodTolerationRestriction`: default and allowed tolerations per namespace.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/podtolerationrestriction`.

use async_trait::async_trait;
use keelson_kinds::strategy::qos_class;
use keelson_schema::{Object, Text, Value, json};

use super::tolerations;
use crate::StatusError;
use crate::admission::tree::list;
use crate::admission::{AdmissionAttributes, Operation, Plugin};
use crate::status_error::Qualified;

const NAMESPACES: Qualified<'_> = Qualified { group: "", name: "namespaces" };
const DEFAULTS: &str = "scheduler.alpha.kubernetes.io/defaultTolerations";
const ALLOWED: &str = "scheduler.alpha.kubernetes.io/tolerationsWhitelist";
const PRESSURE: &str = "node.kubernetes.io/memory-pressure";

/// The settings for namespaces without annotations.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TolerationSettings {
    /// Tolerations that pods get.
    pub defaults: Vec<Value>,
    /// Allowed tolerations; empty for all.
    pub allowed: Vec<Value>,
}

/// JSON has no NaN.
impl Eq for TolerationSettings {}

pub(super) struct TolerationRestriction(pub(super) TolerationSettings);

#[async_trait]
impl Plugin for TolerationRestriction {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        matches!(attributes.operation, Operation::Create | Operation::Update) && attributes.is_for("", "pods")
    }

    async fn admit_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: &mut Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        let mut more = Vec::new();
        if attributes.operation == Operation::Create {
            more =
                namespace_tolerations(attributes, DEFAULTS).await?.unwrap_or_else(|| self.0.defaults.clone());
        }
        if qos_class(pod) != "BestEffort" {
            more.push(tolerations::exists(PRESSURE, "NoSchedule", None));
        }
        if !more.is_empty() {
            let all = tolerations::merged(list(pod, &["spec", "tolerations"]), &more);
            pod.child("spec").set(Text::fixed("tolerations"), Value::List(all));
        }
        self.validate_object(attributes, pod, old).await
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: &Object,
        _: Option<&Object>,
    ) -> Result<(), StatusError> {
        let held = list(pod, &["spec", "tolerations"]);
        if held.is_empty() {
            return Ok(());
        }
        let (allowed, whose) = match namespace_tolerations(attributes, ALLOWED).await? {
            Some(allowed) => (allowed, "namespace"),
            None => (self.0.allowed.clone(), "cluster"),
        };
        if tolerations::are_all_in(held, &allowed) {
            return Ok(());
        }
        Err(StatusError::unclassified(format!(
            "pod tolerations (possibly merged with namespace default tolerations) conflict with its {whose} whitelist"
        )))
    }
}

/// The tolerations in an annotation of the namespace, if it is there.
async fn namespace_tolerations(
    attributes: &AdmissionAttributes<'_>,
    annotation: &str,
) -> Result<Option<Vec<Value>>, StatusError> {
    let name = attributes.namespace();
    let namespace = attributes.get(NAMESPACES, "", name).await?;
    let namespace = namespace.ok_or_else(|| StatusError::not_found(NAMESPACES, name))?;
    let said = namespace.object.at(&["metadata", "annotations", annotation]).and_then(Value::as_str);
    match said {
        None => Ok(None),
        Some("") => Ok(Some(Vec::new())),
        Some(said) => match json::decode_any(&said.to_owned().into()) {
            Ok(Value::List(tolerations)) => Ok(Some(tolerations)),
            Ok(_) => Err(StatusError::unclassified(
                "json: cannot unmarshal object into Go value of type []v1.Toleration",
            )),
            Err(why) => Err(StatusError::unclassified(why)),
        },
    }
}
