//! Compares table cells with those of upstream's printers, recorded by `record/columns`.

use std::collections::BTreeMap;
use std::io::Read;

use bytes::Bytes;
use flate2::read::GzDecoder;
use keelson_kinds::columns::{self, Columns, Now, Row};
use keelson_schema::codec::{self, Format};
use keelson_schema::{Object, Schema, json};
use serde_json::Value;

/// The time of the recorder's frozen clock.
const NOW: &str = "2000-01-01T00:00:00Z";

#[test]
fn cells_are_upstreams() {
    let mut wrong: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut seen = 0;
    let mut record = String::new();
    GzDecoder::new(&include_bytes!("recorded/cells.jsonl.gz")[..]).read_to_string(&mut record).unwrap();
    for line in record.lines() {
        let line: Value = serde_json::from_str(line).unwrap();
        let (objects, rows) = (line["objects"].as_array().unwrap(), line["rows"].as_array().unwrap());
        let (group, objects) = decoded(objects);
        let kind = objects[0].kind().to_owned();
        let found = columns::of(&group, &kind).rows(&objects, objects.len() > 1, Now::new(NOW));
        let found: Vec<Value> = found.iter().map(shown).collect();
        seen += rows.len();
        if found != *rows {
            let body = &line["objects"];
            let differs = format!("{body}\n  found    {found:?}\n  expected {rows:?}");
            wrong.entry(kind).or_default().push(differs);
        }
    }
    assert!(seen >= 1500, "{seen} rows are too few");
    let first: Vec<_> =
        wrong.values().filter_map(|all| all.iter().min_by_key(|text| text.len())).cloned().collect();
    let counts: Vec<_> = wrong.iter().map(|(kind, all)| format!("{kind} {}", all.len())).collect();
    assert!(wrong.is_empty(), "{} of {seen} rows:\n{}", counts.join(", "), first.join("\n"));
}

fn decoded(objects: &[Value]) -> (String, Vec<Object>) {
    let mut group = String::new();
    let mut decode = |body: &Value| {
        let body = Bytes::from(body.to_string());
        let decoded = codec::decode(Schema::current(), Format::Json, &body, None, true).unwrap();
        assert!(decoded.strict.is_empty(), "{:?}", decoded.strict);
        group = decoded.meta.group;
        decoded.object
    };
    let objects = objects.iter().map(&mut decode).collect();
    (group, objects)
}

/// The cells, followed by the reason of the row's Completed condition.
fn shown(row: &Row) -> Value {
    let mut cells: Vec<Value> =
        row.cells.iter().map(|cell| serde_json::from_slice(&json::encode_any(cell)).unwrap()).collect();
    cells.extend(row.completed.map(|(reason, message)| serde_json::json!({ reason: message })));
    Value::Array(cells)
}
