//! Runs batches of cases through Kubernetes' real serializers, in `tests/peers/codec`.
//!
//! # Invariants
//! - One answer for each case, in order.

use std::io::{BufWriter, Read, Write};
use std::process::{Command, Stdio};

/// A body in one of the forms `j`, `y` and `p`.
pub(crate) struct Case {
    pub(crate) form: u8,
    pub(crate) body: Vec<u8>,
}

/// A serializer's result for a body.
#[derive(Debug, PartialEq, Clone)]
pub(crate) enum Answer {
    /// The strict error, and the object in JSON, YAML and protobuf.
    Object { strict: String, forms: [Vec<u8>; 3] },
    /// The error.
    Refused(String),
}

/// The kinds the real scheme knows: `apps/v1 Deployment`.
pub(crate) fn kinds() -> Vec<String> {
    let output = Command::new(program()).arg("kinds").output().expect("run the oracle");
    assert!(output.status.success(), "the oracle failed: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("kinds are text").lines().map(str::to_owned).collect()
}

/// The answers to all cases.
pub(crate) fn ask(cases: &[Case]) -> Vec<Answer> {
    let mut child = Command::new(program())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("start the oracle");
    let mut input = BufWriter::new(child.stdin.take().expect("its input"));
    let mut output = std::io::BufReader::new(child.stdout.take().expect("its output"));
    let answers = std::thread::scope(|scope| {
        scope.spawn(move || {
            for case in cases {
                let length = u32::try_from(case.body.len()).expect("a small body").to_be_bytes();
                // When the oracle is gone, reading fails and says so.
                let sent = input.write_all(&[case.form]).and_then(|()| input.write_all(&length));
                if sent.and_then(|()| input.write_all(&case.body)).is_err() {
                    return;
                }
            }
        });
        cases.iter().map(|_| answer(&mut output)).collect()
    });
    assert!(child.wait().expect("wait for the oracle").success(), "the oracle failed");
    answers
}

fn program() -> std::path::PathBuf {
    crate::common::peer("kube-codec/keelson-kube-codec", "kube-codec")
}

fn answer(output: &mut impl Read) -> Answer {
    let mut kind = [0];
    output.read_exact(&mut kind).expect("an answer of the oracle");
    if kind[0] == 1 {
        return Answer::Refused(String::from_utf8_lossy(&text(output)).into_owned());
    }
    let strict = String::from_utf8_lossy(&text(output)).into_owned();
    Answer::Object { strict, forms: [text(output), text(output), text(output)] }
}

fn text(output: &mut impl Read) -> Vec<u8> {
    let mut length = [0; 4];
    output.read_exact(&mut length).expect("the length of an answer");
    let mut text = vec![0; u32::from_be_bytes(length) as usize];
    output.read_exact(&mut text).expect("the text of an answer");
    text
}
