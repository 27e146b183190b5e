//! Proxies requests to an extension server.
//!
//! # Invariants
//! - Only this server, authenticated by its client certificate, states the user; the extension server does its own authorization.
//! - Bytes on an upgraded connection pass through unread.
//! - Redirects are rejected, since an extension server must not choose where a client sends its token.
//!
//! Source: k8s.io/kube-aggregator `pkg/apiserver/handler_proxy.go`; k8s.io/apimachinery `util/proxy`; k8s.io/apiserver
//! `util/proxy`.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode, header};
use hyper::body::Incoming;
use percent_encoding::utf8_percent_encode;

use super::remote::{ExtensionServer, set_auth_proxy_headers};
use super::with_timeout;
use crate::access::Identity;
use crate::outgoing::OutgoingBody;
use crate::request_head::RequestHead;
use crate::response::{self, ApiResponse};
use crate::server::Server;
use crate::streams::{PATH_ESCAPES, StreamRequest, forwarding, proxied, upgrade};

/// Short, because every client runs discovery before anything else.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);
const REDIRECTED: &str = "the backend attempted to redirect this request, which is not permitted";

/// Proxies a request. The caller's identity is in the request's extensions.
pub(crate) async fn forward(
    server: &Server,
    remote: &ExtensionServer,
    asked: &RequestHead,
    request: &Request<Bytes>,
) -> ApiResponse {
    let Some(user) = request.extensions().get::<Identity>().filter(|_| remote.is_available()) else {
        return unavailable("service unavailable");
    };
    let path = utf8_percent_encode(&asked.path, PATH_ESCAPES).to_string();
    let query = asked.target.query().map(|query| format!("?{query}")).unwrap_or_default();
    let url = match remote.url(server, &format!("{path}{query}")).await {
        Ok(url) => url,
        Err(why) => {
            tracing::warn!(name = remote.spec.name, why, "could not resolve the service of an APIService");
            return unavailable("service unavailable");
        }
    };
    let call = StreamRequest { server, info: &asked.info, query: asked.query(), request };
    let passed = match backend_request(&call, &url, user) {
        Ok(passed) => passed,
        Err(error) => return unavailable(&error.to_string()),
    };
    let peer = remote.peer(server);
    let answered = server.outgoing.send_streaming(&peer, passed);
    let is_discovery = !asked.info.is_resource && asked.path.trim_matches('/').split('/').count() == 3;
    let response = if is_discovery {
        let late = || Err("context deadline exceeded".to_owned());
        with_timeout(server, DISCOVERY_TIMEOUT, answered).await.unwrap_or_else(late)
    } else {
        answered.await
    };
    match response {
        Ok(response) => client_response(&call, response),
        Err(why) => unavailable(&why),
    }
}

/// Converts the backend's response for the client.
fn client_response(call: &StreamRequest<'_>, response: Response<Incoming>) -> ApiResponse {
    let status = response.status();
    if status == StatusCode::SWITCHING_PROTOCOLS {
        return upgrade::join(call, response).unwrap_or_else(|error| unavailable(&error.message));
    }
    if forwarding::is_upgrade(call.request.headers()) && status.as_u16() < 400 {
        return unavailable(&format!("invalid upgrade response: status code {}", status.as_u16()));
    }
    let is_redirect = status.is_redirection() && response.headers().contains_key(header::LOCATION);
    if is_redirect && call.server.behavior.rejects_extension_redirects {
        return response::text(StatusCode::BAD_GATEWAY, REDIRECTED);
    }
    forwarding::client_response(response)
}

/// A request as the extension server gets it.
fn backend_request(
    call: &StreamRequest<'_>,
    url: &str,
    user: &Identity,
) -> Result<Request<OutgoingBody>, http::Error> {
    let mut headers = forwarding::backend_headers(call);
    let body = if forwarding::is_upgrade(&headers) {
        proxied::empty_body()
    } else {
        // Before identity headers are added: the caller can name headers to be removed.
        forwarding::strip_hop_by_hop(&mut headers);
        proxied::take_body(call.request)
    };
    set_auth_proxy_headers(&mut headers, user);
    // The HTTP client sets its own.
    headers.remove(header::HOST);
    let mut passed = Request::builder().method(call.request.method()).uri(url).body(body)?;
    *passed.headers_mut() = headers;
    Ok(passed)
}

fn unavailable(why: &str) -> ApiResponse {
    response::text(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"))
}
