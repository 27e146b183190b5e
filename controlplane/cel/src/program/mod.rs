//! Expressions that are ready to run.
//!
//! # Invariants
//! - A program is made once and shared.
//! - Cost is tracked step by step as upstream does, and evaluation stops at the limit.
//!
//! Source: cel-go, interpreter; cel/program.go.

mod attributes;
mod cost;
mod evaluate;
mod plan;

use std::sync::Arc;

use keelson_regexp::Regexp;
use keelson_schema::Text;

pub(crate) use self::cost::{AUTHZ_CHECK_COST, REGEX_LENGTH_FACTOR, STRING_TRAVERSAL_FACTOR, has_unit_cost};
pub(crate) use self::plan::plan;
use crate::environment::Overload;
use crate::value::{Value, ValueResult};

/// The cost limit of one evaluation.
pub const PER_CALL_COST_LIMIT: u64 = 1_000_000;

/// Gives variables their values.
pub trait CelActivation<'a> {
    /// The value of a variable of the environment.
    fn value(&self, name: &str) -> Option<Value<'a>>;

    /// The value of a variable of the policy, for `variables.name`; none if it has no such variable.
    fn variable(&self, _name: &str) -> Option<ValueResult<'a>> {
        None
    }
}

/// The result and cost of an evaluation.
#[derive(Debug)]
pub struct Evaluation<'a> {
    /// The value, or why there is none.
    pub outcome: ValueResult<'a>,
    /// The actual cost.
    pub cost: u64,
}

/// An expression that is ready to run.
#[derive(Debug)]
pub struct Program {
    start: Step,
}

impl Program {
    /// Evaluates the expression.
    pub fn run<'a>(&self, scope: &dyn CelActivation<'a>, cost_limit: u64) -> Evaluation<'a> {
        let evaluator = evaluate::Evaluator::new(scope, cost_limit);
        let outcome = evaluator.evaluate(&self.start, None);
        Evaluation { outcome, cost: evaluator.spent() }
    }
}

#[derive(Debug)]
enum Step {
    Constant(Value<'static>),
    Attribute(Box<Attribute>),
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
    OptionalOr {
        unwraps: bool,
        terms: Box<[Step; 2]>,
    },
    Call(Box<Call>),
    /// Membership in a list of constants.
    Member(Box<(Step, Value<'static>)>),
    List(Vec<(Step, bool)>),
    /// Key, value, and whether the entry is optional.
    Map(Vec<(Step, Step, bool)>),
    Object(Box<(Text, Vec<Field>)>),
    Fold(Box<Fold>),
}

/// A field's name and value, and whether it is optional.
type Field = (Text, Step, bool);

/// A root value and a chain of qualifiers.
#[derive(Debug)]
struct Attribute {
    root: Root,
    qualifiers: Vec<Qualifier>,
    /// Whether the last qualifier is a presence test.
    test_only: bool,
}

#[derive(Debug)]
enum Root {
    Input(Text),
    /// A comprehension variable, so many frames out.
    Local(usize, Local),
    Step(Step),
    /// `condition ? one : other`
    Conditional(Box<[Step; 3]>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Local {
    Result,
    First,
    Second,
}

#[derive(Debug)]
struct Qualifier {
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
    pattern: Option<Arc<Regexp>>,
    /// Whether it accepts errors as arguments.
    non_strict: bool,
}

#[derive(Debug)]
struct Fold {
    range: Step,
    has_second: bool,
    start: Step,
    condition: Step,
    step: Step,
    result: Step,
}
