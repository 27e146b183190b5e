//! The two fields that the connection for small requests reads from the header block of a response.
//!
//! Source: RFC 7541.

use std::time::Duration;

/// The instruction that sets the size of the dynamic table to zero.
pub(super) const NO_TABLE: u8 = 0x20;
/// The values of the entries 8 to 14, whose name is `:status`.
const STATUSES: [u16; 7] = [200, 204, 206, 304, 400, 404, 500];
/// The name's entry in the static table.
const RETRY_AFTER: usize = 53;

/// The status of a response, which is the first field of its block.
pub(super) fn status(mut block: &[u8]) -> Option<u16> {
    while let [NO_TABLE, rest @ ..] = block {
        block = rest;
    }
    let value = match block {
        [entry @ 0x88..=0x8e, ..] => return Some(STATUSES[usize::from(entry - 0x88)]),
        [0x08..=0x0e | 0x18..=0x1e | 0x48..=0x4e, value @ ..] => value,
        [0x00 | 0x10 | 0x40, named @ ..] => {
            // The name as it is, or in the Huffman code.
            named.strip_prefix(b"\x07:status").or_else(|| named.strip_prefix(b"\x85\xb8\x84\x8d\x36\xa3"))?
        }
        _ => return None,
    };
    number(value).filter(|status| (100..1000).contains(status))
}

/// The value of `retry-after`. Without a table every field is a whole static entry, or has its value in the block.
pub(super) fn retry_after(mut block: &[u8]) -> Option<Duration> {
    loop {
        let (mask, has_value) = match block.first()? {
            0x80.. => (0x7f, false),
            0x40.. => (0x3f, true),
            0x20.. => (0x1f, false),
            _ => (0x0f, true),
        };
        let name = take_integer(&mut block, mask)?;
        if has_value {
            if name == RETRY_AFTER || name == 0 && take_string(&mut block)? == b"retry-after" {
                return Some(Duration::from_secs(number(block)?.into()));
            }
            take_string(&mut block)?;
        }
    }
}

/// A number below 2^21 that begins in the bits `mask` of a byte.
fn take_integer(block: &mut &[u8], mask: u8) -> Option<usize> {
    let mut number = usize::from(block.split_off_first()? & mask);
    if number < mask.into() {
        return Some(number);
    }
    for shift in [0, 7, 14] {
        let byte = block.split_off_first()?;
        number += usize::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// The bytes of a string, plain or in the Huffman code.
fn take_string<'a>(block: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_integer(block, 0x7f)?;
    block.split_off(..length)
}

/// The decimal number in the string that `block` begins with.
fn number(mut block: &[u8]) -> Option<u16> {
    let is_plain = *block.first()? < 0x80;
    let text = take_string(&mut block)?;
    if is_plain {
        return str::from_utf8(text).ok()?.parse().ok();
    }
    // In the Huffman code the digits 0 to 2 are these numbers in five bits, and 3 to 9 are 25 to 31 in six. Ones fill it up.
    let mut padded = [0xff; 4];
    padded.get_mut(..text.len())?.copy_from_slice(text);
    let mut bits = u32::from_be_bytes(padded);
    let mut number = None;
    while bits != u32::MAX {
        let (digit, length) = match (bits >> 27, bits >> 26) {
            (digit @ 0..=2, _) => (digit, 5),
            (_, code @ 25..=31) => (code - 22, 6),
            _ => return None,
        };
        bits = !(!bits << length);
        number = Some(number.unwrap_or(0) * 10 + digit);
    }
    number?.try_into().ok()
}
