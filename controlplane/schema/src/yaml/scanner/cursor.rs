//! A position in a YAML text, and the classes of the characters after it.
//!
//! # Invariants
//! - The text has no NUL, so the byte 0 stands for its end.
//! - U+0085, U+2028 and U+2029 end a line, as in YAML 1.1.
//!
//! Source: go.yaml.in/yaml/v2, scannerc.go and yamlprivateh.go.

/// A position. Lines and columns count from 0.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::yaml) struct Mark {
    /// In bytes.
    pub(in crate::yaml) offset: usize,
    pub(in crate::yaml) line: usize,
    /// In characters.
    pub(super) column: usize,
    /// In characters.
    pub(super) index: usize,
}

pub(super) struct Cursor<'a> {
    text: &'a str,
    pub(super) mark: Mark,
    /// How many characters Go's library would have decoded by now, at least.
    needed: usize,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(text: &'a str) -> Cursor<'a> {
        // A tool that adds a byte order mark to a file that has one leaves a second. Go's library then garbles the text.
        let offset = if text.starts_with('\u{feff}') { '\u{feff}'.len_utf8() } else { 0 };
        Cursor { text, mark: Mark { offset, index: offset.min(1), ..Mark::default() }, needed: 0 }
    }

    /// Notes a look ahead of Go's library, which decides whether it meets a fault of the encoding.
    pub(super) fn need(&mut self, characters: usize) {
        self.needed = self.needed.max(self.mark.index + characters);
    }

    /// Whether Go's library would have asked for more than the text has.
    pub(super) fn is_exhausted(&self) -> bool {
        self.needed.max(self.mark.index + 1) > self.text.chars().count()
    }

    /// The byte at a distance.
    pub(super) fn byte(&self, ahead: usize) -> u8 {
        self.text.as_bytes().get(self.mark.offset + ahead).copied().unwrap_or(0)
    }

    /// The text between two offsets.
    pub(super) fn between(&self, from: usize, to: usize) -> &'a str {
        &self.text[from..to]
    }

    /// The text from an offset up to here.
    pub(super) fn since(&self, from: usize) -> &'a str {
        self.between(from, self.mark.offset)
    }

    pub(super) fn is_blank(&self) -> bool {
        matches!(self.byte(0), b' ' | b'\t')
    }

    /// The width in bytes of the line break at a distance, or 0.
    pub(super) fn break_width(&self, ahead: usize) -> usize {
        match self.byte(ahead) {
            b'\n' => 1,
            b'\r' => 1 + usize::from(self.byte(ahead + 1) == b'\n'),
            0xc2 if self.byte(ahead + 1) == 0x85 => 2,
            0xe2 if self.byte(ahead + 1) == 0x80 && matches!(self.byte(ahead + 2), 0xa8 | 0xa9) => 3,
            _ => 0,
        }
    }

    pub(super) fn ends_line(&self) -> bool {
        self.byte(0) == 0 || self.break_width(0) > 0
    }

    /// Whether a blank, a line break or the end is at a distance.
    pub(super) fn ends_word(&self, ahead: usize) -> bool {
        matches!(self.byte(ahead), 0 | b' ' | b'\t') || self.break_width(ahead) > 0
    }

    /// Whether a line begins here with `---` or `...` as a word.
    pub(super) fn is_document_marker(&self) -> bool {
        self.mark.column == 0
            && matches!(&[self.byte(0), self.byte(1), self.byte(2)], b"---" | b"...")
            && self.ends_word(3)
    }

    /// Passes characters of the current line.
    pub(super) fn skip(&mut self, characters: usize) {
        for _ in 0..characters {
            self.mark.offset += self.byte(0).leading_ones().max(1) as usize;
        }
        self.mark.index += characters;
        self.mark.column += characters;
    }

    /// Passes ASCII characters of a class, and returns them.
    pub(super) fn take_while(&mut self, is_member: impl Fn(u8) -> bool) -> &'a str {
        let from = self.mark.offset;
        while is_member(self.byte(0)) {
            self.skip(1);
        }
        self.since(from)
    }

    pub(super) fn take_blanks(&mut self) -> &'a str {
        self.take_while(|byte| matches!(byte, b' ' | b'\t'))
    }

    /// Passes the rest of the line without its break, and returns it.
    pub(super) fn take_line(&mut self) -> &'a str {
        let from = self.mark.offset;
        while !self.ends_line() {
            self.skip(1);
        }
        self.since(from)
    }

    /// Passes a line break, and returns the character that a scalar has for it.
    pub(super) fn take_break(&mut self) -> Option<char> {
        let width = self.break_width(0);
        let sign = match width {
            0 => return None,
            3 if self.byte(2) == 0xa8 => '\u{2028}',
            3 => '\u{2029}',
            _ => '\n',
        };
        self.need(2);
        self.mark.index += if self.byte(0) == b'\r' { width } else { 1 };
        self.mark.offset += width;
        self.mark.line += 1;
        self.mark.column = 0;
        Some(sign)
    }

    /// Passes the end of a header or directive: blanks, a comment and the line break.
    pub(super) fn finish_line(&mut self) -> Result<(), String> {
        self.take_blanks();
        if self.byte(0) == b'#' {
            self.take_line();
        }
        if !self.ends_line() {
            return Err(self.error("did not find expected comment or line break"));
        }
        self.take_break();
        Ok(())
    }

    /// An error at this position. Go's library names no line if it is the first.
    pub(super) fn error(&self, problem: &str) -> String {
        match self.mark.line {
            0 => format!("yaml: {problem}"),
            line => format!("yaml: line {}: {problem}", line + 1),
        }
    }
}
