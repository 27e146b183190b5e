//! Types of expressions.
//!
//! # Invariants
//! - Equality is exactness: the same constructor with the same parameters.
//!
//! Source: cel-go, common/types/types.go, checker/format.go.

use std::fmt::{self, Display, Formatter, Write};
use std::sync::Arc;

/// A CEL type.
#[derive(Clone, Debug, PartialEq)]
pub enum Type {
    /// Anything, known when it runs.
    Dyn,
    /// `google.protobuf.Any`, which is dynamic too.
    Any,
    /// The type of an erroneous expression.
    Error,
    /// Null.
    Null,
    /// `bool`.
    Bool,
    /// `int`.
    Int,
    /// `uint`.
    Uint,
    /// `double`.
    Double,
    /// `string`.
    String,
    /// Bytes.
    Bytes,
    /// `google.protobuf.Duration`.
    Duration,
    /// `google.protobuf.Timestamp`.
    Timestamp,
    /// A type parameter of a declaration.
    Parameter(&'static str),
    /// A type variable of one call.
    Variable(u32),
    /// A list.
    List(Arc<Type>),
    /// A map: keys and values.
    Map(Arc<(Type, Type)>),
    /// A type as a value.
    Type(Option<Arc<Type>>),
    /// A type with fields, or of a library.
    Object(Arc<str>),
    /// An optional value.
    Optional(Arc<Type>),
    /// An opaque type: `net.IP` or `net.CIDR`.
    Opaque(&'static str),
}

impl Type {
    /// A list of something.
    pub fn list(of: Type) -> Type {
        Type::List(Arc::new(of))
    }

    /// A map.
    pub fn map(key: Type, value: Type) -> Type {
        Type::Map(Arc::new((key, value)))
    }

    /// A type with fields.
    pub fn object(name: &str) -> Type {
        Type::Object(name.into())
    }

    /// The type of a type.
    pub(crate) fn of(self) -> Type {
        Type::Type(Some(Arc::new(self)))
    }

    pub(crate) fn is_dyn(&self) -> bool {
        matches!(self, Type::Dyn | Type::Any)
    }

    pub(crate) fn is_open(&self) -> bool {
        matches!(self, Type::Parameter(_) | Type::Variable(_))
    }

    /// The parameters of the constructor.
    pub(crate) fn parameters(&self) -> Vec<&Type> {
        match self {
            Type::List(of) | Type::Optional(of) | Type::Type(Some(of)) => vec![of],
            Type::Map(of) => vec![&of.0, &of.1],
            _ => Vec::new(),
        }
    }

    /// The run-time type name, without parameters.
    pub(crate) fn name(&self) -> &str {
        match self {
            Type::Dyn => "dyn",
            Type::Any => "google.protobuf.Any",
            Type::Error => "!error!",
            Type::Null => "null_type",
            Type::Bool => "bool",
            Type::Int => "int",
            Type::Uint => "uint",
            Type::Double => "double",
            Type::String => "string",
            Type::Bytes => "bytes",
            Type::Duration => "google.protobuf.Duration",
            Type::Timestamp => "google.protobuf.Timestamp",
            Type::Parameter(name) | Type::Opaque(name) => name,
            Type::Variable(_) => "_var",
            Type::List(_) => "list",
            Type::Map(_) => "map",
            Type::Type(_) => "type",
            Type::Object(name) => name,
            Type::Optional(_) => "optional_type",
        }
    }

    /// The type as the checker's errors write it.
    pub(crate) fn short(&self) -> Short<'_> {
        Short(self)
    }

    /// Reads the short form.
    pub(crate) fn read(text: &'static str) -> Type {
        let text = text.trim();
        if let Some((constructor, rest)) = text.split_once('(') {
            let mut inner = split(&rest[..rest.len() - 1]).into_iter().map(Type::read);
            let mut next = || inner.next().expect("constructors have parameters");
            return match constructor {
                "list" => Type::list(next()),
                "map" => Type::map(next(), next()),
                "type" => next().of(),
                "optional_type" => Type::Optional(Arc::new(next())),
                other => unreachable!("no type is written {other}(..)"),
            };
        }
        match text {
            "dyn" => Type::Dyn,
            "any" => Type::Any,
            "null" => Type::Null,
            "bool" => Type::Bool,
            "int" => Type::Int,
            "uint" => Type::Uint,
            "double" => Type::Double,
            "string" => Type::String,
            "bytes" => Type::Bytes,
            "duration" => Type::Duration,
            "timestamp" => Type::Timestamp,
            "type" => Type::Type(None),
            "net.IP" | "net.CIDR" => Type::Opaque(text),
            text if text.len() == 1 => Type::Parameter(text),
            text => Type::object(text),
        }
    }
}

/// Splits at the commas that stand in no parentheses.
pub(crate) fn split(text: &'static str) -> Vec<&'static str> {
    let (mut parts, mut depth, mut start) = (Vec::new(), 0, 0);
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'(' => depth += 1,
            b')' => depth -= 1,
            b',' if depth == 0 => {
                parts.push(text[start..at].trim());
                start = at + 1;
            }
            _ => {}
        }
    }
    if !text.is_empty() {
        parts.push(text[start..].trim());
    }
    parts
}

fn parameters<T: Display>(out: &mut Formatter<'_>, list: impl Iterator<Item = T>) -> fmt::Result {
    for (at, parameter) in list.enumerate() {
        write!(out, "{}{parameter}", if at == 0 { "(" } else { ", " })?;
    }
    out.write_char(')')
}

impl Display for Type {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        if self.is_open() {
            return write!(out, "<{}>", self.short());
        }
        out.write_str(self.name())?;
        match self.parameters() {
            none if none.is_empty() => Ok(()),
            some => parameters(out, some.into_iter()),
        }
    }
}

/// A type in the short form.
pub(crate) struct Short<'a>(&'a Type);

impl Display for Short<'_> {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            Type::Any => out.write_str("any"),
            Type::Duration => out.write_str("duration"),
            Type::Timestamp => out.write_str("timestamp"),
            Type::Null => out.write_str("null"),
            Type::Variable(number) => write!(out, "_var{number}"),
            other => {
                out.write_str(other.name())?;
                match other.parameters() {
                    none if none.is_empty() => Ok(()),
                    some => parameters(out, some.into_iter().map(Short)),
                }
            }
        }
    }
}
