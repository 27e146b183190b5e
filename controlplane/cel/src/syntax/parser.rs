//! Runs the grammar over the tokens and builds a parse tree, with ANTLR's error recovery.
//!
//! # Invariants
//! - No recursion: the rule stack is explicit, so nesting costs memory in proportion to the source.
//! - An error is reported once, however long recovery takes.
//!
//! Source: antlr4-go, parser.go, error_strategy.go; cel-go, parser/parser.go.

use super::grammar::{END_OF_RULE, Grammar, Label, StateId, StateType, Tokens};
use super::lexer::{Kind, NAMES, Token, kind};
use super::predict::{NoAlternative, Predictor};
use crate::source::{Errors, Location, Source};

/// A rule may call itself this often.
const DEPTH_MAX: u16 = 250;
/// Limits on recovery attempts, and on the tokens that one may skip.
const RECOVERIES_MAX: u32 = 30;
const DROPPED_MAX: u32 = 256;
const START_RULE: u8 = 0;
const RULES: usize = 17;

pub(super) type NodeId = usize;

/// A parse tree node.
#[derive(Debug)]
pub(super) struct Node<'a> {
    pub(super) rule: u8,
    /// The last alternative that was chosen in it, from 1 on; 0 if none was.
    pub(super) alternative: u8,
    /// Its first token.
    pub(super) first: Token<'a>,
    pub(super) parts: Vec<Part<'a>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Part<'a> {
    Node(NodeId),
    /// A token; one without text was missing.
    Token(Token<'a>),
}

pub(super) type Tree<'a> = Vec<Node<'a>>;

struct Frame {
    node: NodeId,
    /// Where the caller goes on; none for the first rule.
    follow: Option<StateId>,
    precedence: u8,
}

enum RecognitionError {
    /// Another token was expected.
    Mismatch,
    NoAlternative {
        from: usize,
        at: usize,
    },
}

/// Parsing stops; the errors reported so far stay.
struct Aborted;

pub(super) struct Parser<'a, 'b> {
    grammar: &'static Grammar,
    source: &'b Source<'a>,
    errors: &'b mut Errors,
    /// All tokens, hidden ones included.
    all: &'b [Token<'a>],
    /// The indices of the visible tokens, and their kinds.
    seen: Vec<usize>,
    kinds: Vec<Kind>,
    at: usize,
    state: StateId,
    frames: Vec<Frame>,
    tree: Tree<'a>,
    depth: [u16; RULES],
    recovering: bool,
    last: Option<(usize, Vec<StateId>)>,
    recoveries: u32,
    dropped: u32,
}

impl<'a, 'b> Parser<'a, 'b> {
    pub(super) fn new(all: &'b [Token<'a>], source: &'b Source<'a>, errors: &'b mut Errors) -> Self {
        let seen: Vec<usize> = (0..all.len()).filter(|&at| !all[at].is_hidden()).collect();
        let kinds = seen.iter().map(|&at| all[at].kind).collect();
        let (grammar, tree) = (Grammar::get(), Vec::new());
        let mut machine = Parser {
            grammar,
            source,
            errors,
            all,
            seen,
            kinds,
            at: 0,
            state: 0,
            frames: Vec::new(),
            tree,
            depth: [0; RULES],
            recovering: false,
            last: None,
            recoveries: 0,
            dropped: 0,
        };
        machine.tree.push(machine.node(START_RULE));
        machine.frames.push(Frame { node: 0, follow: None, precedence: 0 });
        machine
    }

    /// The tree of the whole text; its root is the first node. None if it was given up.
    pub(super) fn run(mut self) -> Option<Tree<'a>> {
        let mut at: StateId = 0;
        loop {
            let step = if self.grammar.states[usize::from(at)].shape == StateType::RuleStop {
                Ok(None)
            } else {
                self.step(at).ok()?.map(Some)
            };
            let next = match step {
                Ok(next) => next,
                Err(error) => {
                    self.report(&error);
                    self.recover().ok()?;
                    None
                }
            };
            at = match next {
                Some(next) => next,
                // The rule is over, well or not.
                None => match self.leave() {
                    Some(next) => next,
                    None => return Some(self.tree),
                },
            };
        }
    }

    fn token(&self) -> Token<'a> {
        self.all[self.seen[self.at]]
    }

    fn kind(&self, ahead: usize) -> Kind {
        self.kinds[(self.at + ahead).min(self.kinds.len() - 1)]
    }

    fn node(&self, rule: u8) -> Node<'a> {
        Node { rule, alternative: 0, first: self.token(), parts: Vec::new() }
    }

    fn frame(&mut self) -> &mut Frame {
        self.frames.last_mut().expect("a rule is being read")
    }

    fn step(&mut self, at: StateId) -> Result<Result<StateId, RecognitionError>, Aborted> {
        let state = &self.grammar.states[usize::from(at)];
        // After an iteration the current state stays the loop-back state while the parser decides whether to continue.
        let from = &self.grammar.states[usize::from(self.state)];
        if !(state.shape == StateType::LoopEntry
            && from.shape == StateType::StarBack
            && from.edges[0].target == at)
        {
            self.state = at;
        }
        let mut edge = 0;
        let decides = state.edges.len() > 1 || state.shape == StateType::PlusBlock;
        if decides && let Err(error) = self.synchronize() {
            return Ok(Err(error));
        }
        if state.edges.len() > 1 {
            match self.decide(at) {
                Ok(alternative) => edge = usize::from(alternative) - 1,
                Err(error) => return Ok(Err(error)),
            }
            let node = self.frame().node;
            if state.is_precedence_loop() && edge == 0 {
                self.wrap(node);
            } else if state.edges.len() > 2 {
                // With two ways, one of them leaves something out, or a token tells them apart.
                self.tree[node].alternative = edge as u8 + 1;
            }
        }
        let edge = state.edges[edge];
        match edge.label {
            Label::Tokens(tokens) => match self.take(tokens)? {
                Ok(part) => {
                    let node = self.frame().node;
                    self.tree[node].parts.push(Part::Token(part));
                }
                Err(error) => return Ok(Err(error)),
            },
            Label::Rule { rule, precedence, follow } => {
                self.enter(rule)?;
                self.tree.push(self.node(rule));
                let node = self.tree.len() - 1;
                self.frames.push(Frame { node, follow: Some(follow), precedence });
            }
            _ => {}
        }
        Ok(Ok(edge.target))
    }

    fn enter(&mut self, rule: u8) -> Result<(), Aborted> {
        let depth = &mut self.depth[usize::from(rule)];
        *depth += 1;
        if *depth > DEPTH_MAX {
            return self.give_up(format!("expression recursion limit exceeded: {DEPTH_MAX}"));
        }
        Ok(())
    }

    fn give_up(&mut self, why: String) -> Result<(), Aborted> {
        self.errors.add(Location::NONE, why);
        Err(Aborted)
    }

    fn leave(&mut self) -> Option<StateId> {
        let frame = self.frames.pop()?;
        let rule = usize::from(self.tree[frame.node].rule);
        self.depth[rule] = self.depth[rule].saturating_sub(1);
        let parent = self.frames.last()?.node;
        self.tree[parent].parts.push(Part::Node(frame.node));
        frame.follow
    }

    /// A left-recursive rule goes on: what it was so far becomes the first part of a new node.
    fn wrap(&mut self, inner: NodeId) {
        let Node { rule, first, .. } = self.tree[inner];
        self.tree.push(Node { rule, alternative: 0, first, parts: vec![Part::Node(inner)] });
        self.frame().node = self.tree.len() - 1;
    }

    fn decide(&mut self, at: StateId) -> Result<u8, RecognitionError> {
        let state = &self.grammar.states[usize::from(at)];
        let fits = |edge: usize| {
            let target = &self.grammar.states[usize::from(state.edges[edge].target)];
            target.next & (1 << self.kind(0)) != 0
        };
        if state.decision.is_some_and(|decision| !ADAPTIVE_DECISIONS.contains(&decision)) {
            // An LL(1) decision. An optional part is skipped if the token does not match.
            return match (0..state.edges.len()).find(|&edge| fits(edge)) {
                Some(edge) => Ok(edge as u8 + 1),
                None if state.edges.len() == 2 && state.decision != Some(NAME_DECISION) => Ok(2),
                None => Err(RecognitionError::NoAlternative { from: self.at, at: self.at }),
            };
        }
        let callers = self.frames.iter().filter_map(|frame| frame.follow).collect();
        let precedence = self.frames.last().map_or(0, |frame| frame.precedence);
        let predicted = Predictor::new(&self.kinds, precedence).predict(at, &callers, self.at);
        predicted.map_err(|NoAlternative { at }| RecognitionError::NoAlternative { from: self.at, at })
    }
}

/// The decisions that take more than one token, by upstream's generated parser.
const ADAPTIVE_DECISIONS: [u8; 12] = [3, 4, 5, 7, 8, 12, 13, 25, 27, 28, 30, 35];
/// The decision between plain and escaped identifiers.
const NAME_DECISION: u8 = 31;

/// Error reporting and recovery.
impl<'a> Parser<'a, '_> {
    fn consume(&mut self) {
        self.at += usize::from(self.kind(0) != kind::END);
    }

    fn matched(&mut self) {
        (self.recovering, self.last) = (false, None);
    }

    fn take(&mut self, expected: Tokens) -> Result<Result<Token<'a>, RecognitionError>, Aborted> {
        if expected & (1 << self.kind(0)) == 0 {
            self.attempt()?;
            if !self.delete_one() {
                return Ok(self.insert_one(expected));
            }
        }
        self.matched();
        let token = self.token();
        self.consume();
        Ok(Ok(token))
    }

    /// Single-token deletion: reports and skips the current token if the next one matches.
    fn delete_one(&mut self) -> bool {
        let helps = self.expected(self.state) & (1 << self.kind(1)) != 0;
        if helps {
            self.unwanted();
            self.consume();
            self.matched();
        }
        helps
    }

    /// Single-token insertion: assumes the expected token if the current one can follow it.
    fn insert_one(&mut self, expected: Tokens) -> Result<Token<'a>, RecognitionError> {
        let behind = self.grammar.states[usize::from(self.state)].edges[0].target;
        if self.expected(behind) & (1 << self.kind(0)) == 0 {
            return Err(RecognitionError::Mismatch);
        }
        if !self.recovering {
            self.recovering = true;
            let text = format!("missing {} at {}", names(self.expected(self.state)), self.display());
            self.report_error(self.token(), &text);
        }
        let current = if self.kind(0) == kind::END && self.at > 0 {
            self.seen[self.at - 1]
        } else {
            self.seen[self.at]
        };
        let kind = expected.trailing_zeros() as Kind;
        Ok(Token { kind, text: "", offset: self.all[current].offset })
    }

    /// Before a decision: skips tokens that cannot match.
    fn synchronize(&mut self) -> Result<(), RecognitionError> {
        let state = &self.grammar.states[usize::from(self.state)];
        if self.recovering || state.next & (END_OF_RULE | 1 << self.kind(0)) != 0 {
            return Ok(());
        }
        match state.shape {
            StateType::Block | StateType::StarBlock | StateType::PlusBlock | StateType::LoopEntry
                if self.delete_one() =>
            {
                Ok(())
            }
            StateType::Block | StateType::StarBlock | StateType::PlusBlock | StateType::LoopEntry => {
                Err(RecognitionError::Mismatch)
            }
            StateType::StarBack | StateType::PlusBack => {
                self.unwanted();
                let wanted = self.expected(self.state) | self.follows();
                self.drop_until(wanted);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// The tokens expected at a state, including those after rules that can end there.
    fn expected(&self, state: StateId) -> Tokens {
        let mut next = self.grammar.states[usize::from(state)].next;
        let mut expected = next & !END_OF_RULE;
        for frame in self.frames.iter().rev() {
            let Some(follow) = frame.follow.filter(|_| next & END_OF_RULE != 0) else { break };
            next = self.grammar.states[usize::from(follow)].next;
            expected |= next & !END_OF_RULE;
        }
        if next & END_OF_RULE != 0 { expected | 1 << kind::END } else { expected }
    }

    /// The recovery set: the tokens that can follow in any rule on the stack.
    fn follows(&self) -> Tokens {
        let follows = self.frames.iter().filter_map(|frame| frame.follow);
        follows.fold(0, |set, state| set | self.grammar.states[usize::from(state)].next) & !END_OF_RULE
    }

    fn drop_until(&mut self, wanted: Tokens) {
        while self.kind(0) != kind::END && wanted & (1 << self.kind(0)) == 0 {
            self.dropped += 1;
            self.consume();
        }
    }

    fn attempt(&mut self) -> Result<(), Aborted> {
        if self.recoveries == RECOVERIES_MAX {
            let text = format!("error recovery attempt limit exceeded: {RECOVERIES_MAX}");
            self.report_error(self.token(), &text);
            return Err(Aborted);
        }
        self.recoveries += 1;
        Ok(())
    }

    fn recover(&mut self) -> Result<(), Aborted> {
        self.attempt()?;
        self.dropped = 0;
        let (at, mut states) = self.last.take().unwrap_or((usize::MAX, Vec::new()));
        if at == self.at && states.contains(&self.state) {
            // Twice at the same place: without this step it would never end.
            self.dropped = 1;
            self.consume();
        }
        states.push(self.state);
        self.last = Some((self.at, states));
        self.drop_until(self.follows());
        if self.dropped > DROPPED_MAX {
            return self.give_up(format!("error recovery token lookahead limit exceeded: {DROPPED_MAX}"));
        }
        Ok(())
    }

    fn report(&mut self, error: &RecognitionError) {
        if self.recovering {
            return;
        }
        self.recovering = true;
        match *error {
            RecognitionError::Mismatch => {
                let text = format!(
                    "mismatched input {} expecting {}",
                    self.display(),
                    names(self.expected(self.state))
                );
                self.report_error(self.token(), &text);
            }
            RecognitionError::NoAlternative { from, at } => {
                let (from, at) = (self.seen[from], self.seen[at]);
                let input = match self.all[from].kind {
                    kind::END => "<EOF>".to_owned(),
                    _ => self.all[from..=at].iter().map(|token| token.text).collect(),
                };
                let text = match input.strip_prefix(|first: char| first != '\n') {
                    Some(word @ ("true" | "false" | "null")) => {
                        format!("mismatched input '{word}' expecting IDENTIFIER")
                    }
                    _ => format!("no viable alternative at input {}", quoted(&input)),
                };
                self.report_error(self.all[at], &text);
            }
        }
    }

    fn unwanted(&mut self) {
        if !self.recovering {
            self.recovering = true;
            let text =
                format!("extraneous input {} expecting {}", self.display(), names(self.expected(self.state)));
            self.report_error(self.token(), &text);
        }
    }

    fn report_error(&mut self, token: Token<'_>, text: &str) {
        self.errors.add(self.source.location(token.offset), format!("Syntax error: {text}"));
    }

    fn display(&self) -> String {
        match self.token() {
            Token { kind: kind::END, .. } => quoted("<EOF>"),
            token => quoted(token.text),
        }
    }
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\t', "\\t").replace('\n', "\\n").replace('\r', "\\r"))
}

/// A set as errors show it: in braces if it has several members.
fn names(tokens: Tokens) -> String {
    let names: Vec<&str> =
        (0..NAMES.len()).filter(|at| tokens & (1 << at) != 0).map(|at| NAMES[at]).collect();
    match names[..] {
        [one] => one.to_owned(),
        _ => format!("{{{}}}", names.join(", ")),
    }
}
