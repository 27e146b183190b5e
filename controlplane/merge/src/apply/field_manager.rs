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
use super::last_applied;
use super::managed_fields::{ManagedFields, ManagedFieldsEntry};
use super::schema::MergeSchema;
use super::set::Set;
use super::typed::{TypedValue, VersionConverter};
use super::updater::{UpdateError, Updater};
use super::validate::check;
use crate::from_unstructured;

/// The manager of the untracked fields that exist at the first apply.
const BEFORE_FIRST_APPLY: &str = "before-first-apply";
/// Maximum length of a manager's name.
const MANAGER_BYTES_MAX: usize = 128;

pub struct FieldManager<'a> {
    /// The schema behind the types.
    pub schema: Schema,
    /// The type of the objects.
    pub id: TypeId,
    /// The merge schema of a custom resource; none for built-in kinds.
    pub merge_schema: Option<Arc<MergeSchema>>,
    /// Converts objects to other versions.
    pub converter: &'a dyn VersionConverter,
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
pub fn manager_or_user_agent(given: &str, user_agent: &str) -> String {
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

impl FieldManager<'_> {
    /// Sets `managedFields` after a create or update. `live` is the stored object, if any.
    pub fn update(&self, live: Option<&Object>, new: &mut Object, manager: &str) {
        let stored = live.and_then(entries).cloned();
        let sent = new.child("metadata").remove("managedFields");
        let owners = self.initial_managers(stored.as_ref(), sent.as_ref());
        // An object without managed fields stays untracked until its first apply.
        let written = if owners.is_empty() && live.is_some() {
            Some(Value::List(Vec::new()))
        } else {
            self.updated(live, new, owners, manager).ok().map(|owners| Value::List(owners.encode()))
        };
        set_managed_fields(new, written.or(stored));
    }

    /// The managed fields that an update starts from: the request's if they can be decoded, else the stored ones.
    fn initial_managers(&self, stored: Option<&Value>, sent: Option<&Value>) -> ManagedFields {
        let read = |list: Option<&Value>| ManagedFields::decode(items(list)).ok();
        let sent = if self.subresource.is_empty() { sent } else { None };
        let resets = match sent {
            Some(Value::List(items)) => {
                items.is_empty() || matches!(items.as_slice(), [Value::Object(only)] if only.is_empty())
            }
            _ => false,
        };
        if resets {
            return ManagedFields::default();
        }
        read(sent).filter(|owners| !owners.is_empty()).or_else(|| read(stored)).unwrap_or_default()
    }

    fn updated(
        &self,
        live: Option<&Object>,
        new: &Object,
        mut owners: ManagedFields,
        manager: &str,
    ) -> Result<ManagedFields, String> {
        let typed = |which: &str, object: Option<&Object>| {
            let typed = self.typed(object);
            let what = describe_object(object.unwrap_or(&self.empty()));
            let wrap_error = |why| format!("failed to convert {which} object {what} to smd typed: {why}");
            check(self.schema, &typed, true).map_err(wrap_error).map(|()| typed)
        };
        let new = typed("new", Some(new))?;
        let old = typed("live", live)?;
        let changed = self.updater().update(&old, &new, &mut owners)?;
        let fields = self.filter.apply(changed).difference(&STRIPPED_FIELDS);
        if !fields.is_empty() {
            let owner = self.owner(manager, false, fields);
            let id = owner.id();
            let fields = owners.entries.get(&id).map(|stored| owner.fields.union(&stored.fields));
            let owner =
                ManagedFieldsEntry { fields: fields.unwrap_or_else(|| owner.fields.clone()), ..owner };
            owners.entries.insert(id.clone(), owner);
            owners.times.insert(id, Text::from(self.now));
        }
        owners.cap_update_managers();
        Ok(owners)
    }

    /// The object after an apply. `applied` is the unstructured configuration, `live` the stored object, if any.
    ///
    /// # Errors
    /// Conflicts unless `force` is set; a malformed configuration; a failed conversion.
    pub fn apply(
        &self,
        live: Option<&Object>,
        applied: &Object,
        manager: &str,
        force: bool,
    ) -> Result<Object, ApplyError> {
        let failed = |what: String| ApplyError::Failed(what);
        let stored = live.and_then(entries);
        let mut owners = ManagedFields::decode(items(stored))
            .map_err(|why| failed(format!("failed to decode managed fields: {why}")))?;
        let kind = kind_of(applied);
        if (applied.api_version(), applied.kind()) != (self.api_version, self.kind) {
            return Err(ApplyError::Malformed(format!("invalid object type: {kind}")));
        }
        if owners.is_empty()
            && let Some(live) = live
        {
            owners = self
                .updated(None, live, owners, BEFORE_FIRST_APPLY)
                .map_err(|why| failed(format!("failed to create manager for existing fields: {why}")))?;
        }
        if applied.at(&["metadata", "managedFields"]).is_some_and(|found| matches!(found, Value::List(_))) {
            return Err(ApplyError::Malformed("metadata.managedFields must be nil".to_owned()));
        }
        let what = describe_object(applied);
        let patch = TypedValue {
            id: self.id,
            merge_schema: self.merge_schema.clone(),
            value: Value::Object(applied.clone()),
        };
        check(self.schema, &patch, false)
            .map_err(|why| failed(format!("failed to create typed patch object {what}: {why}")))?;
        let typed = self.typed(live);
        check(self.schema, &typed, true)
            .map_err(|why| failed(format!("failed to create typed live object {what}: {why}")))?;
        let new = self.merged(&typed, &patch, &mut owners, manager, force)?;
        let mut object = match &new {
            Some(TypedValue { value: Value::Object(new), .. }) => {
                let restored = from_unstructured(self.schema, self.id, new).map_err(|why| {
                    let why = format!("unable to convert unstructured object to {kind}: {why}");
                    failed(format!("failed to convert new object {what} to proper version: {why}"))
                })?;
                restored.object
            }
            _ => live.cloned().unwrap_or_else(|| self.empty()),
        };
        set_managed_fields(&mut object, Some(Value::List(owners.encode())));
        if manager == last_applied::MANAGER {
            last_applied::update_annotation(&mut object, applied);
        }
        Ok(object)
    }

    /// Merges and updates the managed fields; none if the object is unchanged.
    fn merged(
        &self,
        live: &TypedValue,
        patch: &TypedValue,
        owners: &mut ManagedFields,
        manager: &str,
        force: bool,
    ) -> Result<Option<TypedValue>, ApplyError> {
        let attempt = |force: bool| {
            let mut owners = owners.clone();
            let owner = self.owner(manager, true, Set::default());
            let new = self.updater().apply(live, patch, &mut owners, owner, force)?;
            Ok((new, owners))
        };
        let done = attempt(force).or_else(|error| match error {
            UpdateError::Conflicts(conflicts) if manager == last_applied::MANAGER => {
                let Some(allowed) = last_applied::allowed_conflicts(self.schema, live) else {
                    return Err(UpdateError::Conflicts(conflicts));
                };
                let left = conflicts.without(&allowed);
                if left.is_empty() { attempt(true) } else { Err(UpdateError::Conflicts(left)) }
            }
            error => Err(error),
        });
        let (new, mut after) = done.map_err(|error| match error {
            UpdateError::Conflicts(conflicts) => ApplyError::Conflicts(conflicts),
            UpdateError::Failed(why) => ApplyError::Failed(why),
        })?;
        let id = self.owner(manager, true, Set::default()).id();
        if let Some(owner) = after.entries.get_mut(&id) {
            owner.fields = owner.fields.difference(&STRIPPED_FIELDS);
            if owner.fields.is_empty() {
                after.entries.remove(&id);
            }
        }
        if new.is_some() {
            after.times.insert(id, Text::from(self.now));
        }
        *owners = after;
        Ok(new)
    }

    fn updater(&self) -> Updater<'_> {
        Updater { schema: self.schema, converter: self.converter, filter: self.filter }
    }

    fn owner(&self, manager: &str, applied: bool, fields: Set) -> ManagedFieldsEntry {
        ManagedFieldsEntry {
            manager: Text::from(if manager.is_empty() { "unknown" } else { manager }),
            applied,
            api_version: Text::from(self.api_version),
            subresource: Text::from(self.subresource),
            fields,
        }
    }

    /// The typed value of an object, or of an empty one.
    fn typed(&self, object: Option<&Object>) -> TypedValue {
        let typed = match object {
            Some(object) => TypedValue::new(self.schema, self.id, object),
            None => TypedValue::new(self.schema, self.id, &self.empty()),
        };
        TypedValue { merge_schema: self.merge_schema.clone(), ..typed }
    }

    fn empty(&self) -> Object {
        let mut object = Object::new();
        object.set("kind", Value::from(self.kind));
        object.set("apiVersion", Value::from(self.api_version));
        object
    }
}

/// Fields that the system writes or that identify the object: no manager owns them.
static STRIPPED_FIELDS: LazyLock<Set> = LazyLock::new(|| {
    Set::from_paths(&[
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
pub fn with_old_timestamps(old: &Object, new: &Object) -> Option<Object> {
    let (stored, written) = (items(entries(old)), items(entries(new)));
    let same = |one: &Value, other: &Value| {
        let others = |entry: &Value| {
            let mut entry = entry.as_object().cloned().unwrap_or_default();
            entry.remove("time");
            entry
        };
        others(one) == others(other)
    };
    let differ = stored.len() == written.len() && stored != written;
    if !differ || !stored.iter().zip(written).all(|(one, other)| same(one, other)) {
        return None;
    }
    let mut object = new.clone();
    set_managed_fields(&mut object, entries(old).cloned());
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
fn describe_object(object: &Object) -> String {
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
fn set_managed_fields(object: &mut Object, entries: Option<Value>) {
    let metadata = object.child("metadata");
    match entries {
        Some(entries) if !items(Some(&entries)).is_empty() => metadata.set("managedFields", entries),
        _ => drop(metadata.remove("managedFields")),
    }
}
