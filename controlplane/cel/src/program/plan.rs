//! From a checked tree to steps.
//!
//! # Invariants
//! - Constants are folded here, and cost nothing later.
//! - Names are resolved once.
//!
//! Source: cel-go, interpreter/planner.go, decorators.go, optimizations.go.

use std::sync::Arc;

use keelson_regexp::Regexp;
use keelson_schema::Text;

use super::{Attribute, Call, Fold, Local, Program, Qualifier, Root, Step};
use crate::ast::{self, Constant, ExprKind, Expression};
use crate::call;
use crate::check::{Reference, TypeInfo};
use crate::environment::Environment;
use crate::map::Map;
use crate::types::Type;
use crate::value::{List, Value};

/// Makes a program.
///
/// # Errors
/// Constant folding fails.
pub(crate) fn plan(
    environment: &Environment,
    type_info: &TypeInfo,
    tree: &Expression,
) -> Result<Program, String> {
    let start = Planner { environment, type_info, loops: Vec::new() }.plan(tree)?;
    Ok(Program { start })
}

struct Planner<'a> {
    environment: &'a Environment,
    type_info: &'a TypeInfo,
    /// The variable names of the enclosing comprehensions, innermost last.
    loops: Vec<[Option<Text>; 3]>,
}

fn constant(constant: &Constant) -> Value<'static> {
    match constant {
        Constant::Null => Value::Null,
        Constant::Bool(value) => Value::Bool(*value),
        Constant::Int(number) => Value::Int(*number),
        Constant::Uint(number) => Value::Uint(*number),
        Constant::Double(number) => Value::Double(*number),
        Constant::String(text) => Value::String(text.clone()),
        Constant::Bytes(bytes) => Value::Bytes(bytes.clone()),
    }
}

fn path(root: Root) -> Step {
    Step::Attribute(Box::new(Attribute { root, qualifiers: Vec::new(), test_only: false }))
}

/// Appends a qualifier.
fn extended(operand: Step, key: Qualifier, tests: bool) -> Step {
    let mut path = match operand {
        Step::Attribute(path) if !path.test_only => path,
        other => Box::new(Attribute { root: Root::Step(other), qualifiers: Vec::new(), test_only: false }),
    };
    path.qualifiers.push(key);
    path.test_only = tests;
    Step::Attribute(path)
}

impl Planner<'_> {
    fn plan(&mut self, expression: &Expression) -> Result<Step, String> {
        match &expression.kind {
            ExprKind::Unspecified => Err("unsupported expr".to_owned()),
            ExprKind::Constant(held) => Ok(Step::Constant(constant(held))),
            ExprKind::Ident(_) => self.name(expression),
            ExprKind::Select(select) if self.type_info.reference(expression).is_none() => {
                let operand = self.plan(&select.operand)?;
                let key =
                    Qualifier { step: Step::Constant(Value::String(select.field.clone())), optional: false };
                Ok(extended(operand, key, select.test_only))
            }
            ExprKind::Select(_) => self.name(expression),
            ExprKind::Call(call) => self.call(expression, call),
            ExprKind::List(list) => self.list(list),
            ExprKind::Map(entries) => self.map(entries),
            ExprKind::Object(object) => {
                let fields = object.fields.iter();
                let fields: Result<Vec<_>, String> = fields
                    .map(|field| Ok((field.name.clone(), self.plan(&field.value)?, field.optional)))
                    .collect();
                let name = object.name.strip_prefix('.').unwrap_or(&object.name);
                Ok(Step::Object(Box::new((name.into(), fields?))))
            }
            ExprKind::Comprehension(parts) => self.fold(parts),
        }
    }

    fn name(&self, expression: &Expression) -> Result<Step, String> {
        let name = expression.qualified_name();
        let qualified = name.as_ref().is_some_and(|name| name.contains("protobuf"));
        match self.type_info.reference(expression) {
            // Upstream's checker knows these two names, and its planner does not.
            Some(Reference::Type(Type::Duration | Type::Timestamp)) if !qualified => {
                Err(format!("reference to undefined type: {}", name.unwrap_or_default()))
            }
            Some(Reference::Type(of)) => Ok(Step::Constant(Value::Type(of.clone()))),
            Some(Reference::Variable(name)) => Ok(path(self.root(name))),
            _ => Ok(path(Root::Input(Text::default()))),
        }
    }

    fn root(&self, name: &Text) -> Root {
        if let Some(global) = name.strip_prefix('.') {
            return Root::Input(global.into());
        }
        let kinds = [Local::Result, Local::First, Local::Second];
        for (outside, names) in self.loops.iter().rev().enumerate() {
            if let Some(at) = names.iter().position(|known| known.as_ref() == Some(name)) {
                return Root::Local(outside, kinds[at]);
            }
        }
        Root::Input(name.clone())
    }

    fn pair(&mut self, call: &ast::Call) -> Result<Box<[Step; 2]>, String> {
        let mut terms = call.target.iter().chain(&call.arguments).map(|term| self.plan(term));
        let mut next = || terms.next().unwrap_or_else(|| Err("missing operand".to_owned()));
        Ok(Box::new([next()?, next()?]))
    }

    fn call(&mut self, expression: &Expression, call: &ast::Call) -> Result<Step, String> {
        match &*call.function {
            "_&&_" => return Ok(Step::Logic { stops_at: false, terms: self.pair(call)? }),
            "_||_" => return Ok(Step::Logic { stops_at: true, terms: self.pair(call)? }),
            "_==_" => return Ok(Step::Equal { expected: true, terms: self.pair(call)? }),
            "_!=_" => return Ok(Step::Equal { expected: false, terms: self.pair(call)? }),
            "_?_:_" => {
                let [condition, one, other] = &call.arguments[..] else {
                    return Err("missing operand".to_owned());
                };
                let steps = [self.plan(condition)?, self.plan(one)?, self.plan(other)?];
                return Ok(path(Root::Conditional(Box::new(steps))));
            }
            "_[_]" | "_[?_]" | "_?._" => {
                let [operand, step] = *self.pair(call)?;
                if let Step::Constant(key) = &step {
                    super::attributes::check_key(key)?;
                }
                return Ok(extended(operand, Qualifier { step, optional: &*call.function != "_[_]" }, false));
            }
            _ => {}
        }
        let (name, overloads) = match self.type_info.reference(expression) {
            Some(Reference::Function(name, overloads)) => (name.clone(), overloads.as_slice()),
            _ => (call.function.clone(), &[][..]),
        };
        let is_member = call.function == name;
        let target = call.target.iter().filter(|_| is_member);
        let arguments: Result<Vec<Step>, String> =
            target.chain(&call.arguments).map(|one| self.plan(one)).collect();
        let overload = if let [only] = overloads { Some(only.id) } else { None };
        let overloads = match overload {
            Some(_) => overloads.to_vec(),
            None => self.environment.function(&name).unwrap_or_default(),
        };
        self.folded(Call {
            non_strict: &*name == "@not_strictly_false",
            name,
            overload,
            overloads,
            arguments: arguments?,
            pattern: None,
        })
    }

    /// Constant folding.
    fn folded(&self, mut call: Call) -> Result<Step, String> {
        const CONVERSIONS: [&str; 10] =
            ["bool", "bytes", "double", "duration", "dyn", "int", "string", "timestamp", "type", "uint"];
        match (&*call.name, &mut call.arguments[..]) {
            ("or" | "orValue", [_, _]) if call.overload.is_none_or(|id| id.starts_with("optional_or")) => {
                let unwraps = &*call.name == "orValue";
                let terms = call.arguments.try_into().map_err(|_| "missing operand".to_owned())?;
                return Ok(Step::OptionalOr { unwraps, terms: Box::new(terms) });
            }
            (name, [Step::Constant(value)]) if CONVERSIONS.contains(&name) => {
                let made = call::dispatch(name, &call.overloads, std::slice::from_ref(value));
                return made.map(Step::Constant).map_err(|failure| failure.to_string());
            }
            (_, [_, Step::Constant(Value::List(list))]) if call.overload == Some("in_list") => {
                if list.is_empty() {
                    return Ok(Step::Constant(Value::Bool(false)));
                }
                if list.iter().all(|one| is_hashable(&one)) {
                    let mut arguments = call.arguments.into_iter();
                    if let (Some(wanted), Some(Step::Constant(list))) = (arguments.next(), arguments.next()) {
                        return Ok(Step::Member(Box::new((wanted, list))));
                    }
                    return Err("missing operand".to_owned());
                }
            }
            ("matches" | "find" | "findAll", [_, Step::Constant(Value::String(pattern)), ..]) => {
                call.pattern = Some(Arc::new(Regexp::new(pattern).map_err(|why| why.to_string())?));
            }
            _ => {}
        }
        Ok(Step::Call(Box::new(call)))
    }

    fn list(&mut self, list: &ast::List) -> Result<Step, String> {
        let steps = list.elements.iter().enumerate();
        let steps: Result<Vec<_>, String> =
            steps.map(|(at, one)| Ok((self.plan(one)?, list.optional.contains(&at)))).collect();
        let steps = steps?;
        let constants = steps.iter().map(|(step, optional)| match step {
            Step::Constant(value) if !optional => Some(value.clone()),
            _ => None,
        });
        Ok(match constants.collect::<Option<Vec<_>>>() {
            Some(values) => Step::Constant(Value::List(List::Owned(Arc::new(values)))),
            None => Step::List(steps),
        })
    }

    fn map(&mut self, entries: &[ast::Entry]) -> Result<Step, String> {
        let steps: Result<Vec<_>, String> = entries
            .iter()
            .map(|entry| Ok((self.plan(&entry.key)?, self.plan(&entry.value)?, entry.optional)))
            .collect();
        let steps = steps?;
        let constants = steps.iter().map(|entry| match entry {
            (Step::Constant(key), Step::Constant(value), false) => Some((key.clone(), value.clone())),
            _ => None,
        });
        Ok(match constants.collect::<Option<Vec<_>>>() {
            Some(entries) => Step::Constant(Value::Map(Map::from_entries(entries))),
            None => Step::Map(steps),
        })
    }

    fn fold(&mut self, parts: &ast::Comprehension) -> Result<Step, String> {
        let (start, range) = (self.plan(&parts.accu_init)?, self.plan(&parts.range)?);
        self.loops.push([
            Some(parts.accu_var.clone()),
            Some(parts.iter_var.clone()),
            parts.iter_var2.clone(),
        ]);
        let (condition, step) = (self.plan(&parts.condition)?, self.plan(&parts.step)?);
        if let Some(names) = self.loops.last_mut() {
            (names[1], names[2]) = (None, None);
        }
        let result = self.plan(&parts.result)?;
        self.loops.pop();
        let has_second = parts.iter_var2.is_some();
        Ok(Step::Fold(Box::new(Fold { range, has_second, start, condition, step, result })))
    }
}

fn is_hashable(value: &Value<'_>) -> bool {
    matches!(value.kind(), Type::Bool | Type::Int | Type::Uint | Type::Double | Type::String)
}
