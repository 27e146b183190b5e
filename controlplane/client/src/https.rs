//! The HTTPS transport to a remote API server, configured by a kubeconfig.
//!
//! # Invariants
//! - The server's certificate is checked.
//! - The kubeconfig's certificate or token authenticates every request, whatever user the request names.
//! - Dead connections are detected by pings and closed.
//!
//! Source: client-go `rest`, `transport`.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::{BoxFuture, ready};
use http::{HeaderValue, Request, Response, Uri, header};
use http_body_util::{BodyDataStream, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection as Connects};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use keelson_kubeconfig::{Connection, Token};
use keelson_x509::{CertPool, Verifier};
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::sign::SingleCertAndKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tower::Service;

use crate::api::{Api, Body};
use crate::error::ApiError;

/// Idle time before an HTTP/2 ping, and the ping's timeout; as client-go's.
const READ_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(15);

/// Streams per connection. A server allows a hundred, and further requests would wait for a watch to end.
const STREAMS_MAX: usize = 64;
/// The headers of a response, as in Go's client. The library's 16 KiB are some hundred short warnings.
const HEADER_BYTES_MAX: u32 = 10 << 20;

type Http2 = Client<Connector, Full<Bytes>>;

pub struct Https {
    connector: Connector,
    /// One per connection; each open stream holds a reference.
    clients: Mutex<Vec<Arc<Http2>>>,
    /// Without a slash at its end.
    server: String,
    token: Option<Token>,
}

impl Https {
    /// A client of the server that a kubeconfig names.
    ///
    /// # Errors
    /// The CA, client certificate or key is invalid.
    pub fn new(connection: Connection) -> Result<Https, ApiError> {
        let Connection { server, ca: authority, server_name, certificate, token } = connection;
        let invalid = |what: &str, error: &dyn Error| {
            ApiError::new(format!("invalid {what} in the kubeconfig: {error}"))
        };
        let mut roots = CertPool::default();
        if authority.is_empty() {
            roots = CertPool::of_parsable(rustls_native_certs::load_native_certs().certs);
        } else {
            for certificate in CertificateDer::pem_slice_iter(&authority) {
                let certificate = certificate.map_err(|error| invalid("certificate-authority", &error))?;
                roots.add(certificate).map_err(|error| invalid("certificate-authority", &error))?;
            }
        }
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let settings = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .expect("the provider has the suites of both versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier::new(roots, &provider)));
        let mut settings = match certificate {
            None => settings.with_no_client_auth(),
            Some((chain, key)) => {
                let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&chain).collect();
                let chain = chain.map_err(|error| invalid("client-certificate", &error))?;
                let key =
                    PrivateKeyDer::from_pem_slice(&key).map_err(|error| invalid("client-key", &error))?;
                let own = keelson_x509::certified_key(chain, key, &provider)
                    .map_err(|error| invalid("client-certificate", &error))?;
                settings.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)))
            }
        };
        settings.alpn_protocols = vec![b"h2".to_vec()];
        let connector = Connector { settings: Arc::new(settings), server_name };
        let server = server.trim_end_matches('/').to_owned();
        Ok(Https { connector, clients: Mutex::default(), server, token })
    }

    /// A client whose connection has a free stream.
    fn client(&self) -> Arc<Http2> {
        let mut clients = self.clients.lock();
        if let Some(client) = clients.iter().find(|client| Arc::strong_count(client) <= STREAMS_MAX) {
            return Arc::clone(client);
        }
        let client = Client::builder(TokioExecutor::new())
            .http2_only(true)
            .http2_max_header_list_size(HEADER_BYTES_MAX)
            .timer(TokioTimer::new())
            .pool_timer(TokioTimer::new())
            .http2_keep_alive_interval(READ_IDLE_TIMEOUT)
            .http2_keep_alive_timeout(PING_TIMEOUT)
            .build(self.connector.clone());
        clients.push(Arc::new(client));
        Arc::clone(&clients[clients.len() - 1])
    }

    fn authorization(&self) -> Result<Option<HeaderValue>, ApiError> {
        let token = match &self.token {
            None => return Ok(None),
            Some(Token::Text(token)) => token.clone(),
            Some(Token::File(file)) => std::fs::read_to_string(file)
                .map_err(|error| ApiError::new(format!("cannot read {}: {error}", file.display())))?,
        };
        let value = HeaderValue::from_str(&format!("Bearer {}", token.trim()));
        let mut value = value.map_err(|_| {
            ApiError::new("the kubeconfig's token has characters that an HTTP header cannot hold")
        })?;
        value.set_sensitive(true);
        Ok(Some(value))
    }
}

#[async_trait]
impl Api for Https {
    async fn round_trip(&self, mut request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let uri = format!("{}{}", self.server, request.uri()).parse::<Uri>();
        *request.uri_mut() = uri.map_err(|error| ApiError::new(format!("{}: {error}", self.server)))?;
        if let Some(value) = self.authorization()? {
            request.headers_mut().insert(header::AUTHORIZATION, value);
        }
        let client = self.client();
        let response = client.request(request.map(Full::new)).await;
        let response =
            response.map_err(|error| ApiError::new(format!("{}: {}", self.server, chain(&error))))?;
        Ok(response.map(|body| {
            let pieces = BodyDataStream::new(body).take_while(|piece| ready(piece.is_ok()));
            let piece = move |piece: Result<Bytes, _>| {
                let _held = &client;
                ready(piece.ok())
            };
            Body::Stream(pieces.filter_map(piece).boxed())
        }))
    }
}

/// An error with its causes.
fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}

#[derive(Clone)]
struct Connector {
    settings: Arc<ClientConfig>,
    /// The name that the server's certificate must have, if it is not that of the URL.
    server_name: Option<String>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Stream>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<TokioIo<Box<dyn Stream>>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let Connector { settings, server_name } = self.clone();
        Box::pin(async move {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
            let stream = TcpStream::connect((host.as_str(), uri.port_u16().unwrap_or(443))).await?;
            stream.set_nodelay(true)?;
            let name = ServerName::try_from(server_name.unwrap_or(host));
            let name = name.map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
            let stream = TlsConnector::from(settings).connect(name, stream).await?;
            Ok(TokioIo::new(Box::new(stream) as Box<dyn Stream>))
        })
    }
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Connects for Box<dyn Stream> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}
