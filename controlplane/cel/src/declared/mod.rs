//! Values of objects whose kind has a schema of its own: custom resources.
//!
//! Owns [`Declared`], what such a schema says of a value, as far as expressions see it.
//!
//! # Invariants
//! - Objects have their entries sorted.
//! - A value that is not what the schema says is an error where it is used, and nowhere else.
//! - Fields whose names are no identifiers are spelled.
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

/// What a schema says of a value.
#[derive(Debug, Default)]
pub enum Declared {
    /// Nothing that an expression could use: it does not see the value.
    #[default]
    Unseen,
    /// A whole number or a text.
    IntOrString,
    /// A truth value.
    Bool,
    /// A whole number.
    Int,
    /// Any number.
    Double,
    /// A text.
    String,
    /// A text that stands for bytes.
    Bytes,
    /// A text that stands for a duration.
    Duration,
    /// A text that stands for a day.
    Date,
    /// A text that stands for a moment.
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

/// What makes an item of a list the same as one of another list.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Identity {
    /// Its place.
    #[default]
    Place,
    /// Its value: the list is a set.
    Whole,
    /// The values of these fields.
    Keys(Vec<Text>),
}

impl Declared {
    /// The type of the value; none if expressions do not see it.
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

    /// What is said of a field, or of an entry of a map.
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

    /// What is said of the items of a list.
    pub fn item(&self) -> Option<&Declared> {
        match self {
            Declared::List(inner, _) => Some(inner),
            _ => None,
        }
    }

    /// The value of a part of an object.
    pub fn value<'a>(&'a self, tree: &'a Tree) -> Value<'a> {
        match (self, tree) {
            (_, Tree::Null) => Value::Null,
            // It is only compared, as a part of what is around it.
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

    /// What a text stands for.
    ///
    /// # Errors
    /// The format that it does not have, and why, in Go's words.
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

    /// What was expected in the place of a value.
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
                // A word of the language can stand behind a dot as it is.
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
    /// The value of a declared field or entry, by the name that expressions have for it.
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
