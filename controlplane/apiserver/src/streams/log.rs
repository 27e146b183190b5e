//! The `pods/log` subresource, streamed from the kubelet.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/pod/rest/log.go`; k8s.io/apiserver `registry/generic/rest` (`streamer.go`,
//! `response_checker.go`).

use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use keelson_schema::go::quoted;

use super::options::Log;
use super::pods::{Location, node};
use super::{Call, Trust, call, guest, messages, passing};
use crate::Refusal;
use crate::answer::{Answer, Payload};
use crate::refusal::Details;

/// The maximum size of a kubelet's error body.
const FAILURE_BYTES_MAX: usize = 50_000;

impl Call<'_> {
    pub(super) async fn log(&self) -> Result<Answer, Refusal> {
        let name = &self.info.name;
        let wanted = Log::new(self.query, name)?;
        let pod = self.object("pods", name).await?;
        let container = self.container(&pod)?;
        let Some(node) = node(&pod) else {
            // An unscheduled pod has no log yet.
            return Ok(plain(StatusCode::NO_CONTENT, Payload::Whole(Default::default())));
        };
        let mut peer = self.kubelet(node).await?.peer;
        if wanted.unchecked {
            peer.trust = Trust::UncheckedKubelet;
        }
        let path = format!("/containerLogs/{}/{name}/{container}", self.info.namespace);
        let location = Location::new(peer, &path, &wanted.to_query());
        let headers = HeaderMap::new();
        let answer = call::send(self.network(), &location, Method::GET, headers, guest::nothing()).await;
        let failed = |why| Refusal::unclassified(format!("Get {}: {why}", quoted(&location.url())));
        let answer = answer.map_err(|error| failed(error.to_string()))?;
        if answer.status().is_redirection() {
            return Err(failed("redirects forbidden".to_owned()));
        }
        if !answer.status().is_success() {
            return Err(refused(answer, name).await);
        }
        let pieces = guest::pieces(answer.into_body());
        if passing::is_websocket(self.request.headers()) {
            return messages::send(self, pieces);
        }
        let mut passed = plain(StatusCode::OK, Payload::Passed(pieces));
        passed.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        Ok(passed)
    }
}

fn plain(code: StatusCode, payload: Payload) -> Answer {
    let mut answer = Response::new(payload);
    *answer.status_mut() = code;
    answer.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
    answer
}

/// Converts a kubelet's error response to a Status.
async fn refused(answer: Response<Incoming>, pod: &str) -> Refusal {
    let code = answer.status().as_u16();
    let words = match Limited::new(answer.into_body(), FAILURE_BYTES_MAX).collect().await {
        Ok(words) => String::from_utf8_lossy(&words.to_bytes()).into_owned(),
        Err(error) => return Refusal::internal(&error.to_string()),
    };
    let (reason, message) = match code {
        400 => return Refusal::bad_request(words),
        500 => return Refusal::internal(&words),
        401 => ("Unauthorized", "the server has asked for the client to provide credentials".to_owned()),
        403 => ("Forbidden", words),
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
            let words = quoted(&words);
            (
                "InternalError",
                format!("an error on the server ({words}) has prevented the request from succeeding"),
            )
        }
        code => {
            let why = format!(
                "the server responded with the status code {code} but did not return more information"
            );
            ("", why)
        }
    };
    let details = Details { name: pod.to_owned(), kind: "pods/log".to_owned(), ..Details::default() };
    let message = format!("{message} ( pods/log {pod})");
    Refusal { code, reason, message, details: Some(Box::new(details)), ..Refusal::default() }
}
