//! Decodes JSON into the tree of a type, as sigs.k8s.io/json decodes into a Go struct.
//!
//! # Invariants
//! - The syntax was checked, so the walk cannot run past the end.
//! - A duplicate field is decoded into the value the first one left, as Go does.
//! - The first type error fails the decoding; strict errors are reported only if there is none.
//!
//! Source: sigs.k8s.io/json, internal/golang/encoding/json/decode.go.

use std::borrow::Cow;

use bytes::Bytes;

use super::quote::unquote;
use super::scan::Scanner;
use super::{TREE_DEPTH_MAX, syntax};
use crate::go::quoted;
use crate::table::{Schema, Shape, ShapeId, TypeId};
use crate::{Object, Text, Value};

/// An object and its strict decoding errors.
#[derive(Debug, Default)]
pub struct Decoded {
    /// The object.
    pub object: Object,
    /// `unknown field "spec.foo"`, `duplicate field "spec.replicas"`, in the order of the text.
    pub strict: Vec<String>,
}

/// Decodes one object of type `id`. Strings share `data`.
///
/// # Errors
/// The text of Go's error: of the syntax, or of the first value that has the wrong type.
pub fn decode(schema: Schema, id: TypeId, data: &Bytes, strict: bool) -> Result<Decoded, String> {
    syntax::check(data)?;
    decode_checked(schema, id, data, strict)
}

/// Decodes an object whose syntax was checked.
pub(crate) fn decode_checked(
    schema: Schema,
    id: TypeId,
    data: &Bytes,
    strict: bool,
) -> Result<Decoded, String> {
    let mut decoder = Decoder::new(schema, data, strict);
    let at_top = Top { shape: Shape::Struct(id), id };
    match decoder.top(at_top) {
        Ok(value) => {
            if let Some(error) = decoder.saved_error {
                return Err(error.to_string());
            }
            let mut object = match value {
                Some(Value::Object(object)) => object,
                _ => Object::new(),
            };
            if decoder.unsorted {
                schema.sort_maps(id, &mut object);
            }
            Ok(Decoded { object, strict: decoder.strict_errors })
        }
        Err(fault) => Err(decoder.in_context(fault).to_string()),
    }
}

struct Top {
    shape: Shape,
    id: TypeId,
}

/// A decoding error, either returned at once or saved until the end.
#[derive(Debug, Clone)]
pub(crate) enum UnmarshalError {
    /// A value of the wrong type.
    Type { value: String, go_type: String, structure: String, field: String },
    /// Any other message.
    Other(String),
}

impl std::fmt::Display for UnmarshalError {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            UnmarshalError::Type { value, go_type, structure, field }
                if structure.is_empty() && field.is_empty() =>
            {
                write!(out, "json: cannot unmarshal {value} into Go value of type {go_type}")
            }
            UnmarshalError::Type { value, go_type, structure, field } => {
                write!(
                    out,
                    "json: cannot unmarshal {value} into Go struct field {structure}.{field} of type {go_type}"
                )
            }
            UnmarshalError::Other(text) => out.write_str(text),
        }
    }
}

/// Limit on the total size of a body's strict errors: each path can be as long as the body itself.
const STRICT_BYTES_MAX: usize = 1 << 20;

/// One element of the field path in a strict error.
pub(crate) enum PathElement<'a> {
    Key(Cow<'a, str>),
    Index(usize),
}

/// The state of one decoding.
pub(crate) struct Decoder<'a> {
    pub(crate) schema: Schema,
    pub(crate) shared: &'a Bytes,
    pub(crate) scan: Scanner<'a>,
    pub(crate) strict: bool,
    pub(crate) saved_error: Option<UnmarshalError>,
    strict_errors: Vec<String>,
    strict_bytes: usize,
    /// Whether a map field was duplicated, so that its entries are still to be sorted.
    pub(crate) unsorted: bool,
    pub(crate) path: Vec<PathElement<'a>>,
    structure: Option<TypeId>,
    fields: Vec<&'static str>,
    pub(crate) depth: usize,
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(schema: Schema, shared: &'a Bytes, strict: bool) -> Decoder<'a> {
        Decoder {
            schema,
            shared,
            scan: Scanner { data: shared, at: 0 },
            strict,
            saved_error: None,
            strict_errors: Vec::new(),
            strict_bytes: 0,
            unsorted: false,
            path: Vec::new(),
            structure: None,
            fields: Vec::new(),
            depth: 0,
        }
    }

    fn top(&mut self, top: Top) -> Result<Option<Value>, UnmarshalError> {
        match self.scan.peek() {
            b'{' => self.object(top.id, None),
            b'n' => Ok(None),
            _ => {
                let table = self.schema.table;
                debug_assert!(matches!(top.shape, Shape::Struct(_)));
                let value = self.scan.describe_value(false);
                let go_type = table.go_name(top.id);
                Err(UnmarshalError::Type { value, go_type, structure: String::new(), field: String::new() })
            }
        }
    }

    /// Decodes a value of a shape into `old`; none is Go's zero value.
    pub(crate) fn value(&mut self, id: ShapeId, old: Option<Value>) -> Result<Option<Value>, UnmarshalError> {
        let table = self.schema.table;
        let shape = table.shape(id);
        let byte = self.scan.peek();
        match shape {
            Shape::Pointer(inner) => {
                if byte == b'n' {
                    self.scan.skip();
                    return Ok(None);
                }
                let value = self.value(inner, old)?;
                Ok(Some(value.unwrap_or_else(|| table.zero(inner))))
            }
            Shape::Struct(inner) => match byte {
                b'{' => self.object(inner, old),
                b'n' => {
                    self.scan.skip();
                    Ok(old)
                }
                _ => self.mismatch(id, false),
            },
            Shape::Special(special) => self.special(id, special, old),
            Shape::List(inner) => self.list(id, inner, old),
            Shape::Wrapped(list) => match table.shape(list) {
                Shape::List(inner) => self.list(id, inner, old),
                _ => self.mismatch(id, false),
            },
            Shape::Map(inner) => self.map(id, inner, old),
            Shape::Bytes => self.bytes(id),
            Shape::Any => self.any(),
            Shape::String => match byte {
                b'"' => {
                    let text = self.string();
                    Ok((!text.is_empty()).then_some(Value::String(text)))
                }
                b'n' => self.keep(old),
                _ => self.mismatch(id, false),
            },
            Shape::Bool => match byte {
                b't' | b'f' => {
                    self.scan.skip();
                    Ok((byte == b't').then_some(Value::Bool(true)))
                }
                b'n' => self.keep(old),
                _ => self.mismatch(id, false),
            },
            Shape::Int32 | Shape::Int64 | Shape::Uint8 | Shape::Uint32 | Shape::Uint64 | Shape::Float64 => {
                match byte {
                    b'n' => self.keep(old),
                    b'-' | b'0'..=b'9' => self.number(id, shape),
                    _ => self.mismatch(id, false),
                }
            }
        }
    }

    fn keep(&mut self, old: Option<Value>) -> Result<Option<Value>, UnmarshalError> {
        self.scan.skip();
        Ok(old)
    }

    /// Records a type error and skips the value.
    pub(crate) fn mismatch(
        &mut self,
        id: ShapeId,
        number_wanted: bool,
    ) -> Result<Option<Value>, UnmarshalError> {
        let value = self.scan.describe_value(number_wanted);
        let go_type = self.schema.table.go_type(id);
        self.save(UnmarshalError::Type { value, go_type, structure: String::new(), field: String::new() });
        self.scan.skip();
        Ok(None)
    }

    pub(crate) fn save(&mut self, error: UnmarshalError) {
        if self.saved_error.is_none() {
            self.saved_error = Some(self.in_context(error));
        }
    }

    /// Adds the current field path to an error, replacing the struct that a nested decoding named.
    pub(crate) fn in_context(&self, error: UnmarshalError) -> UnmarshalError {
        match error {
            UnmarshalError::Type { value, go_type, field, structure } => {
                let Some(id) = self.structure else {
                    return UnmarshalError::Type { value, go_type, structure, field };
                };
                let structure = self.schema.table.type_of(id).name.to_owned();
                let mut path = self.fields.join(".");
                if !field.is_empty() {
                    path.push('.');
                    path.push_str(&field);
                }
                UnmarshalError::Type { value, go_type, structure, field: path }
            }
            other => other,
        }
    }

    /// Records a strict error: at most a hundred, each once. Duplicates are formatted too, and count towards the size limit.
    pub(crate) fn strict_error(&mut self, kind: &str, field: &str) {
        if self.strict_errors.len() >= 100 || self.strict_bytes > STRICT_BYTES_MAX {
            return;
        }
        let mut path = String::new();
        for step in &self.path {
            match step {
                PathElement::Key(key) => {
                    if !path.is_empty() {
                        path.push('.');
                    }
                    path.push_str(key);
                }
                PathElement::Index(at) => path.push_str(&format!("[{at}]")),
            }
        }
        if !self.path.is_empty() {
            path.push('.');
        }
        path.push_str(field);
        let error = format!("{kind} field {}", quoted(&path));
        self.strict_bytes += error.len();
        if !self.strict_errors.contains(&error) {
            self.strict_errors.push(error);
        }
    }

    pub(crate) fn take_strict(&mut self) -> Vec<String> {
        std::mem::take(&mut self.strict_errors)
    }

    /// The string that begins here, as a slice of the shared buffer where it has no escapes.
    pub(crate) fn string(&mut self) -> Text {
        let quoted = self.scan.quoted();
        self.share(quoted)
    }

    pub(crate) fn share(&self, quoted: &'a [u8]) -> Text {
        match unquote(quoted) {
            Cow::Borrowed(_) => Text::lossy(self.shared.slice_ref(quoted)),
            Cow::Owned(text) => Text::from(text),
        }
    }

    pub(crate) fn enter(&mut self) -> Result<(), UnmarshalError> {
        self.depth += 1;
        if self.depth > TREE_DEPTH_MAX {
            return Err(UnmarshalError::Other("json: exceeded max depth".to_owned()));
        }
        Ok(())
    }

    fn object(&mut self, id: TypeId, old: Option<Value>) -> Result<Option<Value>, UnmarshalError> {
        let table = self.schema.table;
        if table.type_of(id).is_open {
            return self.custom_resource(id);
        }
        self.enter()?;
        let members = table.members(id);
        let mut found = match old {
            Some(Value::Object(old)) => self.schema.indexed_fields(id, old),
            _ => Vec::new(),
        };
        let mut seen = [0u64; 2];
        let outer = (self.structure, self.fields.len(), self.path.len());
        let mut hint = 0;
        self.scan.at += 1;
        while let Some(key) = self.scan.key() {
            let holds = |at: &usize| {
                let field = table.field(members[*at]);
                field.name == key && field.since.contains(self.schema.minor)
            };
            let Some(at) = (hint..members.len()).chain(0..hint).find(holds) else {
                if self.strict {
                    self.strict_error("unknown", &key);
                }
                self.scan.skip();
                continue;
            };
            hint = at + 1;
            let field = table.field(members[at]);
            if self.strict {
                let (word, bit) = (at / 64 % 2, 1u64 << (at % 64));
                if seen[word] & bit != 0 {
                    self.strict_error("duplicate", field.name);
                }
                seen[word] |= bit;
            }
            if members[at].embedded_in.is_some() || field.number == 0 {
                self.fields.extend(table.embedded(id, members[at]));
            }
            self.structure = Some(id);
            self.fields.push(field.name);
            self.path.push(PathElement::Key(Cow::Borrowed(field.name)));
            let old = found
                .iter()
                .position(|(known, _)| usize::from(*known) == at)
                .map(|at| found.swap_remove(at).1);
            if let Some(value) = self.value(field.shape, old)? {
                found.push((at as u16, value));
            }
            self.structure = outer.0;
            self.fields.truncate(outer.1);
            self.path.truncate(outer.2);
        }
        self.depth -= 1;
        found.sort_by_key(|(at, _)| *at);
        let name = |at: u16| Text::fixed(table.field(members[usize::from(at)]).name);
        let entries: Vec<_> = found.into_iter().map(|(at, value)| (name(at), value)).collect();
        // An empty struct is its zero value; a pointer to it or an element of a list makes it one again.
        Ok((!entries.is_empty()).then_some(Value::Object(Object { entries })))
    }
}
