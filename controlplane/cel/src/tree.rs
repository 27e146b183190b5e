//! API objects as CEL values: a view of the tree that matches the object's JSON.
//!
//! # Invariants
//! - Fields are converted on access only.
//! - A field is present if its JSON would show it, also where the tree leaves Go's zero value out.
//!
//! Source: k8s.io/apiserver, pkg/cel/common/valuesschemalesstyped.go, valuesunstructured.go.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use keelson_schema::go::quoted;
use keelson_schema::special::Special;
use keelson_schema::table::{Shape, ShapeId, TypeId};
use keelson_schema::{Object, Schema, Text, Value as Tree, json};

use crate::decl_type::{DeclType, ListSemantics};
use crate::map::Map;
use crate::value::{EvalError, List, Value};

/// The type of a container's entries.
#[derive(Clone, Copy, Debug)]
enum ContentType<'a> {
    /// The fields of a struct.
    Struct(TypeId),
    /// Entries of a map or elements of a list, all alike.
    Each(ShapeId),
    /// Untyped JSON.
    Untyped,
    /// Typed by a CRD's schema.
    Declared(&'a DeclType),
}

/// The fields of an object.
#[derive(Clone, Copy, Debug)]
pub struct Fields<'a> {
    object: &'a Object,
    of: ContentType<'a>,
}

/// The elements of a list in an object.
#[derive(Clone, Copy, Debug)]
pub struct Items<'a> {
    items: &'a [Tree],
    of: ContentType<'a>,
}

impl<'a> Value<'a> {
    /// An object of a type that the schema has.
    pub fn object(of: TypeId, object: &'a Object) -> Value<'a> {
        Value::Map(Map::Tree(Fields { object, of: ContentType::Struct(of) }))
    }

    /// An object that the schema does not know.
    pub fn untyped(object: &'a Object) -> Value<'a> {
        Value::Map(Map::Tree(Fields { object, of: ContentType::Untyped }))
    }

    /// Copies a temporary tree, which cannot be borrowed.
    fn owned(tree: &Tree) -> Value<'a> {
        match tree {
            Tree::List(items) => Value::list(items.iter().map(Value::owned).collect()),
            Tree::Object(object) => {
                let entries =
                    object.iter().map(|(name, value)| (Value::String(name.clone()), Value::owned(value)));
                Value::Map(Map::from_entries(entries))
            }
            scalar => scalar_of(scalar),
        }
    }
}

fn scalar_of<'a>(tree: &Tree) -> Value<'a> {
    match tree {
        Tree::Bool(value) => Value::Bool(*value),
        Tree::Int(number) => Value::Int(*number),
        Tree::Uint(number) => i64::try_from(*number).map_or(Value::Double(*number as f64), Value::Int),
        Tree::Float(number) => Value::Double(*number),
        Tree::String(text) => Value::String(text.clone()),
        Tree::Bytes(bytes) => Value::string(BASE64_STANDARD.encode(bytes)),
        Tree::Raw(raw) => json::decode_any(raw).map_or(Value::Null, |tree| Value::owned(&tree)),
        Tree::Null | Tree::List(_) | Tree::Object(_) => Value::Null,
    }
}

/// A value without a type.
pub(crate) fn anything(tree: &Tree) -> Value<'_> {
    match tree {
        Tree::List(items) => Value::List(List::Tree(Items { items, of: ContentType::Untyped })),
        Tree::Object(object) => Value::untyped(object),
        scalar => scalar_of(scalar),
    }
}

/// A value of a shape; a missing one is Go's zero value.
fn shaped<'a>(id: ShapeId, tree: Option<&'a Tree>) -> Value<'a> {
    static NONE: std::sync::LazyLock<Object> = std::sync::LazyLock::new(Object::new);
    let table = Schema::current().table();
    let shape = table.shape(id);
    match (shape, tree.filter(|tree| **tree != Tree::Null)) {
        (Shape::Pointer(inner) | Shape::Wrapped(inner), Some(tree)) => shaped(inner, Some(tree)),
        (Shape::Struct(of), Some(Tree::Object(object))) => Value::object(of, object),
        (Shape::Struct(of), None) => Value::object(of, &NONE),
        (Shape::List(inner), Some(Tree::List(items))) => {
            Value::List(List::Tree(Items { items, of: ContentType::Each(inner) }))
        }
        (Shape::Map(inner), Some(Tree::Object(object))) => {
            Value::Map(Map::Tree(Fields { object, of: ContentType::Each(inner) }))
        }
        (Shape::Float64, Some(Tree::Int(number))) => Value::Double(*number as f64),
        (_, Some(tree)) => anything(tree),
        (Shape::Bool, None) => Value::Bool(false),
        (Shape::Float64, None) => Value::Double(0.0),
        (Shape::String, None) => Value::String(Text::default()),
        (Shape::Int32 | Shape::Int64 | Shape::Uint8 | Shape::Uint32 | Shape::Uint64, None) => Value::Int(0),
        (Shape::Special(Special::IntOrString), None) => Value::Int(0),
        (Shape::Special(Special::Quantity), None) => Value::string("0"),
        (Shape::Special(Special::Duration), None) => Value::string("0s"),
        _ => Value::Null,
    }
}

impl<'a> Fields<'a> {
    /// The fields of an object in a custom resource.
    pub(crate) fn declared(object: &'a Object, declared: &'a DeclType) -> Fields<'a> {
        Fields { object, of: ContentType::Declared(declared) }
    }

    /// Equality by the CRD's schema; none for other objects.
    pub(crate) fn equals(&self, other: &Fields<'a>) -> Option<Result<bool, EvalError>> {
        match (self.of, other.of) {
            (ContentType::Declared(declared), ContentType::Declared(_)) => {
                Some(declared.objects_equal(self.object, other.object))
            }
            _ => None,
        }
    }

    /// Whether a non-string key is an error.
    pub(crate) fn is_typed(&self) -> bool {
        !matches!(self.of, ContentType::Untyped | ContentType::Declared(_))
    }

    pub(crate) fn get(&self, name: &str) -> Option<Value<'a>> {
        let tree = self.object.get(name);
        match self.of {
            ContentType::Untyped => tree.map(anything),
            ContentType::Declared(declared) => Fields::declared_entry(self.object, declared, name),
            ContentType::Each(shape) => tree.map(|tree| shaped(shape, Some(tree))),
            ContentType::Struct(of) => {
                let schema = Schema::current();
                let field = schema.member(of, name)?;
                (!json::is_omitted(schema, field, tree)).then(|| shaped(field.shape, tree))
            }
        }
    }

    pub(crate) fn names(&self) -> Vec<Text> {
        match self.of {
            ContentType::Struct(of) => {
                let schema = Schema::current();
                let shown = schema.members(of).map(|(field, _)| field);
                let shown =
                    shown.filter(|field| !json::is_omitted(schema, field, self.object.get(field.name)));
                shown.map(|field| Text::fixed(field.name)).collect()
            }
            _ => self.object.iter().map(|(name, _)| name.clone()).collect(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        match self.of {
            ContentType::Struct(_) => self.names().len(),
            _ => self.object.len(),
        }
    }
}

impl<'a> Items<'a> {
    /// The items of a list in a custom resource.
    pub(crate) fn declared(items: &'a [Tree], declared: &'a DeclType) -> Items<'a> {
        Items { items, of: ContentType::Declared(declared) }
    }

    pub(crate) fn is_declared(&self) -> bool {
        matches!(self.of, ContentType::Declared(_))
    }

    pub(crate) fn identity(&self) -> Option<&'a ListSemantics> {
        match self.of {
            ContentType::Declared(DeclType::List(_, identity)) if *identity != ListSemantics::Atomic => {
                Some(identity)
            }
            _ => None,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.items.len()
    }

    pub(crate) fn get(&self, at: usize) -> Option<Value<'a>> {
        let tree = self.items.get(at)?;
        Some(match self.of {
            ContentType::Each(shape) => shaped(shape, Some(tree)),
            ContentType::Declared(declared) => declared.item()?.value(tree),
            _ => anything(tree),
        })
    }
}

/// The type name errors of a mutation: each object literal must be named for its field path, `Object.spec` in the field
/// `spec` of an `Object`.
pub fn check_type_names(value: &Value<'_>) -> Option<String> {
    let mut found = Vec::new();
    let mut whole = |value: &Value<'_>| {
        if let Value::Object(object) = value {
            check_nested_type_names(value, &object.0, &mut found);
        }
    };
    match value {
        // The operations of a JSON patch, whose values may be rooted at any path.
        Value::List(operations) => operations.iter().for_each(|operation| {
            if let Value::Object(operation) = operation {
                operation.1.iter().for_each(|(_, value)| whole(value));
            }
        }),
        value => whole(value),
    }
    (!found.is_empty()).then(|| found.join("\n"))
}

fn check_nested_type_names(value: &Value<'_>, wanted: &str, found: &mut Vec<String>) {
    match value {
        Value::Object(object) => {
            if *object.0 != *wanted {
                let (named, wanted) = (quoted(&object.0), quoted(wanted));
                let why = "which matches field name path from root Object type";
                found.push(format!("unexpected type name {named}, expected {wanted}, {why}"));
            }
            for (name, value) in &object.1 {
                check_nested_type_names(value, &format!("{wanted}.{name}"), found);
            }
        }
        Value::List(list @ List::Owned(_)) => {
            list.iter().for_each(|one| check_nested_type_names(&one, wanted, found))
        }
        Value::Map(map @ Map::Owned(_)) => {
            map.entries().iter().for_each(|(_, one)| check_nested_type_names(one, wanted, found));
        }
        _ => {}
    }
}

/// Converts a value to unstructured; none if it has no JSON form.
pub fn to_tree(value: &Value<'_>) -> Option<Tree> {
    Some(match value {
        Value::Null => Tree::Null,
        Value::Bool(value) => Tree::Bool(*value),
        Value::Int(number) => Tree::Int(*number),
        Value::Uint(number) => i64::try_from(*number).map_or(Tree::Uint(*number), Tree::Int),
        Value::Double(number) => Tree::Float(*number),
        Value::String(text) => Tree::String(text.clone()),
        Value::Bytes(bytes) => Tree::String(BASE64_STANDARD.encode(bytes).into()),
        Value::Duration(_) | Value::Timestamp(_) => Tree::String(crate::functions::convert::to_text(value)?),
        Value::Quantity(quantity) => Tree::String(quantity.to_string().into()),
        Value::List(list) => Tree::List(list.iter().map(|one| to_tree(&one)).collect::<Option<_>>()?),
        Value::Map(map) => object_of(map.entries().iter().map(|(key, value)| Some((key.as_str()?, value))))?,
        Value::Object(object) => object_of(object.1.iter().map(|(name, value)| Some((&**name, value))))?,
        Value::Optional(Some(value)) => return to_tree(value),
        _ => return None,
    })
}

fn object_of<'v, 'a: 'v>(entries: impl Iterator<Item = Option<(&'v str, &'v Value<'a>)>>) -> Option<Tree> {
    let entries = entries.map(|entry| entry.and_then(|(name, value)| Some((name.into(), to_tree(value)?))));
    Some(Tree::Object(Object::from_entries(entries.collect::<Option<Vec<_>>>()?)))
}
