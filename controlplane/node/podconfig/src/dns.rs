//! A pod's resolver configuration, from its DNS policy, its `dnsConfig` and the node's `resolv.conf`.
//!
//! # Invariants
//! - The result is within the limits of the C libraries' resolvers; each cut is a warning.
//!
//! Source: kubernetes `pkg/kubelet/network/dns`; resolv.conf(5).

use std::net::IpAddr;

use keelson_cri::v1;

use crate::{Error, Node, Pod, Warning};

/// The file in which systemd-resolved lists the servers behind its stub at 127.0.0.53.
pub const UPSTREAM_RESOLV_CONF: &str = "/run/systemd/resolve/resolv.conf";

const SERVERS_MAX: usize = 3;
const SEARCHES_MAX: usize = 32;
const SEARCH_LINE_BYTES_MAX: usize = 2048;
const DOMAIN_BYTES_MAX: usize = 253;

/// The parts of a `resolv.conf` that pods inherit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResolvConf {
    /// The addresses of the `nameserver` lines.
    pub servers: Vec<String>,
    /// The domains of the last `search` line, without their final dot.
    pub searches: Vec<String>,
    /// The words of the `options` lines; the last of each name.
    pub options: Vec<String>,
}

impl ResolvConf {
    /// Parses a file. A word that begins with `#` or `;` begins a comment.
    ///
    /// # Errors
    /// A `nameserver` line has no address.
    pub fn parse(bytes: &[u8]) -> Result<ResolvConf, Error> {
        let mut conf = ResolvConf::default();
        for (line, number) in String::from_utf8_lossy(bytes).lines().zip(1..) {
            let mut words = line.split_whitespace().take_while(|word| !word.starts_with(['#', ';']));
            match words.next() {
                Some("nameserver") => match words.next() {
                    Some(server) => conf.servers.push(server.to_owned()),
                    None => {
                        return Err(Error(format!(
                            "line {number} of resolv.conf: nameserver needs an address"
                        )));
                    }
                },
                Some("search") => {
                    let domains = words.map(|domain| domain.strip_suffix('.').unwrap_or(domain));
                    conf.searches = domains.filter(|domain| !domain.is_empty()).map(str::to_owned).collect();
                }
                Some("options") => words.for_each(|option| conf.set_option(option.to_owned())),
                _ => {}
            }
        }
        Ok(conf)
    }

    /// Whether there are servers and all are on loopback. In a pod such an address is the pod itself, so the node
    /// should offer [`UPSTREAM_RESOLV_CONF`] instead.
    pub fn only_loopback(&self) -> bool {
        let is_loopback = |server: &String| server.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        !self.servers.is_empty() && self.servers.iter().all(is_loopback)
    }

    fn set_option(&mut self, option: String) {
        let name = option.split(':').next();
        match self.options.iter().position(|known| known.split(':').next() == name) {
            Some(index) => self.options[index] = option,
            None => self.options.push(option),
        }
    }
}

/// The pod's configuration. `of_node` is `None` if the node offers no file.
pub(crate) fn dns_config(
    pod: &Pod,
    node: &Node,
    of_node: Option<&ResolvConf>,
) -> (v1::DnsConfig, Vec<Warning>) {
    let mut warnings = Vec::new();
    let wants_cluster = match pod.spec.dns_policy.as_str() {
        "None" | "Default" => false,
        "ClusterFirstWithHostNet" => true,
        _ => !pod.spec.host_network,
    };
    let mut conf = if pod.spec.dns_policy == "None" {
        ResolvConf::default()
    } else if wants_cluster && !node.cluster_dns.is_empty() {
        cluster_first(pod, node, of_node)
    } else {
        warnings.extend(wants_cluster.then(|| missing_cluster_dns(pod)));
        warnings.extend(
            of_node.filter(|conf| conf.only_loopback() && !pod.spec.host_network).map(unreachable_servers),
        );
        of_node.cloned().unwrap_or_else(|| local_resolver(node))
    };
    if let Some(own) = &pod.spec.dns_config {
        conf.servers = distinct(conf.servers.iter().chain(&own.nameservers));
        conf.searches = distinct(conf.searches.iter().chain(&own.searches));
        for option in &own.options {
            let separator = if option.value.is_empty() { "" } else { ":" };
            conf.set_option(format!("{}{separator}{}", option.name, option.value));
        }
    }
    warnings.extend(limit_servers(&mut conf.servers));
    warnings.extend(limit_searches(&mut conf.searches));
    (v1::DnsConfig { servers: conf.servers, searches: conf.searches, options: conf.options }, warnings)
}

fn cluster_first(pod: &Pod, node: &Node, of_node: Option<&ResolvConf>) -> ResolvConf {
    let (namespace, domain) = (&pod.metadata.namespace, &node.cluster_domain);
    let mut own = Vec::new();
    if !domain.is_empty() {
        own = vec![format!("{namespace}.svc.{domain}"), format!("svc.{domain}"), domain.clone()];
    }
    ResolvConf {
        servers: node.cluster_dns.clone(),
        searches: distinct(own.iter().chain(of_node.into_iter().flat_map(|conf| &conf.searches))),
        options: vec!["ndots:5".to_owned()],
    }
}

/// The behaviour of a resolver without a file, spelled out: a runtime would copy the node's file for an empty one.
fn local_resolver(node: &Node) -> ResolvConf {
    let loopback = |ip: &String| if ip.contains(':') { "::1" } else { "127.0.0.1" }.to_owned();
    let servers = if node.ips.is_empty() {
        vec!["127.0.0.1".to_owned()]
    } else {
        node.ips.iter().map(loopback).collect()
    };
    ResolvConf { servers, searches: vec![".".to_owned()], options: Vec::new() }
}

fn distinct<'a>(items: impl Iterator<Item = &'a String>) -> Vec<String> {
    let mut seen = std::collections::BTreeSet::new();
    items.filter(|item| seen.insert(*item)).cloned().collect()
}

fn limit_servers(servers: &mut Vec<String>) -> Option<Warning> {
    (servers.len() > SERVERS_MAX).then(|| {
        servers.truncate(SERVERS_MAX);
        forming(format!(
            "Nameserver limits were exceeded, some nameservers have been omitted, the applied nameserver line is: {}",
            servers.join(" ")
        ))
    })
}

fn limit_searches(searches: &mut Vec<String>) -> Option<Warning> {
    let count = searches.len();
    searches.truncate(SEARCHES_MAX);
    searches.retain(|domain| domain.len() <= DOMAIN_BYTES_MAX);
    while searches.join(" ").len() > SEARCH_LINE_BYTES_MAX {
        searches.pop();
    }
    (searches.len() < count).then(|| {
        forming(format!(
            "Search Line limits were exceeded, some search paths have been omitted, the applied search line is: {}",
            searches.join(" ")
        ))
    })
}

fn unreachable_servers(of_node: &ResolvConf) -> Warning {
    forming(format!(
        "The node's nameservers ({}) are loopback addresses, which in a pod are the pod itself: \
         give the agent --resolv-conf with a file of servers that pods can reach",
        of_node.servers.join(" ")
    ))
}

fn missing_cluster_dns(pod: &Pod) -> Warning {
    let message = format!(
        "pod: \"{pod}\". kubelet does not have ClusterDNS IP configured and cannot create Pod using \
         \"ClusterFirst\" policy. Falling back to \"Default\" policy."
    );
    Warning { reason: "MissingClusterDNS", message }
}

fn forming(message: String) -> Warning {
    Warning { reason: "DNSConfigForming", message }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{node, pod};

    const FILE: &str = "nameserver 192.0.2.53\nsearch corp.example\noptions timeout:2\n";

    /// Servers, searches, options and the reasons of the warnings.
    fn config(spec: Value, node: &Node, file: Option<&str>) -> String {
        let file = file.map(|file| ResolvConf::parse(file.as_bytes()).unwrap());
        let (config, warnings) = dns_config(&pod(spec), node, file.as_ref());
        let reasons = warnings.iter().map(|warning| warning.reason.to_owned()).collect();
        [config.servers, config.searches, config.options, reasons].map(|words| words.join(" ")).join("|")
    }

    #[test]
    fn a_file_with_returns_tabs_and_comments() {
        let file = b"# \xff\r\n; nameserver 1.1.1.1\r\n\tnameserver\t192.0.2.1 # a\r\nsearch old\r\n\
            search a. . b ;c\r\noptions ndots:1 rotate\r\noptions ndots:2\r\nnameserver fe80::1%eth0";
        let conf = ResolvConf::parse(file).unwrap();
        assert_eq!(conf.servers, ["192.0.2.1", "fe80::1%eth0"]);
        assert_eq!(conf.searches, ["a", "b"]);
        assert_eq!(conf.options, ["ndots:2", "rotate"]);
        let error = ResolvConf::parse(b"\nnameserver\n").unwrap_err();
        assert_eq!(error.to_string(), "line 2 of resolv.conf: nameserver needs an address");
    }

    #[test]
    fn each_policy() {
        let cluster =
            "10.96.0.10|shop.svc.cluster.local svc.cluster.local cluster.local corp.example|ndots:5|";
        let host = "192.0.2.53|corp.example|timeout:2|";
        for (policy, host_network, expected) in [
            ("ClusterFirst", false, cluster),
            ("ClusterFirst", true, host),
            ("ClusterFirstWithHostNet", true, cluster),
            ("Default", false, host),
            ("None", false, "|||"),
        ] {
            let spec = json!({"dnsPolicy": policy, "hostNetwork": host_network});
            assert_eq!(config(spec, &node(), Some(FILE)), expected, "{policy}");
        }
        assert_eq!(config(json!({}), &Node::default(), Some(FILE)), format!("{host}MissingClusterDNS"));
        assert_eq!(config(json!({"dnsPolicy": "Default"}), &node(), None), "127.0.0.1|.||");
    }

    #[test]
    fn the_pods_own_entries_are_merged() {
        let own = json!({
            "nameservers": ["192.0.2.53", "192.0.2.2", "192.0.2.3", "192.0.2.4"],
            "searches": ["x", "corp.example"],
            "options": [{"name": "edns0"}, {"name": "timeout", "value": "5"}],
        });
        assert_eq!(
            config(json!({"dnsPolicy": "Default", "dnsConfig": own}), &node(), Some(FILE)),
            "192.0.2.53 192.0.2.2 192.0.2.3|corp.example x|timeout:5 edns0|DNSConfigForming"
        );
    }

    #[test]
    fn trap_22_a_stub_resolver_on_loopback_is_noticed() {
        let stub = "nameserver 127.0.0.53\nnameserver ::1\n";
        let only_loopback = |file: &str| ResolvConf::parse(file.as_bytes()).unwrap().only_loopback();
        assert_eq!([stub, &format!("{stub}{FILE}"), ""].map(only_loopback), [true, false, false]);
        let warned = |spec| config(spec, &node(), Some(stub)).ends_with("DNSConfigForming");
        assert!(warned(json!({"dnsPolicy": "Default"})));
        assert!(!warned(json!({"dnsPolicy": "Default", "hostNetwork": true})));
        assert!(!warned(json!({"dnsPolicy": "ClusterFirst"})));
    }

    #[test]
    fn trap_22_too_many_search_domains_are_cut_with_a_warning() {
        for (count, width, kept) in [(29, 2, 32), (30, 2, 32), (10, 250, 10), (1, 254, 3)] {
            let searches = (0..count).map(|number| format!("{number:0width$}")).collect();
            let (config, warnings) =
                dns_config(&pod(json!({})), &node(), Some(&ResolvConf { searches, ..Default::default() }));
            assert_eq!(config.searches.len(), kept);
            assert_eq!(config.searches[0], "shop.svc.cluster.local");
            assert_eq!(warnings.len(), usize::from(kept < count + 3));
        }
    }

    proptest! {
        #![proptest_config(crate::testing::seeded())]
        #[test]
        fn no_entry_can_break_a_line(bytes in any::<Vec<u8>>(), near in "(nameserver|search|options|[ \t\r\n#.:a]){0,20}") {
            for conf in [&bytes[..], near.as_bytes()].into_iter().flat_map(ResolvConf::parse) {
                for word in [conf.servers, conf.searches, conf.options].concat() {
                    prop_assert!(!word.is_empty() && !word.contains(char::is_whitespace));
                }
            }
        }
    }
}
