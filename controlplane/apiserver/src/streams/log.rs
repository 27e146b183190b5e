//! The `pods/log` subresource, streamed from the kubelet.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/pod/rest/log.go`; k8s.io/apiserver `registry/generic/rest` (`streamer.go`,
//! `response_checker.go`).

use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use keelson_schema::go::quoted;

use super::options::LogOptions;
use super::pods::{Location, node};
use super::{StreamRequest, Trust, call, forwarding, log_websocket, proxied};
use crate::StatusError;
use crate::response::{ApiResponse, Payload};
use crate::status_error::StatusDetails;

/// The maximum size of a kubelet's error body.
const FAILURE_BYTES_MAX: usize = 50_000;

impl StreamRequest<'_> {
    pub(super) async fn log(&self) -> Result<ApiResponse, StatusError> {
        let name = &self.info.name;
        let wanted = LogOptions::new(self.query, name)?;
        let pod = self.object("pods", name).await?;
        let container = self.container(&pod)?;
        let Some(node) = node(&pod) else {
            // An unscheduled pod has no log yet.
            return Ok(plain(StatusCode::NO_CONTENT, Payload::Full(Default::default())));
        };
        let mut peer = self.kubelet(node).await?.peer;
        if wanted.skip_tls_verify {
            peer.trust = Trust::UnverifiedKubelet;
        }
        let path = format!("/containerLogs/{}/{name}/{container}", self.info.namespace);
        let location = Location::new(peer, &path, &wanted.to_query());
        let headers = HeaderMap::new();
        let response =
            call::send(self.network(), &location, Method::GET, headers, proxied::empty_body()).await;
        let failed = |why| StatusError::unclassified(format!("Get {}: {why}", quoted(&location.url())));
        let response = response.map_err(|error| failed(error.to_string()))?;
        if response.status().is_redirection() {
            return Err(failed("redirects forbidden".to_owned()));
        }
        if !response.status().is_success() {
            return Err(kubelet_error(response, name).await);
        }
        let chunks = proxied::chunks(response.into_body());
        if forwarding::is_websocket(self.request.headers()) {
            return log_websocket::send(self, chunks);
        }
        let mut passed = plain(StatusCode::OK, Payload::Proxied(chunks));
        passed.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        Ok(passed)
    }
}

fn plain(code: StatusCode, payload: Payload) -> ApiResponse {
    let mut response = Response::new(payload);
    *response.status_mut() = code;
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
    response
}

/// Converts a kubelet's error response to a Status.
async fn kubelet_error(response: Response<Incoming>, pod: &str) -> StatusError {
    let code = response.status().as_u16();
    let body = match Limited::new(response.into_body(), FAILURE_BYTES_MAX).collect().await {
        Ok(body) => String::from_utf8_lossy(&body.to_bytes()).into_owned(),
        Err(error) => return StatusError::internal(&error.to_string()),
    };
    let (reason, message) = match code {
        400 => return StatusError::bad_request(body),
        500 => return StatusError::internal(&body),
        401 => ("Unauthorized", "the server has asked for the client to provide credentials".to_owned()),
        403 => ("Forbidden", body),
        404 => ("NotFound", "the server could not find the requested resource".to_owned()),
        405 => {
            ("MethodNotAllowed", "the server does not allow this method on the requested resource".to_owned())
        }
        429 => {
            let why = "the server has received too many requests and has asked us to try again later";
            ("TooManyRequests", why.to_owned())
        }
        503 => ("ServiceUnavailable", "the server is currently unable to handle the request".to_owned()),
        504 => {
            let why = "the server was unable to return a response in the time allotted, but may still be processing the request";
            ("Timeout", why.to_owned())
        }
        501.. => {
            let body = quoted(&body);
            (
                "InternalError",
                format!("an error on the server ({body}) has prevented the request from succeeding"),
            )
        }
        code => {
            let why = format!(
                "the server responded with the status code {code} but did not return more information"
            );
            ("", why)
        }
    };
    let details =
        StatusDetails { name: pod.to_owned(), kind: "pods/log".to_owned(), ..StatusDetails::default() };
    let message = format!("{message} ( pods/log {pod})");
    StatusError { code, reason, message, details: Some(Box::new(details)), ..StatusError::default() }
}
