//! Decodes the message of a type into a tree.
//!
//! # Invariants
//! - As in the generated Go code an embedded message that comes twice is merged, any other field that comes twice is replaced,
//!   and unknown fields are skipped.
//!
//! Source: k8s.io/api, generated.pb.go, `Unmarshal`.

use bytes::Bytes;

use super::wire::{ProtoError, Tag, WireReader};
use crate::json::TREE_DEPTH_MAX;
use crate::special::Special;
use crate::table::{Field, ProtoField, Schema, Shape, ShapeId, Table, TypeId};
use crate::{Object, Text, Value};

/// Decodes the message of an object of type `id`, which has no envelope. Strings share `data`.
///
/// # Errors
/// Go's error.
pub fn decode_message(schema: Schema, id: TypeId, data: &Bytes) -> Result<Object, ProtoError> {
    let mut decoder = Decoder { schema, shared: data, depth: 0, unsorted: false, read_twice: 0 };
    let mut object = decoder.object(id, data, None)?;
    if decoder.unsorted {
        schema.sort_maps(id, &mut object);
    }
    Ok(object)
}

struct Decoder<'a> {
    schema: Schema,
    shared: &'a Bytes,
    depth: usize,
    /// Whether the entries of a map did not come in order.
    unsorted: bool,
    /// Bytes read past the ends of map entries; see `entry`.
    read_twice: usize,
}

/// Fields as they are found: the position among the members of the struct, and the value.
type Found = Vec<(u16, Value)>;

impl Table {
    /// The field of a number. Most structs number their fields from one without a gap.
    #[inline]
    pub(crate) fn numbered_field(
        &self,
        schema: Schema,
        id: TypeId,
        number: u32,
    ) -> Option<(&Field, ProtoField)> {
        let all = self.proto_fields(id);
        if let Some(&known) = all.get(number as usize - 1) {
            let field = &self.fields[known.field as usize];
            if field.number == number && field.since.contains(schema.minor) {
                return Some((field, known));
            }
        }
        let known = all.iter().find(|known| {
            let field = &self.fields[known.field as usize];
            field.number == number && field.since.contains(schema.minor)
        })?;
        Some((&self.fields[known.field as usize], *known))
    }
}

/// A field's Go name.
fn go_name(table: &Table, field: &Field) -> String {
    if let Some(name) = field.go {
        return name.to_owned();
    }
    if let (true, Shape::Struct(inner)) = (field.is_inline(), table.shape(field.shape)) {
        return table.type_of(inner).name.to_owned();
    }
    let mut name = field.name.to_owned();
    if let Some(first) = name.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    name
}

impl Decoder<'_> {
    fn object(&mut self, id: TypeId, data: &[u8], old: Option<Object>) -> Result<Object, ProtoError> {
        let table = self.schema.table;
        let members = table.members(id);
        let name = |at: u16| table.field(members[usize::from(at)]).name;
        let mut found: Found = old.map(|old| self.schema.indexed_fields(id, old)).unwrap_or_default();
        self.structure(id, data, 0, &mut found)?;
        found.sort_by_key(|(at, _)| *at);
        Ok(Object { entries: found.into_iter().map(|(at, value)| (Text::fixed(name(at)), value)).collect() })
    }

    /// Reads the fields of a struct whose members begin at `base` in `found`.
    fn structure(&mut self, id: TypeId, data: &[u8], base: u16, found: &mut Found) -> Result<(), ProtoError> {
        self.depth += 1;
        if self.depth > TREE_DEPTH_MAX {
            return Err(ProtoError::TooDeep);
        }
        let table = self.schema.table;
        let message = table.type_of(id).name;
        let mut wire = WireReader::new(data);
        while !wire.is_done() {
            let tag = wire.tag(message)?;
            let Some((field, known)) = table.numbered_field(self.schema, id, tag.number) else {
                wire.skip(tag.wire)?;
                continue;
            };
            let wrong = || ProtoError::WrongWireType { wire: tag.wire, field: go_name(table, field) };
            let at = base + known.member;
            if let (true, Shape::Struct(inner)) = (field.is_inline(), table.shape(field.shape)) {
                if tag.wire != 2 {
                    return Err(wrong());
                }
                self.structure(inner, wire.bytes()?, at, found)?;
                continue;
            }
            let slot = found.iter().rposition(|(held, _)| *held == at);
            let old = slot.map(|slot| std::mem::take(&mut found[slot].1));
            let value = self.field(field.shape, tag, &mut wire, old, &wrong)?;
            match (slot, value) {
                (Some(slot), Some(value)) => found[slot].1 = value,
                (Some(slot), None) => {
                    found.remove(slot);
                }
                (None, Some(value)) => found.push((at, value)),
                (None, None) => {}
            }
        }
        self.depth -= 1;
        Ok(())
    }

    /// One occurrence of a field; none is Go's zero value.
    fn field(
        &mut self,
        id: ShapeId,
        tag: Tag,
        wire: &mut WireReader<'_>,
        old: Option<Value>,
        wrong: &dyn Fn() -> ProtoError,
    ) -> Result<Option<Value>, ProtoError> {
        let table = self.schema.table;
        match table.shape(id) {
            Shape::List(inner) => {
                let mut items = match old {
                    Some(Value::List(items)) => items,
                    _ => Vec::new(),
                };
                let packed = tag.wire == 2 && wire_type(table.shape(inner)) != 2;
                if packed {
                    let mut numbers = WireReader::new(wire.bytes()?);
                    let tag = Tag { wire: wire_type(table.shape(inner)), ..tag };
                    while !numbers.is_done() {
                        let value = self.value(inner, tag, &mut numbers, None, wrong)?;
                        items.push(value.unwrap_or_else(|| table.zero(inner)));
                    }
                } else {
                    let value = self.value(inner, tag, wire, None, wrong)?;
                    items.push(value.unwrap_or_else(|| table.zero(inner)));
                }
                Ok(Some(Value::List(items)))
            }
            Shape::Map(inner) => {
                if tag.wire != 2 {
                    return Err(wrong());
                }
                let mut map = match old {
                    Some(Value::Object(map)) => map,
                    _ => Object::new(),
                };
                let (from, to) = wire.range()?;
                let entry = self.entry(inner, &WireReader { data: wire.data, at: from }, to, wrong)?;
                self.unsorted |= map.entries.last().is_some_and(|last| last.0 >= entry.0);
                map.entries.push(entry);
                Ok(Some(Value::Object(map)))
            }
            Shape::Pointer(inner) => {
                let value = self.value(inner, tag, wire, old, wrong)?;
                Ok(Some(value.unwrap_or_else(|| table.zero(inner))))
            }
            _ => self.value(id, tag, wire, old, wrong),
        }
    }

    /// One map entry, ending at `to`. As in the generated code, key and value are bounded only by the enclosing message, and
    /// bytes past `to` are read again. Here that is limited to the input's size, since nested entries would double the work
    /// at each level.
    fn entry(
        &mut self,
        inner: ShapeId,
        begin: &WireReader<'_>,
        to: usize,
        wrong: &dyn Fn() -> ProtoError,
    ) -> Result<(Text, Value), ProtoError> {
        let (mut name, mut value) = (Text::default(), None);
        let mut wire = begin.clone();
        while wire.at < to {
            let word = wire.varint()?;
            let (number, form) = ((word >> 3) as i32, (word & 7) as u8);
            match number {
                1 => name = self.text(wire.bytes()?),
                2 => {
                    // The generated code ignores the wire type here.
                    let form = wire_type(self.schema.table.shape(inner));
                    value = self.value(inner, Tag { number: 2, wire: form }, &mut wire, None, wrong)?;
                }
                _ => {
                    wire.skip(form)?;
                    if wire.at > to {
                        return Err(ProtoError::UnexpectedEof);
                    }
                }
            }
        }
        self.read_twice += wire.at - to;
        if self.read_twice > self.shared.len() {
            return Err(ProtoError::UnexpectedEof);
        }
        let missing = || match self.schema.table.shape(inner) {
            Shape::Wrapped(_) => Value::List(Vec::new()),
            Shape::Bytes => Value::Bytes(Bytes::new()),
            _ => self.schema.table.zero(inner),
        };
        Ok((name, value.unwrap_or_else(missing)))
    }

    fn text(&self, bytes: &[u8]) -> Text {
        Text::lossy(self.shared.slice_ref(bytes))
    }

    fn value(
        &mut self,
        id: ShapeId,
        tag: Tag,
        wire: &mut WireReader<'_>,
        old: Option<Value>,
        wrong: &dyn Fn() -> ProtoError,
    ) -> Result<Option<Value>, ProtoError> {
        let table = self.schema.table;
        let shape = table.shape(id);
        if tag.wire != wire_type(shape) {
            return Err(wrong());
        }
        Ok(match shape {
            Shape::Bool => (wire.varint()? != 0).then_some(Value::Bool(true)),
            Shape::Int32 => nonzero_int(i64::from(wire.varint()? as i32)),
            Shape::Int64 => nonzero_int(wire.varint()? as i64),
            Shape::Uint8 => nonzero_int(i64::from(wire.varint()? as u8)),
            Shape::Uint32 => nonzero_int(i64::from(wire.varint()? as u32)),
            Shape::Uint64 => Some(wire.varint()?).filter(|&number| number != 0).map(Value::Uint),
            Shape::Float64 => {
                let number = f64::from_bits(wire.fixed64()?);
                (number.to_bits() != 0).then_some(Value::Float(number))
            }
            Shape::String => {
                let text = self.text(wire.bytes()?);
                (!text.is_empty()).then_some(Value::String(text))
            }
            Shape::Bytes => Some(Value::Bytes(self.shared.slice_ref(wire.bytes()?))),
            Shape::Struct(inner) => {
                let old = match old {
                    Some(Value::Object(old)) => Some(old),
                    _ => None,
                };
                let object = self.object(inner, wire.bytes()?, old)?;
                (!object.is_empty()).then_some(Value::Object(object))
            }
            Shape::Special(special) => self.special(id, special, wire.bytes()?)?,
            Shape::Wrapped(list) => {
                let message = table.shapes[id.0 as usize].written;
                let message = message.rsplit('.').next().unwrap_or(message);
                let items = self.items(message, list, wire.bytes()?, wrong)?;
                // A wrapper message without items is an empty list, as in Go.
                Some(items.unwrap_or_else(|| Value::List(Vec::new())))
            }
            Shape::Pointer(inner) => self.value(inner, tag, wire, old, wrong)?,
            Shape::List(_) | Shape::Map(_) | Shape::Any => {
                wire.skip(tag.wire)?;
                None
            }
        })
    }

    /// The field `items = 1` of a wrapped list.
    fn items(
        &mut self,
        message: &'static str,
        list: ShapeId,
        data: &[u8],
        wrong: &dyn Fn() -> ProtoError,
    ) -> Result<Option<Value>, ProtoError> {
        let mut found = None;
        let mut wire = WireReader::new(data);
        while !wire.is_done() {
            let tag = wire.tag(message)?;
            if tag.number == 1 {
                found = self.field(list, tag, &mut wire, found, wrong)?;
            } else {
                wire.skip(tag.wire)?;
            }
        }
        Ok(found)
    }

    fn special(&mut self, id: ShapeId, special: Special, data: &[u8]) -> Result<Option<Value>, ProtoError> {
        let table = self.schema.table;
        let (one, many) = table.json_schema_shapes(id);
        let (schema_number, list) = match special {
            Special::FieldsV1 | Special::RawExtension | Special::Json => return self.raw(special, data),
            Special::SchemaOrArray => (1, many),
            Special::SchemaOrStrings => (1, table.strings),
            Special::SchemaOrBool => (2, table.strings),
            _ => return super::special::read(special, self.shared, data),
        };
        let mut found = None;
        let mut wire = WireReader::new(data);
        while !wire.is_done() {
            let tag = wire.tag("JSONSchemaProps")?;
            let wrong = || ProtoError::WrongWireType { wire: tag.wire, field: "Schema".to_owned() };
            match tag.number {
                number if number == schema_number => {
                    let value = self.value(one, tag, &mut wire, None, &wrong)?;
                    found = Some(value.unwrap_or_else(|| table.zero(one)));
                }
                1 => {
                    if wire.varint()? != 0 && found.is_none() {
                        found = Some(Value::Bool(true));
                    }
                }
                2 => {
                    let old = found.take().filter(|found| matches!(found, Value::List(_)));
                    found = self.field(list, tag, &mut wire, old, &wrong)?;
                }
                _ => wire.skip(tag.wire)?,
            }
        }
        Ok(found)
    }

    fn raw(&mut self, special: Special, data: &[u8]) -> Result<Option<Value>, ProtoError> {
        let (message, go_type) = match special {
            Special::FieldsV1 => ("FieldsV1", "v1.FieldsV1"),
            Special::RawExtension => ("RawExtension", "runtime.RawExtension"),
            _ => ("JSON", "v1.JSON"),
        };
        let mut found = None;
        let mut wire = WireReader::new(data);
        while !wire.is_done() {
            let tag = wire.tag(message)?;
            match (tag.number, tag.wire) {
                (1, 2) => {
                    let raw = wire.bytes()?;
                    // Upstream accepts anything here and fails each time it writes the object as JSON.
                    if !raw.is_empty() {
                        crate::json::check(raw).map_err(|error| {
                            ProtoError::Value(format!(
                                "json: error calling MarshalJSON for type {go_type}: {error}"
                            ))
                        })?;
                    }
                    found = Some(Value::Raw(self.shared.slice_ref(raw)));
                }
                (1, wire) => return Err(ProtoError::WrongWireType { wire, field: "Raw".to_owned() }),
                _ => wire.skip(tag.wire)?,
            }
        }
        Ok(found)
    }
}

fn nonzero_int(number: i64) -> Option<Value> {
    (number != 0).then_some(Value::Int(number))
}

/// The protobuf wire type of a shape.
pub(crate) fn wire_type(shape: Shape) -> u8 {
    match shape {
        Shape::Bool | Shape::Int32 | Shape::Int64 | Shape::Uint8 | Shape::Uint32 | Shape::Uint64 => 0,
        Shape::Float64 => 1,
        _ => 2,
    }
}
