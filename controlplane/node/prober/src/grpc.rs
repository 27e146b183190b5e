//! The gRPC probe: one call of `grpc.health.v1.Health/Check`, which only `SERVING` passes.
//!
//! Source: kubernetes `pkg/probe/grpc`.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use keelson_go::{duration, quoted};
use prost::Message;
use tokio::net::TcpStream;
use tonic::{Code, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use crate::spec::Grpc;
use crate::transport::{Address, Protocol, exchange};
use crate::{Outcome, VERSION};

/// A flag for compression and a length stand before each message.
const PREFIX_BYTES: usize = 5;

/// The outcome of a call that has until `deadline` completes, which is after `timeout`.
pub(crate) async fn probe(
    action: &Grpc,
    address: &Address,
    timeout: Duration,
    deadline: impl Future<Output = ()>,
) -> Outcome {
    let within = duration::format_unsigned(timeout);
    let mut deadline = std::pin::pin!(deadline);
    // The kubelet's client keeps dialling until the deadline, so its text is the same for a refusal.
    let unreachable = format!("timeout: failed to connect service \"{address}\" within {within}");
    let stream = tokio::select! {
        biased;
        stream = address.dial() => match stream {
            Ok(stream) => stream,
            Err(cause) => return Outcome::Failure(format!("{unreachable}: {cause}")),
        },
        () = &mut deadline => return Outcome::Failure(format!("{unreachable}: context deadline exceeded")),
    };
    let answer = tokio::select! {
        biased;
        answer = check(stream, action, address, timeout) => answer,
        () = deadline => Err(Status::deadline_exceeded("")),
    };
    Outcome::Failure(match answer {
        Ok(ServingStatus::Serving) => return Outcome::Success,
        Ok(other) => format!("service unhealthy (responded with {})", quoted(other.as_str_name())),
        Err(status) => match (status.code(), status.message()) {
            (Code::DeadlineExceeded, _) => format!("timeout: health rpc did not complete within {within}"),
            (Code::Unimplemented, message) => {
                format!(
                    "error: this server does not implement the grpc health protocol (grpc.health.v1.Health): {message}"
                )
            }
            (code, message) => {
                format!("error: health rpc probe failed: rpc error: code = {code:?} desc = {message}")
            }
        },
    })
}

async fn check(
    stream: TcpStream,
    action: &Grpc,
    address: &Address,
    timeout: Duration,
) -> Result<ServingStatus, Status> {
    let (scheme, protocol) =
        if action.mode == "TLS" { ("https", Protocol::Tls) } else { ("http", Protocol::Http2) };
    let message = HealthCheckRequest { service: action.service.clone().unwrap_or_default() }.encode_to_vec();
    let request = Request::post(format!("{scheme}://{address}/grpc.health.v1.Health/Check"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .header("grpc-timeout", format!("{}S", timeout.as_secs().min(99_999_999)))
        .header("user-agent", format!("kube-probe/{VERSION}"))
        .body(Bytes::from([&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat()))
        .map_err(|error| Status::internal(error.to_string()))?;
    let answered = AtomicBool::new(false);
    let response =
        exchange(stream, &address.host, protocol, request, &answered).await.map_err(Status::unavailable)?;
    // tonic panics on details that are not base64, and they are of no use here.
    let mut headers = response.headers;
    headers.remove("grpc-status-details-bin");
    match Status::from_header_map(&headers) {
        Some(status) if status.code() == Code::Ok => {}
        Some(status) => return Err(status),
        None => {
            return Err(Status::unknown(format!("the answer has no gRPC status (HTTP {})", response.status)));
        }
    }
    let body = response.body.map_err(Status::unavailable)?;
    let answer = body.get(PREFIX_BYTES..).and_then(|message| HealthCheckResponse::decode(message).ok());
    answer
        .map(|answer| answer.status())
        .ok_or_else(|| Status::internal("the answer is no HealthCheckResponse"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tonic::transport::server::{Server, TcpIncoming};
    use tonic_health::ServingStatus::NotServing;

    use crate::Outcome;
    use crate::testing::{self, closed_port, outcome, response};

    #[tokio::test]
    async fn only_a_serving_service_passes() {
        let (reporter, service) = tonic_health::server::health_reporter();
        reporter.set_service_status("down", NotServing).await;
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let port = incoming.local_addr().unwrap().port();
        tokio::spawn(Server::builder().add_service(service).serve_with_incoming(incoming));
        let of = |service: Option<&str>| outcome(json!({"grpc": {"port": port, "service": service}}));
        assert_eq!(of(None).await, Outcome::Success);
        assert_eq!(
            of(Some("down")).await,
            Outcome::Failure("service unhealthy (responded with \"NOT_SERVING\")".into())
        );
        let unknown =
            "error: health rpc probe failed: rpc error: code = NotFound desc = service not registered";
        assert_eq!(of(Some("other")).await, Outcome::Failure(unknown.into()));
        // The same server answers any GET in HTTP/2 with status 200.
        assert_eq!(outcome(json!({"httpGet": {"port": port, "protocol": "HTTP2"}})).await, Outcome::Success);
    }

    #[tokio::test]
    async fn a_port_without_grpc_fails() {
        let (_held, closed) = closed_port();
        let plain = testing::Server::http(|_| response(200, "", "")).await;
        for (port, start) in
            [(closed, "timeout: failed to connect service"), (plain.port, "error: health rpc probe")]
        {
            let outcome = outcome(json!({"grpc": {"port": port}})).await;
            assert!(matches!(&outcome, Outcome::Failure(text) if text.starts_with(start)), "{outcome:?}");
        }
    }
}
