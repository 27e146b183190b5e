//! Unescapes string and bytes literals.
//!
//! # Invariants
//! - The lexer has checked the escapes' syntax; only invalid code points and Unicode escapes in bytes are rejected here.
//!
//! Source: cel-go, parser/unescape.go.

const UNABLE: &str = "unable to unescape string";

/// The bytes of a literal, which are UTF-8 unless it is one of bytes.
pub(super) fn unquote(literal: &str, is_bytes: bool) -> Result<Vec<u8>, &'static str> {
    let text = literal.replace("\r\n", "\n").replace('\r', "\n");
    let (raw, text) = match text.strip_prefix(['r', 'R']) {
        Some(rest) => (true, rest),
        None => (false, text.as_str()),
    };
    let quotes =
        if text.len() >= 6 && (text.starts_with("'''") || text.starts_with("\"\"\"")) { 3 } else { 1 };
    let inner = text.get(quotes..text.len() - quotes).ok_or(UNABLE)?;
    if raw || !inner.contains('\\') {
        return Ok(inner.as_bytes().to_vec());
    }
    let mut out = Vec::with_capacity(inner.len());
    let mut rest = inner;
    while let Some(character) = rest.chars().next() {
        if character == '\\' {
            rest = escape(&rest[1..], is_bytes, &mut out)?;
        } else {
            out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            rest = &rest[character.len_utf8()..];
        }
    }
    Ok(out)
}

fn escape<'a>(text: &'a str, is_bytes: bool, out: &mut Vec<u8>) -> Result<&'a str, &'static str> {
    let (&first, _) = text.as_bytes().split_first().ok_or(UNABLE)?;
    let (digits, radix) = match first {
        b'x' | b'X' => (1..3, 16),
        b'u' | b'U' if is_bytes => return Err(UNABLE),
        b'u' => (1..5, 16),
        b'U' => (1..9, 16),
        b'0'..=b'3' => (0..3, 8),
        other => {
            out.push(match other {
                b'a' => 0x07,
                b'b' => 0x08,
                b'f' => 0x0c,
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                b'v' => 0x0b,
                other => other,
            });
            return Ok(&text[1..]);
        }
    };
    let end = digits.end;
    let number = u32::from_str_radix(text.get(digits).ok_or(UNABLE)?, radix).map_err(|_| UNABLE)?;
    if is_bytes {
        out.push(number as u8);
    } else {
        let character = char::from_u32(number).ok_or("invalid unicode code point")?;
        out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
    }
    Ok(&text[end..])
}
