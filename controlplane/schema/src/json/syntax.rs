//! Checks that bytes are one JSON value, with the error texts of Go's scanner.
//!
//! # Invariants
//! - No recursion.
//!
//! Source: Go, encoding/json, scanner.go.

use crate::go::quoted;

/// The nesting limit of Go's scanner.
const DEPTH_MAX: usize = 10_000;

/// What the scanner expects next.
#[derive(Clone, Copy, PartialEq)]
enum Expect {
    Value,
    ValueOrEnd,
    Key,
    KeyOrEnd,
    Colon,
    CommaOrEnd,
    Nothing,
}

/// Checks one value and nothing after it.
///
/// # Errors
/// The text of Go's syntax error.
pub fn check(data: &[u8]) -> Result<(), String> {
    // One bit of information per open bracket: whether it is an object's.
    let mut open: Vec<bool> = Vec::new();
    let mut expect = Expect::Value;
    let mut at = 0;
    loop {
        while data.get(at).is_some_and(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n')) {
            at += 1;
        }
        let Some(&byte) = data.get(at) else {
            return if expect == Expect::Nothing { Ok(()) } else { Err(end()) };
        };
        match expect {
            Expect::Value | Expect::ValueOrEnd => match byte {
                b'{' | b'[' => {
                    open.push(byte == b'{');
                    if open.len() > DEPTH_MAX {
                        return Err(invalid(byte, "exceeded max depth"));
                    }
                    expect = if byte == b'{' { Expect::KeyOrEnd } else { Expect::ValueOrEnd };
                    at += 1;
                    continue;
                }
                b']' if expect == Expect::ValueOrEnd => {
                    open.pop();
                    at += 1;
                }
                b'"' => at = string(data, at)?,
                b'-' | b'0'..=b'9' => at = number(data, at)?,
                b't' => at = literal(data, at, "true")?,
                b'f' => at = literal(data, at, "false")?,
                b'n' => at = literal(data, at, "null")?,
                _ => return Err(invalid(byte, "looking for beginning of value")),
            },
            Expect::Key | Expect::KeyOrEnd => match byte {
                b'"' => {
                    at = string(data, at)?;
                    expect = Expect::Colon;
                    continue;
                }
                b'}' if expect == Expect::KeyOrEnd => {
                    open.pop();
                    at += 1;
                }
                _ => return Err(invalid(byte, "looking for beginning of object key string")),
            },
            Expect::Colon if byte == b':' => {
                expect = Expect::Value;
                at += 1;
                continue;
            }
            Expect::Colon => return Err(invalid(byte, "after object key")),
            Expect::CommaOrEnd => {
                let object = open.last() == Some(&true);
                match (byte, object) {
                    (b',', _) => {
                        expect = if object { Expect::Key } else { Expect::Value };
                        at += 1;
                        continue;
                    }
                    (b'}', true) | (b']', false) => {
                        open.pop();
                        at += 1;
                    }
                    (_, true) => return Err(invalid(byte, "after object key:value pair")),
                    (_, false) => return Err(invalid(byte, "after array element")),
                }
            }
            Expect::Nothing => return Err(invalid(byte, "after top-level value")),
        }
        expect = if open.is_empty() { Expect::Nothing } else { Expect::CommaOrEnd };
    }
}

fn end() -> String {
    "unexpected end of JSON input".to_owned()
}

/// Where the data ends Go's scanner is given a space, to see whether a token may end there.
fn byte_or_space(data: &[u8], at: usize) -> u8 {
    data.get(at).copied().unwrap_or(b' ')
}

fn invalid(byte: u8, context: &str) -> String {
    let shown = match byte {
        b'\'' => r"\'".to_owned(),
        b'"' => "\"".to_owned(),
        _ => {
            let quoted = quoted(&char::from(byte).to_string());
            quoted[1..quoted.len() - 1].to_owned()
        }
    };
    format!("invalid character '{shown}' {context}")
}

/// Past the closing quote.
fn string(data: &[u8], at: usize) -> Result<usize, String> {
    let mut at = at + 1;
    loop {
        match data.get(at).copied().ok_or_else(end)? {
            b'"' => return Ok(at + 1),
            b'\\' => {
                at += 1;
                match byte_or_space(data, at) {
                    b'b' | b'f' | b'n' | b'r' | b't' | b'\\' | b'/' | b'"' => at += 1,
                    b'u' => {
                        for offset in 1..=4 {
                            let byte = byte_or_space(data, at + offset);
                            if !byte.is_ascii_hexdigit() {
                                return Err(invalid(byte, "in \\u hexadecimal character escape"));
                            }
                        }
                        at += 5;
                    }
                    byte => return Err(invalid(byte, "in string escape code")),
                }
            }
            byte if byte < 0x20 => return Err(invalid(byte, "in string literal")),
            _ => at += 1,
        }
    }
}

/// Past the last byte of the number.
fn number(data: &[u8], mut at: usize) -> Result<usize, String> {
    let digits = |mut at: usize| {
        while data.get(at).is_some_and(u8::is_ascii_digit) {
            at += 1;
        }
        at
    };
    let digit = |at: usize, context: &str| match byte_or_space(data, at) {
        byte if byte.is_ascii_digit() => Ok(()),
        byte => Err(invalid(byte, context)),
    };
    if data[at] == b'-' {
        at += 1;
        digit(at, "in numeric literal")?;
    }
    at = if data[at] == b'0' { at + 1 } else { digits(at) };
    if data.get(at) == Some(&b'.') {
        digit(at + 1, "after decimal point in numeric literal")?;
        at = digits(at + 1);
    }
    if matches!(data.get(at), Some(b'e' | b'E')) {
        at += 1;
        if matches!(data.get(at), Some(b'+' | b'-')) {
            at += 1;
        }
        digit(at, "in exponent of numeric literal")?;
        at = digits(at);
    }
    Ok(at)
}

fn literal(data: &[u8], at: usize, word: &str) -> Result<usize, String> {
    for (offset, wanted) in word.bytes().enumerate() {
        let byte = byte_or_space(data, at + offset);
        if byte != wanted {
            let context = format!("in literal {word} (expecting '{}')", char::from(wanted));
            return Err(invalid(byte, &context));
        }
    }
    Ok(at + word.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_of(text: &str) -> String {
        check(text.as_bytes()).expect_err(text)
    }

    #[test]
    fn accepts_valid_json() {
        for text in ["{}", " [1, -0.5e+3, \"a\\u00e9\", null, true, {\"a\":{}}] ", "12", "\"x\""] {
            assert_eq!(check(text.as_bytes()), Ok(()), "{text}");
        }
    }

    #[test]
    fn errors_match_go() {
        assert_eq!(error_of(""), "unexpected end of JSON input");
        assert_eq!(error_of("{\"a\" 1}"), "invalid character '1' after object key");
        assert_eq!(error_of("[1,]"), "invalid character ']' looking for beginning of value");
        assert_eq!(
            error_of("{\"a\":1,}"),
            "invalid character '}' looking for beginning of object key string"
        );
        assert_eq!(error_of("nul\u{e9}"), "invalid character 'Ã' in literal null (expecting 'l')");
        assert_eq!(error_of("tru"), "invalid character ' ' in literal true (expecting 'e')");
        assert_eq!(error_of("\"a"), "unexpected end of JSON input");
        assert_eq!(error_of("01"), "invalid character '1' after top-level value");
        assert_eq!(error_of("\"\n\""), "invalid character '\\n' in string literal");
        assert_eq!(error_of(&"[".repeat(10_001)), "invalid character '[' exceeded max depth");
    }
}
