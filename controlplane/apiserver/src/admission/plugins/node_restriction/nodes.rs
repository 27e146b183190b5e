//! Restrictions on a kubelet's writes to its Node.
//!
//! # Invariants
//! - A kubelet cannot steer workloads to its node: it may not change taints or restricted labels.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/noderestriction` (`admitNode`); k8s.io/kubelet
//! `pkg/apis/well_known_labels.go`.

use std::collections::BTreeMap;

use keelson_schema::Object;
use keelson_schema::go::quoted;

use super::Tried;
use crate::Refusal;
use crate::admission::Operation;
use crate::admission::tree::{entries, list};

/// Well-known labels that a kubelet may set.
const OWN: [&str; 11] = [
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/instance-type",
    "beta.kubernetes.io/os",
    "failure-domain.beta.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "kubernetes.io/arch",
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "node.kubernetes.io/instance-type",
    "topology.kubernetes.io/region",
    "topology.kubernetes.io/zone",
];
/// Label domains that a kubelet may use.
const OWN_DOMAINS: [&str; 2] = ["kubelet.kubernetes.io", "node.kubernetes.io"];
/// The label domain that a kubelet may never use.
const OTHERS: &str = "node-restriction.kubernetes.io";

impl Tried<'_, '_> {
    pub(super) fn node(&self) -> Result<(), Refusal> {
        let (node, name) = (quoted(self.node), self.name());
        if name != self.node {
            return self.refuse(&format!("node {node} is not allowed to modify node {}", quoted(name)));
        }
        let Some(new) = self.object else { return Ok(()) };
        let source = new.at(&["spec", "configSource"]);
        let labels = forbidden(new, self.old);
        match self.old.filter(|_| self.is(Operation::Update)) {
            None if source.is_some() => {
                self.refuse(&format!("node {node} is not allowed to create pods with a non-nil configSource"))
            }
            None if !labels.is_empty() => {
                self.refuse(&format!("node {node} is not allowed to set the following labels: {labels}"))
            }
            None => Ok(()),
            Some(old) if source.is_some() && source != old.at(&["spec", "configSource"]) => {
                let why = "is not allowed to update configSource to a new non-nil configSource";
                self.refuse(&format!("node {node} {why}"))
            }
            Some(old) if !same(new, old, &["spec", "taints"]) => {
                self.refuse(&format!("node {node} is not allowed to modify taints"))
            }
            Some(old) if !same(new, old, &["metadata", "ownerReferences"]) => {
                self.refuse(&format!("node {node} is not allowed to modify ownerReferences"))
            }
            Some(_) if !labels.is_empty() => {
                self.refuse(&format!("is not allowed to modify labels: {labels}"))
            }
            Some(_) => Ok(()),
        }
    }
}

fn same(new: &Object, old: &Object, path: &[&str]) -> bool {
    list(new, path) == list(old, path)
}

/// The changed labels that a kubelet may not set.
fn forbidden(new: &Object, old: Option<&Object>) -> String {
    let labels = |node: Option<&'_ Object>| -> BTreeMap<String, String> {
        let labels = node.into_iter().flat_map(|node| entries(node, &["metadata", "labels"]));
        labels.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    };
    let (new, old) = (labels(Some(new)), labels(old));
    let mut changed: Vec<&str> =
        new.iter().filter(|(key, value)| old.get(*key) != Some(value)).map(|(key, _)| key.as_str()).collect();
    changed.extend(old.keys().filter(|key| !new.contains_key(*key)).map(String::as_str));
    changed.retain(|key| is_others(key));
    changed.sort_unstable();
    changed.join(", ")
}

fn is_others(key: &str) -> bool {
    let domain = key.split_once('/').map_or("", |(domain, _)| domain);
    let is_in = |parent: &str| {
        domain == parent || domain.strip_suffix(parent).is_some_and(|rest| rest.ends_with('.'))
    };
    let is_upstreams = is_in("kubernetes.io") || is_in("k8s.io");
    let is_own = OWN.contains(&key) || OWN_DOMAINS.into_iter().any(is_in);
    is_in(OTHERS) || is_upstreams && !is_own
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_by_which_pods_are_kept_apart_are_not_an_agents() {
        for key in [
            "node-restriction.kubernetes.io/a",
            "x.node-restriction.kubernetes.io/a",
            "k8s.io/a",
            "b.k8s.io/a",
        ] {
            assert!(is_others(key), "{key}");
        }
        for key in ["a", "example.com/a", "kubernetes.io/os", "node.kubernetes.io/a", "notk8s.io/a"] {
            assert!(!is_others(key), "{key}");
        }
    }
}
