//! The resources and subresources of each group and version, from `data/kinds.txt`.
//!
//! # Invariants
//! - Resources keep the file's order: by group, version and name.

use super::parse::{ParseError, since};
use super::{MinorRange, Table};

/// A resource (`pods`) or a subresource (`pods/status`).
#[derive(Debug)]
pub struct Resource {
    /// The API group; empty for core.
    pub group: &'static str,
    /// The version.
    pub version: &'static str,
    /// `pods`, `pods/status`.
    pub name: &'static str,
    /// The kind of its objects, with group and version where they are not the resource's (`autoscaling/v1.Scale`).
    pub kind: &'static str,
    /// Whether its objects live in a namespace.
    pub namespaced: bool,
    /// The minors that know it.
    pub since: MinorRange,
    /// The rest of the line: `short=po verbs=get,list storage=v1 ...`.
    pub attributes: &'static str,
}

impl Resource {
    /// The resource of a CRD. `kind` and `attributes` have the data file's syntax.
    pub fn custom(
        (group, version): (&'static str, &'static str),
        name: &'static str,
        kind: &'static str,
        namespaced: bool,
        attributes: &'static str,
    ) -> Resource {
        Resource { group, version, name, kind, namespaced, since: MinorRange::ALWAYS, attributes }
    }

    /// The value of `key=` in the line, such as `singular`, `short`, `verbs`, `storage` or `path`.
    pub fn attribute(&self, key: &str) -> Option<&'static str> {
        self.attributes.split_ascii_whitespace().find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
    }
}

/// Reads the text of the resources.
pub(super) fn read(text: &'static str) -> Result<Vec<Resource>, ParseError> {
    let lines = text.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    let mut resources = Vec::with_capacity(text.len() / 100);
    for line in lines {
        let parse_error = |problem| ParseError { problem, line: line.to_owned() };
        let mut parts = line.splitn(4, ' ');
        let mut next = || parts.next();
        let (Some(group_version), Some(name), Some(kind)) = (next(), next(), next()) else {
            return Err(parse_error("a resource cannot be read"));
        };
        let (group, version) = group_version.split_once('/').ok_or_else(|| parse_error("no version"))?;
        let attributes = next().unwrap_or_default();
        let rest: Vec<&str> = attributes.split_ascii_whitespace().collect();
        resources.push(Resource {
            group: if group == "core" { "" } else { group },
            version,
            name,
            kind,
            namespaced: rest.contains(&"namespaced"),
            since: since(&rest).ok_or_else(|| parse_error("a minor cannot be read"))?,
            attributes,
        });
    }
    resources.shrink_to_fit();
    Ok(resources)
}

impl Table {
    /// All resources of all minors.
    pub fn resources(&self) -> &[Resource] {
        &self.resources
    }
}
