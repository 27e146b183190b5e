//! Port forwarding through WebSockets: the request around [`keelson_streams::tunnel`].
//!
//! # Invariants
//! - The client's WebSocket is accepted only after the kubelet has accepted the upgrade.
//!
//! Source: k8s.io/apiserver `util/proxy/streamtunnel.go`.

use http::{Method, StatusCode};
use hyper_util::rt::TokioIo;
use keelson_streams::tunnel;

use super::pods::Location;
use super::{StreamRequest, call, forwarding, proxied, upgrade};
use crate::StatusError;
use crate::edge::websocket;
use crate::response::{self, ApiResponse};

/// Connects a client's WebSocket with a kubelet.
///
/// # Errors
/// As for any connection that is passed on.
pub(super) async fn open(call: &StreamRequest<'_>, location: &Location) -> Result<ApiResponse, StatusError> {
    let headers = tunnel::backend_headers(call.request.headers(), forwarding::backend_headers(call));
    let response = call::send(call.network(), location, Method::POST, headers, proxied::empty_body()).await;
    let response = response.map_err(|error| upgrade::dial_error(&error))?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return upgrade::not_upgraded(response);
    }
    let taken = match tunnel::accepted_protocol(response.headers()) {
        Ok(taken) => taken,
        Err(why) => return Ok(response::text(StatusCode::INTERNAL_SERVER_ERROR, why)),
    };
    let handshake = websocket::handshake(call.request.headers(), &taken);
    if handshake.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Ok(handshake);
    }
    let (client, proxied) = upgrade::hijack(call)?;
    tokio::spawn(async move {
        match futures::try_join!(client, hyper::upgrade::on(response)) {
            Ok((client, agent)) => tunnel::relay(TokioIo::new(client), TokioIo::new(agent)).await,
            Err(error) => tracing::debug!(%error, "port-forward tunnel upgrade failed"),
        }
        drop(proxied);
    });
    Ok(handshake)
}
