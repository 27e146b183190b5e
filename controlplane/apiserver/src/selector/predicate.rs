//! Matches label and field selectors against stored bytes, without decoding where possible.
//!
//! # Invariants
//! - The result equals that for the decoded object.
//! - An object is decoded only if a selected field is absent from its bytes and may have a default, or if it is stored in an
//!   outdated form.
//!
//! Source: k8s.io/apiserver `storage/selection_predicate.go`.

use bytes::Bytes;
use keelson_schema::transcode::NeedsFullDecode;
use keelson_schema::{Object, Schema, proto};

use super::selectable::Selectable;
use crate::catalog::{Kind, StorageLocation};
use crate::request::options::ListOptions;
use crate::selector::{fields, labels, terms};
use crate::storage_codec;

#[derive(Clone, Debug)]
pub(crate) struct SelectionPredicate {
    schema: Schema,
    kind: Kind,
    stored: Kind,
    /// The kind's selectable fields.
    selectable: Selectable,
    labels: labels::Selector,
    fields: fields::Selector,
}

impl SelectionPredicate {
    /// The predicate of a request; none if it matches everything.
    pub(crate) fn new(
        schema: Schema,
        kind: Kind,
        stored: &StorageLocation,
        selectable: Selectable,
        options: &ListOptions,
    ) -> Option<SelectionPredicate> {
        let ListOptions { labels, fields, .. } = options.clone();
        let everything = labels.is_empty() && fields.is_empty();
        (!everything).then_some(SelectionPredicate {
            schema,
            kind,
            stored: stored.kind,
            selectable,
            labels,
            fields,
        })
    }

    /// The index terms that matching objects have; see [`terms`].
    pub(crate) fn required_terms(&self) -> Vec<Vec<u32>> {
        // Another group may have other names for its fields.
        terms::required(&self.labels, (self.kind.group == self.stored.group).then_some(&self.fields))
    }

    /// Whether a stored object is selected; none if it cannot be read.
    pub(crate) fn matches(&self, value: &Bytes) -> Option<bool> {
        self.matches_stored(value)
            .ok()
            .or_else(|| self.read(value).map(|object| self.matches_object(&object)))
    }

    /// The same, where decoded objects are shared: `object` gives the one that was read before, or reads it.
    pub(crate) fn matches_cached<'a>(
        &self,
        value: &Bytes,
        object: impl FnOnce(&dyn Fn() -> Option<Object>) -> Option<&'a Object>,
    ) -> Option<bool> {
        // Another version has other fields, so only objects in the storage version are shared.
        if self.kind != self.stored {
            return self.matches(value);
        }
        let read = || self.read(value);
        self.matches_stored(value).ok().or_else(|| object(&read).map(|object| self.matches_object(object)))
    }

    fn read(&self, value: &Bytes) -> Option<Object> {
        storage_codec::decode_value(self.schema, value, self.kind).ok()
    }

    fn matches_object(&self, object: &Object) -> bool {
        self.labels.matches_object(object) && self.selectable.matches(&self.fields, object)
    }

    fn matches_stored(&self, value: &Bytes) -> Result<bool, NeedsFullDecode> {
        let envelope = proto::parse_envelope(value).map_err(|_| NeedsFullDecode)?;
        let object = terms::stored(self.schema, self.stored, &envelope)?;
        if !self.labels.is_empty() {
            let labels = Selectable::of(self.stored).stored_labels(object)?;
            let label = |key: &str| labels.iter().find(|(name, _)| *name == key).map(|(_, value)| *value);
            if !self.labels.matches(label) {
                return Ok(false);
            }
        }
        if self.fields.is_empty() {
            return Ok(true);
        }
        // Another group may have other names for its fields.
        if self.kind.group != self.stored.group {
            return Err(NeedsFullDecode);
        }
        self.selectable.matches_stored(&self.fields, object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::StoredObject;
    use keelson_schema::codec::{self, Format};

    const POD: Kind = Kind { group: "", version: "v1", kind: "Pod" };

    fn pods() -> Vec<Bytes> {
        let schema = Schema::current();
        let id = schema.kind("", "v1", "Pod").unwrap();
        let texts = [
            r#"{"metadata":{"name":"a","namespace":"n","labels":{"app":"x"}},"spec":{"nodeName":"one"},"status":{"phase":"Running"}}"#,
            r#"{"metadata":{"name":"b","namespace":"n","labels":{"app":"y","tier":""}},"spec":{"hostNetwork":true},"status":{"podIPs":[{"ip":"192.0.2.1"}]}}"#,
            r#"{"metadata":{"name":"c"}}"#,
        ];
        let stored = |text: &str| {
            let text = text.replacen('{', r#"{"apiVersion":"v1","kind":"Pod","#, 1);
            let decoded = codec::decode(schema, Format::Json, &text.clone().into(), None, false).unwrap();
            [codec::encode(schema, Format::Protobuf, id, &decoded.object).into(), text.into()]
        };
        texts.into_iter().flat_map(stored).collect()
    }

    #[test]
    fn stored_bytes_say_what_the_object_says() {
        let schema = Schema::current();
        let selectors = [
            ("app=x", ""),
            ("app in (x,y),!tier", ""),
            ("tier", ""),
            ("", "metadata.name=a"),
            ("", "spec.nodeName=one"),
            ("", "spec.nodeName!=one"),
            ("", "spec.nodeName="),
            ("", "spec.hostNetwork=true"),
            ("", "spec.hostNetwork=false"),
            ("", "status.podIP=192.0.2.1"),
            ("app", "status.phase=Running,metadata.namespace=n"),
            ("", "status.podIPs="),
        ];
        for (labels, fields) in selectors {
            let labels = labels::Selector::parse(labels).unwrap();
            let fields = fields::Selector::parse(fields).unwrap();
            let selectable = Selectable::of(POD);
            let choice = SelectionPredicate { schema, kind: POD, stored: POD, selectable, labels, fields };
            let mut chosen = Vec::new();
            for value in pods() {
                let kept = StoredObject { key: Bytes::new(), value: value.clone(), revision: 1 };
                let object = storage_codec::decode(schema, &kept, POD).unwrap();
                assert_eq!(
                    choice.matches(&value),
                    Some(choice.matches_object(&object)),
                    "{choice:?} {object:?}"
                );
                chosen.push(choice.matches_object(&object));
            }
            assert!(chosen.contains(&true), "{choice:?} selects something");
        }
    }
}
