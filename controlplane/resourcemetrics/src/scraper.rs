//! Reads the counters of real nodes when a request needs them.
//!
//! # Invariants
//! - Requests share a node's scrape and its result, a failure too, so their number does not change the load on the node.
//! - Scrapes are bounded in number, time and size.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, Either};
use keelson_apiserver::server::Server;
use keelson_client::Clock;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::exposition;
use crate::rates::{NodeUsage, WINDOW_MAX};

const PATH: &str = "/metrics/resource";
/// A result is served for this time: less than the autoscaler's period, so that each of its syncs has a new one.
const FRESH_FOR: Duration = Duration::from_secs(10);
/// The seconds before each further scrape while a rate lacks its second sample. Our agent reads the counters for each request, so
/// the first is enough; a kubelet samples them every 10 to 15 seconds.
const RETRY_SECONDS: [u64; 4] = [1, 2, 4, 8];
/// Each scrape is a TLS connection of its own.
const SCRAPES_MAX: usize = 64;
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(5);
/// The limit for a node, waits included; well within the 60 seconds of a request.
const NODE_TIMEOUT: Duration = Duration::from_secs(25);
/// Room for some 10,000 containers.
const RESPONSE_BYTES_MAX: usize = 8 << 20;

pub(crate) struct Scraper {
    clock: Arc<dyn Clock>,
    nodes: Mutex<HashMap<String, Entry>>,
    permits: Semaphore,
}

struct Entry {
    /// The uptime of the last request.
    used: Duration,
    /// Locked during a refresh.
    state: Arc<tokio::sync::Mutex<State>>,
}

#[derive(Default)]
struct State {
    usage: Arc<NodeUsage>,
    /// The uptime at the end of the last refresh, and its result.
    refreshed: Option<(Duration, Result<(), String>)>,
}

impl Scraper {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Scraper {
        Scraper { clock, nodes: Mutex::default(), permits: Semaphore::new(SCRAPES_MAX) }
    }

    /// Drops the samples that are too old to begin a window.
    pub(crate) fn forget_unused(&self) {
        let now = self.clock.uptime();
        self.nodes.lock().retain(|_, entry| now < entry.used + WINDOW_MAX + NODE_TIMEOUT);
    }

    /// The current usage on a node.
    ///
    /// # Cancel safety
    /// Samples that have arrived are kept, and a request that waits for the same node takes the refresh over.
    pub(crate) async fn usage(&self, server: &Server, node: &str) -> Result<Arc<NodeUsage>, String> {
        let state = self.state(node);
        let current = async {
            let mut state = state.lock().await;
            let result = match state.refreshed.clone() {
                Some((at, result)) if self.clock.uptime() < at + FRESH_FOR => result,
                _ => {
                    let result = self.refresh(server, node, &mut state.usage).await;
                    state.refreshed = Some((self.clock.uptime(), result.clone()));
                    result
                }
            };
            result.map(|()| Arc::clone(&state.usage))
        };
        self.within(NODE_TIMEOUT, current).await
    }

    fn state(&self, node: &str) -> Arc<tokio::sync::Mutex<State>> {
        let (mut nodes, used) = (self.nodes.lock(), self.clock.uptime());
        let entry = nodes.entry(node.to_owned()).or_insert_with(|| Entry { used, state: Arc::default() });
        entry.used = used;
        Arc::clone(&entry.state)
    }

    async fn refresh(&self, server: &Server, node: &str, usage: &mut Arc<NodeUsage>) -> Result<(), String> {
        let mut retries = RETRY_SECONDS.into_iter();
        loop {
            let permit = self.permits.acquire().await.expect("the semaphore is never closed");
            let body =
                self.within(SCRAPE_TIMEOUT, server.get_from_kubelet(node, PATH, RESPONSE_BYTES_MAX)).await?;
            drop(permit);
            let samples = exposition::parse(&String::from_utf8_lossy(&body));
            if samples.is_empty() {
                return Err(format!("its {PATH} has no usage; check the log of its agent"));
            }
            *usage = Arc::new(usage.after(samples));
            match retries.next().filter(|_| !usage.is_complete()) {
                Some(seconds) => self.clock.sleep(Duration::from_secs(seconds)).await,
                None => return Ok(()),
            }
        }
    }

    async fn within<T>(
        &self,
        time: Duration,
        work: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        match future::select(pin!(work), self.clock.sleep(time)).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => Err(format!("no response from its {PATH} within {}s", time.as_secs())),
        }
    }
}
