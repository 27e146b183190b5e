//! Builds the first document of a YAML text from its tokens, by recursive descent.
//!
//! # Invariants
//! - No more nesting than a tree may have.
//! - One token after the document is scanned; what follows may be anything.
//!
//! Source: go.yaml.in/yaml/v2, parserc.go, and `parser` in decode.go.

use std::borrow::Cow;

use hashbrown::HashMap;

use super::encoding::Source;
use super::node::{Document, Kind, NodeId, TOO_DEEP, Tag};
use super::scanner::{Mark, Scanner, Token};
use crate::json::TREE_DEPTH_MAX;

/// The first document, and the offset in the text of the token after it.
pub(super) fn first_document<'a>(source: &'a Source<'_>) -> Result<(Document<'a>, usize), String> {
    let mut parser = Parser {
        scanner: Scanner::new(source.readable()),
        document: Document::default(),
        anchors: HashMap::new(),
        prefixes: HashMap::new(),
        depth: 0,
    };
    let end = parser.document();
    match source.fault {
        Some(fault) if parser.scanner.is_exhausted() => Err(format!("yaml: {fault}")),
        _ => Ok((parser.document, end?)),
    }
}

/// The context of a node.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    Flow,
    Block,
    /// A key or value of a block mapping, whose list needs no indentation.
    BlockMapping,
}

struct Parser<'a> {
    scanner: Scanner<'a>,
    document: Document<'a>,
    /// The latest node of each name.
    anchors: HashMap<&'a str, NodeId>,
    /// The prefix of each tag handle.
    prefixes: HashMap<&'a str, Vec<u8>>,
    depth: usize,
}

/// An error at a token. Go's library counts these lines from 0, so it names the line before.
fn error(mark: Mark, problem: &str) -> String {
    match mark.line {
        0 => format!("yaml: {problem}"),
        line => format!("yaml: line {line}: {problem}"),
    }
}

impl<'a> Parser<'a> {
    fn peek(&mut self) -> Result<&Token<'a>, String> {
        Ok(&self.scanner.peek()?.0)
    }

    fn mark(&mut self) -> Result<Mark, String> {
        Ok(self.scanner.peek()?.1)
    }

    /// Takes the next token if it is this one, and returns its start.
    fn accept(&mut self, token: &Token<'a>) -> Result<Option<Mark>, String> {
        if self.peek()? == token { Ok(Some(self.scanner.take()?.1)) } else { Ok(None) }
    }

    fn expect(&mut self, token: &Token<'a>, shown: &str) -> Result<Mark, String> {
        match self.accept(token)? {
            Some(mark) => Ok(mark),
            None => Err(error(self.mark()?, &format!("did not find expected {shown}"))),
        }
    }

    fn document(&mut self) -> Result<usize, String> {
        if self.directives()? || *self.peek()? == Token::DocumentStart {
            self.expect(&Token::DocumentStart, "<document start>")?;
            let is_empty = matches!(
                self.peek()?,
                Token::VersionDirective(..)
                    | Token::TagDirective { .. }
                    | Token::DocumentStart
                    | Token::DocumentEnd
                    | Token::StreamEnd
            );
            if !is_empty {
                self.node(Place::Block)?;
            }
        } else if *self.peek()? != Token::StreamEnd {
            self.node(Place::Block)?;
        }
        Ok(self.mark()?.offset)
    }

    /// Reads the directives, and returns whether there are any.
    fn directives(&mut self) -> Result<bool, String> {
        let mut has_version = false;
        while matches!(self.peek()?, Token::VersionDirective(..) | Token::TagDirective { .. }) {
            match self.scanner.take()? {
                (Token::TagDirective { handle, prefix }, mark) => {
                    if self.prefixes.insert(handle, prefix).is_some() {
                        return Err(error(mark, "found duplicate %TAG directive"));
                    }
                }
                (_, mark) if has_version => return Err(error(mark, "found duplicate %YAML directive")),
                (Token::VersionDirective(1, 1), _) => has_version = true,
                (_, mark) => return Err(error(mark, "found incompatible YAML document")),
            }
        }
        let has_any = has_version || !self.prefixes.is_empty();
        for (handle, prefix) in [("!", "!"), ("!!", "tag:yaml.org,2002:")] {
            self.prefixes.entry(handle).or_insert_with(|| prefix.into());
        }
        Ok(has_any)
    }

    /// Starts a node one level deeper.
    fn start(&mut self, mark: Mark) -> Result<NodeId, String> {
        self.depth += 1;
        if self.depth > TREE_DEPTH_MAX {
            return Err(TOO_DEEP.to_owned());
        }
        Ok(self.document.start(mark.line + 1))
    }

    fn finish(&mut self, id: NodeId, kind: Kind<'a>) -> NodeId {
        self.depth -= 1;
        self.document.finish(id, kind)
    }

    fn empty(&mut self, mark: Mark) -> Result<NodeId, String> {
        let id = self.start(mark)?;
        Ok(self.finish(id, Kind::Scalar { text: Cow::Borrowed(""), tag: Tag::Implicit }))
    }

    /// A node, or an empty one at `mark` if one of `ends` is next.
    fn node_unless(&mut self, ends: &[Token<'a>], mark: Mark, place: Place) -> Result<NodeId, String> {
        if ends.contains(self.peek()?) { self.empty(mark) } else { self.node(place) }
    }

    fn node(&mut self, place: Place) -> Result<NodeId, String> {
        let mark = self.mark()?;
        let id = self.start(mark)?;
        if let Token::Alias(name) = *self.peek()? {
            self.scanner.take()?;
            let target = self.anchors.get(name).copied();
            let target = target.ok_or_else(|| format!("yaml: unknown anchor '{name}' referenced"))?;
            return Ok(self.finish(id, Kind::Alias { name, target }));
        }
        let (has_anchor, tag) = self.properties(id)?;
        let kind = match self.peek()? {
            Token::Scalar { .. } => self.scalar(tag)?,
            Token::FlowSequenceStart => self.flow_sequence()?,
            Token::FlowMappingStart => self.flow_mapping()?,
            Token::BlockSequenceStart if place != Place::Flow => self.block_sequence()?,
            Token::BlockMappingStart if place != Place::Flow => self.block_mapping()?,
            Token::BlockEntry if place == Place::BlockMapping => {
                self.block_items(&[Token::BlockEntry, Token::Key, Token::Value, Token::BlockEnd])?
            }
            _ if has_anchor || tag.is_some() => {
                Kind::Scalar { text: Cow::Borrowed(""), tag: tag.unwrap_or(Tag::Implicit) }
            }
            _ => return Err(error(self.mark()?, "did not find expected node content")),
        };
        Ok(self.finish(id, kind))
    }

    /// Reads an anchor and a tag in any order, and returns whether there is an anchor, and the tag.
    fn properties(&mut self, id: NodeId) -> Result<(bool, Option<Tag>), String> {
        let (mut has_anchor, mut tag) = (false, None);
        loop {
            match *self.peek()? {
                Token::Anchor(name) if !has_anchor => {
                    self.scanner.take()?;
                    self.anchors.insert(name, id);
                    has_anchor = true;
                }
                Token::Tag { .. } if tag.is_none() => tag = Some(self.scanner.take()?),
                _ => break,
            }
        }
        let Some((Token::Tag { handle, suffix }, mark)) = tag else { return Ok((has_anchor, None)) };
        let prefix: &[u8] = match handle {
            Some(handle) => {
                self.prefixes.get(handle).ok_or_else(|| error(mark, "found undefined tag handle"))?
            }
            None => &[],
        };
        Ok((has_anchor, Some(Tag::named(prefix, &suffix))))
    }

    fn scalar(&mut self, tag: Option<Tag>) -> Result<Kind<'a>, String> {
        let (Token::Scalar { text, plain }, _) = self.scanner.take()? else {
            unreachable!("the caller has seen a scalar")
        };
        Ok(Kind::Scalar { text, tag: tag.unwrap_or(Tag::of_style(plain)) })
    }

    fn block_sequence(&mut self) -> Result<Kind<'a>, String> {
        self.scanner.take()?;
        let items = self.block_items(&[Token::BlockEntry, Token::BlockEnd])?;
        self.expect(&Token::BlockEnd, "'-' indicator")?;
        Ok(items)
    }

    /// The items after dashes; one of `ends` after a dash leaves its item empty.
    fn block_items(&mut self, ends: &[Token<'a>]) -> Result<Kind<'a>, String> {
        let mut items = Vec::new();
        while let Some(dash) = self.accept(&Token::BlockEntry)? {
            items.push(self.node_unless(ends, dash, Place::Block)?);
        }
        Ok(Kind::List(items))
    }

    fn block_mapping(&mut self) -> Result<Kind<'a>, String> {
        let ends = [Token::Key, Token::Value, Token::BlockEnd];
        self.scanner.take()?;
        let mut entries = Vec::new();
        while self.accept(&Token::BlockEnd)?.is_none() {
            let mark = self.expect(&Token::Key, "key")?;
            let key = self.node_unless(&ends, mark, Place::BlockMapping)?;
            let next = self.mark()?;
            let value = match self.accept(&Token::Value)? {
                Some(colon) => self.node_unless(&ends, colon, Place::BlockMapping)?,
                None => self.empty(next)?,
            };
            entries.push((key, value));
        }
        Ok(Kind::Map(entries))
    }

    /// Passes to the next entry of a flow collection, or past its end: then there is none.
    fn has_flow_entry(&mut self, is_first: bool, end: &Token<'a>, shown: &str) -> Result<bool, String> {
        if !is_first && self.peek()? != end {
            self.expect(&Token::FlowEntry, shown)?;
        }
        Ok(self.accept(end)?.is_none())
    }

    fn flow_sequence(&mut self) -> Result<Kind<'a>, String> {
        self.scanner.take()?;
        let mut items = Vec::new();
        while self.has_flow_entry(items.is_empty(), &Token::FlowSequenceEnd, "',' or ']'")? {
            items.push(match self.accept(&Token::Key)? {
                Some(mark) => self.single_pair(mark)?,
                None => self.node(Place::Flow)?,
            });
        }
        Ok(Kind::List(items))
    }

    /// The mapping of `[key: value]`.
    fn single_pair(&mut self, mark: Mark) -> Result<NodeId, String> {
        let id = self.start(mark)?;
        let key = if matches!(self.peek()?, Token::Value | Token::FlowEntry | Token::FlowSequenceEnd) {
            // Go's library drops the token after an empty key, even the closing bracket.
            let (_, mark) = self.scanner.take()?;
            self.empty(mark)?
        } else {
            self.node(Place::Flow)?
        };
        let next = self.mark()?;
        let value = match self.accept(&Token::Value)? {
            Some(colon) => {
                self.node_unless(&[Token::FlowEntry, Token::FlowSequenceEnd], colon, Place::Flow)?
            }
            None => self.empty(next)?,
        };
        Ok(self.finish(id, Kind::Map(vec![(key, value)])))
    }

    fn flow_mapping(&mut self) -> Result<Kind<'a>, String> {
        let ends = [Token::Value, Token::FlowEntry, Token::FlowMappingEnd];
        self.scanner.take()?;
        let mut entries = Vec::new();
        while self.has_flow_entry(entries.is_empty(), &Token::FlowMappingEnd, "',' or '}'")? {
            let is_pair = self.accept(&Token::Key)?.is_some();
            let next = self.mark()?;
            let key = self.node_unless(if is_pair { &ends } else { &[] }, next, Place::Flow)?;
            let has_colon = is_pair && self.accept(&Token::Value)?.is_some();
            let next = self.mark()?;
            let value =
                if has_colon { self.node_unless(&ends[1..], next, Place::Flow)? } else { self.empty(next)? };
            entries.push((key, value));
        }
        Ok(Kind::Map(entries))
    }
}
