//! Downloads the OpenAPI v2 specs of extension servers, which clients see merged into one document.
//!
//! # Invariants
//! - A request for the document never waits for an extension server.
//! - An unresponsive server keeps its previous spec.
//!
//! Source: k8s.io/kube-aggregator `pkg/controllers/openapi/aggregator`.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use http::{StatusCode, header};
use keelson_openapi::merge::within;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::Aggregation;
use super::remote::Remote;
use crate::answer::word;
use crate::server::Server;

/// A spec may be large, and built on demand.
const PATIENCE: Duration = Duration::from_secs(60);
/// As upstream.
const EVERY: Duration = Duration::from_secs(60);
/// The delay after a download that returned no spec.
const AGAIN: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(crate) struct Described {
    /// Changes with the document.
    pub(crate) tag: String,
    /// Its paths, and the types that they need.
    pub(crate) document: Arc<Value>,
    /// The extension server's ETag, if it sends one.
    known_as: String,
}

/// Keeps the spec of an extension server up to date; never returns.
pub(super) async fn tend(server: &Server, remote: &Remote) {
    loop {
        let before = remote.described();
        let described = if remote.is_available() { ask(server, remote, before.as_ref()).await } else { None };
        let pause = if described.is_some() { EVERY } else { AGAIN };
        described.into_iter().for_each(|described| remote.describes(described));
        server.ambient.sleep(pause).await;
    }
}

/// Downloads a spec; none if the server returns none or is unreachable.
async fn ask(server: &Server, remote: &Remote, before: Option<&Described>) -> Option<Described> {
    let url = remote.url(server, "/openapi/v2").await.ok()?;
    let known = before.map(|before| before.known_as.as_str()).filter(|known| !known.is_empty());
    let known = known.map(|known| (header::IF_NONE_MATCH, known));
    let headers: Vec<_> = [(header::ACCEPT, "application/json")].into_iter().chain(known).collect();
    let answer = remote.ask(server, &url, &headers, PATIENCE).await.ok()?;
    if answer.status() != StatusCode::OK {
        return None;
    }
    let known_as = word(answer.headers(), header::ETAG.as_str()).to_owned();
    let (body, own, before) = (answer.into_body(), format!("{}/", remote.root()), before.cloned());
    let read = move || {
        let tag: String = Sha256::digest(&body).iter().map(|byte| format!("{byte:02X}")).collect();
        if before.as_ref().is_some_and(|before| before.tag == tag) {
            return before;
        }
        let document: Value = serde_json::from_slice(&body).ok()?;
        Some(Described { tag, document: Arc::new(within(&document, &own)), known_as })
    };
    server.offload.run(usize::MAX, read).await
}

impl Aggregation {
    /// The specs in merge order: by group priority, then by APIService name.
    pub(crate) fn described(&self) -> Vec<Described> {
        let remotes = self.remotes();
        let highest = |group: &str| {
            let of_group = remotes.iter().filter(|remote| remote.said.group == group);
            of_group.map(|remote| remote.said.priorities.0).max()
        };
        let mut sorted = remotes.to_vec();
        sorted.sort_by_cached_key(|remote| (Reverse(highest(remote.said.group)), remote.said.name.clone()));
        sorted.iter().filter_map(|remote| remote.described()).collect()
    }
}
