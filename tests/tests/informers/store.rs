//! The store below the API, by etcdctl: what is really there, and what others put there.
//!
//! # Invariants
//! - The API server is not asked.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keelson_schema::codec::{self, Format};
use keelson_schema::{Schema, proto};
use keelson_tests::control_plane::ControlPlane;
use keelson_tests::peers::Program;
use serde_json::Value;

/// The way to a store.
pub(crate) struct Store {
    etcdctl: PathBuf,
    endpoint: String,
}

/// An object in it.
pub(crate) struct Stored {
    /// Of its last change, which is the resource version.
    pub(crate) revision: u64,
    /// As JSON.
    pub(crate) object: Value,
}

impl Store {
    /// The store of a control plane.
    pub(crate) fn of(server: &ControlPlane) -> Self {
        Self { etcdctl: Program::Etcdctl.require(), endpoint: server.store() }
    }

    fn run(&self, arguments: &[&str], input: &[u8]) -> Vec<u8> {
        let endpoint = format!("--endpoints={}", self.endpoint);
        let first = [endpoint.as_str(), "--command-timeout=120s", "--dial-timeout=120s"];
        let all: Vec<&str> = first.iter().chain(arguments).copied().collect();
        output(&self.etcdctl, &all, input)
    }

    /// The objects below a prefix, by the rest of their keys.
    pub(crate) fn objects(&self, prefix: &str) -> BTreeMap<String, Stored> {
        let answer = self.run(&["get", "--prefix", prefix, "--write-out=json"], b"");
        let answer: Value = serde_json::from_slice(&answer).unwrap();
        let rows = answer["kvs"].as_array().map_or(&[][..], Vec::as_slice);
        let bytes = |row: &Value, field: &str| STANDARD.decode(row[field].as_str().unwrap_or("")).unwrap();
        let object = |row: &Value| {
            let key = String::from_utf8(bytes(row, "key")).unwrap();
            let revision = row["mod_revision"].as_u64().unwrap();
            (key[prefix.len()..].to_owned(), Stored { revision, object: plain(&bytes(row, "value")) })
        };
        rows.iter().map(object).collect()
    }

    /// Writes a value.
    pub(crate) fn put(&self, key: &str, value: &[u8]) {
        self.run(&["put", key], value);
    }

    /// Deletes a key.
    pub(crate) fn delete(&self, key: &str) {
        self.run(&["del", key], b"");
    }
}

/// A stored value as JSON.
fn plain(value: &[u8]) -> Value {
    let schema = Schema::current();
    if !value.starts_with(proto::PREFIX) {
        return serde_json::from_slice(value).unwrap();
    }
    let decoded = codec::decode(schema, Format::Protobuf, &value.to_vec().into(), None, false).unwrap();
    serde_json::from_slice(&codec::encode(schema, Format::Json, decoded.id, &decoded.object)).unwrap()
}

/// An object as a value in protobuf, as API servers write it.
pub(crate) fn protobuf(object: &Value) -> Vec<u8> {
    let schema = Schema::current();
    let decoded =
        codec::decode(schema, Format::Json, &object.to_string().into_bytes().into(), None, true).unwrap();
    codec::encode(schema, Format::Protobuf, decoded.id, &decoded.object)
}

/// Runs a program to its end, which must be a good one, and gives its output.
pub(crate) fn output(program: &Path, arguments: &[&str], input: &[u8]) -> Vec<u8> {
    let mut process = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    process.stdin.take().expect("a pipe").write_all(input).unwrap();
    let output = process.wait_with_output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{} {arguments:?}: {errors}", program.display());
    output.stdout
}
