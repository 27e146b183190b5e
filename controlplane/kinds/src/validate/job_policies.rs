//! Validation of a Job's pod failure policy and success policy.
//!
//! Source: k8s.io/kubernetes `pkg/apis/batch/validation` (`validatePodFailurePolicy`, `validateSuccessPolicy`).

use std::collections::BTreeSet;

use keelson_schema::go::quoted;

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::jobs::at_most;
use crate::field::{ErrorType, FieldError};

const RULES_MAX: usize = 20;
const EXIT_CODES_MAX: usize = 255;
const INDEXES_BYTES_MAX: usize = 64 << 10;

/// Requires one of `known`; the error lists them as Go prints a slice.
fn need_listed(out: &mut ErrorList, field: &FieldRef, known: &[&str]) {
    if field.is_empty() {
        let known: Vec<_> = known.iter().map(|name| quoted(name)).collect();
        out.required(field, &format!("valid values: [{}]", known.join(" ")));
    } else {
        out.one_of(field, known);
    }
}

pub(super) fn failure_policy(out: &mut ErrorList, spec: &FieldRef, policy: &FieldRef) {
    let rules = policy.get("rules");
    if rules.len() > RULES_MAX {
        out.too_many(&rules, RULES_MAX);
    }
    let template = spec.get("template");
    let pod = template.get("spec");
    let names: BTreeSet<_> = ["containers", "initContainers"]
        .iter()
        .flat_map(|list| pod.get(list).list())
        .filter_map(|container| container.as_object()?.str("name"))
        .collect();
    for rule in rules.items() {
        let (action, codes, conditions) =
            (rule.get("action"), rule.get("onExitCodes"), rule.get("onPodConditions"));
        if action.str() != "FailIndex" {
            need_listed(out, &action, &["Count", "FailIndex", "FailJob", "Ignore"]);
        } else if !spec.get("backoffLimitPerIndex").is_set() {
            out.invalid(&action, "requires the backoffLimitPerIndex to be set");
        }
        if codes.is_set() {
            exit_codes(out, &codes, &names);
        }
        if conditions.len() > RULES_MAX {
            out.too_many(&conditions, RULES_MAX);
        }
        for condition in conditions.items() {
            out.label_key(&condition.get("type"));
            need_listed(out, &condition.get("status"), &["False", "True", "Unknown"]);
        }
        let why = match (codes.is_set(), conditions.is_empty()) {
            (true, false) => "specifying both OnExitCodes and OnPodConditions is not supported",
            (false, true) => "specifying one of OnExitCodes and OnPodConditions is required",
            _ => continue,
        };
        out.push(FieldError::new(ErrorType::Invalid, rule.path.to_string(), why));
    }
}

fn exit_codes(out: &mut ErrorList, codes: &FieldRef, names: &BTreeSet<&str>) {
    let (operator, name, values) = (codes.get("operator"), codes.get("containerName"), codes.get("values"));
    need_listed(out, &operator, &["In", "NotIn"]);
    if name.is_set() && !names.contains(name.str()) {
        out.invalid(&name, "must be one of the container or initContainer names in the pod template");
    }
    if values.is_empty() {
        out.invalid_as(&values, "[]number", "at least one value is required");
    } else if values.len() > EXIT_CODES_MAX {
        out.too_many(&values, EXIT_CODES_MAX);
    }
    let (mut given, mut last, mut ordered) = (BTreeSet::new(), i64::MIN, true);
    for value in values.items() {
        let number = value.number();
        if operator.str() == "In" && number == 0 {
            out.invalid_value(&value, number, "must not be 0 for the In operator");
        }
        if !given.insert(number) {
            out.push(FieldError::of(ErrorType::Duplicate, value.path.to_string(), number, ""));
        }
        ordered &= last <= number;
        last = number;
    }
    if !ordered {
        out.invalid_as(&values, "[]number", "must be ordered");
    }
}

pub(super) fn success_policy(out: &mut ErrorList, policy: &FieldRef, completions: &FieldRef) {
    let (rules, all) = (policy.get("rules"), completions.number());
    if rules.is_empty() {
        out.required(&rules, "at least one rules must be specified when the successPolicy is specified");
    }
    if rules.len() > RULES_MAX {
        out.too_many(&rules, RULES_MAX);
    }
    for rule in rules.items() {
        let (count, indexes) = (rule.get("succeededCount"), rule.get("succeededIndexes"));
        if !count.is_set() && !indexes.is_set() {
            out.required(&rule, "at least one of succeededCount or succeededIndexes must be specified");
        }
        if indexes.len() > INDEXES_BYTES_MAX {
            out.too_long(&indexes, INDEXES_BYTES_MAX);
        }
        let total = self::indexes(indexes.str(), all);
        if let Err(why) = &total {
            out.invalid(&indexes, format!("error parsing succeededIndexes: {why}"));
        }
        if !count.is_set() {
            continue;
        }
        out.not_negative(&count);
        let why = format!("must be less than or equal to {all} (the number of specified completions)");
        at_most(out, &count, all, &why);
        if indexes.is_set() {
            let total = total.unwrap_or(0);
            let of = "the number of indexes in the specified succeededIndexes field";
            at_most(out, &count, total, &format!("must be less than or equal to {total} ({of})"));
        }
    }
}

/// How many indexes a text like `1,3-5` has; all are below `all`.
fn indexes(text: &str, all: i64) -> Result<i64, String> {
    let (mut total, mut last) = (0, None);
    for interval in text.split(',').filter(|_| !text.is_empty()) {
        let parts: Vec<_> = interval.split('-').collect();
        if parts.len() > 2 {
            let why =
                "violates the requirement that an index interval can have at most two parts separated by '-'";
            return Err(format!("the fragment {} {why}", quoted(interval)));
        }
        let number = |part: &str| {
            let plain = part.strip_prefix(['+', '-']).unwrap_or(part);
            let number = part.parse::<i64>().ok().filter(|_| plain.bytes().all(|byte| byte.is_ascii_digit()));
            let number = number
                .ok_or_else(|| format!("cannot convert string to integer for index: {}", quoted(part)))?;
            if number < all { Ok(number) } else { Err(format!("too large index: {}", quoted(part))) }
        };
        let begin = number(parts[0])?;
        let end = parts.get(1).map_or(Ok(begin), |part| number(part))?;
        let disordered = |one, other| format!("non-increasing order, previous: {one}, current: {other}");
        if parts.len() > 1 && begin >= end {
            return Err(disordered(begin, end));
        }
        if let Some(last) = last.filter(|last| *last >= begin) {
            return Err(disordered(last, begin));
        }
        total += end - begin + 1;
        last = Some(end);
    }
    Ok(total)
}
