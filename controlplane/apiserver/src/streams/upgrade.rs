//! Proxies upgraded connections, without parsing their bytes.
//!
//! # Invariants
//! - The client's upgrade is accepted only after the backend has accepted it.
//! - When one side closes, both are closed.
//!
//! Source: k8s.io/apimachinery `util/proxy/upgradeaware.go`.

use std::sync::Arc;

use http::{Response, StatusCode};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};

use super::call::CallError;
use super::guest::Guest;
use super::pods::Location;
use super::{Call, call, guest, passing};
use crate::Refusal;
use crate::answer::{Answer, Payload};

/// The buffer size of Go's `io.Copy`.
const PIECE_BYTES: usize = 32 << 10;

/// Forwards the upgrade request, and joins the two connections.
///
/// # Errors
/// The request is not an upgrade, the backend is unreachable, or its response is invalid.
pub(super) async fn pass(call: &Call<'_>, location: &Location) -> Result<Answer, Refusal> {
    if !passing::is_upgrade(call.request.headers()) {
        return Err(Refusal::bad_request("Upgrade request required"));
    }
    let headers = passing::onward(call);
    let method = call.request.method().clone();
    let answer = call::send(call.network(), location, method, headers, guest::nothing()).await;
    let answer = answer.map_err(|error| unreached(&error))?;
    match answer.status() {
        StatusCode::SWITCHING_PROTOCOLS => join(call, answer),
        _ => refused(answer),
    }
}

/// The client's error for a failed backend request.
pub(super) fn unreached(error: &CallError) -> Refusal {
    match error {
        CallError::Unreached(why) => Refusal::unclassified(format!("error dialing backend: {why}")),
        CallError::Broken(_) => Refusal::unclassified(error.to_string()),
    }
}

/// Forwards the error response of a backend that did not upgrade.
///
/// # Errors
/// The response is neither an upgrade nor an error.
pub(super) fn refused(answer: Response<Incoming>) -> Result<Answer, Refusal> {
    let code = answer.status().as_u16();
    if code < 400 {
        return Err(Refusal::unclassified(format!("invalid upgrade response: status code {code}")));
    }
    Ok(passing::back(answer))
}

/// The client's connection, available once the response is sent, and the resources to hold while it is open.
pub(super) fn client(call: &Call<'_>) -> Result<(OnUpgrade, Option<Arc<Guest>>), Refusal> {
    let extensions = call.request.extensions();
    let client = extensions.get::<OnUpgrade>().cloned();
    let client = client.ok_or_else(|| Refusal::unclassified("request connection cannot be hijacked"))?;
    Ok((client, extensions.get::<Arc<Guest>>().cloned()))
}

/// Joins the client's connection with that of a backend that has accepted the upgrade.
///
/// # Errors
/// The client's connection cannot be upgraded.
pub(crate) fn join(call: &Call<'_>, answer: Response<Incoming>) -> Result<Answer, Refusal> {
    let (client, guest) = client(call)?;
    let mut agreed = Response::new(Payload::Whole(Default::default()));
    *agreed.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    agreed.headers_mut().clone_from(answer.headers());
    tokio::spawn(async move {
        match futures::try_join!(client, hyper::upgrade::on(answer)) {
            Ok((client, agent)) => copy(TokioIo::new(client), TokioIo::new(agent)).await,
            Err(error) => tracing::debug!(%error, "could not upgrade proxied connection"),
        }
        drop(guest);
    });
    Ok(agreed)
}

/// Carries bytes both ways until one side is done.
async fn copy(client: impl AsyncRead + AsyncWrite, agent: impl AsyncRead + AsyncWrite) {
    let (from_client, mut to_client) = tokio::io::split(client);
    let (from_agent, mut to_agent) = tokio::io::split(agent);
    let (mut from_client, mut from_agent) = (
        BufReader::with_capacity(PIECE_BYTES, from_client),
        BufReader::with_capacity(PIECE_BYTES, from_agent),
    );
    let ended = tokio::select! {
        ended = tokio::io::copy_buf(&mut from_client, &mut to_agent) => ended,
        ended = tokio::io::copy_buf(&mut from_agent, &mut to_client) => ended,
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "proxied connection closed with an error");
    }
    // These fail only if a side has disconnected.
    drop((to_client.shutdown().await, to_agent.shutdown().await));
}
