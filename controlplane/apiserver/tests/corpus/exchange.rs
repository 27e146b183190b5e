//! A request with the response of a real kube-apiserver, and the files that hold them.
//!
//! `tests/fixtures/kubernetes/corpus/*.jsonl.zst` has one line of JSON per [`Exchange`], in the order sent. The compression
//! window spans the whole file, since most lines differ from earlier ones in a few characters.
//!
//! # Invariants
//! - The exchanges of a scene need nothing from another scene.
//! - Run-dependent values are masked (`mask.rs`), or filled in by [`Request::resolved`].

use std::collections::BTreeMap;
use std::fmt;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde::{Deserialize, Serialize};

use crate::corpus::mask;

/// A request; the names are those that `kube-peer ask` reads.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Request {
    /// `nobody` has no rights; nothing stands for who has all.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) user: String,
    pub(crate) method: String,
    pub(crate) path: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) headers: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) body: String,
    /// The body in base64 where it is no text.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) binary: String,
}

/// An answer, masked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) headers: BTreeMap<String, Vec<String>>,
    /// Protobuf stands here as the JSON of its objects.
    pub(crate) body: String,
}

/// What is asked: the columns of the published table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Part {
    /// What the others need; it is not counted.
    Setup,
    Create,
    /// One object.
    Get,
    List,
    Watch,
    Update,
    Patch,
    Delete,
    /// `status`, `scale` and what else stands below an object.
    Below,
}

impl Part {
    pub(crate) const COUNTED: [Part; 8] = [
        Part::Create,
        Part::Get,
        Part::List,
        Part::Watch,
        Part::Update,
        Part::Patch,
        Part::Delete,
        Part::Below,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Part::Setup => "setup",
            Part::Create => "create",
            Part::Get => "get",
            Part::List => "list",
            Part::Watch => "watch",
            Part::Update => "update",
            Part::Patch => "patch",
            Part::Delete => "delete",
            Part::Below => "below",
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Exchange {
    /// The resource: `apps/v1 deployments`. All exchanges of one make up a scene.
    pub(crate) of: String,
    pub(crate) part: Part,
    /// What is particular about the request.
    pub(crate) what: String,
    /// A name by which later requests call what this answer said (see [`Said`]).
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) said: String,
    pub(crate) request: Request,
    pub(crate) answer: Answer,
}

/// What earlier answers said that a run chooses: `{revision:NAME}`, `{uid:NAME}` and `{continue:NAME}` stand for it in
/// later requests.
#[derive(Debug, Default)]
pub(crate) struct Said(BTreeMap<String, String>);

impl Said {
    /// Remembers what an answer, as it came, says of itself.
    pub(crate) fn remember(&mut self, name: &str, body: &str) {
        if name.is_empty() {
            return;
        }
        let object: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
        for (kind, field) in [("revision", "resourceVersion"), ("uid", "uid"), ("continue", "continue")] {
            if let Some(value) = object["metadata"][field].as_str() {
                self.0.insert(format!("{{{kind}:{name}}}"), value.to_owned());
            }
        }
    }
}

impl Request {
    /// The request with what earlier answers said in its places; `1` where they said nothing.
    pub(crate) fn resolved(&self, said: &Said) -> Request {
        let fill = |text: &str| {
            let mut text = text.to_owned();
            for kind in ["{revision:", "{uid:", "{continue:"] {
                while let Some(begin) = text.find(kind) {
                    let end = begin + text[begin..].find('}').expect("a name ends") + 1;
                    let value = said.0.get(&text[begin..end]).map_or("1", String::as_str).to_owned();
                    text.replace_range(begin..end, &value);
                }
            }
            text
        };
        Request { path: fill(&self.path), body: fill(&self.body), ..self.clone() }
    }
}

impl fmt::Display for Exchange {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Exchange { of, part, what, request, answer, .. } = self;
        writeln!(out, "=== {of}, {}: {what}", part.name())?;
        writeln!(out, "{} {} {}", request.method, request.path, request.user)?;
        request.headers.iter().try_for_each(|(name, value)| writeln!(out, "  {name}: {value}"))?;
        writeln!(out, "{}{}", request.body, request.binary)?;
        write!(out, "--- answer\n{answer}")
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}", self.status)?;
        self.headers
            .iter()
            .try_for_each(|(name, values)| writeln!(out, "  {name}: {}", values.join(" | ")))?;
        writeln!(out, "{}", self.body.trim_end())
    }
}

/// The folder of the recordings.
pub(crate) fn folder() -> PathBuf {
    PathBuf::from("../../tests/fixtures/kubernetes/corpus")
}

/// The name of the file that holds a resource: one for each group and version.
pub(crate) fn file_of(of: &str) -> String {
    let group_version = of.split(' ').next().unwrap_or_default();
    let group_version = if group_version == "v1" { "core/v1" } else { group_version };
    format!("{}.jsonl.zst", group_version.replace('/', "."))
}

/// Reads a file.
pub(crate) fn read(path: &Path) -> Vec<Exchange> {
    let file = std::fs::File::open(path).unwrap_or_else(|error| panic!("open {}: {error}", path.display()));
    let mut text = String::new();
    let mut decoder = ruzstd::decoding::StreamingDecoder::new(file).expect("a frame of zstd");
    decoder.read_to_string(&mut text).expect("text");
    let read = |line| {
        let mut exchange: Exchange = serde_json::from_str(line).expect("an exchange");
        exchange.answer.body = mask::asker_and_ages(&exchange.answer.body);
        exchange
    };
    text.lines().map(read).collect()
}

/// Writes a file; needs the program `zstd`.
pub(crate) fn write(path: &Path, exchanges: &[Exchange]) {
    let mut zstd = Command::new("zstd")
        .args(["-19", "--long=26", "--quiet", "--force", "-o"])
        .arg(path)
        .stdin(Stdio::piped())
        .spawn()
        .expect("zstd is installed: apt-get install zstd");
    let mut input = zstd.stdin.take().expect("a pipe");
    for exchange in exchanges {
        let mut line = serde_json::to_vec(exchange).expect("an exchange is JSON");
        line.push(b'\n');
        input.write_all(&line).expect("zstd reads");
    }
    drop(input);
    assert!(zstd.wait().expect("zstd ends").success(), "zstd failed");
}
