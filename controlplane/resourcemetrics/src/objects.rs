//! `NodeMetrics` and `PodMetrics` in the representations that a client can ask for, and the group's discovery.
//!
//! # Invariants
//! - The two versions have the same fields.
//! - An item has the labels of its node or pod, and no resource version.
//!
//! Source: sigs.k8s.io/metrics-server `pkg/api` (`node.go`, `pod.go`, `table.go`).

use http::StatusCode;
use keelson_apiserver::StatusError;
use keelson_apiserver::request::Query;
use keelson_apiserver::request::negotiation::Shape;
use keelson_apiserver::response::{self, ApiResponse, Negotiated};
use keelson_client::Timestamp;
use keelson_schema::go::{duration, quoted};
use keelson_schema::special::quantity::canonical;
use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, Value, json};

use crate::GROUP;
use crate::cluster::Pod;
use crate::rates::Usage;

const META: &str = "meta.k8s.io";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource {
    Nodes,
    Pods,
}

impl Resource {
    pub(crate) fn kind(self) -> &'static str {
        match self {
            Resource::Nodes => "NodeMetrics",
            Resource::Pods => "PodMetrics",
        }
    }
}

/// The metrics of a node or a pod.
pub(crate) struct Item {
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) labels: Vec<(String, String)>,
    pub(crate) total: Usage,
    pub(crate) containers: Vec<(String, Usage)>,
}

impl Item {
    /// None without containers.
    pub(crate) fn of_pod(pod: Pod, containers: Vec<(String, Usage)>) -> Option<Item> {
        let ((_, first), others) = containers.split_first()?;
        let mut total = *first;
        others.iter().for_each(|(_, usage)| total.add(usage));
        Some(Item { namespace: pod.namespace, name: pod.name, labels: pod.labels, total, containers })
    }
}

/// The kind of a response.
pub(crate) struct Form<'a> {
    pub(crate) resource: Resource,
    pub(crate) version: &'a str,
    pub(crate) is_list: bool,
    /// The creation time of the items.
    pub(crate) now: Timestamp,
}

/// A document, and its type in the schema.
type Typed = (TypeId, Object);

impl Form<'_> {
    /// The response with some items; one, unless it is a list.
    pub(crate) fn response(
        &self,
        negotiated: &Negotiated,
        query: Query<'_>,
        items: &[Item],
    ) -> Result<ApiResponse, StatusError> {
        let (id, document) = match (&negotiated.accepted.shape, self.is_list) {
            (None, false) => self.whole(&items[0]),
            (None, true) => {
                let items = items.iter().map(|item| self.fields(item));
                typed(GROUP, self.version, &format!("{}List", self.resource.kind()), list(items))
            }
            (Some((Shape::Table, version)), _) => self.table(version, query, items)?,
            (Some((Shape::PartialObjectMetadata, version)), false) => self.partial(version, &items[0]),
            (Some((Shape::PartialObjectMetadataList, version)), true) => {
                let items = items.iter().map(|item| self.partial(version, item).1);
                typed(META, version, "PartialObjectMetadataList", list(items))
            }
            (Some((shape, _)), is_list) => {
                let is = if is_list { "is a list" } else { "is not a list" };
                return Err(StatusError::not_acceptable(format!(
                    "you requested {shape:?}, but the requested object {is}"
                )));
            }
        };
        Ok(response::object(Schema::current(), negotiated, StatusCode::OK, id, &document))
    }

    fn whole(&self, item: &Item) -> Typed {
        typed(GROUP, self.version, self.resource.kind(), self.fields(item))
    }

    fn partial(&self, version: &str, item: &Item) -> Typed {
        typed(META, version, "PartialObjectMetadata", object([("metadata", self.metadata(item))]))
    }

    fn fields(&self, item: &Item) -> Object {
        let container = |(name, used): &(String, Usage)| {
            Value::Object(object([("name", text(name)), ("usage", usage(used))]))
        };
        let amounts = match self.resource {
            Resource::Nodes => ("usage", usage(&item.total)),
            Resource::Pods => ("containers", Value::List(item.containers.iter().map(container).collect())),
        };
        let timestamp = text(&item.total.timestamp.to_string());
        object([
            ("metadata", self.metadata(item)),
            ("timestamp", timestamp),
            ("window", window(&item.total)),
            amounts,
        ])
    }

    fn metadata(&self, item: &Item) -> Value {
        let mut metadata =
            object([("name", text(&item.name)), ("creationTimestamp", text(&self.now.to_string()))]);
        if !item.namespace.is_empty() {
            metadata.set("namespace", text(&item.namespace));
        }
        for (key, value) in &item.labels {
            metadata.child("labels").set(key.as_str(), text(value));
        }
        Value::Object(metadata)
    }

    fn table(&self, version: &str, query: Query<'_>, items: &[Item]) -> Result<Typed, StatusError> {
        let included = query.first("includeObject").unwrap_or_default();
        if !matches!(included, "" | "Metadata" | "Object" | "None") {
            return Err(StatusError::bad_request(format!(
                "Unable to convert to Table as requested: includeObject: Invalid value: {}: must be 'Metadata', 'Object', \
                 'None', or empty",
                quoted(included)
            )));
        }
        let row = |item: &Item| {
            let cells = vec![text(&item.name), cpu(&item.total), memory(&item.total), window(&item.total)];
            let mut row = object([("cells", Value::List(cells))]);
            if included != "None" {
                let (id, beside) =
                    if included == "Object" { self.whole(item) } else { self.partial(version, item) };
                let mut raw = Vec::new();
                json::write_object(Schema::current(), id, &beside, &mut raw);
                row.set("object", Value::Raw(raw.into()));
            }
            Value::Object(row)
        };
        let column = |[name, format, description]: [&str; 3]| {
            let fields =
                [("name", name), ("type", "string"), ("format", format), ("description", description)];
            Value::Object(object(fields.map(|(field, value)| (field, text(value)))))
        };
        let columns = [
            ["Name", "name", "Name of the resource"],
            ["cpu", "quantity", ""],
            ["memory", "quantity", ""],
            ["Window", "duration", ""],
        ];
        let table = [
            ("columnDefinitions", Value::List(columns.map(column).into())),
            ("rows", Value::List(items.iter().map(row).collect())),
        ];
        Ok(typed(META, version, "Table", object(table)))
    }
}

/// The `APIResourceList` of a version.
pub(crate) fn resource_list(version: &str) -> Object {
    let entry = |(name, resource): (&str, Resource)| {
        Value::Object(object([
            ("name", text(name)),
            ("singularName", text("")),
            ("namespaced", Value::Bool(resource == Resource::Pods)),
            ("kind", text(resource.kind())),
            ("verbs", Value::List(vec![text("get"), text("list")])),
        ]))
    };
    object([
        ("kind", text("APIResourceList")),
        ("apiVersion", text("v1")),
        ("groupVersion", text(&format!("{GROUP}/{version}"))),
        ("resources", Value::List([("nodes", Resource::Nodes), ("pods", Resource::Pods)].map(entry).into())),
    ])
}

/// Gives a document its kind. The versions of `meta.k8s.io` share their types.
fn typed(group: &str, version: &str, kind: &str, mut document: Object) -> Typed {
    document.set("kind", text(kind));
    document.set("apiVersion", text(&format!("{group}/{version}")));
    let id = Schema::current().kind(group, if group == META { "v1" } else { version }, kind);
    (id.expect("the schema has the kinds of metrics and of metadata"), document)
}

fn list(items: impl Iterator<Item = Object>) -> Object {
    object([("items", Value::List(items.map(Value::Object).collect()))])
}

fn usage(usage: &Usage) -> Value {
    Value::Object(object([("cpu", cpu(usage)), ("memory", memory(usage))]))
}

fn cpu(usage: &Usage) -> Value {
    quantity(usage.cpu_nanocores, "n")
}

fn memory(usage: &Usage) -> Value {
    match usage.memory_bytes {
        bytes if bytes > 0 && bytes.is_multiple_of(1024) => quantity(bytes / 1024, "Ki"),
        bytes => quantity(bytes, ""),
    }
}

fn quantity(amount: u64, suffix: &str) -> Value {
    text(&canonical(&format!("{amount}{suffix}")).expect("an integer with a suffix is a quantity"))
}

fn window(usage: &Usage) -> Value {
    text(&duration::format_unsigned(usage.window))
}

fn object<const N: usize>(fields: [(&str, Value); N]) -> Object {
    let mut object = Object::new();
    fields.into_iter().for_each(|(name, value)| object.set(name, value));
    object
}

fn text(text: &str) -> Value {
    Value::from(text)
}
