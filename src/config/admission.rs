//! The admission settings: enabled plugins and their configuration.
//!
//! # Invariants
//! - An invalid configuration file fails the start.
//! - Paths in it are relative to its folder.
//!
//! Source: kube-apiserver 1.37, `options/admission.go`.

use std::path::Path;

use keelson_apiserver::admission::{Settings, configuration};

use super::effective::Reader;
use super::error::ConfigError;
use super::given::Given;

const FILE: &str = "admission-control-config-file";

/// Reads the settings.
pub(super) fn read(given: &Given) -> Result<Settings, ConfigError> {
    let read = Reader(given);
    let seconds = |name: &str| i64::try_from(read.unsigned(name)).unwrap_or(i64::MAX);
    let mut settings = Settings {
        enabled: read.list("enable-admission-plugins"),
        disabled: read.list("disable-admission-plugins"),
        not_ready_seconds: seconds("default-not-ready-toleration-seconds"),
        unreachable_seconds: seconds("default-unreachable-toleration-seconds"),
        ..Settings::default()
    };
    let only = read.list("admission-control");
    if !only.is_empty() {
        if !settings.enabled.is_empty() || !settings.disabled.is_empty() {
            return Err(ConfigError::contradiction(
                "admission-control and enable-admission-plugins/disable-admission-plugins flags are mutually exclusive",
                "drop the deprecated --admission-control",
            ));
        }
        settings.disabled =
            Settings::names().map(str::to_owned).filter(|name| !only.contains(name)).collect();
        settings.enabled = only;
    }
    if let Some(file) = read.path(FILE) {
        let beside = file.parent().unwrap_or(Path::new("")).to_owned();
        let wrong = |why: String| {
            ConfigError::contradiction(format!("--{FILE}: {}: {why}", file.display()), "correct the file")
        };
        let content = |path: &Path| std::fs::read(path).map(Into::into).map_err(|error| error.to_string());
        let text = content(&file).map_err(wrong)?;
        configuration::read(&mut settings, &text, &|name| content(&beside.join(name)))
            .map_err(|error| wrong(error.to_string()))?;
    }
    match settings.validate().first() {
        None => Ok(settings),
        Some(fault) => Err(ConfigError::contradiction(
            fault.clone(),
            format!("name some of {}", Settings::names().collect::<Vec<_>>().join(", ")),
        )),
    }
}
