//! The life of one connection: first bytes, TLS, the peer's identity, HTTP until the end.
//!
//! # Invariants
//! - No await without a deadline before the first request.
//! - The peer's identity is parsed once and shared by all requests.
//! - A connection ends at the latest when its server closes.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use super::advice;
use super::annotated::Annotated;
use super::gather::{Gathered, Sending};
use super::guard::Guard;
use super::hangup::Hangup;
use super::options::{HEADERS_MAX, ServerOptions};
use super::pending::Pending;
use super::server::{Endpoint, Phase};
use super::sniff::{self, Verdict};
use super::stats::{EdgeStats, Refusal};
use super::stream::{EdgeIo, Replayed, Stream, Transport};
use super::supervisor::{Signal, Supervisor};
use super::turns::{Payer, Spawner};
use crate::clock;
use crate::log_limiter::LogLimiter;
use crate::tls::error::chain;
use crate::tls::{PeerIdentity, san};

/// Any error of a service or body.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemoteAddress {
    /// TCP.
    Tcp(SocketAddr),
    /// A process on this machine.
    Unix,
}

impl fmt::Display for RemoteAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RemoteAddress::Tcp(address) => address.fmt(f),
            RemoteAddress::Unix => f.write_str("unix"),
        }
    }
}

/// A connection's metadata; every request carries it as an `Arc<ConnectionInfo>` extension, and the
/// identity, if there is one, as an `Arc<PeerIdentity>` extension too.
#[derive(Clone, Debug)]
pub struct ConnectionInfo {
    /// Name of the listening address, as in `https://127.0.0.1:2379`.
    pub listener: Arc<str>,
    /// The other end.
    pub remote: RemoteAddress,
    /// Whether it is encrypted.
    pub secure: bool,
    /// The client's identity, if a certificate was demanded.
    pub identity: Option<Arc<PeerIdentity>>,
    /// The proxy's identity, if a front-proxy CA signed its certificate.
    pub front_proxy: Option<Arc<PeerIdentity>>,
    /// Whether an untrusted certificate was presented; only where certificates are optional.
    pub stranger: bool,
    /// Index of the runtime that serves it.
    pub runtime: usize,
    /// The account charged for its thread time.
    pub payer: Arc<Payer>,
}

/// Everything the connections of a server share.
pub(crate) struct Shared {
    pub(crate) options: ServerOptions,
    pub(crate) stats: Arc<EdgeStats>,
    pub(crate) pending: Arc<Pending>,
    pub(crate) complaints: LogLimiter,
    http1: http1::Builder,
}

impl Shared {
    pub(crate) fn new(options: ServerOptions, stats: Arc<EdgeStats>, pending: Arc<Pending>) -> Self {
        let mut h1 = http1::Builder::new();
        let head_bytes_max = options.head_bytes_max + HTTP1_HEAD_SLACK_BYTES;
        h1.timer(TokioTimer::new())
            .header_read_timeout(options.header_read_timeout)
            .max_headers(HEADERS_MAX)
            .max_header_size(head_bytes_max)
            .max_buf_size(head_bytes_max.max(HTTP1_BUFFER_BYTES_MIN));
        Shared { options, stats, pending, complaints: LogLimiter::default(), http1: h1 }
    }

    /// The builder of an HTTP/2 connection whose tasks `spawner` spawns.
    fn http2(&self, spawner: Spawner) -> http2::Builder<Spawner> {
        let options = &self.options;
        let mut h2 = http2::Builder::new(spawner);
        h2.timer(TokioTimer::new())
            .initial_stream_window_size(options.stream_window_bytes)
            .initial_connection_window_size(options.connection_window_bytes)
            .max_send_buf_size(UNSENT_BYTES_MAX)
            .max_concurrent_streams(options.streams_max)
            // Frames stay at 16 KiB. With kube-apiserver's 256 KiB the library would take only five CONTINUATION frames, and so
            // refuse 100 KiB of headers from clients that send them in frames of the default size.
            .max_header_list_size(options.http2_head_bytes_max())
            // Streams reset before they were accepted; the library's 20 ends connections of clients whose deadlines
            // expire in a burst. Each costs some hundred bytes.
            .max_pending_accept_reset_streams(256)
            // Body bytes that arrive after a call was answered early (refused credentials, message too large) count as
            // errors for the life of the connection; the library's 1,024 cut off busy clients in a load test.
            .max_local_error_reset_streams(16_384);
        if !options.keepalive.interval.is_zero() && !options.keepalive.timeout.is_zero() {
            h2.keep_alive_interval(options.keepalive.interval).keep_alive_timeout(options.keepalive.timeout);
        }
        h2
    }
}

/// A stream's send buffer. The library's 400 kB times a hundred unread streams are an attack.
const UNSENT_BYTES_MAX: usize = 32 << 10;
/// The slack of Go's server beyond `MaxHeaderBytes`: one read buffer.
const HTTP1_HEAD_SLACK_BYTES: usize = 4096;
/// The smallest buffer that the library accepts.
const HTTP1_BUFFER_BYTES_MIN: usize = 8192;

/// Why a connection did not get to its first request.
enum Early {
    /// The client left; nobody's fault.
    Gone,
    Refused(Refusal, String, &'static str),
}

/// A service, and the implementation of HTTP/2 that it is served with.
#[derive(Clone)]
pub(crate) struct Served<S> {
    pub(crate) service: S,
    pub(crate) http2: Http2<S>,
}

/// Serves an HTTP/2 connection to its end.
pub(crate) type Http2<S> = for<'a> fn(Established<'a, S>) -> Serving<'a>;

/// Completes with the end of a connection: `None` if it was closed from here.
pub(crate) type Serving<'a> = Pin<Box<dyn Future<Output = Option<Result<(), BoxError>>> + Send + 'a>>;

/// A connection before its first request.
pub(crate) struct Established<'a, S> {
    pub(crate) shared: &'a Shared,
    pub(crate) io: EdgeIo,
    pub(crate) service: Annotated<S>,
    pub(crate) phase: &'a mut watch::Receiver<Phase>,
    pub(crate) supervisor: Option<&'a dyn Supervisor>,
}

/// Serves a connection to its end.
pub(crate) async fn serve<S, B>(
    shared: Arc<Shared>,
    endpoint: Arc<Endpoint>,
    transport: Transport,
    remote: RemoteAddress,
    payer: Arc<Payer>,
    served: Served<S>,
    mut phase: watch::Receiver<Phase>,
) where
    S: tower::Service<Request<Incoming>, Response = Response<B>> + Clone + Send + 'static,
    S::Error: Into<BoxError>,
    S::Future: Send + 'static,
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    let established = {
        let slot = shared.pending.enter();
        tokio::select! {
            biased;
            () = closing(&mut phase) => return,
            () = slot.evicted() => Err(Early::Refused(
                Refusal::Evicted,
                "too many connections without a request or a finished handshake; the oldest is closed".to_owned(),
                "look for clients or scanners that open connections and stay silent",
            )),
            // Boxed, so that the state of the handshake is given back when it is over.
            done = Box::pin(establish(&shared, &endpoint, transport, remote)) => done,
        }
    };
    let (stream, verdict, who, front_proxy) = match established {
        Ok(established) => established,
        Err(Early::Gone) => return,
        Err(Early::Refused(why, problem, remedy)) => {
            shared.stats.count_refused(why);
            shared.complaints.say(|suppressed| {
                tracing::warn!(listener = %endpoint.name, %remote, reason = why.label(), problem, remedy, suppressed, "connection refused");
            });
            return;
        }
    };
    let info = Arc::new(ConnectionInfo {
        listener: Arc::clone(&endpoint.name),
        remote,
        secure: matches!(stream.inner, Stream::Tls(_)),
        stranger: matches!(who, Who::Stranger),
        identity: match who {
            Who::Known(identity) => Some(identity),
            Who::Nobody | Who::Stranger => None,
        },
        front_proxy,
        runtime: payer.runtime(),
        payer,
    });
    let http2 = verdict == Verdict::Http2;
    let supervisor = shared.options.supervision.as_ref().map(|supervision| (supervision.0)(http2));
    let hangup = hangup(&endpoint, &info);
    let guard = http2.then(|| Guard::new(&shared.options.keepalive));
    let io = EdgeIo::new(stream, guard, hangup.clone(), Arc::clone(&shared.stats), info.runtime);
    let service = Annotated { service: served.service, info, supervisor: supervisor.clone(), hangup };
    let supervisor = supervisor.as_deref();
    let abuse = io.abuse();
    // Boxed, one or the other: a connection keeps only the state machine of its own protocol for its (long) life.
    let outcome = if http2 {
        (served.http2)(Established { shared: &shared, io, service, phase: &mut phase, supervisor }).await
    } else {
        let connection =
            Box::pin(shared.http1.serve_connection(TokioIo::new(io), service.into_hyper()).with_upgrades());
        Box::pin(drive(connection, &mut phase, supervisor, |connection| {
            connection.as_mut().graceful_shutdown()
        }))
        .await
    };
    let abuse = *abuse.lock();
    if let Some(abuse) = abuse {
        shared.stats.count_refused(Refusal::Abuse);
        shared.complaints.say(|suppressed| {
            tracing::warn!(listener = %endpoint.name, %remote, problem = %abuse, suppressed, "connection closed");
        });
    } else if let Some(Err(error)) = outcome {
        tracing::debug!(listener = %endpoint.name, %remote, error = %chain(&*error), "connection ended");
    }
}

fn hangup(endpoint: &Endpoint, info: &ConnectionInfo) -> Option<Arc<Hangup>> {
    let is_optional = endpoint.tls.as_ref().is_some_and(|tls| tls.settings().client_cert_optional);
    (is_optional && info.identity.is_some()).then(Arc::default)
}

/// HTTP/2 by hyper, with a task for each stream.
pub(crate) fn with_hyper<S, B>(established: Established<'_, S>) -> Serving<'_>
where
    S: tower::Service<Request<Incoming>, Response = Response<B>> + Clone + Send + 'static,
    S::Error: Into<BoxError>,
    S::Future: Send + 'static,
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    let Established { shared, io, service, phase, supervisor } = established;
    let (io, payer) = (Gathered::new(io), Arc::clone(&service.info.payer));
    let http2 = shared.http2(Spawner(Arc::clone(&payer)));
    let connection = Box::pin(http2.serve_connection(TokioIo::new(io.clone()), service.into_hyper()));
    let sending = Sending { connection, io, payer };
    Box::pin(drive(sending, phase, supervisor, |sending| sending.connection.as_mut().graceful_shutdown()))
}

/// Runs a connection to its end, asking it to finish when the server or the supervisor drains; `None` when one of them closes
/// first.
pub(super) async fn drive<C, E>(
    mut connection: C,
    phase: &mut watch::Receiver<Phase>,
    supervisor: Option<&dyn Supervisor>,
    finish: impl Fn(&mut C),
) -> Option<Result<(), BoxError>>
where
    C: Future<Output = Result<(), E>> + Unpin,
    E: Into<BoxError>,
{
    let never = || -> Signal<'_> { Box::pin(std::future::pending()) };
    let (mut signal, mut is_draining) =
        (supervisor.map_or_else(never, |supervisor| supervisor.draining()), false);
    loop {
        tokio::select! {
            biased;
            outcome = &mut connection => return Some(outcome.map_err(Into::into)),
            () = &mut signal => {
                if is_draining {
                    return None;
                }
                finish(&mut connection);
                (signal, is_draining) = (supervisor.map_or_else(never, |supervisor| supervisor.closing()), true);
            }
            next = next_phase(phase) => match next {
                Phase::Serving => {}
                Phase::Draining => finish(&mut connection),
                Phase::Closing => return None,
            },
        }
    }
}

/// The result of verifying a client's certificate.
enum Who {
    /// There was none.
    Nobody,
    /// It is untrusted.
    Stranger,
    /// Shared, to keep idle connections small.
    Known(Arc<PeerIdentity>),
}

type Greeted = (Replayed<Stream>, Verdict, Who, Option<Arc<PeerIdentity>>);

/// From a fresh socket to the first bytes of HTTP.
async fn establish(
    shared: &Shared,
    endpoint: &Endpoint,
    transport: Transport,
    remote: RemoteAddress,
) -> Result<Greeted, Early> {
    let options = &shared.options;
    let mut socket = Replayed::new(transport);
    let started = clock::now();
    let judge = |bytes: &[u8]| sniff::classify(bytes, endpoint.plain, endpoint.tls.is_some());
    let limit = if endpoint.tls.is_some() { options.handshake_timeout } else { options.first_byte_timeout };
    let verdict = match clock::within(limit, socket.first_bytes(judge)).await {
        Some(Ok(Some(verdict))) => verdict,
        Some(Ok(None) | Err(_)) => return Err(Early::Gone),
        None => return Err(late(limit, "the first byte")),
    };
    match verdict {
        Verdict::Tls => {}
        Verdict::Http1 | Verdict::Http2 => {
            let stream = Replayed { first: socket.first, inner: Stream::Plain(socket.inner) };
            return Ok((stream, verdict, Who::Nobody, None));
        }
        Verdict::Http1OnTls => return Err(wrong_scheme(socket, sniff::HTTP1_ON_TLS).await),
        Verdict::Http2OnTls => return Err(wrong_scheme(socket, &sniff::http2_on_tls()).await),
        Verdict::TlsOnPlain => {
            drop(wrong_scheme(socket, sniff::TLS_ON_PLAIN).await);
            return Err(Early::Refused(
                Refusal::WrongScheme,
                "a client opened a TLS connection to a plain port".to_owned(),
                "use http:// in the client's endpoint, or give this server certificates and an https:// listen URL",
            ));
        }
        Verdict::Unknown | Verdict::More => {
            return Err(Early::Refused(
                Refusal::Handshake,
                "the first bytes are neither TLS nor HTTP".to_owned(),
                "check which program connects to this port",
            ));
        }
    }

    let tls = endpoint.tls.as_ref().expect("classified as TLS only where TLS is configured");
    let left = limit.saturating_sub(clock::now().duration_since(started));
    let config = tls.config_at(socket.inner.local_ip());
    let accepted = clock::within(left, TlsAcceptor::from(config).accept(socket)).await;
    let tls_stream = match accepted {
        Some(Ok(stream)) => stream,
        Some(Err(error)) => {
            let remedy = advice::for_handshake(&error, advice::Side::Accepting);
            return Err(Early::Refused(
                Refusal::Handshake,
                format!("TLS handshake failed: {}", chain(&error)),
                remedy,
            ));
        }
        None => return Err(late(limit, "the TLS handshake")),
    };
    let shown = tls_stream.get_ref().1.peer_certificates().unwrap_or_default();
    let who = match shown {
        [] => Who::Nobody,
        shown => tls.identity(shown).map_or(Who::Stranger, |identity| Who::Known(Arc::new(identity))),
    };
    let front_proxy = tls.front_proxy(shown).map(Arc::new);
    if let (Some(resolver), Who::Known(identity), RemoteAddress::Tcp(address)) =
        (&endpoint.peer_resolver, &who, remote)
    {
        match clock::within(options.handshake_timeout, san::check(identity, address.ip(), &**resolver)).await
        {
            Some(Ok(())) => {}
            Some(Err(mismatch)) => {
                return Err(Early::Refused(Refusal::PeerAddress, mismatch.to_string(), "see the message"));
            }
            None => return Err(late(options.handshake_timeout, "the name lookup of the peer's certificate")),
        }
    }
    let mut stream = Replayed::new(Stream::Tls(Box::new(tls_stream)));
    match clock::within(options.first_byte_timeout, stream.first_bytes(sniff::http_version)).await {
        Some(Ok(Some(_))) if tls.settings().http1_only => Ok((stream, Verdict::Http1, who, front_proxy)),
        Some(Ok(Some(verdict))) => Ok((stream, verdict, who, front_proxy)),
        Some(Ok(None)) => Err(Early::Gone),
        // With TLS 1.3 a client reports its objection to our certificate only after our side is done.
        Some(Err(error)) if error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()) => {
            let remedy = advice::for_handshake(&error, advice::Side::Accepting);
            Err(Early::Refused(
                Refusal::Handshake,
                format!("TLS handshake failed: {}", chain(&error)),
                remedy,
            ))
        }
        Some(Err(_)) => Err(Early::Gone),
        None => Err(late(options.first_byte_timeout, "the first request")),
    }
}

fn late(limit: Duration, what: &str) -> Early {
    Early::Refused(
        Refusal::Timeout,
        format!("{what} did not come within {} s", limit.as_secs_f64()),
        "if this was not a scanner, look at the network between the two",
    )
}

/// Answers a client that came with plain HTTP, and waits a moment for it to read the answer.
async fn wrong_scheme(mut socket: Replayed<Transport>, answer: &[u8]) -> Early {
    const LINGER: Duration = Duration::from_secs(1);
    let farewell = async {
        socket.inner.write_all(answer).await?;
        socket.inner.shutdown().await?;
        // Closing with unread input makes the kernel send a reset that can overtake the answer.
        let mut rest = [0u8; 4096];
        let mut budget = 64;
        while budget > 0 && socket.inner.read(&mut rest).await? > 0 {
            budget -= 1;
        }
        io::Result::Ok(())
    };
    drop(clock::within(LINGER, farewell).await);
    Early::Refused(
        Refusal::WrongScheme,
        "a client sent plain HTTP to a TLS port".to_owned(),
        "use https:// in the client's endpoint, with --cacert for the CA of this server",
    )
}

async fn next_phase(phase: &mut watch::Receiver<Phase>) -> Phase {
    match phase.changed().await {
        Ok(()) => *phase.borrow_and_update(),
        Err(_) => Phase::Closing,
    }
}

/// Completes when connections without a request have to go: they have nothing to finish.
async fn closing(phase: &mut watch::Receiver<Phase>) {
    drop(phase.wait_for(|phase| *phase != Phase::Serving).await);
}

/// Size of a connection's task, for a test that keeps it small.
#[cfg(test)]
pub(crate) fn task_bytes(service: axum::Router) -> usize {
    let pending = Pending::new(1);
    let stats = Arc::new(EdgeStats::new(1, Arc::clone(&pending)));
    let shared = Arc::new(Shared::new(ServerOptions::default(), stats, pending));
    let endpoint = Arc::new(Endpoint { name: "".into(), plain: true, tls: None, peer_resolver: None });
    let (socket, _other) = tokio::net::UnixStream::pair().expect("a socket pair");
    let phase = watch::Sender::new(Phase::Serving).subscribe();
    let (transport, payer) = (Transport::Unix(socket), Arc::<Payer>::default());
    let task = serve(
        shared,
        endpoint,
        transport,
        RemoteAddress::Unix,
        payer.clone(),
        Served { service, http2: with_hyper },
        phase,
    );
    let task = payer.pays(task);
    std::mem::size_of_val(&task)
}
