//! Label selectors: `app=web,tier in (a,b),!canary`.
//!
//! # Invariants
//! - Requirements are sorted by key, and their values are sorted.
//! - Errors have upstream's words.
//!
//! Source: k8s.io/apimachinery `labels`.

use crate::Object;

use super::lexer::{Token, tokens};
use crate::field::{ErrorType, FieldError, aggregate};
use crate::names;

/// How a requirement relates its key and its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operator {
    /// `=`
    Equals,
    /// `==`
    DoubleEquals,
    /// `!=`
    NotEquals,
    /// `in`
    In,
    /// `notin`
    NotIn,
    /// the key alone
    Exists,
    /// `!` before the key
    DoesNotExist,
    /// `>`
    GreaterThan,
    /// `<`
    LessThan,
}

/// One condition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Requirement {
    /// Key of the label.
    pub key: String,
    /// The relation between key and values.
    pub operator: Operator,
    /// Sorted, each once.
    pub values: Vec<String>,
}

/// Requirements that must all hold; an empty selector matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Selector {
    requirements: Vec<Requirement>,
}

impl Selector {
    /// Parses a selector.
    ///
    /// # Errors
    /// Upstream's message.
    pub fn parse(text: &str) -> Result<Selector, String> {
        Parser { tokens: tokens(text), at: 0 }.requirements().map(Selector::of)
    }

    /// A selector of conditions in any order.
    pub fn of(mut requirements: Vec<Requirement>) -> Selector {
        requirements.sort_by(|one, next| one.key.cmp(&next.key));
        Selector { requirements }
    }

    /// True if it matches everything.
    pub fn is_empty(&self) -> bool {
        self.requirements.is_empty()
    }

    /// The conditions, sorted by key.
    pub fn requirements(&self) -> &[Requirement] {
        &self.requirements
    }

    /// Whether labels satisfy it; `label` gives the value of a key.
    pub fn matches<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> bool {
        self.requirements.iter().all(|requirement| requirement.matches(label(&requirement.key)))
    }

    /// Whether the labels of an object satisfy it.
    pub fn matches_object(&self, object: &Object) -> bool {
        let labels = object.object("metadata").and_then(|metadata| metadata.object("labels"));
        self.matches(|key| labels.and_then(|labels| labels.str(key)))
    }
}

impl Requirement {
    /// Checks a requirement. `values` come sorted.
    ///
    /// # Errors
    /// Upstream's message.
    pub fn new(key: String, operator: Operator, values: Vec<String>) -> Result<Requirement, String> {
        let mut errors = Vec::new();
        let wrong_key = names::label_key(&key);
        if !wrong_key.is_empty() {
            errors.push(FieldError::of_str(ErrorType::Invalid, "key", &key, wrong_key.join("; ")));
        }
        if matches!(operator, Operator::GreaterThan | Operator::LessThan) {
            for (at, value) in values.iter().enumerate().filter(|(_, value)| parse_int(value).is_none()) {
                let detail = "for 'Gt', 'Lt' operators, the value must be an integer";
                errors.push(FieldError::of_str(ErrorType::Invalid, format!("values[{at}]"), value, detail));
            }
        }
        for (at, value) in values.iter().enumerate() {
            let wrong = names::label_value(value);
            if !wrong.is_empty() {
                let path = format!("values[{at}][{key}]");
                errors.push(FieldError::of_str(ErrorType::Invalid, path, value, wrong.join("; ")));
            }
        }
        if errors.is_empty() { Ok(Requirement { key, operator, values }) } else { Err(aggregate(&errors)) }
    }

    fn matches(&self, held: Option<&str>) -> bool {
        let holds = |value: &str| self.values.iter().any(|wanted| wanted == value);
        match self.operator {
            Operator::Equals | Operator::DoubleEquals | Operator::In => held.is_some_and(holds),
            Operator::NotEquals | Operator::NotIn => !held.is_some_and(holds),
            Operator::Exists => held.is_some(),
            Operator::DoesNotExist => held.is_none(),
            Operator::GreaterThan => self.compared(held).is_some_and(|(held, wanted)| held > wanted),
            Operator::LessThan => self.compared(held).is_some_and(|(held, wanted)| held < wanted),
        }
    }

    fn compared(&self, held: Option<&str>) -> Option<(i64, i64)> {
        Some((parse_int(held?)?, parse_int(self.values.first()?)?))
    }
}

/// A number as Go's `ParseInt` reads it.
fn parse_int(text: &str) -> Option<i64> {
    text.parse().ok()
}

struct Parser {
    tokens: Vec<Token>,
    at: usize,
}

impl Parser {
    fn requirements(&mut self) -> Result<Vec<Requirement>, String> {
        let mut found = Vec::new();
        loop {
            match self.peek() {
                Token::Identifier(_) | Token::Not => {
                    let requirement = self
                        .requirement()
                        .map_err(|error| format!("unable to parse requirement: {error}"))?;
                    found.push(requirement);
                    match self.take() {
                        Token::End => return Ok(found),
                        Token::Comma => match self.peek() {
                            Token::Identifier(_) | Token::Not => {}
                            other => {
                                return Err(format!(
                                    "found '{}', expected: identifier after ','",
                                    other.text()
                                ));
                            }
                        },
                        other => {
                            return Err(format!(
                                "found '{}', expected: ',' or 'end of string'",
                                other.text()
                            ));
                        }
                    }
                }
                Token::End => return Ok(found),
                other => {
                    return Err(format!(
                        "found '{}', expected: !, identifier, or 'end of string'",
                        other.text()
                    ));
                }
            }
        }
    }

    fn requirement(&mut self) -> Result<Requirement, String> {
        let (key, unary) = self.key()?;
        if let Some(operator) = unary {
            return Requirement::new(key, operator, Vec::new());
        }
        let operator = self.operator()?;
        let mut values = match operator {
            Operator::In | Operator::NotIn => self.values()?,
            _ => vec![self.exact_value()?],
        };
        values.sort();
        values.dedup();
        Requirement::new(key, operator, values)
    }

    /// The key, and the operator if it needs no values.
    fn key(&mut self) -> Result<(String, Option<Operator>), String> {
        let mut unary = None;
        let mut token = self.take();
        if token == Token::Not {
            unary = Some(Operator::DoesNotExist);
            token = self.take();
        }
        let Token::Identifier(key) = token else {
            return Err(format!("found '{}', expected: identifier", token.text()));
        };
        let wrong = names::label_key(&key);
        if !wrong.is_empty() {
            return Err(FieldError::of_str(ErrorType::Invalid, "<nil>", &key, wrong.join("; ")).to_string());
        }
        if matches!(self.peek(), Token::End | Token::Comma) {
            unary = unary.or(Some(Operator::Exists));
        }
        Ok((key, unary))
    }

    fn operator(&mut self) -> Result<Operator, String> {
        let token = self.tokens[self.at].clone();
        self.at += 1;
        Ok(match token {
            Token::In => Operator::In,
            Token::NotIn => Operator::NotIn,
            Token::Equals => Operator::Equals,
            Token::DoubleEquals => Operator::DoubleEquals,
            Token::NotEquals => Operator::NotEquals,
            Token::Greater => Operator::GreaterThan,
            Token::Less => Operator::LessThan,
            other => {
                return Err(format!("found '{}', expected: in, notin, =, ==, !=, gt, lt", other.text()));
            }
        })
    }

    /// `(a,b)`
    fn values(&mut self) -> Result<Vec<String>, String> {
        match self.take() {
            Token::Open => {}
            other => return Err(format!("found '{}' expected: '('", other.text())),
        }
        let first = self.peek();
        match first {
            Token::Identifier(_) | Token::Comma => {
                let values = self.list()?;
                match self.take() {
                    Token::Close => Ok(values),
                    // Upstream names the first word of the list here.
                    _ => Err(format!("found '{}', expected: ')'", first.text())),
                }
            }
            Token::Close => {
                self.take();
                Ok(vec![String::new()])
            }
            other => Err(format!("found '{}', expected: ',', ')' or identifier", other.text())),
        }
    }

    /// Values between commas; nothing between two of them is the empty value.
    fn list(&mut self) -> Result<Vec<String>, String> {
        let mut values = Vec::new();
        loop {
            match self.take() {
                Token::Identifier(value) => {
                    values.push(value);
                    match self.peek() {
                        Token::Comma => {}
                        Token::Close => return Ok(values),
                        other => return Err(format!("found '{}', expected: ',' or ')'", other.text())),
                    }
                }
                Token::Comma => {
                    if values.is_empty() {
                        values.push(String::new());
                    }
                    match self.peek() {
                        Token::Close => {
                            values.push(String::new());
                            return Ok(values);
                        }
                        Token::Comma => values.push(String::new()),
                        _ => {}
                    }
                }
                other => return Err(format!("found '{}', expected: ',', or identifier", other.text())),
            }
        }
    }

    fn exact_value(&mut self) -> Result<String, String> {
        if matches!(self.peek(), Token::End | Token::Comma) {
            return Ok(String::new());
        }
        match self.take() {
            Token::Identifier(value) => Ok(value),
            other => Err(format!("found '{}', expected: identifier", other.text())),
        }
    }

    /// The next token, with `in` and `notin` as identifiers.
    fn peek(&self) -> Token {
        match &self.tokens[self.at] {
            keyword @ (Token::In | Token::NotIn) => Token::Identifier(keyword.text().to_owned()),
            token => token.clone(),
        }
    }

    fn take(&mut self) -> Token {
        let token = self.peek();
        self.at += 1;
        token
    }
}
