//! This machine's host name and IP addresses.
//!
//! # Invariants
//! - No name is looked up, so that a broken resolver cannot delay a start.
//! - Names and addresses that cannot be read are left out.

use std::fs;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};

/// The host name.
pub fn host() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// The host name and all addresses except loopback and link-local ones.
pub fn names() -> Vec<String> {
    let own = host().to_lowercase();
    let mut names: Vec<String> = Some(own).filter(|name| is_dns_name(name)).into_iter().collect();
    let four = fs::read_to_string("/proc/net/fib_trie").map(|text| ipv4_addresses(&text)).unwrap_or_default();
    let six = fs::read_to_string("/proc/net/if_inet6").map(|text| ipv6_addresses(&text)).unwrap_or_default();
    for address in four.into_iter().chain(six).chain(main_address()) {
        let name = address.to_string();
        if !address.is_loopback() && !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// The address under which other machines most likely reach this one.
pub fn main_address() -> Option<IpAddr> {
    default_source(true).or_else(|| default_source(false))
}

/// The source address of the default route of an IP family.
pub fn default_source(is_ipv4: bool) -> Option<IpAddr> {
    // Both are addresses for documentation.
    let far = if is_ipv4 { "192.0.2.1:9" } else { "[2001:db8::1]:9" };
    source_towards(far.parse().ok()?).filter(|own| !own.is_loopback())
}

/// The source address of this machine's packets to a server; none without a route.
pub fn source_towards(server: SocketAddr) -> Option<IpAddr> {
    // Connecting a datagram socket sends nothing; it only asks the routing table.
    let socket = UdpSocket::bind(if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect(server).ok()?;
    Some(socket.local_addr().ok()?.ip()).filter(|own| !own.is_unspecified())
}

/// The address under which the first of some servers sees this machine. A server's own address is no worker's.
pub fn address_for(servers: &[String]) -> Option<IpAddr> {
    let mut servers = servers.iter().filter_map(|server| server.parse::<SocketAddr>().ok());
    servers.find_map(|server| source_towards(server).filter(|own| !own.is_loopback() && *own != server.ip()))
}

fn is_dns_name(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    name.len() <= 253 && name.split('.').all(is_label)
}

/// The local addresses of the kernel's routing table: below `|-- 192.0.2.7` stands `/32 host LOCAL`.
fn ipv4_addresses(trie: &str) -> Vec<IpAddr> {
    let mut found = Vec::new();
    let mut last = None;
    for line in trie.lines() {
        match line.trim().strip_prefix("|-- ") {
            Some(address) => last = address.parse().ok(),
            None if line.trim() == "/32 host LOCAL" => {
                found.extend(last.filter(|last| !found.contains(last)))
            }
            None => {}
        }
    }
    found
}

/// The global addresses in `/proc/net/if_inet6`: 32 digits, index, length, scope 00, ...
fn ipv6_addresses(list: &str) -> Vec<IpAddr> {
    let address = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let bits = u128::from_str_radix(fields.first()?, 16).ok()?;
        (fields.get(3) == Some(&"00")).then_some(IpAddr::V6(Ipv6Addr::from(bits)))
    };
    list.lines().filter_map(address).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_lists_are_read() {
        let trie = "Main:\n  +-- 0.0.0.0/0 3 0 5\n     |-- 0.0.0.0\n        /0 universe UNICAST\n     |-- 192.0.2.0\n\
                    \x20       /24 link UNICAST\n     |-- 192.0.2.7\n        /32 host LOCAL\n     |-- 192.0.2.255\n\
                    \x20       /32 link BROADCAST\nLocal:\n     |-- 192.0.2.7\n        /32 host LOCAL\n";
        assert_eq!(ipv4_addresses(trie), ["192.0.2.7".parse::<IpAddr>().unwrap()]);
        let list = "20010db8000000000000000000000007 02 40 00 80     eth0\n\
                    fe800000000000000000000000000007 02 40 20 80     eth0\n\
                    00000000000000000000000000000001 01 80 10 80       lo\n";
        assert_eq!(ipv6_addresses(list), ["2001:db8::7".parse::<IpAddr>().unwrap()]);
    }

    #[test]
    fn only_names_that_a_certificate_can_hold_are_names() {
        for (name, expected) in [("node-1.example", true), ("my_laptop", false), ("", false), ("-a", false)] {
            assert_eq!(is_dns_name(name), expected, "{name:?}");
        }
    }
}
