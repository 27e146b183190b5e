//! The names and addresses that a node may have in its serving certificate.
//!
//! Those of the servers are kept in the ConfigMap `kube-system/keelson-server-names`, so that they stay protected while a server is down
//! and after a token has expired. Each entry is a list with commas; an operator may add entries.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use keelson_client::{ApiError, Client};
use keelson_kinds::csr::SubjectAltNames;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{ClusterInfo, Pin, Refusal, nodes, transport};

const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";
const NAME: &str = "keelson-server-names";
/// The beginning of a server's entry; its member ID follows.
const MEMBER_PREFIX: &str = "member-";

/// Notes all the names and addresses of a server.
///
/// # Errors
/// The request fails.
pub async fn publish_server_names(client: &Client, member: u64, hosts: &[String]) -> Result<(), ApiError> {
    publish(client, &format!("{MEMBER_PREFIX}{member:x}"), &hosts.join(",")).await
}

/// Notes the hosts of a token's addresses that are no server's own, such as a load balancer.
pub(crate) async fn publish_token_addresses(client: &Client, addresses: &[String]) -> Result<(), ApiError> {
    let known = entries(client).await?;
    let running = transport::endpoints(client).await?;
    for (host, _) in addresses.iter().filter_map(|address| address.rsplit_once(':')) {
        let host = host.trim_matches(['[', ']']);
        let is_known =
            known.values().flat_map(|hosts| hosts.split(',')).any(|other| is_same_host(host, other));
        if !is_known && !running.iter().any(|server| host.parse() == Ok(server.ip())) {
            publish(client, &format!("token-{:x}", Pin::of_key(host.as_bytes()).number()), host).await?;
        }
    }
    Ok(())
}

/// Each entry has a field manager of its own, so writers do not remove each other's.
async fn publish(client: &Client, key: &str, hosts: &str) -> Result<(), ApiError> {
    let object = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": NAME }, "data": { key: hosts } });
    client.apply(&format!("{CONFIG_MAPS}/{NAME}"), &format!("keelson-{key}"), object.to_string().into()).await
}

async fn entries(client: &Client) -> Result<BTreeMap<String, String>, ApiError> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct ConfigMap {
        data: BTreeMap<String, String>,
    }
    Ok(client.find::<ConfigMap>(&format!("{CONFIG_MAPS}/{NAME}")).await?.unwrap_or_default().data)
}

/// Checks the names that a node asks for. `members` has the hosts that the store knows of each server.
pub(crate) async fn check(
    client: &Client,
    names: &SubjectAltNames,
    node: &str,
    members: BTreeMap<u64, Vec<String>>,
) -> Result<(), Refusal> {
    let mut of_servers = Vec::new();
    for (key, hosts) in entries(client).await? {
        let member = key.strip_prefix(MEMBER_PREFIX).and_then(|id| u64::from_str_radix(id, 16).ok());
        if member.is_none_or(|id| members.contains_key(&id)) {
            of_servers.extend(hosts.split(',').map(|host| host.trim().to_owned()));
        }
    }
    of_servers.extend(members.into_values().flatten());
    of_servers.extend(transport::endpoints(client).await?.iter().map(|server| server.ip().to_string()));
    let reported = nodes::reported_hosts(client).await?;
    check_serving_names(names, node, &reported, &of_servers).map_err(Refusal::Pending)?;
    for range in cluster_ranges(client).await? {
        if let Some(address) = names.addresses.iter().find(|address| range.contains(&address.to_canonical()))
        {
            return Err(Refusal::Pending(format!("{address} lies in {range}, a range of Services or pods")));
        }
    }
    Ok(())
}

/// The ranges of Services and pods.
async fn cluster_ranges(client: &Client) -> Result<Vec<IpNet>, ApiError> {
    let info = ClusterInfo::read(client).await?;
    let added = client.find::<Value>("/apis/networking.k8s.io/v1/servicecidrs").await?.unwrap_or_default();
    let added = added["items"].as_array().into_iter().flatten();
    let added =
        added.filter_map(|range| range["spec"]["cidrs"].as_array()).flatten().filter_map(Value::as_str);
    let all = info.service_range.split(',').chain(info.cluster_cidr.split(',')).chain(added);
    Ok(all.filter_map(|range| range.parse().ok()).collect())
}

/// Checks that a serving certificate is the node's own. `reported` has the names and addresses of all Nodes, each after its Node.
///
/// A node chooses its name and reports its addresses, and the cluster's CA vouches for API servers, Services and other nodes too, so
/// theirs are excluded.
fn check_serving_names(
    names: &SubjectAltNames,
    node: &str,
    reported: &[(String, String)],
    of_servers: &[String],
) -> Result<(), String> {
    let reporters = |host: &str| -> Vec<&str> {
        let same = reported.iter().filter(|(_, other)| is_same_host(host, other));
        same.map(|(reporter, _)| reporter.as_str()).collect()
    };
    for host in &names.hosts {
        if host != node {
            return Err(format!("{host} is not the name of the node {node}"));
        }
        if is_reserved(host) {
            return Err(format!("{host} could be the name of an API server or a Service"));
        }
    }
    for address in &names.addresses {
        if !reporters(&address.to_string()).contains(&node) {
            return Err(format!("{address} is not an address of the Node {node}"));
        }
        if address.to_canonical().is_loopback() || address.to_canonical().is_unspecified() {
            return Err(format!("{address} is an address of every machine"));
        }
    }
    for host in names.hosts.iter().cloned().chain(names.addresses.iter().map(IpAddr::to_string)) {
        if of_servers.iter().any(|other| is_same_host(&host, other)) {
            return Err(format!("{host} is an address of an API server"));
        }
        if let Some(other) = reporters(&host).into_iter().find(|reporter| *reporter != node) {
            return Err(format!("{host} is an address of the Node {other} too"));
        }
    }
    Ok(())
}

/// Whether two names or addresses mean the same, however they are spelled.
fn is_same_host(one: &str, other: &str) -> bool {
    match (one.parse::<IpAddr>(), other.parse::<IpAddr>()) {
        (Ok(one), Ok(other)) => one.to_canonical() == other.to_canonical(),
        _ => one.trim_end_matches('.').eq_ignore_ascii_case(other.trim_end_matches('.')),
    }
}

/// Whether a host name is one under which clients reach an API server or a Service.
pub(crate) fn is_reserved(host: &str) -> bool {
    matches!(host, "localhost" | "kubernetes" | "kubernetes.default")
        || host.split('.').skip(1).any(|label| label == "svc")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_gets_no_name_of_another_or_of_a_server() {
        let of_servers = ["192.0.2.1", "M1"].map(str::to_owned);
        for (node, host, address, is_approved) in [
            ("a", "a", "192.0.2.7", true),
            ("svc.example", "svc.example", "192.0.2.7", true),
            ("a", "b", "192.0.2.7", false),
            ("a", "a", "192.0.2.8", false),
            ("a", "a", "192.0.2.9", false),
            ("a", "a", "::ffff:192.0.2.9", false),
            ("b.example", "b.example", "192.0.2.7", false),
            ("a", "a", "192.0.2.1", false),
            ("a", "a", "::ffff:192.0.2.1", false),
            ("m1", "m1", "192.0.2.7", false),
            ("a", "a", "127.0.0.1", false),
            ("kubernetes", "kubernetes", "192.0.2.7", false),
            (transport::SERVER_NAME, transport::SERVER_NAME, "192.0.2.7", false),
            ("hook.system.svc.cluster.local", "hook.system.svc.cluster.local", "192.0.2.7", false),
        ] {
            let own = ["192.0.2.7", "192.0.2.9", "192.0.2.1", "127.0.0.1"].map(|own| (node, own));
            let all = own.into_iter().chain([("b", "192.0.2.9"), ("b", "b.example")]);
            let reported: Vec<_> = all.map(|(node, host)| (node.to_owned(), host.to_owned())).collect();
            let addresses = vec![address.parse().unwrap()];
            let names = SubjectAltNames { hosts: vec![host.to_owned()], addresses, ..Default::default() };
            let verdict = check_serving_names(&names, node, &reported, &of_servers);
            assert_eq!(verdict.is_ok(), is_approved, "{host} {address}: {verdict:?}");
        }
    }
}
