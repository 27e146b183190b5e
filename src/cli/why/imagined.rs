//! The files of `--if`: a changed pod, and changed or new nodes.
//!
//! # Invariants
//! - A document passes the API server's own decoding, defaults and validation, so a misspelled field is an error.
//! - Every error names its file and document.

use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use keelson_client::views::{Node, View};
use keelson_join::Error;
use keelson_kinds::defaults::Defaults;
use keelson_kinds::quota::Quantity;
use keelson_kinds::strategy::{Strategy, StrategyContext};
use keelson_kinds::validate::{self, Rules};
use keelson_merge::strategic;
use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, json, yaml};
use serde_json::{Value, json};

use super::api::Api;

/// Room for some thousand nodes.
const FILE_BYTES_MAX: u64 = 64 << 20;
const HOSTNAME: &str = "kubernetes.io/hostname";
/// A kubelet's default.
const PODS_MAX: &str = "110";
const FORMS: &str = "write a Pod, a patch of one such as {spec: {nodeSelector: null}}, or a Node";

/// One object of a file.
#[derive(Debug)]
struct Document {
    /// Its place, for errors.
    place: String,
    object: Value,
}

impl Document {
    fn error(&self, problem: impl std::fmt::Display, remedy: &str) -> Error {
        Error::new(format!("{}: {problem}", self.place), remedy)
    }

    fn invalid(&self) -> impl Fn(String) -> Error {
        |problem| self.error(problem, "correct that field; kubectl explain describes it")
    }
}

/// The documents of all files.
#[derive(Debug, Default)]
pub(super) struct Imagined {
    /// Applied in order.
    pods: Vec<Document>,
    nodes: Vec<Document>,
}

impl Imagined {
    /// Reads files; `-` is the standard input.
    pub(super) fn read(paths: &[&Path]) -> Result<Imagined, Error> {
        let mut imagined = Imagined::default();
        for path in paths {
            let mut bytes = Vec::new();
            let source: std::io::Result<Box<dyn Read>> = match path.to_str() {
                Some("-") => Ok(Box::new(std::io::stdin())),
                _ => std::fs::File::open(path).map(|file| Box::new(file) as _),
            };
            source.and_then(|source| source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)).map_err(
                |error| {
                    Error::new(
                        format!("cannot read {}: {error}", path.display()),
                        "give --if a file, or - for stdin",
                    )
                },
            )?;
            if bytes.len() as u64 > FILE_BYTES_MAX {
                return Err(Error::new(
                    format!("{} is larger than 64 MiB", path.display()),
                    "imagine fewer nodes",
                ));
            }
            let name = if path.as_os_str() == "-" { "stdin".into() } else { path.to_string_lossy() };
            imagined.add(&name, &bytes)?;
        }
        Ok(imagined)
    }

    fn add(&mut self, file: &str, bytes: &[u8]) -> Result<(), Error> {
        let text = keelson_kubeconfig::text::decode(bytes).ok_or_else(|| {
            Error::new(format!("{file} is not a text"), "save it as UTF-8, in YAML or JSON")
        })?;
        let objects =
            objects(&text).map_err(|error| Error::new(format!("{file}: {error}"), "correct its syntax"))?;
        if objects.is_empty() {
            return Err(Error::new(format!("{file} has no object"), FORMS));
        }
        let has_several = objects.len() > 1;
        for (at, object) in objects.into_iter().enumerate() {
            let place = if has_several { format!("{file}, object {}", at + 1) } else { file.to_owned() };
            let document = Document { place, object };
            if let Some(fault) = bad_quantity(&document.object, "") {
                return Err(document.error(fault, "write an amount such as 2, 500m or 4Gi"));
            }
            match document.object["kind"].as_str() {
                _ if !document.object.is_object() => return Err(document.error("it is not a mapping", FORMS)),
                _ if ["metadata", "spec", "status"]
                    .iter()
                    .any(|part| document.object.get(part).is_some_and(|part| !part.is_object())) =>
                {
                    return Err(document.error("metadata, spec and status must be mappings", FORMS));
                }
                None | Some("Pod") => self.pods.push(document),
                Some("Node") => self.nodes.push(document),
                Some(kind) => {
                    return Err(document.error(format!("the kind {kind:?} cannot be imagined"), FORMS));
                }
            }
        }
        Ok(())
    }

    pub(super) fn has_pod(&self) -> bool {
        !self.pods.is_empty()
    }

    /// The pod as the documents change it, without a node; none if they do not. `live` is the pod in the cluster.
    pub(super) async fn pod(
        &self,
        api: &Api,
        live: Option<&Value>,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Value>, Error> {
        let (Some(mut pod), Some(last)) = (self.changed_pod(live, namespace, name)?, self.pods.last()) else {
            return Ok(None);
        };
        // Admission turns the class into the number that the scheduler reads.
        let class = &pod["spec"]["priorityClassName"];
        let is_stale = pod["spec"]["priority"].is_null()
            || live.is_some_and(|live| live["spec"]["priorityClassName"] != *class);
        if let Some(class) = class.as_str().filter(|_| is_stale) {
            let path = format!(
                "/apis/scheduling.k8s.io/v1/priorityclasses/{}",
                super::checked("priorityClassName", class)?
            );
            let found = api.find(&path, &format!("priorityclass/{class}")).await?.ok_or_else(|| {
                last.error(
                    format!("there is no PriorityClass {class}"),
                    "create it, or set spec.priority instead",
                )
            })?;
            pod["spec"]["priority"] = found["value"].clone();
            pod["spec"]["preemptionPolicy"] = found["preemptionPolicy"].as_str().unwrap_or_default().into();
        }
        Ok(Some(pod))
    }

    fn changed_pod(&self, live: Option<&Value>, namespace: &str, name: &str) -> Result<Option<Value>, Error> {
        let Some(last) = self.pods.last() else { return Ok(None) };
        let kind = Kind::of("Pod");
        let original =
            live.map(|live| kind.plain(&as_submitted(live.clone()))).transpose().map_err(last.invalid())?;
        let mut pod = original.clone();
        for document in &self.pods {
            let containers = document.object["spec"]["containers"].as_array();
            let is_whole = document.object["kind"] == "Pod"
                && containers
                    .is_some_and(|all| !all.is_empty() && all.iter().all(|one| one["image"].is_string()));
            let mut new = match &pod {
                _ if is_whole => document.object.clone(),
                Some(pod) => kind.patched(pod, &document.object).map_err(document.invalid())?,
                None => {
                    return Err(document.error(
                        format!("there is no pod/{name} in the namespace {namespace} to patch"),
                        "give its namespace with -n, or write a whole Pod",
                    ));
                }
            };
            new = kind.strict(&new).map_err(document.invalid())?;
            // It stays the same pod, with its owners, and with its labels unless the document has some.
            let labels = new["metadata"]["labels"].take();
            new["metadata"] = pod.map_or_else(
                || json!({ "name": name, "namespace": namespace, "uid": "new" }),
                |mut pod| pod["metadata"].take(),
            );
            if !is_whole || !labels.is_null() {
                new["metadata"]["labels"] = labels;
            }
            pod = Some(as_submitted(new));
        }
        pod.map(|pod| kind.created(&pod, original.as_ref()).map_err(last.invalid())).transpose()
    }

    /// The nodes, each once, and whether they are new.
    pub(super) async fn nodes(&self, api: &Api) -> Result<Vec<(Node, bool)>, Error> {
        let mut nodes: Vec<(&str, Value, bool)> = Vec::new();
        for document in &self.nodes {
            let name = document.object["metadata"]["name"].as_str().unwrap_or_default();
            let name = super::checked("metadata.name", name).map_err(|error| {
                document.error(error, "give the Node a name of lower-case letters, digits, '-' and '.'")
            })?;
            let (old, is_new) =
                match nodes.iter().position(|(known, ..)| *known == name).map(|at| nodes.remove(at)) {
                    Some((_, earlier, is_new)) => (Some(earlier), is_new),
                    None => {
                        let live = api.find(&Node::path("", name), &format!("node/{name}")).await?;
                        let is_new = live.is_none();
                        (live, is_new)
                    }
                };
            nodes.push((name, changed_node(document, old.as_ref())?, is_new));
        }
        nodes.iter().map(|(_, node, is_new)| Ok((super::view(node)?, *is_new))).collect()
    }
}

/// A node as a document describes it: a patch of the existing one, unless it is a copy from `kubectl get`.
fn changed_node(document: &Document, old: Option<&Value>) -> Result<Value, Error> {
    let kind = Kind::of("Node");
    let old = old.map(|old| kind.plain(old)).transpose().map_err(document.invalid())?;
    let node = match old.as_ref().filter(|_| document.object["metadata"]["uid"].is_null()) {
        Some(old) => kind.patched(old, &document.object).map_err(document.invalid())?,
        None => document.object.clone(),
    };
    let mut node = kind.strict(&node).map_err(document.invalid())?;
    if old.is_none() {
        if node["status"]["allocatable"].is_null() {
            node["status"]["allocatable"] = node["status"]["capacity"].clone();
        }
        if node["status"]["allocatable"].is_null() {
            let remedy = "give the new node a size, as in status: {allocatable: {cpu: 8, memory: 32Gi}}";
            return Err(document.error("no node has this name, and status.allocatable is missing", remedy));
        }
        if node["status"]["allocatable"]["pods"].is_null() {
            node["status"]["allocatable"]["pods"] = PODS_MAX.into();
        }
        // A copy of another node has that one's host name.
        if node["metadata"]["labels"][HOSTNAME].is_null() || !node["metadata"]["uid"].is_null() {
            node["metadata"]["labels"][HOSTNAME] = node["metadata"]["name"].clone();
        }
    }
    kind.validate(&node, old.as_ref()).map_err(document.invalid())?;
    Ok(node)
}

/// The first amount of a resource that is not a quantity. The decoder's error names neither field nor value.
fn bad_quantity(value: &Value, path: &str) -> Option<String> {
    const LISTS: [&str; 5] = [".requests", ".limits", ".overhead", ".allocatable", ".capacity"];
    match value {
        Value::Array(items) => {
            items.iter().enumerate().find_map(|(at, item)| bad_quantity(item, &format!("{path}[{at}]")))
        }
        Value::Object(fields) if LISTS.iter().any(|list| path.ends_with(list)) => {
            let is_bad = |amount: &Value| amount.as_str().is_some_and(|text| Quantity::parse(text).is_none());
            let (name, amount) = fields.iter().find(|(name, amount)| *name != "$patch" && is_bad(amount))?;
            Some(format!("{}.{name}: {amount} is not a quantity", &path[1..]))
        }
        Value::Object(fields) => {
            fields.iter().find_map(|(name, field)| bad_quantity(field, &format!("{path}.{name}")))
        }
        _ => None,
    }
}

/// A pod without what the server has added since its creation, or at it from `matchLabelKeys`.
fn as_submitted(mut pod: Value) -> Value {
    fn unmerge(value: &mut Value) {
        let keys = ["matchLabelKeys", "mismatchLabelKeys"].map(|list| value[list].as_array().cloned());
        let keys: Vec<Value> = keys.into_iter().flatten().flatten().collect();
        if let Some(Value::Array(all)) = value.pointer_mut("/labelSelector/matchExpressions") {
            all.retain(|one| !keys.contains(&one["key"]));
        }
        match value {
            Value::Array(items) => items.iter_mut().for_each(unmerge),
            Value::Object(fields) => fields.values_mut().for_each(unmerge),
            _ => {}
        }
    }
    if let Some(Value::Object(spec)) = pod.get_mut("spec") {
        spec.retain(|field, _| !matches!(field.as_str(), "nodeName" | "ephemeralContainers"));
        spec.values_mut().for_each(unmerge);
    }
    if let Some(pod) = pod.as_object_mut() {
        pod.remove("status");
    }
    pod
}

/// The API server's handling of one kind of `v1`.
struct Kind {
    name: &'static str,
    schema: Schema,
    id: TypeId,
    strategy: &'static Strategy,
}

impl Kind {
    fn of(name: &'static str) -> Kind {
        let schema = Schema::current();
        let id = schema.kind("", "v1", name).expect("the kind is built in");
        Kind { name, schema, id, strategy: Strategy::of("", name).expect("the kind is built in") }
    }

    fn decode(&self, object: &Value) -> Result<json::Decoded, String> {
        json::decode(self.schema, self.id, &Bytes::from(object.to_string()), true)
    }

    fn encode(&self, object: &Object) -> Result<Value, String> {
        serde_json::from_slice(&json::encode(self.schema, self.id, object)).map_err(|error| error.to_string())
    }

    /// An object without the fields that this release does not know.
    fn plain(&self, object: &Value) -> Result<Value, String> {
        self.encode(&self.decode(object)?.object)
    }

    /// An object in its canonical form; an unknown field is an error.
    fn strict(&self, object: &Value) -> Result<Value, String> {
        match self.decode(object)? {
            json::Decoded { object, strict } if strict.is_empty() => self.encode(&object),
            json::Decoded { strict, .. } => Err(strict.join(", ")),
        }
    }

    /// The result of a strategic merge patch.
    fn patched(&self, object: &Value, patch: &Value) -> Result<Value, String> {
        let tree = |value: &Value| {
            json::decode_untyped(&Bytes::from(value.to_string()), false).map(|tree| tree.object)
        };
        let merged = strategic::patch(self.schema, self.id, tree(object)?, tree(patch)?)
            .map_err(|error| error.to_string())?;
        serde_json::from_slice(&json::encode_any(&keelson_schema::Value::Object(merged)))
            .map_err(|error| error.to_string())
    }

    /// An object as its creation would store it.
    fn created(&self, object: &Value, original: Option<&Value>) -> Result<Value, String> {
        let create = |object: &Value| {
            let mut object = self.decode(object)?.object;
            let now = crate::join::clock().now().to_string();
            Defaults::of(self.schema).apply(self.id, &mut object, &now);
            let context = StrategyContext { now: &now, ..StrategyContext::default() };
            self.strategy.prepare_for_create(self.schema, self.id, &mut object, context);
            self.encode(&object)
        };
        let created = create(object)?;
        self.validate(&created, original.map(create).transpose()?.as_ref())?;
        Ok(created)
    }

    /// Fails on the faults that the original does not have: its server may have other rules.
    fn validate(&self, object: &Value, original: Option<&Value>) -> Result<(), String> {
        let faults = |object: &Value| -> Result<Vec<String>, String> {
            let (rules, object) = (Rules::of("", self.name), self.decode(object)?.object);
            let found = validate::created(&rules, self.name == "Pod", self.strategy.validate_name, object);
            Ok(found.errors.iter().map(ToString::to_string).collect())
        };
        let known = original.map(faults).transpose()?.unwrap_or_default();
        let mut faults = faults(object)?;
        faults.retain(|fault| !known.contains(fault));
        if faults.is_empty() { Ok(()) } else { Err(faults.join(", ")) }
    }
}

/// The objects of a text: its YAML documents or JSON values, with the items of a list in its place.
fn objects(text: &str) -> Result<Vec<Value>, String> {
    // No scalar can contain a line that starts with a marker. The documents are kept with their first lines' numbers.
    let mut documents = vec![(1, String::new())];
    for (at, line) in text.lines().enumerate() {
        let mut line = line.trim_start_matches('\u{feff}');
        let rest = line.strip_prefix("---").or_else(|| line.strip_prefix("..."));
        if let Some(rest) = rest.filter(|rest| rest.is_empty() || rest.starts_with([' ', '\t'])) {
            documents.push((at + 1, String::new()));
            line = rest.trim_start();
        }
        if let Some((_, document)) = documents.last_mut().filter(|_| !line.starts_with("%YAML")) {
            document.extend([line, "\n"]);
        }
    }
    let mut objects = Vec::new();
    for (line, document) in documents {
        let values: Result<Vec<Value>, _> =
            serde_json::Deserializer::from_str(&document).into_iter().collect();
        let values = match values {
            Ok(values) => values,
            Err(_) => vec![from_yaml(&document, line)?],
        };
        for mut value in values.into_iter().filter(|value| !value.is_null()) {
            let item_kind =
                value["kind"].as_str().and_then(|kind| kind.strip_suffix("List")).map(str::to_owned);
            match (item_kind, value.get_mut("items")) {
                (Some(kind), Some(Value::Array(items))) => objects.extend(items.drain(..).map(|mut item| {
                    if let Some(fields) = item.as_object_mut().filter(|_| !kind.is_empty()) {
                        fields.entry("kind").or_insert_with(|| kind.as_str().into());
                    }
                    item
                })),
                _ => objects.push(value),
            }
        }
    }
    Ok(objects)
}

/// One YAML document that starts at a line of its file.
fn from_yaml(document: &str, line: usize) -> Result<Value, String> {
    let read = |text: &str| match yaml::file_to_json(text.as_bytes())? {
        yaml::Converted { written_twice: Some(twice), .. } => Err(twice.trim().to_owned()),
        yaml::Converted { documents_left_out: 1.., .. } => {
            Err(format!("the document at line {line} is followed by more without ---"))
        }
        converted => serde_json::from_slice(&converted.json).map_err(|error| error.to_string()),
    };
    // Read again after blank lines, an error has the line number of the file.
    read(document).or_else(|_| read(&("\n".repeat(line - 1) + document)))
}

#[cfg(test)]
#[path = "imagined_test.rs"]
mod tests;
