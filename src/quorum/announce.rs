//! Tells the other members where this one is, and stores that in the membership.
//!
//! A member is its ID; the address is only the way to it. A member whose stored address is out of date, or that hears no
//! leader, posts a [`Greeting`] to every address that it knows. Each answer is a greeting too, with the addresses that the other
//! knows. So members find each other as long as one of them has stayed in its place.
//!
//! # Invariants
//! - Only a member's own word redirects messages to it; the word of others only names further addresses to greet.
//! - A copy of a running member's folder does not take its place: it finds the original at the stored address, and ends.

use std::collections::BTreeSet;
use std::error::Error;
use std::net::IpAddr;
use std::time::Duration;

use axum::http::{Request, StatusCode, Uri, header};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::rt::TokioIo;
use keelson_edge::clock;
use keelson_edge::tls::PeerConnector;
use keelson_raftstore::{MemberError, MemberId};
use serde::{Deserialize, Serialize};

use super::{Monitor, address};
use crate::config::quorum::Quorum;
use crate::config::url::Url;

/// The route on the peer port.
pub(super) const PATH: &str = "/keelson/v1/address";
/// The end of the host that is stored for a member whose address another has taken. It never resolves (RFC 6761).
pub(super) const UNKNOWN_DOMAIN: &str = ".invalid";
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// An address that was given up usually answers nothing at all.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);
const UPDATE_TIMEOUT: Duration = Duration::from_secs(5);
/// Far more than the servers of a cluster have.
const URLS_MAX: usize = 64;
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// A member's word on its own address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Greeting {
    cluster: u64,
    member: MemberId,
    /// Drawn at each start, to tell two processes with one ID apart.
    incarnation: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    /// The addresses at which it expects the others.
    #[serde(default)]
    others: BTreeSet<String>,
}

/// Announces and stores this member's address whenever that is needed; never returns.
pub(super) async fn run(monitor: &Monitor, settings: &Quorum, connector: &PeerConnector) {
    let state = &monitor.state;
    let mut heard_of = BTreeSet::new();
    loop {
        monitor.redirects.expire(clock::now());
        let own = greeting(monitor);
        let stored = state.consensus.members().get(own.member).map(|member| member.peer_urls.clone());
        let outdated = stored.filter(|stored| is_outdated(stored, &own.peer_urls));
        // The copy of an only member is a cluster of its own, which nobody else takes for the original.
        if let Some(stored) = outdated.as_ref().filter(|_| !own.others.is_empty()) {
            end_if_copy(monitor, connector, &own, stored).await;
        }
        if outdated.is_some() || state.consensus.leader().is_none() {
            let mut targets = own.others.clone();
            targets.extend(given_urls(settings, &monitor.peer_urls));
            targets.append(&mut heard_of);
            let targets: Vec<String> =
                targets.into_iter().filter(|url| !own.peer_urls.contains(url)).collect();
            for answer in greet(connector, &own, &targets).await {
                if learn(monitor, &answer) {
                    heard_of.extend(answer.others.into_iter().take(URLS_MAX));
                }
            }
        }
        if let Some(before) = outdated.filter(|_| state.consensus.leader().is_some()) {
            let (before, peer_urls) = (before.join(","), own.peer_urls.join(","));
            match store(monitor, &own).await {
                Ok(()) => tracing::info!(before, peer_urls, "stored this server's new address"),
                Err(error) => {
                    tracing::warn!(peer_urls, %error, "cannot store this server's new address; retrying")
                }
            }
        }
        state.clock.sleep(ROUND_INTERVAL).await;
    }
}

/// The answer to the greeting of another member.
pub(super) fn answer(monitor: &Monitor, theirs: &Greeting) -> Result<Greeting, (StatusCode, &'static str)> {
    if theirs.cluster != monitor.state.options.cluster_id {
        return Err((StatusCode::PRECONDITION_FAILED, "cluster ID mismatch"));
    }
    learn(monitor, theirs);
    Ok(greeting(monitor))
}

fn greeting(monitor: &Monitor) -> Greeting {
    let options = &monitor.state.options;
    let members = monitor.state.consensus.members().members.into_iter();
    let stored = members.filter(|member| member.id != options.member_id).flat_map(|member| member.peer_urls);
    Greeting {
        cluster: options.cluster_id,
        member: options.member_id,
        incarnation: monitor.incarnation,
        peer_urls: current_urls(&monitor.peer_urls, *address::subscribe().borrow()),
        others: stored.chain(monitor.redirects.urls()).collect(),
    }
}

/// Takes another member's word on its address; false if the greeting is not from one.
fn learn(monitor: &Monitor, theirs: &Greeting) -> bool {
    let state = &monitor.state;
    if theirs.cluster != state.options.cluster_id || theirs.member == state.options.member_id {
        return false;
    }
    let members = state.consensus.members();
    let Some(member) = members.get(theirs.member) else { return false };
    if theirs.peer_urls.len() <= URLS_MAX && is_outdated(&member.peer_urls, &theirs.peer_urls) {
        monitor.redirects.set(theirs.member, theirs.peer_urls.clone(), clock::now());
    }
    true
}

/// The configured peer URLs, sorted as the membership has them, with the address that the machine has moved to.
fn current_urls(configured: &[Url], moved_to: Option<IpAddr>) -> Vec<String> {
    let current = |url: &Url| match moved_to.filter(|_| url.host().parse::<IpAddr>().is_ok()) {
        Some(address) => url.with_host(&address.to_string()).to_string(),
        None => url.to_string(),
    };
    configured.iter().map(current).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Whether `current` should replace `stored`. An address for this machine alone, as after a start without a network, replaces
/// none that other machines can reach.
fn is_outdated(stored: &[String], current: &[String]) -> bool {
    let reach = |urls: &[String]| {
        let one = |text: &String| match Url::parse(text) {
            Ok(url) if url.socket_path().is_some() || url.host().ends_with(UNKNOWN_DOMAIN) => Reach::Folder,
            Ok(url)
                if url.host() == "localhost"
                    || url.host().parse().is_ok_and(|ip: IpAddr| ip.is_loopback()) =>
            {
                Reach::Machine
            }
            Ok(_) => Reach::Network,
            Err(_) => Reach::Folder,
        };
        urls.iter().map(one).max().unwrap_or(Reach::Folder)
    };
    stored != current && reach(current) > Reach::Folder && reach(current) >= reach(stored)
}

/// The callers that can use a URL, the fewest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    Folder,
    Machine,
    Network,
}

/// `--find-servers-at`, with the scheme and by default the port of this server's own peer URL.
fn given_urls(settings: &Quorum, own: &[Url]) -> Vec<String> {
    let Some(own) = own.iter().find(|url| url.socket_path().is_none()) else { return Vec::new() };
    let port = |given: &Url| if given.port() == 0 { own.port() } else { given.port() };
    settings
        .find_at
        .iter()
        .map(|given| own.with_host(given.host()).with_port(port(given)).to_string())
        .collect()
}

/// Ends the process if another one with this member's ID answers at the stored address: both would vote.
async fn end_if_copy(monitor: &Monitor, connector: &PeerConnector, own: &Greeting, stored: &[String]) {
    for answer in greet(connector, own, stored).await {
        if (answer.cluster, answer.member) == (own.cluster, own.member)
            && answer.incarnation != own.incarnation
        {
            tracing::error!(
                original = answer.peer_urls.join(","),
                remedy = "empty this data folder, and add the machine with keelson join",
                "this data folder is a copy of that of a running server; ending the process"
            );
            std::process::exit(1);
        }
        // It may be a member that has taken the address over.
        learn(monitor, &answer);
    }
}

async fn store(monitor: &Monitor, own: &Greeting) -> Result<(), MemberError> {
    let consensus = &monitor.state.consensus;
    // A member that is stored with this address is elsewhere now. Two that have swapped theirs would wait for each other.
    for other in consensus.members().members {
        if other.id != own.member && other.peer_urls.iter().any(|url| own.peer_urls.contains(url)) {
            let unknown = vec![format!("https://member-{:x}{UNKNOWN_DOMAIN}:2380", other.id)];
            consensus.update_member(other.id, unknown, UPDATE_TIMEOUT).await?;
        }
    }
    consensus.update_member(own.member, own.peer_urls.clone(), UPDATE_TIMEOUT).await.map(drop)
}

/// Greets all addresses at once; gives the answers.
async fn greet(connector: &PeerConnector, own: &Greeting, urls: &[String]) -> Vec<Greeting> {
    let body = Bytes::from(serde_json::to_vec(own).expect("numbers and strings always become JSON"));
    let mut exchanges = Vec::new();
    for url in urls {
        let body = body.clone();
        exchanges.push(async move {
            let answer = clock::within(GREETING_TIMEOUT, exchange(connector, url, body)).await?;
            answer.inspect_err(|error| tracing::debug!(url, %error, "no server answers at this address")).ok()
        });
    }
    futures::future::join_all(exchanges).await.into_iter().flatten().collect()
}

async fn exchange(
    connector: &PeerConnector,
    url: &str,
    body: Bytes,
) -> Result<Greeting, Box<dyn Error + Send + Sync>> {
    let uri: Uri = url.parse()?;
    let stream = connector.connect(&uri).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // The set aborts the connection when this future is dropped.
    let mut driver = tokio::task::JoinSet::new();
    driver.spawn(connection);
    let request = Request::post(PATH)
        .header(header::HOST, uri.authority().map_or("", |authority| authority.as_str()))
        .header(header::CONTENT_TYPE, "application/json")
        .body(Full::new(body))?;
    let response = sender.send_request(request).await?;
    if !response.status().is_success() {
        return Err(format!("status {}", response.status()).into());
    }
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect().await?;
    Ok(serde_json::from_slice(&body.to_bytes())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_replaced_only_by_one_that_reaches_as_far() {
        let outdated = |stored: &str, current: &str| is_outdated(&[stored.to_owned()], &[current.to_owned()]);
        let (socket, local, first, second) = (
            "unix://data/peers.sock",
            "https://127.0.0.1:2380",
            "https://192.0.2.1:2380",
            "https://192.0.2.2:2380",
        );
        assert!(outdated(first, second) && outdated(socket, local) && outdated(local, first));
        assert!(
            outdated(local, "https://127.0.0.1:2381") && outdated("https://member-2.invalid:2380", local)
        );
        assert!(!outdated(first, first) && !outdated(first, local) && !outdated(first, "no URL"));
        assert!(!outdated(socket, "unix://moved/peers.sock"));
        assert!(!is_outdated(&[first.to_owned()], &[]));
    }

    #[test]
    fn a_new_address_replaces_addresses_and_no_names() {
        let configured =
            ["https://a.example:2380", "https://192.0.2.1:2381"].map(|text| Url::parse(text).unwrap());
        assert_eq!(current_urls(&configured, None), ["https://192.0.2.1:2381", "https://a.example:2380"]);
        let moved = current_urls(&configured, Some("192.0.2.9".parse().unwrap()));
        assert_eq!(moved, ["https://192.0.2.9:2381", "https://a.example:2380"]);
    }
}
