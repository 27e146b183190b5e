//! The ABAC authorizer: a file with one policy per line.
//!
//! # Invariants
//! - A policy allows or has no opinion.
//! - A line without a version is v0, where an omitted field matches everything; an unknown version is therefore never read as v0.
//!
//! Source: k8s.io/kubernetes `pkg/auth/authorizer/abac`, `pkg/apis/abac`.

use bytes::Bytes;
use keelson_schema::json;
use serde::Deserialize;

use super::rule::{ALL, url_covers};
use super::{Attributes, Rule};
use crate::access::{AUTHENTICATED, Identity};

const VERSION: &str = "abac.authorization.kubernetes.io/v1beta1";
const V0: &str = "abac.authorization.kubernetes.io/v0";
const READ_ONLY: [&str; 3] = ["get", "list", "watch"];

/// A line that is no policy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("error reading policy file {file}, line {line}: {text}: {why}")]
pub struct PolicyError {
    /// Name of the file.
    pub file: String,
    /// Which line, from 1 on.
    pub line: usize,
    /// The line itself.
    pub text: String,
    /// What is wrong with it.
    pub why: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policies(Vec<Policy>);

/// One line. The caller must match both user and group. An empty string matches only an empty one.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
struct Policy {
    user: String,
    group: String,
    readonly: bool,
    api_group: String,
    resource: String,
    namespace: String,
    non_resource_path: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Line {
    api_version: String,
    kind: String,
    spec: Policy,
}

impl Policies {
    /// Reads the content of a file.
    ///
    /// # Errors
    /// The first line that is no policy.
    pub fn new(file: &str, content: &str) -> Result<Policies, PolicyError> {
        let lines = content.lines().enumerate().filter(|(_, line)| {
            let line = line.trim();
            !line.is_empty() && !line.starts_with('#')
        });
        let read = lines.map(|(at, text)| {
            let wrong = |why| PolicyError { file: file.to_owned(), line: at + 1, text: text.to_owned(), why };
            Policy::read(text).map_err(wrong)
        });
        read.collect::<Result<_, _>>().map(Policies)
    }

    /// Whether a line allows something.
    pub(super) fn allow(&self, caller: &Identity, attributes: &Attributes) -> bool {
        self.0.iter().any(|policy| policy.subject_matches(caller) && policy.allows(attributes))
    }

    /// A user's rules in a namespace.
    pub(super) fn rules(&self, caller: &Identity, namespace: &str) -> Vec<Rule> {
        let here = |policy: &&Policy| policy.namespace == ALL || policy.namespace == namespace;
        self.0
            .iter()
            .filter(|policy| policy.subject_matches(caller))
            .filter(here)
            .flat_map(Policy::rules)
            .collect()
    }
}

impl Policy {
    fn read(text: &str) -> Result<Policy, String> {
        json::check(&Bytes::copy_from_slice(text.as_bytes()))?;
        let line: Line = serde_json::from_str(text).map_err(|error| error.to_string())?;
        match (line.api_version.as_str(), line.kind.as_str()) {
            (VERSION, "Policy") => Ok(line.spec.with_wildcard_as_authenticated()),
            ("" | V0, "" | "Policy") => {
                tracing::warn!(text, "unversioned ABAC policy; migrate it to {VERSION}");
                serde_json::from_str(text).map(Policy::convert_v0).map_err(|error| error.to_string())
            }
            (version, kind) => Err(format!("no kind {kind:?} is registered for version {version:?}")),
        }
    }

    /// `*` as user or group matches authenticated users, not anonymous ones.
    fn with_wildcard_as_authenticated(mut self) -> Policy {
        if self.user == ALL || self.group == ALL {
            (self.user, self.group) = (String::new(), AUTHENTICATED.to_owned());
        }
        self
    }

    /// v0 has no API groups, and an omitted field matches everything.
    fn convert_v0(self) -> Policy {
        let mut policy = self.with_wildcard_as_authenticated();
        if policy.user.is_empty() && policy.group.is_empty() {
            AUTHENTICATED.clone_into(&mut policy.group);
        }
        if policy.namespace.is_empty() && policy.resource.is_empty() {
            ALL.clone_into(&mut policy.non_resource_path);
        }
        for text in [&mut policy.namespace, &mut policy.resource] {
            if text.is_empty() {
                ALL.clone_into(text);
            }
        }
        ALL.clone_into(&mut policy.api_group);
        policy
    }

    fn subject_matches(&self, caller: &Identity) -> bool {
        let is_user = self.user.is_empty() || self.user == caller.user;
        let is_of = self.group.is_empty() || caller.is_in_group(&self.group);
        is_user && is_of && !(self.user.is_empty() && self.group.is_empty())
    }

    fn allows(&self, attributes: &Attributes) -> bool {
        let is = |held: &str, wanted: &str| held == ALL || held == wanted;
        let covers = if attributes.is_resource {
            is(&self.namespace, &attributes.namespace)
                && is(&self.resource, &attributes.resource)
                && is(&self.api_group, &attributes.group)
        } else {
            url_covers(&self.non_resource_path, &attributes.path)
        };
        covers && (!self.readonly || READ_ONLY.contains(&attributes.verb.as_str()))
    }

    /// The policy as RBAC rules: one for resources, one for non-resource URLs.
    fn rules(&self) -> impl Iterator<Item = Rule> + use<> {
        let verbs = if self.readonly { READ_ONLY.map(str::to_owned).into() } else { vec![ALL.to_owned()] };
        let resources = (!self.resource.is_empty()).then(|| Rule {
            verbs: verbs.clone(),
            groups: vec![self.api_group.clone()],
            resources: vec![self.resource.clone()],
            ..Rule::default()
        });
        let urls = (!self.non_resource_path.is_empty()).then(|| Rule {
            verbs,
            urls: vec![self.non_resource_path.clone()],
            ..Rule::default()
        });
        resources.into_iter().chain(urls)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asks(user: &str, verb: &str, namespace: &str, resource: &str) -> (Identity, Attributes) {
        let attributes = Attributes {
            is_resource: true,
            verb: verb.to_owned(),
            namespace: namespace.to_owned(),
            resource: resource.to_owned(),
            ..Attributes::default()
        };
        (Identity::new(user, []), attributes)
    }

    fn may(policies: &Policies, (caller, attributes): (Identity, Attributes)) -> bool {
        policies.allow(&caller, &attributes)
    }

    #[test]
    fn a_line_allows_what_all_its_parts_match() {
        let text = format!(
            "# users\n\n{{\"apiVersion\":\"{VERSION}\",\"kind\":\"Policy\",\"spec\":{{\"user\":\"bob\",\"namespace\":\"a\",\
             \"resource\":\"*\",\"readonly\":true}}}}\n"
        );
        let found = Policies::new("f", &text).unwrap();
        assert!(may(&found, asks("bob", "get", "a", "pods")));
        assert!(!may(&found, asks("bob", "create", "a", "pods")));
        assert!(!may(&found, asks("bob", "get", "b", "pods")));
        assert!(!may(&found, asks("eve", "get", "a", "pods")));
        let rules = found.rules(&Identity::new("bob", []), "a");
        assert_eq!((rules.len(), rules[0].verbs.len()), (1, 3));
    }

    /// In v0 an omitted field matches everything, and `*` matches authenticated users.
    #[test]
    fn omitted_fields_match_everything_in_v0() {
        let found = Policies::new("f", r#"{"user":"*","resource":"pods"}"#).unwrap();
        assert!(may(&found, asks("eve", "delete", "b", "pods")));
        assert!(!may(&found, asks("eve", "delete", "b", "secrets")));
        assert!(!found.allow(&Identity::anonymous(), &asks("", "get", "b", "pods").1));
    }

    /// Read as v0, which has no `spec`, it would allow everything to everybody.
    #[test]
    fn a_line_of_another_version_is_refused() {
        let read = |version: &str, kind: &str| {
            let line = format!(r#"{{"apiVersion":"{version}","kind":"{kind}","spec":{{"user":"bob"}}}}"#);
            Policies::new("f", &line)
        };
        assert!(read(VERSION, "Policy").is_ok());
        for (version, kind) in [
            ("abac.authorization.kubernetes.io/v1", "Policy"),
            (VERSION, ""),
            (VERSION, "Policies"),
            ("", "Pod"),
        ] {
            assert!(read(version, kind).is_err(), "{version} {kind}");
        }
    }

    #[test]
    fn a_wildcard_matches_authenticated_users() {
        for caller in ["user", "group"] {
            let spec = format!(r#"{{"{caller}":"*","namespace":"*","resource":"*"}}"#);
            let found =
                Policies::new("f", &format!(r#"{{"apiVersion":"{VERSION}","kind":"Policy","spec":{spec}}}"#))
                    .unwrap();
            assert!(may(&found, asks("eve", "get", "a", "pods")), "{caller}");
            assert!(!found.allow(&Identity::anonymous(), &asks("", "get", "a", "pods").1), "{caller}");
        }
    }

    #[test]
    fn a_line_that_is_no_policy_is_named() {
        let error = Policies::new("f", "\n{").unwrap_err().to_string();
        assert!(error.starts_with("error reading policy file f, line 2: {: "), "{error}");
    }
}
