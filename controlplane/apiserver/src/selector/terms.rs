//! Index terms: hashes of the labels and selectable fields of stored objects, and of the selectors that look for them.
//!
//! # Invariants
//! - An object that matches a selector has a term of each required group.
//! - A field that the stored bytes do not determine gets a wildcard term.
//! - Only positive requirements use the index, so a selector of nothing but `!=` reads everything.

use std::collections::HashMap;

use bytes::Bytes;
use keelson_schema::transcode::{MessageView, NeedsFullDecode};
use keelson_schema::{Schema, proto};

use super::labels::Operator;
use super::selectable::Selectable;
use super::{fields, labels};
use crate::catalog::{Catalog, Kind, StorageLocation};

/// Changes with what is hashed below.
const FORMAT: u64 = 1;
/// The storage prefix.
const PREFIX: &str = "/registry/";

#[derive(Debug)]
pub struct Terms {
    schema: Schema,
    /// By the folder of the objects.
    kinds: HashMap<&'static str, Kind>,
}

impl Terms {
    /// The terms of all stored kinds.
    pub fn new(catalog: &Catalog) -> Terms {
        let versions = catalog.groups().iter().flat_map(|group| &group.versions);
        let stored = versions.flat_map(|version| &version.resources).filter_map(|served| served.stored);
        let kinds = stored.map(|StorageLocation { path, kind }| (path, kind)).collect();
        Terms { schema: catalog.schema(), kinds }
    }

    /// The index version; it changes whenever an object's terms would.
    pub fn version(&self) -> u64 {
        FORMAT << 8 | u64::from(self.schema.minor().0)
    }

    /// The prefix of all indexed keys.
    pub fn prefix(&self) -> &'static str {
        PREFIX
    }

    /// Adds the terms of a value; false if that needs a full decode.
    pub fn add(&self, key: &[u8], value: &Bytes, terms: &mut Vec<u32>) -> bool {
        self.kind(key).is_some_and(|kind| self.add_stored(kind, value, terms).is_ok())
    }

    fn add_stored(&self, kind: Kind, value: &Bytes, terms: &mut Vec<u32>) -> Result<(), NeedsFullDecode> {
        let envelope = proto::parse_envelope(value).map_err(|_| NeedsFullDecode)?;
        let object = stored(self.schema, kind, &envelope)?;
        let fields = Selectable::of(kind);
        for (key, value) in fields.stored_labels(object)? {
            terms.extend([hash(&["label", key]), hash(&["label", key, value])]);
        }
        for (field, value) in fields.stored_values(object) {
            terms.push(match value {
                Ok(value) => hash(&["field", field, &value]),
                Err(NeedsFullDecode) => hash(&["any", field]),
            });
        }
        Ok(())
    }

    /// The kind stored under a key.
    fn kind(&self, key: &[u8]) -> Option<Kind> {
        let path = std::str::from_utf8(key).ok()?.strip_prefix(PREFIX)?;
        path.match_indices('/').find_map(|(at, _)| self.kinds.get(&path[..at]).copied())
    }
}

/// Groups of terms; a matching object has at least one of each. Fields are those of the stored kind.
pub fn required(labels: &labels::Selector, fields: Option<&fields::Selector>) -> Vec<Vec<u32>> {
    let mut groups = Vec::new();
    for requirement in labels.requirements() {
        let key = requirement.key.as_str();
        match requirement.operator {
            Operator::Equals | Operator::DoubleEquals | Operator::In => {
                groups.push(requirement.values.iter().map(|value| hash(&["label", key, value])).collect());
            }
            Operator::Exists | Operator::GreaterThan | Operator::LessThan => {
                groups.push(vec![hash(&["label", key])]);
            }
            Operator::NotEquals | Operator::NotIn | Operator::DoesNotExist => {}
        }
    }
    let fields = fields.into_iter().flat_map(fields::Selector::terms);
    for fields::Term { field, value, .. } in fields.filter(|term| term.equal) {
        groups.push(vec![hash(&["field", field, value]), hash(&["any", field])]);
    }
    groups
}

/// The message of a stored object that is of the kind it should be.
pub(super) fn stored(
    schema: Schema,
    kind: Kind,
    envelope: &proto::Envelope,
) -> Result<MessageView<'_>, NeedsFullDecode> {
    let version = envelope.api_version.strip_suffix(kind.version);
    let group = version.map(|group| group.strip_suffix('/').unwrap_or(group));
    if *envelope.kind != *kind.kind || group != Some(kind.group) {
        return Err(NeedsFullDecode);
    }
    let id = schema.kind(kind.group, kind.version, kind.kind).ok_or(NeedsFullDecode)?;
    Ok(MessageView::new(schema, id, &envelope.raw))
}

/// Hashes a sequence of strings, none of which contains a zero byte.
fn hash(words: &[&str]) -> u32 {
    words
        .iter()
        .fold(0, |hash, word| crc32c::crc32c_append(crc32c::crc32c_append(hash, word.as_bytes()), b"\0"))
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use keelson_schema::Object;
    use keelson_schema::codec::{self, Format};

    use super::*;
    use crate::request::options::ListOptions;
    use crate::selector::predicate::SelectionPredicate;
    use crate::served_versions::ServedVersions;
    use crate::storage_codec;

    /// Keys and values recorded from a real server's store.
    fn recorded() -> Vec<(String, Bytes)> {
        let text = include_str!("../../../../tests/fixtures/kubernetes/objects.json");
        let exchanges: Vec<serde_json::Value> = serde_json::from_str(text).unwrap();
        let stored = exchanges.iter().filter_map(|exchange| {
            let binary = exchange["answer"]["binary"].as_str()?;
            let key = exchange["request"]["path"].as_str()?;
            Some((key.to_owned(), STANDARD.decode(binary).unwrap().into()))
        });
        stored.collect()
    }

    /// All that a selector can demand of an object.
    fn demands(schema: Schema, value: &Bytes, kind: Kind) -> Vec<ListOptions> {
        let object = storage_codec::decode_value(schema, value, kind).unwrap();
        let mut demands = Vec::new();
        let labels = object.object("metadata").and_then(|metadata| metadata.object("labels"));
        for (key, value) in labels.into_iter().flat_map(Object::iter) {
            let value = value.as_str().unwrap();
            for text in [format!("{key}={value}"), format!("{key} in (none,{value})"), key.to_string()] {
                let labels = labels::Selector::parse(&text).unwrap();
                demands.push(ListOptions { labels, ..ListOptions::default() });
            }
        }
        for (field, value) in Selectable::of(kind).shown(&object) {
            let mut options = ListOptions::default();
            options.fields.and(field, &value);
            demands.push(options);
        }
        demands
    }

    #[test]
    fn an_object_has_a_term_of_all_that_selects_it() {
        let schema = Schema::current();
        let terms = Terms::new(&Catalog::new(schema, &ServedVersions::default()));
        let (mut asked, mut readable) = (0, 0);
        for (key, value) in recorded() {
            let Some(kind) = terms.kind(key.as_bytes()) else { continue };
            let decoded = codec::decode(schema, Format::Protobuf, &value, None, false);
            // The same object with nothing in it but its name: all else has a default or is empty.
            let bare = decoded.map(|mut decoded| {
                let metadata = decoded.object.remove("metadata").unwrap();
                decoded.object = Object::new();
                decoded.object.set("metadata", metadata);
                storage_codec::set_type_meta(&mut decoded.object, kind);
                Bytes::from(codec::encode(schema, Format::Protobuf, decoded.id, &decoded.object))
            });
            for value in [Some(value), bare.ok()].into_iter().flatten() {
                let mut held = Vec::new();
                let is_readable = terms.add(key.as_bytes(), &value, &mut held);
                readable += usize::from(is_readable);
                for options in demands(schema, &value, kind) {
                    let (stored, known) = (StorageLocation { path: "", kind }, Selectable::of(kind));
                    let choice = SelectionPredicate::new(schema, kind, &stored, known, &options).unwrap();
                    assert_eq!(choice.matches(&value), Some(true), "{key}: {options:?}");
                    let sought = choice.required_terms();
                    let has_all = sought.iter().all(|any| any.iter().any(|term| held.contains(term)));
                    assert!(!is_readable || (has_all && !sought.is_empty()), "{key}: {options:?}");
                    asked += 1;
                }
            }
        }
        assert!(asked > 200 && readable > 80, "{asked} questions, {readable} objects");
    }
}
