//! A JSON document that is read only as deep as a patch goes.
//!
//! # Invariants
//! - The syntax of the whole text was checked before.
//! - An expanded node prints its fields sorted, a raw one its input.
//! - Functions recurse once per expanded level, of which there are not many more than [`DEPTH_MAX`].

use std::collections::BTreeMap;

use bytes::Bytes;
use keelson_schema::json::{Shallow, compact, write_string};

/// How deep a JSON patch may reach; no object that is read is deeper.
pub(super) const DEPTH_MAX: usize = 500;

/// A value of the document.
#[derive(Clone, Debug)]
pub(super) enum Node {
    /// Null, or nothing.
    Null,
    /// Not parsed yet.
    Raw(Bytes),
    /// An object.
    Object(BTreeMap<String, Node>),
    /// A list.
    List(Vec<Node>),
}

impl Node {
    /// A node of raw JSON.
    pub(super) fn new(text: Bytes) -> Node {
        if text.first() == Some(&b'n') { Node::Null } else { Node::Raw(text) }
    }

    /// Parses one level of an object or a list.
    pub(super) fn expand(&mut self) -> &mut Node {
        if let Node::Raw(text) = self {
            match Shallow::new(text) {
                Some(Shallow::Object(fields)) => {
                    let field = |(name, text)| (name, Node::new(text));
                    *self = Node::Object(fields.into_iter().map(field).collect());
                }
                Some(Shallow::List(items)) => *self = Node::List(items.into_iter().map(Node::new).collect()),
                None => {}
            }
        }
        self
    }

    /// The number of expanded levels.
    pub(super) fn depth(&self) -> usize {
        match self {
            Node::Null | Node::Raw(_) => 0,
            Node::Object(fields) => 1 + fields.values().map(Node::depth).max().unwrap_or_default(),
            Node::List(items) => 1 + items.iter().map(Node::depth).max().unwrap_or_default(),
        }
    }

    /// Writes the value.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        match self {
            Node::Null => out.extend_from_slice(b"null"),
            Node::Raw(text) => compact(text, out),
            Node::Object(fields) => {
                out.push(b'{');
                for (at, (name, value)) in fields.iter().enumerate() {
                    if at > 0 {
                        out.push(b',');
                    }
                    write_string(name, out);
                    out.push(b':');
                    value.write(out);
                }
                out.push(b'}');
            }
            Node::List(items) => {
                out.push(b'[');
                for (at, item) in items.iter().enumerate() {
                    if at > 0 {
                        out.push(b',');
                    }
                    item.write(out);
                }
                out.push(b']');
            }
        }
    }

    /// Whether two values are the same, however their objects are ordered. Numbers and strings are compared as written.
    pub(super) fn equals(&mut self, other: &mut Node) -> bool {
        match (self.expand(), other.expand()) {
            (Node::Null, Node::Null) => true,
            (Node::Raw(one), Node::Raw(other)) => one.trim_ascii_end() == other.trim_ascii_end(),
            (Node::Object(one), Node::Object(other)) => {
                one.len() == other.len()
                    && one
                        .iter_mut()
                        .all(|(name, value)| other.get_mut(name).is_some_and(|other| value.equals(other)))
            }
            (Node::List(one), Node::List(other)) => {
                one.len() == other.len() && one.iter_mut().zip(other).all(|(one, other)| one.equals(other))
            }
            _ => false,
        }
    }
}
