//! Expressions that are ready to run.
//!
//! Owns [`Program`] and its steps; who gives variables their values ([`Scope`]).
//!
//! # Invariants
//! - A program is made once and shared.
//! - What it costs is counted step by step as upstream counts it, and it ends when that is too much.
//!
//! Source: cel-go, interpreter; cel/program.go.

mod cost;
mod evaluate;
mod path;
mod plan;

use std::sync::Arc;

use keelson_schema::Text;
use regex::Regex;

pub(crate) use self::cost::{PATTERN, QUESTION, READING, is_plain};
pub(crate) use self::plan::plan;
use crate::declare::Overload;
use crate::value::{Outcome, Value};

/// What one evaluation may cost.
pub const COST_MOST: u64 = 1_000_000;

/// Gives variables their values.
pub trait Scope<'a> {
    /// The value of a variable of the environment.
    fn value(&self, name: &str) -> Option<Value<'a>>;

    /// The value of a variable of the policy, for `variables.name`; none if it has no such variable.
    fn variable(&self, _name: &str) -> Option<Outcome<'a>> {
        None
    }
}

/// What came of an evaluation.
#[derive(Debug)]
pub struct Evaluation<'a> {
    /// The value, or why there is none.
    pub outcome: Outcome<'a>,
    /// What it cost.
    pub cost: u64,
}

/// An expression that is ready to run.
#[derive(Debug)]
pub struct Program {
    start: Step,
}

impl Program {
    /// Evaluates the expression.
    pub fn run<'a>(&self, scope: &dyn Scope<'a>, cost_most: u64) -> Evaluation<'a> {
        let evaluator = evaluate::Evaluator::new(scope, cost_most);
        let outcome = evaluator.evaluate(&self.start, None);
        Evaluation { outcome, cost: evaluator.spent() }
    }
}

#[derive(Debug)]
enum Step {
    Constant(Value<'static>),
    Path(Box<Path>),
    /// `||`, or `&&` if `stops_at` is false.
    Logic {
        stops_at: bool,
        terms: Box<[Step; 2]>,
    },
    Equal {
        expected: bool,
        terms: Box<[Step; 2]>,
    },
    /// `or` and `orValue`: the second is evaluated only if the first has no value.
    Otherwise {
        unwraps: bool,
        terms: Box<[Step; 2]>,
    },
    Call(Box<Call>),
    /// Membership in a list of constants.
    Member(Box<(Step, Value<'static>)>),
    List(Vec<(Step, bool)>),
    /// Key, value, and whether it is there only if it has a value.
    Map(Vec<(Step, Step, bool)>),
    Object(Box<(Text, Vec<Field>)>),
    Loop(Box<Loop>),
}

/// The name and value of a field, and whether it is there only if it has a value.
type Field = (Text, Step, bool);

/// A value and a way into it.
#[derive(Debug)]
struct Path {
    root: Root,
    then: Vec<Key>,
    /// Whether only the presence of the last is asked for.
    tests: bool,
}

#[derive(Debug)]
enum Root {
    Input(Text),
    /// A variable of the loop so many loops outside.
    Local(usize, Local),
    Step(Step),
    /// `condition ? one : other`
    Choice(Box<[Step; 3]>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Local {
    Result,
    First,
    Second,
}

#[derive(Debug)]
struct Key {
    step: Step,
    optional: bool,
}

#[derive(Debug)]
struct Call {
    name: Text,
    /// The one overload that it can be, if the types say so.
    overload: Option<&'static str>,
    overloads: Vec<&'static Overload>,
    arguments: Vec<Step>,
    /// The pattern, if it is constant.
    pattern: Option<Arc<Regex>>,
    /// Takes errors for what they are.
    lenient: bool,
}

#[derive(Debug)]
struct Loop {
    range: Step,
    has_second: bool,
    start: Step,
    condition: Step,
    step: Step,
    result: Step,
}
