//! Table output for custom resources, from `additionalPrinterColumns`.
//!
//! # Invariants
//! - A column that does not parse ends the list, as upstream.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/registry/customresource/tableconvertor`, `pkg/apiserver/helpers.go`.

use std::borrow::Cow;

use keelson_kinds::columns::{Columns, FieldDocs, Now, Row, definition};
use keelson_merge::go;
use keelson_schema::json::encode_any;
use keelson_schema::{Object, Text, Value};

use crate::jsonpath::JsonPath;
use crate::validation::truncated;

const METADATA: &str = "meta.v1.ObjectMeta";

/// The columns of a custom resource.
#[derive(Debug)]
pub struct PrinterColumns {
    columns: Vec<Column>,
}

#[derive(Debug)]
struct Column {
    name: Text,
    kind: Text,
    format: Text,
    /// None for the age column, which uses the documentation of its field.
    description: Option<Text>,
    priority: i64,
    path: JsonPath,
}

impl PrinterColumns {
    /// The version's `additionalPrinterColumns`; the age if there are none.
    pub fn of_version(version: &Object) -> PrinterColumns {
        let declared = version.list("additionalPrinterColumns");
        if declared.is_empty() {
            return PrinterColumns { columns: Column::age().into_iter().collect() };
        }
        PrinterColumns {
            columns: declared.iter().map_while(|column| Column::read(column.as_object()?)).collect(),
        }
    }

    /// The columns of the subresource `scale`.
    pub fn of_scale() -> PrinterColumns {
        let replicas = |name: &'static str, about: &'static str, path: &str| Column {
            name: Text::fixed(name),
            kind: Text::fixed("integer"),
            format: Text::default(),
            description: Some(Text::fixed(about)),
            priority: 0,
            path: JsonPath::read(path).expect("a path"),
        };
        let wanted = replicas("Desired", "Number of desired replicas", "{.spec.replicas}");
        let there = replicas("Available", "Number of actual replicas", "{.status.replicas}");
        PrinterColumns { columns: [wanted, there].into_iter().chain(Column::age()).collect() }
    }
}

impl Column {
    fn age() -> Option<Column> {
        let path = JsonPath::read("{.metadata.creationTimestamp}").ok()?;
        let (name, kind) = (Text::fixed("Age"), Text::fixed("date"));
        Some(Column { name, kind, format: Text::default(), description: None, priority: 0, path })
    }

    fn read(column: &Object) -> Option<Column> {
        let text = |name: &str| Text::from(column.str(name).unwrap_or_default());
        let path = text("jsonPath");
        let about = Some(text("description")).filter(|about| !about.is_empty());
        let fallback =
            || Text::from(format!("Custom resource definition column (in JSONPath format): {path}"));
        Some(Column {
            name: text("name"),
            kind: text("type"),
            format: text("format"),
            description: Some(about.unwrap_or_else(fallback)),
            priority: column.get("priority").and_then(Value::as_i64).unwrap_or_default(),
            path: JsonPath::read(&format!("{{{path}}}")).ok()?,
        })
    }

    fn cell(&self, object: &Value, now: Now) -> Value {
        let Some(found) = self.path.first(object) else { return Value::Null };
        match (&*self.kind, &*found) {
            ("string", Value::Null) => Value::from("<no value>"),
            ("string", value @ (Value::List(_) | Value::Object(_))) => {
                Value::from(&*String::from_utf8_lossy(&encode_any(value)))
            }
            ("string", value) => Value::from(go::format_value(value).as_str()),
            // An integer literal in the JSONPath has another Go type, which upstream's columns do not handle.
            ("integer" | "number", Value::Int(_)) if matches!(found, Cow::Owned(_)) => Value::Null,
            ("integer", Value::Int(number)) => Value::Int(*number),
            ("integer", Value::Float(number)) => Value::Int(truncated(*number)),
            ("number", Value::Int(number)) => Value::Float(*number as f64),
            ("number", Value::Float(number)) => Value::Float(*number),
            ("boolean", Value::Bool(value)) => Value::Bool(*value),
            ("date", Value::String(text)) => match &**text {
                "" | "null" => Value::from("<unknown>"),
                text if now.is_timestamp(text) => Value::from(now.since(Some(text)).as_str()),
                _ => Value::from("<invalid>"),
            },
            _ => Value::Null,
        }
    }
}

impl Columns for PrinterColumns {
    fn definitions(&self, document: &FieldDocs) -> Vec<Object> {
        let name = definition(Text::fixed("Name"), "string", "name", document(METADATA, "name"), 0);
        let column = |column: &Column| {
            let about = column.description.clone().unwrap_or_else(|| document(METADATA, "creationTimestamp"));
            definition(column.name.clone(), &column.kind, &column.format, about, column.priority)
        };
        std::iter::once(name).chain(self.columns.iter().map(column)).collect()
    }

    /// Objects are plain trees, or have typed metadata at most.
    fn rows(&self, objects: &[Object], _: bool, now: Now) -> Vec<Row> {
        let row = |(at, object): (usize, &Object)| {
            let name = object.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default();
            let whole = Value::Object(object.clone());
            let cells = self.columns.iter().map(|column| column.cell(&whole, now));
            Row {
                object: at,
                cells: std::iter::once(Value::from(name)).chain(cells).collect(),
                completed: None,
            }
        };
        objects.iter().enumerate().map(row).collect()
    }
}
