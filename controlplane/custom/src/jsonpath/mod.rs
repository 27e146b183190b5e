//! JSONPath as in kubectl and printer columns: `.status.conditions[?(@.type=="Ready")].status`.
//!
//! # Invariants
//! - Where upstream iterates a map in random order, results are sorted by key.
//! - The number of results is capped, since `..` visits values more than once.
//!
//! Source: k8s.io/client-go `util/jsonpath`.

mod filter;
mod parse;

use std::borrow::Cow;

use keelson_schema::Value;

/// Cap on results, intermediate ones included.
const RESULTS_MAX: usize = 100_000;

/// A path, or a text with paths in braces.
#[derive(Debug)]
pub(crate) struct JsonPath {
    parts: Vec<Part>,
}

#[derive(Debug)]
enum Part {
    Text(String),
    Path(Vec<Step>),
}

/// A step into a value.
#[derive(Debug)]
enum Step {
    /// A string literal.
    Text(String),
    Int(i64),
    Float(f64),
    Bool(bool),
    Field(String),
    Slice(Slice),
    /// The items for which a comparison holds.
    Filter {
        left: Vec<Step>,
        /// The operator and right operand; none for an existence test.
        right: Option<(String, Vec<Step>)>,
    },
    /// All entries or items.
    Wildcard,
    /// The value and all its descendants.
    Recursive,
    /// The results of all these paths.
    Union(Vec<Vec<Step>>),
    /// `range` and `end`, which make no sense outside of templates.
    Identifier,
}

/// `[from:to:by]`
#[derive(Clone, Copy, Debug)]
struct Slice {
    from: Option<i64>,
    to: Option<i64>,
    by: Option<i64>,
    /// It was written as one index, and ends behind it.
    is_index: bool,
}

/// A part of the object, or a literal of the path.
type Match<'v> = Cow<'v, Value>;

/// The path cannot be evaluated on the value.
#[derive(Debug)]
struct EvalError;

impl JsonPath {
    /// Reads a path.
    ///
    /// # Errors
    /// A syntax error.
    pub(crate) fn read(text: &str) -> Result<JsonPath, String> {
        Ok(JsonPath { parts: parse::template(text)? })
    }

    /// The first result of the template's first part; none if there is none or evaluation fails.
    pub(crate) fn first<'v>(&self, object: &'v Value) -> Option<Match<'v>> {
        let mut first = None;
        for (at, part) in self.parts.iter().enumerate() {
            let found = match part {
                Part::Text(text) => vec![Cow::Owned(Value::from(text.as_str()))],
                Part::Path(steps) => walk(vec![Cow::Borrowed(object)], steps).ok()?,
            };
            if at == 0 {
                first = found.into_iter().next();
            }
        }
        first
    }
}

fn walk<'v>(from: Vec<Match<'v>>, steps: &[Step]) -> Result<Vec<Match<'v>>, EvalError> {
    steps.iter().try_fold(from, |from, step| {
        let found = take(from, step)?;
        if found.len() > RESULTS_MAX { Err(EvalError) } else { Ok(found) }
    })
}

fn take<'v>(from: Vec<Match<'v>>, step: &Step) -> Result<Vec<Match<'v>>, EvalError> {
    let own = |value: Value| Cow::Owned(value);
    Ok(match step {
        Step::Text(text) => vec![own(Value::from(text.as_str()))],
        Step::Int(number) => from.iter().map(|_| own(Value::Int(*number))).collect(),
        Step::Float(number) => from.iter().map(|_| own(Value::Float(*number))).collect(),
        Step::Bool(value) => from.iter().map(|_| own(Value::Bool(*value))).collect(),
        Step::Field(name) => from.into_iter().filter_map(|value| field(value, name)).collect(),
        Step::Wildcard => from.into_iter().flat_map(parts).collect(),
        Step::Recursive => {
            let mut found = Vec::new();
            from.into_iter().try_for_each(|value| deep(value, &mut found))?;
            found
        }
        Step::Union(all) => {
            let each = all.iter().map(|steps| walk(from.clone(), steps));
            each.collect::<Result<Vec<_>, _>>()?.into_iter().flatten().collect()
        }
        Step::Slice(slice) => {
            let mut found = Vec::new();
            for value in from.into_iter().filter(|value| **value != Value::Null) {
                found.extend(slice.of(value)?);
            }
            found
        }
        Step::Filter { left, right } => filter::eval_filter(from, left, right.as_ref())?,
        Step::Identifier => return Err(EvalError),
    })
}

fn field<'v>(value: Match<'v>, name: &str) -> Option<Match<'v>> {
    match value {
        Cow::Borrowed(value) => value.as_object()?.get(name).map(Cow::Borrowed),
        Cow::Owned(value) => value.as_object()?.get(name).cloned().map(Cow::Owned),
    }
}

/// The direct children of a value; for a string, its bytes.
fn parts(value: Match<'_>) -> Vec<Match<'_>> {
    match value {
        Cow::Borrowed(Value::Object(object)) => {
            object.iter().map(|(_, value)| Cow::Borrowed(value)).collect()
        }
        Cow::Borrowed(Value::List(items)) => items.iter().map(Cow::Borrowed).collect(),
        value => match &*value {
            Value::Object(object) => object.iter().map(|(_, value)| Cow::Owned(value.clone())).collect(),
            Value::List(items) => items.iter().cloned().map(Cow::Owned).collect(),
            Value::String(text) => text.bytes().map(|byte| Cow::Owned(Value::Uint(byte.into()))).collect(),
            _ => Vec::new(),
        },
    }
}

/// Collects the value and its descendants, except leaves.
fn deep<'v>(value: Match<'v>, found: &mut Vec<Match<'v>>) -> Result<(), EvalError> {
    let parts = parts(value.clone());
    if parts.is_empty() {
        return Ok(());
    }
    found.push(value);
    if found.len() > RESULTS_MAX {
        return Err(EvalError);
    }
    parts.into_iter().try_for_each(|part| deep(part, found))
}

impl Slice {
    fn of(self, list: Match<'_>) -> Result<Vec<Match<'_>>, EvalError> {
        let Value::List(items) = &*list else { return Err(EvalError) };
        let length = i64::try_from(items.len()).unwrap_or(i64::MAX);
        let mut from = self.from.unwrap_or(0);
        // The end of an index is counted before its start is, if that counts from the end.
        let mut to = if self.is_index { from + 1 } else { self.to.unwrap_or(length) };
        if from < 0 {
            from += length;
        }
        if to < 0 || (to == 0 && self.is_index) {
            to += length;
        }
        if from == to {
            return Ok(Vec::new());
        }
        let by = usize::try_from(self.by.unwrap_or(1)).ok().filter(|by| *by > 0).ok_or(EvalError)?;
        if from < 0 || from >= length || to < 0 || to > length || from > to {
            return Err(EvalError);
        }
        let (from, to) =
            (usize::try_from(from).map_err(|_| EvalError)?, usize::try_from(to).map_err(|_| EvalError)?);
        Ok(match list {
            Cow::Borrowed(Value::List(items)) => {
                items[from..to].iter().step_by(by).map(Cow::Borrowed).collect()
            }
            _ => items[from..to].iter().step_by(by).cloned().map(Cow::Owned).collect(),
        })
    }
}
