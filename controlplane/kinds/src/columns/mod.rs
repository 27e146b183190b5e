//! Table output of the built-in kinds, as `kubectl get` shows it.
//!
//! # Invariants
//! - Column names, types, descriptions and cells are upstream's to the letter; `tests/recorded/cells.jsonl.gz` holds upstream's
//!   cells for generated objects.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion`, and the few resources that print themselves.

mod access;
mod admission;
mod age;
mod autoscaling;
mod batch;
mod cells;
mod config;
mod events;
mod eviction;
mod extension;
mod fallback;
mod flowcontrol;
mod leases;
mod networking;
mod nodes;
mod pods;
mod resource;
mod scheduling;
mod selector;
mod services;
mod storage;
mod workloads;

pub use age::Now;

use keelson_schema::{Object, Text, Value};

/// Converts objects to a table, for a built-in kind or a custom resource.
pub trait Columns: Send + Sync {
    /// The column definitions. `document` looks up the documentation of API fields.
    fn definitions(&self, document: &FieldDocs) -> Vec<Object>;

    /// A row for each object. Some kinds are sorted or marked in a list, so a list of one is not the one alone.
    fn rows(&self, objects: &[Object], is_list: bool, now: Now) -> Vec<Row>;

    /// The group and version whose fields the cells are read from; none if any version will do.
    fn version(&self) -> Option<(&'static str, &'static str)> {
        None
    }

    /// Whether a table without rows says `null` instead of an empty list.
    fn is_null_without_rows(&self) -> bool {
        false
    }

    /// Whether every table of a watch has the definitions, and not the first alone.
    fn repeats_definitions(&self) -> bool {
        false
    }
}

/// Gives the documentation of a field of a type, say `core.v1.PodStatus` and `podIP`; of the type itself for no field.
pub type FieldDocs = dyn Fn(&'static str, &'static str) -> Text;

/// A row of a table.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// The index of its object in the input.
    pub object: usize,
    /// One for each column, mostly.
    pub cells: Vec<Value>,
    /// Reason and message of the row's Completed condition, if any.
    pub completed: Option<(&'static str, &'static str)>,
}

impl<const N: usize> From<[Value; N]> for Row {
    fn from(cells: [Value; N]) -> Row {
        Row { object: 0, cells: cells.into(), completed: None }
    }
}

/// The columns of a built-in kind.
#[derive(Debug)]
pub struct KindPrinter {
    /// API group.
    pub group: &'static str,
    /// The version whose fields the cells are read from.
    pub version: &'static str,
    /// Kind.
    pub kind: &'static str,
    columns: &'static [Column],
    row: fn(&Object, Now) -> Row,
    /// Post-processes the rows of a list.
    list: fn(&[Object], &mut [Row]),
    convertor: TableConvertor,
}

/// The upstream implementation that prints a kind; they differ in details.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TableConvertor {
    /// The printers of k8s.io/kubernetes.
    Printers,
    /// The convertors for kinds without printers and for CRDs.
    Fallback,
    /// kube-aggregator's, for APIService.
    Aggregator,
}

/// The columns of a kind; upstream's default ones if it has no printer.
pub fn of(group: &str, kind: &str) -> &'static KindPrinter {
    let named = |known: &&&KindPrinter| known.kind == kind;
    let mut all = FAMILIES.iter().copied().flatten();
    let found = match group {
        // Kinds that moved: their fields are those of the group they are in now.
        "extensions" | "events.k8s.io" => all.find(named),
        _ => all.find(|known| known.group == group && named(known)),
    };
    found.copied().unwrap_or(&fallback::DEFAULT)
}

/// Every kind with columns of its own.
const FAMILIES: &[&[&KindPrinter]] = &[
    access::KINDS,
    admission::KINDS,
    autoscaling::KINDS,
    batch::KINDS,
    config::KINDS,
    resource::KINDS,
    events::KINDS,
    eviction::KINDS,
    extension::KINDS,
    flowcontrol::KINDS,
    networking::KINDS,
    leases::KINDS,
    nodes::KINDS,
    pods::KINDS,
    scheduling::KINDS,
    services::KINDS,
    storage::KINDS,
    workloads::KINDS,
];

impl KindPrinter {
    const fn new(
        (group, version, kind): (&'static str, &'static str, &'static str),
        columns: &'static [Column],
        row: fn(&Object, Now) -> Row,
    ) -> KindPrinter {
        KindPrinter {
            group,
            version,
            kind,
            columns,
            row,
            list: |_, _| {},
            convertor: TableConvertor::Printers,
        }
    }

    const fn with_convertor(self, maker: TableConvertor) -> KindPrinter {
        KindPrinter { convertor: maker, ..self }
    }

    const fn in_lists(self, list: fn(&[Object], &mut [Row])) -> KindPrinter {
        KindPrinter { list, ..self }
    }
}

impl Columns for KindPrinter {
    fn definitions(&self, document: &FieldDocs) -> Vec<Object> {
        self.columns.iter().map(|column| column.definition(document)).collect()
    }

    fn rows(&self, objects: &[Object], is_list: bool, now: Now) -> Vec<Row> {
        let row = |(at, object)| Row { object: at, ..(self.row)(object, now) };
        let mut rows: Vec<_> = objects.iter().enumerate().map(row).collect();
        if is_list {
            (self.list)(objects, &mut rows);
        }
        rows
    }

    fn version(&self) -> Option<(&'static str, &'static str)> {
        (!self.kind.is_empty()).then_some((self.group, self.version))
    }

    fn is_null_without_rows(&self) -> bool {
        self.convertor == TableConvertor::Fallback
    }

    fn repeats_definitions(&self) -> bool {
        self.convertor == TableConvertor::Aggregator
    }
}

/// The definition of a column.
#[derive(Clone, Copy, Debug)]
struct Column {
    name: &'static str,
    kind: &'static str,
    format: &'static str,
    description: Description,
    /// 0 is always shown, 1 only in wide output.
    priority: i64,
}

/// The source of a column's description.
#[derive(Clone, Copy, Debug)]
enum Description {
    Literal(&'static str),
    /// The documentation of a field: its type, its name.
    Field(&'static str, &'static str),
}

impl Column {
    const fn new(name: &'static str, kind: &'static str, about: Description) -> Column {
        Column { name, kind, format: "", description: about, priority: 0 }
    }

    /// A column of type `string`.
    const fn text(name: &'static str, about: Description) -> Column {
        Column::new(name, "string", about)
    }

    /// A column of type `integer`.
    const fn number(name: &'static str, about: Description) -> Column {
        Column::new(name, "integer", about)
    }

    /// A column of type `boolean`.
    const fn flag(name: &'static str, about: Description) -> Column {
        Column::new(name, "boolean", about)
    }

    const fn wide(self) -> Column {
        Column { priority: 1, ..self }
    }

    const fn formatted(self, format: &'static str) -> Column {
        Column { format, ..self }
    }

    fn definition(&self, document: &FieldDocs) -> Object {
        let about = match self.description {
            Description::Literal(words) => Text::fixed(words),
            Description::Field(of, field) => document(of, field),
        };
        definition(Text::fixed(self.name), self.kind, self.format, about, self.priority)
    }
}

/// The definition of a column as a table has it.
pub fn definition(name: Text, kind: &str, format: &str, description: Text, priority: i64) -> Object {
    let mut object = Object::new();
    object.set("name", Value::String(name));
    object.set("type", Value::from(kind));
    object.set("format", Value::from(format));
    object.set("description", Value::String(description));
    object.set("priority", Value::Int(priority));
    object
}

const META: &str = "meta.v1.ObjectMeta";
/// The column nearly every kind begins with.
const NAME: Column = Column::text("Name", Description::Field(META, "name")).formatted("name");
/// The column nearly every kind ends with.
const AGE: Column = Column::text("Age", Description::Field(META, "creationTimestamp"));
/// The creation timestamp.
const CREATED: Column = Column::new("Created At", "date", Description::Field(META, "creationTimestamp"));
