//! Foreign rules: firewalls that drop the traffic of pods, and kube-proxy.
//!
//! An accept ends only its own base chain, so no rule in our tables can undo the policy drop that Docker and ufw give iptables'
//! `FORWARD`. Where iptables is built on nftables, that chain gets two rules per pod range. Any other firewall is only reported.
//!
//! # Invariants
//! - Those rules use only expressions that iptables can list, or every later call of iptables would fail.

use std::net::{Ipv4Addr, SocketAddr};

use ipnet::IpNet;

use super::{is_listening, legacy};
use crate::error::{Context, Error};
use crate::ip::{Family, Protocol};
use crate::nftables::{ListedChain, Nftables, Point, Rule, Side, TableId, Verdict};
use crate::pods::LINK_PREFIX;
use crate::proxy::health::PROXY_PORT;

const KUBE_PROXY_METRICS_PORT: u16 = 10_249;
const FAMILY_INET: u8 = 1;

/// Whether a kube-proxy runs: its rules exist, and one of its ports is open. Rules alone may be left over from one that is gone.
/// While we hold the health port, a kube-proxy runs without it and tries again.
pub(crate) fn has_kube_proxy(chains: &[ListedChain], holds_health_port: bool) -> bool {
    let is_open = |port| is_listening(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)), Protocol::Tcp);
    let has_rules = chains.iter().any(|chain| chain.table == "kube-proxy" || chain.name == "KUBE-SERVICES");
    (has_rules || legacy::has_table(Family::V4, "nat"))
        && (is_open(KUBE_PROXY_METRICS_PORT) || !holds_health_port && is_open(PROXY_PORT))
}

/// Lets the traffic of pods pass iptables' `FORWARD` if its policy is drop, and removes all other rules of ours from it. Pods in
/// `remote_ranges` are on other nodes, to which the clients of a node port pass through.
pub(crate) fn admit(
    nftables: &Nftables,
    chains: &[ListedChain],
    pod_ranges: &[IpNet],
    remote_ranges: &[IpNet],
) -> Result<(), Error> {
    for family in Family::ALL {
        let Some(chain) = chains.iter().find(|chain| is_iptables_forward(chain, family)) else { continue };
        let accept = |range| {
            [Side::Source, Side::Destination].map(|side| {
                Rule::new(family).link_prefix(side, LINK_PREFIX).within(side, range).then(Verdict::Accept)
            })
        };
        let pass = |range| {
            [Side::Source, Side::Destination]
                .map(|side| Rule::new(family).within(side, range).then(Verdict::Accept))
        };
        let rules =
            family.ranges(pod_ranges).flat_map(accept).chain(family.ranges(remote_ranges).flat_map(pass));
        let rules: Vec<Rule> = rules.filter(|_| chain.drops).collect();
        nftables
            .sync_guest_rules(TableId { family, name: &chain.table }, &chain.name, &rules)
            .context("change the chain FORWARD of iptables")?;
    }
    Ok(())
}

/// A message for each firewall that may still drop the traffic of pods, with its remedy.
pub(crate) fn obstacles(nftables: &Nftables, chains: &[ListedChain], pod_ranges: &[IpNet]) -> Vec<String> {
    let mut found = Vec::new();
    for &range in pod_ranges {
        let family = Family::of(range.addr());
        let mut report = |point, place: &str, remedy: &dyn Fn(bool) -> String| {
            let (harm, is_forward) = match point {
                Point::Forward => ("each other, Services or other machines", true),
                Point::Input => ("the cluster DNS or an API server on this machine", false),
                _ => return,
            };
            let remedy = remedy(is_forward);
            found.push(format!(
                "{place} has the policy drop; unless it accepts them, pods cannot reach {harm}: {remedy}"
            ));
        };
        let with_iptables = |program: &str, is_forward| {
            let add = |chain, interface, address| {
                format!("`{program} -A {chain} {interface} {LINK_PREFIX}+ {address} {range} -j ACCEPT`")
            };
            if is_forward {
                format!("run {} and {}", add("FORWARD", "-i", "-s"), add("FORWARD", "-o", "-d"))
            } else {
                format!("run {}, or with ufw `ufw allow from {range}`", add("INPUT", "-i", "-s"))
            }
        };
        let program = family.choose("iptables", "ip6tables");
        let of_family =
            || chains.iter().filter(|chain| [family.number(), FAMILY_INET].contains(&chain.family));
        let accepts = |chain| nftables.accepts(chain, range, LINK_PREFIX).unwrap_or(false);
        for chain in of_family().filter(|chain| chain.drops && !is_iptables_forward(chain, family)) {
            let Some(hook) = chain.hook.filter(|_| !accepts(chain)) else { continue };
            let place = format!("the chain {} of the nftables table {}", chain.name, chain.table);
            report(hook.point, &place, &|is_forward| match (&*chain.table, &*chain.name) {
                ("filter", "INPUT") => with_iptables(program, is_forward),
                _ => format!("accept traffic from{} {range} there", if is_forward { " and to" } else { "" }),
            });
        }
        for (point, chain) in [(Point::Input, "INPUT"), (Point::Forward, "FORWARD")] {
            if legacy::drops(family, point) {
                let program = format!("{program}-legacy");
                report(point, &format!("the chain {chain} of {program}"), &|is_forward| {
                    with_iptables(&program, is_forward)
                });
            }
        }
        if of_family()
            .any(|chain| chain.table == "firewalld" && chain.name == "filter_INPUT" && !accepts(chain))
        {
            found.push(format!(
                "firewalld rejects the traffic of pods unless it trusts them: run `firewall-cmd --zone=trusted --add-source={range}`"
            ));
        }
    }
    found
}

fn is_iptables_forward(chain: &ListedChain, family: Family) -> bool {
    chain.family == family.number() && chain.table == "filter" && chain.name == "FORWARD"
}
