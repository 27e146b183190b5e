//! `/exec`, `/attach`, `/run` and `/portForward`: the runtime gives a URL, and the client's connection is joined with one to it.
//!
//! # Invariants
//! - The client is never redirected, and only the headers of the upgrade reach the runtime.
//! - SPDY and the older WebSocket protocols pass unread. WebSocket v5 and the SPDY tunnel are translated, as runtimes lack them.
//! - The runtime's streaming server ends idle streams.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/server/server.go`, `pkg/kubelet/kubelet_pods.go`; k8s.io/cri-streaming.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use keelson_cri::{error_text, labels, v1};
use keelson_go::quoted;
use keelson_streams::translator::{self, Options, Session};
use keelson_streams::{tunnel, upgrade, websocket};
use serde_json::Value;
use tokio::net::TcpStream;

use crate::pods::{self, Target, text};
use crate::request::Request;
use crate::response::{self, Refusal, Response};
use crate::server::Ports;

type Connection = TokioIo<Upgraded>;

pub(crate) async fn exec(ports: &Ports, target: Target<'_>, request: &Request) -> Result<Response, Refusal> {
    let options @ Options { stdin, stdout, stderr, tty } = stream_options(request)?;
    let pod = pod(ports, target).await?;
    let container_id = container_id(ports, &pod, target).await?.ok_or_else(|| no_container(target))?;
    let client = client_connection(request)?;
    let cmd = request.all("command").map(str::to_owned).collect();
    let url =
        ports.runtime.exec(v1::ExecRequest { container_id, cmd, tty, stdin, stdout, stderr }).await?.url;
    remote_command(ports, request, client, url, options).await
}

pub(crate) async fn attach(
    ports: &Ports,
    target: Target<'_>,
    request: &Request,
) -> Result<Response, Refusal> {
    let options @ Options { stdin, stdout, stderr, .. } = stream_options(request)?;
    let pod = pod(ports, target).await?;
    let absent = || {
        Refusal::internal(format!("container {} not found in pod {}", target.container, target.full_name()))
    };
    let container_id = container_id(ports, &pod, target).await?.ok_or_else(absent)?;
    let client = client_connection(request)?;
    // A container has a terminal or none from its start, whatever the client asks for.
    let tty = pods::container_spec(&pod, target.container).ok_or_else(absent)?["tty"] == true;
    let url = ports.runtime.attach(v1::AttachRequest { container_id, stdin, tty, stdout, stderr }).await?.url;
    remote_command(ports, request, client, url, options).await
}

pub(crate) async fn run(ports: &Ports, target: Target<'_>, request: &Request) -> Result<Response, Refusal> {
    let pod = pod(ports, target).await?;
    let container_id = container_id(ports, &pod, target).await?.ok_or_else(|| no_container(target))?;
    let line = request.first("cmd").unwrap_or_default();
    let cmd = line.split(' ').map(str::to_owned).collect();
    let ended = ports.runtime.exec_sync(v1::ExecSyncRequest { container_id, cmd, timeout: 0 }).await;
    let ended = ended.map_err(|status| Refusal::internal(error_text(&status)))?;
    if ended.exit_code != 0 {
        let stderr = String::from_utf8_lossy(&ended.stderr);
        return Err(Refusal::internal(format!("command '{line}' exited with {}: {stderr}", ended.exit_code)));
    }
    // The kubelet declares JSON for any output.
    Ok(response::ok(response::JSON, [ended.stdout, ended.stderr].concat()))
}

pub(crate) async fn port_forward(
    ports: &Ports,
    target: Target<'_>,
    request: &Request,
) -> Result<Response, Refusal> {
    let headers = &request.parts.headers;
    let is_tunnel = tunnel::is_requested(headers);
    // SPDY names a port for each stream.
    let port =
        if websocket::is_requested(headers) && !is_tunnel { port_numbers(request)? } else { Vec::new() };
    let pod = pod(ports, target).await?;
    let uid = text(&pod["metadata"]["uid"]);
    if target.uid.is_some_and(|wanted| wanted != uid) {
        return Err(Refusal::not_found("pod not found"));
    }
    let sandbox = pods::ready_sandboxes(&ports.runtime, &[(labels::POD_UID, uid)]).await?.into_iter().next();
    let absent = || Refusal::internal(format!("pod not found ({})", quoted(&target.full_name())));
    let pod_sandbox_id = sandbox.ok_or_else(absent)?.id;
    let client = client_connection(request)?;
    let url = ports.runtime.port_forward(v1::PortForwardRequest { pod_sandbox_id, port }).await?.url;
    if is_tunnel { open_tunnel(request, client, &url).await } else { pass_on(request, client, &url).await }
}

fn stream_options(request: &Request) -> Result<Options, Refusal> {
    let flag = |name| request.first(name) == Some("1");
    let tty = flag("tty");
    let options =
        Options { stdin: flag("input"), stdout: flag("output"), stderr: flag("error") && !tty, tty };
    if !(options.stdin || options.stdout || options.stderr) {
        return Err(Refusal::bad_request("you must specify at least 1 of stdin, stdout, stderr"));
    }
    Ok(options)
}

fn port_numbers(request: &Request) -> Result<Vec<i32>, Refusal> {
    let mut numbers = Vec::new();
    for list in request.all("port") {
        if list.is_empty() {
            return Err(Refusal::bad_request(r#"query parameter "port" cannot be empty"#));
        }
        for port in list.split(',') {
            let why = match port.parse::<u16>() {
                Ok(0) => format!("port {} must be > 0", quoted(list)),
                Ok(number) => {
                    numbers.push(number.into());
                    continue;
                }
                Err(_) => {
                    format!("unable to parse {} as a port: must be a number from 1 to 65535", quoted(list))
                }
            };
            return Err(Refusal::bad_request(why));
        }
    }
    if numbers.is_empty() {
        return Err(Refusal::bad_request(r#"query parameter "port" is required"#));
    }
    Ok(numbers)
}

async fn pod(ports: &Ports, target: Target<'_>) -> Result<Arc<Value>, Refusal> {
    ports.node.pod(target.namespace, target.pod).await.ok_or_else(|| Refusal::not_found("pod does not exist"))
}

/// The running instance of a container. The runtime is asked, since the pod's status may not show it yet.
async fn container_id(ports: &Ports, pod: &Value, target: Target<'_>) -> Result<Option<String>, Refusal> {
    let uid = text(&pod["metadata"]["uid"]);
    // The runtime may take an empty value in a selector for any.
    if target.container.is_empty() || target.uid.is_some_and(|wanted| wanted != uid) {
        return Ok(None);
    }
    let with = [(labels::POD_UID, uid), (labels::CONTAINER_NAME, target.container)];
    Ok(pods::running_containers(&ports.runtime, &with)
        .await?
        .into_iter()
        .next()
        .map(|container| container.id))
}

fn no_container(target: Target<'_>) -> Refusal {
    Refusal::internal(format!("container not found ({})", quoted(target.container)))
}

/// The client's connection, available once the response is sent.
pub(crate) fn client_connection(request: &Request) -> Result<OnUpgrade, Refusal> {
    let connection =
        request.parts.extensions.get::<OnUpgrade>().filter(|_| upgrade::is_requested(&request.parts.headers));
    connection.cloned().ok_or_else(|| Refusal::internal("Upgrade request required\n"))
}

async fn remote_command(
    ports: &Ports,
    request: &Request,
    client: OnUpgrade,
    url: String,
    options: Options,
) -> Result<Response, Refusal> {
    if !translator::is_requested(&request.parts.headers) {
        return pass_on(request, client, &url).await;
    }
    let handshake = websocket::handshake(&request.parts.headers, translator::PROTOCOL);
    if handshake.status() == StatusCode::SWITCHING_PROTOCOLS {
        let clock = Arc::clone(&ports.clock);
        tokio::spawn(async move {
            let Ok(client) = client.await else { return };
            let sleep = |time| clock.sleep(time);
            let session = Session { options, backend: "container runtime", sleep: &sleep };
            session.run(TokioIo::new(client), send(&url, Method::POST, translator::backend_headers())).await;
        });
    }
    Ok(handshake.map(response::full))
}

async fn pass_on(request: &Request, client: OnUpgrade, url: &str) -> Result<Response, Refusal> {
    let answer =
        send(url, request.parts.method.clone(), upgrade_headers(request)).await.map_err(Refusal::internal)?;
    if answer.status() != StatusCode::SWITCHING_PROTOCOLS {
        return not_upgraded(answer);
    }
    let mut handshake = Response::new(response::full(""));
    *handshake.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    handshake.headers_mut().clone_from(answer.headers());
    join(client, answer, upgrade::copy);
    Ok(handshake)
}

async fn open_tunnel(request: &Request, client: OnUpgrade, url: &str) -> Result<Response, Refusal> {
    let headers = tunnel::backend_headers(&request.parts.headers, upgrade_headers(request));
    let answer = send(url, Method::POST, headers).await.map_err(Refusal::internal)?;
    if answer.status() != StatusCode::SWITCHING_PROTOCOLS {
        return not_upgraded(answer);
    }
    let protocol = tunnel::accepted_protocol(answer.headers()).map_err(Refusal::internal)?;
    let handshake = websocket::handshake(&request.parts.headers, &protocol);
    if handshake.status() == StatusCode::SWITCHING_PROTOCOLS {
        join(client, answer, tunnel::relay);
    }
    Ok(handshake.map(response::full))
}

/// Runs `relay` on the two connections once both are upgraded.
fn join<F: Future<Output = ()> + Send + 'static>(
    client: OnUpgrade,
    answer: http::Response<Incoming>,
    relay: fn(Connection, Connection) -> F,
) {
    tokio::spawn(async move {
        match futures::try_join!(client, hyper::upgrade::on(answer)) {
            Ok((client, runtime)) => relay(TokioIo::new(client), TokioIo::new(runtime)).await,
            Err(error) => tracing::debug!(%error, "could not upgrade a stream"),
        }
    });
}

/// Forwards the error response of a runtime that did not upgrade.
fn not_upgraded(answer: http::Response<Incoming>) -> Result<Response, Refusal> {
    let code = answer.status().as_u16();
    if code < 400 {
        return Err(Refusal::internal(format!("invalid upgrade response: status code {code}\n")));
    }
    Ok(answer.map(|body| body.map_err(io::Error::other).boxed_unsync()))
}

fn upgrade_headers(request: &Request) -> HeaderMap {
    let is_needed = |name: &str| {
        matches!(name, "connection" | "upgrade" | "origin" | "x-stream-protocol-version")
            || name.starts_with("sec-websocket-")
    };
    let needed = request.parts.headers.iter().filter(|(name, _)| is_needed(name.as_str()));
    needed.map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// Sends a request to the runtime's streaming server, on a connection of its own.
async fn send(url: &str, method: Method, mut headers: HeaderMap) -> Result<http::Response<Incoming>, String> {
    let url: Uri =
        url.parse().map_err(|error| format!("the container runtime's streaming URL is invalid: {error}"))?;
    let (Some("http"), Some(authority), Some(target)) =
        (url.scheme_str(), url.authority(), url.path_and_query())
    else {
        let scheme = quoted(url.scheme_str().unwrap_or_default());
        return Err(format!(
            "the container runtime's streaming URL has the scheme {scheme}, and only \"http\" is supported; turn off TLS for \
             its streaming server (containerd: enable_tls_streaming)"
        ));
    };
    let dial =
        TcpStream::connect((authority.host().trim_matches(['[', ']']), authority.port_u16().unwrap_or(80)));
    let stream = dial.await.and_then(|stream| stream.set_nodelay(true).map(|()| stream));
    let stream = stream.map_err(|error| format!("error dialing backend: dial tcp {authority}: {error}"))?;
    let broken = |error: hyper::Error| format!("error sending request to the container runtime: {error}");
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(broken)?;
    // The task ends with the upgrade, or when the response is dropped.
    tokio::spawn(connection.with_upgrades());
    headers.insert(header::HOST, HeaderValue::from_str(authority.as_str()).expect("it was part of a URL"));
    let mut request = http::Request::new(Empty::<Bytes>::new());
    (*request.method_mut(), *request.uri_mut(), *request.headers_mut()) =
        (method, target.clone().into(), headers);
    sender.send_request(request).await.map_err(broken)
}
