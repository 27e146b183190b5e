//! The settings of the API server's port: TLS, connections, HTTP filters and shutdown.
//!
//! # Invariants
//! - A TLS setting is never widened: of the versions, suites and groups that it allows, those that rustls has are used.
//!
//! Source: k8s.io/apiserver `server/options` (`serving.go`, `server_run_options.go`); k8s.io/component-base `cli/flag`.

use std::num::NonZeroU64;
use std::time::Duration;

use http::HeaderValue;
use keelson_apiserver::edge::{OriginPattern, Policy};
use keelson_edge::tls::{self, NamedCertificate, TlsVersion};

use super::effective::Reader;
use super::error::ConfigError;
use super::given::Given;
use super::kubernetes_gates::KubernetesGates;

/// The key exchange groups that Go has and rustls lacks: P-521 and SecP384r1MLKEM1024.
const GROUPS_OF_GO_ALONE: [u16; 2] = [25, 4589];
/// The largest `--goaway-chance`.
const GOAWAY_CHANCE_MAX: f64 = 0.02;

/// The settings of the port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Serving {
    /// `--tls-min-version`.
    pub tls_min: TlsVersion,
    /// `--tls-cipher-suites`; empty for all.
    pub cipher_suites: Vec<String>,
    /// `--tls-curve-preferences`; empty for all.
    pub key_exchange_groups: Vec<u16>,
    /// `--tls-sni-cert-key`.
    pub named_certificates: Vec<NamedCertificate>,
    /// `--disable-http2-serving`.
    pub http1_only: bool,
    /// `--http2-max-streams-per-connection`; `None` for the default.
    pub streams_max: Option<u32>,
    /// `--permit-port-sharing`.
    pub shares_port: bool,
    /// `--max-connection-bytes-per-sec`.
    pub connection_rate: Option<NonZeroU64>,
    /// `--request-timeout`.
    pub request_time: Duration,
    /// `--shutdown-delay-duration`.
    pub shutdown_delay: Duration,
    /// `--external-hostname`, with or without a port.
    pub external_host: Option<String>,
    /// The optional HTTP filters.
    pub policy: Policy,
}

/// Reads the settings, and adds remarks about values that allow more than can be served.
pub(super) fn read(
    given: &Given,
    gates: &KubernetesGates,
    remarks: &mut Vec<String>,
) -> Result<Serving, ConfigError> {
    let read = Reader(given);
    let tls_min = match read.text("tls-min-version").as_str() {
        "TLS1.3" | "VersionTLS13" => TlsVersion::Tls13,
        old @ ("VersionTLS10" | "VersionTLS11") => {
            remarks.push(format!(
                "--tls-min-version={old} is taken for VersionTLS12: older versions are not implemented"
            ));
            TlsVersion::Tls12
        }
        _ => TlsVersion::Tls12,
    };
    let request_time = read.duration("request-timeout");
    if request_time.is_zero() {
        let problem = "--request-timeout is 0, so that every request would time out";
        return Err(ConfigError::contradiction(problem, "give a duration above 0, such as 1m"));
    }
    let positive = |name: &str| u64::try_from(read.signed(name)).ok().and_then(NonZeroU64::new);
    let streams_max = positive("http2-max-streams-per-connection");
    Ok(Serving {
        tls_min,
        cipher_suites: cipher_suites(&read, tls_min)?,
        key_exchange_groups: key_exchange_groups(&read, remarks)?,
        named_certificates: named_certificates(&read.text("tls-sni-cert-key"))?,
        http1_only: read.switch("disable-http2-serving"),
        streams_max: streams_max.map(|streams| u32::try_from(streams.get()).unwrap_or(u32::MAX)),
        shares_port: read.switch("permit-port-sharing"),
        connection_rate: positive("max-connection-bytes-per-sec"),
        request_time,
        shutdown_delay: read.duration("shutdown-delay-duration"),
        external_host: Some(read.text("external-hostname")).filter(|host| !host.is_empty()),
        policy: Policy {
            origins: origins(&read)?,
            strict_transport_security: strict_transport_security(&read)?,
            goaway_chance: goaway_chance(&read.text("goaway-chance"))?,
            drains_unauthenticated: gates.is_enabled("UnauthenticatedHTTP2DOSMitigation"),
            compresses: gates.is_enabled("APIResponseCompression"),
            compresses_watch_lists: gates.is_enabled("WatchListCompression"),
            sends_retry_after: read.switch("shutdown-send-retry-after"),
            watch_grace: read.duration("shutdown-watch-termination-grace-period"),
        },
    })
}

fn cipher_suites(read: &Reader<'_>, tls_min: TlsVersion) -> Result<Vec<String>, ConfigError> {
    let names = read.list("tls-cipher-suites");
    if let Some(unknown) = names.iter().find(|name| !tls::is_cipher_suite(name)) {
        return Err(ConfigError::contradiction(
            format!("--tls-cipher-suites: Cipher suite {unknown} not supported or doesn't exist"),
            format!("give some of {}", tls::supported_cipher_suites()),
        ));
    }
    // The suites of TLS 1.3 are not configurable. Unlike etcd, kube-apiserver takes the list all the same.
    Ok(if tls_min == TlsVersion::Tls13 { Vec::new() } else { names })
}

fn key_exchange_groups(read: &Reader<'_>, remarks: &mut Vec<String>) -> Result<Vec<u16>, ConfigError> {
    let wrong = |problem: String| {
        ConfigError::contradiction(
            format!("--tls-curve-preferences: {problem}"),
            "give some of 23, 24, 29, 4587, 4588",
        )
    };
    let mut groups = Vec::new();
    for text in read.list("tls-curve-preferences") {
        let is_known = |group: &u16| tls::is_supported_group(*group) || GROUPS_OF_GO_ALONE.contains(group);
        match text.parse().ok().filter(is_known) {
            None => return Err(wrong(format!("curve preference {text} is not supported"))),
            Some(group) if groups.contains(&group) => {
                return Err(wrong(format!("duplicate curve preference {group}")));
            }
            Some(group) => groups.push(group),
        }
    }
    let (usable, missing): (Vec<u16>, Vec<u16>) =
        groups.into_iter().partition(|group| tls::is_supported_group(*group));
    if !missing.is_empty() {
        if usable.is_empty() {
            return Err(wrong(format!("none of {missing:?} is implemented")));
        }
        remarks.push(format!(
            "--tls-curve-preferences: {missing:?} is not implemented; the other groups are used"
        ));
    }
    Ok(usable)
}

fn named_certificates(text: &str) -> Result<Vec<NamedCertificate>, ConfigError> {
    let named = |entry: &str| {
        let items = |text: &str| text.split(',').map(|item| item.trim().to_owned()).collect::<Vec<_>>();
        let (files, names) =
            entry.split_once(':').map_or((entry, Vec::new()), |(files, names)| (files, items(names)));
        match items(files).as_slice() {
            [cert_file, key_file] if names.iter().all(|name| !name.is_empty()) => {
                Ok(NamedCertificate { cert_file: cert_file.into(), key_file: key_file.into(), names })
            }
            _ => Err(ConfigError::contradiction(
                format!("--tls-sni-cert-key: {entry:?} is not a certificate and a key with optional names"),
                "write example.crt,example.key or example.crt,example.key:example.com,*.example.com",
            )),
        }
    };
    text.split(';').filter(|entry| !entry.is_empty()).map(named).collect()
}

fn origins(read: &Reader<'_>) -> Result<Vec<OriginPattern>, ConfigError> {
    let pattern = |text: &String| {
        OriginPattern::new(text).map_err(|why| {
            ConfigError::contradiction(
                format!("--cors-allowed-origins has an invalid regular expression {text:?}: {why}"),
                r"write for example //example\.com(:|$)",
            )
        })
    };
    read.list("cors-allowed-origins").iter().map(pattern).collect()
}

fn strict_transport_security(read: &Reader<'_>) -> Result<Option<HeaderValue>, ConfigError> {
    let directives = read.list("strict-transport-security-directives");
    let is_valid = |directive: &String| match directive.split_once('=') {
        Some((name, age)) => name == "max-age" && !age.contains('='),
        None => directive == "includeSubDomains" || directive == "preload",
    };
    match HeaderValue::from_str(&directives.join("; ")) {
        Ok(value) if directives.iter().all(is_valid) => Ok(Some(value).filter(|value| !value.is_empty())),
        _ => Err(ConfigError::contradiction(
            format!("--strict-transport-security-directives: {:?} is invalid", directives.join(",")),
            "give some of max-age=SECONDS, includeSubDomains, preload",
        )),
    }
}

/// The chance in parts of 2^32.
fn goaway_chance(text: &str) -> Result<u32, ConfigError> {
    let chance = text.parse::<f64>().ok().filter(|chance| (0.0..=GOAWAY_CHANCE_MAX).contains(chance));
    chance.map(|chance| (chance * f64::from(u32::MAX)).ceil() as u32).ok_or_else(|| {
        ConfigError::contradiction(
            format!("--goaway-chance: {text:?} is not a number from 0 to {GOAWAY_CHANCE_MAX}"),
            "give for example 0.001",
        )
    })
}
