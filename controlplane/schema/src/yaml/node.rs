//! The nodes of a YAML document, before scalars are resolved.
//!
//! # Invariants
//! - Nodes refer to each other by index, so dropping a chain of aliases costs no stack.
//! - An alias points at a node that started before it, possibly one that contains it.
//!
//! Source: go.yaml.in/yaml/v2, decode.go, `node`.

use std::borrow::Cow;
use std::ops::Index;

use super::aliases::Weight;

/// The error for more nesting than a tree may have.
pub(super) const TOO_DEEP: &str = "yaml: exceeded max depth";

/// The index of a node in its document.
pub(super) type NodeId = usize;

/// The nodes in the order of their starts: the root is the first.
#[derive(Debug, Default)]
pub(super) struct Document<'a> {
    nodes: Vec<Node<'a>>,
}

#[derive(Debug)]
pub(super) struct Node<'a> {
    /// Counted from 1.
    pub(super) line: usize,
    pub(super) kind: Kind<'a>,
    pub(super) weight: Weight,
}

#[derive(Debug)]
pub(super) enum Kind<'a> {
    Scalar { text: Cow<'a, str>, tag: Tag },
    List(Vec<NodeId>),
    Map(Vec<(NodeId, NodeId)>),
    Alias { name: &'a str, target: NodeId },
}

/// The type of a scalar according to its tag and style.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Tag {
    /// Plain and without a tag: the text decides.
    Implicit,
    /// Quoted, a block, `!!str`, or a tag without a meaning.
    String,
    /// `!!merge` or `!`: a string, unless it is the key `<<`.
    Merge,
    Binary,
    /// A tag that the text must agree with, as errors show it.
    Typed(&'static str),
}

impl Tag {
    /// The tag that a prefix and a suffix spell. They are not joined, since a long prefix may be used by every node.
    pub(super) fn named(prefix: &[u8], suffix: &[u8]) -> Tag {
        let spells = |namespace: &str, name: &str| {
            prefix.iter().chain(suffix).eq(namespace.as_bytes().iter().chain(name.as_bytes()))
        };
        let is = |short: &str| spells("tag:yaml.org,2002:", &short[2..]);
        match ["!!int", "!!float", "!!bool", "!!null", "!!timestamp"].into_iter().find(|short| is(short)) {
            Some(short) => Tag::Typed(short),
            None if is("!!binary") => Tag::Binary,
            None if is("!!merge") || spells("", "!") => Tag::Merge,
            None => Tag::String,
        }
    }

    /// The tag of a scalar that has none written.
    pub(super) fn of_style(plain: bool) -> Tag {
        if plain { Tag::Implicit } else { Tag::String }
    }
}

impl<'a> Document<'a> {
    pub(super) fn root(&self) -> Option<NodeId> {
        (!self.nodes.is_empty()).then_some(0)
    }

    /// Starts a node, so that aliases within it can point at it.
    pub(super) fn start(&mut self, line: usize) -> NodeId {
        self.nodes.push(Node { line, kind: Kind::List(Vec::new()), weight: Weight::UNKNOWN });
        self.nodes.len() - 1
    }

    /// Gives a started node its content.
    pub(super) fn finish(&mut self, id: NodeId, kind: Kind<'a>) -> NodeId {
        self.nodes[id].weight = Weight::of(&kind, self);
        self.nodes[id].kind = kind;
        id
    }
}

impl<'a> Index<NodeId> for Document<'a> {
    type Output = Node<'a>;

    fn index(&self, id: NodeId) -> &Node<'a> {
        &self.nodes[id]
    }
}
