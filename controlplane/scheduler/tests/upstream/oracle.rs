//! Upstream's answers: from its running scheduler, or from a recording.
//!
//! A recording has the answers alone, and a digest of the steps that led to them.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

/// The fate of a pod, as `tests/peers/scheduler` writes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Decision {
    /// The chosen node.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) node: String,
    /// The message of the condition, if there is none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) message: String,
    /// The verdict of the plugins on each node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) nodes: Vec<String>,
    /// The nodes where evictions would make room, by name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) candidates: Vec<Candidate>,
    /// The best of those, all equally good. The message names the first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) preempts: Vec<String>,
}

/// A node and the pods that would have to leave it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Candidate {
    pub(crate) node: String,
    /// Namespace and name of each, the most important first.
    pub(crate) victims: Vec<String>,
    /// The number of victims that a budget protects.
    pub(crate) violations: usize,
}

/// The answers of one case.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Case {
    /// FNV-1a of its requests.
    pub(crate) digest: u32,
    pub(crate) decisions: VecDeque<Decision>,
}

/// The source of the answers.
pub(crate) enum Oracle {
    /// The answers that are left of a recorded case.
    Recorded(Case),
    /// Upstream's scheduler, and its output.
    Live(Child, BufReader<ChildStdout>),
}

impl Oracle {
    /// Starts upstream's scheduler. Building it takes minutes the first time.
    pub(crate) fn live() -> Oracle {
        static PROGRAM: LazyLock<String> = LazyLock::new(|| {
            let mut build = Command::new("../../tests/peers/build.sh");
            let built = build.arg("kube-scheduling").stderr(Stdio::inherit()).output().expect("it is built");
            assert!(built.status.success(), "tests/peers/build.sh failed");
            String::from_utf8(built.stdout).expect("a path")
        });
        let mut command = Command::new(PROGRAM.trim());
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the scheduler starts");
        let output = BufReader::new(process.stdout.take().expect("a pipe"));
        Oracle::Live(process, output)
    }

    /// The answer to a request whose last step is its only question.
    pub(crate) fn answer(&mut self, request: &str) -> Decision {
        match self {
            Oracle::Recorded(case) => case.decisions.pop_front().expect(OUTDATED),
            Oracle::Live(process, output) => {
                let input = process.stdin.as_mut().expect("a pipe");
                input.write_all(request.as_bytes()).expect("the scheduler reads");
                let mut line = String::new();
                output.read_line(&mut line).expect("text");
                let read = serde_json::from_str::<[Decision; 1]>(&line);
                let [decision] = read.unwrap_or_else(|error| panic!("no answer to {request}: {error}"));
                decision
            }
        }
    }
}

impl Drop for Oracle {
    fn drop(&mut self) {
        // Waiting closes its input, at which it ends. A failure has shown as a missing answer.
        if let Oracle::Live(process, _) = self {
            process.wait().ok();
        }
    }
}

/// The complaint about a recording of other questions.
pub(crate) const OUTDATED: &str = "the generator has changed: record again with KEELSON_SCHEDULING=record";

/// Tests run in the folder of their package.
fn file(family: &str) -> PathBuf {
    format!("../../tests/fixtures/kubernetes/scheduling/{family}.jsonl.zst").into()
}

/// Reads the recording of a family.
pub(crate) fn recorded(family: &str) -> Vec<Case> {
    let file = std::fs::File::open(file(family)).expect("the recording");
    let mut text = String::new();
    let mut decoder = ruzstd::decoding::StreamingDecoder::new(file).expect("a frame of zstd");
    decoder.read_to_string(&mut text).expect("text");
    text.lines().map(|line| serde_json::from_str(line).expect("a case")).collect()
}

/// Writes the recording of a family; needs the program `zstd`.
pub(crate) fn record(family: &str, text: &str) {
    let mut zstd = Command::new("zstd")
        .args(["-19", "--quiet", "--force", "-o"])
        .arg(file(family))
        .stdin(Stdio::piped())
        .spawn()
        .expect("zstd is installed: apt-get install zstd");
    zstd.stdin.take().expect("a pipe").write_all(text.as_bytes()).expect("zstd reads");
    assert!(zstd.wait().expect("zstd ends").success(), "zstd failed");
}
