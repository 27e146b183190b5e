//! Table columns of Event.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::Description::Field;
use super::cells::*;
use super::{Column, KindPrinter, META, Now, Row};

pub(super) const KINDS: &[&KindPrinter] = &[&KindPrinter::new(
    ("", "v1", "Event"),
    &[
        Column::text("Last Seen", Field(EVENT, "lastTimestamp")),
        Column::text("Type", Field(EVENT, "type")),
        Column::text("Reason", Field(EVENT, "reason")),
        Column::text("Object", Field(EVENT, "involvedObject")),
        Column::text("Subobject", Field("core.v1.ObjectReference", "fieldPath")).wide(),
        Column::text("Source", Field(EVENT, "source")).wide(),
        Column::text("Message", Field(EVENT, "message")),
        Column::text("First Seen", Field(EVENT, "firstTimestamp")).wide(),
        Column::text("Count", Field(EVENT, "count")).wide(),
        Column::text("Name", Field(META, "name")).formatted("name").wide(),
    ],
    row,
)];

const EVENT: &str = "core.v1.Event";

fn row(event: &Object, now: Now) -> Row {
    let time = |path| at(event, path).and_then(Value::as_str);
    let first = time("firstTimestamp").or(time("eventTime"));
    let (last, count) = match object_at(event, "series") {
        Some(series) => (at(series, "lastObservedTime").and_then(Value::as_str), int(series, "count")),
        // A single occurrence has no count.
        None => {
            (time("lastTimestamp").or(first), if int(event, "count") == 0 { 1 } else { int(event, "count") })
        }
    };
    let kind = str_at(event, "involvedObject.kind").to_lowercase();
    let object = match str_at(event, "involvedObject.name") {
        "" => kind,
        name => format!("{kind}/{name}"),
    };
    [
        string_cell(now.since(last)),
        text(event, "type"),
        text(event, "reason"),
        string_cell(object),
        text(event, "involvedObject.fieldPath"),
        string_cell(source(event)),
        string_cell(str_at(event, "message").trim()),
        string_cell(now.since(first)),
        Value::Int(count),
        name(event),
    ]
    .into()
}

/// The reporting component and its host or instance.
fn source(event: &Object) -> String {
    let either = |old, new| match str_at(event, old) {
        "" => str_at(event, new),
        old => old,
    };
    let component = either("source.component", "reportingComponent");
    match either("source.host", "reportingInstance") {
        "" => component.to_owned(),
        instance => format!("{component}, {instance}"),
    }
}
