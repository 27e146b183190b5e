//! The cluster's pod ranges and domain, and the further names of a server.
//!
//! Source: kube-controller-manager's checks of `--cluster-cidr` and the node masks.

use std::net::IpAddr;

use ipnet::IpNet;
use keelson_controllers::NodeMaskSizes;
use keelson_controlplane::service_cidr::ServiceRange;
use keelson_schema::names;

use super::effective::Reader;
use super::error::ConfigError;
use super::given::Given;

/// The default of `--cluster-domain`.
pub(crate) const DOMAIN: &str = "cluster.local";
/// The controller divides an IPv6 range by at most this many bits.
const IPV6_NODE_BITS_MAX: u8 = 16;

/// The settings of the group "Addresses and names".
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Network {
    /// `--cluster-cidr`.
    pub cluster_cidrs: Vec<IpNet>,
    /// `--node-cidr-mask-size` and its siblings.
    pub node_masks: NodeMaskSizes,
    /// `--cluster-domain`, in lower case.
    pub domain: String,
    /// `--tls-san`, as a certificate shows them.
    pub server_names: Vec<String>,
}

impl Network {
    /// `--cluster-cidr` as the value of a flag.
    pub fn cluster_cidr(&self) -> String {
        self.cluster_cidrs.iter().map(IpNet::to_string).collect::<Vec<_>>().join(",")
    }
}

/// The ranges of `--service-cluster-ip-range`.
pub(crate) fn service_ranges(services: &ServiceRange) -> Vec<IpNet> {
    services.cidrs().iter().filter_map(|range| range.parse().ok()).collect()
}

fn wrong(flag: &str, text: &str, expected: &str) -> ConfigError {
    ConfigError::contradiction(format!("--{flag}: {text:?} is not {expected}"), format!("give {expected}"))
}

/// Reads the settings.
pub(super) fn read(given: &Given, services: &ServiceRange) -> Result<Network, ConfigError> {
    let read = Reader(given);
    let cluster_cidrs = cluster_cidrs(given, services)?;
    let domain = read.text("cluster-domain");
    let server_name = |text: &String| {
        let address =
            text.trim().trim_matches(['[', ']']).parse::<IpAddr>().ok().map(|address| address.to_string());
        let wildcard = || Some(format!("*.{}", dns_name(text.trim().strip_prefix("*.")?)?));
        let name = address.or_else(wildcard).or_else(|| dns_name(text));
        name.ok_or_else(|| wrong("tls-san", text, "a DNS name or an IP address, without scheme and port"))
    };
    let server_names: Vec<String> = read.list("tls-san").iter().map(server_name).collect::<Result<_, _>>()?;
    if !server_names.is_empty() && given.is_changed("tls-cert-file") {
        let problem =
            "--tls-san is for the generated certificate, and --tls-cert-file names another".to_owned();
        return Err(ConfigError::contradiction(problem, "drop one of the two"));
    }
    Ok(Network {
        node_masks: node_masks(given, &cluster_cidrs)?,
        cluster_cidrs,
        domain: dns_name(&domain)
            .ok_or_else(|| wrong("cluster-domain", &domain, "a DNS name such as cluster.local"))?,
        server_names,
    })
}

fn dns_name(text: &str) -> Option<String> {
    Some(text.trim().trim_end_matches('.').to_lowercase())
        .filter(|name| names::dns_subdomain(name).is_empty())
}

fn cluster_cidrs(given: &Given, services: &ServiceRange) -> Result<Vec<IpNet>, ConfigError> {
    let texts = Reader(given).list("cluster-cidr");
    let ranges: Option<Vec<IpNet>> =
        texts.iter().map(|text| Some(text.trim().parse::<IpNet>().ok()?.trunc())).collect();
    let ranges = ranges.filter(|ranges| {
        matches!(ranges[..], [_] | [IpNet::V4(_), IpNet::V6(_)] | [IpNet::V6(_), IpNet::V4(_)])
    });
    let ranges = ranges.ok_or_else(|| {
        wrong("cluster-cidr", &texts.join(","), "a range such as 10.42.0.0/16, or one of each IP family")
    })?;
    // The default goes with any Service range: a server may have no real nodes.
    if !given.is_changed("cluster-cidr") {
        return Ok(ranges);
    }
    for service in service_ranges(services) {
        let problem = match ranges.iter().find(|range| range.addr().is_ipv4() == service.addr().is_ipv4()) {
            None => "--cluster-cidr has no range in the IP family of".to_owned(),
            Some(range) if range.contains(&service) || service.contains(range) => {
                format!("--cluster-cidr {range} overlaps")
            }
            Some(_) => continue,
        };
        return Err(ConfigError::contradiction(
            format!("{problem} --service-cluster-ip-range {service}"),
            "change one of the two",
        ));
    }
    Ok(ranges)
}

fn node_masks(given: &Given, ranges: &[IpNet]) -> Result<NodeMaskSizes, ConfigError> {
    const COMMON: &str = "node-cidr-mask-size";
    let mut masks = NodeMaskSizes::default();
    for range in ranges {
        let least = range.prefix_len();
        // A node's first and last address are no pod's.
        let (own, mask, most) = match range {
            IpNet::V4(_) => ("node-cidr-mask-size-ipv4", &mut masks.ipv4, 30),
            IpNet::V6(_) => {
                ("node-cidr-mask-size-ipv6", &mut masks.ipv6, 126.min(least + IPV6_NODE_BITS_MAX))
            }
        };
        if given.is_changed(COMMON) && (ranges.len() > 1 || given.is_changed(own)) {
            let problem = format!("--{COMMON} is for a --cluster-cidr with one range, instead of --{own}");
            return Err(ConfigError::contradiction(
                problem,
                format!("give only --{COMMON}-ipv4 and --{COMMON}-ipv6"),
            ));
        }
        let flag = if given.is_changed(COMMON) { COMMON } else { own };
        let text = Reader(given).text(flag);
        let size = text.parse().ok().filter(|size| (least..=most).contains(size));
        *mask = size.ok_or_else(|| {
            wrong(flag, &text, &format!("a prefix length from {least} to {most}, for {range}"))
        })?;
    }
    Ok(masks)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Flavor, Request, resolve};

    fn read(flags: &str) -> Result<Network, String> {
        let words: Vec<String> = flags.split_whitespace().map(str::to_owned).collect();
        match resolve(&words, &[], Flavor::Server { terminal: false }).map_err(|error| error.to_string())? {
            Request::Run(resolved) => Ok(resolved.config.api_server.unwrap().network),
            _ => unreachable!("only settings are given"),
        }
    }

    #[test]
    fn ranges_and_names_are_put_in_their_usual_form() {
        let network = read("--cluster-cidr=10.42.0.1/16 --node-cidr-mask-size=26 --tls-san=API.Example.,[FD00:0::1] --tls-san=*.a.test").unwrap();
        assert_eq!((network.cluster_cidr().as_str(), network.node_masks.ipv4), ("10.42.0.0/16", 26));
        assert_eq!(network.server_names, ["api.example", "fd00::1", "*.a.test"]);
        assert_eq!(read("--service-cluster-ip-range=10.0.0.0/8").unwrap().cluster_cidr(), "10.244.0.0/16");
    }

    #[test]
    fn a_setting_that_would_leave_pods_without_addresses_is_refused() {
        for (flags, expected) in [
            ("--cluster-cidr=10.42.0.0", "such as 10.42.0.0/16"),
            ("--cluster-cidr=10.42.0.0/16,10.43.0.0/16", "one of each IP family"),
            ("--cluster-cidr=10.100.0.0/16", "overlaps --service-cluster-ip-range 10.96.0.0/12"),
            ("--cluster-cidr=fd00::/56", "no range in the IP family"),
            ("--cluster-cidr=10.42.0.0/25", "from 25 to 30"),
            ("--cluster-cidr=10.42.0.0/16,fd00::/32", "from 32 to 48"),
            ("--cluster-cidr=10.42.0.0/16,fd00::/56 --node-cidr-mask-size=24", "with one range"),
            ("--tls-san=https://api.example:6443", "without scheme and port"),
        ] {
            let said = read(flags).unwrap_err();
            assert!(said.contains(expected), "{flags}: {said}");
        }
    }
}
