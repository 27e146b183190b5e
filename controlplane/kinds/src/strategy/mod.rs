//! Strategies: what creation and update of an object set, keep and drop.
//!
//! Owns [`Strategy`], a row of `kinds.txt` per kind with code for what no row can say.
//!
//! # Invariants
//! - What the system says of an object is never taken from a client.
//! - A write of the status changes nothing else, and a write of the rest leaves the status.
//!
//! Source: k8s.io/kubernetes `pkg/registry/*/*/strategy.go`.

pub mod addresses;
mod devices;
mod disabled;
mod equality;
pub mod families;
mod jobs;
mod parts;
mod pods;
mod resources;
pub mod service;
mod steps;

use std::sync::OnceLock;

use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, Text, Value};

use crate::tree::put;
use disabled::drop_disabled;
use equality::Equality;
pub use equality::same;
pub use pods::quality;
use steps::Steps;

pub use parts::Part;

const TEXT: &str = include_str!("kinds.txt");

/// What a strategy has to know of the world.
#[derive(Clone, Copy, Debug, Default)]
pub struct World<'a> {
    /// The time as objects have it.
    pub now: &'a str,
    /// Who asks.
    pub user: User<'a>,
    /// Whether the author gave the object no labels, so that a job has those of its template.
    pub is_unlabelled: bool,
}

/// Who asks, as requests for certificates note it.
#[derive(Clone, Copy, Debug, Default)]
pub struct User<'a> {
    /// The name.
    pub name: &'a str,
    /// The id, if the user has one.
    pub uid: &'a str,
    /// Groups.
    pub groups: &'a [String],
    /// What else is known, by names.
    pub extra: &'a [(String, Vec<String>)],
}

/// How objects of a kind come to be and change.
#[derive(Debug)]
pub struct Strategy {
    /// The status is written by itself.
    pub has_status: bool,
    /// An update makes what is not there.
    pub puts_create: bool,
    /// A deletion is answered with the object, not with a Status.
    pub is_returned: bool,
    /// The versions in which an update must say which resource version it follows; none: all.
    needs_version: Option<Vec<&'static str>>,
    /// What grows the generation; none: it is not counted.
    generation: Option<Vec<&'static str>>,
    /// What grows it is compared to the last detail.
    is_exact: bool,
    /// It grows also for what is dropped.
    counts_dropped: bool,
    /// Whether new objects have a generation.
    begins_counted: bool,
    /// A new object without a name is given one.
    pub is_named: bool,
    /// A name of which the beginning is given is completed by chance.
    pub invents_names: bool,
    /// Metadata that a write of the status leaves.
    status_keeps: Vec<&'static str>,
    /// The versions through which a deletion leaves dependents.
    orphans: Vec<&'static str>,
    steps: Steps,
}

/// The metadata that a write of the status leaves where it leaves all.
const METADATA: [&str; 4] = ["annotations", "finalizers", "labels", "ownerReferences"];

impl Strategy {
    /// The strategy of a built-in kind.
    pub fn of(group: &str, kind: &str) -> Option<&'static Strategy> {
        static KNOWN: OnceLock<Vec<Row>> = OnceLock::new();
        let known = KNOWN.get_or_init(|| rows().collect());
        known.iter().find(|row| row.kind == kind && row.group == group).map(|row| &row.strategy)
    }

    /// The strategy of a kind that an extension defines.
    pub fn extension(has_status: bool) -> &'static Strategy {
        static WITH: OnceLock<Strategy> = OnceLock::new();
        static WITHOUT: OnceLock<Strategy> = OnceLock::new();
        if has_status {
            WITH.get_or_init(|| Strategy::read("status generation=* status-keeps=all needs-version"))
        } else {
            WITHOUT.get_or_init(|| Strategy::read("generation=*,status needs-version"))
        }
    }

    /// Whether an update through a version must say which resource version it follows.
    pub fn needs_version(&self, version: &str) -> bool {
        self.needs_version.as_ref().is_some_and(|known| known.is_empty() || known.contains(&version))
    }

    /// Whether a deletion through a version leaves what the object owns, if nothing is said of that.
    pub fn orphans(&self, version: &str) -> bool {
        self.orphans.contains(&version)
    }

    /// Whether a write of the status leaves all metadata.
    pub fn status_keeps_metadata(&self) -> bool {
        self.status_keeps == METADATA
    }

    /// Makes an object of type `id` one that begins. Its name, uid and times are set.
    pub fn create(&self, schema: Schema, id: TypeId, object: &mut Object, world: World<'_>) {
        if self.has_status {
            object.remove("status");
        }
        if self.begins_counted {
            object.child("metadata").set(Text::fixed("generation"), Value::Int(1));
        }
        drop_disabled(schema, id, object, None);
        (self.steps.create)(object, world);
    }

    /// Takes from the old object what this write may not change. The metadata that only the system says are the old
    /// ones already.
    pub fn update(
        &self,
        schema: Schema,
        id: TypeId,
        part: Part,
        object: &mut Object,
        old: &Object,
        world: World<'_>,
    ) {
        match part {
            Part::Main | Part::Scale => {
                if self.has_status {
                    keep(object, old, "status");
                }
                if self.counts_dropped {
                    self.count(schema, id, object, old);
                }
                drop_disabled(schema, id, object, Some(old));
                (self.steps.update)(object, old, world);
                if !self.counts_dropped {
                    self.count(schema, id, object, old);
                }
            }
            Part::Status => {
                let mut kept = old.clone();
                keep(&mut kept, object, "metadata");
                keep(&mut kept, object, "status");
                *object = kept;
                let metadata = old.object("metadata").cloned().unwrap_or_default();
                for field in &self.status_keeps {
                    keep(object.child("metadata"), &metadata, field);
                }
                drop_disabled(schema, id, object, Some(old));
                (self.steps.status)(object, old, world);
            }
            Part::Finalizers => keep(object, old, "status"),
            Part::Approval => parts::approve(object, old, world),
            Part::EphemeralContainers => {
                parts::join(object, old);
                self.count(schema, id, object, old);
            }
            Part::Resources => {
                parts::resize(object, old);
                self.count(schema, id, object, old);
            }
        }
    }

    /// Counts a change of what the author wants.
    fn count(&self, schema: Schema, id: TypeId, object: &mut Object, old: &Object) {
        let Some(fields) = &self.generation else { return };
        let equality = Equality { schema, is_exact: self.is_exact };
        let changed = fields.iter().any(|field| match *field {
            "*" => !equality.but_for(id, &["metadata", "status", "apiVersion", "kind"], object, old),
            path => !equality.at(id, path, object, old),
        });
        if changed {
            let generation = old.at(&["metadata", "generation"]).and_then(Value::as_i64).unwrap_or_default();
            object.child("metadata").set(Text::fixed("generation"), Value::Int(generation + 1));
        }
    }

    fn read(words: &'static str) -> Strategy {
        let mut strategy = Strategy {
            has_status: false,
            puts_create: false,
            is_returned: false,
            needs_version: None,
            generation: None,
            is_exact: false,
            counts_dropped: false,
            begins_counted: false,
            is_named: false,
            invents_names: true,
            status_keeps: Vec::new(),
            orphans: Vec::new(),
            steps: Steps::NONE,
        };
        for word in words.split_ascii_whitespace() {
            let (name, value) = word.split_once('=').unwrap_or((word, ""));
            let values = || value.split(',').filter(|value| !value.is_empty()).collect();
            match name {
                "status" => strategy.has_status = true,
                "put-creates" => strategy.puts_create = true,
                "returned" => strategy.is_returned = true,
                "needs-version" => strategy.needs_version = Some(values()),
                "generation" | "counts" => {
                    strategy.generation = Some(values());
                    strategy.begins_counted = name == "generation";
                }
                "exactly" => strategy.is_exact = true,
                "counts-dropped" => strategy.counts_dropped = true,
                "uninvented" => strategy.invents_names = false,
                "named" => strategy.is_named = true,
                "status-keeps" if value == "all" => strategy.status_keeps = METADATA.to_vec(),
                "status-keeps" => strategy.status_keeps = values(),
                "orphans" => strategy.orphans = values(),
                "do" => strategy.steps = steps::named(value).unwrap_or_else(|| panic!("no steps {value}")),
                _ => panic!("{word} is no word of a strategy"),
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
            Row { group, kind, strategy: Strategy::read(words) }
        })
    })
}

/// Sets a field to what it is in another object.
fn keep(object: &mut Object, old: &Object, field: &'static str) {
    put(object, field, old.get(field).cloned());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_that_is_kept_has_a_strategy() {
        let schema = Schema::current();
        for resource in schema.resources().filter(|resource| resource.word("path").is_some()) {
            let found = Strategy::of(resource.group, resource.kind);
            assert!(found.is_some(), "{} {}", resource.group, resource.kind);
            let status = format!("{}/status", resource.name);
            let has_status = schema.resource(resource.group, resource.version, &status).is_some();
            // Nodes see to their own status from the start.
            if resource.kind != "Node" {
                assert_eq!(found.unwrap().has_status, has_status, "{}", resource.kind);
            }
        }
    }
}
