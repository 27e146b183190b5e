//! A fake TLS server in memory, and the network that reaches it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use keelson_apiserver::outgoing::{Network, Stream};
use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::Value;
use tokio_rustls::TlsAcceptor;

use crate::clock::Clock;

/// The fake server's request handler.
type Answer = Box<dyn Fn(&Request<Bytes>) -> Option<Response<Bytes>> + Send + Sync>;

pub(crate) struct Others {
    pub(crate) acceptor: TlsAcceptor,
    /// The self-signed certificate, PEM.
    pub(crate) authority: String,
    answer: Answer,
    /// Moves on where somebody waits for nothing.
    pub(crate) clock: Arc<Clock>,
    /// How many connections were made.
    pub(crate) connections: Mutex<usize>,
    /// Whether the clock stands still, too, where there is no answer.
    silent: bool,
}

impl Others {
    /// A server with this handler; none means that it never responds.
    pub(crate) fn new(
        answer: impl Fn(&Request<Bytes>) -> Option<Response<Bytes>> + Send + Sync + 'static,
    ) -> Arc<Others> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let names = ["127.0.0.1", "others.example", "hook.default.svc"].map(str::to_owned);
        let mut params = CertificateParams::new(names).unwrap();
        // As `openssl req -x509` makes it.
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = params.self_signed(&key).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let settings = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        let settings = settings.unwrap().with_no_client_auth();
        let settings = settings.with_single_cert(vec![certificate.der().clone()], key).unwrap();
        Arc::new(Others {
            acceptor: TlsAcceptor::from(Arc::new(settings)),
            authority: certificate.pem(),
            answer: Box::new(answer),
            clock: Arc::default(),
            connections: Mutex::new(0),
            silent: false,
        })
    }

    /// A server that never responds, with a clock that only the test advances.
    pub(crate) fn silent() -> Arc<Others> {
        let others = Arc::into_inner(Others::new(|_| None)).expect("nobody else has it");
        Arc::new(Others { silent: true, ..others })
    }
}

/// Every address reaches the fake server, except port 1.
pub(crate) struct Way(pub(crate) Arc<Others>);

impl Network for Way {
    fn connect(&self, _: &str, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Stream>>> {
        let others = Arc::clone(&self.0);
        Box::pin(async move {
            if port == 1 {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            *others.connections.lock() += 1;
            let (near, far) = tokio::io::duplex(64 << 10);
            tokio::spawn(async move {
                // A client that does not trust the certificate disconnects.
                let Ok(stream) = others.acceptor.accept(far).await else { return };
                let serve = service_fn(|request| answered(&others, request));
                http1::Builder::new().serve_connection(TokioIo::new(stream), serve).await.ok();
            });
            Ok(Box::new(near) as Box<dyn Stream>)
        })
    }

    fn system_roots(&self) -> Vec<CertificateDer<'static>> {
        Vec::new()
    }
}

async fn answered(others: &Others, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, io::Error> {
    let (parts, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    match (others.answer)(&Request::from_parts(parts, body)) {
        Some(answer) => Ok(answer.map(Full::new)),
        None => {
            if !others.silent {
                others.clock.advance(Duration::from_secs(3600));
            }
            std::future::pending().await
        }
    }
}

/// A JSON response.
pub(crate) fn json(body: &Value) -> Response<Bytes> {
    Response::builder().header("Content-Type", "application/json").body(body.to_string().into()).unwrap()
}
