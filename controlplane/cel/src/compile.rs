//! Compiles an expression: parse, check, plan.
//!
//! # Invariants
//! - An invalid expression gives upstream's report, to the byte.
//!
//! Source: cel-go, cel/env.go.

use crate::check::{self, Knowledge};
use crate::declare::Environment;
use crate::program::{Program, plan};
use crate::source::{Findings, Issues, Source};
use crate::syntax::{Parsed, parse};
use crate::types::Type;

/// A type-checked expression.
#[derive(Debug)]
pub struct Checked {
    pub(crate) parsed: Parsed,
    pub(crate) knowledge: Knowledge,
}

impl Environment {
    /// Reads and checks an expression.
    ///
    /// # Errors
    /// All syntax or type errors.
    pub fn check(&self, text: &str) -> Result<Checked, Issues> {
        let parsed = parse(text, self.binds())?;
        let mut findings = Findings::default();
        let knowledge = check::check(self, &parsed, &mut findings);
        findings.report(&Source::new(text))?;
        Ok(Checked { parsed, knowledge })
    }
}

impl Checked {
    /// The type of the value.
    pub fn output(&self) -> &Type {
        self.knowledge.of(&self.parsed.tree)
    }

    /// Whether it selects a field of a variable, by `variable.field` or `variable.?field`.
    pub fn selects(&self, variable: &str, field: &str) -> bool {
        self.parsed.tree.selects(variable, field)
    }

    /// Whether it references a variable.
    pub fn names(&self, variable: &str) -> bool {
        self.parsed.tree.names(variable)
    }

    /// Plans the program; `environment` is the one it was checked in.
    ///
    /// # Errors
    /// Constant folding fails.
    pub fn program(&self, environment: &Environment) -> Result<Program, String> {
        plan(environment, &self.knowledge, &self.parsed.tree)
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
pub enum Refusal {
    /// A syntax or type error.
    Invalid(String),
    /// It type-checks, but constant folding fails.
    Internal(String),
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Refusal::Invalid(text) | Refusal::Internal(text)) = self;
        out.write_str(text)
    }
}

impl std::error::Error for Refusal {}

impl Environment {
    /// Compiles an expression that must evaluate to one of some types; to anything if none is given.
    ///
    /// # Errors
    /// Upstream's text.
    pub fn compile(&self, text: &str, wanted: &[Type]) -> Result<Compiled, Refusal> {
        let checked =
            self.check(text).map_err(|issues| Refusal::Invalid(format!("compilation failed: {issues}")))?;
        let found = checked.output();
        if !wanted.is_empty() && !wanted.contains(found) {
            let text = match wanted {
                [one] => format!("must evaluate to {one} but got {found}"),
                several => {
                    let names: Vec<String> = several.iter().map(Type::to_string).collect();
                    format!("must evaluate to one of [{}] but got {found}", names.join(" "))
                }
            };
            return Err(Refusal::Invalid(text));
        }
        let program = checked.program(self);
        let program =
            program.map_err(|why| Refusal::Internal(format!("program instantiation failed: {why}")))?;
        Ok(Compiled { program, checked })
    }
}
