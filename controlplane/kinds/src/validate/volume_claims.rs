//! Validation of PersistentVolumeClaim and claim templates.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidatePersistentVolumeClaim`), `pkg/api/persistentvolumeclaim`.

use keelson_schema::go::quoted;
use keelson_schema::{Object, Text, Value};

use super::error_list::{ErrorList, IMMUTABLE};
use super::field_ref::FieldRef;
use super::internal;
use super::metadata::{self, subdomain_name};
use super::resource_names;
use super::selectors;
use crate::field::FieldError;
use crate::names;
use crate::quota::Quantity;

pub(crate) const MODES: [&str; 4] = ["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod"];
/// The values of `allocatedResourceStatuses`.
const RESIZES: [&str; 5] = [
    "ControllerResizeInProgress",
    "ControllerResizeInfeasible",
    "NodeResizeInProgress",
    "NodeResizeInfeasible",
    "NodeResizePending",
];
const CLASS: &str = "volume.beta.kubernetes.io/storage-class";
/// Checks that an update relaxes because of the old claim.
#[derive(Clone, Copy, Default)]
pub(crate) struct ClaimOptions {
    selector_values: bool,
    groups: bool,
}

pub(crate) fn created(out: &mut ErrorList, claim: &FieldRef) {
    validate_common(out, claim, ClaimOptions::default());
}

fn validate_common(out: &mut ErrorList, claim: &FieldRef, options: ClaimOptions) {
    metadata::created(out, &claim.get("metadata"), true, subdomain_name);
    spec(out, &claim.get("spec"), options);
}

/// The claim template of an ephemeral volume.
pub(crate) fn template(out: &mut ErrorList, template: &FieldRef) {
    metadata::template(out, &template.get("metadata"));
    spec(out, &template.get("spec"), ClaimOptions::default());
}

pub(crate) fn access_modes(out: &mut ErrorList, modes: &FieldRef) {
    for mode in modes.items() {
        out.one_of(&FieldRef { path: modes.path, value: mode.value }, &MODES);
    }
    let single = modes.strings().any(|mode| mode == "ReadWriteOncePod");
    if single && modes.strings().any(|mode| mode != "ReadWriteOncePod" && MODES.contains(&mode)) {
        out.forbidden(modes, "may not use ReadWriteOncePod with other access modes");
    }
}

pub(crate) fn spec(out: &mut ErrorList, spec: &FieldRef, options: ClaimOptions) {
    let (modes, selector) = (spec.get("accessModes"), spec.get("selector"));
    if modes.is_empty() {
        out.required(&modes, "at least 1 access mode is required");
    }
    selectors::label_selector(out, &selector, options.selector_values);
    access_modes(out, &modes);
    let resources = spec.get("resources");
    let size = resources.get("requests").key("storage").value;
    let reported = FieldRef { path: super::field_ref::Path::Key(&resources.path, "storage"), value: size };
    if size.is_none() {
        out.required(&reported, "");
    } else if Quantity::of(size) <= Quantity::ZERO {
        out.invalid(&reported, "must be greater than zero");
    }
    out.format_if_any(&spec.get("storageClassName"), names::dns_subdomain);
    out.one_of_if_set(&spec.get("volumeMode"), &["Block", "Filesystem"]);
    let (source, reference) = (spec.get("dataSource"), spec.get("dataSourceRef"));
    data_source(out, &source, options);
    data_source(out, &reference, options);
    let far = !reference.get("namespace").is_empty();
    let same =
        ["apiGroup", "kind", "name"].iter().all(|name| source.get(name).value == reference.get(name).value);
    if source.is_set() && (far || (reference.is_set() && !same)) {
        // Upstream shows a `field.Path`, which has no exported fields.
        let why = if far {
            "may not be specified when dataSourceRef.namespace is specified"
        } else {
            "must match dataSourceRef"
        };
        out.invalid_value(spec, "{}", why);
    }
    out.format_if_any(&spec.get("volumeAttributesClassName"), names::dns_subdomain);
}

fn data_source(out: &mut ErrorList, source: &FieldRef, options: ClaimOptions) {
    if !source.is_set() {
        return;
    }
    let (group, kind) = (source.get("apiGroup"), source.get("kind"));
    out.require(&source.get("name"));
    out.require(&kind);
    if group.is_empty() && kind.str() != "PersistentVolumeClaim" {
        let why = "must be 'PersistentVolumeClaim' when referencing the default apiGroup";
        out.invalid_str(source, kind.str(), why);
    }
    if !options.groups {
        out.format_if_any(&group, names::dns_subdomain);
    }
    out.format_if_any(&source.get("namespace"), names::dns_label);
}

pub(crate) fn updated(out: &mut ErrorList, claim: &FieldRef, old: &FieldRef) {
    let (new_spec, old_spec) = (claim.get("spec"), old.get("spec"));
    let has_group = |name| old_spec.get(name).get("apiGroup").is_set();
    let options = ClaimOptions {
        selector_values: selectors::is_invalid(&old_spec.get("selector")),
        groups: has_group("dataSource") || has_group("dataSourceRef"),
    };
    metadata::updated(out, &claim.get("metadata"), &old.get("metadata"));
    validate_common(out, claim, options);
    changes(out, claim, old);
    let size = |claim: &FieldRef| {
        let spec = claim.get("spec");
        let resources = spec.get("resources");
        Quantity::of(resources.get("requests").key("storage").value)
    };
    let status = old.get("status");
    let held = Quantity::of(status.get("capacity").key("storage").value);
    if size(claim) < size(old) && size(claim) <= held {
        let resources = new_spec.get("resources");
        let requests = resources.get("requests");
        out.forbidden(&requests.get("storage"), "field can not be less than status.capacity");
    }
    let mode = new_spec.get("volumeMode");
    if mode.value != old_spec.get("volumeMode").value {
        out.invalid_as(
            &FieldRef {
                path: super::field_ref::Path::Name(&super::field_ref::Path::Root, "volumeMode"),
                value: mode.value,
            },
            "*string",
            IMMUTABLE,
        );
    }
    let (class, current) =
        (new_spec.get("volumeAttributesClassName"), status.get("currentVolumeAttributesClassName"));
    if current.is_set() && class.value != old_spec.get("volumeAttributesClassName").value && class.is_empty()
    {
        let to = if class.is_set() { "empty string" } else { "nil" };
        let why =
            format!("update to {to} is forbidden when status.currentVolumeAttributesClassName is not nil");
        out.forbidden(&class, &why);
    }
}

/// The spec is immutable, except for the size and attributes class of a bound claim.
fn changes(out: &mut ErrorList, claim: &FieldRef, old: &FieldRef) {
    let (spec, old_spec) = (claim.get("spec"), old.get("spec"));
    let mut new = spec.object().cloned().unwrap_or_default();
    let mut held = old_spec.object().cloned().unwrap_or_default();
    let put = |object: &mut Object, name: &'static str, value: Option<&Value>| match value {
        Some(value) => object.set(Text::fixed(name), value.clone()),
        None => drop(object.remove(name)),
    };
    if old_spec.get("volumeName").is_empty() {
        put(&mut held, "volumeName", spec.get("volumeName").value);
    }
    let (metadata, old_metadata) = (claim.get("metadata"), old.get("metadata"));
    let (annotations, old_annotations) = (metadata.get("annotations"), old_metadata.get("annotations"));
    let (by_name, old_by_name) = (annotations.key(CLASS), old_annotations.key(CLASS));
    let (class, old_class) = (spec.get("storageClassName"), old_spec.get("storageClassName"));
    let first = class.is_set() && !old_class.is_set();
    let follows = first && old_by_name.str_if_set() == class.str_if_set();
    if follows && (!by_name.is_set() || by_name.str() == old_by_name.str()) {
        new.remove("storageClassName");
    } else {
        if by_name.str() != old_by_name.str() {
            let at = annotations.named(CLASS, by_name.value);
            out.invalid(&at, IMMUTABLE);
        }
        if first && (!old_by_name.is_set() || follows) {
            put(&mut new, "storageClassName", old_class.value);
        }
    }
    if claim.get("status").get("phase").str() == "Bound" {
        let resources = old_spec.get("resources");
        let size = resources.get("requests").key("storage").value;
        let requests = new.get_mut("resources").and_then(Value::as_object_mut);
        if let Some(requests) = requests.and_then(|it| it.get_mut("requests")).and_then(Value::as_object_mut)
        {
            put(requests, "storage", size);
        }
        put(&mut new, "volumeAttributesClassName", held.get("volumeAttributesClassName"));
    }
    let (new, held) = (Value::Object(new), Value::Object(held));
    let shape = "core.PersistentVolumeClaimSpec";
    if !internal::semantic_equal(shape, Some(&new), Some(&held)) {
        let why = "spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims";
        out.forbidden(&spec, &format!("{why}\n{}", internal::changes(shape, Some(&held), Some(&new))));
    }
}

pub(crate) fn status_updated(out: &mut ErrorList, claim: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &claim.get("metadata"), &old.get("metadata"));
    let status = claim.get("status");
    for (_, amount) in status.get("capacity").entries() {
        let whole = Quantity::of(amount.value).value();
        if whole < 0 {
            out.invalid_value(&amount, whole, "must be a valid resource quantity");
        }
    }
    resizes(out, &status);
}

/// Validates `allocatedResourceStatuses` and `allocatedResources`.
fn resizes(out: &mut ErrorList, status: &FieldRef) {
    let states = status.get("allocatedResourceStatuses");
    for (name, state) in states.entries() {
        resource_key(out, &states, name);
        if !RESIZES.contains(&state.str()) {
            out.push(FieldError::not_supported(states.path.to_string(), name, &RESIZES));
        }
    }
    let amounts = status.get("allocatedResources");
    for (name, amount) in amounts.entries() {
        if !resource_key(out, &amounts, name) {
            continue;
        }
        let whole = Quantity::of(amount.value).value();
        if whole < 0 {
            out.invalid_value(&amount, whole, "must be a valid resource quantity");
        } else {
            resource_names::quantity(out, &amount, "storage");
        }
    }
}

/// A key must be `storage` or a non-native resource. True if it is valid.
fn resource_key(out: &mut ErrorList, at: &FieldRef, name: &str) -> bool {
    let before = out.len();
    out.format_of(at, name, names::label_key);
    if out.len() == before && resource_names::is_native(name) && name != "storage" {
        out.push(FieldError::not_supported(at.path.to_string(), name, &["storage"]));
    }
    out.len() == before
}

pub(crate) fn warnings(claim: &FieldRef) -> Vec<String> {
    let metadata = claim.get("metadata");
    let annotations = metadata.get("annotations");
    let class = annotations.key(CLASS);
    let why = "deprecated since v1.8; use \"storageClassName\" attribute instead";
    let old = class.is_set().then(|| format!("{}: {why}", class.path));
    old.into_iter().chain(spec_warnings(&claim.get("spec"))).collect()
}

pub(crate) fn spec_warnings(spec: &FieldRef) -> Vec<String> {
    let mut warnings = Vec::new();
    let resources = spec.get("resources");
    for list in ["requests", "limits"] {
        let list = resources.get(list);
        let amount = list.key("storage");
        if Quantity::of(amount.value).is_fractional() {
            let text = quoted(amount.str());
            let why = format!("fractional byte value {text} is invalid, must be an integer");
            warnings.push(format!("{}: {why}", amount.path));
        }
    }
    warnings
}
