//! Field selectors: `metadata.name=a,status.phase!=Running`.
//!
//! # Invariants
//! - The caller checks which fields a kind supports.
//! - A field that an object lacks has the empty value.
//!
//! Source: k8s.io/apimachinery `fields`.

/// One condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Term {
    /// Path of the field, e.g. `status.phase`.
    pub field: String,
    /// The value it is compared with.
    pub value: String,
    /// Whether the two must be equal, or must not.
    pub equal: bool,
}

/// Conditions that must all hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selector {
    terms: Vec<Term>,
}

impl Selector {
    /// Parses a selector.
    ///
    /// # Errors
    /// Upstream's message.
    pub fn parse(text: &str) -> Result<Selector, String> {
        let mut parts = split(text);
        parts.sort_unstable();
        let mut terms = Vec::new();
        for part in parts.into_iter().filter(|part| !part.is_empty()) {
            let (field, equal, value) =
                cut(part).ok_or_else(|| format!("invalid selector: '{text}'; can't understand '{part}'"))?;
            let term = Term { field: field.to_owned(), value: unescaped(value)?, equal };
            // Neither a field nor a value: no condition.
            if !(term.field.is_empty() && term.value.is_empty()) {
                terms.push(term);
            }
        }
        Ok(Selector { terms })
    }

    /// Adds the condition that a field has a value.
    pub fn and(&mut self, field: &str, value: &str) {
        self.terms.push(Term { field: field.to_owned(), value: value.to_owned(), equal: true });
    }

    /// Adds a condition.
    pub fn push(&mut self, term: Term) {
        self.terms.push(term);
    }

    /// True if it matches everything.
    pub fn is_empty(&self) -> bool {
        self.terms.is_empty()
    }

    /// The conditions, in the order of their texts.
    pub fn terms(&self) -> &[Term] {
        &self.terms
    }

    /// The value a field must have, if a condition says so.
    pub fn exact(&self, field: &str) -> Option<&str> {
        self.terms.iter().find(|term| term.equal && term.field == field).map(|term| term.value.as_str())
    }
}

/// The parts between commas that no backslash precedes.
fn split(text: &str) -> Vec<&str> {
    let (mut parts, mut from, mut escaped) = (Vec::new(), 0, false);
    for (at, character) in text.char_indices() {
        match character {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            ',' => {
                parts.push(&text[from..at]);
                from = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[from..]);
    parts
}

/// Field, whether equal, value: cut at the first operator.
fn cut(part: &str) -> Option<(&str, bool, &str)> {
    (0..part.len()).filter(|at| part.is_char_boundary(*at)).find_map(|at| {
        let operators = [("!=", false), ("==", true), ("=", true)];
        operators.iter().find_map(|(operator, equal)| {
            part[at..].strip_prefix(operator).map(|value| (&part[..at], *equal, value))
        })
    })
}

fn unescaped(value: &str) -> Result<String, String> {
    let mut out = String::with_capacity(value.len());
    let mut characters = value.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => match characters.next() {
                Some(escaped @ ('\\' | ',' | '=')) => out.push(escaped),
                other => {
                    let sequence = other.map_or(String::new(), String::from);
                    return Err(format!("invalid field selector: invalid escape sequence: \\{sequence}"));
                }
            },
            // Upstream prints the number of the character.
            ',' | '=' => {
                let number = u32::from(character);
                return Err(format!("invalid field selector: unescaped character in value: {number}"));
            }
            other => out.push(other),
        }
    }
    Ok(out)
}
