//! Adoption and release: an owner adopts the orphans that its selector matches, and releases its objects that no longer match.
//!
//! # Invariants
//! - Each patch carries the object's UID, so a recreated object of the same name is left alone.
//! - An owner that is being deleted adopts and releases nothing.
//!
//! Source: k8s.io/kubernetes `pkg/controller/controller_ref_manager.go`.

use std::collections::BTreeSet;
use std::sync::Arc;

use keelson_client::views::{Metadata, NamespacedName, OwnerReference, Uid, View};
use keelson_client::{ApiError, Cache, Client, Resource, Selector};
use parking_lot::Mutex;
use serde_json::json;

/// Objects classified for one owner.
#[derive(Debug)]
pub(crate) struct Claims<T> {
    /// Its own already.
    pub(crate) owned: Vec<Arc<T>>,
    /// To be adopted.
    pub(crate) orphans: Vec<Arc<T>>,
    /// To be released.
    pub(crate) released: Vec<Arc<T>>,
}

impl<T: View> Claims<T> {
    /// Sorts objects; those of other owners are in no list.
    pub(crate) fn new(owner: &Metadata, selector: &Selector, objects: Vec<Arc<T>>) -> Claims<T> {
        let mut claims = Claims { owned: Vec::new(), orphans: Vec::new(), released: Vec::new() };
        for object in objects {
            let metadata = object.metadata();
            let is_matched = selector.matches(|name| metadata.labels.get(name));
            match metadata.controller() {
                Some(by) if by.uid != owner.uid => {}
                Some(_) if is_matched => claims.owned.push(object),
                Some(_) if !owner.is_deleting() => claims.released.push(object),
                None if is_matched && !owner.is_deleting() && !metadata.is_deleting() => {
                    claims.orphans.push(object);
                }
                _ => {}
            }
        }
        claims
    }

    /// Narrows the claims to the objects that pass a further test; owned ones that fail it are released.
    pub(crate) fn only(mut self, owner: &Metadata, is_member: impl Fn(&T) -> bool) -> Claims<T> {
        self.orphans.retain(|object| is_member(object));
        let strangers = self.owned.extract_if(.., |object| !is_member(object));
        self.released.extend(strangers.filter(|_| !owner.is_deleting()));
        self
    }

    /// Adopts and releases objects, as [`claim`] does.
    pub(crate) async fn apply<O: View>(self, client: &Client, owner: &O) -> Result<Vec<Arc<T>>, ApiError> {
        let Claims { mut owned, orphans, released } = self;
        let mut failed = None;
        for object in released {
            if let Err(error) = release(client, &owner.metadata().uid, &*object).await {
                failed.get_or_insert(error);
            }
        }
        if !orphans.is_empty() {
            can_adopt(client, owner).await?;
        }
        for object in orphans {
            match adopt(client, owner, &*object).await {
                Ok(()) => owned.push(object),
                Err(error) if error.is_not_found() => {}
                Err(error) => {
                    failed.get_or_insert(error);
                }
            }
        }
        failed.map_or(Ok(owned), Err)
    }
}

/// An index of objects without a controller reference, which saves a scan of the cache.
#[derive(Debug, Default)]
pub(crate) struct Orphans(Mutex<BTreeSet<NamespacedName>>);

impl Orphans {
    pub(crate) fn applied(&self, object: &Metadata) {
        if object.controller().is_none() {
            self.0.lock().insert(object.key());
        } else {
            self.deleted(object);
        }
    }

    pub(crate) fn deleted(&self, object: &Metadata) {
        self.0.lock().remove(&object.key());
    }

    /// Those of a namespace.
    pub(crate) fn of<T: View>(&self, namespace: &Arc<str>, cache: &Cache<T>) -> Vec<Arc<T>> {
        let first = NamespacedName { namespace: Arc::clone(namespace), name: "".into() };
        let orphans = self.0.lock();
        let names = orphans.range(first..).take_while(|key| key.namespace == *namespace);
        let found = names.filter_map(|key| cache.get(namespace, &key.name));
        found.filter(|object| object.metadata().controller().is_none()).collect()
    }
}

/// The controller reference to an owner.
pub(crate) fn reference<O: View>(owner: &O) -> OwnerReference {
    let (resource, metadata) = (Resource::of::<O>(), owner.metadata());
    OwnerReference {
        api_version: resource.api_version().into(),
        kind: resource.kind.into(),
        name: Arc::clone(&metadata.name),
        uid: metadata.uid.clone(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}

/// Adopts and releases objects; returns those that the owner controls afterwards.
///
/// # Errors
/// The first one, after everything has been tried.
pub(crate) async fn claim<O: View, T: View>(
    client: &Client,
    owner: &O,
    selector: &Selector,
    objects: Vec<Arc<T>>,
) -> Result<Vec<Arc<T>>, ApiError> {
    Claims::new(owner.metadata(), selector, objects).apply(client, owner).await
}

/// Rechecks with a live read that the owner is not being deleted: the garbage collector may be about to orphan its dependents.
pub(crate) async fn can_adopt<O: View>(client: &Client, owner: &O) -> Result<(), ApiError> {
    let known = owner.metadata();
    let fresh = client.get_metadata(&O::path(&known.namespace, &known.name)).await?;
    let (namespace, name, kind) = (&known.namespace, &known.name, O::RESOURCE[3]);
    if fresh.uid != known.uid {
        let (got, wanted) = (&fresh.uid, &known.uid);
        let why = format!("original {kind} {namespace}/{name} is gone: got uid {got}, wanted {wanted}");
        return Err(ApiError::new(why));
    }
    match fresh.deletion_timestamp {
        Some(at) => Err(ApiError::new(format!("{namespace}/{name} has just been deleted at {at}"))),
        None => Ok(()),
    }
}

async fn adopt<O: View, T: View>(client: &Client, owner: &O, object: &T) -> Result<(), ApiError> {
    let Metadata { namespace, name, uid, .. } = object.metadata();
    let patch = json!({ "metadata": { "ownerReferences": [reference(owner)], "uid": uid } });
    client.patch(&T::path(namespace, name), &patch).await
}

async fn release<T: View>(client: &Client, owner: &Uid, object: &T) -> Result<(), ApiError> {
    let Metadata { namespace, name, uid, .. } = object.metadata();
    let owners = json!([{ "$patch": "delete", "uid": owner }]);
    let patch = json!({ "metadata": { "ownerReferences": owners, "uid": uid } });
    match client.patch(&T::path(namespace, name), &patch).await {
        // Deleted, or recreated with another UID.
        Err(error) if error.is_not_found() || error.reason == "Invalid" => Ok(()),
        done => done,
    }
}

#[cfg(test)]
mod tests {
    use keelson_client::views::Pod;
    use serde_json::Value;

    use super::*;

    fn pod(name: &str, app: &str, owner: Option<&str>, is_deleting: bool) -> Arc<Pod> {
        let owners: Vec<Value> = owner.iter().map(|uid| json!({ "uid": uid, "controller": true })).collect();
        let mut metadata = json!({ "name": name, "labels": { "app": app }, "ownerReferences": owners });
        if is_deleting {
            metadata["deletionTimestamp"] = "2026-01-02T03:04:05Z".into();
        }
        Arc::new(serde_json::from_value(json!({ "metadata": metadata })).unwrap())
    }

    #[test]
    fn an_owner_claims_what_it_matches_and_nobody_else_has() {
        let selector = Selector::parse("app=x").unwrap();
        let pods = vec![
            pod("own", "x", Some("me"), false),
            pod("own-ending", "x", Some("me"), true),
            pod("relabelled", "y", Some("me"), false),
            pod("orphan", "x", None, false),
            pod("orphan-ending", "x", None, true),
            pod("stranger", "y", None, false),
            pod("other", "x", Some("other"), false),
        ];
        let names = |pods: &[Arc<Pod>]| -> Vec<String> {
            pods.iter().map(|pod| pod.metadata.name.to_string()).collect()
        };
        let mut owner = Metadata { uid: "me".into(), ..Metadata::default() };
        let claims = Claims::new(&owner, &selector, pods.clone());
        assert_eq!(names(&claims.owned), ["own", "own-ending"]);
        assert_eq!(
            (names(&claims.orphans), names(&claims.released)),
            (vec!["orphan".into()], vec!["relabelled".into()])
        );

        owner.deletion_timestamp = Some(keelson_client::Timestamp::from_seconds(0));
        let claims = Claims::new(&owner, &selector, pods);
        assert_eq!(names(&claims.owned), ["own", "own-ending"]);
        assert!(claims.orphans.is_empty() && claims.released.is_empty());
    }
}
