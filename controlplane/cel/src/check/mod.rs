//! The type checker: infers every node's type and resolves identifiers and overloads.
//!
//! # Invariants
//! - Checking continues after errors, so that one report has all of them.
//! - The error type is assignable to every type, so that each error is reported once.
//!
//! Source: cel-go, checker/checker.go.

mod literals;
mod unify;

use keelson_schema::Text;

use self::unify::{Bindings, most_general};
use crate::ast::{Call, Comprehension, Constant, Entry, ExprKind, Expression, Id, List, Object, Select};
use crate::environment::{Environment, Overload};
use crate::source::{Errors, Location};
use crate::syntax::Parsed;
use crate::types::Type;

/// A resolved identifier or call.
#[derive(Clone, Debug)]
pub(crate) enum Reference {
    /// A variable, by its full name.
    Variable(Text),
    Type(Type),
    /// A function and its matching overloads.
    Function(Text, Vec<&'static Overload>),
}

/// An expression's types and references, by node ID.
#[derive(Debug)]
pub(crate) struct TypeInfo {
    types: Vec<Type>,
    references: Vec<Option<Reference>>,
}

impl TypeInfo {
    pub(crate) fn type_of(&self, expression: &Expression) -> &Type {
        &self.types[expression.id as usize]
    }

    pub(crate) fn reference(&self, expression: &Expression) -> Option<&Reference> {
        self.references[expression.id as usize].as_ref()
    }
}

/// Checks a tree, which has no errors of syntax.
pub(crate) fn check(environment: &Environment, parsed: &Parsed, errors: &mut Errors) -> TypeInfo {
    let count = parsed.locations.len();
    let mut checker = Checker {
        environment,
        locations: &parsed.locations,
        errors,
        type_info: TypeInfo { types: vec![Type::Error; count], references: vec![None; count] },
        bindings: Bindings::default(),
        locals: Vec::new(),
    };
    checker.check(&parsed.tree);
    let Checker { mut type_info, bindings, .. } = checker;
    for of in &mut type_info.types {
        *of = bindings.resolved(of, true);
    }
    if errors.is_empty() {
        literals::check(parsed, &type_info, errors);
    }
    type_info
}

struct Checker<'a> {
    environment: &'a Environment,
    locations: &'a [Location],
    errors: &'a mut Errors,
    type_info: TypeInfo,
    bindings: Bindings,
    /// The variables of the enclosing comprehensions, innermost last.
    locals: Vec<(Text, Type)>,
}

impl Checker<'_> {
    fn report_error(&mut self, id: Id, text: String) {
        self.errors.add(self.locations[id as usize], text);
    }

    fn undeclared(&mut self, id: Id, name: &str) -> Type {
        self.report_error(id, format!("undeclared reference to '{name}' (in container '')"));
        Type::Error
    }

    fn mismatch(&mut self, at: &Expression, expected: &Type, found: &Type) {
        self.report_error(
            at.id,
            format!("expected type '{}' but found '{}'", expected.short(), found.short()),
        );
    }

    fn set_reference(&mut self, expression: &Expression, reference: Reference) {
        self.type_info.references[expression.id as usize] = Some(reference);
    }

    fn known(&self, of: &Type) -> Type {
        self.bindings.resolved(of, false)
    }

    fn check(&mut self, expression: &Expression) -> Type {
        let found = match &expression.kind {
            ExprKind::Unspecified => Type::Error,
            ExprKind::Constant(constant) => match constant {
                Constant::Null => Type::Null,
                Constant::Bool(_) => Type::Bool,
                Constant::Int(_) => Type::Int,
                Constant::Uint(_) => Type::Uint,
                Constant::Double(_) => Type::Double,
                Constant::String(_) => Type::String,
                Constant::Bytes(_) => Type::Bytes,
            },
            ExprKind::Ident(name) => match self.name(expression, name, true) {
                Some(of) => of,
                None => self.undeclared(expression.id, name),
            },
            ExprKind::Select(select) => self.select(expression, select),
            ExprKind::Call(call) => self.call(expression, call),
            ExprKind::List(list) => self.list(list),
            ExprKind::Map(entries) => self.map(entries),
            ExprKind::Object(object) => self.object(expression, object),
            ExprKind::Comprehension(parts) => self.fold(parts),
        };
        self.type_info.types[expression.id as usize] = found.clone();
        found
    }

    /// The type of a variable or of a type that a name stands for.
    fn name(&mut self, expression: &Expression, name: &str, simple: bool) -> Option<Type> {
        let first = name.split('.').next().unwrap_or_default();
        let local = self.locals.iter().rev().find(|(known, _)| known == first);
        if let Some((known, of)) = local {
            let (reference, of) = (Reference::Variable(known.clone()), of.clone());
            return simple.then(|| {
                self.set_reference(expression, reference);
                of
            });
        }
        let full = name.strip_prefix('.').unwrap_or(name);
        if let Some(of) = self.environment.variable(full) {
            let hidden = self.locals.iter().any(|(known, _)| known == full);
            let full = if hidden { format!(".{full}") } else { full.to_owned() };
            self.set_reference(expression, Reference::Variable(full.into()));
            return Some(of.clone());
        }
        let of = self.environment.type_named(full)?;
        self.set_reference(expression, Reference::Type(of.clone()));
        Some(of.of())
    }

    fn select(&mut self, expression: &Expression, select: &Select) -> Type {
        let name = (!select.test_only).then(|| expression.qualified_name()).flatten();
        if let Some(of) = name.and_then(|name| self.name(expression, &name, false)) {
            return of;
        }
        let operand = self.check(&select.operand);
        let of = self.field(expression.id, &operand, &select.field, false);
        if select.test_only { Type::Bool } else { self.known(&of) }
    }

    fn field(&mut self, id: Id, operand: &Type, field: &str, optional: bool) -> Type {
        let operand = self.known(operand);
        let (target, wrapped) = match &operand {
            Type::Optional(inner) => (&**inner, true),
            other => (other, optional),
        };
        let of = match target {
            Type::Map(pair) => pair.1.clone(),
            Type::Object(name) => self.environment.field(name, field).unwrap_or_else(|| {
                self.report_error(id, format!("undefined field '{field}'"));
                Type::Error
            }),
            open if open.is_open() => {
                self.bindings.assignable(&[&Type::Dyn], &[open]);
                Type::Dyn
            }
            Type::Dyn | Type::Any | Type::Error => Type::Dyn,
            other => {
                self.report_error(id, format!("type '{}' does not support field selection", other.short()));
                Type::Dyn
            }
        };
        if wrapped { Type::Optional(of.into()) } else { of }
    }

    fn call(&mut self, expression: &Expression, call: &Call) -> Type {
        if call.function == "_?._" {
            let [operand, field] = &call.arguments[..] else { return Type::Error };
            let Some(Constant::String(field)) = field.constant() else { return Type::Error };
            let operand = self.check(operand);
            let of = self.field(expression.id, &operand, field, true);
            self.set_reference(expression, Reference::Function(call.function.clone(), Vec::new()));
            return self.known(&of);
        }
        let mut arguments: Vec<Type> = call.arguments.iter().map(|argument| self.check(argument)).collect();
        let Some(target) = &call.target else {
            return match self.environment.function(&call.function) {
                Some(overloads) => {
                    let name = call.function.trim_start_matches('.');
                    self.resolve(expression, call, name, &overloads, arguments, false)
                }
                None => self.undeclared(expression.id, &call.function),
            };
        };
        // `a.b()` may be a function `a.b` as well as a function `b` of a value `a`.
        let qualified = target.qualified_name().map(|prefix| format!("{prefix}.{}", call.function));
        if let Some(name) = qualified
            && let Some(overloads) = self.environment.function(&name)
        {
            return self.resolve(expression, call, &name, &overloads, arguments, false);
        }
        arguments.insert(0, self.check(target));
        match self.environment.function(&call.function) {
            Some(overloads) => self.resolve(expression, call, &call.function, &overloads, arguments, true),
            None => self.undeclared(expression.id, &call.function),
        }
    }

    fn resolve(
        &mut self,
        expression: &Expression,
        call: &Call,
        name: &str,
        overloads: &[&'static Overload],
        arguments: Vec<Type>,
        is_member: bool,
    ) -> Type {
        if matches!(name, "_&&_" | "_||_") {
            return self.logic(expression, call, overloads, &arguments);
        }
        let given: Vec<&Type> = arguments.iter().collect();
        let (mut found, mut result): (Vec<&'static Overload>, Option<Type>) = (Vec::new(), None);
        for overload in overloads.iter().filter(|overload| overload.is_member == is_member) {
            let mut parameters = Vec::new();
            let wanted: Vec<Type> =
                overload.arguments.iter().map(|of| self.instance(of, &mut parameters)).collect();
            let returned = self.instance(&overload.result, &mut parameters);
            if !self.bindings.assignable(&given, &wanted.iter().collect::<Vec<_>>()) {
                continue;
            }
            found.push(overload);
            let returned = self.known(&returned);
            result = Some(match result {
                Some(result) if !result.is_dyn() && returned != result => Type::Dyn,
                Some(result) => result,
                None => returned,
            });
        }
        let Some(result) = result else {
            let closed: Vec<Type> = arguments.iter().map(|of| self.bindings.resolved(of, true)).collect();
            let mut texts = closed.iter().map(|of| of.short().to_string());
            let target = if is_member { texts.next().unwrap_or_default() + "." } else { String::new() };
            let rest = texts.collect::<Vec<_>>().join(", ");
            let text = format!("found no matching overload for '{name}' applied to '{target}({rest})'");
            self.report_error(expression.id, text);
            return Type::Error;
        };
        self.set_reference(expression, Reference::Function(name.into(), found));
        result
    }

    fn logic(
        &mut self,
        expression: &Expression,
        call: &Call,
        overloads: &[&'static Overload],
        given: &[Type],
    ) -> Type {
        let mut result = Type::Bool;
        for (argument, of) in call.arguments.iter().zip(given) {
            if !self.bindings.assignable(&[of], &[&Type::Bool]) {
                self.mismatch(argument, &Type::Bool, of);
                result = Type::Error;
            }
        }
        self.set_reference(expression, Reference::Function(call.function.clone(), overloads.to_vec()));
        result
    }

    /// A declared type with variables in place of its parameters.
    fn instance(&mut self, of: &Type, parameters: &mut Vec<(&'static str, Type)>) -> Type {
        match of {
            Type::Parameter(name) => match parameters.iter().find(|(known, _)| known == name) {
                Some((_, variable)) => variable.clone(),
                None => {
                    let variable = self.bindings.fresh();
                    parameters.push((name, variable.clone()));
                    variable
                }
            },
            Type::List(inner) => Type::list(self.instance(inner, parameters)),
            Type::Map(pair) => {
                Type::map(self.instance(&pair.0, parameters), self.instance(&pair.1, parameters))
            }
            Type::Optional(inner) => Type::Optional(self.instance(inner, parameters).into()),
            Type::Type(Some(inner)) => self.instance(inner, parameters).of(),
            other => other.clone(),
        }
    }

    /// The unwrapped type of an optional element (`?x`).
    fn optional(&mut self, element: &Expression, of: Type) -> Type {
        match of {
            Type::Optional(inner) => (*inner).clone(),
            of => {
                if !of.is_dyn() {
                    self.mismatch(element, &Type::Optional(of.clone().into()), &of);
                }
                of
            }
        }
    }

    fn join(&mut self, before: Option<Type>, of: Type) -> Type {
        let Some(before) = before else { return of };
        if self.bindings.assignable(&[&before], &[&of]) {
            return most_general(&before, &of).clone();
        }
        // Whether types may differ is decided when all of them are known: see `literals`.
        Type::Dyn
    }

    fn list(&mut self, list: &List) -> Type {
        let mut joined = None;
        for (at, element) in list.elements.iter().enumerate() {
            let mut of = self.check(element);
            if list.optional.contains(&at) {
                of = self.optional(element, of);
            }
            joined = Some(self.join(joined, of));
        }
        Type::list(joined.unwrap_or_else(|| self.bindings.fresh()))
    }

    fn map(&mut self, entries: &[Entry]) -> Type {
        let (mut keys, mut values) = (None, None);
        for entry in entries {
            let of = self.check(&entry.key);
            keys = Some(self.join(keys, of));
            let mut of = self.check(&entry.value);
            if entry.optional {
                of = self.optional(&entry.value, of);
            }
            values = Some(self.join(values, of));
        }
        let keys = keys.unwrap_or_else(|| self.bindings.fresh());
        Type::map(keys, values.unwrap_or_else(|| self.bindings.fresh()))
    }

    fn object(&mut self, expression: &Expression, object: &Object) -> Type {
        let Some(of) = self.environment.type_named(&object.name) else {
            return self.undeclared(expression.id, &object.name);
        };
        self.set_reference(expression, Reference::Type(of.clone()));
        let Type::Object(name) = &of else {
            self.report_error(expression.id, format!("'{}' is not a message type", of.name()));
            return Type::Error;
        };
        for field in &object.fields {
            let mut given = self.check(&field.value);
            let wanted = self.environment.field(name, &field.name).unwrap_or_else(|| {
                self.errors
                    .add(self.locations[field.id as usize], format!("undefined field '{}'", field.name));
                Type::Error
            });
            if field.optional {
                given = self.optional(&field.value, given);
            }
            if !self.bindings.assignable(&[&wanted], &[&given]) {
                let (name, wanted, given) = (&field.name, wanted.short(), given.short());
                let text =
                    format!("expected type of field '{name}' is '{wanted}' but provided type is '{given}'");
                self.report_error(field.id, text);
            }
        }
        of
    }

    fn fold(&mut self, parts: &Comprehension) -> Type {
        let range = self.check(&parts.range);
        let result = self.check(&parts.accu_init);
        let range = self.known(&range);
        let outside = self.locals.len();
        self.locals.push((parts.accu_var.clone(), result.clone()));
        let has_second = parts.iter_var2.is_some();
        let (first, second) = match &range {
            Type::List(of) if has_second => (Type::Int, (**of).clone()),
            Type::List(of) => ((**of).clone(), Type::Error),
            Type::Map(pair) => pair.as_ref().clone(),
            // `google.protobuf.Any` is dynamic too, but cannot be a range.
            open if open.is_open() || matches!(open, Type::Dyn | Type::Error) => {
                self.bindings.assignable(&[&Type::Dyn], &[open]);
                (Type::Dyn, Type::Dyn)
            }
            other => {
                let text = format!(
                    "expression of type '{}' cannot be range of a comprehension (must be list, map, or dynamic)",
                    other.short()
                );
                self.report_error(parts.range.id, text);
                (Type::Error, Type::Error)
            }
        };
        self.locals.push((parts.iter_var.clone(), first));
        self.locals.extend(parts.iter_var2.clone().map(|name| (name, second)));
        for (part, wanted) in [(&parts.condition, &Type::Bool), (&parts.step, &result)] {
            let of = self.check(part);
            if !self.bindings.assignable(&[wanted], &[&of]) {
                self.mismatch(part, wanted, &of);
            }
        }
        self.locals.truncate(outside + 1);
        let of = self.check(&parts.result);
        self.locals.truncate(outside);
        self.known(&of)
    }
}
