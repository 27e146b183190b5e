//! JSON as Go's reader takes it: which texts are values, and what is said about the others.
//!
//! # Invariants
//! - What follows a value is not looked at.
//! - A field stays as often as it was written.
//! - Numbers stay text, since only the field they are for knows what fits.
//! - A string that is no text (bytes that are not UTF-8, half a surrogate pair) is well-formed to the scanner and refused where
//!   the message is made, so it is kept as [`Json::Broken`].
//!
//! Source: the messages of Go's `encoding/json` scanner, which etcd's gateway hands to clients.

/// Lists and objects in each other. Go goes to 10,000, on stacks that grow; no message of the API is a tenth as deep as
/// this, and protobuf itself ends at 100.
const DEPTH_MAX: usize = 128;

/// A value.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Json<'a> {
    Null,
    Bool(bool),
    Number(&'a str),
    Text(String),
    /// A string that stands for no text.
    Broken,
    List(Vec<Json<'a>>),
    /// Fields in their order, repeated ones included.
    Object(Vec<(Option<String>, Json<'a>)>),
}

/// Why there is no value.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum NoValue {
    /// Nothing but white space.
    Empty,
    /// The text ends inside the value.
    Cut,
    /// It is no JSON; Go's words.
    Wrong(String),
}

/// The first value of a text, and where it ends.
pub(super) fn first(text: &[u8]) -> Result<(Json<'_>, usize), NoValue> {
    let mut scanner = Scanner { text, at: 0, depth: 0 };
    scanner.spaces();
    if scanner.at == text.len() {
        return Err(NoValue::Empty);
    }
    let value = scanner.value()?;
    Ok((value, scanner.at))
}

struct Scanner<'a> {
    text: &'a [u8],
    at: usize,
    depth: usize,
}

impl<'a> Scanner<'a> {
    fn spaces(&mut self) {
        while matches!(self.text.get(self.at), Some(b' ' | b'\t' | b'\r' | b'\n')) {
            self.at += 1;
        }
    }

    fn peek(&self) -> Result<u8, NoValue> {
        self.text.get(self.at).copied().ok_or(NoValue::Cut)
    }

    fn next(&mut self) -> Result<u8, NoValue> {
        let byte = self.peek()?;
        self.at += 1;
        Ok(byte)
    }

    fn value(&mut self) -> Result<Json<'a>, NoValue> {
        self.spaces();
        let start = self.at;
        match self.next()? {
            b'{' => self.nested(Self::object),
            b'[' => self.nested(Self::list),
            b'"' => Ok(self.string()?.map_or(Json::Broken, Json::Text)),
            b't' => self.literal("true", Json::Bool(true)),
            b'f' => self.literal("false", Json::Bool(false)),
            b'n' => self.literal("null", Json::Null),
            byte @ (b'-' | b'0'..=b'9') => self.number(start, byte),
            byte => Err(wrong(byte, "looking for beginning of value")),
        }
    }

    fn nested(
        &mut self,
        inside: impl FnOnce(&mut Self) -> Result<Json<'a>, NoValue>,
    ) -> Result<Json<'a>, NoValue> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(NoValue::Wrong("exceeded max depth".to_owned()));
        }
        let value = inside(self);
        self.depth -= 1;
        value
    }

    fn object(&mut self) -> Result<Json<'a>, NoValue> {
        let mut fields = Vec::new();
        self.spaces();
        if self.peek()? == b'}' {
            self.at += 1;
            return Ok(Json::Object(fields));
        }
        loop {
            self.spaces();
            match self.next()? {
                b'"' => {}
                byte => return Err(wrong(byte, "looking for beginning of object key string")),
            }
            let name = self.string()?;
            self.spaces();
            match self.next()? {
                b':' => {}
                byte => return Err(wrong(byte, "after object key")),
            }
            fields.push((name, self.value()?));
            self.spaces();
            match self.next()? {
                b',' => {}
                b'}' => return Ok(Json::Object(fields)),
                byte => return Err(wrong(byte, "after object key:value pair")),
            }
        }
    }

    fn list(&mut self) -> Result<Json<'a>, NoValue> {
        let mut items = Vec::new();
        self.spaces();
        if self.peek()? == b']' {
            self.at += 1;
            return Ok(Json::List(items));
        }
        loop {
            items.push(self.value()?);
            self.spaces();
            match self.next()? {
                b',' => {}
                b']' => return Ok(Json::List(items)),
                byte => return Err(wrong(byte, "after array element")),
            }
        }
    }

    fn literal(&mut self, word: &str, value: Json<'a>) -> Result<Json<'a>, NoValue> {
        for expected in word.bytes().skip(1) {
            let byte = self.next()?;
            if byte != expected {
                return Err(wrong(
                    byte,
                    &format!("in literal {word} (expecting '{}')", char::from(expected)),
                ));
            }
        }
        Ok(value)
    }

    fn number(&mut self, start: usize, first: u8) -> Result<Json<'a>, NoValue> {
        let first = if first == b'-' { self.digit("in numeric literal")? } else { first };
        if first != b'0' {
            self.digits();
        }
        if self.text.get(self.at) == Some(&b'.') {
            self.at += 1;
            self.digit("after decimal point in numeric literal")?;
            self.digits();
        }
        if matches!(self.text.get(self.at), Some(b'e' | b'E')) {
            self.at += 1;
            if matches!(self.peek()?, b'+' | b'-') {
                self.at += 1;
            }
            self.digit("in exponent of numeric literal")?;
            self.digits();
        }
        // Nothing but ASCII was taken.
        Ok(Json::Number(str::from_utf8(&self.text[start..self.at]).unwrap_or_default()))
    }

    fn digit(&mut self, place: &str) -> Result<u8, NoValue> {
        match self.next()? {
            byte @ b'0'..=b'9' => Ok(byte),
            byte => Err(wrong(byte, place)),
        }
    }

    fn digits(&mut self) {
        while matches!(self.text.get(self.at), Some(b'0'..=b'9')) {
            self.at += 1;
        }
    }

    /// The rest of a string after its first quotation mark; `None` where it stands for no text.
    fn string(&mut self) -> Result<Option<String>, NoValue> {
        let mut bytes = Vec::new();
        let mut whole = true;
        loop {
            match self.next()? {
                b'"' => break,
                b'\\' => match self.escape()? {
                    Some(letter) => bytes.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes()),
                    None => whole = false,
                },
                byte @ 0..=0x1f => return Err(wrong(byte, "in string literal")),
                byte => bytes.push(byte),
            }
        }
        Ok(String::from_utf8(bytes).ok().filter(|_| whole))
    }

    /// What an escape stands for; `None` for half a surrogate pair.
    fn escape(&mut self) -> Result<Option<char>, NoValue> {
        Ok(Some(match self.next()? {
            byte @ (b'"' | b'\\' | b'/') => char::from(byte),
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let high = self.four_digits()?;
                if !(0xd800..0xe000).contains(&high) {
                    return Ok(char::from_u32(high));
                }
                if self.text.get(self.at..self.at + 2) != Some(b"\\u") {
                    return Ok(None);
                }
                self.at += 2;
                let low = self.four_digits()?;
                let is_pair = high < 0xdc00 && (0xdc00..0xe000).contains(&low);
                let joined = || 0x1_0000 + ((high - 0xd800) << 10) + (low - 0xdc00);
                return Ok(is_pair.then(joined).and_then(char::from_u32));
            }
            byte => return Err(wrong(byte, "in string escape code")),
        }))
    }

    fn four_digits(&mut self) -> Result<u32, NoValue> {
        let mut number = 0;
        for _ in 0..4 {
            let byte = self.next()?;
            let digit = char::from(byte).to_digit(16);
            number = number * 16 + digit.ok_or_else(|| wrong(byte, "in \\u hexadecimal character escape"))?;
        }
        Ok(number)
    }
}

fn wrong(byte: u8, place: &str) -> NoValue {
    NoValue::Wrong(format!("invalid character {} {place}", quoted(byte)))
}

/// A byte as Go writes it: taken for a letter of Latin-1, escaped where it does not print.
fn quoted(byte: u8) -> String {
    match byte {
        b'\'' => r"'\''".to_owned(),
        b'\\' => r"'\\'".to_owned(),
        0x07 => r"'\a'".to_owned(),
        0x08 => r"'\b'".to_owned(),
        0x0c => r"'\f'".to_owned(),
        b'\n' => r"'\n'".to_owned(),
        b'\r' => r"'\r'".to_owned(),
        b'\t' => r"'\t'".to_owned(),
        0x0b => r"'\v'".to_owned(),
        0..=0x1f | 0x7f => format!(r"'\x{byte:02x}'"),
        0x80..=0xa0 | 0xad => format!(r"'\u{byte:04x}'"),
        _ => format!("'{}'", char::from(byte)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Go 1.26's words for the same texts.
    #[test]
    fn what_is_no_json_is_refused_in_gos_words() {
        for (text, words) in [
            ("{a:1}", "invalid character 'a' looking for beginning of object key string"),
            ("{\"a\"}", "invalid character '}' after object key"),
            ("{\"a\":1 2}", "invalid character '2' after object key:value pair"),
            ("{\"a\":1,}", "invalid character '}' looking for beginning of object key string"),
            ("[1 2]", "invalid character '2' after array element"),
            ("[01]", "invalid character '1' after array element"),
            ("[1.]", "invalid character ']' after decimal point in numeric literal"),
            ("[1e]", "invalid character ']' in exponent of numeric literal"),
            ("[-]", "invalid character ']' in numeric literal"),
            ("[nul]", "invalid character ']' in literal null (expecting 'l')"),
            ("\"\\x\"", "invalid character 'x' in string escape code"),
            ("\"\\u12g4\"", "invalid character 'g' in \\u hexadecimal character escape"),
            ("\"\n\"", "invalid character '\\n' in string literal"),
            ("\u{feff}{}", "invalid character 'ï' looking for beginning of value"),
            ("'a'", "invalid character '\\'' looking for beginning of value"),
        ] {
            assert_eq!(first(text.as_bytes()), Err(NoValue::Wrong(words.to_owned())), "{text}");
        }
        for text in ["{", "[1,", "\"a", "tru", "-", "1.", "{\"a\":", "\"\\u00"] {
            assert_eq!(first(text.as_bytes()), Err(NoValue::Cut), "{text}");
        }
        for text in ["", " \n\t"] {
            assert_eq!(first(text.as_bytes()), Err(NoValue::Empty));
        }
        let deep = "[".repeat(DEPTH_MAX + 1);
        assert_eq!(first(deep.as_bytes()), Err(NoValue::Wrong("exceeded max depth".to_owned())));
    }

    #[test]
    fn a_value_ends_where_it_ends() {
        let text = br#" {"a":[1e2,"\ud83d\ude00\u0041\n"],"a":null}x"#;
        let (value, end) = first(text).unwrap();
        assert_eq!(end, text.len() - 1);
        let list = Json::List(vec![Json::Number("1e2"), Json::Text("\u{1f600}A\n".to_owned())]);
        let name = || Some("a".to_owned());
        assert_eq!(value, Json::Object(vec![(name(), list), (name(), Json::Null)]));
        assert_eq!(first(b"5x").unwrap(), (Json::Number("5"), 1));
        assert_eq!(first(br#""\ud800""#).unwrap().0, Json::Broken);
        assert_eq!(first(b"\"\xff\"").unwrap().0, Json::Broken);
    }
}
