//! Compares defaulting and conversion with upstream's, recorded by `record`.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};

use bytes::Bytes;
use flate2::read::GzDecoder;
use keelson_kinds::convert::{Version, convert};
use keelson_kinds::defaults::Defaults;
use keelson_schema::codec::{self, Format};
use keelson_schema::{Object, Schema, json};
use serde_json::Value;

const RECORD: &[u8] = include_bytes!("recorded/objects.jsonl.gz");

fn version(api_version: &str) -> Version<'_> {
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    Version { group, version }
}

/// The body, defaulted and converted to another version.
fn answer(schema: Schema, body: &Bytes, to: &str) -> Result<String, String> {
    let decoded =
        codec::decode(schema, Format::Json, body, None, false).map_err(|error| error.to_string())?;
    let mut object: Object = decoded.object;
    Defaults::of(schema).apply(decoded.id, &mut object, "");
    let from = Version { group: &decoded.meta.group, version: &decoded.meta.version };
    convert(schema, &decoded.meta.kind, from, version(to), &mut object)?;
    let id = schema.kind(version(to).group, version(to).version, &decoded.meta.kind).ok_or("no such kind")?;
    let mut out = Vec::new();
    json::write_object(schema, id, &object, &mut out);
    Ok(String::from_utf8(out).unwrap())
}

#[test]
fn objects_have_upstreams_defaults_in_every_version() {
    let schema = Schema::current();
    let (mut seen, mut wrong) = (0, BTreeMap::<String, (usize, String)>::new());
    for line in BufReader::new(GzDecoder::new(RECORD)).lines() {
        let line: Value = serde_json::from_str(&line.unwrap()).unwrap();
        let body = Bytes::from(line["in"].as_str().unwrap().to_owned());
        let said: Value = serde_json::from_slice(&body).unwrap();
        for (to, expected) in line["out"].as_object().unwrap() {
            seen += 1;
            let expected = expected.as_str().unwrap().to_owned();
            // Anything but an object is an error message.
            let expected = if expected.starts_with('{') { Ok(expected) } else { Err(expected) };
            let found = answer(schema, &body, to);
            if found != expected {
                let what = format!("{} {} as {to}", said["apiVersion"], said["kind"]);
                let entry = wrong.entry(what).or_insert_with(|| (0, difference(&body, &found, &expected)));
                entry.0 += 1;
            }
        }
    }
    assert!(seen > 4000, "only {seen} answers");
    let count: usize = wrong.values().map(|(count, _)| count).sum();
    let told: Vec<_> =
        wrong.iter().map(|(what, (count, first))| format!("{what}: {count}\n{first}")).collect();
    assert!(wrong.is_empty(), "{count} of {seen} differ:\n{}", told.join("\n"));
}

fn difference(body: &Bytes, found: &Result<String, String>, expected: &Result<String, String>) -> String {
    let (Ok(found), Ok(expected)) = (found, expected) else {
        return format!("  found    {found:?}\n  expected {expected:?}");
    };
    let at = found.bytes().zip(expected.bytes()).take_while(|(one, other)| one == other).count();
    let part = |text: &str| {
        String::from_utf8_lossy(&text.as_bytes()[at.saturating_sub(80)..text.len().min(at + 80)]).into_owned()
    };
    format!(
        "  found    {}\n  expected {}\n  written  {:.400}",
        part(found),
        part(expected),
        String::from_utf8_lossy(body)
    )
}
