//! JSON parsed one level deep; the children stay raw.
//!
//! # Invariants
//! - The syntax was checked.
//! - Of duplicate keys the last wins, once the fields are in a map.

use bytes::Bytes;

use super::scan::Scanner;

/// The raw children of an object or a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shallow {
    /// Names and values.
    Object(Vec<(String, Bytes)>),
    /// Elements.
    List(Vec<Bytes>),
}

impl Shallow {
    /// Parses one level; none for a scalar.
    pub fn new(text: &Bytes) -> Option<Shallow> {
        let mut scan = Scanner { data: text, at: 0 };
        let first = scan.peek();
        scan.at += 1;
        let part = |scan: &mut Scanner<'_>| {
            let (from, to) = scan.raw();
            text.slice(from..to)
        };
        match first {
            b'{' => {
                let mut fields = Vec::new();
                while let Some(name) = scan.key() {
                    let name = name.into_owned();
                    fields.push((name, part(&mut scan)));
                }
                Some(Shallow::Object(fields))
            }
            b'[' => {
                let mut items = Vec::new();
                while scan.element() {
                    items.push(part(&mut scan));
                }
                Some(Shallow::List(items))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_keep_their_text() {
        let cut = |text: &'static str| Shallow::new(&Bytes::from_static(text.as_bytes()));
        let text = |text: &'static str| Bytes::from_static(text.as_bytes());
        let fields = vec![("a".to_owned(), text("[1, 2]")), ("b\"".to_owned(), text("{ }"))];
        assert_eq!(cut(r#" { "a": [1, 2] , "b\"":{ }}"#), Some(Shallow::Object(fields)));
        assert_eq!(cut(r#"["x", null]"#), Some(Shallow::List(vec![text("\"x\""), text("null")])));
        assert_eq!(cut("[]"), Some(Shallow::List(Vec::new())));
        assert_eq!(cut("5"), None);
    }
}
