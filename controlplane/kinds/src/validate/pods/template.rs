//! Validation of PodTemplateSpec and PodTemplate.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidatePodTemplateSpec`).

use super::super::faults::Faults;
use super::super::metadata::{self, subdomain_name};
use super::super::place::Place;
use super::super::selectors;
use super::{Owner, Spared, annotations, spec};

impl Spared {
    pub(crate) fn by_template(template: &Place) -> Spared {
        Spared::by(&template.get("metadata"), &template.get("spec"))
    }
}

/// Upstream reports a template's labels and annotations without `metadata` in the path.
pub(crate) fn all(out: &mut Faults, template: &Place, spared: Spared) {
    let (metadata, spec) = (template.get("metadata"), template.get("spec"));
    labels_and_annotations(out, template, spared);
    self::spec(out, &spec, Owner::Template, spared);
    annotations::agree(out, &metadata, &spec);
    let ephemeral = spec.get("ephemeralContainers");
    if !ephemeral.is_empty() {
        out.forbidden(&ephemeral, "ephemeral containers not allowed in pod template");
    }
}

/// The metadata alone.
pub(crate) fn labels_and_annotations(out: &mut Faults, template: &Place, spared: Spared) {
    let metadata = template.get("metadata");
    let told = Place { path: template.path, value: metadata.value };
    selectors::labels(out, &told.get("labels"));
    metadata::annotations(out, &told.get("annotations"));
    annotations::all(out, &told, &template.get("spec"), spared.deletion_cost);
}

/// The kind PodTemplate.
pub(crate) fn created(out: &mut Faults, object: &Place) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    all(out, &object.get("template"), Spared::default());
}

pub(crate) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    all(out, &object.get("template"), Spared::by_template(&old.get("template")));
}
