//! Compiles an expression: parse, check, plan.
//!
//! # Invariants
//! - An invalid expression gives upstream's report, to the byte.
//!
//! Source: cel-go, cel/env.go.

use crate::check::{self, TypeInfo};
use crate::environment::Environment;
use crate::program::{Program, plan};
use crate::source::{Errors, Issues, Source};
use crate::syntax::{Parsed, parse};
use crate::types::Type;

/// A type-checked expression.
#[derive(Debug)]
pub struct Checked {
    pub(crate) parsed: Parsed,
    pub(crate) type_info: TypeInfo,
}

impl Environment {
    /// Reads and checks an expression.
    ///
    /// # Errors
    /// All syntax or type errors.
    pub fn check(&self, text: &str) -> Result<Checked, Issues> {
        let parsed = parse(text, self.binds())?;
        let mut errors = Errors::default();
        let type_info = check::check(self, &parsed, &mut errors);
        errors.report(&Source::new(text))?;
        Ok(Checked { parsed, type_info })
    }
}

impl Checked {
    /// The type of the value.
    pub fn output(&self) -> &Type {
        self.type_info.type_of(&self.parsed.tree)
    }

    /// Whether it selects a field of a variable, by `variable.field` or `variable.?field`.
    pub fn selects(&self, variable: &str, field: &str) -> bool {
        self.parsed.tree.selects(variable, field)
    }

    /// Whether it references a variable.
    pub fn references(&self, variable: &str) -> bool {
        self.parsed.tree.references(variable)
    }

    /// Plans the program; `environment` is the one it was checked in.
    ///
    /// # Errors
    /// Constant folding fails.
    pub fn program(&self, environment: &Environment) -> Result<Program, String> {
        plan(environment, &self.type_info, &self.parsed.tree)
    }
}

/// A compiled expression of the required result type.
#[derive(Debug)]
pub struct Compiled {
    /// Ready to run.
    pub program: Program,
    /// The checked AST.
    pub checked: Checked,
}

/// A compilation error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompileError {
    /// A syntax or type error.
    Invalid(String),
    /// It type-checks, but constant folding fails.
    Internal(String),
}

impl std::fmt::Display for CompileError {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (CompileError::Invalid(text) | CompileError::Internal(text)) = self;
        out.write_str(text)
    }
}

impl std::error::Error for CompileError {}

impl Environment {
    /// Compiles an expression that must evaluate to one of some types; to anything if none is given.
    ///
    /// # Errors
    /// Upstream's text.
    pub fn compile(&self, text: &str, wanted: &[Type]) -> Result<Compiled, CompileError> {
        let checked = self
            .check(text)
            .map_err(|issues| CompileError::Invalid(format!("compilation failed: {issues}")))?;
        let found = checked.output();
        if !wanted.is_empty() && !wanted.contains(found) {
            let text = match wanted {
                [one] => format!("must evaluate to {one} but got {found}"),
                several => {
                    let names: Vec<String> = several.iter().map(Type::to_string).collect();
                    format!("must evaluate to one of [{}] but got {found}", names.join(" "))
                }
            };
            return Err(CompileError::Invalid(text));
        }
        let program = checked.program(self);
        let program =
            program.map_err(|why| CompileError::Internal(format!("program instantiation failed: {why}")))?;
        Ok(Compiled { program, checked })
    }
}
