//! Decodes and encodes `metadata.managedFields`.
//!
//! # Invariants
//! - An entry is identified by manager, operation and subresource, and for updates also by API version.
//! - Entries are in upstream's order.
//!
//! Source: k8s.io/apimachinery `util/managedfields/internal/managedfields.go`, `capmanagers.go`.

use std::collections::BTreeMap;

use keelson_schema::{Object, Text, Value, json};

use super::fields_v1;
use super::set::Set;

/// Maximum number of Update entries.
const UPDATERS_MAX: usize = 10;
/// The manager into which the oldest Update entries are merged.
const ANCIENT_CHANGES: &str = "ancient-changes";

/// One entry.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ManagedFieldsEntry {
    /// The field manager's name.
    pub(super) manager: Text,
    /// Whether the operation is Apply rather than Update.
    pub(super) applied: bool,
    /// The version its fields are written in.
    pub(super) api_version: Text,
    /// The subresource it writes; empty for the object itself.
    pub(super) subresource: Text,
    /// The owned fields.
    pub(super) fields: Set,
}

impl ManagedFieldsEntry {
    /// The manager identifier. It is upstream's string, so that entries sort alike.
    pub(super) fn id(&self) -> String {
        let mut fields = vec![("manager", &self.manager)];
        let operation = Text::fixed(self.operation());
        fields.push(("operation", &operation));
        if !self.applied {
            fields.push(("apiVersion", &self.api_version));
        }
        fields.push(("subresource", &self.subresource));
        let mut out = Vec::with_capacity(64);
        for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_empty()) {
            out.push(if out.is_empty() { b'{' } else { b',' });
            json::write_string(name, &mut out);
            out.push(b':');
            json::write_string(value, &mut out);
        }
        out.push(b'}');
        String::from_utf8_lossy(&out).into_owned()
    }

    fn operation(&self) -> &'static str {
        if self.applied { "Apply" } else { "Update" }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ManagedFields {
    pub(super) entries: BTreeMap<String, ManagedFieldsEntry>,
    /// Each manager's last write, as RFC 3339 in seconds. A timestamp outlives its entry, which may come back.
    pub(super) times: BTreeMap<String, Text>,
}

impl ManagedFields {
    /// Reads the list of a typed object.
    ///
    /// # Errors
    /// The first entry that is malformed.
    pub fn decode(entries: &[Value]) -> Result<ManagedFields, String> {
        let mut owners = ManagedFields::default();
        for (at, entry) in entries.iter().enumerate() {
            let (owner, time) = read(at, entry.as_object().unwrap_or(&Object::new()))?;
            let id = owner.id();
            if let Some(time) = time {
                owners.times.insert(id.clone(), time);
            }
            owners.entries.insert(id, owner);
        }
        Ok(owners)
    }

    /// Whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The list as a typed object holds it.
    pub fn encode(&self) -> Vec<Value> {
        let mut sorted: Vec<_> = self.entries.iter().map(|(id, owner)| (self.times.get(id), owner)).collect();
        sorted.sort_by(|(time, one), (other_time, other)| {
            let key = |owner: &ManagedFieldsEntry| {
                (owner.manager.clone(), owner.api_version.clone(), owner.subresource.clone())
            };
            // Apply comes before Update; UTC timestamps sort correctly as strings.
            (!one.applied, time).cmp(&(!other.applied, other_time)).then_with(|| key(one).cmp(&key(other)))
        });
        sorted.into_iter().map(|(time, owner)| write(time, owner)).collect()
    }

    /// Merges the oldest Update entries into one per version, if there are too many.
    pub(super) fn cap_update_managers(&mut self) {
        let mut updaters: Vec<String> =
            self.entries.iter().filter(|(_, owner)| !owner.applied).map(|(id, _)| id.clone()).collect();
        if updaters.len() <= UPDATERS_MAX {
            return;
        }
        updaters.sort_by(|one, other| (self.times.get(one), one).cmp(&(self.times.get(other), other)));
        let mut left = updaters.len();
        let mut first: BTreeMap<Text, String> = BTreeMap::new();
        let mut gathered: BTreeMap<String, Vec<Set>> = BTreeMap::new();
        for id in updaters {
            if left <= UPDATERS_MAX {
                break;
            }
            let Some(version) = self.entries.get(&id).map(|owner| owner.api_version.clone()) else {
                continue;
            };
            let Some(oldest) = first.get(&version).cloned() else {
                first.insert(version, id);
                continue;
            };
            let ancient = ManagedFieldsEntry {
                manager: Text::fixed(ANCIENT_CHANGES),
                applied: false,
                api_version: version,
                subresource: Text::default(),
                fields: Set::default(),
            };
            let bucket = ancient.id();
            if !self.entries.contains_key(&bucket) {
                let fields = self.entries.remove(&oldest).map(|owner| owner.fields).unwrap_or_default();
                self.entries.insert(bucket.clone(), ManagedFieldsEntry { fields, ..ancient });
            }
            match self.entries.remove(&id) {
                Some(owner) if id != bucket => gathered.entry(bucket.clone()).or_default().push(owner.fields),
                // The bucket itself can be among these, after an older entry, and is then lost, as upstream.
                _ => drop(gathered.remove(&bucket)),
            }
            left -= 1;
            match self.times.get(&id).cloned() {
                Some(time) => drop(self.times.insert(bucket, time)),
                None => drop(self.times.remove(&bucket)),
            }
        }
        for (id, gathered) in gathered {
            if let Some(bucket) = self.entries.get_mut(&id) {
                bucket.fields = Set::union_all(gathered.iter().chain([&bucket.fields]));
            }
        }
    }
}

fn read(at: usize, entry: &Object) -> Result<(ManagedFieldsEntry, Option<Text>), String> {
    let text = |name: &str| match entry.get(name) {
        Some(Value::String(text)) => text.clone(),
        _ => Text::default(),
    };
    let applied = match text("operation").as_str() {
        "Apply" => true,
        "Update" => false,
        _ => return Err("operation must be `Apply` or `Update`".to_owned()),
    };
    let api_version = text("apiVersion");
    if api_version.is_empty() {
        return Err("apiVersion must not be empty".to_owned());
    }
    match text("fieldsType").as_str() {
        "FieldsV1" => {}
        "" => return Err(format!("missing fieldsType in managed fields entry {at}")),
        other => {
            let other = keelson_schema::go::quoted(other);
            return Err(format!("invalid fieldsType {other} in managed fields entry {at}"));
        }
    }
    let fields = match entry.get("fieldsV1") {
        Some(Value::Raw(raw)) => fields_v1::read(raw)
            .map_err(|why| format!("error decoding versioned set: error decoding set: {why}"))?,
        _ => Set::default(),
    };
    let (manager, subresource) = (text("manager"), text("subresource"));
    let time = Some(text("time")).filter(|time| !time.is_empty());
    Ok((ManagedFieldsEntry { manager, applied, api_version, subresource, fields }, time))
}

fn write(time: Option<&Text>, owner: &ManagedFieldsEntry) -> Value {
    let mut entry = Vec::with_capacity(7);
    let mut set = |name, value: &Text| {
        if !value.is_empty() {
            entry.push((Text::fixed(name), Value::String(value.clone())));
        }
    };
    set("manager", &owner.manager);
    set("operation", &Text::fixed(owner.operation()));
    set("apiVersion", &owner.api_version);
    set("time", time.unwrap_or(&Text::default()));
    set("fieldsType", &Text::fixed("FieldsV1"));
    entry.push((Text::fixed("fieldsV1"), Value::Raw(fields_v1::write(&owner.fields))));
    if !owner.subresource.is_empty() {
        entry.push((Text::fixed("subresource"), Value::String(owner.subresource.clone())));
    }
    Value::Object(Object::from_entries(entry))
}
