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

/// Accepts the requested names that no CRD in `all` uses, and sets the conditions.
pub(super) fn accept_names(crd: &mut Object, all: &[Object], now: &str) {
    let text = |object: &Object, path: &[&str]| {
        object.at(path).and_then(Value::as_str).unwrap_or_default().to_owned()
    };
    let wanted = crd.at(&["spec", "names"]).and_then(Value::as_object).cloned().unwrap_or_default();
    let held = crd.at(&["status", "acceptedNames"]).and_then(Value::as_object).cloned().unwrap_or_default();
    if wanted == held {
        return;
    }
    let group = text(crd, &["spec", "group"]);
    let used = UsedNames::of(all.iter().filter(|other| text(other, &["spec", "group"]) == group));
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
struct UsedNames {
    resources: BTreeSet<String>,
    kinds: BTreeSet<String>,
}

impl UsedNames {
    fn of<'a>(all: impl Iterator<Item = &'a Object>) -> UsedNames {
        let mut used = UsedNames::default();
        for names in all.filter_map(|other| other.at(&["status", "acceptedNames"])?.as_object()) {
            let name = |field| names.str(field).unwrap_or_default().to_owned();
            used.resources.extend([name("plural"), name("singular")]);
            used.resources.extend(short(names).map(str::to_owned));
            used.kinds.extend([name("kind"), name("listKind")]);
        }
        used
    }

    /// The new accepted names, and the last conflict.
    fn accept(&self, wanted: &Object, held: &Object) -> (Object, Option<(&'static str, String)>) {
        let (mut names, mut conflict) = (held.clone(), None);
        let taken = |name: &str| format!("{} is already in use", quoted(name));
        let mut one = |field: &'static str, used: &BTreeSet<String>, reason, names: &mut Object| {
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
