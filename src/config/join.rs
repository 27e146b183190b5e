//! The settings that decide whether a server is part of a cluster that machines join.
//!
//! The data folder decides too, so the start completes them (`crate::join::start`).

use std::net::IpAddr;

use super::Flavor;
use super::apiserver::PEER_SOCKET;
use super::effective::Reader;
use super::error::ConfigError;
use super::given::{Given, Source};

/// The settings of joining.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Join {
    /// Whether the command is `keelson server` or `keelson join`.
    pub is_server: bool,
    /// A flag by which the operator has taken over the store or its peers.
    pub by_hand: Option<&'static str>,
    /// A flag that keeps a new cluster closed, unless `--peer-port` is given.
    pub closed_by: Option<&'static str>,
    /// `--peer-port`, if it was given.
    pub peer_port: Option<u16>,
    /// `--disable-join`.
    pub is_disabled: bool,
    /// The settings that were given, of those that have other defaults in such a cluster.
    pub given: Vec<&'static str>,
    /// Set at the start, if this server has generated peer certificates.
    pub member: Option<Member>,
}

impl Join {
    /// Whether the peer settings are not the operator's, so that the start may generate them.
    pub(crate) fn may_generate_peers(&self) -> bool {
        self.is_server && self.by_hand.is_none()
    }
}

/// A server of a cluster that machines join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Whether it has yet to make the cluster's first tokens.
    pub is_new: bool,
}

/// The settings that have other defaults in a cluster that machines join.
const ADJUSTED: [&str; 3] = ["name", "enable-bootstrap-token-auth", "kubelet-preferred-address-types"];

/// Reads the settings.
pub(super) fn read(given: &Given, flavor: Flavor) -> Result<Join, ConfigError> {
    let read = Reader(given);
    let is_given = |name: &&str| is_chosen(given, name);
    let port = read.text("peer-port");
    let peer_port = (!port.is_empty()).then(|| port.parse::<u16>()).transpose().map_err(|_| {
        let problem = format!("--peer-port={port} is not a port");
        ConfigError::contradiction(problem, "give a port from 0 to 65535")
    })?;
    let by_hand = given.names().filter(|name| is_of_peers(name)).find(is_given);
    let by_hand = by_hand.or(Some("etcd-servers").filter(|name| given.is_changed(name)));
    if let Some(name) = by_hand.filter(|_| peer_port.is_some()) {
        return Err(ConfigError::contradiction(
            format!("--peer-port is for generated peer settings, and --{name} is set"),
            "drop one of the two",
        ));
    }
    let is_local = read.text("bind-address").parse().is_ok_and(|bound: IpAddr| bound.is_loopback());
    let closing = ["disable-join", "tls-cert-file", "client-ca-file"];
    let closed_by = closing.into_iter().find(|name| given.is_changed(name));
    let is_server = matches!(flavor, Flavor::Server { .. });
    Ok(Join {
        is_server,
        by_hand,
        closed_by: closed_by.or(is_local.then_some("bind-address")).filter(|_| is_server),
        peer_port,
        is_disabled: read.switch("disable-join"),
        given: ADJUSTED.into_iter().filter(is_given).collect(),
        member: None,
    })
}

/// Whether the operator has chosen a setting. A file of `keelson config print --all` has the defaults too, among them the socket of
/// an only member.
pub(super) fn is_chosen(given: &Given, name: &str) -> bool {
    match given.source(name) {
        Source::Default => false,
        Source::Flag | Source::Environment => true,
        Source::File => {
            let text = given.value(name).text();
            given.is_changed(name) && (text.contains(',') || !text.ends_with(PEER_SOCKET))
        }
    }
}

/// Whether a setting of the store says where its peers are, or how they are trusted.
fn is_of_peers(name: &str) -> bool {
    let places =
        ["listen-peer-urls", "initial-advertise-peer-urls", "initial-cluster", "initial-cluster-state"];
    places.contains(&name)
        || ["discovery-token", "discovery-srv"].contains(&name)
        || (name.starts_with("peer-") && name != "peer-port")
}
