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
use keelson_openapi::merge::filter_by_path_prefix;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::Aggregation;
use super::remote::ExtensionServer;
use crate::response::header_value;
use crate::server::Server;

/// A spec may be large, and built on demand.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(60);
/// As upstream.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The delay after a download that returned no spec.
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(crate) struct OpenApiSpec {
    /// Changes with the document.
    pub(crate) tag: String,
    /// Its paths, and the types that they need.
    pub(crate) document: Arc<Value>,
    /// The extension server's ETag, if it sends one.
    remote_etag: String,
}

/// Keeps the spec of an extension server up to date; never returns.
pub(super) async fn run(server: &Server, remote: &ExtensionServer) {
    loop {
        let before = remote.openapi();
        let spec = if remote.is_available() { download(server, remote, before.as_ref()).await } else { None };
        let pause = if spec.is_some() { REFRESH_INTERVAL } else { RETRY_DELAY };
        spec.into_iter().for_each(|spec| remote.set_openapi(spec));
        server.ambient.sleep(pause).await;
    }
}

/// Downloads a spec; none if the server returns none or is unreachable.
async fn download(
    server: &Server,
    remote: &ExtensionServer,
    before: Option<&OpenApiSpec>,
) -> Option<OpenApiSpec> {
    let url = remote.url(server, "/openapi/v2").await.ok()?;
    let known = before.map(|before| before.remote_etag.as_str()).filter(|known| !known.is_empty());
    let known = known.map(|known| (header::IF_NONE_MATCH, known));
    let headers: Vec<_> = [(header::ACCEPT, "application/json")].into_iter().chain(known).collect();
    let response = remote.get(server, &url, &headers, DOWNLOAD_TIMEOUT).await.ok()?;
    match response.status() {
        StatusCode::OK => {}
        StatusCode::NOT_MODIFIED => return before.cloned(),
        _ => return None,
    }
    let remote_etag = header_value(response.headers(), header::ETAG.as_str()).to_owned();
    let (body, own, before) = (response.into_body(), format!("{}/", remote.root()), before.cloned());
    let read = move || {
        let tag: String = Sha256::digest(&body).iter().map(|byte| format!("{byte:02X}")).collect();
        if let Some(before) = before.filter(|before| before.tag == tag) {
            return Some(OpenApiSpec { remote_etag, ..before });
        }
        let document: Value = serde_json::from_slice(&body).ok()?;
        Some(OpenApiSpec { tag, document: Arc::new(filter_by_path_prefix(&document, &own)), remote_etag })
    };
    server.offload.run(usize::MAX, read).await
}

impl Aggregation {
    /// The specs in merge order: by group priority, then by APIService name.
    pub(crate) fn openapi_specs(&self) -> Vec<OpenApiSpec> {
        let remotes = self.remotes();
        let highest = |group: &str| {
            let of_group = remotes.iter().filter(|remote| remote.spec.group == group);
            of_group.map(|remote| remote.spec.priorities.0).max()
        };
        let mut sorted = remotes.to_vec();
        sorted.sort_by_cached_key(|remote| (Reverse(highest(remote.spec.group)), remote.spec.name.clone()));
        sorted.iter().filter_map(|remote| remote.openapi()).collect()
    }
}
