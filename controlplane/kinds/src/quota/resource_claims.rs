//! Quota usage of ResourceClaims: their count, and the maximum number of devices by class.
//!
//! # Invariants
//! - Extended resources that are charged to a pod are not charged again to the claim created for it.
//!
//! Source: k8s.io/kubernetes `pkg/quota/v1/evaluator/core/resource_claims.go`; k8s.io/dynamic-resource-allocation
//! `deviceclass/extendedresourcecache`.

use std::collections::BTreeMap;

use keelson_schema::{Object, Value};

use super::pods::DEVICES;
use super::{Quantity, ResourceList, pods};
use crate::tree::text;

const CLAIMS: &str = "count/resourceclaims.resource.k8s.io";
/// The suffix after a class name.
const OF_CLASS: &str = ".deviceclass.resource.k8s.io/devices";
/// The prefix of a class's implicit extended resource.
const BY_CLASS: &str = "requests.deviceclass.resource.kubernetes.io/";
const REQUESTS: &str = "requests.";
/// Devices that one claim can get at most.
const DEVICES_MAX: i64 = 32;

/// The cluster state that evaluators need besides the object.
#[derive(Clone, Copy, Debug, Default)]
pub struct UsageContext<'a> {
    /// The current time, as an API timestamp.
    pub now: &'a str,
    /// All DeviceClasses.
    pub classes: &'a [Value],
    /// Pods of the object's namespace; that of [`pod_of`] is enough.
    pub pods: &'a [Value],
    /// ResourceClaims of its namespace.
    pub claims: &'a [Value],
}

impl<'a> UsageContext<'a> {
    /// The `extendedResourceName` of a class, if it has one.
    fn extended_resource_name(self, class: &str) -> Option<&'a str> {
        let mut classes = self.classes.iter().filter_map(Value::as_object);
        let class = classes.find(|known| text(known, &["metadata", "name"]) == class)?;
        Some(text(class, &["spec", "extendedResourceName"])).filter(|name| !name.is_empty())
    }

    /// Whether a class provides this extended resource.
    fn has_name(self, name: &str) -> bool {
        let mut classes = self.classes.iter().filter_map(Value::as_object);
        let implied = name.strip_prefix(DEVICES);
        classes.any(|class| {
            text(class, &["spec", "extendedResourceName"]) == name
                || implied == Some(text(class, &["metadata", "name"]))
        })
    }
}

pub(super) fn tracks(name: &str, context: UsageContext<'_>) -> bool {
    name == CLAIMS
        || name.ends_with(OF_CLASS)
        || name.strip_prefix(BY_CLASS).is_some_and(|class| context.extended_resource_name(class).is_some())
        || pods::is_extended_request(name) && context.has_name(&name[REQUESTS.len()..])
}

pub(super) fn usage(claim: &Object, context: UsageContext<'_>) -> ResourceList {
    let mut by_class: BTreeMap<&str, i64> = BTreeMap::new();
    let requests = claim.at(&["spec", "devices"]).and_then(Value::as_object);
    let requests = requests.map(|devices| devices.list("requests")).unwrap_or_default();
    for request in requests.iter().filter_map(Value::as_object) {
        let alternatives = request.list("firstAvailable");
        let mut most: BTreeMap<&str, i64> = BTreeMap::new();
        let exact = request.object("exactly").filter(|_| alternatives.is_empty());
        for wanted in alternatives.iter().filter_map(Value::as_object).chain(exact) {
            let count = match text(wanted, &["allocationMode"]) {
                "ExactCount" => wanted.get("count").and_then(Value::as_i64).unwrap_or_default(),
                "All" => DEVICES_MAX,
                _ => 0,
            };
            let held = most.entry(text(wanted, &["deviceClassName"])).or_default();
            *held = count.max(*held);
        }
        if exact.is_none() {
            most.retain(|_, count| *count > 0);
        }
        most.into_iter().for_each(|(class, count)| *by_class.entry(class).or_default() += count);
    }
    let paid = owner_pod_usage(claim, context);
    let mut sum = ResourceList::default();
    sum.set(CLAIMS, Quantity::count(1));
    for (class, count) in by_class {
        let count = Quantity::count(count);
        sum.set(format!("{class}{OF_CLASS}"), count);
        if class.is_empty() {
            continue;
        }
        let own = context.extended_resource_name(class).map(|name| format!("{REQUESTS}{name}"));
        for name in own.into_iter().chain([format!("{BY_CLASS}{class}")]) {
            let left = count.minus(paid.get(&name).unwrap_or_default());
            if left > Quantity::ZERO {
                sum.set(name, left);
            }
        }
    }
    sum
}

/// Name and UID of the pod for whose extended resources the claim was created.
pub fn pod_of(claim: &Object) -> Option<(&str, &str)> {
    let marked = ["metadata", "annotations", "resource.kubernetes.io/extended-resource-claim"];
    let owners = claim.object("metadata")?.list("ownerReferences").iter().filter_map(Value::as_object);
    let mut managers = owners.filter(|owner| owner.get("controller") == Some(&Value::Bool(true)));
    let owner = managers.next().filter(|_| text(claim, &marked) == "true")?;
    (owner.str("kind") == Some("Pod") && owner.str("apiVersion") == Some("v1"))
        .then(|| (text(owner, &["name"]), text(owner, &["uid"])))
}

/// The usage of the claim's owner pod; empty if the pod has another claim.
fn owner_pod_usage(claim: &Object, context: UsageContext<'_>) -> ResourceList {
    let Some((name, uid)) = pod_of(claim) else { return ResourceList::default() };
    let is_owner =
        |pod: &&Object| text(pod, &["metadata", "name"]) == name && text(pod, &["metadata", "uid"]) == uid;
    let Some(pod) = context.pods.iter().filter_map(Value::as_object).find(is_owner) else {
        return ResourceList::default();
    };
    let is_its_own = match pod.at(&["status", "extendedResourceClaimStatus"]).and_then(Value::as_object) {
        Some(status) => text(status, &["resourceClaimName"]) == text(claim, &["metadata", "name"]),
        None => {
            let age = |claim: &Object| {
                ["creationTimestamp", "name"].map(|field| text(claim, &["metadata", field]).to_owned())
            };
            let claims = context.claims.iter().filter_map(Value::as_object);
            let mut others = claims.filter(|other| pod_of(other).is_some_and(|(_, owner)| owner == uid));
            !others.any(|other| age(other) < age(claim))
        }
    };
    if is_its_own { pods::usage(pod, context.now) } else { ResourceList::default() }
}
