//! The proxy for a destination, by `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`.
//!
//! # Invariants
//! - `localhost` and loopback addresses are never proxied.
//! - `NO_PROXY` is compared with the host as it is written; no name is resolved for it.
//! - A proxy's password is in no log and no error.
//!
//! Source: Go, `net/http` (`ProxyFromEnvironment`); k8s.io/apimachinery `util/net` (`NewProxierWithNoProxyCIDR`).

use std::fmt;
use std::net::IpAddr;

use keelson_schema::go::ip;
use keelson_schema::go::url::Url;
use percent_encoding::percent_decode_str;

/// The way to a peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Route {
    /// As the environment says.
    #[default]
    Environment,
    /// Without a proxy.
    Direct,
    /// Through this proxy, whatever the destination: a kubeconfig's `proxy-url`.
    Through(Proxy),
}

/// The protocol towards a proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ProxyScheme {
    /// HTTP.
    Http,
    /// HTTP over TLS.
    Https,
    /// SOCKS 5; the proxy resolves names.
    Socks5,
}

/// A proxy server.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Proxy {
    /// Its protocol.
    pub scheme: ProxyScheme,
    /// A name or an address.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// User name and password.
    pub login: Option<(String, String)>,
}

/// The proxy settings of an environment.
#[derive(Clone, Debug, Default)]
pub struct Proxies {
    http: Option<Proxy>,
    https: Option<Proxy>,
    exemptions: Vec<Exemption>,
}

/// An entry of `NO_PROXY`. An empty port matches all.
#[derive(Clone, Debug)]
enum Exemption {
    All,
    Range { first: IpAddr, bits: u8 },
    Address { address: IpAddr, port: String },
    Domain { name: String, subdomains_only: bool, port: String },
}

impl Proxy {
    /// Reads a URL of the scheme http, https, socks5 or socks5h.
    pub(super) fn from_url(text: &str) -> Option<Proxy> {
        let url = Url::parse(text).ok()?;
        let (scheme, usual_port) = match url.scheme.as_str() {
            "http" => (ProxyScheme::Http, 80),
            "https" => (ProxyScheme::Https, 443),
            "socks5" | "socks5h" => (ProxyScheme::Socks5, 1080),
            _ => return None,
        };
        let (host, port) = url.host_and_port();
        let port = if port.is_empty() { usual_port } else { port.parse().ok()? };
        // Go dials this machine for an empty host, as in `:3128`.
        let host = if host.is_empty() { "localhost" } else { host };
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let login = url.user.as_deref().map(|user| {
            let (name, password) = user.split_once(':').unwrap_or((user, ""));
            (decoded(name), decoded(password))
        });
        (!url.host.is_empty()).then(|| Proxy { scheme, host: host.to_owned(), port, login })
    }

    /// Reads a variable: a URL, or one without `http://`. Go speaks HTTP to a proxy of an unknown scheme.
    fn from_variable(text: &str) -> Option<Proxy> {
        let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
        Proxy::from_url(text).or_else(|| Proxy::from_url(&format!("http://{rest}")))
    }
}

/// Omits the login.
impl fmt::Debug for Proxy {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_tuple("Proxy").field(&self.scheme).field(&self.host).field(&self.port).finish()
    }
}

impl Proxies {
    /// Reads the variables, each in capitals or else in small letters.
    ///
    /// As in Go, a proxy that is no URL is ignored, and a URL without a usable host and port makes the calls fail.
    pub fn from_environment(variable: impl Fn(&str) -> Option<String>) -> Proxies {
        let value = |name: &str| {
            let set = |name: &str| variable(name).filter(|value| !value.is_empty());
            set(name).or_else(|| set(&name.to_ascii_lowercase()))
        };
        let proxy = |name: &str| {
            let text = value(name)?;
            Proxy::from_variable(&text).or_else(|| {
                tracing::warn!("{name} is malformed: give a URL such as http://proxy.example:3128");
                let nowhere = Proxy { scheme: ProxyScheme::Http, host: String::new(), port: 80, login: None };
                Url::parse(&text).is_ok().then_some(nowhere)
            })
        };
        let exemptions = value("NO_PROXY").unwrap_or_default().to_lowercase();
        let exemptions = exemptions.split(',').filter_map(|entry| Exemption::parse(entry.trim())).collect();
        Proxies { http: proxy("HTTP_PROXY"), https: proxy("HTTPS_PROXY"), exemptions }
    }

    /// The proxy for a request with or without TLS. An IPv6 `host` has no brackets.
    pub fn select(&self, is_secure: bool, host: &str, port: u16) -> Option<&Proxy> {
        let proxy = if is_secure { &self.https } else { &self.http };
        proxy.as_ref().filter(|_| !self.is_exempt(host, port))
    }

    /// Whether a destination is reached without a proxy in any case.
    pub(super) fn is_exempt(&self, host: &str, port: u16) -> bool {
        let address = ip::parse(host).ok().map(|(address, _zone)| address.to_canonical());
        let (name, port) = (host.to_ascii_lowercase(), port.to_string());
        host == "localhost"
            || address.is_some_and(|address| address.is_loopback())
            || self.exemptions.iter().any(|exemption| exemption.covers(&name, address, &port))
    }
}

impl Exemption {
    fn parse(entry: &str) -> Option<Exemption> {
        if entry == "*" {
            return Some(Exemption::All);
        }
        if let Ok((first, bits)) = ip::parse_range(&without_leading_zeros(entry)) {
            return Some(match (first.to_canonical(), bits.checked_sub(96)) {
                (mapped @ IpAddr::V4(_), Some(bits)) => Exemption::Range { first: mapped, bits },
                _ => Exemption::Range { first, bits },
            });
        }
        let (host, port) = host_and_port(entry);
        let port = port.to_owned();
        if let Ok((address, "")) = ip::parse(host) {
            return Some(Exemption::Address { address: address.to_canonical(), port });
        }
        let parent = host.strip_prefix("*.").or_else(|| host.strip_prefix('.'));
        let name = parent.unwrap_or(host).to_owned();
        (!host.is_empty()).then_some(Exemption::Domain { name, subdomains_only: parent.is_some(), port })
    }

    /// `address` is that of a `host` that is not a name.
    fn covers(&self, host: &str, address: Option<IpAddr>, asked_port: &str) -> bool {
        let is_port = |port: &str| port.is_empty() || port == asked_port;
        match (self, address) {
            (Exemption::All, _) => true,
            (Exemption::Range { first, bits }, Some(asked)) => {
                shared_bits(*first, asked).is_some_and(|shared| shared >= u32::from(*bits))
            }
            (Exemption::Address { address, port }, Some(asked)) => *address == asked && is_port(port),
            (Exemption::Domain { name, subdomains_only, port }, None) => {
                let is_within = |front: &str| front.ends_with('.') || front.is_empty() && !subdomains_only;
                host.strip_suffix(name.as_str()).is_some_and(is_within) && is_port(port)
            }
            _ => false,
        }
    }
}

/// The length of the common prefix of two addresses of one family.
fn shared_bits(one: IpAddr, other: IpAddr) -> Option<u32> {
    match (one, other) {
        (IpAddr::V4(one), IpAddr::V4(other)) => Some((one.to_bits() ^ other.to_bits()).leading_zeros()),
        (IpAddr::V6(one), IpAddr::V6(other)) => Some((one.to_bits() ^ other.to_bits()).leading_zeros()),
        _ => None,
    }
}

/// Splits `host:port` and `[host]:port`; anything else is a host.
fn host_and_port(entry: &str) -> (&str, &str) {
    let split = entry.rsplit_once(':').and_then(|(host, port)| match host.strip_prefix('[') {
        Some(inner) => Some((inner.strip_suffix(']')?, port)),
        None => (!host.contains(':')).then_some((host, port)),
    });
    split.unwrap_or((entry, ""))
}

/// Kubernetes reads `010.0.0.0/08` as `10.0.0.0/8`.
fn without_leading_zeros(range: &str) -> String {
    let number = |part: &str| {
        let digits = part.bytes().take_while(u8::is_ascii_digit).count();
        let zeros = part.bytes().take_while(|byte| *byte == b'0').count();
        part[zeros.min(digits.saturating_sub(1))..].to_owned()
    };
    range.split_inclusive(['.', '/']).map(number).collect()
}
