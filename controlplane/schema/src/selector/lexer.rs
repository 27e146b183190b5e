//! The lexer for label selectors.
//!
//! # Invariants
//! - The last token is [`Token::End`].
//! - A zero byte ends a token like the end of input, as upstream.
//!
//! Source: k8s.io/apimachinery `labels.Lexer`.

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    /// A key, a value, or `in` and `notin` where they stand for values.
    Identifier(String),
    In,
    NotIn,
    Open,
    Close,
    Comma,
    Not,
    Equals,
    DoubleEquals,
    NotEquals,
    Greater,
    Less,
    End,
    /// Unknown symbols, with the error message.
    Error(String),
}

impl Token {
    /// How an error names it.
    pub(super) fn text(&self) -> &str {
        match self {
            Token::Identifier(text) | Token::Error(text) => text,
            Token::In => "in",
            Token::NotIn => "notin",
            Token::Open => "(",
            Token::Close => ")",
            Token::Comma => ",",
            Token::Not => "!",
            Token::Equals => "=",
            Token::DoubleEquals => "==",
            Token::NotEquals => "!=",
            Token::Greater => ">",
            Token::Less => "<",
            Token::End => "",
        }
    }
}

/// Splits a selector into tokens.
pub(super) fn tokens(text: &str) -> Vec<Token> {
    let mut rest = text;
    let mut found = Vec::new();
    loop {
        rest = rest.trim_start_matches([' ', '\t', '\r', '\n']);
        let (token, after) = match rest.bytes().next() {
            None => (Token::End, rest),
            Some(0) => (Token::End, rest),
            Some(byte) if is_symbol(byte) => symbol(rest),
            Some(_) => word(rest),
        };
        rest = after;
        let ended = token == Token::End;
        found.push(token);
        if ended {
            return found;
        }
    }
}

fn is_symbol(byte: u8) -> bool {
    matches!(byte, b'=' | b'!' | b'(' | b')' | b',' | b'>' | b'<')
}

fn word(text: &str) -> (Token, &str) {
    let ends = |byte: u8| is_symbol(byte) || matches!(byte, 0 | b' ' | b'\t' | b'\r' | b'\n');
    let bytes = text.bytes().position(ends).unwrap_or(text.len());
    let (word, rest) = text.split_at(bytes);
    let token = match word {
        "in" => Token::In,
        "notin" => Token::NotIn,
        word => Token::Identifier(word.to_owned()),
    };
    (token, after_zero(rest))
}

/// The longest known symbol; the rest is scanned again.
fn symbol(text: &str) -> (Token, &str) {
    let run = text.bytes().position(|byte| !is_symbol(byte)).unwrap_or(text.len());
    let mut found = None;
    for bytes in 1..=run {
        match known(&text[..bytes]) {
            Some(token) => found = Some((token, &text[bytes..])),
            None if found.is_some() => break,
            None => {}
        }
    }
    let (token, rest) = found.unwrap_or_else(|| {
        let (symbols, rest) = text.split_at(run);
        (Token::Error(format!("error expected: keyword found '{symbols}'")), rest)
    });
    (token, after_zero(rest))
}

/// A zero byte that ends a word is swallowed.
fn after_zero(rest: &str) -> &str {
    rest.strip_prefix('\0').unwrap_or(rest)
}

fn known(symbols: &str) -> Option<Token> {
    Some(match symbols {
        ")" => Token::Close,
        "," => Token::Comma,
        "!" => Token::Not,
        "==" => Token::DoubleEquals,
        "=" => Token::Equals,
        ">" => Token::Greater,
        "<" => Token::Less,
        "!=" => Token::NotEquals,
        "(" => Token::Open,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn symbols_are_as_long_as_they_mean_something() {
        let texts = |text| tokens(text).iter().map(|token| token.text().to_owned()).collect::<Vec<_>>();
        assert_eq!(texts("a==b,c!=d"), ["a", "==", "b", ",", "c", "!=", "d", ""]);
        assert_eq!(texts("!a,b notin (x,,)"), ["!", "a", ",", "b", "notin", "(", "x", ",", ",", ")", ""]);
        assert_eq!(texts("a=!b"), ["a", "=", "!", "b", ""]);
        assert_eq!(texts(" \t"), [""]);
    }
}
