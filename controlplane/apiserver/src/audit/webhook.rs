//! Events sent to somebody else, in batches or one by one.
//!
//! Owns [`Webhook`], a [`Sink`], and the loop behind it.
//!
//! # Invariants
//! - In batches no request waits, whatever becomes of them: what finds no room is lost, which is told.
//! - Batches under way are bounded, as are the events that wait.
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

/// How long an answer may take; upstream's client tells whom it asks.
const ANSWER_TIME: Duration = Duration::from_secs(30);
/// How often a batch is sent until somebody takes it.
const ATTEMPTS: usize = 5;
/// Batches under way at once. Upstream has no limit, and its own note that it should: with the usual pauses a batch that nobody
/// takes is there for minutes, ten new ones every second.
const UNDER_WAY_MAX: u32 = 16;
/// What an event alone begins with and one in a list does not.
const KIND: &[u8] = br#"{"kind":"Event","apiVersion":"audit.k8s.io/v1","#;
const LIST: &[u8] = br#"{"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{},"items":["#;

/// Whom events are sent to, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhookSettings {
    /// Where.
    pub url: String,
    /// How they are known.
    pub peer: Peer,
    /// The first pause after a failure; later ones grow.
    pub pause: Duration,
    /// Whether requests wait.
    pub mode: Mode,
    /// The largest event, in bytes; of a larger one objects are left out. None for any size.
    pub event_bytes_max: Option<usize>,
}

/// Who waits for whom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Nobody waits.
    Batch(Batches),
    /// A request waits until its events are taken, or nobody takes them.
    Blocking,
    /// The same, and a request whose beginning nobody takes is not done.
    BlockingStrict,
}

/// How events are put together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Batches {
    /// Events that wait at most.
    pub waiting_max: usize,
    /// Events of a batch at most.
    pub events_max: usize,
    /// After this time a batch is sent however few it has.
    pub time_max: Duration,
    /// The time of one batch, and how many come at once after a pause; none for any number.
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
    /// Whether it was told that events are lost.
    loses: AtomicBool,
}

enum Waiting {
    Event(Bytes),
    /// Somebody wants to know when everything before was sent.
    Last(oneshot::Sender<()>),
}

struct Caller {
    outgoing: Outgoing,
    ambient: Arc<dyn Ambient>,
    settings: WebhookSettings,
}

impl Webhook {
    /// Begins to send; must be called where tasks can run.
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
                    "audit events are lost: too many wait to be sent"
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

/// Puts events together and sends them, until nobody writes any more.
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
            // Whoever asked may be gone.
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
                "an audit event is lost: it is too large even without its objects"
            );
            return None;
        }
        let line = line.trim_ascii_end();
        Some(line.strip_prefix(KIND).map_or(line.to_vec(), |rest| [b"{", rest].concat()).into())
    }

    /// Sends events until somebody takes them; says whether somebody did.
    async fn deliver(&self, events: Vec<Bytes>) -> bool {
        let body = Bytes::from([LIST, &events.join(&b","[..]), b"]}\n"].concat());
        let mut pause = self.settings.pause;
        for attempt in 1.. {
            let why = match self.send(body.clone()).await {
                Ok(()) => return true,
                Err(why) => why,
            };
            if attempt == ATTEMPTS {
                tracing::error!(events = events.len(), why, "audit events are lost: nobody takes them");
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
        if status.is_success() { Ok(()) } else { Err(format!("it answers {status}")) }
    }
}
