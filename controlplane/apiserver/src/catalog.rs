//! The served groups, versions and resources, and their storage locations.
//!
//! # Invariants
//! - Built once from the schema's data, immutable.
//! - Removed versions come last and are never preferred.
//!
//! Source: `controlplane/schema/data`; the order is kube-aggregator's (`apis/apiregistration/v1/helper`).

use std::cmp::Reverse;
use std::sync::Arc;

use keelson_kinds::convert;
use keelson_kinds::strategy::{Strategy, internal_types};
use keelson_schema::table::{Resource, TypeId, groups};
use keelson_schema::{Object, Schema};

use crate::crd::ServingInfo;
use crate::selector::selectable::Selectable;
use crate::served_versions::ServedVersions;
use crate::status_error::Qualified;

/// A kind with its group and version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Kind {
    /// API group, empty for the core one.
    pub group: &'static str,
    /// API version.
    pub version: &'static str,
    /// Kind.
    pub kind: &'static str,
}

impl Kind {
    /// Group and version in one word.
    pub fn api_version(&self) -> String {
        convert::Version::from(*self).api_version()
    }
}

impl From<Kind> for convert::Version<'static> {
    fn from(kind: Kind) -> convert::Version<'static> {
        convert::Version { group: kind.group, version: kind.version }
    }
}

/// The key prefix and storage version of a resource.
#[derive(Clone, Copy, Debug)]
pub struct StorageLocation {
    /// Folder below `/registry/`.
    pub path: &'static str,
    /// The kind in the storage version.
    pub kind: Kind,
}

impl StorageLocation {
    /// The key of an object; without a name, the key prefix of all objects (of a namespace).
    pub fn key(&self, namespace: &str, name: &str) -> String {
        match (namespace, name) {
            ("", name) => format!("/registry/{}/{name}", self.path),
            (namespace, name) => format!("/registry/{}/{namespace}/{name}", self.path),
        }
    }
}

/// A resource or subresource that is served.
#[derive(Clone, Debug)]
pub struct ServedResource {
    /// Its line in the data.
    pub resource: &'static Resource,
    /// The kind of its objects.
    pub kind: Kind,
    /// The type of its objects; none where the schema has no such type.
    pub id: Option<TypeId>,
    /// None for a resource that is not stored.
    pub stored: Option<StorageLocation>,
    /// Set for a custom resource.
    pub custom: Option<Arc<ServingInfo>>,
}

impl ServedResource {
    /// Group and resource, for errors.
    pub fn qualified(&self) -> Qualified<'static> {
        let name = self.resource.name.split('/').next().unwrap_or_default();
        Qualified { group: self.resource.group, name }
    }

    /// Group and kind, for errors.
    pub fn qualified_kind(&self) -> Qualified<'static> {
        Qualified { group: internal_types::group(self.kind.group, self.kind.kind), name: self.kind.kind }
    }

    /// A schema that has the kind.
    pub(crate) fn schema(&self, schema: Schema) -> Schema {
        if self.custom.is_some() { schema.with_custom(self.resource.group) } else { schema }
    }

    /// The selectable fields.
    pub(crate) fn selectable(&self) -> Selectable {
        match &self.custom {
            Some(custom) => Selectable::of_custom(self.kind, custom.fields),
            None => Selectable::of(self.kind),
        }
    }

    /// The verbs, in the order of discovery.
    pub fn verbs(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.resource.attribute("verbs").unwrap_or_default().split(',')
    }
}

/// A version of a group.
#[derive(Clone, Debug)]
pub struct Version {
    /// Its name.
    pub name: &'static str,
    /// Sorted by name, subresources behind their resource.
    pub resources: Vec<ServedResource>,
    /// An extension server's aggregated discovery entry; none for a local version.
    pub remote_discovery: Option<Arc<Object>>,
}

impl Version {
    /// A resource, or with a slash a subresource.
    pub fn find(&self, name: &str) -> Option<&ServedResource> {
        self.resources.iter().find(|served| served.resource.name == name)
    }
}

/// A group.
#[derive(Clone, Debug)]
pub struct Group {
    /// Its name, empty for the core group.
    pub name: &'static str,
    /// The preferred one first.
    pub versions: Vec<Version>,
}

#[derive(Clone, Debug)]
pub struct Catalog {
    schema: Schema,
    groups: Vec<Group>,
}

impl Catalog {
    /// The served resources of a schema.
    pub fn new(schema: Schema, offer: &ServedVersions) -> Catalog {
        let mut found: Vec<Group> = Vec::new();
        for resource in schema.resources().filter(|resource| offer.contains(resource)) {
            let served = served(schema, resource);
            let at = position(
                &mut found,
                |group| group.name == resource.group,
                || Group { name: resource.group, versions: Vec::new() },
            );
            let versions = &mut found[at].versions;
            let at = position(
                versions,
                |version| version.name == resource.version,
                || Version { name: resource.version, resources: Vec::new(), remote_discovery: None },
            );
            versions[at].resources.push(served);
        }
        for group in &mut found {
            let name = group.name;
            group.versions.sort_by_key(|version| {
                let preferred = groups::priority(name, version.name).map(|(_, version)| version);
                (Reverse(preferred), version.name)
            });
        }
        found.sort_by_key(|group| {
            let priorities =
                group.versions.iter().filter_map(|version| groups::priority(group.name, version.name));
            (Reverse(priorities.map(|(group, _)| group).max()), group.name)
        });
        Catalog { schema, groups: found }
    }

    /// A copy with the groups of CRDs; an existing group gets their versions.
    pub(crate) fn with_crd_groups(&self, defined: Vec<Group>) -> Catalog {
        let mut groups = self.groups.clone();
        for group in defined {
            match groups.iter_mut().find(|known| known.name == group.name) {
                Some(known) => {
                    let is_new =
                        |version: &Version| known.versions.iter().all(|held| held.name != version.name);
                    let versions: Vec<_> = group.versions.into_iter().filter(is_new).collect();
                    known.versions.extend(versions);
                }
                None => groups.push(group),
            }
        }
        Catalog { schema: self.schema, groups }
    }

    /// Other groups of the same schema.
    pub(crate) fn with_groups(&self, groups: Vec<Group>) -> Catalog {
        Catalog { schema: self.schema, groups }
    }

    /// The schema behind it.
    pub fn schema(&self) -> Schema {
        self.schema
    }

    /// All groups in the order in which they are listed.
    pub fn groups(&self) -> &[Group] {
        &self.groups
    }

    /// A group.
    pub fn group(&self, name: &str) -> Option<&Group> {
        self.groups.iter().find(|group| group.name == name)
    }

    /// A version of a group.
    pub fn version(&self, group: &str, version: &str) -> Option<&Version> {
        self.group(group)?.versions.iter().find(|known| known.name == version)
    }

    /// A resource, or with a slash a subresource.
    pub fn find(&self, group: &str, version: &str, name: &str) -> Option<&ServedResource> {
        self.version(group, version)?.find(name)
    }

    /// Other resources or subresources with the same stored objects.
    pub fn equivalents<'a>(&'a self, served: &ServedResource) -> impl Iterator<Item = &'a ServedResource> {
        let whole = |served: &ServedResource| {
            let (name, subresource) =
                served.resource.name.split_once('/').unwrap_or((served.resource.name, ""));
            let whole = self.find(served.resource.group, served.resource.version, name);
            Some((whole?.stored?.path, subresource))
        };
        let (own, wanted) = (served.resource, whole(served));
        let all = self.groups.iter().flat_map(|group| &group.versions).flat_map(|version| &version.resources);
        all.filter(move |other| {
            wanted.is_some() && !std::ptr::eq(other.resource, own) && whole(other) == wanted
        })
    }

    /// The strategy of a resource's kind.
    pub fn strategy(&self, served: &ServedResource) -> &'static Strategy {
        if let Some(custom) = &served.custom {
            return Strategy::for_custom_resource(custom.has_status);
        }
        Strategy::of(served.kind.group, served.kind.kind).unwrap_or_else(|| {
            let status = format!("{}/status", served.resource.name);
            let found = self.find(served.resource.group, served.resource.version, &status);
            Strategy::for_custom_resource(found.is_some())
        })
    }
}

fn position<T>(found: &mut Vec<T>, is: impl Fn(&T) -> bool, make: impl FnOnce() -> T) -> usize {
    found.iter().position(is).unwrap_or_else(|| {
        found.push(make());
        found.len() - 1
    })
}

/// A resource from a line of the schema's data, or from the equivalent of a CRD.
pub(crate) fn served(schema: Schema, resource: &'static Resource) -> ServedResource {
    let kind = match resource.kind.rsplit_once('.') {
        Some((group_version, kind)) => {
            let (group, version) = split(group_version, "");
            Kind { group, version, kind }
        }
        None => Kind { group: resource.group, version: resource.version, kind: resource.kind },
    };
    let id = schema.kind(kind.group, kind.version, kind.kind);
    let stored = resource.attribute("path").map(|path| {
        let (group, version) =
            split(resource.attribute("storage").unwrap_or(resource.version), resource.group);
        StorageLocation { path, kind: Kind { group, version, ..kind } }
    });
    ServedResource { resource, kind, id, stored, custom: None }
}

/// `group/version`, or a version of the group `otherwise`; `core` is the empty group.
fn split(text: &'static str, otherwise: &'static str) -> (&'static str, &'static str) {
    match text.split_once('/') {
        Some(("core", version)) => ("", version),
        Some((group, version)) => (group, version),
        None => (otherwise, text),
    }
}
