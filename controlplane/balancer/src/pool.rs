//! The known API servers, their health and their order. Pure.
//!
//! Each balancer has an order of its own, drawn from a seed, and sends all connections to the first server in it. So the nodes
//! spread over the servers, and each probes only one of them while all is well.
//!
//! # Invariants
//! - A server that has left the list is kept as a last resort: servers leave it at every stop, and must be found at their start.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;

/// The servers that are kept beside the listed and the given ones.
const FORMER_MAX: usize = 16;
/// One failed probe may be an election, or a lost packet.
const FAILURES_TO_CLOSE: u32 = 2;

/// The servers of one balancer.
#[derive(Debug)]
pub(crate) struct Pool {
    seed: u64,
    /// The most recently listed first.
    servers: Vec<Server>,
}

#[derive(Debug)]
struct Server {
    /// `host:port`.
    address: String,
    /// Named by the operator, and so never forgotten.
    is_given: bool,
    /// Among the endpoints of the Service.
    is_listed: bool,
    health: Health,
    /// Failures since it was last ready.
    failures: u32,
    connections: usize,
}

/// In the order of preference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Ready,
    Unknown,
    NotReady,
}

impl Server {
    fn new(address: &str) -> Server {
        let address = address.to_owned();
        Server {
            address,
            is_given: false,
            is_listed: false,
            health: Health::Unknown,
            failures: 0,
            connections: 0,
        }
    }

    /// A server on this machine is never listed under that address, and is the nearest.
    fn is_local(&self) -> bool {
        self.address.parse().is_ok_and(|address: SocketAddr| address.ip().is_loopback())
    }
}

impl Pool {
    /// A pool of the operator's servers, and of those that an earlier run knew.
    pub(crate) fn new(seed: u64, given: &[String], remembered: &[String]) -> Pool {
        let mut pool = Pool { seed, servers: Vec::new() };
        for address in remembered.iter().take(FORMER_MAX).chain(given) {
            if pool.find(address).is_none() {
                pool.servers.push(Server { is_given: given.contains(address), ..Server::new(address) });
            }
        }
        pool
    }

    /// Takes the current endpoints of the Service.
    pub(crate) fn list(&mut self, addresses: &[String]) {
        for address in addresses {
            if self.find(address).is_none() {
                self.servers.push(Server::new(address));
            }
        }
        self.servers.iter_mut().for_each(|server| server.is_listed = addresses.contains(&server.address));
        self.servers.sort_by_key(|server| !server.is_listed);
        self.forget_oldest();
    }

    /// Takes the address of a server that has called, to be probed in the next round.
    pub(crate) fn suggest(&mut self, address: &str) {
        match self.find(address) {
            Some(server) if server.health == Health::NotReady => server.health = Health::Unknown,
            Some(_) => {}
            None => self.servers.insert(0, Server::new(address)),
        }
        self.forget_oldest();
    }

    fn forget_oldest(&mut self) {
        let mut former = 0;
        self.servers.retain(|server| {
            let is_needed = server.is_listed || server.is_given || server.connections > 0;
            former += usize::from(!is_needed);
            is_needed || former <= FORMER_MAX
        });
    }

    /// The addresses for the next run, the most recently listed first.
    pub(crate) fn to_remember(&self) -> Vec<String> {
        let useful = self.servers.iter().filter(|server| server.is_listed || !server.is_given);
        useful.map(|server| server.address.clone()).collect()
    }

    /// All addresses, in the order in which a new connection tries them.
    pub(crate) fn order(&self) -> Vec<String> {
        let mut servers: Vec<&Server> = self.servers.iter().collect();
        servers.sort_by_cached_key(|server| {
            let mut lot = DefaultHasher::new();
            (self.seed, &server.address).hash(&mut lot);
            (server.health, !server.is_local(), !server.is_listed, lot.finish())
        });
        servers.into_iter().map(|server| server.address.clone()).collect()
    }

    /// The servers to probe in every round: those in use, and those that may come first once they are ready.
    pub(crate) fn due(&self) -> Vec<String> {
        let first = self.order().into_iter().next();
        let is_due = |server: &&Server| match server.health {
            _ if server.connections > 0 || first.as_ref() == Some(&server.address) => true,
            Health::Ready => false,
            Health::Unknown => true,
            Health::NotReady => server.is_listed || server.is_local(),
        };
        self.servers.iter().filter(is_due).map(|server| server.address.clone()).collect()
    }

    /// Notes the result of a probe; true if it differs from the one before, or is a first failure.
    pub(crate) fn report(&mut self, address: &str, is_ready: bool) -> bool {
        let Some(server) = self.find(address) else { return false };
        let has_changed = is_ready == (server.health == Health::NotReady);
        server.health = if is_ready { Health::Ready } else { Health::NotReady };
        server.failures = if is_ready { 0 } else { server.failures.saturating_add(1) };
        has_changed
    }

    /// Whether a server in use has failed once, so that the next round decides on its connections.
    pub(crate) fn has_suspect(&self) -> bool {
        let is_suspect = |server: &Server| (1..FAILURES_TO_CLOSE).contains(&server.failures);
        self.servers.iter().any(|server| server.connections > 0 && is_suspect(server))
    }

    /// The servers whose connections are closed if another one is ready.
    pub(crate) fn failed(&self) -> Vec<String> {
        let has_failed = |server: &&Server| server.connections > 0 && server.failures >= FAILURES_TO_CLOSE;
        self.servers.iter().filter(has_failed).map(|server| server.address.clone()).collect()
    }

    /// Counts a connection that was opened, or one that has ended.
    pub(crate) fn count(&mut self, address: &str, change: isize) {
        if let Some(server) = self.find(address) {
            server.connections = server.connections.saturating_add_signed(change);
        }
    }

    fn find(&mut self, address: &str) -> Option<&mut Server> {
        self.servers.iter_mut().find(|server| server.address == address)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn texts(addresses: &[&str]) -> Vec<String> {
        addresses.iter().map(|address| (*address).to_owned()).collect()
    }

    fn ready(seed: u64, addresses: &[&str]) -> Pool {
        let mut pool = Pool::new(seed, &[], &[]);
        pool.list(&texts(addresses));
        for address in addresses {
            pool.report(address, true);
        }
        pool
    }

    #[test]
    fn nodes_spread_over_the_servers_and_move_only_from_one_that_fails() {
        let mut firsts = BTreeMap::<String, usize>::new();
        for seed in 0..300 {
            let mut pool = ready(seed, &["a:1", "b:1", "c:1"]);
            let first = pool.order().remove(0);
            assert_eq!(pool.due(), std::slice::from_ref(&first));
            pool.report("c:1", false);
            assert_eq!(pool.order()[0] == first, first != "c:1");
            assert!(pool.due().contains(&"c:1".to_owned()), "its return would go unnoticed");
            pool.report("c:1", true);
            assert_eq!(pool.order()[0], first);
            *firsts.entry(first).or_default() += 1;
        }
        assert!(firsts.len() == 3 && firsts.values().all(|count| *count > 60), "{firsts:?}");
    }

    #[test]
    fn a_server_on_this_machine_comes_first_while_it_is_ready() {
        let mut pool = Pool::new(1, &texts(&["127.0.0.1:6443"]), &[]);
        pool.list(&texts(&["a:1"]));
        assert_eq!(pool.order(), ["127.0.0.1:6443", "a:1"]);
        pool.report("127.0.0.1:6443", false);
        assert_eq!(pool.order(), ["a:1", "127.0.0.1:6443"]);
    }

    #[test]
    fn servers_that_stopped_one_by_one_are_all_remembered() {
        let mut pool = ready(1, &["a:1", "b:1", "c:1"]);
        pool.list(&texts(&["b:1", "c:1"]));
        assert_eq!(pool.order()[2], "a:1");
        pool.list(&texts(&["c:1"]));
        pool.list(&[]);
        assert_eq!(pool.to_remember(), ["c:1", "b:1", "a:1"]);
        assert_eq!(Pool::new(2, &texts(&["a:1", "d:1"]), &pool.to_remember()).due().len(), 4);
    }

    #[test]
    fn the_oldest_former_servers_are_forgotten_and_the_given_ones_never() {
        let mut pool = Pool::new(1, &texts(&["given:1"]), &[]);
        for port in 0..100 {
            pool.list(&[format!("a:{port}")]);
        }
        let order = pool.order();
        assert_eq!(order.len(), FORMER_MAX + 2);
        assert!(["given:1", "a:99", "a:98"].iter().all(|kept| order.iter().any(|address| address == kept)));
    }

    #[test]
    fn a_server_that_has_called_is_probed_and_takes_over_from_one_that_is_gone() {
        let mut pool = ready(1, &["old:1"]);
        pool.report("old:1", false);
        pool.suggest("new:1");
        assert!(pool.due().contains(&"new:1".to_owned()));
        pool.report("new:1", true);
        assert_eq!(pool.order(), ["new:1", "old:1"]);
    }

    #[test]
    fn connections_are_given_up_after_two_failures_in_a_row() {
        let mut pool = ready(1, &["a:1", "b:1"]);
        pool.count("a:1", 1);
        let mut report = |is_ready| (pool.report("a:1", is_ready), pool.has_suspect(), pool.failed().len());
        assert_eq!(report(true), (false, false, 0));
        assert_eq!(report(false), (true, true, 0));
        assert_eq!(report(true), (true, false, 0));
        assert_eq!(report(false), (true, true, 0));
        assert_eq!(report(false), (false, false, 1));
    }
}
