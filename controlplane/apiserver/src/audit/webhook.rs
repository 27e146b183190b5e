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

use super::pace::Pace;
use super::{Delivery, Sink};
use crate::outgoing::{Network, Outgoing, Peer};
use crate::server::Ambient;

/// Timeout of one call; upstream's client also sends it in the query.
const ANSWER_TIME: Duration = Duration::from_secs(30);
/// Attempts per batch.
const ATTEMPTS: usize = 5;
/// Limit on batches in flight. Upstream has none, and notes that it should: with the default backoff a failing batch lives for
/// minutes, while ten new ones start every second.
const UNDER_WAY_MAX: u32 = 16;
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
    pub pause: Duration,
    /// Whether requests wait.
    pub mode: Mode,
    /// The largest event, in bytes; of a larger one objects are left out. None for any size.
    pub event_bytes_max: Option<usize>,
}

/// `--audit-webhook-mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Events are buffered; requests do not wait.
    Batch(Batches),
    /// A request waits until its events are delivered or have failed.
    Blocking,
    /// As `Blocking`, and a request fails if its `RequestReceived` event does.
    BlockingStrict,
}

/// The settings of batch mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Batches {
    /// Maximum number of buffered events.
    pub waiting_max: usize,
    /// Maximum events per batch.
    pub events_max: usize,
    /// Maximum wait before a partial batch is sent.
    pub time_max: Duration,
    /// Interval between batches, and burst; `None` for no throttling.
    pub pace: Option<(Duration, u32)>,
}

impl Default for Batches {
    fn default() -> Batches {
        let time_max = Duration::from_secs(30);
        Batches {
            waiting_max: 10_000,
            events_max: 400,
            time_max,
            pace: Some((Duration::from_millis(100), 15)),
        }
    }
}

pub struct Webhook {
    caller: Arc<Caller>,
    mode: Mode,
    waiting: Option<mpsc::Sender<Waiting>>,
    /// Whether the current overflow has been logged.
    loses: AtomicBool,
}

enum Waiting {
    Event(Bytes),
    /// Signals when all earlier events are sent.
    Last(oneshot::Sender<()>),
}

struct Caller {
    outgoing: Outgoing,
    ambient: Arc<dyn Ambient>,
    settings: WebhookSettings,
}

impl Webhook {
    /// Starts the backend; needs a Tokio runtime.
    pub fn new(settings: WebhookSettings, network: Arc<dyn Network>, ambient: Arc<dyn Ambient>) -> Webhook {
        let mode = settings.mode;
        let caller = Arc::new(Caller { outgoing: Outgoing::new(network), ambient, settings });
        let waiting = match mode {
            Mode::Batch(batches) => {
                let (sender, receiver) = mpsc::channel(batches.waiting_max.max(1));
                tokio::spawn(run(Arc::clone(&caller), batches, receiver));
                Some(sender)
            }
            Mode::Blocking | Mode::BlockingStrict => None,
        };
        Webhook { caller, mode, waiting, loses: AtomicBool::new(false) }
    }
}

impl Sink for Webhook {
    fn take(&self, line: &[u8]) -> Option<Delivery> {
        let event = self.caller.fitting(line)?;
        let Some(waiting) = &self.waiting else {
            let (caller, is_strict) = (Arc::clone(&self.caller), self.mode == Mode::BlockingStrict);
            return Some(async move { caller.deliver(vec![event]).await || !is_strict }.boxed());
        };
        match waiting.try_send(Waiting::Event(event)) {
            Ok(()) => self.loses.store(false, Ordering::Relaxed),
            Err(_) if !self.loses.swap(true, Ordering::Relaxed) => {
                tracing::error!(
                    url = self.caller.settings.url,
                    "dropping audit events: the webhook buffer is full"
                );
            }
            Err(_) => {}
        }
        None
    }

    fn line_bytes_max(&self) -> usize {
        self.caller.settings.event_bytes_max.unwrap_or(usize::MAX)
    }

    fn finish(&self) -> Delivery {
        let Some(waiting) = self.waiting.clone() else { return future::ready(true).boxed() };
        async move {
            let (last, sent) = oneshot::channel();
            waiting.send(Waiting::Last(last)).await.is_ok() && sent.await.is_ok()
        }
        .boxed()
    }
}

/// Batches and sends events until the channel closes.
async fn run(caller: Arc<Caller>, batches: Batches, mut waiting: mpsc::Receiver<Waiting>) {
    let under_way = Arc::new(Semaphore::new(UNDER_WAY_MAX as usize));
    let mut pace = batches.pace.map(|(each, burst)| Pace::new(each, burst));
    let mut goes_on = true;
    while goes_on {
        let mut time = caller.ambient.sleep(batches.time_max);
        let (mut events, mut last) = (Vec::new(), None);
        while events.len() < batches.events_max.max(1) && last.is_none() {
            match future::select(std::pin::pin!(waiting.recv()), &mut time).await {
                Either::Left((Some(Waiting::Event(event)), _)) => events.push(event),
                Either::Left((Some(Waiting::Last(told)), _)) => last = Some(told),
                Either::Left((None, _)) => {
                    goes_on = false;
                    break;
                }
                Either::Right(_) => break,
            }
        }
        if !events.is_empty() {
            if let Some(pace) = &mut pace {
                caller.ambient.sleep(pace.step(caller.ambient.uptime())).await;
            }
            let place = Arc::clone(&under_way).acquire_owned().await.expect("it is never closed");
            let caller = Arc::clone(&caller);
            tokio::spawn(async move {
                caller.deliver(events).await;
                drop(place);
            });
        }
        if let Some(last) = last {
            drop(under_way.acquire_many(UNDER_WAY_MAX).await);
            // The waiter may be gone.
            let _ = last.send(());
        }
    }
}

impl Caller {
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
        let mut pause = self.settings.pause;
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
        let answer = self.outgoing.send(&*self.ambient, peer, request, ANSWER_TIME).await;
        let status = answer.map_err(|error| error.to_string())?.status();
        if status.is_success() { Ok(()) } else { Err(format!("the webhook returned {status}")) }
    }
}
