//! One request over one connection, in HTTP/1.1 or HTTP/2, with or without TLS.
//!
//! # Invariants
//! - Nothing is spawned and nothing is pooled: dropping the future closes the connection.
//! - No proxy is used, and no certificate is checked.
//! - Sockets do not linger. On Linux the kubelet's second of `SO_LINGER` does not shorten TIME_WAIT, and it would block
//!   the thread that closes the socket.
//! - Errors read as Go's, which users know from the kubelet's events.

use std::fmt;
use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use http::header::{CONNECTION, HOST};
use http::{HeaderMap, HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use keelson_x509::AnyServer;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, InvalidMessage};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::OUTPUT_BYTES_MAX;
use crate::spec::{NamedPort, TcpSocket};

static TLS: LazyLock<TlsConnector> = LazyLock::new(|| {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = Arc::new(AnyServer::new(&provider));
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the default provider has the default versions")
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    config.resumption = rustls::client::Resumption::disabled();
    TlsConnector::from(Arc::new(config))
});

/// A host and a port. `Display` puts an IPv6 address in brackets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub host: String,
    pub port: u16,
}

impl Address {
    /// The address that a probe or hook names; its host is the pod unless it has its own.
    pub(crate) fn of(socket: &TcpSocket, pod_ip: &str, ports: &[NamedPort]) -> Result<Address, String> {
        let host = if socket.host.is_empty() { pod_ip } else { &socket.host };
        if host.is_empty() {
            return Err("the pod has no IP address".to_owned());
        }
        Ok(Address { host: host.to_owned(), port: socket.port.resolve(ports)? })
    }

    pub(crate) async fn dial(&self) -> Result<TcpStream, String> {
        let stream = TcpStream::connect((self.host.as_str(), self.port)).await;
        let stream = stream.map_err(|error| match error.raw_os_error() {
            Some(_) => format!("dial tcp {self}: connect: {}", cause(&error)),
            None => format!("dial tcp: lookup {}: {error}", self.host),
        })?;
        // Without it the small frames of a handshake would wait for acknowledgements; failure costs only that.
        let _ = stream.set_nodelay(true);
        Ok(stream)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Address { host, port } = self;
        if host.contains(':') {
            write!(formatter, "[{host}]:{port}")
        } else {
            write!(formatter, "{host}:{port}")
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http1,
    /// HTTP/2 without TLS.
    Http2,
    /// TLS, and the version of HTTP that the server chooses.
    Tls,
}

#[derive(Debug)]
pub(crate) struct Response {
    pub status: StatusCode,
    /// With the trailers of HTTP/2.
    pub headers: HeaderMap,
    /// The beginning of the body, or the error that interrupted it.
    pub body: Result<Vec<u8>, String>,
}

/// The error of a TLS handshake with a server that answers in plain text.
pub(crate) const NOT_TLS: &str = "http: server gave HTTP response to HTTPS client";

/// Sends a request with an absolute URI, whose authority is the `Host` to name. `answered` is set once the head of the
/// response is there.
pub(crate) async fn exchange(
    stream: TcpStream,
    host: &str,
    protocol: Protocol,
    request: Request<Bytes>,
    answered: &AtomicBool,
) -> Result<Response, String> {
    let mut is_http2 = protocol == Protocol::Http2;
    let stream: Box<dyn Stream> = if protocol == Protocol::Tls {
        // A name that TLS cannot carry is left out, as an address is.
        let unnamed = ServerName::from(std::net::Ipv4Addr::UNSPECIFIED);
        let name = ServerName::try_from(host.to_owned()).unwrap_or(unnamed);
        let stream = TLS.connect(name, stream).await.map_err(|error| handshake_error(&error))?;
        is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
        Box::new(stream)
    } else {
        Box::new(stream)
    };
    if is_http2 { http2(stream, request, answered).await } else { http1(stream, request, answered).await }
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

async fn http1(
    stream: Box<dyn Stream>,
    mut request: Request<Bytes>,
    answered: &AtomicBool,
) -> Result<Response, String> {
    let uri = request.uri().clone();
    let host = HeaderValue::from_str(uri.authority().map_or("", |authority| authority.as_str()));
    let mut headers = HeaderMap::from_iter([(HOST, host.map_err(|error| cause(&error))?)]);
    headers.extend(std::mem::take(request.headers_mut()));
    headers.append(CONNECTION, HeaderValue::from_static("close"));
    *request.headers_mut() = headers;
    *request.uri_mut() = uri.path_and_query().cloned().map(Into::into).unwrap_or_default();

    let handshake =
        hyper::client::conn::http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.map_err(|error| cause(&error))?;
    let exchange = async {
        let response = sender.send_request(request.map(Full::new)).await;
        let (head, mut incoming) = response.map_err(|error| http1_error(&error))?.into_parts();
        answered.store(true, Ordering::Relaxed);
        let body = async {
            let mut body = Vec::new();
            while let Some(frame) = incoming.frame().await {
                let frame = frame.map_err(|error| http1_error(&error))?;
                if frame.data_ref().is_some_and(|data| fill(&mut body, data)) {
                    break;
                }
            }
            Ok(body)
        };
        Ok(Response { status: head.status, headers: head.headers, body: body.await })
    };
    drive(connection, exchange).await
}

async fn http2(
    stream: Box<dyn Stream>,
    request: Request<Bytes>,
    answered: &AtomicBool,
) -> Result<Response, String> {
    let (sender, connection) = h2::client::handshake(stream).await.map_err(|error| cause(&error))?;
    let exchange = async {
        let (head, content) = request.into_parts();
        let mut sender = sender.ready().await?;
        let (response, mut outgoing) =
            sender.send_request(Request::from_parts(head, ()), content.is_empty())?;
        if !content.is_empty() {
            outgoing.send_data(content, true)?;
        }
        let (mut head, mut incoming) = response.await?.into_parts();
        answered.store(true, Ordering::Relaxed);
        // The initial window is larger than the limit, so no capacity needs to be released.
        let body = async {
            let mut body = Vec::new();
            while let Some(data) = incoming.data().await {
                if fill(&mut body, &data?) {
                    return Ok(body);
                }
            }
            head.headers.extend(incoming.trailers().await?.unwrap_or_default());
            Ok(body)
        };
        let body = body.await.map_err(|error: h2::Error| cause(&error));
        Ok(Response { status: head.status, headers: head.headers, body })
    };
    drive(connection, exchange).await.map_err(|error: h2::Error| cause(&error))
}

/// Runs an exchange beside its connection. A connection that ends first passes its error on to the exchange.
async fn drive<T>(connection: impl Future, exchange: impl Future<Output = T>) -> T {
    let mut exchange = pin!(exchange);
    tokio::select! {
        biased;
        result = &mut exchange => return result,
        _ = connection => {}
    }
    exchange.await
}

/// Appends as much as the limit allows; true if that is reached.
fn fill(body: &mut Vec<u8>, data: &[u8]) -> bool {
    body.extend_from_slice(&data[..data.len().min(OUTPUT_BYTES_MAX - body.len())]);
    body.len() == OUTPUT_BYTES_MAX
}

fn http1_error(error: &hyper::Error) -> String {
    if error.is_incomplete_message() || error.is_canceled() { "EOF".to_owned() } else { cause(error) }
}

fn handshake_error(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => NOT_TLS.to_owned(),
        _ => cause(error),
    }
}

/// The innermost error; one of the system in lower case and without its number.
fn cause(mut error: &(dyn std::error::Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    let text = error.to_string();
    text.split_once(" (os error").map(|(words, _)| words.to_lowercase()).unwrap_or(text)
}
