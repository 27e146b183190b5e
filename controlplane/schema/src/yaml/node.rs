//! The node tree of a YAML document, before scalars are resolved.
//!
//! # Invariants
//! - An alias points at a complete node, or at nothing if it stands inside its own anchor.
//! - No more nesting than a tree may have.
//! - Chains of aliases cost no stack.
//!
//! Source: go.yaml.in/yaml/v2, decode.go, `parser`; the events are those of the crate granit-parser.

use std::rc::Rc;

use granit_parser::{Event, Parser, ScalarStyle, Tag};
use hashbrown::HashMap;

use super::aliases::Weight;
use crate::json::TREE_DEPTH_MAX;

/// A node of the document.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) line: usize,
    pub(super) kind: Kind,
    pub(super) weight: Weight,
}

#[derive(Debug)]
pub(super) enum Kind {
    Scalar { text: String, plain: bool, tag: Option<String> },
    List(Vec<Rc<Node>>),
    Map(Vec<(Rc<Node>, Rc<Node>)>),
    Alias { name: String, target: Option<Rc<Node>> },
}

/// The events of a text, and the anchors met so far.
pub(super) struct Reader<'a> {
    parser: Parser<'a, granit_parser::StrInput<'a>>,
    text: &'a str,
    anchors: HashMap<usize, Rc<Node>>,
    /// The same nodes in the order in which they were complete.
    anchored: Vec<Rc<Node>>,
    depth: usize,
}

/// Aliases of aliases form a chain as long as the input, and dropping its end would recurse through all of it. So the newest
/// node is dropped first, while its target is still referenced here.
impl Drop for Reader<'_> {
    fn drop(&mut self) {
        self.anchors.clear();
        while let Some(node) = self.anchored.pop() {
            drop(node);
        }
    }
}

impl<'a> Reader<'a> {
    pub(super) fn new(text: &'a str) -> Reader<'a> {
        Reader {
            parser: Parser::new_from_str(text),
            text,
            anchors: HashMap::new(),
            anchored: Vec::new(),
            depth: 0,
        }
    }

    fn next(&mut self) -> Result<(Event<'a>, usize, String), String> {
        loop {
            let Some(next) = self.parser.next_event() else {
                return Ok((Event::StreamEnd, 0, String::new()));
            };
            let (event, span) =
                next.map_err(|error| format!("yaml: line {}: {}", error.marker().line(), error.info()))?;
            match event {
                Event::Comment(..) | Event::StreamStart | Event::DocumentStart(..) | Event::Anchor(..) => {}
                Event::Alias(_) => {
                    let name = span.slice(self.text).unwrap_or_default().trim_start_matches('*').to_owned();
                    return Ok((event, span.start.line(), name));
                }
                _ => return Ok((event, span.start.line(), String::new())),
            }
        }
    }

    /// The first document, if any. It must be dropped before the reader.
    pub(super) fn document(&mut self) -> Result<Option<Rc<Node>>, String> {
        let (event, line, name) = self.next()?;
        match event {
            Event::StreamEnd | Event::DocumentEnd => Ok(None),
            event => self.node(event, line, name).map(Some),
        }
    }

    fn node(&mut self, event: Event<'a>, line: usize, name: String) -> Result<Rc<Node>, String> {
        self.depth += 1;
        if self.depth > TREE_DEPTH_MAX {
            return Err("yaml: exceeded max depth".to_owned());
        }
        let (kind, anchor) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                let tag = tag.as_deref().map(short_tag);
                (Kind::Scalar { text: text.into_owned(), plain: style == ScalarStyle::Plain, tag }, anchor)
            }
            Event::SequenceStart(_, anchor, _) => {
                let mut items = Vec::new();
                loop {
                    match self.next()? {
                        (Event::SequenceEnd | Event::StreamEnd, ..) => break,
                        (event, line, name) => items.push(self.node(event, line, name)?),
                    }
                }
                (Kind::List(items), anchor)
            }
            Event::MappingStart(_, anchor, _) => {
                let mut entries = Vec::new();
                loop {
                    let key = match self.next()? {
                        (Event::MappingEnd | Event::StreamEnd, ..) => break,
                        (event, line, name) => self.node(event, line, name)?,
                    };
                    let (event, line, name) = self.next()?;
                    entries.push((key, self.node(event, line, name)?));
                }
                (Kind::Map(entries), anchor)
            }
            Event::Alias(target) => (Kind::Alias { name, target: self.anchors.get(&target).cloned() }, 0),
            _ => return Err("yaml: unknown problem parsing YAML content".to_owned()),
        };
        self.depth -= 1;
        let node = Rc::new(Node { line, weight: Weight::of(&kind), kind });
        if anchor != 0 {
            self.anchors.insert(anchor, Rc::clone(&node));
            self.anchored.push(Rc::clone(&node));
        }
        Ok(node)
    }
}

/// `!!int` of a tag of YAML's own; others whole.
fn short_tag(tag: &Tag) -> String {
    let whole = tag.to_string();
    match whole.strip_prefix("tag:yaml.org,2002:") {
        Some(name) => format!("!!{name}"),
        None => whole,
    }
}
