//! CEL types and values of custom resources, derived from the CRD's schema.
//!
//! # Invariants
//! - Objects have their entries sorted.
//! - A value that violates the schema is an error only where it is used.
//! - Field names that are not identifiers are escaped.
//!
//! Source: k8s.io/apiserver, pkg/cel/common/schemas.go, valuesunstructured.go.

mod list_type;

use std::sync::Arc;

use base64::Engine;
use base64::alphabet::URL_SAFE;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use keelson_schema::json::base64_error_offset;
use keelson_schema::special::time::parse_local;
use keelson_schema::{Object, Text, Value as Tree};

pub(crate) use self::list_type::{concat_lists, lists_equal};
use crate::environment::Environment;
use crate::escaping::{escape_identifier, unescape};
use crate::functions::{strfmt, time};
use crate::map::Map;
use crate::syntax::RESERVED;
use crate::tree::{Fields, Items, anything};
use crate::types::Type;
use crate::value::{List, Value};

/// A value's type according to its schema.
#[derive(Debug, Default)]
pub enum DeclType {
    /// Not accessible from CEL.
    #[default]
    Hidden,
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
    List(Box<DeclType>, ListSemantics),
    /// A map with any keys.
    Map(Box<DeclType>),
    /// An object with these fields.
    Object {
        /// The name of its type, which no other object of the schema has.
        name: Arc<str>,
        /// By their names, sorted.
        fields: Vec<(Text, DeclType)>,
    },
}

/// How list items are identified: `x-kubernetes-list-type`.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum ListSemantics {
    /// By index.
    #[default]
    Atomic,
    /// By value.
    Set,
    /// By these key fields.
    Map(Vec<Text>),
}

impl DeclType {
    /// The CEL type; none if the value is hidden.
    pub fn cel_type(&self) -> Option<Type> {
        Some(match self {
            DeclType::Hidden => return None,
            DeclType::IntOrString => Type::Dyn,
            DeclType::Bool => Type::Bool,
            DeclType::Int => Type::Int,
            DeclType::Double => Type::Double,
            DeclType::String => Type::String,
            DeclType::Bytes => Type::Bytes,
            DeclType::Duration => Type::Duration,
            DeclType::Date | DeclType::DateTime => Type::Timestamp,
            DeclType::List(inner, _) => Type::list(inner.cel_type()?),
            DeclType::Map(inner) => Type::map(Type::String, inner.cel_type()?),
            DeclType::Object { name, .. } => Type::Object(name.clone()),
        })
    }

    /// The type of a field or map value.
    pub fn entry(&self, name: &str) -> Option<&DeclType> {
        match self {
            DeclType::Object { fields, .. } => {
                let at = fields.binary_search_by(|(known, _)| known.as_str().cmp(name)).ok()?;
                Some(&fields[at].1)
            }
            DeclType::Map(inner) => Some(inner),
            _ => None,
        }
    }

    /// The type of a list's items.
    pub fn item(&self) -> Option<&DeclType> {
        match self {
            DeclType::List(inner, _) => Some(inner),
            _ => None,
        }
    }

    /// Converts an unstructured value of this type to CEL.
    pub fn value<'a>(&'a self, tree: &'a Tree) -> Value<'a> {
        match (self, tree) {
            (_, Tree::Null) => Value::Null,
            // It is only compared, as part of its parent.
            (DeclType::Hidden, _) => anything(tree),
            (DeclType::IntOrString | DeclType::String, Tree::String(text)) => Value::String(text.clone()),
            (DeclType::IntOrString | DeclType::Int, Tree::Int(number)) => Value::Int(*number),
            (DeclType::Bool, Tree::Bool(value)) => Value::Bool(*value),
            (DeclType::Double, Tree::Int(number)) => Value::Double(*number as f64),
            (DeclType::Double, Tree::Float(number)) => Value::Double(*number),
            (
                DeclType::Bytes | DeclType::Duration | DeclType::Date | DeclType::DateTime,
                Tree::String(text),
            ) => self.parse_formatted(text).unwrap_or_else(|(format, why)| {
                Value::Error(format!("Invalid {format} formatted string {text}: {why}").into())
            }),
            (DeclType::List(..), Tree::List(items)) => Value::List(List::Tree(Items::declared(items, self))),
            (DeclType::Map(_) | DeclType::Object { .. }, Tree::Object(object)) => {
                Value::Map(Map::Tree(Fields::declared(object, self)))
            }
            _ => Value::Error(format!("invalid data, {}", self.type_mismatch(tree)).into()),
        }
    }

    /// Parses a string by its format.
    ///
    /// # Errors
    /// The format's name and Go's parse error.
    fn parse_formatted<'a>(&self, text: &str) -> Result<Value<'a>, (&'static str, String)> {
        const LENIENT: GeneralPurpose =
            GeneralPurpose::new(&URL_SAFE, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));
        match self {
            DeclType::Bytes => {
                let why = |_| {
                    (
                        "byte",
                        format!("illegal base64 data at input byte {}", base64_error_offset(text, b"-_")),
                    )
                };
                Ok(Value::Bytes(LENIENT.decode(text).map_err(why)?.into()))
            }
            DeclType::Duration => {
                let why = || ("duration", format!("unable to parse {text} as duration"));
                Ok(Value::Duration(strfmt::parse_duration(text).ok_or_else(why)?))
            }
            DeclType::Date => {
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
    fn type_mismatch(&self, found: &Tree) -> String {
        let found = match found {
            Tree::Bool(_) => "bool",
            Tree::Int(_) | Tree::Uint(_) => "int64",
            Tree::Float(_) => "float64",
            Tree::List(_) => "[]interface {}",
            Tree::Object(_) => "map[string]interface {}",
            _ => "string",
        };
        let wanted = match self {
            DeclType::IntOrString => {
                return "expected XIntOrString value to be either a string or integer".to_owned();
            }
            DeclType::List(..) => {
                return "expected an array for the provided schema with type=array".to_owned();
            }
            DeclType::Map(_) | DeclType::Object { .. } => {
                return "expected a map for the provided schema with type=object".to_owned();
            }
            DeclType::Bool => "bool",
            DeclType::Int => "int",
            DeclType::Double => "float",
            _ => "string",
        };
        format!("expected {wanted}, got {found}")
    }

    /// Adds the types of all objects in it to an environment.
    fn declare(&self, environment: &mut Environment) {
        match self {
            DeclType::List(inner, _) | DeclType::Map(inner) => inner.declare(environment),
            DeclType::Object { name, fields } => {
                let seen = fields.iter().filter_map(|(name, field)| Some((name, field.cel_type()?)));
                let spelled = seen.clone().filter_map(|(name, kind)| Some((escape_identifier(name)?, kind)));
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
    pub fn with_decl_types(mut self, schema: &DeclType) -> Environment {
        schema.declare(&mut self);
        self
    }
}

impl<'a> Fields<'a> {
    /// The value of a map entry, or of a field by its escaped name.
    pub(crate) fn declared_entry(
        object: &'a Object,
        declared: &'a DeclType,
        name: &str,
    ) -> Option<Value<'a>> {
        match declared {
            // An optional field that is null counts as missing.
            DeclType::Object { .. } => {
                let name = unescape(name)?;
                let tree = object.find(&name).filter(|tree| **tree != Tree::Null)?;
                Some(declared.entry(&name)?.value(tree))
            }
            _ => Some(declared.entry(name)?.value(object.find(name)?)),
        }
    }
}
