//! The CRD finalizer: deletes the custom resources before their CRD.
//!
//! # Invariants
//! - Custom resources with finalizers block the deletion of their CRD.
//! - No admission webhook is called, since it is often being removed too.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/controller/finalizer`, `pkg/registry/customresourcedefinition/etcd.go`.

use std::collections::BTreeSet;
use std::mem;
use std::pin::pin;

use futures::future;
use keelson_schema::{Object, Text, Value};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::conditions::{Condition, has, set};
use super::{RETRY_DELAY, update_status};
use crate::StatusError;
use crate::crd::definition::is_condition_true;
use crate::crd::{Crd, KEY_PREFIX, KIND};
use crate::rest::{self, from_store_error};
use crate::server::Server;
use crate::storage_codec;
use crate::store::{Keys, Range};

const FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";

/// The work queue of terminating CRDs. It runs beside the other controllers, since a CRD may have many custom resources.
#[derive(Default)]
pub(super) struct Finalizer {
    queue: Mutex<BTreeSet<String>>,
    added: Notify,
}

impl Finalizer {
    pub(super) fn add(&self, name: String) {
        self.queue.lock().insert(name);
        self.added.notify_one();
    }

    /// Never returns.
    pub(super) async fn run(&self, server: &Server) {
        loop {
            if self.sync(server).await {
                self.added.notified().await;
            } else {
                future::select(pin!(self.added.notified()), server.ambient.sleep(RETRY_DELAY)).await;
            }
        }
    }

    /// Tries each queued CRD once. Returns whether all are finalized; the others stay queued.
    pub(super) async fn sync(&self, server: &Server) -> bool {
        let names = mem::take(&mut *self.queue.lock());
        let mut is_done = true;
        for name in names {
            match finalize(server, &name).await {
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(definition = name, error = %error.message, "could not finalize a CustomResourceDefinition; retrying");
                }
            }
            self.queue.lock().insert(name);
            is_done = false;
        }
        is_done
    }
}

/// The CRD with deletion timestamp, finalizer and condition; none if it is already terminating.
pub(crate) fn mark_terminating(crd: &Object, now: &str) -> Option<Object> {
    if crd.at(&["metadata", "deletionTimestamp"]).is_some() {
        return None;
    }
    let mut marked = crd.clone();
    let metadata = marked.child("metadata");
    metadata.set(Text::fixed("deletionTimestamp"), Value::from(now));
    let mut finalizers = metadata.list("finalizers").to_vec();
    if !finalizers.iter().any(|name| name.as_str() == Some(FINALIZER)) {
        finalizers.push(Value::from(FINALIZER));
    }
    metadata.set(Text::fixed("finalizers"), Value::List(finalizers));
    let why = "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon";
    set(&mut marked, &Condition::new("Terminating", true, "InstanceDeletionPending", why), now);
    Some(marked)
}

pub(super) fn needs_cleanup(crd: &Object) -> bool {
    let Some(metadata) = crd.object("metadata") else { return false };
    let holds = |name: &Value| name.as_str() == Some(FINALIZER);
    metadata.get("deletionTimestamp").is_some() && metadata.list("finalizers").iter().any(holds)
}

/// Deletes a CRD's custom resources and removes its finalizer. Returns whether that is done.
async fn finalize(server: &Server, name: &str) -> Result<bool, StatusError> {
    let Some(mut crd) = read_terminating(server, name).await? else { return Ok(true) };
    let begun = "CustomResource deletion is in progress";
    let begun = Condition::new("Terminating", true, "InstanceDeletionInProgress", begun);
    if !has(&crd, &begun) {
        set(&mut crd, &begun, &server.ambient.now());
        if !update_status(server, &crd).await {
            return Ok(false);
        }
        let Some(updated) = read_terminating(server, name).await? else { return Ok(true) };
        crd = updated;
    }
    let done = if is_condition_true(&crd, "Established") {
        if !remove_objects(server, &crd).await? {
            return Ok(false);
        }
        Condition::new("Terminating", false, "InstanceDeletionCompleted", "removed all instances")
    } else {
        Condition::new("Terminating", false, "NeverEstablished", "resource was never established")
    };
    set(&mut crd, &done, &server.ambient.now());
    let metadata = crd.child("metadata");
    let mut finalizers = metadata.list("finalizers").to_vec();
    finalizers.retain(|name| name.as_str() != Some(FINALIZER));
    if finalizers.is_empty() {
        metadata.remove("finalizers");
    } else {
        metadata.set(Text::fixed("finalizers"), Value::List(finalizers));
    }
    Ok(update_status(server, &crd).await && read_terminating(server, name).await?.is_none())
}

/// The stored CRD, if it needs the finalizer.
async fn read_terminating(server: &Server, name: &str) -> Result<Option<Object>, StatusError> {
    let found = server.store.get(&format!("{KEY_PREFIX}{name}")).await;
    let stored = found.map_err(|error| from_store_error(&error))?.found;
    let crd = stored.and_then(|stored| storage_codec::decode(server.catalog.schema(), &stored, KIND).ok());
    Ok(crd.filter(needs_cleanup))
}

/// Deletes all objects of a CRD; whether none is left.
async fn remove_objects(server: &Server, crd: &Object) -> Result<bool, StatusError> {
    let defined = Crd::read(server.catalog.schema(), crd);
    let Some(version) = &defined.storage_version else { return Ok(true) };
    let Some(stored) = version.resources.first().and_then(|served| served.stored) else { return Ok(true) };
    let prefix = stored.key("", "");
    debug_assert!(!KEY_PREFIX.starts_with(&prefix), "the folder of a definition has its group and its name");
    let keys = async || -> Result<Vec<String>, StatusError> {
        let page = server.store.list(Range::of(Keys::Prefix(prefix.clone()))).await;
        let kept = page.map_err(|error| from_store_error(&error))?.found.items;
        Ok(kept.iter().map(|kept| String::from_utf8_lossy(&kept.key[prefix.len()..]).into_owned()).collect())
    };
    // A cluster-scoped resource is a single collection.
    let namespace =
        |key: &String| key.split_once('/').map(|(namespace, _)| namespace.to_owned()).unwrap_or_default();
    let namespaces: BTreeSet<String> = keys().await?.iter().map(namespace).collect();
    for namespace in namespaces {
        rest::delete_custom_resources(server, version, &namespace).await?;
    }
    Ok(keys().await?.is_empty())
}
