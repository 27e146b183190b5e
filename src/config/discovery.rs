//! The `--discovery-*` settings: finding the initial members by a discovery service or by DNS.
//!
//! The two exclude each other and `--initial-cluster`, and matter at a first start only.
//!
//! Source: etcd server/embed/config.go (`Validate`, `PeerURLsMapAndToken`).

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use super::effective::Reader;
use super::error::ConfigError;
use super::given::Given;

/// Where the first members are found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Discovery {
    /// At a discovery service, where each enters itself.
    Service(Box<Service>),
    /// In SRV records.
    Dns {
        /// The domain.
        domain: String,
        /// Put behind the name of the service.
        suffix: String,
    },
}

/// A discovery service: any cluster with the etcd v3 API, and how it is reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Service {
    /// The cluster's name there.
    pub token: String,
    /// Its members, any of them.
    pub endpoints: Vec<String>,
    /// Limit for connecting.
    pub dial_timeout: Duration,
    /// Limit for one request.
    pub request_timeout: Duration,
    /// How long a connection may be silent.
    pub keepalive_time: Duration,
    /// How long the answer to a ping may take.
    pub keepalive_timeout: Duration,
    /// Endpoints without a scheme are plain.
    pub insecure_transport: bool,
    /// Trust any certificate.
    pub skip_verify: bool,
    /// Certificate shown.
    pub cert: Option<PathBuf>,
    /// Its key.
    pub key: Option<PathBuf>,
    /// Who signs the service's certificates.
    pub ca: Option<PathBuf>,
    /// User and password.
    pub user: Option<(String, Secret)>,
}

/// A text that is not for logs.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// Reads and checks the settings, with a remark for each that has no meaning without others.
pub(super) fn parse(given: &Given, remarks: &mut Vec<String>) -> Result<Option<Discovery>, ConfigError> {
    let read = Reader(given);
    let text = |name: &str| read.text(name);
    let (token, endpoints) = (text("discovery-token"), read.list("discovery-endpoints"));
    let domain = text("discovery-srv");
    let chosen: Vec<&str> = [
        ("initial-cluster", text("initial-cluster").is_empty()),
        ("discovery-endpoints", endpoints.is_empty()),
        ("discovery-srv", domain.is_empty()),
    ]
    .into_iter()
    .filter(|(_, is_empty)| !is_empty)
    .map(|(name, _)| name)
    .collect();
    if let [first, second, ..] = chosen[..] {
        return Err(ConfigError::contradiction(
            format!("--{first} and --{second} are both set"),
            "choose one of --initial-cluster, --discovery-endpoints and --discovery-srv",
        ));
    }
    if token.is_empty() != endpoints.is_empty() {
        let (set, missing) = if token.is_empty() { ("endpoints", "token") } else { ("token", "endpoints") };
        return Err(ConfigError::contradiction(
            format!("--discovery-{set} is set and --discovery-{missing} is not"),
            "give both --discovery-token and --discovery-endpoints",
        ));
    }
    let pointless = |belongs: &dyn Fn(&str) -> bool, without: &str, remarks: &mut Vec<String>| {
        for name in given.names().filter(|name| belongs(name)) {
            if given.value(name) != Given::default().value(name) {
                remarks.push(format!("--{name} has no effect without --{without}"));
            }
        }
    };
    if endpoints.is_empty() {
        let belongs = |name: &str| {
            name.strip_prefix("discovery-")
                .is_some_and(|rest| !matches!(rest, "srv" | "srv-name" | "fallback"))
        };
        pointless(&belongs, "discovery-endpoints", remarks);
    }
    if domain.is_empty() {
        pointless(&|name| name == "discovery-srv-name", "discovery-srv", remarks);
        return Ok(
            (!endpoints.is_empty()).then(|| Discovery::Service(Box::new(service(&read, token, endpoints))))
        );
    }
    Ok(Some(Discovery::Dns { domain, suffix: text("discovery-srv-name") }))
}

fn service(read: &Reader<'_>, token: String, endpoints: Vec<String>) -> Service {
    let password = read.text("discovery-password");
    let user = match read.text("discovery-user") {
        user if user.is_empty() => None,
        user => Some(match user.split_once(':') {
            Some((name, secret)) if password.is_empty() => (name.to_owned(), Secret(secret.to_owned())),
            _ => (user, Secret(password)),
        }),
    };
    Service {
        token,
        endpoints,
        dial_timeout: read.duration("discovery-dial-timeout"),
        request_timeout: read.duration("discovery-request-timeout"),
        keepalive_time: read.duration("discovery-keepalive-time"),
        keepalive_timeout: read.duration("discovery-keepalive-timeout"),
        insecure_transport: read.switch("discovery-insecure-transport"),
        skip_verify: read.switch("discovery-insecure-skip-tls-verify"),
        cert: read.path("discovery-cert"),
        key: read.path("discovery-key"),
        ca: read.path("discovery-cacert"),
        user,
    }
}

/// The setting behind a key of etcd's map `discovery-config`, such as `client.secure.cert`.
pub(super) fn setting_of(path: &str) -> Option<&'static str> {
    Some(match path {
        "token" => "discovery-token",
        "client.endpoints" => "discovery-endpoints",
        "client.dial-timeout" => "discovery-dial-timeout",
        "client.request-timeout" => "discovery-request-timeout",
        "client.keepalive-time" => "discovery-keepalive-time",
        "client.keepalive-timeout" => "discovery-keepalive-timeout",
        "client.secure.insecure-transport" => "discovery-insecure-transport",
        "client.secure.insecure-skip-tls-verify" => "discovery-insecure-skip-tls-verify",
        "client.secure.cert" => "discovery-cert",
        "client.secure.key" => "discovery-key",
        "client.secure.cacert" => "discovery-cacert",
        "client.auth.username" => "discovery-user",
        "client.auth.password" => "discovery-password",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::resolved;

    #[test]
    fn a_service_is_read_with_its_defaults_and_its_secret_is_not_shown() {
        let config = resolved(&[
            "--name=a",
            "--discovery-token=t",
            "--discovery-endpoints=http://d:1,http://d:2",
            "--discovery-user=root:swordfish",
        ])
        .unwrap()
        .config;
        let Some(Discovery::Service(service)) = &config.cluster.discovery else { panic!("{config:?}") };
        assert_eq!(service.endpoints, ["http://d:1", "http://d:2"]);
        assert_eq!(service.dial_timeout, Duration::from_secs(2));
        assert_eq!(service.user, Some(("root".to_owned(), Secret("swordfish".to_owned()))));
        assert!(!format!("{config:?}").contains("swordfish"));
        // Ids are worked out from it, as in etcd.
        assert_eq!(config.cluster.token, "t");
        assert_eq!(config.cluster.initial_members.len(), 1);
    }

    #[test]
    fn dns_is_read() {
        let config = resolved(&["--discovery-srv=example.com", "--discovery-srv-name=blue"]).unwrap().config;
        let wanted = Discovery::Dns { domain: "example.com".to_owned(), suffix: "blue".to_owned() };
        assert_eq!(config.cluster.discovery, Some(wanted));
        assert_eq!(config.cluster.token, "etcd-cluster");
    }

    #[test]
    fn options_of_nothing_are_remarked() {
        let check = |argument: &str, without: &str| {
            let remarks = resolved(&[argument]).unwrap().remarks;
            assert!(remarks.iter().any(|remark| remark.ends_with(without)), "{argument}: {remarks:?}");
        };
        check("--discovery-cert=c", "no effect without --discovery-endpoints");
        check("--discovery-user=u", "no effect without --discovery-endpoints");
        check("--discovery-srv-name=n", "no effect without --discovery-srv");
    }
}
