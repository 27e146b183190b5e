//! Quoted strings in Go's syntax.

use std::fmt::Write as _;

/// A text in quotes, as `%q` prints it.
pub fn quoted(text: &str) -> String {
    quoted_bytes(text.as_bytes())
}

/// The same for bytes; those that are no UTF-8 become `\x..`.
pub fn quoted_bytes(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len() + 2);
    out.push('"');
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            quote(character, &mut out);
        }
        for byte in chunk.invalid() {
            write!(out, "\\x{byte:02x}").expect("writing to a string");
        }
    }
    out.push('"');
    out
}

fn quote(character: char, out: &mut String) {
    match character {
        '"' => out.push_str("\\\""),
        '\\' => out.push_str("\\\\"),
        '\u{7}' => out.push_str("\\a"),
        '\u{8}' => out.push_str("\\b"),
        '\u{c}' => out.push_str("\\f"),
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        '\u{b}' => out.push_str("\\v"),
        shown if is_printable(shown) => out.push(shown),
        hidden => {
            let number = u32::from(hidden);
            let written = match number {
                0..0x20 | 0x7f => write!(out, "\\x{number:02x}"),
                0..0x1_0000 => write!(out, "\\u{number:04x}"),
                _ => write!(out, "\\U{number:08x}"),
            };
            written.expect("writing to a string");
        }
    }
}

/// Whether a character has a picture. What merely extends the one before it is shown too, which Rust decides by what
/// stands in front.
pub fn is_printable(character: char) -> bool {
    if matches!(character, ' '..='~') {
        return true;
    }
    let mut buffer = [b'a'; 5];
    let bytes = 1 + character.encode_utf8(&mut buffer[1..]).len();
    let text = std::str::from_utf8(&buffer[..bytes]).expect("two characters");
    text.escape_debug().nth(1) == Some(character)
}

/// A text in quotes as the errors of Go's package time have it: every byte outside of printable ASCII becomes `\x..`.
pub fn quoted_ascii(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for byte in text.bytes() {
        match byte {
            b'"' | b'\\' => out.extend(['\\', char::from(byte)]),
            b' '..0x80 => out.push(char::from(byte)),
            _ => write!(out, "\\x{byte:02x}").expect("writing to a string"),
        }
    }
    out.push('"');
    out
}

/// Reads a quoted text at the start: its content, and what follows it.
pub fn unquote_prefix(text: &str) -> Option<(Vec<u8>, &str)> {
    if let Some(rest) = text.strip_prefix('`') {
        let end = rest.find('`')?;
        return Some((rest[..end].replace('\r', "").into_bytes(), &rest[end + 1..]));
    }
    let mut rest = text.strip_prefix('"')?;
    let mut out = Vec::new();
    loop {
        let character = rest.chars().next()?;
        rest = &rest[character.len_utf8()..];
        match character {
            '"' => return Some((out, rest)),
            '\n' => return None,
            '\\' => rest = unescape(rest, &mut out)?,
            other => out.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
}

/// What follows a backslash.
fn unescape<'a>(text: &'a str, out: &mut Vec<u8>) -> Option<&'a str> {
    let kind = text.chars().next()?;
    let rest = &text[kind.len_utf8()..];
    let number = |digits: usize, radix: u32| {
        let digits = rest.get(..digits).filter(|digits| digits.chars().all(|digit| digit.is_digit(radix)))?;
        u32::from_str_radix(digits, radix).ok()
    };
    let simple = match kind {
        'a' => 7,
        'b' => 8,
        'f' => 12,
        'n' => b'\n',
        'r' => b'\r',
        't' => b'\t',
        'v' => 11,
        '\\' => b'\\',
        '"' => b'"',
        'x' => {
            out.push(u8::try_from(number(2, 16)?).ok()?);
            return Some(&rest[2..]);
        }
        'u' | 'U' => {
            let digits = if kind == 'u' { 4 } else { 8 };
            let character = char::from_u32(number(digits, 16)?)?;
            out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            return Some(&rest[digits..]);
        }
        '0'..='7' => {
            let digits = text.get(..3).filter(|digits| digits.chars().all(|digit| digit.is_digit(8)))?;
            out.push(u8::try_from(u32::from_str_radix(digits, 8).ok()?).ok()?);
            return Some(&text[3..]);
        }
        _ => return None,
    };
    out.push(simple);
    Some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_those_of_go() {
        for (text, expected) in [
            ("", r#""""#),
            ("plain 'x'", r#""plain 'x'""#),
            ("a\"b\\c", r#""a\"b\\c""#),
            ("\u{7}\u{8}\u{c}\n\r\t\u{b}", r#""\a\b\f\n\r\t\v""#),
            ("\u{0}\u{1f}\u{7f}", r#""\x00\x1f\x7f""#),
            ("é世\u{301}", "\"é世\u{301}\""),
            ("\u{a0}\u{200b}\u{feff}", r#""\u00a0\u200b\ufeff""#),
            ("\u{1f600}\u{e0001}\u{10ffff}", "\"\u{1f600}\\U000e0001\\U0010ffff\""),
        ] {
            assert_eq!(quoted(text), expected, "{text:?}");
        }
        assert_eq!(quoted_bytes(b"bin\xff\x01"), r#""bin\xff\x01""#);
        assert_eq!(quoted_ascii("µ\"\\ \n\u{7f}"), "\"\\xc2\\xb5\\\"\\\\ \\x0a\u{7f}\"");
    }

    #[test]
    fn a_quoted_text_is_read_up_to_its_end() {
        let read = |text| unquote_prefix(text).map(|(content, rest)| (content, rest.to_owned()));
        assert_eq!(read(r#""a\"b" rest"#), Some((b"a\"b".to_vec(), " rest".to_owned())));
        assert_eq!(read(r#""\x41\101\u00e9""#), Some(("AAé".as_bytes().to_vec(), String::new())));
        assert_eq!(read("`raw\\n`)"), Some((b"raw\\n".to_vec(), ")".to_owned())));
        for broken in ["\"open", "\"\\q\"", "\"\\x4\"", "\"\\400\"", "plain", "\"a\nb\"", "\"\\ud800\""] {
            assert_eq!(read(broken), None, "{broken}");
        }
    }
}
