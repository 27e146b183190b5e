//! `keelson doctor`: checks a member's environment, before or while it runs.
//!
//! # Invariants
//! - Nothing is changed but a file that is removed again.
//! - A check that cannot be made says so.
//! - What fails has a remedy.

mod apiserver;
mod certificates;
mod cluster;
mod disk;
mod machine;

use keelson_ctl::Settings;

use crate::config::EffectiveConfig;
use crate::config::url::Url;

/// How bad it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// As it should be.
    Ok,
    /// It works, and will not for ever.
    Warning,
    /// It does not work, or not well enough.
    Failure,
}

/// What a check found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// What was looked at.
    pub check: String,
    /// How bad it is.
    pub level: Level,
    /// What was seen.
    pub seen: String,
    /// What to do, where something is to be done.
    pub help: String,
}

impl Finding {
    fn ok(check: impl Into<String>, seen: impl Into<String>) -> Self {
        Self { check: check.into(), level: Level::Ok, seen: seen.into(), help: String::new() }
    }

    fn warning(check: impl Into<String>, seen: impl Into<String>, help: impl Into<String>) -> Self {
        Self { check: check.into(), level: Level::Warning, seen: seen.into(), help: help.into() }
    }

    fn failure(check: impl Into<String>, seen: impl Into<String>, help: impl Into<String>) -> Self {
        Self { check: check.into(), level: Level::Failure, seen: seen.into(), help: help.into() }
    }
}

impl Level {
    /// For people and for JSON.
    pub fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warning => "warning",
            Self::Failure => "failure",
        }
    }
}

/// Makes all checks.
pub async fn examine(config: &EffectiveConfig, settings: &Settings) -> Vec<Finding> {
    let api = config.api_server.as_ref();
    let has_store = api.is_none_or(|api| api.external_store.is_none());
    let mut findings = if has_store { disk::examine(config) } else { Vec::new() };
    findings.extend(machine::limits());
    findings.extend(certificates::examine(config));
    let (running, of_cluster) = cluster::examine(settings).await;
    if has_store {
        findings.extend(machine::ports(config, &running));
    }
    findings.extend(of_cluster);
    if let Some(api) = api {
        findings.push(apiserver::examine(api).await);
        findings.extend(apiserver::ranges(api));
    }
    findings
}

/// How a client reaches the member that is configured so.
pub fn settings_of(config: &EffectiveConfig) -> Settings {
    if let Some(elsewhere) = config.api_server.as_ref().and_then(|api| api.external_store.clone()) {
        let (cert, key) = elsewhere.certificate.unzip();
        let endpoints = elsewhere.servers.iter().map(Url::to_string).collect();
        return Settings { endpoints, ca: elsewhere.ca, cert, key, ..Settings::default() };
    }
    let advertised = &config.cluster.advertise_client_urls;
    let urls = if advertised.is_empty() { &config.listen.client_urls } else { advertised };
    let tls = &config.client_tls;
    let asks = tls.demands_client_cert();
    Settings {
        endpoints: urls.iter().map(Url::to_string).collect(),
        ca: tls.trusted_ca_file.clone(),
        cert: tls.cert_file.clone().filter(|_| asks),
        key: tls.key_file.clone().filter(|_| asks),
        ..Settings::default()
    }
}
