//! Connections that become something else than HTTP: what client and kubelet say to each other goes through unread.
//!
//! # Invariants
//! - Nothing is promised to the client before the other side agreed.
//! - When one side is done, both are.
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

/// What is read at once, as Go's copies do.
const PIECE_BYTES: usize = 32 << 10;

/// Asks for what the client asks for, and connects the two.
///
/// # Errors
/// A request for plain HTTP, nobody there, an answer that makes no sense.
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

/// What a client is told of a connection that nobody took.
pub(super) fn unreached(error: &CallError) -> Refusal {
    match error {
        CallError::Unreached(why) => Refusal::unclassified(format!("error dialing backend: {why}")),
        CallError::Broken(_) => Refusal::unclassified(error.to_string()),
    }
}

/// An answer that does not agree: its words, if they say why.
///
/// # Errors
/// An answer that is neither yes nor no.
pub(super) fn refused(answer: Response<Incoming>) -> Result<Answer, Refusal> {
    let code = answer.status().as_u16();
    if code < 400 {
        return Err(Refusal::unclassified(format!("invalid upgrade response: status code {code}")));
    }
    Ok(passing::back(answer))
}

/// The client's side of a connection, once its answer was sent, and what it holds on this server until then and after.
pub(super) fn client(call: &Call<'_>) -> Result<(OnUpgrade, Option<Arc<Guest>>), Refusal> {
    let extensions = call.request.extensions();
    let client = extensions.get::<OnUpgrade>().cloned();
    let client = client.ok_or_else(|| Refusal::unclassified("request connection cannot be hijacked"))?;
    Ok((client, extensions.get::<Arc<Guest>>().cloned()))
}

/// Makes a client's connection one with that of somebody who has agreed.
///
/// # Errors
/// A client that has no connection of its own.
pub(crate) fn join(call: &Call<'_>, answer: Response<Incoming>) -> Result<Answer, Refusal> {
    let (client, guest) = client(call)?;
    let mut agreed = Response::new(Payload::Whole(Default::default()));
    *agreed.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    agreed.headers_mut().clone_from(answer.headers());
    tokio::spawn(async move {
        match futures::try_join!(client, hyper::upgrade::on(answer)) {
            Ok((client, agent)) => copy(TokioIo::new(client), TokioIo::new(agent)).await,
            Err(error) => tracing::debug!(%error, "a connection was not passed on"),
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
        tracing::debug!(%error, "a connection that was passed on broke off");
    }
    // The errors are that a side is gone already.
    drop((to_client.shutdown().await, to_agent.shutdown().await));
}
