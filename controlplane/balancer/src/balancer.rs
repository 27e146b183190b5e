//! The balancer's sockets and its rounds of probes.
//!
//! # Invariants
//! - A new connection tries every known server before it is closed, so none is refused for a probe that is out of date.
//! - Dropping [`Balancer::serve`] closes all connections.

use std::sync::Arc;
use std::time::Duration;

use futures::future;
use keelson_client::Clock;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use crate::Probe;
use crate::pool::Pool;

/// Between two rounds while all is well. 5,000 nodes then send 1,000 probes a second in all.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// Between two rounds after a failure, and at least.
const PROBE_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// More than the 2 s after which `/readyz` gives up on the store.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Enough for one lost SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Any user of the machine can connect, and the agent needs descriptors for its pods. Further connections wait in the backlog.
const CONNECTIONS_MAX: usize = 4096;
/// An accept fails for want of descriptors, which takes a moment to pass.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A TCP balancer over API servers.
pub struct Balancer {
    pool: Mutex<Pool>,
    probe: Arc<dyn Probe>,
    clock: Arc<dyn Clock>,
    /// Brings the next round forward.
    doubt: Notify,
    /// The servers whose connections are to be closed now.
    failed: watch::Sender<Vec<String>>,
}

impl Balancer {
    /// A balancer over `host:port` addresses: those `given` by the operator, and those `remembered` from an earlier run.
    pub fn new(
        given: &[String],
        remembered: &[String],
        probe: Arc<dyn Probe>,
        clock: Arc<dyn Clock>,
    ) -> Arc<Balancer> {
        let mut seed = [0; 8];
        clock.random(&mut seed);
        let pool = Mutex::new(Pool::new(u64::from_le_bytes(seed), given, remembered));
        Arc::new(Balancer {
            pool,
            probe,
            clock,
            doubt: Notify::new(),
            failed: watch::Sender::new(Vec::new()),
        })
    }

    /// Takes the servers that are running now; gives the addresses to remember for the next run.
    pub fn list(&self, addresses: &[String]) -> Vec<String> {
        let mut pool = self.pool.lock();
        pool.list(addresses);
        self.doubt.notify_one();
        pool.to_remember()
    }

    /// Takes the address of a server that has made itself known in another way than through the list.
    pub fn suggest(&self, address: &str) {
        self.pool.lock().suggest(address);
        self.doubt.notify_one();
    }

    /// Passes the connections of `listener` on; never returns.
    pub async fn serve(self: Arc<Self>, listener: TcpListener) {
        future::join(self.accept(listener), self.probe_for_ever()).await;
    }

    async fn accept(self: &Arc<Self>, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                biased;
                Some(_) = connections.join_next() => {}
                accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                    Ok((client, _)) => drop(connections.spawn(Arc::clone(self).forward(client))),
                    Err(error) => {
                        tracing::warn!(%error, "the API balancer cannot accept a connection");
                        self.clock.sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
    }

    async fn forward(self: Arc<Self>, mut client: TcpStream) {
        let Some((address, mut server)) = self.connect().await else { return };
        // Without it a watch event may wait 40 ms; with a failure it is only slower.
        drop(client.set_nodelay(true).and(server.set_nodelay(true)));
        let mut failed = self.failed.subscribe();
        let has_failed = async {
            while failed.changed().await.is_ok() && !failed.borrow_and_update().contains(&address) {}
        };
        self.pool.lock().count(&address, 1);
        tokio::select! {
            // Either side sees the error itself, as the end of its connection.
            _ = tokio::io::copy_bidirectional(&mut client, &mut server) => {}
            () = has_failed => {}
        }
        self.pool.lock().count(&address, -1);
    }

    async fn connect(&self) -> Option<(String, TcpStream)> {
        let order = self.pool.lock().order();
        for address in order {
            match self.within(CONNECT_TIMEOUT, TcpStream::connect(address.as_str())).await {
                Ok(stream) => return Some((address, stream)),
                Err(error) => self.report(&address, Err(error)),
            }
            self.doubt.notify_one();
        }
        None
    }

    async fn probe_for_ever(&self) {
        loop {
            self.round().await;
            self.clock.sleep(PROBE_INTERVAL_MIN).await;
            if !self.pool.lock().has_suspect() {
                tokio::select! {
                    biased;
                    () = self.doubt.notified() => {}
                    () = self.clock.sleep(PROBE_INTERVAL - PROBE_INTERVAL_MIN) => {}
                }
            }
        }
    }

    /// Probes the servers that are due, and all others if none of those is ready.
    async fn round(&self) {
        let (due, mut rest) = {
            let pool = self.pool.lock();
            (pool.due(), pool.order())
        };
        rest.retain(|address| !due.contains(address));
        if self.is_any_ready(&due).await || self.is_any_ready(&rest).await {
            let failed = self.pool.lock().failed();
            if !failed.is_empty() {
                tracing::info!(
                    servers = failed.join(","),
                    "closing the connections to API servers that are not ready"
                );
                self.failed.send_replace(failed);
            }
        }
    }

    async fn is_any_ready(&self, addresses: &[String]) -> bool {
        let mut checks = Vec::new();
        for address in addresses {
            checks.push(async move {
                let result = self.within(PROBE_TIMEOUT, self.probe.check(address)).await;
                let is_ready = result.is_ok();
                self.report(address, result);
                is_ready
            });
        }
        future::join_all(checks).await.contains(&true)
    }

    fn report(&self, server: &str, result: Result<(), String>) {
        let has_changed = self.pool.lock().report(server, result.is_ok());
        match result {
            Ok(()) if has_changed => tracing::info!(server, "API server is ready again"),
            Err(error) if has_changed => tracing::warn!(server, error, "API server is not ready"),
            _ => {}
        }
    }

    async fn within<T, E: ToString>(
        &self,
        time: Duration,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, String> {
        tokio::select! {
            biased;
            result = work => result.map_err(|error| error.to_string()),
            () = self.clock.sleep(time) => Err(format!("no answer within {} s", time.as_secs())),
        }
    }
}

#[cfg(test)]
#[path = "balancer_test.rs"]
mod tests;
