//! Restrictions on a kubelet's writes to its Node.
//!
//! # Invariants
//! - A kubelet cannot steer workloads to its node: it may not change taints or restricted labels.
//! - Beyond upstream, it cannot choose its pod CIDRs, which other nodes route to it.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/noderestriction` (`admitNode`); k8s.io/kubelet
//! `pkg/apis/well_known_labels.go`.

use std::collections::BTreeMap;

use keelson_schema::Object;
use keelson_schema::go::quoted;

use super::NodeRequest;
use crate::StatusError;
use crate::admission::Operation;
use crate::admission::tree::{entries, list, text};

/// Well-known labels that a kubelet may set.
const KUBELET_LABELS: [&str; 11] = [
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
const KUBELET_LABEL_DOMAINS: [&str; 2] = ["kubelet.kubernetes.io", "node.kubernetes.io"];
/// The label domain that a kubelet may never use.
const RESTRICTED_DOMAIN: &str = "node-restriction.kubernetes.io";

impl NodeRequest<'_, '_> {
    pub(super) fn node(&self) -> Result<(), StatusError> {
        let (node, name) = (quoted(self.node), self.name());
        if name != self.node {
            return self.forbid(&format!("node {node} is not allowed to modify node {}", quoted(name)));
        }
        let Some(new) = self.object else { return Ok(()) };
        // An update of the status leaves the spec as it is.
        if self.attributes.subresource().is_empty()
            && has_pod_cidrs(new)
            && !self.old.is_some_and(has_pod_cidrs)
        {
            return self.forbid(&format!("node {node} is not allowed to set spec.podCIDR or spec.podCIDRs"));
        }
        let source = new.at(&["spec", "configSource"]);
        let labels = forbidden(new, self.old);
        match self.old.filter(|_| self.is(Operation::Update)) {
            None if source.is_some() => {
                self.forbid(&format!("node {node} is not allowed to create pods with a non-nil configSource"))
            }
            None if !labels.is_empty() => {
                self.forbid(&format!("node {node} is not allowed to set the following labels: {labels}"))
            }
            None => Ok(()),
            Some(old) if source.is_some() && source != old.at(&["spec", "configSource"]) => {
                let why = "is not allowed to update configSource to a new non-nil configSource";
                self.forbid(&format!("node {node} {why}"))
            }
            Some(old) if !same(new, old, &["spec", "taints"]) => {
                self.forbid(&format!("node {node} is not allowed to modify taints"))
            }
            Some(old) if !same(new, old, &["metadata", "ownerReferences"]) => {
                self.forbid(&format!("node {node} is not allowed to modify ownerReferences"))
            }
            Some(_) if !labels.is_empty() => {
                self.forbid(&format!("is not allowed to modify labels: {labels}"))
            }
            Some(_) => Ok(()),
        }
    }
}

/// Validation keeps them from changing once they are set.
fn has_pod_cidrs(node: &Object) -> bool {
    !text(node, &["spec", "podCIDR"]).is_empty() || !list(node, &["spec", "podCIDRs"]).is_empty()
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
    changed.retain(|key| is_restricted(key));
    changed.sort_unstable();
    changed.join(", ")
}

fn is_restricted(key: &str) -> bool {
    let domain = key.split_once('/').map_or("", |(domain, _)| domain);
    let is_in = |parent: &str| {
        domain == parent || domain.strip_suffix(parent).is_some_and(|rest| rest.ends_with('.'))
    };
    let is_upstreams = is_in("kubernetes.io") || is_in("k8s.io");
    let is_own = KUBELET_LABELS.contains(&key) || KUBELET_LABEL_DOMAINS.into_iter().any(is_in);
    is_in(RESTRICTED_DOMAIN) || is_upstreams && !is_own
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kubelet_may_not_set_restricted_labels() {
        for key in [
            "node-restriction.kubernetes.io/a",
            "x.node-restriction.kubernetes.io/a",
            "k8s.io/a",
            "b.k8s.io/a",
        ] {
            assert!(is_restricted(key), "{key}");
        }
        for key in ["a", "example.com/a", "kubernetes.io/os", "node.kubernetes.io/a", "notk8s.io/a"] {
            assert!(!is_restricted(key), "{key}");
        }
    }
}
