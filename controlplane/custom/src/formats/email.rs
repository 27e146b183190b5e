//! Email addresses, as Go parses them.
//!
//! # Invariants
//! - No recursion deeper than a group of addresses.
//!
//! Source: Go, net/mail/message.go; mime/encodedword.go.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use keelson_schema::go::ip;

/// Whether a text is one address: `a@b`, `Name <a@b>`, or a group with one member.
pub(super) fn is_address(text: &str) -> bool {
    let mut reader = Reader { rest: text };
    reader.addresses(true) == Some(1) && reader.skip_comments().is_some() && reader.rest.is_empty()
}

/// The unparsed rest of the input. Methods return `None` on a syntax error.
#[derive(Clone, Copy)]
struct Reader<'t> {
    rest: &'t str,
}

fn is_visible(letter: char) -> bool {
    letter > ' ' && letter != '\x7f'
}

fn is_of_atoms(letter: char) -> bool {
    is_visible(letter) && !"()<>[]:;@\\,\"".contains(letter)
}

impl<'t> Reader<'t> {
    fn skip_space(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t']);
    }

    fn take(&mut self, letter: char) -> Option<()> {
        self.rest = self.rest.strip_prefix(letter)?;
        Some(())
    }

    /// How many addresses stand here; a group may have any number, if groups are allowed.
    fn addresses(&mut self, with_groups: bool) -> Option<usize> {
        self.skip_space();
        let start = *self;
        if self.plain_address().is_some() {
            self.skip_space();
            if self.take('(').is_some() {
                let comment = self.comment()?;
                let words = comment.split([' ', '\t']).filter(|word| !word.is_empty());
                words.into_iter().try_for_each(readable)?;
            }
            return Some(1);
        }
        *self = start;
        if self.rest.is_empty() {
            return None;
        }
        if !self.rest.starts_with('<') {
            self.phrase()?;
        }
        self.skip_space();
        if with_groups && self.take(':').is_some() {
            return self.group();
        }
        self.take('<')?;
        self.plain_address()?;
        self.take('>')?;
        Some(1)
    }

    fn group(&mut self) -> Option<usize> {
        self.skip_space();
        let mut count = 0;
        while self.take(';').is_none() {
            if count > 0 {
                self.take(',')?;
            }
            self.skip_space();
            count += self.addresses(false)?;
            self.skip_comments()?;
        }
        self.skip_comments()?;
        Some(count)
    }

    /// `name@domain`
    fn plain_address(&mut self) -> Option<()> {
        self.skip_space();
        if self.rest.starts_with('"') {
            self.quoted().filter(|length| *length > 0)?;
        } else {
            self.atom().filter(|atom| is_dotted(atom))?;
        }
        self.take('@')?;
        self.skip_space();
        if self.take('[').is_none() {
            return self.atom().filter(|atom| is_dotted(atom)).map(|_| ());
        }
        let (literal, rest) = self.rest.split_once(']')?;
        self.rest = rest;
        ip::parse(literal).ok().filter(|(_, zone)| zone.is_empty()).map(|_| ())
    }

    fn atom(&mut self) -> Option<&'t str> {
        let end = self.rest.find(|letter| !is_of_atoms(letter)).unwrap_or(self.rest.len());
        let (atom, rest) = self.rest.split_at(end);
        self.rest = rest;
        (!atom.is_empty()).then_some(atom)
    }

    /// Consumes a quoted string; returns its length.
    fn quoted(&mut self) -> Option<usize> {
        let mut letters = self.rest.char_indices().skip(1);
        let mut length = 0;
        loop {
            let (at, letter) = letters.next()?;
            let letter = match letter {
                '"' => {
                    self.rest = &self.rest[at + 1..];
                    return Some(length);
                }
                '\\' => letters.next()?.1,
                other => other,
            };
            if !is_visible(letter) && !matches!(letter, ' ' | '\t') {
                return None;
            }
            length += 1;
        }
    }

    /// Consumes a display name of at least one word.
    fn phrase(&mut self) -> Option<()> {
        let mut words = 0;
        loop {
            if words > 0 {
                self.skip_comments()?;
            }
            self.skip_space();
            if self.rest.is_empty() {
                return Some(());
            }
            let start = *self;
            let word = if self.rest.starts_with('"') {
                let word = self.quoted().map(|_| ());
                if word.is_none() {
                    *self = start;
                }
                word
            } else {
                self.atom().and_then(readable)
            };
            match word {
                Some(()) => words += 1,
                None => return (words > 0).then_some(()),
            }
        }
    }

    fn skip_comments(&mut self) -> Option<()> {
        self.skip_space();
        while self.take('(').is_some() {
            self.comment()?;
            self.skip_space();
        }
        Some(())
    }

    /// Consumes the rest of a comment; comments nest.
    fn comment(&mut self) -> Option<&'t str> {
        let (mut depth, mut escaped) = (1, false);
        for (at, letter) in self.rest.char_indices() {
            match letter {
                _ if escaped => escaped = false,
                '\\' => escaped = true,
                '(' => depth += 1,
                ')' => depth -= 1,
                _ => {}
            }
            if depth == 0 {
                let comment = &self.rest[..at];
                self.rest = &self.rest[at + 1..];
                return Some(comment);
            }
        }
        None
    }
}

fn is_dotted(atom: &str) -> bool {
    !atom.starts_with('.') && !atom.ends_with('.') && !atom.contains("..")
}

/// An encoded word, `=?utf-8?q?a?=`, must use a charset that Go knows.
fn readable(word: &str) -> Option<()> {
    let inner = word.strip_prefix("=?").and_then(|word| word.strip_suffix("?="));
    let parts: Vec<&str> = inner.unwrap_or_default().split('?').collect();
    let [set, encoding, text] = parts[..] else { return Some(()) };
    let is_encoded = match encoding {
        "b" | "B" => BASE64_STANDARD.decode(text).is_ok(),
        "q" | "Q" => is_printable(text),
        _ => false,
    };
    let known = ["utf-8", "iso-8859-1", "us-ascii"].iter().any(|known| set.eq_ignore_ascii_case(known));
    (set.is_empty() || !is_encoded || known).then_some(())
}

/// Whether a text is quoted-printable.
fn is_printable(text: &str) -> bool {
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        let fits = match byte {
            b'=' => (0..2).all(|_| bytes.next().is_some_and(|digit| digit.is_ascii_hexdigit())),
            b'\n' | b'\r' | b'\t' | b' '..=b'~' => true,
            _ => false,
        };
        if !fits {
            return false;
        }
    }
    true
}
