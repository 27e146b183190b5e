//! The audit policy file: parsing, validation and evaluation.
//!
//! # Invariants
//! - The first matching rule decides; without one, nothing is logged.
//!
//! Source: k8s.io/apiserver `audit/policy`, `apis/audit/validation`.

use std::collections::BTreeMap;

use keelson_schema::yaml;
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::access::Identity;
use crate::access::authorize::{Attributes, url_covers};
use crate::config_file::or_default;
use crate::field::{ErrorType, FieldError, aggregate};
use crate::names;

/// The audit level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    #[default]
    None,
    /// User, verb, resource, time and status.
    Metadata,
    /// Also the request object.
    Request,
    /// Also the response object.
    RequestResponse,
}

const LEVELS: [(&str, Level); 4] = [
    ("None", Level::None),
    ("Metadata", Level::Metadata),
    ("Request", Level::Request),
    ("RequestResponse", Level::RequestResponse),
];

impl Level {
    pub(super) fn name(self) -> &'static str {
        LEVELS[self as usize].0
    }
}

/// The stage of a request at which an event is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    RequestReceived,
    /// For long-running requests.
    ResponseStarted,
    ResponseComplete,
    Panic,
}

const STAGES: [(&str, Stage); 4] = [
    ("RequestReceived", Stage::RequestReceived),
    ("ResponseStarted", Stage::ResponseStarted),
    ("ResponseComplete", Stage::ResponseComplete),
    ("Panic", Stage::Panic),
];

impl Stage {
    pub(super) fn name(self) -> &'static str {
        STAGES[self as usize].0
    }
}

#[derive(Clone, Debug, Default)]
pub struct Policy {
    rules: Vec<Rule>,
    omit_stages: Vec<Stage>,
    omit_managed_fields: bool,
}

/// A policy that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PolicyError(String);

/// The policy's result for one request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RequestAuditConfig {
    pub(super) level: Level,
    pub(super) omit_stages: Vec<Stage>,
    pub(super) omit_managed_fields: bool,
}

#[derive(Clone, Debug)]
struct Rule {
    spec: SaidRule,
    config: RequestAuditConfig,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Said {
    #[serde(default)]
    api_version: String,
    #[serde(default)]
    kind: String,
    #[serde(default, rename = "metadata")]
    _metadata: IgnoredAny,
    #[serde(default, deserialize_with = "or_default")]
    rules: Vec<SaidRule>,
    #[serde(default, deserialize_with = "or_default")]
    omit_stages: Vec<String>,
    #[serde(default)]
    omit_managed_fields: bool,
    #[serde(flatten)]
    unknown: BTreeMap<String, IgnoredAny>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SaidRule {
    #[serde(default)]
    level: String,
    #[serde(default, deserialize_with = "or_default")]
    users: Vec<String>,
    #[serde(default, deserialize_with = "or_default")]
    user_groups: Vec<String>,
    #[serde(default, deserialize_with = "or_default")]
    verbs: Vec<String>,
    #[serde(default, deserialize_with = "or_default")]
    resources: Vec<Resources>,
    #[serde(default, deserialize_with = "or_default")]
    namespaces: Vec<String>,
    #[serde(default, deserialize_with = "or_default", rename = "nonResourceURLs")]
    urls: Vec<String>,
    #[serde(default, deserialize_with = "or_default")]
    omit_stages: Vec<String>,
    omit_managed_fields: Option<bool>,
    #[serde(flatten)]
    unknown: BTreeMap<String, IgnoredAny>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Resources {
    #[serde(default)]
    group: String,
    #[serde(default, deserialize_with = "or_default")]
    resources: Vec<String>,
    #[serde(default, deserialize_with = "or_default")]
    resource_names: Vec<String>,
    #[serde(flatten)]
    unknown: BTreeMap<String, IgnoredAny>,
}

impl Policy {
    /// Reads the text of a policy file, YAML or JSON.
    ///
    /// # Errors
    /// A policy that upstream rejects. Unknown fields are logged and ignored, as upstream does.
    pub fn parse(text: &[u8]) -> Result<Policy, PolicyError> {
        let json =
            yaml::file_to_json(text).map_err(|why| PolicyError(format!("failed decoding: {why}")))?.json;
        let file: Said =
            serde_json::from_slice(&json).map_err(|why| PolicyError(format!("failed decoding: {why}")))?;
        if (file.api_version.as_str(), file.kind.as_str()) != ("audit.k8s.io/v1", "Policy") {
            let (version, kind) = (&file.api_version, &file.kind);
            return Err(PolicyError(format!("unknown group version field {version}, Kind={kind} in policy")));
        }
        let errors = file.validate();
        if !errors.is_empty() {
            return Err(PolicyError(aggregate(&errors)));
        }
        if file.rules.is_empty() {
            return Err(PolicyError("loaded illegal policy with 0 rules".to_owned()));
        }
        let unknown = file.unknown();
        if !unknown.is_empty() {
            tracing::warn!(fields = unknown.join(", "), "ignoring unknown fields in the audit policy");
        }
        Ok(Policy::of(file))
    }

    fn of(file: Said) -> Policy {
        let omit_stages = stages(&file.omit_stages);
        let omit_managed_fields = file.omit_managed_fields;
        let rule = |rule: SaidRule| {
            let level =
                LEVELS.iter().find(|(name, _)| *name == rule.level).map_or(Level::None, |found| found.1);
            let omit_stages = [omit_stages.clone(), stages(&rule.omit_stages)].concat();
            let omit_managed_fields = rule.omit_managed_fields.unwrap_or(omit_managed_fields);
            Rule { spec: rule, config: RequestAuditConfig { level, omit_stages, omit_managed_fields } }
        };
        let rules = file.rules.into_iter().map(rule).collect();
        Policy { rules, omit_stages, omit_managed_fields }
    }

    /// Evaluates the policy for a request; `caller` is `None` if it is unauthenticated.
    pub(super) fn evaluate(&self, caller: Option<&Identity>, attributes: &Attributes) -> RequestAuditConfig {
        let found = self.rules.iter().find(|rule| rule.spec.matches(caller, attributes));
        found.map(|rule| rule.config.clone()).unwrap_or_else(|| RequestAuditConfig {
            level: Level::None,
            omit_stages: self.omit_stages.clone(),
            omit_managed_fields: self.omit_managed_fields,
        })
    }
}

fn stages(names: &[String]) -> Vec<Stage> {
    STAGES.iter().filter(|(name, _)| names.iter().any(|held| held == name)).map(|(_, stage)| *stage).collect()
}

/// Whether a list is empty or contains the value.
fn allows(list: &[String], wanted: &str) -> bool {
    list.is_empty() || list.iter().any(|held| held == wanted)
}

impl SaidRule {
    fn matches(&self, caller: Option<&Identity>, attributes: &Attributes) -> bool {
        let user = caller.map_or("", |caller| caller.user.as_str());
        if (caller.is_none() && !(self.users.is_empty() && self.user_groups.is_empty()))
            || !allows(&self.users, user)
        {
            return false;
        }
        let is_of = |group: &String| caller.is_some_and(|caller| caller.is_in_group(group));
        if !self.user_groups.is_empty() && !self.user_groups.iter().any(is_of) {
            return false;
        }
        if !allows(&self.verbs, &attributes.verb) {
            return false;
        }
        if !self.namespaces.is_empty() || !self.resources.is_empty() {
            let fits =
                self.resources.is_empty() || self.resources.iter().any(|held| held.matches(attributes));
            return attributes.is_resource && allows(&self.namespaces, &attributes.namespace) && fits;
        }
        self.urls.is_empty()
            || (!attributes.is_resource && self.urls.iter().any(|url| url_covers(url, &attributes.path)))
    }
}

impl Resources {
    fn matches(&self, attributes: &Attributes) -> bool {
        if self.group != "*" && self.group != attributes.group {
            return false;
        }
        let is_named = self.resource_names.is_empty() || self.resource_names.contains(&attributes.name);
        self.resources.is_empty()
            || (is_named && self.resources.iter().any(|held| resource_matches(held, attributes)))
    }
}

/// `pods` matches pods alone, `pods/log` their logs, `pods/*` pods and all their subresources, `*/scale` every scale.
fn resource_matches(held: &str, attributes: &Attributes) -> bool {
    let (resource, below) = (attributes.resource.as_str(), attributes.subresource.as_str());
    let is_whole = match held.strip_prefix(resource) {
        Some("") => below.is_empty(),
        Some("/*") => true,
        Some(rest) => !below.is_empty() && rest.strip_prefix('/') == Some(below),
        None => false,
    };
    held == "*" || is_whole || (!below.is_empty() && held.strip_prefix("*/") == Some(below))
}

impl Said {
    /// The paths of unknown fields.
    fn unknown(&self) -> Vec<String> {
        let mut found: Vec<String> = self.unknown.keys().cloned().collect();
        for (at, rule) in self.rules.iter().enumerate() {
            found.extend(rule.unknown.keys().map(|name| format!("rules[{at}].{name}")));
            let resources = rule.resources.iter().flat_map(|resources| resources.unknown.keys());
            found.extend(resources.map(|name| format!("rules[{at}].resources.{name}")));
        }
        found
    }

    fn validate(&self) -> Vec<FieldError> {
        let mut errors = validate_stages(&self.omit_stages, "omitStages");
        for (at, rule) in self.rules.iter().enumerate() {
            rule.validate(&format!("rules[{at}]"), &mut errors);
        }
        errors
    }
}

fn validate_stages(names: &[String], path: &str) -> Vec<FieldError> {
    let known = STAGES.map(|(name, _)| name);
    let why = format!("allowed stages are {}", known.join(","));
    let unknown = names.iter().enumerate().filter(|(_, name)| !known.contains(&name.as_str()));
    unknown
        .map(|(at, name)| FieldError::of_str(ErrorType::Invalid, format!("{path}[{at}]"), name, &*why))
        .collect()
}

impl SaidRule {
    fn validate(&self, path: &str, errors: &mut Vec<FieldError>) {
        let known = LEVELS.map(|(name, _)| name);
        match self.level.as_str() {
            "" => errors.push(FieldError::new(ErrorType::Required, format!("{path}.level"), "")),
            level if known.contains(&level) => {}
            level => errors.push(FieldError::not_supported(format!("{path}.level"), level, &known)),
        }
        let urls = format!("{path}.nonResourceURLs");
        for (at, url) in self.urls.iter().enumerate().filter(|(_, url)| *url != "*") {
            let mut refuse = |why: &str| {
                errors.push(FieldError::of_str(ErrorType::Invalid, format!("{urls}[{at}]"), url, why));
            };
            if !url.starts_with('/') {
                refuse("non-resource URL rules must begin with a '/' character");
            }
            if url.find('*').is_some_and(|found| found + 1 < url.len()) {
                refuse("non-resource URL wildcards '*' must be the final character of the rule");
            }
        }
        for resources in &self.resources {
            resources.validate(&format!("{path}.resources"), errors);
        }
        errors.extend(validate_stages(&self.omit_stages, &format!("{path}.omitStages")));
        let is_of_resources = !self.resources.is_empty() || !self.namespaces.is_empty();
        if !self.urls.is_empty() && is_of_resources {
            let why = "rules cannot apply to both regular resources and non-resource URLs";
            errors.push(FieldError::of(ErrorType::Invalid, urls, listed(&self.urls), why));
        }
    }
}

impl Resources {
    fn validate(&self, path: &str, errors: &mut Vec<FieldError>) {
        if !self.group.is_empty() && self.group != "*" {
            let wrong = names::dns_subdomain(&self.group);
            if !wrong.is_empty() {
                let why = wrong.join(",");
                errors.push(FieldError::of_str(
                    ErrorType::Invalid,
                    format!("{path}.group"),
                    &self.group,
                    why,
                ));
            }
        }
        if !self.resource_names.is_empty() && self.resources.is_empty() {
            let (why, shown) =
                ("using resourceNames requires at least one resource", listed(&self.resource_names));
            errors.push(FieldError::of(ErrorType::Invalid, format!("{path}.resourceNames"), shown, why));
        }
    }
}

/// A list as errors show it.
fn listed(texts: &[String]) -> String {
    serde_json::to_string(texts).unwrap_or_default()
}
