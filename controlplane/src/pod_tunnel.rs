//! The way to a pod from a machine that is no node: through the agent of the pod's node.
//!
//! Such a server has no privileges and no routes to pods, and the pod's answers would find no way back.
//!
//! # Invariants
//! - Only addresses in the pod range of a node that announces its port take this way; a machine that is a node dials directly.
//! - TLS to a webhook or an extension server passes the agent unread.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ipnet::IpNet;
use keelson_apiserver::streams::is_global_unicast;
use keelson_client::views::Node;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The annotation of a Node with the built-in pod network: the port of its agent's `/dial`.
const DIAL_PORT: &str = "network.keelson.dev/dial-port";
/// The limit of the head of the agent's response, and of the text of its refusal.
const RESPONSE_BYTES_MAX: usize = 4096;

/// The agent through which a pod is reached; none if it is dialled directly. `source_towards` asks the routing table.
pub(crate) fn agent(
    nodes: &[Arc<Node>],
    pod: IpAddr,
    source_towards: impl Fn(IpAddr) -> Option<IpAddr>,
) -> Option<SocketAddr> {
    let is_local = |address| source_towards(address) == Some(address);
    // Of overlapping ranges the older one counts, as in the nodes' routes.
    let owners = nodes.iter().filter(|node| is_in_pod_range(node, pod));
    let node = owners.min_by_key(|node| (node.metadata.creation_timestamp, &node.metadata.name))?;
    let port = node.metadata.annotations.get(DIAL_PORT)?.parse().ok()?;
    let address = internal_ips(node).find(|address| is_global_unicast(*address))?;
    let is_own = |source| {
        let mut announced = nodes.iter().filter(|other| other.metadata.annotations.get(DIAL_PORT).is_some());
        // Any node can report this machine's address. One that runs here and has peers has the first of its pod range here too.
        announced.any(|other| {
            let is_here =
                || Arc::ptr_eq(other, node) || pod_ranges(other).any(|range| is_local(range.network()));
            is_in_pod_range(other, source) || internal_ips(other).any(|own| own == source) && is_here()
        })
    };
    (!source_towards(pod).is_some_and(is_own)).then_some(SocketAddr::new(address, port))
}

/// Turns a connection to an agent into one to a pod.
///
/// # Errors
/// The connection has failed, or the agent has refused; then with its words.
pub(crate) async fn open(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    agent: SocketAddr,
    pod: SocketAddr,
) -> io::Result<()> {
    let (address, port) = (pod.ip(), pod.port());
    let headers = format!("Host: {agent}\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 0");
    stream.write_all(format!("POST /dial/{address}/{port} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes()).await?;
    stream.flush().await?;
    // Byte by byte: the pod's may follow at once.
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() == RESPONSE_BYTES_MAX {
            return Err(io::Error::other("the response is not HTTP"));
        }
        head.push(stream.read_u8().await?);
    }
    let head = String::from_utf8_lossy(&head).to_ascii_lowercase();
    if head.starts_with("http/1.1 101 ") {
        return Ok(());
    }
    let length =
        head.lines().find_map(|line| line.strip_prefix("content-length:")?.trim().parse::<usize>().ok());
    let mut text = vec![0; length.unwrap_or(0).min(RESPONSE_BYTES_MAX)];
    stream.read_exact(&mut text).await?;
    let text = String::from_utf8_lossy(&text);
    let why = if text.is_empty() { head.lines().next().unwrap_or_default() } else { text.trim() };
    Err(io::Error::other(why.to_owned()))
}

fn is_in_pod_range(node: &Node, address: IpAddr) -> bool {
    pod_ranges(node).any(|range| range.contains(&address))
}

fn pod_ranges(node: &Node) -> impl Iterator<Item = IpNet> {
    node.spec.pod_cidrs.iter().filter_map(|range| range.parse().ok())
}

fn internal_ips(node: &Node) -> impl Iterator<Item = IpAddr> {
    let internal = node.status.addresses.iter().filter(|address| &*address.kind == "InternalIP");
    internal.filter_map(|address| address.address.parse().ok())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_machine_that_is_no_node_goes_through_the_agent() {
        let node = |number: u8, annotations| {
            let addresses = json!([{ "type": "InternalIP", "address": format!("192.0.2.{number}") }]);
            let node = json!({
                "metadata": { "annotations": annotations },
                "spec": { "podCIDRs": [format!("10.244.{number}.0/24")] },
                "status": { "addresses": addresses },
            });
            Arc::new(serde_json::from_value::<Node>(node).unwrap())
        };
        let nodes = [
            node(1, json!({ DIAL_PORT: "10251" })),
            node(2, json!({ DIAL_PORT: "10250" })),
            node(3, json!({})),
        ];
        for (pod, source, expected) in [
            ("10.244.1.5", "192.0.2.99", "192.0.2.1:10251"),
            ("10.244.1.5", "no route", "192.0.2.1:10251"),
            ("10.244.1.5", "192.0.2.2", "directly"),
            // The first node only claims this machine's address.
            ("10.244.2.5", "192.0.2.1", "192.0.2.2:10250"),
            ("10.244.1.5", "10.244.2.0", "directly"),
            ("10.244.3.5", "192.0.2.99", "directly"),
            ("192.0.2.1", "192.0.2.99", "directly"),
        ] {
            assert_eq!(
                agent(&nodes, pod.parse().unwrap(), |to| if to.to_string() == "10.244.2.0" {
                    Some(to)
                } else {
                    source.parse().ok()
                }),
                expected.parse().ok(),
                "{pod} {source}"
            );
        }
    }

    #[tokio::test]
    async fn the_pods_first_bytes_are_left_and_a_refusal_has_the_agents_words() {
        let outcome = async |response: &str| {
            let (mut stream, mut agent) = tokio::io::duplex(2 * RESPONSE_BYTES_MAX);
            agent.write_all(response.as_bytes()).await.unwrap();
            agent.shutdown().await.unwrap();
            let address = ([127, 0, 0, 1], 80).into();
            let mut rest = String::new();
            match open(&mut stream, address, address).await {
                Ok(()) => stream.read_to_string(&mut rest).await.map(|_| rest).unwrap(),
                Err(error) => format!("error: {error}"),
            }
        };
        assert_eq!(outcome("HTTP/1.1 101 Switching Protocols\r\nupgrade: tcp\r\n\r\nhello").await, "hello");
        assert_eq!(
            outcome("HTTP/1.1 404 Not Found\r\nContent-Length: 7\r\n\r\nno pod\n").await,
            "error: no pod"
        );
        assert_eq!(outcome("HTTP/1.1 403 Forbidden\r\n\r\n").await, "error: http/1.1 403 forbidden");
        assert_eq!(outcome(&"x".repeat(RESPONSE_BYTES_MAX + 1)).await, "error: the response is not HTTP");
    }
}
