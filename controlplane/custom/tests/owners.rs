//! Compares the managed fields of custom objects after applies and updates with upstream's: see `record/owners.go`.

use std::io::Read;

use bytes::Bytes;
use keelson_custom::StructuralSchema;
use keelson_merge::apply::{ApplyError, FieldManager, Filter, Set, TypedValue, VersionConverter};
use keelson_schema::{Object, Schema, Value, json};
use serde_json::Value as Json;

/// Each kind has one version.
struct Alone;

impl VersionConverter for Alone {
    fn convert(&self, _: &TypedValue, _: &str) -> Result<Option<TypedValue>, String> {
        Ok(None)
    }
}

fn bytes(value: &Json) -> Bytes {
    value.to_string().into_bytes().into()
}

fn structure(schema: &Json) -> StructuralSchema {
    let current = Schema::current();
    let id = current.table().type_by_name("apiextensions.v1", "JSONSchemaProps").unwrap();
    StructuralSchema::read(Some(&json::decode(current, id, &bytes(schema), true).unwrap().object), false)
        .unwrap()
}

/// The object after a step, or the error.
fn after(structure: &StructuralSchema, live: Option<&Object>, step: &Json) -> Result<Object, String> {
    let schema = Schema::current().with_custom("example.com");
    let id = schema.table().unstructured();
    let status = step["status"] == true;
    let endpoint = FieldManager {
        schema,
        id,
        merge_schema: Some(structure.merge_schema()),
        converter: &Alone,
        api_version: "example.com/v1",
        kind: "Thing",
        subresource: if status { "status" } else { "" },
        filter: &Filter::Exclude(Set::from_paths(if status { &[&["spec"]] } else { &[&["status"]] })),
        now: &format!("2020-01-01T00:00:{:02}Z", step["clock"].as_u64().unwrap()),
    };
    let by = step["by"].as_str().unwrap();
    if step["apply"] == true {
        let said = json::decode_any(&bytes(&step["said"])).unwrap();
        let applied = endpoint.apply(live, said.as_object().unwrap(), by, step["force"] == true);
        return applied.map_err(|error| match error {
            ApplyError::Conflicts(conflicts) => conflicts.to_string(),
            other => other.to_string(),
        });
    }
    let mut said = json::decode(schema, id, &bytes(&step["said"]), false)?.object;
    endpoint.update(live, &mut said, by);
    Ok(said)
}

#[test]
fn custom_objects_have_the_owners_that_upstream_gives_them() {
    let mut text = String::new();
    let packed = include_bytes!("recorded/owners.jsonl.gz");
    flate2::read::GzDecoder::new(&packed[..]).read_to_string(&mut text).unwrap();
    let schema = Schema::current().with_custom("example.com");
    let (mut steps, mut wrong) = (0, Vec::new());
    for line in text.lines() {
        let line: Json = serde_json::from_str(line).unwrap();
        let structure = structure(&line["schema"]);
        let mut live = None;
        for step in line["steps"].as_array().unwrap() {
            steps += 1;
            let found = after(&structure, live.as_ref(), step);
            let found = found.map(|mut object| {
                object.child("metadata").set("uid", Value::from("1"));
                json::encode(schema, schema.table().unstructured(), &object)
            });
            let found = found.map(|text| serde_json::from_slice::<Json>(&text).unwrap().to_string());
            let expected = match step["error"].as_str() {
                Some(why) => Err(why.to_owned()),
                None => Ok(step["object"].to_string()),
            };
            let is_one_of_several = found.is_err() && matches!(&expected, Err(why) if why == "several");
            if !is_one_of_several && found != expected {
                wrong.push(format!(
                    "{step}\n  schema {}\n  ours   {found:?}\n  theirs {expected:?}",
                    line["schema"]
                ));
            }
            // Continue from upstream's object, so that each difference is reported once.
            if let Ok(text) = expected {
                let id = schema.table().unstructured();
                live = Some(json::decode(schema, id, &text.into_bytes().into(), false).unwrap().object);
            }
        }
    }
    if let (Some(path), false) = (std::env::var_os("DIFFERENCES"), wrong.is_empty()) {
        std::fs::write(path, wrong.join("\n")).unwrap();
    }
    assert!(wrong.is_empty(), "{} of {steps} steps, e.g. {}", wrong.len(), wrong[0]);
    assert!(steps > 1500, "only {steps} steps");
}
