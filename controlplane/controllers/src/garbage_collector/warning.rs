//! The Event `OwnerRefInvalidNamespace`.
//!
//! Source: k8s.io/kubernetes `pkg/controller/garbagecollector/graph_builder.go` (`reportInvalidNamespaceOwnerRef`).

use keelson_client::views::{Metadata, OwnerReference};
use keelson_client::{EventRecorder, EventType, Resource};

pub(super) async fn send(
    events: &EventRecorder,
    resource: &Resource,
    object: &Metadata,
    owner: &OwnerReference,
) {
    let namespace = &object.namespace;
    let OwnerReference { api_version, kind, name, uid, .. } = owner;
    let owner = format!("[{api_version}/{kind}, namespace: {namespace}, name: {name}, uid: {uid}]");
    let message = format!("ownerRef {owner} does not exist in namespace \"{namespace}\"");
    events.event(&(resource, object), EventType::Warning, "OwnerRefInvalidNamespace", &message).await;
}
