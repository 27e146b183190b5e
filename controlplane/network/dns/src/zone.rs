//! The records of the cluster's zone, computed from the [`Index`] for each question.
//!
//! # Invariants
//! - No IO and no clock.
//! - A name that exists without the type asked for is NOERROR: after NXDOMAIN for AAAA, musl would not use the A record.
//!
//! Source: the plug-in `kubernetes` of CoreDNS, for all that the DNS schema of Kubernetes leaves open.

use std::collections::HashSet;
use std::net::IpAddr;

use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::rdata::{CNAME, NS, PTR, SOA, SRV, TXT};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use keelson_client::views::{NamespacedName, Service};
use serde_json::json;

use crate::index::{Index, cluster_ips};

/// Seconds that a client may keep a ClusterIP, which never changes while its Service exists.
const TTL_CLUSTER_IP: u32 = 30;
/// Seconds that a client may keep all else, a negative answer too.
const TTL: u32 = 5;

/// The sections of a response.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) code: ResponseCode,
    pub(crate) records: Vec<Record>,
    pub(crate) authorities: Vec<Record>,
    pub(crate) additionals: Vec<Record>,
    /// An upstream server has validated it with DNSSEC.
    pub(crate) is_authentic: bool,
}

impl Answer {
    pub(crate) fn empty(code: ResponseCode) -> Answer {
        let (records, authorities, additionals) = Default::default();
        Answer { code, records, authorities, additionals, is_authentic: false }
    }
}

pub(crate) struct Zone {
    pub(crate) index: Index,
    /// The index has had the first list of each resource.
    pub(crate) is_synced: bool,
    /// The labels of the zone's name, in lower case.
    domain: Vec<String>,
    serial: u32,
    /// The Service `kube-dns` of a cluster that has none.
    stand_in: Option<Service>,
}

/// An address that a name stands for.
struct Host {
    address: IpAddr,
    /// The label of an endpoint below its Service; none for a ClusterIP.
    label: Option<String>,
    ports: Vec<u16>,
}

/// The labels in front of a Service's name.
#[derive(Clone, Copy)]
enum Prefix<'a> {
    None,
    Endpoint(&'a str),
    /// An empty name or protocol stands for all.
    Port {
        name: &'a str,
        protocol: &'a str,
    },
}

impl<'a> Prefix<'a> {
    fn parse(labels: &[&'a str]) -> Option<Prefix<'a>> {
        let bare = |label: &'a str| label.strip_prefix('_').unwrap_or(label);
        match *labels {
            [] | ["_", "_"] => Some(Prefix::None),
            [endpoint] => Some(Prefix::Endpoint(endpoint)),
            [name, protocol] => Some(Prefix::Port { name: bare(name), protocol: bare(protocol) }),
            _ => None,
        }
    }
}

impl Zone {
    pub(crate) fn new(domain: &str, serial: u32) -> Zone {
        let domain = domain.split('.').filter(|label| !label.is_empty()).map(str::to_ascii_lowercase);
        Zone { index: Index::default(), is_synced: false, domain: domain.collect(), serial, stand_in: None }
    }

    pub(crate) fn set_address(&mut self, address: IpAddr) {
        let ports = [("dns", "UDP"), ("dns-tcp", "TCP")]
            .map(|(name, protocol)| json!({ "name": name, "protocol": protocol, "port": 53 }));
        let service = json!({
            "metadata": { "namespace": "kube-system", "name": "kube-dns" },
            "spec": { "clusterIPs": [address], "ports": ports },
        });
        self.stand_in = Some(serde_json::from_value(service).expect("it is a Service"));
    }

    /// The answer to a question; none if it is for an upstream server.
    pub(crate) fn answer(&self, query: &Query) -> Option<Answer> {
        let labels = query.name.iter().map(|label| String::from_utf8_lossy(label).to_ascii_lowercase());
        let labels: Vec<String> = labels.collect();
        let Some(labels) = labels.strip_suffix(&*self.domain) else { return self.reverse(query) };
        if !self.is_synced {
            return Some(Answer::empty(ResponseCode::ServFail));
        }
        let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
        let mut answer = Answer::empty(ResponseCode::NoError);
        Some(match self.fill(&labels, query, &mut answer) {
            None => self.denial(ResponseCode::NXDomain),
            Some(()) if answer.records.is_empty() => self.denial(ResponseCode::NoError),
            Some(()) => answer,
        })
    }

    /// An answer without records, with the SOA by which a client caches it.
    pub(crate) fn denial(&self, code: ResponseCode) -> Answer {
        Answer { authorities: self.soa().into_iter().collect(), ..Answer::empty(code) }
    }

    /// Adds the records of a name, given by its labels below the zone; none if the name does not exist.
    fn fill(&self, labels: &[&str], query: &Query, answer: &mut Answer) -> Option<()> {
        let exists = |namespace: &str| self.index.namespaces.contains(namespace).then_some(());
        match *labels {
            [] if query.query_type == RecordType::SOA => answer.records.extend(self.soa()),
            // A client that looks for the zone of a name finds it in the denial.
            _ if query.query_type == RecordType::SOA => {}
            [] if query.query_type == RecordType::NS => {
                if let Some(service) = self.own_service() {
                    let server = self.service_name(service, None)?;
                    let glue =
                        cluster_ips(service).map(|address| address_record(&server, address, TTL_CLUSTER_IP));
                    answer.additionals.extend(glue);
                    answer.records.push(Record::from_rdata(
                        query.name.clone(),
                        TTL_CLUSTER_IP,
                        RData::NS(NS(server)),
                    ));
                }
            }
            ["ns", "dns"] => {
                let addresses = self.own_service().into_iter().flat_map(cluster_ips);
                let records = addresses.map(|address| address_record(&query.name, address, TTL_CLUSTER_IP));
                answer.records.extend(records.filter(|record| record.record_type() == query.query_type));
            }
            ["dns-version"] if query.query_type == RecordType::TXT => {
                let version = RData::TXT(TXT::new(vec!["1.1.0".to_owned()]));
                answer.records.push(Record::from_rdata(query.name.clone(), TTL_CLUSTER_IP, version));
            }
            [] | ["svc" | "pod" | "dns-version"] => {}
            [namespace, "svc" | "pod"] => exists(namespace)?,
            [ref prefix @ .., dashed, namespace, "pod"] => {
                exists(namespace).and(Prefix::parse(prefix))?;
                let address = dashed.replace('-', ".").parse().or_else(|_| dashed.replace('-', ":").parse());
                let host = Host { address: address.ok()?, label: None, ports: vec![0] };
                let target = self.name_below([dashed, namespace, "pod"]);
                fill_hosts(&[host], |_| TTL, |_| target.clone(), query, answer)?;
            }
            [ref prefix @ .., "kube-dns", "kube-system", "svc"] => {
                self.fill_service(self.own_service()?, Prefix::parse(prefix)?, query, answer)?;
            }
            [ref prefix @ .., service, namespace, "svc"] => {
                let prefix = Prefix::parse(prefix)?;
                let service = self.index.services.get(&NamespacedName::new(namespace, service))?;
                self.fill_service(service, prefix, query, answer)?;
            }
            _ => return None,
        }
        Some(())
    }

    fn fill_service(
        &self,
        service: &Service,
        prefix: Prefix,
        query: &Query,
        answer: &mut Answer,
    ) -> Option<()> {
        if &*service.spec.kind == "ExternalName" {
            let target = &service.spec.external_name;
            if !matches!(prefix, Prefix::None) || target.parse::<IpAddr>().is_ok() {
                return None;
            }
            let target = name(target.split('.').filter(|label| !label.is_empty()))?;
            if matches!(query.query_type, RecordType::A | RecordType::AAAA | RecordType::CNAME) {
                answer.records.push(Record::from_rdata(query.name.clone(), TTL, RData::CNAME(CNAME(target))));
            }
            return Some(());
        }
        let hosts = self.hosts(service, prefix);
        let ttl = |host: &Host| if host.label.is_some() { TTL } else { TTL_CLUSTER_IP };
        fill_hosts(&hosts, ttl, |host| self.service_name(service, host.label.as_deref()), query, answer)
    }

    /// The ClusterIPs of a Service, or its endpoints if it is headless or the name is an endpoint's.
    fn hosts(&self, service: &Service, prefix: Prefix) -> Vec<Host> {
        let is_wanted = |its_name: &str, its_protocol: &str| match prefix {
            Prefix::Port { name, protocol } => {
                (name.is_empty() || name == its_name)
                    && (protocol.is_empty() || protocol.eq_ignore_ascii_case(its_protocol))
            }
            Prefix::None | Prefix::Endpoint(_) => true,
        };
        let mut hosts = Vec::new();
        if !matches!(prefix, Prefix::Endpoint(_)) {
            let ports = service.spec.ports.iter().filter(|port| is_wanted(&port.name, &port.protocol));
            let ports: Vec<u16> = ports.map(|port| port.port).collect();
            hosts.extend(cluster_ips(service).map(|address| Host {
                address,
                label: None,
                ports: ports.clone(),
            }));
        }
        if hosts.is_empty() {
            for backend in self.index.backends(&service.metadata.key()) {
                let label = backend.label();
                if matches!(prefix, Prefix::Endpoint(wanted) if wanted != label) {
                    continue;
                }
                let ports = backend.slice.ports.iter().filter(|port| is_wanted(&port.name, &port.protocol));
                let ports = ports.filter_map(|port| u16::try_from(port.port?).ok()).collect();
                hosts.push(Host { address: backend.address, label: Some(label), ports });
            }
        }
        if let Prefix::Port { .. } = prefix {
            hosts.retain(|host| !host.ports.is_empty());
        }
        hosts
    }

    /// The PTR records of a ClusterIP or an endpoint; none for any other name.
    fn reverse(&self, query: &Query) -> Option<Answer> {
        if query.query_type != RecordType::PTR {
            return None;
        }
        let network = query.name.parse_arpa_name().ok()?;
        let address = (network.prefix_len() == network.max_prefix_len()).then(|| network.addr())?;
        let owner =
            self.index.services_at(address).find(|service| cluster_ips(service).any(|own| own == address));
        let mut names = Vec::from_iter(owner.and_then(|service| self.service_name(service, None)));
        for service in self.index.services_at(address).filter(|_| owner.is_none()) {
            let key = service.metadata.key();
            let backends = self.index.backends(&key).filter(|backend| backend.address == address);
            names.extend(backends.filter_map(|backend| self.service_name(service, Some(&backend.label()))));
        }
        names.sort();
        names.dedup();
        let record = |target| Record::from_rdata(query.name.clone(), TTL, RData::PTR(PTR(target)));
        let records: Vec<Record> = names.into_iter().map(record).collect();
        (!records.is_empty()).then(|| Answer { records, ..Answer::empty(ResponseCode::NoError) })
    }

    /// The Service that stands for the zone's name servers.
    fn own_service(&self) -> Option<&Service> {
        let stored = self.index.services.get(&NamespacedName::new("kube-system", "kube-dns"));
        stored.map(|service| &**service).or(self.stand_in.as_ref())
    }

    fn service_name(&self, service: &Service, endpoint: Option<&str>) -> Option<Name> {
        let labels = [&*service.metadata.name, &*service.metadata.namespace, "svc"];
        self.name_below(endpoint.into_iter().chain(labels))
    }

    fn name_below<'a>(&'a self, labels: impl IntoIterator<Item = &'a str>) -> Option<Name> {
        name(labels.into_iter().chain(self.domain.iter().map(String::as_str)))
    }

    fn soa(&self) -> Option<Record> {
        let (server, mailbox) = (self.name_below(["ns", "dns"])?, self.name_below(["hostmaster"])?);
        let soa = SOA::new(server, mailbox, self.serial, 7200, 1800, 86400, TTL);
        Some(Record::from_rdata(self.name_below([])?, TTL, RData::SOA(soa)))
    }
}

/// Adds the address or SRV records of hosts; none if there is no host. `target` gives a host's own name.
fn fill_hosts(
    hosts: &[Host],
    ttl: impl Fn(&Host) -> u32,
    target: impl Fn(&Host) -> Option<Name>,
    query: &Query,
    answer: &mut Answer,
) -> Option<()> {
    if query.query_type == RecordType::SRV {
        // Each address and port has a share, though the two families of a target make one record.
        let shares: usize = hosts.iter().map(|host| host.ports.len().max(1)).sum();
        let weight = u16::try_from(100 / shares.max(1)).unwrap_or(1).max(1);
        let (mut seen_ports, mut seen_hosts) = (HashSet::new(), HashSet::new());
        for host in hosts.iter().filter(|host| !host.ports.is_empty()) {
            let target = target(host)?;
            for &port in host.ports.iter().filter(|port| seen_ports.insert((&host.label, **port))) {
                let data = RData::SRV(SRV::new(0, weight, port, target.clone()));
                answer.records.push(Record::from_rdata(query.name.clone(), TTL, data));
            }
            if seen_hosts.insert((&host.label, host.address)) {
                answer.additionals.push(address_record(&target, host.address, ttl(host)));
            }
        }
    } else {
        let mut seen = HashSet::new();
        let distinct = hosts.iter().filter(|host| seen.insert(host.address));
        let records = distinct.map(|host| address_record(&query.name, host.address, ttl(host)));
        answer.records.extend(records.filter(|record| record.record_type() == query.query_type));
    }
    (!hosts.is_empty()).then_some(())
}

/// A name from its labels; none if one of them, or the whole, is too long.
fn name<'a>(labels: impl Iterator<Item = &'a str>) -> Option<Name> {
    Name::from_labels(labels.map(str::as_bytes)).ok()
}

fn address_record(name: &Name, address: IpAddr, ttl: u32) -> Record {
    Record::from_rdata(name.clone(), ttl, address.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{question, shown, zone};

    /// The response code and the records' data; `forward` if the zone has no answer.
    fn ask(zone: &Zone, name: &str, kind: RecordType) -> String {
        zone.answer(&question(name, kind))
            .map_or("forward".to_owned(), |answer| shown(answer.code, &answer.records))
    }

    #[test]
    fn names_follow_the_schema() {
        use RecordType::{A, AAAA, MX, PTR, SRV, TXT};
        let zone = zone();
        for (name, kind, expected) in [
            ("web.shop.svc.Z", A, "NoError 10.96.0.20"),
            ("web.shop.svc.Z", MX, "NoError"),
            ("both.shop.svc.Z", AAAA, "NoError fd00::21"),
            ("db.shop.svc.Z", A, "NoError 10.244.0.5, 10.244.0.6"),
            ("db.shop.svc.Z", AAAA, "NoError"),
            ("idle.shop.svc.Z", A, "NXDomain"),
            ("db-0.db.shop.svc.Z", A, "NoError 10.244.0.5"),
            ("10-244-0-6.db.shop.svc.Z", A, "NoError 10.244.0.6"),
            ("db-2.db.shop.svc.Z", A, "NXDomain"),
            ("10-244-0-5.web.shop.svc.Z", A, "NoError 10.244.0.5"),
            ("_http._tcp.web.shop.svc.Z", SRV, "NoError 0 100 80 web.shop.svc.Z"),
            ("_http._udp.web.shop.svc.Z", SRV, "NXDomain"),
            ("web.shop.svc.Z", SRV, "NoError 0 50 80 web.shop.svc.Z, 0 50 443 web.shop.svc.Z"),
            ("both.shop.svc.Z", SRV, "NoError 0 50 80 both.shop.svc.Z"),
            (
                "_sql._tcp.db.shop.svc.Z",
                SRV,
                "NoError 0 33 5432 db-0.db.shop.svc.Z, 0 33 5432 10-244-0-6.db.shop.svc.Z",
            ),
            ("outside.shop.svc.Z", A, "NoError www.example.test."),
            ("address.shop.svc.Z", A, "NXDomain"),
            ("10-1-2-3.shop.pod.Z", A, "NoError 10.1.2.3"),
            ("fd00--7.shop.pod.Z", AAAA, "NoError fd00::7"),
            ("10-1-2-3.none.pod.Z", A, "NXDomain"),
            ("10-1-2.shop.pod.Z", A, "NXDomain"),
            ("20.0.96.10.in-addr.arpa.", PTR, "NoError web.shop.svc.Z"),
            ("5.0.244.10.in-addr.arpa.", PTR, "NoError db-0.db.shop.svc.Z, 10-244-0-5.web.shop.svc.Z"),
            ("7.0.244.10.in-addr.arpa.", PTR, "forward"),
            ("dns-version.Z", TXT, "NoError 1.1.0"),
            ("Z", A, "NoError"),
            ("svc.Z", A, "NoError"),
            ("shop.svc.Z", A, "NoError"),
            ("none.svc.Z", A, "NXDomain"),
            ("none.shop.svc.Z", A, "NXDomain"),
            ("www.example.test.shop.svc.Z", A, "NXDomain"),
            ("www.example.test.", A, "forward"),
            ("notcluster.local.", A, "forward"),
        ] {
            let full = |text: &str| text.replace('Z', "cluster.local.");
            assert_eq!(ask(&zone, &full(name), kind), full(expected), "{name} {kind}");
        }
    }

    #[test]
    fn network_trap_06_the_other_family_of_a_service_is_empty_and_no_error() {
        let answer = zone().answer(&question("web.shop.svc.cluster.local.", RecordType::AAAA)).unwrap();
        assert_eq!(shown(answer.code, &answer.records), "NoError");
        assert_eq!(answer.authorities[0].record_type(), RecordType::SOA);
    }

    #[test]
    fn the_case_of_a_question_is_ignored_and_echoed() {
        let answer = zone().answer(&question("WeB.Shop.SVC.cluster.LOCAL.", RecordType::A)).unwrap();
        assert_eq!(answer.records[0].name.to_ascii(), "WeB.Shop.SVC.cluster.LOCAL.");
    }

    #[test]
    fn no_name_is_denied_before_the_first_lists() {
        let zone = Zone::new("cluster.local", 1);
        assert_eq!(ask(&zone, "web.shop.svc.cluster.local.", RecordType::A), "ServFail");
    }
}
