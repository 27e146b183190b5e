//! The YAML emitter's output and its line state: column, indentation, preceding whitespace.
//!
//! # Invariants
//! - `column` counts characters since the last line end.
//!
//! Source: go.yaml.in/yaml/v2, emitterc.go, as far as trees of JSON need it.

/// The column after which a line is folded at the next space.
const WIDTH: usize = 80;

/// The output and its state.
pub(super) struct Emitter {
    pub(super) out: Vec<u8>,
    column: usize,
    /// The last character was a space, or belongs to the indentation.
    pub(super) whitespace: bool,
    /// Only indentation and indicators stand on this line.
    pub(super) indention: bool,
}

impl Emitter {
    pub(super) fn new() -> Emitter {
        Emitter { out: Vec::with_capacity(1024), column: 0, whitespace: true, indention: true }
    }

    /// Whether the line is past its width.
    pub(super) fn is_full(&self) -> bool {
        self.column > WIDTH
    }

    pub(super) fn put(&mut self, c: char) {
        self.out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
        self.column += 1;
    }

    pub(super) fn text(&mut self, ascii: &str) {
        self.out.extend_from_slice(ascii.as_bytes());
        self.column += ascii.len();
    }

    pub(super) fn line_end(&mut self) {
        self.out.push(b'\n');
        self.column = 0;
    }

    /// Writes a line end of a scalar, whichever character it is.
    pub(super) fn line_end_of(&mut self, c: char) {
        self.put(c);
        self.column = 0;
    }

    /// Goes to a new line, unless this one is still empty, and to the column `indent`.
    pub(super) fn indent(&mut self, indent: usize) {
        let inside = !self.indention || self.column > indent || (self.column == indent && !self.whitespace);
        if inside {
            self.line_end();
        }
        while self.column < indent {
            self.put(' ');
        }
        self.whitespace = true;
        self.indention = true;
    }

    /// Writes an indicator such as `-`; `opens` if a block may begin right behind it.
    pub(super) fn indicator(&mut self, indicator: &str, apart: bool, opens: bool) {
        if apart && !self.whitespace {
            self.put(' ');
        }
        self.text(indicator);
        self.whitespace = false;
        self.indention &= opens;
    }
}
