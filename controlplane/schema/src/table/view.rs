//! The table as one minor version of Kubernetes sees it.
//!
//! # Invariants
//! - A line of the table that a minor lacks is never shown.
//!
//! Source: apimachinery, pkg/apis/meta/v1/register.go.

use super::{Field, Member, Minor, Resource, Table, TypeId};

/// The table as one minor version sees it; the input of every codec.
#[derive(Clone, Copy, Debug)]
pub struct Schema {
    pub(crate) table: &'static Table,
    pub(crate) minor: Minor,
    /// The API group of a CRD; empty for none.
    custom: &'static str,
}

impl Schema {
    /// The schema of a minor version.
    pub fn of(minor: Minor) -> Schema {
        Schema { table: Table::get(), minor, custom: "" }
    }

    /// Adds a CRD's group. All its kinds have the type [`Table::unstructured`].
    #[must_use]
    pub fn with_custom(self, group: &'static str) -> Schema {
        Schema { custom: group, ..self }
    }

    /// The schema of the newest minor.
    pub fn current() -> Schema {
        Schema::of(Minor::CURRENT)
    }

    /// The table behind it.
    pub fn table(self) -> &'static Table {
        self.table
    }

    /// The minor it shows.
    pub fn minor(self) -> Minor {
        self.minor
    }

    /// The type of a kind; kinds that every group serves (`DeleteOptions`, `WatchEvent`, ...) are found too.
    pub fn kind(self, group: &str, version: &str, kind: &str) -> Option<TypeId> {
        let table = self.table;
        if self.is_custom(group) && !COMMON_KINDS.contains(&kind) {
            return Some(table.unstructured);
        }
        let own =
            table.by_group_version.get(&(group, version)).and_then(|&package| table.kind_in(package, kind));
        let id = own.or_else(|| self.shared_kind(group, version, kind))?;
        table.type_of(id).since.contains(self.minor).then_some(id)
    }

    /// Whether this is the CRD's group; the core group, whose name is empty, never is.
    fn is_custom(self, group: &str) -> bool {
        !self.custom.is_empty() && group == self.custom
    }

    /// A kind of meta/v1 that a group and version has besides its own.
    fn shared_kind(self, group: &str, version: &str, kind: &str) -> Option<TypeId> {
        let table = self.table;
        let meta = |package| table.type_by_name(package, kind);
        let known = || table.by_group_version.contains_key(&(group, version));
        match (group, version) {
            ("meta.k8s.io", "v1beta1") if META.contains(&kind) => {
                meta("meta.v1beta1").or_else(|| meta("meta.v1"))
            }
            ("meta.k8s.io", "v1") if META.contains(&kind) || COMMON_KINDS.contains(&kind) => meta("meta.v1"),
            _ if UNVERSIONED.contains(&kind) => meta("meta.v1"),
            _ if COMMON_KINDS.contains(&kind) && (known() || self.is_custom(group)) => meta("meta.v1"),
            _ => None,
        }
    }

    /// A resource or subresource (`pods`, `pods/status`) of a group and version, if this minor knows it.
    pub fn resource(self, group: &str, version: &str, resource: &str) -> Option<&'static Resource> {
        let table = self.table;
        let known =
            |held: &&Resource| held.group == group && held.version == version && held.name == resource;
        table.resources.iter().filter(|held| held.since.contains(self.minor)).find(known)
    }

    /// All resources this minor knows.
    pub fn resources(self) -> impl Iterator<Item = &'static Resource> {
        self.table.resources.iter().filter(move |held| held.since.contains(self.minor))
    }

    /// The position of a field among the members of a type, as this minor has it.
    pub(crate) fn position(self, id: TypeId, name: &str) -> Option<u16> {
        let holds = |&member: &Member| {
            let field = self.table.field(member);
            field.name == name && field.since.contains(self.minor)
        };
        self.table.members(id).iter().position(holds).map(|at| at as u16)
    }

    /// The JSON fields of a type that this minor has, in Go's order.
    pub fn members(self, id: TypeId) -> impl Iterator<Item = (&'static Field, Member)> {
        self.all_members(id).map(|(known, _)| known)
    }

    /// A JSON field of a type, if this minor has it.
    pub fn member(self, id: TypeId, name: &str) -> Option<&'static Field> {
        let at = self.position(id, name)?;
        Some(self.table.field(self.table.members(id)[usize::from(at)]))
    }

    /// The same with their positions among the members that all minors have.
    pub(crate) fn all_members(self, id: TypeId) -> impl Iterator<Item = ((&'static Field, Member), usize)> {
        let table = self.table;
        let all = table.members(id).iter().enumerate();
        all.map(|(at, &member)| ((table.field(member), member), at))
            .filter(move |((field, member), _)| self.has(field, *member))
    }

    /// Whether this minor has a member, and the embedded field it came through.
    pub(crate) fn has(self, field: &Field, member: Member) -> bool {
        field.since.contains(self.minor)
            && member.embedded_in.is_none_or(|at| self.table.fields[at as usize].since.contains(self.minor))
    }
}

/// Kinds of meta/v1 that are registered in every group and version.
/// Source: apimachinery, pkg/apis/meta/v1/register.go, `AddToGroupVersion`.
const COMMON_KINDS: [&str; 7] = [
    "WatchEvent",
    "ListOptions",
    "GetOptions",
    "DeleteOptions",
    "CreateOptions",
    "UpdateOptions",
    "PatchOptions",
];

/// Unversioned kinds: encoded as `v1`, decoded with any `apiVersion`.
/// Source: apimachinery, pkg/runtime/scheme.go, `Scheme.New`.
const UNVERSIONED: [&str; 5] = ["Status", "APIVersions", "APIGroup", "APIGroupList", "APIResourceList"];

/// The kinds of meta.k8s.io that clients can request other objects as.
const META: [&str; 4] = ["Table", "TableOptions", "PartialObjectMetadata", "PartialObjectMetadataList"];
