//! Interns the group, version and kind names of CRDs for the life of the process.
//!
//! The catalog uses `&'static str`, since nearly all its names are compiled in. The few that CRDs add are leaked, each once,
//! however often the CRD is created and deleted.

use std::collections::HashMap;
use std::hash::Hash;

use keelson_schema::table::Resource;
use parking_lot::Mutex;

use crate::selector::selectable::{self, Field};

/// Leaked values by key.
type Interned<K, T> = Mutex<Option<HashMap<K, &'static T>>>;

fn get_or_leak<K: Eq + Hash, T: ?Sized>(
    all: &Interned<K, T>,
    key: K,
    make: impl FnOnce() -> Box<T>,
) -> &'static T {
    all.lock().get_or_insert_default().entry(key).or_insert_with(|| Box::leak(make()))
}

pub(crate) fn intern(text: &str) -> &'static str {
    static TEXTS: Interned<Box<str>, str> = Mutex::new(None);
    get_or_leak(&TEXTS, text.into(), || text.into())
}

/// Interns a resource.
pub(super) fn resource(resource: Resource) -> &'static Resource {
    static RESOURCES: Interned<([&str; 5], bool), Resource> = Mutex::new(None);
    let Resource { group, version, name, kind, attributes: words, namespaced, .. } = resource;
    get_or_leak(&RESOURCES, ([group, version, name, kind, words], namespaced), || Box::new(resource))
}

/// The interned segments of a path such as `.spec.replicas`.
pub(super) fn path_segments(path: &str) -> &'static [&'static str] {
    static PATHS: Interned<&str, [&str]> = Mutex::new(None);
    let path = intern(path.strip_prefix('.').unwrap_or(path));
    get_or_leak(&PATHS, path, || path.split('.').collect())
}

/// Fields that can be selected, by their paths: `spec.color`.
pub(super) fn fields(namespaced: bool, paths: &[&'static str]) -> &'static [Field] {
    static FIELDS: Interned<(bool, Vec<&str>), [Field]> = Mutex::new(None);
    get_or_leak(&FIELDS, (namespaced, paths.to_vec()), || {
        selectable::custom(namespaced, paths.iter().map(|path| (*path, path_segments(path))))
    })
}
