//! Single fields of a stored message, read without decoding the rest.
//!
//! # Invariants
//! - A duplicate field, which no Kubernetes encoder writes, is an error, so that the caller decodes the whole object.

use super::walk::NeedsSlowPath;
use crate::proto::WireReader;
use crate::table::{Schema, Shape, ShapeId, TypeId};

/// A struct inside a stored message.
#[derive(Clone, Copy)]
pub struct MessageView<'a> {
    schema: Schema,
    id: TypeId,
    data: &'a [u8],
}

/// The field cannot be read in place; decode the whole object instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the object has to be decoded as a whole")]
pub struct NeedsFullDecode;

impl From<NeedsSlowPath> for NeedsFullDecode {
    fn from(_: NeedsSlowPath) -> NeedsFullDecode {
        NeedsFullDecode
    }
}

/// An undecoded field value.
enum WireValue<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

impl<'a> MessageView<'a> {
    /// The message of an object of type `id`, without its envelope.
    pub fn new(schema: Schema, id: TypeId, data: &'a [u8]) -> MessageView<'a> {
        MessageView { schema, id, data }
    }

    /// The struct in a field; of a list the first. None where there is none.
    ///
    /// # Errors
    /// [`NeedsFullDecode`].
    pub fn child(self, name: &str) -> Result<Option<MessageView<'a>>, NeedsFullDecode> {
        let (shape, number) = self.field(name)?;
        let (inner, is_list) = match self.schema.table().shape(shape) {
            Shape::Pointer(inner) => (inner, false),
            Shape::List(inner) => (inner, true),
            _ => (shape, false),
        };
        let Shape::Struct(id) = self.schema.table().shape(inner) else { return Err(NeedsFullDecode) };
        match self.value(number, is_list)? {
            Some(WireValue::Bytes(data)) => Ok(Some(MessageView { id, data, ..self })),
            None => Ok(None),
            Some(WireValue::Number(_)) => Err(NeedsFullDecode),
        }
    }

    /// A string field; empty if absent.
    ///
    /// # Errors
    /// [`NeedsFullDecode`].
    pub fn string(self, name: &str) -> Result<&'a str, NeedsFullDecode> {
        let (shape, number) = self.field(name)?;
        if !matches!(self.simple(shape), Shape::String) {
            return Err(NeedsFullDecode);
        }
        match self.value(number, false)? {
            Some(WireValue::Bytes(data)) => std::str::from_utf8(data).map_err(|_| NeedsFullDecode),
            None => Ok(""),
            Some(WireValue::Number(_)) => Err(NeedsFullDecode),
        }
    }

    /// An integer or boolean field; 0 if absent.
    ///
    /// # Errors
    /// [`NeedsFullDecode`].
    pub fn number(self, name: &str) -> Result<i64, NeedsFullDecode> {
        let (shape, number) = self.field(name)?;
        match (self.simple(shape), self.value(number, false)?) {
            (Shape::Bool | Shape::Int32 | Shape::Int64, None) => Ok(0),
            (Shape::Bool | Shape::Int32 | Shape::Int64, Some(WireValue::Number(value))) => Ok(value as i64),
            _ => Err(NeedsFullDecode),
        }
    }

    /// Calls `entry` with each key and value of a string map.
    ///
    /// # Errors
    /// [`NeedsFullDecode`].
    pub fn string_map(
        self,
        name: &str,
        mut entry: impl FnMut(&'a str, &'a str),
    ) -> Result<(), NeedsFullDecode> {
        let (shape, number) = self.field(name)?;
        let Shape::Map(inner) = self.schema.table().shape(shape) else { return Err(NeedsFullDecode) };
        if !matches!(self.schema.table().shape(inner), Shape::String) {
            return Err(NeedsFullDecode);
        }
        let mut wire = WireReader::new(self.data);
        while !wire.is_done() {
            let tag = wire.tag("").map_err(NeedsSlowPath::from)?;
            if tag.number != number || tag.wire != 2 {
                wire.skip(tag.wire).map_err(NeedsSlowPath::from)?;
                continue;
            }
            let pair = MessageView { data: wire.bytes().map_err(NeedsSlowPath::from)?, ..self };
            let side = |number| match pair.value(number, false)? {
                Some(WireValue::Bytes(data)) => std::str::from_utf8(data).map_err(|_| NeedsFullDecode),
                None => Ok(""),
                Some(WireValue::Number(_)) => Err(NeedsFullDecode),
            };
            entry(side(1)?, side(2)?);
        }
        Ok(())
    }

    fn simple(self, shape: ShapeId) -> Shape {
        match self.schema.table().shape(shape) {
            Shape::Pointer(inner) => self.schema.table().shape(inner),
            shape => shape,
        }
    }

    fn field(self, name: &str) -> Result<(ShapeId, u32), NeedsFullDecode> {
        let found = self.schema.members(self.id).find(|(field, _)| field.name == name);
        match found {
            // A field of an embedded struct is in a nested message.
            Some((field, member)) if field.number != 0 && member.embedded_in.is_none() => {
                Ok((field.shape, field.number))
            }
            _ => Err(NeedsFullDecode),
        }
    }

    /// The value of a field; of a list the first.
    fn value(self, number: u32, is_list: bool) -> Result<Option<WireValue<'a>>, NeedsFullDecode> {
        let mut found = None;
        let mut wire = WireReader::new(self.data);
        while !wire.is_done() {
            let tag = wire.tag("").map_err(NeedsSlowPath::from)?;
            if tag.number != number {
                wire.skip(tag.wire).map_err(NeedsSlowPath::from)?;
                continue;
            }
            if found.is_some() {
                return if is_list { Ok(found) } else { Err(NeedsFullDecode) };
            }
            found = Some(match tag.wire {
                0 => WireValue::Number(wire.varint().map_err(NeedsSlowPath::from)?),
                2 => WireValue::Bytes(wire.bytes().map_err(NeedsSlowPath::from)?),
                _ => return Err(NeedsFullDecode),
            });
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::encode_message;
    use crate::{Object, Value};

    #[test]
    fn fields_are_found_without_decoding_the_rest() {
        let schema = Schema::current();
        let id = schema.kind("", "v1", "Pod").unwrap();
        let mut pod = Object::new();
        let metadata = pod.child("metadata");
        metadata.child("labels").set("a", Value::from("b"));
        metadata.child("labels").set("c", Value::from(""));
        let spec = pod.child("spec");
        spec.set("nodeName", Value::from("n"));
        spec.set("hostNetwork", Value::Bool(true));
        let address = |ip: &str| {
            let mut address = Object::new();
            address.set("ip", Value::from(ip));
            Value::Object(address)
        };
        pod.child("status").set("podIPs", Value::List(vec![address("192.0.2.1"), address("::1")]));
        let data = encode_message(schema, id, &pod);

        let part = MessageView::new(schema, id, &data);
        let mut labels = Vec::new();
        part.child("metadata")
            .unwrap()
            .unwrap()
            .string_map("labels", |key, value| labels.push((key, value)))
            .unwrap();
        assert_eq!(labels, [("a", "b"), ("c", "")]);
        let spec = part.child("spec").unwrap().unwrap();
        assert_eq!((spec.string("nodeName"), spec.string("hostname")), (Ok("n"), Ok("")));
        assert_eq!((spec.number("hostNetwork"), spec.number("hostPID")), (Ok(1), Ok(0)));
        let status = part.child("status").unwrap().unwrap();
        assert_eq!(status.child("podIPs").unwrap().unwrap().string("ip"), Ok("192.0.2.1"));
        assert_eq!(
            (spec.string("none"), spec.string("hostNetwork")),
            (Err(NeedsFullDecode), Err(NeedsFullDecode))
        );
        let twice = [&data[..], &data[..]].concat();
        assert!(
            matches!(MessageView::new(schema, id, &twice).child("spec"), Err(NeedsFullDecode)),
            "not one value"
        );
    }
}
