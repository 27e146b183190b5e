//! `DefaultStorageClass` and `DefaultIngressClass`: a claim or Ingress without a class gets the default class, if any.
//!
//! # Invariants
//! - Of several default classes the newest wins. Within a second, the class that Keelson has created comes last: a script
//!   can create its own in the first second of a cluster.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/storage/storageclass/setdefault`,
//! `plugin/pkg/admission/network/defaultingressclass`.

use std::cmp::Reverse;
use std::sync::Arc;

use async_trait::async_trait;
use keelson_schema::{Object, Text, Value};

use crate::StatusError;
use crate::admission::tree::text;
use crate::admission::{AdmissionAttributes, Operation, Plugin};
use crate::status_error::Qualified;

/// The annotation of the StorageClass that Keelson has created.
const BUILT_IN: &str = "local-path.keelson.dev/built-in";

/// The parameters of one of the two plugins.
pub(super) struct DefaultClass {
    /// The resource whose class is defaulted.
    resource: Qualified<'static>,
    /// The annotation that named the class before there was a field.
    legacy_annotation: &'static str,
    field: &'static str,
    classes: Qualified<'static>,
    /// Annotations that mark a class as the default.
    default_annotations: &'static [&'static str],
}

pub(super) const STORAGE: DefaultClass = DefaultClass {
    resource: Qualified { group: "", name: "persistentvolumeclaims" },
    legacy_annotation: "volume.beta.kubernetes.io/storage-class",
    field: "storageClassName",
    classes: Qualified { group: "storage.k8s.io", name: "storageclasses" },
    default_annotations: &[
        "storageclass.kubernetes.io/is-default-class",
        "storageclass.beta.kubernetes.io/is-default-class",
    ],
};
pub(super) const INGRESS: DefaultClass = DefaultClass {
    resource: Qualified { group: "networking.k8s.io", name: "ingresses" },
    legacy_annotation: "kubernetes.io/ingress.class",
    field: "ingressClassName",
    classes: Qualified { group: "networking.k8s.io", name: "ingressclasses" },
    default_annotations: &["ingressclass.kubernetes.io/is-default-class"],
};

#[async_trait]
impl Plugin for DefaultClass {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation == Operation::Create
            && attributes.is_for(self.resource.group, self.resource.name)
    }

    async fn admit_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &mut Object,
        _: Option<&Object>,
    ) -> Result<(), StatusError> {
        // An empty class name explicitly requests no class.
        if object.at(&["spec", self.field]).is_some()
            || object.at(&["metadata", "annotations", self.legacy_annotation]).is_some()
        {
            return Ok(());
        }
        let classes = attributes.list(self.classes, "").await?.into_iter().map(|held| held.object);
        let is_default = |class: &Arc<Object>| {
            self.default_annotations
                .iter()
                .any(|mark| text(class, &["metadata", "annotations", mark]) == "true")
        };
        // Timestamps sort correctly as strings.
        let newest = |class: &Arc<Object>| {
            let of = |field| text(class, &["metadata", field]).to_owned();
            let is_built_in = class.at(&["metadata", "annotations", BUILT_IN]).is_some();
            (Reverse(of("creationTimestamp")), is_built_in, of("name"))
        };
        if let Some(class) = classes.filter(is_default).min_by_key(newest) {
            let name = Value::from(text(&class, &["metadata", "name"]));
            object.child("spec").set(Text::fixed(self.field), name);
        }
        Ok(())
    }
}
