//! The node authorizer's graph: whether an object is related to a node, computed from the store on demand.
//!
//! Cost: only values whose bytes contain the names are decoded, since a namespace may have thousands of pods.
//!
//! # Invariants
//! - All reads for one decision are at one revision.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/auth/authorizer/node/graph.go`.

use futures::StreamExt;
use keelson_schema::{Object, Schema, Value};

use super::references;
use crate::catalog::Kind;
use crate::storage_codec;
use crate::store::{At, Filter, Keys, Range, Store, StoreError, StoredObject};

const POD: Kind = Kind { group: "", version: "v1", kind: "Pod" };
const VOLUME: Kind = Kind { group: "", version: "v1", kind: "PersistentVolume" };
/// On a local-path volume: the node that has its folder, and reads the volume before it removes that.
const FOLDER_NODE: &str = "local-path.keelson.dev/node";

/// The kinds of objects that a node may request by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VertexType {
    Pod,
    Secret,
    ConfigMap,
    Claim,
    Volume,
    ServiceAccount,
    ResourceClaim,
    Attachment,
    Slice,
    Certificate,
}

#[derive(Clone, Copy)]
pub struct NodeGraph<'a> {
    schema: Schema,
    store: &'a dyn Store,
}

impl<'a> NodeGraph<'a> {
    /// The graph over a store.
    pub fn new(schema: Schema, store: &'a dyn Store) -> NodeGraph<'a> {
        NodeGraph { schema, store }
    }

    /// Whether an object belongs to the node, or a pod on the node needs it.
    pub(super) async fn has_path(
        &self,
        node: &str,
        vertex: VertexType,
        namespace: &str,
        name: &str,
    ) -> Result<bool, StoreError> {
        // A slash would address a different store key.
        if name.contains('/') || namespace.contains('/') {
            return Ok(false);
        }
        let of_storage = |kind| Kind { group: "storage.k8s.io", version: "v1", kind };
        match vertex {
            VertexType::Pod => self.has_node_name(&format!("pods/{namespace}/{name}"), POD, node).await,
            VertexType::Attachment => {
                let kind = of_storage("VolumeAttachment");
                self.has_node_name(&format!("volumeattachments/{name}"), kind, node).await
            }
            VertexType::Slice => {
                let kind = Kind { group: "resource.k8s.io", version: "v1", kind: "ResourceSlice" };
                self.has_node_name(&format!("resourceslices/{name}"), kind, node).await
            }
            VertexType::Certificate => {
                let kind =
                    Kind { group: "certificates.k8s.io", version: "v1", kind: "PodCertificateRequest" };
                self.has_node_name(&format!("podcertificaterequests/{namespace}/{name}"), kind, node).await
            }
            VertexType::Volume => {
                let found = self.store.get(&format!("/registry/persistentvolumes/{name}")).await?;
                let volume = found.found.and_then(|kept| self.decode(&kept, VOLUME));
                let at = At::Exactly(found.revision);
                let home = volume.as_ref().and_then(|one| one.at(&["metadata", "annotations", FOLDER_NODE]));
                let has_folder = home.and_then(Value::as_str) == Some(node);
                Ok(has_folder || self.is_claimed(node, volume.as_ref(), at).await?)
            }
            VertexType::Secret => {
                let (found, revision) =
                    self.pod_references(node, vertex, namespace, name, At::Newest).await?;
                Ok(found || self.volume_references(node, namespace, name, At::Exactly(revision)).await?)
            }
            _ => Ok(self.pod_references(node, vertex, namespace, name, At::Newest).await?.0),
        }
    }

    /// Whether an object's `spec.nodeName` is the node.
    async fn has_node_name(&self, place: &str, kind: Kind, node: &str) -> Result<bool, StoreError> {
        let found = self.store.get(&format!("/registry/{place}")).await?.found;
        Ok(found.and_then(|kept| self.decode(&kept, kind)).is_some_and(|object| is_on(&object, node)))
    }

    /// Whether a pod on the node references an object, and the revision read.
    async fn pod_references(
        &self,
        node: &str,
        vertex: VertexType,
        namespace: &str,
        name: &str,
        at: At,
    ) -> Result<(bool, u64), StoreError> {
        // The claim of an ephemeral volume is named after pod and volume, so its name is not in the pod's bytes.
        let words = if vertex == VertexType::Claim { vec![node] } else { vec![node, name] };
        let keys = Keys::Prefix(format!("/registry/pods/{namespace}/"));
        let (found, revision) = self
            .any(keys, at, &words, POD, |pod| {
                is_on(pod, node) && references::by_pod(pod, vertex).any(|found| found == name)
            })
            .await?;
        Ok((found.is_some(), revision))
    }

    /// Whether a volume that a pod on the node uses names a Secret.
    async fn volume_references(
        &self,
        node: &str,
        namespace: &str,
        name: &str,
        at: At,
    ) -> Result<bool, StoreError> {
        let keys = Keys::Prefix("/registry/persistentvolumes/".to_owned());
        let range = Range { at, filter: Some(Filter::containing(&[name])), ..Range::of(keys) };
        let mut pages = self.store.scan(range).await?.found;
        while let Some(page) = pages.next().await {
            for kept in &page?.items {
                let volume = self.decode(kept, VOLUME);
                let names =
                    volume.as_ref().is_some_and(|volume| references::by_volume(volume, namespace, name));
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
        Ok(self.pod_references(node, VertexType::Claim, text("namespace"), text("name"), at).await?.0)
    }

    /// The first matching object of a range, and the revision read.
    async fn any(
        &self,
        keys: Keys,
        at: At,
        words: &[&str],
        kind: Kind,
        is_wanted: impl Fn(&Object) -> bool + Send,
    ) -> Result<(Option<Object>, u64), StoreError> {
        let range = Range { at, filter: Some(Filter::containing(words)), ..Range::of(keys) };
        let found = self.store.scan(range).await?;
        let (mut pages, revision) = (found.found, found.revision);
        while let Some(page) = pages.next().await {
            let mut objects = page?.items.into_iter().filter_map(|kept| self.decode(&kept, kind));
            if let Some(object) = objects.find(&is_wanted) {
                return Ok((Some(object), revision));
            }
        }
        Ok((None, revision))
    }

    /// Decodes a stored object. An undecodable one grants nothing.
    fn decode(&self, kept: &StoredObject, kind: Kind) -> Option<Object> {
        storage_codec::decode(self.schema, kept, kind).ok()
    }
}

fn is_on(object: &Object, node: &str) -> bool {
    object.at(&["spec", "nodeName"]).and_then(Value::as_str) == Some(node)
}
