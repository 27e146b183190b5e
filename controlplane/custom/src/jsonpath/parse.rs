//! The JSONPath parser.
//!
//! Source: k8s.io/client-go `util/jsonpath/parser.go`.

use std::sync::LazyLock;

use keelson_schema::go::unquote_prefix;
use regex::Regex;

use super::{Part, Slice, Step};

/// Reads a text with paths in braces.
pub(super) fn template(text: &str) -> Result<Vec<Part>, String> {
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('{') {
        if !before.is_empty() {
            parts.push(Part::Text(before.to_owned()));
        }
        let mut reader = Reader { rest: after };
        parts.push(Part::Path(reader.steps()?));
        rest = reader.rest;
    }
    if !rest.is_empty() {
        parts.push(Part::Text(rest.to_owned()));
    }
    Ok(parts)
}

/// The steps of a path that stands inside of another.
fn inner(text: &str) -> Result<Vec<Step>, String> {
    match template(&format!("{{{text}}}"))?.into_iter().next() {
        Some(Part::Path(steps)) => Ok(steps),
        _ => Ok(Vec::new()),
    }
}

struct Reader<'t> {
    rest: &'t str,
}

/// Whether a character terminates a name.
fn is_end(letter: char) -> bool {
    " \t\r\n.,[]$@{}".contains(letter)
}

impl<'t> Reader<'t> {
    /// Consumes the input up to `end`.
    fn take(&mut self, end: usize) -> &'t str {
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }

    /// The steps up to the closing brace.
    fn steps(&mut self) -> Result<Vec<Step>, String> {
        let mut steps = Vec::new();
        loop {
            let first = self.rest.chars().next();
            match first {
                None | Some('\r' | '\n') => return Err("unclosed action".to_owned()),
                Some('}') => {
                    self.take(1);
                    return Ok(steps);
                }
                Some('[') if self.rest.starts_with("[?(") => steps.push(self.filter()?),
                Some('[') => self.array(&mut steps)?,
                Some('.') if self.rest.starts_with("..") => {
                    if matches!(steps.last(), Some(Step::Recursive)) {
                        return Err("invalid multiple recursive descent".to_owned());
                    }
                    self.take(2);
                    steps.push(Step::Recursive);
                    if self.rest.starts_with(|next: char| next == '_' || next.is_alphanumeric()) {
                        steps.push(self.field());
                    }
                }
                Some('.') => {
                    self.take(1);
                    steps.push(self.field());
                }
                Some(' ' | '@' | '$') => drop(self.take(1)),
                Some(quote @ ('"' | '\'')) => steps.push(self.quoted(quote)?),
                Some(letter) if letter.is_numeric() || matches!(letter, '+' | '-') => {
                    steps.push(self.number()?)
                }
                Some(letter) if letter == '_' || letter.is_alphabetic() => {
                    let end = self.rest.find(is_end).unwrap_or(self.rest.len());
                    steps.push(match self.take(end) {
                        "true" => Step::Bool(true),
                        "false" => Step::Bool(false),
                        _ => Step::Identifier,
                    });
                }
                Some(other) => return Err(format!("unrecognized character in action: {other}")),
            }
        }
    }

    /// A field name; a backslash escapes the next character.
    fn field(&mut self) -> Step {
        let mut escaped = false;
        let end = self.rest.find(|letter| match letter {
            _ if std::mem::take(&mut escaped) => false,
            '\\' => {
                escaped = true;
                false
            }
            letter => is_end(letter),
        });
        match self.take(end.unwrap_or(self.rest.len())) {
            "*" => Step::Wildcard,
            name => Step::Field(name.replace('\\', "")),
        }
    }

    fn number(&mut self) -> Result<Step, String> {
        let digits = self.rest.trim_start_matches(['+', '-']);
        let signs = (self.rest.len() - digits.len()).min(1);
        let is_more = |letter: char| letter != '.' && !letter.is_numeric();
        let end = self.rest[signs..].find(is_more).map_or(self.rest.len(), |end| end + signs);
        let text = self.take(end);
        let int = text.parse().map(Step::Int);
        int.or_else(|_| text.parse().map(Step::Float)).map_err(|_| format!("cannot parse number {text}"))
    }

    fn quoted(&mut self, quote: char) -> Result<Step, String> {
        let mut before = quote;
        let inside = self.rest[1..].find(|letter| {
            let ends = letter == quote && before != '\\';
            before = letter;
            ends
        });
        let end = inside.ok_or("unterminated quoted string")? + 2;
        let text = self.take(end);
        let text = &text[1..text.len() - 1];
        if !text.contains('\\') {
            return Ok(Step::Text(text.to_owned()));
        }
        let text = if quote == '"' { text.to_owned() } else { text.replace("\\'", "'").replace('"', "\\\"") };
        let text = format!("\"{text}\"");
        let (bytes, _) = unquote_prefix(&text).ok_or("invalid syntax")?;
        Ok(Step::Text(String::from_utf8_lossy(&bytes).into_owned()))
    }

    /// An index, a slice, a name in quotes, or several of them.
    fn array(&mut self, steps: &mut Vec<Step>) -> Result<(), String> {
        let end = self.rest.find([']', '\n']).filter(|end| self.rest.as_bytes()[*end] == b']');
        let text = self.take(end.ok_or("unterminated array")? + 1);
        let text = &text[1..text.len() - 1];
        if text.contains(',') {
            let each = text.split(',').map(|part| inner(&format!("[{}]", part.trim_matches(' '))));
            steps.push(Step::Union(each.collect::<Result<_, _>>()?));
            return Ok(());
        }
        let name = text
            .strip_prefix('\'')
            .and_then(|text| text.strip_suffix('\''))
            .filter(|name| !name.contains('\''));
        match name {
            Some(name) => steps.extend(inner(&format!(".{name}"))?),
            None => steps.push(Step::Slice(slice(text)?)),
        }
        Ok(())
    }

    fn filter(&mut self) -> Result<Step, String> {
        static COMPARISON: LazyLock<Regex> =
            LazyLock::new(|| Regex::new("^([^!<>=]+)([!<>=]+)(.+?)$").expect("a pattern"));
        self.take(3);
        // An unquoted parenthesis ends the filter; the first quote must be closed by the same character.
        let (mut quote, mut closed, mut before) = (None, false, '(');
        let end = self.rest.find(|letter| {
            match (letter, quote) {
                ('"' | '\'', None) => quote = Some(letter),
                (letter, Some(quote)) if letter == quote && before != '\\' => closed = true,
                _ => {}
            }
            before = letter;
            letter == '\n' || (letter == ')' && quote.is_some() == closed)
        });
        let end = end.filter(|end| self.rest.as_bytes()[*end] == b')').ok_or("unterminated filter")?;
        let text = self.take(end);
        if !self.rest.starts_with(")]") {
            return Err("unclosed array expect ]".to_owned());
        }
        self.take(2);
        match COMPARISON.captures(text) {
            None => Ok(Step::Filter { left: inner(text)?, right: None }),
            Some(parts) => Ok(Step::Filter {
                left: inner(&parts[1])?,
                right: Some((parts[2].to_owned(), inner(&parts[3])?)),
            }),
        }
    }
}

fn slice(text: &str) -> Result<Slice, String> {
    let text = if text == "*" { ":" } else { text };
    let parts: Vec<&str> = text.split(':').collect();
    let is_number = |part: &&str| {
        let digits = part.strip_prefix('-').unwrap_or(part);
        digits.bytes().all(|digit| digit.is_ascii_digit())
    };
    if parts.len() > 3 || !parts.iter().all(is_number) {
        return Err(format!("invalid array index {text}"));
    }
    let number = |at: usize| match parts.get(at) {
        None | Some(&"") => Ok(None),
        Some(part) => part.parse().map(Some).map_err(|_| format!("array index {part} is not a number")),
    };
    Ok(Slice { from: number(0)?, to: number(1)?, by: number(2)?, is_index: parts.len() == 1 })
}
