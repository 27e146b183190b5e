//! The first members as DNS names them: SRV records of the services `etcd-server-ssl` and `etcd-server`.
//!
//! # Invariants
//! - The record that leads to an address this member advertises is this member.
//! - Each other record is a member with a number for a name, and both services count.
//!
//! Source: etcd client/pkg/srv/srv.go. Differs in one thing: numbers are not given again for the second service, where etcd makes
//! one member of two.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};

use keelson_ctl::srv::{Lookup, Record, service_name};

use crate::config::url::{self, Url};
use crate::server::StartError;

/// The members, each with its URLs.
pub(super) type Members = Vec<(String, Vec<Url>)>;

/// What is looked for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted<'a> {
    /// The domain.
    pub(super) domain: &'a str,
    /// Suffix of the service's name.
    pub(super) suffix: &'a str,
    /// This member.
    pub(super) name: &'a str,
    /// Where it is reached.
    pub(super) advertised: &'a [Url],
}

/// The first address of a host and a port, as this machine resolves it.
pub(super) fn system_addresses(host: &str, port: u16) -> Option<SocketAddr> {
    (host.trim_start_matches('[').trim_end_matches(']'), port).to_socket_addrs().ok()?.next()
}

/// Asks for both services and names who is found.
pub(super) fn members(
    dns: &impl Lookup,
    address: impl Fn(&str, u16) -> Option<SocketAddr>,
    wanted: &Wanted<'_>,
) -> Result<Members, StartError> {
    let mut own = BTreeMap::new();
    for url in wanted.advertised {
        let found = address(url.host(), url.port()).ok_or_else(|| {
            StartError::new(
                format!("--initial-advertise-peer-urls: the host of {url} has no address"),
                "give an address under which the others reach this member",
            )
        })?;
        own.insert(found, url);
    }
    let mut found: BTreeMap<String, Vec<Url>> = BTreeMap::new();
    let mut problems = Vec::new();
    let mut number = 0;
    for (scheme, secure) in [("https", true), ("http", false)] {
        let service = service_name("etcd-server", secure, wanted.suffix, wanted.domain);
        let records = match dns.srv(&service) {
            Ok(records) => records,
            Err(error) => {
                problems.push(error.to_string());
                continue;
            }
        };
        for record in records {
            match member(&record, scheme, &own, &address) {
                Ok((url, is_own)) => {
                    tracing::info!(service, %url, own = is_own, "found a member in DNS");
                    let name = if is_own {
                        wanted.name.to_owned()
                    } else {
                        number += 1;
                        (number - 1).to_string()
                    };
                    found.entry(name).or_default().push(url);
                }
                Err(problem) => problems.push(format!("{service}: {problem}")),
            }
        }
    }
    for problem in &problems {
        tracing::warn!(problem, "looking for members in DNS");
    }
    let failed = |problem: String, remedy: String| {
        let seen = if problems.is_empty() { String::new() } else { format!(" ({})", problems.join("; ")) };
        Err(StartError::new(format!("{problem}{seen}"), remedy))
    };
    let example = service_name("etcd-server", false, wanted.suffix, wanted.domain);
    if found.is_empty() {
        return failed(
            format!("--discovery-srv: DNS names no member under {:?}", wanted.domain),
            format!("add SRV records of {example}, one for each member; `dig SRV {example}` shows them"),
        );
    }
    if !found.contains_key(wanted.name) {
        let listed: Vec<String> = found.values().flatten().map(ToString::to_string).collect();
        return failed(
            format!(
                "--discovery-srv: no SRV record leads to {}, where this member, {:?}, is reached; they lead to {}",
                url::join(wanted.advertised),
                wanted.name,
                listed.join(",")
            ),
            "make --initial-advertise-peer-urls the address and port of one of them".to_owned(),
        );
    }
    Ok(found
        .into_iter()
        .map(|(name, mut urls)| {
            urls.sort();
            (name, urls)
        })
        .collect())
}

/// The URL of a record, and whether it is this member's.
fn member(
    record: &Record,
    scheme: &str,
    own: &BTreeMap<SocketAddr, &Url>,
    address: impl Fn(&str, u16) -> Option<SocketAddr>,
) -> Result<(Url, bool), String> {
    let Record { port, .. } = *record;
    let host = record.host();
    let found = address(host, port).ok_or_else(|| format!("{host} has no address"))?;
    let url = Url::parse(&format!("{scheme}://{host}:{port}"))
        .map_err(|expected| format!("{host}:{port} is not {expected}"))?;
    match own.get(&found) {
        Some(advertised) if advertised.is_secure() != url.is_secure() => {
            Err(format!("{url} leads to this member, which advertises {advertised}: the schemes differ"))
        }
        own => Ok((url, own.is_some())),
    }
}

#[cfg(test)]
mod tests {
    use keelson_ctl::srv::LookupError;

    use super::*;

    struct Zone<'a>(&'a [(&'a str, &'a str, u16)]);

    impl Lookup for Zone<'_> {
        fn srv(&self, name: &str) -> Result<Vec<Record>, LookupError> {
            let of_name = self.0.iter().filter(|(of, ..)| *of == name);
            let records: Vec<Record> = of_name
                .map(|(_, host, port)| Record { priority: 0, target: format!("{host}."), port: *port })
                .collect();
            let none = LookupError { name: name.to_owned(), reason: "no records".to_owned() };
            if records.is_empty() { Err(none) } else { Ok(records) }
        }
    }

    /// Hosts `a`, `b`, `c` and `10.0.0.1` to `10.0.0.3`, which are the same.
    fn address(host: &str, port: u16) -> Option<SocketAddr> {
        let last = match host {
            "a" | "10.0.0.1" => 1,
            "b" | "10.0.0.2" => 2,
            "c" | "10.0.0.3" => 3,
            _ => return None,
        };
        Some(SocketAddr::from(([10, 0, 0, last], port)))
    }

    fn ask(records: &[(&str, &str, u16)], suffix: &str, own: &str) -> Result<Vec<String>, StartError> {
        let advertised = [Url::parse(own).unwrap()];
        let wanted = Wanted { domain: "x.org", suffix, name: "m1", advertised: &advertised };
        let found = members(&Zone(records), address, &wanted)?;
        Ok(found.iter().map(|(name, urls)| format!("{name}={}", url::join(urls))).collect())
    }

    const PLAIN: &str = "_etcd-server._tcp.x.org";
    const SECURE: &str = "_etcd-server-ssl._tcp.x.org";

    #[test]
    fn the_record_that_leads_here_has_this_members_name() {
        let records = [(PLAIN, "c", 1), (PLAIN, "a", 1), (PLAIN, "b", 1)];
        let found = ask(&records, "", "http://10.0.0.1:1").unwrap();
        assert_eq!(found, ["0=http://c:1", "1=http://b:1", "m1=http://a:1"]);
        // The same host at another port is somebody else.
        let error = ask(&records, "", "http://10.0.0.1:2").unwrap_err();
        assert!(error.to_string().contains("no SRV record leads to http://10.0.0.1:2"), "{error}");
        assert!(error.to_string().contains("http://a:1"), "{error}");
    }

    #[test]
    fn both_services_count_and_each_record_is_a_member() {
        let records = [(SECURE, "a", 1), (SECURE, "b", 1), (PLAIN, "c", 1)];
        let found = ask(&records, "", "https://a:1").unwrap();
        assert_eq!(found, ["0=https://b:1", "1=http://c:1", "m1=https://a:1"]);
    }

    #[test]
    fn a_suffix_is_part_of_the_name() {
        let records = [("_etcd-server-blue._tcp.x.org", "a", 1)];
        assert_eq!(ask(&records, "blue", "http://a:1").unwrap(), ["m1=http://a:1"]);
        let error = ask(&records, "red", "http://a:1").unwrap_err();
        assert!(error.to_string().contains("names no member under \"x.org\""), "{error}");
        assert!(error.to_string().contains("lookup _etcd-server-red._tcp.x.org: no records"), "{error}");
        assert!(error.remedy().contains("_etcd-server-red._tcp.x.org"), "{}", error.remedy());
    }

    #[test]
    fn hosts_without_an_address_and_schemes_that_differ_are_left_out_and_said() {
        let records = [(PLAIN, "a", 1), (PLAIN, "nowhere", 1)];
        assert_eq!(ask(&records, "", "http://a:1").unwrap(), ["m1=http://a:1"]);
        let error = ask(&records, "", "https://a:1").unwrap_err();
        assert!(error.to_string().contains("the schemes differ"), "{error}");
        assert!(error.to_string().contains("nowhere has no address"), "{error}");
    }
}
