//! The JSON codec of custom resources: typed metadata, untyped JSON in all other fields.
//!
//! # Invariants
//! - All fields are sorted by name, those of metadata too, since to Go such an object is a map.
//!
//! Source: apiextensions-apiserver, `pkg/apiserver/schema/objectmeta/coerce.go`.

use hashbrown::HashSet;

use super::decode::{Decoder, PathElement, UnmarshalError};
use super::encode::omitted;
use super::{unstructured, write_any, write_string};
use crate::table::{Schema, TypeId};
use crate::{Object, Text, Value};

impl Decoder<'_> {
    /// Decodes an object whose brace is next.
    pub(super) fn custom_resource(&mut self, id: TypeId) -> Result<Option<Value>, UnmarshalError> {
        self.enter()?;
        let (mut map, mut seen) = (Object::new(), HashSet::new());
        self.scan.at += 1;
        while let Some(key) = self.scan.key() {
            let name = Text::from(&*key);
            if self.strict && !seen.insert(name.clone()) {
                self.strict_error("duplicate", &name);
            }
            self.path.push(PathElement::Key(key));
            let value = match self.schema.member(id, &name) {
                Some(field) => self.value(field.shape, None)?,
                None => Some(self.any()?.unwrap_or_default()),
            };
            self.path.pop();
            map.entries.extend(value.map(|value| (name, value)));
        }
        map.sort_map();
        self.depth -= 1;
        Ok((!map.is_empty()).then_some(Value::Object(map)))
    }
}

/// Writes an object.
pub(super) fn write(schema: Schema, id: TypeId, object: &Object, out: &mut Vec<u8>) {
    let mut entries: Vec<&(Text, Value)> = object.entries.iter().collect();
    entries.sort_by_key(|entry| &entry.0);
    out.push(b'{');
    let from = out.len();
    for (name, value) in entries {
        let field = schema.member(id, name);
        if field.is_some_and(|field| omitted(schema, field, Some(value))) {
            continue;
        }
        if out.len() > from {
            out.push(b',');
        }
        write_string(name, out);
        out.push(b':');
        match field {
            Some(field) => write_any(&unstructured::member(schema, field, value), out),
            None => write_any(value, out),
        }
    }
    out.push(b'}');
}
