//! The settings of a node's network.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;

use ipnet::IpNet;

/// The settings of a [`Network`](crate::Network). Pod CIDRs, node addresses and service ranges come from the API.
#[derive(Clone, Debug)]
pub struct Options {
    /// The name of this machine's Node.
    pub node_name: String,
    /// The folders.
    pub paths: Paths,
    /// The program that calls [`cni::main`](crate::cni::main) under the plug-ins' names.
    pub program: PathBuf,
    /// `Auto` steps aside while the CNI configuration folder holds a foreign configuration.
    pub pod_network: Switch,
    /// `Auto` steps aside while a kube-proxy runs on this machine.
    pub service_proxy: Switch,
    /// Host routes to nodes on the same link. `Auto` takes VXLAN instead on a cloud's node, and once a probe has failed.
    pub host_routes: Switch,
    /// Pod ranges beside the Node's own. Traffic between them keeps its source address.
    pub cluster_cidrs: Vec<IpNet>,
    /// Node ports are served on the local addresses in these ranges; if empty, on the Node's first InternalIP of each family.
    pub node_port_addresses: Vec<IpNet>,
    /// The address of the built-in cluster DNS, from [`bind_dns`](crate::bind_dns).
    pub dns: Option<SocketAddr>,
    /// The address at which it answers other nodes, from [`bind_dns_endpoint`](crate::bind_dns_endpoint).
    pub dns_endpoint: Option<SocketAddr>,
    /// The port at which the agent connects API servers to this node's pods.
    pub dial_port: Option<u16>,
}

/// The folders of a node's network.
#[derive(Clone, Debug)]
pub struct Paths {
    /// Allocated addresses, and the record of changes to the machine.
    pub state_dir: PathBuf,
    /// The container runtime's folder of CNI configurations.
    pub cni_conf_dir: PathBuf,
    /// The container runtime's folder of CNI plug-ins.
    pub cni_bin_dir: PathBuf,
}

/// The switch of a built-in part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Switch {
    /// On, unless a foreign part does the same job.
    Auto,
    /// Always on.
    On,
    /// Off, with its rules removed.
    Off,
}

impl FromStr for Switch {
    type Err = String;

    fn from_str(text: &str) -> Result<Switch, String> {
        match text {
            "auto" => Ok(Switch::Auto),
            "on" => Ok(Switch::On),
            "off" => Ok(Switch::Off),
            _ => Err(format!("invalid value {text:?}: must be auto, on or off")),
        }
    }
}

impl fmt::Display for Switch {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Switch::Auto => "auto",
            Switch::On => "on",
            Switch::Off => "off",
        })
    }
}
