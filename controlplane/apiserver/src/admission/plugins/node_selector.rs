//! `PodNodeSelector`: defaults and restricts the node selectors of a namespace's pods.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/podnodeselector`.

use std::collections::BTreeMap;

use async_trait::async_trait;
use keelson_schema::{Object, Text, Value};

use crate::StatusError;
use crate::admission::tree::{entries, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin};
use crate::names;
use crate::status_error::Qualified;

const NAMESPACES: Qualified<'_> = Qualified { group: "", name: "namespaces" };
/// The namespace annotation with its node selector.
const ANNOTATION: &str = "scheduler.alpha.kubernetes.io/node-selector";
/// The settings key of the selector for namespaces without the annotation.
const DEFAULT: &str = "clusterDefaultNodeSelector";
const CONFLICT: &str = "pod node label selector conflicts with its namespace node label selector";

type Labels = BTreeMap<String, String>;

/// Allowed selectors by namespace, as `a=b,c=d`; the cluster's default is under [`DEFAULT`].
pub(super) struct NodeSelector(pub(super) BTreeMap<String, String>);

#[async_trait]
impl Plugin for NodeSelector {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation == Operation::Create && attributes.is_for("", "pods")
    }

    async fn admit_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: &mut Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        let mut all = self.of_namespace(attributes).await?;
        let own = chosen(pod);
        if conflict(&all, &own) {
            return Err(refused(attributes, pod, CONFLICT));
        }
        all.extend(own);
        if !all.is_empty() {
            let entries = all.into_iter().map(|(key, value)| (Text::from(key), Value::from(value.as_str())));
            let selector = Object::from_entries(entries.collect());
            pod.child("spec").set(Text::fixed("nodeSelector"), Value::Object(selector));
        }
        self.validate_object(attributes, pod, old).await
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: &Object,
        _: Option<&Object>,
    ) -> Result<(), StatusError> {
        let own = chosen(pod);
        if conflict(&self.of_namespace(attributes).await?, &own) {
            return Err(refused(attributes, pod, CONFLICT));
        }
        let allowed = read(self.0.get(attributes.namespace()).map_or("", String::as_str))?;
        if allowed.is_empty() || own.iter().all(|(key, value)| allowed.get(key) == Some(value)) {
            return Ok(());
        }
        Err(refused(attributes, pod, "pod node label selector labels conflict with its namespace whitelist"))
    }
}

impl NodeSelector {
    /// The node selector of the request's namespace.
    async fn of_namespace(&self, attributes: &AdmissionAttributes<'_>) -> Result<Labels, StatusError> {
        let name = attributes.namespace();
        let namespace = attributes.get(NAMESPACES, "", name).await?;
        let namespace =
            namespace.ok_or_else(|| StatusError::internal(&format!("namespace {name} does not exist")))?;
        let said = namespace.object.at(&["metadata", "annotations", ANNOTATION]).and_then(Value::as_str);
        read(said.unwrap_or_else(|| self.0.get(DEFAULT).map_or("", String::as_str)))
    }
}

fn refused(attributes: &AdmissionAttributes<'_>, pod: &Object, why: &str) -> StatusError {
    StatusError::forbidden(attributes.resource(), text(pod, &["metadata", "name"]), why)
}

fn chosen(pod: &Object) -> Labels {
    entries(pod, &["spec", "nodeSelector"]).map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn conflict(one: &Labels, other: &Labels) -> bool {
    one.iter().any(|(key, value)| other.get(key).is_some_and(|said| said != value))
}

/// The labels of `a=b,c=d`.
///
/// # Errors
/// The selector is malformed.
fn read(text: &str) -> Result<Labels, StatusError> {
    let words = text.split(',').filter(|_| !text.is_empty());
    let labels = words.map(|word| {
        let parts: Vec<&str> = word.split('=').collect();
        let &[key, value] = parts.as_slice() else {
            return Err(format!("invalid selector: [{}]", parts.join(" ")));
        };
        let (key, value) = (key.trim(), value.trim());
        match names::label_key(key).into_iter().chain(names::label_value(value)).next() {
            Some(why) => Err(format!("invalid selector: {why}")),
            None => Ok((key.to_owned(), value.to_owned())),
        }
    });
    labels.collect::<Result<_, _>>().map_err(StatusError::unclassified)
}
