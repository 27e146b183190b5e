//! Objects as they are kept.
//!
//! Owns the way from a stored value to an object and back, and [`Readings`].
//!
//! # Invariants
//! - An object is kept in its storage version, as protobuf in upstream's envelope or, if users have defined its kind, as JSON,
//!   without its resource version, which is the revision of its key.
//! - Both protobuf and JSON are read, in any version the schema knows, and what is read has its defaults and is of the version
//!   asked for.
//!
//! Source: k8s.io/apiserver `storage/etcd3`; design D16.

use std::collections::HashMap;

use bytes::Bytes;
use keelson_kinds::convert::{self, Version};
use keelson_kinds::defaults::Defaults;
use keelson_kinds::strategy::addresses;
use keelson_schema::codec::{self, Decoded, Format};
use keelson_schema::{Object, Schema, Value, proto};
use parking_lot::Mutex;

use crate::Refusal;
use crate::catalog::{Kind, Stored};
use crate::store::Kept;

/// What stored values say, remembered for as long as their keys have the same revision.
#[derive(Debug)]
pub(crate) struct Readings<T> {
    most: usize,
    known: Mutex<HashMap<Bytes, (u64, T)>>,
}

impl<T: Clone> Readings<T> {
    /// Remembers at most so many.
    pub(crate) fn new(most: usize) -> Readings<T> {
        Readings { most, known: Mutex::default() }
    }

    /// What a key said when it was last read.
    pub(crate) fn last(&self, key: &[u8]) -> Option<T> {
        self.known.lock().get(key).map(|(_, said)| said.clone())
    }

    /// What a value says, as it was read before or is read now.
    ///
    /// # Errors
    /// Those of `read`, which are not remembered.
    pub(crate) fn get<E>(&self, kept: &Kept, read: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        if let Some((revision, said)) = self.known.lock().get(&kept.key)
            && *revision == kept.revision
        {
            return Ok(said.clone());
        }
        let said = read()?;
        let mut known = self.known.lock();
        if known.len() >= self.most {
            known.clear();
        }
        // A key may be a piece of a long answer, which must not stay for it.
        known.insert(Bytes::copy_from_slice(&kept.key), (kept.revision, said.clone()));
        Ok(said)
    }
}

/// The object of a stored value, as a `kind`, with its resource version.
///
/// # Errors
/// A value that is no object of a kind that is known; it names the key.
pub(crate) fn open(schema: Schema, kept: &Kept, kind: Kind) -> Result<Object, Refusal> {
    let mut object = read(schema, &kept.value, kind).map_err(|error| {
        let key = String::from_utf8_lossy(&kept.key);
        Refusal::internal(&format!("unable to decode the value stored at {key}: {error}"))
    })?;
    object.child("metadata").set("resourceVersion", Value::from(kept.revision.to_string().as_str()));
    Ok(object)
}

/// The object of a value that was [`seal`]ed here, as a `kind`, without a resource version, and whether the value says all that
/// is read of it, so that it can be served as it is.
///
/// # Errors
/// As for [`open`].
pub(crate) fn open_sealed(schema: Schema, value: &Bytes, kind: Kind) -> Result<(Object, bool), Refusal> {
    let refused = |error: String| Refusal::internal(&error);
    if format(value) == Format::Json {
        return read(schema, value, kind).map(|object| (object, false)).map_err(refused);
    }
    let decoded = codec::decode(schema, Format::Protobuf, value, None, false);
    let decoded = decoded.map_err(|error| refused(error.to_string()))?;
    let (id, mut said) = (decoded.id, decoded.object.clone());
    let is_version = decoded.meta.version == kind.version && decoded.meta.group == kind.group;
    dress(&mut said, kind);
    let mut object = completed(schema, decoded, kind, "").map_err(refused)?;
    show(&mut object, kind);
    let is_whole = is_version && said == object;
    debug_assert!(!is_whole || codec::encode(schema, Format::Protobuf, id, &object) == *value);
    Ok((object, is_whole))
}

/// The object of a stored value, as a `kind`; its resource version stands beside the value.
///
/// # Errors
/// Why the value is no such object.
pub(crate) fn read(schema: Schema, value: &Bytes, kind: Kind) -> Result<Object, String> {
    let decoded =
        codec::decode(schema, format(value), value, None, false).map_err(|error| error.to_string())?;
    // What is kept had the time it was made at, if its kind has one.
    let mut object = completed(schema, decoded, kind, "")?;
    show(&mut object, kind);
    Ok(object)
}

/// What is told of an object differs from what is kept of it for two kinds: a new claim has a phase once it is read. Source:
/// k8s.io/kubernetes `pkg/registry/core/service/storage` (`defaultOnRead`), `pkg/apis/core/v1/defaults.go`.
pub(crate) fn show(object: &mut Object, kind: Kind) {
    match kind {
        Kind { group: "", kind: "Service", .. } => addresses::read(object),
        Kind { group: "", kind: "PersistentVolumeClaim", .. } => {
            let status = object.child("status");
            if status.str("phase").unwrap_or_default().is_empty() {
                status.set("phase", Value::from("Pending"));
            }
        }
        _ => {}
    }
}

/// The form in which a value is stored.
pub(crate) fn format(value: &[u8]) -> Format {
    if value.starts_with(proto::PREFIX) { Format::Protobuf } else { Format::Json }
}

/// An object as it was written, with the defaults of the version it is written in, as a `kind`.
///
/// # Errors
/// What its version keeps in an annotation cannot be read.
pub(crate) fn completed(schema: Schema, decoded: Decoded, kind: Kind, now: &str) -> Result<Object, String> {
    let mut object = decoded.object;
    Defaults::of(schema).apply(decoded.id, &mut object, now);
    let written = Version { group: &decoded.meta.group, version: &decoded.meta.version };
    convert::convert(schema, kind.kind, written, kind.into(), &mut object)?;
    dress(&mut object, kind);
    Ok(object)
}

/// The value to be stored for an object.
pub(crate) fn seal(schema: Schema, stored: &Stored, object: &Object) -> Vec<u8> {
    let mut object = turned(schema, object, stored.kind);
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
/// Never for an object that was read by this module: what can fail was read then.
pub(crate) fn turned(schema: Schema, object: &Object, kind: Kind) -> Object {
    let mut object = object.clone();
    let api_version = object.api_version().to_owned();
    let (group, version) = api_version.split_once('/').unwrap_or(("", &api_version));
    convert::convert(schema, kind.kind, Version { group, version }, kind.into(), &mut object)
        .expect("an object that was read once can be written in every version");
    dress(&mut object, kind);
    object
}

/// Makes an object say that it is of a kind.
pub(crate) fn dress(object: &mut Object, kind: Kind) {
    object.set("kind", Value::from(kind.kind));
    object.set("apiVersion", Value::from(kind.api_version().as_str()));
}
