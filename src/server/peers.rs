//! `GET /members` on the peer port and its client: how a member learns the membership before it shares a log.
//! `keelson leave` uses the same client.
//!
//! Source: etcd `server/etcdserver/api/etcdhttp/peer.go` (path, header and JSON names).

use std::time::Duration;

use axum::http::response::Parts;
use axum::http::{HeaderName, HeaderValue, Method, Request, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::rt::TokioIo;
use keelson_api::AppState;
use keelson_edge::tls::PeerConnector;
use serde::{Deserialize, Serialize};

static CLUSTER_HEADER: HeaderName = HeaderName::from_static("x-etcd-cluster-id");
/// Far more than the list of a large cluster takes.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// A member on the same network answers in milliseconds; one that does not is asked again later.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// Longer than a server tries to move a member's vote and to remove it.
const REMOVED_WITHIN: Duration = Duration::from_secs(90);

/// A member in the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Peer {
    pub(crate) id: u64,
    #[serde(rename = "peerURLs", default)]
    pub(crate) peer_urls: Vec<String>,
    #[serde(default)]
    pub(crate) name: String,
    #[serde(rename = "clientURLs", default)]
    pub(crate) client_urls: Vec<String>,
    #[serde(rename = "isLearner", default)]
    pub(crate) is_learner: bool,
}

/// What a running member answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) cluster: u64,
    pub(crate) members: Vec<Peer>,
}

/// Why a member gave no list, or removed nobody.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AskError {
    #[error("{0} is not an address")]
    Address(String),
    #[error(transparent)]
    Connect(#[from] keelson_edge::tls::ConnectError),
    #[error("HTTP: {0}")]
    Http(#[from] hyper::Error),
    #[error("read the answer: {0}")]
    Body(Box<dyn std::error::Error + Send + Sync>),
    #[error("not the list of members: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error("no cluster id in the answer (status {0})")]
    NoCluster(u16),
    #[error("{0}")]
    Refused(String),
    #[error("the answer has the status {0}")]
    Status(StatusCode),
    #[error("no answer within {0:?}")]
    Slow(Duration),
}

/// The route, answered from this member's applied state.
pub(super) fn router(state: AppState) -> Router {
    Router::new().route("/members", get(move || async move { list(&state) }))
}

fn list(state: &AppState) -> Response {
    let members: Vec<Peer> = keelson_api::members::list(state)
        .into_iter()
        .map(|member| Peer {
            id: member.id,
            peer_urls: member.peer_ur_ls,
            name: member.name,
            client_urls: member.client_ur_ls,
            is_learner: member.is_learner,
        })
        .collect();
    let cluster = HeaderValue::from_str(&format!("{:x}", state.options.cluster_id)).expect("hex digits");
    ([(CLUSTER_HEADER.clone(), cluster)], Json(members)).into_response()
}

/// Asks the member at a peer URL.
pub(crate) async fn ask(connector: &PeerConnector, peer_url: &str) -> Result<Answer, AskError> {
    let (head, body) =
        send(connector, Method::GET, &format!("{}/members", peer_url.trim_end_matches('/')), ANSWER_WITHIN)
            .await?;
    let cluster = head
        .headers
        .get(&CLUSTER_HEADER)
        .and_then(|value| u64::from_str_radix(value.to_str().ok()?, 16).ok())
        .ok_or(AskError::NoCluster(head.status.as_u16()))?;
    Ok(Answer { cluster, members: serde_json::from_slice(&body)? })
}

/// Has the server at a peer URL remove a member, by the route of [`crate::join::members::peer_routes`].
pub(crate) async fn remove(connector: &PeerConnector, peer_url: &str, id: u64) -> Result<(), AskError> {
    let (head, body) =
        send(connector, Method::DELETE, &format!("{peer_url}/members/{id:x}"), REMOVED_WITHIN).await?;
    match head.status {
        StatusCode::OK => Ok(()),
        StatusCode::CONFLICT => Err(AskError::Refused(String::from_utf8_lossy(&body).into_owned())),
        other => Err(AskError::Status(other)),
    }
}

async fn send(
    connector: &PeerConnector,
    method: Method,
    url: &str,
    limit: Duration,
) -> Result<(Parts, Bytes), AskError> {
    let uri: Uri = url.parse().map_err(|_| AskError::Address(url.to_owned()))?;
    keelson_edge::clock::within(limit, exchange(connector, method, &uri))
        .await
        .unwrap_or(Err(AskError::Slow(limit)))
}

async fn exchange(connector: &PeerConnector, method: Method, uri: &Uri) -> Result<(Parts, Bytes), AskError> {
    let stream = connector.connect(uri).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let driver = tokio::spawn(connection);
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    let request = Request::builder()
        .method(method)
        .uri(uri.path())
        .header(axum::http::header::HOST, authority)
        .body(Empty::<Bytes>::new())
        .map_err(|_| AskError::Address(uri.to_string()))?;
    let (head, body) = sender.send_request(request).await?.into_parts();
    let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await.map_err(AskError::Body)?;
    driver.abort();
    Ok((head, body.to_bytes()))
}
