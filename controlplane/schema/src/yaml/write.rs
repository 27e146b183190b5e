//! Writes JSON as YAML, with the keys in the order Go's library gives them.
//!
//! # Invariants
//! - Lists in a struct are not indented.
//! - An empty list or map is written in one line.
//!
//! Source: go.yaml.in/yaml/v2, encode.go, sorter.go, emitterc.go.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::emitter::Emitter;
use super::resolve::{Plain, resolve};
use super::scalar;
use crate::go::float;
use crate::json::{Scanner, TREE_DEPTH_MAX};

/// How much longer than its JSON a text may become by indentation alone.
const INDENTATION_MAX: usize = 16;

/// The YAML of JSON that an encoder of this crate wrote.
pub fn from_json(data: &[u8]) -> Vec<u8> {
    let mut scan = Scanner { data, at: 0 };
    let mut indentation = 0;
    let tree = read(&mut scan, 0, &mut indentation);
    if indentation > INDENTATION_MAX * data.len() + (1 << 20) {
        // Thousands of elements hundreds of levels deep. JSON is YAML too.
        return data.to_vec();
    }
    let mut writer = Writer { layout: Emitter::new() };
    writer.node(&tree, 0, Place::Root);
    writer.layout.indent(0);
    writer.layout.out
}

/// JSON as a tree whose numbers are still text.
enum Node<'a> {
    String(Cow<'a, str>),
    /// A number, a boolean or null.
    Word(&'a [u8]),
    List(Vec<Node<'a>>),
    Map(Vec<(Cow<'a, str>, Node<'a>)>),
}

/// Values beyond the depth limit, which only raw JSON can reach, stay JSON: that is YAML too.
/// `indentation` sums the indentation of all lines.
fn read<'a>(scan: &mut Scanner<'a>, depth: usize, indentation: &mut usize) -> Node<'a> {
    *indentation += 2 * depth;
    match scan.peek() {
        b'{' | b'[' if depth > TREE_DEPTH_MAX => {
            let (from, to) = scan.raw();
            Node::Word(&scan.data[from..to])
        }
        b'{' => {
            scan.at += 1;
            let mut entries = BTreeMap::new();
            while let Some(key) = scan.key() {
                entries.insert(key, read(scan, depth + 1, indentation));
            }
            Node::Map(sorted(entries.into_iter().collect()))
        }
        b'[' => {
            scan.at += 1;
            let mut items = Vec::new();
            while scan.element() {
                items.push(read(scan, depth + 1, indentation));
            }
            Node::List(items)
        }
        b'"' => Node::String(scan.string()),
        _ => Node::Word(scan.literal()),
    }
}

/// The context of a node.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    Root,
    Item,
    /// Behind a key and its colon on the same line.
    Value,
    /// Behind a key that has a line of its own.
    LongValue,
}

struct Writer {
    layout: Emitter,
}

impl Writer {
    /// Writes a node of a block whose column is `indent`.
    fn node(&mut self, node: &Node<'_>, indent: usize, place: Place) {
        let inner = if place == Place::Root { indent } else { indent + 2 };
        match node {
            Node::Map(entries) if entries.is_empty() => self.layout.indicator("{}", true, false),
            Node::List(items) if items.is_empty() => self.layout.indicator("[]", true, false),
            Node::Map(entries) => {
                for (name, value) in entries {
                    self.entry(name, value, inner);
                }
            }
            Node::List(items) => {
                let inner = if place == Place::Value { indent } else { inner };
                for item in items {
                    self.layout.indent(inner);
                    self.layout.indicator("-", true, true);
                    self.node(item, inner, Place::Item);
                }
            }
            Node::String(text) => scalar::write(&mut self.layout, text, indent + 2, false),
            Node::Word(word) => {
                if !self.layout.whitespace {
                    self.layout.put(' ');
                }
                let text = std::str::from_utf8(word).unwrap_or_default();
                let text = number(text);
                self.layout.text(&text);
                self.layout.whitespace = false;
                self.layout.indention = false;
            }
        }
    }

    fn entry(&mut self, name: &str, value: &Node<'_>, indent: usize) {
        self.layout.indent(indent);
        if scalar::is_simple_key(name) {
            scalar::write(&mut self.layout, name, indent + 2, true);
            self.layout.indicator(":", false, false);
            self.node(value, indent, Place::Value);
        } else {
            self.layout.indicator("?", true, true);
            scalar::write(&mut self.layout, name, indent + 2, false);
            self.layout.indent(indent);
            self.layout.indicator(":", true, true);
            self.node(value, indent, Place::LongValue);
        }
    }
}

/// A number as Go's library prints it; words stay.
fn number(text: &str) -> Cow<'_, str> {
    match resolve(text, false) {
        Plain::Int(number) => Cow::Owned(number.to_string()),
        Plain::Uint(number) => Cow::Owned(number.to_string()),
        Plain::Float(number) => Cow::Owned(float(number)),
        _ => Cow::Borrowed(text),
    }
}

/// A merge sort. The key order is not transitive (`12` < `1a` < `2` < `12`), on which the standard library's sort may
/// panic; upstream's order of more than two such keys is random.
fn sorted<'a>(mut entries: Vec<(Cow<'a, str>, Node<'a>)>) -> Vec<(Cow<'a, str>, Node<'a>)> {
    if entries.len() < 2 {
        return entries;
    }
    let mut out = Vec::with_capacity(entries.len());
    let mut right = sorted(entries.split_off(entries.len() / 2)).into_iter().peekable();
    for left in sorted(entries) {
        while let Some(next) = right.next_if(|next| less(&next.0, &left.0)) {
            out.push(next);
        }
        out.push(left);
    }
    out.extend(right);
    out
}

/// The order of two keys: runs of digits by their number, letters after other characters.
fn less(one: &str, other: &str) -> bool {
    let same = one.chars().zip(other.chars()).take_while(|(a, b)| a == b).map(|(a, _)| a.len_utf8()).sum();
    let (before, one, other) = (&one[..same], &one[same..], &other[same..]);
    let (Some(a), Some(b)) = (one.chars().next(), other.chars().next()) else {
        return one.len() < other.len();
    };
    match (a.is_alphabetic(), b.is_alphabetic()) {
        (true, true) => return a < b,
        (false, false) => {}
        (_, letter) => return letter,
    }
    let mut digits = before.chars().rev().take_while(|c| c.is_numeric());
    let start = i64::from((a == '0' || b == '0') && digits.any(|c| c != '0'));
    let (one, other) = (number_at(one, start), number_at(other, start));
    (one, a) < (other, b)
}

/// The number a text begins with, and how many digits it has. It wraps at 64 bits as in Go. Only 64 digits are read, or a
/// long key would be read again for each it is compared with.
fn number_at(text: &str, start: i64) -> (i64, usize) {
    let digits = text.chars().take_while(|c| c.is_numeric()).take(64);
    digits.fold((start, 0), |(number, length), c| {
        (number.wrapping_mul(10).wrapping_add(i64::from(c as u32) - i64::from(b'0')), length + 1)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(json: &str, expected: &str) {
        let written = from_json(json.as_bytes());
        assert_eq!(String::from_utf8_lossy(&written), expected);
    }

    #[test]
    fn writes_blocks() {
        check(
            r#"{"b":[1,{"x":"y","w":[]},[true,null]],"a":{},"c":{"d":"e"}}"#,
            "a: {}\nb:\n- 1\n- w: []\n  x: \"y\"\n- - true\n  - null\nc:\n  d: e\n",
        );
    }

    #[test]
    fn chooses_the_style_of_a_string() {
        check(
            r#"{"a":"1","b":"x: y","c":"l1\nl2\n","d":" x","e":"a\tb","f":"it's","g":"x\ny","h":""}"#,
            "a: \"1\"\nb: 'x: y'\nc: |\n  l1\n  l2\nd: ' x'\ne: \"a\\tb\"\nf: it's\ng: |-\n  x\n  y\nh: \"\"\n",
        );
    }

    #[test]
    fn keys_that_have_no_order_are_written_too() {
        let key = |at: u32| format!("\"{:08x}\":1", at.wrapping_mul(0x9e37_79b9));
        let written =
            from_json(format!("{{{}}}", (0..1000).map(key).collect::<Vec<_>>().join(",")).as_bytes());
        assert_eq!(written.split(|&byte| byte == b'\n').count(), 1001);
    }

    #[test]
    fn keys_are_in_natural_order() {
        check(r#"{"a10":1,"a9":2,"B":3,"a":4,"_":5}"#, "_: 5\nB: 3\na: 4\na9: 2\na10: 1\n");
    }
}
