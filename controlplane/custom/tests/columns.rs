//! The cells of custom objects are those of upstream's tables: see `record/columns.go`.

use keelson_custom::PrinterColumns;
use keelson_kinds::columns::{Columns, Now};
use keelson_schema::{Object, Schema, Text, Value, json};
use serde_json::Value as Json;

fn tree(value: &Json) -> Value {
    json::decode_any(&value.to_string().into_bytes().into()).unwrap()
}

fn shown(value: Value) -> Json {
    serde_json::from_slice(&json::encode_any(&value)).unwrap()
}

/// A decoded CRD version with printer columns.
fn version(asked: &Json) -> Object {
    let schema = Schema::current();
    let id = schema.table().type_by_name("apiextensions.v1", "CustomResourceDefinitionVersion").unwrap();
    let text = serde_json::json!({ "additionalPrinterColumns": asked }).to_string();
    json::decode(schema, id, &text.into_bytes().into(), true).unwrap().object
}

#[test]
fn cells_of_custom_objects_are_upstreams() {
    let mut lines = include_str!("recorded/columns.jsonl")
        .lines()
        .map(|line| serde_json::from_str::<Json>(line).unwrap());
    let objects: Vec<Object> = lines
        .next()
        .unwrap()
        .as_array()
        .unwrap()
        .iter()
        .map(|object| tree(object).as_object().unwrap().clone())
        .collect();
    let (mut cells, mut wrong) = (0, Vec::new());
    for line in lines {
        let columns = PrinterColumns::of_version(&version(&line["asked"]));
        let about = |_: &'static str, field: &'static str| Text::from(field);
        let definitions = columns.definitions(&about).into_iter().map(|column| shown(Value::Object(column)));
        // The name column's description comes from the API documentation.
        let names = |columns: Vec<Json>| columns.into_iter().skip(1).collect::<Vec<_>>();
        let (ours, theirs) =
            (names(definitions.collect()), names(line["columns"].as_array().unwrap().clone()));
        if ours != theirs {
            wrong.push(format!("{}\n  ours   {ours:?}\n  theirs {theirs:?}", line["asked"]));
        }
        let rows = columns.rows(&objects, true, Now::new("2026-01-02T03:04:05Z"));
        for (row, theirs) in rows.into_iter().zip(line["cells"].as_array().unwrap()) {
            cells += row.cells.len();
            let ours = shown(Value::List(row.cells));
            if ours != *theirs && !theirs.is_null() {
                let path = &line["asked"][0]["jsonPath"];
                wrong.push(format!("{path} of {}\n  ours   {ours}\n  theirs {theirs}", row.object));
            }
        }
    }
    assert!(wrong.is_empty(), "{}\n{}", wrong.len(), wrong.join("\n"));
    assert!(cells > 1000, "only {cells} cells");
}
