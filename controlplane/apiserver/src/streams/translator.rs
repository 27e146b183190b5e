//! `exec` and `attach` over WebSockets, for kubelets that speak only SPDY: the request around [`keelson_streams::translator`].
//!
//! Source: k8s.io/apiserver `util/proxy/streamtranslator.go`.

use std::sync::Arc;

use http::{Method, StatusCode};
use hyper_util::rt::TokioIo;
use keelson_schema::go::quoted;
use keelson_streams::translator::{self, Options, Session};

use super::options::ExecOptions;
use super::pods::Location;
use super::{StreamRequest, call, proxied, upgrade};
use crate::StatusError;
use crate::edge::websocket;
use crate::response::ApiResponse;

/// Accepts the client's WebSocket and starts a session with the kubelet.
///
/// # Errors
/// The connection cannot be upgraded. Later errors are sent over the WebSocket.
pub(super) fn translate(
    call: &StreamRequest<'_>,
    location: Location,
    wanted: ExecOptions,
) -> Result<ApiResponse, StatusError> {
    let handshake = websocket::handshake(call.request.headers(), translator::PROTOCOL);
    if handshake.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Ok(handshake);
    }
    let (client, proxied) = upgrade::hijack(call)?;
    let (network, ambient) = (Arc::clone(&call.server.streams.network), Arc::clone(&call.server.ambient));
    let options =
        Options { stdin: wanted.stdin, stdout: wanted.stdout, stderr: wanted.stderr, tty: wanted.tty };
    tokio::spawn(async move {
        let request = async {
            let headers = translator::backend_headers();
            let response =
                call::send(&*network, &location, Method::POST, headers, proxied::empty_body()).await;
            response
                .map_err(|error| format!("error sending request: Post {}: {error}", quoted(&location.url())))
        };
        let sleep = |time| ambient.sleep(time);
        match client.await {
            Ok(client) => {
                Session { options, backend: "kubelet", sleep: &sleep }
                    .run(TokioIo::new(client), request)
                    .await
            }
            Err(error) => tracing::debug!(%error, "WebSocket upgrade failed"),
        }
        drop(proxied);
    });
    Ok(handshake)
}
