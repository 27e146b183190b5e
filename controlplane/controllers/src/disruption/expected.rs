//! The expected pod count of a PodDisruptionBudget, from the scale of its pods' controllers.
//!
//! # Invariants
//! - A controller counts once, however many of its pods match.
//! - A missing controller is an error.
//!
//! Source: k8s.io/kubernetes `pkg/controller/disruption` (`getExpectedPodCount`, `getExpectedScale`).

use std::collections::HashMap;
use std::sync::Arc;

use keelson_client::views::{Metadata, OwnerReference, Pod, Uid};
use keelson_client::{ApiError, IgnoreNotFound, Resource};
use keelson_schema::go::quoted;
use serde_json::Value;

use super::Disruption;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Expected {
    pub(super) pods: i64,
    pub(super) desired_healthy: i64,
    /// Some pods have no controller.
    pub(super) has_unmanaged: bool,
}

impl Disruption {
    pub(super) async fn expected(&self, budget: &Value, pods: &[Arc<Pod>]) -> Result<Expected, ApiError> {
        let spec = &budget["spec"];
        if !spec["maxUnavailable"].is_null() {
            let (expected, has_unmanaged) = self.expected_scale(pods).await?;
            let missing = scaled_value(&spec["maxUnavailable"], expected)?;
            return Ok(Expected {
                pods: expected,
                desired_healthy: (expected - missing).max(0),
                has_unmanaged,
            });
        }
        match &spec["minAvailable"] {
            Value::Null => Ok(Expected::default()),
            Value::Number(least) => {
                let (pods, healthy) = (pods.len() as i64, least.as_i64().unwrap_or_default());
                Ok(Expected { pods, desired_healthy: healthy, has_unmanaged: false })
            }
            least => {
                let (expected, has_unmanaged) = self.expected_scale(pods).await?;
                Ok(Expected {
                    pods: expected,
                    desired_healthy: scaled_value(least, expected)?,
                    has_unmanaged,
                })
            }
        }
    }

    /// The total scale of the pods' controllers, and whether some pods have none.
    async fn expected_scale(&self, pods: &[Arc<Pod>]) -> Result<(i64, bool), ApiError> {
        let (mut sizes, mut has_unmanaged) = (HashMap::new(), false);
        let mut seen = Vec::new();
        for pod in pods {
            let Some(owner) = pod.metadata.controller() else {
                has_unmanaged = true;
                continue;
            };
            if seen.contains(&&owner.uid) {
                continue;
            }
            seen.push(&owner.uid);
            let found = self.controller_scale(owner, &pod.metadata.namespace).await?;
            let (uid, size) = found.ok_or_else(|| {
                ApiError::new(format!("found no controllers for pod {}", quoted(&pod.metadata.name)))
            })?;
            sizes.insert(uid, size);
        }
        Ok((sizes.values().sum(), has_unmanaged))
    }

    /// The UID and scale of a controller; for a ReplicaSet, those of its Deployment.
    async fn controller_scale(
        &self,
        owner: &OwnerReference,
        namespace: &str,
    ) -> Result<Option<(Uid, i64)>, ApiError> {
        let resource = self.resource(owner)?;
        let path = resource.path(namespace, &owner.name);
        if *owner.kind == *"ReplicaSet" {
            let set: Option<Metadata> = self.client.get_metadata(&path).await.ignore_not_found()?;
            let Some(set) = set else { return Ok(None) };
            if set.uid == owner.uid
                && let Some(above) = set.controller().filter(|above| *above.kind == *"Deployment")
                && let Some(found) = self.scale(self.resource(above)?, namespace, above).await?
            {
                return Ok(Some(found));
            }
        }
        self.scale(resource, namespace, owner).await
    }

    async fn scale(
        &self,
        resource: &Resource,
        namespace: &str,
        owner: &OwnerReference,
    ) -> Result<Option<(Uid, i64)>, ApiError> {
        if !resource.has_subresource("scale") {
            let group = if resource.group.is_empty() { "" } else { "." };
            let name = format!("{}{group}{}", resource.name, resource.group);
            return Err(ApiError::new(format!("{name} does not implement the scale subresource")));
        }
        let scale =
            self.client.find::<Value>(&format!("{}/scale", resource.path(namespace, &owner.name))).await?;
        let scale = scale.filter(|scale| scale["metadata"]["uid"] == owner.uid.to_string());
        Ok(scale.map(|scale| (owner.uid.clone(), scale["spec"]["replicas"].as_i64().unwrap_or_default())))
    }

    fn resource(&self, owner: &OwnerReference) -> Result<&Resource, ApiError> {
        let group = owner.api_version.split_once('/').map_or("", |(group, _)| group);
        let is_it = |resource: &&Resource| *resource.kind == *owner.kind && resource.group == group;
        self.resources.iter().find(is_it).ok_or_else(|| {
            ApiError::new(format!(
                "no matches for kind {} in version {}",
                quoted(&owner.kind),
                quoted(&owner.api_version)
            ))
        })
    }
}

/// A number, or a percentage of another, rounded up.
fn scaled_value(value: &Value, of: i64) -> Result<i64, ApiError> {
    if let Some(number) = value.as_i64() {
        return Ok(number);
    }
    let text = value.as_str().unwrap_or_default();
    let percent = text.strip_suffix('%').and_then(|percent| percent.parse::<i64>().ok());
    let percent = percent.ok_or_else(|| {
        ApiError::new(format!(
            "invalid value for IntOrString: invalid type: string is not a percentage: {}",
            quoted(text)
        ))
    })?;
    Ok((percent * of + 99).div_euclid(100))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentage_is_rounded_up() {
        let share = |text: &str| scaled_value(&text.into(), 7).map_err(|error| error.message);
        assert_eq!((share("0%"), share("30%"), share("100%"), share("1%")), (Ok(0), Ok(3), Ok(7), Ok(1)));
        assert!(share("x").unwrap_err().contains("not a percentage"));
    }
}
