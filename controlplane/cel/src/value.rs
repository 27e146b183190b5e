//! Values of expressions.
//!
//! # Invariants
//! - A copy is cheap.
//! - Objects are borrowed for the evaluation, and their fields read in place.
//!
//! Source: cel-go, common/types; k8s.io/apiserver, pkg/cel/common/valuesschemalesstyped.go.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use keelson_schema::Text;
use keelson_schema::go::url::Url;

use crate::decl_type::{self, ListSemantics};
use crate::escaping::with_unescaping;
use crate::functions::authz::Authorization;
use crate::functions::named_format::Format;
use crate::functions::quantity::Quantity;
use crate::functions::semver::Version;
use crate::functions::time::Time;
use crate::map::Map;
use crate::tree::Items;
use crate::types::Type;

/// A value.
#[derive(Clone, Debug)]
pub enum Value<'a> {
    /// Null.
    Null,
    /// A boolean.
    Bool(bool),
    /// A signed integer.
    Int(i64),
    /// An unsigned integer.
    Uint(u64),
    /// A float.
    Double(f64),
    /// A string.
    String(Text),
    /// Bytes.
    Bytes(Bytes),
    /// Nanoseconds.
    Duration(i64),
    /// A timestamp.
    Timestamp(Time),
    /// A list.
    List(List<'a>),
    /// A map, or an object of the API.
    Map(Map<'a>),
    /// A type.
    Type(Type),
    /// A value that may be missing.
    Optional(Option<Arc<Value<'a>>>),
    /// An object literal of a mutation, with its type name.
    Object(Arc<(Text, Vec<(Text, Value<'a>)>)>),
    /// A resource quantity.
    Quantity(Arc<Quantity>),
    /// A URL.
    Url(Arc<Url>),
    /// A semantic version.
    Semver(Arc<Version>),
    /// An IP address.
    Ip(IpAddr),
    /// A CIDR: the unmasked address and the prefix length.
    Cidr(IpAddr, u8),
    /// A format with a name.
    Format(&'static Format),
    /// A value that violates its schema: using it is an error with this message.
    Error(Arc<str>),
    /// An authorization check being built, or its decision.
    Authorization(Arc<Authorization<'a>>),
}

/// A list.
#[derive(Clone, Debug)]
pub enum List<'a> {
    /// Made by an expression.
    Owned(Arc<Vec<Value<'a>>>),
    /// Borrowed from an object.
    Tree(Items<'a>),
    /// A list whose elements allow escaped lookup; see `escaping.rs`.
    Escaped(Arc<Vec<Value<'a>>>),
    /// The concatenation of set or map lists.
    Joined(Arc<Vec<Value<'a>>>, &'a ListSemantics),
}

/// Why an evaluation has no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EvalError {
    /// An error that `||` and `&&` may absorb.
    Error(String),
    /// The cost limit was exceeded.
    Cancelled,
    /// An authorization decision is needed first; see [`Authorization`].
    AuthzPending,
}

impl std::fmt::Display for EvalError {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            EvalError::Error(text) => out.write_str(text),
            EvalError::Cancelled => out.write_str("operation cancelled: actual cost limit exceeded"),
            EvalError::AuthzPending => out.write_str("authorization decision is pending"),
        }
    }
}

impl std::error::Error for EvalError {}

impl From<String> for EvalError {
    fn from(text: String) -> EvalError {
        EvalError::Error(text)
    }
}

/// A value, or why there is none.
pub type ValueResult<'a> = Result<Value<'a>, EvalError>;

/// An error with a message.
pub(crate) fn error<T>(text: impl Into<String>) -> Result<T, EvalError> {
    Err(EvalError::Error(text.into()))
}

/// The error for unsupported operand types.
pub(crate) fn no_overload<T>() -> Result<T, EvalError> {
    error("no such overload")
}

impl<'a> List<'a> {
    /// How many elements it has.
    pub fn len(&self) -> usize {
        match self {
            List::Owned(list) | List::Escaped(list) | List::Joined(list, _) => list.len(),
            List::Tree(items) => items.len(),
        }
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// An element.
    pub fn get(&self, at: usize) -> Option<Value<'a>> {
        match self {
            List::Owned(list) | List::Joined(list, _) => list.get(at).cloned(),
            List::Tree(items) => items.get(at),
            List::Escaped(list) => list.get(at).cloned().map(with_unescaping),
        }
    }

    /// Whether it is typed by a CRD's schema.
    fn is_declared(&self) -> bool {
        match self {
            List::Tree(items) => items.is_declared(),
            List::Joined(..) => true,
            _ => false,
        }
    }

    /// The list type, unless it is atomic.
    pub(crate) fn identity(&self) -> Option<&'a ListSemantics> {
        match self {
            List::Tree(items) => items.identity(),
            List::Joined(_, identity) => Some(identity),
            _ => None,
        }
    }

    /// The elements.
    pub fn iter(&self) -> impl Iterator<Item = Value<'a>> + '_ {
        (0..self.len()).filter_map(|at| match self {
            List::Escaped(list) => list.get(at).cloned(),
            _ => self.get(at),
        })
    }
}

impl<'a> Value<'a> {
    /// A list of these.
    pub fn list(elements: Vec<Value<'a>>) -> Value<'a> {
        Value::List(List::Owned(Arc::new(elements)))
    }

    /// A string.
    pub fn string(text: impl Into<Text>) -> Value<'a> {
        Value::String(text.into())
    }

    /// `optional.of(value)`.
    pub(crate) fn some(value: Value<'a>) -> Value<'a> {
        Value::Optional(Some(Arc::new(value)))
    }

    /// The boolean, if it is one.
    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Value::Bool(value) => Some(*value),
            _ => None,
        }
    }

    /// The string, if it is one.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Value::String(text) => Some(text),
            _ => None,
        }
    }

    /// The name of its type.
    pub fn type_name(&self) -> String {
        self.kind().name().to_owned()
    }

    /// Its type; of lists and maps without their contents.
    pub(crate) fn kind(&self) -> Type {
        match self {
            Value::Null => Type::Null,
            Value::Bool(_) => Type::Bool,
            Value::Int(_) => Type::Int,
            Value::Uint(_) => Type::Uint,
            Value::Double(_) => Type::Double,
            Value::String(_) => Type::String,
            Value::Bytes(_) => Type::Bytes,
            Value::Duration(_) => Type::Duration,
            Value::Timestamp(_) => Type::Timestamp,
            Value::List(_) => Type::list(Type::Dyn),
            Value::Map(map) => match map.name() {
                Some(name) => Type::object(name),
                None => Type::map(Type::Dyn, Type::Dyn),
            },
            Value::Type(_) => Type::Type(None),
            Value::Optional(_) => Type::Optional(Arc::new(Type::Dyn)),
            Value::Object(object) => Type::object(&object.0),
            Value::Quantity(_) => Type::object("kubernetes.Quantity"),
            Value::Url(_) => Type::object("kubernetes.URL"),
            Value::Semver(_) => Type::object("kubernetes.Semver"),
            Value::Ip(_) => Type::Opaque("net.IP"),
            Value::Cidr(..) => Type::Opaque("net.CIDR"),
            Value::Format(_) => Type::object("kubernetes.NamedFormat"),
            Value::Error(_) => Type::Error,
            Value::Authorization(one) => Type::object(one.name()),
        }
    }

    /// Whether two values are equal. For some library types, comparing with another type is an error.
    pub(crate) fn equals(&self, other: &Value<'a>) -> Result<bool, EvalError> {
        Ok(match (self, other) {
            (Value::Error(why), _) | (_, Value::Error(why)) => return error(&**why),
            (Value::Null, other) | (other, Value::Null) => {
                matches!((self, other), (Value::Null, Value::Null))
            }
            (Value::Bool(one), Value::Bool(other)) => one == other,
            (
                Value::Int(_) | Value::Uint(_) | Value::Double(_),
                Value::Int(_) | Value::Uint(_) | Value::Double(_),
            ) => crate::functions::operators::number_order(self, other) == Some(std::cmp::Ordering::Equal),
            (Value::String(one), Value::String(other)) => one == other,
            (Value::Bytes(one), Value::Bytes(other)) => one == other,
            (Value::Duration(one), Value::Duration(other)) => one == other,
            (Value::Timestamp(one), Value::Timestamp(other)) => one.instant() == other.instant(),
            (Value::Type(one), Value::Type(other)) => one.name() == other.name(),
            (Value::List(one), Value::List(other)) => return lists_equal(one, other),
            (Value::Map(one), Value::Map(other)) => return one.equals(other),
            (Value::Optional(Some(one)), Value::Optional(Some(other))) => return one.equals(other),
            (Value::Optional(one), Value::Optional(other)) => one.is_none() && other.is_none(),
            (Value::Object(one), Value::Object(other)) => {
                one.0 == other.0
                    && one.1.len() == other.1.len()
                    && one.1.iter().all(|(name, value)| {
                        let found = other.1.iter().find(|(known, _)| known == name);
                        found.is_some_and(|(_, other)| value.equals(other) == Ok(true))
                    })
            }
            (Value::Quantity(one), Value::Quantity(other)) => one.compare(other).is_eq(),
            (Value::Url(one), Value::Url(other)) => one.text == other.text,
            (Value::Semver(one), Value::Semver(other)) => one.compare(other).is_eq(),
            (Value::Ip(one), Value::Ip(other)) => one == other,
            (Value::Cidr(one, bits), Value::Cidr(other, length)) => one == other && bits == length,
            (Value::Format(one), Value::Format(other)) => one.name == other.name,
            (
                Value::Quantity(_)
                | Value::Url(_)
                | Value::Semver(_)
                | Value::Ip(_)
                | Value::Cidr(..)
                | Value::Format(_)
                | Value::Authorization(_)
                | Value::List(List::Tree(_)),
                _,
            ) => return no_overload(),
            (Value::Map(map), _) if map.is_strict() => return no_overload(),
            _ => false,
        })
    }
}

fn lists_equal<'a>(one: &List<'a>, other: &List<'a>) -> Result<bool, EvalError> {
    if one.is_declared() {
        return decl_type::lists_equal(one, other);
    }
    let strict = matches!(one, List::Tree(_));
    let equal = |(one, other): (Value<'_>, Value<'_>)| match one.equals(&other) {
        Ok(equal) => equal,
        // Elements that cannot be compared count as equal, except in lists of objects.
        Err(_) => !strict,
    };
    Ok(one.len() == other.len() && one.iter().zip(other.iter()).all(equal))
}
