//! Resolves a type to its merge behaviour: scalar, list or map, atomic or granular.
//!
//! # Invariants
//! - A field's markers in the schema table equal those in upstream's OpenAPI document.
//!
//! Source: k8s.io/kube-openapi `pkg/schemaconv`; sigs.k8s.io/structured-merge-diff `schema/elements.go`, `typed/helpers.go`.

use keelson_schema::special::Special;
use keelson_schema::table::{Field, Shape, ShapeId, TypeId};
use keelson_schema::{Schema, Text, Value};

use super::path_element::PathElement;
use super::schema::{MapValues, MergeListType, MergeSchema, MergeType};
use super::value::equal;

/// A reference to a value's type.
#[derive(Clone, Copy, Debug)]
pub(super) enum TypeRef<'f> {
    /// A whole object.
    Object(TypeId),
    /// A value of a built-in type; the field has the list and map markers.
    Value(ShapeId, Option<&'static Field>),
    /// A value of a custom resource.
    Custom(&'f MergeSchema),
    /// Any JSON: maps merge, lists do not.
    Deduced,
    /// Any JSON, atomic.
    UntypedAtomic,
    /// A field that is not in the schema.
    Unknown,
}

/// A resolved type.
#[derive(Clone, Copy, Debug)]
pub(super) enum Atom<'f> {
    Scalar(Scalar),
    List(List<'f>),
    Map(Map<'f>),
    /// Any of them, deduced from the value; `whole` makes it atomic. A CRD's schema may describe the list or map case.
    Any {
        whole: bool,
        form: Option<&'f MergeSchema>,
    },
}

/// Scalar types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scalar {
    Numeric,
    String,
    Boolean,
    Untyped,
}

/// A list.
#[derive(Clone, Copy, Debug)]
pub(super) struct List<'f> {
    pub(super) relation: ElementRelationship<'f>,
    pub(super) element: TypeRef<'f>,
}

/// How a list's elements are identified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ElementRelationship<'f> {
    /// Not at all: the list is owned as a whole.
    Atomic,
    /// By their values.
    Set,
    /// By key fields.
    Keyed(Keys<'f>),
}

/// The names of a list's key fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keys<'f> {
    /// Comma-separated.
    Text(&'static str),
    List(&'f [Text]),
}

impl<'f> Keys<'f> {
    fn names(self) -> impl Iterator<Item = Text> + use<'f> {
        let (text, list) = match self {
            Keys::Text(text) => (Some(text), &[][..]),
            Keys::List(list) => (None, list),
        };
        text.into_iter().flat_map(|text| text.split(',')).map(Text::fixed).chain(list.iter().cloned())
    }
}

/// A struct or a map.
#[derive(Clone, Copy, Debug)]
pub(super) struct Map<'f> {
    pub(super) atomic: bool,
    fields: Fields<'f>,
    /// The type of entries that are not declared fields.
    entries: TypeRef<'f>,
}

/// A map's declared fields.
#[derive(Clone, Copy, Debug)]
enum Fields<'f> {
    None,
    /// Those of a struct.
    Struct(TypeId),
    /// Those of a CRD's schema.
    Custom(&'f MergeSchema),
}

impl<'f> TypeRef<'f> {
    pub(super) fn atom(self, schema: Schema) -> Atom<'f> {
        let table = schema.table();
        match self {
            TypeRef::Object(id) => Atom::Map(Map::of_struct(schema, id, None)),
            TypeRef::Custom(merge_schema) => custom_atom(schema, merge_schema),
            TypeRef::Deduced => Atom::Any { whole: false, form: None },
            TypeRef::UntypedAtomic => Atom::Any { whole: true, form: None },
            TypeRef::Unknown => Atom::Scalar(Scalar::Untyped),
            TypeRef::Value(id, field) => match table.shape(id) {
                Shape::Pointer(inner) => TypeRef::Value(inner, field).atom(schema),
                // The named list type has no markers, and those of the field do not apply to it.
                Shape::Wrapped(list) => TypeRef::Value(list, None).atom(schema),
                Shape::Struct(id) => Atom::Map(Map::of_struct(schema, id, field)),
                Shape::List(inner) => Atom::List(List {
                    relation: ElementRelationship::of(field),
                    element: TypeRef::Value(inner, None),
                }),
                Shape::Map(inner) => {
                    let atomic = field.and_then(Field::is_atomic) == Some(true);
                    Atom::Map(Map { atomic, fields: Fields::None, entries: TypeRef::Value(inner, None) })
                }
                Shape::Bool => Atom::Scalar(Scalar::Boolean),
                Shape::String | Shape::Bytes => Atom::Scalar(Scalar::String),
                Shape::Any => Atom::Any { whole: false, form: None },
                Shape::Special(special) => of_special(special),
                _ => Atom::Scalar(Scalar::Numeric),
            },
        }
    }
}

fn custom_atom<'f>(schema: Schema, merge_schema: &'f MergeSchema) -> Atom<'f> {
    match (merge_schema.scalar(), merge_schema.value_type) {
        (Some(scalar), _) => Atom::Scalar(scalar),
        (_, MergeType::BuiltIn(id)) => Atom::Map(Map::of_struct(schema, id, None)),
        (_, MergeType::List) => Atom::List(List::from_schema(merge_schema)),
        (_, MergeType::Map) => Atom::Map(Map::from_schema(merge_schema)),
        _ => Atom::Any { whole: false, form: Some(merge_schema) },
    }
}

fn of_special<'f>(special: Special) -> Atom<'f> {
    match special {
        Special::Duration => Atom::Scalar(Scalar::String),
        Special::Time | Special::MicroTime | Special::Quantity | Special::IntOrString => {
            Atom::Scalar(Scalar::Untyped)
        }
        Special::RawExtension => Atom::Any { whole: true, form: None },
        Special::FieldsV1 => {
            Atom::Map(Map { atomic: false, fields: Fields::None, entries: TypeRef::Deduced })
        }
        _ => Atom::Any { whole: false, form: None },
    }
}

impl<'f> ElementRelationship<'f> {
    fn of(field: Option<&'static Field>) -> ElementRelationship<'f> {
        match field {
            Some(field) if field.is_set() => ElementRelationship::Set,
            Some(field) if field.is_keyed() => {
                ElementRelationship::Keyed(Keys::Text(field.rule("keys").unwrap_or_default()))
            }
            _ => ElementRelationship::Atomic,
        }
    }
}

impl<'f> Map<'f> {
    fn from_schema(merge_schema: &'f MergeSchema) -> Map<'f> {
        let entries = match &merge_schema.entries {
            MapValues::None => TypeRef::Unknown,
            MapValues::Any => TypeRef::Deduced,
            MapValues::Schema(merge_schema) => TypeRef::Custom(merge_schema),
        };
        Map { atomic: merge_schema.atomic, fields: Fields::Custom(merge_schema), entries }
    }

    fn of_struct(schema: Schema, id: TypeId, field: Option<&'static Field>) -> Map<'f> {
        let known = schema.table().type_of(id);
        let atomic = field.and_then(Field::is_atomic).unwrap_or(known.is_atomic);
        // A struct without declared fields accepts any.
        let entries = if known.is_open || schema.members(id).next().is_none() {
            TypeRef::Deduced
        } else {
            TypeRef::Unknown
        };
        Map { atomic, fields: Fields::Struct(id), entries }
    }

    /// The type of a field or entry, and whether it is a declared field.
    pub(super) fn at(&self, schema: Schema, name: &str) -> (TypeRef<'f>, bool) {
        let field = match self.fields {
            Fields::None => None,
            Fields::Struct(id) => {
                schema.member(id, name).map(|field| TypeRef::Value(field.shape, Some(field)))
            }
            Fields::Custom(merge_schema) => merge_schema.field(name).map(TypeRef::Custom),
        };
        field.map_or((self.entries, false), |type_ref| (type_ref, true))
    }
}

impl<'f> Atom<'f> {
    /// Resolves `Any` by the value; an absent value counts as a map.
    pub(super) fn deduce(self, value: Option<&Value>) -> Atom<'f> {
        let Atom::Any { whole, form: merge_schema } = self else { return self };
        let inner = if whole { TypeRef::UntypedAtomic } else { TypeRef::Deduced };
        match value {
            None | Some(Value::Null | Value::Object(_)) => match merge_schema {
                Some(merge_schema) => Atom::Map(Map::from_schema(merge_schema)),
                None => Atom::Map(Map { atomic: whole, fields: Fields::None, entries: inner }),
            },
            Some(Value::List(_)) if merge_schema.is_some() => {
                Atom::List(List::from_schema(merge_schema.expect("it is there")))
            }
            Some(Value::List(_)) => {
                Atom::List(List { relation: ElementRelationship::Atomic, element: TypeRef::UntypedAtomic })
            }
            Some(_) => Atom::Scalar(Scalar::Untyped),
        }
    }

    /// Whether both are scalars, lists or maps.
    pub(super) fn is_like(&self, other: &Atom) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }
}

impl<'f> List<'f> {
    fn from_schema(merge_schema: &'f MergeSchema) -> List<'f> {
        let relation = match &merge_schema.list_type {
            MergeListType::Atomic => ElementRelationship::Atomic,
            MergeListType::Set => ElementRelationship::Set,
            MergeListType::Map(names) => ElementRelationship::Keyed(Keys::List(names)),
        };
        List {
            relation,
            element: merge_schema.items.as_deref().map_or(TypeRef::UntypedAtomic, TypeRef::Custom),
        }
    }

    /// The path element that identifies a list item.
    ///
    /// # Errors
    /// The item has no valid key.
    pub(super) fn element(&self, schema: Schema, value: &Value) -> Result<PathElement, String> {
        match self.relation {
            ElementRelationship::Atomic => Err("invalid indexing of non-associative list".to_owned()),
            ElementRelationship::Keyed(keys) => self.keyed(schema, keys, value),
            ElementRelationship::Set => match value {
                Value::Object(_) => {
                    Err("associative list without keys has an element that's a map type".to_owned())
                }
                Value::List(_) => Err("not supported: associative list with lists as elements".to_owned()),
                Value::Null => {
                    Err("associative list without keys has an element that's an explicit null".to_owned())
                }
                value => Ok(PathElement::Value(value.clone())),
            },
        }
    }

    fn keyed(&self, schema: Schema, keys: Keys, value: &Value) -> Result<PathElement, String> {
        let map = match value {
            Value::Object(map) => map,
            Value::Null => return Err("associative list with keys may not have a null element".to_owned()),
            _ => return Err("associative list with keys may not have non-map elements".to_owned()),
        };
        let mut key = Vec::with_capacity(1);
        for name in keys.names() {
            let value = map.get(&name).cloned().or_else(|| self.default_of(schema, &name));
            key.extend(value.map(|value| (name, value)));
        }
        if key.is_empty() {
            let keys: Vec<_> = keys.names().map(|name| keelson_schema::go::quoted(&name)).collect();
            let why = "associative list with keys has an element that omits all key fields";
            let more = "(and doesn't have default values for any key fields)";
            return Err(format!("{why} [{}] {more}", keys.join(" ")));
        }
        key.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(PathElement::Key(key))
    }

    /// The default of an omitted key field.
    fn default_of(&self, schema: Schema, name: &str) -> Option<Value> {
        let Atom::Map(map) = self.element.atom(schema) else { return None };
        let (shape, field) = match map.at(schema, name) {
            (TypeRef::Value(shape, Some(field)), true) => (shape, field),
            (TypeRef::Custom(merge_schema), true) => return merge_schema.default.clone(),
            _ => return None,
        };
        if let Some(text) = field.rule("default") {
            return keelson_schema::json::decode_any(&bytes::Bytes::from_static(text.as_bytes())).ok();
        }
        // A field without `omitempty` defaults to its zero value.
        match schema.table().shape(shape) {
            _ if field.omits_empty() => None,
            Shape::String => Some(Value::from("")),
            Shape::Bool => Some(Value::Bool(false)),
            Shape::Int32 | Shape::Int64 | Shape::Uint32 => Some(Value::Int(0)),
            _ => None,
        }
    }
}

/// Whether two optional values are the same.
pub(super) fn same(one: Option<&Value>, other: Option<&Value>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => equal(one, other),
        (one, other) => one.is_none() == other.is_none(),
    }
}
