//! JSON patches: a list of operations at paths.
//!
//! # Invariants
//! - An index may count from the end, and `replace` may add a field, since upstream's library allows both.
//!
//! Source: gopkg.in/evanphx/json-patch.v4, patch.go.

use std::collections::BTreeMap;

use bytes::Bytes;
use keelson_schema::go::quoted;
use keelson_schema::json::{Shallow, decode_any};

use super::node::{DEPTH_MAX, Node};

/// A patch that does not apply, with the message of upstream's library. Clients get less detail; errors about a webhook's
/// patch quote it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct JsonPatchError(String);

impl JsonPatchError {
    /// Whether a `test` operation failed.
    pub fn is_test_failure(&self) -> bool {
        self.0.ends_with(TEST_FAILED)
    }
}

/// The library's sentinel errors.
const MISSING: &str = "missing value";
const INVALID_INDEX: &str = "invalid index referenced";
const TEST_FAILED: &str = "test failed";

/// A list of operations.
#[derive(Clone, Debug)]
pub struct JsonPatch(Vec<Operation>);

/// One operation as it was written.
#[derive(Clone, Debug)]
struct Operation(BTreeMap<String, Bytes>);

impl JsonPatch {
    /// Reads a patch whose syntax was checked; none if it is no list of objects.
    pub fn new(text: &Bytes) -> Option<JsonPatch> {
        let Some(Shallow::List(items)) = Shallow::new(text) else { return None };
        let operation = |item: Bytes| match Shallow::new(&item) {
            Some(Shallow::Object(fields)) => Some(Operation(fields.into_iter().collect())),
            // An unknown operation, which fails when it is applied.
            _ => item.starts_with(b"null").then(|| Operation(BTreeMap::new())),
        };
        items.into_iter().map(operation).collect::<Option<_>>().map(JsonPatch)
    }

    /// How many operations it has.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The document after all operations.
    ///
    /// `copied_bytes_max` bounds what `copy` adds, which could double the document with every operation.
    /// # Errors
    /// An operation does not apply, or the patch exceeds its budget.
    pub fn apply(&self, document: &Bytes, copied_bytes_max: usize) -> Result<Vec<u8>, JsonPatchError> {
        let mut document = Node::new(document.clone());
        let mut left =
            Budget { copied_bytes: 0, copied_bytes_max, shifted_items: SHIFTED_ITEMS_MAX, levels: DEPTH_MAX };
        for operation in &self.0 {
            operation.apply(&mut document, &mut left)?;
        }
        let mut out = Vec::with_capacity(1024);
        document.write(&mut out);
        Ok(out)
    }
}

/// Limit on the list elements that inserts and removals may shift: a second of work.
const SHIFTED_ITEMS_MAX: usize = 1 << 27;

/// The work that a patch has done and may still do.
struct Budget {
    copied_bytes: usize,
    copied_bytes_max: usize,
    shifted_items: usize,
    /// By how much moves may deepen the document before it is measured.
    levels: usize,
}

impl Budget {
    fn shift(&mut self, items: usize) -> Result<(), String> {
        self.shifted_items =
            self.shifted_items.checked_sub(items).ok_or("patch shifts too many list elements")?;
        Ok(())
    }

    /// Checks the depth before a move: repeated moves can nest a value ever deeper.
    fn deepen(&mut self, document: &Node, moved: &Node, path: &str) -> Result<(), String> {
        let levels = path.matches('/').count();
        if let Some(left) = self.levels.checked_sub(levels) {
            self.levels = left;
            return Ok(());
        }
        self.levels = DEPTH_MAX;
        let deepest = document.depth().max(levels + moved.depth());
        if deepest > DEPTH_MAX { Err("patched document exceeds max depth".to_owned()) } else { Ok(()) }
    }
}

impl Operation {
    fn apply(&self, document: &mut Node, left: &mut Budget) -> Result<(), JsonPatchError> {
        let applied = match self.text("op").as_deref() {
            Some("add") => self.add(document, left),
            Some("remove") => self.remove(document, left),
            Some("replace") => self.replace(document),
            Some("move") => self.relocate(document, left),
            Some("copy") => self.copy(document, left),
            Some("test") => self.test(document),
            kind => Err(format!("Unexpected kind: {}", kind.unwrap_or("unknown"))),
        };
        applied.map_err(JsonPatchError)
    }

    fn add(&self, document: &mut Node, left: &mut Budget) -> Result<(), String> {
        let path = self.text("path").ok_or(format!("add operation failed to decode path: {MISSING}"))?;
        let missing = || format!("add operation does not apply: doc is missing path: \"{path}\": {MISSING}");
        let slot = Slot::find(document, &path).ok_or_else(missing)?;
        slot.add(self.value(), left).map_err(|why| format!("error in add for path: '{path}': {why}"))
    }

    fn remove(&self, document: &mut Node, left: &mut Budget) -> Result<(), String> {
        let path = self.text("path").ok_or(format!("remove operation failed to decode path: {MISSING}"))?;
        let missing =
            || format!("remove operation does not apply: doc is missing path: \"{path}\": {MISSING}");
        let slot = Slot::find(document, &path).ok_or_else(missing)?;
        slot.remove(left).map(drop).map_err(|why| format!("error in remove for path: '{path}': {why}"))
    }

    fn replace(&self, document: &mut Node) -> Result<(), String> {
        let path = self.path("replace")?;
        if path.is_empty() {
            let mut value = self.value();
            if !matches!(value.expand(), Node::Object(_) | Node::List(_)) {
                return Err("replace operation value must be object or array: %!w(<nil>)".to_owned());
            }
            *document = value;
            return Ok(());
        }
        let missing = |what: &str| {
            format!("replace operation does not apply: doc is missing {what}: {path}: {MISSING}")
        };
        let slot = Slot::find(document, &path).ok_or_else(|| missing("path"))?;
        slot.replace(self.value()).map_err(|_| missing("key"))
    }

    fn relocate(&self, document: &mut Node, left: &mut Budget) -> Result<(), String> {
        let from = self.from("move")?;
        let missing = |what: &str, path: &str| {
            format!("move operation does not apply: doc is missing {what} path: {path}: {MISSING}")
        };
        let slot = Slot::find(document, &from).ok_or_else(|| missing("from", &from))?;
        let key = slot.key().to_owned();
        let moved = slot.remove(left).map_err(|why| format!("error in move for path: '{key}': {why}"))?;
        let path = self.path("move")?;
        left.deepen(document, &moved, &path)?;
        let slot = Slot::find(document, &path).ok_or_else(|| missing("destination", &path))?;
        slot.add(moved, left).map_err(|why| format!("error in move for path: '{path}': {why}"))
    }

    fn copy(&self, document: &mut Node, left: &mut Budget) -> Result<(), String> {
        let from = self.from("copy")?;
        let missing = |what: &str, path: &str| {
            format!("copy operation does not apply: doc is missing {what} path: {path}: {MISSING}")
        };
        let slot = Slot::find(document, &from).ok_or_else(|| missing("from", &from))?;
        let found = slot.get().map_err(|why| format!("error in copy for from: '{from}': {why}"))?;
        let mut text = Vec::new();
        found.map_or(&Node::Null, |found| found).write(&mut text);
        let path = self.text("path").ok_or(format!("copy operation failed to decode path: {MISSING}"))?;
        let slot = Slot::find(document, &path).ok_or_else(|| missing("destination", &path))?;
        left.copied_bytes += text.len();
        if left.copied_bytes > left.copied_bytes_max {
            let Budget { copied_bytes, copied_bytes_max, .. } = left;
            let why = "Unable to complete the copy, the accumulated size increase of copy is";
            return Err(format!("{why} {copied_bytes}, exceeding the limit {copied_bytes_max}"));
        }
        let added = slot.add(Node::new(text.into()), left);
        added.map_err(|why| format!("error while adding value during copy: {why}"))
    }

    fn test(&self, document: &mut Node) -> Result<(), String> {
        let (mut wanted, path) = (self.value(), self.path("test")?);
        let same = if path.is_empty() {
            document.equals(&mut wanted)
        } else {
            let missing = || format!("test operation does not apply: is missing path: {path}: {MISSING}");
            let slot = Slot::find(document, &path).ok_or_else(missing)?;
            match slot.get().map_err(|why| format!("error in test for path: '{path}': {why}"))? {
                Some(found) => found.equals(&mut wanted),
                None => matches!(wanted, Node::Null),
            }
        };
        if same { Ok(()) } else { Err(format!("testing value {path} failed: {TEST_FAILED}")) }
    }

    fn path(&self, operation: &str) -> Result<String, String> {
        let missing = || {
            format!("{operation} operation failed to decode path: operation missing path field: {MISSING}")
        };
        self.text("path").ok_or_else(missing)
    }

    fn from(&self, operation: &str) -> Result<String, String> {
        let missing = || {
            format!("{operation} operation failed to decode from: operation, missing from field: {MISSING}")
        };
        self.text("from").ok_or_else(missing)
    }

    fn text(&self, name: &str) -> Option<String> {
        decode_any(self.0.get(name)?).ok()?.as_str().map(str::to_owned)
    }

    fn value(&self) -> Node {
        self.0.get("value").map_or(Node::Null, |text| Node::new(text.clone()))
    }
}

/// A place in an object or a list.
enum Slot<'a> {
    Field(&'a mut BTreeMap<String, Node>, String),
    Item(&'a mut Vec<Node>, String),
}

impl<'a> Slot<'a> {
    /// The slot at a path; none if a parent is missing.
    fn find(document: &'a mut Node, path: &str) -> Option<Slot<'a>> {
        if path.matches('/').count() > DEPTH_MAX {
            return None;
        }
        let mut parts = path.split('/').skip(1).map(|part| part.replace("~1", "/").replace("~0", "~"));
        let mut part = parts.next()?;
        let mut node = document;
        loop {
            let slot = match node.expand() {
                Node::Object(fields) => Slot::Field(fields, part),
                Node::List(items) => Slot::Item(items, part),
                _ => return None,
            };
            match parts.next() {
                None => return Some(slot),
                Some(next) => part = next,
            }
            node = slot.get().ok()??;
        }
    }

    fn key(&self) -> &str {
        match self {
            Slot::Field(_, key) | Slot::Item(_, key) => key,
        }
    }

    /// The value; none for a missing field.
    fn get(self) -> Result<Option<&'a mut Node>, String> {
        match self {
            Slot::Field(fields, name) => Ok(fields.get_mut(&name)),
            Slot::Item(items, text) => {
                let at = index(&text, items.len())?;
                Ok(items.get_mut(at))
            }
        }
    }

    fn add(self, value: Node, left: &mut Budget) -> Result<(), String> {
        match self {
            Slot::Field(fields, name) => drop(fields.insert(name, value)),
            Slot::Item(items, text) if text == "-" => items.push(value),
            Slot::Item(items, text) => {
                let wrong = |why: String| if number(&text).is_ok() { why } else { improper(&text, &why) };
                let at = index(&text, items.len() + 1).map_err(wrong)?;
                left.shift(items.len() - at)?;
                items.insert(at, value);
            }
        }
        Ok(())
    }

    fn replace(self, value: Node) -> Result<(), String> {
        match self {
            Slot::Field(fields, name) => drop(fields.insert(name, value)),
            item => *item.get()?.ok_or(MISSING)? = value,
        }
        Ok(())
    }

    fn remove(self, left: &mut Budget) -> Result<Node, String> {
        match self {
            Slot::Field(fields, name) => {
                let missing = || format!("Unable to remove nonexistent key: {name}: {MISSING}");
                fields.remove(&name).ok_or_else(missing)
            }
            Slot::Item(items, text) => {
                let at = index(&text, items.len())?;
                left.shift(items.len() - at - 1)?;
                Ok(items.remove(at))
            }
        }
    }
}

fn improper(text: &str, why: &str) -> String {
    format!("value was not a proper array index: '{text}': {why}")
}

fn number(text: &str) -> Result<i64, String> {
    text.parse().map_err(|_| format!("strconv.Atoi: parsing {}: invalid syntax", quoted(text)))
}

/// The position an index means in a list; below zero it counts from the end.
fn index(text: &str, length: usize) -> Result<usize, String> {
    let parsed = number(text)?;
    let at = if parsed < 0 { parsed.saturating_add_unsigned(length as u64) } else { parsed };
    let at = usize::try_from(at).ok().filter(|at| *at < length);
    at.ok_or_else(|| format!("Unable to access invalid index: {parsed}: {INVALID_INDEX}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patched(document: &'static str, patch: &'static str) -> Option<String> {
        let patch = JsonPatch::new(&Bytes::from_static(patch.as_bytes()))?;
        let patched = patch.apply(&Bytes::from_static(document.as_bytes()), 1 << 20).ok()?;
        Some(String::from_utf8(patched).unwrap())
    }

    #[test]
    fn operations_are_as_lenient_as_upstreams() {
        let cases = [
            (r#"[{"op":"replace","path":"/x","value":1}]"#, Some(r#"{"a":[1,2],"x":1}"#)),
            (r#"[{"op":"remove","path":"/a/-1"}]"#, Some(r#"{"a":[1]}"#)),
            (r#"[{"op":"add","path":"/a/-1","value":3}]"#, Some(r#"{"a":[1,2,3]}"#)),
            (r#"[{"op":"add","path":"/a/3","value":3}]"#, None),
            (
                r#"[{"op":"add","path":"/b~1c~01","value":{"z":1,"a":2}}]"#,
                Some(r#"{"a":[1,2],"b/c~1":{"z":1,"a":2}}"#),
            ),
            (r#"[{"op":"test","path":"/nothing","value":null}]"#, Some(r#"{"a":[1,2]}"#)),
            (r#"[{"op":"copy","from":"/nothing","path":"/b"}]"#, Some(r#"{"a":[1,2],"b":null}"#)),
            (r#"[{"op":"move","from":"/a/0","path":"/a/1"}]"#, Some(r#"{"a":[2,1]}"#)),
            (r#"[{"op":"replace","path":"","value":{"b":1}}]"#, Some(r#"{"b":1}"#)),
            (r#"[{"op":"add","path":"a","value":1}]"#, None),
            (r#"[null]"#, None),
        ];
        for (patch, expected) in cases {
            assert_eq!(patched(r#"{"a":[1,2]}"#, patch).as_deref(), expected, "{patch}");
        }
    }

    #[test]
    fn copies_are_bounded() {
        let double = r#"{"op":"copy","from":"/a","path":"/b"},{"op":"move","from":"/b","path":"/a/b"},
            {"op":"copy","from":"/a","path":"/b"},{"op":"move","from":"/b","path":"/a/c"}"#;
        let patch = format!("[{}]", [double; 30].join(","));
        let patch = JsonPatch::new(&Bytes::from(patch)).unwrap();
        let applied = patch.apply(&Bytes::from_static(br#"{"a":{"c":1}}"#), 1 << 20);
        assert!(applied.unwrap_err().to_string().starts_with("Unable to complete the copy"));
    }
}
