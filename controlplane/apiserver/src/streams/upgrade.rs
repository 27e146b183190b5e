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
use keelson_streams::upgrade::copy;

use super::call::CallError;
use super::pods::Location;
use super::proxied::ProxiedRequest;
use super::{StreamRequest, call, forwarding, proxied};
use crate::StatusError;
use crate::response::{ApiResponse, Payload};

/// Forwards the upgrade request, and joins the two connections.
///
/// # Errors
/// The request is not an upgrade, the backend is unreachable, or its response is invalid.
pub(super) async fn forward(
    call: &StreamRequest<'_>,
    location: &Location,
) -> Result<ApiResponse, StatusError> {
    if !forwarding::is_upgrade(call.request.headers()) {
        return Err(StatusError::bad_request("Upgrade request required"));
    }
    let headers = forwarding::backend_headers(call);
    let method = call.request.method().clone();
    let response = call::send(call.network(), location, method, headers, proxied::empty_body()).await;
    let response = response.map_err(|error| dial_error(&error))?;
    match response.status() {
        StatusCode::SWITCHING_PROTOCOLS => join(call, response),
        _ => not_upgraded(response),
    }
}

/// The client's error for a failed backend request.
pub(super) fn dial_error(error: &CallError) -> StatusError {
    match error {
        CallError::Dial(why) => StatusError::unclassified(format!("error dialing backend: {why}")),
        CallError::Http(_) => StatusError::unclassified(error.to_string()),
    }
}

/// Forwards the error response of a backend that did not upgrade.
///
/// # Errors
/// The response is neither an upgrade nor an error.
pub(super) fn not_upgraded(response: Response<Incoming>) -> Result<ApiResponse, StatusError> {
    let code = response.status().as_u16();
    if code < 400 {
        return Err(StatusError::unclassified(format!("invalid upgrade response: status code {code}")));
    }
    Ok(forwarding::client_response(response))
}

/// The client's connection, available once the response is sent, and the resources to hold while it is open.
pub(super) fn hijack(
    call: &StreamRequest<'_>,
) -> Result<(OnUpgrade, Option<Arc<ProxiedRequest>>), StatusError> {
    let extensions = call.request.extensions();
    let client = extensions.get::<OnUpgrade>().cloned();
    let client = client.ok_or_else(|| StatusError::unclassified("request connection cannot be hijacked"))?;
    Ok((client, extensions.get::<Arc<ProxiedRequest>>().cloned()))
}

/// Joins the client's connection with that of a backend that has accepted the upgrade.
///
/// # Errors
/// The client's connection cannot be upgraded.
pub(crate) fn join(
    call: &StreamRequest<'_>,
    response: Response<Incoming>,
) -> Result<ApiResponse, StatusError> {
    let (client, proxied) = hijack(call)?;
    let mut handshake = Response::new(Payload::Full(Default::default()));
    *handshake.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    handshake.headers_mut().clone_from(response.headers());
    tokio::spawn(async move {
        match futures::try_join!(client, hyper::upgrade::on(response)) {
            Ok((client, agent)) => copy(TokioIo::new(client), TokioIo::new(agent)).await,
            Err(error) => tracing::debug!(%error, "could not upgrade proxied connection"),
        }
        drop(proxied);
    });
    Ok(handshake)
}
