//! Settings of the cluster's addresses and names, which kube-apiserver does not have.

use crate::config::setting::{Group, Kind, Setting};

/// The group "Addresses and names".
pub(super) const GROUP: Group = Group {
    title: "Addresses and names",
    settings: &[
        Setting::new(
            "cluster-cidr",
            Kind::List,
            keelson_controlplane::components::CLUSTER_CIDR,
            "Range of the pods' addresses, or one of each IP family. The same on all servers; workers learn it when they join.",
        ),
        Setting::new(
            "node-cidr-mask-size",
            Kind::Text,
            "",
            "Prefix length of each node's part of a --cluster-cidr with one range.",
        ),
        Setting::new(
            "node-cidr-mask-size-ipv4",
            Kind::Text,
            "24",
            "Prefix length of each node's part of the IPv4 range.",
        ),
        Setting::new(
            "node-cidr-mask-size-ipv6",
            Kind::Text,
            "64",
            "Prefix length of each node's part of the IPv6 range.",
        ),
        Setting::new(
            "cluster-domain",
            Kind::Text,
            crate::config::network::DOMAIN,
            "DNS domain of Services. The same on all servers; workers learn it when they join.",
        ),
        Setting::new(
            "tls-san",
            Kind::List,
            "",
            "Further names and addresses for the generated serving certificate, such as a load balancer's. A start with a new one \
             issues the certificate again.",
        ),
    ],
};
