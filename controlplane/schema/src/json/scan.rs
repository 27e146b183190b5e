//! Moves through JSON whose syntax was checked, token by token.
//!
//! # Invariants
//! - The syntax was checked, so nothing is checked here.
//! - Past the end there is nothing, and every loop ends.

use std::borrow::Cow;

use super::quote::unquote;

/// A position in JSON whose syntax was checked.
pub(crate) struct Scanner<'a> {
    pub(crate) data: &'a [u8],
    pub(crate) at: usize,
}

impl<'a> Scanner<'a> {
    /// The first byte of the next token.
    pub(crate) fn peek(&mut self) -> u8 {
        while let Some(byte) = self.data.get(self.at) {
            if !matches!(byte, b' ' | b'\t' | b'\r' | b'\n') {
                return *byte;
            }
            self.at += 1;
        }
        0
    }

    /// The next key of an object whose brace has been read, past its colon; none past the closing brace.
    pub(crate) fn key(&mut self) -> Option<Cow<'a, str>> {
        let mut byte = self.peek();
        if byte == b',' {
            self.at += 1;
            byte = self.peek();
        }
        if byte != b'"' {
            self.at += 1;
            return None;
        }
        let key = self.string();
        self.peek();
        self.at += 1;
        Some(key)
    }

    /// Whether another element of a list follows, whose bracket has been read; past the closing bracket if not.
    pub(crate) fn element(&mut self) -> bool {
        match self.peek() {
            b',' => {
                self.at += 1;
                true
            }
            b']' => {
                self.at += 1;
                false
            }
            // 0 is the end of the data, where a list without a bracket must end too.
            byte => byte != 0,
        }
    }

    /// The string that begins here.
    pub(crate) fn string(&mut self) -> Cow<'a, str> {
        unquote(self.quoted())
    }

    /// The bytes between the quotes of the string that begins here.
    pub(crate) fn quoted(&mut self) -> &'a [u8] {
        let from = self.at + 1;
        let mut at = from;
        while let Some(byte) = self.data.get(at) {
            match byte {
                b'"' => break,
                b'\\' => at += 2,
                _ => at += 1,
            }
        }
        self.at = at + 1;
        &self.data[from..at]
    }

    /// The number or word that begins here.
    pub(crate) fn literal(&mut self) -> &'a [u8] {
        let from = self.at;
        while let Some(byte) = self.data.get(self.at) {
            if !matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'+' | b'-' | b'.' | b'E') {
                break;
            }
            self.at += 1;
        }
        &self.data[from..self.at]
    }

    /// Skips the next value and returns its byte range.
    pub(crate) fn raw(&mut self) -> (usize, usize) {
        self.peek();
        let from = self.at;
        self.skip();
        (from, self.at)
    }

    /// Skips the next value, without recursion.
    pub(crate) fn skip(&mut self) {
        let mut depth = 0usize;
        loop {
            match self.peek() {
                0 => return,
                b'"' => {
                    self.quoted();
                }
                b'{' | b'[' => {
                    depth += 1;
                    self.at += 1;
                }
                b'}' | b']' => {
                    depth = depth.saturating_sub(1);
                    self.at += 1;
                }
                b',' | b':' => {
                    self.at += 1;
                    continue;
                }
                _ => {
                    self.literal();
                }
            }
            if depth == 0 {
                return;
            }
        }
    }

    /// The next value's description in Go's errors; it includes the digits if a number was expected.
    pub(crate) fn describe_value(&mut self, number_wanted: bool) -> String {
        match self.peek() {
            b'"' => "string".to_owned(),
            b'{' => "object".to_owned(),
            b'[' => "array".to_owned(),
            b't' | b'f' => "bool".to_owned(),
            b'n' => "null".to_owned(),
            _ if number_wanted => {
                let at = self.at;
                let digits = String::from_utf8_lossy(self.literal()).into_owned();
                self.at = at;
                format!("number {digits}")
            }
            _ => "number".to_owned(),
        }
    }
}
