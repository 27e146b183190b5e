//! Validation of LimitRange and ResourceQuota.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidateLimitRange`, `ValidateResourceQuota`).

use std::collections::BTreeSet;

use super::error_list::{ErrorList, IMMUTABLE};
use super::field_ref::FieldRef;
use super::metadata::{self, subdomain_name};
use super::resource_names::{self, is_overcommit_allowed};
use crate::quota::Quantity;

pub(crate) mod limits {
    //! LimitRange.
    use super::*;

    /// Upstream computes in thousandths up to here.
    const THOUSANDTHS_MAX: i128 = i64::MAX as i128 / 1000;

    pub(crate) fn created(out: &mut ErrorList, object: &FieldRef) {
        metadata::created(out, &object.get("metadata"), true, subdomain_name);
        let spec = object.get("spec");
        let mut given = BTreeSet::new();
        for limit in spec.get("limits").items() {
            let kind = limit.get("type");
            let before = out.len();
            out.label_key(&kind);
            let known = ["Pod", "Container", "PersistentVolumeClaim"];
            if out.len() == before && !kind.str().contains('/') && !known.contains(&kind.str()) {
                out.invalid(&kind, "must be a standard limit type or fully qualified");
            }
            if !given.insert(kind.str()) {
                out.duplicate(&kind, kind.str());
            }
            self::limit(out, &limit);
        }
    }

    pub(crate) fn updated(out: &mut ErrorList, object: &FieldRef, _: &FieldRef) {
        created(out, object);
    }

    fn limit(out: &mut ErrorList, limit: &FieldRef) {
        let kind = limit.get("type").str();
        let mut names = BTreeSet::new();
        let mut list = |out: &mut ErrorList, name: &str| {
            for (resource, amount) in limit.get(name).entries() {
                if matches!(kind, "Pod" | "Container") {
                    resource_names::of_container(out, &amount, resource);
                } else {
                    resource_names::any(out, &amount, resource);
                }
                names.insert(resource);
            }
        };
        list(out, "max");
        list(out, "min");
        for name in ["default", "defaultRequest"] {
            if kind != "Pod" {
                list(out, name);
            } else if !limit.get(name).is_empty() {
                out.forbidden(&limit.get(name), "may not be specified when `type` is 'Pod'");
            }
        }
        let has_size = ["min", "max"].iter().any(|name| limit.get(name).key("storage").is_set());
        if kind == "PersistentVolumeClaim" && !has_size {
            let why = "either minimum or maximum storage value is required, but neither was provided";
            out.required(&limit.named("limits", None), why);
        }
        list(out, "maxLimitRequestRatio");
        names.into_iter().for_each(|name| relations(out, limit, name));
    }

    /// Checks min <= default request <= default <= max, and the ratio.
    fn relations(out: &mut ErrorList, limit: &FieldRef, name: &str) {
        let of_pod = limit.get("type").str() == "Pod";
        let lists =
            ["min", "max", "default", "defaultRequest", "maxLimitRequestRatio"].map(|name| limit.get(name));
        let [least, most, default, request, ratio] = [0, 1, 2, 3, 4].map(|at| lists[at].key(name));
        let amount = |place: &FieldRef| {
            let is_default = matches!(
                place.path,
                super::super::field_ref::Path::Key(
                    super::super::field_ref::Path::Name(_, "default" | "defaultRequest"),
                    _
                )
            );
            place.is_set().then(|| Quantity::of(place.value)).filter(|_| !(of_pod && is_default))
        };
        let shown = |place: &FieldRef| if place.is_empty() { "0".to_owned() } else { place.str().to_owned() };
        let mut compare = |one: &FieldRef,
                           one_name: &str,
                           other: &FieldRef,
                           other_name: &str,
                           at: &FieldRef,
                           reported: &FieldRef| {
            if let (Some(first), Some(second)) = (amount(one), amount(other))
                && first > second
            {
                let why = format!(
                    "{one_name} value {} is greater than {other_name} value {}",
                    shown(one),
                    shown(other)
                );
                out.invalid_str(at, &shown(reported), why);
            }
        };
        compare(&least, "min", &most, "max", &least, &least);
        compare(&least, "min", &request, "default request", &request, &request);
        compare(&request, "default request", &most, "max", &request, &request);
        compare(&request, "default request", &default, "default limit", &request, &request);
        compare(&least, "min", &default, "default", &default, &least);
        compare(&default, "default", &most, "max", &default, &most);
        if let Some(found) = amount(&ratio) {
            if found < Quantity::parse("1").unwrap_or_default() {
                out.invalid(&ratio, format!("ratio {} is less than 1", shown(&ratio)));
            }
            if let (Some(least), Some(most)) = (amount(&least), amount(&most)) {
                let small = [found, least, most].iter().all(|amount| amount.value() < THOUSANDTHS_MAX);
                let number =
                    |amount: Quantity| if small { amount.milli_value() } else { amount.value() } as f64;
                let (limit, found) =
                    (number(most) / number(least), number(found) / if small { 1000.0 } else { 1.0 });
                if found > limit {
                    out.invalid(
                        &ratio,
                        format!("ratio {} is greater than max/min = {limit:.6}", shown(&ratio)),
                    );
                }
            }
        }
        if let (Some(one), Some(other)) = (amount(&default), amount(&request))
            && one != other
            && !is_overcommit_allowed(name)
        {
            let both = format!("default value {} must equal to defaultRequest value", shown(&default));
            out.invalid(&request, format!("{both} {} in {name}", shown(&request)));
        }
    }
}

pub(crate) mod quota {
    //! ResourceQuota.
    use super::*;

    const OF_PODS: [&str; 7] =
        ["pods", "cpu", "memory", "limits.cpu", "limits.memory", "requests.cpu", "requests.memory"];
    const CONFLICTS: [[&str; 2]; 2] = [["BestEffort", "NotBestEffort"], ["NotTerminating", "Terminating"]];

    /// Whether a scope applies to a resource; none if the scope is unknown.
    fn applies(scope: &str, resource: &str) -> Option<bool> {
        Some(match scope {
            "Terminating"
            | "NotTerminating"
            | "NotBestEffort"
            | "PriorityClass"
            | "CrossNamespacePodAffinity" => OF_PODS.contains(&resource),
            "BestEffort" => resource == "pods",
            "VolumeAttributesClass" => matches!(resource, "persistentvolumeclaims" | "requests.storage"),
            _ => return None,
        })
    }

    fn amounts(out: &mut ErrorList, amounts: &FieldRef) {
        for (name, amount) in amounts.entries() {
            resource_names::of_quota(out, &amount, name);
            resource_names::quantity(out, &amount, name);
        }
    }

    pub(crate) fn created(out: &mut ErrorList, object: &FieldRef) {
        metadata::created(out, &object.get("metadata"), true, subdomain_name);
        spec(out, &object.get("spec"));
        status(out, &object.get("status"));
    }

    fn status(out: &mut ErrorList, status: &FieldRef) {
        amounts(out, &status.get("hard"));
        amounts(out, &status.get("used"));
    }

    fn spec(out: &mut ErrorList, spec: &FieldRef) {
        let (hard, scopes, selector) = (spec.get("hard"), spec.get("scopes"), spec.get("scopeSelector"));
        amounts(out, &hard);
        let counted: Vec<_> = hard
            .entries()
            .map(|(name, _)| name)
            .filter(|name| resource_names::is_quota_resource(name))
            .collect();
        let shape = "[]string";
        for scope in scopes.strings() {
            if applies(scope, "").is_none() {
                out.invalid_as(&scopes, shape, "unsupported scope");
            }
            for _ in counted.iter().filter(|name| applies(scope, name) == Some(false)) {
                out.invalid_as(&scopes, shape, "unsupported scope applied to resource");
            }
        }
        conflicts(out, &scopes, &scopes, scopes.strings().collect());
        if !selector.is_set() {
            return;
        }
        let rules = selector.get("matchExpressions");
        for rule in rules.items() {
            let value = |name: &'static str| FieldRef { path: rules.path, value: rule.value }.get(name).value;
            let (scope, operator, values) = (
                rules.named("scopeName", value("scopeName")),
                rules.named("operator", value("operator")),
                rules.named("values", value("values")),
            );
            if applies(scope.str(), "").is_none() {
                out.invalid(&scope, "unsupported scope");
            }
            for _ in counted.iter().filter(|name| applies(scope.str(), name) == Some(false)) {
                let reported = FieldRef { path: rules.path, value: selector.value };
                out.invalid_as(&reported, "*core.ScopeSelector", "unsupported scope applied to resource");
            }
            let plain = !matches!(scope.str(), "PriorityClass" | "VolumeAttributesClass");
            if plain && applies(scope.str(), "").is_some() && operator.str() != "Exists" {
                let why = "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity";
                out.invalid(&operator, why);
            }
            match operator.str() {
                "In" | "NotIn" if values.is_empty() => {
                    let why =
                        "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector";
                    out.required(&values, why);
                }
                "Exists" | "DoesNotExist" if !values.is_empty() => {
                    let why =
                        "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector";
                    out.invalid_as(&values, shape, why);
                }
                "In" | "NotIn" | "Exists" | "DoesNotExist" => {}
                _ => out.invalid(&operator, "not a valid selector operator"),
            }
        }
        let given = rules.items().map(|rule| rule.get("scopeName").str()).collect();
        conflicts(out, &rules, &scopes, given);
    }

    fn conflicts(out: &mut ErrorList, at: &FieldRef, shown: &FieldRef, given: Vec<&str>) {
        for _ in CONFLICTS.iter().filter(|pair| pair.iter().all(|scope| given.contains(scope))) {
            out.invalid_as(&FieldRef { path: at.path, value: shown.value }, "[]string", "conflicting scopes");
        }
    }

    pub(crate) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
        let (new, held) = (object.get("spec"), old.get("spec"));
        metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
        spec(out, &new);
        let (scopes, old_scopes) = (new.get("scopes"), held.get("scopes"));
        if scopes.strings().collect::<BTreeSet<_>>() != old_scopes.strings().collect::<BTreeSet<_>>() {
            out.invalid_as(&scopes, "[]string", IMMUTABLE);
        }
    }

    pub(crate) fn status_updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
        metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
        status(out, &object.get("status"));
    }

    pub(crate) fn warnings(object: &FieldRef) -> Vec<String> {
        let spec = object.get("spec");
        let hard = spec.get("hard");
        let mut warnings = Vec::new();
        for name in ["cpu", "memory", "ephemeral-storage"] {
            let (full, limit) = (format!("requests.{name}"), format!("limits.{name}"));
            let bare = !hard.key(&full).is_set() && name != "ephemeral-storage";
            let request = if bare { name } else { &full };
            let (asked, most) = (hard.key(request), hard.key(&limit));
            if asked.is_set() && most.is_set() && Quantity::of(asked.value) > Quantity::of(most.value) {
                let (one, other) = (asked.str(), most.str());
                warnings
                    .push(format!("ResourceQuota {request} ({one}) should be less than {limit} ({other})"));
            }
        }
        warnings
    }
}
