//! Aggregated discovery: the `APIGroupDiscoveryList` of `/api` and `/apis`.
//!
//! # Invariants
//! - A resource has its subresources inside.
//! - The ETag changes with the document and with nothing else.
//!
//! Source: k8s.io/apiserver `endpoints/discovery/aggregated`.

use std::fmt::Write;

use keelson_schema::{Object, Schema, Text, Value, json};
use sha2::{Digest, Sha512};

use super::{document, set_string_list};
use crate::catalog::{Catalog, Group, Kind, ServedResource, Version};

/// `apidiscovery.k8s.io/v2`, and `v2beta1`, which clients from before 1.30 ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiscoveryVersion {
    /// Current.
    V2,
    /// The same under its older name.
    V2Beta1,
}

impl DiscoveryVersion {
    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            DiscoveryVersion::V2 => "v2",
            DiscoveryVersion::V2Beta1 => "v2beta1",
        }
    }

    fn api_version(self) -> &'static str {
        match self {
            DiscoveryVersion::V2 => "apidiscovery.k8s.io/v2",
            DiscoveryVersion::V2Beta1 => "apidiscovery.k8s.io/v2beta1",
        }
    }
}

/// The document of the core group, or of all others.
pub fn groups(catalog: &Catalog, core: bool, edition: DiscoveryVersion) -> Object {
    let mut object = document("APIGroupDiscoveryList", edition.api_version());
    let wanted = catalog.groups().iter().filter(|group| group.name.is_empty() == core);
    object.set("items", Value::List(wanted.map(group).collect()));
    object
}

/// The ETag of a document: a digest of its JSON without kind and version.
pub fn etag(schema: Schema, mut object: Object) -> String {
    let id = schema.kind("apidiscovery.k8s.io", "v2", "APIGroupDiscoveryList").expect("the schema has it");
    object.remove("kind");
    object.remove("apiVersion");
    let mut bytes = Vec::new();
    json::write_object(schema, id, &object, &mut bytes);
    let mut tag = String::with_capacity(130);
    tag.push('"');
    for byte in Sha512::digest(&bytes) {
        write!(tag, "{byte:02X}").expect("writing to a string");
    }
    tag.push('"');
    tag
}

fn group(group: &Group) -> Value {
    let mut object = Object::new();
    if !group.name.is_empty() {
        object.child("metadata").set("name", Value::from(group.name));
    }
    object.set("versions", Value::List(group.versions.iter().map(version).collect()));
    Value::Object(object)
}

fn version(version: &Version) -> Value {
    if let Some(elsewhere) = &version.remote_discovery {
        return Value::Object((**elsewhere).clone());
    }
    let mut object = Object::new();
    object.set("version", Value::from(version.name));
    let mut found: Vec<Object> = Vec::new();
    for served in &version.resources {
        match served.resource.name.split_once('/') {
            None => found.push(resource(served)),
            // A subresource directly follows its resource; if that is not served, it gets a placeholder without verbs.
            Some((name, subresource)) => {
                if found.last().and_then(|last| last.str("resource")) != Some(name) {
                    found.push(only_subresources(name, served));
                }
                if let Some(last) = found.last_mut() {
                    add(last, subresource, served);
                }
            }
        }
    }
    object.set("resources", Value::List(found.into_iter().map(Value::Object).collect()));
    object.set("freshness", Value::from("Current"));
    Value::Object(object)
}

fn scope(served: &ServedResource) -> Value {
    Value::from(if served.resource.namespaced { "Namespaced" } else { "Cluster" })
}

fn verbs(served: &ServedResource) -> Value {
    Value::List(served.verbs().map(Value::from).collect())
}

fn resource(served: &ServedResource) -> Object {
    let mut object = Object::new();
    object.set("resource", Value::from(served.resource.name));
    object.set("responseKind", kind(served));
    object.set("scope", scope(served));
    object.set("singularResource", Value::from(served.resource.attribute("singular").unwrap_or_default()));
    object.set("verbs", verbs(served));
    set_string_list(&mut object, "shortNames", served.resource.attribute("short"));
    set_string_list(&mut object, "categories", served.resource.attribute("categories"));
    object
}

fn only_subresources(name: &str, served: &ServedResource) -> Object {
    let mut object = Object::new();
    object.set("resource", Value::from(name));
    object.set("scope", scope(served));
    object
}

fn add(resource: &mut Object, name: &str, served: &ServedResource) {
    let mut object = Object::new();
    object.set("subresource", Value::from(name));
    object.set("responseKind", kind(served));
    object.set("verbs", verbs(served));
    let mut list = match resource.remove("subresources") {
        Some(Value::List(list)) => list,
        _ => Vec::new(),
    };
    list.push(Value::Object(object));
    resource.set(Text::fixed("subresources"), Value::List(list));
}

/// The `responseKind`; group and version only where they differ from the resource's.
fn kind(served: &ServedResource) -> Value {
    let resource = served.resource;
    let Kind { group, version, kind } = served.kind;
    // For custom resources upstream always sets both.
    let own = served.custom.is_none() && (group, version) == (resource.group, resource.version);
    let mut object = Object::new();
    for (name, value) in [("group", group), ("version", version)] {
        object.set(Text::fixed(name), Value::from(if own { "" } else { value }));
    }
    object.set("kind", Value::from(kind));
    Value::Object(object)
}
