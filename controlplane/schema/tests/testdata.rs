//! Upstream's recorded objects, one of each kind in three forms, go through the codecs byte for byte.
//!
//! Source: k8s.io/api, testdata/HEAD, of the release that tests/peers/codec/go.mod pins.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use keelson_schema::Schema;
use keelson_schema::codec::{self, Format};
use keelson_schema::json::{self, TypeMeta};

use crate::common;

const FORMATS: [(Format, &str); 3] =
    [(Format::Json, "json"), (Format::Yaml, "yaml"), (Format::Protobuf, "pb")];

fn names(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).expect("list the recorded objects");
    let mut names: Vec<String> = entries
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.strip_suffix(".pb").map(str::to_owned))
        .collect();
    names.sort();
    names
}

fn read(folder: &Path, name: &str, extension: &str) -> Bytes {
    let path: PathBuf = folder.join(format!("{name}.{extension}"));
    Bytes::from(std::fs::read(&path).unwrap_or_else(|error| panic!("read {}: {error}", path.display())))
}

fn difference(found: &[u8], expected: &[u8]) -> String {
    let at = found.iter().zip(expected).take_while(|(one, other)| one == other).count();
    let from = at.saturating_sub(80);
    let part = |data: &[u8]| data[from.min(data.len())..(at + 80).min(data.len())].escape_ascii().to_string();
    format!("at byte {at} of {}:\n  found    {}\n  expected {}", expected.len(), part(found), part(expected))
}

#[test]
#[ignore = "stage schema"]
fn every_kind_keeps_its_bytes_in_nine_directions() {
    let folder = common::peer("kube-testdata-0.37.0/HEAD", "kube-testdata");
    let schema = Schema::current();
    let mut problems = Vec::new();
    let names = names(&folder);
    assert!(names.len() > 150, "only {} kinds were recorded", names.len());
    for name in &names {
        // The one kind without TypeMeta.
        let watch = TypeMeta { group: String::new(), version: "v1".into(), kind: "WatchEvent".into() };
        let default = (name == "core.v1.WatchEvent").then_some(watch);
        for (input, from) in FORMATS {
            let mut body = read(&folder, name, from);
            if input == Format::Json {
                // Raw JSON would keep the indentation of the file.
                body = json::compacted(&body).into();
            }
            let decoded = match codec::decode(schema, input, &body, default.as_ref(), true) {
                Ok(decoded) => decoded,
                Err(error) => {
                    problems.push(format!("{name}.{from}: {error}"));
                    continue;
                }
            };
            if !decoded.strict.is_empty() {
                problems.push(format!("{name}.{from}: {:?}", decoded.strict));
            }
            for (output, to) in FORMATS {
                let mut written = codec::encode(schema, output, decoded.id, &decoded.object);
                if output == Format::Json {
                    // The recorded files are indented, and have no line end.
                    written.pop();
                    written = json::indent(&written);
                }
                let expected = read(&folder, name, to);
                if written != expected {
                    problems.push(format!("{name}: {from} to {to} {}", difference(&written, &expected)));
                }
            }
        }
    }
    let shown = problems.iter().take(12).cloned().collect::<Vec<_>>().join("\n");
    assert!(problems.is_empty(), "{} of {} kinds' directions differ:\n{shown}", problems.len(), names.len());
}
