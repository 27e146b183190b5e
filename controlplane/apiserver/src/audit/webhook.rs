//! The audit webhook backend, batched or blocking.
//!
//! # Invariants
//! - In batch mode no request waits: events that overflow the buffer are dropped, with a log line.
//! - Buffered events and batches in flight are bounded.
//!
//! Source: k8s.io/apiserver `plugin/pkg/audit/{webhook,buffered,truncate}`; the numbers are those of `server/options/audit.go`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{self, Either};
use http::{Method, Request, header};
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::throttle::Throttle;
use super::{Delivery, Sink};
use crate::outgoing::{Network, Outgoing, Peer};
use crate::server::Ambient;

/// Timeout of one call; upstream's client also sends it in the query.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Attempts per batch.
const ATTEMPTS: usize = 5;
/// Limit on batches in flight. Upstream has none, and notes that it should: with the default backoff a failing batch lives for
/// minutes, while ten new ones start every second.
const IN_FLIGHT_MAX: u32 = 16;
/// The prefix of a standalone event, which list items omit.
const KIND: &[u8] = br#"{"kind":"Event","apiVersion":"audit.k8s.io/v1","#;
const LIST: &[u8] = br#"{"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{},"items":["#;

/// The configuration of the audit webhook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhookSettings {
    /// The webhook's URL.
    pub url: String,
    /// TLS settings and credentials.
    pub peer: Peer,
    /// Delay before the first retry; later delays grow.
    pub initial_backoff: Duration,
    /// Whether requests wait.
    pub mode: Mode,
    /// The largest event, in bytes; of a larger one objects are left out. None for any size.
    pub event_bytes_max: Option<usize>,
}

/// `--audit-webhook-mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Events are buffered; requests do not wait.
    Batch(BatchConfig),
    /// A request waits until its events are delivered or have failed.
    Blocking,
    /// As `Blocking`, and a request fails if its `RequestReceived` event does.
    BlockingStrict,
}

/// The settings of batch mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchConfig {
    /// Maximum number of buffered events.
    pub buffer_size: usize,
    /// Maximum events per batch.
    pub events_max: usize,
    /// Maximum wait before a partial batch is sent.
    pub time_max: Duration,
    /// Interval between batches, and burst; `None` for no throttling.
    pub throttle: Option<(Duration, u32)>,
}

impl Default for BatchConfig {
    fn default() -> BatchConfig {
        let time_max = Duration::from_secs(30);
        BatchConfig {
            buffer_size: 10_000,
            events_max: 400,
            time_max,
            throttle: Some((Duration::from_millis(100), 15)),
        }
    }
}

pub struct Webhook {
    backend: Arc<Backend>,
    mode: Mode,
    waiting: Option<mpsc::Sender<Queued>>,
    /// Whether the current overflow has been logged.
    is_dropping: AtomicBool,
}

enum Queued {
    Event(Bytes),
    /// Signals when all earlier events are sent.
    Flush(oneshot::Sender<()>),
}

struct Backend {
    outgoing: Outgoing,
    ambient: Arc<dyn Ambient>,
    settings: WebhookSettings,
}

impl Webhook {
    /// Starts the backend; needs a Tokio runtime.
    pub fn new(settings: WebhookSettings, network: Arc<dyn Network>, ambient: Arc<dyn Ambient>) -> Webhook {
        let mode = settings.mode;
        let backend = Arc::new(Backend { outgoing: Outgoing::new(network), ambient, settings });
        let waiting = match mode {
            Mode::Batch(batches) => {
                let (sender, receiver) = mpsc::channel(batches.buffer_size.max(1));
                tokio::spawn(run(Arc::clone(&backend), batches, receiver));
                Some(sender)
            }
            Mode::Blocking | Mode::BlockingStrict => None,
        };
        Webhook { backend, mode, waiting, is_dropping: AtomicBool::new(false) }
    }
}

impl Sink for Webhook {
    fn take(&self, line: &[u8]) -> Option<Delivery> {
        let event = self.backend.fitting(line)?;
        let Some(waiting) = &self.waiting else {
            let (backend, is_strict) = (Arc::clone(&self.backend), self.mode == Mode::BlockingStrict);
            return Some(async move { backend.deliver(vec![event]).await || !is_strict }.boxed());
        };
        match waiting.try_send(Queued::Event(event)) {
            Ok(()) => self.is_dropping.store(false, Ordering::Relaxed),
            Err(_) if !self.is_dropping.swap(true, Ordering::Relaxed) => {
                tracing::error!(
                    url = self.backend.settings.url,
                    "dropping audit events: the webhook buffer is full"
                );
            }
            Err(_) => {}
        }
        None
    }

    fn line_bytes_max(&self) -> usize {
        self.backend.settings.event_bytes_max.unwrap_or(usize::MAX)
    }

    fn finish(&self) -> Delivery {
        let Some(waiting) = self.waiting.clone() else { return future::ready(true).boxed() };
        async move {
            let (last, sent) = oneshot::channel();
            waiting.send(Queued::Flush(last)).await.is_ok() && sent.await.is_ok()
        }
        .boxed()
    }
}

/// Batches and sends events until the channel closes.
async fn run(backend: Arc<Backend>, batches: BatchConfig, mut waiting: mpsc::Receiver<Queued>) {
    let under_way = Arc::new(Semaphore::new(IN_FLIGHT_MAX as usize));
    let mut pace = batches.throttle.map(|(each, burst)| Throttle::new(each, burst));
    let mut goes_on = true;
    while goes_on {
        let mut time = backend.ambient.sleep(batches.time_max);
        let (mut events, mut last) = (Vec::new(), None);
        while events.len() < batches.events_max.max(1) && last.is_none() {
            match future::select(std::pin::pin!(waiting.recv()), &mut time).await {
                Either::Left((Some(Queued::Event(event)), _)) => events.push(event),
                Either::Left((Some(Queued::Flush(told)), _)) => last = Some(told),
                Either::Left((None, _)) => {
                    goes_on = false;
                    break;
                }
                Either::Right(_) => break,
            }
        }
        if !events.is_empty() {
            if let Some(pace) = &mut pace {
                backend.ambient.sleep(pace.reserve(backend.ambient.uptime())).await;
            }
            let place = Arc::clone(&under_way).acquire_owned().await.expect("it is never closed");
            let backend = Arc::clone(&backend);
            tokio::spawn(async move {
                backend.deliver(events).await;
                drop(place);
            });
        }
        if let Some(last) = last {
            drop(under_way.acquire_many(IN_FLIGHT_MAX).await);
            // The waiter may be gone.
            let _ = last.send(());
        }
    }
}

impl Backend {
    /// An event as it is sent; none where even without its objects it is too large.
    fn fitting(&self, line: &[u8]) -> Option<Bytes> {
        let most = self.settings.event_bytes_max.unwrap_or(usize::MAX);
        if line.len() > most {
            tracing::error!(
                bytes = line.len(),
                "dropping audit event: it is too large even without its objects"
            );
            return None;
        }
        let line = line.trim_ascii_end();
        Some(line.strip_prefix(KIND).map_or(line.to_vec(), |rest| [b"{", rest].concat()).into())
    }

    /// Sends a batch with retries; returns whether it was accepted.
    async fn deliver(&self, events: Vec<Bytes>) -> bool {
        let body = Bytes::from([LIST, &events.join(&b","[..]), b"]}\n"].concat());
        let mut pause = self.settings.initial_backoff;
        for attempt in 1.. {
            let why = match self.send(body.clone()).await {
                Ok(()) => return true,
                Err(why) => why,
            };
            if attempt == ATTEMPTS {
                tracing::error!(events = events.len(), why, "dropping audit events: the webhook failed");
                break;
            }
            self.ambient.sleep(pause).await;
            pause = pause * 3 / 2;
        }
        false
    }

    async fn send(&self, body: Bytes) -> Result<(), String> {
        let WebhookSettings { url, peer, .. } = &self.settings;
        let request = Request::builder()
            .method(Method::POST)
            .uri(format!("{url}{}timeout=30s", if url.contains('?') { '&' } else { '?' }))
            .header(header::ACCEPT, "application/json, */*")
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::USER_AGENT, "Go-http-client/1.1")
            .body(body)
            .map_err(|error| error.to_string())?;
        let answer = self.outgoing.send(&*self.ambient, peer, request, TIMEOUT).await;
        let status = answer.map_err(|error| error.to_string())?.status();
        if status.is_success() { Ok(()) } else { Err(format!("the webhook returned {status}")) }
    }
}
