//! Name conflicts between CRDs: within a group, each resource name and kind belongs to one CRD.
//!
//! # Invariants
//! - An accepted name stays with its CRD until that gives it up.
//! - Every free name is accepted, even if others conflict.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/controller/status/naming_controller.go`.

use std::collections::BTreeSet;

use keelson_schema::go::quoted;
use keelson_schema::{Object, Text, Value};

use super::conditions::{Condition, find, has, set};
use crate::crd::definition::is_condition_true;

/// A CRD's `status.acceptedNames`.
pub(super) fn accepted_names(crd: &Object) -> Option<&Object> {
    crd.at(&["status", "acceptedNames"])?.as_object()
}

/// Whether all names of a CRD's spec are accepted.
pub(super) fn has_requested_names(crd: &Object) -> bool {
    crd.at(&["spec", "names"]).and_then(Value::as_object) == accepted_names(crd)
}

/// Accepts the requested names that are free, and sets the conditions. `group` has the accepted names of the group's CRDs.
pub(super) fn accept_names<'a>(crd: &mut Object, group: impl Iterator<Item = &'a Object>, now: &str) {
    if has_requested_names(crd) {
        return;
    }
    let wanted = crd.at(&["spec", "names"]).and_then(Value::as_object).cloned().unwrap_or_default();
    let held = accepted_names(crd).cloned().unwrap_or_default();
    let used = UsedNames::of(group);
    let (names, conflict) = used.accept(&wanted, &held);
    let condition = match conflict {
        Some((reason, why)) => Condition::new("NamesAccepted", false, reason, why),
        None => Condition::new("NamesAccepted", true, "NoConflicts", "no conflicts found"),
    };
    if names == held && has(crd, &condition) {
        return;
    }
    let is_granted = condition.status == "True";
    crd.child("status").set(Text::fixed("acceptedNames"), Value::Object(names));
    set(crd, &condition, now);
    if is_granted && !is_condition_true(crd, "Established") {
        let why = "the initial names have been accepted";
        set(crd, &Condition::new("Established", false, "Installing", why), now);
    } else if find(crd, "Established").is_none() {
        set(crd, &Condition::new("Established", false, "NotAccepted", "not all names are accepted"), now);
    }
}

/// The names of a group that are taken.
#[derive(Default)]
struct UsedNames<'a> {
    resources: BTreeSet<&'a str>,
    kinds: BTreeSet<&'a str>,
}

impl<'a> UsedNames<'a> {
    fn of(group: impl Iterator<Item = &'a Object>) -> UsedNames<'a> {
        let mut used = UsedNames::default();
        for names in group {
            let name = |field| names.str(field).unwrap_or_default();
            used.resources.extend([name("plural"), name("singular")]);
            used.resources.extend(short(names));
            used.kinds.extend([name("kind"), name("listKind")]);
        }
        used
    }

    /// The new accepted names, and the last conflict.
    fn accept(&self, wanted: &Object, held: &Object) -> (Object, Option<(&'static str, String)>) {
        let (mut names, mut conflict) = (held.clone(), None);
        let taken = |name: &str| format!("{} is already in use", quoted(name));
        let mut one = |field: &'static str, used: &BTreeSet<&str>, reason, names: &mut Object| {
            let name = wanted.str(field).unwrap_or_default();
            if name != held.str(field).unwrap_or_default() && used.contains(name) {
                conflict = Some((reason, taken(name)));
            } else {
                keep(names, wanted, field);
            }
        };
        one("plural", &self.resources, "PluralConflict", &mut names);
        one("singular", &self.resources, "SingularConflict", &mut names);
        let own: Vec<_> = short(held).collect();
        let is_taken = |name: &&str| !own.contains(name) && self.resources.contains(*name);
        let mut lost: Vec<_> = short(wanted).filter(is_taken).map(taken).collect();
        lost.dedup();
        let lost = match lost.as_slice() {
            [] => None,
            [only] => Some(only.clone()),
            several => Some(format!("[{}]", several.join(", "))),
        };
        if lost.is_none() {
            keep(&mut names, wanted, "shortNames");
        }
        one("kind", &self.kinds, "KindConflict", &mut names);
        one("listKind", &self.kinds, "ListKindConflict", &mut names);
        keep(&mut names, wanted, "categories");
        // Upstream reports the last conflict that it finds.
        let conflict = match (conflict, lost) {
            (Some((reason @ ("KindConflict" | "ListKindConflict"), why)), _) => Some((reason, why)),
            (_, Some(why)) => Some(("ShortNamesConflict", why)),
            (conflict, None) => conflict,
        };
        (names, conflict)
    }
}

fn short(names: &Object) -> impl Iterator<Item = &str> {
    names.list("shortNames").iter().filter_map(Value::as_str)
}

fn keep(names: &mut Object, wanted: &Object, field: &'static str) {
    match wanted.get(field) {
        Some(value) => names.set(Text::fixed(field), value.clone()),
        None => drop(names.remove(field)),
    }
}
