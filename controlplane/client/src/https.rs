//! The HTTPS transport to a remote API server, configured by a kubeconfig.
//!
//! # Invariants
//! - The server's certificate is checked.
//! - The kubeconfig's certificate or token authenticates every request, whatever user the request names.
//! - Dead connections are detected by pings and closed.
//! - A request that is refused with `Retry-After` is sent again after that time, ten times at most.
//!
//! Source: client-go `rest`, `transport`.

mod link;
mod paced;
mod posts;
mod response_head;
pub(crate) mod seams;
mod session;

use std::error::Error;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use h2::RecvStream;
use h2::client::SendRequest;
use http::{HeaderValue, Method, Request, Response, Uri, header};
use keelson_kubeconfig::{Connection, Token};
use keelson_x509::{CertPool, Verifier};
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::sign::SingleCertAndKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep_until};

use crate::api::{Api, Body, Posted};
use crate::error::ApiError;
use link::Connector;
use posts::Posts;

/// Streams per connection. A server allows a hundred, and further requests would wait for a watch to end.
const STREAMS_MAX: usize = 64;
/// The repetitions of a throttled request; as client-go's.
const RETRIES_MAX: usize = 10;

/// A connection, or why it could not be opened. The requests that come while it is being opened share the outcome.
type Link = OnceCell<Result<SendRequest<Bytes>, ApiError>>;

pub struct Https {
    connector: Connector,
    /// Each open stream holds a reference to its connection.
    links: Mutex<Vec<Arc<Link>>>,
    /// None if the server's URL is invalid, which each request then reports.
    posts: Option<Posts>,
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
        let connector = Connector { settings: Arc::new(settings), server_name, pace: Arc::default() };
        let server = server.trim_end_matches('/').to_owned();
        let posts = Uri::try_from(&server).ok().map(|uri| Posts::new(connector.clone(), uri));
        Ok(Https { connector, links: Mutex::default(), posts, server, token })
    }

    /// An open connection that has a free stream.
    async fn open_link(&self, uri: &Uri) -> Result<(Arc<Link>, SendRequest<Bytes>), ApiError> {
        loop {
            let link = self.free_link();
            let is_reused = matches!(link.get(), Some(Ok(_)));
            // Boxed, since the state of a handshake would make the future of every request some kilobytes large.
            let connect =
                || Box::pin(async { self.connector.connect(uri).await.map_err(|error| self.error(&error)) });
            let sender = match link.get_or_init(connect).await.clone() {
                Ok(sender) => sender.ready().await.map_err(|error| self.error(&error)),
                Err(error) => Err(error),
            };
            match sender {
                Ok(sender) => return Ok((link, sender)),
                Err(error) => {
                    self.links.lock().retain(|known| !Arc::ptr_eq(known, &link));
                    // One that the server has closed since its last use says nothing about the next.
                    if !is_reused {
                        return Err(error);
                    }
                }
            }
        }
    }

    fn free_link(&self) -> Arc<Link> {
        let mut links = self.links.lock();
        if let Some(link) = links.iter().find(|link| Arc::strong_count(link) <= STREAMS_MAX) {
            return Arc::clone(link);
        }
        links.push(Arc::default());
        Arc::clone(&links[links.len() - 1])
    }

    fn error(&self, error: &dyn Error) -> ApiError {
        ApiError::new(format!("{}: {}", self.server, chain(error)))
    }

    fn authorization(&self) -> Result<Option<HeaderValue>, ApiError> {
        let token = match &self.token {
            None => return Ok(None),
            Some(Token::Text(token)) => token.clone(),
            Some(Token::File(file)) => keelson_kubeconfig::text::read(file)
                .map_err(|error| ApiError::new(format!("cannot read {}: {error}", file.display())))?,
        };
        let value = HeaderValue::from_str(&format!("Bearer {}", token.trim()));
        let mut value = value.map_err(|_| {
            ApiError::new("the kubeconfig's token has characters that an HTTP header cannot hold")
        })?;
        value.set_sensitive(true);
        Ok(Some(value))
    }

    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let (mut head, body) = request.into_parts();
        let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
        head.uri = Uri::try_from([&self.server, path].concat()).map_err(|error| self.error(&error))?;
        if let Some(value) = self.authorization()? {
            head.headers.insert(header::AUTHORIZATION, value);
        }
        if !body.is_empty() || matches!(head.method, Method::POST | Method::PUT | Method::PATCH) {
            head.headers.insert(header::CONTENT_LENGTH, body.len().into());
        }
        let (link, mut sender) = self.open_link(&head.uri).await?;
        let sent = sender.send_request(Request::from_parts(head, ()), body.is_empty());
        let (response, mut stream) = sent.map_err(|error| self.error(&error))?;
        if !body.is_empty() {
            // If the stream has ended already, the response says why.
            drop(stream.send_data(body, true));
        }
        drop((sender, stream));
        let response = response.await.map_err(|error| self.error(&error))?;
        Ok(response.map(|body| pieces(body, link)))
    }
}

#[async_trait]
impl Api for Https {
    async fn round_trip(&self, mut request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        // They mean nothing to a remote server, and need no copy.
        *request.extensions_mut() = Default::default();
        for _ in 0..RETRIES_MAX {
            let response = self.send(request.clone()).await?;
            let Some(pause) = retry_after(&response, request.method()) else { return Ok(response) };
            drop(response);
            tracing::debug!(path = request.uri().path(), ?pause, "the API server asks for a pause");
            sleep_until(Instant::now() + pause).await;
        }
        self.send(request).await
    }

    fn try_post(&self, path: &str, user_agent: &str, object: &[u8]) -> Option<BoxFuture<'static, Posted>> {
        let authorization = self.authorization().ok()?;
        self.posts.as_ref()?.post(path, user_agent, authorization.as_ref().map(HeaderValue::as_bytes), object)
    }
}

/// The pause that a response asks for. Only 429 says that a write has had no effect.
fn retry_after(response: &Response<Body>, method: &Method) -> Option<Duration> {
    let may_repeat = response.status() == 429 || response.status() == 503 && method == Method::GET;
    let seconds = response.headers().get(header::RETRY_AFTER).filter(|_| may_repeat)?;
    Some(Duration::from_secs(seconds.to_str().ok()?.parse::<u32>().ok()?.into()))
}

/// A response body, which holds its place on a connection. An error ends it.
fn pieces(mut body: RecvStream, link: Arc<Link>) -> Body {
    let pieces = stream::poll_fn(move |context| {
        let _held = &link;
        let piece = ready!(body.poll_data(context)).and_then(Result::ok);
        if let Some(piece) = &piece {
            // This fails only for more bytes than were received.
            drop(body.flow_control().release_capacity(piece.len()));
        }
        Poll::Ready(piece)
    });
    Body::Stream(pieces.fuse().boxed())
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
