//! A second reading, as YAML 1.2, for files that Go's library rejects.
//!
//! Files with a tab in an empty line, `%YAML 1.2` or `[https://a?b]` are valid YAML, and a server that runs with one must
//! start again after an upgrade. Request bodies get no second reading.
//!
//! # Invariants
//! - Only the syntax differs: the nodes are decoded as all others.
//! - No more nesting than a tree may have.
//!
//! Source: the events of the crate granit-parser.

use granit_parser::{Event, Parser, ScalarStyle, Span, StrInput};
use hashbrown::HashMap;

use super::node::{Document, Kind, NodeId, Tag};
use crate::json::TREE_DEPTH_MAX;

/// The first document and the offset of its end, if it is valid.
pub(super) fn first_document(text: &str) -> Option<(Document<'_>, usize)> {
    let mut reader = Reader {
        parser: Parser::new_from_str(text),
        text,
        document: Document::default(),
        anchors: HashMap::new(),
    };
    let (event, span) = reader.next()?;
    if matches!(event, Event::StreamEnd | Event::DocumentEnd) {
        return Some((reader.document, text.len()));
    }
    reader.node(event, span, 1)?;
    // The parser finds stray content after the root only on its way to the end of the document.
    let (_, end) = reader.next()?;
    let offset = text.char_indices().nth(end.start.index()).map_or(text.len(), |(offset, _)| offset);
    Some((reader.document, offset))
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    text: &'a str,
    document: Document<'a>,
    /// The node of each of the parser's anchor numbers.
    anchors: HashMap<usize, NodeId>,
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Option<(Event<'a>, Span)> {
        loop {
            match self.parser.next_event()?.ok()? {
                (
                    Event::Comment(..) | Event::StreamStart | Event::DocumentStart(..) | Event::Anchor(..),
                    _,
                ) => {}
                next => return Some(next),
            }
        }
    }

    /// The nodes up to the end of the open collection.
    fn children(&mut self, depth: usize) -> Option<Vec<NodeId>> {
        let mut children = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd | Event::MappingEnd, _) => return Some(children),
                (event, span) => children.push(self.node(event, span, depth + 1)?),
            }
        }
    }

    fn node(&mut self, event: Event<'a>, span: Span, depth: usize) -> Option<NodeId> {
        if depth > TREE_DEPTH_MAX {
            return None;
        }
        let id = self.document.start(span.start.line());
        let (kind, anchor) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                let tag = tag.map(|tag| Tag::named(&[], tag.to_string().as_bytes()));
                (
                    Kind::Scalar { text, tag: tag.unwrap_or(Tag::of_style(style == ScalarStyle::Plain)) },
                    anchor,
                )
            }
            Event::SequenceStart(_, anchor, _) => (Kind::List(self.children(depth)?), anchor),
            Event::MappingStart(_, anchor, _) => {
                let children = self.children(depth)?;
                (Kind::Map(children.chunks_exact(2).map(|pair| (pair[0], pair[1])).collect()), anchor)
            }
            Event::Alias(anchor) => {
                let name = span.slice(self.text).unwrap_or_default().trim_start_matches('*');
                (Kind::Alias { name, target: *self.anchors.get(&anchor)? }, 0)
            }
            _ => return None,
        };
        if anchor != 0 {
            self.anchors.insert(anchor, id);
        }
        Some(self.document.finish(id, kind))
    }
}
