//! Probes of the paths to other nodes: an echo between the nodes' addresses, beside one between their pod ranges.
//!
//! # Invariants
//! - A path counts as broken only while its peer answers directly, so a node that is down or behind changes no mode.
//! - A path that has worked is not probed again, so a quiet cluster sends nothing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future;
use keelson_client::Clock;

use super::echo::Echo;
use super::{Contact, Topology};

/// Each node probes its successors by name, so each is probed by as many.
const PROBED_MAX: usize = 16;
const ROUND_TIME: Duration = Duration::from_secs(1);
/// The rounds with only a direct answer after which a path is broken.
const MISSES_MAX: u32 = 5;
/// The rounds after which a peer is silent.
const ROUNDS_MAX: u32 = 30;
/// The pauses before paths that have failed are probed again; the last one repeats.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(60)];

/// A failed probe.
#[derive(Debug)]
pub(crate) enum Finding {
    /// The peer does not answer at all.
    Silent(Contact),
    /// It answers at its own address, and not in its pod range.
    Dropped(Contact),
}

/// Probes each new path; never returns.
pub(crate) async fn run(echo: &Echo, clock: &dyn Clock, report: &(dyn Fn(Finding) + Sync)) {
    let (mut topologies, mut working) = (echo.topology.subscribe(), BTreeSet::new());
    loop {
        let topology = Arc::clone(&topologies.borrow_and_update());
        let probed = &topology.contacts[..topology.contacts.len().min(PROBED_MAX)];
        working.retain(|contact| probed.contains(contact));
        let trials = async {
            for pause in PAUSES.into_iter().chain(std::iter::repeat(PAUSES[1])) {
                let open = probed.iter().filter(|contact| !working.contains(*contact));
                let trials =
                    open.map(|contact| trial(echo, clock, &topology, contact, report)).collect::<Vec<_>>();
                let passed = future::join_all(trials).await;
                working.extend(passed.into_iter().flatten().cloned());
                if working.len() == probed.len() {
                    return future::pending().await;
                }
                clock.sleep(pause).await;
            }
        };
        tokio::select! {
            _ = topologies.changed() => {}
            () = trials => {}
        }
    }
}

/// Gives the contact if its path works.
async fn trial<'a>(
    echo: &Echo,
    clock: &dyn Clock,
    topology: &Topology,
    contact: &'a Contact,
    report: &(dyn Fn(Finding) + Sync),
) -> Option<&'a Contact> {
    let (own, own_pods) = topology.own?;
    let inner = own_pods.zip(contact.pods.map(|(address, _)| address));
    let goal = inner.map_or(contact.address, |(_, address)| address);
    let (mut answers, mut misses) = (echo.answers(), 0);
    for _ in 0..ROUNDS_MAX {
        echo.ask(own, contact.address).await;
        let is_asked = match inner {
            Some((from, to)) => echo.ask(from, to).await,
            None => false,
        };
        let (mut round, mut is_alive) = (clock.sleep(ROUND_TIME), false);
        loop {
            tokio::select! {
                biased;
                (sender, _) = answers.next() => match sender {
                    sender if sender == goal => return Some(contact),
                    sender => is_alive |= sender == contact.address,
                },
                () = &mut round => break,
            }
        }
        misses += u32::from(is_alive && is_asked);
        if misses == MISSES_MAX {
            report(Finding::Dropped(contact.clone()));
            return None;
        }
    }
    report(Finding::Silent(contact.clone()));
    None
}
