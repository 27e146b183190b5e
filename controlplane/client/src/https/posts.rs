//! A connection of its own for small POST requests, such as a scheduler's bindings and Events. A request costs a fraction of
//! one through the HTTP/2 library, whose header maps and compression serve nothing here.
//!
//! # Invariants
//! - No request waits for this connection: while it is being opened, full or closing, requests are declined.
//! - After input that breaks the protocol, all are.
//! - The requests of one turn of the runtime leave in one write.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures::future::BoxFuture;
use http::Uri;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use super::link::{Connector, PING_TIMEOUT, READ_IDLE_TIMEOUT, Tls};
use super::paced::Pace;
use super::session::{Malformed, PAYLOAD_BYTES_MAX, Post, Session};
use crate::api::Posted;
use crate::error::ApiError;

/// The least time between two attempts to connect.
const RECONNECT_AFTER: Duration = Duration::from_secs(1);

pub(super) struct Posts {
    connector: Connector,
    server: Uri,
    /// The newest connection. The first request opens one.
    current: Mutex<Option<Arc<Mutex<Shared>>>>,
}

/// The state between the requests and the task of a connection.
struct Shared {
    session: Session,
    task: Option<Waker>,
    opened: Instant,
    last_read: Instant,
    is_malformed: bool,
}

impl Shared {
    fn wake(&mut self) {
        self.task.take().into_iter().for_each(Waker::wake);
    }
}

impl Posts {
    pub(super) fn new(connector: Connector, server: Uri) -> Posts {
        Posts { connector, server, current: Mutex::default() }
    }

    /// Sends a request, if the connection has room for it.
    pub(super) fn post(
        &self,
        path: &str,
        user_agent: &str,
        authorization: Option<&[u8]>,
        body: &[u8],
    ) -> Option<BoxFuture<'static, Posted>> {
        let (authority, base) = (self.server.authority()?.as_str(), self.server.path().trim_end_matches('/'));
        let (mut current, now) = (self.current.lock(), Instant::now());
        if let Some(connection) = &*current {
            let mut shared = connection.lock();
            let post = Post { authority, path: [base, path], user_agent, authorization, body };
            if let Some((id, outcome)) = shared.session.post(post, now) {
                shared.wake();
                let response = Response { open: Some((id, Arc::clone(connection))), outcome };
                return Some(Box::pin(async move {
                    let posted = response.await;
                    if let Posted::Throttled(pause) = posted {
                        Box::pin(sleep_until(Instant::now() + pause)).await;
                    }
                    posted
                }));
            }
            if !shared.session.is_draining || shared.is_malformed || now < shared.opened + RECONNECT_AFTER {
                return None;
            }
        }
        let shared =
            Shared { session: Session::new(), task: None, opened: now, last_read: now, is_malformed: false };
        let shared = Arc::clone(current.insert(Arc::new(Mutex::new(shared))));
        let task = Task { shared, pace: Arc::clone(&self.connector.pace) };
        tokio::spawn(task.run(self.connector.clone(), self.server.clone()));
        None
    }
}

impl Drop for Posts {
    fn drop(&mut self) {
        if let Some(connection) = self.current.get_mut() {
            let mut shared = connection.lock();
            shared.session.is_draining = true;
            shared.wake();
        }
    }
}

/// The outcome of a request. Dropping it cancels the request.
struct Response {
    /// The stream and its connection, until the outcome is there.
    open: Option<(u32, Arc<Mutex<Shared>>)>,
    outcome: oneshot::Receiver<Posted>,
}

impl Future for Response {
    type Output = Posted;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Posted> {
        let outcome = ready!(Pin::new(&mut self.outcome).poll(context));
        self.open = None;
        let lost =
            |_| Posted::Done(Err(ApiError::new("the request ended without a response from the API server")));
        Poll::Ready(outcome.unwrap_or_else(lost))
    }
}

impl Drop for Response {
    fn drop(&mut self) {
        if let Some((id, connection)) = &self.open {
            let mut shared = connection.lock();
            shared.session.cancel(*id);
            shared.wake();
        }
    }
}

/// The task of a connection. However it ends, so do the requests.
struct Task {
    shared: Arc<Mutex<Shared>>,
    pace: Arc<Pace>,
}

impl Drop for Task {
    fn drop(&mut self) {
        self.shared.lock().session.close();
        self.pace.set(None);
    }
}

impl Task {
    async fn run(self, connector: Connector, server: Uri) {
        let serve = async {
            let mut stream = connector.open(&server).await?;
            let (mut input, mut filled) = (vec![0; 2 * PAYLOAD_BYTES_MAX], 0);
            let exchange = poll_fn(|context| self.exchange(&mut stream, &mut input, &mut filled, context));
            tokio::select! {
                biased;
                ended = exchange => ended,
                () = self.until_dead() => Err(io::Error::other("no answer to a ping")),
            }
        };
        if let Err(error) = serve.await {
            tracing::debug!(%server, %error, "the connection for small requests has ended");
        }
    }

    /// Reads and writes all that it can. The first `filled` bytes of `input` are the beginning of a frame.
    fn exchange(
        &self,
        stream: &mut Tls,
        input: &mut [u8],
        filled: &mut usize,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let shared = &mut *self.shared.lock();
        shared.task = Some(context.waker().clone());
        self.pace.set(shared.session.pause());
        loop {
            let mut buffer = ReadBuf::new(&mut input[*filled..]);
            if Pin::new(&mut *stream).poll_read(context, &mut buffer)?.is_pending() {
                break;
            }
            if buffer.filled().is_empty() {
                return Poll::Ready(Err(ErrorKind::UnexpectedEof.into()));
            }
            *filled += buffer.filled().len();
            shared.last_read = Instant::now();
            let taken = shared.session.receive(&input[..*filled], shared.last_read).map_err(|Malformed| {
                shared.is_malformed = true;
                io::Error::other("the server breaks the rules of HTTP/2")
            })?;
            input.copy_within(taken..*filled, 0);
            *filled -= taken;
        }
        let output = &mut shared.session.output;
        while !output.is_empty() {
            match ready!(Pin::new(&mut *stream).poll_write(context, output))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                written => drop(output.drain(..written)),
            }
        }
        ready!(Pin::new(&mut *stream).poll_flush(context))?;
        if shared.session.is_drained() { Pin::new(stream).poll_shutdown(context) } else { Poll::Pending }
    }

    /// Completes when the server has sent nothing in response to a ping.
    async fn until_dead(&self) {
        let last_read = || self.shared.lock().last_read;
        loop {
            let since = last_read();
            sleep_until(since + READ_IDLE_TIMEOUT).await;
            if last_read() != since {
                continue;
            }
            {
                let mut shared = self.shared.lock();
                shared.session.ping();
                shared.wake();
            }
            sleep_until(Instant::now() + PING_TIMEOUT).await;
            if last_read() == since {
                return;
            }
        }
    }
}
