//! Validation of CustomResourceDefinition.
//!
//! # Invariants
//! - The CRD is in its storage version, v1beta1: fields shared by all versions are at the top level, and errors name them there.
//! - Defaults and the compilation of CEL rules are checked by keelson-custom.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apis/apiextensions/validation`.

mod expressions;
mod schema;
mod structural;
mod versions;
mod warnings;

use keelson_schema::{Object, Value};

use super::error_list::ErrorList;
use super::field_ref::{FieldRef, Path};
use super::metadata::{self, subdomain_name};
use super::rules::Rules;
use super::webhook::{self, REVIEWS};
use crate::field::FieldError;
use crate::names;

const APPROVAL: &str = "api-approved.kubernetes.io";

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "CustomResourceDefinition" => Rules::new(created, updated).status(status_updated).warn(warnings::all),
        _ => Rules::default(),
    }
}

/// The violations that make the schemas of a v1 CRD non-structural. Only a CRD stored before that was required has any.
///
/// # Errors
/// A schema that has no structural form at all: of which version, and why.
pub fn non_structural_errors(definition: &Object) -> Result<Vec<FieldError>, String> {
    let root = FieldRef { path: Path::Name(&Path::Root, "spec"), value: definition.get("spec") };
    let (mut out, keeps) = (ErrorList::default(), root.get("preserveUnknownFields"));
    if keeps.flag() {
        out.invalid_value(&keeps, true, "must be false");
    }
    let versions = root.get("versions");
    for version in versions.items() {
        let (validation, name) = (version.get("schema"), version.get("name"));
        let schema = validation.get("openAPIV3Schema");
        if !schema.is_set() {
            continue;
        }
        if let Some(why) = schema::unreadable(&schema) {
            return Err(format!("failed to check validation schema for version {}: {why}", name.str()));
        }
        structural::check(&mut out, &schema);
    }
    Ok(out.into_errors())
}

/// Whether a schema is structural.
pub fn is_structural(schema: &Value) -> bool {
    let (schema, mut out) = (FieldRef { path: Path::Root, value: Some(schema) }, ErrorList::default());
    schema::unreadable(&schema).is_none() && {
        structural::check(&mut out, &schema);
        out.len() == 0
    }
}

fn created(out: &mut ErrorList, object: &FieldRef) {
    let spec = object.get("spec");
    let whole = format!("{}.{}", spec.get("names").get("plural").str(), spec.get("group").str());
    let form = |name: &str, prefix: bool| {
        let mut why = subdomain_name(name, prefix);
        if name != whole {
            why.push("must be spec.names.plural+\".\"+spec.group".to_owned());
        }
        why
    };
    // Finalizers are not looked at as closely as those of Kubernetes' own kinds.
    metadata::common(out, &object.get("metadata"), false, form);
    self::spec(out, &spec, true);
    rest(out, object, None);
}

fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let (spec, held) = (object.get("spec"), old.get("spec"));
    let (names, old_names) = (spec.get("names"), held.get("names"));
    let conversion = held.get("conversion");
    let reviews = conversion.get("conversionReviewVersions");
    let conditions = old.get("status").get("conditions").value;
    metadata::common_update(out, &object.get("metadata"), &old.get("metadata"));
    self::spec(out, &spec, reviews.is_empty() || reviews.strings().any(|version| REVIEWS.contains(&version)));
    let established = FieldRef { path: Path::Root, value: conditions }
        .items()
        .any(|it| it.get("type").str() == "Established" && it.get("status").str() == "True");
    if established {
        out.immutable(&spec.get("scope"), &held.get("scope"), "string");
        out.immutable(&names.get("kind"), &old_names.get("kind"), "string");
    }
    out.immutable(&spec.get("group"), &held.get("group"), "string");
    out.immutable(&names.get("plural"), &old_names.get("plural"), "string");
    rest(out, object, Some(old));
}

fn status_updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::common_update(out, &object.get("metadata"), &old.get("metadata"));
    self::names(out, &object.get("status").get("acceptedNames"));
}

/// The checks beyond the spec.
fn rest(out: &mut ErrorList, object: &FieldRef, old: Option<&FieldRef>) {
    let (spec, status) = (object.get("spec"), object.get("status"));
    names(out, &status.get("acceptedNames"));
    stored_versions(out, &status.get("storedVersions"), &spec.get("versions"));
    approval(out, object, old);
    let keeps = |object: &FieldRef| object.get("spec").get("preserveUnknownFields").flag();
    if keeps(object) && !old.is_some_and(keeps) {
        let why = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead";
        out.invalid_value(&spec.get("preserveUnknownFields"), true, why);
    }
}

/// Objects may be stored in these versions, so they must stay until a storage migration.
fn stored_versions(out: &mut ErrorList, stored: &FieldRef, versions: &FieldRef) {
    if stored.is_empty() {
        return out.invalid_as(stored, "[]string", "must have at least one stored version");
    }
    // Of two versions with one name, upstream misses the second.
    let mut left: Vec<_> = stored.strings().collect();
    for version in versions.items() {
        let name = version.get("name").str();
        if version.get("storage").flag() && !left.contains(&name) {
            out.invalid_as(stored, "[]string", format!("must have the storage version {name}"));
        }
        left.retain(|stored| *stored != name);
    }
    for version in stored.items() {
        let name = version.str();
        if !versions.items().any(|it| it.get("name").str() == name) {
            let why = format!(
                "missing from spec.versions; {name} was previously a storage version, and must remain in spec.versions until a storage migration ensures no data remains persisted in {name} and removes {name} from status.storedVersions"
            );
            out.invalid(&version, why);
        }
    }
}

/// Protected groups need the API approval annotation.
fn approval(out: &mut ErrorList, object: &FieldRef, old: Option<&FieldRef>) {
    let group = object.get("spec").get("group").str();
    let is_own =
        |domain: &str| group.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    let metadata = object.get("metadata");
    let annotations = metadata.get("annotations");
    let annotation = annotations.key(APPROVAL);
    let state = |text: &str| match text {
        "" => "missing",
        text if text.starts_with("unapproved") => "bypassed",
        text if webhook::has_host(text) => "approved",
        _ => "invalid",
    };
    let before = |old: &FieldRef| state(old.get("metadata").get("annotations").key(APPROVAL).str());
    if !(is_own("k8s.io") || is_own("kubernetes.io")) || old.map(before) == Some(state(annotation.str())) {
        return;
    }
    let rule = format!("protected groups must have approval annotation \"{APPROVAL}\"");
    let more = "see https://github.com/kubernetes/enhancements/pull/1111";
    match state(annotation.str()) {
        "missing" => out.required(&annotation, &format!("{rule}, {more}")),
        "invalid" => {
            let why = format!("{rule} with either a URL or a reason starting with \"unapproved\", {more}");
            out.invalid(&annotation, why);
        }
        _ => {}
    }
}

fn spec(out: &mut ErrorList, spec: &FieldRef, know_reviews: bool) {
    let (group, names, versions) = (spec.get("group"), spec.get("names"), spec.get("versions"));
    if out.require(&group) {
        let mut why = crate::names::dns_subdomain(group.str());
        if why.is_empty() && !group.str().contains('.') {
            why.push("should be a domain with at least one dot".to_owned());
        }
        if !why.is_empty() {
            out.invalid(&group, why.join(","));
        }
    }
    out.require_one_of(&spec.get("scope"), &["Cluster", "Namespaced"]);
    versions::all(out, spec);
    for name in ["plural", "singular", "kind", "listKind"] {
        out.require(&names.get(name));
    }
    self::names(out, &names);
    let has_status = |owner: &FieldRef| owner.get("subresources").get("status").is_set();
    let any_status = has_status(spec) || versions.items().any(|version| has_status(&version));
    versions::parts(out, spec, ["validation", "subresources", "additionalPrinterColumns"], any_status);
    let conversion = spec.get("conversion");
    let strategy = conversion.get("strategy");
    if conversion.is_set() && strategy.str() != "None" && versions::preserves_unknown_fields(spec) {
        out.invalid(&strategy, "must be None if spec.preserveUnknownFields is true");
    }
    self::conversion(out, &conversion, know_reviews);
}

fn names(out: &mut ErrorList, names: &FieldRef) {
    for name in ["plural", "singular"] {
        label(out, &names.get(name), "");
    }
    let (kind, list) = (names.get("kind"), names.get("listKind"));
    for field in [&kind, &list] {
        label(out, field, "may have mixed case, but should otherwise match: ");
    }
    let each = |out: &mut ErrorList, list: &FieldRef| {
        for item in list.items() {
            let why = names::dns_1035_label(item.str());
            if !why.is_empty() {
                out.invalid(&item, why.join(","));
            }
        }
    };
    each(out, &names.get("shortNames"));
    if !kind.is_empty() && kind.str() == list.str() {
        out.invalid(&list, "kind and listKind may not be the same");
    }
    each(out, &names.get("categories"));
}

/// A name, in any case if `mixed` says so.
fn label(out: &mut ErrorList, name: &FieldRef, mixed: &str) {
    let text = if mixed.is_empty() { name.str().to_owned() } else { name.str().to_lowercase() };
    let why = names::dns_1035_label(&text);
    if !name.is_empty() && !why.is_empty() {
        out.invalid(name, format!("{mixed}{}", why.join(",")));
    }
}

fn conversion(out: &mut ErrorList, conversion: &FieldRef, know_reviews: bool) {
    if !conversion.is_set() {
        return;
    }
    let (strategy, client, reviews) = (
        conversion.get("strategy"),
        conversion.get("webhookClientConfig"),
        conversion.get("conversionReviewVersions"),
    );
    out.require_one_of(&strategy, &["None", "Webhook"]);
    if strategy.str() != "Webhook" {
        for field in [&client, &reviews] {
            if field.is_set() && !(field.list().is_empty() && field.object().is_none()) {
                out.forbidden(field, "should not be set when strategy is not set to Webhook");
            }
        }
        return;
    }
    let (url, service) = (client.get("url"), client.get("service"));
    match (url.is_set(), service.is_set()) {
        _ if !client.is_set() => out.required(&client, "required when strategy is set to Webhook"),
        (true, false) => webhook::url(out, &url),
        (false, true) => webhook::service(out, &service),
        _ => out.required(&client, "exactly one of url or service is required"),
    }
    if out.require(&reviews) {
        webhook::reviews(out, &reviews, know_reviews);
    }
}
