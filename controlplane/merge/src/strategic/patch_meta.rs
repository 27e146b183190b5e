//! Looks up a field's patch strategy and merge key.
//!
//! Source: k8s.io/apimachinery `util/strategicpatch/meta.go`, `third_party/forked/golang/json/fields.go`.

use std::cell::Cell;

use keelson_schema::Schema;
use keelson_schema::table::{Field, Shape, ShapeId, TypeId};

use super::PatchError;

/// Limit on the entries and elements that one patch visits: more than the largest object and patch have. Patch elements
/// can share a key, and each is then merged with the whole original element.
pub(super) const STEPS_MAX: usize = 1 << 21;

/// The type of a map in the patch.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    kind: Kind,
    steps_left: &'a Cell<usize>,
}

#[derive(Clone, Copy)]
enum Kind {
    /// A struct, whose fields have patch strategies.
    Struct(Schema, TypeId),
    /// Anything else, by its Go kind: its entries are scalars, or cannot be merged.
    Other(&'static str),
}

/// How a field merges.
pub(super) struct PatchMeta {
    /// The patch strategy `replace`.
    pub(super) replaces: bool,
    /// The patch strategy `merge`.
    pub(super) merges: bool,
    /// The merge key; empty for lists of scalars.
    pub(super) key: &'static str,
}

impl<'a> Target<'a> {
    /// An object of type `id`.
    pub(super) fn new(schema: Schema, id: TypeId, steps_left: &'a Cell<usize>) -> Target<'a> {
        Target { kind: Kind::Struct(schema, id), steps_left }
    }

    /// Counts visited entries against the limit.
    pub(super) fn step(self, count: usize) -> Result<(), PatchError> {
        let left = self.steps_left.get().checked_sub(count);
        self.steps_left.set(left.ok_or(PatchError::Unsupported("patch merges too many list elements"))?);
        Ok(())
    }

    /// The Go kind.
    pub(super) fn name(self) -> &'static str {
        match self.kind {
            Kind::Struct(..) => "struct",
            Kind::Other(kind) => kind,
        }
    }

    /// The type of a field, and how it merges.
    pub(super) fn field(self, name: &str) -> Result<(Target<'a>, PatchMeta), PatchError> {
        let (schema, field) = self.find(name)?;
        Ok((Target { kind: Kind::of(schema, field.shape), ..self }, PatchMeta::of(field)))
    }

    /// The type of the elements of a list, and how it merges.
    pub(super) fn elements(self, name: &str) -> Result<(Target<'a>, PatchMeta), PatchError> {
        let (schema, field) = self.find(name)?;
        let table = schema.table();
        let mut shape = table.shape(field.shape);
        while let Shape::Pointer(inner) | Shape::Wrapped(inner) = shape {
            shape = table.shape(inner);
        }
        match shape {
            Shape::List(inner) if matches!(table.shape(inner), Shape::List(_)) => {
                Err(PatchError::Other("unexpected slice of slice".to_owned()))
            }
            Shape::List(inner) => {
                Ok((Target { kind: Kind::of(schema, inner), ..self }, PatchMeta::of(field)))
            }
            _ => Err(PatchError::Other(format!("expected slice or array type, but got: {}", self.name()))),
        }
    }

    fn find(self, name: &str) -> Result<(Schema, &'static Field), PatchError> {
        let Kind::Struct(schema, id) = self.kind else {
            let why = "merging an object in json but data type is not struct, instead is";
            return Err(PatchError::Other(format!("{why}: {}", self.name())));
        };
        let folded = || {
            let same = |field: &&Field| field.name.eq_ignore_ascii_case(name);
            schema.members(id).map(|(field, _)| field).find(same)
        };
        schema.member(id, name).or_else(folded).map(|field| (schema, field)).ok_or_else(|| {
            let (structure, name) = (schema.table().type_of(id).name, keelson_schema::go::quoted(name));
            PatchError::Other(format!(
                "unable to find api field in struct {structure} for the json field {name}"
            ))
        })
    }
}

impl Kind {
    fn of(schema: Schema, id: ShapeId) -> Kind {
        match schema.table().shape(id) {
            Shape::Pointer(inner) => Kind::of(schema, inner),
            Shape::Struct(id) => Kind::Struct(schema, id),
            Shape::Map(_) => Kind::Other("map"),
            Shape::List(_) | Shape::Wrapped(_) | Shape::Bytes => Kind::Other("slice"),
            Shape::Special(_) => Kind::Other("struct"),
            Shape::String => Kind::Other("string"),
            _ => Kind::Other("interface"),
        }
    }
}

impl PatchMeta {
    fn of(field: &'static Field) -> PatchMeta {
        let mut words =
            field.rule("patch").unwrap_or_default().split(',').filter(|word| *word != "retainKeys");
        let word = words.next().unwrap_or_default();
        let key = field.rule("key").unwrap_or_default();
        PatchMeta { replaces: word == "replace", merges: word == "merge", key }
    }
}
