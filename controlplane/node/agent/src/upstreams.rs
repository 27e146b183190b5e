//! The node's own DNS servers, for names outside the cluster.

use std::ffi::CString;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV6};
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Clock;
use keelson_podconfig::ResolvConf;

use crate::Options;

const PORT: u16 = 53;
/// The file is replaced behind any number of links, which no single watch would see.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The servers of `--resolv-conf`.
pub(crate) fn read(options: &Options) -> Vec<SocketAddr> {
    let Some(path) = &options.resolv_conf else { return Vec::new() };
    let mut servers = parse(&fs::read(path).unwrap_or_default());
    // The cluster's own address would be a loop.
    servers.retain(|server| !options.cluster_dns.contains(&server.ip()));
    servers
}

/// Gives a server the changes of the file; never returns.
pub(crate) async fn follow(options: Options, server: Arc<keelson_dns::Server>, clock: Arc<dyn Clock>) {
    loop {
        clock.sleep(POLL_INTERVAL).await;
        server.set_upstreams(read(&options));
    }
}

/// A file without servers means the local one, as for the C library.
fn parse(text: &[u8]) -> Vec<SocketAddr> {
    let named = ResolvConf::parse(text).map(|read| read.servers).unwrap_or_default();
    if named.is_empty() {
        return vec![(Ipv4Addr::LOCALHOST, PORT).into()];
    }
    named.iter().filter_map(|server| address(server)).collect()
}

fn address(server: &str) -> Option<SocketAddr> {
    let Some((address, zone)) = server.split_once('%') else {
        return Some((server.parse::<IpAddr>().ok()?, PORT).into());
    };
    let name = CString::new(zone).ok()?;
    // SAFETY: the name ends in a zero byte, and outlives the call.
    let link = zone.parse().unwrap_or_else(|_| unsafe { libc::if_nametoindex(name.as_ptr()) });
    Some(SocketAddrV6::new(address.parse().ok()?, PORT, 0, link).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_local_server_has_its_link() {
        let read = |text: &str| format!("{:?}", parse(text.as_bytes()));
        let text = "nameserver fe80::53%lo\r\nnameserver\tfe80::1%7\nnameserver 192.0.2.53\n";
        assert_eq!(read(text), "[[fe80::53%1]:53, [fe80::1%7]:53, 192.0.2.53:53]");
        assert_eq!(read("search example.test\n"), "[127.0.0.1:53]");
    }
}
