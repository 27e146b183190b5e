//! What extension servers say in their OpenAPI documents of version 2, of which clients see one for all servers.
//!
//! Owns [`Described`], what one of them says of the version that it serves here.
//!
//! # Invariants
//! - Who asks for the document waits for no extension server.
//! - One that does not answer is described as before.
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

/// Such a document may be long, and made when it is asked for.
const PATIENCE: Duration = Duration::from_secs(60);
/// How often it is asked for, as upstream's.
const EVERY: Duration = Duration::from_secs(60);
/// And after an extension server did not give it.
const AGAIN: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(crate) struct Described {
    /// Changes with the document.
    pub(crate) tag: String,
    /// Its paths, and the types that they need.
    pub(crate) document: Arc<Value>,
    /// By what the extension server knows the document, if it says so.
    known_as: String,
}

/// Keeps what an extension server says of itself; never ends.
pub(super) async fn tend(server: &Server, remote: &Remote) {
    loop {
        let before = remote.described();
        let described = if remote.is_available() { ask(server, remote, before.as_ref()).await } else { None };
        let pause = if described.is_some() { EVERY } else { AGAIN };
        described.into_iter().for_each(|described| remote.describes(described));
        server.ambient.sleep(pause).await;
    }
}

/// Asks an extension server for its document; none if it has none, or cannot be asked.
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
    /// What extension servers say, in the order in which it is merged: groups by their priority, then by the names of APIServices.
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
