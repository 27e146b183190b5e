//! Validation of VolumeAttachment.
//!
//! Source: k8s.io/kubernetes `pkg/apis/storage/validation` (`ValidateVolumeAttachment`).

use super::super::error_list::ErrorList;
use super::super::field_ref::{FieldRef, Path};
use super::super::internal;
use super::super::metadata::{self, subdomain_name};
use super::super::persistent_volumes;
use super::super::volume_sources;
use crate::names;

const METADATA_BYTES_MAX: usize = 256 << 10;
const MESSAGE_BYTES_MAX: usize = 1024;

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
    rest(out, object);
    // Declarative rules come last.
    let spec = object.get("spec");
    let driver = spec.get("attacher");
    if out.require(&driver) {
        out.driver_name(&driver);
    }
}

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let (spec, old_spec) = (object.get("spec"), old.get("spec"));
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
    if !internal::semantic_equal("storage.VolumeAttachmentSpec", spec.value, old_spec.value) {
        volume_sources::driver(out, &spec.get("attacher"));
    }
    rest(out, object);
    out.immutable_declarative(&spec, &old_spec, "storage.VolumeAttachmentSpec");
}

/// All but the driver.
fn rest(out: &mut ErrorList, object: &FieldRef) {
    let (spec, status) = (object.get("spec"), object.get("status"));
    let source = spec.get("source");
    let (name, inline) = (source.get("persistentVolumeName"), source.get("inlineVolumeSpec"));
    let why = "must specify exactly one of inlineVolumeSpec and persistentVolumeName";
    match (name.is_set(), inline.is_set()) {
        (false, false) => out.required(&source, why),
        (true, true) => out.forbidden(&source, why),
        (true, false) if name.is_empty() => {
            out.required(&name, "must specify non empty persistentVolumeName")
        }
        (true, false) => {}
        (false, true) => persistent_volumes::inline(out, &inline),
    }
    out.format(&spec.get("nodeName"), names::dns_subdomain);
    let facts = status.get("attachmentMetadata");
    if facts.entries().map(|(name, value)| name.len() + value.len()).sum::<usize>() > METADATA_BYTES_MAX {
        out.too_long(&facts, METADATA_BYTES_MAX);
    }
    for error in [status.get("attachError"), status.get("detachError")] {
        out.bytes_at_most(&error.get("message"), MESSAGE_BYTES_MAX);
        out.within(&error.get("errorCode"), 0, i64::from(i32::MAX));
    }
    if name.is_set() {
        let reported =
            FieldRef { path: Path::Name(&Path::Root, "spec.source.persistentVolumeName"), value: name.value };
        out.format(&reported, names::dns_subdomain);
    }
}
