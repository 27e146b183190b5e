//! What an object is to a node.
//!
//! # Invariants
//! - All reads of one question show one revision.
//! - Only those values are decoded that have the names in question somewhere in their bytes, since a namespace may have thousands
//!   of pods.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/auth/authorizer/node/graph.go`.

use futures::StreamExt;
use keelson_schema::{Object, Schema, Value};

use super::named;
use crate::catalog::Kind;
use crate::kept;
use crate::store::{At, Filter, Kept, Keys, Range, Store, StoreError};

const POD: Kind = Kind { group: "", version: "v1", kind: "Pod" };
const VOLUME: Kind = Kind { group: "", version: "v1", kind: "PersistentVolume" };

/// What a node may ask for by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Thing {
    Pod,
    Secret,
    ConfigMap,
    Claim,
    Volume,
    Account,
    ResourceClaim,
    Attachment,
    Slice,
    Certificate,
}

#[derive(Clone, Copy)]
pub struct Relations<'a> {
    schema: Schema,
    store: &'a dyn Store,
}

impl<'a> Relations<'a> {
    /// The relations that a store shows.
    pub fn new(schema: Schema, store: &'a dyn Store) -> Relations<'a> {
        Relations { schema, store }
    }

    /// Whether an object is the node's, or something on it needs it.
    pub(super) async fn hold(
        &self,
        node: &str,
        thing: Thing,
        namespace: &str,
        name: &str,
    ) -> Result<bool, StoreError> {
        // A name with a slash would be a place of its own.
        if name.contains('/') || namespace.contains('/') {
            return Ok(false);
        }
        let of_storage = |kind| Kind { group: "storage.k8s.io", version: "v1", kind };
        match thing {
            Thing::Pod => self.says_node(&format!("pods/{namespace}/{name}"), POD, node).await,
            Thing::Attachment => {
                let kind = of_storage("VolumeAttachment");
                self.says_node(&format!("volumeattachments/{name}"), kind, node).await
            }
            Thing::Slice => {
                let kind = Kind { group: "resource.k8s.io", version: "v1", kind: "ResourceSlice" };
                self.says_node(&format!("resourceslices/{name}"), kind, node).await
            }
            Thing::Certificate => {
                let kind =
                    Kind { group: "certificates.k8s.io", version: "v1", kind: "PodCertificateRequest" };
                self.says_node(&format!("podcertificaterequests/{namespace}/{name}"), kind, node).await
            }
            Thing::Volume => {
                let found = self.store.get(&format!("/registry/persistentvolumes/{name}")).await?;
                let volume = found.found.and_then(|kept| self.open(&kept, VOLUME));
                let at = At::Exactly(found.revision);
                self.is_claimed(node, volume.as_ref(), at).await
            }
            Thing::Secret => {
                let (found, revision) = self.pod_names(node, thing, namespace, name, At::Newest).await?;
                Ok(found || self.volume_names(node, namespace, name, At::Exactly(revision)).await?)
            }
            _ => Ok(self.pod_names(node, thing, namespace, name, At::Newest).await?.0),
        }
    }

    /// Whether an object says by itself which node it is about.
    async fn says_node(&self, place: &str, kind: Kind, node: &str) -> Result<bool, StoreError> {
        let found = self.store.get(&format!("/registry/{place}")).await?.found;
        Ok(found.and_then(|kept| self.open(&kept, kind)).is_some_and(|object| is_on(&object, node)))
    }

    /// Whether a pod on the node names something, and at which revision.
    async fn pod_names(
        &self,
        node: &str,
        thing: Thing,
        namespace: &str,
        name: &str,
        at: At,
    ) -> Result<(bool, u64), StoreError> {
        // The claim of an ephemeral volume is named after pod and volume, so its name stands nowhere.
        let words = if thing == Thing::Claim { vec![node] } else { vec![node, name] };
        let keys = Keys::Under(format!("/registry/pods/{namespace}/"));
        let (found, revision) = self
            .any(keys, at, &words, POD, |pod| {
                is_on(pod, node) && named::by_pod(pod, thing).any(|found| found == name)
            })
            .await?;
        Ok((found.is_some(), revision))
    }

    /// Whether a volume that a pod on the node uses names a Secret.
    async fn volume_names(
        &self,
        node: &str,
        namespace: &str,
        name: &str,
        at: At,
    ) -> Result<bool, StoreError> {
        let keys = Keys::Under("/registry/persistentvolumes/".to_owned());
        let range = Range { at, filter: Some(Filter::with(&[name])), ..Range::of(keys) };
        let mut pages = self.store.scan(range).await?.found;
        while let Some(page) = pages.next().await {
            for kept in &page?.kept {
                let volume = self.open(kept, VOLUME);
                let names = volume.as_ref().is_some_and(|volume| named::by_volume(volume, namespace, name));
                if names && self.is_claimed(node, volume.as_ref(), at).await? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Whether a pod on the node uses the claim of a volume.
    async fn is_claimed(&self, node: &str, volume: Option<&Object>, at: At) -> Result<bool, StoreError> {
        let claim = volume.and_then(|volume| volume.at(&["spec", "claimRef"])).and_then(Value::as_object);
        let Some(claim) = claim else { return Ok(false) };
        let text = |name: &str| claim.str(name).unwrap_or_default();
        Ok(self.pod_names(node, Thing::Claim, text("namespace"), text("name"), at).await?.0)
    }

    /// The first object of a range that is wanted, and the revision that was looked at.
    async fn any(
        &self,
        keys: Keys,
        at: At,
        words: &[&str],
        kind: Kind,
        is_wanted: impl Fn(&Object) -> bool + Send,
    ) -> Result<(Option<Object>, u64), StoreError> {
        let range = Range { at, filter: Some(Filter::with(words)), ..Range::of(keys) };
        let found = self.store.scan(range).await?;
        let (mut pages, revision) = (found.found, found.revision);
        while let Some(page) = pages.next().await {
            let mut objects = page?.kept.into_iter().filter_map(|kept| self.open(&kept, kind));
            if let Some(object) = objects.find(&is_wanted) {
                return Ok((Some(object), revision));
            }
        }
        Ok((None, revision))
    }

    /// An object, unless its value cannot be read: that gives nobody anything.
    fn open(&self, kept: &Kept, kind: Kind) -> Option<Object> {
        kept::open(self.schema, kept, kind).ok()
    }
}

fn is_on(object: &Object, node: &str) -> bool {
    object.at(&["spec", "nodeName"]).and_then(Value::as_str) == Some(node)
}
