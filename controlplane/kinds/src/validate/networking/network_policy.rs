//! Validation of NetworkPolicy.
//!
//! Source: k8s.io/kubernetes `pkg/apis/networking/validation` (`ValidateNetworkPolicy`), `pkg/registry/networking/networkpolicy`.

use keelson_schema::Value;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::ip;
use super::super::metadata::{self, subdomain_name};
use super::super::selectors;

/// For each direction, the fields of its rules and of their peers.
const DIRECTIONS: [(&str, &str); 2] = [("ingress", "from"), ("egress", "to")];

/// Values that an update may keep from the old policy.
#[derive(Default)]
struct NetworkPolicyOptions<'v> {
    selector_values: bool,
    cidrs: Vec<&'v str>,
}

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    spec(out, &object.get("spec"), &NetworkPolicyOptions::default());
}

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let old_spec = old.get("spec");
    let selector_values = selectors::is_invalid(&old_spec.get("podSelector"));
    let mut options = NetworkPolicyOptions { selector_values, cidrs: Vec::new() };
    each_block(&old_spec, |block| {
        options.cidrs.push(block.get("cidr").str());
        options.cidrs.extend(block.get("except").strings());
    });
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    spec(out, &object.get("spec"), &options);
}

fn each_block<'v>(spec: &FieldRef<'_, 'v>, mut visit: impl FnMut(&FieldRef<'_, 'v>)) {
    for (direction, peers) in DIRECTIONS {
        for rule in spec.get(direction).items() {
            for peer in rule.get(peers).items().filter(|peer| peer.get("ipBlock").is_set()) {
                visit(&peer.get("ipBlock"));
            }
        }
    }
}

fn spec(out: &mut ErrorList, spec: &FieldRef, options: &NetworkPolicyOptions) {
    selectors::label_selector(out, &spec.get("podSelector"), options.selector_values);
    for (direction, peers) in DIRECTIONS {
        for rule in spec.get(direction).items() {
            rule.get("ports").items().for_each(|port| self::port(out, &port));
            rule.get(peers).items().for_each(|peer| self::peer(out, &peer, options));
        }
    }
    let types = spec.get("policyTypes");
    if types.len() > 2 {
        out.invalid_as(&types, "[]string", "may not specify more than two policyTypes");
    } else {
        types.items().for_each(|kind| out.one_of(&kind, &["Ingress", "Egress"]));
    }
    // Declarative rules come last.
    each_block(spec, |block| {
        out.require(&block.get("cidr"));
    });
}

fn port(out: &mut ErrorList, port: &FieldRef) {
    let (begin, end) = (port.get("port"), port.get("endPort"));
    out.one_of_if_set(&port.get("protocol"), &["TCP", "UDP", "SCTP"]);
    match begin.value {
        Some(Value::String(_)) => {
            if end.is_set() {
                out.invalid_value(&end, end.number(), "may not be specified when `port` is non-numeric");
            }
            out.port_or_name(&begin);
        }
        Some(_) => {
            out.port(&begin);
            if end.is_set() && end.number() < begin.number() {
                out.invalid_value(&end, end.number(), "must be greater than or equal to `port`");
            }
            if end.is_set() {
                out.port(&end);
            }
        }
        None if end.is_set() => {
            out.invalid_value(&end, end.number(), "may not be specified when `port` is not specified");
        }
        None => {}
    }
}

fn peer(out: &mut ErrorList, peer: &FieldRef, options: &NetworkPolicyOptions) {
    let (pods, namespaces, block) =
        (peer.get("podSelector"), peer.get("namespaceSelector"), peer.get("ipBlock"));
    selectors::label_selector(out, &pods, options.selector_values);
    selectors::label_selector(out, &namespaces, options.selector_values);
    if block.is_set() {
        self::block(out, &block, options);
    }
    match (pods.is_set() || namespaces.is_set(), block.is_set()) {
        (false, false) => out.required(peer, "must specify a peer"),
        (true, true) => out.forbidden(peer, "may not specify both ipBlock and another peer"),
        _ => {}
    }
}

fn range(out: &mut ErrorList, range: &FieldRef, options: &NetworkPolicyOptions) {
    if !options.cidrs.contains(&range.str()) {
        out.format(range, ip::cidr);
    }
}

fn block(out: &mut ErrorList, block: &FieldRef, options: &NetworkPolicyOptions) {
    let whole = block.get("cidr");
    if whole.is_empty() {
        return;
    }
    range(out, &whole, options);
    let Some(outer) = ip::lenient_cidr(whole.str()) else { return };
    for part in block.get("except").items() {
        range(out, &part, options);
        if ip::lenient_cidr(part.str()).is_some_and(|inner| !ip::is_strictly_within(inner, outer)) {
            out.invalid(&part, "must be a strict subset of `cidr`");
        }
    }
}

pub(super) fn warnings(object: &FieldRef) -> Vec<String> {
    let mut warnings = Vec::new();
    each_block(&object.get("spec"), |block| {
        let (whole, parts) = (block.get("cidr"), block.get("except"));
        for range in std::iter::once(whole).chain(parts.items()) {
            warnings.extend(ip::cidr_warnings(&range.path.to_string(), range.str()));
        }
    });
    warnings
}
