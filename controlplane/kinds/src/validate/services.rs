//! Validation of Service.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`validateService`, `ValidateServiceClusterIPsRelatedFields`,
//! `ValidateEndpoints`), `pkg/api/service`.

use std::collections::BTreeSet;

use keelson_schema::go::quoted;

use super::error_list::ErrorList;
use super::field_ref::{FieldRef, Path};
use super::internal;
use super::ip;
use super::metadata::{self, label_name};
use super::selectors;
use crate::field::{ErrorType, FieldError};
use crate::names;

pub(crate) const PROTOCOLS: [&str; 3] = ["SCTP", "TCP", "UDP"];
const FAMILIES: [&str; 2] = ["IPv4", "IPv6"];
const AFFINITY_SECONDS_MAX: i64 = 86400;
const HINTS: &str = "service.kubernetes.io/topology-aware-hints";
const TOPOLOGY: &str = "service.kubernetes.io/topology-mode";
const RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
const ONLY_BALANCED: &str = "may only be used when `type` is 'LoadBalancer'";
const SET_ONCE: &str = "may not change once set";

fn is_headless(spec: &FieldRef) -> bool {
    spec.get("clusterIPs").strings().eq(["None"])
}

fn kind<'v>(spec: &FieldRef<'_, 'v>) -> &'v str {
    spec.get("type").str()
}

pub(crate) fn created(out: &mut ErrorList, service: &FieldRef) {
    metadata::created(out, &service.get("metadata"), true, label_name);
    validate_common(out, service, None);
}

pub(crate) fn updated(out: &mut ErrorList, service: &FieldRef, old: &FieldRef) {
    let (spec, old_spec) = (service.get("spec"), old.get("spec"));
    metadata::updated(out, &service.get("metadata"), &old.get("metadata"));
    address_changes(out, &spec, &old_spec);
    family_changes(out, &spec, &old_spec);
    let (class, old_class) = (spec.get("loadBalancerClass"), old_spec.get("loadBalancerClass"));
    if kind(&spec) == "LoadBalancer" && kind(&old_spec) == "LoadBalancer" && class.value != old_class.value {
        out.invalid_as(&class, "*string", SET_ONCE);
    }
    balancer_class(out, &spec);
    let (port, old_port) = (spec.get("healthCheckNodePort"), old_spec.get("healthCheckNodePort"));
    if needs_health(&spec) && needs_health(&old_spec) && port.number() != old_port.number() {
        out.forbidden(&port, "field is immutable");
    }
    validate_common(out, service, Some(&old_spec));
}

fn validate_common(out: &mut ErrorList, service: &FieldRef, old: Option<&FieldRef>) {
    let (metadata, spec) = (service.get("metadata"), service.get("spec"));
    let annotations = metadata.get("annotations");
    let (mode, hints) = (annotations.key(TOPOLOGY), annotations.key(HINTS));
    if mode.is_set() && hints.is_set() && mode.str() != hints.str() {
        out.invalid(&mode, format!("must match annotations[{HINTS}] when both are specified"));
    }
    let (headless, ports) = (is_headless(&spec), spec.get("ports"));
    if ports.is_empty() && !headless && kind(&spec) != "ExternalName" {
        out.required(&ports, "");
    }
    match kind(&spec) {
        kind @ ("LoadBalancer" | "NodePort") if headless => {
            let why = format!("may not be set to 'None' for {kind} services");
            out.invalid(&spec.get("clusterIPs").index(0), why);
        }
        "ExternalName" => external_name(out, &spec),
        _ => {}
    }
    let mut given = BTreeSet::new();
    for port in ports.items() {
        self::port(out, &port, ports.len() > 1, &mut given);
    }
    selectors::labels(out, &spec.get("selector"));
    affinity(out, &spec);
    addresses(out, &spec, old);
    let held = old.map(|old| old.get("externalIPs"));
    let old_values: Vec<_> = held.iter().flat_map(FieldRef::strings).collect();
    for address in spec.get("externalIPs").items() {
        let before = out.len();
        out.ip(&address, &old_values);
        if out.len() == before {
            out.format(&address, ip::endpoint);
        }
    }
    out.require_one_of(&spec.get("type"), &["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"]);
    port_conflicts(out, &spec);
    load_balancer(out, &annotations, &spec, old);
    traffic(out, &spec);
}

fn external_name(out: &mut ErrorList, spec: &FieldRef) {
    for name in ["clusterIPs", "ipFamilies", "ipFamilyPolicy"] {
        if !spec.get(name).is_empty() {
            out.forbidden(&spec.get(name), "may not be set for ExternalName services");
        }
    }
    let name = spec.get("externalName");
    match name.str().strip_suffix('.').unwrap_or(name.str()) {
        "" => out.required(&name, ""),
        text => out.format_of(&name, text, names::dns_subdomain),
    }
}

fn port<'v>(out: &mut ErrorList, port: &FieldRef<'_, 'v>, need_name: bool, given: &mut BTreeSet<&'v str>) {
    let name = port.get("name");
    if need_name {
        out.require(&name);
    }
    if !name.is_empty() {
        out.format(&name, names::dns_label);
        if !given.insert(name.str()) {
            out.duplicate(&name, name.str());
        }
    }
    out.port(&port.get("port"));
    out.require_one_of(&port.get("protocol"), &PROTOCOLS);
    out.port_or_name(&port.get("targetPort"));
    if port.get("appProtocol").is_set() {
        out.label_key(&port.get("appProtocol"));
    }
}

/// Session affinity.
fn affinity(out: &mut ErrorList, spec: &FieldRef) {
    let (affinity, config) = (spec.get("sessionAffinity"), spec.get("sessionAffinityConfig"));
    out.require_one_of(&affinity, &["ClientIP", "None"]);
    match affinity.str() {
        "ClientIP" => {
            let client = config.get("clientIP");
            let seconds = client.get("timeoutSeconds");
            match [&config, &client, &seconds].into_iter().find(|field| !field.is_set()) {
                Some(missing) => out.required(missing, "when session affinity type is ClientIP"),
                None if !(1..=AFFINITY_SECONDS_MAX).contains(&seconds.number()) => {
                    let why = format!("must be greater than 0 and less than {AFFINITY_SECONDS_MAX}");
                    out.invalid_value(&seconds, seconds.number(), why);
                }
                None => {}
            }
        }
        "None" if config.is_set() => {
            out.forbidden(&config, "must not be set when session affinity is None");
        }
        _ => {}
    }
}

/// The cluster IPs: none, one, or one of each family.
pub(crate) fn addresses(out: &mut ErrorList, spec: &FieldRef, old: Option<&FieldRef>) {
    if kind(spec) == "ExternalName" {
        return;
    }
    let (first, all, families) = (spec.get("clusterIP"), spec.get("clusterIPs"), spec.get("ipFamilies"));
    let texts = "[]string";
    if first.is_empty() {
        if !all.is_empty() {
            out.invalid_as(&all, texts, "must be empty when `clusterIP` is not specified");
        }
    } else if all.is_empty() {
        out.required(&all, "");
    } else if all.strings().next() != Some(first.str()) {
        out.invalid_as(&all, texts, "first value must match `clusterIP`");
    }
    let mut given = BTreeSet::new();
    for family in families.items() {
        out.one_of(&family, &FAMILIES);
        if !given.insert(family.str()) {
            out.duplicate(&family, family.str());
        }
    }
    let policies = ["PreferDualStack", "RequireDualStack", "SingleStack"];
    out.one_of_if_set(&spec.get("ipFamilyPolicy"), &policies);
    let held = old.map(|old| old.get("clusterIPs"));
    let old_values: Vec<_> = held.iter().flat_map(FieldRef::strings).collect();
    let before = out.len();
    for (at, address) in all.items().enumerate() {
        if at > 0 || address.str() != "None" {
            out.ip(&address, &old_values);
        } else if all.len() > 1 {
            out.invalid_as(&all, texts, "'None' must be the first and only value");
        }
    }
    let sound = out.len() == before;
    if all.len() > 2 {
        out.invalid_as(&all, texts, "may only hold up to 2 values");
    }
    if !sound {
        return;
    }
    if all.len() > 1 && ip::is_dual_stack(all.strings()) != Some(true) {
        out.invalid_as(&all, texts, "may specify no more than one IP for each IP family");
    }
    if is_headless(spec) {
        return;
    }
    for ((at, address), family) in all.items().enumerate().zip(families.strings()) {
        let is_ipv6 = ip::lenient(address.str()).is_some_and(|it| it.to_canonical().is_ipv6());
        if (family == "IPv4" && is_ipv6) || (family == "IPv6" && !is_ipv6) {
            out.invalid(&address, format!("expected an {family} value as indicated by `ipFamilies[{at}]`"));
        }
    }
}

fn port_conflicts(out: &mut ErrorList, spec: &FieldRef) {
    let ports = spec.get("ports");
    for port in ports.items().filter(|_| kind(spec) == "ClusterIP") {
        if port.get("nodePort").number() != 0 {
            out.forbidden(&port.get("nodePort"), "may not be used when `type` is 'ClusterIP'");
        }
    }
    let mut given = BTreeSet::new();
    for port in ports.items().filter(|port| port.get("nodePort").number() != 0) {
        let number = port.get("nodePort");
        if !given.insert((port.get("protocol").str(), number.number())) {
            out.push(FieldError::of(ErrorType::Duplicate, number.path.to_string(), number.number(), ""));
        }
    }
    given.clear();
    for port in ports.items() {
        let (protocol, number) = (port.get("protocol"), port.get("port"));
        if !given.insert((protocol.str(), number.number())) {
            let mut shown = keelson_schema::Object::new();
            for (name, value) in [("protocol", protocol.value), ("port", number.value)] {
                value.into_iter().for_each(|value| shown.set(name, value.clone()));
            }
            let shown = internal::json("core.ServicePort", Some(&keelson_schema::Value::Object(shown)));
            out.push(FieldError::of(ErrorType::Duplicate, port.path.to_string(), shown, ""));
        }
    }
}

fn balancer_class(out: &mut ErrorList, spec: &FieldRef) {
    let class = spec.get("loadBalancerClass");
    if !class.is_set() {
        return;
    }
    if kind(spec) == "LoadBalancer" { out.label_key(&class) } else { out.forbidden(&class, ONLY_BALANCED) }
}

/// The load balancer fields. The capital in `LoadBalancerSourceRanges` is upstream's.
fn load_balancer(out: &mut ErrorList, annotations: &FieldRef, spec: &FieldRef, old: Option<&FieldRef>) {
    let (balanced, ranges) = (kind(spec) == "LoadBalancer", spec.get("loadBalancerSourceRanges"));
    let annotation = annotations.key(RANGES);
    if !ranges.is_empty() {
        let reported = spec.named("LoadBalancerSourceRanges", ranges.value);
        if !balanced {
            out.forbidden(&reported, ONLY_BALANCED);
        }
        let held = old.map(|old| old.get("loadBalancerSourceRanges"));
        let old_values: Vec<_> = held.iter().flat_map(FieldRef::strings).map(str::trim).collect();
        for range in reported.items().filter(|range| !old_values.contains(&range.str().trim())) {
            out.format_of(&range, range.str().trim(), ip::cidr);
        }
    } else if annotation.is_set() {
        if !balanced {
            out.forbidden(&annotation, ONLY_BALANCED);
        }
        for range in annotation.str().split(',').filter(|_| !annotation.str().trim().is_empty()) {
            out.format_of(&annotation, range.trim(), ip::cidr);
        }
    }
    let ports = spec.get("allocateLoadBalancerNodePorts");
    if ports.is_set() && !balanced {
        out.forbidden(&ports, ONLY_BALANCED);
    }
    if !ports.is_set() && balanced {
        let reported =
            FieldRef { path: Path::Name(&Path::Root, "allocateLoadBalancerNodePorts"), value: None };
        out.required(&reported, "");
    }
    balancer_class(out, spec);
}

fn needs_health(spec: &FieldRef) -> bool {
    kind(spec) == "LoadBalancer" && spec.get("externalTrafficPolicy").str() == "Local"
}

fn traffic(out: &mut ErrorList, spec: &FieldRef) {
    let kind = kind(spec);
    let (outer, health) = (spec.get("externalTrafficPolicy"), spec.get("healthCheckNodePort"));
    let is_outside = matches!(kind, "LoadBalancer" | "NodePort")
        || (kind == "ClusterIP" && !spec.get("externalIPs").is_empty());
    if is_outside {
        out.require_one_of(&outer, &["Cluster", "Local"]);
    } else if !outer.is_empty() {
        out.invalid(&outer, "may only be set for externally-accessible services");
    }
    if !needs_health(spec) {
        if health.number() != 0 {
            let why = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'";
            out.invalid_value(&health, health.number(), why);
        }
    } else if health.number() == 0 {
        out.required(&health, "");
    } else {
        out.port(&health);
    }
    let inner = spec.get("internalTrafficPolicy");
    if !inner.is_set() && matches!(kind, "NodePort" | "LoadBalancer" | "ClusterIP") {
        out.required(&inner, "");
    }
    out.one_of_if_set(&inner, &["Cluster", "Local"]);
    let ways = ["PreferClose", "PreferSameZone", "PreferSameNode"];
    out.one_of_if_set(&spec.get("trafficDistribution"), &ways);
}

/// Cluster IPs are immutable, but the secondary one may be added or removed.
fn address_changes(out: &mut ErrorList, spec: &FieldRef, old: &FieldRef) {
    let outside = kind(spec) == "ExternalName" || kind(old) == "ExternalName";
    if outside || (is_headless(spec) && is_headless(old)) {
        return;
    }
    let (new, held) = (spec.get("clusterIPs"), old.get("clusterIPs"));
    let (first, old_first) = (new.strings().next(), held.strings().next());
    if new.len() == held.len() {
        for (address, _) in new.items().zip(held.strings()).filter(|(new, old)| new.str() != *old) {
            out.invalid_as(&FieldRef { path: address.path, value: new.value }, "[]string", SET_ONCE);
        }
        return;
    }
    let reported = FieldRef { path: Path::Index(&new.path, 0), value: new.value };
    if new.is_empty() {
        out.invalid_as(&reported, "[]string", "primary clusterIP can not be unset");
    }
    if first.is_some() && old_first.is_some() && first != old_first {
        out.invalid_as(&reported, "[]string", SET_ONCE);
    }
    released(out, spec, new.len(), held.len(), "clusterIP");
}

/// Releasing the secondary IP or family requires `SingleStack`.
fn released(out: &mut ErrorList, spec: &FieldRef, new: usize, held: usize, what: &str) {
    let policy = spec.get("ipFamilyPolicy");
    if new == 1 && held > 1 && policy.str() != "SingleStack" {
        let why = format!("must be set to 'SingleStack' when releasing the secondary {what}");
        out.invalid_as(&policy, "*string", why);
    }
}

fn family_changes(out: &mut ErrorList, spec: &FieldRef, old: &FieldRef) {
    let outside = kind(spec) == "ExternalName" || kind(old) == "ExternalName";
    if outside || is_headless(spec) || is_headless(old) {
        return;
    }
    let (new, held, addresses) = (spec.get("ipFamilies"), old.get("ipFamilies"), spec.get("clusterIPs"));
    let reported = Path::Index(&new.path, 0);
    if new.len() == held.len() {
        for _ in new.strings().zip(held.strings()).filter(|(new, old)| new != old) {
            out.invalid_as(&FieldRef { path: reported, value: new.value }, "[]string", SET_ONCE);
        }
        return;
    }
    if new.len() < held.len() && addresses.is_empty() {
        let why = "primary ipFamily can not be unset";
        out.invalid_as(&FieldRef { path: reported, value: new.value }, "[]string", why);
    }
    let (first, old_first) = (new.strings().next(), held.strings().next());
    if first.is_some() && old_first.is_some() && first != old_first {
        out.invalid_as(&FieldRef { path: reported, value: addresses.value }, "[]string", SET_ONCE);
    }
    released(out, spec, new.len(), held.len(), "ipFamily");
}

pub(crate) fn status_updated(out: &mut ErrorList, service: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &service.get("metadata"), &old.get("metadata"));
    let (status, old_status) = (service.get("status"), old.get("status"));
    let (balancer, old_balancer) = (status.get("loadBalancer"), old_status.get("loadBalancer"));
    let (entries, old_entries) = (balancer.get("ingress"), old_balancer.get("ingress"));
    if kind(&service.get("spec")) != "LoadBalancer" && !entries.is_empty() {
        return out.forbidden(&entries, "may only be used when `spec.type` is 'LoadBalancer'");
    }
    let old_values: Vec<_> =
        old_entries.list().iter().filter_map(|entry| entry.as_object()?.str("ip")).collect();
    for entry in entries.items() {
        let (address, mode, name) = (entry.get("ip"), entry.get("ipMode"), entry.get("hostname"));
        if !address.is_empty() {
            out.ip(&address, &old_values);
        }
        match (mode.is_set(), address.is_empty()) {
            (false, false) => out.required(&mode, "must be specified when `ip` is set"),
            (true, true) => out.forbidden(&mode, "may not be specified when `ip` is not set"),
            _ => out.one_of_if_set(&mode, &["Proxy", "VIP"]),
        }
        out.format_if_any(&name, names::dns_subdomain);
        if ip::lenient(name.str()).is_some() {
            out.invalid(&name, "must be a DNS name, not an IP address");
        }
    }
}

pub(crate) fn warnings(service: &FieldRef) -> Vec<String> {
    let (metadata, spec) = (service.get("metadata"), service.get("spec"));
    let mut warnings = Vec::new();
    if metadata.get("annotations").key(HINTS).is_set() {
        warnings.push(format!("annotation {HINTS} is deprecated, please use {TOPOLOGY} instead"));
    }
    let (first, outer) = (spec.get("clusterIP").str(), spec.get("externalIPs"));
    let address = |warnings: &mut Vec<String>, address: &FieldRef| {
        warnings.extend(ip::address_warning(&address.path.to_string(), address.str()));
    };
    if !matches!(first, "" | "None") {
        spec.get("clusterIPs").items().for_each(|it| address(&mut warnings, &it));
    }
    let headless = kind(&spec) == "ClusterIP" && first == "None";
    if headless {
        let ignored = [
            (!spec.get("loadBalancerIP").is_empty(), "loadBalancerIP"),
            (!outer.is_empty(), "externalIPs"),
            (spec.get("sessionAffinity").str() != "None", "SessionAffinity"),
        ];
        let ignored = ignored.into_iter().filter(|(is, _)| *is);
        warnings.extend(ignored.map(|(_, name)| format!("spec.{name} is ignored for headless services")));
    }
    outer.items().for_each(|it| address(&mut warnings, &it));
    let is_name = kind(&spec) == "ExternalName";
    if !outer.is_empty() && !headless && !is_name {
        let why = "is deprecated and may no longer be implemented in some clusters";
        warnings.push(format!("spec.externalIPs {why}"));
    }
    if !spec.get("loadBalancerIP").is_empty() {
        address(&mut warnings, &spec.get("loadBalancerIP"));
    }
    for range in spec.get("loadBalancerSourceRanges").items() {
        warnings.extend(ip::cidr_warnings(&range.path.to_string(), range.str()));
    }
    if is_name && !outer.is_empty() {
        warnings.push("spec.externalIPs is ignored when spec.type is \"ExternalName\"".to_owned());
    }
    if !is_name && !spec.get("externalName").is_empty() {
        warnings.push("spec.externalName is ignored when spec.type is not \"ExternalName\"".to_owned());
    }
    if spec.get("trafficDistribution").str() == "PreferClose" {
        let (old, new) = (quoted("PreferClose"), quoted("PreferSameZone"));
        warnings.push(format!("spec.trafficDistribution: {old} is deprecated; use {new}"));
    }
    warnings
}
