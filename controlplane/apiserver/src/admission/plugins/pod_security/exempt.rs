//! What holds where namespaces say nothing, and what is not looked at.
//!
//! Source: k8s.io/pod-security-admission `admission/api`.

use keelson_schema::Object;
use keelson_schema::go::quoted;

use super::policy::Policy;
use crate::field::FieldError;

/// The default allows everything and exempts nobody, as upstream's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodSecuritySettings {
    /// What holds where a namespace says nothing.
    pub defaults: Policy,
    /// Users whose requests are not looked at.
    pub users: Vec<String>,
    /// Runtime classes whose pods are not looked at.
    pub runtimes: Vec<String>,
    /// Namespaces in which nothing is looked at.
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

    /// What a namespace asks for, and what is wrong with its labels.
    pub(super) fn policy_of(&self, namespace: &Object) -> (Policy, Vec<FieldError>) {
        self.defaults.of(namespace)
    }

    /// Tells somebody who labels an exempt namespace that this does nothing.
    pub(super) fn ignored(&self, namespace: &Object, policy: &Policy) -> Option<String> {
        if policy.allows_all() || policy.means(&self.defaults) {
            return None;
        }
        let name =
            namespace.at(&["metadata", "name"]).and_then(keelson_schema::Value::as_str).unwrap_or_default();
        let (name, said) = (quoted(name), policy.said(namespace));
        Some(format!("namespace {name} is exempt from Pod Security, and the policy ({said}) will be ignored"))
    }
}
