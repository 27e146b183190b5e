//! Type assignability, and the substitution of type variables.
//!
//! # Invariants
//! - An attempt that fails leaves no trace.
//! - No type contains itself.
//!
//! Source: cel-go, checker/types.go, checker/mapping.go.

use std::sync::Arc;

use crate::types::Type;

/// The substitutions of type variables, by index.
#[derive(Debug, Default)]
pub(super) struct Bindings {
    bound: Vec<Option<Type>>,
    /// The undo log.
    changes: Vec<(u32, Option<Type>)>,
}

impl Bindings {
    /// An unbound type variable.
    pub(super) fn fresh(&mut self) -> Type {
        self.bound.push(None);
        Type::Variable(self.bound.len() as u32 - 1)
    }

    /// Whether the types are pairwise assignable; if so, the resulting substitutions are committed.
    pub(super) fn assignable(&mut self, wanted: &[&Type], given: &[&Type]) -> bool {
        let fits = self.all_fit(wanted, given);
        let changes = std::mem::take(&mut self.changes);
        if !fits {
            for (variable, held) in changes.into_iter().rev() {
                self.bound[variable as usize] = held;
            }
        }
        fits
    }

    /// Applies the substitutions; `closed` turns unbound variables into `dyn`.
    pub(super) fn resolved(&self, of: &Type, closed: bool) -> Type {
        let inner = |one: &Type| self.resolved(one, closed);
        match of {
            Type::Variable(_) if self.find(of).is_some() => inner(self.find(of).unwrap_or(of)),
            of if of.is_open() && closed => Type::Dyn,
            Type::List(one) => Type::list(inner(one)),
            Type::Map(pair) => Type::map(inner(&pair.0), inner(&pair.1)),
            Type::Optional(one) => Type::Optional(Arc::new(inner(one))),
            Type::Type(Some(one)) => inner(one).of(),
            _ => of.clone(),
        }
    }

    fn find(&self, of: &Type) -> Option<&Type> {
        match of {
            Type::Variable(variable) => self.bound[*variable as usize].as_ref(),
            _ => None,
        }
    }

    fn bind(&mut self, variable: &Type, to: Type) {
        if let Type::Variable(variable) = variable {
            let held = self.bound[*variable as usize].replace(to);
            self.changes.push((*variable, held));
        }
    }

    fn all_fit(&mut self, wanted: &[&Type], given: &[&Type]) -> bool {
        wanted.len() == given.len() && wanted.iter().zip(given).all(|(one, other)| self.fits(one, other))
    }

    fn fits(&mut self, one: &Type, other: &Type) -> bool {
        if other.is_open() {
            match self.try_substitute(one, other) {
                Fit::Yes => return true,
                Fit::Never => return false,
                Fit::Unknown => {}
            }
        }
        if one.is_open() {
            return matches!(self.try_substitute(other, one), Fit::Yes);
        }
        if one.is_dyn() || other.is_dyn() || *one == Type::Error || *other == Type::Error {
            return true;
        }
        if *one == Type::Null || *other == Type::Null {
            let other = if *one == Type::Null { other } else { one };
            return matches!(
                other,
                Type::Null
                    | Type::Optional(_)
                    | Type::Opaque(_)
                    | Type::Object(_)
                    | Type::Duration
                    | Type::Timestamp
            );
        }
        match (one, other) {
            (Type::Type(_), Type::Type(_)) => true,
            (Type::List(_), Type::List(_))
            | (Type::Map(_), Type::Map(_))
            | (Type::Optional(_), Type::Optional(_)) => self.all_fit(&one.parameters(), &other.parameters()),
            _ => one == other,
        }
    }

    /// Whether the type variable `open` can be `of`; binds it if it is unbound.
    fn try_substitute(&mut self, of: &Type, open: &Type) -> Fit {
        if of == open {
            return Fit::Yes;
        }
        if let Some(held) = self.find(open).cloned() {
            if *of == held {
                return Fit::Yes;
            }
            if !self.fits(of, &held) {
                return Fit::Never;
            }
            let general = most_general(of, &held).clone();
            if !self.occurs(open, &general) {
                self.bind(open, general);
            }
            return Fit::Yes;
        }
        if self.occurs(open, of) {
            return Fit::Unknown;
        }
        self.bind(open, of.clone());
        Fit::Yes
    }

    fn occurs(&self, open: &Type, within: &Type) -> bool {
        open == within
            || match within {
                Type::Variable(_) => self.find(within).is_some_and(|bound| self.occurs(open, bound)),
                _ => within.parameters().into_iter().any(|inner| self.occurs(open, inner)),
            }
    }
}

enum Fit {
    Yes,
    /// It is bound to another type.
    Never,
    Unknown,
}

/// The more general of two assignable types.
pub(super) fn most_general<'a>(one: &'a Type, other: &'a Type) -> &'a Type {
    if is_equal_or_less_specific(one, other) { one } else { other }
}

fn is_equal_or_less_specific(one: &Type, other: &Type) -> bool {
    if one.is_dyn() || one.is_open() {
        return true;
    }
    if other.is_dyn() || other.is_open() {
        return false;
    }
    match (one, other) {
        (Type::Type(_), Type::Type(_)) => true,
        (Type::List(_), Type::List(_))
        | (Type::Map(_), Type::Map(_))
        | (Type::Optional(_), Type::Optional(_)) => one
            .parameters()
            .iter()
            .zip(other.parameters())
            .all(|(one, other)| is_equal_or_less_specific(one, other)),
        _ => one == other,
    }
}
