//! SRV records: which servers a DNS domain names for a service.
//!
//! The query runs on a thread of its own, so that callers with and without a runtime can ask.
//!
//! # Invariants
//! - Records come in rising priority.
//! - A name is asked for as it stands, never with a search domain put behind it.
//!
//! Source: RFC 2782; etcd client/pkg/srv/srv.go for the names of the services.

use std::net::SocketAddr;
use std::thread;

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{ConnectionConfig, NameServerConfig, ResolverConfig};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::{Name, RData, RecordType};

/// Names the DNS server to ask for SRV records, as `address:port`, instead of those of `/etc/resolv.conf`.
pub const NAMESERVER_VARIABLE: &str = "KEELSON_NAMESERVER";

/// One server of a service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    /// Lower ones come first.
    pub priority: u16,
    /// Its host, with the dot at the end.
    pub target: String,
    /// Its port.
    pub port: u16,
}

impl Record {
    /// The host without the dot at the end.
    pub fn host(&self) -> &str {
        self.target.trim_end_matches('.')
    }
}

/// Why there are no records.
#[derive(Clone, Debug, thiserror::Error)]
#[error("lookup {name}: {reason}")]
pub struct LookupError {
    /// What was asked for.
    pub name: String,
    /// What came back.
    pub reason: String,
}

/// Who answers questions for SRV records.
pub trait Lookup {
    /// The records of a name, the most wanted first; never none.
    ///
    /// # Errors
    /// No answer, or no records.
    fn srv(&self, name: &str) -> Result<Vec<Record>, LookupError>;
}

/// The DNS servers of this machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemDns;

impl Lookup for SystemDns {
    fn srv(&self, name: &str) -> Result<Vec<Record>, LookupError> {
        let failed = |reason: String| LookupError { name: name.to_owned(), reason };
        let nameserver = std::env::var(NAMESERVER_VARIABLE).ok().filter(|text| !text.is_empty());
        thread::scope(|scope| {
            let asking = scope.spawn(|| {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
                let runtime = runtime.map_err(|error| error.to_string())?;
                runtime.block_on(ask(name, nameserver.as_deref()))
            });
            asking.join().unwrap_or_else(|_| Err("the resolver ended by a panic".to_owned()))
        })
        .map_err(failed)
    }
}

async fn ask(name: &str, nameserver: Option<&str>) -> Result<Vec<Record>, String> {
    let resolver = resolver(nameserver)?;
    let mut absolute = Name::from_ascii(name).map_err(|error| error.to_string())?;
    absolute.set_fqdn(true);
    let answer = resolver.lookup(absolute, RecordType::SRV).await.map_err(|error| {
        // Two words say more than the whole of an empty answer does.
        if error.is_no_records_found() { "no such host".to_owned() } else { error.to_string() }
    })?;
    let mut records: Vec<Record> = answer
        .answers()
        .iter()
        .filter_map(|record| match &record.data {
            RData::SRV(srv) => {
                Some(Record { priority: srv.priority, target: srv.target.to_ascii(), port: srv.port })
            }
            _ => None,
        })
        .collect();
    records.sort();
    if records.is_empty() { Err("the answer has no SRV record".to_owned()) } else { Ok(records) }
}

fn resolver(nameserver: Option<&str>) -> Result<TokioResolver, String> {
    let builder = match nameserver {
        None => TokioResolver::builder_tokio().map_err(|error| format!("read /etc/resolv.conf: {error}"))?,
        Some(text) => {
            let address: SocketAddr =
                text.parse().map_err(|_| format!("{NAMESERVER_VARIABLE}={text} is not address:port"))?;
            let connections = [ConnectionConfig::udp(), ConnectionConfig::tcp()].map(|mut connection| {
                connection.port = address.port();
                connection
            });
            let server = NameServerConfig::new(address.ip(), true, connections.into());
            let config = ResolverConfig::from_name_servers(vec![server]);
            TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
        }
    };
    builder.build().map_err(|error| error.to_string())
}

/// The name under which DNS has a service with this suffix, with or without TLS: `_etcd-client-ssl-blue._tcp.example.com`.
pub fn service_name(service: &str, secure: bool, suffix: &str, domain: &str) -> String {
    let secure = if secure { "-ssl" } else { "" };
    let dash = if suffix.is_empty() { "" } else { "-" };
    format!("_{service}{secure}{dash}{suffix}._tcp.{domain}")
}

/// The endpoints that a domain names for clients, those with TLS first.
///
/// # Errors
/// Neither service has records: both answers.
pub(crate) fn client_endpoints(
    dns: &dyn Lookup,
    domain: &str,
    suffix: &str,
) -> Result<Vec<String>, [LookupError; 2]> {
    let ask = |secure| dns.srv(&service_name("etcd-client", secure, suffix, domain));
    let urls = |scheme: &'static str, records: Vec<Record>| {
        records.into_iter().map(move |record| format!("{scheme}://{}:{}", record.target, record.port))
    };
    match (ask(true), ask(false)) {
        (Err(secure), Err(plain)) => Err([secure, plain]),
        (secure, plain) => Ok(urls("https", secure.unwrap_or_default())
            .chain(urls("http", plain.unwrap_or_default()))
            .collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Zone(&'static [(&'static str, &'static str, u16)]);

    impl Lookup for Zone {
        fn srv(&self, name: &str) -> Result<Vec<Record>, LookupError> {
            let records: Vec<Record> = self
                .0
                .iter()
                .filter(|(of, ..)| *of == name)
                .map(|(_, target, port)| Record { priority: 0, target: (*target).to_owned(), port: *port })
                .collect();
            let none = LookupError { name: name.to_owned(), reason: "no such host".to_owned() };
            if records.is_empty() { Err(none) } else { Ok(records) }
        }
    }

    #[test]
    fn both_services_of_a_domain_count_and_one_is_enough() {
        let zone = Zone(&[
            ("_etcd-client._tcp.example.com", "a.example.com.", 1),
            ("_etcd-client-ssl._tcp.example.com", "b.example.com.", 2),
            ("_etcd-client-blue._tcp.example.com", "c.example.com.", 3),
        ]);
        let found = client_endpoints(&zone, "example.com", "").unwrap();
        assert_eq!(found, ["https://b.example.com.:2", "http://a.example.com.:1"]);
        assert_eq!(client_endpoints(&zone, "example.com", "blue").unwrap(), ["http://c.example.com.:3"]);
        let [secure, plain] = client_endpoints(&zone, "example.org", "red").unwrap_err();
        assert_eq!(secure.name, "_etcd-client-ssl-red._tcp.example.org");
        assert_eq!(plain.to_string(), "lookup _etcd-client-red._tcp.example.org: no such host");
    }
}
