//! The part of CRD validation that needs a structural schema: defaults, and the compilation and cost of CEL rules.
//!
//! # Invariants
//! - An update may keep the rules and defaults that were accepted before.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apis/apiextensions/validation`.

mod costs;
mod defaults;
mod rules;
mod size_estimate;

use hashbrown::HashSet;
use keelson_kinds::field::{ErrorType, FieldError};
use keelson_schema::{Object, Value};

use crate::node::Node;
use crate::read;
use crate::validation::path::Path;

/// The expressions and defaults of the old CRD.
#[derive(Debug, Default)]
struct Preexisting {
    rules: HashSet<String>,
    messages: HashSet<String>,
    /// Some default has unknown fields.
    unpruned: bool,
}

/// One schema of a CRD.
struct VersionSchema<'a> {
    /// Its field path.
    path: String,
    /// The version that has it; the first one if all have it.
    name: &'a str,
    schema: &'a Object,
}

/// Validates the defaults and CEL rules of a CRD, with upstream's messages.
///
/// `definition`: a CustomResourceDefinition in its storage version, `v1beta1`. `old`: the stored one, on an update.
pub fn validate_crd(definition: &Object, old: Option<&Object>) -> Vec<FieldError> {
    let held: Vec<_> = old.into_iter().flat_map(versions).collect();
    let mut known = Preexisting::default();
    held.iter().filter_map(|version| read::node(version.schema).ok()).for_each(|node| known.add(&node));
    let mut found = Vec::new();
    for version in versions(definition) {
        let mut path = Path::at(version.path);
        let mut root = match read::node(version.schema) {
            Ok(root) => root,
            Err(why) => {
                found.push(FieldError::of_str(ErrorType::Invalid, path.render(), "", why));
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

impl Preexisting {
    fn add(&mut self, root: &Node) {
        self.unpruned = self.unpruned || !read::defaults::are_pruned(root);
        self.expressions(root);
    }

    fn expressions(&mut self, node: &Node) {
        for rule in &node.rules {
            self.rules.insert(rule.text.clone());
            self.messages.insert(rule.message_expression.clone());
        }
        let alternatives = node.value_validation.iter().flat_map(|conditions| &conditions.all_of);
        node.children().chain(alternatives).for_each(|node| self.expressions(node));
    }
}

/// The schemas of a CRD. One that all versions share is in `spec.validation`.
fn versions(definition: &Object) -> Vec<VersionSchema<'_>> {
    let Some(spec) = definition.object("spec") else { return Vec::new() };
    let versions = spec.list("versions").iter().filter_map(Value::as_object);
    let mut found: Vec<_> = versions
        .enumerate()
        .filter_map(|(at, version)| {
            let schema = version.at(&["schema", "openAPIV3Schema"])?.as_object()?;
            let place = format!("spec.versions[{at}].schema.openAPIV3Schema");
            Some(VersionSchema { path: place, name: version.str("name").unwrap_or_default(), schema })
        })
        .collect();
    if let Some(schema) = spec.at(&["validation", "openAPIV3Schema"]).and_then(Value::as_object) {
        let first =
            spec.list("versions").first().and_then(Value::as_object).and_then(|first| first.str("name"));
        let name = first.or_else(|| spec.str("version")).unwrap_or_default();
        found.push(VersionSchema { path: "spec.validation.openAPIV3Schema".to_owned(), name, schema });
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
