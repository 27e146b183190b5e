//! Encoding and decoding of stored objects.
//!
//! # Invariants
//! - An object is stored in its storage version, as protobuf in upstream's envelope or, for a custom resource, as JSON. Its
//!   resource version is not stored: it is the revision of its key.
//! - Protobuf and JSON are read in any version of the schema; the result is defaulted and in the requested version.
//!
//! Source: k8s.io/apiserver `storage/etcd3`.

use std::collections::HashMap;

use bytes::Bytes;
use keelson_kinds::convert::{self, Version};
use keelson_kinds::defaults::Defaults;
use keelson_kinds::strategy::Strategy;
use keelson_schema::codec::{self, Decoded, Format};
use keelson_schema::{Object, Schema, Value, proto};
use parking_lot::Mutex;

use crate::StatusError;
use crate::catalog::{Kind, StorageLocation};
use crate::store::StoredObject;

/// Parsed stored values, cached for as long as their keys have the same revision.
#[derive(Debug)]
pub(crate) struct ParseCache<T> {
    capacity: usize,
    entries: Mutex<HashMap<Bytes, (u64, T)>>,
}

impl<T: Clone> ParseCache<T> {
    pub(crate) fn new(most: usize) -> ParseCache<T> {
        ParseCache { capacity: most, entries: Mutex::default() }
    }

    /// The last parsed value of a key, of whichever revision.
    pub(crate) fn last(&self, key: &[u8]) -> Option<T> {
        self.entries.lock().get(key).map(|(_, said)| said.clone())
    }

    /// Forgets a deleted key.
    pub(crate) fn remove(&self, key: &[u8]) {
        self.entries.lock().remove(key);
    }

    /// The cached result, or that of `read`. Errors are not cached.
    pub(crate) fn get<E>(&self, stored: &StoredObject, read: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        if let Some((revision, said)) = self.entries.lock().get(&stored.key)
            && *revision == stored.revision
        {
            return Ok(said.clone());
        }
        let said = read()?;
        let mut known = self.entries.lock();
        if known.len() >= self.capacity {
            known.clear();
        }
        // The key may be a slice of a large buffer, which it must not keep alive.
        known.insert(Bytes::copy_from_slice(&stored.key), (stored.revision, said.clone()));
        Ok(said)
    }
}

/// The object of a stored value, as a `kind`, with its resource version.
///
/// # Errors
/// A value that is no object of a kind that is known; it names the key.
pub(crate) fn decode(schema: Schema, stored: &StoredObject, kind: Kind) -> Result<Object, StatusError> {
    let mut object = decode_value(schema, &stored.value, kind).map_err(|error| {
        let key = String::from_utf8_lossy(&stored.key);
        StatusError::internal(&format!("unable to decode the value stored at {key}: {error}"))
    })?;
    object.child("metadata").set("resourceVersion", Value::from(stored.revision.to_string().as_str()));
    Ok(object)
}

/// Decodes a value that `encode` produced, without a resource version. Also returns whether the value is canonical, so that it
/// can be served without decoding.
pub(crate) fn decode_written(
    schema: Schema,
    value: &Bytes,
    kind: Kind,
) -> Result<(Object, bool), StatusError> {
    let refused = |error: String| StatusError::internal(&error);
    if format(value) == Format::Json {
        return decode_value(schema, value, kind).map(|object| (object, false)).map_err(refused);
    }
    let decoded = codec::decode(schema, Format::Protobuf, value, None, false);
    let decoded = decoded.map_err(|error| refused(error.to_string()))?;
    let (id, mut said) = (decoded.id, decoded.object.clone());
    let is_version = decoded.meta.version == kind.version && decoded.meta.group == kind.group;
    set_type_meta(&mut said, kind);
    let mut object = default_and_convert(schema, decoded, kind, "").map_err(refused)?;
    Strategy::default_on_read(kind.group, kind.kind, &mut object);
    let is_whole = is_version && said == object;
    debug_assert!(!is_whole || codec::encode(schema, Format::Protobuf, id, &object) == *value);
    Ok((object, is_whole))
}

/// The object of a stored value, as a `kind`; its resource version stands beside the value.
///
/// # Errors
/// Why the value is no such object.
pub(crate) fn decode_value(schema: Schema, value: &Bytes, kind: Kind) -> Result<Object, String> {
    let decoded =
        codec::decode(schema, format(value), value, None, false).map_err(|error| error.to_string())?;
    // No time is needed: defaults that depend on it were set before the object was stored.
    let mut object = default_and_convert(schema, decoded, kind, "")?;
    Strategy::default_on_read(kind.group, kind.kind, &mut object);
    Ok(object)
}

pub(crate) fn format(value: &[u8]) -> Format {
    if value.starts_with(proto::PREFIX) { Format::Protobuf } else { Format::Json }
}

/// Applies the defaults of the object's own version, then converts it to `kind`.
///
/// # Errors
/// An annotation that holds fields of another version is malformed.
pub(crate) fn default_and_convert(
    schema: Schema,
    decoded: Decoded,
    kind: Kind,
    now: &str,
) -> Result<Object, String> {
    let mut object = decoded.object;
    Defaults::of(schema).apply(decoded.id, &mut object, now);
    let written = Version { group: &decoded.meta.group, version: &decoded.meta.version };
    convert::convert(schema, kind.kind, written, kind.into(), &mut object)?;
    set_type_meta(&mut object, kind);
    Ok(object)
}

/// The value to be stored for an object.
pub(crate) fn encode(schema: Schema, stored: &StorageLocation, object: &Object) -> Vec<u8> {
    let mut object = to_version(schema, object, stored.kind);
    let metadata = object.child("metadata");
    metadata.remove("resourceVersion");
    metadata.remove("selfLink");
    let Kind { group, version, kind } = stored.kind;
    let id = schema.kind(group, version, kind).expect("the schema has the versions that are stored");
    let is_typed = codec::supports(schema, Format::Protobuf, id);
    codec::encode(schema, if is_typed { Format::Protobuf } else { Format::Json }, id, &object)
}

/// An object as another version of its kind.
///
/// # Panics
/// Never for an object decoded by this module: the fallible steps ran then.
pub(crate) fn to_version(schema: Schema, object: &Object, kind: Kind) -> Object {
    let mut object = object.clone();
    let api_version = object.api_version().to_owned();
    let (group, version) = api_version.split_once('/').unwrap_or(("", &api_version));
    convert::convert(schema, kind.kind, Version { group, version }, kind.into(), &mut object)
        .expect("an object that was read once can be written in every version");
    set_type_meta(&mut object, kind);
    object
}

/// Sets `kind` and `apiVersion`.
pub(crate) fn set_type_meta(object: &mut Object, kind: Kind) {
    object.set("kind", Value::from(kind.kind));
    object.set("apiVersion", Value::from(kind.api_version().as_str()));
}
