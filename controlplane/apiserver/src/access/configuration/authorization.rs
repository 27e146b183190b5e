//! The `AuthorizationConfiguration` file: the ordered chain of authorizers.
//!
//! Source: k8s.io/apiserver `apis/apiserver/v1/types.go` (`AuthorizationConfiguration`), `apis/apiserver/validation`;
//! k8s.io/kubernetes `pkg/kubeapiserver/authorizer/config.go`.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keelson_cel::Type;
use serde::Deserialize;

use super::{ConfigurationError, ErrorList, Files, read};
use crate::access::authorize::{Authorizer, MatchConditions, Mode, Policies, Webhook, WebhookSettings};
use crate::field::{ErrorType, FieldError};
use crate::names;
use crate::outgoing::Credentials;

const MODES: [&str; 6] = ["ABAC", "AlwaysAllow", "AlwaysDeny", "Node", "RBAC", "Webhook"];
/// Upper limit of a webhook's timeout.
const TIMEOUT_MAX: Duration = Duration::from_secs(30);
/// How many conditions a webhook may have.
const CONDITIONS_MAX: usize = 64;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    authorizers: Vec<One>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct One {
    #[serde(default, rename = "type")]
    mode: String,
    #[serde(default)]
    name: String,
    webhook: Option<Hook>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
struct Hook {
    #[serde(rename = "authorizedTTL")]
    authorized_ttl: String,
    cache_authorized_requests: Option<bool>,
    #[serde(rename = "unauthorizedTTL")]
    unauthorized_ttl: String,
    cache_unauthorized_requests: Option<bool>,
    timeout: String,
    subject_access_review_version: String,
    match_condition_subject_access_review_version: String,
    failure_policy: String,
    connection_info: Connection,
    match_conditions: Vec<Condition>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
struct Connection {
    #[serde(rename = "type")]
    kind: String,
    kube_config_file: String,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Condition {
    expression: String,
}

/// Reads a file. `policies` are those of `--authorization-policy-file`, which the mode `ABAC` needs.
///
/// # Errors
/// The file is invalid.
pub fn authorization(
    text: &Bytes,
    policies: Option<&Arc<Policies>>,
    files: Files<'_>,
) -> Result<Vec<Authorizer>, ConfigurationError> {
    let file: File = read(text, "AuthorizationConfiguration")?;
    let mut errors = ErrorList::default();
    if file.authorizers.is_empty() {
        errors.required("authorizers", "at least one authorization mode must be defined");
    }
    let (mut modes, mut names) = (HashSet::new(), HashSet::new());
    let mut found = Vec::new();
    for (at, one) in file.authorizers.iter().enumerate() {
        let path = format!("authorizers[{at}]");
        let is_new = modes.insert(one.mode.as_str()) || one.mode == "Webhook";
        match one.mode.as_str() {
            "" => {
                errors.required(&format!("{path}.type"), "");
                continue;
            }
            mode if !MODES.contains(&mode) => {
                errors.not_supported(&format!("{path}.type"), mode, &MODES);
                continue;
            }
            mode if !is_new => {
                errors.duplicate(&format!("{path}.type"), mode);
                continue;
            }
            _ => {}
        }
        check_name(&mut errors, &format!("{path}.name"), &one.name, names.insert(one.name.as_str()));
        if let Some(mode) = mode(&mut errors, &path, one, policies, files) {
            found.push(Authorizer { name: one.name.clone(), mode });
        }
    }
    errors.into_result()?;
    match found
        .iter()
        .find(|one| !matches!(one.mode, Mode::Webhook(_)) && one.name != one.mode.default_name())
    {
        None => Ok(found),
        Some(Authorizer { name, mode }) => {
            let (usual, mode) = (mode.default_name(), mode.name());
            Err(ConfigurationError(format!("expected name {usual} for authorizer {mode} instead of {name}")))
        }
    }
}

fn check_name(errors: &mut ErrorList, path: &str, name: &str, is_new: bool) {
    let wrong = names::dns_subdomain(name);
    if name.is_empty() {
        errors.required(path, "");
    } else if !is_new {
        errors.duplicate(path, name);
    } else if !wrong.is_empty() {
        errors.invalid(path, name, &format!("authorizer name is invalid: {}", wrong.join(", ")));
    }
}

fn mode(
    errors: &mut ErrorList,
    path: &str,
    one: &One,
    policies: Option<&Arc<Policies>>,
    files: Files<'_>,
) -> Option<Mode> {
    let hook_path = format!("{path}.webhook");
    match (one.mode.as_str(), &one.webhook) {
        ("Webhook", Some(hook)) => return webhook(errors, path, hook, files),
        ("Webhook", None) => errors.required(&hook_path, "required when type=Webhook"),
        (_, Some(_)) => errors.invalid(&hook_path, "non-null", "may only be specified when type=Webhook"),
        ("ABAC", None) => match policies {
            Some(policies) => return Some(Mode::Abac(Arc::clone(policies))),
            None => errors.required(&format!("{path}.type"), "ABAC needs --authorization-policy-file"),
        },
        (mode, None) => return Mode::named(mode),
    }
    None
}

/// Field errors have the authorizer's path, without `.webhook`, as upstream's do.
fn webhook(errors: &mut ErrorList, path: &str, hook: &Hook, files: Files<'_>) -> Option<Mode> {
    let before = errors.0.len();
    let timeout = time(errors, &format!("{path}.timeout"), &hook.timeout, None);
    if timeout > TIMEOUT_MAX {
        errors.invalid(&format!("{path}.timeout"), &hook.timeout, "must be > 0s and <= 30s");
    }
    let allowed_for = time(errors, &format!("{path}.authorizedTTL"), &hook.authorized_ttl, Some(300));
    let refused_for = time(errors, &format!("{path}.unauthorizedTTL"), &hook.unauthorized_ttl, Some(30));
    one_of(
        errors,
        &format!("{path}.subjectAccessReviewVersion"),
        &hook.subject_access_review_version,
        &["v1", "v1beta1"],
    );
    let version = hook.match_condition_subject_access_review_version.as_str();
    let version_path = format!("{path}.matchConditionSubjectAccessReviewVersion");
    match version {
        "" if !hook.match_conditions.is_empty() => {
            errors.required(&version_path, "required if match conditions are specified");
        }
        "" | "v1" => {}
        version => errors.not_supported(&version_path, version, &["v1"]),
    }
    one_of(errors, &format!("{path}.failurePolicy"), &hook.failure_policy, &["NoOpinion", "Deny"]);
    let target = connection(errors, &format!("{path}.connectionInfo"), &hook.connection_info, files);
    let conditions = conditions(errors, &format!("{path}.matchConditions"), &hook.match_conditions);
    let (url, peer) = target.filter(|_| errors.0.len() == before)?;
    let kept = |time, is_kept: Option<bool>| if is_kept.unwrap_or(true) { time } else { Duration::ZERO };
    let settings = WebhookSettings {
        url,
        peer,
        is_v1: hook.subject_access_review_version == "v1",
        timeout,
        authorized_ttl: kept(allowed_for, hook.cache_authorized_requests),
        unauthorized_ttl: kept(refused_for, hook.cache_unauthorized_requests),
        fails_closed: hook.failure_policy == "Deny",
    };
    Some(Mode::Webhook(Arc::new(Webhook::new(settings).with_conditions(conditions))))
}

/// Compiles a webhook's match conditions.
fn conditions(errors: &mut ErrorList, path: &str, conditions: &[Condition]) -> MatchConditions {
    if conditions.len() > CONDITIONS_MAX {
        errors.too_many(path, conditions.len(), CONDITIONS_MAX);
        return MatchConditions::default();
    }
    let (request, mut seen) = (keelson_cel::auth::request(), HashSet::new());
    let mut found = Vec::new();
    for (at, Condition { expression }) in conditions.iter().enumerate() {
        let path = format!("{path}[{at}].expression");
        if expression.trim().is_empty() {
            errors.required(&path, "");
        } else if !seen.insert(expression) {
            errors.duplicate(&path, expression);
        } else {
            found.extend(errors.compiled(&path, &request, expression, &[Type::Bool]));
        }
    }
    MatchConditions::new(found)
}

/// Parses a positive duration; `usual` is the default in seconds.
fn time(errors: &mut ErrorList, path: &str, text: &str, usual: Option<u64>) -> Duration {
    let found = match (text, usual) {
        ("", Some(usual)) => return Duration::from_secs(usual),
        ("", None) => {
            errors.required(path, "");
            return Duration::ZERO;
        }
        (text, _) => keelson_schema::go::duration::parse_clamped(text),
    };
    match found {
        Ok(time) if !time.is_zero() => return time,
        Ok(_) if text.starts_with('-') => errors.invalid(path, text, "must be > 0s"),
        Ok(_) => errors.required(path, ""),
        Err(why) => errors.invalid(path, text, &why),
    }
    Duration::ZERO
}

fn one_of(errors: &mut ErrorList, path: &str, value: &str, known: &[&str]) {
    match value {
        "" => errors.required(path, ""),
        value if !known.contains(&value) => errors.not_supported(path, value, known),
        _ => {}
    }
}

/// A webhook's URL and TLS settings.
fn connection(
    errors: &mut ErrorList,
    path: &str,
    connection: &Connection,
    files: Files<'_>,
) -> Option<(String, crate::outgoing::Peer)> {
    let Connection { kind, kube_config_file: name } = connection;
    one_of(errors, &format!("{path}.type"), kind, &["InClusterConfig", "KubeConfigFile"]);
    let path = format!("{path}.kubeConfigFile");
    match (kind.as_str(), name.as_str()) {
        ("KubeConfigFile", "") => errors.required(&path, ""),
        ("KubeConfigFile", name) if !name.starts_with('/') => {
            errors.invalid(&path, name, "must be an absolute path");
        }
        ("KubeConfigFile", name) => match Credentials::of_file(name, files) {
            Ok(credentials) => return credentials.server().map(|(url, peer)| (url.to_owned(), peer.clone())),
            Err(error) => errors.invalid(&path, name, &format!("error loading file: {error}")),
        },
        // This server does not run in a pod of its cluster.
        ("InClusterConfig", _) => {
            let why = "in-cluster configuration is for servers that run in a pod: use type KubeConfigFile";
            errors.0.push(FieldError::new(ErrorType::Forbidden, path, why));
        }
        _ => {}
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthorizationConfiguration\nauthorizers:\n\
        - {type: Node, name: node}\n- type: Webhook\n  name: other\n  webhook:\n    timeout: 3s\n\
        \x20   subjectAccessReviewVersion: v1\n    failurePolicy: Deny\n\
        \x20   connectionInfo: {type: KubeConfigFile, kubeConfigFile: /k}\n- {type: RBAC, name: rbac}\n";

    fn read(text: &str) -> Result<Vec<Authorizer>, String> {
        let files = |name: &str| match name {
            "/k" => Ok(b"current-context: c\ncontexts: [{name: c, context: {cluster: k}}]\n\
                clusters: [{name: k, cluster: {server: 'https://x'}}]\n"
                .to_vec()),
            name => Err(format!("no {name}")),
        };
        authorization(&Bytes::copy_from_slice(text.as_bytes()), None, &files)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_file_lists_authorizers_in_order() {
        let found = read(GOOD).unwrap();
        let names: Vec<_> = found.iter().map(|one| (one.name.as_str(), one.mode.name())).collect();
        assert_eq!(names, [("node", "Node"), ("other", "Webhook"), ("rbac", "RBAC")]);
    }

    #[test]
    fn what_cannot_be_followed_is_refused_in_upstreams_words() {
        let refused = |from: &str, to: &str, why: &str| {
            assert!(GOOD.contains(from), "{from}");
            let found = read(&GOOD.replace(from, to)).unwrap_err();
            assert!(found.contains(why), "{found}");
        };
        refused("name: node", "name: nodes", "expected name node for authorizer Node instead of nodes");
        refused("name: node", "name: other", r#"authorizers[1].name: Duplicate value: "other""#);
        refused("type: Node", "type: RBAC", r#"authorizers[2].type: Duplicate value: "RBAC""#);
        refused("type: Node", "type: Nodes", r#"type: Unsupported value: "Nodes": supported values: "ABAC""#);
        refused("type: Node", "type: ABAC", "ABAC needs --authorization-policy-file");
        refused(
            "timeout: 3s",
            "timeout: 31s",
            r#"authorizers[1].timeout: Invalid value: "31s": must be > 0s and <= 30s"#,
        );
        refused("kubeConfigFile: /k", "kubeConfigFile: /l", "error loading file: no /l");
        refused("failurePolicy: Deny", "", "authorizers[1].failurePolicy: Required value");
    }
}
