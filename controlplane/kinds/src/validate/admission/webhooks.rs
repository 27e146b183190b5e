//! Validation of MutatingWebhookConfiguration and ValidatingWebhookConfiguration.
//!
//! Source: k8s.io/kubernetes `pkg/apis/admissionregistration/validation` (`validateMutatingWebhook`).

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::selectors;
use super::super::webhook::{self, REVIEWS};
use super::match_resources;
use crate::names;

const NO_SIDE_EFFECTS: [&str; 2] = ["None", "NoneOnDryRun"];
/// Resources that are never sent to webhooks.
const EXCLUDED_RESOURCES: [&str; 6] = [
    "selfsubjectreviews.authentication.k8s.io",
    "tokenreviews.authentication.k8s.io",
    "localsubjectaccessreviews.authorization.k8s.io",
    "selfsubjectaccessreviews.authorization.k8s.io",
    "selfsubjectrulesreviews.authorization.k8s.io",
    "subjectaccessreviews.authorization.k8s.io",
];

/// Checks that an update relaxes because of the old webhooks.
#[derive(Clone, Default)]
struct WebhookOptions<'v> {
    /// Expressions that were there before.
    expressions: Vec<&'v str>,
    conditions: bool,
    side_effects: bool,
    reviews: bool,
    names: bool,
    selector_values: bool,
}

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    validate_common(out, object, &WebhookOptions::default());
    super::not_static(out, object);
}

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let (new, held) = (object.get("webhooks"), old.get("webhooks"));
    let same = |(new, old): (FieldRef, FieldRef)| {
        new.get("matchConditions").value == old.get("matchConditions").value
    };
    let mut names: Vec<_> = held.items().map(|hook| hook.get("name").str()).collect();
    names.sort_unstable();
    let known = |hook: FieldRef| {
        let versions = hook.get("admissionReviewVersions");
        versions.is_empty() || versions.strings().any(|version| REVIEWS.contains(&version))
    };
    let expressions = held.items().flat_map(|hook| super::texts(&hook.get("matchConditions"), "expression"));
    let options = WebhookOptions {
        expressions: expressions.collect(),
        conditions: new.len() == held.len() && new.items().zip(held.items()).all(same),
        side_effects: held.items().any(|hook| !NO_SIDE_EFFECTS.contains(&hook.get("sideEffects").str())),
        reviews: !held.items().all(known),
        names: names.windows(2).any(|pair| pair[0] == pair[1]),
        selector_values: held.items().any(|hook| {
            ["namespaceSelector", "objectSelector"].iter().any(|name| selectors::is_invalid(&hook.get(name)))
        }),
    };
    validate_common(out, object, &options);
}

fn validate_common(out: &mut ErrorList, object: &FieldRef, options: &WebhookOptions<'_>) {
    super::metadata(out, object);
    let mut given = Vec::new();
    for hook in object.get("webhooks").items() {
        let name = hook.get("name");
        self::hook(out, &hook, options);
        let versions = hook.get("admissionReviewVersions");
        if versions.is_empty() {
            out.required(&versions, &format!("must specify one of {}", REVIEWS.join(", ")));
        } else {
            webhook::reviews(out, &versions, !options.reviews);
        }
        if !options.names && !name.is_empty() && given.contains(&name.str()) {
            out.duplicate(&name, name.str());
        }
        given.push(name.str());
    }
}

fn hook(out: &mut ErrorList, hook: &FieldRef, options: &WebhookOptions<'_>) {
    let (name, effects, seconds) = (hook.get("name"), hook.get("sideEffects"), hook.get("timeoutSeconds"));
    name_form(out, &name);
    hook.get("rules").items().for_each(|rule| match_resources::rule(out, &rule));
    out.one_of_if_set(&hook.get("failurePolicy"), &["Fail", "Ignore"]);
    out.one_of_if_set(&hook.get("matchPolicy"), &match_resources::MATCHES);
    let allowed: &[&str] =
        if options.side_effects { &["None", "NoneOnDryRun", "Some", "Unknown"] } else { &NO_SIDE_EFFECTS };
    if effects.is_set() {
        out.one_of(&effects, allowed);
    } else {
        out.required(&effects, &format!("must specify one of {}", allowed.join(", ")));
    }
    if seconds.is_set() && !(1..=30).contains(&seconds.number()) {
        out.invalid_value(&seconds, seconds.number(), "the timeout value must be between 1 and 30 seconds");
    }
    selectors::label_selector(out, &hook.get("namespaceSelector"), options.selector_values);
    selectors::label_selector(out, &hook.get("objectSelector"), options.selector_values);
    out.one_of_if_set(&hook.get("reinvocationPolicy"), &["IfNeeded", "Never"]);
    let client = hook.get("clientConfig");
    let (url, service) = (client.get("url"), client.get("service"));
    match (url.is_set(), service.is_set()) {
        (true, false) => webhook::url(out, &url),
        (false, true) => webhook::service(out, &service),
        _ => out.required(&client, "exactly one of url or service is required"),
    }
    if !options.conditions {
        super::conditions(out, &hook.get("matchConditions"), false, &options.expressions);
    }
}

/// A domain of at least three segments; only the first error is reported.
fn name_form(out: &mut ErrorList, name: &FieldRef) {
    if !out.require(name) {
        return;
    }
    let why = names::dns_subdomain(name.str());
    if !why.is_empty() {
        out.invalid(name, why.join(","));
    } else if name.str().split('.').count() < 3 {
        out.invalid(name, "should be a domain with at least three segments separated by dots");
    }
}

pub(super) fn warnings(object: &FieldRef, old: Option<&FieldRef>) -> Vec<String> {
    let mut warnings: Vec<_> = old.and_then(|_| super::static_name(object)).into_iter().collect();
    for hook in object.get("webhooks").items() {
        for rule in hook.get("rules").items() {
            let (groups, resources) = (rule.get("apiGroups"), rule.get("resources"));
            if groups.strings().chain(resources.strings()).any(|text| text == "*") {
                continue;
            }
            let mut reported = Vec::new();
            for group in groups.strings() {
                for resource in resources.strings() {
                    let name = format!("{resource}.{group}");
                    if EXCLUDED_RESOURCES.contains(&name.as_str()) && !reported.contains(&name) {
                        let why = "is excluded from admission webhooks; this rule will have no effect";
                        warnings.push(format!("{}: {name} {why}", rule.path));
                        reported.push(name);
                    }
                }
            }
        }
    }
    warnings
}
