//! The configuration of `PodSecurity`: the default policy and exemptions.
//!
//! Source: k8s.io/pod-security-admission `admission/api`.

use keelson_schema::Object;
use keelson_schema::go::quoted;

use super::policy::Policy;
use crate::field::FieldError;

/// The default allows everything and exempts nobody, as upstream's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodSecuritySettings {
    /// The policy of namespaces without labels.
    pub defaults: Policy,
    /// Exempt users.
    pub users: Vec<String>,
    /// Exempt runtime classes.
    pub runtimes: Vec<String>,
    /// Exempt namespaces.
    pub namespaces: Vec<String>,
}

impl PodSecuritySettings {
    pub(super) fn exempts_namespace(&self, name: &str) -> bool {
        !name.is_empty() && self.namespaces.iter().any(|known| known == name)
    }

    pub(super) fn exempts_user(&self, name: &str) -> bool {
        !name.is_empty() && self.users.iter().any(|known| known == name)
    }

    pub(super) fn exempts_runtime(&self, name: &str) -> bool {
        !name.is_empty() && self.runtimes.iter().any(|known| known == name)
    }

    /// A namespace's policy, and the errors in its labels.
    pub(super) fn policy_of(&self, namespace: &Object) -> (Policy, Vec<FieldError>) {
        self.defaults.of(namespace)
    }

    /// The warning that labels on an exempt namespace have no effect.
    pub(super) fn ignored(&self, namespace: &Object, policy: &Policy) -> Option<String> {
        if policy.allows_all() || policy.is_equivalent(&self.defaults) {
            return None;
        }
        let name =
            namespace.at(&["metadata", "name"]).and_then(keelson_schema::Value::as_str).unwrap_or_default();
        let (name, said) = (quoted(name), policy.describe_labels(namespace));
        Some(format!("namespace {name} is exempt from Pod Security, and the policy ({said}) will be ignored"))
    }
}
