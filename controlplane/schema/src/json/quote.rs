//! Strings in JSON and in error texts: Go's way to quote, to unquote and to compact.
//!
//! # Invariants
//! - `<`, `>`, `&`, U+2028 and U+2029 are always escaped, as Go's encoder does by default.
//!
//! Source: Go, encoding/json and strconv.

use std::borrow::Cow;

use base64::Engine;

use crate::text::replaced;

/// The text of a JSON string whose quotes were taken off. The syntax has been checked.
pub(crate) fn unquote(inside: &[u8]) -> Cow<'_, str> {
    if !inside.contains(&b'\\') {
        return match std::str::from_utf8(inside) {
            Ok(text) => Cow::Borrowed(text),
            Err(_) => Cow::Owned(replaced(inside)),
        };
    }
    let mut out = String::with_capacity(inside.len());
    let mut rest = inside;
    while let Some(at) = rest.iter().position(|&byte| byte == b'\\') {
        push_lossy(&rest[..at], &mut out);
        rest = &rest[at + 1..];
        let Some((&escape, after)) = rest.split_first() else { break };
        rest = after;
        match escape {
            b'b' => out.push('\u{8}'),
            b'f' => out.push('\u{c}'),
            b'n' => out.push('\n'),
            b'r' => out.push('\r'),
            b't' => out.push('\t'),
            b'u' => {
                let unit = hex(rest);
                rest = rest.get(4..).unwrap_or_default();
                let second = rest.strip_prefix(b"\\u").map(hex);
                match (unit, second) {
                    (0xd800..0xdc00, Some(low @ 0xdc00..0xe000)) => {
                        let code = 0x10000 + ((unit - 0xd800) << 10) + (low - 0xdc00);
                        out.push(char::from_u32(code).unwrap_or('\u{fffd}'));
                        rest = &rest[6..];
                    }
                    _ => out.push(char::from_u32(unit).unwrap_or('\u{fffd}')),
                }
            }
            other => out.push(char::from(other)),
        }
    }
    push_lossy(rest, &mut out);
    Cow::Owned(out)
}

fn push_lossy(bytes: &[u8], out: &mut String) {
    match std::str::from_utf8(bytes) {
        Ok(text) => out.push_str(text),
        Err(_) => out.push_str(&replaced(bytes)),
    }
}

fn hex(digits: &[u8]) -> u32 {
    let digits = digits.iter().take(4);
    digits.fold(0, |sum, &digit| sum * 16 + char::from(digit).to_digit(16).unwrap_or_default())
}

/// Bytes that need no escape in a JSON string.
const PLAIN: [bool; 256] = {
    let mut plain = [true; 256];
    let mut at = 0;
    while at < 0x20 {
        plain[at] = false;
        at += 1;
    }
    let escaped = [b'"', b'\\', b'<', b'>', b'&', 0xe2];
    let mut at = 0;
    while at < escaped.len() {
        plain[escaped[at] as usize] = false;
        at += 1;
    }
    plain
};

/// Writes a JSON string with its quotes.
pub fn write_string(text: &str, out: &mut Vec<u8>) {
    out.push(b'"');
    let bytes = text.as_bytes();
    let mut from = 0;
    let mut at = 0;
    loop {
        at += plain_bytes(&bytes[at..]);
        let Some(&byte) = bytes.get(at) else { break };
        if byte == 0xe2 {
            // U+2028 and U+2029 end a line in JavaScript.
            if bytes[at..].starts_with(&[0xe2, 0x80]) && matches!(bytes.get(at + 2), Some(0xa8 | 0xa9)) {
                out.extend_from_slice(&bytes[from..at]);
                out.extend_from_slice(if bytes[at + 2] == 0xa8 { b"\\u2028" } else { b"\\u2029" });
                at += 3;
                from = at;
            } else {
                at += 1;
            }
            continue;
        }
        out.extend_from_slice(&bytes[from..at]);
        escape(byte, out);
        at += 1;
        from = at;
    }
    out.extend_from_slice(&bytes[from..]);
    out.push(b'"');
}

/// How many bytes from the first on need no escape. Sixteen at a time are looked at without a branch, which the
/// compiler turns into vector instructions.
fn plain_bytes(bytes: &[u8]) -> usize {
    let mut count = 0;
    for chunk in bytes.chunks_exact(16) {
        let plain = |byte: u8| {
            (byte >= 0x20)
                & (byte != b'"')
                & (byte != b'\\')
                & (byte != b'<')
                & (byte != b'>')
                & (byte != b'&')
                & (byte != 0xe2)
        };
        if !chunk.iter().fold(true, |all, &byte| all & plain(byte)) {
            break;
        }
        count += 16;
    }
    count + bytes[count..].iter().take_while(|&&byte| PLAIN[usize::from(byte)]).count()
}

fn escape(byte: u8, out: &mut Vec<u8>) {
    let short = match byte {
        b'"' => b'"',
        b'\\' => b'\\',
        0x08 => b'b',
        0x0c => b'f',
        b'\n' => b'n',
        b'\r' => b'r',
        b'\t' => b't',
        _ => {
            const HEX: &[u8; 16] = b"0123456789abcdef";
            out.extend_from_slice(b"\\u00");
            out.push(HEX[usize::from(byte >> 4)]);
            out.push(HEX[usize::from(byte & 15)]);
            return;
        }
    };
    out.extend_from_slice(&[b'\\', short]);
}

/// Writes bytes as base64 with quotes.
pub(crate) fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    let engine = base64::engine::general_purpose::STANDARD;
    out.push(b'"');
    let from = out.len();
    out.resize(from + bytes.len().div_ceil(3) * 4, 0);
    // The room is exactly what the encoding takes.
    let written = engine.encode_slice(bytes, &mut out[from..]).unwrap_or_default();
    out.truncate(from + written);
    out.push(b'"');
}

/// Writes raw JSON without whitespace, escaped as [`write_string`] does.
pub fn compact(raw: &[u8], out: &mut Vec<u8>) {
    // Most raw JSON is compact already; that of managed fields always is.
    if is_compact(raw) {
        out.extend_from_slice(raw);
        return;
    }
    let mut inside = false;
    let mut at = 0;
    while at < raw.len() {
        let byte = raw[at];
        at += 1;
        match byte {
            b'"' => inside = !inside,
            b'\\' if inside => {
                out.push(byte);
                out.extend(raw.get(at));
                at += 1;
                continue;
            }
            b'<' | b'>' | b'&' => {
                escape(byte, out);
                continue;
            }
            0xe2 if raw[at..].starts_with(&[0x80]) && matches!(raw.get(at + 1), Some(0xa8 | 0xa9)) => {
                out.extend_from_slice(if raw[at + 1] == 0xa8 { b"\\u2028" } else { b"\\u2029" });
                at += 2;
                continue;
            }
            b' ' | b'\t' | b'\r' | b'\n' if !inside => continue,
            _ => {}
        }
        out.push(byte);
    }
}

/// Whether there is certainly nothing to change. Pieces of a fixed length are looked at without a branch, which the compiler
/// turns into vector instructions.
fn is_compact(raw: &[u8]) -> bool {
    // Whitespace is all that valid JSON has up to the space; `<` and `>` differ in one bit.
    let changes = |byte: u8| (byte <= b' ') | (byte & 0xfd == b'<') | (byte == b'&') | (byte == 0xe2);
    let (pieces, rest) = raw.as_chunks::<64>();
    let any = |piece: &[u8]| piece.iter().fold(false, |any, &byte| any | changes(byte));
    !pieces.iter().any(|piece| any(piece)) && !any(rest)
}

/// JSON without spaces, escaped as Go's encoder does.
pub fn compacted(raw: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(raw.len());
    compact(raw, &mut out);
    out
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn quoted(text: &str) -> String {
        let mut out = Vec::new();
        write_string(text, &mut out);
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn escapes_as_go_does() {
        assert_eq!(
            quoted("a\"\\\n\u{1}<&>é\u{2028}\u{2014}"),
            r#""a\"\\\n\u0001\u003c\u0026\u003eé\u2028—""#
        );
        assert_eq!(unquote(br"\ud83d\ude00\ud83d\u00e9\/\q"), "😀\u{fffd}é/q");
        assert_eq!(unquote(b"a\xffb\xe2\x82"), "a\u{fffd}b\u{fffd}\u{fffd}");
    }

    #[test]
    fn compacts_outside_strings_only() {
        let mut out = Vec::new();
        compact(b"{ \"a b\" :\n [1, \"\\\" <\"] }", &mut out);
        assert_eq!(out, br#"{"a b":[1,"\" \u003c"]}"#);
    }

    proptest! {
        #[test]
        fn a_written_string_is_read_back(text in any::<String>()) {
            let written = quoted(&text);
            prop_assert_eq!(unquote(&written.as_bytes()[1..written.len() - 1]), text.as_str());
        }
    }
}
