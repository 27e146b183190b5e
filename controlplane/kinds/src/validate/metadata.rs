//! Validation of ObjectMeta and object names.
//!
//! Source: k8s.io/apimachinery `api/validation/objectmeta.go`, `apis/meta/v1/validation`.

use keelson_schema::Value;
use keelson_schema::go::quoted;

use super::error_list::ErrorList;
use super::field_ref::{FieldRef, Path};
use super::selectors;
use crate::field::FieldError;
use crate::names;

/// Bytes of all annotations at most.
pub(crate) const ANNOTATIONS_BYTES_MAX: usize = 256 << 10;
/// Finalizers that need no domain.
const STANDARD_FINALIZERS: [&str; 3] = ["kubernetes", "orphan", "foregroundDeletion"];
const MANAGER_BYTES_MAX: usize = 128;
const SUBRESOURCE_BYTES_MAX: usize = 256;

/// Metadata that a template must not set, in field order.
const OF_OBJECTS: [&str; 13] = [
    "name",
    "generateName",
    "namespace",
    "selfLink",
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "ownerReferences",
    "finalizers",
    "managedFields",
];

/// Validates a kind's names; `prefix` is true for `generateName`.
pub type NameValidator = fn(name: &str, prefix: bool) -> Vec<String>;

/// A DNS subdomain, as most kinds have it.
pub fn subdomain_name(name: &str, prefix: bool) -> Vec<String> {
    names::dns_subdomain(&mask_trailing_dash(name, prefix))
}

/// A DNS label.
pub fn label_name(name: &str, prefix: bool) -> Vec<String> {
    names::dns_label(&mask_trailing_dash(name, prefix))
}

/// A URL path segment.
pub fn segment_name(name: &str, prefix: bool) -> Vec<String> {
    if prefix { names::path_segment_prefix(name) } else { names::path_segment(name) }
}

/// A prefix may end with a dash, since more follows. Upstream masks the character before it too.
fn mask_trailing_dash(name: &str, prefix: bool) -> String {
    let rest = name.strip_suffix('-').filter(|rest| prefix && !rest.is_empty());
    match rest.and_then(|rest| name.get(..rest.len() - 1)) {
        Some(rest) => format!("{rest}a"),
        None => name.to_owned(),
    }
}

/// Validates the metadata at `path` on create, for a kind without rules here.
pub fn validate_object_meta(
    path: &str,
    metadata: Option<&Value>,
    namespaced: bool,
    form: NameValidator,
) -> Vec<FieldError> {
    let mut out = ErrorList::default();
    common(&mut out, &FieldRef { path: Path::Name(&Path::Root, path), value: metadata }, namespaced, form);
    out.into_errors()
}

/// As [`validate_object_meta`], for an update; `old` is the old metadata.
pub fn validate_object_meta_update(
    path: &str,
    metadata: Option<&Value>,
    old: Option<&Value>,
) -> Vec<FieldError> {
    let mut out = ErrorList::default();
    let at = |value| FieldRef { path: Path::Name(&Path::Root, path), value };
    common_update(&mut out, &at(metadata), &at(old));
    out.into_errors()
}

/// The metadata of any object, as far as they do not depend on its kind.
pub(crate) fn common(
    out: &mut ErrorList,
    metadata: &FieldRef,
    namespaced: bool,
    form: impl Fn(&str, bool) -> Vec<String>,
) {
    let (name, base, namespace) =
        (metadata.get("name"), metadata.get("generateName"), metadata.get("namespace"));
    if !base.is_empty() {
        for why in form(base.str(), true) {
            out.invalid(&base, why);
        }
    }
    if name.is_empty() {
        out.required(&name, "name or generateName is required");
    }
    for why in if name.is_empty() { Vec::new() } else { form(name.str(), false) } {
        out.invalid(&name, why);
    }
    match (namespaced, namespace.is_empty()) {
        (true, _) => out.require_format(&namespace, names::dns_label),
        (false, true) => {}
        (false, false) => out.forbidden(&namespace, "not allowed on this type"),
    }
    out.not_negative(&metadata.get("generation"));
    selectors::labels(out, &metadata.get("labels"));
    annotations(out, &metadata.get("annotations"));
    owner_references(out, &metadata.get("ownerReferences"));
    let finalizers = metadata.get("finalizers");
    for finalizer in finalizers.strings() {
        out.format_of(&finalizers, finalizer, names::label_key);
    }
    if ["orphan", "foregroundDeletion"].iter().all(|name| finalizers.strings().any(|found| found == *name)) {
        let why = "finalizer orphan and foregroundDeletion cannot be both set";
        out.invalid_as(&finalizers, "[]string", why);
    }
    managed_fields(out, &metadata.get("managedFields"));
}

/// The metadata of a new object of a kind.
pub(crate) fn created(
    out: &mut ErrorList,
    metadata: &FieldRef,
    namespaced: bool,
    form: impl Fn(&str, bool) -> Vec<String>,
) {
    common(out, metadata, namespaced, form);
    standard_finalizers(out, metadata);
}

fn standard_finalizers(out: &mut ErrorList, metadata: &FieldRef) {
    for finalizer in metadata.get("finalizers").items() {
        standard_finalizer(out, &finalizer);
    }
}

/// A finalizer without a domain is one of those that are known.
pub(crate) fn standard_finalizer(out: &mut ErrorList, finalizer: &FieldRef) {
    if !finalizer.str().contains('/') && !STANDARD_FINALIZERS.contains(&finalizer.str()) {
        out.invalid(finalizer, "name is neither a standard finalizer name nor is it fully qualified");
    }
}

/// The metadata of a template: only labels and annotations.
pub(crate) fn template(out: &mut ErrorList, metadata: &FieldRef) {
    annotations(out, &metadata.get("annotations"));
    selectors::labels(out, &metadata.get("labels"));
    for name in OF_OBJECTS {
        let field = metadata.get(name);
        if field.is_set() {
            // Upstream lowercases only the first letter of the Go name.
            let name = if name == "uid" { "uID" } else { name };
            out.forbidden(&metadata.named(name, field.value), "cannot be set");
        }
    }
}

/// The update checks for any object.
pub(crate) fn common_update(out: &mut ErrorList, metadata: &FieldRef, old: &FieldRef) {
    if old.get("deletionTimestamp").is_set() {
        no_new_finalizers(out, &metadata.get("finalizers"), &old.get("finalizers"));
    }
    let version = metadata.get("resourceVersion");
    if version.is_empty() {
        out.invalid(&version, "must be specified for an update");
    }
    let generation = metadata.get("generation");
    out.not_negative(&generation);
    if generation.number() < old.get("generation").number() {
        out.invalid_value(&generation, generation.number(), "must not be decremented");
    }
    for (name, shape) in [
        ("name", "string"),
        ("namespace", "string"),
        ("uid", "string"),
        ("creationTimestamp", "time"),
        ("deletionTimestamp", "*time"),
        ("deletionGracePeriodSeconds", "*number"),
    ] {
        out.immutable(&metadata.get(name), &old.get(name), shape);
    }
    selectors::labels(out, &metadata.get("labels"));
    annotations(out, &metadata.get("annotations"));
    owner_references(out, &metadata.get("ownerReferences"));
    managed_fields(out, &metadata.get("managedFields"));
}

/// The update checks for a built-in kind.
pub(crate) fn updated(out: &mut ErrorList, metadata: &FieldRef, old: &FieldRef) {
    common_update(out, metadata, old);
    standard_finalizers(out, metadata);
}

/// A terminating object takes no new finalizers.
fn no_new_finalizers(out: &mut ErrorList, finalizers: &FieldRef, old: &FieldRef) {
    let mut new: Vec<_> =
        finalizers.strings().filter(|name| !old.strings().any(|held| held == *name)).map(quoted).collect();
    if new.is_empty() {
        return;
    }
    new.sort_unstable();
    new.dedup();
    let why = "no new finalizers can be added if the object is being deleted, found new finalizers";
    out.forbidden(finalizers, &format!("{why} []string{{{}}}", new.join(", ")));
}

/// The keys and total size of annotations.
pub(crate) fn annotations(out: &mut ErrorList, annotations: &FieldRef) {
    let mut bytes = 0;
    for (key, value) in annotations.entries() {
        for why in names::label_key(&key.to_lowercase()) {
            out.invalid_str(annotations, key, why);
        }
        bytes += key.len() + value.len();
    }
    if bytes > ANNOTATIONS_BYTES_MAX {
        out.too_long(annotations, ANNOTATIONS_BYTES_MAX);
    }
}

fn owner_references(out: &mut ErrorList, owners: &FieldRef) {
    let mut manager: Option<String> = None;
    for owner in owners.items() {
        let (version, kind) = (owner.get("apiVersion"), owner.get("kind"));
        let text = version.str();
        if text.matches('/').count() > 1 || text.ends_with('/') {
            out.invalid(&version, "must be <group>/<version> or <version>");
        }
        for name in ["apiVersion", "kind", "name", "uid"] {
            if owner.get(name).is_empty() {
                out.required(&owner.get(name), "must not be empty");
            }
        }
        if (text, kind.str()) == ("v1", "Event") {
            out.invalid_as(
                &owner,
                "meta.OwnerReference",
                "/v1, Kind=Event is disallowed from being an owner",
            );
        }
        if owner.get("controller").flag() {
            let name = format!("{}/{}", kind.str(), owner.get("name").str());
            match &manager {
                Some(first) => {
                    let why = "Only one reference can have Controller set to true. Found \"true\" in references for";
                    out.invalid_as(owners, "[]meta.OwnerReference", format!("{why} {first} and {name}"));
                }
                None => manager = Some(name),
            }
        }
    }
}

fn managed_fields(out: &mut ErrorList, managers: &FieldRef) {
    for entry in managers.items() {
        let operation = entry.get("operation");
        if operation.is_empty() {
            out.required(&operation, "must not be empty");
        } else {
            out.one_of(&operation, &["Apply", "Update"]);
        }
        let form = entry.get("fieldsType");
        if !matches!(form.str(), "" | "FieldsV1") {
            out.invalid(&form, "must be `FieldsV1`");
        }
        if entry.get("manager").len() > MANAGER_BYTES_MAX {
            out.too_long(&entry.get("manager"), MANAGER_BYTES_MAX);
        }
        if entry.get("subresource").len() > SUBRESOURCE_BYTES_MAX {
            out.too_long(&entry.get("subresource"), SUBRESOURCE_BYTES_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_may_end_with_a_dash() {
        assert_eq!(subdomain_name("a-", true), Vec::<String>::new());
        assert_eq!(subdomain_name("a-", false).len(), 1);
        assert_eq!(subdomain_name("-", true).len(), 1);
    }
}
