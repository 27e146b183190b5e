//! The CRD controller: accepts names, establishes CRDs and finalizes deleted ones.
//!
//! # Invariants
//! - Status updates are ordinary requests with a resource version, so several servers may run the controller at once.
//! - The CRDs of a group are synced in the order of their revisions, each after the write of the one before has come back from
//!   the watch. So all servers give a contested name to the same CRD.
//! - Conditions have upstream's types, reasons and messages, and come in its order.
//! - An up-to-date CRD is not written.
//!
//! Cost: a change is read and decoded once, and its names are compared with those of its group. Other groups cost nothing, and
//! neither they nor the finalizer delay it by more than one step.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/controller` (`status`, `establish`, `apiapproval`, `nonstructuralschema`,
//! `finalizer`).

mod conditions;
mod creation;
mod finalizer;
mod group;
mod naming;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;
use std::time::Duration;

use futures::future;
use http::Method;
use keelson_schema::{Object, Value};
use tokio::task::yield_now;

use super::{KEY_PREFIX, KIND, group_of};
use crate::StatusError;
use crate::loopback;
use crate::reflector::{Delta, Reflector};
use crate::rest::from_store_error;
use crate::server::Server;
pub(crate) use conditions::{Condition, set};
use creation::Failures;
pub(super) use creation::RunningController;
pub(crate) use creation::wait_for_conditions;
use finalizer::Finalizer;
pub(crate) use finalizer::mark_terminating;
use group::Group;

/// The delay before a requeued or failed sync.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Runs the controller; never returns.
pub async fn run(server: &Server) {
    let finalizer = Finalizer::default();
    let mut controller = Controller::new(server, &finalizer, server.crds.controller.register());
    let conditions = async {
        loop {
            match controller.sync().await {
                Ok(()) => controller.idle().await,
                Err(error) => {
                    tracing::warn!(error = %error.message, "could not reconcile CustomResourceDefinitions; retrying");
                    server.ambient.sleep(RETRY_DELAY).await;
                }
            }
        }
    };
    tokio::select! {
        biased;
        () = conditions => {}
        () = finalizer.run(server) => {}
    }
}

/// The result of reconciling all CRDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reconciled {
    /// Whether work remains for a later pass.
    pub requeue: bool,
}

/// Reconciles all CRDs once, in place of [`run`]. Fails if the store does.
pub async fn reconcile(server: &Server) -> Result<Reconciled, StatusError> {
    let finalizer = Finalizer::default();
    let mut controller = Controller::new(server, &finalizer, Failures::new());
    controller.sync().await?;
    let is_finalized = finalizer.sync(server).await;
    // A deleted CRD releases its names.
    controller.sync().await?;
    Ok(Reconciled { requeue: !is_finalized || !controller.failed.is_empty() })
}

struct Controller<'a> {
    server: &'a Server,
    finalizer: &'a Finalizer,
    failures: Failures,
    reflector: Reflector,
    groups: BTreeMap<String, Group>,
    /// The groups with a recent change; they take turns.
    queue: VecDeque<String>,
    /// The groups of a list. They are mostly up to date, so they come last.
    backlog: BTreeSet<String>,
    /// The groups with a failed write.
    failed: BTreeSet<String>,
    /// The uptime at which `failed` is queued again.
    retry_at: Duration,
}

impl<'a> Controller<'a> {
    fn new(server: &'a Server, finalizer: &'a Finalizer, failures: Failures) -> Controller<'a> {
        Controller {
            server,
            finalizer,
            failures,
            reflector: Reflector::new(KEY_PREFIX),
            groups: BTreeMap::new(),
            queue: VecDeque::new(),
            backlog: BTreeSet::new(),
            failed: BTreeSet::new(),
            retry_at: Duration::ZERO,
        }
    }

    /// Syncs groups until none is queued.
    async fn sync(&mut self) -> Result<(), StatusError> {
        if self.server.ambient.uptime() >= self.retry_at {
            self.backlog.append(&mut self.failed);
        }
        loop {
            self.receive().await?;
            let Some(group) = self.queue.pop_front().or_else(|| self.backlog.pop_first()) else {
                return Ok(());
            };
            if let Err(error) = self.sync_group(&group).await {
                self.backlog.insert(group);
                return Err(error);
            }
        }
    }

    /// Waits for a change, or for the time to retry failed writes.
    async fn idle(&mut self) {
        let changed = self.reflector.changed(self.server);
        if self.failed.is_empty() {
            return changed.await;
        }
        let ambient = &self.server.ambient;
        future::select(pin!(changed), ambient.sleep(self.retry_at.saturating_sub(ambient.uptime()))).await;
    }

    /// Hands the changes that have arrived to their groups, and queues those.
    async fn receive(&mut self) -> Result<(), StatusError> {
        for Delta { name, stored, is_listed } in self.reflector.take(self.server).await? {
            let group = group_of(&name).to_owned();
            self.groups.entry(group.clone()).or_default().update(name, stored);
            if is_listed {
                self.backlog.insert(group);
            } else if !self.queue.contains(&group) {
                self.queue.push_back(group);
            }
        }
        Ok(())
    }

    /// Syncs the CRDs of a group up to the first write, whose event queues the group again.
    async fn sync_group(&mut self, name: &str) -> Result<(), StatusError> {
        let server = self.server;
        let Some(group) = self.groups.get_mut(name) else { return Ok(()) };
        if group.is_empty() {
            self.groups.remove(name);
            return Ok(());
        }
        for terminating in group.decode(server.catalog.schema()).await {
            self.finalizer.add(terminating);
        }
        for (revision, crd) in group.unsynced() {
            // Other work shares this task, and a store in this process may never block.
            yield_now().await;
            let Some(changed) = group.desired(&crd, &server.ambient.now()) else { continue };
            if update_status(server, &changed).await && is_replaced(server, &crd, revision).await? {
                return self.observe_write(&crd, revision).await;
            }
            self.failures.report(&crd);
            if self.failed.is_empty() {
                self.retry_at = server.ambient.uptime() + RETRY_DELAY;
            }
            self.failed.insert(name.to_owned());
        }
        Ok(())
    }

    /// Waits until the watch has replaced a revision of a CRD.
    async fn observe_write(&mut self, crd: &str, revision: u64) -> Result<(), StatusError> {
        while self.groups.get(group_of(crd)).and_then(|group| group.revision(crd)) == Some(revision) {
            self.reflector.changed(self.server).await;
            self.receive().await?;
        }
        Ok(())
    }
}

/// Whether the store has another revision of a CRD, or none. A successful update stores nothing if admission reverts it.
async fn is_replaced(server: &Server, name: &str, revision: u64) -> Result<bool, StatusError> {
    let found = server.store.get(&format!("{KEY_PREFIX}{name}")).await;
    Ok(found
        .map_err(|error| from_store_error(&error))?
        .found
        .is_none_or(|stored| stored.revision != revision))
}

/// Writes a CRD's status and finalizers. Returns whether the CRD was written, here or concurrently.
async fn update_status(server: &Server, crd: &Object) -> bool {
    let name = crd.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default();
    let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{name}/status");
    match loopback::write(server, Method::PUT, &path, KIND, crd).await {
        Err(error) if !error.lost_race() => {
            tracing::warn!(definition = name, error = %error, "could not update the status of a CustomResourceDefinition");
            false
        }
        _ => true,
    }
}
