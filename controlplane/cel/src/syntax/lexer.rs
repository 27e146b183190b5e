//! Cuts an expression into tokens.
//!
//! # Invariants
//! - The longest token wins.
//! - Unrecognized input is reported, including the character that ended the attempt, and skipped.
//!
//! Source: cel-go, parser/gen/CEL.g4.

use crate::source::{Errors, Source};

/// The kind of a token, numbered as in upstream's grammar, whose state machine speaks of these numbers; 0 is the end.
pub(super) type Kind = u8;

pub(super) mod kind {
    use super::Kind;

    pub(in crate::syntax) const END: Kind = 0;
    pub(in crate::syntax) const LEFT_BRACKET: Kind = 10;
    pub(in crate::syntax) const LEFT_BRACE: Kind = 12;
    pub(in crate::syntax) const LEFT_PAREN: Kind = 14;
    pub(in crate::syntax) const DOT: Kind = 16;
    pub(in crate::syntax) const MINUS: Kind = 18;
    pub(in crate::syntax) const EXCLAMATION: Kind = 19;
    pub(in crate::syntax) const QUESTION: Kind = 20;
    pub(in crate::syntax) const COLON: Kind = 21;
    pub(in crate::syntax) const TRUE: Kind = 26;
    pub(in crate::syntax) const FALSE: Kind = 27;
    pub(in crate::syntax) const NULL: Kind = 28;
    pub(in crate::syntax) const SPACE: Kind = 29;
    pub(in crate::syntax) const COMMENT: Kind = 30;
    pub(in crate::syntax) const FLOAT: Kind = 31;
    pub(in crate::syntax) const INT: Kind = 32;
    pub(in crate::syntax) const UINT: Kind = 33;
    pub(in crate::syntax) const STRING: Kind = 34;
    pub(in crate::syntax) const BYTES: Kind = 35;
    pub(in crate::syntax) const NAME: Kind = 36;
    pub(in crate::syntax) const QUOTED_NAME: Kind = 37;
}

/// The display names of token kinds.
pub(super) const NAMES: [&str; 38] = [
    "<EOF>",
    "'=='",
    "'!='",
    "'in'",
    "'<'",
    "'<='",
    "'>='",
    "'>'",
    "'&&'",
    "'||'",
    "'['",
    "']'",
    "'{'",
    "'}'",
    "'('",
    "')'",
    "'.'",
    "','",
    "'-'",
    "'!'",
    "'?'",
    "':'",
    "'+'",
    "'*'",
    "'/'",
    "'%'",
    "'true'",
    "'false'",
    "'null'",
    "WHITESPACE",
    "COMMENT",
    "NUM_FLOAT",
    "NUM_INT",
    "NUM_UINT",
    "STRING",
    "BYTES",
    "IDENTIFIER",
    "ESC_IDENTIFIER",
];

/// Operators and punctuation; of two with the same prefix the longer comes first.
const FIXED: [(&str, Kind); 24] = [
    ("==", 1),
    ("!=", 2),
    ("<=", 5),
    (">=", 6),
    ("<", 4),
    (">", 7),
    ("&&", 8),
    ("||", 9),
    ("[", 10),
    ("]", 11),
    ("{", 12),
    ("}", 13),
    ("(", 14),
    (")", 15),
    (".", 16),
    (",", 17),
    ("-", 18),
    ("!", 19),
    ("?", 20),
    (":", 21),
    ("+", 22),
    ("*", 23),
    ("/", 24),
    ("%", 25),
];
const WORDS: [(&str, Kind); 4] =
    [("in", 3), ("true", kind::TRUE), ("false", kind::FALSE), ("null", kind::NULL)];

/// A piece of the text.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub(super) kind: Kind,
    pub(super) text: &'a str,
    /// Where it begins, in characters.
    pub(super) offset: i32,
}

impl Token<'_> {
    /// Spaces and comments, which the grammar does not see.
    pub(super) fn is_hidden(&self) -> bool {
        matches!(self.kind, kind::SPACE | kind::COMMENT)
    }
}

/// All tokens, spaces and the end included.
pub(super) fn tokens<'a>(text: &'a str, source: &Source<'_>, errors: &mut Errors) -> Vec<Token<'a>> {
    let (mut tokens, mut rest, mut offset) = (Vec::new(), text, 0);
    while !rest.is_empty() {
        let (kind, length) = match next(rest) {
            Ok((kind, length)) => (Some(kind), length),
            Err(length) => (None, length),
        };
        let (piece, after) = rest.split_at(length);
        match kind {
            Some(kind) => tokens.push(Token { kind, text: piece, offset }),
            None => errors
                .add(source.location(offset), format!("Syntax error: token recognition error at: '{piece}'")),
        }
        offset += piece.chars().count() as i32;
        rest = after;
    }
    tokens.push(Token { kind: kind::END, text: "", offset });
    tokens
}

/// The kind and length of the first token; or how much was read before it was clear that it is none.
fn next(text: &str) -> Result<(Kind, usize), usize> {
    let bytes = text.as_bytes();
    let run = |from: usize, is: fn(&u8) -> bool| bytes[from..].iter().take_while(|byte| is(byte)).count();
    match bytes[0] {
        b'\t' | b' ' | b'\r' | b'\n' | 0x0c => {
            Ok((kind::SPACE, run(0, |byte| matches!(byte, b'\t' | b' ' | b'\r' | b'\n' | 0x0c))))
        }
        b'/' if bytes.get(1) == Some(&b'/') => Ok((kind::COMMENT, text.find('\n').unwrap_or(text.len()))),
        b'0'..=b'9' => Ok(number(bytes)),
        b'.' if bytes.get(1).is_some_and(u8::is_ascii_digit) => {
            let end = 1 + run(1, u8::is_ascii_digit);
            Ok((kind::FLOAT, end + exponent(&bytes[end..])))
        }
        b'"' | b'\'' => string(text, false).map(|length| (kind::STRING, length)),
        b'`' => quoted_name(text),
        first if first.is_ascii_alphabetic() || first == b'_' => Ok(word(text)),
        _ => match FIXED.iter().find(|(sign, _)| text.starts_with(sign)) {
            Some((sign, kind)) => Ok((*kind, sign.len())),
            // Two of these signs would have been one token, so the next character is to blame.
            None if matches!(bytes[0], b'=' | b'&' | b'|') => Err(through(text, 1)),
            None => Err(through(text, 0)),
        },
    }
}

/// The length up to the end of the character at `at`.
fn through(text: &str, at: usize) -> usize {
    at + text[at..].chars().next().map_or(0, char::len_utf8)
}

fn number(bytes: &[u8]) -> (Kind, usize) {
    let run = |from: usize, is: fn(&u8) -> bool| {
        bytes[from.min(bytes.len())..].iter().take_while(|byte| is(byte)).count()
    };
    let unsigned = |end: usize| matches!(bytes.get(end), Some(b'u' | b'U'));
    if bytes.starts_with(b"0x") && run(2, u8::is_ascii_hexdigit) > 0 {
        let end = 2 + run(2, u8::is_ascii_hexdigit);
        return if unsigned(end) { (kind::UINT, end + 1) } else { (kind::INT, end) };
    }
    let whole = run(0, u8::is_ascii_digit);
    let mut end = whole;
    if bytes.get(whole) == Some(&b'.') && run(whole + 1, u8::is_ascii_digit) > 0 {
        end = whole + 1 + run(whole + 1, u8::is_ascii_digit);
    }
    end += exponent(&bytes[end..]);
    match end {
        end if end > whole => (kind::FLOAT, end),
        end if unsigned(end) => (kind::UINT, end + 1),
        end => (kind::INT, end),
    }
}

fn exponent(bytes: &[u8]) -> usize {
    if !matches!(bytes.first(), Some(b'e' | b'E')) {
        return 0;
    }
    let sign = usize::from(matches!(bytes.get(1), Some(b'+' | b'-')));
    match bytes[1 + sign..].iter().take_while(|byte| byte.is_ascii_digit()).count() {
        0 => 0,
        digits => 1 + sign + digits,
    }
}

fn word(text: &str) -> (Kind, usize) {
    let prefixes: [(&str, Kind, bool); 4] = [
        ("r", kind::STRING, true),
        ("br", kind::BYTES, true),
        ("b", kind::BYTES, false),
        ("", kind::NAME, false),
    ];
    let quote = text.find(['"', '\'']).filter(|&at| at <= 2);
    if let Some((prefix, rest)) = quote.map(|at| text.split_at(at)) {
        let known =
            prefixes.iter().find(|(known, ..)| !known.is_empty() && known.eq_ignore_ascii_case(prefix));
        if let Some((_, kind, raw)) = known
            && let Ok(length) = string(rest, *raw)
        {
            return (*kind, prefix.len() + length);
        }
    }
    let length = text.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || *byte == b'_').count();
    let fixed = WORDS.iter().find(|(word, _)| *word == &text[..length]);
    (fixed.map_or(kind::NAME, |(_, kind)| *kind), length)
}

fn quoted_name(text: &str) -> Result<(Kind, usize), usize> {
    let is_inner = |byte: &u8| byte.is_ascii_alphanumeric() || b"_.-/ ".contains(byte);
    let inner = text.as_bytes()[1..].iter().take_while(|byte| is_inner(byte)).count();
    match text.as_bytes().get(1 + inner) {
        Some(b'`') if inner > 0 => Ok((kind::QUOTED_NAME, inner + 2)),
        _ => Err(through(text, 1 + inner)),
    }
}

/// The length of a quoted string, in one or three quotes.
fn string(text: &str, raw: bool) -> Result<usize, usize> {
    let quote = &text[..1];
    let triple = quote.repeat(3);
    if let Some(body) = text.strip_prefix(&triple) {
        // Two quotes are a string too, if three never end.
        return Ok(body_length(body, &triple, raw, true).map_or(2, |length| 3 + length));
    }
    body_length(&text[1..], quote, raw, false).map(|length| 1 + length).map_err(|length| 1 + length)
}

fn body_length(text: &str, end: &str, raw: bool, lines: bool) -> Result<usize, usize> {
    let mut at = 0;
    while let Some(character) = text[at..].chars().next() {
        if text[at..].starts_with(end) {
            return Ok(at + end.len());
        }
        match character {
            '\n' | '\r' if !lines => return Err(at + 1),
            '\\' if !raw => at += 1 + escape(&text[at + 1..]).map_err(|length| at + 1 + length)?,
            character => at += character.len_utf8(),
        }
    }
    Err(at)
}

/// The length of an escape behind its backslash.
fn escape(text: &str) -> Result<usize, usize> {
    let digits = |from: usize, count: usize, is: fn(&u8) -> bool| {
        let found = text.as_bytes()[from..].iter().take(count).take_while(|byte| is(byte)).count();
        if found == count { Ok(from + count) } else { Err(through(text, from + found)) }
    };
    match text.as_bytes().first() {
        Some(b'a' | b'b' | b'f' | b'n' | b'r' | b't' | b'v' | b'"' | b'\'' | b'\\' | b'?' | b'`') => Ok(1),
        Some(b'x' | b'X') => digits(1, 2, u8::is_ascii_hexdigit),
        Some(b'u') => digits(1, 4, u8::is_ascii_hexdigit),
        Some(b'U') => digits(1, 8, u8::is_ascii_hexdigit),
        Some(b'0'..=b'3') => digits(1, 2, |byte| (b'0'..=b'7').contains(byte)),
        _ => Err(through(text, 0)),
    }
}
