//! Validation of PodTemplateSpec and PodTemplate.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidatePodTemplateSpec`).

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::metadata::{self, subdomain_name};
use super::super::selectors;
use super::{Owner, PodOptions, annotations, spec};

impl PodOptions {
    pub(crate) fn from_old_template(template: &FieldRef) -> PodOptions {
        PodOptions::from_old(&template.get("metadata"), &template.get("spec"))
    }
}

/// Upstream reports a template's labels and annotations without `metadata` in the path.
pub(crate) fn all(out: &mut ErrorList, template: &FieldRef, options: PodOptions) {
    let (metadata, spec) = (template.get("metadata"), template.get("spec"));
    labels_and_annotations(out, template, options);
    self::spec(out, &spec, Owner::Template, options);
    annotations::match_fields(out, &metadata, &spec);
    let ephemeral = spec.get("ephemeralContainers");
    if !ephemeral.is_empty() {
        out.forbidden(&ephemeral, "ephemeral containers not allowed in pod template");
    }
}

/// The metadata alone.
pub(crate) fn labels_and_annotations(out: &mut ErrorList, template: &FieldRef, options: PodOptions) {
    let metadata = template.get("metadata");
    let reported = FieldRef { path: template.path, value: metadata.value };
    selectors::labels(out, &reported.get("labels"));
    metadata::annotations(out, &reported.get("annotations"));
    annotations::all(out, &reported, &template.get("spec"), options.deletion_cost);
}

/// The kind PodTemplate.
pub(crate) fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    all(out, &object.get("template"), PodOptions::default());
}

pub(crate) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    all(out, &object.get("template"), PodOptions::from_old_template(&old.get("template")));
}
