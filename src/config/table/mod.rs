//! The table of all settings, in the order of the help text, and the names that are gone.
//!
//! It has every flag of etcd 3.7; [`Table`] says which commands have more.
//!
//! # Invariants
//! - Names are unique and sorted into groups.
//! - Each default parses as its own kind.
//!
//! Source: etcd 3.7 server, its flag set and help; kube-apiserver 1.37 for the settings of the API server.

mod admission;
mod apiserver;
mod auth;
mod autoscaler;
mod cluster;
mod compatible;
mod join;
mod member;
mod monitoring;
mod network;
mod protection;
pub mod retired;
mod security;
mod servers;
mod serving;
mod tuning;

use super::setting::{Group, Kind, Setting};
pub use autoscaler::GROUP as AUTOSCALER;

/// All groups in the order shown.
pub const GROUPS: &[Group] = &[
    member::GROUP,
    cluster::GROUP,
    security::GROUP,
    security::AUTH,
    monitoring::GROUP,
    monitoring::LOGGING,
    monitoring::TRACING,
    tuning::GROUP,
    tuning::UNSAFE,
];

/// Who is recognised by the API server, and who judges.
const ACCESS: &[Group] = &[auth::AUTHENTICATION, auth::ACCOUNTS, auth::AUTHORIZATION];

/// The settings that a command knows.
#[derive(Debug, Clone, Copy)]
pub struct Table(&'static [&'static [Group]]);

/// Of `keelson store`, and of the program as etcd.
pub const STORE: Table = Table(&[GROUPS]);
/// Of `keelson server`.
pub const SERVER: Table = Table(&[
    &[join::GROUP, join::NODE, network::GROUP, apiserver::GROUP, admission::GROUP],
    ACCESS,
    &[
        protection::GROUP,
        serving::CONNECTIONS,
        serving::REQUESTS,
        compatible::GROUP,
        apiserver::KUBELETS,
        apiserver::CONTROLLERS,
        AUTOSCALER,
        apiserver::EXTERNAL_STORE,
        servers::GROUP,
    ],
    GROUPS,
]);
/// Of `keelson up`; it has every setting there is.
pub const UP: Table = Table(&[
    &[apiserver::UP, apiserver::GROUP, network::GROUP, join::GROUP, admission::GROUP],
    ACCESS,
    &[
        protection::GROUP,
        serving::CONNECTIONS,
        serving::REQUESTS,
        compatible::GROUP,
        apiserver::KUBELETS,
        apiserver::CONTROLLERS,
        AUTOSCALER,
        apiserver::EXTERNAL_STORE,
        servers::GROUP,
    ],
    GROUPS,
]);
/// Of the program as kube-apiserver, whose store is always elsewhere.
pub const KUBE_APISERVER: Table = Table(&[
    &[apiserver::GROUP, admission::GROUP],
    ACCESS,
    &[
        protection::GROUP,
        serving::SHARED,
        serving::CONNECTIONS,
        serving::REQUESTS,
        compatible::GROUP,
        apiserver::KUBELETS,
        apiserver::EXTERNAL_STORE,
    ],
    &[monitoring::LOGGING],
]);

impl Table {
    /// The groups in the order of the help text.
    pub fn groups(self) -> impl Iterator<Item = &'static Group> {
        self.0.iter().flat_map(|groups| groups.iter())
    }

    /// Every setting, in the order of the help text.
    pub fn all(self) -> impl Iterator<Item = &'static Setting> {
        self.groups().flat_map(move |group| self.settings_of(group))
    }

    /// The settings of one of its groups.
    pub fn settings_of(self, group: &'static Group) -> impl Iterator<Item = &'static Setting> {
        let shared = if self.has_api_server() { serving::SHARED.settings } else { &[] };
        group
            .settings
            .iter()
            .map(move |setting| shared.iter().find(|own| own.name == setting.name).unwrap_or(setting))
    }

    /// Whether a setting has a name of etcd's, although the command has no store. Its variable is then meant for an etcd.
    pub fn only_shares(self, setting: &Setting) -> bool {
        serving::SHARED.settings.iter().any(|own| own.name == setting.name) && self.find("data-dir").is_none()
    }

    /// The setting with this name.
    pub fn find(self, name: &str) -> Option<&'static Setting> {
        self.all().find(|setting| setting.name == name)
    }

    /// Whether the API server's settings are among them.
    pub fn has_api_server(self) -> bool {
        self.0.len() > 1
    }
}

/// Every setting of the store, in the order of the help text.
pub fn all() -> impl Iterator<Item = &'static Setting> {
    STORE.all()
}

/// The setting of the store with this name.
pub fn find(name: &str) -> Option<&'static Setting> {
    STORE.find(name)
}

/// The separator of the values of a setting that has all those it is given; `None` if the last one wins.
pub fn separator(setting: &Setting, table: Table) -> Option<char> {
    match setting.name {
        // Their values have commas.
        "tls-sni-cert-key" | "allow-metric-labels" | "agent-arg" => Some(';'),
        "feature-gates" if table.has_api_server() => Some(','),
        name => (setting.kind == Kind::List && find(name).is_none()).then_some(','),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::config::value;

    #[test]
    fn names_are_unique() {
        let mut seen = BTreeSet::new();
        for setting in UP.all() {
            assert!(seen.insert(setting.name), "{} stands twice in the table", setting.name);
        }
    }

    #[test]
    fn each_default_is_a_value_of_its_kind() {
        for setting in UP.all() {
            let parsed = value::parse(setting.kind, setting.default);
            assert!(parsed.is_ok(), "default of {}: {parsed:?}", setting.name);
        }
    }

    #[test]
    fn settings_of_the_api_server_have_its_names() {
        let ours = [
            apiserver::CONTROLLERS.settings,
            AUTOSCALER.settings,
            join::GROUP.settings,
            join::NODE.settings,
            network::GROUP.settings,
        ]
        .concat();
        let is_ours = |setting: &&Setting| ours.iter().any(|own| own.name == setting.name);
        let own = SERVER.all().filter(|setting| find(setting.name).is_none() && !is_ours(setting));
        let upstream: BTreeSet<&str> = include_str!("kube-apiserver-1.37-flags.txt").lines().collect();
        for setting in
            own.filter(|setting| servers::GROUP.settings.iter().all(|own| own.name != setting.name))
        {
            assert!(upstream.contains(setting.name), "{}", setting.name);
        }
    }

    /// The flags that etcd 3.7.3 accepts, read from its flag set. A name missing here breaks somebody's start script.
    #[test]
    fn the_surface_is_etcds() {
        let expected = include_str!("etcd-3.7-flags.txt");
        let ours: BTreeSet<&str> = all()
            .map(|setting| setting.name)
            .chain(retired::IGNORED.iter().copied())
            .chain(["config-file", "version"])
            .collect();
        let theirs: BTreeSet<&str> = expected.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(ours, theirs);
    }
}
