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
mod end;
mod names;

use std::time::Duration;

use futures::StreamExt;
use futures::future;
use http::Method;
use keelson_schema::{Object, Value};

use super::definition::is_true;
use super::{FOLDER, KIND};
use crate::Refusal;
use crate::kept;
use crate::own;
use crate::rest::from_store;
use crate::server::Server;
use crate::store::{Found, Keys, Range, Told};
pub(crate) use conditions::{Condition, set};
use conditions::{NOT_STRUCTURAL, approval, remove, structural};
pub(crate) use end::begin;

/// The delay before a requeued or failed pass.
const AGAIN: Duration = Duration::from_secs(1);
/// Maximum number of consecutive passes before a pause; each but the last has written something.
const LOOKS_MAX: usize = 1000;

/// Runs the controller; never returns.
pub async fn run(server: &Server) {
    loop {
        let seen = match settle(server).await {
            Ok(seen) => seen,
            Err(refused) => {
                tracing::warn!(error = %refused.message, "could not reconcile CustomResourceDefinitions; retrying");
                server.ambient.sleep(AGAIN).await;
                continue;
            }
        };
        let changed = async {
            // A watch that ends for another reason also triggers a pass.
            match server.store.watch(Keys::Under(FOLDER.to_owned()), seen.revision).await {
                Ok(mut watch) => while let Some(Ok(Told::Reached(_))) = watch.changes.next().await {},
                Err(_) => server.ambient.sleep(AGAIN).await,
            }
        };
        if seen.waits {
            future::select(Box::pin(changed), server.ambient.sleep(AGAIN)).await;
        } else {
            changed.await;
        }
    }
}

/// The result of reconciling all CRDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// Whether work remains for a later pass.
    pub waits: bool,
    /// The revision of the last list.
    pub revision: u64,
}

/// Reconciles all CRDs. Fails if the store does.
pub async fn settle(server: &Server) -> Result<Seen, Refusal> {
    let mut revision = 0;
    for _ in 0..LOOKS_MAX {
        let (all, now) = look(server).await?;
        revision = now;
        let mut has_written = false;
        let mut waits = false;
        for definition in &all {
            match step(server, definition, &all).await? {
                Step::Done => {}
                Step::Written => {
                    // Others of the group may depend on it.
                    has_written = true;
                    break;
                }
                Step::Waits => waits = true,
            }
        }
        if !has_written {
            return Ok(Seen { waits, revision });
        }
    }
    Ok(Seen { waits: true, revision })
}

/// The result of reconciling one CRD.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// It is up to date.
    Done,
    /// It was written, here or concurrently.
    Written,
    /// Its custom resources are still terminating, or the write failed.
    Waits,
}

/// All CRDs, least recently changed first, and the revision of the list.
async fn look(server: &Server) -> Result<(Vec<Object>, u64), Refusal> {
    let range = Range::of(Keys::Under(FOLDER.to_owned()));
    let Found { found: mut page, revision } =
        server.store.list(range).await.map_err(|error| from_store(&error))?;
    page.kept.sort_by_key(|kept| kept.revision);
    // An undecodable CRD is skipped; a get of it reports the error.
    let open = |kept| kept::open(server.catalog.schema(), kept, KIND).ok();
    Ok((page.kept.iter().filter_map(open).collect(), revision))
}

/// Brings one CRD a step further.
async fn step(server: &Server, definition: &Object, all: &[Object]) -> Result<Step, Refusal> {
    if end::is_due(definition) {
        return end::step(server, definition).await;
    }
    let now = server.ambient.now();
    let mut changed = definition.clone();
    if let Some(condition) = approval(definition) {
        set(&mut changed, &condition, &now);
    }
    if changed == *definition {
        names::grant(&mut changed, all, &now);
    }
    if changed == *definition && is_true(definition, "NamesAccepted") && !is_true(definition, "Established") {
        set(&mut changed, &Condition::established(definition), &now);
    }
    let said = |field| definition.at(&["metadata", field]).and_then(Value::as_str).unwrap_or_default();
    // A recreated CRD has the same name, and its generation starts again.
    let id = format!("{} {}", said("name"), said("uid"));
    let generation = definition.at(&["metadata", "generation"]).and_then(Value::as_i64).unwrap_or_default();
    if changed == *definition && !server.definitions.is_judged(&id, generation) {
        match structural(definition) {
            Some(condition) => set(&mut changed, &condition, &now),
            None => remove(&mut changed, NOT_STRUCTURAL),
        }
        if changed == *definition {
            server.definitions.has_judged(id, generation);
        }
    }
    if changed == *definition {
        return Ok(Step::Done);
    }
    write(server, &changed).await
}

/// Writes a CRD's status and finalizers. A conflict leads to another pass.
async fn write(server: &Server, definition: &Object) -> Result<Step, Refusal> {
    let name = definition.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default();
    let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{name}/status");
    match own::write(server, Method::PUT, &path, KIND, definition).await {
        Err(refused) if !refused.is_overtaken() => {
            tracing::warn!(definition = name, error = %refused, "could not update the status of a CustomResourceDefinition");
            Ok(Step::Waits)
        }
        _ => Ok(Step::Written),
    }
}
