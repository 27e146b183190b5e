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

use super::grammar::{Grammar, Label, StateId, StateType, Tokens};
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
struct Config {
    state: StateId,
    alternative: u8,
    stack: u32,
    /// How often it left the rule in which the decision stands.
    outside: u32,
    /// It came out of the left-recursive rule by its outermost call, so the filter for precedence must not drop it.
    precedence_filter_suppressed: bool,
}

type Key = (StateId, u8, u32);

impl Config {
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
struct ConfigSet {
    list: Vec<Config>,
    known: HashMap<Key, usize>,
}

impl ConfigSet {
    fn add(&mut self, config: Config) {
        let at = *self.known.entry(config.key()).or_insert(self.list.len());
        match self.list.get_mut(at) {
            Some(held) => {
                held.outside = held.outside.max(config.outside);
                held.precedence_filter_suppressed |= config.precedence_filter_suppressed;
            }
            None => self.list.push(config),
        }
    }

    /// The alternative that all belong to.
    fn unique_alternative(&self) -> Option<u8> {
        let first = self.list.first()?.alternative;
        self.list.iter().all(|config| config.alternative == first).then_some(first)
    }

    /// Bit sets of the alternatives of configurations with the same state and stack.
    fn alternative_subsets(&self) -> HashMap<(StateId, u32), u32> {
        let mut sets = HashMap::new();
        for config in &self.list {
            *sets.entry((config.state, config.stack)).or_insert(0) |= 1 << config.alternative;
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
        let mut configs = self.begin(decision, 0, false);
        if self.looping.is_some() {
            configs = filtered(configs);
        }
        let mut at = start;
        loop {
            let Some(reached) = self.step(&configs, self.kinds[at], false) else {
                return finished(&configs).ok_or(NoAlternative { at });
            };
            if let Some(only) = reached.unique_alternative() {
                return Ok(only);
            }
            if self.is_stuck(&reached) {
                return self.with_callers(decision, callers, start);
            }
            configs = reached;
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
        let mut configs = self.begin(decision, stack, true);
        let mut at = start;
        loop {
            let Some(reached) = self.step(&configs, self.kinds[at], true) else {
                return finished(&configs).ok_or(NoAlternative { at });
            };
            // Whatever comes, the first of the alternatives that are left wins everywhere.
            let mut firsts =
                reached.alternative_subsets().into_values().map(|set: u32| set.trailing_zeros() as u8);
            let first = firsts.next().unwrap_or_default();
            if reached.unique_alternative().is_some() || firsts.all(|other| other == first) {
                return Ok(reached.unique_alternative().unwrap_or(first));
            }
            configs = reached;
            at += usize::from(self.kinds[at] != kind::END);
        }
    }

    /// Whether more lookahead cannot resolve the conflict without the rule stack.
    fn is_stuck(&self, configs: &ConfigSet) -> bool {
        if configs.list.iter().all(|config| self.is_stop(config.state)) {
            return true;
        }
        let mut of_state: HashMap<StateId, u32> = HashMap::new();
        for config in &configs.list {
            *of_state.entry(config.state).or_insert(0) |= 1 << config.alternative;
        }
        configs.alternative_subsets().values().any(|set| set.count_ones() > 1)
            && !of_state.values().any(|set| set.count_ones() == 1)
    }

    fn is_stop(&self, state: StateId) -> bool {
        self.grammar.states[usize::from(state)].shape == StateType::RuleStop
    }

    fn begin(&mut self, decision: StateId, stack: u32, with_callers: bool) -> ConfigSet {
        let mut configs = ConfigSet::default();
        let mode = Mode { with_callers, checks: true, ended: false };
        let grammar = self.grammar;
        for (at, edge) in grammar.states[usize::from(decision)].edges.iter().enumerate() {
            let config = Config {
                state: edge.target,
                alternative: at as u8 + 1,
                stack,
                outside: 0,
                precedence_filter_suppressed: false,
            };
            self.closure(config, &mut configs, &mut HashSet::new(), mode, 0);
        }
        configs
    }

    /// The configurations reachable by a token; none if there are none.
    fn step(&mut self, configs: &ConfigSet, token: Kind, with_callers: bool) -> Option<ConfigSet> {
        let mut moved = ConfigSet::default();
        let mut waiting = Vec::new();
        for config in &configs.list {
            if self.is_stop(config.state) {
                if with_callers || token == kind::END {
                    waiting.push(*config);
                }
                continue;
            }
            for edge in &self.grammar.states[usize::from(config.state)].edges {
                if matches!(edge.label, Label::Tokens(tokens) if tokens & bit(token) != 0) {
                    moved.add(Config { state: edge.target, ..*config });
                }
            }
        }
        let mut reached = if waiting.is_empty() && token != kind::END && moved.unique_alternative().is_some()
        {
            moved
        } else {
            let mode = Mode { with_callers, checks: false, ended: token == kind::END };
            let (mut reached, mut seen) = (ConfigSet::default(), HashSet::new());
            for config in moved.list {
                self.closure(config, &mut reached, &mut seen, mode, 0);
            }
            reached
        };
        if token == kind::END && !reached.list.iter().all(|config| self.is_stop(config.state)) {
            let stopped = reached.list.iter().filter(|config| self.is_stop(config.state));
            reached = stopped.fold(ConfigSet::default(), |mut configs, config| {
                configs.add(*config);
                configs
            });
        }
        if !with_callers || !reached.list.iter().any(|config| self.is_stop(config.state)) {
            waiting.into_iter().for_each(|config| reached.add(config));
        }
        (!reached.list.is_empty()).then_some(reached)
    }

    /// The epsilon closure. `depth` falls below zero outside the rule of the decision.
    fn closure(
        &mut self,
        config: Config,
        configs: &mut ConfigSet,
        seen: &mut HashSet<Key>,
        mode: Mode,
        depth: i32,
    ) {
        let grammar = self.grammar;
        let state = &grammar.states[usize::from(config.state)];
        let stops = state.shape == StateType::RuleStop;
        if stops {
            if let Some((state, stack)) = self.stacks.pop(config.stack) {
                return self.closure(Config { state, stack, ..config }, configs, seen, mode, depth);
            }
            if mode.with_callers {
                return configs.add(config);
            }
        }
        if !state.is_epsilon_only() {
            configs.add(config);
        }
        for edge in &state.edges {
            let mut next = Config { state: edge.target, ..config };
            let mut depth = depth;
            match edge.label {
                Label::Tokens(tokens) if !mode.ended || tokens & bit(kind::END) == 0 => continue,
                Label::Tokens(_) if !seen.insert(next.key()) => continue,
                Label::Precedence(level) if mode.checks && depth == 0 && level < self.precedence => continue,
                Label::Rule { follow, .. } => {
                    next.stack = self.stacks.push(follow, config.stack);
                    depth += i32::from(depth >= 0);
                }
                Label::Return { outermost } => {
                    next.precedence_filter_suppressed |= outermost.is_some() && outermost == self.looping;
                    next.outside += 1;
                    depth -= 1;
                    if !seen.insert(next.key()) {
                        continue;
                    }
                }
                _ => {}
            }
            self.closure(next, configs, seen, mode, depth);
        }
    }
}

fn bit(kind: Kind) -> Tokens {
    1 << kind
}

/// The precedence filter: drops exits from a left-recursive loop that continuing covers too.
fn filtered(configs: ConfigSet) -> ConfigSet {
    let inside: HashMap<StateId, u32> = configs
        .list
        .iter()
        .filter(|config| config.alternative == 1)
        .map(|config| (config.state, config.stack))
        .collect();
    let covered = |config: &Config| {
        !config.precedence_filter_suppressed && inside.get(&config.state) == Some(&config.stack)
    };
    let mut left = ConfigSet::default();
    configs
        .list
        .into_iter()
        .filter(|config| config.alternative == 1 || !covered(config))
        .for_each(|config| left.add(config));
    left
}

/// The first alternative that finished its rule before the mismatch; an outer rule then reports the error.
fn finished(configs: &ConfigSet) -> Option<u8> {
    let grammar = Grammar::get();
    let stops = |config: &Config| {
        grammar.states[usize::from(config.state)].shape == StateType::RuleStop && config.stack == 0
    };
    configs
        .list
        .iter()
        .filter(|config| config.outside > 0 || stops(config))
        .map(|config| config.alternative)
        .min()
}
