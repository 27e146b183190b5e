//! The `AdmissionConfiguration` file (`--admission-control-config-file`).
//!
//! # Invariants
//! - An unknown field is an error, since it was meant to protect something.
//! - The configuration of other plugins is passed on as JSON.
//!
//! Source: k8s.io/apiserver `admission/config.go`, `apis/apiserver`, `admission/plugin/resourcequota/apis`;
//! k8s.io/pod-security-admission `admission/api`.

mod image_policy;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use keelson_kinds::quota::Scope;
use keelson_schema::{json, yaml};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::plugins::settings::{
    EventLimit, EventScope, Limited, PodSecurityLevel, PodSecuritySettings, PodSecurityTarget,
    PodSecurityVersion, Policy, TolerationSettings,
};
use super::settings::Settings;
use crate::names;

/// An invalid configuration file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigurationError(String);

fn wrong(place: &str, why: impl std::fmt::Display) -> ConfigurationError {
    ConfigurationError(format!("{place}: {why}"))
}

/// Gives the content of a file that another one names.
pub type Files<'a> = &'a dyn Fn(&str) -> Result<Bytes, String>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct File {
    #[serde(default)]
    plugins: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    #[serde(default)]
    name: String,
    /// A file with the plugin's configuration.
    #[serde(default)]
    path: String,
    configuration: Option<serde_json::Value>,
}

/// Applies a YAML or JSON file to `settings`.
///
/// # Errors
/// The file is invalid, or a file that it references cannot be read.
pub fn read(settings: &mut Settings, text: &Bytes, files: Files<'_>) -> Result<(), ConfigurationError> {
    let whole = value(text)?;
    if whole.get("podNodeSelectorPluginConfig").is_some() {
        return apply(settings, "PodNodeSelector", whole, files);
    }
    if whole.get("imagePolicy").is_some() {
        return apply(settings, "ImagePolicyWebhook", whole, files);
    }
    let file: File = typed(whole, &[("apiserver.config.k8s.io", "AdmissionConfiguration")])?;
    for Entry { name, path, configuration } in file.plugins {
        let config = match configuration {
            Some(config) => config,
            None if path.is_empty() => continue,
            None => value(&files(&path).map_err(|why| wrong(&path, why))?)?,
        };
        apply(settings, &name, config, files).map_err(|error| wrong(&name, error))?;
    }
    Ok(())
}

fn value(text: &Bytes) -> Result<serde_json::Value, ConfigurationError> {
    let json = yaml::file_to_json(text).map_err(ConfigurationError)?.json;
    serde_json::from_slice(&json).map_err(|error| ConfigurationError(error.to_string()))
}

/// Decodes a document whose group and kind must be among `kinds`.
fn typed<T: DeserializeOwned>(
    mut config: serde_json::Value,
    kinds: &[(&str, &str)],
) -> Result<T, ConfigurationError> {
    let fields = config.as_object_mut().ok_or_else(|| ConfigurationError("expected an object".to_owned()))?;
    let mut take =
        |name| fields.remove(name).and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default();
    let (kind, version) = (take("kind"), take("apiVersion"));
    let group = version.split('/').next().unwrap_or_default();
    if !kinds.contains(&(group, &kind)) {
        let known: Vec<String> = kinds.iter().map(|(group, kind)| format!("{kind} of {group}")).collect();
        return Err(wrong(
            "kind",
            format!("{kind:?} of {version:?} is not supported; expected: {}", known.join(", ")),
        ));
    }
    serde_json::from_value(config).map_err(|error| ConfigurationError(error.to_string()))
}

fn apply(
    settings: &mut Settings,
    name: &str,
    config: serde_json::Value,
    files: Files<'_>,
) -> Result<(), ConfigurationError> {
    match name {
        "PodSecurity" => {
            let kinds = [("pod-security.admission.config.k8s.io", "PodSecurityConfiguration")];
            settings.pod_security = typed::<PodSecurity>(config, &kinds)?.read()?;
        }
        "ResourceQuota" => {
            let kinds = [
                ("apiserver.config.k8s.io", "ResourceQuotaConfiguration"),
                ("resourcequota.admission.k8s.io", "Configuration"),
            ];
            let config: Quotas = typed(config, &kinds)?;
            settings.limited = config.limited_resources.into_iter().map(LimitedResource::read).collect();
        }
        "EventRateLimit" => {
            let config: Events = typed(config, &[("eventratelimit.admission.k8s.io", "Configuration")])?;
            let limits = config.limits.into_iter().enumerate().map(|(at, limit)| limit.read(at));
            settings.event_limits = limits.collect::<Result<_, _>>()?;
        }
        "PodTolerationRestriction" => {
            let kinds = [("podtolerationrestriction.admission.k8s.io", "Configuration")];
            let config: Tolerations = typed(config, &kinds)?;
            let list = |values: Vec<serde_json::Value>| {
                let text = serde_json::Value::from(values).to_string();
                match json::decode_any(&text.into()) {
                    Ok(keelson_schema::Value::List(items)) => Ok(items),
                    other => Err(ConfigurationError(format!("{other:?} is not a list"))),
                }
            };
            settings.tolerations =
                TolerationSettings { defaults: list(config.default)?, allowed: list(config.whitelist)? };
        }
        "PodNodeSelector" => {
            let config: Selectors =
                serde_json::from_value(config).map_err(|error| ConfigurationError(error.to_string()))?;
            settings.node_selectors = config.by_namespace;
        }
        "ImagePolicyWebhook" => settings.image_policy = Some(image_policy::read(config, files)?),
        _ if config["staticManifestsDir"].as_str().is_some_and(|folder| !folder.is_empty()) => {
            return Err(wrong(
                "staticManifestsDir",
                "is not supported; create these webhooks and policies through the API",
            ));
        }
        name => {
            settings.others.insert(name.to_owned(), config.to_string().into());
        }
    }
    Ok(())
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
struct Defaults {
    enforce: Option<String>,
    enforce_version: Option<String>,
    audit: Option<String>,
    audit_version: Option<String>,
    warn: Option<String>,
    warn_version: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "camelCase")]
struct Exemptions {
    usernames: Vec<String>,
    runtime_classes: Vec<String>,
    namespaces: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PodSecurity {
    #[serde(default)]
    defaults: Defaults,
    #[serde(default)]
    exemptions: Exemptions,
}

impl PodSecurity {
    fn read(self) -> Result<PodSecuritySettings, ConfigurationError> {
        let target = |mode: &str, level: Option<String>, version: Option<String>| {
            let place = |suffix| format!("defaults.{mode}{suffix}");
            let level = level.filter(|level| !level.is_empty());
            let level = level.map_or(Ok(PodSecurityLevel::default()), |level| PodSecurityLevel::read(&level));
            let version = version.filter(|version| !version.is_empty());
            let version = version
                .map_or(Ok(PodSecurityVersion::default()), |version| PodSecurityVersion::read(&version));
            Ok(PodSecurityTarget {
                level: level.map_err(|why| wrong(&place(""), why))?,
                version: version.map_err(|why| wrong(&place("-version"), why))?,
            })
        };
        let Defaults { enforce, enforce_version, audit, audit_version, warn, warn_version } = self.defaults;
        let defaults = Policy {
            enforce: target("enforce", enforce, enforce_version)?,
            audit: target("audit", audit, audit_version)?,
            warn: target("warn", warn, warn_version)?,
        };
        let Exemptions { usernames: users, runtime_classes: runtimes, namespaces } = self.exemptions;
        each("usernames", &users, |name| {
            if name.is_empty() { vec!["must not be empty".to_owned()] } else { Vec::new() }
        })?;
        each("runtimeClasses", &runtimes, names::dns_subdomain)?;
        each("namespaces", &namespaces, names::dns_label)?;
        Ok(PodSecuritySettings { defaults, users, runtimes, namespaces })
    }
}

/// Rejects invalid and duplicate names.
fn each(field: &str, all: &[String], faults: impl Fn(&str) -> Vec<String>) -> Result<(), ConfigurationError> {
    let mut seen = BTreeSet::new();
    for (at, name) in all.iter().enumerate() {
        let place = format!("exemptions.{field}[{at}]");
        if let Some(why) = faults(name).first() {
            return Err(wrong(&place, format!("Invalid value: {name:?}: {why}")));
        }
        if !seen.insert(name) {
            return Err(wrong(&place, format!("Duplicate value: {name:?}")));
        }
    }
    Ok(())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Quotas {
    #[serde(default)]
    limited_resources: Vec<LimitedResource>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct LimitedResource {
    #[serde(default)]
    api_group: String,
    resource: String,
    #[serde(default)]
    match_contains: Vec<String>,
    #[serde(default)]
    match_scopes: Vec<ScopeEntry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct ScopeEntry {
    scope_name: String,
    operator: String,
    #[serde(default)]
    values: Vec<String>,
}

impl LimitedResource {
    fn read(self) -> Limited {
        let scope = |ScopeEntry { scope_name: name, operator, values }| Scope { name, operator, values };
        Limited {
            group: self.api_group,
            resource: self.resource,
            contains: self.match_contains,
            scopes: self.match_scopes.into_iter().map(scope).collect(),
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Events {
    #[serde(default)]
    limits: Vec<EventEntry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct EventEntry {
    #[serde(rename = "type")]
    scope: String,
    #[serde(default)]
    qps: i32,
    #[serde(default)]
    burst: i32,
    #[serde(default)]
    cache_size: i32,
}

impl EventEntry {
    fn read(self, at: usize) -> Result<EventLimit, ConfigurationError> {
        let place = |field| format!("limits[{at}].{field}");
        let scope = match self.scope.as_str() {
            "Server" => EventScope::Server,
            "Namespace" => EventScope::Namespace,
            "User" => EventScope::User,
            "SourceAndObject" => EventScope::SourceAndObject,
            other => return Err(wrong(&place("type"), format!("Unsupported value: {other:?}"))),
        };
        let positive = |field, number: i32| {
            let found = u32::try_from(number).ok().filter(|number| *number > 0);
            found.ok_or_else(|| wrong(&place(field), format!("Invalid value: {number}: must be positive")))
        };
        let kept = usize::try_from(self.cache_size);
        let kept = kept.map_err(|_| {
            wrong(&place("cacheSize"), format!("Invalid value: {}: must not be negative", self.cache_size))
        });
        Ok(EventLimit {
            scope,
            qps: positive("qps", self.qps)?,
            burst: positive("burst", self.burst)?,
            cache_size: kept?,
        })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Tolerations {
    #[serde(default)]
    default: Vec<serde_json::Value>,
    #[serde(default)]
    whitelist: Vec<serde_json::Value>,
}

#[derive(Deserialize)]
struct Selectors {
    #[serde(default, rename = "podNodeSelectorPluginConfig")]
    by_namespace: BTreeMap<String, String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(text: &str) -> Result<Settings, ConfigurationError> {
        let mut settings = Settings::default();
        let files = |_: &str| Err("no such file".to_owned());
        read(&mut settings, &text.to_owned().into(), &files).map(|()| settings)
    }

    const BEGIN: &str = "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\nplugins:\n";

    #[test]
    fn plugins_are_set_as_a_file_says() {
        let text = format!(
            "{BEGIN}- name: PodSecurity\n  configuration:\n    apiVersion: pod-security.admission.config.k8s.io/v1\n    \
             kind: PodSecurityConfiguration\n    defaults:\n      enforce: baseline\n      enforce-version: v1.30\n    \
             exemptions:\n      namespaces: [kube-system]\n- name: Mine\n  configuration: {{a: 1}}\n"
        );
        let found = settings(&text).unwrap();
        assert_eq!(found.pod_security.defaults.enforce.to_string(), "baseline:v1.30");
        assert_eq!(found.pod_security.namespaces, ["kube-system"]);
        assert_eq!(found.others["Mine"], "{\"a\":1}");
    }

    #[test]
    fn what_means_nothing_is_named() {
        let text = format!("{BEGIN}- name: PodSecurity\n  path: there\n");
        assert_eq!(settings(&text).unwrap_err().to_string(), "there: no such file");
        let text = format!(
            "{BEGIN}- name: PodSecurity\n  configuration:\n    apiVersion: pod-security.admission.config.k8s.io/v1\n    \
             kind: PodSecurityConfiguration\n    defaults: {{warn: some}}\n"
        );
        let why = "PodSecurity: defaults.warn: must be one of privileged, baseline, restricted";
        assert_eq!(settings(&text).unwrap_err().to_string(), why);
        assert!(settings("kind: Other").is_err());
        let text = format!(
            "{BEGIN}- name: ValidatingAdmissionPolicy\n  configuration: {{staticManifestsDir: /a}}\n"
        );
        assert!(settings(&text).unwrap_err().to_string().contains("staticManifestsDir: is not supported"));
    }
}
