//! The grammar's state machine (ATN), as in upstream's ANTLR parser.
//!
//! Upstream's syntax errors name the tokens that this machine expects and skips, so matching them takes the same machine.
//!
//! # Invariants
//! - Read once from `data/grammar.txt`, never changed.
//!
//! Source: cel-go, parser/gen/cel_parser.go; antlr4-go, atn_deserializer.go, ll1_analyzer.go.

use std::sync::OnceLock;

/// A set of kinds of tokens, one bit each; the highest bit stands for the end of the rule.
pub(super) type Tokens = u64;
pub(super) const END_OF_RULE: Tokens = 1 << 63;

/// The position of a state.
pub(super) type StateId = u16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StateType {
    /// A step, or the end of a block.
    Plain,
    /// The start of alternatives or of an optional part.
    Block,
    /// The start of the body of `(...)*`.
    StarBlock,
    /// The start of the body of `(...)+`.
    PlusBlock,
    LoopEntry,
    /// The loop-back state of `(...)*`.
    StarBack,
    /// The loop-back state of `(...)+`.
    PlusBack,
    RuleStop,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Label {
    Epsilon,
    /// Leads back out of a rule; whether from the outermost call of a left-recursive one, and which.
    Return {
        outermost: Option<u8>,
    },
    /// Only if the precedence in force is not higher.
    Precedence(u8),
    /// Calls a rule at a precedence, and goes on at a state.
    Rule {
        rule: u8,
        precedence: u8,
        follow: StateId,
    },
    Tokens(Tokens),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Transition {
    pub(super) label: Label,
    pub(super) target: StateId,
}

impl Transition {
    fn consumes(&self) -> bool {
        matches!(self.label, Label::Tokens(_))
    }
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) shape: StateType,
    pub(super) rule: u8,
    pub(super) edges: Vec<Transition>,
    pub(super) decision: Option<u8>,
    /// The tokens that can follow within the rule.
    pub(super) next: Tokens,
}

impl State {
    /// Whether nothing is consumed here.
    pub(super) fn is_epsilon_only(&self) -> bool {
        !self.edges.is_empty() && !self.edges[0].consumes()
    }

    /// The loop of a left-recursive rule: it goes on as long as the precedence allows.
    pub(super) fn is_precedence_loop(&self) -> bool {
        self.shape == StateType::LoopEntry && LEFT_RECURSIVE.contains(&self.rule)
    }
}

pub(super) struct Grammar {
    pub(super) states: Vec<State>,
}

/// `relation`, `calc` and `member`.
const LEFT_RECURSIVE: [u8; 3] = [4, 5, 7];
const TYPE_BLOCK: i32 = 3;
const TYPE_PLUS_BLOCK: i32 = 4;
const TYPE_STAR_BLOCK: i32 = 5;
const TYPE_RULE_STOP: i32 = 7;
const TYPE_STAR_BACK: i32 = 9;
const TYPE_LOOP_ENTRY: i32 = 10;
const TYPE_PLUS_BACK: i32 = 11;
const TYPE_LOOP_END: i32 = 12;

impl Grammar {
    pub(super) fn get() -> &'static Grammar {
        static GRAMMAR: OnceLock<Grammar> = OnceLock::new();
        GRAMMAR.get_or_init(Grammar::read)
    }

    fn read() -> Grammar {
        let mut numbers = include_str!("../../data/grammar.txt")
            .split_ascii_whitespace()
            .map(|word| word.parse::<i32>().expect("the data of the grammar are numbers"));
        let mut take = || numbers.next().expect("the data of the grammar are complete");
        // Version, kind of grammar, highest kind of token.
        for _ in 0..3 {
            take();
        }
        let mut states: Vec<State> = (0..take())
            .map(|_| {
                let (kind, rule) = (take(), take() as u8);
                if matches!(kind, TYPE_BLOCK | TYPE_PLUS_BLOCK | TYPE_STAR_BLOCK | TYPE_LOOP_END) {
                    take();
                }
                let shape = match kind {
                    TYPE_BLOCK => StateType::Block,
                    TYPE_STAR_BLOCK => StateType::StarBlock,
                    TYPE_PLUS_BLOCK => StateType::PlusBlock,
                    TYPE_RULE_STOP => StateType::RuleStop,
                    TYPE_STAR_BACK => StateType::StarBack,
                    TYPE_LOOP_ENTRY => StateType::LoopEntry,
                    TYPE_PLUS_BACK => StateType::PlusBack,
                    _ => StateType::Plain,
                };
                State { shape, rule, edges: Vec::new(), decision: None, next: 0 }
            })
            .collect();
        // Skips non-greedy states, left-recursive rules, rule starts and modes, which are known otherwise.
        for _ in 0..4 {
            for _ in 0..take() {
                take();
            }
        }
        let sets: Vec<Tokens> = (0..take())
            .map(|_| {
                let ranges = take();
                let end = Tokens::from(take() != 0);
                (0..ranges).fold(end, |set, _| (take()..=take()).fold(set, |set, kind| set | 1 << kind))
            })
            .collect();
        let mut returns = Vec::new();
        for _ in 0..take() {
            let [from, to, kind, one, two, three] = std::array::from_fn(|_| take());
            let mut target = to as StateId;
            let label = match kind {
                // An action of the grammar takes no token either.
                1 | 6 => Label::Epsilon,
                3 => {
                    target = one as StateId;
                    returns.push((two as u8, three, to as StateId));
                    Label::Rule { rule: two as u8, precedence: three as u8, follow: to as StateId }
                }
                5 if three != 0 => Label::Tokens(1),
                5 => Label::Tokens(1 << one),
                7 => Label::Tokens(sets[one as usize]),
                10 => Label::Precedence(one as u8),
                kind => unreachable!("the grammar has no transitions of kind {kind}"),
            };
            states[from as usize].edges.push(Transition { label, target });
        }
        for (decision, state) in (0..take()).map(|at| (at, take())).collect::<Vec<_>>() {
            states[state as usize].decision = Some(decision as u8);
        }
        for (rule, precedence, follow) in returns {
            let stop =
                states.iter_mut().find(|state| state.shape == StateType::RuleStop && state.rule == rule);
            let outermost = (LEFT_RECURSIVE.contains(&rule) && precedence == 0).then_some(rule);
            let edge = Transition { label: Label::Return { outermost }, target: follow };
            stop.expect("every rule ends").edges.push(edge);
        }
        let next: Vec<Tokens> = (0..states.len()).map(|at| next(&states, at, &mut Vec::new())).collect();
        for (state, next) in states.iter_mut().zip(next) {
            state.next = next;
        }
        Grammar { states }
    }
}

/// The tokens that can follow a state within its rule. No rule of this grammar can be empty, so the tokens after a called
/// rule never count.
fn next(states: &[State], at: usize, seen: &mut Vec<usize>) -> Tokens {
    if states[at].shape == StateType::RuleStop {
        return END_OF_RULE;
    }
    if seen.contains(&at) {
        return 0;
    }
    seen.push(at);
    states[at].edges.iter().fold(0, |set, edge| {
        set | match edge.label {
            Label::Tokens(tokens) => tokens,
            _ => next(states, edge.target.into(), seen),
        }
    })
}
