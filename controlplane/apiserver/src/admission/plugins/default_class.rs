//! `DefaultStorageClass` and `DefaultIngressClass`: who names no class gets the default one, if there is one.
//!
//! Owns both plugins.
//!
//! # Invariants
//! - Of several default classes the newest counts.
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

/// What differs between the two.
pub(super) struct DefaultClass {
    /// What has a class.
    resource: Qualified<'static>,
    /// The annotation that named the class before there was a field.
    older: &'static str,
    field: &'static str,
    classes: Qualified<'static>,
    /// What makes a class the default one.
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
        // An empty class is one, too: it says that none is wanted.
        if object.at(&["spec", self.field]).is_some()
            || object.at(&["metadata", "annotations", self.older]).is_some()
        {
            return Ok(());
        }
        let classes = attempt.list(self.classes, "").await?.into_iter().map(|held| held.object);
        let is_default = |class: &Arc<Object>| {
            self.marks.iter().any(|mark| text(class, &["metadata", "annotations", mark]) == "true")
        };
        // Times as objects have them are in the order of their texts.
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
