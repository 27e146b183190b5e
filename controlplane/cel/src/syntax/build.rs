//! Builds the AST from the parse tree.
//!
//! # Invariants
//! - Building continues past syntax errors, since upstream reports more than the first.
//! - Nesting is limited.
//!
//! Source: cel-go, parser/parser.go, parser/helper.go.

use keelson_schema::Text;

use super::escape::unquote;
use super::lexer::{Kind, Token, kind};
use super::parser::{Node, NodeId, Part};
use super::{Parsed, macros};
use crate::ast::{Call, Constant, Entry, ExprKind, Expression, Field, Id, List, Object, Select};
use crate::source::{Errors, Location, Source};

/// The rules of the grammar, by number.
mod rule {
    pub(super) const EXPRESSION: u8 = 1;
    pub(super) const OR: u8 = 2;
    pub(super) const AND: u8 = 3;
    pub(super) const RELATION: u8 = 4;
    pub(super) const CALCULATION: u8 = 5;
    pub(super) const UNARY: u8 = 6;
    pub(super) const MEMBER: u8 = 7;
    pub(super) const PRIMARY: u8 = 8;
    pub(super) const NAME: u8 = 14;
    pub(super) const LITERAL: u8 = 16;
}

/// How deep operators, calls and selections may be nested in all.
const DEPTH_MAX: u16 = 250;

/// Reserved words: not identifiers, though allowed as field names.
pub const RESERVED: [&str; 21] = [
    "as",
    "break",
    "const",
    "continue",
    "else",
    "false",
    "for",
    "function",
    "if",
    "import",
    "in",
    "let",
    "loop",
    "package",
    "namespace",
    "null",
    "return",
    "true",
    "var",
    "void",
    "while",
];

pub(super) struct Builder<'t, 'a> {
    tree: &'t [Node<'a>],
    source: &'t Source<'a>,
    errors: &'t mut Errors,
    locations: Vec<Location>,
    depth: u16,
    /// Whether `cel.bind` is known.
    binds: bool,
}

impl<'t, 'a> Builder<'t, 'a> {
    pub(super) fn new(
        tree: &'t [Node<'a>],
        source: &'t Source<'a>,
        errors: &'t mut Errors,
        binds: bool,
    ) -> Builder<'t, 'a> {
        Builder { tree, source, errors, locations: Vec::new(), depth: 0, binds }
    }

    /// The tree; none if it is nested too deep, which is reported.
    pub(super) fn build(mut self) -> Option<Parsed> {
        let tree = self.visit(self.node_of(0, 0));
        if tree.is_none() {
            self.errors.add(Location::NONE, "max recursion depth exceeded");
        }
        Some(Parsed { tree: tree?, locations: self.locations })
    }

    fn node_of(&self, node: NodeId, skip: usize) -> Option<NodeId> {
        self.nodes(node).nth(skip)
    }

    fn nodes(&self, node: NodeId) -> impl Iterator<Item = NodeId> + use<'t, 'a> {
        self.tree[node].parts.iter().filter_map(|part| match part {
            Part::Node(node) => Some(*node),
            Part::Token(_) => None,
        })
    }

    fn tokens(&self, node: NodeId) -> impl Iterator<Item = Token<'a>> + use<'t, 'a> {
        self.tree[node].parts.iter().filter_map(|part| match part {
            Part::Token(token) => Some(*token),
            Part::Node(_) => None,
        })
    }

    fn token_of(&self, node: NodeId, kind: Kind) -> Option<Token<'a>> {
        self.tokens(node).find(|token| token.kind == kind)
    }

    fn id(&mut self, token: Token<'_>) -> Id {
        self.locations.push(self.source.location(token.offset));
        self.locations.len() as Id - 1
    }

    fn make(&mut self, token: Token<'_>, form: ExprKind) -> Expression {
        Expression { id: self.id(token), kind: form }
    }

    fn constant(&mut self, token: Token<'_>, constant: Constant) -> Expression {
        self.make(token, ExprKind::Constant(constant))
    }

    fn nothing(&mut self) -> Expression {
        self.locations.push(Location::NONE);
        Expression { id: self.locations.len() as Id - 1, kind: ExprKind::Unspecified }
    }

    fn missing_node(&mut self) -> Expression {
        self.locations.push(Location::MISSING);
        Expression { id: self.locations.len() as Id - 1, kind: ExprKind::Unspecified }
    }

    fn error_node(&mut self, token: Token<'_>, text: impl Into<String>) -> Expression {
        self.errors.add(self.source.location(token.offset), text);
        self.make(token, ExprKind::Unspecified)
    }

    fn call(&mut self, token: Token<'_>, function: &'static str, arguments: Vec<Expression>) -> Expression {
        let call = Call { function: Text::fixed(function), target: None, arguments };
        self.make(token, ExprKind::Call(Box::new(call)))
    }

    /// Goes down to the first rule that means something, and makes a node of it.
    fn visit(&mut self, mut node: Option<NodeId>) -> Option<Expression> {
        loop {
            let Some(at) = node else { return Some(self.nothing()) };
            let Node { rule, alternative, first, .. } = self.tree[at];
            let is_bare = || self.tokens(at).next().is_none();
            node = match (rule, alternative) {
                (rule::EXPRESSION, _) if self.token_of(at, kind::QUESTION).is_none() => self.node_of(at, 0),
                (rule::OR | rule::AND | rule::RELATION | rule::CALCULATION, _) if is_bare() => {
                    self.node_of(at, 0)
                }
                (rule::UNARY, 1) | (rule::MEMBER, 0) | (rule::PRIMARY, 3 | 7) => self.node_of(at, 0),
                (rule::OR, _) => return self.logic(at, "_||_"),
                (rule::AND, _) => return self.logic(at, "_&&_"),
                (rule::UNARY, 2) => return self.signs(at, kind::EXCLAMATION, "!_"),
                (rule::UNARY, 3) => return self.signs(at, kind::MINUS, "-_"),
                (rule::PRIMARY, _) => return self.primary(at),
                (rule::LITERAL, _) => return Some(self.literal(at)),
                (rule::EXPRESSION | rule::RELATION | rule::CALCULATION | rule::MEMBER, _) => {
                    self.depth += 1;
                    if self.depth > DEPTH_MAX {
                        return None;
                    }
                    let made = match rule {
                        rule::EXPRESSION => self.choice(at),
                        rule::MEMBER => self.member(at),
                        _ => self.operation(at),
                    };
                    self.depth -= 1;
                    return made;
                }
                _ => return Some(self.make(first, ExprKind::Unspecified)),
            };
        }
    }

    fn choice(&mut self, at: NodeId) -> Option<Expression> {
        let condition = self.visit(self.node_of(at, 0))?;
        let (yes, no) = (self.visit(self.node_of(at, 1))?, self.visit(self.node_of(at, 2))?);
        let mark = self.token_of(at, kind::QUESTION)?;
        Some(self.call(mark, "_?_:_", vec![condition, yes, no]))
    }

    /// Operands of `&&` or `||` as a balanced tree, so that a long chain is not deep.
    fn logic(&mut self, at: NodeId, function: &'static str) -> Option<Expression> {
        let marks: Vec<Token<'a>> = self.tokens(at).collect();
        let terms = self.nodes(at).map(|node| self.visit(Some(node))).collect::<Option<Vec<_>>>()?;
        if terms.len() <= marks.len() {
            return Some(self.make(self.tree[at].first, ExprKind::Unspecified));
        }
        Some(self.balanced(&marks, &mut terms.into_iter(), function))
    }

    fn balanced(
        &mut self,
        marks: &[Token<'a>],
        terms: &mut impl Iterator<Item = Expression>,
        function: &'static str,
    ) -> Expression {
        if marks.is_empty() {
            return terms.next().unwrap_or_else(|| self.nothing());
        }
        let middle = marks.len() / 2;
        let left = self.balanced(&marks[..middle], terms, function);
        let right = self.balanced(&marks[middle + 1..], terms, function);
        self.call(marks[middle], function, vec![left, right])
    }

    fn operation(&mut self, at: NodeId) -> Option<Expression> {
        const OPERATORS: [(&str, &str); 12] = [
            ("==", "_==_"),
            ("!=", "_!=_"),
            ("in", "@in"),
            ("<", "_<_"),
            ("<=", "_<=_"),
            (">=", "_>=_"),
            (">", "_>_"),
            ("+", "_+_"),
            ("-", "_-_"),
            ("*", "_*_"),
            ("/", "_/_"),
            ("%", "_%_"),
        ];
        let left = self.visit(self.node_of(at, 0))?;
        let right = self.visit(self.node_of(at, 1))?;
        let sign = self.tokens(at).next()?;
        match OPERATORS.iter().find(|(text, _)| *text == sign.text) {
            Some((_, function)) => Some(self.call(sign, function, vec![left, right])),
            None => Some(self.error_node(self.tree[at].first, "operator not found")),
        }
    }

    fn signs(&mut self, at: NodeId, sign: Kind, function: &'static str) -> Option<Expression> {
        let operand = self.visit(self.node_of(at, 0))?;
        let signs = self.tokens(at).filter(|token| token.kind == sign).count();
        match self.token_of(at, sign).filter(|_| signs % 2 == 1) {
            Some(first) => Some(self.call(first, function, vec![operand])),
            None => Some(operand),
        }
    }

    fn member(&mut self, at: NodeId) -> Option<Expression> {
        let operand = self.visit(self.node_of(at, 0))?;
        let first = self.tree[at].first;
        let optional = self.token_of(at, kind::QUESTION).is_some();
        let call = self.tree[at].alternative == 2;
        if self.tree[at].alternative == 3 {
            let Some(open) = self.token_of(at, kind::LEFT_BRACKET) else {
                return Some(self.make(first, ExprKind::Unspecified));
            };
            let index = self.visit(self.node_of(at, 1))?;
            return Some(self.call(open, if optional { "_[?_]" } else { "_[_]" }, vec![operand, index]));
        }
        if call {
            let Some(name) = self.token_of(at, kind::NAME) else {
                return Some(self.make(first, ExprKind::Unspecified));
            };
            let arguments = self.arguments(self.node_of(at, 1))?;
            let open = self.token_of(at, kind::LEFT_PAREN).unwrap_or(name);
            return Some(self.call_or_macro(open, name.text.into(), Some(operand), arguments));
        }
        let (Some(name), Some(dot)) = (self.node_of(at, 1), self.token_of(at, kind::DOT)) else {
            return Some(self.make(first, ExprKind::Unspecified));
        };
        let field = self.field_name(name, self.tree[name].first);
        if optional {
            let field = self.constant(self.tree[name].first, Constant::String(field));
            return Some(self.call(dot, "_?._", vec![operand, field]));
        }
        Some(self.make(dot, ExprKind::Select(Box::new(Select { operand, field, test_only: false }))))
    }

    /// A field name, without backticks.
    fn field_name(&mut self, name: NodeId, blamed: Token<'a>) -> Text {
        debug_assert_eq!(self.tree[name].rule, rule::NAME);
        match self.tokens(name).next() {
            Some(Token { kind: kind::QUOTED_NAME, text, .. }) => text.trim_matches('`').into(),
            Some(Token { text, .. }) => text.into(),
            None => {
                self.error_node(blamed, "unsupported ident kind");
                Text::default()
            }
        }
    }

    fn arguments(&mut self, list: Option<NodeId>) -> Option<Vec<Expression>> {
        let Some(list) = list else { return Some(Vec::new()) };
        self.nodes(list).map(|node| self.visit(Some(node))).collect()
    }

    fn call_or_macro(
        &mut self,
        open: Token<'a>,
        function: Text,
        target: Option<Expression>,
        arguments: Vec<Expression>,
    ) -> Expression {
        let mut call = Call { function, target, arguments };
        let location = self.source.location(open.offset);
        match macros::expand(&mut self.locations, location, self.binds, &mut call) {
            Ok(Some(made)) => made,
            Ok(None) => self.make(open, ExprKind::Call(Box::new(call))),
            Err((blamed, text)) => {
                self.errors.add(self.locations[blamed as usize], text);
                self.make(open, ExprKind::Unspecified)
            }
        }
    }

    fn primary(&mut self, at: NodeId) -> Option<Expression> {
        let Node { alternative, first, .. } = self.tree[at];
        let brace = self.token_of(at, kind::LEFT_BRACE);
        match alternative {
            1 | 2 => {
                let Some(name) = self.token_of(at, kind::NAME) else {
                    return Some(self.missing_node());
                };
                if RESERVED.contains(&name.text) {
                    return Some(self.error_node(first, format!("reserved identifier: {}", name.text)));
                }
                let dot = if self.token_of(at, kind::DOT).is_some() { "." } else { "" };
                let text = Text::from(format!("{dot}{}", name.text));
                if alternative == 1 {
                    return Some(self.make(name, ExprKind::Ident(text)));
                }
                let arguments = self.arguments(self.node_of(at, 0))?;
                let open = self.token_of(at, kind::LEFT_PAREN).unwrap_or(name);
                Some(self.call_or_macro(open, text, None, arguments))
            }
            4 => {
                let mut list = List::default();
                let elements = self.node_of(at, 0).map(|list| self.nodes(list).collect::<Vec<_>>());
                for (position, element) in elements.into_iter().flatten().enumerate() {
                    list.elements.push(self.visit(self.node_of(element, 0))?);
                    if self.token_of(element, kind::QUESTION).is_some() {
                        list.optional.push(position);
                    }
                }
                Some(self.make(first, ExprKind::List(list)))
            }
            5 => {
                let mut entries = Vec::new();
                for (key, value) in self.pairs(self.node_of(at, 0)) {
                    let optional = self.token_of(key, kind::QUESTION).is_some();
                    let (key, value) = (self.visit(self.node_of(key, 0))?, self.visit(Some(value))?);
                    entries.push(Entry { key, value, optional });
                }
                Some(self.make(brace.unwrap_or(first), ExprKind::Map(entries)))
            }
            6 => {
                let name: String = self
                    .tokens(at)
                    .take_while(|token| token.kind != kind::LEFT_BRACE)
                    .map(|t| t.text)
                    .collect();
                let mut fields = Vec::new();
                let list = self.node_of(at, 0);
                for (field, value) in self.pairs(list) {
                    let optional = self.token_of(field, kind::QUESTION).is_some();
                    let blamed = self.tree[list?].first;
                    let id = self.id(self.colon_before(list?, value).unwrap_or(blamed));
                    let name = match self.node_of(field, 0) {
                        Some(name) => self.field_name(name, blamed),
                        None => continue,
                    };
                    fields.push(Field { id, name, value: self.visit(Some(value))?, optional });
                }
                let object = Object { name: name.into(), fields };
                Some(self.make(brace.unwrap_or(first), ExprKind::Object(Box::new(object))))
            }
            _ => Some(self.missing_node()),
        }
    }

    /// Keys or names with their values; none if some are missing, which has been reported.
    fn pairs(&self, list: Option<NodeId>) -> Vec<(NodeId, NodeId)> {
        let Some(list) = list else { return Vec::new() };
        let nodes: Vec<NodeId> = self.nodes(list).collect();
        let colons = self.tokens(list).filter(|token| token.kind == kind::COLON).count();
        if nodes.len() < colons * 2 || nodes.len() % 2 == 1 {
            return Vec::new();
        }
        nodes.chunks_exact(2).map(|pair| (pair[0], pair[1])).collect()
    }

    fn colon_before(&self, list: NodeId, value: NodeId) -> Option<Token<'a>> {
        let parts = &self.tree[list].parts;
        let at = parts.iter().position(|part| matches!(part, Part::Node(node) if *node == value))?;
        match parts.get(at.checked_sub(1)?)? {
            Part::Token(token) => Some(*token),
            Part::Node(_) => None,
        }
    }

    fn literal(&mut self, at: NodeId) -> Expression {
        let first = self.tree[at].first;
        let Some(token) = self.tokens(at).last() else { return self.make(first, ExprKind::Unspecified) };
        let sign = if first.kind == kind::MINUS { "-" } else { "" };
        let constant = match token.kind {
            kind::INT => {
                let (radix, digits) = radix(token.text);
                match i64::from_str_radix(&format!("{sign}{digits}"), radix) {
                    Ok(number) => Constant::Int(number),
                    Err(_) => return self.error_node(first, "invalid int literal"),
                }
            }
            kind::UINT => {
                let (radix, digits) = radix(&token.text[..token.text.len() - 1]);
                match u64::from_str_radix(digits, radix) {
                    Ok(number) => Constant::Uint(number),
                    Err(_) => return self.error_node(first, "invalid uint literal"),
                }
            }
            kind::FLOAT => match format!("{sign}{}", token.text).parse::<f64>() {
                Ok(number) if number.is_finite() => Constant::Double(number),
                _ => return self.error_node(first, "invalid double literal"),
            },
            kind::STRING => match unquote(token.text, false) {
                Ok(bytes) => Constant::String(Text::lossy(bytes.into())),
                Err(text) => return self.error_node(first, text),
            },
            kind::BYTES => match unquote(&token.text[1..], true) {
                Ok(bytes) => Constant::Bytes(bytes.into()),
                Err(text) => return self.error_node(first, text),
            },
            kind::TRUE | kind::FALSE => Constant::Bool(token.kind == kind::TRUE),
            kind::NULL => Constant::Null,
            _ => return self.make(first, ExprKind::Unspecified),
        };
        self.constant(first, constant)
    }
}

fn radix(text: &str) -> (u32, &str) {
    text.strip_prefix("0x").map_or((10, text), |digits| (16, digits))
}
