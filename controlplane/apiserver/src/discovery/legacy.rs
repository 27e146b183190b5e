//! Legacy discovery: the documents `/api`, `/apis`, `/apis/GROUP` and `/apis/GROUP/VERSION`.
//!
//! # Invariants
//! - As upstream, the core documents have no `apiVersion`.
//!
//! Source: k8s.io/apiserver `endpoints/discovery`; kube-aggregator `pkg/apiserver/handler_apis.go`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keelson_schema::{Object, Text, Value};
use sha2::{Digest, Sha256};

use super::{document, set_string_list};
use crate::catalog::{Catalog, Group, Kind, ServedResource, Version};

/// `/api`: the versions of the core group, and where the server is reached.
pub fn versions(catalog: &Catalog, address: &str) -> Object {
    let mut object = document("APIVersions", "");
    let versions = catalog.group("").map_or(&[][..], |group| &group.versions);
    object.set("versions", Value::List(versions.iter().map(|version| Value::from(version.name)).collect()));
    let mut reached = Object::new();
    reached.set("clientCIDR", Value::from("0.0.0.0/0"));
    reached.set("serverAddress", Value::from(address));
    object.set("serverAddressByClientCIDRs", Value::List(vec![Value::Object(reached)]));
    object
}

/// `/apis`: all groups but the core one, in the order in which they are given.
pub fn groups(all: &[&Group]) -> Object {
    let mut object = document("APIGroupList", "v1");
    let named = all.iter().filter(|group| !group.name.is_empty());
    object.set(
        "groups",
        Value::List(named.map(|group| Value::Object(described(group, Object::new()))).collect()),
    );
    object
}

/// `/apis/GROUP`
pub fn group(group: &Group) -> Object {
    described(group, document("APIGroup", "v1"))
}

fn described(group: &Group, mut object: Object) -> Object {
    let version = |version: &Version| {
        let mut object = Object::new();
        object.set("groupVersion", Value::from(group_version(group.name, version.name).as_str()));
        object.set("version", Value::from(version.name));
        Value::Object(object)
    };
    object.set("name", Value::from(group.name));
    object.set("versions", Value::List(group.versions.iter().map(version).collect()));
    if let Some(preferred) = group.versions.first() {
        object.set("preferredVersion", version(preferred));
    }
    object
}

/// `/api/v1`, `/apis/GROUP/VERSION`
pub fn resources(group: &Group, version: &Version) -> Object {
    let mut object = document("APIResourceList", if group.name.is_empty() { "" } else { "v1" });
    object.set("groupVersion", Value::from(group_version(group.name, version.name).as_str()));
    object.set("resources", Value::List(version.resources.iter().map(resource).collect()));
    object
}

fn resource(served: &ServedResource) -> Value {
    let resource = served.resource;
    let mut object = Object::new();
    object.set("name", Value::from(resource.name));
    object.set("singularName", Value::from(resource.attribute("singular").unwrap_or_default()));
    object.set("namespaced", Value::Bool(resource.namespaced));
    if (served.kind.group, served.kind.version) != (resource.group, resource.version) {
        for (name, value) in [("group", served.kind.group), ("version", served.kind.version)] {
            if !value.is_empty() {
                object.set(Text::fixed(name), Value::from(value));
            }
        }
    }
    object.set("kind", Value::from(served.kind.kind));
    object.set("verbs", Value::List(served.verbs().map(Value::from).collect()));
    set_string_list(&mut object, "shortNames", resource.attribute("short"));
    set_string_list(&mut object, "categories", resource.attribute("categories"));
    if let Some(stored) = &served.stored {
        object.set("storageVersionHash", Value::from(hash(&stored.kind).as_str()));
    }
    Value::Object(object)
}

/// `GROUP/VERSION`, or `VERSION` for the core group.
fn group_version(group: &str, version: &str) -> String {
    if group.is_empty() { version.to_owned() } else { format!("{group}/{version}") }
}

/// The `storageVersionHash`, by which clients notice a new storage version.
fn hash(kind: &Kind) -> String {
    let digest = Sha256::digest(format!("{}/{}/{}", kind.group, kind.version, kind.kind));
    STANDARD.encode(&digest[..8])
}
