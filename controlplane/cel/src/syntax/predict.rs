//! ANTLR's adaptive prediction: chooses an alternative by simulating the grammar over the next tokens.
//!
//! # Invariants
//! - First without the rule stack (SLL), then with it (LL) on a conflict, as upstream: errors depend on where the first
//!   pass gave up.
//!
//! Cost: grows with the lookahead, which is short in expressions.
//!
//! Source: antlr4-go, parser_atn_simulator.go, prediction_mode.go.

use hashbrown::{HashMap, HashSet};

use super::grammar::{Grammar, Label, Shape, StateId, Tokens};
use super::lexer::{Kind, kind};

/// No alternative fits: the position of the token that none can have.
#[derive(Debug)]
pub(super) struct NoAlternative {
    pub(super) at: usize,
}

/// The return states of the rule stack, innermost last.
pub(super) type Callers = Vec<StateId>;

/// An ATN configuration: a state reached within one alternative. Its stack is an index into `Stacks`.
#[derive(Clone, Copy, Debug)]
struct Walk {
    state: StateId,
    alternative: u8,
    stack: u32,
    /// How often it left the rule in which the decision stands.
    outside: u32,
    /// It came out of the left-recursive rule by its outermost call, so the filter for precedence must not drop it.
    kept: bool,
}

type Key = (StateId, u8, u32);

impl Walk {
    fn key(&self) -> Key {
        (self.state, self.alternative, self.stack)
    }
}

/// Stacks of return states, sharing their tails; 0 is the empty one.
#[derive(Default)]
struct Stacks {
    held: Vec<(StateId, u32)>,
    known: HashMap<(StateId, u32), u32>,
}

impl Stacks {
    fn push(&mut self, state: StateId, below: u32) -> u32 {
        *self.known.entry((state, below)).or_insert_with(|| {
            self.held.push((state, below));
            self.held.len() as u32
        })
    }

    fn pop(&self, stack: u32) -> Option<(StateId, u32)> {
        self.held.get((stack as usize).checked_sub(1)?).copied()
    }
}

/// Unique configurations in insertion order.
#[derive(Default)]
struct Walks {
    list: Vec<Walk>,
    known: HashMap<Key, usize>,
}

impl Walks {
    fn add(&mut self, walk: Walk) {
        let at = *self.known.entry(walk.key()).or_insert(self.list.len());
        match self.list.get_mut(at) {
            Some(held) => {
                held.outside = held.outside.max(walk.outside);
                held.kept |= walk.kept;
            }
            None => self.list.push(walk),
        }
    }

    /// The alternative that all belong to.
    fn only(&self) -> Option<u8> {
        let first = self.list.first()?.alternative;
        self.list.iter().all(|walk| walk.alternative == first).then_some(first)
    }

    /// Bit sets of the alternatives of configurations with the same state and stack.
    fn together(&self) -> HashMap<(StateId, u32), u32> {
        let mut sets = HashMap::new();
        for walk in &self.list {
            *sets.entry((walk.state, walk.stack)).or_insert(0) |= 1 << walk.alternative;
        }
        sets
    }
}

pub(super) struct Predictor<'a> {
    grammar: &'static Grammar,
    kinds: &'a [Kind],
    /// The precedence in force.
    precedence: u8,
    stacks: Stacks,
    /// The left-recursive rule whose loop is decided.
    looping: Option<u8>,
}

/// How a closure is made.
#[derive(Clone, Copy)]
struct Mode {
    with_callers: bool,
    /// Whether precedence counts: only before the first token.
    checks: bool,
    /// Whether EOF counts as epsilon, because it was consumed already.
    ended: bool,
}

impl<'a> Predictor<'a> {
    pub(super) fn new(kinds: &'a [Kind], precedence: u8) -> Predictor<'a> {
        Predictor { grammar: Grammar::get(), kinds, precedence, stacks: Stacks::default(), looping: None }
    }

    /// The alternative, from 1 on, that the tokens from `start` belong to.
    pub(super) fn predict(
        mut self,
        decision: StateId,
        callers: &Callers,
        start: usize,
    ) -> Result<u8, NoAlternative> {
        let state = &self.grammar.states[usize::from(decision)];
        self.looping = state.is_precedence_loop().then_some(state.rule);
        let mut walks = self.begin(decision, 0, false);
        if self.looping.is_some() {
            walks = filtered(walks);
        }
        let mut at = start;
        loop {
            let Some(reached) = self.step(&walks, self.kinds[at], false) else {
                return finished(&walks).ok_or(NoAlternative { at });
            };
            if let Some(only) = reached.only() {
                return Ok(only);
            }
            if self.is_stuck(&reached) {
                return self.with_callers(decision, callers, start);
            }
            walks = reached;
            at += usize::from(self.kinds[at] != kind::END);
        }
    }

    fn with_callers(
        &mut self,
        decision: StateId,
        callers: &Callers,
        start: usize,
    ) -> Result<u8, NoAlternative> {
        let stack = callers.iter().fold(0, |below, &state| self.stacks.push(state, below));
        let mut walks = self.begin(decision, stack, true);
        let mut at = start;
        loop {
            let Some(reached) = self.step(&walks, self.kinds[at], true) else {
                return finished(&walks).ok_or(NoAlternative { at });
            };
            // Whatever comes, the first of the alternatives that are left wins everywhere.
            let mut firsts = reached.together().into_values().map(|set: u32| set.trailing_zeros() as u8);
            let first = firsts.next().unwrap_or_default();
            if reached.only().is_some() || firsts.all(|other| other == first) {
                return Ok(reached.only().unwrap_or(first));
            }
            walks = reached;
            at += usize::from(self.kinds[at] != kind::END);
        }
    }

    /// Whether more lookahead cannot resolve the conflict without the rule stack.
    fn is_stuck(&self, walks: &Walks) -> bool {
        if walks.list.iter().all(|walk| self.is_stop(walk.state)) {
            return true;
        }
        let mut of_state: HashMap<StateId, u32> = HashMap::new();
        for walk in &walks.list {
            *of_state.entry(walk.state).or_insert(0) |= 1 << walk.alternative;
        }
        walks.together().values().any(|set| set.count_ones() > 1)
            && !of_state.values().any(|set| set.count_ones() == 1)
    }

    fn is_stop(&self, state: StateId) -> bool {
        self.grammar.states[usize::from(state)].shape == Shape::RuleStop
    }

    fn begin(&mut self, decision: StateId, stack: u32, with_callers: bool) -> Walks {
        let mut walks = Walks::default();
        let mode = Mode { with_callers, checks: true, ended: false };
        let grammar = self.grammar;
        for (at, edge) in grammar.states[usize::from(decision)].edges.iter().enumerate() {
            let walk = Walk { state: edge.target, alternative: at as u8 + 1, stack, outside: 0, kept: false };
            self.close(walk, &mut walks, &mut HashSet::new(), mode, 0);
        }
        walks
    }

    /// The configurations reachable by a token; none if there are none.
    fn step(&mut self, walks: &Walks, token: Kind, with_callers: bool) -> Option<Walks> {
        let mut moved = Walks::default();
        let mut waiting = Vec::new();
        for walk in &walks.list {
            if self.is_stop(walk.state) {
                if with_callers || token == kind::END {
                    waiting.push(*walk);
                }
                continue;
            }
            for edge in &self.grammar.states[usize::from(walk.state)].edges {
                if matches!(edge.label, Label::Tokens(tokens) if tokens & bit(token) != 0) {
                    moved.add(Walk { state: edge.target, ..*walk });
                }
            }
        }
        let mut reached = if waiting.is_empty() && token != kind::END && moved.only().is_some() {
            moved
        } else {
            let mode = Mode { with_callers, checks: false, ended: token == kind::END };
            let (mut reached, mut seen) = (Walks::default(), HashSet::new());
            for walk in moved.list {
                self.close(walk, &mut reached, &mut seen, mode, 0);
            }
            reached
        };
        if token == kind::END && !reached.list.iter().all(|walk| self.is_stop(walk.state)) {
            let stopped = reached.list.iter().filter(|walk| self.is_stop(walk.state));
            reached = stopped.fold(Walks::default(), |mut walks, walk| {
                walks.add(*walk);
                walks
            });
        }
        if !with_callers || !reached.list.iter().any(|walk| self.is_stop(walk.state)) {
            waiting.into_iter().for_each(|walk| reached.add(walk));
        }
        (!reached.list.is_empty()).then_some(reached)
    }

    /// The epsilon closure. `depth` falls below zero outside the rule of the decision.
    fn close(&mut self, walk: Walk, walks: &mut Walks, seen: &mut HashSet<Key>, mode: Mode, depth: i32) {
        let grammar = self.grammar;
        let state = &grammar.states[usize::from(walk.state)];
        let stops = state.shape == Shape::RuleStop;
        if stops {
            if let Some((state, stack)) = self.stacks.pop(walk.stack) {
                return self.close(Walk { state, stack, ..walk }, walks, seen, mode, depth);
            }
            if mode.with_callers {
                return walks.add(walk);
            }
        }
        if !state.is_passage() {
            walks.add(walk);
        }
        for edge in &state.edges {
            let mut next = Walk { state: edge.target, ..walk };
            let mut depth = depth;
            match edge.label {
                Label::Tokens(tokens) if !mode.ended || tokens & bit(kind::END) == 0 => continue,
                Label::Tokens(_) if !seen.insert(next.key()) => continue,
                Label::Precedence(level) if mode.checks && depth == 0 && level < self.precedence => continue,
                Label::Rule { follow, .. } => {
                    next.stack = self.stacks.push(follow, walk.stack);
                    depth += i32::from(depth >= 0);
                }
                Label::Return { outermost } => {
                    next.kept |= outermost.is_some() && outermost == self.looping;
                    next.outside += 1;
                    depth -= 1;
                    if !seen.insert(next.key()) {
                        continue;
                    }
                }
                _ => {}
            }
            self.close(next, walks, seen, mode, depth);
        }
    }
}

fn bit(kind: Kind) -> Tokens {
    1 << kind
}

/// The precedence filter: drops exits from a left-recursive loop that continuing covers too.
fn filtered(walks: Walks) -> Walks {
    let inside: HashMap<StateId, u32> =
        walks.list.iter().filter(|walk| walk.alternative == 1).map(|walk| (walk.state, walk.stack)).collect();
    let covered = |walk: &Walk| !walk.kept && inside.get(&walk.state) == Some(&walk.stack);
    let mut left = Walks::default();
    walks
        .list
        .into_iter()
        .filter(|walk| walk.alternative == 1 || !covered(walk))
        .for_each(|walk| left.add(walk));
    left
}

/// The first alternative that finished its rule before the mismatch; an outer rule then reports the error.
fn finished(walks: &Walks) -> Option<u8> {
    let grammar = Grammar::get();
    let stops =
        |walk: &Walk| grammar.states[usize::from(walk.state)].shape == Shape::RuleStop && walk.stack == 0;
    walks.list.iter().filter(|walk| walk.outside > 0 || stops(walk)).map(|walk| walk.alternative).min()
}
