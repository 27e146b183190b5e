//! Validation of PriorityLevelConfiguration.
//!
//! Source: k8s.io/kubernetes `pkg/apis/flowcontrol/validation` (`ValidatePriorityLevelConfiguration`).

use keelson_schema::Value;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::internal;
use super::super::metadata::{self, subdomain_name};
use crate::tree::put;

const ZERO_SHARES: &str = "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares";
const QUEUES_MAX: i64 = 10_000_000;
/// Bits of the hash for shuffle sharding.
const HASH_BITS: i64 = 60;

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    let (metadata, spec) = (object.get("metadata"), object.get("spec"));
    let name = metadata.get("name").str();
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

fn fixed(out: &mut ErrorList, spec: &FieldRef, name: &str) {
    let Some(fixed) = super::mandatory("PriorityLevelConfiguration", name) else { return };
    let mut held = spec.object().cloned().unwrap_or_default();
    let why = if name == "exempt" {
        put(&mut held, "exempt", fixed.as_object().and_then(|fixed| fixed.get("exempt")).cloned());
        format!("spec of '{name}' except the 'spec.exempt' field must equal the fixed value")
    } else {
        format!("spec of '{name}' must equal the fixed value")
    };
    let shape = "flowcontrol.PriorityLevelConfigurationSpec";
    if !internal::semantic_equal(shape, Some(fixed), Some(&Value::Object(held))) {
        out.invalid_as(spec, shape, why);
    }
}

fn spec(out: &mut ErrorList, spec: &FieldRef, name: &str) {
    let (kind, limited, exempt) = (spec.get("type"), spec.get("limited"), spec.get("exempt"));
    if (name == "exempt") != (kind.str() == "Exempt") {
        out.invalid(&kind, "must be 'Exempt' if and only if `name` is 'exempt'");
    }
    match kind.str() {
        "Exempt" => shares(out, &exempt),
        "Limited" if limited.is_set() => {
            let borrowed = limited.get("borrowingLimitPercent");
            let nominal = limited.get("nominalConcurrencyShares");
            if nominal.number() < 0 {
                out.invalid_value(&nominal, nominal.number(), "must be a non-negative integer");
            }
            response(out, &limited.get("limitResponse"));
            out.within(&limited.get("lendablePercent"), 0, 100);
            if borrowed.number() < 0 {
                let why = "if specified, must be a non-negative integer";
                out.invalid_value(&borrowed, borrowed.number(), why);
            }
        }
        "Limited" | "" => {}
        _ => out.not_supported(&kind, &["Exempt", "Limited"]),
    }
}

fn shares(out: &mut ErrorList, exempt: &FieldRef) {
    let nominal = exempt.get("nominalConcurrencyShares");
    if nominal.number() < 0 {
        out.invalid_value(&nominal, nominal.number(), "must be a non-negative integer");
    }
    out.within(&exempt.get("lendablePercent"), 0, 100);
}

/// Validates `limitResponse`.
fn response(out: &mut ErrorList, response: &FieldRef) {
    let (kind, queuing) = (response.get("type"), response.get("queuing"));
    match kind.str() {
        "Queue" if queuing.is_set() => self::queuing(out, &queuing),
        "Queue" | "Reject" | "" => {}
        _ => out.not_supported(&kind, &["Queue", "Reject"]),
    }
}

fn queuing(out: &mut ErrorList, queuing: &FieldRef) {
    let (length, queues, hand) =
        (queuing.get("queueLengthLimit"), queuing.get("queues"), queuing.get("handSize"));
    if length.number() <= 0 {
        out.invalid_value(&length, length.number(), "must be positive");
    }
    if queues.number() <= 0 {
        out.invalid_value(&queues, queues.number(), "must be positive");
    } else if queues.number() > QUEUES_MAX {
        out.invalid_value(&queues, queues.number(), format!("must not be greater than {QUEUES_MAX}"));
    }
    let (all, some) = (queues.number(), hand.number());
    if some <= 0 {
        out.invalid_value(&hand, some, "must be positive");
    } else if some > all {
        out.invalid_value(&hand, some, format!("should not be greater than queues ({all})"));
    } else if (all as f64).log2() * some as f64 > HASH_BITS as f64 {
        let why =
            format!("required entropy bits of deckSize {all} and handSize {some} should not be greater than");
        out.invalid_value(&hand, some, format!("{why} {HASH_BITS}"));
    }
}

/// Declarative rules, which come last: only the union member that `type` names may be set.
fn declared(out: &mut ErrorList, spec: &FieldRef) {
    let (kind, limited) = (spec.get("type"), spec.get("limited"));
    if kind.str() != "Exempt" && spec.get("exempt").is_set() {
        out.forbidden(&spec.get("exempt"), "");
    }
    member(out, &limited, kind.str() == "Limited");
    out.require(&kind);
    if limited.is_set() {
        let response = limited.get("limitResponse");
        member(out, &response.get("queuing"), response.get("type").str() == "Queue");
        out.require(&response.get("type"));
    }
}

fn member(out: &mut ErrorList, field: &FieldRef, chosen: bool) {
    match (chosen, field.is_set()) {
        (true, false) => out.required(field, ""),
        (false, true) => out.forbidden(field, ""),
        _ => {}
    }
}
