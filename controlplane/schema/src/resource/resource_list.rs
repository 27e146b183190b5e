//! Arithmetic on resource lists.
//!
//! # Invariants
//! - Arithmetic is exact.
//! - A sum has the format, binary or decimal, of its first operand.
//!
//! Source: k8s.io/apiserver `pkg/quota/v1/resources.go`.

use std::collections::BTreeMap;

use crate::{Object, Value};

use super::Quantity;

/// Quantities by resource name. Equality ignores their format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceList(BTreeMap<String, Quantity>);

impl ResourceList {
    /// Reads a field such as `hard`, `used`, `requests` or `limits`; empty if it is absent.
    pub fn read(list: Option<&Value>) -> ResourceList {
        let entries = list.and_then(Value::as_object).into_iter().flat_map(Object::iter);
        entries.map(|(name, amount)| (name.as_str().to_owned(), Quantity::of(Some(amount)))).collect()
    }

    /// The list as a field value.
    pub fn write(&self) -> Object {
        let mut list = Object::new();
        for (name, amount) in &self.0 {
            list.set(name.as_str(), Value::from(amount.text().as_str()));
        }
        list
    }

    /// Whether the list has no resources.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The quantity of a resource.
    pub fn get(&self, name: &str) -> Option<Quantity> {
        self.0.get(name).copied()
    }

    /// Sets the quantity of a resource.
    pub fn set(&mut self, name: impl Into<String>, amount: Quantity) {
        self.0.insert(name.into(), amount);
    }

    /// The resource names, sorted.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Names and amounts, in order of the names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Quantity)> {
        self.0.iter().map(|(name, amount)| (name.as_str(), *amount))
    }

    /// Adds those of another list.
    pub fn add(&mut self, more: &ResourceList) {
        for (name, amount) in more.iter() {
            let sum = self.get(name).unwrap_or_default().plus(amount);
            self.set(name, sum);
        }
    }

    /// Subtracts another list; results may be negative.
    pub fn subtract(&mut self, less: &ResourceList) {
        for (name, amount) in less.iter() {
            let rest = self.get(name).unwrap_or_default().minus(amount);
            self.set(name, rest);
        }
    }

    /// Takes the maximum of both lists for each resource.
    pub fn max_with(&mut self, least: &ResourceList) {
        for (name, amount) in least.iter() {
            if self.get(name).is_none_or(|held| held < amount) {
                self.set(name, amount);
            }
        }
    }

    /// Keeps the resources whose name passes `has`.
    pub fn retain(&mut self, mut has: impl FnMut(&str) -> bool) {
        self.0.retain(|name, _| has(name));
    }

    /// The resources that exceed their entry in `limits`.
    pub fn exceeding(&self, limits: &ResourceList) -> Vec<&str> {
        let is_above = |name: &&str| limits.get(name).is_some_and(|limit| self.0[*name] > limit);
        self.names().filter(is_above).collect()
    }
}

impl FromIterator<(String, Quantity)> for ResourceList {
    fn from_iter<I: IntoIterator<Item = (String, Quantity)>>(entries: I) -> ResourceList {
        ResourceList(entries.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn amounts(entries: &[(&str, &str)]) -> ResourceList {
        entries.iter().map(|(name, text)| ((*name).to_owned(), Quantity::parse(text).unwrap())).collect()
    }

    #[test]
    fn lists_are_computed_with_name_by_name() {
        let mut sum = amounts(&[("cpu", "100m"), ("pods", "1")]);
        sum.add(&amounts(&[("cpu", "1"), ("memory", "1Gi")]));
        assert_eq!(sum, amounts(&[("cpu", "1100m"), ("memory", "1Gi"), ("pods", "1")]));
        assert_eq!(sum.exceeding(&amounts(&[("cpu", "1"), ("memory", "1Gi")])), ["cpu"]);
        sum.subtract(&amounts(&[("cpu", "1"), ("secrets", "1")]));
        assert_eq!(sum.get("cpu").unwrap().text(), "100m");
        assert!(sum.get("secrets").unwrap() < Quantity::ZERO);
        sum.max_with(&amounts(&[("cpu", "50m"), ("memory", "2Gi")]));
        sum.retain(|name| name != "secrets");
        assert_eq!(sum, amounts(&[("cpu", "100m"), ("memory", "2Gi"), ("pods", "1")]));
    }
}
