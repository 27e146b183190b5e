//! Holds back the response to the creation of a CRD until the CRD has conditions.
//!
//! A new CRD is stored with `conditions: null`, which `kubectl wait` of every version rejects with an "accessor error". Upstream
//! leaves it to a race whether the next command sees that state.
//!
//! # Invariants
//! - The response itself is upstream's: the CRD as created, without conditions.
//! - It does not wait for a status that cannot come: without a running controller, or after a failed write.
//!
//! Source: k8s.io/kubectl `pkg/cmd/wait/condition.go`.

use std::time::Duration;

use futures::StreamExt;
use parking_lot::Mutex;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::broadcast::{Sender, WeakSender};

use crate::crd::KEY_PREFIX;
use crate::server::Server;
use crate::store::{Keys, StoreEvent};

/// The limit for a controller that is held up: the default timeout of a webhook that its write may have to pass.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Reports that a waiting request may fall behind by. A missed one is repeated with the next retry.
const FAILURES_MAX: usize = 16;

/// The link from requests to the controller of this server, while it runs.
#[derive(Default)]
pub(in crate::crd) struct RunningController(Mutex<Option<WeakSender<String>>>);

/// The controller's end of the link: announces the CRDs whose status it could not write.
pub(super) struct Failures(Sender<String>);

impl RunningController {
    /// Makes creations wait for as long as the result is held.
    pub(super) fn register(&self) -> Failures {
        let failures = Failures::new();
        *self.0.lock() = Some(failures.0.downgrade());
        failures
    }
}

impl Failures {
    /// An end that no request listens to.
    pub(super) fn new() -> Failures {
        Failures(Sender::new(FAILURES_MAX))
    }

    pub(super) fn report(&self, name: &str) {
        // An error means that no request is waiting.
        self.0.send(name.to_owned()).ok();
    }
}

/// Completes when the CRD that was created at `revision` has changed; see the invariants for the exceptions.
pub(crate) async fn wait_for_conditions(server: &Server, name: &str, revision: u64) {
    let running = server.crds.controller.0.lock().as_ref().and_then(WeakSender::upgrade);
    let Some(mut failures) = running.map(|sender| sender.subscribe()) else { return };
    let changed = async {
        let key = Keys::Single(format!("{KEY_PREFIX}{name}"));
        // The creation has succeeded, so a store error only ends the wait.
        if let Ok(mut watch) = server.store.watch(key, revision).await {
            while let Some(Ok(StoreEvent::Progress(_))) = watch.changes.next().await {}
        }
    };
    let failed = async {
        loop {
            match failures.recv().await {
                Ok(failed) if failed == name => return,
                Err(RecvError::Closed) => return,
                Ok(_) | Err(RecvError::Lagged(_)) => {}
            }
        }
    };
    tokio::select! {
        biased;
        () = changed => {}
        () = failed => {}
        () = server.ambient.sleep(WAIT_MAX) => {}
    }
}
