//! Validation of MutatingWebhookConfiguration and ValidatingWebhookConfiguration.
//!
//! Source: k8s.io/kubernetes `pkg/apis/admissionregistration/validation` (`validateMutatingWebhook`).

use super::super::faults::Faults;
use super::super::place::Place;
use super::super::selectors;
use super::super::webhook::{self, REVIEWS};
use super::requests;
use crate::names;

const HARMLESS: [&str; 2] = ["None", "NoneOnDryRun"];
/// Resources that are never sent to webhooks.
const UNSEEN: [&str; 6] = [
    "selfsubjectreviews.authentication.k8s.io",
    "tokenreviews.authentication.k8s.io",
    "localsubjectaccessreviews.authorization.k8s.io",
    "selfsubjectaccessreviews.authorization.k8s.io",
    "selfsubjectrulesreviews.authorization.k8s.io",
    "subjectaccessreviews.authorization.k8s.io",
];

/// Checks that an update relaxes because of the old webhooks.
#[derive(Clone, Default)]
struct Spared<'v> {
    /// Expressions that were there before.
    expressions: Vec<&'v str>,
    conditions: bool,
    side_effects: bool,
    reviews: bool,
    names: bool,
    selector_values: bool,
}

pub(super) fn created(out: &mut Faults, object: &Place) {
    whole(out, object, &Spared::default());
    super::not_static(out, object);
}

pub(super) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    let (new, held) = (object.get("webhooks"), old.get("webhooks"));
    let same =
        |(new, old): (Place, Place)| new.get("matchConditions").value == old.get("matchConditions").value;
    let mut names: Vec<_> = held.items().map(|hook| hook.get("name").text()).collect();
    names.sort_unstable();
    let known = |hook: Place| {
        let versions = hook.get("admissionReviewVersions");
        versions.is_empty() || versions.texts().any(|version| REVIEWS.contains(&version))
    };
    let expressions = held.items().flat_map(|hook| super::texts(&hook.get("matchConditions"), "expression"));
    let spared = Spared {
        expressions: expressions.collect(),
        conditions: new.len() == held.len() && new.items().zip(held.items()).all(same),
        side_effects: held.items().any(|hook| !HARMLESS.contains(&hook.get("sideEffects").text())),
        reviews: !held.items().all(known),
        names: names.windows(2).any(|pair| pair[0] == pair[1]),
        selector_values: held.items().any(|hook| {
            ["namespaceSelector", "objectSelector"].iter().any(|name| selectors::has_faults(&hook.get(name)))
        }),
    };
    whole(out, object, &spared);
}

fn whole(out: &mut Faults, object: &Place, spared: &Spared<'_>) {
    super::metadata(out, object);
    let mut given = Vec::new();
    for hook in object.get("webhooks").items() {
        let name = hook.get("name");
        self::hook(out, &hook, spared);
        let versions = hook.get("admissionReviewVersions");
        if versions.is_empty() {
            out.required(&versions, &format!("must specify one of {}", REVIEWS.join(", ")));
        } else {
            webhook::reviews(out, &versions, !spared.reviews);
        }
        if !spared.names && !name.is_empty() && given.contains(&name.text()) {
            out.duplicate(&name, name.text());
        }
        given.push(name.text());
    }
}

fn hook(out: &mut Faults, hook: &Place, spared: &Spared<'_>) {
    let (name, effects, seconds) = (hook.get("name"), hook.get("sideEffects"), hook.get("timeoutSeconds"));
    name_form(out, &name);
    hook.get("rules").items().for_each(|rule| requests::rule(out, &rule));
    out.one_of_if_set(&hook.get("failurePolicy"), &["Fail", "Ignore"]);
    out.one_of_if_set(&hook.get("matchPolicy"), &requests::MATCHES);
    let allowed: &[&str] =
        if spared.side_effects { &["None", "NoneOnDryRun", "Some", "Unknown"] } else { &HARMLESS };
    if effects.is_set() {
        out.one_of(&effects, allowed);
    } else {
        out.required(&effects, &format!("must specify one of {}", allowed.join(", ")));
    }
    if seconds.is_set() && !(1..=30).contains(&seconds.number()) {
        out.invalid_shown(&seconds, seconds.number(), "the timeout value must be between 1 and 30 seconds");
    }
    selectors::by_labels(out, &hook.get("namespaceSelector"), spared.selector_values);
    selectors::by_labels(out, &hook.get("objectSelector"), spared.selector_values);
    out.one_of_if_set(&hook.get("reinvocationPolicy"), &["IfNeeded", "Never"]);
    let client = hook.get("clientConfig");
    let (url, service) = (client.get("url"), client.get("service"));
    match (url.is_set(), service.is_set()) {
        (true, false) => webhook::url(out, &url),
        (false, true) => webhook::service(out, &service),
        _ => out.required(&client, "exactly one of url or service is required"),
    }
    if !spared.conditions {
        super::conditions(out, &hook.get("matchConditions"), false, &spared.expressions);
    }
}

/// A domain of at least three segments; only the first error is reported.
fn name_form(out: &mut Faults, name: &Place) {
    if !out.need(name) {
        return;
    }
    let why = names::dns_subdomain(name.text());
    if !why.is_empty() {
        out.invalid(name, why.join(","));
    } else if name.text().split('.').count() < 3 {
        out.invalid(name, "should be a domain with at least three segments separated by dots");
    }
}

pub(super) fn warnings(object: &Place, old: Option<&Place>) -> Vec<String> {
    let mut warnings: Vec<_> = old.and_then(|_| super::static_name(object)).into_iter().collect();
    for hook in object.get("webhooks").items() {
        for rule in hook.get("rules").items() {
            let (groups, resources) = (rule.get("apiGroups"), rule.get("resources"));
            if groups.texts().chain(resources.texts()).any(|text| text == "*") {
                continue;
            }
            let mut told = Vec::new();
            for group in groups.texts() {
                for resource in resources.texts() {
                    let name = format!("{resource}.{group}");
                    if UNSEEN.contains(&name.as_str()) && !told.contains(&name) {
                        let why = "is excluded from admission webhooks; this rule will have no effect";
                        warnings.push(format!("{}: {name} {why}", rule.path));
                        told.push(name);
                    }
                }
            }
        }
    }
    warnings
}
