//! What becomes of a definition once it is written: its names are granted, it is established, and in the end its objects go
//! before it.
//!
//! Owns [`run`], which sees to all definitions, and [`settle`], one look at them.
//!
//! # Invariants
//! - A definition is written as any client would write its status, after the revision that was looked at, so several servers may
//!   do it at once.
//! - Conditions have upstream's types, reasons and messages, and come in its order.
//! - Nothing is written that is as it should be.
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

/// How long until objects are looked for again that go with their definition.
const AGAIN: Duration = Duration::from_secs(1);
/// Looks in a row, after which others have a turn: each but the last one has written something.
const LOOKS_MAX: usize = 1000;

/// Sees to all definitions; never ends.
pub async fn run(server: &Server) {
    loop {
        let seen = match settle(server).await {
            Ok(seen) => seen,
            Err(refused) => {
                tracing::warn!(error = %refused.message, "definitions of custom resources cannot be looked at");
                server.ambient.sleep(AGAIN).await;
                continue;
            }
        };
        let changed = async {
            // A watch that ends for another reason is followed by a look, too.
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

/// What a look has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// Whether something is left that takes time.
    pub waits: bool,
    /// The revision of the store that was looked at last.
    pub revision: u64,
}

/// Brings all definitions to where they should be.
///
/// # Errors
/// The store's.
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

/// What became of a definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// It is as it should be.
    Done,
    /// It was written, or others wrote it.
    Written,
    /// Its objects are still going.
    Waits,
}

/// All definitions, those first that were changed first, and the revision that this shows.
async fn look(server: &Server) -> Result<(Vec<Object>, u64), Refusal> {
    let range = Range::of(Keys::Under(FOLDER.to_owned()));
    let Found { found: mut page, revision } =
        server.store.list(range).await.map_err(|error| from_store(&error))?;
    page.kept.sort_by_key(|kept| kept.revision);
    // What cannot be read is told to whoever asks for it.
    let open = |kept| kept::open(server.catalog.schema(), kept, KIND).ok();
    Ok((page.kept.iter().filter_map(open).collect(), revision))
}

/// Brings one definition a step further.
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
    // One that is made again has the same name, and begins to count anew.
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

/// Writes the status of a definition, and its finalizers. Who was faster is looked at again.
async fn write(server: &Server, definition: &Object) -> Result<Step, Refusal> {
    let name = definition.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default();
    let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{name}/status");
    match own::write(server, Method::PUT, &path, KIND, definition).await {
        Err(refused) if !refused.is_overtaken() => {
            tracing::warn!(definition = name, error = %refused, "the status of a definition cannot be written");
            Ok(Step::Waits)
        }
        _ => Ok(Step::Written),
    }
}
