//! The CRD finalizer: deletes the custom resources before their CRD.
//!
//! # Invariants
//! - Custom resources with finalizers block the deletion of their CRD.
//! - No admission webhook is called, since it is often being removed too.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/controller/finalizer`, `pkg/registry/customresourcedefinition/etcd.go`.

use std::collections::BTreeSet;

use keelson_schema::{Object, Text, Value};

use super::conditions::{Condition, set};
use super::{Step, update_status};
use crate::StatusError;
use crate::crd::definition::is_condition_true;
use crate::crd::{Crd, KEY_PREFIX};
use crate::rest::{self, from_store_error};
use crate::server::Server;
use crate::store::{Keys, Range};

const FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";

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

pub(super) fn step(server: &Server, crd: &Object) -> impl Future<Output = Result<Step, StatusError>> + Send {
    let (mut changed, now) = (crd.clone(), server.ambient.now());
    async move {
        let begun = "CustomResource deletion is in progress";
        set(&mut changed, &Condition::new("Terminating", true, "InstanceDeletionInProgress", begun), &now);
        if changed != *crd {
            return update_status(server, &changed).await;
        }
        let done = if is_condition_true(crd, "Established") {
            if !remove_objects(server, crd).await? {
                return Ok(Step::Requeue);
            }
            Condition::new("Terminating", false, "InstanceDeletionCompleted", "removed all instances")
        } else {
            Condition::new("Terminating", false, "NeverEstablished", "resource was never established")
        };
        set(&mut changed, &done, &now);
        let metadata = changed.child("metadata");
        let mut finalizers = metadata.list("finalizers").to_vec();
        finalizers.retain(|name| name.as_str() != Some(FINALIZER));
        if finalizers.is_empty() {
            metadata.remove("finalizers");
        } else {
            metadata.set(Text::fixed("finalizers"), Value::List(finalizers));
        }
        update_status(server, &changed).await
    }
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
