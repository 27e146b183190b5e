//! Views: compact typed forms of API objects, decoded once and shared by all users of a cache.
//!
//! # Invariants
//! - A view has only the fields that some user reads, under upstream's names.
//! - An update starts from the full object, never from a view.
//! - There is one view per kind: a missing field is added here.
//!
//! Source: k8s.io/api.

mod affinity;
mod apps;
mod common;
mod disk;
mod metadata;
mod network;
mod node;
mod node_selector;
mod others;
mod pod;
mod storage;
mod template;
mod workloads;

use std::sync::Arc;

use crate::discovery::path;
use crate::reflector::{List, WatchEvent};
pub use affinity::*;
pub use apps::*;
pub use common::{Condition, ResourceList, condition};
pub use disk::*;
pub use metadata::{Labels, Metadata, NamespacedName, OwnerReference, Uid};
pub use network::*;
pub use node::*;
pub use node_selector::{NodeSelectorTerms, ParsedTerm};
pub use others::*;
pub use pod::*;
pub use storage::*;
pub use template::PodTemplate;
pub use workloads::*;

/// A kind that has a view.
pub trait View: Sized + Send + Sync + 'static {
    /// Group, version, plural name and kind of its resource.
    const RESOURCE: [&'static str; 4];
    /// Whether its objects are in namespaces.
    const NAMESPACED: bool;

    fn metadata(&self) -> &Metadata;

    /// The view in an object, if it is of this kind.
    fn of(object: &Object) -> Option<&Arc<Self>>;

    /// The path of an object; without a name that of all, without a namespace that of all namespaces.
    fn path(namespace: &str, name: &str) -> String {
        let [group, version, plural, _] = Self::RESOURCE;
        path([group, version, plural], if Self::NAMESPACED { namespace } else { "" }, name)
    }
}

macro_rules! views {
    ($($view:ident [$group:literal, $version:literal, $plural:literal] $namespaced:literal,)*) => {
        /// An object of any resource. Cheap to clone.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Object {
            $(
                #[doc = concat!("See [`", stringify!($view), "`].")]
                $view(Arc<$view>),
            )*
            /// An object of a kind that has no view.
            Other(Arc<PartialObjectMetadata>),
        }

        impl Object {
            pub fn metadata(&self) -> &Metadata {
                match self {
                    $(Object::$view(object) => &object.metadata,)*
                    Object::Other(object) => &object.metadata,
                }
            }
        }

        $(
            impl View for $view {
                const RESOURCE: [&'static str; 4] = [$group, $version, $plural, stringify!($view)];
                const NAMESPACED: bool = $namespaced;

                fn metadata(&self) -> &Metadata {
                    &self.metadata
                }

                fn of(object: &Object) -> Option<&Arc<$view>> {
                    match object {
                        Object::$view(object) => Some(object),
                        _ => None,
                    }
                }
            }

            impl From<$view> for Object {
                fn from(object: $view) -> Object {
                    Object::$view(Arc::new(object))
                }
            }
        )*

        /// How the objects of a resource are read.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub(crate) enum Reader {
            $($view,)*
            Other,
        }

        impl Reader {
            /// That of a resource in a version.
            pub(crate) fn of(group: &str, version: &str, plural: &str) -> Reader {
                match [group, version, plural] {
                    $([$group, $version, $plural] => Reader::$view,)*
                    _ => Reader::Other,
                }
            }

            /// Reads an event of a watch.
            pub(crate) fn event(self, text: &[u8]) -> serde_json::Result<WatchEvent<Object>> {
                match self {
                    $(Reader::$view => serde_json::from_slice(text).map(WatchEvent::<$view>::shared),)*
                    Reader::Other => serde_json::from_slice(text).map(WatchEvent::<PartialObjectMetadata>::shared),
                }
            }

            /// Reads a page of a list.
            pub(crate) fn list(self, text: &[u8]) -> serde_json::Result<List<Object>> {
                match self {
                    $(Reader::$view => serde_json::from_slice(text).map(List::<$view>::shared),)*
                    Reader::Other => serde_json::from_slice(text).map(List::<PartialObjectMetadata>::shared),
                }
            }
        }
    };
}

impl From<PartialObjectMetadata> for Object {
    fn from(object: PartialObjectMetadata) -> Object {
        Object::Other(Arc::new(object))
    }
}

impl Object {
    /// The node that a pod is on; of other objects there is none.
    pub fn node_name(&self) -> Option<&Arc<str>> {
        match self {
            Object::Pod(pod) => pod.node_name.as_ref(),
            _ => None,
        }
    }
}

views! {
    Pod ["", "v1", "pods"] true,
    Node ["", "v1", "nodes"] false,
    Namespace ["", "v1", "namespaces"] false,
    Service ["", "v1", "services"] true,
    Endpoints ["", "v1", "endpoints"] true,
    EndpointSlice ["discovery.k8s.io", "v1", "endpointslices"] true,
    ReplicationController ["", "v1", "replicationcontrollers"] true,
    ReplicaSet ["apps", "v1", "replicasets"] true,
    Deployment ["apps", "v1", "deployments"] true,
    StatefulSet ["apps", "v1", "statefulsets"] true,
    DaemonSet ["apps", "v1", "daemonsets"] true,
    ControllerRevision ["apps", "v1", "controllerrevisions"] true,
    Job ["batch", "v1", "jobs"] true,
    PodDisruptionBudget ["policy", "v1", "poddisruptionbudgets"] true,
    PersistentVolumeClaim ["", "v1", "persistentvolumeclaims"] true,
    PersistentVolume ["", "v1", "persistentvolumes"] false,
    StorageClass ["storage.k8s.io", "v1", "storageclasses"] false,
    CSIDriver ["storage.k8s.io", "v1", "csidrivers"] false,
    CSINode ["storage.k8s.io", "v1", "csinodes"] false,
    CSIStorageCapacity ["storage.k8s.io", "v1", "csistoragecapacities"] true,
    VolumeAttachment ["storage.k8s.io", "v1", "volumeattachments"] false,
    ResourceQuota ["", "v1", "resourcequotas"] true,
    Secret ["", "v1", "secrets"] true,
    Lease ["coordination.k8s.io", "v1", "leases"] true,
}
