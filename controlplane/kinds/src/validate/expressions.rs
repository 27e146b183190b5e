//! Compiles and type-checks the CEL expressions of admission policies and webhooks.
//!
//! # Invariants
//! - Expressions of the old object compile in the environment for stored expressions.
//! - New expressions must also be valid in the previous minor version.
//!
//! Source: k8s.io/kubernetes `pkg/apis/admissionregistration/validation` (`validateCELCondition`).

use keelson_cel::admission::{Options, environment};
use keelson_cel::{CompileError, EnvType, Type};

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use crate::field::{ErrorType, FieldError};

/// Compiles the expressions of one object.
#[derive(Debug, Default)]
pub(crate) struct Compiler {
    /// Whether there are parameters.
    parameters: bool,
    /// The variables that are known so far; none if the policy has none at all.
    variables: Option<Vec<(String, Type)>>,
}

/// The environment and result type of an expression.
pub(crate) struct ExpressionOptions<'w> {
    /// The old object's expressions in the same fields.
    pub(crate) stored: &'w [&'w str],
    /// Allowed result types; empty for any.
    pub(crate) types: &'w [Type],
    pub(crate) authorizer: bool,
    pub(crate) patches: bool,
}

impl Default for ExpressionOptions<'_> {
    fn default() -> Self {
        ExpressionOptions { stored: &[], types: &[Type::Bool], authorizer: true, patches: false }
    }
}

impl Compiler {
    pub(crate) fn new(parameters: bool) -> Compiler {
        Compiler { parameters, variables: None }
    }

    /// For a policy with variables.
    pub(crate) fn with_variables(mut self, variables: bool) -> Compiler {
        self.variables = variables.then(Vec::new);
        self
    }

    /// Compiles `text` and reports errors at `at`. Returns the result type.
    pub(crate) fn check(
        &self,
        out: &mut ErrorList,
        at: &FieldRef,
        text: &str,
        wanted: &ExpressionOptions<'_>,
    ) -> Option<Type> {
        let age = if wanted.stored.contains(&at.str()) {
            EnvType::StoredExpressions
        } else {
            EnvType::NewExpressions
        };
        let ExpressionOptions { authorizer, patches, .. } = *wanted;
        let mut known = environment(age, Options { parameters: self.parameters, authorizer, patches });
        if let Some(variables) = &self.variables {
            known = known.with_variables(variables.iter().cloned());
        }
        match known.compile(text, wanted.types) {
            Ok(compiled) => return Some(compiled.checked.output().clone()),
            Err(CompileError::Invalid(why)) => out.invalid_str(at, text, why),
            Err(CompileError::Internal(why)) => {
                out.push(FieldError::new(ErrorType::Internal, at.path.to_string(), why));
            }
        }
        None
    }

    /// Compiles a variable, which the expressions after it can name.
    pub(crate) fn variable(&mut self, out: &mut ErrorList, at: &FieldRef, name: &str, stored: &[&str]) {
        let wanted = ExpressionOptions { stored, types: &[], ..ExpressionOptions::default() };
        let of = self.check(out, at, at.str(), &wanted);
        let variables = self.variables.get_or_insert_default();
        variables.retain(|(known, _)| known != name);
        variables.push((name.to_owned(), of.unwrap_or(Type::Dyn)));
    }
}
