//! Parses `data/types/*.txt` into the table's arrays.
//!
//! # Invariants
//! - Every type that a field uses is declared, or parsing fails with the offending line.
//!
//! Source: the format is described in `controlplane/schema/generate`.

use hashbrown::HashMap;

use super::{Field, MinorRange, NamedShape, Package, Shape, ShapeId, Table, Type, TypeId, flatten, kinds};
use crate::special::Special;

/// A line of the schema that cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("{problem}: {line}")]
pub struct ParseError {
    /// What is wrong with it.
    pub problem: &'static str,
    /// The line.
    pub line: String,
}

fn parse_error(problem: &'static str, line: &str) -> ParseError {
    ParseError { problem, line: line.to_owned() }
}

const SCHEMA: &str = "JSONSchemaProps";
const SCHEMAS: &str = "[]JSONSchemaProps";

/// A type declared by a package.
#[derive(Clone, Copy)]
enum Declared {
    Struct(TypeId),
    Special(Special),
    /// The shape its `wrapped` line writes.
    Wrapped(&'static str),
}

/// Parser state: the table so far, the names and the shapes already seen.
struct Reader {
    table: Table,
    declared: HashMap<(u16, &'static str), Declared>,
    packages: HashMap<&'static str, u16>,
    shapes: HashMap<(u16, &'static str), ShapeId>,
}

/// Reads the texts of all packages, and that of the resources.
pub(super) fn table(packages: &[&'static str], resources: &'static str) -> Result<Table, ParseError> {
    let table = Table {
        packages: Vec::with_capacity(packages.len()),
        types: Vec::new(),
        fields: Vec::new(),
        members: Vec::new(),
        proto_fields: Vec::new(),
        shapes: Vec::new(),
        by_name: HashMap::new(),
        by_group_version: HashMap::new(),
        enums: Vec::new(),
        resources: Vec::new(),
        meta: 0,
        unstructured: TypeId(0),
        strings: ShapeId(0),
        uint8: ShapeId(0),
        schemas: Vec::new(),
    };
    let mut reader =
        Reader { table, declared: HashMap::new(), packages: HashMap::new(), shapes: HashMap::new() };
    for text in packages {
        reader.declare(text)?;
    }
    reader.table.meta = reader.packages.get("meta.v1").copied().unwrap_or_default();
    reader.table.strings = reader.shape("[]string", 0, "[]string")?;
    reader.table.uint8 = reader.shape("uint8", 0, "uint8")?;
    for text in packages {
        reader.fields(text)?;
    }
    let unstructured = reader.packages.get("unstructured").copied().unwrap_or_default();
    if let Some(id) = reader.table.by_name.get(&(unstructured, "Unstructured")) {
        reader.table.unstructured = *id;
    }
    for package in 0..reader.table.packages.len() as u16 {
        if reader.declared.contains_key(&(package, SCHEMA)) {
            let one = reader.shape(SCHEMA, package, SCHEMA)?;
            let many = reader.shape(SCHEMAS, package, SCHEMAS)?;
            reader.table.schemas.push((package, one, many));
        }
    }
    flatten::all(&mut reader.table);
    reader.table.resources = kinds::read(resources)?;
    let mut table = reader.table;
    table.types.shrink_to_fit();
    table.fields.shrink_to_fit();
    table.members.shrink_to_fit();
    table.proto_fields.shrink_to_fit();
    table.shapes.shrink_to_fit();
    Ok(table)
}

/// The basic type of a word, if it is one.
pub(super) fn basic(word: &str) -> Option<Shape> {
    Some(match word {
        "bool" => Shape::Bool,
        "int32" | "int" => Shape::Int32,
        "int64" => Shape::Int64,
        "uint8" => Shape::Uint8,
        "uint32" => Shape::Uint32,
        "uint64" => Shape::Uint64,
        "float64" => Shape::Float64,
        "string" => Shape::String,
        "bytes" => Shape::Bytes,
        "any" => Shape::Any,
        _ => return None,
    })
}

impl Reader {
    /// First pass: the package and the names it declares.
    fn declare(&mut self, text: &'static str) -> Result<(), ParseError> {
        let package = self.table.packages.len() as u16;
        for line in text.lines().filter(|line| !line.starts_with(['#', ' ']) && !line.is_empty()) {
            let mut words = line.split_ascii_whitespace();
            let word = words.next().unwrap_or_default();
            let name = words.next().ok_or_else(|| parse_error("a name is missing", line))?;
            match word {
                "package" => {
                    let model = words.next().unwrap_or_default();
                    let rest: Vec<&'static str> = words.collect();
                    let value = |key: &str| rest.iter().find_map(|word| word.strip_prefix(key));
                    let group_version = value("group=").zip(value("version="));
                    if let Some(known) = group_version {
                        self.table.by_group_version.insert(known, package);
                    }
                    self.packages.insert(name, package);
                    self.table.packages.push(Package { name, model, group_version });
                }
                "type" => {
                    let id = TypeId(self.table.types.len() as u16);
                    let rest: Vec<&str> = words.collect();
                    self.declared.insert((package, name), Declared::Struct(id));
                    self.table.by_name.insert((package, name), id);
                    self.table.types.push(Type {
                        name,
                        package,
                        is_kind: rest.contains(&"kind"),
                        is_atomic: rest.contains(&"struct=atomic"),
                        is_open: rest.contains(&"open"),
                        fields: (0, 0),
                        members: (0, 0),
                        numbered: (0, 0),
                        always_emitted: u64::MAX,
                        since: since(&rest).ok_or_else(|| parse_error("a minor cannot be read", line))?,
                        markers: line.split_once(name).map_or("", |(_, words)| words.trim()),
                    });
                }
                "wrapped" => {
                    let shape = words.next().ok_or_else(|| parse_error("a type is missing", line))?;
                    self.declared.insert((package, name), Declared::Wrapped(shape));
                }
                "special" => {
                    let known =
                        Special::named(name).ok_or_else(|| parse_error("an unknown special type", line))?;
                    self.declared.insert((package, name), Declared::Special(known));
                }
                "enum" => {
                    let values = line.split_once(name).map_or("", |(_, values)| values.trim());
                    self.table.enums.push((package, name, values));
                }
                _ => return Err(parse_error("an unknown word", line)),
            }
        }
        Ok(())
    }

    /// Second pass: the fields, whose types are all declared now.
    fn fields(&mut self, text: &'static str) -> Result<(), ParseError> {
        let mut package = 0;
        let mut current: Option<TypeId> = None;
        for line in text.lines().filter(|line| !line.starts_with('#') && !line.is_empty()) {
            if let Some(field) = line.strip_prefix("  ") {
                let id = current.ok_or_else(|| parse_error("a field outside a type", line))?;
                let field = self.field(field, package)?;
                self.table.fields.push(field);
                self.table.types[id.0 as usize].fields.1 = self.table.fields.len() as u32;
                continue;
            }
            let mut words = line.split_ascii_whitespace();
            current = None;
            match (words.next(), words.next()) {
                (Some("package"), Some(name)) => package = self.packages[name],
                (Some("type"), Some(name)) => {
                    let id = self.table.by_name[&(package, name)];
                    let at = self.table.fields.len() as u32;
                    if self.table.type_of(id).is_kind {
                        self.type_meta(package)?;
                    }
                    self.table.types[id.0 as usize].fields = (at, self.table.fields.len() as u32);
                    current = Some(id);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The two fields of the embedded TypeMeta, which every kind begins with and protobuf leaves to the envelope.
    fn type_meta(&mut self, package: u16) -> Result<(), ParseError> {
        for name in ["kind", "apiVersion"] {
            let shape = self.shape("string", package, name)?;
            self.table.fields.push(Field {
                name,
                go: Some("TypeMeta"),
                number: 0,
                shape,
                flags: Field::OMIT_EMPTY | Field::OPTIONAL,
                since: MinorRange::ALWAYS,
                rules: "",
            });
        }
        Ok(())
    }

    fn field(&mut self, line: &'static str, package: u16) -> Result<Field, ParseError> {
        let mut words = line.split(' ');
        let name = words.next().unwrap_or_default();
        let number = words.next().unwrap_or_default();
        let number = if number == "-" {
            0
        } else {
            number.parse().map_err(|_| parse_error("a number cannot be read", line))?
        };
        let written = words.next().ok_or_else(|| parse_error("a type is missing", line))?;
        let mut shape = self.shape(written, package, line)?;
        let at = written.as_ptr() as usize - line.as_ptr() as usize + written.len();
        let rules = &line[at..];
        let rest: Vec<&'static str> = words.collect();
        let mut flags = 0;
        for word in &rest {
            flags |= match *word {
                "omitempty" => Field::OMIT_EMPTY,
                "omitzero" => Field::OMIT_ZERO,
                "inline" => Field::INLINE,
                "optional" => Field::OPTIONAL,
                "required" => Field::REQUIRED,
                "list=set" => Field::SET,
                "list=map" => Field::KEYED,
                "map=atomic" | "struct=atomic" => Field::ATOMIC,
                "map=granular" | "struct=granular" => Field::GRANULAR,
                _ => 0,
            };
        }
        let go = rest.iter().find_map(|word| word.strip_prefix("go="));
        if let Some(name) = rest.iter().find_map(|word| word.strip_prefix("named=")) {
            // A named slice or map: the same shape under its own name.
            self.table.shapes.push(NamedShape { shape: self.table.shape(shape), written: name, package });
            shape = ShapeId(self.table.shapes.len() as u16 - 1);
        }
        let since = since(&rest).ok_or_else(|| parse_error("a minor cannot be read", line))?;
        Ok(Field { name, go, number, shape, flags, since, rules })
    }

    fn shape(&mut self, written: &'static str, package: u16, line: &str) -> Result<ShapeId, ParseError> {
        if let Some(&known) = self.shapes.get(&(package, written)) {
            return Ok(known);
        }
        let shape = if let Some(shape) = basic(written) {
            shape
        } else if let Some(inner) = written.strip_prefix('*') {
            Shape::Pointer(self.shape(inner, package, line)?)
        } else if let Some(inner) = written.strip_prefix("[]") {
            Shape::List(self.shape(inner, package, line)?)
        } else if let Some(rest) = written.strip_prefix("map[") {
            let (_, inner) = rest.split_once(']').ok_or_else(|| parse_error("a map cannot be read", line))?;
            Shape::Map(self.shape(inner, package, line)?)
        } else if let Some((base, _)) = written.split_once('(') {
            let base = self.shape(base, package, line)?;
            self.table.shape(base)
        } else {
            self.named(written, package, line)?
        };
        let id = ShapeId(self.table.shapes.len() as u16);
        self.table.shapes.push(NamedShape { shape, written, package });
        self.shapes.insert((package, written), id);
        Ok(id)
    }

    fn named(&mut self, written: &'static str, package: u16, line: &str) -> Result<Shape, ParseError> {
        let (package, name) = match written.rsplit_once('.') {
            Some((other, name)) => {
                let other =
                    self.packages.get(other).ok_or_else(|| parse_error("an unknown package", line))?;
                (*other, name)
            }
            None => (package, written),
        };
        match self.declared.get(&(package, name)).copied() {
            Some(Declared::Struct(id)) => Ok(Shape::Struct(id)),
            Some(Declared::Special(special)) => Ok(Shape::Special(special)),
            Some(Declared::Wrapped(shape)) => Ok(Shape::Wrapped(self.shape(shape, package, line)?)),
            None => Err(parse_error("an unknown type", line)),
        }
    }
}

/// The minors of a line from its `since=1.36` and `until=1.36`.
pub(super) fn since(words: &[&str]) -> Option<MinorRange> {
    let minor = |key: &str, otherwise: u8| match words.iter().find_map(|word| word.strip_prefix(key)) {
        Some(version) => version.strip_prefix("1.")?.parse().ok(),
        None => Some(otherwise),
    };
    Some(MinorRange { first: minor("since=", 0)?, last: minor("until=", u8::MAX)? })
}
