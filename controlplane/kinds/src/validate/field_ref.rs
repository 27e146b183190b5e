//! A field under validation: its path and its value.
//!
//! # Invariants
//! - A path is a chain of references on the stack, formatted only for an error.
//! - A field that is absent reads as Go's zero value.
//!
//! Source: k8s.io/apimachinery `util/validation/field/path.go`.

use std::fmt;

use keelson_schema::special::time::{self, Precision};
use keelson_schema::{Object, Value};

/// A field path.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Path<'p> {
    /// The object itself.
    Root,
    /// A field of a struct.
    Name(&'p Path<'p>, &'p str),
    /// An item of a list.
    Index(&'p Path<'p>, usize),
    /// An entry of a map.
    Key(&'p Path<'p>, &'p str),
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Path::Root => Ok(()),
            Path::Name(Path::Root, name) => out.write_str(name),
            Path::Name(parent, name) => write!(out, "{parent}.{name}"),
            Path::Index(parent, at) => write!(out, "{parent}[{at}]"),
            Path::Key(parent, key) => write!(out, "{parent}[{key}]"),
        }
    }
}

/// A field: its path, and its value if it has one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FieldRef<'p, 'v> {
    pub(crate) path: Path<'p>,
    pub(crate) value: Option<&'v Value>,
}

impl<'v> FieldRef<'_, 'v> {
    /// The field of a struct.
    pub(crate) fn get<'q>(&'q self, name: &'q str) -> FieldRef<'q, 'v> {
        FieldRef {
            path: Path::Name(&self.path, name),
            value: self.object().and_then(|object| object.get(name)),
        }
    }

    /// `value` under the child path `name`: the paths in upstream's errors are not always those of the fields.
    pub(crate) fn named<'q>(&'q self, name: &'q str, value: Option<&'v Value>) -> FieldRef<'q, 'v> {
        FieldRef { path: Path::Name(&self.path, name), value }
    }

    /// The entry of a map.
    pub(crate) fn key<'q>(&'q self, key: &'q str) -> FieldRef<'q, 'v> {
        FieldRef { path: Path::Key(&self.path, key), value: self.object().and_then(|object| object.get(key)) }
    }

    /// An item of the list, which may be one that is not there.
    pub(crate) fn index(&self, at: usize) -> FieldRef<'_, 'v> {
        FieldRef { path: Path::Index(&self.path, at), value: self.list().get(at) }
    }

    /// The items of the list.
    pub(crate) fn items(&self) -> impl Iterator<Item = FieldRef<'_, 'v>> {
        (0..self.list().len()).map(|at| self.index(at))
    }

    /// The entries of the map, sorted by key; upstream's order is random.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&'v str, FieldRef<'_, 'v>)> {
        let entries = self.object().into_iter().flat_map(Object::iter);
        entries.map(|(key, value)| {
            let key = key.as_str();
            (key, FieldRef { path: Path::Key(&self.path, key), value: Some(value) })
        })
    }

    /// The struct or map.
    pub(crate) fn object(&self) -> Option<&'v Object> {
        self.value?.as_object()
    }

    /// The list; an absent one is empty.
    pub(crate) fn list(&self) -> &'v [Value] {
        match self.value {
            Some(Value::List(items)) => items,
            _ => &[],
        }
    }

    /// The strings of the list.
    pub(crate) fn strings(&self) -> impl Iterator<Item = &'v str> + use<'v> {
        self.list().iter().map(|item| item.as_str().unwrap_or_default())
    }

    /// Whether the field holds something; for a field behind a pointer, whether it is set.
    pub(crate) fn is_set(&self) -> bool {
        !matches!(self.value, None | Some(Value::Null))
    }

    /// The string.
    pub(crate) fn str(&self) -> &'v str {
        self.value.and_then(Value::as_str).unwrap_or_default()
    }

    /// The string behind a pointer.
    pub(crate) fn str_if_set(&self) -> Option<&'v str> {
        self.value?.as_str()
    }

    /// The time, in seconds since 1970, if there is one.
    pub(crate) fn seconds(&self) -> Option<i64> {
        time::parse(self.str_if_set()?, Precision::Second).map(|instant| instant.seconds).ok()
    }

    /// The number.
    pub(crate) fn number(&self) -> i64 {
        self.number_if_set().unwrap_or_default()
    }

    /// The number behind a pointer.
    pub(crate) fn number_if_set(&self) -> Option<i64> {
        self.value?.as_i64()
    }

    /// The boolean.
    pub(crate) fn flag(&self) -> bool {
        self.flag_if_set().unwrap_or_default()
    }

    /// The boolean behind a pointer.
    pub(crate) fn flag_if_set(&self) -> Option<bool> {
        self.value?.as_bool()
    }

    /// How many items, entries or bytes there are.
    pub(crate) fn len(&self) -> usize {
        match self.value {
            Some(Value::List(items)) => items.len(),
            Some(Value::Object(object)) => object.len(),
            Some(Value::String(text)) => text.len(),
            Some(Value::Bytes(bytes) | Value::Raw(bytes)) => bytes.len(),
            _ => 0,
        }
    }

    /// Whether there is nothing in it.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
