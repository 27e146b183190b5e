//! Parsing and validation of upstream's EncryptionConfiguration: which providers encrypt which resources.
//!
//! # Invariants
//! - Keys appear in no error and in no debug output.
//! - Configurations that upstream rejects are rejected, with the same messages.
//!
//! Source: k8s.io/apiserver `apis/apiserver/v1/types_encryption.go`, `apis/apiserver/validation/validation_encryption.go`.

use std::fmt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use keelson_schema::yaml;
use serde::Deserialize;

use crate::config_file::or_default;
use crate::field::{ErrorType, FieldError, aggregate};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Configuration {
    api_version: String,
    kind: String,
    #[serde(default, deserialize_with = "or_default")]
    pub(super) resources: Vec<Entry>,
}

/// Some resources with their providers.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Entry {
    #[serde(default, deserialize_with = "or_default")]
    pub(super) resources: Vec<String>,
    #[serde(default, deserialize_with = "or_default")]
    pub(super) providers: Vec<Provider>,
}

/// One of the fields is set.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Provider {
    pub(super) aesgcm: Option<Keys>,
    pub(super) aescbc: Option<Keys>,
    pub(super) secretbox: Option<Keys>,
    pub(super) identity: Option<Nothing>,
    pub(super) kms: Option<Service>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Keys {
    #[serde(default, deserialize_with = "or_default")]
    pub(super) keys: Vec<Key>,
}

/// A key with the name that its values carry.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Key {
    #[serde(default)]
    pub(super) name: String,
    #[serde(default)]
    secret: String,
}

impl Key {
    /// The key itself; empty if it cannot be read.
    pub(super) fn secret(&self) -> Vec<u8> {
        BASE64_STANDARD.decode(&self.secret).unwrap_or_default()
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Key").field("name", &self.name).finish_non_exhaustive()
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Nothing {}

/// The configuration of a KMS plugin.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Service {
    #[serde(default)]
    api_version: String,
    #[serde(default)]
    pub(super) name: String,
    cachesize: Option<i64>,
    #[serde(default)]
    pub(super) endpoint: String,
    timeout: Option<String>,
}

impl Service {
    /// How long a call may take.
    pub(super) fn timeout(&self) -> std::time::Duration {
        let given =
            self.timeout.as_deref().and_then(|text| keelson_schema::go::duration::parse_clamped(text).ok());
        given.unwrap_or(std::time::Duration::from_secs(3))
    }
}

const SINGLE: &str =
    "more than one provider specified in a single element, should split into different list elements";

/// An empty provider, as upstream prints it.
const NO_PROVIDER: &str = r#"{"AESGCM":null,"AESCBC":null,"Secretbox":null,"Identity":null,"KMS":null}"#;

impl Configuration {
    /// Reads and checks the text of a file.
    ///
    /// # Errors
    /// An invalid configuration. The message contains no key.
    pub(super) fn parse(text: &[u8]) -> Result<Configuration, String> {
        let json = yaml::file_to_json(text).map_err(|_| "not valid YAML".to_owned())?.json;
        let found: Configuration = serde_json::from_slice(&json).map_err(|error| without_values(&error))?;
        let meant = ("apiserver.config.k8s.io/v1", "EncryptionConfiguration");
        if (found.api_version.as_str(), found.kind.as_str()) != meant {
            return Err(format!("expected an EncryptionConfiguration of {}", meant.0));
        }
        let errors = found.validate();
        if errors.is_empty() { Ok(found) } else { Err(aggregate(&errors)) }
    }

    fn validate(&self) -> Vec<FieldError> {
        let mut errors = Validator::default();
        if self.resources.is_empty() {
            errors.required("resources", "at least one resources is required");
        }
        let mut services = Vec::new();
        for (at, entry) in self.resources.iter().enumerate() {
            let (resources, providers) =
                (format!("resources[{at}].resources"), format!("resources[{at}].providers"));
            if entry.resources.is_empty() {
                errors.required(&resources, format!("at least one {resources} is required"));
            }
            errors.overlap(&entry.resources, &resources);
            errors.names(&entry.resources, &resources);
            if entry.providers.is_empty() {
                errors.required(&providers, format!("at least one {providers} is required"));
            }
            for (at, provider) in entry.providers.iter().enumerate() {
                errors.provider(provider, &format!("{providers}[{at}]"), &mut services);
            }
        }
        errors.0
    }
}

/// The parser's message without the values: one of them may be a misplaced key.
fn without_values(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let text = text.rsplit_once(" at line ").map_or(text.as_str(), |(text, _)| text);
    match text.rsplit_once(", expected ") {
        Some((said, expected)) if said.starts_with("invalid") => format!("a value is not {expected}"),
        _ => text.to_owned(),
    }
}

/// A resource with its group, `*` for any.
pub(super) fn split(name: &str) -> (&str, &str) {
    let (resource, group) = name.split_once('.').unwrap_or((name, ""));
    (group, resource)
}

#[derive(Default)]
struct Validator(Vec<FieldError>);

impl Validator {
    fn required(&mut self, path: &str, why: impl Into<String>) {
        self.0.push(FieldError::new(ErrorType::Required, path, why));
    }

    fn invalid(&mut self, path: &str, value: &str, why: impl Into<String>) {
        self.0.push(FieldError::of_str(ErrorType::Invalid, path, value, why));
    }

    fn overlap(&mut self, resources: &[String], path: &str) {
        let all: Vec<(&str, &str)> = resources.iter().map(|name| split(name)).collect();
        let pairs = || (0..all.len()).flat_map(|one| (0..one).map(move |other| (one, other)));
        let listed = || serde_json::to_string(resources).unwrap_or_default();
        if pairs().any(|(one, other)| all[one] == all[other]) {
            let why = "the same resource cannot be specified multiple times";
            self.0.push(FieldError::of(ErrorType::Invalid, path, listed(), why));
        }
        let covers = |(group, resource): (&str, &str), other: (&str, &str)| {
            (group, resource) == ("*", "*") || (resource == "*" && group == other.0)
        };
        let mut distinct = pairs().filter(|&(one, other)| all[one] != all[other]);
        if distinct.any(|(one, other)| covers(all[one], all[other]) || covers(all[other], all[one])) {
            let why = "using overlapping resources such as 'secrets' and '*.' in the same resource list is not allowed \
                       as they will be masked";
            self.0.push(FieldError::of(ErrorType::Invalid, path, listed(), why));
        }
    }

    fn names(&mut self, resources: &[String], path: &str) {
        for (at, name) in resources.iter().enumerate() {
            let (group, resource) = split(name);
            let why = match name.as_str() {
                name if name.to_lowercase() != name => "resource name should not contain capital letters",
                "*" => {
                    "use '*.' to encrypt all the resources from core API group or *.* to encrypt all resources"
                }
                "apiserveripinfo" | "serviceipallocations" | "servicenodeportallocations" => {
                    "resources which do not have REST API/s cannot be encrypted"
                }
                _ if group == "events.k8s.io" => {
                    "'*.events.k8s.io' objects are stored using the 'events' API group in etcd. Use 'events' instead in \
                     the config file"
                }
                _ if group == "extensions" => {
                    "'extensions' group has been removed and cannot be used for encryption"
                }
                _ if group == "*" && resource != "*" => {
                    "encrypting the same resource across groups is not supported"
                }
                _ => continue,
            };
            self.invalid(&format!("{path}[{at}]"), name, why);
        }
    }

    fn provider(&mut self, provider: &Provider, path: &str, services: &mut Vec<String>) {
        let Provider { aesgcm, aescbc, secretbox, identity, kms } = provider;
        let set =
            [aesgcm.is_some(), aescbc.is_some(), secretbox.is_some(), identity.is_some(), kms.is_some()];
        match set.iter().filter(|is_set| **is_set).count() {
            0 => {
                let why = "provider does not contain any of the expected providers: KMS, AESGCM, AESCBC, Secretbox, \
                           Identity";
                self.0.push(FieldError::of(ErrorType::Invalid, path, NO_PROVIDER, why));
            }
            1 => {}
            // The value would show the keys.
            _ => self.invalid(path, "REDACTED", SINGLE),
        }
        if let Some(service) = kms {
            self.service(service, &format!("{path}.kms"), services);
            services.push(service.name.clone());
        } else if let Some(keys) = aesgcm {
            self.keys(keys, &format!("{path}.aesgcm.keys"), &[16, 24, 32]);
        } else if let Some(keys) = aescbc {
            self.keys(keys, &format!("{path}.aescbc.keys"), &[16, 24, 32]);
        } else if let Some(keys) = secretbox {
            self.keys(keys, &format!("{path}.secretbox.keys"), &[32]);
        }
    }

    fn keys(&mut self, keys: &Keys, path: &str, sizes: &[usize]) {
        if keys.keys.is_empty() {
            self.required(path, "at least one keys is required");
        }
        for (at, key) in keys.keys.iter().enumerate() {
            if key.name.is_empty() {
                self.required(&format!("{path}[{at}].name"), "name is a mandatory field for a key");
            }
            let path = format!("{path}[{at}].secret");
            if key.secret.is_empty() {
                self.required(&path, "secret is a mandatory field for a key");
                continue;
            }
            match BASE64_STANDARD.decode(&key.secret) {
                Err(_) => self.invalid(&path, "REDACTED", "secrets must be base64 encoded"),
                Ok(secret) if !sizes.contains(&secret.len()) => {
                    let sizes: Vec<String> = sizes.iter().map(usize::to_string).collect();
                    let (found, sizes) = (secret.len(), sizes.join(" "));
                    let why = format!(
                        "secret is not of the expected length, got {found}, expected one of [{sizes}]"
                    );
                    self.invalid(&path, "REDACTED", why);
                }
                Ok(_) => {}
            }
        }
    }

    fn service(&mut self, service: &Service, path: &str, others: &[String]) {
        let Service { api_version, name, cachesize, endpoint, timeout } = service;
        let field = |field: &str| format!("{path}.{field}");
        if name.is_empty() {
            self.required(&field("name"), "name is a mandatory field for a provider");
        }
        if name.contains(':') {
            let why = format!("invalid KMS provider name {name}, must not contain ':'");
            self.invalid(&field("name"), name, why);
        }
        if others.contains(name) {
            let why = format!("duplicate KMS provider name {name}, names must be unique");
            self.invalid(&field("name"), name, why);
        }
        if timeout.as_deref().is_some_and(|text| {
            keelson_schema::go::duration::parse_clamped(text).is_ok_and(|time| time.is_zero())
        }) {
            let why = "timeout should be a positive value";
            self.0.push(FieldError::of(ErrorType::Invalid, field("timeout"), "\"0s\"", why));
        }
        match endpoint.split_once("://") {
            _ if endpoint.is_empty() => {
                self.invalid(&field("endpoint"), "", "endpoint is a mandatory field for a kms")
            }
            Some(("unix", path)) if path.starts_with('/') => {}
            Some(("unix", _)) => {
                self.invalid(&field("endpoint"), endpoint, "the socket path must be absolute")
            }
            scheme => {
                let scheme = scheme.map_or("", |(scheme, _)| scheme);
                let why = format!("unsupported scheme \"{scheme}\" for KMS provider, only unix is supported");
                self.invalid(&field("endpoint"), endpoint, why);
            }
        }
        if let Some(size) = cachesize {
            let why = "cachesize is not supported in v2";
            self.0.push(FieldError::of(ErrorType::Invalid, field("cachesize"), size, why));
        }
        match api_version.as_str() {
            "v2" => {}
            "" | "v1" => {
                let why = "KMSv1 is deprecated and not supported; use KMSv2 instead";
                self.invalid(&field("apiVersion"), "v1", why);
            }
            other => {
                let why = "unsupported apiVersion apiVersion for KMS provider, only v1 and v2 are supported";
                self.invalid(&field("apiVersion"), other, why);
            }
        }
    }
}
