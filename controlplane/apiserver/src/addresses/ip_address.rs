//! The IPAddress object of an allocated cluster IP, as kube-apiserver creates it.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/ipallocator/ipallocator.go` (`createIPAddress`).

use std::net::IpAddr;

use bytes::Bytes;
use keelson_kinds::strategy::ip_families::family_of;
use keelson_schema::codec::{self, Format};
use keelson_schema::{Object, Text, Value};

use crate::admission::tree::text;
use crate::catalog::Kind;
use crate::metadata;
use crate::server::Server;
use crate::storage_codec;
use crate::store::StoredObject;

/// The labels of these objects: their manager and their IP family.
const MANAGED_BY_LABEL: &str = "ipaddress.kubernetes.io/managed-by";
pub(super) const FAMILY_LABEL: &str = "ipaddress.kubernetes.io/ip-family";
const MANAGER: &str = "ipallocator.k8s.io";
pub(super) const ADDRESS: Kind = Kind { group: "networking.k8s.io", version: "v1", kind: "IPAddress" };
/// The server's managed fields, which cover the whole object.
const MANAGED_FIELDS: &str = concat!(
    r#"{"f:metadata":{"f:labels":{".":{},"f:ipaddress.kubernetes.io/ip-family":{},"#,
    r#""f:ipaddress.kubernetes.io/managed-by":{}}},"#,
    r#""f:spec":{"f:parentRef":{".":{},"f:name":{},"f:namespace":{},"f:resource":{}}}}"#
);

/// An object with string fields.
fn struct_of(fields: &[(&'static str, &str)]) -> Object {
    let fields = fields.iter().map(|(name, value)| (Text::fixed(name), Value::from(*value)));
    Object::from_entries(fields.collect())
}

/// The encoded IPAddress for an address of a Service.
pub(super) fn value(server: &Server, address: IpAddr, service: &Object) -> Vec<u8> {
    let (mut random, now, version) = ([0; 16], server.ambient.now(), ADDRESS.api_version());
    server.ambient.random(&mut random);
    let mut owner = struct_of(&[
        ("manager", "kube-apiserver"),
        ("operation", "Update"),
        ("apiVersion", &version),
        ("time", &now),
        ("fieldsType", "FieldsV1"),
    ]);
    owner.set(Text::fixed("fieldsV1"), Value::Raw(Bytes::from_static(MANAGED_FIELDS.as_bytes())));
    let mut object = Object::new();
    let found = metadata::of(&mut object);
    metadata::set(found, "name", &address.to_string());
    metadata::set(found, "uid", &metadata::uid(random));
    metadata::set(found, "creationTimestamp", &now);
    let labels = [(FAMILY_LABEL, family_of(address)), (MANAGED_BY_LABEL, MANAGER)];
    found.set(Text::fixed("labels"), Value::Object(struct_of(&labels)));
    found.set(Text::fixed("managedFields"), Value::List(vec![Value::Object(owner)]));
    let parent = [
        ("resource", "services"),
        ("namespace", text(service, &["metadata", "namespace"])),
        ("name", text(service, &["metadata", "name"])),
    ];
    object.child("spec").set(Text::fixed("parentRef"), Value::Object(struct_of(&parent)));
    storage_codec::set_type_meta(&mut object, ADDRESS);
    let schema = server.catalog.schema();
    let id = schema.kind(ADDRESS.group, ADDRESS.version, ADDRESS.kind).expect("the schema has it");
    codec::encode(schema, Format::Protobuf, id, &object)
}

/// Whether an IPAddress was created by the Service allocator rather than by a third party.
pub(super) fn is_managed(address: &Object) -> bool {
    text(address, &["metadata", "labels", MANAGED_BY_LABEL]) == MANAGER
}

/// Whether a stored IPAddress references this Service.
pub(super) fn belongs_to(server: &Server, stored: &StoredObject, service: &Object) -> bool {
    storage_codec::decode_value(server.catalog.schema(), &stored.value, ADDRESS)
        .is_ok_and(|address| references_service(&address, service))
}

/// Whether a stored IPAddress references this Service and was created by the allocator.
pub(super) fn is_reserved_for(server: &Server, stored: &StoredObject, service: &Object) -> bool {
    let address = storage_codec::decode_value(server.catalog.schema(), &stored.value, ADDRESS);
    address.is_ok_and(|address| is_managed(&address) && references_service(&address, service))
}

fn references_service(address: &Object, service: &Object) -> bool {
    let parent = |field| text(address, &["spec", "parentRef", field]);
    parent("group").is_empty()
        && parent("resource") == "services"
        && parent("namespace") == text(service, &["metadata", "namespace"])
        && parent("name") == text(service, &["metadata", "name"])
}
