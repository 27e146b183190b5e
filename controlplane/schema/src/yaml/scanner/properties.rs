//! Scans anchors, aliases, tags and directives.
//!
//! # Invariants
//! - Names consist of ASCII letters, digits, `_` and `-`.
//! - A tag is bytes: its `%` escapes need only have the shape of UTF-8.
//!
//! Source: go.yaml.in/yaml/v2, scannerc.go.

use super::Token;
use super::cursor::Cursor;

const NO_WORD_END: &str = "did not find expected whitespace or line break";
const NO_URI: &str = "did not find expected tag URI";

fn is_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-')
}

/// Fails with `problem` unless a condition holds.
fn require(cursor: &Cursor<'_>, holds: bool, problem: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(cursor.error(problem)) }
}

/// The name after `&` or `*`.
pub(super) fn anchor<'a>(cursor: &mut Cursor<'a>) -> Result<&'a str, String> {
    cursor.skip(1);
    let name = cursor.take_while(is_name);
    let is_ended = cursor.ends_word(0) || b"?:,]}%@`".contains(&cursor.byte(0));
    require(cursor, is_ended && !name.is_empty(), "did not find expected alphabetic or numeric character")?;
    Ok(name)
}

/// A tag: `!<uri>`, `!handle!suffix`, `!suffix` or `!`.
pub(super) fn tag<'a>(cursor: &mut Cursor<'a>) -> Result<Token<'a>, String> {
    let token = if cursor.byte(1) == b'<' {
        cursor.skip(2);
        let suffix = uri(cursor)?;
        require(cursor, !suffix.is_empty(), NO_URI)?;
        require(cursor, cursor.byte(0) == b'>', "did not find the expected '>'")?;
        cursor.skip(1);
        Token::Tag { handle: None, suffix }
    } else {
        let head = handle(cursor);
        let rest = uri(cursor)?;
        if head.len() > 1 && head.ends_with('!') {
            require(cursor, !rest.is_empty(), NO_URI)?;
            Token::Tag { handle: Some(head), suffix: rest }
        } else if head == "!" && rest.is_empty() {
            Token::Tag { handle: None, suffix: vec![b'!'] }
        } else {
            Token::Tag { handle: Some("!"), suffix: [&head.as_bytes()[1..], &rest].concat() }
        }
    };
    require(cursor, cursor.ends_word(0), NO_WORD_END)?;
    Ok(token)
}

/// A `!`, a name, and a second `!` if there is one.
fn handle<'a>(cursor: &mut Cursor<'a>) -> &'a str {
    let from = cursor.mark.offset;
    cursor.skip(1);
    cursor.take_while(is_name);
    if cursor.byte(0) == b'!' {
        cursor.skip(1);
    }
    cursor.since(from)
}

fn uri(cursor: &mut Cursor<'_>) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    loop {
        let literal = cursor.take_while(|byte| is_name(byte) || b";/?:@&=+$,.!~*'()[]".contains(&byte));
        bytes.extend_from_slice(literal.as_bytes());
        if cursor.byte(0) != b'%' {
            return Ok(bytes);
        }
        let lead = escaped_octet(cursor)?;
        let width = lead.leading_ones();
        require(cursor, matches!(width, 0 | 2..=4), "found an incorrect leading UTF-8 octet")?;
        bytes.push(lead);
        for _ in 1..width {
            let octet = escaped_octet(cursor)?;
            require(cursor, octet.leading_ones() == 1, "found an incorrect trailing UTF-8 octet")?;
            bytes.push(octet);
        }
    }
}

fn escaped_octet(cursor: &mut Cursor<'_>) -> Result<u8, String> {
    cursor.need(3);
    let digit = |ahead| char::from(cursor.byte(ahead)).to_digit(16);
    let (b'%', Some(high), Some(low)) = (cursor.byte(0), digit(1), digit(2)) else {
        return Err(cursor.error("did not find URI escaped octet"));
    };
    cursor.skip(3);
    Ok((high << 4 | low) as u8)
}

/// A line `%YAML` or `%TAG`.
pub(super) fn directive<'a>(cursor: &mut Cursor<'a>) -> Result<Token<'a>, String> {
    cursor.skip(1);
    let name = cursor.take_while(is_name);
    require(cursor, !name.is_empty(), "could not find expected directive name")?;
    require(cursor, cursor.ends_word(0), "found unexpected non-alphabetical character")?;
    cursor.take_blanks();
    let token = match name {
        "YAML" => {
            let major = version_number(cursor)?;
            require(cursor, cursor.byte(0) == b'.', "did not find expected digit or '.' character")?;
            cursor.skip(1);
            Token::VersionDirective(major, version_number(cursor)?)
        }
        "TAG" => {
            require(cursor, cursor.byte(0) == b'!', "did not find expected '!'")?;
            let handle = handle(cursor);
            require(cursor, handle.ends_with('!'), "did not find expected '!'")?;
            require(cursor, cursor.is_blank(), "did not find expected whitespace")?;
            cursor.take_blanks();
            let prefix = uri(cursor)?;
            require(cursor, !prefix.is_empty(), NO_URI)?;
            require(cursor, cursor.ends_word(0), NO_WORD_END)?;
            Token::TagDirective { handle, prefix }
        }
        _ => return Err(cursor.error("found unknown directive name")),
    };
    cursor.finish_line()?;
    Ok(token)
}

fn version_number(cursor: &mut Cursor<'_>) -> Result<u8, String> {
    let digits = cursor.take_while(|byte| byte.is_ascii_digit());
    require(cursor, digits.len() <= 2, "found extremely long version number")?;
    digits.parse().map_err(|_| cursor.error("did not find expected version number"))
}
