//! Validation of the request policy of a shared device's capacity.
//!
//! Source: k8s.io/kubernetes `pkg/apis/resource/validation` (`validateRequestPolicy`).

use std::collections::BTreeSet;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use crate::quota::Quantity;

const VALUES_MAX: usize = 10;

pub(super) fn policy(out: &mut ErrorList, capacity: &FieldRef, shared: bool) {
    let policy = capacity.get("requestPolicy");
    if !policy.is_set() {
        return;
    }
    if !shared {
        return out.forbidden(&policy, "allowMultipleAllocations must be true");
    }
    let (values, range, usual) = (policy.get("validValues"), policy.get("validRange"), policy.get("default"));
    let whole = capacity.get("value");
    match (values.is_empty(), range.is_set()) {
        (false, true) => {
            let why = "exactly one policy can be specified, cannot specify \"validValues\" and \"validRange\" at the same time";
            out.forbidden(&policy, why);
        }
        (false, false) if !usual.is_set() => out.required(&usual, "required when validValues is defined"),
        (true, true) if !usual.is_set() => out.required(&usual, "required when validRange is defined"),
        (false, false) => self::values(out, &values, &usual, &whole),
        (true, true) => self::range(out, &range, &usual, &whole),
        (true, false) => {}
    }
}

fn number(at: &FieldRef) -> Quantity {
    Quantity::of(at.value)
}

fn shown<'v>(at: &FieldRef<'_, 'v>) -> &'v str {
    if at.is_empty() { "0" } else { at.str() }
}

fn values(out: &mut ErrorList, values: &FieldRef, usual: &FieldRef, whole: &FieldRef) {
    for at in 1..values.len() {
        if number(&values.index(at - 1)) > number(&values.index(at)) {
            out.invalid(&values.index(at), "values must be sorted in ascending order");
        }
    }
    if values.len() > VALUES_MAX {
        out.too_many(values, VALUES_MAX);
    } else {
        for value in values.items().filter(|value| number(value) > number(whole)) {
            out.invalid(&value, format!("option is larger than capacity value: {}", shown(whole)));
        }
        let mut given = BTreeSet::new();
        for value in values.items() {
            if !given.insert(number(&value).value()) {
                out.duplicate(&value, &number(&value).value().to_string());
            }
        }
    }
    if values.len() > VALUES_MAX || !values.items().any(|value| number(&value) == number(usual)) {
        out.invalid_str(values, shown(usual), "default value is not valid according to the requestPolicy");
    }
}

fn range(out: &mut ErrorList, range: &FieldRef, usual: &FieldRef, whole: &FieldRef) {
    let (least, most, step) = (range.get("min"), range.get("max"), range.get("step"));
    let default = range.named("default", usual.value);
    if !least.is_set() {
        return out.required(&least, "required when validRange is defined");
    }
    let mut check = |wrong: bool, at: &FieldRef, reported: &FieldRef, why: &str, bound: &FieldRef| {
        if wrong {
            out.invalid_str(at, shown(reported), format!("{why}: {}", shown(bound)));
        }
    };
    let above = |one: &FieldRef, other: &FieldRef| number(one) > number(other);
    check(above(&least, whole), &least, &least, "min is larger than capacity value", whole);
    check(above(&least, usual), &default, usual, "default is less than min", &least);
    if most.is_set() {
        check(above(&least, &most), &most, &least, "min is larger than max", &most);
        check(above(&most, whole), &most, &most, "max is larger than capacity value", whole);
        check(above(usual, &most), &default, usual, "default is more than max", &most);
    }
    if !step.is_set() {
        return;
    }
    if number(&step) <= Quantity::ZERO {
        return out.invalid_str(&step, shown(&step), "must be greater than zero");
    }
    let first = number(&least).plus(number(&step));
    if first > number(whole) {
        let why = format!("one step {} is larger than capacity value: {}", first.text(), shown(whole));
        out.invalid_str(&step, shown(&step), why);
    }
    for value in [usual, &most].into_iter().filter(|value| value.is_set()) {
        if (number(value).value() - number(&least).value()) % number(&step).value() != 0 {
            let why = format!(
                "value is not a multiple of a given step ({}) from ({})",
                shown(&step),
                shown(&least)
            );
            out.invalid_str(&step, shown(value), why);
        }
    }
}
