//! The first contact of a new machine: from a token to a verified client.
//!
//! # Invariants
//! - The one unverified request carries no credential, and only certificates with the pinned key are taken from its response.
//!   The signature in `cluster-info` is therefore not needed: it would prove less than the pin.
//! - A wrong cluster and a rejected token fail at once. Only a server that does not answer is waited for.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelson_client::{ApiError, Client, Clock, Timestamp};
use keelson_edge::tls::{ClientTls, PeerConnector, TlsSettings};
use keelson_kubeconfig::{Connection, Token as Bearer};

use crate::cluster_info::{self, PUBLIC};
use crate::error::{chain, is_transient};
use crate::transport::{connect, within};
use crate::{ClusterInfo, Error, Role, Token};

const ATTEMPT_TIME: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Twice the limit of a ConfigMap.
const RESPONSE_BYTES_MAX: usize = 2 << 20;

/// The cluster of a token.
pub struct Found {
    /// A client that is authenticated by the token.
    pub client: Client,
    /// The cluster's settings.
    pub info: ClusterInfo,
    /// The token's servers; the first has answered.
    pub servers: Vec<String>,
}

/// A failed attempt.
struct Failure {
    error: Error,
    is_final: bool,
}

/// Finds a server of the token's cluster, and tries the token there. `deadline` is in the clock's uptime.
///
/// # Errors
/// No server answers in time, none has the pinned CA, or the token is rejected.
pub async fn discover(token: &Token, deadline: Duration, clock: &Arc<dyn Clock>) -> Result<Found, Error> {
    let mut has_warned = false;
    loop {
        match attempt(token, clock).await {
            Ok(found) => return Ok(found),
            Err(Failure { error, is_final }) if is_final || clock.uptime() >= deadline => return Err(error),
            Err(Failure { error, .. }) if !has_warned => {
                tracing::warn!(%error, remedy = error.remedy(), "waiting for a server of the cluster");
                has_warned = true;
            }
            Err(_) => {}
        }
        clock.sleep(RETRY_DELAY).await;
    }
}

async fn attempt(token: &Token, clock: &Arc<dyn Clock>) -> Result<Found, Failure> {
    let (first, ca) = pinned_ca(token, &**clock).await?;
    let mut servers = token.servers.clone();
    servers.swap(0, first);
    let connection =
        Connection { ca: ca.into(), token: Some(Bearer::Text(token.bearer())), ..Connection::default() };
    let client = connect(&servers, &connection, Arc::clone(clock));
    let client = client.map_err(|error| Failure { error, is_final: true })?;
    match ClusterInfo::read(&client).await {
        Ok(info) => Ok(Found { client, info, servers }),
        Err(error) => {
            Err(Failure { is_final: !is_transient(&error), error: rejected(token, error, clock.now()) })
        }
    }
}

fn rejected(token: &Token, error: ApiError, now: Timestamp) -> Error {
    if error.code != 401 {
        return Error::api("read the cluster's settings")(error);
    }
    let problem = match token.expires {
        Some(end) if end <= now => format!("the token {} expired at {end}", token.id),
        _ => format!("the cluster rejects the token {}: it was deleted or has expired", token.id),
    };
    Error::new(problem, new_token(token.role))
}

/// The remedy for a token that is of no use.
pub(crate) fn new_token(role: Role) -> &'static str {
    match role {
        Role::Server => "run keelson token create --server on a server, and join with its output",
        Role::Worker => "run keelson token create on a server, and join with its output",
    }
}

/// The place of the first of the token's servers to show the pinned CA, and that CA.
async fn pinned_ca(token: &Token, clock: &dyn Clock) -> Result<(usize, String), Failure> {
    let ask = async |(at, server): (usize, &String)| {
        let answer = within(clock, ATTEMPT_TIME, read_public(server)).await;
        let answer = answer.unwrap_or_else(|| Err(format!("no answer within {ATTEMPT_TIME:?}")));
        let (status, body) = answer.map_err(|why| unreachable(server, &why))?;
        select(token, server, status, &body).map(|ca| (at, ca))
    };
    let mut answers: FuturesUnordered<_> = token.servers.iter().enumerate().map(ask).collect();
    let mut failures: Vec<Failure> = Vec::new();
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(found) => return Ok(found),
            Err(failure) => failures.push(failure),
        }
    }
    let problems: Vec<String> = failures.iter().map(|failure| failure.error.to_string()).collect();
    let remedy = failures.iter().max_by_key(|failure| failure.is_final).map(|failure| failure.error.remedy());
    Err(Failure {
        error: Error::new(problems.join("; "), remedy.unwrap_or_default()),
        is_final: failures.iter().all(|failure| failure.is_final),
    })
}

/// The pinned certificates in a server's response.
fn select(token: &Token, server: &str, status: StatusCode, body: &[u8]) -> Result<String, Failure> {
    if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
        return Err(unreachable(server, &format!("it answers {status}")));
    }
    let ca = serde_json::from_slice(body).ok().and_then(|config_map| cluster_info::public_ca(&config_map));
    let error = match ca.map(|ca| token.pin.select(&ca)) {
        Some(Some(pinned)) => return Ok(pinned),
        Some(None) => Error::new(
            format!("the cluster at {server} is not the cluster of the token: its CA has another key"),
            "create the token on the cluster that this machine is to join; a cluster that was made anew has a new CA",
        ),
        None => Error::new(
            format!("{server} does not show kube-public/cluster-info to anonymous users ({status})"),
            "check that this is the cluster's address, and that its servers allow anonymous requests for that ConfigMap",
        ),
    };
    Err(Failure { error, is_final: true })
}

fn unreachable(server: &str, why: &str) -> Failure {
    let remedy = "check that a server runs and that no firewall drops its port; for another address, create the token with --address";
    Failure { error: Error::new(format!("cannot reach {server}: {why}"), remedy), is_final: false }
}

/// Requests `cluster-info` from a server that is not verified.
async fn read_public(server: &str) -> Result<(StatusCode, Bytes), String> {
    let uri = format!("https://{server}{PUBLIC}").parse::<Uri>().map_err(|error| error.to_string())?;
    let tls = ClientTls::load(TlsSettings { insecure_skip_verify: true, ..TlsSettings::default() });
    let connector = PeerConnector::new(Some(tls.map_err(|error| chain(&error))?));
    // The connector's own advice is about the store's peers.
    let cause = |error: &dyn std::error::Error| error.source().map_or_else(|| "timed out".to_owned(), chain);
    let stream = connector.connect(&uri).await.map_err(|error| cause(&error))?;
    let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.map_err(|error| chain(&error))?;
    // It ends when the sender is dropped.
    tokio::spawn(connection);
    let request = Request::get(uri).body(Empty::<Bytes>::new()).map_err(|error| error.to_string())?;
    let (head, body) = sender.send_request(request).await.map_err(|error| chain(&error))?.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(|error| chain(&*error))?;
    Ok((head.status, body.to_bytes()))
}
