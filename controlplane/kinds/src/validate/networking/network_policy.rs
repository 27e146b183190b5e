//! Validation of NetworkPolicy.
//!
//! Source: k8s.io/kubernetes `pkg/apis/networking/validation` (`ValidateNetworkPolicy`), `pkg/registry/networking/networkpolicy`.

use keelson_schema::Value;

use super::super::faults::Faults;
use super::super::ip;
use super::super::metadata::{self, subdomain_name};
use super::super::place::Place;
use super::super::selectors;

/// For each direction, the fields of its rules and of their peers.
const DIRECTIONS: [(&str, &str); 2] = [("ingress", "from"), ("egress", "to")];

/// Values that an update may keep from the old policy.
#[derive(Default)]
struct Spared<'v> {
    selector_values: bool,
    ranges: Vec<&'v str>,
}

pub(super) fn created(out: &mut Faults, object: &Place) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    spec(out, &object.get("spec"), &Spared::default());
}

pub(super) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    let old_spec = old.get("spec");
    let selector_values = selectors::has_faults(&old_spec.get("podSelector"));
    let mut spared = Spared { selector_values, ranges: Vec::new() };
    each_block(&old_spec, |block| {
        spared.ranges.push(block.get("cidr").text());
        spared.ranges.extend(block.get("except").texts());
    });
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    spec(out, &object.get("spec"), &spared);
}

fn each_block<'v>(spec: &Place<'_, 'v>, mut visit: impl FnMut(&Place<'_, 'v>)) {
    for (direction, peers) in DIRECTIONS {
        for rule in spec.get(direction).items() {
            for peer in rule.get(peers).items().filter(|peer| peer.get("ipBlock").is_set()) {
                visit(&peer.get("ipBlock"));
            }
        }
    }
}

fn spec(out: &mut Faults, spec: &Place, spared: &Spared) {
    selectors::by_labels(out, &spec.get("podSelector"), spared.selector_values);
    for (direction, peers) in DIRECTIONS {
        for rule in spec.get(direction).items() {
            rule.get("ports").items().for_each(|port| self::port(out, &port));
            rule.get(peers).items().for_each(|peer| self::peer(out, &peer, spared));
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
        out.need(&block.get("cidr"));
    });
}

fn port(out: &mut Faults, port: &Place) {
    let (begin, end) = (port.get("port"), port.get("endPort"));
    out.one_of_if_set(&port.get("protocol"), &["TCP", "UDP", "SCTP"]);
    match begin.value {
        Some(Value::String(_)) => {
            if end.is_set() {
                out.invalid_shown(&end, end.number(), "may not be specified when `port` is non-numeric");
            }
            out.port_or_name(&begin);
        }
        Some(_) => {
            out.port(&begin);
            if end.is_set() && end.number() < begin.number() {
                out.invalid_shown(&end, end.number(), "must be greater than or equal to `port`");
            }
            if end.is_set() {
                out.port(&end);
            }
        }
        None if end.is_set() => {
            out.invalid_shown(&end, end.number(), "may not be specified when `port` is not specified");
        }
        None => {}
    }
}

fn peer(out: &mut Faults, peer: &Place, spared: &Spared) {
    let (pods, namespaces, block) =
        (peer.get("podSelector"), peer.get("namespaceSelector"), peer.get("ipBlock"));
    selectors::by_labels(out, &pods, spared.selector_values);
    selectors::by_labels(out, &namespaces, spared.selector_values);
    if block.is_set() {
        self::block(out, &block, spared);
    }
    match (pods.is_set() || namespaces.is_set(), block.is_set()) {
        (false, false) => out.required(peer, "must specify a peer"),
        (true, true) => out.forbidden(peer, "may not specify both ipBlock and another peer"),
        _ => {}
    }
}

fn range(out: &mut Faults, range: &Place, spared: &Spared) {
    if !spared.ranges.contains(&range.text()) {
        out.form(range, ip::range);
    }
}

fn block(out: &mut Faults, block: &Place, spared: &Spared) {
    let whole = block.get("cidr");
    if whole.is_empty() {
        return;
    }
    range(out, &whole, spared);
    let Some(outer) = ip::lenient_range(whole.text()) else { return };
    for part in block.get("except").items() {
        range(out, &part, spared);
        if ip::lenient_range(part.text()).is_some_and(|inner| !ip::is_strictly_within(inner, outer)) {
            out.invalid(&part, "must be a strict subset of `cidr`");
        }
    }
}

pub(super) fn warnings(object: &Place) -> Vec<String> {
    let mut warnings = Vec::new();
    each_block(&object.get("spec"), |block| {
        let (whole, parts) = (block.get("cidr"), block.get("except"));
        for range in std::iter::once(whole).chain(parts.items()) {
            warnings.extend(ip::range_warnings(&range.path.to_string(), range.text()));
        }
    });
    warnings
}
