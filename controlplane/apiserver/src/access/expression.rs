//! CEL expressions of the authentication and authorization configuration; each sees one [`Variable`].
//!
//! # Invariants
//! - An expression always compiles, since the configuration is rejected otherwise.
//! - Evaluation makes no external calls, and its cost is bounded.
//!
//! Source: k8s.io/apiserver `authentication/cel/mapper.go`, `authorization/cel/matcher.go`.

use keelson_cel::{CelActivation, CompileError, Compiled, Environment, PER_CALL_COST_LIMIT, Type, Value};

#[derive(Debug)]
pub(super) struct Expression {
    pub(super) text: String,
    compiled: Compiled,
}

impl Expression {
    /// Compiles it; it must evaluate to one of some types, or to anything if none is given.
    ///
    /// # Errors
    /// Upstream's text.
    pub(super) fn new(
        environment: &Environment,
        text: &str,
        wanted: &[Type],
    ) -> Result<Expression, CompileError> {
        let compiled = environment.compile(text, wanted)?;
        Ok(Expression { text: text.to_owned(), compiled })
    }

    /// The type of the value.
    pub(super) fn output(&self) -> &Type {
        self.compiled.checked.output()
    }

    /// Whether it reads a claim by `claims.name`.
    pub(super) fn reads_claim(&self, name: &str) -> bool {
        self.compiled.checked.selects("claims", name)
    }

    /// Its value.
    ///
    /// # Errors
    /// Upstream's text.
    pub(super) fn value<'a>(&self, variable: &Variable<'a>) -> Result<Value<'a>, String> {
        let outcome = self.compiled.program.run(variable, PER_CALL_COST_LIMIT).outcome;
        outcome.map_err(|failure| format!("expression '{}' resulted in error: {failure}", self.text))
    }
}

/// A name and its value.
pub(super) struct Variable<'a>(pub(super) &'static str, pub(super) Value<'a>);

impl<'a> CelActivation<'a> for Variable<'a> {
    fn value(&self, name: &str) -> Option<Value<'a>> {
        (name == self.0).then(|| self.1.clone())
    }
}

/// A CEL list of strings.
pub(super) fn string_list<'a>(texts: &[String]) -> Value<'a> {
    Value::list(texts.iter().map(|text| Value::string(text.as_str())).collect())
}
