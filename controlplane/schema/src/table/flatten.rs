//! Puts the fields of embedded structs where JSON shows them: in the parent, at the place of the embedded one.
//!
//! # Invariants
//! - Members keep Go's order.
//! - A name nearer to the struct hides one that is deeper, as Go does.
//!
//! Source: Go, encoding/json, `typeFields`.

use super::{Field, Member, ProtoField, Shape, Table, TypeId};

/// Fills [`Table::members`] and [`Table::proto_fields`].
pub(super) fn all(table: &mut Table) {
    for at in 0..table.types.len() {
        let id = TypeId(at as u16);
        let from = table.members.len() as u32;
        let mut found = Vec::new();
        collect(table, id, None, 0, &mut found);
        let nearest = |field: &Field| {
            let same = found.iter().filter(|(_, _, member)| table.field(*member).name == field.name);
            same.map(|(depth, ..)| *depth).min()
        };
        let kept: Vec<Member> = found
            .iter()
            .filter(|(depth, _, member)| nearest(table.field(*member)) == Some(*depth))
            .map(|(_, _, member)| *member)
            .collect();
        table.members.extend(kept);
        table.types[at].members = (from, table.members.len() as u32);
    }
    for at in 0..table.types.len() {
        let id = TypeId(at as u16);
        number(table, id);
        table.types[at].always_emitted = always(table, id);
    }
}

/// Bit set of the members that JSON emits even if they are unset.
fn always(table: &Table, id: TypeId) -> u64 {
    let members = table.members(id);
    if members.len() > 64 {
        return u64::MAX;
    }
    let shown = |field: &Field| {
        let struct_like = matches!(table.shape(field.shape), Shape::Struct(_) | Shape::Special(_));
        !(field.omits_zero() || (field.omits_empty() && !struct_like))
    };
    let bits = members.iter().enumerate().map(|(at, &member)| u64::from(shown(table.field(member))) << at);
    bits.fold(0, |all, bit| all | bit)
}

/// Orders the fields of a struct by their numbers. The members of an embedded struct are contiguous and in order, so the
/// index of the first is enough to find the others; a test checks this for all data.
fn number(table: &mut Table, id: TypeId) {
    let (first, end) = table.type_of(id).fields;
    let members = table.members(id);
    let mut numbered: Vec<ProtoField> = (first..end)
        .filter(|&at| table.fields[at as usize].number != 0)
        .map(|at| {
            let field = &table.fields[at as usize];
            let leads = match table.shape(field.shape) {
                Shape::Struct(inner) if field.is_inline() => {
                    table.members(inner).first().map(|member| member.field)
                }
                _ => Some(at),
            };
            let member = members.iter().position(|member| Some(member.field) == leads);
            ProtoField { field: at, member: member.unwrap_or_default() as u16 }
        })
        .collect();
    numbered.sort_by_key(|known| table.fields[known.field as usize].number);
    let from = table.proto_fields.len() as u32;
    table.proto_fields.extend(numbered);
    table.types[id.0 as usize].numbered = (from, table.proto_fields.len() as u32);
}

fn collect(
    table: &Table,
    id: TypeId,
    through: Option<u32>,
    depth: u8,
    found: &mut Vec<(u8, TypeId, Member)>,
) {
    let (from, to) = table.type_of(id).fields;
    for at in from..to {
        let field = &table.fields[at as usize];
        if !field.is_inline() {
            found.push((depth, id, Member { field: at, embedded_in: through }));
            continue;
        }
        let mut shape = table.shape(field.shape);
        if let Shape::Pointer(inner) = shape {
            shape = table.shape(inner);
        }
        if let Shape::Struct(inner) = shape {
            collect(table, inner, Some(at), depth + 1, found);
        }
    }
}
