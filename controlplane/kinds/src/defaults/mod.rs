//! Defaulting of the built-in kinds.
//!
//! # Invariants
//! - A type is defaulted the same way wherever it occurs, so all pod templates agree.
//! - The rules are those of the version in which the object is written.
//! - Defaulting twice changes nothing.
//!
//! Source: k8s.io/kubernetes `pkg/apis/*/*/defaults.go` and the markers of k8s.io/api.

mod image;
mod pods;
mod rules;
mod signer;
mod steps;

use std::sync::OnceLock;

use keelson_schema::table::{Minor, TypeId};
use keelson_schema::{Object, Schema, Text, Value};

use crate::type_walker::{Edge, TypeWalker};
use rules::Rule;

/// The defaulting rules of one Kubernetes minor version.
#[derive(Debug)]
pub struct Defaults {
    walker: TypeWalker<Rule>,
}

/// The annotation that keeps a zero of `nominalConcurrencyShares` in flowcontrol.apiserver.k8s.io/v1beta3.
pub(crate) const ZERO_SHARES: &str = "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares";

/// Versions whose objects have no defaults although types inside them have. Source: they have no `defaults.go`.
const WITHOUT: [(&str, &str); 4] = [
    ("node.k8s.io", "v1"),
    ("node.k8s.io", "v1beta1"),
    ("node.k8s.io", "v1alpha1"),
    ("storage.k8s.io", "v1alpha1"),
];

impl Defaults {
    /// The defaults of a schema's minor, made at the first call.
    pub fn of(schema: Schema) -> &'static Defaults {
        const COUNT: usize = (Minor::CURRENT.0 - Minor::OLDEST.0) as usize + 1;
        static ALL: [OnceLock<Defaults>; COUNT] = [const { OnceLock::new() }; COUNT];
        let at = usize::from(schema.minor().0.saturating_sub(Minor::OLDEST.0));
        ALL[at.min(COUNT - 1)].get_or_init(|| {
            let written = rules::read(schema);
            let roots =
                schema.table().kinds().filter(|&(group, version, _)| !WITHOUT.contains(&(group, version)));
            let ways = TypeWalker::new(schema, roots.map(|(_, _, id)| id), true, |id| {
                let mut rules = written.get(&id).cloned().unwrap_or_default();
                rules.extend(
                    schema
                        .table()
                        .fields(id)
                        .iter()
                        .filter_map(|field| rules::from_marker(schema, id, field)),
                );
                rules
            });
            Defaults { walker: ways }
        })
    }

    /// Defaults an object of type `id`. `now` is an API timestamp, for the few fields that default to the current time.
    pub fn apply(&self, id: TypeId, object: &mut Object, now: &str) {
        let Some(plan) = self.walker.plan(id) else { return };
        for rule in &plan.rules {
            rule.apply(object, now);
        }
        for &(name, reach) in &plan.children {
            match (reach, object.get_mut(name)) {
                (Edge::Quantities, Some(Value::Object(map))) => pods::round(map),
                (Edge::Value(id) | Edge::Pointer(id), Some(Value::Object(found))) => {
                    self.apply(id, found, now);
                }
                (Edge::List(id), Some(Value::List(items))) => {
                    items
                        .iter_mut()
                        .filter_map(Value::as_object_mut)
                        .for_each(|item| self.apply(id, item, now));
                }
                (Edge::Map(id), Some(Value::Object(map))) => {
                    map.values_mut()
                        .filter_map(Value::as_object_mut)
                        .for_each(|item| self.apply(id, item, now));
                }
                (Edge::Value(id), None) => {
                    let mut made = Object::new();
                    self.apply(id, &mut made, now);
                    if !made.is_empty() {
                        object.set(Text::fixed(name), Value::Object(made));
                    }
                }
                _ => {}
            }
        }
    }
}
