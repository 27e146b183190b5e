//! The OpenAPI names of types, and the values of enums.
//!
//! # Invariants
//! - A name is that of the package that declares the type, wherever it is used.
//!
//! Source: apimachinery `runtime.Scheme.ToOpenAPIDefinitionName`.

use super::parse::since;
use super::{Schema, ShapeId, Table, TypeId};

impl Table {
    /// `io.k8s.api.core.v1.Pod`
    pub fn model(&self, id: TypeId) -> String {
        format!("{}.{}", self.package_of(id).model, self.type_of(id).name)
    }

    /// The same for a shape that is a struct or has custom marshalling.
    pub fn model_of_shape(&self, id: ShapeId) -> String {
        let (package, name) = self.declaring_package(id, self.shapes[id.0 as usize].written);
        format!("{}.{name}", self.packages[usize::from(package)].model)
    }

    /// The declaring package and unqualified name of the type reference `written`.
    fn declaring_package<'a>(&self, id: ShapeId, written: &'a str) -> (u16, &'a str) {
        let package = self.shapes[id.0 as usize].package;
        let Some((other, name)) = written.rsplit_once('.') else { return (package, written) };
        let found = self.packages.iter().position(|known| known.name == other);
        (found.map_or(package, |at| at as u16), name)
    }
}

impl Schema {
    /// The values of a string enum, sorted; none for other types.
    pub fn enum_values(self, id: ShapeId) -> Option<impl Iterator<Item = &'static str>> {
        let (_, name) = self.table.shapes[id.0 as usize].written.split_once('(')?;
        let (package, name) = self.table.declaring_package(id, name.trim_end_matches(')'));
        let held = |words: &str| {
            let words: Vec<&str> = words.split(' ').collect();
            since(&words).is_some_and(|since| since.contains(self.minor))
        };
        let mut enums = self.table.enums.iter();
        let (.., words) = enums.find(|(at, known, words)| *at == package && *known == name && held(words))?;
        // Empty values and values with spaces are quoted; `since=` never is.
        let mut rest = words.trim();
        Some(std::iter::from_fn(move || {
            loop {
                let (value, behind) = match rest.strip_prefix('"') {
                    Some(quoted) => quoted.split_once('"')?,
                    None if rest.is_empty() => return None,
                    None => rest.split_once(' ').unwrap_or((rest, "")),
                };
                let is_value = rest.starts_with('"') || !value.contains('=');
                rest = behind.trim_start();
                if is_value {
                    return Some(value);
                }
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::Shape;

    fn values(kind: &str, field: &str) -> Vec<&'static str> {
        let schema = Schema::current();
        let id = schema
            .table()
            .type_by_name("core.v1", kind)
            .or(schema.table().type_by_name("certificates.v1", kind));
        let mut fields = schema.members(id.expect("a type"));
        let (field, _) = fields.find(|(known, _)| known.name == field).expect("a field");
        let (Shape::Pointer(inner) | Shape::List(inner)) = schema.table().shape(field.shape) else {
            return schema.enum_values(field.shape).into_iter().flatten().collect();
        };
        schema.enum_values(inner).into_iter().flatten().collect()
    }

    #[test]
    fn strings_have_the_values_of_their_types() {
        assert_eq!(values("Container", "imagePullPolicy"), ["Always", "IfNotPresent", "Never"]);
        assert_eq!(values("ServiceSpec", "ipFamilies"), ["", "IPv4", "IPv6"]);
        assert_eq!(values("CertificateSigningRequestSpec", "usages")[1], "cert sign");
        assert_eq!(values("GRPCAction", "mode"), ["Plaintext", "TLS"], "without the minors");
        assert_eq!(values("Container", "name"), [""; 0]);
    }

    #[test]
    fn types_have_the_name_of_the_package_that_declares_them() {
        let schema = Schema::current();
        let table = schema.table();
        let pod = schema.kind("", "v1", "Pod").expect("a kind");
        assert_eq!(table.model(pod), "io.k8s.api.core.v1.Pod");
        let (metadata, _) = schema.members(pod).find(|(field, _)| field.name == "metadata").expect("a field");
        assert_eq!(table.model_of_shape(metadata.shape), "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta");
    }
}
