//! The check that an address which a node announces is its own.
//!
//! Pods reach a peer's address unmasqueraded, and perhaps through the tunnel. For the address of a server or a database that would
//! cut them off, or give their packets to that peer.
//!
//! # Invariants
//! - An address is a peer's once an agent has answered an echo there, while no other Ready node announced it.
//! - A Ready peer keeps it whatever others announce later, and across restarts of this agent.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use keelson_client::Clock;

use super::Peer;
use super::echo::Echo;
use crate::error::Error;
use crate::files;
use crate::ip::Family;

const FILE: &str = "peers.json";
/// The time between two questions, which doubles. A peer answers once it knows this node.
const PAUSE_FIRST: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The names of peers, by their addresses.
type Claims = BTreeMap<IpAddr, Arc<str>>;

#[derive(Default)]
pub(crate) struct Confirmations {
    file: PathBuf,
    confirmed: Claims,
    /// Those that an answer would confirm.
    asked: Claims,
}

impl Confirmations {
    /// Without a readable file all peers are asked again.
    pub(super) fn load(state_dir: &Path) -> Confirmations {
        let file = state_dir.join(FILE);
        Confirmations {
            confirmed: files::read(&file).ok().flatten().unwrap_or_default(),
            file,
            asked: Claims::new(),
        }
    }

    pub(crate) fn remove_file(state_dir: &Path) -> Result<(), Error> {
        files::remove(&state_dir.join(FILE))
    }

    /// Takes an answer; true if it confirms a claim.
    pub(super) fn hear(&mut self, address: IpAddr) -> bool {
        self.asked.remove(&address).map(|name| self.confirmed.insert(address, name)).is_some()
    }

    /// The addresses to ask.
    pub(super) fn asked(&self) -> Vec<IpAddr> {
        self.asked.keys().copied().collect()
    }

    /// Follows the peers' claims, and gives each peer its confirmed addresses.
    pub(super) fn review(&mut self, peers: &mut [Peer], is_ready: impl Fn(&str) -> bool) {
        let mut claimants: BTreeMap<IpAddr, Vec<&Arc<str>>> = BTreeMap::new();
        for peer in &*peers {
            peer.addresses.iter().for_each(|own| claimants.entry(own.addr()).or_default().push(&peer.name));
        }
        // A dead node's address may have an heir.
        for names in claimants.values_mut().filter(|names| names.iter().any(|name| is_ready(name))) {
            names.retain(|name| is_ready(name));
        }
        self.confirmed
            .retain(|address, name| claimants.get(address).is_some_and(|names| names.contains(&&*name)));
        claimants.retain(|address, names| names.len() == 1 && !self.confirmed.contains_key(address));
        self.asked = claimants.into_iter().map(|(address, names)| (address, Arc::clone(names[0]))).collect();
        for peer in peers {
            let addresses = peer.addresses.iter().map(IpNet::addr);
            peer.confirmed =
                addresses.filter(|address| self.confirmed.get(address) == Some(&peer.name)).collect();
        }
        if let Err(error) = self.store() {
            tracing::debug!(%error, "cannot note the addresses of the peers");
        }
    }

    fn store(&self) -> Result<(), Error> {
        if self.confirmed.is_empty() {
            return files::remove(&self.file);
        }
        files::replace(&self.file, serde_json::json!(self.confirmed).to_string().as_bytes())
    }
}

/// Asks at the unconfirmed addresses, and reports those that answer; never returns.
pub(crate) async fn run(echo: &Echo, clock: &dyn Clock, report: &(dyn Fn(IpAddr) + Sync)) {
    let mut topologies = echo.topology.subscribe();
    loop {
        let topology = Arc::clone(&topologies.borrow_and_update());
        let mut answers = echo.answers();
        let ask = async {
            let mut pause = PAUSE_FIRST;
            loop {
                for &address in &topology.unconfirmed {
                    if let Some(own) = Family::of(address).first(&topology.own_addresses) {
                        echo.ask(own, address).await;
                    }
                }
                clock.sleep(pause).await;
                pause = PAUSE_MAX.min(pause * 2);
            }
        };
        let listen = async {
            loop {
                let (sender, _) = answers.next().await;
                if topology.unconfirmed.binary_search(&sender).is_ok() {
                    report(sender);
                }
            }
        };
        tokio::select! {
            _ = topologies.changed() => {}
            ((), ()) = futures::future::join(ask, listen), if !topology.unconfirmed.is_empty() => {}
        }
    }
}
