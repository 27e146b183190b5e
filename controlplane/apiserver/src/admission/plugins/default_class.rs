//! `DefaultStorageClass` and `DefaultIngressClass`: a claim or Ingress without a class gets the default class, if any.
//!
//! # Invariants
//! - Of several default classes the newest wins.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/storage/storageclass/setdefault`,
//! `plugin/pkg/admission/network/defaultingressclass`.

use std::cmp::Reverse;
use std::sync::Arc;

use async_trait::async_trait;
use keelson_schema::{Object, Text, Value};

use crate::Refusal;
use crate::admission::tree::text;
use crate::admission::{Attempt, Operation, Plugin};
use crate::refusal::Qualified;

/// The parameters of one of the two plugins.
pub(super) struct DefaultClass {
    /// The resource whose class is defaulted.
    resource: Qualified<'static>,
    /// The annotation that named the class before there was a field.
    older: &'static str,
    field: &'static str,
    classes: Qualified<'static>,
    /// Annotations that mark a class as the default.
    marks: &'static [&'static str],
}

pub(super) const STORAGE: DefaultClass = DefaultClass {
    resource: Qualified { group: "", name: "persistentvolumeclaims" },
    older: "volume.beta.kubernetes.io/storage-class",
    field: "storageClassName",
    classes: Qualified { group: "storage.k8s.io", name: "storageclasses" },
    marks: &[
        "storageclass.kubernetes.io/is-default-class",
        "storageclass.beta.kubernetes.io/is-default-class",
    ],
};
pub(super) const INGRESS: DefaultClass = DefaultClass {
    resource: Qualified { group: "networking.k8s.io", name: "ingresses" },
    older: "kubernetes.io/ingress.class",
    field: "ingressClassName",
    classes: Qualified { group: "networking.k8s.io", name: "ingressclasses" },
    marks: &["ingressclass.kubernetes.io/is-default-class"],
};

#[async_trait]
impl Plugin for DefaultClass {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        attempt.operation == Operation::Create && attempt.is_of(self.resource.group, self.resource.name)
    }

    async fn change(
        &self,
        attempt: &Attempt<'_>,
        object: &mut Object,
        _: Option<&Object>,
    ) -> Result<(), Refusal> {
        // An empty class name explicitly requests no class.
        if object.at(&["spec", self.field]).is_some()
            || object.at(&["metadata", "annotations", self.older]).is_some()
        {
            return Ok(());
        }
        let classes = attempt.list(self.classes, "").await?.into_iter().map(|held| held.object);
        let is_default = |class: &Arc<Object>| {
            self.marks.iter().any(|mark| text(class, &["metadata", "annotations", mark]) == "true")
        };
        // Timestamps sort correctly as strings.
        let newest = |class: &Arc<Object>| {
            let of = |field| text(class, &["metadata", field]).to_owned();
            (Reverse(of("creationTimestamp")), of("name"))
        };
        if let Some(class) = classes.filter(is_default).min_by_key(newest) {
            let name = Value::from(text(&class, &["metadata", "name"]));
            object.child("spec").set(Text::fixed(self.field), name);
        }
        Ok(())
    }
}
