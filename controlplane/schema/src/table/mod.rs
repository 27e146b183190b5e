//! The table of Kubernetes types, fields and resources, read once from the text beside this crate.
//!
//! # Invariants
//! - Immutable after the first use.
//! - A name is a slice of the embedded text, never a copy.
//! - Entries are filtered by [`MinorRange`], so the three minors share one table.
//!
//! Source: the struct tags of k8s.io/api, written as text by `controlplane/schema/generate`.

mod embedded;
mod flatten;
mod go_type;
pub mod groups;
mod kinds;
mod openapi;
mod parse;
mod view;

use std::sync::OnceLock;

use hashbrown::HashMap;

pub use kinds::Resource;
pub use parse::ParseError;
pub use view::Schema;

use crate::special::Special;

/// Position of a type in `Table::types`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TypeId(pub(crate) u16);

/// Position of a shape in `Table::shapes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ShapeId(pub(crate) u16);

/// A minor version of Kubernetes: 37 is 1.37.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Minor(pub u8);

impl Minor {
    /// The newest minor the table knows.
    pub const CURRENT: Minor = Minor(37);
    /// The oldest minor the table knows.
    pub const OLDEST: Minor = Minor(35);
}

/// The minors in which an entry exists, both ends inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MinorRange {
    pub(crate) first: u8,
    pub(crate) last: u8,
}

impl MinorRange {
    pub(crate) const ALWAYS: MinorRange = MinorRange { first: 0, last: u8::MAX };

    /// Whether `minor` is in the range.
    pub fn contains(self, minor: Minor) -> bool {
        (self.first..=self.last).contains(&minor.0)
    }
}

/// The outermost level of a Go type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Shape {
    /// `bool`.
    Bool,
    /// `int32`, and `int` where a struct of the API has it.
    Int32,
    /// `int64`.
    Int64,
    /// `uint8`, only inside error texts of byte slices.
    Uint8,
    /// `uint32`.
    Uint32,
    /// `uint64`.
    Uint64,
    /// `float64`.
    Float64,
    /// `string`, and named string types.
    String,
    /// `[]byte`.
    Bytes,
    /// Any JSON: Go's empty interface.
    Any,
    /// A struct.
    Struct(TypeId),
    /// A type with custom marshalling.
    Special(Special),
    /// A list in JSON, a message with the field `items = 1` in protobuf; the shape of the list.
    Wrapped(ShapeId),
    /// A pointer.
    Pointer(ShapeId),
    /// A slice.
    List(ShapeId),
    /// A map with string keys; the shape of its values.
    Map(ShapeId),
}

/// A shape with its names: error texts print them.
#[derive(Debug)]
pub struct NamedShape {
    /// The shape.
    pub shape: Shape,
    /// How the table writes it.
    pub(crate) written: &'static str,
    /// The package it is written in.
    pub(crate) package: u16,
}

/// A Go package.
#[derive(Debug)]
pub struct Package {
    /// `core.v1`.
    pub name: &'static str,
    /// `io.k8s.api.core.v1`: the protobuf package, and the prefix of OpenAPI names.
    pub model: &'static str,
    /// Group and version where the package is one.
    pub group_version: Option<(&'static str, &'static str)>,
}

/// A struct.
#[derive(Debug)]
pub struct Type {
    /// `PodSpec`.
    pub name: &'static str,
    pub(crate) package: u16,
    /// Whether it embeds TypeMeta, so that kind and apiVersion are its first fields.
    pub is_kind: bool,
    /// Whether it is atomic for server-side apply.
    pub is_atomic: bool,
    /// Whether it accepts undeclared fields, which hold any JSON.
    pub is_open: bool,
    pub(crate) fields: (u32, u32),
    pub(crate) members: (u32, u32),
    pub(crate) numbered: (u32, u32),
    /// Bit set of the members that JSON emits even if unset; all bits for more than 64 members.
    pub(crate) always_emitted: u64,
    pub(crate) since: MinorRange,
    /// The rest of its line: `union`, `struct=atomic`.
    pub markers: &'static str,
}

/// A field of a struct, as declared.
#[derive(Debug)]
pub struct Field {
    /// Its name in JSON; `-` if it is embedded.
    pub name: &'static str,
    /// Its name in Go where the table gives one.
    pub(crate) go: Option<&'static str>,
    /// Its number in protobuf; 0 if it is not in protobuf.
    pub number: u32,
    /// Its type.
    pub shape: ShapeId,
    pub(crate) flags: u16,
    /// The minors that have it.
    pub since: MinorRange,
    /// The markers that codecs do not need: patch strategy, list and map type, default.
    pub rules: &'static str,
}

impl Field {
    pub(crate) const OMIT_EMPTY: u16 = 1;
    pub(crate) const OMIT_ZERO: u16 = 2;
    pub(crate) const INLINE: u16 = 4;
    pub(crate) const OPTIONAL: u16 = 8;
    pub(crate) const REQUIRED: u16 = 16;
    pub(crate) const SET: u16 = 32;
    pub(crate) const KEYED: u16 = 64;
    pub(crate) const ATOMIC: u16 = 128;
    pub(crate) const GRANULAR: u16 = 256;

    /// Left out of JSON when it is Go's empty value.
    pub fn omits_empty(&self) -> bool {
        self.flags & Self::OMIT_EMPTY != 0
    }

    /// Left out of JSON when it is Go's zero value.
    pub fn omits_zero(&self) -> bool {
        self.flags & Self::OMIT_ZERO != 0
    }

    /// An embedded struct: its JSON fields belong to the parent.
    pub fn is_inline(&self) -> bool {
        self.flags & Self::INLINE != 0
    }

    /// Marked optional in the API's documentation.
    pub fn is_optional(&self) -> bool {
        self.flags & Self::OPTIONAL != 0
    }

    /// Marked required in the API's documentation.
    pub fn is_required(&self) -> bool {
        self.flags & Self::REQUIRED != 0
    }

    /// Its name in Go: where the table gives none, the JSON name with a capital letter.
    pub fn go_name(&self) -> String {
        let (first, rest) = self.name.split_at(self.name.chars().next().map_or(0, char::len_utf8));
        self.go.map_or_else(|| first.to_uppercase() + rest, str::to_owned)
    }

    /// Whether the list type is `set`.
    pub fn is_set(&self) -> bool {
        self.flags & Self::SET != 0
    }

    /// Whether the list type is `map`; the rule `keys` has the key fields.
    pub fn is_keyed(&self) -> bool {
        self.flags & Self::KEYED != 0
    }

    /// Whether the field marks its map or struct atomic or granular; none leaves it to the type.
    pub fn is_atomic(&self) -> Option<bool> {
        match self.flags & (Self::ATOMIC | Self::GRANULAR) {
            0 => None,
            flags => Some(flags & Self::ATOMIC != 0),
        }
    }

    /// The value of `word=` in the line, such as `patch`, `key`, `list`, `keys`, `map` or `default`.
    pub fn rule(&self, word: &str) -> Option<&'static str> {
        self.rules.split_ascii_whitespace().find_map(|rule| rule.strip_prefix(word)?.strip_prefix('='))
    }
}

/// A JSON field of a struct after the embedded ones have been put in their places, in Go's order.
#[derive(Debug, Clone, Copy)]
pub struct Member {
    pub(crate) field: u32,
    /// The embedded field it came through, as a position in `Table::fields`; none for the struct's own.
    pub(crate) embedded_in: Option<u32>,
}

/// A field that is in protobuf.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ProtoField {
    pub(crate) field: u32,
    /// Its position in the members of its struct; of an embedded struct that of its first member.
    pub(crate) member: u16,
}

/// The table: every type of every package, and every resource.
#[derive(Debug)]
pub struct Table {
    pub(crate) packages: Vec<Package>,
    pub(crate) types: Vec<Type>,
    pub(crate) fields: Vec<Field>,
    pub(crate) members: Vec<Member>,
    /// The fields of a type that are in protobuf, by ascending number.
    pub(crate) proto_fields: Vec<ProtoField>,
    pub(crate) shapes: Vec<NamedShape>,
    pub(crate) by_name: HashMap<(u16, &'static str), TypeId>,
    pub(crate) by_group_version: HashMap<(&'static str, &'static str), u16>,
    pub(crate) enums: Vec<(u16, &'static str, &'static str)>,
    pub(crate) resources: Vec<Resource>,
    pub(crate) meta: u16,
    pub(crate) unstructured: TypeId,
    pub(crate) strings: ShapeId,
    pub(crate) uint8: ShapeId,
    /// `JSONSchemaProps` and a list of them, for each package that has the type.
    pub(crate) schemas: Vec<(u16, ShapeId, ShapeId)>,
}

impl Table {
    /// The table of this build, read from the embedded text at the first call.
    ///
    /// # Panics
    /// If the embedded text is malformed; a test of this crate reads all of it.
    pub fn get() -> &'static Table {
        static TABLE: OnceLock<Table> = OnceLock::new();
        TABLE.get_or_init(|| match Table::read() {
            Ok(table) => table,
            Err(error) => panic!("the embedded schema is malformed: {error}"),
        })
    }

    /// Reads the embedded text: what [`Table::get`] does once.
    ///
    /// # Errors
    /// The line that cannot be read.
    pub fn read() -> Result<Table, ParseError> {
        let packages: Vec<_> = embedded::TYPES.iter().copied().chain([embedded::UNSTRUCTURED]).collect();
        parse::table(&packages, embedded::KINDS)
    }

    /// The type at a position.
    pub fn type_of(&self, id: TypeId) -> &Type {
        &self.types[id.0 as usize]
    }

    /// The package of a type.
    pub fn package_of(&self, id: TypeId) -> &Package {
        &self.packages[self.type_of(id).package as usize]
    }

    /// The shape at a position.
    pub fn shape(&self, id: ShapeId) -> Shape {
        self.shapes[id.0 as usize].shape
    }

    /// The declared fields of a type.
    pub fn fields(&self, id: TypeId) -> &[Field] {
        let (from, to) = self.type_of(id).fields;
        &self.fields[from as usize..to as usize]
    }

    /// The JSON fields of a type in the order of its Go struct.
    pub fn members(&self, id: TypeId) -> &[Member] {
        let (from, to) = self.type_of(id).members;
        &self.members[from as usize..to as usize]
    }

    /// The Go names of the embedded fields that lead to a member; empty for the struct's own fields.
    pub(crate) fn embedded(&self, id: TypeId, member: Member) -> Vec<&'static str> {
        fn search(table: &Table, id: TypeId, wanted: u32, path: &mut Vec<&'static str>) -> bool {
            let (from, to) = table.type_of(id).fields;
            (from..to).any(|at| {
                let field = &table.fields[at as usize];
                if at == wanted {
                    if !field.is_inline() && field.number == 0 && field.go == Some("TypeMeta") {
                        path.push("TypeMeta");
                    }
                    return true;
                }
                let (true, Shape::Struct(inner)) = (field.is_inline(), table.shape(field.shape)) else {
                    return false;
                };
                path.push(field.go.unwrap_or(table.type_of(inner).name));
                let found = search(table, inner, wanted, path);
                if !found {
                    path.pop();
                }
                found
            })
        }
        let mut path = Vec::new();
        search(self, id, member.field, &mut path);
        path
    }

    /// The field a member stands for.
    pub fn field(&self, member: Member) -> &Field {
        &self.fields[member.field as usize]
    }

    pub(crate) fn proto_fields(&self, id: TypeId) -> &[ProtoField] {
        let (from, to) = self.type_of(id).numbered;
        &self.proto_fields[from as usize..to as usize]
    }

    /// The shapes of `JSONSchemaProps` and of a list of them, of the package in which a shape is written.
    pub fn json_schema_shapes(&self, id: ShapeId) -> (ShapeId, ShapeId) {
        let package = self.shapes[id.0 as usize].package;
        let found = self.schemas.iter().find(|known| known.0 == package).or(self.schemas.first());
        found.map_or((self.strings, self.strings), |&(_, one, many)| (one, many))
    }

    /// A type by package (`core.v1`) and name.
    pub fn type_by_name(&self, package: &str, name: &str) -> Option<TypeId> {
        let package = self.packages.iter().position(|known| known.name == package)?;
        self.by_name.get(&(package as u16, name)).copied()
    }

    /// The type of custom resources' objects: metadata, and any JSON beside it.
    pub fn unstructured(&self) -> TypeId {
        self.unstructured
    }

    /// All types that are kinds, with the group and version they belong to.
    pub fn kinds(&self) -> impl Iterator<Item = (&'static str, &'static str, TypeId)> {
        self.types.iter().enumerate().filter(|(_, known)| known.is_kind).filter_map(|(at, known)| {
            let (group, version) = self.packages[known.package as usize].group_version?;
            Some((group, version, TypeId(at as u16)))
        })
    }
}

impl Table {
    fn kind_in(&self, package: u16, kind: &str) -> Option<TypeId> {
        self.by_name.get(&(package, kind)).copied().filter(|&id| self.type_of(id).is_kind)
    }
}

#[cfg(test)]
mod tests;
