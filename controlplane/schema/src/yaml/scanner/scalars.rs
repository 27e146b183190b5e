//! Scans plain, quoted and block scalars.
//!
//! # Invariants
//! - A plain or quoted scalar that stands in the text as it is meant is borrowed from it.
//! - The lines of a quoted scalar may have any indentation.
//!
//! Source: go.yaml.in/yaml/v2, scannerc.go.

use std::borrow::Cow;

use super::cursor::Cursor;

/// The line breaks between two lines of a scalar.
#[derive(Default)]
struct Breaks {
    /// The one that ends the earlier line, unless it is escaped.
    first: Option<char>,
    /// Those of the empty lines after it.
    others: String,
}

impl Breaks {
    fn add(&mut self, sign: char) {
        match self.first {
            None => self.first = Some(sign),
            Some(_) => self.others.push(sign),
        }
    }

    /// Appends them folded: one newline is a space, and several lose the first.
    fn fold_into(self, text: &mut String) {
        match self.first {
            Some('\n') if self.others.is_empty() => text.push(' '),
            Some('\n') => text.push_str(&self.others),
            _ => self.keep_in(text),
        }
    }

    fn keep_in(self, text: &mut String) {
        text.extend(self.first);
        text.push_str(&self.others);
    }
}

/// A plain scalar whose further lines are indented by `indent`, and whether the cursor is left at the start of a later line.
pub(super) fn plain<'a>(
    cursor: &mut Cursor<'a>,
    indent: usize,
    in_flow: bool,
) -> Result<(Cow<'a, str>, bool), String> {
    let mut earlier_lines = String::new();
    let (mut from, mut to) = (cursor.mark.offset, cursor.mark.offset);
    let mut breaks = Breaks::default();
    loop {
        cursor.need(4);
        if cursor.is_document_marker() || cursor.byte(0) == b'#' {
            break;
        }
        let word = cursor.mark.offset;
        while !ends_plain_word(cursor, in_flow) {
            cursor.skip(1);
        }
        if cursor.mark.offset == word {
            break;
        }
        cursor.need(2);
        if breaks.first.is_some() {
            earlier_lines.push_str(cursor.between(from, to));
            std::mem::take(&mut breaks).fold_into(&mut earlier_lines);
            from = word;
        }
        to = cursor.mark.offset;
        if cursor.byte(0) == 0 || !cursor.ends_word(0) {
            break;
        }
        cursor.take_blanks();
        while let Some(sign) = cursor.take_break() {
            breaks.add(sign);
            cursor.take_while(|byte| byte == b' ');
            if cursor.byte(0) == b'\t' && cursor.mark.column < indent {
                return Err(cursor.error("found a tab character that violates indentation"));
            }
            cursor.take_blanks();
        }
        if !in_flow && cursor.mark.column < indent {
            break;
        }
    }
    Ok((joined(earlier_lines, cursor.between(from, to)), breaks.first.is_some()))
}

/// A colon ends a word only before white space, in flow collections too.
fn ends_plain_word(cursor: &Cursor<'_>, in_flow: bool) -> bool {
    match cursor.byte(0) {
        b':' => cursor.ends_word(1),
        b',' | b'?' | b'[' | b']' | b'{' | b'}' => in_flow,
        _ => cursor.ends_word(0),
    }
}

fn joined(earlier: String, last: &str) -> Cow<'_, str> {
    if earlier.is_empty() { Cow::Borrowed(last) } else { Cow::Owned(earlier + last) }
}

/// A scalar in single or double quotes.
pub(super) fn quoted<'a>(cursor: &mut Cursor<'a>) -> Result<Cow<'a, str>, String> {
    let quote = cursor.byte(0);
    cursor.skip(1);
    let mut text = String::new();
    // The start of the characters that stand for themselves and are not in `text` yet.
    let mut from = cursor.mark.offset;
    cursor.need(4);
    loop {
        let here = cursor.mark.offset;
        match cursor.byte(0) {
            0 => return Err(cursor.error("found unexpected end of stream")),
            b'\'' if quote == b'\'' && cursor.byte(1) == b'\'' => {
                cursor.skip(1);
                text.push_str(cursor.since(from));
                cursor.skip(1);
            }
            byte if byte == quote => {
                cursor.need(2);
                cursor.skip(1);
                return Ok(joined(text, cursor.between(from, here)));
            }
            b'\\' if quote == b'"' => {
                text.push_str(cursor.since(from));
                if cursor.break_width(1) > 0 {
                    cursor.skip(1);
                    Breaks { first: None, ..breaks_in_quotes(cursor)? }.keep_in(&mut text);
                } else {
                    text.push(escape(cursor)?);
                }
            }
            _ if cursor.ends_word(0) => {
                cursor.take_blanks();
                if cursor.break_width(0) == 0 {
                    cursor.need(4);
                    continue;
                }
                text.push_str(cursor.between(from, here));
                breaks_in_quotes(cursor)?.fold_into(&mut text);
            }
            _ => {
                cursor.skip(1);
                continue;
            }
        }
        from = cursor.mark.offset;
    }
}

/// Passes from the end of a line to the next word.
fn breaks_in_quotes(cursor: &mut Cursor<'_>) -> Result<Breaks, String> {
    let mut breaks = Breaks::default();
    while let Some(sign) = cursor.take_break() {
        breaks.add(sign);
        cursor.take_blanks();
    }
    cursor.need(4);
    if cursor.is_document_marker() {
        return Err(cursor.error("found unexpected document indicator"));
    }
    Ok(breaks)
}

/// The character of an escape sequence. JSON's `\/` and its surrogate pairs are none.
fn escape(cursor: &mut Cursor<'_>) -> Result<char, String> {
    cursor.need(2);
    let sign = match cursor.byte(1) {
        b'x' => return code_point(cursor, 2),
        b'u' => return code_point(cursor, 4),
        b'U' => return code_point(cursor, 8),
        byte @ (b'\t' | b' ' | b'"' | b'\'' | b'\\') => char::from(byte),
        b'0' => '\0',
        b'a' => '\x07',
        b'b' => '\x08',
        b't' => '\t',
        b'n' => '\n',
        b'v' => '\x0b',
        b'f' => '\x0c',
        b'r' => '\r',
        b'e' => '\x1b',
        b'N' => '\u{85}',
        b'_' => '\u{a0}',
        b'L' => '\u{2028}',
        b'P' => '\u{2029}',
        _ => return Err(cursor.error("found unknown escape character")),
    };
    cursor.skip(2);
    Ok(sign)
}

fn code_point(cursor: &mut Cursor<'_>, digits: usize) -> Result<char, String> {
    cursor.skip(2);
    cursor.need(digits);
    let code =
        (0..digits).try_fold(0, |code, at| Some(code << 4 | char::from(cursor.byte(at)).to_digit(16)?));
    // The spelling is upstream's.
    let code = code.ok_or_else(|| cursor.error("did not find expected hexdecimal number"))?;
    let sign =
        char::from_u32(code).ok_or_else(|| cursor.error("found invalid Unicode character escape code"))?;
    cursor.skip(digits);
    Ok(sign)
}

/// A literal or folded scalar in a block collection at the column `parent`. It ends with a line break only if its text does.
pub(super) fn block(cursor: &mut Cursor<'_>, parent: Option<usize>) -> Result<String, String> {
    let folds = cursor.byte(0) == b'>';
    cursor.skip(1);
    let (mut chomping, mut increment) = (None, None);
    loop {
        match cursor.byte(0) {
            sign @ (b'+' | b'-') if chomping.is_none() => chomping = Some(sign),
            b'0' if increment.is_none() => {
                return Err(cursor.error("found an indentation indicator equal to 0"));
            }
            digit @ b'1'..=b'9' if increment.is_none() => increment = Some(usize::from(digit - b'0')),
            _ => break,
        }
        cursor.skip(1);
    }
    cursor.finish_line()?;

    let stated = increment.map(|increment| parent.unwrap_or(0) + increment);
    let mut breaks = Breaks::default();
    let deepest = empty_lines(cursor, stated.unwrap_or(usize::MAX), &mut breaks.others)?;
    let indent = stated.unwrap_or(deepest.max(parent.unwrap_or(0) + 1));
    let mut text = String::new();
    let mut was_indented = false;
    while cursor.mark.column == indent && cursor.byte(0) != 0 {
        let is_indented = cursor.is_blank();
        if folds && !was_indented && !is_indented {
            breaks.fold_into(&mut text);
        } else {
            breaks.keep_in(&mut text);
        }
        was_indented = is_indented;
        text.push_str(cursor.take_line());
        breaks = Breaks { first: cursor.take_break(), others: String::new() };
        empty_lines(cursor, indent, &mut breaks.others)?;
    }
    match chomping {
        Some(b'+') => breaks.keep_in(&mut text),
        Some(_) => {}
        None => text.extend(breaks.first),
    }
    Ok(text)
}

/// Passes empty lines and the indentation of the next, and returns the deepest column reached.
fn empty_lines(cursor: &mut Cursor<'_>, indent: usize, breaks: &mut String) -> Result<usize, String> {
    let mut deepest = 0;
    loop {
        while cursor.mark.column < indent && cursor.byte(0) == b' ' {
            cursor.skip(1);
        }
        deepest = deepest.max(cursor.mark.column);
        if cursor.mark.column < indent && cursor.byte(0) == b'\t' {
            return Err(cursor.error("found a tab character where an indentation space is expected"));
        }
        match cursor.take_break() {
            Some(sign) => breaks.push(sign),
            None => return Ok(deepest),
        }
    }
}
