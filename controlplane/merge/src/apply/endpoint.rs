//! The field manager of one resource or subresource: performs applies and updates `managedFields` on every write.
//!
//! It must see an object as the client sent it, with defaults, before anything else changes it.
//!
//! # Invariants
//! - An update never fails because of its managed fields.
//! - An apply returns the whole object.
//!
//! Source: k8s.io/apimachinery `util/managedfields/internal` (`fieldmanager.go` and the managers it stacks).

use std::sync::{Arc, LazyLock};

use keelson_schema::go::is_printable;
use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, Text, Value};

use super::conflict::Conflicts;
use super::filter::Filter;
use super::form::Form;
use super::last_applied;
use super::owners::{Owner, Owners};
use super::prune::{Merger, Stopped};
use super::set::Set;
use super::typed::{Typed, Versions};
use super::validate::check;
use crate::restore;

/// The manager of the untracked fields that exist at the first apply.
const FIRST: &str = "before-first-apply";
/// Maximum length of a manager's name.
const MANAGER_BYTES_MAX: usize = 128;

pub struct Endpoint<'a> {
    /// The schema behind the types.
    pub schema: Schema,
    /// The type of the objects.
    pub id: TypeId,
    /// The merge schema of a custom resource; none for built-in kinds.
    pub form: Option<Arc<Form>>,
    /// Converts objects to other versions.
    pub versions: &'a dyn Versions,
    /// The request's API version: `apps/v1`.
    pub api_version: &'a str,
    /// The kind of the objects.
    pub kind: &'a str,
    /// The subresource, empty for the object itself.
    pub subresource: &'a str,
    /// The fields that can be written here.
    pub filter: &'a Filter,
    /// The time, as RFC 3339 in UTC and whole seconds.
    pub now: &'a str,
}

/// Why an apply is rejected.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ApplyError {
    /// The applied configuration is invalid for this resource.
    #[error("{0}")]
    Malformed(String),
    /// Other managers own applied fields.
    #[error("{0}")]
    Conflicts(Conflicts),
    /// Anything else.
    #[error("{0}")]
    Failed(String),
}

/// The manager's name: the `fieldManager` option, or else the prefix of the `User-Agent`.
pub fn manager_of(given: &str, user_agent: &str) -> String {
    if !given.is_empty() {
        return given.to_owned();
    }
    let mut name = String::new();
    for character in
        user_agent.split('/').next().unwrap_or_default().chars().filter(|&shown| is_printable(shown))
    {
        if name.len() + character.len_utf8() > MANAGER_BYTES_MAX {
            break;
        }
        name.push(character);
    }
    name
}

impl Endpoint<'_> {
    /// Sets `managedFields` after a create or update. `live` is the stored object, if any.
    pub fn update(&self, live: Option<&Object>, new: &mut Object, manager: &str) {
        let held = live.and_then(entries).cloned();
        let sent = new.child("metadata").remove("managedFields");
        let owners = self.before(held.as_ref(), sent.as_ref());
        // An object without managed fields stays untracked until its first apply.
        let written = if owners.is_empty() && live.is_some() {
            Some(Value::List(Vec::new()))
        } else {
            self.updated(live, new, owners, manager).ok().map(|owners| Value::List(owners.write()))
        };
        put(new, written.or(held));
    }

    /// The managed fields that an update starts from: the request's if they can be decoded, else the stored ones.
    fn before(&self, held: Option<&Value>, sent: Option<&Value>) -> Owners {
        let read = |list: Option<&Value>| Owners::read(items(list)).ok();
        let sent = if self.subresource.is_empty() { sent } else { None };
        let resets = match sent {
            Some(Value::List(items)) => {
                items.is_empty() || matches!(items.as_slice(), [Value::Object(only)] if only.is_empty())
            }
            _ => false,
        };
        if resets {
            return Owners::default();
        }
        read(sent).filter(|owners| !owners.is_empty()).or_else(|| read(held)).unwrap_or_default()
    }

    fn updated(
        &self,
        live: Option<&Object>,
        new: &Object,
        mut owners: Owners,
        manager: &str,
    ) -> Result<Owners, String> {
        let typed = |which: &str, object: Option<&Object>| {
            let typed = self.typed(object);
            let what = described(object.unwrap_or(&self.empty()));
            let told = |why| format!("failed to convert {which} object {what} to smd typed: {why}");
            check(self.schema, &typed, true).map_err(told).map(|()| typed)
        };
        let new = typed("new", Some(new))?;
        let old = typed("live", live)?;
        let changed = self.merger().update(&old, &new, &mut owners)?;
        let fields = self.filter.apply(changed).difference(&NOBODYS);
        if !fields.is_empty() {
            let owner = self.owner(manager, false, fields);
            let id = owner.id();
            let fields = owners.all.get(&id).map(|held| owner.fields.union(&held.fields));
            let owner = Owner { fields: fields.unwrap_or_else(|| owner.fields.clone()), ..owner };
            owners.all.insert(id.clone(), owner);
            owners.times.insert(id, Text::from(self.now));
        }
        owners.cap();
        Ok(owners)
    }

    /// The object after an apply. `applied` is the unstructured configuration, `live` the stored object, if any.
    ///
    /// # Errors
    /// Conflicts unless `force` is set; a malformed configuration; a failed conversion.
    pub fn apply(
        &self,
        live: Option<&Object>,
        said: &Object,
        manager: &str,
        force: bool,
    ) -> Result<Object, ApplyError> {
        let failed = |what: String| ApplyError::Failed(what);
        let held = live.and_then(entries);
        let mut owners = Owners::read(items(held))
            .map_err(|why| failed(format!("failed to decode managed fields: {why}")))?;
        let kind = kind_of(said);
        if (said.api_version(), said.kind()) != (self.api_version, self.kind) {
            return Err(ApplyError::Malformed(format!("invalid object type: {kind}")));
        }
        if owners.is_empty()
            && let Some(live) = live
        {
            owners = self
                .updated(None, live, owners, FIRST)
                .map_err(|why| failed(format!("failed to create manager for existing fields: {why}")))?;
        }
        if said.at(&["metadata", "managedFields"]).is_some_and(|found| matches!(found, Value::List(_))) {
            return Err(ApplyError::Malformed("metadata.managedFields must be nil".to_owned()));
        }
        let what = described(said);
        let patch = Typed { id: self.id, form: self.form.clone(), value: Value::Object(said.clone()) };
        check(self.schema, &patch, false)
            .map_err(|why| failed(format!("failed to create typed patch object {what}: {why}")))?;
        let typed = self.typed(live);
        check(self.schema, &typed, true)
            .map_err(|why| failed(format!("failed to create typed live object {what}: {why}")))?;
        let new = self.merged(&typed, &patch, &mut owners, manager, force)?;
        let mut object = match &new {
            Some(Typed { value: Value::Object(new), .. }) => {
                let restored = restore(self.schema, self.id, new).map_err(|why| {
                    let why = format!("unable to convert unstructured object to {kind}: {why}");
                    failed(format!("failed to convert new object {what} to proper version: {why}"))
                })?;
                restored.object
            }
            _ => live.cloned().unwrap_or_else(|| self.empty()),
        };
        put(&mut object, Some(Value::List(owners.write())));
        if manager == last_applied::MANAGER {
            last_applied::follow(&mut object, said);
        }
        Ok(object)
    }

    /// Merges and updates the managed fields; none if the object is unchanged.
    fn merged(
        &self,
        live: &Typed,
        patch: &Typed,
        owners: &mut Owners,
        manager: &str,
        force: bool,
    ) -> Result<Option<Typed>, ApplyError> {
        let attempt = |force: bool| {
            let mut owners = owners.clone();
            let owner = self.owner(manager, true, Set::default());
            let new = self.merger().apply(live, patch, &mut owners, owner, force)?;
            Ok((new, owners))
        };
        let done = attempt(force).or_else(|stopped| match stopped {
            Stopped::Conflicts(conflicts) if manager == last_applied::MANAGER => {
                let Some(allowed) = last_applied::unchanged(self.schema, live) else {
                    return Err(Stopped::Conflicts(conflicts));
                };
                let left = conflicts.without(&allowed);
                if left.is_empty() { attempt(true) } else { Err(Stopped::Conflicts(left)) }
            }
            stopped => Err(stopped),
        });
        let (new, mut after) = done.map_err(|stopped| match stopped {
            Stopped::Conflicts(conflicts) => ApplyError::Conflicts(conflicts),
            Stopped::Failed(why) => ApplyError::Failed(why),
        })?;
        let id = self.owner(manager, true, Set::default()).id();
        if let Some(owner) = after.all.get_mut(&id) {
            owner.fields = owner.fields.difference(&NOBODYS);
            if owner.fields.is_empty() {
                after.all.remove(&id);
            }
        }
        if new.is_some() {
            after.times.insert(id, Text::from(self.now));
        }
        *owners = after;
        Ok(new)
    }

    fn merger(&self) -> Merger<'_> {
        Merger { schema: self.schema, versions: self.versions, filter: self.filter }
    }

    fn owner(&self, manager: &str, applied: bool, fields: Set) -> Owner {
        Owner {
            manager: Text::from(if manager.is_empty() { "unknown" } else { manager }),
            applied,
            api_version: Text::from(self.api_version),
            subresource: Text::from(self.subresource),
            fields,
        }
    }

    /// The typed value of an object, or of an empty one.
    fn typed(&self, object: Option<&Object>) -> Typed {
        let typed = match object {
            Some(object) => Typed::new(self.schema, self.id, object),
            None => Typed::new(self.schema, self.id, &self.empty()),
        };
        Typed { form: self.form.clone(), ..typed }
    }

    fn empty(&self) -> Object {
        let mut object = Object::new();
        object.set("kind", Value::from(self.kind));
        object.set("apiVersion", Value::from(self.api_version));
        object
    }
}

/// Fields that the system writes or that identify the object: no manager owns them.
static NOBODYS: LazyLock<Set> = LazyLock::new(|| {
    Set::of(&[
        &["apiVersion"],
        &["kind"],
        &["metadata"],
        &["metadata", "name"],
        &["metadata", "namespace"],
        &["metadata", "creationTimestamp"],
        &["metadata", "selfLink"],
        &["metadata", "uid"],
        &["metadata", "clusterName"],
        &["metadata", "generation"],
        &["metadata", "managedFields"],
        &["metadata", "resourceVersion"],
    ])
});

/// The new object with the old `managedFields`, if these differ only in their timestamps; otherwise `None`.
///
/// If the rest of the object is unchanged too, keeping the old timestamps avoids a write.
pub fn with_old_times(old: &Object, new: &Object) -> Option<Object> {
    let (held, written) = (items(entries(old)), items(entries(new)));
    let same = |one: &Value, other: &Value| {
        let others = |entry: &Value| {
            let mut entry = entry.as_object().cloned().unwrap_or_default();
            entry.remove("time");
            entry
        };
        others(one) == others(other)
    };
    let differ = held.len() == written.len() && held != written;
    if !differ || !held.iter().zip(written).all(|(one, other)| same(one, other)) {
        return None;
    }
    let mut object = new.clone();
    put(&mut object, entries(old).cloned());
    Some(object)
}

/// Group, version and kind as errors print them.
fn kind_of(object: &Object) -> String {
    let (group, version) = match object.api_version().split_once('/') {
        Some((_, version)) if version.contains('/') => return "/, Kind=".to_owned(),
        Some(parts) => parts,
        None => ("", object.api_version()),
    };
    format!("{group}/{version}, Kind={}", object.kind())
}

/// Namespace, name and kind as errors print them.
fn described(object: &Object) -> String {
    let name = |name| object.at(&["metadata", name]).and_then(Value::as_str).unwrap_or_default();
    format!("({}/{}; {})", name("namespace"), name("name"), kind_of(object))
}

/// An object's `managedFields`.
fn entries(object: &Object) -> Option<&Value> {
    object.at(&["metadata", "managedFields"])
}

fn items(list: Option<&Value>) -> &[Value] {
    match list {
        Some(Value::List(items)) => items,
        _ => &[],
    }
}

/// Sets `managedFields`; an empty list removes the field.
fn put(object: &mut Object, entries: Option<Value>) {
    let metadata = object.child("metadata");
    match entries {
        Some(entries) if !items(Some(&entries)).is_empty() => metadata.set("managedFields", entries),
        _ => drop(metadata.remove("managedFields")),
    }
}
