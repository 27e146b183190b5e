//! Prints a shape the way Go's reflection does, for the texts of errors: `[]v1.Container`, `map[string]string`.
//!
//! # Invariants
//! - A package is named by its last element (`core.v1` is `v1`), as Go names it.
//!
//! Source: Go, reflect, `Type.String`.

use super::{NamedShape, ShapeId, Table, TypeId};

impl Table {
    /// The Go name of a shape, as `reflect.Type.String` prints it.
    pub fn go_type(&self, id: ShapeId) -> String {
        let NamedShape { written, package, .. } = self.shapes[id.0 as usize];
        let mut out = String::new();
        self.print(written, package, &mut out);
        out
    }

    /// The Go name of a struct: `v1.Pod`.
    pub fn go_name(&self, id: TypeId) -> String {
        let package = self.package_of(id).name.rsplit('.').next().unwrap_or_default();
        format!("{package}.{}", self.type_of(id).name)
    }

    fn print(&self, written: &str, package: u16, out: &mut String) {
        if let Some(inner) = written.strip_prefix('*') {
            out.push('*');
            self.print(inner, package, out);
        } else if let Some(inner) = written.strip_prefix("[]") {
            out.push_str("[]");
            self.print(inner, package, out);
        } else if let Some(rest) = written.strip_prefix("map[") {
            let (key, inner) = rest.split_once(']').unwrap_or((rest, ""));
            out.push_str("map[");
            self.print(key, package, out);
            out.push(']');
            self.print(inner, package, out);
        } else if let Some((_, named)) = written.split_once('(') {
            self.name(named.trim_end_matches(')'), package, out);
        } else if written == "bytes" {
            out.push_str("[]uint8");
        } else if written == "any" {
            out.push_str("interface {}");
        } else if super::parse::basic(written).is_some() {
            out.push_str(written);
        } else {
            self.name(written, package, out);
        }
    }

    fn name(&self, written: &str, package: u16, out: &mut String) {
        let (package, name) = match written.rsplit_once('.') {
            Some((package, name)) => (package, name),
            None => (self.packages[package as usize].name, written),
        };
        out.push_str(package.rsplit('.').next().unwrap_or(package));
        out.push('.');
        out.push_str(name);
    }
}
