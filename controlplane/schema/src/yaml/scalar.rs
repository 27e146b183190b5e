//! One string in the style Go's library would choose: plain, quoted or literal.
//!
//! # Invariants
//! - What is written is read back as the same string.
//!
//! Source: go.yaml.in/yaml/v2, encode.go (`stringv`) and emitterc.go (`yaml_emitter_analyze_scalar` and the writers).

use super::emitter::Emitter;
use super::resolve::is_plain_string;

/// The styles that a string allows.
struct ScalarAnalysis {
    multiline: bool,
    plain: bool,
    single: bool,
    literal: bool,
}

/// Whether a key can stand before its colon on one line.
pub(super) fn is_simple_key(text: &str) -> bool {
    !analyze(text).multiline && text.len() <= 128
}

/// Writes a string. `indent` is that of its continuation lines.
pub(super) fn write(emitter: &mut Emitter, text: &str, indent: usize, simple_key: bool) {
    let facts = analyze(text);
    let plain_wanted = is_plain_string(text);
    let folds = !simple_key;
    if text.contains('\n') && facts.literal && !simple_key {
        literal(emitter, text, indent);
    } else if text.contains('\n') || !plain_wanted {
        double_quoted(emitter, text, indent, folds);
    } else if facts.plain && !(simple_key && facts.multiline) {
        plain(emitter, text, indent, folds);
    } else if facts.single && !(simple_key && facts.multiline) {
        single_quoted(emitter, text, indent, folds);
    } else {
        double_quoted(emitter, text, indent, folds);
    }
}

fn is_break(c: char) -> bool {
    matches!(c, '\r' | '\n' | '\u{85}' | '\u{2028}' | '\u{2029}')
}

fn is_printable(c: char) -> bool {
    matches!(c, '\n' | ' '..='~' | '\u{a0}'..='\u{d7ff}' | '\u{e000}'..='\u{fffd}') && c != '\u{feff}'
}

fn analyze(text: &str) -> ScalarAnalysis {
    let (mut indicators, mut special, mut multiline) = (false, false, false);
    let (mut break_space, mut space_break) = (false, false);
    if text.is_empty() {
        return ScalarAnalysis { multiline, plain: true, single: true, literal: false };
    }
    indicators |= text.starts_with("---") || text.starts_with("...");
    let mut before = None;
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        let next = rest.as_str().chars().next();
        let ends = next.is_none_or(|next| matches!(next, ' ' | '\t'));
        indicators |= match (before, c) {
            (
                None,
                '#' | ',' | '[' | ']' | '{' | '}' | '&' | '*' | '!' | '|' | '>' | '\'' | '"' | '%' | '@'
                | '`',
            ) => true,
            (None, '?' | ':' | '-') => ends,
            (Some(_), ':') => ends,
            (Some(before), '#') => matches!(before, ' ' | '\t') || is_break(before),
            _ => false,
        };
        special |= !is_printable(c);
        multiline |= is_break(c);
        break_space |= c == ' ' && before.is_some_and(is_break);
        space_break |= is_break(c) && before == Some(' ');
        before = Some(c);
    }
    let edge = |c: char| c == ' ' || is_break(c);
    let padded = text.starts_with(edge) || text.ends_with(edge);
    ScalarAnalysis {
        multiline,
        plain: !(padded || break_space || space_break || special || multiline || indicators),
        single: !(break_space || space_break || special),
        literal: !(text.ends_with(' ') || space_break || special),
    }
}

fn plain(emitter: &mut Emitter, text: &str, indent: usize, folds: bool) {
    if !emitter.whitespace {
        emitter.put(' ');
    }
    folded(emitter, text, indent, folds, false);
}

fn single_quoted(emitter: &mut Emitter, text: &str, indent: usize, folds: bool) {
    emitter.indicator("'", true, false);
    folded(emitter, text, indent, folds, true);
    emitter.indicator("'", false, false);
    emitter.whitespace = false;
    emitter.indention = false;
}

/// Text whose long lines are folded at single spaces.
fn folded(emitter: &mut Emitter, text: &str, indent: usize, folds: bool, quoted: bool) {
    let (mut spaces, mut breaks) = (false, false);
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        let next = chars.as_str().chars().next();
        if c == ' ' {
            let inside = !quoted || (at > 0 && next.is_some());
            if folds && !spaces && emitter.is_full() && inside && next != Some(' ') {
                emitter.indent(indent);
            } else {
                emitter.put(c);
            }
            spaces = true;
        } else if is_break(c) {
            if !breaks && c == '\n' {
                emitter.line_end();
            }
            emitter.line_end_of(c);
            emitter.indention = true;
            breaks = true;
        } else {
            if breaks {
                emitter.indent(indent);
            }
            if quoted && c == '\'' {
                emitter.put(c);
            }
            emitter.put(c);
            emitter.indention = false;
            (spaces, breaks) = (false, false);
        }
    }
    emitter.whitespace = false;
    emitter.indention = false;
}

fn double_quoted(emitter: &mut Emitter, text: &str, indent: usize, folds: bool) {
    emitter.indicator("\"", true, false);
    let mut spaces = false;
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        let next = chars.as_str().chars().next();
        if !is_printable(c) || is_break(c) || matches!(c, '"' | '\\') {
            escape(emitter, c);
            spaces = false;
        } else if c == ' ' {
            if folds && !spaces && emitter.is_full() && at > 0 && next.is_some() {
                emitter.indent(indent);
                if next == Some(' ') {
                    emitter.put('\\');
                }
            } else {
                emitter.put(c);
            }
            spaces = true;
        } else {
            emitter.put(c);
            spaces = false;
        }
    }
    emitter.indicator("\"", false, false);
    emitter.whitespace = false;
    emitter.indention = false;
}

fn escape(emitter: &mut Emitter, c: char) {
    emitter.put('\\');
    let short = match c {
        '\0' => '0',
        '\u{7}' => 'a',
        '\u{8}' => 'b',
        '\t' => 't',
        '\n' => 'n',
        '\u{b}' => 'v',
        '\u{c}' => 'f',
        '\r' => 'r',
        '\u{1b}' => 'e',
        '"' | '\\' => c,
        '\u{85}' => 'N',
        '\u{a0}' => '_',
        '\u{2028}' => 'L',
        '\u{2029}' => 'P',
        _ => {
            let code = c as u32;
            let written = match code {
                0..=0xff => format!("x{code:02X}"),
                0x100..=0xffff => format!("u{code:04X}"),
                _ => format!("U{code:08X}"),
            };
            return emitter.text(&written);
        }
    };
    emitter.put(short);
}

fn literal(emitter: &mut Emitter, text: &str, indent: usize) {
    emitter.indicator("|", true, false);
    if text.starts_with(|c| c == ' ' || is_break(c)) {
        emitter.indicator("2", false, false);
    }
    let mut ends = text.chars().rev();
    match (ends.next().is_some_and(is_break), ends.next().map(is_break)) {
        (false, _) => emitter.indicator("-", false, false),
        (true, None | Some(true)) => emitter.indicator("+", false, false),
        (true, Some(false)) => {}
    }
    emitter.line_end();
    emitter.indention = true;
    emitter.whitespace = true;
    let mut breaks = true;
    for c in text.chars() {
        if is_break(c) {
            emitter.line_end_of(c);
            emitter.indention = true;
            breaks = true;
        } else {
            if breaks {
                emitter.indent(indent);
            }
            emitter.put(c);
            emitter.indention = false;
            breaks = false;
        }
    }
}
