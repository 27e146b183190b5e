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

use super::remote::{Remote, introduce};
use super::within;
use crate::access::Identity;
use crate::answer::{self, Answer};
use crate::asked::Asked;
use crate::outgoing::Rest;
use crate::server::Server;
use crate::streams::{Call, IN_PATHS, guest, passing, upgrade};

/// Short, because every client runs discovery before anything else.
const DISCOVERY_TIME: Duration = Duration::from_secs(5);
const REDIRECTED: &str = "the backend attempted to redirect this request, which is not permitted";

/// Proxies a request. The caller's identity is in the request's extensions.
pub(crate) async fn pass(
    server: &Server,
    remote: &Remote,
    asked: &Asked,
    request: &Request<Bytes>,
) -> Answer {
    let Some(who) = request.extensions().get::<Identity>().filter(|_| remote.is_available()) else {
        return unavailable("service unavailable");
    };
    let path = utf8_percent_encode(&asked.path, IN_PATHS).to_string();
    let query = asked.target.query().map(|query| format!("?{query}")).unwrap_or_default();
    let url = match remote.url(server, &format!("{path}{query}")).await {
        Ok(url) => url,
        Err(why) => {
            tracing::warn!(name = remote.said.name, why, "could not resolve the service of an APIService");
            return unavailable("service unavailable");
        }
    };
    let call = Call { server, info: &asked.info, query: asked.query(), request };
    let passed = match onward(&call, &url, who) {
        Ok(passed) => passed,
        Err(error) => return unavailable(&error.to_string()),
    };
    let peer = remote.peer(server);
    let answered = server.outgoing.pass(&peer, passed);
    let is_discovery = !asked.info.is_resource && asked.path.trim_matches('/').split('/').count() == 3;
    let answer = if is_discovery {
        let late = || Err("context deadline exceeded".to_owned());
        within(server, DISCOVERY_TIME, answered).await.unwrap_or_else(late)
    } else {
        answered.await
    };
    match answer {
        Ok(answer) => back(&call, answer),
        Err(why) => unavailable(&why),
    }
}

/// Converts the backend's response for the client.
fn back(call: &Call<'_>, answer: Response<Incoming>) -> Answer {
    let status = answer.status();
    if status == StatusCode::SWITCHING_PROTOCOLS {
        return upgrade::join(call, answer).unwrap_or_else(|refusal| unavailable(&refusal.message));
    }
    if passing::is_upgrade(call.request.headers()) && status.as_u16() < 400 {
        return unavailable(&format!("invalid upgrade response: status code {}", status.as_u16()));
    }
    if status.is_redirection() && answer.headers().contains_key(header::LOCATION) {
        return answer::text(StatusCode::BAD_GATEWAY, REDIRECTED);
    }
    passing::back(answer)
}

/// A request as the extension server gets it.
fn onward(call: &Call<'_>, url: &str, who: &Identity) -> Result<Request<Rest>, http::Error> {
    let mut headers = passing::onward(call);
    let body = if passing::is_upgrade(&headers) {
        guest::nothing()
    } else {
        // Before identity headers are added: the caller can name headers to be removed.
        passing::strip(&mut headers);
        guest::rest(call.request)
    };
    introduce(&mut headers, who);
    // The HTTP client sets its own.
    headers.remove(header::HOST);
    let mut passed = Request::builder().method(call.request.method()).uri(url).body(body)?;
    *passed.headers_mut() = headers;
    Ok(passed)
}

fn unavailable(why: &str) -> Answer {
    answer::text(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"))
}
