//! Notices that the machine's address has changed while the program runs.
//!
//! # Invariants
//! - An address is given up only once it has left the machine: a second interface or a VPN moves nothing.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::LazyLock;
use std::time::Duration;

use keelson_controlplane::machine;
use keelson_edge::clock;
use tokio::sync::watch;

/// A check is one lookup in the routing table.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

static MOVED_TO: LazyLock<watch::Sender<Option<IpAddr>>> = LazyLock::new(|| watch::Sender::new(None));

/// Follows this server's address: none while it has that of its start.
pub fn subscribe() -> watch::Receiver<Option<IpAddr>> {
    MOVED_TO.subscribe()
}

/// Publishes each change of the address to the subscribers; never returns. `advertised` is the host of the peer URL, if it has one.
pub(super) async fn follow(advertised: Option<IpAddr>) {
    let mut address = advertised.or_else(machine::main_address).unwrap_or(Ipv4Addr::LOCALHOST.into());
    loop {
        let before = address;
        address = successor(before).await;
        tracing::warn!(%before, %address, "this server's address has changed");
        MOVED_TO.send_replace(Some(address));
    }
}

/// Waits until `address` has left the machine, and gives the main address that has taken its place.
///
/// An address beside the main one has no successor: it was chosen for a network that the main one does not reach.
pub async fn successor(address: IpAddr) -> IpAddr {
    let is_kept = || machine::names().contains(&address.to_string());
    if machine::main_address().is_some_and(|main| main != address) && is_kept() {
        return std::future::pending().await;
    }
    loop {
        clock::sleep(CHECK_INTERVAL).await;
        if let Some(new) = replacement(address, machine::main_address(), is_kept) {
            return new;
        }
    }
}

/// `is_kept` reads the kernel's whole routing table, so it is asked last.
fn replacement(address: IpAddr, main: Option<IpAddr>, is_kept: impl FnOnce() -> bool) -> Option<IpAddr> {
    // Between two DHCP leases the main address may be that of the other family.
    main.filter(|main| *main != address && main.is_ipv4() == address.is_ipv4() && !is_kept())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_replaced_once_it_is_gone_and_another_of_its_family_is_there() {
        let [old, new, six] =
            ["192.0.2.1", "192.0.2.2", "2001:db8::1"].map(|text| text.parse::<IpAddr>().unwrap());
        assert_eq!(replacement(old, Some(new), || false), Some(new));
        assert_eq!(replacement(old, Some(new), || true), None);
        assert_eq!(replacement(old, Some(six), || false), None);
        assert_eq!(replacement(old, None, || false), None);
        assert_eq!(replacement(old, Some(old), || unreachable!("nothing has changed")), None);
    }
}
