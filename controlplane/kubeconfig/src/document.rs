//! One kubeconfig file as a tree, with lookup and update of its named items.
//!
//! # Invariants
//! - Untouched fields are preserved, known or not.
//! - A missing file counts as empty.
//!
//! Source: k8s.io/client-go `tools/clientcmd/api/v1`.

use std::io;
use std::path::{Path, PathBuf};

use keelson_schema::yaml;
use serde_json::{Map, Value, json};

use crate::Error;

#[derive(Debug)]
pub(crate) struct Document {
    path: PathBuf,
    root: Map<String, Value>,
    changed: bool,
}

impl Document {
    /// Reads a file.
    ///
    /// # Errors
    /// The file is unreadable, or not a kubeconfig.
    pub(crate) fn read(path: &Path) -> Result<Document, Error> {
        let text = match std::fs::read(path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(Error::Io { doing: "read", path: path.to_owned(), error }),
        };
        let root = parse(&text).map_err(|why| Error::Malformed { path: path.to_owned(), why })?;
        Ok(Document { path: path.to_owned(), root, changed: false })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn is_changed(&self) -> bool {
        self.changed
    }

    /// The content of a named list item; among duplicates the last counts, as for kubectl.
    pub(crate) fn find(&self, list: &str, name: &str) -> Option<&Value> {
        let items = self.root.get(list)?.as_array()?;
        let item = items.iter().rev().find(|item| item["name"] == name)?;
        item.get(list.strip_suffix('s')?)
    }

    /// The current context, if this file says one.
    pub(crate) fn current(&self) -> Option<&str> {
        self.root.get("current-context")?.as_str().filter(|name| !name.is_empty())
    }

    pub(crate) fn set_current(&mut self, name: &str) {
        self.change("current-context", Value::from(name));
    }

    /// Sets fields of an item, which is made if it is not there, and removes others.
    pub(crate) fn put(&mut self, list: &str, item: &str, name: &str, set: Map<String, Value>, drop: &[&str]) {
        let mut items = match self.root.get(list) {
            Some(Value::Array(items)) => items.clone(),
            _ => Vec::new(),
        };
        let at = items.iter().rposition(|held| held["name"] == name).unwrap_or_else(|| {
            items.push(json!({ "name": name, item: {} }));
            items.len() - 1
        });
        let mut held = items[at].get(item).and_then(Value::as_object).cloned().unwrap_or_default();
        held.retain(|field, _| !drop.contains(&field.as_str()));
        held.extend(set);
        items[at][item] = Value::Object(held);
        items.sort_by(|one, other| one["name"].as_str().cmp(&other["name"].as_str()));
        self.change(list, Value::Array(items));
        for (field, value) in [("apiVersion", "v1"), ("kind", "Config")] {
            if !self.root.contains_key(field) {
                self.change(field, Value::from(value));
            }
        }
    }

    fn change(&mut self, field: &str, value: Value) {
        if self.root.get(field) != Some(&value) {
            self.root.insert(field.to_owned(), value);
            self.changed = true;
        }
    }

    /// The file's new text.
    pub(crate) fn text(&self) -> Vec<u8> {
        yaml::from_json(&serde_json::to_vec(&self.root).expect("a tree of JSON"))
    }
}

fn parse(text: &[u8]) -> Result<Map<String, Value>, String> {
    if text.trim_ascii().is_empty() {
        return Ok(Map::new());
    }
    let json = yaml::file_to_json(text)?.json;
    let root = match serde_json::from_slice(&json).map_err(|error| error.to_string())? {
        Value::Object(root) => root,
        Value::Null => Map::new(),
        _ => return Err("it is not a YAML mapping".to_owned()),
    };
    for list in ["clusters", "users", "contexts"] {
        if !matches!(root.get(list), None | Some(Value::Null | Value::Array(_))) {
            return Err(format!("`{list}` is not a list"));
        }
    }
    match root.get("kind").and_then(Value::as_str) {
        None | Some("Config" | "") => Ok(root),
        Some(kind) => Err(format!("its kind is {kind}")),
    }
}
