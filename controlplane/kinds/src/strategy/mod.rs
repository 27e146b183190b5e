//! Strategies: the behaviour of a kind on create, update, delete and read.
//!
//! A [`Strategy`] is a row of `kinds.txt`, with hooks in code for anything that a row cannot express.
//!
//! # Invariants
//! - System-managed fields are never taken from a client.
//! - A write of the status changes nothing else, and a write of the rest leaves the status.
//!
//! Source: k8s.io/kubernetes `pkg/registry/*/*/strategy.go`.

pub mod cluster_ips;
mod deletion;
mod disabled;
mod equality;
mod hooks;
pub mod internal_types;
pub mod ip_families;
mod jobs;
mod pod_resources;
mod pods;
mod resource_claims;
pub mod service;
mod subresources;

use std::sync::OnceLock;

use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, Text, Value};

use crate::tree::put;
use crate::validate::metadata::{NameValidator, segment_name, subdomain_name};
pub use deletion::{GracePeriod, Termination};
use disabled::drop_disabled;
use equality::Equality;
pub use equality::semantic_equal;
use hooks::Hooks;
pub use pods::qos_class;

pub use subresources::Part;

/// Paths of fields, each as its segments.
pub type FieldPaths = &'static [&'static [&'static str]];

const TEXT: &str = include_str!("kinds.txt");

/// The facts about a request that a strategy needs.
#[derive(Clone, Copy, Debug, Default)]
pub struct StrategyContext<'a> {
    /// The time in RFC 3339.
    pub now: &'a str,
    /// The caller.
    pub user: User<'a>,
    /// Whether the object was sent without labels, so that a job shares those of its template.
    pub is_unlabelled: bool,
}

/// The caller, as a CertificateSigningRequest records it.
#[derive(Clone, Copy, Debug, Default)]
pub struct User<'a> {
    pub name: &'a str,
    /// The id, if the user has one.
    pub uid: &'a str,
    pub groups: &'a [String],
    /// Extra attributes, by key.
    pub extra: &'a [(String, Vec<String>)],
}

/// The behaviour of a kind in the generic REST handlers.
#[derive(Debug)]
pub struct Strategy {
    /// The status is written only through its subresource.
    pub has_status: bool,
    /// An update creates a missing object.
    pub allows_create_on_update: bool,
    /// A deletion responds with the object, not with a Status.
    pub returns_deleted_object: bool,
    /// The API versions in which an update needs a resource version; an empty list means all.
    requires_resource_version: Option<Vec<&'static str>>,
    /// The fields whose change bumps the generation; none if the kind has no generation.
    generation: Option<Vec<&'static str>>,
    /// Those fields are compared exactly, not semantically.
    is_exact: bool,
    /// The generation is also bumped for fields that are then dropped.
    counts_dropped: bool,
    /// Whether new objects have a generation.
    starts_at_generation_one: bool,
    /// A new object without a name is given one.
    pub defaults_name: bool,
    /// `generateName` gets a random suffix.
    pub adds_name_suffix: bool,
    /// Metadata that a status update does not change.
    status_keeps: Vec<&'static str>,
    /// The API versions in which a deletion orphans dependents by default.
    orphans: Vec<&'static str>,
    /// The OpenAPI documents say that a deletion responds with the object.
    pub publishes_returned_object: bool,
    /// A request body may be of any version of the group.
    pub accepts_any_version: bool,
    /// An object without labels shares those of its pod template.
    pub shares_template_labels: bool,
    /// `spec.selector` is a map of labels, not a label selector.
    pub has_selector_map: bool,
    /// Objects define custom resources: their schemas are validated, and their instances are deleted before them.
    pub defines_resources: bool,
    /// The garbage collector looks for dependents, so a propagation policy becomes a finalizer.
    pub has_dependents: bool,
    /// Upstream's storage checks delete preconditions itself, with another message.
    pub checks_own_preconditions: bool,
    /// Upstream serves the kind from its watch cache, whose errors differ from those of its storage.
    pub has_watch_cache: bool,
    /// Time from the last write until an object expires.
    pub ttl_seconds: Option<u64>,
    /// Permissions that a write needs besides its verb.
    pub extra_authorization: Option<ExtraAuthorization>,
    /// The check of names, unless the validation rules of the kind have their own.
    pub validate_name: NameValidator,
    hooks: Hooks,
}

/// Permissions that depend on an object's content. The API server checks them, since that takes its authorizer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExtraAuthorization {
    /// Admin access to devices, and the `binding` and `driver` parts of the status.
    Claim,
    /// Admin access to devices in the embedded claim spec.
    ClaimTemplate,
    /// `sign` for `spec.signerName`, to answer a certificate request in its status.
    Signer,
}

/// The fields of `status-keeps=all`.
const METADATA: [&str; 4] = ["annotations", "finalizers", "labels", "ownerReferences"];

impl Strategy {
    /// The strategy of a built-in kind.
    pub fn of(group: &str, kind: &str) -> Option<&'static Strategy> {
        static KNOWN: OnceLock<Vec<Row>> = OnceLock::new();
        let known = KNOWN.get_or_init(|| rows().collect());
        known.iter().find(|row| row.kind == kind && row.group == group).map(|row| &row.strategy)
    }

    /// The strategy of a custom resource.
    pub fn for_custom_resource(has_status: bool) -> &'static Strategy {
        const WORDS: [&str; 2] =
            ["generation=*,status needs-version", "status generation=* status-keeps=all needs-version"];
        static KNOWN: OnceLock<[Strategy; 2]> = OnceLock::new();
        &KNOWN.get_or_init(|| WORDS.map(Strategy::parse))[usize::from(has_status)]
    }

    /// Completes an object that was read from storage. A `match` and no row, since it runs for every decoded object.
    ///
    /// Source: k8s.io/kubernetes `pkg/registry/core/service/storage` (`defaultOnRead`), `pkg/apis/core/v1/defaults.go`.
    #[inline]
    pub fn default_on_read(group: &str, kind: &str, object: &mut Object) {
        match (group, kind) {
            ("", "Service") => cluster_ips::default_on_read(object),
            ("", "PersistentVolumeClaim") => hooks::default_claim_phase(object),
            _ => {}
        }
    }

    /// Whether an update through an API version needs a resource version.
    pub fn requires_resource_version(&self, version: &str) -> bool {
        self.requires_resource_version
            .as_ref()
            .is_some_and(|known| known.is_empty() || known.contains(&version))
    }

    /// The fields that a write of `part` does not own in `managedFields` (upstream's `GetResetFields`).
    pub fn reset_fields(&self, part: Part) -> FieldPaths {
        match part {
            // For the subresources of pods upstream means to restrict the fields, and does not.
            Part::Scale | Part::EphemeralContainers | Part::Resize => &[],
            Part::Finalize => &[&["status"]],
            Part::Approval => &[&["spec"], &["status", "certificate"]],
            Part::Main => match self.hooks.reset_fields {
                Some(fields) => fields,
                None if self.has_status => &[&["status"]],
                None => &[],
            },
            Part::Status => match self.hooks.status_reset_fields {
                Some(fields) => fields,
                None if self.status_keeps == METADATA => &[&["spec"], &["metadata"]],
                None => &[&["spec"]],
            },
        }
    }

    /// Prepares a new object of type `id`. Its name, UID and timestamps are already set.
    pub fn prepare_for_create(
        &self,
        schema: Schema,
        id: TypeId,
        object: &mut Object,
        context: StrategyContext<'_>,
    ) {
        if self.has_status {
            object.remove("status");
        }
        if self.starts_at_generation_one {
            object.child("metadata").set(Text::fixed("generation"), Value::Int(1));
        }
        drop_disabled(schema, id, object, None);
        (self.hooks.create)(object, context);
    }

    /// Restores from the old object the fields that this write may not change. System-managed metadata is already restored.
    pub fn prepare_for_update(
        &self,
        schema: Schema,
        id: TypeId,
        part: Part,
        object: &mut Object,
        old: &Object,
        context: StrategyContext<'_>,
    ) {
        match part {
            Part::Main | Part::Scale => {
                if self.has_status {
                    copy_field(object, old, "status");
                }
                if self.counts_dropped {
                    self.bump_generation(schema, id, object, old);
                }
                drop_disabled(schema, id, object, Some(old));
                (self.hooks.update)(object, old, context);
                if !self.counts_dropped {
                    self.bump_generation(schema, id, object, old);
                }
            }
            Part::Status => {
                let mut kept = old.clone();
                copy_field(&mut kept, object, "metadata");
                copy_field(&mut kept, object, "status");
                *object = kept;
                let metadata = old.object("metadata").cloned().unwrap_or_default();
                for field in &self.status_keeps {
                    copy_field(object.child("metadata"), &metadata, field);
                }
                drop_disabled(schema, id, object, Some(old));
                (self.hooks.status)(object, old, context);
            }
            Part::Finalize => copy_field(object, old, "status"),
            Part::Approval => subresources::approve(object, old, context),
            Part::EphemeralContainers => {
                subresources::update_ephemeral_containers(object, old);
                self.bump_generation(schema, id, object, old);
            }
            Part::Resize => {
                subresources::resize(object, old);
                self.bump_generation(schema, id, object, old);
            }
        }
    }

    /// Bumps the generation if the desired state changed.
    fn bump_generation(&self, schema: Schema, id: TypeId, object: &mut Object, old: &Object) {
        let Some(fields) = &self.generation else { return };
        let equality = Equality { schema, is_exact: self.is_exact };
        let changed = fields.iter().any(|field| match *field {
            "*" => !equality.except(id, &["metadata", "status", "apiVersion", "kind"], object, old),
            path => !equality.at(id, path, object, old),
        });
        if changed {
            let generation = old.at(&["metadata", "generation"]).and_then(Value::as_i64).unwrap_or_default();
            object.child("metadata").set(Text::fixed("generation"), Value::Int(generation + 1));
        }
    }

    fn parse(words: &'static str) -> Strategy {
        let mut strategy = Strategy {
            has_status: false,
            allows_create_on_update: false,
            returns_deleted_object: false,
            requires_resource_version: None,
            generation: None,
            is_exact: false,
            counts_dropped: false,
            starts_at_generation_one: false,
            defaults_name: false,
            adds_name_suffix: true,
            status_keeps: Vec::new(),
            orphans: Vec::new(),
            publishes_returned_object: false,
            accepts_any_version: false,
            shares_template_labels: false,
            has_selector_map: false,
            defines_resources: false,
            has_dependents: true,
            checks_own_preconditions: false,
            has_watch_cache: true,
            ttl_seconds: None,
            extra_authorization: None,
            validate_name: subdomain_name,
            hooks: Hooks::NONE,
        };
        for word in words.split_ascii_whitespace() {
            let (name, value) = word.split_once('=').unwrap_or((word, ""));
            let values = || value.split(',').filter(|value| !value.is_empty()).collect();
            match name {
                "status" => strategy.has_status = true,
                "put-creates" => strategy.allows_create_on_update = true,
                "returned" => {
                    strategy.returns_deleted_object = true;
                    strategy.publishes_returned_object = value != "unpublished";
                }
                "needs-version" => strategy.requires_resource_version = Some(values()),
                "generation" | "counts" => {
                    strategy.generation = Some(values());
                    strategy.starts_at_generation_one = name == "generation";
                }
                "exactly" => strategy.is_exact = true,
                "counts-dropped" => strategy.counts_dropped = true,
                "uninvented" => strategy.adds_name_suffix = false,
                "named" => strategy.defaults_name = true,
                "status-keeps" if value == "all" => strategy.status_keeps = METADATA.to_vec(),
                "status-keeps" => strategy.status_keeps = values(),
                "orphans" => strategy.orphans = values(),
                "any-version" => strategy.accepts_any_version = true,
                "template-labels" => strategy.shares_template_labels = true,
                "selector-map" => strategy.has_selector_map = true,
                "defines-resources" => strategy.defines_resources = true,
                "no-dependents" => strategy.has_dependents = false,
                "own-preconditions" => strategy.checks_own_preconditions = true,
                "uncached" => strategy.has_watch_cache = false,
                "ttl" => strategy.ttl_seconds = Some(value.parse().expect("a ttl is a number of seconds")),
                "path-segment-names" => strategy.validate_name = segment_name,
                "authorize" => {
                    strategy.extra_authorization = Some(match value {
                        "claim" => ExtraAuthorization::Claim,
                        "claim-template" => ExtraAuthorization::ClaimTemplate,
                        "signer" => ExtraAuthorization::Signer,
                        _ => panic!("unknown authorization {value}"),
                    })
                }
                "do" => {
                    strategy.hooks = hooks::named(value).unwrap_or_else(|| panic!("unknown hooks {value}"))
                }
                _ => panic!("unknown word {word} in a strategy"),
            }
        }
        strategy
    }
}

/// The strategy of a kind in a group.
#[derive(Debug)]
struct Row {
    group: &'static str,
    kind: &'static str,
    strategy: Strategy,
}

fn rows() -> impl Iterator<Item = Row> {
    TEXT.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).flat_map(|line| {
        let mut parts = line.splitn(3, ' ');
        let (groups, kind) = (parts.next().unwrap_or_default(), parts.next().expect("a kind"));
        let words = parts.next().unwrap_or_default();
        groups.split(',').map(move |group| {
            let group = if group == "core" { "" } else { group };
            Row { group, kind, strategy: Strategy::parse(words) }
        })
    })
}

/// Sets a field to what it is in another object.
fn copy_field(object: &mut Object, old: &Object, field: &'static str) {
    put(object, field, old.get(field).cloned());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_stored_kind_has_a_strategy() {
        let schema = Schema::current();
        for resource in schema.resources().filter(|resource| resource.attribute("path").is_some()) {
            let found = Strategy::of(resource.group, resource.kind);
            assert!(found.is_some(), "{} {}", resource.group, resource.kind);
            let status = format!("{}/status", resource.name);
            let has_status = schema.resource(resource.group, resource.version, &status).is_some();
            // A node may be created with its status.
            if resource.kind != "Node" {
                assert_eq!(found.unwrap().has_status, has_status, "{}", resource.kind);
            }
        }
    }
}
