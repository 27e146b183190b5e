//! The part of CRD validation that needs a structural schema: defaults, and the compilation and cost of CEL rules.
//!
//! # Invariants
//! - An update may keep the rules and defaults that were accepted before.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apis/apiextensions/validation`.

mod costs;
mod defaults;
mod extent;
mod rules;

use hashbrown::HashSet;
use keelson_kinds::field::{Fault, FieldError};
use keelson_schema::{Object, Value};

use crate::check::path::Path;
use crate::node::Node;
use crate::read;

/// The expressions and defaults of the old CRD.
#[derive(Debug, Default)]
struct Known {
    rules: HashSet<String>,
    messages: HashSet<String>,
    /// Some default has unknown fields.
    unpruned: bool,
}

/// One schema of a CRD.
struct Version<'a> {
    /// Its field path.
    place: String,
    /// The version that has it; the first one if all have it.
    name: &'a str,
    schema: &'a Object,
}

/// Validates the defaults and CEL rules of a CRD, with upstream's messages.
///
/// `definition`: a CustomResourceDefinition in its storage version, `v1beta1`. `old`: the stored one, on an update.
pub fn faults_of_definition(definition: &Object, old: Option<&Object>) -> Vec<FieldError> {
    let held: Vec<_> = old.into_iter().flat_map(versions).collect();
    let mut known = Known::default();
    held.iter().filter_map(|version| read::node(version.schema).ok()).for_each(|node| known.add(&node));
    let mut found = Vec::new();
    for version in versions(definition) {
        let mut path = Path::at(version.place);
        let mut root = match read::node(version.schema) {
            Ok(root) => root,
            Err(why) => {
                found.push(FieldError::of_str(Fault::Invalid, path.told(), "", why));
                continue;
            }
        };
        // The root has the same type and object metadata as an embedded resource.
        root.embedded = true;
        let unchanged =
            held.iter().any(|held| held.name == version.name && same(held.schema, version.schema));
        let of_defaults = defaults::check(&mut path, &root, !known.unpruned);
        let usable = of_defaults.is_empty();
        found.extend(of_defaults);
        found.extend(rules::check(&mut path, &root, &known, unchanged, usable));
    }
    found
}

impl Known {
    fn add(&mut self, root: &Node) {
        self.unpruned = self.unpruned || !read::defaults::are_settled(root);
        self.expressions(root);
    }

    fn expressions(&mut self, node: &Node) {
        for rule in &node.rules {
            self.rules.insert(rule.text.clone());
            self.messages.insert(rule.telling.clone());
        }
        let alternatives = node.conditions.iter().flat_map(|conditions| &conditions.all_of);
        node.parts().chain(alternatives).for_each(|node| self.expressions(node));
    }
}

/// The schemas of a CRD. One that all versions share is in `spec.validation`.
fn versions(definition: &Object) -> Vec<Version<'_>> {
    let Some(spec) = definition.object("spec") else { return Vec::new() };
    let versions = spec.list("versions").iter().filter_map(Value::as_object);
    let mut found: Vec<_> = versions
        .enumerate()
        .filter_map(|(at, version)| {
            let schema = version.at(&["schema", "openAPIV3Schema"])?.as_object()?;
            let place = format!("spec.versions[{at}].schema.openAPIV3Schema");
            Some(Version { place, name: version.str("name").unwrap_or_default(), schema })
        })
        .collect();
    if let Some(schema) = spec.at(&["validation", "openAPIV3Schema"]).and_then(Value::as_object) {
        let first =
            spec.list("versions").first().and_then(Value::as_object).and_then(|first| first.str("name"));
        let name = first.or_else(|| spec.str("version")).unwrap_or_default();
        found.push(Version { place: "spec.validation.openAPIV3Schema".to_owned(), name, schema });
    }
    found
}

/// Whether two schemas are equal, ignoring the order of fields.
fn same(one: &Object, other: &Object) -> bool {
    let sorted = |schema: &Object| {
        let mut schema = schema.clone();
        schema.sort();
        schema
    };
    sorted(one) == sorted(other)
}
