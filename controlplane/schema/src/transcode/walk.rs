//! The walk over a stored message that writes its JSON.
//!
//! Each message takes two passes, since field numbers are not in the order of the Go struct: the first locates the fields,
//! the second writes them.
//!
//! # Invariants
//! - Anything unusual (a duplicate field, an interrupted repeated field, unsorted keys, a type that needs a tree) ends the
//!   walk, and the caller takes the slow path.

use crate::json::{TREE_DEPTH_MAX, is_empty, write_bytes, write_float, write_int, write_string, zero};
use crate::proto::{WireReader, read_time, wire_type};
use crate::special::Special;
use crate::special::time::{Instant, Precision};
use crate::table::{Field, Schema, Shape, ShapeId, TypeId};
use crate::text::replaced;

/// The walk met something it does not know how to write.
pub(super) struct NeedsSlowPath;

impl<E: std::error::Error> From<E> for NeedsSlowPath {
    fn from(_: E) -> NeedsSlowPath {
        NeedsSlowPath
    }
}

/// The fields of the top-level object that are not in its message.
pub(super) struct TopLevel<'a> {
    pub(super) kind: &'a str,
    pub(super) api_version: &'a str,
    pub(super) resource_version: &'a str,
    pub(super) metadata_only: bool,
}

/// Members per struct, one bit each; a larger struct, of which there is none today, takes the slow path.
const MEMBERS_MAX: usize = 64;

/// Where a field is: from its value, or from the first tag of a run, to its end.
#[derive(Clone, Copy, Default)]
pub(super) struct Slot {
    from: u32,
    to: u32,
}

/// The members of a message that were found, and where their slots begin.
struct Found {
    seen: u64,
    slots: usize,
}

pub(super) struct Walk<'a, 'b> {
    pub(super) schema: Schema,
    pub(super) data: &'a [u8],
    pub(super) out: &'b mut Vec<u8>,
    pub(super) depth: usize,
    /// The slots of the messages being written, the innermost last.
    pub(super) slots: Vec<Slot>,
}

pub(super) type WalkResult = Result<(), NeedsSlowPath>;

const RESOURCE_VERSION: &str = "resourceVersion";

impl<'a> Walk<'a, '_> {
    /// Writes the whole object, or its metadata.
    pub(super) fn top(&mut self, id: TypeId, top: &TopLevel<'_>) -> WalkResult {
        if u32::try_from(self.data.len()).is_err() {
            return Err(NeedsSlowPath);
        }
        let schema = self.schema;
        let found = self.begin(id, 0, self.data.len())?;
        self.out.push(b'{');
        let begin = self.out.len();
        for ((field, _), at) in schema.all_members(id) {
            let slot = self.slot(&found, at);
            match field.name {
                "kind" | "apiVersion" if field.number == 0 => {
                    let text = if field.name == "kind" { top.kind } else { top.api_version };
                    if !text.is_empty() {
                        self.name(field.name, begin);
                        write_string(text, self.out);
                    }
                }
                "metadata" => {
                    let Shape::Struct(inner) = schema.table.shape(field.shape) else {
                        return Err(NeedsSlowPath);
                    };
                    let (from, to) = match slot {
                        Some(slot) => {
                            WireReader { data: &self.data[..slot.to as usize], at: slot.from as usize }
                                .range()?
                        }
                        None => (0, 0),
                    };
                    self.name(field.name, begin);
                    self.structure(inner, from, to, top.resource_version)?;
                }
                _ if top.metadata_only => {}
                _ => self.member(field, slot, begin)?,
            }
        }
        self.out.push(b'}');
        Ok(())
    }

    /// Finds the fields of a message.
    fn begin(&mut self, id: TypeId, from: usize, to: usize) -> Result<Found, NeedsSlowPath> {
        let members = self.schema.table.members(id).len();
        self.depth += 1;
        if members > MEMBERS_MAX || self.depth > TREE_DEPTH_MAX {
            return Err(NeedsSlowPath);
        }
        let mut found = Found { seen: 0, slots: self.slots.len() };
        self.slots.resize(found.slots + members, Slot::default());
        self.scan(id, from, to, 0, &mut found)?;
        Ok(found)
    }

    fn slot(&self, found: &Found, at: usize) -> Option<Slot> {
        (found.seen >> at & 1 == 1).then(|| self.slots[found.slots + at])
    }

    /// Notes where the fields of a message are; those of embedded structs too.
    fn scan(&mut self, id: TypeId, from: usize, to: usize, base: usize, found: &mut Found) -> WalkResult {
        let schema = self.schema;
        let table = schema.table;
        let mut wire = WireReader { data: &self.data[..to], at: from };
        while !wire.is_done() {
            let begin = wire.at;
            let tag = wire.tag("")?;
            let Some((field, known)) = table.numbered_field(schema, id, tag.number) else {
                wire.skip(tag.wire)?;
                continue;
            };
            let shape = table.shape(field.shape);
            let at = base + usize::from(known.member);
            if let (true, Shape::Struct(inner)) = (field.is_inline(), shape) {
                let (from, to) = if tag.wire == 2 { wire.range()? } else { return Err(NeedsSlowPath) };
                self.scan(inner, from, to, at, found)?;
                continue;
            }
            let (is_run, inner) = match shape {
                Shape::List(inner) => (true, table.shape(inner)),
                Shape::Map(_) => (true, shape),
                Shape::Pointer(inner) => (false, table.shape(inner)),
                _ => (false, shape),
            };
            let value = wire.at;
            if tag.wire != wire_type(inner) {
                return Err(NeedsSlowPath);
            }
            wire.skip(tag.wire)?;
            let slot = &mut self.slots[found.slots + at];
            match (found.seen >> at & 1 == 0, is_run) {
                (true, true) => *slot = Slot { from: begin as u32, to: wire.at as u32 },
                (true, false) => *slot = Slot { from: value as u32, to: wire.at as u32 },
                (false, true) if slot.to as usize == begin => slot.to = wire.at as u32,
                _ => return Err(NeedsSlowPath),
            }
            found.seen |= 1 << at;
        }
        Ok(())
    }

    fn name(&mut self, name: &str, begin: usize) {
        if self.out.len() > begin {
            self.out.push(b',');
        }
        self.out.push(b'"');
        self.out.extend_from_slice(name.as_bytes());
        self.out.extend_from_slice(b"\":");
    }

    fn structure(&mut self, id: TypeId, from: usize, to: usize, resource_version: &str) -> WalkResult {
        let mut found = self.begin(id, from, to)?;
        let schema = self.schema;
        let table = schema.table;
        let members = table.members(id);
        self.out.push(b'{');
        let begin = self.out.len();
        if !resource_version.is_empty() {
            let at = schema.position(id, RESOURCE_VERSION).ok_or(NeedsSlowPath)?;
            found.seen |= 1 << at;
        }
        // Only members that are present or always emitted.
        let mut rest = found.seen | table.type_of(id).always_emitted;
        while rest != 0 {
            let at = rest.trailing_zeros() as usize;
            rest &= rest - 1;
            let Some(&member) = members.get(at) else { break };
            let field = table.field(member);
            if !schema.has(field, member) {
                continue;
            }
            if !resource_version.is_empty() && field.name == RESOURCE_VERSION {
                self.name(field.name, begin);
                write_string(resource_version, self.out);
                continue;
            }
            let slot = self.slot(&found, at);
            self.member(field, slot, begin)?;
        }
        self.out.push(b'}');
        self.slots.truncate(found.slots);
        self.depth -= 1;
        Ok(())
    }

    /// Writes one member with its name, unless its tag omits it.
    #[inline]
    fn member(&mut self, field: &Field, slot: Option<Slot>, begin: usize) -> WalkResult {
        let table = self.schema.table;
        let shape = table.shape(field.shape);
        let Some(slot) = slot else {
            if (field.omits_empty() && is_empty(shape, None)) || field.omits_zero() {
                return Ok(());
            }
            self.name(field.name, begin);
            return match shape {
                Shape::Struct(inner) => self.structure(inner, 0, 0, ""),
                _ => {
                    self.out.extend_from_slice(zero(shape));
                    Ok(())
                }
            };
        };
        let mut wire = WireReader { data: &self.data[..slot.to as usize], at: slot.from as usize };
        if (field.omits_empty() || field.omits_zero()) && self.is_omitted(shape, field.omits_zero(), &wire)? {
            return Ok(());
        }
        self.name(field.name, begin);
        match shape {
            Shape::List(inner) => {
                self.out.push(b'[');
                let first = self.out.len();
                while !wire.is_done() {
                    wire.tag("")?;
                    if self.out.len() > first {
                        self.out.push(b',');
                    }
                    self.one(inner, &mut wire)?;
                }
                self.out.push(b']');
                Ok(())
            }
            Shape::Map(inner) => self.map(inner, &mut wire),
            _ => self.one(field.shape, &mut wire),
        }
    }

    /// Whether `omitempty` or `omitzero` drops a value that is present.
    fn is_omitted(
        &self,
        shape: Shape,
        omits_zero: bool,
        wire: &WireReader<'a>,
    ) -> Result<bool, NeedsSlowPath> {
        let mut wire = wire.clone();
        Ok(match shape {
            Shape::Bool | Shape::Int32 | Shape::Int64 | Shape::Uint8 | Shape::Uint32 | Shape::Uint64 => {
                wire.varint()? == 0
            }
            Shape::Float64 => f64::from_bits(wire.fixed64()?) == 0.0,
            Shape::String | Shape::Bytes => wire.bytes()?.is_empty(),
            Shape::Special(Special::Time | Special::MicroTime) if omits_zero => {
                read_time(wire.bytes()?, Precision::Micro)? == Instant::ZERO
            }
            Shape::Wrapped(_) => wire.bytes()?.is_empty(),
            _ if omits_zero => return Err(NeedsSlowPath),
            _ => false,
        })
    }

    fn map(&mut self, inner: ShapeId, wire: &mut WireReader<'a>) -> WalkResult {
        self.out.push(b'{');
        let mut before: Option<&[u8]> = None;
        while !wire.is_done() {
            wire.tag("")?;
            let mut entry = WireReader::new(wire.bytes()?);
            if entry.tag("")?.number != 1 {
                return Err(NeedsSlowPath);
            }
            let name = entry.bytes()?;
            if before.is_some_and(|before| before >= name) {
                return Err(NeedsSlowPath);
            }
            if before.is_some() {
                self.out.push(b',');
            }
            before = Some(name);
            self.text(name);
            self.out.push(b':');
            let tag = entry.tag("")?;
            if tag.number != 2 || tag.wire != wire_type(self.schema.table.shape(inner)) {
                return Err(NeedsSlowPath);
            }
            // Offsets count from the beginning of all data.
            let end = wire.at;
            let at = end - (entry.data.len() - entry.at);
            let mut value = WireReader { data: &self.data[..end], at };
            self.one(inner, &mut value)?;
            if !value.is_done() {
                return Err(NeedsSlowPath);
            }
        }
        self.out.push(b'}');
        Ok(())
    }

    pub(super) fn text(&mut self, bytes: &[u8]) {
        match std::str::from_utf8(bytes) {
            Ok(text) => write_string(text, self.out),
            Err(_) => write_string(&replaced(bytes), self.out),
        }
    }

    /// Writes the value the cursor is at, which lies in `self.data`.
    fn one(&mut self, id: ShapeId, wire: &mut WireReader<'a>) -> WalkResult {
        let table = self.schema.table;
        match table.shape(id) {
            Shape::Bool => {
                let text: &[u8] = if wire.varint()? == 0 { b"false" } else { b"true" };
                self.out.extend_from_slice(text);
            }
            Shape::Int32 => write_int(i64::from(wire.varint()? as i32), self.out),
            Shape::Int64 => write_int(wire.varint()? as i64, self.out),
            Shape::Uint8 => write_int(i64::from(wire.varint()? as u8), self.out),
            Shape::Uint32 => write_int(i64::from(wire.varint()? as u32), self.out),
            Shape::Uint64 => self.out.extend_from_slice(wire.varint()?.to_string().as_bytes()),
            Shape::Float64 => write_float(f64::from_bits(wire.fixed64()?), self.out),
            Shape::String => {
                let bytes = wire.bytes()?;
                self.text(bytes);
            }
            Shape::Bytes => write_bytes(wire.bytes()?, self.out),
            Shape::Struct(inner) => {
                let (from, to) = wire.range()?;
                self.structure(inner, from, to, "")?;
            }
            Shape::Special(special) => {
                let data = wire.bytes()?;
                self.special(special, data)?;
            }
            Shape::Wrapped(list) => {
                let Shape::List(inner) = table.shape(list) else { return Err(NeedsSlowPath) };
                let (from, to) = wire.range()?;
                let mut items = WireReader { data: &self.data[..to], at: from };
                self.out.push(b'[');
                let first = self.out.len();
                while !items.is_done() {
                    if items.tag("")?.number != 1 {
                        return Err(NeedsSlowPath);
                    }
                    if self.out.len() > first {
                        self.out.push(b',');
                    }
                    self.one(inner, &mut items)?;
                }
                self.out.push(b']');
            }
            Shape::Pointer(inner) => self.one(inner, wire)?,
            Shape::List(_) | Shape::Map(_) | Shape::Any => return Err(NeedsSlowPath),
        }
        Ok(())
    }
}
