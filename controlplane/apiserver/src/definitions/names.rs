//! Names that users give to groups, versions and kinds, kept for as long as the program runs.
//!
//! What the API server serves is named by texts that never go, since nearly all of them are in the program; the few that users
//! add are kept the same way, each once, however often their definitions come and go.

use std::collections::HashMap;
use std::hash::Hash;

use keelson_schema::table::Resource;
use parking_lot::Mutex;

use crate::selector::selectable::{self, Field};

/// Things that are kept for ever, by what they say.
type Known<K, T> = Mutex<Option<HashMap<K, &'static T>>>;

/// What is known under a key, made if it is new.
fn known<K: Eq + Hash, T: ?Sized>(all: &Known<K, T>, key: K, make: impl FnOnce() -> Box<T>) -> &'static T {
    all.lock().get_or_insert_default().entry(key).or_insert_with(|| Box::leak(make()))
}

/// The same text for ever.
pub(crate) fn fixed(text: &str) -> &'static str {
    static TEXTS: Known<Box<str>, str> = Mutex::new(None);
    known(&TEXTS, text.into(), || text.into())
}

/// The same resource for ever.
pub(super) fn resource(resource: Resource) -> &'static Resource {
    static RESOURCES: Known<([&str; 5], bool), Resource> = Mutex::new(None);
    let Resource { group, version, name, kind, words, namespaced, .. } = resource;
    known(&RESOURCES, ([group, version, name, kind, words], namespaced), || Box::new(resource))
}

/// A path as a definition writes it, `.spec.replicas`, step by step.
pub(super) fn steps(path: &str) -> &'static [&'static str] {
    static PATHS: Known<&str, [&str]> = Mutex::new(None);
    let path = fixed(path.strip_prefix('.').unwrap_or(path));
    known(&PATHS, path, || path.split('.').collect())
}

/// Fields that can be selected, by their paths: `spec.color`.
pub(super) fn fields(namespaced: bool, paths: &[&'static str]) -> &'static [Field] {
    static FIELDS: Known<(bool, Vec<&str>), [Field]> = Mutex::new(None);
    known(&FIELDS, (namespaced, paths.to_vec()), || {
        selectable::custom(namespaced, paths.iter().map(|path| (*path, steps(path))))
    })
}
