//! Macro expansion: the standard macros, and those of optionals, two-variable comprehensions, lists and bindings.
//!
//! # Invariants
//! - Generated nodes have the location of the macro call.
//!
//! Source: cel-go, parser/macro.go, cel/library.go, ext/comprehensions.go, ext/lists.go, ext/bindings.go.

use keelson_schema::Text;

use crate::ast::{Call, Comprehension, Constant, ExprKind, Expression, Id, List, Select};
use crate::source::Location;

/// The accumulator's name, which no expression can write.
pub(crate) const RESULT: &str = "@result";
const OLD_RESULT: &str = "__result__";
const UNUSED: &str = "#unused";
const SORTED: &str = "@__sortBy_input__";

/// The offending node and the message.
type MacroError = (Id, String);

struct ExprFactory<'p> {
    locations: &'p mut Vec<Location>,
    location: Location,
}

/// Expands a call if it is a macro, taking its arguments.
pub(super) fn expand(
    locations: &mut Vec<Location>,
    location: Location,
    binds: bool,
    call: &mut Call,
) -> Result<Option<Expression>, MacroError> {
    let mut make = ExprFactory { locations, location };
    let count = call.arguments.len();
    let Some(target) = call.target.clone() else {
        return match (&*call.function, count) {
            ("has", 1) => make.has(call.arguments.remove(0)).map(Some),
            _ => Ok(None),
        };
    };
    let known = matches!(
        (&*call.function, count),
        ("all" | "exists" | "exists_one" | "map" | "filter" | "optMap" | "optFlatMap" | "sortBy", 2)
            | ("map" | "all" | "exists" | "existsOne" | "exists_one", 3)
            | ("transformList" | "transformMap" | "transformMapEntry", 3 | 4)
    );
    let is_bind =
        binds && &*call.function == "bind" && count == 3 && target.qualified_name().as_deref() == Some("cel");
    if !known && !is_bind {
        return Ok(None);
    }
    let arguments = std::mem::take(&mut call.arguments);
    let function = &*call.function;
    match (function, count) {
        ("bind", _) => {
            let [name, value, result] = exactly(arguments);
            let name = named(&name, "cel.bind() variable names must be simple identifiers")?;
            Ok(Some(make.bind(name, value, result)))
        }
        ("optMap" | "optFlatMap", _) => make.optional(function, target, arguments),
        ("sortBy", _) => make.sort_by(target, arguments),
        ("map", _) | ("filter", _) => make.one_variable(function, target, arguments).map(Some),
        ("all" | "exists" | "exists_one", 2) => make.one_variable(function, target, arguments).map(Some),
        _ => make.two_variables(function, target, arguments).map(Some),
    }
}

fn exactly<const N: usize>(arguments: Vec<Expression>) -> [Expression; N] {
    arguments.try_into().expect("macros are known by the number of their arguments")
}

fn named(expression: &Expression, otherwise: &str) -> Result<Text, MacroError> {
    match &expression.kind {
        ExprKind::Ident(name) => Ok(name.clone()),
        _ => Err((expression.id, otherwise.to_owned())),
    }
}

fn checked(expression: &Expression, name: Text) -> Result<Text, MacroError> {
    if name == RESULT || name == OLD_RESULT {
        return Err((expression.id, "iteration variable overwrites accumulator variable".to_owned()));
    }
    Ok(name)
}

impl ExprFactory<'_> {
    fn make(&mut self, form: ExprKind) -> Expression {
        self.locations.push(self.location);
        Expression { id: self.locations.len() as Id - 1, kind: form }
    }

    fn call(&mut self, function: &'static str, arguments: Vec<Expression>) -> Expression {
        self.make(ExprKind::Call(Box::new(Call { function: Text::fixed(function), target: None, arguments })))
    }

    fn member(
        &mut self,
        function: &'static str,
        target: Expression,
        arguments: Vec<Expression>,
    ) -> Expression {
        let call = Call { function: Text::fixed(function), target: Some(target), arguments };
        self.make(ExprKind::Call(Box::new(call)))
    }

    fn name(&mut self, name: &str) -> Expression {
        self.make(ExprKind::Ident(name.into()))
    }

    fn result(&mut self) -> Expression {
        self.make(ExprKind::Ident(Text::fixed(RESULT)))
    }

    fn constant(&mut self, constant: Constant) -> Expression {
        self.make(ExprKind::Constant(constant))
    }

    fn list(&mut self, elements: Vec<Expression>) -> Expression {
        self.make(ExprKind::List(List { elements, optional: Vec::new() }))
    }

    /// A copy with fresh node IDs.
    fn copy(&mut self, expression: &Expression) -> Expression {
        let mut copy = expression.clone();
        self.renumber(&mut copy);
        copy
    }

    fn renumber(&mut self, expression: &mut Expression) {
        self.locations.push(self.locations[expression.id as usize]);
        expression.id = self.locations.len() as Id - 1;
        match &mut expression.kind {
            ExprKind::Unspecified | ExprKind::Constant(_) | ExprKind::Ident(_) => {}
            ExprKind::Select(select) => self.renumber(&mut select.operand),
            ExprKind::Call(call) => {
                call.target.iter_mut().chain(&mut call.arguments).for_each(|part| self.renumber(part));
            }
            ExprKind::List(list) => list.elements.iter_mut().for_each(|part| self.renumber(part)),
            ExprKind::Map(entries) => {
                entries
                    .iter_mut()
                    .flat_map(|entry| [&mut entry.key, &mut entry.value])
                    .for_each(|part| self.renumber(part));
            }
            ExprKind::Object(object) => {
                object.fields.iter_mut().for_each(|field| self.renumber(&mut field.value))
            }
            ExprKind::Comprehension(parts) => {
                [
                    &mut parts.range,
                    &mut parts.accu_init,
                    &mut parts.condition,
                    &mut parts.step,
                    &mut parts.result,
                ]
                .into_iter()
                .for_each(|part| self.renumber(part));
            }
        }
    }

    fn has(&mut self, argument: Expression) -> Result<Expression, MacroError> {
        match argument.kind {
            ExprKind::Select(select) => {
                Ok(self.make(ExprKind::Select(Box::new(Select { test_only: true, ..*select }))))
            }
            _ => Err((argument.id, "invalid argument to has() macro".to_owned())),
        }
    }

    /// Binds a name: a comprehension over an empty list, whose accumulator holds the value.
    fn bind(&mut self, name: Text, value: Expression, result: Expression) -> Expression {
        let (range, condition) = (self.list(Vec::new()), self.constant(Constant::Bool(false)));
        let step = self.name(&name);
        let variable = Text::fixed(UNUSED);
        self.make(ExprKind::Comprehension(Box::new(Comprehension {
            range,
            iter_var: variable,
            iter_var2: None,
            accu_var: name,
            accu_init: value,
            condition,
            step,
            result,
        })))
    }

    fn optional(
        &mut self,
        function: &str,
        target: Expression,
        arguments: Vec<Expression>,
    ) -> Result<Option<Expression>, MacroError> {
        let [name, result] = exactly(arguments);
        let name = named(&name, &format!("{function}() variable name must be a simple identifier"))?;
        let copy = self.copy(&target);
        let value = self.member("value", copy, Vec::new());
        let mut bound = self.bind(name, value, result);
        if function == "optMap" {
            bound = self.call("optional.of", vec![bound]);
        }
        let (has, none) =
            (self.member("hasValue", target, Vec::new()), self.call("optional.none", Vec::new()));
        Ok(Some(self.call("_?_:_", vec![has, bound, none])))
    }

    fn sort_by(
        &mut self,
        target: Expression,
        arguments: Vec<Expression>,
    ) -> Result<Option<Expression>, MacroError> {
        if matches!(
            target.kind,
            ExprKind::Unspecified | ExprKind::Constant(_) | ExprKind::Map(_) | ExprKind::Object(_)
        ) {
            let text =
                "sortBy can only be applied to a list, identifier, comprehension, call or select expression";
            return Err((target.id, text.to_owned()));
        }
        let range = self.name(SORTED);
        let keys = self.one_variable("map", range, arguments)?;
        let list = self.name(SORTED);
        let sorted = self.member("@sortByAssociatedKeys", list, vec![keys]);
        Ok(Some(self.bind(Text::fixed(SORTED), target, sorted)))
    }

    fn one_variable(
        &mut self,
        function: &str,
        range: Expression,
        mut arguments: Vec<Expression>,
    ) -> Result<Expression, MacroError> {
        let element = arguments.remove(0);
        let plural = matches!(function, "map" | "filter");
        let otherwise =
            if plural { "argument is not an identifier" } else { "argument must be a simple name" };
        let variable = checked(&element, named(&element, otherwise)?)?;
        let last = arguments.pop().expect("every such macro has two arguments at least");
        let (filter, kind, body) = match function {
            "filter" => (Some(last), "list", element),
            "map" => (arguments.pop(), "list", last),
            function => (None, function, last),
        };
        Ok(self.fold(kind, range, (variable, None), filter, vec![body]))
    }

    fn two_variables(
        &mut self,
        function: &str,
        range: Expression,
        mut arguments: Vec<Expression>,
    ) -> Result<Expression, MacroError> {
        let mut body = arguments.split_off(2);
        let [first, second] = exactly(arguments);
        let simple = "argument must be a simple name";
        let (one, other) = (named(&first, simple)?, named(&second, simple)?);
        if one == other {
            return Err((second.id, format!("duplicate variable name: {one}")));
        }
        let (one, other) = (checked(&first, one)?, checked(&second, other)?);
        let filter = (body.len() == 2).then(|| body.remove(0));
        let kind = match function {
            "transformList" => "list",
            "transformMap" => {
                let key = self.name(&one);
                body.insert(0, key);
                "map"
            }
            "transformMapEntry" => "map",
            "existsOne" => "exists_one",
            function => function,
        };
        Ok(self.fold(kind, range, (one, Some(other)), filter, body))
    }

    /// Builds a macro's comprehension.
    fn fold(
        &mut self,
        kind: &str,
        range: Expression,
        (variable, second): (Text, Option<Text>),
        filter: Option<Expression>,
        mut body: Vec<Expression>,
    ) -> Expression {
        let so_far = self.result();
        let mut result = self.result();
        let (start, condition, mut step);
        match kind {
            "all" | "exists" => {
                start = self.constant(Constant::Bool(kind == "all"));
                let mut held = self.result();
                if kind == "exists" {
                    held = self.call("!_", vec![held]);
                }
                condition = self.call("@not_strictly_false", vec![held]);
                body.insert(0, so_far);
                step = self.call(if kind == "all" { "_&&_" } else { "_||_" }, body);
            }
            "exists_one" => {
                start = self.constant(Constant::Int(0));
                condition = self.constant(Constant::Bool(true));
                let one = self.constant(Constant::Int(1));
                let more = self.call("_+_", vec![so_far, one]);
                let same = self.result();
                body.extend([more, same]);
                step = self.call("_?_:_", body);
                let one = self.constant(Constant::Int(1));
                result = self.call("_==_", vec![result, one]);
            }
            kind => {
                condition = self.constant(Constant::Bool(true));
                if kind == "list" {
                    start = self.list(Vec::new());
                    let element = self.list(body);
                    step = self.call("_+_", vec![so_far, element]);
                } else {
                    start = self.make(ExprKind::Map(Vec::new()));
                    body.insert(0, so_far);
                    step = self.call("cel.@mapInsert", body);
                }
                if let Some(filter) = filter {
                    let same = self.result();
                    step = self.call("_?_:_", vec![filter, step, same]);
                }
            }
        }
        let result_name = Text::fixed(RESULT);
        self.make(ExprKind::Comprehension(Box::new(Comprehension {
            range,
            iter_var: variable,
            iter_var2: second,
            accu_var: result_name,
            accu_init: start,
            condition,
            step,
            result,
        })))
    }
}
