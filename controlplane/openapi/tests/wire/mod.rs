//! Schemaless protobuf parsing, to compare two encoders.
#![allow(dead_code, reason = "each test needs some of it")]

/// The fields of a message by their numbers, and so in all messages of it: writers are free in their order.
pub(crate) fn sorted(bytes: &[u8]) -> Vec<u8> {
    fields(bytes).map_or_else(
        || bytes.to_vec(),
        |mut fields| {
            fields.sort_by_key(|(key, _)| *key);
            let written = |(key, value): (u64, &[u8])| {
                [vec![key as u8], if key & 7 == 2 { sorted(value) } else { value.to_vec() }].concat()
            };
            fields.into_iter().flat_map(written).collect()
        },
    )
}

/// The fields of bytes that are a message, with their keys: number and type.
pub(crate) fn fields(mut rest: &[u8]) -> Option<Vec<(u64, &[u8])>> {
    let mut found = Vec::new();
    while !rest.is_empty() {
        let key = varint(&mut rest)?;
        let length = match key & 7 {
            0 => rest.iter().position(|byte| byte & 0x80 == 0)? + 1,
            1 => 8,
            2 => varint(&mut rest)? as usize,
            _ => return None,
        };
        let (value, behind) = rest.split_at_checked(length)?;
        rest = behind;
        found.push((key, value));
    }
    Some(found)
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    let end = rest.iter().position(|byte| byte & 0x80 == 0)?;
    let (read, behind) = rest.split_at(end + 1);
    *rest = behind;
    Some(read.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}
