//! `PodTolerationRestriction`: default and allowed tolerations per namespace.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/podtolerationrestriction`.

use async_trait::async_trait;
use keelson_kinds::strategy::quality;
use keelson_schema::{Object, Text, Value, json};

use super::tolerations;
use crate::Refusal;
use crate::admission::tree::list;
use crate::admission::{Attempt, Operation, Plugin};
use crate::refusal::Qualified;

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
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        matches!(attempt.operation, Operation::Create | Operation::Update) && attempt.is_of("", "pods")
    }

    async fn change(
        &self,
        attempt: &Attempt<'_>,
        pod: &mut Object,
        old: Option<&Object>,
    ) -> Result<(), Refusal> {
        let mut more = Vec::new();
        if attempt.operation == Operation::Create {
            more = said(attempt, DEFAULTS).await?.unwrap_or_else(|| self.0.defaults.clone());
        }
        if quality(pod) != "BestEffort" {
            more.push(tolerations::exists(PRESSURE, "NoSchedule", None));
        }
        if !more.is_empty() {
            let all = tolerations::merged(list(pod, &["spec", "tolerations"]), &more);
            pod.child("spec").set(Text::fixed("tolerations"), Value::List(all));
        }
        self.check(attempt, pod, old).await
    }

    async fn check(&self, attempt: &Attempt<'_>, pod: &Object, _: Option<&Object>) -> Result<(), Refusal> {
        let held = list(pod, &["spec", "tolerations"]);
        if held.is_empty() {
            return Ok(());
        }
        let (allowed, whose) = match said(attempt, ALLOWED).await? {
            Some(allowed) => (allowed, "namespace"),
            None => (self.0.allowed.clone(), "cluster"),
        };
        if tolerations::are_all_in(held, &allowed) {
            return Ok(());
        }
        Err(Refusal::unclassified(format!(
            "pod tolerations (possibly merged with namespace default tolerations) conflict with its {whose} whitelist"
        )))
    }
}

/// The tolerations in an annotation of the namespace, if it is there.
async fn said(attempt: &Attempt<'_>, annotation: &str) -> Result<Option<Vec<Value>>, Refusal> {
    let name = attempt.namespace();
    let namespace = attempt.get(NAMESPACES, "", name).await?;
    let namespace = namespace.ok_or_else(|| Refusal::not_found(NAMESPACES, name))?;
    let said = namespace.object.at(&["metadata", "annotations", annotation]).and_then(Value::as_str);
    match said {
        None => Ok(None),
        Some("") => Ok(Some(Vec::new())),
        Some(said) => match json::decode_any(&said.to_owned().into()) {
            Ok(Value::List(tolerations)) => Ok(Some(tolerations)),
            Ok(_) => Err(Refusal::unclassified(
                "json: cannot unmarshal object into Go value of type []v1.Toleration",
            )),
            Err(why) => Err(Refusal::unclassified(why)),
        },
    }
}
