//! One HTTP/2 connection over TLS.
//!
//! # Invariants
//! - The requests of one turn of the runtime leave in one write, and a request needs no task of its own.
//! - A connection that stays silent after a ping is closed. Pings run on the runtime's timer, since sockets have no virtual time.
//!
//! Source: golang.org/x/net `http2/transport.go`.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use h2::{Ping, PingPong};
use http::Uri;
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::paced::{Pace, Paced};

/// Idle time before an HTTP/2 ping, and the ping's timeout; as client-go's.
pub(super) const READ_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
pub(super) const PING_TIMEOUT: Duration = Duration::from_secs(15);
/// The limits of client-go's transport.
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The headers of a response, as in Go's client.
const HEADER_BYTES_MAX: u32 = 10 << 20;
/// Unread bytes of a response, and of all responses.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 5 << 20;
/// The bytes of one read from the socket. The TLS library alone takes 4 KiB, which is one or two watch events.
const READ_BYTES: usize = 32 << 10;

pub(super) type Tls = TlsStream<BufReader<Paced>>;

/// Opens connections to a server.
#[derive(Clone)]
pub(super) struct Connector {
    pub(super) settings: Arc<ClientConfig>,
    /// The name that the server's certificate must have, if it is not that of the URL.
    pub(super) server_name: Option<String>,
    pub(super) pace: Arc<Pace>,
}

impl Connector {
    /// Opens a TLS connection to the host of a URL.
    pub(super) async fn open(&self, uri: &Uri) -> io::Result<Tls> {
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = uri.port_u16().unwrap_or(443);
        let late = |error: &str| {
            let remedy = "check the server, and the firewalls and load balancers on the way";
            tracing::warn!(host, port, error, remedy, "the API server does not answer");
            io::Error::new(io::ErrorKind::TimedOut, error)
        };
        let stream = timeout(DIAL_TIMEOUT, TcpStream::connect((host, port))).await;
        let stream = stream.map_err(|_| late("dial tcp: i/o timeout"))??;
        stream.set_nodelay(true)?;
        let name = ServerName::try_from(self.server_name.as_deref().unwrap_or(host).to_owned());
        let name = name.map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let stream = BufReader::with_capacity(READ_BYTES, Paced::new(stream, Arc::clone(&self.pace)));
        let handshake = TlsConnector::from(Arc::clone(&self.settings)).connect(name, stream);
        timeout(HANDSHAKE_TIMEOUT, handshake).await.map_err(|_| late("net/http: TLS handshake timeout"))?
    }

    /// The same with HTTP/2. The connection ends with the last of its senders and streams.
    pub(super) async fn connect(&self, uri: &Uri) -> io::Result<SendRequest<Bytes>> {
        let stream = Box::new(self.open(uri).await?);
        let last_read = Arc::new(Mutex::new(Instant::now()));
        let handshake = Builder::new()
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_header_list_size(HEADER_BYTES_MAX)
            .enable_push(false)
            .handshake(Socket { stream, last_read: Arc::clone(&last_read) });
        let (sender, mut connection) = handshake.await.map_err(io::Error::other)?;
        let pings = connection.ping_pong().expect("a new connection has its pings");
        tokio::spawn(async move {
            tokio::select! {
                biased;
                // The streams are told the error.
                _ = connection => {}
                () = until_dead(pings, &last_read) => tracing::warn!("closing a connection to the API server that answers no ping"),
            }
        });
        Ok(sender)
    }
}

/// Completes when the server has sent nothing in response to a ping.
async fn until_dead(mut pings: PingPong, last_read: &Mutex<Instant>) {
    loop {
        let since = *last_read.lock();
        sleep_until(since + READ_IDLE_TIMEOUT).await;
        if *last_read.lock() == since
            && !matches!(timeout(PING_TIMEOUT, pings.ping(Ping::opaque())).await, Ok(Ok(_)))
        {
            return;
        }
    }
}

/// A stream that notes when it last had input. It offers no vectored writes: with them the HTTP/2 library would give each body
/// above 256 bytes a TLS record and a system call of its own.
struct Socket {
    stream: Box<Tls>,
    last_read: Arc<Mutex<Instant>>,
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        *self.last_read.lock() = Instant::now();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
