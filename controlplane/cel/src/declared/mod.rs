//! CEL types and values of custom resources, derived from the CRD's schema.
//!
//! # Invariants
//! - Objects have their entries sorted.
//! - A value that violates the schema is an error only where it is used.
//! - Field names that are not identifiers are escaped.
//!
//! Source: k8s.io/apiserver, pkg/cel/common/schemas.go, valuesunstructured.go.

mod unique;

use std::sync::Arc;

use base64::Engine;
use base64::alphabet::URL_SAFE;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use keelson_schema::json::bad_byte;
use keelson_schema::special::time::parse_local;
use keelson_schema::{Object, Text, Value as Tree};

pub(crate) use self::unique::{joined, lists_equal};
use crate::declare::Environment;
use crate::functions::{time, wordy};
use crate::map::Map;
use crate::spelled::{identifier_of, name_of};
use crate::syntax::RESERVED;
use crate::tree::{Fields, Items, anything};
use crate::types::Type;
use crate::value::{List, Value};

/// A value's type according to its schema.
#[derive(Debug, Default)]
pub enum Declared {
    /// Not accessible from CEL.
    #[default]
    Unseen,
    /// `x-kubernetes-int-or-string`.
    IntOrString,
    /// A boolean.
    Bool,
    /// An integer.
    Int,
    /// Any number.
    Double,
    /// A string.
    String,
    /// A string of format `byte`.
    Bytes,
    /// A string of format `duration`.
    Duration,
    /// A string of format `date`.
    Date,
    /// A string of format `date-time`.
    DateTime,
    /// A list.
    List(Box<Declared>, Identity),
    /// A map with any keys.
    Map(Box<Declared>),
    /// An object with these fields.
    Object {
        /// The name of its type, which no other object of the schema has.
        name: Arc<str>,
        /// By their names, sorted.
        fields: Vec<(Text, Declared)>,
    },
}

/// How list items are identified: `x-kubernetes-list-type`.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Identity {
    /// By index.
    #[default]
    Place,
    /// By value.
    Whole,
    /// By these key fields.
    Keys(Vec<Text>),
}

impl Declared {
    /// The CEL type; none if the value is hidden.
    pub fn kind(&self) -> Option<Type> {
        Some(match self {
            Declared::Unseen => return None,
            Declared::IntOrString => Type::Dyn,
            Declared::Bool => Type::Bool,
            Declared::Int => Type::Int,
            Declared::Double => Type::Double,
            Declared::String => Type::String,
            Declared::Bytes => Type::Bytes,
            Declared::Duration => Type::Duration,
            Declared::Date | Declared::DateTime => Type::Timestamp,
            Declared::List(inner, _) => Type::list(inner.kind()?),
            Declared::Map(inner) => Type::map(Type::String, inner.kind()?),
            Declared::Object { name, .. } => Type::Object(name.clone()),
        })
    }

    /// The type of a field or map value.
    pub fn entry(&self, name: &str) -> Option<&Declared> {
        match self {
            Declared::Object { fields, .. } => {
                let at = fields.binary_search_by(|(known, _)| known.as_str().cmp(name)).ok()?;
                Some(&fields[at].1)
            }
            Declared::Map(inner) => Some(inner),
            _ => None,
        }
    }

    /// The type of a list's items.
    pub fn item(&self) -> Option<&Declared> {
        match self {
            Declared::List(inner, _) => Some(inner),
            _ => None,
        }
    }

    /// Converts an unstructured value of this type to CEL.
    pub fn value<'a>(&'a self, tree: &'a Tree) -> Value<'a> {
        match (self, tree) {
            (_, Tree::Null) => Value::Null,
            // It is only compared, as part of its parent.
            (Declared::Unseen, _) => anything(tree),
            (Declared::IntOrString | Declared::String, Tree::String(text)) => Value::String(text.clone()),
            (Declared::IntOrString | Declared::Int, Tree::Int(number)) => Value::Int(*number),
            (Declared::Bool, Tree::Bool(value)) => Value::Bool(*value),
            (Declared::Double, Tree::Int(number)) => Value::Double(*number as f64),
            (Declared::Double, Tree::Float(number)) => Value::Double(*number),
            (
                Declared::Bytes | Declared::Duration | Declared::Date | Declared::DateTime,
                Tree::String(text),
            ) => self.meant(text).unwrap_or_else(|(format, why)| {
                Value::Wrong(format!("Invalid {format} formatted string {text}: {why}").into())
            }),
            (Declared::List(..), Tree::List(items)) => Value::List(List::Tree(Items::declared(items, self))),
            (Declared::Map(_) | Declared::Object { .. }, Tree::Object(object)) => {
                Value::Map(Map::Tree(Fields::declared(object, self)))
            }
            _ => Value::Wrong(format!("invalid data, {}", self.wanted(tree)).into()),
        }
    }

    /// Parses a string by its format.
    ///
    /// # Errors
    /// The format's name and Go's parse error.
    fn meant<'a>(&self, text: &str) -> Result<Value<'a>, (&'static str, String)> {
        const LENIENT: GeneralPurpose =
            GeneralPurpose::new(&URL_SAFE, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));
        match self {
            Declared::Bytes => {
                let why =
                    |_| ("byte", format!("illegal base64 data at input byte {}", bad_byte(text, b"-_")));
                Ok(Value::Bytes(LENIENT.decode(text).map_err(why)?.into()))
            }
            Declared::Duration => {
                let why = || ("duration", format!("unable to parse {text} as duration"));
                Ok(Value::Duration(wordy::nanoseconds(text).ok_or_else(why)?))
            }
            Declared::Date => {
                let day = parse_local(text, false).map_err(|why| ("date", why))?;
                Ok(Value::Timestamp(time::of(day)))
            }
            // The last layout that upstream tries has no zone.
            _ => match time::parse(text) {
                Some(moment) => Ok(Value::Timestamp(moment)),
                None => {
                    let moment = parse_local(text, true).map_err(|why| ("date-time", why))?;
                    Ok(Value::Timestamp(time::of(moment)))
                }
            },
        }
    }

    /// The message for a value of the wrong type.
    fn wanted(&self, found: &Tree) -> String {
        let found = match found {
            Tree::Bool(_) => "bool",
            Tree::Int(_) | Tree::Uint(_) => "int64",
            Tree::Float(_) => "float64",
            Tree::List(_) => "[]interface {}",
            Tree::Object(_) => "map[string]interface {}",
            _ => "string",
        };
        let wanted = match self {
            Declared::IntOrString => {
                return "expected XIntOrString value to be either a string or integer".to_owned();
            }
            Declared::List(..) => {
                return "expected an array for the provided schema with type=array".to_owned();
            }
            Declared::Map(_) | Declared::Object { .. } => {
                return "expected a map for the provided schema with type=object".to_owned();
            }
            Declared::Bool => "bool",
            Declared::Int => "int",
            Declared::Double => "float",
            _ => "string",
        };
        format!("expected {wanted}, got {found}")
    }

    /// Adds the types of all objects in it to an environment.
    fn declare(&self, environment: &mut Environment) {
        match self {
            Declared::List(inner, _) | Declared::Map(inner) => inner.declare(environment),
            Declared::Object { name, fields } => {
                let seen = fields.iter().filter_map(|(name, field)| Some((name, field.kind()?)));
                let spelled = seen.clone().filter_map(|(name, kind)| Some((identifier_of(name)?, kind)));
                // A reserved word can also be selected unescaped.
                let words = seen.filter(|(name, _)| RESERVED.contains(&&***name));
                let words = words.map(|(name, kind)| (name.to_string(), kind));
                environment.add_object(name, spelled.chain(words).collect());
                fields.iter().for_each(|(_, field)| field.declare(environment));
            }
            _ => {}
        }
    }
}

impl Environment {
    /// Adds the types of all objects of a schema.
    pub fn with_declared(mut self, schema: &Declared) -> Environment {
        schema.declare(&mut self);
        self
    }
}

impl<'a> Fields<'a> {
    /// The value of a map entry, or of a field by its escaped name.
    pub(crate) fn declared_entry(
        object: &'a Object,
        declared: &'a Declared,
        name: &str,
    ) -> Option<Value<'a>> {
        match declared {
            // An optional field that is null counts as missing.
            Declared::Object { .. } => {
                let name = name_of(name)?;
                let tree = object.find(&name).filter(|tree| **tree != Tree::Null)?;
                Some(declared.entry(&name)?.value(tree))
            }
            _ => Some(declared.entry(name)?.value(object.find(name)?)),
        }
    }
}
