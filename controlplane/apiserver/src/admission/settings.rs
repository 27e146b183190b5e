//! The enabled admission plugins and their configuration.
//!
//! # Invariants
//! - Plugin names are upstream's.
//! - A plugin that is both enabled and disabled is an error.
//!
//! Source: k8s.io/apiserver `server/options/admission.go`.

use std::collections::BTreeMap;

use bytes::Bytes;
use keelson_schema::go::quoted;

use super::plugins::ALL;
use super::plugins::settings::{EventLimit, ImagePolicy, Limited, PodSecuritySettings, TolerationSettings};

/// The default is upstream's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Plugins enabled in addition to the default ones.
    pub enabled: Vec<String>,
    /// Plugins that are off.
    pub disabled: Vec<String>,
    /// Default `tolerationSeconds` for a node that is not ready.
    pub not_ready_seconds: i64,
    /// Default `tolerationSeconds` for an unreachable node.
    pub unreachable_seconds: i64,
    /// Defaults and exemptions of `PodSecurity`.
    pub pod_security: PodSecuritySettings,
    /// `limitedResources` of `ResourceQuota`.
    pub limited: Vec<Limited>,
    /// Limits of `EventRateLimit`.
    pub event_limits: Vec<EventLimit>,
    /// Allowed selectors of `PodNodeSelector` by namespace; the default selector is under `clusterDefaultNodeSelector`.
    pub node_selectors: BTreeMap<String, String>,
    /// Cluster-wide settings of `PodTolerationRestriction`.
    pub tolerations: TolerationSettings,
    /// The backend of `ImagePolicyWebhook`, which that plugin requires.
    pub image_policy: Option<ImagePolicy>,
    /// Other plugins' sections of `--admission-control-config-file`, as JSON, by name.
    pub others: BTreeMap<String, Bytes>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            enabled: Vec::new(),
            disabled: Vec::new(),
            not_ready_seconds: 300,
            unreachable_seconds: 300,
            pod_security: PodSecuritySettings::default(),
            limited: Vec::new(),
            event_limits: Vec::new(),
            node_selectors: BTreeMap::new(),
            tolerations: TolerationSettings::default(),
            image_policy: None,
            others: BTreeMap::new(),
        }
    }
}

impl Settings {
    /// All plugin names, in the order in which the plugins run.
    pub fn names() -> impl Iterator<Item = &'static str> {
        ALL.iter().map(|entry| entry.name)
    }

    /// The errors in the settings, with upstream's messages.
    pub fn validate(&self) -> Vec<String> {
        let unknown = |flag: &'static str, names: &[String]| {
            let unknown = names.iter().filter(|name| !Settings::names().any(|known| known == name.as_str()));
            unknown.map(|name| format!("{flag} plugin {} is unknown", quoted(name))).collect::<Vec<_>>()
        };
        let mut faults = unknown("enable-admission-plugins", &self.enabled);
        faults.extend(unknown("disable-admission-plugins", &self.disabled));
        let mut both: Vec<&str> =
            self.enabled.iter().filter(|name| self.disabled.contains(name)).map(String::as_str).collect();
        both.sort_unstable();
        both.dedup();
        if !both.is_empty() {
            let both = both.join(" ");
            faults.push(format!(
                "[{both}] in enable-admission-plugins and disable-admission-plugins overlapped"
            ));
        }
        if self.is_on("EventRateLimit", false) && self.event_limits.is_empty() {
            faults.push("limits: Invalid value: null: must not be empty".to_owned());
        }
        if self.is_on("ImagePolicyWebhook", false) && self.image_policy.is_none() {
            faults.push(
                "couldn't init admission plugin \"ImagePolicyWebhook\": no config specified".to_owned(),
            );
        }
        faults
    }

    pub(super) fn is_on(&self, name: &str, is_default: bool) -> bool {
        let is_named = |names: &[String]| names.iter().any(|known| known == name);
        is_named(&self.enabled) || is_default && !is_named(&self.disabled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_and_overlapping_names_are_errors() {
        let names = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
        let settings = Settings {
            enabled: names(&["Priority", "Priorities"]),
            disabled: names(&["Priority"]),
            ..Settings::default()
        };
        let wanted = [
            "enable-admission-plugins plugin \"Priorities\" is unknown",
            "[Priority] in enable-admission-plugins and disable-admission-plugins overlapped",
        ];
        assert_eq!(settings.validate(), wanted);
        assert!(Settings::default().validate().is_empty());
    }
}
