//! Outgoing connections: dialing and the TLS handshake.
//!
//! # Invariants
//! - TLS is used unless the URL's scheme is `http`.
//! - The protocol is HTTP/1.1, so that requests spread over the backends behind a name.
//!
//! Source: k8s.io/apiserver `util/webhook/client.go`.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tower::Service;

use super::Network;

/// A bidirectional byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

#[derive(Clone)]
pub(super) struct Connector {
    pub(super) network: Arc<dyn Network>,
    pub(super) settings: Arc<ClientConfig>,
    pub(super) name: String,
    pub(super) address: Option<(String, u16)>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Stream>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<TokioIo<Box<dyn Stream>>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let Connector { network, settings, name, address } = self.clone();
        Box::pin(async move {
            let is_plain = uri.scheme_str() == Some("http");
            let own = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
            let port = uri.port_u16().unwrap_or(if is_plain { 80 } else { 443 });
            let (host, port) = address.unwrap_or_else(|| (own.clone(), port));
            let stream =
                network.connect(&host, port).await.map_err(|error| dial_error(&host, port, &error))?;
            if is_plain {
                return Ok(TokioIo::new(stream));
            }
            let name = ServerName::try_from(if name.is_empty() { own } else { name });
            let name = name.map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
            let stream = TlsConnector::from(settings).connect(name, stream).await?;
            Ok(TokioIo::new(Box::new(stream)))
        })
    }
}

/// A dial error with Go's message.
fn dial_error(host: &str, port: u16, error: &io::Error) -> io::Error {
    let why = match error.kind() {
        io::ErrorKind::NotFound => return io::Error::other(format!("dial tcp: lookup {host}: no such host")),
        io::ErrorKind::ConnectionRefused => "connect: connection refused".to_owned(),
        io::ErrorKind::HostUnreachable => "connect: no route to host".to_owned(),
        io::ErrorKind::NetworkUnreachable => "connect: network is unreachable".to_owned(),
        io::ErrorKind::TimedOut => "i/o timeout".to_owned(),
        _ => format!("connect: {error}"),
    };
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    io::Error::other(format!("dial tcp {host}:{port}: {why}"))
}

/// There is no connection metadata for hyper.
impl Connection for Box<dyn Stream> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}
