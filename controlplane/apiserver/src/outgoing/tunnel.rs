//! A tunnel through a proxy: HTTP's CONNECT, or SOCKS 5.
//!
//! # Invariants
//! - The proxy gets its own credentials and the destination, and TLS runs end to end through it.
//!
//! Source: Go, `net/http` (`dialConn`); RFC 9110 section 9.3.6; RFC 1928.

use std::io;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, StatusCode, Uri, header};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper::ext::ReasonPhrase;
use hyper_util::client::legacy::connect::proxy::SocksV5;
use hyper_util::rt::TokioIo;
use tower::Service;

use super::{Proxy, ProxyScheme, Stream};

impl Proxy {
    /// Turns a connection to this proxy into one to `destination`, which is `HOST:PORT`.
    pub(super) async fn tunnel(
        &self,
        stream: Box<dyn Stream>,
        destination: &str,
    ) -> io::Result<Box<dyn Stream>> {
        match self.scheme {
            ProxyScheme::Http | ProxyScheme::Https => self.http_connect(stream, destination).await,
            ProxyScheme::Socks5 => self.socks_connect(stream, destination).await,
        }
    }

    /// Whether a request is sent to the proxy itself, with its whole URL, rather than through a tunnel.
    pub(super) fn forwards(&self, is_secure: bool) -> bool {
        !is_secure && self.scheme != ProxyScheme::Socks5
    }

    /// Adds `Proxy-Authorization`, if the proxy's URL has a login.
    pub(super) fn authorize(&self, headers: &mut HeaderMap) {
        let Some((name, password)) = &self.login else { return };
        let value = format!("Basic {}", BASE64_STANDARD.encode(format!("{name}:{password}")));
        let mut value = HeaderValue::from_str(&value).expect("base64 is valid in a header");
        value.set_sensitive(true);
        headers.insert(header::PROXY_AUTHORIZATION, value);
    }

    async fn http_connect(&self, stream: Box<dyn Stream>, destination: &str) -> io::Result<Box<dyn Stream>> {
        let request = Request::connect(destination).header(header::HOST, destination);
        let mut request = request.body(Empty::<Bytes>::new()).map_err(io::Error::other)?;
        self.authorize(request.headers_mut());
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        // The task ends with the upgrade, or when the request is dropped.
        tokio::spawn(connection.with_upgrades());
        let response = sender.send_request(request).await.map_err(io::Error::other)?;
        if response.status() != StatusCode::OK {
            // Go's message is the proxy's reason phrase.
            let own = response.extensions().get::<ReasonPhrase>();
            let own = own.and_then(|reason| str::from_utf8(reason.as_bytes()).ok());
            let reason = own.or(response.status().canonical_reason()).filter(|reason| !reason.is_empty());
            return Err(io::Error::other(reason.unwrap_or("unknown status code").to_owned()));
        }
        let upgraded = hyper::upgrade::on(response).await.map_err(io::Error::other)?;
        Ok(Box::new(TokioIo::new(upgraded)))
    }

    async fn socks_connect(&self, stream: Box<dyn Stream>, destination: &str) -> io::Result<Box<dyn Stream>> {
        let mut stream = Some(TokioIo::new(stream));
        let connected =
            tower::service_fn(move |_: Uri| std::future::ready(stream.take().ok_or("it is used")));
        let mut socks = SocksV5::new(Uri::default(), connected);
        if let Some((name, password)) = self.login.clone() {
            socks = socks.with_auth(name, password);
        }
        let opening = socks.call(destination.parse().map_err(io::Error::other)?);
        let failed = |error| io::Error::other(format!("socks connect tcp {destination}: {error}"));
        Ok(opening.await.map_err(failed)?.into_inner())
    }
}
