//! The types of keys and values, which the kernel only stores for nft.
//!
//! # Invariants
//! - nft can list our sets and load the listing again. Administrators save their firewall that way, and one set that fails to load
//!   would leave the machine without any rule.
//!
//! Source: nftables 1.0.6, `include/datatype.h`, and the user data that it sends for a map that is declared with `typeof`.

use super::{Field, Side};
use crate::ip::Family;

/// The number of a type: six bits per field.
pub(super) fn number(fields: &[Field], family: Family) -> u32 {
    let number = |field: &Field| match field {
        Field::Address(_) => family.choose(7, 8),
        Field::Protocol => 12,
        Field::Port => 13,
        Field::Random(_) => 4,
    };
    fields.iter().fold(0, |all, field| all << 6 | number(field))
}

/// The user data `typeof KEY : VALUE`, if the key needs it: the type of a random number has no name to declare.
pub(super) fn declaration(key: &[Field], value: &[Field], family: Family) -> Option<Vec<u8>> {
    const CONCATENATION: u32 = 13;
    let concatenation = |fields: &[Field]| {
        let parts = (0..).zip(fields).flat_map(|(index, field)| entry(index, &describe(*field, family)));
        expression(CONCATENATION, &parts.collect::<Vec<u8>>())
    };
    let is_needed = key.iter().any(|field| matches!(field, Field::Random(_)));
    // The byte orders, which a concatenation leaves open, and the two expressions.
    is_needed
        .then(|| [numbers(&[0, 0]), entry(3, &concatenation(key)), entry(4, &concatenation(value))].concat())
}

/// One entry of user data.
pub(super) fn entry(kind: u8, value: &[u8]) -> Vec<u8> {
    [&[kind, u8::try_from(value.len()).expect("user data are short")], value].concat()
}

fn describe(field: Field, family: Family) -> Vec<u8> {
    const PAYLOAD: u32 = 7;
    const META: u32 = 9;
    const NUMGEN: u32 = 23;
    // A payload is a header and the number of its field.
    let (header, source) = family.choose((12, 11), (13, 8));
    match field {
        Field::Address(side) => {
            expression(PAYLOAD, &numbers(&[header, source + u32::from(side == Side::Destination)]))
        }
        Field::Protocol => expression(META, &numbers(&[16])),
        Field::Port => expression(PAYLOAD, &numbers(&[11, 2])),
        Field::Random(count) => expression(NUMGEN, &numbers(&[1, count, 0])),
    }
}

fn expression(kind: u32, data: &[u8]) -> Vec<u8> {
    [numbers(&[kind]), entry(1, data)].concat()
}

/// Entries of the kinds 0, 1 and so on.
fn numbers(values: &[u32]) -> Vec<u8> {
    (0..).zip(values).flat_map(|(kind, value)| entry(kind, &value.to_ne_bytes())).collect()
}
