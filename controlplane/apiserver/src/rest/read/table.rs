//! The `Table` representation, which kubectl prints.
//!
//! # Invariants
//! - Columns and cells come from the kind's printer, through [`Columns`].
//! - Only the first table of a watch has column definitions.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/response.go` (`asTable`).

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use keelson_kinds::columns::{self, Columns, KindPrinter, Now, Row};
use keelson_schema::go::quoted;
use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, Text, Value, json};
use parking_lot::Mutex;

use super::partial_metadata;
use crate::StatusError;
use crate::catalog::Kind;
use crate::response::Negotiated;
use crate::rest::{Call, Part};
use crate::server::Ambient;
use crate::storage_codec;

/// The `includeObject` parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IncludeObject {
    /// The metadata of the object.
    Metadata,
    Object,
    Nothing,
}

/// Builds the tables of one request.
pub(in crate::rest) struct TableConverter {
    schema: Schema,
    kind: Kind,
    id: TypeId,
    wanted: Negotiated,
    include: IncludeObject,
    columns: Printer,
    ambient: Arc<dyn Ambient>,
    /// Whether column definitions were sent.
    sent_headers: AtomicBool,
}

enum Printer {
    BuiltIn(&'static KindPrinter),
    Custom(Arc<keelson_custom::PrinterColumns>),
}

impl Deref for Printer {
    type Target = dyn Columns;

    fn deref(&self) -> &(dyn Columns + 'static) {
        match self {
            Printer::BuiltIn(columns) => *columns,
            Printer::Custom(columns) => &**columns,
        }
    }
}

impl Call<'_> {
    fn printer(&self) -> Printer {
        match &self.parent.custom {
            Some(_) if self.part == Part::Scale => {
                Printer::Custom(Arc::new(keelson_custom::PrinterColumns::of_scale()))
            }
            Some(custom) => Printer::Custom(Arc::clone(&custom.columns)),
            None => Printer::BuiltIn(columns::of(self.served.kind.group, self.served.kind.kind)),
        }
    }

    /// Fails for an invalid `includeObject`.
    pub(in crate::rest) fn table_converter(
        &self,
        negotiated: &Negotiated,
    ) -> Result<TableConverter, StatusError> {
        let beside = match self.query.first("includeObject").unwrap_or_default() {
            "" | "Metadata" => IncludeObject::Metadata,
            "Object" => IncludeObject::Object,
            "None" => IncludeObject::Nothing,
            other => {
                return Err(StatusError::bad_request(format!(
                    "Unable to convert to Table as requested: includeObject: Invalid value: {}: must be 'Metadata', \
                     'Object', 'None', or empty",
                    quoted(other)
                )));
            }
        };
        let kind = self.served.kind;
        Ok(TableConverter {
            schema: self.schema,
            kind,
            id: self.id,
            wanted: negotiated.clone(),
            include: beside,
            columns: self.printer(),
            ambient: Arc::clone(&self.server.ambient),
            sent_headers: AtomicBool::new(false),
        })
    }
}

impl TableConverter {
    /// A table of one object.
    pub(in crate::rest) fn convert_object(&self, object: &Object) -> (TypeId, Object) {
        let mut metadata = Object::new();
        if let Some(version) = object.at(&["metadata", "resourceVersion"]) {
            metadata.set("resourceVersion", version.clone());
        }
        self.table(metadata, std::slice::from_ref(object), false)
    }

    /// A table of a list.
    pub(in crate::rest) fn convert_list(&self, mut list: Object) -> (TypeId, Object) {
        let metadata = list.remove("metadata").and_then(|metadata| metadata.as_object().cloned());
        let Some(Value::List(items)) = list.remove("items") else {
            return self.table(Object::new(), &[], true);
        };
        let dressed = |item| match item {
            Value::Object(mut object) => {
                storage_codec::set_type_meta(&mut object, self.kind);
                Some(object)
            }
            _ => None,
        };
        let objects: Vec<_> = items.into_iter().filter_map(dressed).collect();
        self.table(metadata.unwrap_or_default(), &objects, true)
    }

    fn table(&self, metadata: Object, objects: &[Object], is_list: bool) -> (TypeId, Object) {
        let mut table = partial_metadata::meta_object(&self.wanted, "Table");
        table.set("metadata", Value::Object(metadata));
        if !self.sent_headers.swap(true, Ordering::Relaxed) || self.columns.repeats_definitions() {
            let definitions = self.columns.definitions(&document(self.schema));
            let definitions = definitions.into_iter().map(Value::Object).collect();
            table.set("columnDefinitions", Value::List(definitions));
        }
        let now = Now::new(&self.ambient.now());
        let rows = match self.columns.version() {
            Some(version) if version != (self.kind.group, self.kind.version) => {
                let kind = Kind { group: version.0, version: version.1, ..self.kind };
                let printed: Vec<_> = objects
                    .iter()
                    .map(|object| storage_codec::to_version(self.schema, object, kind))
                    .collect();
                self.columns.rows(&printed, is_list, now)
            }
            _ => self.columns.rows(objects, is_list, now),
        };
        if !rows.is_empty() || !self.columns.is_null_without_rows() {
            let row = |row: Row| Value::Object(self.row(&objects[row.object], row));
            table.set("rows", Value::List(rows.into_iter().map(row).collect()));
        }
        let id =
            self.schema.kind("meta.k8s.io", "v1", "Table").expect("the schema has the kinds of metadata");
        (id, table)
    }

    fn row(&self, object: &Object, row: Row) -> Object {
        let mut out = Object::new();
        out.set("cells", Value::List(row.cells));
        if let Some((reason, message)) = row.completed {
            let mut condition = Object::new();
            let fields =
                [("type", "Completed"), ("status", "True"), ("reason", reason), ("message", message)];
            for (name, value) in fields {
                condition.set(name, Value::from(value));
            }
            out.set("conditions", Value::List(vec![Value::Object(condition)]));
        }
        let mut raw = Vec::with_capacity(512);
        match self.include {
            IncludeObject::Object => json::write_object(self.schema, self.id, object, &mut raw),
            // An annotation marks the end of the initial events, so that metadata is always included.
            IncludeObject::Nothing if !ends_initial_events(object) => return out,
            _ => {
                let (id, partial) = partial_metadata::object(self.schema, &self.wanted, object);
                json::write_object(self.schema, id, &partial, &mut raw);
            }
        }
        out.set("object", Value::Raw(raw.into()));
        out
    }
}

fn ends_initial_events(object: &Object) -> bool {
    object.at(&["metadata", "annotations", crate::rest::watch::INITIAL_EVENTS_END]).is_some()
}

/// Descriptions of API fields, cached on first use: columns refer to about 150.
fn document(schema: Schema) -> impl Fn(&'static str, &'static str) -> Text {
    static KNOWN: Mutex<BTreeMap<(&str, &str), Text>> = Mutex::new(BTreeMap::new());
    move |of, field| {
        let find = || {
            let (package, name) = of.rsplit_once('.')?;
            let table = schema.table();
            let model = table.package_of(table.type_by_name(package, name)?).model;
            keelson_openapi::describe(&format!("{model}.{name}"), field)
        };
        KNOWN.lock().entry((of, field)).or_insert_with(|| find().unwrap_or_default().into()).clone()
    }
}
