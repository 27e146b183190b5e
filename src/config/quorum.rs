//! The settings with which servers choose their voters and follow their addresses.
//!
//! # Invariants
//! - A cluster whose peer URLs the operator has configured changes nothing by itself, unless `--voters` asks for it.

use std::net::IpAddr;
use std::time::Duration;

use super::Flavor;
use super::effective::Reader;
use super::error::ConfigError;
use super::given::Given;
use super::url::Url;

/// More voters make every write slower, for a third loss at once that hardly happens.
const VOTERS_AUTO: usize = 5;
/// The most that etcd recommends.
const VOTERS_MAX: usize = 7;
/// Shorter absences are elections and restarts.
const REPLACE_AFTER_MIN: Duration = Duration::from_secs(5);
/// The settings of a cluster that is put together by hand.
const BY_HAND: [&str; 5] = [
    "listen-peer-urls",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "discovery-token",
    "discovery-srv",
];

/// The settings of a server whose `--voters` is not `manual`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    /// The number of voters once there are that many servers.
    pub voters_max: usize,
    /// `--voter-replace-after`.
    pub replace_after: Duration,
    /// `--find-servers-at`; port 0 stands for this server's own peer port.
    pub find_at: Vec<Url>,
    /// Whether the advertised address is the machine's main one, whichever that is at the moment.
    pub follows_address: bool,
}

/// Reads the settings; none if the membership is the operator's business.
pub(super) fn read(given: &Given, flavor: Flavor) -> Result<Option<Quorum>, ConfigError> {
    let read = Reader(given);
    if flavor == Flavor::KubeApiserver {
        return Ok(None);
    }
    let has_store = read.urls("etcd-servers").is_empty();
    let is_by_hand = BY_HAND.iter().any(|name| super::join::is_chosen(given, name));
    let voters_max = match read.text("voters").as_str() {
        "manual" => None,
        "" if is_by_hand || !has_store => None,
        _ if !has_store => {
            return Err(ConfigError::contradiction(
                "--voters is set, and with --etcd-servers this server is no member of a store",
                "drop one of the two",
            ));
        }
        "" | "auto" => Some(VOTERS_AUTO),
        text => {
            Some(text.parse().ok().filter(|count| (1..=VOTERS_MAX).contains(count)).ok_or_else(|| {
                ConfigError::contradiction(
                    format!("--voters: {text:?} is not a number of voters"),
                    format!("give auto, manual or a number from 1 to {VOTERS_MAX}"),
                )
            })?)
        }
    };
    let Some(voters_max) = voters_max else {
        return match ["voter-replace-after", "find-servers-at"].iter().find(|name| given.is_changed(name)) {
            None => Ok(None),
            Some(name) => Err(ConfigError::contradiction(
                format!("--{name} is set, and this server does not manage its quorum"),
                "give --voters=auto, or drop it",
            )),
        };
    };
    let replace_after = read.duration("voter-replace-after");
    if replace_after < REPLACE_AFTER_MIN {
        return Err(ConfigError::contradiction(
            format!("--voter-replace-after={} is too short", read.text("voter-replace-after")),
            format!("give {}s or more", REPLACE_AFTER_MIN.as_secs()),
        ));
    }
    let listens_everywhere =
        read.text("bind-address").parse().is_ok_and(|bound: IpAddr| bound.is_unspecified());
    Ok(Some(Quorum {
        voters_max,
        replace_after,
        find_at: read.list("find-servers-at").iter().map(|text| peer_url(text)).collect::<Result<_, _>>()?,
        follows_address: matches!(flavor, Flavor::Server { .. })
            && !is_by_hand
            && listens_everywhere
            && read.text("advertise-address").is_empty(),
    }))
}

/// An entry of `--find-servers-at`. The scheme is replaced by that of this server's own peer URL.
fn peer_url(text: &str) -> Result<Url, ConfigError> {
    let forms = [format!("https://{text}"), format!("https://{text}:0"), format!("https://[{text}]:0")];
    let is_host = |url: &Url| !url.host().contains(':') || url.host().parse::<IpAddr>().is_ok();
    let mut parsed = forms.iter().filter_map(|form| Url::parse(form).ok());
    parsed.find(|url| !url.host().is_empty() && is_host(url)).ok_or_else(|| {
        ConfigError::contradiction(
            format!("--find-servers-at: {text:?} is not an address"),
            "give HOST or HOST:PEER_PORT, such as 192.0.2.7",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Request, resolve};

    fn quorum(arguments: &[&str]) -> Result<Option<Quorum>, String> {
        let arguments: Vec<String> = arguments.iter().map(|word| (*word).to_owned()).collect();
        match resolve(&arguments, &[], Flavor::Server { terminal: false }) {
            Ok(Request::Run(resolved)) => Ok(resolved.config.api_server.expect("a server").quorum),
            Ok(other) => panic!("{other:?}"),
            Err(error) => Err(error.to_string()),
        }
    }

    #[test]
    fn a_cluster_made_by_hand_is_left_alone_unless_it_asks() {
        let voters = |arguments: &[&str]| quorum(arguments).unwrap().map(|quorum| quorum.voters_max);
        let by_hand = "--listen-peer-urls=http://127.0.0.1:2380";
        assert_eq!(voters(&[]), Some(5));
        assert_eq!(voters(&["--voters=manual"]), None);
        assert_eq!(voters(&[by_hand]), None);
        assert_eq!(voters(&[by_hand, "--voters=3"]), Some(3));
        assert_eq!(voters(&["--etcd-servers=http://127.0.0.1:2379"]), None);
    }

    #[test]
    fn only_an_address_that_nobody_gave_is_followed() {
        let follows = |arguments: &[&str]| quorum(arguments).unwrap().unwrap().follows_address;
        assert!(follows(&[]));
        assert!(!follows(&["--advertise-address=192.0.2.7"]));
        assert!(!follows(&["--bind-address=192.0.2.7"]));
    }

    #[test]
    fn servers_are_found_by_host_with_or_without_a_port() {
        let found =
            quorum(&["--find-servers-at=192.0.2.7,b:2381,2001:db8::1,[2001:db8::2]:9"]).unwrap().unwrap();
        let found: Vec<_> = found.find_at.iter().map(|url| (url.host(), url.port())).collect();
        assert_eq!(found, [("192.0.2.7", 0), ("b", 2381), ("2001:db8::1", 0), ("2001:db8::2", 9)]);
    }

    #[test]
    fn wrong_settings_are_named() {
        for (arguments, words) in [
            (&["--voters=0"][..], "--voters: \"0\""),
            (&["--voters=8"], "--voters: \"8\""),
            (&["--voters=3", "--etcd-servers=http://127.0.0.1:2379"], "no member of a store"),
            (&["--voter-replace-after=1s"], "too short"),
            (&["--voters=manual", "--voter-replace-after=1m"], "does not manage its quorum"),
            (&["--find-servers-at=https://a:1"], "is not an address"),
            (&["--find-servers-at=a:port"], "is not an address"),
        ] {
            let error = quorum(arguments).unwrap_err();
            assert!(error.contains(words), "{arguments:?}: {error}");
        }
    }
}
