//! Validation of PersistentVolumeClaim and claim templates.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidatePersistentVolumeClaim`), `pkg/api/persistentvolumeclaim`.

use keelson_schema::go::quoted;
use keelson_schema::{Object, Text, Value};

use super::amount::Amount;
use super::faults::{Faults, IMMUTABLE};
use super::internal;
use super::metadata::{self, subdomain_name};
use super::place::Place;
use super::resource_names;
use super::selectors;
use crate::field::FieldError;
use crate::names;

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
pub(crate) struct Spared {
    selector_values: bool,
    groups: bool,
}

pub(crate) fn created(out: &mut Faults, claim: &Place) {
    whole(out, claim, Spared::default());
}

fn whole(out: &mut Faults, claim: &Place, spared: Spared) {
    metadata::created(out, &claim.get("metadata"), true, subdomain_name);
    spec(out, &claim.get("spec"), spared);
}

/// The claim template of an ephemeral volume.
pub(crate) fn template(out: &mut Faults, template: &Place) {
    metadata::template(out, &template.get("metadata"));
    spec(out, &template.get("spec"), Spared::default());
}

pub(crate) fn access_modes(out: &mut Faults, modes: &Place) {
    for mode in modes.items() {
        out.one_of(&Place { path: modes.path, value: mode.value }, &MODES);
    }
    let single = modes.texts().any(|mode| mode == "ReadWriteOncePod");
    if single && modes.texts().any(|mode| mode != "ReadWriteOncePod" && MODES.contains(&mode)) {
        out.forbidden(modes, "may not use ReadWriteOncePod with other access modes");
    }
}

pub(crate) fn spec(out: &mut Faults, spec: &Place, spared: Spared) {
    let (modes, selector) = (spec.get("accessModes"), spec.get("selector"));
    if modes.is_empty() {
        out.required(&modes, "at least 1 access mode is required");
    }
    selectors::by_labels(out, &selector, spared.selector_values);
    access_modes(out, &modes);
    let resources = spec.get("resources");
    let size = resources.get("requests").key("storage").value;
    let told = Place { path: super::place::Path::Key(&resources.path, "storage"), value: size };
    if size.is_none() {
        out.required(&told, "");
    } else if Amount::of(size) <= Amount::ZERO {
        out.invalid(&told, "must be greater than zero");
    }
    out.form_if_any(&spec.get("storageClassName"), names::dns_subdomain);
    out.one_of_if_set(&spec.get("volumeMode"), &["Block", "Filesystem"]);
    let (source, reference) = (spec.get("dataSource"), spec.get("dataSourceRef"));
    data_source(out, &source, spared);
    data_source(out, &reference, spared);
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
        out.invalid_shown(spec, "{}", why);
    }
    out.form_if_any(&spec.get("volumeAttributesClassName"), names::dns_subdomain);
}

fn data_source(out: &mut Faults, source: &Place, spared: Spared) {
    if !source.is_set() {
        return;
    }
    let (group, kind) = (source.get("apiGroup"), source.get("kind"));
    out.need(&source.get("name"));
    out.need(&kind);
    if group.is_empty() && kind.text() != "PersistentVolumeClaim" {
        let why = "must be 'PersistentVolumeClaim' when referencing the default apiGroup";
        out.invalid_text(source, kind.text(), why);
    }
    if !spared.groups {
        out.form_if_any(&group, names::dns_subdomain);
    }
    out.form_if_any(&source.get("namespace"), names::dns_label);
}

pub(crate) fn updated(out: &mut Faults, claim: &Place, old: &Place) {
    let (new_spec, old_spec) = (claim.get("spec"), old.get("spec"));
    let has_group = |name| old_spec.get(name).get("apiGroup").is_set();
    let spared = Spared {
        selector_values: selectors::has_faults(&old_spec.get("selector")),
        groups: has_group("dataSource") || has_group("dataSourceRef"),
    };
    metadata::updated(out, &claim.get("metadata"), &old.get("metadata"));
    whole(out, claim, spared);
    changes(out, claim, old);
    let size = |claim: &Place| {
        let spec = claim.get("spec");
        let resources = spec.get("resources");
        Amount::of(resources.get("requests").key("storage").value)
    };
    let status = old.get("status");
    let held = Amount::of(status.get("capacity").key("storage").value);
    if size(claim) < size(old) && size(claim) <= held {
        let resources = new_spec.get("resources");
        let requests = resources.get("requests");
        out.forbidden(&requests.get("storage"), "field can not be less than status.capacity");
    }
    let mode = new_spec.get("volumeMode");
    if mode.value != old_spec.get("volumeMode").value {
        out.invalid_as(
            &Place {
                path: super::place::Path::Name(&super::place::Path::Root, "volumeMode"),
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
fn changes(out: &mut Faults, claim: &Place, old: &Place) {
    let (spec, old_spec) = (claim.get("spec"), old.get("spec"));
    let mut new = spec.inside().cloned().unwrap_or_default();
    let mut held = old_spec.inside().cloned().unwrap_or_default();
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
    let follows = first && old_by_name.text_if_set() == class.text_if_set();
    if follows && (!by_name.is_set() || by_name.text() == old_by_name.text()) {
        new.remove("storageClassName");
    } else {
        if by_name.text() != old_by_name.text() {
            let at = annotations.named(CLASS, by_name.value);
            out.invalid(&at, IMMUTABLE);
        }
        if first && (!old_by_name.is_set() || follows) {
            put(&mut new, "storageClassName", old_class.value);
        }
    }
    if claim.get("status").get("phase").text() == "Bound" {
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
    if !internal::same(shape, Some(&new), Some(&held)) {
        let why = "spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims";
        out.forbidden(&spec, &format!("{why}\n{}", internal::changes(shape, Some(&held), Some(&new))));
    }
}

pub(crate) fn status_updated(out: &mut Faults, claim: &Place, old: &Place) {
    metadata::updated(out, &claim.get("metadata"), &old.get("metadata"));
    let status = claim.get("status");
    for (_, amount) in status.get("capacity").entries() {
        let whole = Amount::of(amount.value).whole();
        if whole < 0 {
            out.invalid_shown(&amount, whole, "must be a valid resource quantity");
        }
    }
    resizes(out, &status);
}

/// Validates `allocatedResourceStatuses` and `allocatedResources`.
fn resizes(out: &mut Faults, status: &Place) {
    let states = status.get("allocatedResourceStatuses");
    for (name, state) in states.entries() {
        resource_key(out, &states, name);
        if !RESIZES.contains(&state.text()) {
            out.push(FieldError::not_supported(states.path.to_string(), name, &RESIZES));
        }
    }
    let amounts = status.get("allocatedResources");
    for (name, amount) in amounts.entries() {
        if !resource_key(out, &amounts, name) {
            continue;
        }
        let whole = Amount::of(amount.value).whole();
        if whole < 0 {
            out.invalid_shown(&amount, whole, "must be a valid resource quantity");
        } else {
            resource_names::amount(out, &amount, "storage");
        }
    }
}

/// A key must be `storage` or a non-native resource. True if it is valid.
fn resource_key(out: &mut Faults, at: &Place, name: &str) -> bool {
    let before = out.len();
    out.form_of(at, name, names::label_key);
    if out.len() == before && resource_names::is_native(name) && name != "storage" {
        out.push(FieldError::not_supported(at.path.to_string(), name, &["storage"]));
    }
    out.len() == before
}

pub(crate) fn warnings(claim: &Place) -> Vec<String> {
    let metadata = claim.get("metadata");
    let annotations = metadata.get("annotations");
    let class = annotations.key(CLASS);
    let why = "deprecated since v1.8; use \"storageClassName\" attribute instead";
    let old = class.is_set().then(|| format!("{}: {why}", class.path));
    old.into_iter().chain(spec_warnings(&claim.get("spec"))).collect()
}

pub(crate) fn spec_warnings(spec: &Place) -> Vec<String> {
    let mut warnings = Vec::new();
    let resources = spec.get("resources");
    for list in ["requests", "limits"] {
        let list = resources.get(list);
        let amount = list.key("storage");
        if Amount::of(amount.value).is_fractional() {
            let text = quoted(amount.text());
            let why = format!("fractional byte value {text} is invalid, must be an integer");
            warnings.push(format!("{}: {why}", amount.path));
        }
    }
    warnings
}
