//! Decodes the bytes of a YAML text: UTF-8, or UTF-16 after a byte order mark.
//!
//! # Invariants
//! - The readable part has only characters that YAML allows, so no NUL.
//! - Go's library decodes 512 bytes at a time, and only when it needs them. So a fault hides its whole block, and is no error
//!   if the first document ends before that block.
//!
//! Source: go.yaml.in/yaml/v2, readerc.go.

use std::borrow::Cow;

/// The size of the input buffer of Go's library.
const BLOCK_BYTES: usize = 512;

/// A decoded text.
pub(super) struct Source<'a> {
    /// All characters, without the byte order mark; U+FFFD stands for invalid bytes.
    pub(super) text: Cow<'a, str>,
    /// The length of the part before the first block with a fault.
    readable_bytes: usize,
    /// The first fault.
    pub(super) fault: Option<&'static str>,
}

/// A character and its width in the input.
type Decoded = Result<(char, usize), Fault>;

enum Fault {
    /// The bytes end within a character.
    Incomplete(&'static str),
    Invalid(&'static str),
}

impl<'a> Source<'a> {
    pub(super) fn new(data: &'a [u8]) -> Source<'a> {
        let from = match data {
            [0xff, 0xfe, ..] => return Source::decode(data, 2, 2, |rest| utf16(rest, u16::from_le_bytes)),
            [0xfe, 0xff, ..] => return Source::decode(data, 2, 2, |rest| utf16(rest, u16::from_be_bytes)),
            [0xef, 0xbb, 0xbf, ..] => 3,
            _ => 0,
        };
        match std::str::from_utf8(&data[from..]) {
            Ok(text) if text.chars().all(is_allowed) => {
                Source { text: Cow::Borrowed(text), readable_bytes: text.len(), fault: None }
            }
            _ => Source::decode(data, from, 1, utf8),
        }
    }

    /// The part that the scanner may read without meeting the fault.
    pub(super) fn readable(&self) -> &str {
        &self.text[..self.readable_bytes]
    }

    fn decode(data: &[u8], from: usize, unit_bytes: usize, next: impl Fn(&[u8]) -> Decoded) -> Source<'a> {
        let mut text = String::with_capacity(data.len());
        let (mut at, mut block_end) = (from, data.len().min(BLOCK_BYTES));
        let mut block_start_in_text = 0;
        let mut first_fault = None;
        while at < data.len() {
            let (sign, width) = match next(&data[at..block_end]) {
                Ok((sign, width)) => {
                    if !is_allowed(sign) {
                        first_fault
                            .get_or_insert((block_start_in_text, "control characters are not allowed"));
                    }
                    (sign, width)
                }
                Err(Fault::Incomplete(_)) if block_end < data.len() => {
                    (block_end, block_start_in_text) = (data.len().min(at + BLOCK_BYTES), text.len());
                    continue;
                }
                Err(Fault::Incomplete(problem)) => {
                    first_fault.get_or_insert((text.len(), problem));
                    (char::REPLACEMENT_CHARACTER, unit_bytes)
                }
                Err(Fault::Invalid(problem)) => {
                    first_fault.get_or_insert((block_start_in_text, problem));
                    (char::REPLACEMENT_CHARACTER, unit_bytes)
                }
            };
            text.push(sign);
            at += width;
        }
        let readable_bytes = first_fault.map_or(text.len(), |(bytes, _)| bytes);
        Source { text: Cow::Owned(text), readable_bytes, fault: first_fault.map(|(_, problem)| problem) }
    }
}

fn is_allowed(sign: char) -> bool {
    matches!(sign, ' '..='~' | '\t' | '\n' | '\r' | '\u{85}' | '\u{a0}'..='\u{fffd}' | '\u{10000}'..)
}

fn utf8(bytes: &[u8]) -> Decoded {
    const INCOMPLETE: Fault = Fault::Incomplete("incomplete UTF-8 octet sequence");
    let lead = *bytes.first().ok_or(INCOMPLETE)?;
    let (width, least) = match lead.leading_ones() {
        0 => return Ok((char::from(lead), 1)),
        2 => (2, 0x80),
        3 => (3, 0x800),
        4 => (4, 0x1_0000),
        _ => return Err(Fault::Invalid("invalid leading UTF-8 octet")),
    };
    let trailing = bytes.get(1..width).ok_or(INCOMPLETE)?;
    if trailing.iter().any(|byte| byte.leading_ones() != 1) {
        return Err(Fault::Invalid("invalid trailing UTF-8 octet"));
    }
    let high = u32::from(lead & (0x7f >> width));
    let code = trailing.iter().fold(high, |code, byte| code << 6 | u32::from(byte & 0x3f));
    if code < least {
        return Err(Fault::Invalid("invalid length of a UTF-8 sequence"));
    }
    char::from_u32(code).map(|sign| (sign, width)).ok_or(Fault::Invalid("invalid Unicode character"))
}

fn utf16(bytes: &[u8], unit_of: fn([u8; 2]) -> u16) -> Decoded {
    let unit = |at: usize| bytes.get(at..at + 2).map(|two| unit_of([two[0], two[1]]));
    let first = unit(0).ok_or(Fault::Incomplete("incomplete UTF-16 character"))?;
    if let Some(sign) = char::from_u32(first.into()) {
        return Ok((sign, 2));
    }
    if first >= 0xdc00 {
        return Err(Fault::Invalid("unexpected low surrogate area"));
    }
    let second = unit(2).ok_or(Fault::Incomplete("incomplete UTF-16 surrogate pair"))?;
    match char::decode_utf16([first, second]).next() {
        Some(Ok(sign)) => Ok((sign, 4)),
        _ => Err(Fault::Invalid("expected low surrogate area")),
    }
}
