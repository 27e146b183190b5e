//! A Service's `ipFamilies` and `ipFamilyPolicy`, decided before its cluster IPs are allocated.
//!
//! # Invariants
//! - Pure.
//! - A service changes between single-stack and dual-stack only on request, even if the cluster's families have changed.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/storage/alloc.go` (`initIPFamilyFields`).

use std::net::IpAddr;

use keelson_schema::{Object, Text, Value};

use super::service::needs_cluster_ip;
use crate::field::{ErrorType, FieldError};
use crate::tree::{is_empty, text};
use crate::validate;

const POLICY: &str = "spec.ipFamilyPolicy";
const SINGLE: &str = "SingleStack";
const REQUIRED: &str = "RequireDualStack";

fn strings<'a>(service: &'a Object, field: &str) -> Vec<&'a str> {
    let list = service.object("spec").map(|spec| spec.list(field)).unwrap_or_default();
    list.iter().filter_map(Value::as_str).collect()
}

fn policy(service: &Object) -> &str {
    text(service, &["spec", "ipFamilyPolicy"])
}

fn set_strings(service: &mut Object, field: &'static str, texts: &[String]) {
    let list = texts.iter().map(|text| Value::from(text.as_str())).collect();
    service.child("spec").set(Text::fixed(field), Value::List(list));
}

/// Parses an IP address as leniently as services always have.
pub fn address(text: &str) -> Option<IpAddr> {
    validate::lenient_address(text).map(|address| address.to_canonical())
}

/// The family of an address.
pub fn family_of(address: IpAddr) -> &'static str {
    if address.is_ipv6() { "IPv6" } else { "IPv4" }
}

fn other(family: &str) -> &'static str {
    if family == "IPv4" { "IPv6" } else { "IPv4" }
}

/// Whether an update leaves a `PreferDualStack` service's type, IPs and families unchanged.
pub fn is_unchanged_prefer_dual_stack(service: &Object, old: &Object) -> bool {
    let same = |field| strings(service, field) == strings(old, field);
    let prefers = |service| policy(service) == "PreferDualStack";
    needs_cluster_ip(service)
        && text(service, &["spec", "type"]) == text(old, &["spec", "type"])
        && prefers(service)
        && (prefers(old) || policy(old).is_empty())
        && same("clusterIPs")
        && same("ipFamilies")
}

/// Defaults the policy and the families. `cluster` has the cluster's families, the primary one first.
///
/// # Errors
/// The fields contradict each other, or need a family that the cluster lacks.
pub fn init_ip_families(
    service: &mut Object,
    old: Option<&Object>,
    cluster: &[&str],
) -> Result<(), Vec<FieldError>> {
    if !needs_cluster_ip(service) || old.is_some_and(|old| is_unchanged_prefer_dual_stack(service, old)) {
        return Ok(());
    }
    // A headless service without a selector has the endpoints that its author gives it, of whichever family.
    let is_free =
        text(service, &["spec", "clusterIP"]) == "None" && is_empty(service.at(&["spec", "selector"]));
    if service.at(&["spec", "ipFamilyPolicy"]).is_none() {
        let kept = old.map(policy).filter(|policy| !policy.is_empty());
        let policy = Value::from(kept.unwrap_or(if is_free { REQUIRED } else { SINGLE }));
        service.child("spec").set(Text::fixed("ipFamilyPolicy"), policy);
    }
    into_result(validate::service_addresses(service, old))?;
    let mut errors = old.map(|old| release(service, old)).unwrap_or_default();
    let is_single = policy(service) == SINGLE;
    for (field, what) in [("clusterIPs", "cluster IPs"), ("ipFamilies", "IP families")] {
        if is_single && strings(service, field).len() == 2 {
            let why =
                format!("must be 'RequireDualStack' or 'PreferDualStack' when multiple {what} are specified");
            errors.push(FieldError::of_str(ErrorType::Invalid, POLICY, SINGLE, why));
        }
    }
    let mut families = infer(service, cluster, &mut errors);
    into_result(errors)?;
    if !is_free {
        into_result(missing(policy(service), &families, cluster))?;
    }
    if families.is_empty() {
        families.extend(cluster.first().map(|family| (*family).to_owned()));
    }
    if !is_single && families.len() == 1 && (is_free || cluster.len() == 2) {
        families.push(other(&families[0]).to_owned());
    }
    set_strings(service, "ipFamilies", &families);
    Ok(())
}

fn into_result(errors: Vec<FieldError>) -> Result<(), Vec<FieldError>> {
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

/// A change to `SingleStack` releases the secondary family; merely omitting it is an error.
fn release(service: &mut Object, old: &Object) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for (field, what) in [("clusterIPs", "cluster IP"), ("ipFamilies", "IP family")] {
        let (new, previous) = (strings(service, field), strings(old, field));
        if policy(service) != SINGLE {
            if !new.is_empty() && new.len() < previous.len() {
                let why = format!("must be 'SingleStack' to release the secondary {what}");
                errors.push(FieldError::of_str(ErrorType::Invalid, POLICY, policy(service), why));
            }
        } else if new == previous && new.len() > 1 {
            let first = [new[0].to_owned()];
            set_strings(service, field, &first);
        }
    }
    errors
}

/// The families that are given, and those of the addresses that are given without.
fn infer(service: &Object, cluster: &[&str], errors: &mut Vec<FieldError>) -> Vec<String> {
    let mut families: Vec<String> = strings(service, "ipFamilies").into_iter().map(str::to_owned).collect();
    let addresses = strings(service, "clusterIPs");
    let given = addresses.iter().enumerate().take_while(|(_, address)| **address != "None");
    for (at, address) in given.skip(families.len()) {
        // Malformed addresses were rejected earlier.
        let Some(family) = self::address(address).map(family_of) else { continue };
        if cluster.contains(&family) {
            families.push(family.to_owned());
        } else {
            let why = format!("{family} is not configured on this cluster");
            let shown = format_addresses(&addresses);
            errors.push(FieldError::of(ErrorType::Invalid, format!("spec.clusterIPs[{at}]"), shown, why));
        }
    }
    families
}

/// Errors for families that the cluster lacks.
fn missing(policy: &str, families: &[String], cluster: &[&str]) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if policy == REQUIRED && cluster.len() < 2 {
        let why = "this cluster is not configured for dual-stack services";
        errors.push(FieldError::of_str(ErrorType::Invalid, POLICY, REQUIRED, why));
    }
    for (at, family) in families.iter().enumerate().filter(|(_, family)| !cluster.contains(&family.as_str()))
    {
        let path = format!("spec.ipFamilies[{at}]");
        errors.push(FieldError::of_str(ErrorType::Invalid, path, family, "not configured on this cluster"));
    }
    errors
}

/// A list of addresses as errors show it.
pub fn format_addresses(addresses: &[&str]) -> String {
    let quoted: Vec<String> = addresses.iter().map(|address| format!("\"{address}\"")).collect();
    format!("[{}]", quoted.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOUR: [&str; 1] = ["IPv4"];
    const BOTH: [&str; 2] = ["IPv4", "IPv6"];

    fn service(policy: &str, addresses: &[&str], families: &[&str]) -> Object {
        let mut service = Object::new();
        let spec = service.child("spec");
        spec.set("type", Value::from("ClusterIP"));
        spec.child("selector").set("app", Value::from("web"));
        if let Some(first) = addresses.first() {
            spec.set("clusterIP", Value::from(*first));
        }
        if !policy.is_empty() {
            spec.set("ipFamilyPolicy", Value::from(policy));
        }
        for (field, given) in [("clusterIPs", addresses), ("ipFamilies", families)] {
            if !given.is_empty() {
                spec.set(field, Value::List(given.iter().map(|text| Value::from(*text)).collect()));
            }
        }
        service
    }

    /// Policy and families that a service ends with, or what is wrong with it.
    fn check(mut service: Object, old: Option<&Object>, cluster: &[&str], wanted: &str) {
        let found = match init_ip_families(&mut service, old, cluster) {
            Ok(()) => format!("{} {}", policy(&service), strings(&service, "ipFamilies").join(" ")),
            Err(errors) => crate::field::aggregate(&errors),
        };
        assert_eq!(found, wanted);
    }

    #[test]
    fn a_new_service_has_the_families_its_author_wants_and_the_cluster_has() {
        check(service("", &[], &[]), None, &FOUR, "SingleStack IPv4");
        check(service("", &[], &[]), None, &BOTH, "SingleStack IPv4");
        check(service("PreferDualStack", &[], &[]), None, &FOUR, "PreferDualStack IPv4");
        check(service("PreferDualStack", &["fd00::1"], &[]), None, &BOTH, "PreferDualStack IPv6 IPv4");
        check(
            service("RequireDualStack", &[], &["IPv6"]),
            None,
            &FOUR,
            "[spec.ipFamilyPolicy: Invalid value: \"RequireDualStack\": this cluster is not configured for \
             dual-stack services, spec.ipFamilies[0]: Invalid value: \"IPv6\": not configured on this cluster]",
        );
        check(
            service("", &["fd00::1"], &[]),
            None,
            &FOUR,
            "spec.clusterIPs[0]: Invalid value: [\"fd00::1\"]: IPv6 is not configured on this cluster",
        );
        check(
            service("", &["10.0.0.1", "fd00::1"], &[]),
            None,
            &BOTH,
            "spec.ipFamilyPolicy: Invalid value: \"SingleStack\": must be 'RequireDualStack' or \
             'PreferDualStack' when multiple cluster IPs are specified",
        );
    }

    #[test]
    fn a_headless_service_without_a_selector_is_of_both_families_everywhere() {
        let mut free = service("", &["None"], &[]);
        free.child("spec").remove("selector");
        check(free, None, &FOUR, "RequireDualStack IPv4 IPv6");
        check(service("", &["None"], &[]), None, &FOUR, "SingleStack IPv4");
    }

    #[test]
    fn releasing_the_second_family_needs_single_stack() {
        let old = service("RequireDualStack", &["10.0.0.1", "fd00::1"], &BOTH);
        let mut single = old.clone();
        single.child("spec").set("ipFamilyPolicy", Value::from(SINGLE));
        check(single.clone(), Some(&old), &BOTH, "SingleStack IPv4");
        init_ip_families(&mut single, Some(&old), &BOTH).unwrap();
        assert_eq!(strings(&single, "clusterIPs"), ["10.0.0.1"]);
        check(
            service("RequireDualStack", &["10.0.0.1"], &BOTH),
            Some(&old),
            &BOTH,
            "spec.ipFamilyPolicy: Invalid value: \"RequireDualStack\": must be 'SingleStack' to release the \
             secondary cluster IP",
        );
        let prefers = service("PreferDualStack", &["10.0.0.1"], &["IPv4"]);
        check(prefers.clone(), Some(&prefers), &BOTH, "PreferDualStack IPv4");
    }
}
