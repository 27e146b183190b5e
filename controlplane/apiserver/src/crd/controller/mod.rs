//! The CRD controller: accepts names, establishes CRDs and finalizes deleted ones.
//!
//! # Invariants
//! - Status updates are ordinary requests with a resource version, so several servers may run the controller at once.
//! - Conditions have upstream's types, reasons and messages, and come in its order.
//! - An up-to-date CRD is not written.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/controller` (`status`, `establish`, `apiapproval`, `nonstructuralschema`,
//! `finalizer`).

mod conditions;
mod finalizer;
mod naming;

use std::time::Duration;

use futures::StreamExt;
use futures::future;
use http::Method;
use keelson_schema::{Object, Value};

use super::definition::is_condition_true;
use super::{KEY_PREFIX, KIND};
use crate::StatusError;
use crate::loopback;
use crate::rest::from_store_error;
use crate::server::Server;
use crate::storage_codec;
use crate::store::{Found, Keys, Range, StoreEvent};
pub(crate) use conditions::{Condition, set};
use conditions::{NOT_STRUCTURAL, approval, remove, structural};
pub(crate) use finalizer::mark_terminating;

/// The delay before a requeued or failed pass.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of consecutive passes before a pause; each but the last has written something.
const PASSES_MAX: usize = 1000;

/// Runs the controller; never returns.
pub async fn run(server: &Server) {
    loop {
        let seen = match reconcile(server).await {
            Ok(seen) => seen,
            Err(error) => {
                tracing::warn!(error = %error.message, "could not reconcile CustomResourceDefinitions; retrying");
                server.ambient.sleep(RETRY_DELAY).await;
                continue;
            }
        };
        let changed = async {
            // A watch that ends for another reason also triggers a pass.
            match server.store.watch(Keys::Prefix(KEY_PREFIX.to_owned()), seen.revision).await {
                Ok(mut watch) => while let Some(Ok(StoreEvent::Progress(_))) = watch.changes.next().await {},
                Err(_) => server.ambient.sleep(RETRY_DELAY).await,
            }
        };
        if seen.requeue {
            future::select(Box::pin(changed), server.ambient.sleep(RETRY_DELAY)).await;
        } else {
            changed.await;
        }
    }
}

/// The result of reconciling all CRDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reconciled {
    /// Whether work remains for a later pass.
    pub requeue: bool,
    /// The revision of the last list.
    pub revision: u64,
}

/// Reconciles all CRDs. Fails if the store does.
pub async fn reconcile(server: &Server) -> Result<Reconciled, StatusError> {
    let mut revision = 0;
    for _ in 0..PASSES_MAX {
        let (all, now) = list_crds(server).await?;
        revision = now;
        let mut has_written = false;
        let mut waits = false;
        for crd in &all {
            match step(server, crd, &all).await? {
                Step::Done => {}
                Step::Written => {
                    // Others of the group may depend on it.
                    has_written = true;
                    break;
                }
                Step::Requeue => waits = true,
            }
        }
        if !has_written {
            return Ok(Reconciled { requeue: waits, revision });
        }
    }
    Ok(Reconciled { requeue: true, revision })
}

/// The result of reconciling one CRD.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// It is up to date.
    Done,
    /// It was written, here or concurrently.
    Written,
    /// Its custom resources are still terminating, or the write failed.
    Requeue,
}

/// All CRDs, least recently changed first, and the revision of the list.
async fn list_crds(server: &Server) -> Result<(Vec<Object>, u64), StatusError> {
    let range = Range::of(Keys::Prefix(KEY_PREFIX.to_owned()));
    let Found { found: mut page, revision } =
        server.store.list(range).await.map_err(|error| from_store_error(&error))?;
    page.items.sort_by_key(|stored| stored.revision);
    // An undecodable CRD is skipped; a get of it reports the error.
    let open = |stored| storage_codec::decode(server.catalog.schema(), stored, KIND).ok();
    Ok((page.items.iter().filter_map(open).collect(), revision))
}

/// Brings one CRD a step further.
async fn step(server: &Server, crd: &Object, all: &[Object]) -> Result<Step, StatusError> {
    if finalizer::needs_cleanup(crd) {
        return finalizer::step(server, crd).await;
    }
    let now = server.ambient.now();
    let mut changed = crd.clone();
    if let Some(condition) = approval(crd) {
        set(&mut changed, &condition, &now);
    }
    if changed == *crd {
        naming::accept_names(&mut changed, all, &now);
    }
    if changed == *crd && is_condition_true(crd, "NamesAccepted") && !is_condition_true(crd, "Established") {
        set(&mut changed, &Condition::established(crd), &now);
    }
    let said = |field| crd.at(&["metadata", field]).and_then(Value::as_str).unwrap_or_default();
    // A recreated CRD has the same name, and its generation starts again.
    let id = format!("{} {}", said("name"), said("uid"));
    let generation = crd.at(&["metadata", "generation"]).and_then(Value::as_i64).unwrap_or_default();
    if changed == *crd && !server.crds.is_schema_checked(&id, generation) {
        match structural(crd) {
            Some(condition) => set(&mut changed, &condition, &now),
            None => remove(&mut changed, NOT_STRUCTURAL),
        }
        if changed == *crd {
            server.crds.set_schema_checked(id, generation);
        }
    }
    if changed == *crd {
        return Ok(Step::Done);
    }
    update_status(server, &changed).await
}

/// Writes a CRD's status and finalizers. A conflict leads to another pass.
async fn update_status(server: &Server, crd: &Object) -> Result<Step, StatusError> {
    let name = crd.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default();
    let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{name}/status");
    match loopback::write(server, Method::PUT, &path, KIND, crd).await {
        Err(error) if !error.lost_race() => {
            tracing::warn!(definition = name, error = %error, "could not update the status of a CustomResourceDefinition");
            Ok(Step::Requeue)
        }
        _ => Ok(Step::Written),
    }
}
