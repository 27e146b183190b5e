//! A proxy between an agent and its runtime that records CRI calls.
//!
//! # Invariants
//! - Messages pass as they are, byte for byte.
//! - Calls are recorded in the order in which they began.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Instant;

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelson_tests::clock::now;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions};
use serde_json::Value;
use tokio::net::{UnixListener, UnixStream};

use super::RUNTIME;

/// The calls that change something, and the one that tells how a container has ended.
const RECORDED: [&str; 13] = [
    "RunPodSandbox",
    "StopPodSandbox",
    "RemovePodSandbox",
    "CreateContainer",
    "StartContainer",
    "StopContainer",
    "RemoveContainer",
    "UpdateContainerResources",
    "ReopenContainerLog",
    "ExecSync",
    "PullImage",
    "RemoveImage",
    "ContainerStatus",
];

static DESCRIPTORS: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(keelson_cri::DESCRIPTORS).expect("descriptors"));

type Failure = Box<dyn Error + Send + Sync>;
pub(super) type Calls = Arc<Mutex<Vec<Call>>>;

/// A call, with its messages in protobuf's JSON.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) began: Instant,
    /// `None` while it is under way, or if the caller gave up.
    pub(crate) ended: Option<Instant>,
    pub(crate) method: String,
    pub(crate) request: Value,
    pub(crate) response: Value,
    /// The gRPC status of a failure, as `Code: message`.
    pub(crate) error: Option<String>,
}

/// Serves on `socket` until the program ends.
pub(super) fn start(socket: &Path, runtime: &Path) -> Calls {
    let _context = RUNTIME.enter();
    let listener = UnixListener::bind(socket).expect("a socket");
    let calls = Calls::default();
    let (runtime, into) = (runtime.to_owned(), Arc::clone(&calls));
    RUNTIME.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(connect(stream, runtime.clone(), Arc::clone(&into)));
        }
    });
    calls
}

/// Serves one connection until either side ends it.
async fn connect(stream: UnixStream, runtime: PathBuf, calls: Calls) -> Result<(), Failure> {
    let runtime = TokioIo::new(UnixStream::connect(runtime).await?);
    let (sender, to_runtime) = handshake(TokioExecutor::new(), runtime).await?;
    let service = service_fn(move |request| forward(request, sender.clone(), Arc::clone(&calls)));
    let mut builder = Builder::new(TokioExecutor::new());
    let to_agent = builder.max_concurrent_streams(None).serve_connection(TokioIo::new(stream), service);
    tokio::select! {
        ended = to_runtime => Ok(ended?),
        ended = to_agent => Ok(ended?),
    }
}

async fn forward(
    request: Request<Incoming>,
    mut sender: SendRequest<Full<Bytes>>,
    calls: Calls,
) -> Result<Response<BoxBody<Bytes, hyper::Error>>, Failure> {
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    let recorded = recorded_method(head.uri.path()).map(|method| {
        let (request, response) = (decode(method.input(), &body), Value::Null);
        let mut calls = calls.lock().unwrap();
        calls.push(Call {
            began: now(),
            ended: None,
            method: method.name().to_owned(),
            request,
            response,
            error: None,
        });
        (method, calls.len() - 1)
    });
    let response = sender.send_request(Request::from_parts(head, Full::new(body))).await?;
    let Some((method, index)) = recorded else { return Ok(response.map(BodyExt::boxed)) };

    let (head, body) = response.into_parts();
    let collected = body.collect().await?;
    let trailers = collected.trailers().cloned();
    let body = collected.to_bytes();
    {
        let call = &mut calls.lock().unwrap()[index];
        call.ended = Some(now());
        call.response = decode(method.output(), &body);
        // A failure without a message has its status in the headers.
        call.error = error(trailers.as_ref().unwrap_or(&head.headers));
    }
    let body = Full::new(body).map_err(|never| match never {});
    let body = match trailers {
        Some(trailers) => body.with_trailers(std::future::ready(Some(Ok(trailers)))).boxed(),
        None => body.boxed(),
    };
    Ok(Response::from_parts(head, body))
}

fn recorded_method(path: &str) -> Option<MethodDescriptor> {
    let (service, name) =
        path.strip_prefix('/')?.split_once('/').filter(|(_, name)| RECORDED.contains(name))?;
    DESCRIPTORS.get_service_by_name(service)?.methods().find(|method| method.name() == name)
}

/// The message of a gRPC body, behind its flag and length.
fn decode(descriptor: MessageDescriptor, body: &[u8]) -> Value {
    let Some(bytes) = body.get(5..) else { return Value::Null };
    let message = DynamicMessage::decode(descriptor, bytes).expect("a CRI message");
    let options = SerializeOptions::new().stringify_64_bit_integers(false);
    message.serialize_with_options(serde_json::value::Serializer, &options).expect("JSON")
}

fn error(headers: &HeaderMap) -> Option<String> {
    let status = tonic::Status::from_header_map(headers).filter(|status| status.code() != tonic::Code::Ok)?;
    Some(format!("{:?}: {}", status.code(), status.message()))
}
