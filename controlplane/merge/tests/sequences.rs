//! Replays the random patches and applies that `record/` ran through upstream's packages, and compares the whole object
//! with its managed fields after each step.

use std::collections::BTreeMap;

use bytes::Bytes;
use keelson_merge::apply::{ApplyError, FieldManager, Filter, Set, TypedValue, VersionConverter};
use keelson_merge::json_patch::{self, JsonPatch};
use keelson_merge::{from_unstructured, strategic};
use keelson_schema::json::{self, Shallow, decode_any};
use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, Value};

/// One version of each kind is recorded.
struct Alone;

impl VersionConverter for Alone {
    fn convert(&self, _: &TypedValue, _: &str) -> Result<Option<TypedValue>, String> {
        Ok(None)
    }
}

/// An object and how often it was written.
struct History {
    api_version: String,
    kind: String,
    id: TypeId,
    live: Option<Object>,
    text: Bytes,
    clock: usize,
}

struct Line(BTreeMap<String, Bytes>);

impl Line {
    fn new(text: &str) -> Line {
        let Some(Shallow::Object(fields)) = Shallow::new(&Bytes::copy_from_slice(text.as_bytes())) else {
            panic!("not an object: {text}");
        };
        Line(fields.into_iter().collect())
    }

    fn str(&self, name: &str) -> String {
        let value = self.0.get(name).map(|text| decode_any(text).unwrap());
        value.and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default()
    }

    fn patch(&self) -> Object {
        decode_any(&self.0["patch"]).unwrap().as_object().unwrap().clone()
    }
}

impl History {
    fn new(schema: Schema, line: &Line) -> History {
        let (api_version, kind) = (line.str("apiVersion"), line.str("kind"));
        let (group, version) = api_version.split_once('/').unwrap_or(("", &api_version));
        let id = schema.kind(group, version, &kind).unwrap();
        History { id, api_version, kind, live: None, text: Bytes::new(), clock: 0 }
    }

    /// The object after a step, or why there is none.
    fn step(&self, schema: Schema, line: &Line) -> Result<Object, String> {
        let status = line.str("at") == "status";
        let now = format!("2020-01-01T00:00:{:02}Z", self.clock);
        let endpoint = FieldManager {
            schema,
            id: self.id,
            merge_schema: None,
            converter: &Alone,
            api_version: &self.api_version,
            kind: &self.kind,
            subresource: if status { "status" } else { "" },
            filter: &Filter::Exclude(Set::from_paths(if status { &[&["spec"]] } else { &[&["status"]] })),
            now: &now,
        };
        let by = line.str("by");
        let mut object = match line.str("do").as_str() {
            "apply" => {
                let force = line.0["force"] == "true";
                let applied = endpoint.apply(self.live.as_ref(), &line.patch(), &by, force);
                return applied.map_err(|error| match error {
                    ApplyError::Conflicts(conflicts) => conflicts.to_string(),
                    other => other.to_string(),
                });
            }
            "put" => self.decoded(schema, &line.0["patch"])?,
            "strategic" => {
                let plain = json::to_unstructured(schema, self.id, self.live.as_ref().unwrap());
                let merged = strategic::patch(schema, self.id, plain, line.patch());
                from_unstructured(schema, self.id, &merged.map_err(|fault| fault.to_string())?)?.object
            }
            "merge" => self.decoded(schema, &json_patch::merge(&self.text, &line.0["patch"]).into())?,
            "json" => {
                let patch = JsonPatch::new(&line.0["patch"]).unwrap();
                let text = patch.apply(&self.text, 1 << 20).map_err(|why| why.to_string())?;
                self.decoded(schema, &text.into()).map_err(|_| "the result is no object".to_owned())?
            }
            other => panic!("unknown step {other}"),
        };
        object.set("kind", Value::from(self.kind.as_str()));
        object.set("apiVersion", Value::from(self.api_version.as_str()));
        endpoint.update(self.live.as_ref(), &mut object, &by);
        Ok(object)
    }

    fn decoded(&self, schema: Schema, text: &Bytes) -> Result<Object, String> {
        json::decode(schema, self.id, text, false).map(|decoded| decoded.object)
    }
}

#[test]
fn sequences_of_patches_and_applies_end_as_upstreams() {
    let schema = Schema::current();
    let mut history: Option<History> = None;
    let (mut steps, mut wrong) = (0, Vec::new());
    for (number, text) in include_str!("recorded/sequences.jsonl").lines().enumerate() {
        let line = Line::new(text);
        if line.0.contains_key("kind") {
            history = Some(History::new(schema, &line));
            continue;
        }
        let history = history.as_mut().unwrap();
        steps += 1;
        // A step with a nondeterministic result upstream is not recorded.
        history.clock = line.str("clock").parse().unwrap_or(history.clock + 1);
        let found = history.step(schema, &line);
        let expected = match line.str("error") {
            error if error.is_empty() => Ok(line.0.get("object").unwrap_or(&history.text).clone()),
            error => Err(error),
        };
        let written = found.map(|mut object| {
            object.child("metadata").set("uid", Value::from("1"));
            let mut text = Vec::new();
            json::write_object(schema, history.id, &object, &mut text);
            Bytes::from(text)
        });
        let agree = match (&written, &expected) {
            // The messages of JSON patch are covered by the recordings of a real server.
            (Err(_), Err(why)) if why == "several" || why == "the patch does not apply" => true,
            (written, expected) => written == expected,
        };
        if !agree {
            wrong.push(format!(
                "line {}: {}\n  before   {}\n  found    {written:?}\n  expected {expected:?}",
                number + 1,
                &text[..text.len().min(600)],
                String::from_utf8_lossy(&history.text),
            ));
        }
        if let Ok(text) = expected {
            history.live = Some(history.decoded(schema, &text).unwrap());
            history.text = text;
        }
    }
    assert!(steps >= 1500, "{steps} steps are too few");
    let shown = wrong[..wrong.len().min(12)].join("\n\n");
    assert!(wrong.is_empty(), "{} of {steps} steps differ:\n{shown}", wrong.len());
}
