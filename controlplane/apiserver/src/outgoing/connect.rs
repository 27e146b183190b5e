//! Outgoing connections: dialing, the way through a proxy, and the TLS handshake.
//!
//! # Invariants
//! - TLS is used unless the URL's scheme is `http`.
//! - The protocol is HTTP/1.1, so that requests spread over the backends behind a name.
//! - A proxy that fails is not bypassed.
//!
//! Source: k8s.io/apiserver `util/webhook/client.go`; Go, `net/http` (`dialConn`).

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsConnector;
use tower::Service;

use super::{Network, Peer, Proxies, Proxy, ProxyScheme, Route, failure};

/// A bidirectional byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The destination of a request's connection.
pub(super) struct Destination<'a> {
    pub(super) is_secure: bool,
    host: &'a str,
    port: u16,
    pub(super) proxy: Option<&'a Proxy>,
}

impl<'a> Destination<'a> {
    pub(super) fn of(uri: &'a Uri, peer: &'a Peer, proxies: &'a Proxies) -> Destination<'a> {
        let is_secure = uri.scheme_str() != Some("http");
        let (host, port) = match &peer.address {
            Some((host, port)) => (host.as_str(), *port),
            None => (host(uri), uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 })),
        };
        let proxy = match &peer.route {
            Route::Environment => proxies.select(is_secure, host, port),
            Route::Direct => None,
            Route::Through(proxy) => Some(proxy),
        };
        Destination { is_secure, host, port, proxy }
    }
}

#[derive(Clone)]
pub(super) struct Connector {
    pub(super) network: Arc<dyn Network>,
    pub(super) proxies: Arc<Proxies>,
    pub(super) settings: Arc<ClientConfig>,
    pub(super) peer: Arc<Peer>,
}

impl Connector {
    async fn connect(self, uri: Uri) -> io::Result<TokioIo<Link>> {
        let Destination { is_secure, host: target, port, proxy } =
            Destination::of(&uri, &self.peer, &self.proxies);
        let is_proxy = proxy.is_some_and(|proxy| proxy.forwards(is_secure));
        let mut stream = match proxy {
            None => self.dial(target, port).await?,
            Some(proxy) => {
                let stream = self.dial_proxy(proxy).await;
                let stream = stream.map_err(|error| {
                    io::Error::other(format!("proxyconnect tcp: {}", failure::cause(&error)))
                })?;
                if is_proxy { stream } else { proxy.tunnel(stream, &address(target, port)).await? }
            }
        };
        if is_secure {
            let name = &self.peer.server_name;
            stream = self.handshake(if name.is_empty() { host(&uri) } else { name }, stream).await?;
        }
        Ok(TokioIo::new(Link { stream, is_proxy }))
    }

    async fn dial(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        self.network.connect(host, port).await.map_err(|error| dial_error(host, port, &error))
    }

    /// As in Go, a proxy's certificate is verified with the peer's CA bundle.
    async fn dial_proxy(&self, proxy: &Proxy) -> io::Result<Box<dyn Stream>> {
        let stream = self.dial(&proxy.host, proxy.port).await?;
        if proxy.scheme == ProxyScheme::Https {
            self.handshake(&proxy.host, stream).await
        } else {
            Ok(stream)
        }
    }

    async fn handshake(&self, name: &str, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        let name = ServerName::try_from(name.to_owned());
        let name = name.map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        Ok(Box::new(TlsConnector::from(Arc::clone(&self.settings)).connect(name, stream).await?))
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Link>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<TokioIo<Link>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().connect(uri))
    }
}

/// The host of a URL, without brackets.
fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

/// `HOST:PORT`.
fn address(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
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
    io::Error::other(format!("dial tcp {}: {why}", address(host, port)))
}

/// An established connection.
pub(super) struct Link {
    stream: Box<dyn Stream>,
    /// Whether it ends at a proxy, to which hyper then sends whole URLs.
    is_proxy: bool,
}

impl Connection for Link {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxy)
    }
}

impl AsyncRead for Link {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Link {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
