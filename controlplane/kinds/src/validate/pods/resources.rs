//! Validation of resource requests, limits, claims and resize policies.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`validateResourceRequirements`, `validatePodResources`);
//! k8s.io/component-helpers `resource`.

use std::collections::{BTreeMap, BTreeSet};

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::resource_names::{self, is_huge_pages, is_overcommit_allowed};
use super::Context;
use crate::names;
use crate::quota::Quantity;

/// The validator of a resource name.
type Named = fn(&mut ErrorList, &FieldRef, &str);

pub(super) fn of_container(out: &mut ErrorList, resources: &FieldRef, pod: &Context) {
    let (limits, requests) = (resources.get("limits"), resources.get("requests"));
    requirements(out, resources, [limits, requests], resource_names::of_container, pod);
    claims(out, &resources.get("claims"), pod);
}

/// Upstream validates the pod overhead as if it were limits.
pub(super) fn overhead(out: &mut ErrorList, overhead: &FieldRef, pod: &Context) {
    let both = [overhead.named("limits", overhead.value), overhead.named("requests", None)];
    requirements(out, overhead, both, resource_names::of_container, pod);
}

/// Whether a huge page quantity is a multiple of the page size.
pub(super) fn is_huge_page_multiple(name: &str, amount: Quantity) -> bool {
    let Some(size) = name.strip_prefix("hugepages-") else { return true };
    match Quantity::parse(size) {
        Some(size) if size > Quantity::ZERO && !size.is_fractional() => amount.value() % size.value() == 0,
        _ => false,
    }
}

fn pages(out: &mut ErrorList, at: &FieldRef, name: &str, pod: &Context) {
    if !pod.options.huge_pages && !is_huge_page_multiple(name, Quantity::of(at.value)) {
        out.invalid(at, format!("{} is not positive integer multiple of {name}", shown(at)));
    }
}

fn shown<'v>(amount: &FieldRef<'_, 'v>) -> &'v str {
    if amount.is_empty() { "0" } else { amount.str() }
}

/// Huge pages require CPU or memory.
fn lone_pages<'v>(out: &mut ErrorList, resources: &FieldRef, names: impl Iterator<Item = &'v str> + Clone) {
    if names.clone().any(is_huge_pages) && !names.clone().any(|name| matches!(name, "cpu" | "memory")) {
        out.forbidden(resources, "HugePages require cpu or memory");
    }
}

fn requirements(
    out: &mut ErrorList,
    resources: &FieldRef,
    [limits, requests]: [FieldRef; 2],
    named: Named,
    pod: &Context,
) {
    for (name, amount) in limits.entries() {
        named(out, &amount, name);
        resource_names::quantity(out, &amount, name);
        pages(out, &amount, name, pod);
    }
    for (name, amount) in requests.entries() {
        named(out, &amount, name);
        resource_names::quantity(out, &amount, name);
        let limit = limits.key(name);
        if limit.is_set() {
            let (asked, most) = (Quantity::of(amount.value), Quantity::of(limit.value));
            let reported = |relation: &str| format!("must be {relation} {name} limit of {}", shown(&limit));
            if asked != most && !is_overcommit_allowed(name) {
                out.invalid_str(&requests, shown(&amount), reported("equal to"));
            } else if asked > most {
                out.invalid_str(&requests, shown(&amount), reported("less than or equal to"));
            }
        } else if !is_overcommit_allowed(name) {
            out.required(&limits, "Limit must be set for non overcommitable resources");
        }
        pages(out, &amount, name, pod);
    }
    let all: Vec<_> = limits.entries().chain(requests.entries()).map(|(name, _)| name).collect();
    lone_pages(out, resources, all.iter().copied());
}

/// Claims of the pod that a container uses, as a whole or one request of them.
fn claims(out: &mut ErrorList, claims: &FieldRef, pod: &Context) {
    let mut given: BTreeSet<String> = BTreeSet::new();
    for claim in claims.items() {
        let (name, request) = (claim.get("name").str(), claim.get("request"));
        if name.is_empty() {
            out.required(&claim, "");
            continue;
        }
        if given.contains(name) {
            out.duplicate(&claim, name);
        } else {
            let mut key = name.to_owned();
            if !request.is_empty() {
                out.format(&request, names::dns_label);
                key = format!("{name}/{}", request.str());
            }
            if given.contains(&key) {
                out.duplicate(&claim, &key);
            } else if request.is_empty() {
                let begin = format!("{name}/");
                given.iter().filter(|key| key.starts_with(&begin)).for_each(|_| out.duplicate(&claim, name));
            }
            given.insert(key);
        }
        if !pod.claims.contains(name) {
            let all: Vec<_> = pod.claims.iter().copied().filter(|name| !name.is_empty()).collect();
            let known =
                if all.is_empty() { " which is empty".to_owned() } else { format!(": {}", all.join(", ")) };
            out.not_found(
                &claim,
                name,
                &format!("must be one of the names in pod.spec.resourceClaims{known}"),
            );
        }
    }
}

pub(super) fn resize_policy(out: &mut ErrorList, policies: &FieldRef, restart: &str) {
    let mut given = BTreeSet::new();
    for policy in policies.items() {
        let (resource, action) = (policy.get("resourceName"), policy.get("restartPolicy"));
        if !given.insert(resource.str()) {
            out.duplicate(&policy, resource.str());
        }
        for (field, known) in [(&resource, ["cpu", "memory"]), (&action, ["NotRequired", "RestartContainer"])]
        {
            // Upstream reports the list's path.
            let at = FieldRef { path: policies.path, value: field.value };
            out.require_one_of(&at, &known);
        }
        if restart == "Never" && action.str() != "NotRequired" {
            let why = "must be 'NotRequired' when pod `restartPolicy` is 'Never'";
            out.invalid_str(policies, action.str(), why);
        }
    }
}

/// Pod-level resources.
pub(super) fn of_pod(out: &mut ErrorList, spec: &FieldRef, pod: &Context) {
    let resources = spec.get("resources");
    if !resources.is_set() {
        return;
    }
    if pod.os == Some("windows") {
        return out.forbidden(&resources, "may not be set for a windows pod");
    }
    if resources.get("claims").is_set() {
        let why = "claims may not be set for Resources at pod-level";
        out.forbidden(&resources.get("claims"), why);
    }
    let named: Named = |out, at, name| {
        if resource_names::any(out, at, name) && !["cpu", "memory"].contains(&name) && !is_huge_pages(name) {
            let known = ["cpu", "hugepages-", "memory"];
            let path = at.path.to_string();
            out.push(crate::field::FieldError::not_supported(path, name, &known));
        }
    };
    let both = [resources.get("limits"), resources.get("requests")];
    requirements(out, &resources, both, named, pod);
    claims(out, &resources.get("claims"), pod);
    totals(out, spec, &resources);
}

/// The sum of the running containers, or the peak during initialization if that is more.
fn sum<'v>(spec: &FieldRef<'_, 'v>, list: &str) -> BTreeMap<&'v str, Quantity> {
    let add = |to: &mut BTreeMap<&'v str, Quantity>, container: &FieldRef<'_, 'v>| {
        let resources = container.get("resources");
        let list = resources.get(list);
        for (name, amount) in list.entries() {
            let sum = to.entry(name).or_default();
            *sum = sum.plus(Quantity::of(amount.value));
        }
    };
    let mut running = BTreeMap::new();
    spec.get("containers").items().for_each(|container| add(&mut running, &container));
    let (mut beside, mut most): (BTreeMap<_, Quantity>, BTreeMap<_, Quantity>) = Default::default();
    for container in spec.get("initContainers").items() {
        let mut now = beside.clone();
        add(&mut now, &container);
        if container.get("restartPolicy").str() == "Always" {
            add(&mut running, &container);
            add(&mut beside, &container);
            now = beside.clone();
        }
        for (name, amount) in now {
            let held = most.entry(name).or_default();
            *held = (*held).max(amount);
        }
    }
    for (name, amount) in most {
        let held = running.entry(name).or_default();
        *held = (*held).max(amount);
    }
    running
}

fn totals(out: &mut ErrorList, spec: &FieldRef, resources: &FieldRef) {
    for (list, only_pages) in [("requests", false), ("limits", true)] {
        let of_pod = resources.get(list);
        for (name, sum) in sum(spec, list) {
            let own = of_pod.key(name);
            if own.is_set() && sum > Quantity::of(own.value) && (!only_pages || is_huge_pages(name)) {
                let why = format!("must be greater than or equal to aggregate container {list} of");
                out.invalid(&own, format!("{why} {}", sum.text()));
            }
        }
    }
    let most = resources.get("limits");
    let reported = resources.named("containers", None);
    for (at, container) in spec.get("containers").items().enumerate() {
        let own = container.get("resources");
        for (name, amount) in own.get("limits").entries() {
            let limit = most.key(name);
            if limit.is_set() && Quantity::of(amount.value) > Quantity::of(limit.value) {
                let (container, why) = (reported.index(at), "must be less than or equal to pod limits of");
                let resource = container.key(name);
                let at = resource.named("limits", amount.value);
                out.invalid(&at, format!("{why} {}", shown(&limit)));
            }
        }
    }
}
