//! `ObjectMeta` rules common to all kinds: system fields, namespace, generated names, UIDs.
//!
//! # Invariants
//! - System-managed fields are never taken from a client.
//!
//! Source: k8s.io/apimachinery `api/validation/objectmeta.go`; k8s.io/apiserver `registry/rest/meta.go`.

use keelson_schema::{Object, Text, Value};

use crate::StatusError;
use crate::server::Ambient;

/// The alphabet of name suffixes: no vowels, so no words, and no look-alikes.
const SUFFIX_LETTERS: &[u8; 27] = b"bcdfghjklmnpqrstvwxz2456789";
const SUFFIX_BYTES: usize = 5;
/// Bytes of a generated name at most.
const GENERATED_BYTES_MAX: usize = 63;

pub(crate) fn wipe_system_fields(metadata: &mut Object) {
    for name in ["creationTimestamp", "uid", "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink"] {
        metadata.remove(name);
    }
}

/// Puts the namespace of the request into the object.
///
/// # Errors
/// An object that names another one.
pub(crate) fn ensure_namespace(metadata: &mut Object, namespace: &str) -> Result<(), StatusError> {
    match metadata.str("namespace").unwrap_or_default() {
        held if held == namespace => Ok(()),
        "" => {
            metadata.set("namespace", Value::from(namespace));
            Ok(())
        }
        _ if namespace.is_empty() => {
            metadata.remove("namespace");
            Ok(())
        }
        _ => {
            let why = "the namespace of the provided object does not match the namespace sent on the request";
            Err(StatusError::bad_request(why))
        }
    }
}

/// `base` plus a suffix with one letter for each byte of `random`.
pub(crate) fn generated_name(base: &str, random: [u8; SUFFIX_BYTES]) -> String {
    let mut bytes = base.len().min(GENERATED_BYTES_MAX - SUFFIX_BYTES);
    while !base.is_char_boundary(bytes) {
        bytes -= 1;
    }
    let suffix = random.map(|number| char::from(SUFFIX_LETTERS[usize::from(number) % SUFFIX_LETTERS.len()]));
    format!("{}{}", &base[..bytes], String::from_iter(suffix))
}

/// A random uid.
pub fn uid(mut random: [u8; 16]) -> String {
    random[6] = random[6] & 0x0f | 0x40;
    random[8] = random[8] & 0x3f | 0x80;
    let number = u128::from_be_bytes(random);
    let part = |shift: u32, digits: usize| {
        let part = (number >> shift) & ((1 << (4 * digits)) - 1);
        format!("{part:0digits$x}")
    };
    [part(96, 8), part(80, 4), part(64, 4), part(48, 4), part(0, 12)].join("-")
}

/// A new uid.
pub fn new_uid(ambient: &dyn Ambient) -> String {
    let mut random = [0; 16];
    ambient.random(&mut random);
    uid(random)
}

/// The metadata of an object, created if missing.
pub(crate) fn of(object: &mut Object) -> &mut Object {
    object.child("metadata")
}

pub(crate) fn with_resource_version(mut object: Object, revision: u64) -> Object {
    of(&mut object).set("resourceVersion", Value::from(revision.to_string().as_str()));
    object
}

/// Sets a field to a string, or removes it.
pub(crate) fn set(metadata: &mut Object, name: &'static str, value: &str) {
    if value.is_empty() {
        metadata.remove(name);
    } else {
        metadata.set(Text::fixed(name), Value::from(value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uids_say_that_they_are_random() {
        assert_eq!(uid([0xff; 16]), "ffffffff-ffff-4fff-bfff-ffffffffffff");
        assert_eq!(uid([0; 16]), "00000000-0000-4000-8000-000000000000");
    }

    #[test]
    fn generated_names_have_room_for_their_end() {
        assert_eq!(generated_name("job-", [0, 26, 27, 1, 2]), "job-b9bcd");
        assert_eq!(generated_name(&"é".repeat(40), [0; 5]).len(), 63);
    }
}
