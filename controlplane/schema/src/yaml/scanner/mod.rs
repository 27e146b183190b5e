//! Splits a YAML text into tokens, with explicit starts and ends for the collections that indentation implies.
//!
//! A key without `?` is known as one only at its colon. Until then it is a candidate, and its tokens are held back, so that
//! `Key` and `BlockMappingStart` can be put before them.
//!
//! # Invariants
//! - A candidate lasts for one line and 1,024 characters at most, which bounds the queue and the work for a token.
//! - Tokens are scanned exactly as far ahead as in Go's library: that decides which of two errors is reported, and that
//!   errors after the first document are not.
//!
//! Source: go.yaml.in/yaml/v2, scannerc.go.

mod cursor;
mod properties;
mod scalars;

use std::borrow::Cow;
use std::collections::VecDeque;

use cursor::Cursor;
pub(super) use cursor::Mark;

/// The greatest distance from the start of a key without `?` to its colon, in characters.
pub(super) const KEY_LENGTH_MAX: usize = 1024;

#[derive(Debug, PartialEq)]
pub(super) enum Token<'a> {
    StreamEnd,
    VersionDirective(u8, u8),
    TagDirective { handle: &'a str, prefix: Vec<u8> },
    DocumentStart,
    DocumentEnd,
    BlockSequenceStart,
    BlockMappingStart,
    BlockEnd,
    BlockEntry,
    FlowSequenceStart,
    FlowSequenceEnd,
    FlowMappingStart,
    FlowMappingEnd,
    FlowEntry,
    Key,
    Value,
    Alias(&'a str),
    Anchor(&'a str),
    Tag { handle: Option<&'a str>, suffix: Vec<u8> },
    Scalar { text: Cow<'a, str>, plain: bool },
}

/// The latest candidate for a key, in the block context or in one flow collection.
#[derive(Clone, Copy, Default)]
struct Candidate {
    is_open: bool,
    /// It stands at the column of its block collection, where nothing else may.
    is_required: bool,
    /// The number of its first token; before a flow collection has had a candidate, that of its bracket.
    number: usize,
    mark: Mark,
}

pub(super) struct Scanner<'a> {
    cursor: Cursor<'a>,
    queue: VecDeque<(Token<'a>, Mark)>,
    /// The number of the first token in the queue.
    taken: usize,
    /// That token is final.
    is_ready: bool,
    /// The columns of the open block collections.
    indents: Vec<usize>,
    /// One for the block context, and one for each open flow collection.
    candidates: Vec<Candidate>,
    /// The numbers of the tokens that wait for a candidate, ascending, each with its index in `candidates`.
    held: VecDeque<(usize, usize)>,
    /// A key may start at the cursor.
    allows_key: bool,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str) -> Scanner<'a> {
        Scanner {
            cursor: Cursor::new(text),
            queue: VecDeque::new(),
            taken: 0,
            is_ready: false,
            indents: Vec::new(),
            candidates: vec![Candidate::default()],
            held: VecDeque::new(),
            allows_key: true,
        }
    }

    /// The next token and its start.
    pub(super) fn peek(&mut self) -> Result<&(Token<'a>, Mark), String> {
        while !self.is_ready {
            if self.queue.is_empty() || self.is_first_held()? {
                self.scan()?;
            } else {
                self.is_ready = true;
            }
        }
        Ok(&self.queue[0])
    }

    /// Removes the next token.
    pub(super) fn take(&mut self) -> Result<(Token<'a>, Mark), String> {
        self.peek()?;
        self.held.pop_front_if(|(number, _)| *number == self.taken);
        self.taken += 1;
        self.is_ready = false;
        Ok(self.queue.pop_front().expect("the token that was peeked at"))
    }

    /// Whether Go's library would have asked for more than the text has.
    pub(super) fn is_exhausted(&self) -> bool {
        self.cursor.is_exhausted()
    }

    fn is_first_held(&mut self) -> Result<bool, String> {
        match self.held.front() {
            Some(&(number, level)) if number == self.taken => self.may_be_key(level),
            _ => Ok(false),
        }
    }

    fn in_flow(&self) -> bool {
        self.candidates.len() > 1
    }

    fn level(&self) -> usize {
        self.candidates.len() - 1
    }

    fn next_number(&self) -> usize {
        self.taken + self.queue.len()
    }

    /// Adds a token to the queue, after those that it implies.
    fn scan(&mut self) -> Result<(), String> {
        self.skip_white_space();
        self.close_blocks(self.cursor.mark.column + 1);
        self.cursor.need(4);
        let mark = self.cursor.mark;
        let in_flow = self.in_flow();
        let is_alone = self.cursor.ends_word(1);
        let token = match self.cursor.byte(0) {
            0 => return self.stream_end(),
            b'%' if mark.column == 0 => {
                self.close_document()?;
                properties::directive(&mut self.cursor)?
            }
            sign if self.cursor.is_document_marker() => {
                self.close_document()?;
                self.cursor.skip(3);
                if sign == b'-' { Token::DocumentStart } else { Token::DocumentEnd }
            }
            b'[' => self.open_flow(Token::FlowSequenceStart)?,
            b'{' => self.open_flow(Token::FlowMappingStart)?,
            b']' => self.close_flow(Token::FlowSequenceEnd)?,
            b'}' => self.close_flow(Token::FlowMappingEnd)?,
            b',' => self.indicator(Token::FlowEntry, true)?,
            b'-' if is_alone => {
                self.block_indicator(Token::BlockSequenceStart, "block sequence entries")?;
                self.indicator(Token::BlockEntry, true)?
            }
            b'?' if is_alone || in_flow => {
                self.block_indicator(Token::BlockMappingStart, "mapping keys")?;
                self.indicator(Token::Key, !in_flow)?
            }
            b':' if is_alone || in_flow => self.value()?,
            b'|' | b'>' if !in_flow => {
                self.drop_candidate()?;
                self.allows_key = true;
                let text = scalars::block(&mut self.cursor, self.indents.last().copied())?;
                Token::Scalar { text: Cow::Owned(text), plain: false }
            }
            b'\t' | b'|' | b'>' | b'%' | b'@' | b'`' => {
                return Err(self.cursor.error("found character that cannot start any token"));
            }
            first => self.possible_key(first)?,
        };
        self.queue.push_back((token, mark));
        Ok(())
    }

    /// Passes blanks, comments and line breaks. A tab is no indentation, so it stays where a block's key could start.
    fn skip_white_space(&mut self) {
        loop {
            let skips_tabs = self.in_flow() || !self.allows_key;
            self.cursor.take_while(|byte| byte == b' ' || (skips_tabs && byte == b'\t'));
            if self.cursor.byte(0) == b'#' {
                self.cursor.take_line();
            }
            if self.cursor.take_break().is_none() {
                return;
            }
            self.allows_key |= !self.in_flow();
        }
    }

    /// A token with which a key may start, other than a bracket.
    fn possible_key(&mut self, first: u8) -> Result<Token<'a>, String> {
        self.note_candidate()?;
        self.allows_key = false;
        Ok(match first {
            b'*' => Token::Alias(properties::anchor(&mut self.cursor)?),
            b'&' => Token::Anchor(properties::anchor(&mut self.cursor)?),
            b'!' => properties::tag(&mut self.cursor)?,
            b'\'' | b'"' => Token::Scalar { text: scalars::quoted(&mut self.cursor)?, plain: false },
            _ => {
                let (indent, in_flow) = (self.indents.last().map_or(0, |column| column + 1), self.in_flow());
                let (text, starts_line) = scalars::plain(&mut self.cursor, indent, in_flow)?;
                self.allows_key = starts_line;
                Token::Scalar { text, plain: true }
            }
        })
    }

    /// A token of one character that ends the candidate.
    fn indicator(&mut self, token: Token<'a>, allows_key: bool) -> Result<Token<'a>, String> {
        self.drop_candidate()?;
        self.allows_key = allows_key;
        self.cursor.skip(1);
        Ok(token)
    }

    /// Starts the block collection of the `-`, `?` or `:` at the cursor, unless it is open.
    fn block_indicator(&mut self, start: Token<'a>, what: &str) -> Result<(), String> {
        if !self.in_flow() && !self.allows_key {
            return Err(self.cursor.error(&format!("{what} are not allowed in this context")));
        }
        self.open_block(start, self.cursor.mark, self.queue.len());
        Ok(())
    }

    /// A colon, which makes the candidate a key.
    fn value(&mut self) -> Result<Token<'a>, String> {
        let level = self.level();
        if self.may_be_key(level)? {
            let Candidate { number, mark, .. } = self.candidates[level];
            // The first token of `[]: a` is gone by now, and the new ones go last: see `close_flow`.
            let place = number.checked_sub(self.taken);
            self.queue.insert(place.unwrap_or(self.queue.len()), (Token::Key, mark));
            self.open_block(Token::BlockMappingStart, mark, place.unwrap_or(self.queue.len()));
            self.candidates[level].is_open = false;
            self.release(number);
            self.allows_key = false;
        } else {
            self.block_indicator(Token::BlockMappingStart, "mapping values")?;
            self.allows_key = !self.in_flow();
        }
        self.cursor.skip(1);
        Ok(Token::Value)
    }

    fn open_flow(&mut self, token: Token<'a>) -> Result<Token<'a>, String> {
        self.note_candidate()?;
        self.candidates.push(Candidate { number: self.next_number(), ..Candidate::default() });
        self.allows_key = true;
        self.cursor.skip(1);
        Ok(token)
    }

    /// A closing bracket. A collection that has had no candidate releases its own opening bracket, as in Go's library.
    fn close_flow(&mut self, token: Token<'a>) -> Result<Token<'a>, String> {
        let token = self.indicator(token, false)?;
        if self.in_flow()
            && let Some(inner) = self.candidates.pop()
        {
            self.release(inner.number);
        }
        Ok(token)
    }

    /// Puts `start` at a place in the queue if `mark` is deeper than the open block collections.
    fn open_block(&mut self, start: Token<'a>, mark: Mark, place: usize) {
        if !self.in_flow() && self.indents.last().is_none_or(|&column| column < mark.column) {
            self.indents.push(mark.column);
            self.queue.insert(place, (start, mark));
        }
    }

    /// Ends the block collections at a column and deeper.
    fn close_blocks(&mut self, from_column: usize) {
        while !self.in_flow() && self.indents.pop_if(|column| *column >= from_column).is_some() {
            self.queue.push_back((Token::BlockEnd, self.cursor.mark));
        }
    }

    fn close_document(&mut self) -> Result<(), String> {
        self.close_blocks(0);
        self.allows_key = false;
        self.drop_candidate()
    }

    /// The end, which is at the start of a line even without a final line break.
    fn stream_end(&mut self) -> Result<(), String> {
        if self.cursor.mark.column != 0 {
            self.cursor.mark.column = 0;
            self.cursor.mark.line += 1;
        }
        self.close_document()?;
        self.queue.push_back((Token::StreamEnd, self.cursor.mark));
        Ok(())
    }

    /// Makes the next token the candidate, if a key may start here.
    fn note_candidate(&mut self) -> Result<(), String> {
        if self.allows_key {
            self.drop_candidate()?;
            let (level, number, mark) = (self.level(), self.next_number(), self.cursor.mark);
            let is_required = level == 0 && self.indents.last() == Some(&mark.column);
            self.candidates[level] = Candidate { is_open: true, is_required, number, mark };
            self.held.push_back((number, level));
        }
        Ok(())
    }

    /// Whether the candidate of a level is open, and near enough for a colon at the cursor.
    fn may_be_key(&mut self, level: usize) -> Result<bool, String> {
        let Some(&Candidate { is_open: true, mark, .. }) = self.candidates.get(level) else {
            return Ok(false);
        };
        let here = self.cursor.mark;
        let is_near = mark.line == here.line && here.index <= mark.index + KEY_LENGTH_MAX;
        if !is_near {
            self.reject_candidate(level)?;
        }
        Ok(is_near)
    }

    /// Gives up the innermost candidate.
    fn drop_candidate(&mut self) -> Result<(), String> {
        let level = self.level();
        if self.candidates[level].is_open {
            self.reject_candidate(level)?;
            self.release(self.candidates[level].number);
        }
        Ok(())
    }

    fn reject_candidate(&mut self, level: usize) -> Result<(), String> {
        if self.candidates[level].is_required {
            return Err(self.cursor.error("could not find expected ':'"));
        }
        self.candidates[level].is_open = false;
        Ok(())
    }

    /// Stops holding back the tokens from a number on.
    fn release(&mut self, from: usize) {
        while self.held.pop_back_if(|(number, _)| *number >= from).is_some() {}
    }
}
