//! Drops the fields of disabled feature gates.
//!
//! # Invariants
//! - A feature that the old object uses stays usable, so that a server with fewer features loses no data.
//!
//! Source: k8s.io/kubernetes `pkg/api/pod/util.go`.

use std::sync::OnceLock;

use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema};

use crate::tree::object_at_mut;
use crate::type_walker::TypeWalker;

const TEXT: &str = include_str!("disabled.txt");

/// A field, and the bit of its feature.
#[derive(Clone, Copy, Debug)]
struct Disabled {
    feature: u64,
    /// The struct that is removed with its last field; none if the field is directly in the rule's type.
    within: Option<&'static str>,
    field: &'static str,
}

impl Disabled {
    fn is_used(self, object: &Object) -> bool {
        let place = self.within.map_or(Some(object), |within| object.object(within));
        place.is_some_and(|place| place.get(self.field).is_some())
    }

    fn drop_from(self, object: &mut Object) {
        let Some(within) = self.within else {
            object.remove(self.field);
            return;
        };
        if let Some(place) = object_at_mut(object, &[within])
            && place.remove(self.field).is_some()
            && place.is_empty()
        {
            object.remove(within);
        }
    }
}

/// Removes fields of features that are off and that the old object does not use.
pub(super) fn drop_disabled(schema: Schema, id: TypeId, object: &mut Object, old: Option<&Object>) {
    static WAYS: OnceLock<TypeWalker<Disabled>> = OnceLock::new();
    let ways = WAYS.get_or_init(read);
    let used = used(ways, id, object);
    if used == 0 {
        return;
    }
    debug_assert!(schema.table().type_of(id).is_kind);
    let stays = old.map_or(0, |old| self::used(ways, id, &mut old.clone()));
    ways.each(id, object, &mut |object, disabled| {
        if disabled.feature & stays == 0 {
            disabled.drop_from(object);
        }
    });
}

/// The features an object uses, a bit each.
fn used(ways: &TypeWalker<Disabled>, id: TypeId, object: &mut Object) -> u64 {
    let mut used = 0;
    ways.each(id, object, &mut |object, disabled| {
        if disabled.is_used(object) {
            used |= disabled.feature;
        }
    });
    used
}

/// The field paths of the newest minor: older ones lack most of the fields, and had the features off too.
fn read() -> TypeWalker<Disabled> {
    let schema = Schema::current();
    let table = schema.table();
    let mut known: Vec<(TypeId, Disabled)> = Vec::new();
    for (at, line) in TEXT.lines().filter(|line| !line.starts_with('#')).enumerate() {
        for name in line.split_ascii_whitespace().skip(1) {
            // A package has two words: `core.v1`.
            let mut words = name.splitn(5, '.');
            let mut word = || words.next();
            let (Some(group), Some(version), Some(of), Some(first)) = (word(), word(), word(), word()) else {
                panic!("{name} is no type and field");
            };
            let (within, field) = word().map_or((None, first), |field| (Some(first), field));
            let package = format!("{group}.{version}");
            let id = table.type_by_name(&package, of).unwrap_or_else(|| panic!("no type {package}.{of}"));
            assert!(table.fields(id).iter().any(|known| known.name == first), "{name} is no field");
            known.push((id, Disabled { feature: 1 << at, within, field }));
        }
    }
    TypeWalker::new(schema, table.kinds().map(|(_, _, id)| id), false, |id| {
        known.iter().filter(|(of, _)| *of == id).map(|(_, disabled)| *disabled).collect()
    })
}
