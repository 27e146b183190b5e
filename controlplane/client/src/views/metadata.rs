//! Object metadata, owner references, labels and object keys.
//!
//! # Invariants
//! - Only the annotations of `kubernetes.io`, of the built-in network and of the local-path provisioner are cached, without
//!   `last-applied-configuration`: no controller reads others, and they can be larger than the object.
//!
//! Source: k8s.io/apimachinery `apis/meta/v1`.

use std::fmt;
use std::sync::Arc;

use serde::de::{Deserializer, MapAccess, Visitor};
use serde::{Deserialize, Serialize, Serializer};

use crate::clock::Timestamp;
use crate::interned::{intern, interned, name, shared, text};

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Metadata {
    /// Unique in its namespace.
    #[serde(deserialize_with = "own_name")]
    pub name: Arc<str>,
    /// Empty for a cluster-scoped object.
    #[serde(deserialize_with = "name")]
    pub namespace: Arc<str>,
    pub uid: Uid,
    /// The revision of its last change; 0 where the server gives none that is a number.
    #[serde(deserialize_with = "revision")]
    pub resource_version: u64,
    pub generation: i64,
    pub creation_timestamp: Option<Timestamp>,
    /// Set while the object is terminating.
    pub deletion_timestamp: Option<Timestamp>,
    pub deletion_grace_period_seconds: Option<u64>,
    #[serde(deserialize_with = "shared")]
    pub labels: Arc<Labels>,
    /// Only those that a controller reads.
    #[serde(deserialize_with = "annotations")]
    pub annotations: Arc<Labels>,
    #[serde(deserialize_with = "shared")]
    pub finalizers: Arc<Vec<Box<str>>>,
    #[serde(deserialize_with = "shared")]
    pub owner_references: Arc<Vec<OwnerReference>>,
}

impl Metadata {
    /// Whether the object is terminating.
    pub fn is_deleting(&self) -> bool {
        self.deletion_timestamp.is_some()
    }

    pub fn has_finalizer(&self, finalizer: &str) -> bool {
        self.finalizers.iter().any(|held| **held == *finalizer)
    }

    /// The controller reference, if any.
    pub fn controller(&self) -> Option<&OwnerReference> {
        self.owner_references.iter().find(|owner| owner.controller == Some(true))
    }

    /// The key of the object in caches and queues.
    pub fn key(&self) -> NamespacedName {
        NamespacedName { namespace: Arc::clone(&self.namespace), name: Arc::clone(&self.name) }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct OwnerReference {
    /// Group and version.
    #[serde(deserialize_with = "name")]
    pub api_version: Arc<str>,
    #[serde(deserialize_with = "name")]
    pub kind: Arc<str>,
    /// Name; in the namespace of the dependent, if the kind has namespaces.
    #[serde(deserialize_with = "name")]
    pub name: Arc<str>,
    pub uid: Uid,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub controller: Option<bool>,
    /// Whether it waits for the dependent when it is deleted in the foreground.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub block_owner_deletion: Option<bool>,
}

/// Namespace and name of an object; upstream's `types.NamespacedName`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NamespacedName {
    /// Empty for a cluster-scoped object.
    pub namespace: Arc<str>,
    pub name: Arc<str>,
}

impl NamespacedName {
    pub fn new(namespace: &str, name: &str) -> NamespacedName {
        NamespacedName { namespace: intern(namespace), name: name.into() }
    }
}

impl fmt::Display for NamespacedName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.namespace {
            "" => out.write_str(&self.name),
            namespace => write!(out, "{namespace}/{}", self.name),
        }
    }
}

/// The id of an object. As a number where it is a UUID, which all are that an API server makes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Uid {
    /// Lower-case, with dashes.
    Uuid([u8; 16]),
    /// Any other text.
    Other(Box<str>),
}

impl Uid {
    pub fn new(text: &str) -> Uid {
        Uid::uuid(text).map_or_else(|| Uid::Other(text.into()), Uid::Uuid)
    }

    fn uuid(text: &str) -> Option<[u8; 16]> {
        let text: &[u8; 36] = text.as_bytes().try_into().ok()?;
        let digit = |byte: u8| match byte {
            b'0'..=b'9' => Some(byte - b'0'),
            b'a'..=b'f' => Some(byte - b'a' + 10),
            _ => None,
        };
        let (mut bytes, mut at) = ([0; 16], 0);
        for byte in &mut bytes {
            if matches!(at, 8 | 13 | 18 | 23) {
                if text[at] != b'-' {
                    return None;
                }
                at += 1;
            }
            *byte = digit(text[at])? << 4 | digit(text[at + 1])?;
            at += 2;
        }
        Some(bytes)
    }

    pub fn is_empty(&self) -> bool {
        matches!(self, Uid::Other(text) if text.is_empty())
    }
}

impl Default for Uid {
    fn default() -> Uid {
        Uid::Other(Box::default())
    }
}

impl From<&str> for Uid {
    fn from(text: &str) -> Uid {
        Uid::new(text)
    }
}

impl fmt::Display for Uid {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = match self {
            Uid::Uuid(bytes) => bytes,
            Uid::Other(text) => return out.write_str(text),
        };
        let (mut text, mut at) = ([b'-'; 36], 0);
        for byte in bytes {
            at += usize::from(matches!(at, 8 | 13 | 18 | 23));
            [text[at], text[at + 1]] =
                [byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)]);
            at += 2;
        }
        out.write_str(str::from_utf8(&text).expect("digits and dashes"))
    }
}

impl fmt::Debug for Uid {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{self}")
    }
}

impl Serialize for Uid {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Uid {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Uid, D::Error> {
        text(from, |text| Some(Uid::new(text)))
    }
}

/// Names with values, in order of the names.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Labels(Box<[(Arc<str>, Arc<str>)]>);

impl Labels {
    /// The value of a name.
    pub fn get(&self, name: &str) -> Option<&str> {
        let at = self.0.binary_search_by(|(held, _)| (**held).cmp(name)).ok()?;
        Some(&self.0[at].1)
    }

    /// All of them, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<'a> FromIterator<(&'a str, &'a str)> for Labels {
    fn from_iter<I: IntoIterator<Item = (&'a str, &'a str)>>(labels: I) -> Labels {
        let mut labels: Vec<_> =
            labels.into_iter().map(|(name, value)| (intern(name), intern(value))).collect();
        labels.sort();
        Labels(labels.into())
    }
}

interned!(Labels, Vec<Box<str>>, Vec<OwnerReference>);

/// Decodes a string that is too rare to intern.
fn own_name<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<str>, D::Error> {
    text(from, |text| Some(text.into()))
}

fn revision<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    text(from, |text| Some(text.parse().unwrap_or_default()))
}

impl<'de> Deserialize<'de> for Labels {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Labels, D::Error> {
        from.deserialize_map(Entries(|_| true))
    }
}

fn annotations<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<Labels>, D::Error> {
    from.deserialize_any(Entries(is_cached)).map(intern)
}

/// Whether a controller may decide by an annotation.
fn is_cached(key: &str) -> bool {
    let (domain, name) = key.split_once('/').unwrap_or_default();
    let is_below =
        |parent: &str| domain.strip_suffix(parent).is_some_and(|own| own.is_empty() || own.ends_with('.'));
    let parents = ["kubernetes.io", "network.keelson.dev", crate::volume::local_path::DOMAIN];
    parents.into_iter().any(is_below) && name != "last-applied-configuration"
}

/// Reads those entries of a map whose names are wanted.
struct Entries(fn(&str) -> bool);

impl<'de> Visitor<'de> for Entries {
    type Value = Labels;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a map of strings")
    }

    fn visit_unit<E>(self) -> Result<Labels, E> {
        Ok(Labels::default())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Labels, A::Error> {
        struct Key(Option<Arc<str>>);
        /// Reads a key, and keeps it if it is wanted.
        struct KeyFilter(fn(&str) -> bool);
        impl<'de> serde::de::DeserializeSeed<'de> for KeyFilter {
            type Value = Key;
            fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Key, D::Error> {
                text(from, |text| Some(Key((self.0)(text).then(|| intern(text)))))
            }
        }
        #[derive(Deserialize)]
        struct Text(#[serde(deserialize_with = "name")] Arc<str>);
        let mut entries = Vec::new();
        while let Some(Key(key)) = map.next_key_seed(KeyFilter(self.0))? {
            match key {
                Some(key) => entries.push((key, map.next_value::<Text>()?.0)),
                None => drop(map.next_value::<serde::de::IgnoredAny>()?),
            }
        }
        entries.sort();
        Ok(Labels(entries.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_is_decoded_without_unused_annotations() {
        let text = r#"{
            "name": "a", "namespace": "n", "uid": "0a1b2c3d-0000-4000-8000-0123456789ab", "resourceVersion": "17",
            "labels": { "b": "2", "a": "1" }, "creationTimestamp": "2026-01-02T03:04:05Z", "deletionTimestamp": null,
            "annotations": {
                "example.com/x": "y", "kubectl.kubernetes.io/last-applied-configuration": "{}",
                "controller.kubernetes.io/pod-deletion-cost": "5"
            },
            "managedFields": [{ "manager": "x" }], "finalizers": null,
            "ownerReferences": [{ "kind": "ReplicaSet", "name": "r", "uid": "u", "controller": true }]
        }"#;
        let metadata: Metadata = serde_json::from_str(text).unwrap();
        assert_eq!(metadata.uid.to_string(), "0a1b2c3d-0000-4000-8000-0123456789ab");
        assert_eq!((metadata.resource_version, metadata.key().to_string().as_str()), (17, "n/a"));
        assert_eq!(metadata.labels.iter().collect::<Vec<_>>(), [("a", "1"), ("b", "2")]);
        let annotations: Vec<_> = metadata.annotations.iter().collect();
        assert_eq!(annotations, [("controller.kubernetes.io/pod-deletion-cost", "5")]);
        assert_eq!(metadata.controller().map(|owner| owner.uid.to_string()).as_deref(), Some("u"));
        assert!(!metadata.is_deleting() && metadata.finalizers.is_empty());
    }

    #[test]
    fn an_id_is_the_text_it_was() {
        for text in [
            "",
            "a",
            "0a1b2c3d-0000-4000-8000-0123456789ab",
            "0A1B2C3D-0000-4000-8000-0123456789AB",
            "0a1b2c3d_0000-4000-8000-0123456789ab",
        ] {
            assert_eq!(Uid::new(text).to_string(), text);
        }
        assert!(size_of::<Uid>() <= 24);
    }
}
