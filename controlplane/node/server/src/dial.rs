//! `/dial`: a TCP connection to a pod of this node, for an API server whose machine has no route to pods.
//!
//! The request is `POST /dial/ADDRESS/PORT` with an upgrade; after the response 101 the connection carries the pod's bytes.
//!
//! # Invariants
//! - Only the address that the runtime shows for a ready sandbox is dialled. A pod's status, which others can write, merely says
//!   where to look.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use http::{HeaderValue, StatusCode, header};
use hyper_util::rt::TokioIo;
use keelson_cri::{Status, error_text, labels, v1};
use keelson_go::quoted;
use keelson_streams::upgrade;
use serde_json::Value;
use tokio::net::TcpStream;

use crate::pods::{ready_sandboxes, text};
use crate::request::Request;
use crate::response::{self, Refusal, Response};
use crate::server::Ports;
use crate::streams::client_connection;

/// That of Go's clients.
const CONNECT_TIME: Duration = Duration::from_secs(30);

pub(crate) async fn serve(
    ports: &Ports,
    address: &str,
    port: &str,
    request: &Request,
) -> Result<Response, Refusal> {
    let (Ok(ip), Ok(number @ 1..)) = (address.parse::<IpAddr>(), port.parse::<u16>()) else {
        let given = quoted(&format!("{address}/{port}"));
        return Err(Refusal::bad_request(format!(
            "{given} must be an IP address and a port from 1 to 65535"
        )));
    };
    if !is_of_sandbox(ports, ip).await.map_err(|status| Refusal::internal(error_text(&status)))? {
        return Err(Refusal::not_found(format!("no pod of this node has the address {ip}")));
    }
    let client = client_connection(request)?;
    let failed = |why: String| Refusal(StatusCode::BAD_GATEWAY, why);
    let connected = tokio::select! {
        connected = TcpStream::connect(SocketAddr::new(ip, number)) => connected,
        () = ports.clock.sleep(CONNECT_TIME) => return Err(failed("i/o timeout".to_owned())),
    };
    let pod = connected
        .and_then(|pod| pod.set_nodelay(true).map(|()| pod))
        .map_err(|error| failed(error.to_string()))?;
    tokio::spawn(async move {
        if let Ok(client) = client.await {
            upgrade::copy(TokioIo::new(client), pod).await;
        }
    });
    let mut handshake = Response::new(response::full(""));
    *handshake.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    handshake.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    handshake.headers_mut().insert(header::UPGRADE, HeaderValue::from_static("tcp"));
    Ok(handshake)
}

async fn is_of_sandbox(ports: &Ports, address: IpAddr) -> Result<bool, Status> {
    let mut pods = ports.node.pods().await;
    pods.retain(|pod| has_address(pod, address));
    for pod in pods {
        for sandbox in
            ready_sandboxes(&ports.runtime, &[(labels::POD_UID, text(&pod["metadata"]["uid"]))]).await?
        {
            let request = v1::PodSandboxStatusRequest { pod_sandbox_id: sandbox.id, verbose: false };
            let status = ports.runtime.pod_sandbox_status(request).await?.status;
            let network = status.and_then(|status| status.network).unwrap_or_default();
            let mut addresses = network.additional_ips.iter().map(|other| &other.ip).chain([&network.ip]);
            if addresses.any(|own| own.parse() == Ok(address)) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

fn has_address(pod: &Value, address: IpAddr) -> bool {
    let mut addresses = pod["status"]["podIPs"].as_array().into_iter().flatten();
    pod["spec"]["hostNetwork"] != true && addresses.any(|own| text(&own["ip"]).parse() == Ok(address))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::testkit::{World, soon};

    fn world() -> Arc<World> {
        let world = World::new();
        world.state().pod["status"]["podIPs"] = json!([{ "ip": "127.0.0.1" }]);
        Arc::new(world)
    }

    #[tokio::test]
    async fn only_the_address_of_a_pod_is_dialled() {
        let world = world();
        let code = async |line| world.ask("token-admin", line).await.0;
        assert_eq!(code("POST /dial/127.0.0.2/80").await, 404);
        assert_eq!(code("POST /dial/localhost/80").await, 400);
        assert_eq!(code("POST /dial/127.0.0.1/0").await, 400);
        assert_eq!(code("GET /dial/127.0.0.1/80").await, 405);
        assert_eq!(world.ask("token-admin", "POST /dial/127.0.0.1/80").await.1, "Upgrade request required\n");
        world.state().pod["status"]["podIPs"] = json!([{ "ip": "127.0.0.1" }, { "ip": "127.0.0.2" }]);
        assert_eq!(code("POST /dial/127.0.0.2/80").await, 404, "the sandbox does not have it");
        world.state().pod["spec"]["hostNetwork"] = true.into();
        assert_eq!(code("POST /dial/127.0.0.1/80").await, 404);
    }

    #[tokio::test]
    async fn the_upgraded_connection_carries_the_pods_bytes() {
        let (world, pod) = (world(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let (mut client, server) = tokio::io::duplex(4096);
        let service = hyper::service::service_fn(move |request: http::Request<hyper::body::Incoming>| {
            let world = Arc::clone(&world);
            async move { Ok::<_, std::io::Error>(world.routes.serve(Request::new(request.into_parts().0)).await) }
        });
        tokio::spawn(
            hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(server), service)
                .with_upgrades(),
        );
        let port = pod.local_addr().unwrap().port();
        let headers =
            "Host: node\r\nAuthorization: Bearer token-admin\r\nConnection: Upgrade\r\nUpgrade: tcp";
        client
            .write_all(format!("POST /dial/127.0.0.1/{port} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes())
            .await
            .unwrap();
        soon(pod.accept()).await.unwrap().0.write_all(b"hello").await.unwrap();
        let mut received = String::new();
        soon(client.read_to_string(&mut received)).await.unwrap();
        assert!(received.starts_with("HTTP/1.1 101 ") && received.ends_with("\r\n\r\nhello"), "{received}");
    }
}
