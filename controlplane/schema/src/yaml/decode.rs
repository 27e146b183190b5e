//! Decodes the nodes of a document to the values that Go's library makes of them: aliases expanded, merge keys merged, scalars
//! resolved.
//!
//! # Invariants
//! - Every node is visited through `Decoder::enter`, which bounds depth and aliasing, through merge keys too.
//! - Errors come in the order of Go's library.
//!
//! Source: go.yaml.in/yaml/v2, decode.go.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use hashbrown::HashSet;

use super::aliases::{AliasCounter, EXCESSIVE, are_excessive};
use super::node::{Document, Kind, NodeId, TOO_DEEP, Tag};
use super::resolve::{Plain, resolve};
use crate::go::{float, quoted};
use crate::json::{BASE64, TREE_DEPTH_MAX};
use crate::text::replaced;

/// A resolved scalar; also the key of a mapping before it becomes a string.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scalar<'a> {
    Null,
    String(Cow<'a, str>),
    Int(i64),
    Uint(u64),
    /// The bits of the number.
    Float(u64),
    Bool(bool),
}

/// A value of Go's library.
pub(super) enum Yaml<'a> {
    Scalar(Scalar<'a>),
    List(Vec<Yaml<'a>>),
    Map(Vec<(Scalar<'a>, Yaml<'a>)>),
}

/// The keys that were set twice.
#[derive(Default)]
pub(super) struct Duplicates {
    /// The messages of strict decoding, to which overriding a merged key is an error too.
    pub(super) all: Vec<String>,
    /// The first of them whose key is written twice in one mapping.
    pub(super) written_twice: Option<String>,
}

/// The value of a document.
pub(super) fn decode<'a>(document: &'a Document<'_>) -> Result<(Yaml<'a>, Duplicates), String> {
    if are_excessive(document) {
        return Err(EXCESSIVE.to_owned());
    }
    decode_unchecked(document)
}

/// The same without the precheck of aliases, which only saves time.
pub(super) fn decode_unchecked<'a>(document: &'a Document<'_>) -> Result<(Yaml<'a>, Duplicates), String> {
    let mut decoder = Decoder {
        document,
        duplicates: Duplicates::default(),
        tally: AliasCounter::new(),
        open_aliases: HashSet::new(),
        depth: 0,
        mappings: 0,
    };
    let value = document.root().map_or(Ok(Yaml::Scalar(Scalar::Null)), |root| decoder.value(root))?;
    Ok((value, decoder.duplicates))
}

/// The values of a mapping, each with the number of the visit of a mapping node that set it.
type Entries<'a> = BTreeMap<Scalar<'a>, (Yaml<'a>, usize)>;

struct Decoder<'a> {
    document: &'a Document<'a>,
    duplicates: Duplicates,
    tally: AliasCounter,
    /// The aliases that are being expanded.
    open_aliases: HashSet<NodeId>,
    depth: usize,
    /// The visits of mapping nodes so far.
    mappings: usize,
}

impl<'a> Decoder<'a> {
    fn enter(&mut self, id: NodeId) -> Result<&'a Kind<'a>, String> {
        let kind = &self.document[id].kind;
        let text_bytes = if let Kind::Scalar { text, .. } = kind { text.len() } else { 0 };
        self.tally.count(!self.open_aliases.is_empty(), text_bytes);
        if self.tally.is_excessive() {
            return Err(EXCESSIVE.to_owned());
        }
        if let Kind::Alias { name, .. } = kind
            && !self.open_aliases.insert(id)
        {
            return Err(format!("yaml: anchor '{name}' value contains itself"));
        }
        self.depth += 1;
        if self.depth > TREE_DEPTH_MAX {
            return Err(TOO_DEEP.to_owned());
        }
        Ok(kind)
    }

    fn leave(&mut self, id: NodeId) {
        self.depth -= 1;
        if matches!(self.document[id].kind, Kind::Alias { .. }) {
            self.open_aliases.remove(&id);
        }
    }

    fn value(&mut self, id: NodeId) -> Result<Yaml<'a>, String> {
        let value = match self.enter(id)? {
            Kind::Alias { target, .. } => self.value(*target)?,
            Kind::Scalar { text, tag } => Yaml::Scalar(scalar(text, *tag)?),
            Kind::List(items) => {
                let mut values = Vec::with_capacity(items.len());
                for item in items {
                    values.push(self.value(*item)?);
                }
                Yaml::List(values)
            }
            Kind::Map(pairs) => {
                let mut entries = Entries::new();
                self.pairs(pairs, &mut entries)?;
                Yaml::Map(entries.into_iter().map(|(key, (value, _))| (key, value)).collect())
            }
        };
        self.leave(id);
        Ok(value)
    }

    /// Sets the pairs of a mapping in their order, so a merge key overrides the keys before it.
    fn pairs(&mut self, pairs: &[(NodeId, NodeId)], entries: &mut Entries<'a>) -> Result<(), String> {
        self.mappings += 1;
        let visit = self.mappings;
        for &(key, value) in pairs {
            if matches!(&self.document[key].kind, Kind::Scalar { text, tag: Tag::Implicit | Tag::Merge } if text == "<<")
            {
                match &self.document[value].kind {
                    // Earlier mappings win.
                    Kind::List(items) => {
                        items.iter().rev().try_for_each(|item| self.merge(*item, entries))?
                    }
                    _ => self.merge(value, entries)?,
                }
                continue;
            }
            let key = match self.value(key)? {
                Yaml::Scalar(key) => key,
                other => return Err(format!("yaml: invalid map key: {other}")),
            };
            let found = self.value(value)?;
            if let Some((_, earlier)) = entries.insert(key.clone(), (found, visit)) {
                self.note_duplicate(&key, value, earlier == visit);
            }
        }
        Ok(())
    }

    fn note_duplicate(&mut self, key: &Scalar<'_>, value: NodeId, is_written_twice: bool) {
        // To a Go map, one NaN is not another.
        if matches!(key, Scalar::Float(bits) if f64::from_bits(*bits).is_nan()) {
            return;
        }
        let shown = if *key == Scalar::Null { "<nil>".to_owned() } else { key.to_string() };
        let message = format!("line {}: key {shown} already set in map", self.document[value].line);
        if is_written_twice {
            self.duplicates.written_twice.get_or_insert_with(|| message.clone());
        }
        self.duplicates.all.push(message);
    }

    /// Sets the pairs of a mapping, or of the alias of one.
    fn merge(&mut self, id: NodeId, entries: &mut Entries<'a>) -> Result<(), String> {
        let meant = if let Kind::Alias { target, .. } = self.document[id].kind { target } else { id };
        if !matches!(self.document[meant].kind, Kind::Map(_)) {
            return Err("yaml: map merge requires map or sequence of maps as the value".to_owned());
        }
        match self.enter(id)? {
            Kind::Map(pairs) => self.pairs(pairs, entries)?,
            _ => self.merge(meant, entries)?,
        }
        self.leave(id);
        Ok(())
    }
}

fn scalar(text: &str, tag: Tag) -> Result<Scalar<'_>, String> {
    let plain = match tag {
        Tag::String | Tag::Merge => Plain::String,
        Tag::Binary => return binary(text),
        Tag::Implicit => resolve(text, true),
        Tag::Typed(wanted) => match resolve(text, wanted == "!!timestamp") {
            Plain::Int(number) if wanted == "!!float" => Plain::Float(number as f64),
            found if found.tag() == wanted => found,
            found => return Err(format!("yaml: cannot decode {} `{text}` as a {wanted}", found.tag())),
        },
    };
    Ok(match plain {
        Plain::Null => Scalar::Null,
        Plain::Bool(value) => Scalar::Bool(value),
        Plain::Int(number) => Scalar::Int(number),
        Plain::Uint(number) => Scalar::Uint(number),
        Plain::Float(number) => Scalar::Float(number.to_bits()),
        Plain::Timestamp | Plain::String => Scalar::String(Cow::Borrowed(text)),
    })
}

fn binary(text: &str) -> Result<Scalar<'static>, String> {
    let kept: Vec<u8> = text.bytes().filter(|byte| !matches!(byte, b'\r' | b'\n')).collect();
    let bytes =
        BASE64.decode(kept).map_err(|_| "yaml: !!binary value contains invalid base64 data".to_owned())?;
    Ok(Scalar::String(Cow::Owned(replaced(&bytes))))
}

/// Go's `%#v` of an element of a collection.
impl fmt::Display for Scalar<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Scalar::Null => out.write_str("interface {}(nil)"),
            Scalar::String(text) => out.write_str(&quoted(text)),
            Scalar::Int(number) => write!(out, "{number}"),
            Scalar::Uint(number) => write!(out, "{number:#x}"),
            Scalar::Float(bits) => out.write_str(&float(f64::from_bits(*bits))),
            Scalar::Bool(value) => write!(out, "{value}"),
        }
    }
}

/// Go's `%#v`.
impl fmt::Display for Yaml<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |at| if at == 0 { "" } else { ", " };
        match self {
            Yaml::Scalar(scalar) => return scalar.fmt(out),
            Yaml::List(items) => {
                out.write_str("[]interface {}{")?;
                for (at, item) in items.iter().enumerate() {
                    write!(out, "{}{item}", comma(at))?;
                }
            }
            Yaml::Map(entries) => {
                out.write_str("map[interface {}]interface {}{")?;
                for (at, (key, value)) in entries.iter().enumerate() {
                    write!(out, "{}{key}:{value}", comma(at))?;
                }
            }
        }
        out.write_str("}")
    }
}
