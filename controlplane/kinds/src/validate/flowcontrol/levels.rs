//! Validation of PriorityLevelConfiguration.
//!
//! Source: k8s.io/kubernetes `pkg/apis/flowcontrol/validation` (`ValidatePriorityLevelConfiguration`).

use keelson_schema::Value;

use super::super::faults::Faults;
use super::super::internal;
use super::super::metadata::{self, subdomain_name};
use super::super::place::Place;
use crate::tree::put;

const ZERO_SHARES: &str = "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares";
const QUEUES_MAX: i64 = 10_000_000;
/// Bits of the hash for shuffle sharding.
const HASH_BITS: i64 = 60;

pub(super) fn created(out: &mut Faults, object: &Place) {
    let (metadata, spec) = (object.get("metadata"), object.get("spec"));
    let name = metadata.get("name").text();
    metadata::created(out, &metadata, false, subdomain_name);
    let annotations = metadata.get("annotations");
    if annotations.key(ZERO_SHARES).is_set() {
        out.forbidden(&annotations, &format!("annotation '{ZERO_SHARES}' is forbidden"));
    }
    self::spec(out, &spec, name);
    fixed(out, &spec, name);
    super::conditions(out, object);
    declared(out, &spec);
}

fn fixed(out: &mut Faults, spec: &Place, name: &str) {
    let Some(fixed) = super::mandatory("PriorityLevelConfiguration", name) else { return };
    let mut held = spec.inside().cloned().unwrap_or_default();
    let why = if name == "exempt" {
        put(&mut held, "exempt", fixed.as_object().and_then(|fixed| fixed.get("exempt")).cloned());
        format!("spec of '{name}' except the 'spec.exempt' field must equal the fixed value")
    } else {
        format!("spec of '{name}' must equal the fixed value")
    };
    let shape = "flowcontrol.PriorityLevelConfigurationSpec";
    if !internal::same(shape, Some(fixed), Some(&Value::Object(held))) {
        out.invalid_as(spec, shape, why);
    }
}

fn spec(out: &mut Faults, spec: &Place, name: &str) {
    let (kind, limited, exempt) = (spec.get("type"), spec.get("limited"), spec.get("exempt"));
    if (name == "exempt") != (kind.text() == "Exempt") {
        out.invalid(&kind, "must be 'Exempt' if and only if `name` is 'exempt'");
    }
    match kind.text() {
        "Exempt" => shares(out, &exempt),
        "Limited" if limited.is_set() => {
            let borrowed = limited.get("borrowingLimitPercent");
            let nominal = limited.get("nominalConcurrencyShares");
            if nominal.number() < 0 {
                out.invalid_shown(&nominal, nominal.number(), "must be a non-negative integer");
            }
            response(out, &limited.get("limitResponse"));
            out.within(&limited.get("lendablePercent"), 0, 100);
            if borrowed.number() < 0 {
                let why = "if specified, must be a non-negative integer";
                out.invalid_shown(&borrowed, borrowed.number(), why);
            }
        }
        "Limited" | "" => {}
        _ => out.not_supported(&kind, &["Exempt", "Limited"]),
    }
}

fn shares(out: &mut Faults, exempt: &Place) {
    let nominal = exempt.get("nominalConcurrencyShares");
    if nominal.number() < 0 {
        out.invalid_shown(&nominal, nominal.number(), "must be a non-negative integer");
    }
    out.within(&exempt.get("lendablePercent"), 0, 100);
}

/// Validates `limitResponse`.
fn response(out: &mut Faults, response: &Place) {
    let (kind, queuing) = (response.get("type"), response.get("queuing"));
    match kind.text() {
        "Queue" if queuing.is_set() => self::queuing(out, &queuing),
        "Queue" | "Reject" | "" => {}
        _ => out.not_supported(&kind, &["Queue", "Reject"]),
    }
}

fn queuing(out: &mut Faults, queuing: &Place) {
    let (length, queues, hand) =
        (queuing.get("queueLengthLimit"), queuing.get("queues"), queuing.get("handSize"));
    if length.number() <= 0 {
        out.invalid_shown(&length, length.number(), "must be positive");
    }
    if queues.number() <= 0 {
        out.invalid_shown(&queues, queues.number(), "must be positive");
    } else if queues.number() > QUEUES_MAX {
        out.invalid_shown(&queues, queues.number(), format!("must not be greater than {QUEUES_MAX}"));
    }
    let (all, some) = (queues.number(), hand.number());
    if some <= 0 {
        out.invalid_shown(&hand, some, "must be positive");
    } else if some > all {
        out.invalid_shown(&hand, some, format!("should not be greater than queues ({all})"));
    } else if (all as f64).log2() * some as f64 > HASH_BITS as f64 {
        let why =
            format!("required entropy bits of deckSize {all} and handSize {some} should not be greater than");
        out.invalid_shown(&hand, some, format!("{why} {HASH_BITS}"));
    }
}

/// Declarative rules, which come last: only the union member that `type` names may be set.
fn declared(out: &mut Faults, spec: &Place) {
    let (kind, limited) = (spec.get("type"), spec.get("limited"));
    if kind.text() != "Exempt" && spec.get("exempt").is_set() {
        out.forbidden(&spec.get("exempt"), "");
    }
    member(out, &limited, kind.text() == "Limited");
    out.need(&kind);
    if limited.is_set() {
        let response = limited.get("limitResponse");
        member(out, &response.get("queuing"), response.get("type").text() == "Queue");
        out.need(&response.get("type"));
    }
}

fn member(out: &mut Faults, field: &Place, chosen: bool) {
    match (chosen, field.is_set()) {
        (true, false) => out.required(field, ""),
        (false, true) => out.forbidden(field, ""),
        _ => {}
    }
}
